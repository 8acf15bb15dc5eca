//! Reads from a cut where the groups were: it replays the saved records of `__consumer_offsets`
//! and `__share_group_state` by the rules of their coordinators, and keeps only what is asked for.
//!
//! A *cut* is a snapshot of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::mpsc;

use super::reading::{Batches, Progress, Selection};
use super::topic::{GroupOffset, GroupOffsets};
use crate::archive::Archive;
use crate::cut::Cut;
use crate::fault::Fault;
use barnabas_base::TopicId;
use barnabas_coordinator::entry::{JournalEntry, StoredRecord};
use barnabas_coordinator::group::records::GroupRecord;
use barnabas_coordinator::load::visit_entries;
use barnabas_coordinator::share_state::records::StateRecord;
use barnabas_coordinator::share_state::requests::NO_START_OFFSET;
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC};
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_protocol::records::record::RECORD_BYTES_MAX;

/// The groups that had offsets for the one topic of `selection`.
pub async fn offsets_of_topic(
    archive: &Archive,
    selection: &Selection<'_>,
    progress: Progress<'_>,
) -> Result<Vec<GroupOffsets>, Fault> {
    let Some(topic) = selection.logs.first().map(|it| &it.partition) else {
        return Ok(Vec::new());
    };
    let logs = Selection::new(selection.cut, Some(GROUP_METADATA_TOPIC));
    let mut commits = Vec::from_iter(logs.logs.iter().map(|_| Commits::default()));
    replay(archive, &logs, progress, |at, entry| {
        commits[at].replay(entry, &topic.name);
    })
    .await?;
    let logs = Selection::new(selection.cut, Some(SHARE_GROUP_STATE_TOPIC));
    let mut starts = Positions::new();
    replay(archive, &logs, progress, |_, entry| {
        replay_share_state(&mut starts, entry, topic.id);
    })
    .await?;

    let mut committed = Positions::from_iter(commits.into_iter().flat_map(|it| it.committed));
    // A coordinator can miss the deletion of an earlier topic of the same name.
    committed.retain(|_, it| [TopicId::ZERO, topic.id].contains(&it.topic_id));
    let mut groups = by_group(committed, selection, false);
    groups.extend(by_group(starts, selection, true));
    Ok(groups)
}

/// The ids of all groups in the saved records, or `None` if those have more than `bytes_max`.
pub async fn group_ids(
    archive: &Archive,
    cut: &Cut,
    bytes_max: i64,
) -> Result<Option<BTreeSet<Arc<str>>>, Fault> {
    let logs = Selection::new(cut, Some(GROUP_METADATA_TOPIC));
    if logs.bytes() > bytes_max {
        return Ok(None);
    }
    let mut ids = BTreeSet::new();
    replay::<GroupRecord>(archive, &logs, &|_, _| {}, |_, entry| {
        if let JournalEntry::Record(record) | JournalEntry::Transactional(_, record) = entry {
            ids.insert(record.group().clone());
        }
    })
    .await?;
    Ok(Some(ids))
}

/// Passes each entry of the selected logs to `visit`, with the index of its log.
async fn replay<R: StoredRecord>(
    archive: &Archive,
    logs: &Selection<'_>,
    progress: Progress<'_>,
    mut visit: impl FnMut(usize, JournalEntry<R>),
) -> Result<(), Fault> {
    let (sender, mut receiver) = mpsc::channel::<Batches>(1);
    let decode = async {
        while let Some(all) = receiver.recv().await {
            for (at, batches) in all {
                let name = logs.logs[at].name();
                for batch in AnyBatches::new(&batches) {
                    let batch = batch.or(Err(Fault::Malformed))?;
                    visit_entries(&batch, RECORD_BYTES_MAX, &name, &mut |it| visit(at, it))
                        .or(Err(Fault::Batch(batch.last_offset())))?;
                }
            }
        }
        Ok(())
    };
    tokio::try_join!(logs.read(archive, sender, progress), decode).map(drop)
}

/// Positions in one topic, by group id and partition.
type Positions = BTreeMap<(Arc<str>, i32), Position>;

#[derive(Default)]
struct Position {
    offset: i64,
    metadata: Arc<str>,
    topic_id: TopicId,
    /// The number of earlier commits in the log.
    order: u64,
}

/// The offsets for one topic in one partition of `__consumer_offsets`.
#[derive(Default)]
struct Commits {
    committed: Positions,
    /// The offsets of open transactions, by producer id. What is left here at the end does not count.
    pending: BTreeMap<i64, Positions>,
    count: u64,
}

impl Commits {
    fn replay(&mut self, entry: JournalEntry<GroupRecord>, topic: &str) {
        match entry {
            JournalEntry::Record(record) => self.store(record, None, topic),
            JournalEntry::Transactional(producer, record) => {
                self.store(record, Some(producer.id.0), topic);
            }
            JournalEntry::EndTransaction {
                producer,
                committed,
                ..
            } => {
                let pending = self.pending.remove(&producer.id.0).filter(|_| committed);
                for (key, position) in pending.into_iter().flatten() {
                    // The later commit wins, even if the transaction of the earlier one ends last.
                    if self
                        .committed
                        .get(&key)
                        .is_none_or(|it| it.order < position.order)
                    {
                        self.committed.insert(key, position);
                    }
                }
            }
        }
    }

    fn store(&mut self, record: GroupRecord, producer: Option<i64>, topic: &str) {
        let GroupRecord::OffsetCommit(key, value) = record else {
            return;
        };
        if &*key.topic != topic {
            return;
        }
        let key = (key.group, key.partition);
        let Some(value) = value else {
            self.committed.remove(&key);
            for pending in self.pending.values_mut() {
                pending.remove(&key);
            }
            return;
        };
        let position = Position {
            offset: value.offset,
            metadata: value.metadata,
            topic_id: value.topic_id,
            order: self.count,
        };
        self.count += 1;
        match producer {
            Some(id) => self.pending.entry(id).or_default().insert(key, position),
            None => self.committed.insert(key, position),
        };
    }
}

fn replay_share_state(starts: &mut Positions, entry: JournalEntry<StateRecord>, topic: TopicId) {
    let JournalEntry::Record(record) = entry else {
        return;
    };
    let (key, offset) = match record {
        StateRecord::Snapshot(key, value) => {
            (key, value.map_or(NO_START_OFFSET, |it| it.start_offset))
        }
        StateRecord::Update(_, update) if update.start_offset == NO_START_OFFSET => return,
        StateRecord::Update(key, update) => (key, update.start_offset),
    };
    if key.topic_id == topic {
        starts.entry((key.group, key.partition)).or_default().offset = offset;
    }
}

/// Sorts the positions into groups. Those without an offset or a saved partition are left out.
fn by_group(
    positions: Positions,
    topic: &Selection<'_>,
    is_share_group: bool,
) -> Vec<GroupOffsets> {
    let ends = topic
        .logs
        .iter()
        .map(|it| (it.partition.partition, it.copy.end));
    let ends = BTreeMap::from_iter(ends);
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for ((group, partition), position) in positions {
        if let Some(&end) = ends.get(&partition).filter(|_| position.offset >= 0) {
            groups.entry(group).or_default().push(GroupOffset {
                partition,
                // In an incomplete cut, a group can be beyond the saved records. It would then skip
                // the new ones that get those offsets.
                offset: position.offset.min(end),
                metadata: position.metadata.to_string(),
            });
        }
    }
    let groups = groups.into_iter().map(|(id, partitions)| GroupOffsets {
        id: id.to_string(),
        is_share_group,
        partitions,
    });
    groups.collect()
}
