//! Tests of a complete single-voter quorum on real files.

use std::fs;
use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use barnabas_base::{LeaderEpoch, NodeId, Uuid};
use barnabas_metadata::bootstrap::feature_records;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::record::{
    ConfigRecord, Endpoint, NoOpRecord, PartitionRecord, Record, TopicRecord,
};
use barnabas_metadata::testkit::image_from_records;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::tasks::Tasks;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::Batches;
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::records::record::Records;
use barnabas_state_machine::journal::{CommitFuture, Journal, LeadershipLost, NotAppended};

use super::raft::entry;
use super::raft::journal::QuorumJournal;
use super::shared::LeaderAndEpoch;
use super::storage::control;
use super::storage::{open, snapshot};
use super::testkit::settings;
use super::{Fault, Quorum, Retention, Settings};

/// A running quorum with a single voter.
struct TestNode {
    quorum: Quorum,
    journal: QuorumJournal,
    epoch: LeaderEpoch,
    tasks: Tasks,
}

/// Settings with frequent snapshots, small segments and no retention limits.
fn small_settings(dir: &Path) -> Settings {
    Settings {
        segment_bytes: 4096,
        bytes_between_snapshots: 8192,
        retention: Retention::default(),
        ..settings(dir)
    }
}

impl TestNode {
    async fn start(dir: &Path) -> Self {
        Self::start_with(settings(dir)).await
    }

    async fn start_with(settings: Settings) -> Self {
        let tasks = Tasks::new();
        let quorum = Quorum::start(settings, Disk, &tasks, None).await.unwrap();
        let epoch = wait_for_leadership(&quorum).await;
        let (journal, _) = quorum.open_journal(epoch).unwrap();
        Self {
            quorum,
            journal,
            epoch,
            tasks,
        }
    }

    async fn append(&mut self, records: &[Record]) -> CommitFuture {
        self.journal.append(records, false).await.unwrap();
        self.journal.committed()
    }

    async fn commit(&mut self, records: &[Record]) {
        self.append(records).await.await.unwrap();
    }

    /// Sets a dynamic option for all brokers and waits until it is committed.
    async fn set_option(&mut self, name: &str, value: usize) {
        self.commit(&[option_record(name, value)]).await;
    }

    /// Sets a dynamic option to each of these values.
    async fn set_options(&mut self, name: &str, values: Range<usize>) {
        for value in values {
            self.set_option(name, value).await;
        }
    }

    fn image(&self) -> Arc<MetadataImage> {
        self.quorum.image().borrow().image.clone()
    }

    async fn stop(self) {
        self.quorum.stop().await.unwrap();
        self.tasks.stop_and_wait().await;
    }
}

async fn wait_for_leadership(quorum: &Quorum) -> LeaderEpoch {
    let mut leadership = quorum.leadership();
    let mine = |now: &LeaderAndEpoch| now.leader == Some(NodeId(1));
    let now = *leadership.wait_for(mine).await.unwrap();
    now.epoch
}

/// Creates the record that sets a dynamic option for all brokers.
pub(super) fn option_record(name: &str, value: impl ToString) -> Record {
    Record::Config(ConfigRecord {
        resource_type: 4,
        resource_name: String::new(),
        name: name.to_owned(),
        value: Some(value.to_string()),
    })
}

fn option_value(image: &MetadataImage, name: &str) -> Option<usize> {
    let value = image.configs.option_value(&Resource::all_brokers(), name);
    value?.parse().ok()
}

fn log_dir(dir: &Path) -> PathBuf {
    dir.join("__cluster_metadata-0")
}

fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

fn testdata_dir(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("testdata")
        .join(name)
}

fn read_file(dir: &Path, name: &str) -> String {
    fs::read_to_string(log_dir(dir).join(name)).unwrap()
}

