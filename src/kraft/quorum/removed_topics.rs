//! Finds the deletions of topics in the files of the metadata log. An image cannot distinguish a
//! topic that was deleted, whose logs may be removed, from one that a rebuild or a restore has
//! lost.

use std::collections::HashSet;

use super::storage::control::INFLATE_MAX;
use super::storage::scan;
use super::storage::snapshot::SnapshotId;
use super::view::QuorumView;
use barnabas_base::TopicId;
use barnabas_base::logging::warn;
use barnabas_metadata::record::Record;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::record::Records;

const LOGGER: &str = "barnabas::quorum::removed_topics";

impl QuorumView {
    /// The topics of the RemoveTopicRecords before the committed offset `end_offset`, as far as
    /// this node still has them. This reads the whole log, and waits for the disk.
    pub fn removed_topics(&self, end_offset: i64) -> HashSet<TopicId> {
        let mut removed = HashSet::new();
        let add = |batch: &Batch<'_>| {
            if batch.header.next_offset() <= end_offset {
                add_removed_topics(batch, &mut removed);
            }
        };
        let disk = self.shared.disk;
        let dir = &self.shared.dir;
        if let Err(fault) = scan::for_each_stored_batch(disk, dir, SnapshotId::default(), add) {
            warn!(%fault, "cannot search the whole metadata log for deleted topics");
        }
        removed
    }
}

/// Adds the topics of the RemoveTopicRecords in a batch. Unreadable records are ignored.
fn add_removed_topics(batch: &Batch<'_>, removed: &mut HashSet<TopicId>) {
    if batch.header.is_control() {
        return;
    }
    let Ok(records) = Records::decompress(batch, INFLATE_MAX) else {
        return;
    };
    for value in records.iter().filter_map(|record| record.ok()?.value) {
        if let Ok(Record::RemoveTopic(record)) = Record::decode(value) {
            removed.insert(record.topic_id);
        }
    }
}
