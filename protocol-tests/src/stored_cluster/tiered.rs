//! The tiered topics of a stored cluster. Only their last segment is on the disks of the nodes.

use std::path::{Path, PathBuf};

use kafka_protocol::records::RecordBatchDecoder;
use tempfile::TempDir;

use super::{coordinator_of, end, leader_of, version_of};
use crate::cluster::Cluster;
use crate::log_dirs::{paths_in, with_suffix};
use crate::topics::delete_records;
use crate::transactions::{TRANSACTION, TransactionalProducer};
use crate::wire::{fetch, list_offsets};

/// The first has aborted transactions, and the second has lost records through DeleteRecords.
pub const TOPICS: [&str; 2] = ["tiered", "tiered-trimmed"];
const LIST_TOPIC: &str = "__remote_log_metadata";

/// The store of the nodes, in a temporary directory.
pub struct Store(TempDir);

impl Store {
    /// Gives nodes that have not started a store, whose directory does not exist yet.
    pub fn enable(cluster: &mut Cluster) -> Self {
        let store = Self(tempfile::tempdir().unwrap());
        let url = format!("file://{}", store.path().display());
        for (name, value) in [
            ("remote.log.storage.url", url.as_str()),
            ("remote.log.manager.task.interval.ms", "100"),
            ("rlmm.config.remote.log.metadata.topic.num.partitions", "2"),
            ("log.retention.check.interval.ms", "100"),
            ("log.initial.task.delay.ms", "0"),
        ] {
            for id in cluster.ids() {
                cluster.node_mut(id).set_option(name, value);
            }
        }
        store
    }

    pub fn path(&self) -> PathBuf {
        self.0.path().join("store")
    }
}

/// The archive of the store.
pub fn archive(release: &Path) -> PathBuf {
    release.join("store.tar.gz")
}

pub(super) fn create(cluster: &Cluster) {
    let options = [
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", "1024"),
        ("local.retention.bytes", "1"),
        ("file.delete.delay.ms", "0"),
    ];
    for topic in TOPICS {
        cluster.create_topic(topic, 1, 3, &options);
    }
}

/// Appends three records `PHASE-N` to each topic, and waits until two of them are only in the store.
pub fn write(cluster: &Cluster, phase: &str) {
    let id = format!("{}.v2.abort.{phase}.0", TOPICS[0]);
    let coordinator = &mut coordinator_of(cluster, TRANSACTION, &id);
    let mut producer = TransactionalProducer::init(coordinator, &id, version_of(&id));
    producer.send(&mut leader_of(cluster, TOPICS[0]), TOPICS[0], 0, &id);
    end(coordinator, &mut producer);
    for topic in TOPICS {
        let mut leader = leader_of(cluster, topic);
        let mut last = 0;
        for number in 0..3 {
            // A segment has room for only one such record.
            let value = format!("{phase}-{number:<600}");
            last = leader.produce(topic, -1, &[value.as_bytes()]);
        }
        for id in cluster.ids() {
            let log = cluster.node(id).log_dir().join(format!("{topic}-0"));
            cluster.wait_until("only the last segment is local", || {
                with_suffix(paths_in(&log), ".log") == [log.join(format!("{last:020}.log"))]
            });
        }
    }
}

pub(super) fn trim(cluster: &Cluster) {
    let leader = &mut leader_of(cluster, TOPICS[1]);
    assert_eq!(delete_records(leader, TOPICS[1], 1), (0, 1));
}

pub fn wait_until_in_sync(cluster: &Cluster) {
    for topic in TOPICS.into_iter().chain([LIST_TOPIC]) {
        cluster.wait_until_in_sync(topic);
    }
}

/// A line for each record, with the offset that a search for its time finds.
pub fn describe(cluster: &Cluster) -> Vec<String> {
    let mut lines = Vec::new();
    for topic in TOPICS {
        let mut leader = leader_of(cluster, topic);
        for offset in leader.start_offset(topic)..leader.end_offset(topic, 0) {
            let request = fetch(topic, offset).with_isolation_level(1);
            let (mut records, aborted) = cluster.wait_for("the record is downloaded", || {
                let row = leader.call(12, &request).responses[0].partitions.remove(0);
                assert_eq!(row.error_code, 0, "Fetch from {topic} at {offset}");
                let records = row.records.filter(|it| !it.is_empty())?;
                Some((records, row.aborted_transactions.unwrap_or_default()))
            });
            let mut batch = RecordBatchDecoder::decode(&mut records).unwrap();
            let record = batch.records.remove(0);
            let found = leader.call(7, &list_offsets(topic, 0, record.timestamp));
            lines.push(format!(
                "record {topic} {:02} epoch={} aborted={} time={} found={} {}",
                record.offset,
                record.partition_leader_epoch,
                aborted.iter().any(|it| it.first_offset == offset),
                record.timestamp,
                found.topics[0].partitions[0].offset,
                record
                    .value
                    .unwrap_or_default()
                    .trim_ascii_end()
                    .escape_ascii(),
            ));
        }
    }
    lines
}