#[tokio::test]
async fn a_new_node_leads_at_once_and_keeps_what_it_acknowledged() {
    let dir = TempDir::new();
    let began = clock::now();
    let mut node = TestNode::start(dir.path()).await;
    println!("start of a new node: {:?}", began.elapsed());
    assert_eq!(node.epoch, LeaderEpoch(1));
    assert_eq!(node.journal.end_offset(), 1);
    node.commit(&[option_record("a", 1), option_record("b", 2)])
        .await;
    assert_eq!(node.journal.end_offset(), 3);
    assert_eq!(option_value(&node.image(), "b"), Some(2));
    assert_eq!(*node.quorum.high_watermark().borrow(), 3);
    let description = node.quorum.describe().unwrap();
    assert_eq!(description.high_watermark, 3);
    assert_eq!(description.voters.len(), 1);
    assert_eq!(description.voters[0].log_end_offset, 3);
    node.stop().await;

    let began = clock::now();
    let node = TestNode::start(dir.path()).await;
    println!("start on an existing log: {:?}", began.elapsed());
    assert_eq!(node.epoch, LeaderEpoch(2));
    assert_eq!(node.journal.end_offset(), 4);
    assert_eq!(option_value(&node.image(), "a"), Some(1));
    node.stop().await;
    let epochs = read_file(dir.path(), "leader-epoch-checkpoint");
    assert_eq!(epochs, "0\n2\n1 0\n2 3\n");
    assert_eq!(
        read_file(dir.path(), "quorum-state"),
        r#"{"clusterId":"","leaderId":1,"leaderEpoch":2,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}"#
    );
}

#[tokio::test]
async fn a_leader_reports_its_vote_for_itself() {
    let dir = TempDir::new();
    let mut node = TestNode::start(dir.path()).await;
    node.set_option("a", 1).await;
    let position = node.quorum.position();
    assert_eq!((position.state, position.vote), ("leader", Some(NodeId(1))));
    assert_eq!(position.log_end_offset, 2);
    node.stop().await;
}

#[tokio::test]
async fn a_leader_counts_the_records_that_it_appends() {
    let dir = TempDir::new();
    let mut node = TestNode::start(dir.path()).await;
    node.commit(&[option_record("a", 1), option_record("b", 2)])
        .await;
    let counts = node.quorum.counts();
    // The first record is the LeaderChange.
    assert_eq!((counts.appended_records, counts.fetched_records), (3, 0));
    node.stop().await;
}

#[tokio::test]
async fn an_append_of_over_48_mib_is_refused_and_takes_no_offsets() {
    let dir = TempDir::new();
    let mut node = TestNode::start(dir.path()).await;
    let records = vec![option_record("a", "x".repeat(1 << 20)); 48];
    let refused = node.journal.append(&records, false).await;
    assert_eq!(
        refused,
        Err(NotAppended::Refused(ErrorCode::PolicyViolation))
    );
    node.set_option("a", 1).await;
    assert_eq!(*node.quorum.high_watermark().borrow(), 2);
    node.stop().await;
}

/// Starts a node on a copy of a metadata log directory that Apache Kafka wrote.
async fn start_on_kafka_log(name: &str, dir: &Path) -> TestNode {
    copy_dir(&testdata_dir(name), &log_dir(dir));
    let began = clock::now();
    let node = TestNode::start(dir).await;
    println!("start on the log {name} of Kafka: {:?}", began.elapsed());
    node
}

#[tokio::test]
async fn a_log_that_kafka_closed_cleanly_can_be_opened() {
    let dir = TempDir::new();
    let mut node = start_on_kafka_log("clean", dir.path()).await;
    assert_eq!(node.epoch, LeaderEpoch(3));
    assert_eq!(node.journal.end_offset(), 263);
    let image = node.image();
    assert_same_image(&image, &replay_log(&testdata_dir("clean")));
    let topic = image.topics.topic_by_name("codecs").unwrap();
    assert_eq!(topic.partitions.len(), 5);
    node.set_option("mine", 7).await;
    node.stop().await;
    let epochs = read_file(dir.path(), "leader-epoch-checkpoint");
    assert_eq!(epochs, "0\n3\n1 0\n2 186\n3 262\n");

    let node = TestNode::start(dir.path()).await;
    assert_eq!(node.epoch, LeaderEpoch(4));
    assert_eq!(option_value(&node.image(), "mine"), Some(7));
    node.stop().await;
}

#[tokio::test]
async fn a_log_that_kafka_left_after_a_crash_can_be_opened() {
    let dir = TempDir::new();
    let node = start_on_kafka_log("crash", dir.path()).await;
    assert_eq!(node.epoch, LeaderEpoch(2));
    let image = node.image();
    assert_same_image(&image, &replay_log(&testdata_dir("crash")));
    assert!(image.topics.topic_by_name("to-delete").is_none());
    node.stop().await;
}

