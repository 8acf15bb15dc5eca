//! A store with a key, and the nodes that keep their backup there.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::records::{Record, RecordBatchDecoder};
use protocol_tests::Broker;
use protocol_tests::broker::{BACKUP_KEY_FILE, CLUSTER_ID};
use protocol_tests::log_dirs::{files_below, utf8};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::wire::{Connection, encode_batch, fetch, record};
use tempfile::NamedTempFile;

use crate::tiered::reads::fetch_some;
use crate::tiered::store::{Store, expect_of};

pub(super) const AGE: &str = "barnabas_backup_age_seconds";

/// The options of a topic whose cleaner removes values and tombstones as soon as it can.
pub(super) const EAGERLY_COMPACTED: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("internal.segment.bytes", "1024"),
    ("min.cleanable.dirty.ratio", "0"),
    ("delete.retention.ms", "0"),
];

pub(super) struct Site {
    pub(super) store: Store,
    pub(super) key: NamedTempFile,
}

pub(super) struct Node {
    pub(super) broker: Broker,
    pub(super) metrics: MetricsEndpoint,
}

impl Site {
    pub(super) fn new() -> Self {
        let key = NamedTempFile::new().unwrap();
        fs::copy(BACKUP_KEY_FILE, &key).unwrap();
        Self {
            store: Store::new(),
            key,
        }
    }

    pub(super) fn options<'a>(&'a self, others: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let own = [
            ("backup.enable", "true"),
            ("backup.key.file", utf8(self.key.path())),
            ("backup.interval.ms", "100"),
            ("log.cleaner.backoff.ms", "10"),
            ("offsets.topic.num.partitions", "2"),
        ];
        self.store.options(&[&own, others].concat())
    }

    /// A node with an empty disk. All have the same cluster id, as after a wiped namespace.
    pub(super) fn prepare(&self, others: &[(&str, &str)]) -> Node {
        let mut broker = Broker::prepare(&self.options(others));
        broker.set_option("cluster.id", CLUSTER_ID);
        Node {
            metrics: MetricsEndpoint::enable(&mut broker),
            broker,
        }
    }

    /// The objects in `backup/cuts` or `backup/packs`, oldest first.
    pub(super) fn objects(&self, folder: &str) -> Vec<PathBuf> {
        let mut files = files_below(&self.store.path().join("backup").join(folder));
        files.retain(|it| !utf8(it).contains('#'));
        files.sort();
        files
    }
}

impl Node {
    #[track_caller]
    pub(super) fn start(&mut self) -> Connection {
        self.broker.restart();
        Connection::open(&self.broker)
    }

    #[track_caller]
    pub(super) fn wait_for_cut(&self) {
        wait_for_cut(&self.broker, self.metrics);
    }

    /// Leaves a topic half restored, by damaging one of its packs for the time of the command.
    #[track_caller]
    pub(super) fn interrupt_restore(&self, flags: &str, pack: &Path) {
        let content = fs::read(pack).unwrap();
        fs::write(pack, vec![0; content.len()]).unwrap();
        let line = format!("restore --execute {flags}");
        self.expect(&line, 1, &["is damaged", "is unfinished"]);
        fs::write(pack, content).unwrap();
    }

    pub(super) fn destroy(&mut self) {
        self.broker.kill();
        fs::remove_dir_all(self.broker.log_dir()).unwrap();
    }

    #[track_caller]
    pub(super) fn expect(&self, line: &str, code: i32, texts: &[&str]) {
        expect_of(&self.broker, line, code, texts);
    }

    /// Restores and starts the node.
    #[track_caller]
    pub(super) fn restore(&mut self, flags: &str) -> Connection {
        self.expect(
            format!("restore --execute {flags}").trim(),
            0,
            &["is restored"],
        );
        self.start()
    }
}

/// Waits until the backup has all that was written before this call.
#[track_caller]
pub(crate) fn wait_for_cut(broker: &Broker, metrics: MetricsEndpoint) {
    let begun = Instant::now();
    broker.wait_until("the backup is up to date", || {
        begun.elapsed().as_secs_f64() > metrics.scrape().value(AGE) + 0.1
    });
}

#[track_caller]
pub(super) fn put(client: &mut Connection, topic: &str, key: &str, value: Option<&str>) {
    let [key, value] = [Some(key), value].map(|it| it.map(|text| Bytes::from(text.to_owned())));
    let batch = encode_batch(&[Record {
        key,
        value,
        ..record(0, b"")
    }]);
    assert_eq!(client.try_produce_batch(topic, batch).0, 0);
}

/// The last value of each key that is not deleted.
#[track_caller]
pub(super) fn table(client: &mut Connection, topic: &str) -> BTreeMap<Bytes, Bytes> {
    let mut offset = client.start_offset(topic);
    let end = client.end_offset(topic, 0);
    let mut table = BTreeMap::new();
    while offset < end {
        let mut bytes = fetch_some(client, &fetch(topic, offset)).records.unwrap();
        offset += 1;
        for it in RecordBatchDecoder::decode_all(&mut bytes)
            .unwrap()
            .into_iter()
            .flat_map(|it| it.records)
        {
            offset = offset.max(it.offset + 1);
            table.insert(it.key.unwrap(), it.value);
        }
    }
    table
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect()
}