/// Asserts that two images are equal, and shows the first record in which they differ.
fn assert_same_image(actual: &MetadataImage, expected: &MetadataImage) {
    let actual = sorted_records(actual);
    let expected = sorted_records(expected);
    assert_eq!(actual.len(), expected.len());
    for (actual, expected) in actual.iter().zip(&expected) {
        assert_eq!(actual, expected);
    }
}

/// Returns the records of an image with sorted broker listeners, because Kafka's snapshots list the
/// listeners in another order than its log.
fn sorted_records(image: &MetadataImage) -> Vec<Record> {
    let mut records = image.records();
    for record in &mut records {
        if let Record::RegisterBroker(broker) = record {
            broker.end_points.sort_by(|a, b| a.name.cmp(&b.name));
        }
    }
    records
}

/// Replays a metadata log without the snapshots beside it.
fn replay_log(dir: &Path) -> MetadataImage {
    let bytes = fs::read(dir.join("00000000000000000000.log")).unwrap();
    image_from_records(&decode_records(&bytes))
}

/// Returns the values of the metadata records in these batches.
fn record_values(batches: &[u8]) -> Vec<Vec<u8>> {
    let batches = Batches::new(batches).map(Result::unwrap);
    let mut values = Vec::new();
    for batch in batches.filter(|batch| !batch.header.is_control()) {
        let records = Records::decompress(&batch, 1 << 20).unwrap();
        values.extend(
            records
                .iter()
                .map(|record| record.unwrap().value.unwrap().to_vec()),
        );
    }
    values
}

/// Decodes the metadata records in these batches.
pub(super) fn decode_records(batches: &[u8]) -> Vec<Record> {
    let values = record_values(batches).into_iter();
    values
        .map(|value| Record::decode(&value).unwrap())
        .collect()
}

#[test]
fn corrupt_indexes_are_rebuilt_with_kafkas_content() {
    let dir = TempDir::new();
    copy_dir(&testdata_dir("clean"), &log_dir(dir.path()));
    let file = |suffix: &str| log_dir(dir.path()).join(format!("{:020}.{suffix}", 0));
    fs::write(file("index"), [0; 100]).unwrap();
    fs::remove_file(file("timeindex")).unwrap();
    let mut opened = open::open(&settings(dir.path()), Disk).unwrap();
    opened.log.close().unwrap();
    // The recorded Kafka was restarted after the second index entry and counted its 4 KiB interval
    // from there, so only the first two entries and the last one match.
    for (suffix, entry) in [("index", 8), ("timeindex", 12)] {
        let kafkas = fs::read(testdata_dir("clean").join(format!("{:020}.{suffix}", 0))).unwrap();
        let ours = fs::read(file(suffix)).unwrap();
        assert_eq!(ours[..2 * entry], kafkas[..2 * entry]);
        assert_eq!(ours[ours.len() - entry..], kafkas[kafkas.len() - entry..]);
    }
    for small in ["leader-epoch-checkpoint", "partition.metadata"] {
        let kafkas = fs::read_to_string(testdata_dir("clean").join(small)).unwrap();
        assert_eq!(read_file(dir.path(), small), kafkas);
    }
}

#[test]
fn with_kraft_version_1_the_voters_come_from_log_and_snapshot() {
    let dir = TempDir::new();
    copy_dir(&testdata_dir("dynamic"), &log_dir(dir.path()));
    let opened = open::open(&settings(dir.path()), Disk).unwrap();
    assert_eq!(opened.log.kraft_version(), 1);
    let voters = control::kafka_voters(opened.log.members());
    assert!(voters.iter().map(|voter| voter.id).eq([1, 2, 3]));
    assert_eq!(voters[0].endpoints[0].host, "localhost");
    assert_eq!(opened.election.epoch, 3);
}

#[tokio::test]
async fn a_log_formatted_for_dynamic_voters_starts_with_the_formatted_voter() {
    let dir = TempDir::new();
    let snapshot = "00000000000000000000-0000000000.checkpoint";
    fs::create_dir_all(log_dir(dir.path())).unwrap();
    let formatted = testdata_dir("dynamic").join(snapshot);
    fs::copy(formatted, log_dir(dir.path()).join(snapshot)).unwrap();
    let mut node = TestNode::start(dir.path()).await;
    assert_eq!(node.epoch, LeaderEpoch(1));
    node.set_option("a", 1).await;
    node.stop().await;
    assert_eq!(
        read_file(dir.path(), "quorum-state"),
        r#"{"leaderId":1,"leaderEpoch":1,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#
    );
    TestNode::start(dir.path()).await.stop().await;
}

/// Writes a log with a few batches. Returns its bytes and the position of the last batch.
async fn write_small_log(dir: &Path) -> (Vec<u8>, usize) {
    let mut node = TestNode::start(dir).await;
    node.set_options("a", 0..5).await;
    node.stop().await;
    let bytes = fs::read(log_file(dir)).unwrap();
    let batches: Vec<_> = Batches::new(&bytes).map(Result::unwrap).collect();
    let last = bytes.len() - batches.last().unwrap().bytes().len();
    (bytes, last)
}

fn log_file(dir: &Path) -> PathBuf {
    log_dir(dir).join("00000000000000000000.log")
}

fn end_offset_after_opening(dir: &Path, log: &[u8]) -> Result<i64, Fault> {
    fs::write(log_file(dir), log).unwrap();
    open::open(&settings(dir), Disk).map(|opened| opened.log.end_offset())
}

#[tokio::test]
async fn a_torn_last_batch_is_truncated() {
    let dir = TempDir::new();
    let (bytes, last) = write_small_log(dir.path()).await;
    assert_eq!(end_offset_after_opening(dir.path(), &bytes).unwrap(), 6);
    for cut in last..bytes.len() {
        let open = |log: &[u8]| end_offset_after_opening(dir.path(), log).unwrap();
        let mut torn = bytes[..cut].to_vec();
        assert_eq!(open(&torn), 5, "cut at {cut}");
        assert_eq!(fs::read(log_file(dir.path())).unwrap().len(), last);
        torn.resize(bytes.len() + 4096, 0);
        // If the removed bytes were all zeros, appending zeros restores the complete batch.
        let end = if torn.starts_with(&bytes) { 6 } else { 5 };
        assert_eq!(open(&torn), end, "zeros from {cut}");
        torn.truncate(cut);
        torn.extend((1..999u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13).to_le_bytes()[0]));
        assert_eq!(open(&torn), 5, "garbage from {cut}");
    }
    // A complete node also starts on a torn log, and its next batches follow the valid ones.
    fs::write(log_file(dir.path()), &bytes[..last + 30]).unwrap();
    let mut node = TestNode::start(dir.path()).await;
    assert_eq!(option_value(&node.image(), "a"), Some(3));
    node.set_option("a", 9).await;
    node.stop().await;
    let node = TestNode::start(dir.path()).await;
    assert_eq!(option_value(&node.image(), "a"), Some(9));
    node.stop().await;
}

#[tokio::test]
async fn corruption_before_valid_batches_prevents_the_start() {
    let dir = TempDir::new();
    let (bytes, last) = write_small_log(dir.path()).await;
    let batches: Vec<_> = Batches::new(&bytes).map(Result::unwrap).collect();
    let third: usize = batches[..2].iter().map(|batch| batch.bytes().len()).sum();
    for at in [third + 3, third + 16, third + 20, third + 70] {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x41;
        match end_offset_after_opening(dir.path(), &damaged) {
            Err(Fault::Damaged { position, .. }) => assert_eq!(position, third as u64),
            other => panic!("{at}: {other:?}"),
        }
        assert_eq!(fs::read(log_file(dir.path())).unwrap(), damaged);
    }
    // Corruption in the last batch is treated as a torn append, which was never acknowledged.
    let mut torn = bytes;
    torn[last + 70] ^= 1;
    assert_eq!(end_offset_after_opening(dir.path(), &torn).unwrap(), 5);
}

#[tokio::test]
async fn after_a_snapshot_old_segments_are_deleted_and_a_restart_works() {
    let dir = TempDir::new();
    let mut small = small_settings(dir.path());
    small.retention.bytes = Some(0);
    let mut node = TestNode::start_with(small.clone()).await;
    for name in ["b", "c", "d", "e"] {
        node.set_option(name, 1).await;
    }
    node.set_options("a", 0..600).await;
    let start = wait_for_purge(&node).await;
    assert!(node.quorum.read_committed(0, 1).unwrap().is_none());
    let bytes = node.quorum.read_committed(start, 1 << 20).unwrap().unwrap();
    let first = Batches::new(&bytes).next().unwrap().unwrap();
    assert_eq!(first.header.base_offset, start);
    let image = node.image();
    let end = node.journal.end_offset();
    let crashed = TempDir::new();
    copy_dir(&log_dir(dir.path()), &log_dir(crashed.path()));
    node.stop().await;

    for dir in [&dir, &crashed] {
        let names: Vec<_> = Disk.list(&log_dir(dir.path())).unwrap();
        let count = |suffix: &str| names.iter().filter(|e| e.name.ends_with(suffix)).count();
        assert!((1..=2).contains(&count(".checkpoint")), "{names:?}");
        assert!(count(".log") < 10, "{names:?}");
        assert!(count(".snapshot") <= count(".log") + 1, "{names:?}");
        small.dir = dir.path().to_owned();
        let mut node = TestNode::start_with(small.clone()).await;
        assert_same_image(&node.image(), &image);
        assert_eq!(node.journal.end_offset(), end + 1);
        assert!(node.quorum.log_start_offset() >= start);
        node.set_options("a", 600..900).await;
        node.stop().await;
        let node = TestNode::start_with(small.clone()).await;
        assert_eq!(option_value(&node.image(), "a"), Some(899));
        node.stop().await;
    }
}

#[tokio::test]
async fn segments_kept_for_retention_are_not_read_at_startup() {
    let dir = TempDir::new();
    let mut small = small_settings(dir.path());
    let mut node = TestNode::start_with(small.clone()).await;
    node.set_options("a", 0..600).await;
    let start = wait_for_purge(&node).await;
    node.stop().await;
    let names = |suffix: &str| {
        let files = Disk.list(&log_dir(dir.path())).unwrap().into_iter();
        let names = files
            .map(|entry| entry.name)
            .filter(|name| name.ends_with(suffix));
        names.collect::<Vec<_>>()
    };
    let segments = names(".log");
    let snapshots = names(".checkpoint");
    assert_eq!(segments[0], "00000000000000000000.log");
    assert!(snapshots.len() > 2, "{snapshots:?}");

    // Corrupt an archived segment. The same corruption in a loaded segment would prevent the start.
    let first = log_dir(dir.path()).join(&segments[0]);
    let mut bytes = fs::read(&first).unwrap();
    bytes[100] ^= 1;
    fs::write(&first, &bytes).unwrap();
    let node = TestNode::start_with(small.clone()).await;
    assert_eq!(option_value(&node.image(), "a"), Some(599));
    assert!(node.quorum.log_start_offset() >= start);
    assert!(read_file(dir.path(), "leader-epoch-checkpoint").starts_with("0\n2\n1 0\n2 "));
    node.stop().await;
    assert!(names(".log").starts_with(&segments));

    small.retention.bytes = Some(20_000);
    let mut node = TestNode::start_with(small).await;
    node.set_options("a", 600..900).await;
    for _ in 0..6000 {
        if names(".log")[0] > segments[1] {
            return node.stop().await;
        }
        clock::sleep(Duration::from_millis(10)).await;
    }
    panic!("nothing was removed: {:?}", names(".log"));
}

#[tokio::test]
async fn kraft_version_is_upgraded_by_kafkas_control_records() {
    let dir = TempDir::new();
    let endpoint = Endpoint {
        name: "CONTROLLER".to_owned(),
        host: "localhost".to_owned(),
        port: 9093,
        security_protocol: 0,
    };
    let settings = settings(dir.path()).with_endpoints(&[endpoint]);
    let mut node = TestNode::start_with(settings.clone()).await;
    assert_eq!(node.quorum.kraft_version(), 0);
    let end = node.journal.end_offset();
    let level = feature_records(&[("kraft.version", 1)]).remove(0);
    let no_op = NoOpRecord::default().into();
    let records = [option_record("a", 1), level, no_op, option_record("b", 2)];
    node.commit(&records).await;
    assert_eq!(node.journal.end_offset(), end + 4);
    assert_eq!(node.quorum.kraft_version(), 1);
    node.set_option("c", 3).await;
    let written = node.quorum.read_committed(end + 1, 1).unwrap().unwrap();
    let batch = Batches::new(&written).next().unwrap().unwrap();
    let control = control::control_records(&batch);
    let ControlRecord::Voters(voters) = &control[1] else {
        panic!("{control:?}");
    };
    assert_eq!(control[0], ControlRecord::KraftVersion(1));
    assert_eq!((voters[0].id, voters[0].directory), (1, Uuid::ONE));
    assert_eq!(voters[0].endpoints[0].port, 9093);
    node.stop().await;

    let node = TestNode::start_with(settings).await;
    assert_eq!(node.quorum.kraft_version(), 1);
    assert_eq!(option_value(&node.image(), "b"), Some(2));
    assert_eq!(
        node.quorum.describe().unwrap().voters[0].directory.0,
        Uuid::ONE
    );
    node.stop().await;
    assert!(read_file(dir.path(), "quorum-state").ends_with("\"data_version\":1}"));
}

#[tokio::test]
async fn a_downgrade_has_its_snapshot_when_it_is_acknowledged() {
    let dir = TempDir::new();
    let mut node = TestNode::start(dir.path()).await;
    for _ in 0..5 {
        for level in [2, 1] {
            node.commit(&feature_records(&[("share.version", level)]))
                .await;
        }
        let newest = snapshot::list(Disk, &log_dir(dir.path())).unwrap().pop();
        assert_eq!(
            newest.map(|id| id.end_offset),
            Some(node.journal.end_offset())
        );
    }
    node.stop().await;
}

#[tokio::test]
async fn record_versions_follow_the_finalized_metadata_version() {
    let dir = TempDir::new();
    let mut node = TestNode::start(dir.path()).await;
    let level = |level| feature_records(&[("metadata.version", level)]).remove(0);
    let topic = Record::from(TopicRecord::default());
    let partition = |partition_id| {
        Record::from(PartitionRecord {
            partition_id,
            ..PartitionRecord::default()
        })
    };
    let end = node.journal.end_offset();
    node.commit(&[level(12), topic, partition(0)]).await;
    node.commit(&[level(17), partition(1)]).await;
    let written = node.quorum.read_committed(end, 1 << 20).unwrap().unwrap();
    let values = record_values(&written).into_iter();
    let versions = values.map(|value| (value[1], value[2]));
    assert!(versions.eq([(12, 0), (2, 0), (3, 0), (12, 0), (3, 1)]));
    node.stop().await;
}

async fn wait_for_purge(node: &TestNode) -> i64 {
    for _ in 0..6000 {
        let start = node.quorum.log_start_offset();
        let snapshots = node.quorum.newest_snapshot().unwrap();
        if start > 100 && snapshots.is_some_and(|id| id.end_offset > 400) {
            return start;
        }
        clock::sleep(Duration::from_millis(10)).await;
    }
    panic!("nothing was purged");
}

#[tokio::test]
async fn a_purged_log_without_snapshot_cannot_be_opened() {
    let dir = TempDir::new();
    let small = small_settings(dir.path());
    let mut node = TestNode::start_with(small.clone()).await;
    node.set_options("a", 0..600).await;
    wait_for_purge(&node).await;
    node.stop().await;
    for entry in Disk.list(&log_dir(dir.path())).unwrap() {
        if entry.name.ends_with(".checkpoint") {
            fs::remove_file(log_dir(dir.path()).join(entry.name)).unwrap();
        }
    }
    let refused = Quorum::start(small, Disk, &Tasks::new(), None).await;
    assert!(matches!(refused.err(), Some(Fault::NoSnapshot { .. })));
}

#[tokio::test]
async fn an_image_update_covers_all_commits_since_the_previous_one() {
    let dir = TempDir::new();
    let mut node = start_on_kafka_log("clean", dir.path()).await;
    let mut updates = node.quorum.image_updates();
    let first = updates.next().await.unwrap();
    assert!(first.changes.features && first.changes.partitions.len() > 10);
    node.set_option("a", 1).await;
    node.set_option("b", 2).await;
    let second = updates.next().await.unwrap();
    assert_eq!(second.changes.configs.len(), 1);
    assert!(second.changes.partitions.is_empty());
    assert_eq!(second.published.end_offset, 265);
    node.stop().await;
    assert!(updates.next().await.is_none());
}

#[tokio::test]
async fn a_journal_accepts_appends_only_in_its_own_leader_epoch() {
    let dir = TempDir::new();
    let mut node = TestNode::start(dir.path()).await;
    assert!(node.quorum.open_journal(LeaderEpoch(7)).is_none());
    // A proposal from an earlier leadership is not written.
    let running = node.quorum.voter.as_ref().unwrap();
    let stale_flag = entry::StaleFlag::default();
    let stale = entry::Proposal {
        epoch: 0,
        base_offset: 1,
        batch: control::metadata_batch(&[option_record("a", 1)], MetadataVersion::NEWEST, 0),
        voters: None,
        stale: stale_flag.clone(),
    };
    running.raft.client_write(stale).await.unwrap();
    assert!(stale_flag.is_set());
    assert_eq!(option_value(&node.image(), "a"), None);
    assert_eq!(*node.quorum.high_watermark().borrow(), 2);
    // The no-op took the offset that the journal expected, so its next append is lost and the
    // journal must be reopened.
    let lost = node.append(&[option_record("a", 2)]).await;
    assert_eq!(lost.await, Err(LeadershipLost));
    reopen_journal(&mut node).await;
    node.set_option("a", 3).await;
    assert_eq!(option_value(&node.image(), "a"), Some(3));
    node.quorum.voter.as_ref().unwrap().proposals.close();
    let refused = node.journal.append(&[option_record("a", 4)], false).await;
    assert_eq!(refused, Err(NotAppended::LeadershipLost));
    node.stop().await;
}

async fn reopen_journal(node: &mut TestNode) {
    let end = node.quorum.shared.log.lock().end_offset();
    node.quorum
        .voter
        .as_ref()
        .unwrap()
        .proposals
        .open(node.epoch.0, end);
    node.journal = node.quorum.open_journal(node.epoch).unwrap().0;
}

#[tokio::test]
async fn a_fault_stops_the_node() {
    let dir = TempDir::new();
    let mut node = TestNode::start(dir.path()).await;
    let shared = &node.quorum.shared;
    shared.report_fault(Fault::Ended);
    node.tasks.stopped().await;
    assert!(node.quorum.first_fault().borrow().is_some());
    // The pending append may succeed or fail; only `stop` must return the fault.
    let _ = node.journal.append(&[option_record("a", 1)], false).await;
    assert!(node.quorum.stop().await.is_err());
}

#[tokio::test]
async fn many_appends_at_once_are_committed_in_order() {
    let dir = TempDir::new();
    let mut node = TestNode::start(dir.path()).await;
    let began = clock::now();
    let mut waiting = Vec::new();
    for value in 0..2000 {
        waiting.push(node.append(&[option_record("a", value)]).await);
    }
    for committed in waiting {
        committed.await.unwrap();
    }
    println!("2,000 appends at once: {:?}", began.elapsed());
    let began = clock::now();
    node.set_options("a", 0..100).await;
    println!("100 appends one by one: {:?}", began.elapsed());
    assert_eq!(node.journal.end_offset(), 2101);
    node.stop().await;
}

/// The environment variable with the log directory for the child process that the test kills.
const CHILD_LOG_DIR: &str = "BARNABAS_QUORUM_VICTIM";

/// The child process of the test below: appends numbers and prints each one once it is committed.
async fn append_until_killed(dir: &Path) {
    let mut node = TestNode::start_with(small_settings(dir)).await;
    let first = option_value(&node.image(), "n").map_or(0, |last| last + 1);
    for value in first..=usize::MAX {
        node.set_option("n", value).await;
        println!("\ncommitted {value}");
    }
}

#[tokio::test]
async fn nothing_acknowledged_is_lost_when_the_process_is_killed() {
    if let Ok(dir) = std::env::var(CHILD_LOG_DIR) {
        return append_until_killed(Path::new(&dir)).await;
    }
    let dir = TempDir::new();
    let mut acknowledged = None;
    for round in 0..8u64 {
        let mut child = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture"])
            .arg("quorum_test::nothing_acknowledged_is_lost_when_the_process_is_killed")
            .env(CHILD_LOG_DIR, dir.path())
            .stdout(std::process::Stdio::piped())
            .stderr(std::process::Stdio::null())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let committed = lines.map_while(Result::ok).filter_map(|line| {
            let number = line.strip_prefix("committed ")?;
            number.parse::<usize>().ok()
        });
        for (count, number) in (0..40 + 37 * round).zip(committed) {
            acknowledged = Some(number);
            if count + 1 == 40 + 37 * round {
                child.kill().unwrap();
            }
        }
        child.kill().unwrap();
        child.wait().unwrap();
        let copied = TempDir::new();
        copy_dir(&log_dir(dir.path()), &log_dir(copied.path()));
        let node = TestNode::start(copied.path()).await;
        assert!(option_value(&node.image(), "n") >= acknowledged, "{round}");
        node.stop().await;
    }
    assert!(acknowledged.is_some(), "no child process has committed");
}
