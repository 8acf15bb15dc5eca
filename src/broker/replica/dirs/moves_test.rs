//! Moves of replicas between log directories: with concurrent appends, cancelled, redirected, and
//! with a crash before each disk operation.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::assignments::DirAssignment;
use crate::fault::{DirMoveFault, PartitionFault};
use crate::manager::ReplicaManager;
use crate::metadata_updates_test::{apply, creation_on, named_creation, topic_id};
use crate::partition::Partition;
use crate::throttler::Throttler;
use barnabas_base::{
    DirectoryId, LeaderEpoch, NodeId, PartitionEpoch, TopicId, TopicPartition, Uuid,
};
use barnabas_config::BrokerConfig;
use barnabas_config::options::Options;
use barnabas_log::fault::Fault;
use barnabas_log::log::AppendContext;
use barnabas_log::read::ReadRange;
use barnabas_log::testkit::{
    batch, client_append, coordinator_append, found_slice, marker_batch, new_log, open_log_dirs,
    producer_batch, read_batches, segment_bytes, single, write_file,
};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_metadata::record::{PartitionChangeRecord, PartitionRecord, Record, TopicRecord};
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, Failure, Lack, OperationLog};
use barnabas_os::tasks::Tasks;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::compress::Codec;
use barnabas_protocol::records::legacy::samples::{Head, message, wrapper};

pub(crate) const ME: NodeId = NodeId(1);
pub(crate) const TOPIC: TopicId = TopicId(Uuid::ONE);

pub(crate) fn topic_partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

/// A node with the log directories `a` and `b` and one partition, initially in `a`.
pub(crate) struct TestNode {
    pub(crate) manager: ReplicaManager,
    tasks: Tasks,
    throttler: Throttler,
    epoch: i32,
}

pub(super) fn paths(root: &Path) -> [PathBuf; 2] {
    [root.join("a"), root.join("b")]
}

fn partition_record(partition_id: i32, registered: DirectoryId, epoch: i32) -> Record {
    let partition = PartitionRecord {
        partition_id,
        topic_id: TOPIC,
        replicas: vec![ME],
        isr: vec![ME],
        leader: ME,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
        directories: vec![registered],
        ..Default::default()
    };
    partition.into()
}

fn image(registered: DirectoryId, epoch: i32) -> Arc<MetadataImage> {
    let mut image = MetadataImage::default();
    let topic = TopicRecord {
        name: "t".into(),
        topic_id: TOPIC,
    };
    image.replay(&topic.into()).unwrap();
    let partition = partition_record(0, registered, epoch);
    image.replay(&partition).unwrap();
    Arc::new(image)
}

impl TestNode {
    /// Starts a node. The metadata assigns the partition to the directory `registered`.
    pub(super) fn start(root: &Path, registered: Option<DirectoryId>, epoch: i32) -> Self {
        Self::start_on(&paths(root), registered, epoch)
    }

    pub(crate) fn start_on(paths: &[PathBuf], registered: Option<DirectoryId>, epoch: i32) -> Self {
        let node = Self::open(paths);
        let registered = registered.unwrap_or_else(|| node.id(0));
        let image = image(registered, epoch);
        node.manager.load_logs(&image, &|_| false);
        Self { epoch, ..node }
    }

    /// A node that has not loaded its logs yet.
    pub(super) fn open(paths: &[PathBuf]) -> Self {
        let dirs = open_log_dirs(paths);
        let list: Vec<_> = paths.iter().map(|path| path.to_str().unwrap()).collect();
        let properties = [
            ("log.dirs", list.join(",")),
            ("log.segment.bytes", "1048576".into()),
            ("log.index.size.max.bytes", "4096".into()),
            ("num.recovery.threads.per.data.dir", "1".into()),
        ];
        let properties = properties.map(|(name, value)| (name.to_owned(), value));
        let (config, _) = BrokerConfig::from_properties(&properties).unwrap();
        Self {
            manager: ReplicaManager::new(ME, Arc::new(Options::new(config)), dirs),
            tasks: Tasks::new(),
            throttler: Throttler::default(),
            epoch: 0,
        }
    }

    pub(crate) fn metadata(&self) -> Arc<MetadataImage> {
        self.manager.effective_image.borrow().clone()
    }

    /// Removes the deleted files from the disk without their delay.
    pub(super) fn remove_deleted_files(&self) {
        let later = clock::now() + Duration::from_secs(3600);
        for deletion in self.manager.background.take_due_work(later).deletions {
            deletion.delete_files().unwrap();
        }
    }

    pub(crate) fn partition(&self) -> Arc<Partition> {
        self.manager.partition(TOPIC, 0).expect("it is here")
    }

    pub(super) fn id(&self, at: usize) -> DirectoryId {
        self.manager.dirs().dirs()[at].id()
    }

    pub(crate) fn path(&self, at: usize) -> String {
        self.manager.dirs().paths()[at].display().to_string()
    }

    pub(crate) fn request_move(&self, path: &str) -> Result<(), DirMoveFault> {
        let request = (topic_partition(), path.to_owned());
        self.manager.alter_replica_log_dirs(&[request])[0]
    }

    pub(crate) fn continue_move(&self) {
        let key = (TOPIC, 0);
        self.manager
            .continue_move(key, &self.tasks, &self.throttler);
    }

    /// Continues a move to its end, including the update of the metadata.
    pub(crate) fn complete_move(&self) {
        self.continue_move();
        self.apply_reported_dir();
        self.continue_move();
    }

    /// Applies the reported log directory to the metadata.
    pub(super) fn apply_reported_dir(&self) -> Option<DirectoryId> {
        let report = self.manager.take_dir_assignment_report(10);
        let id = report.replicas.first()?.dir;
        self.apply_partition_change(&image(id, self.epoch), 0);
        Some(id)
    }

    fn apply_partition_change(&self, image: &Arc<MetadataImage>, index: i32) {
        let mut changes = Changes::default();
        changes.partitions.entry(TOPIC).or_default().insert(index);
        self.manager.apply_metadata_changes(image, &changes);
    }

    pub(crate) fn append(&self, records: usize) {
        let batch = batch(records, 100);
        let context = client_append(self.epoch);
        let appended = self.partition().with_log(|log| log.append(&batch, context));
        appended.unwrap();
    }

    pub(crate) fn end(&self) -> i64 {
        self.partition().reader().log_end_offset()
    }

    /// The directory that contains the partition: `a` or `b`.
    pub(crate) fn dir_name(&self) -> String {
        let dir = self.partition().dir();
        let name = dir.path().file_name().unwrap();
        name.to_string_lossy().into_owned()
    }

    /// The directories of the partition in both log directories.
    pub(super) fn partition_dirs(&self) -> Vec<String> {
        let paths = self.manager.dirs().paths().iter();
        paths.flat_map(|path| partition_dirs_in(path)).collect()
    }
}

/// The directories of partition `t-0` in a log directory, such as `a/t-0` or `b/t-0 future`.
pub(super) fn partition_dirs_in(log_dir: &Path) -> Vec<String> {
    let dir = log_dir.file_name().unwrap().display();
    let names = Disk
        .list(log_dir)
        .unwrap()
        .into_iter()
        .map(|entry| entry.name);
    let names = names.filter(|name| name.starts_with("t-0"));
    let describe = |name: String| match name.split_once('.') {
        Some((partition, id)) => format!("{dir}/{partition} {}", id.rsplit_once('-').unwrap().1),
        None => format!("{dir}/{name}"),
    };
    names.map(describe).collect()
}

/// The bytes of all batches of a partition by offset.
pub(crate) fn batches(partition: &Partition) -> BTreeMap<i64, Vec<u8>> {
    read_batches(partition.reader())
}

#[test]
fn a_replica_moves_while_it_is_written_to() {
    let dir = TempDir::new();
    let node = TestNode::start(dir.path(), None, 0);
    for _ in 0..50 {
        node.append(3);
    }
    let partition = node.partition();
    let raised = partition.with_log(|log| log.advance_log_start_offset(40));
    assert!(raised.unwrap());
    let reader = partition.reader().clone();
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    assert_eq!(node.partition_dirs(), ["a/t-0", "b/t-0 future"]);
    let (copy, to) = partition.future_log().unwrap();
    assert_eq!((copy.log_end_offset(), to.id()), (0, node.id(1)));
    node.continue_move();
    assert_eq!((copy.log_start_offset(), copy.log_end_offset()), (40, 150));
    // The metadata must name the new directory first.
    assert_eq!(node.dir_name(), "a");
    node.append(7);
    assert_eq!(node.apply_reported_dir(), Some(node.id(1)));
    node.append(1);
    node.continue_move();
    assert_eq!(node.dir_name(), "b");
    assert_eq!(node.partition_dirs(), ["a/t-0 delete", "b/t-0"]);
    assert!(!partition.is_moving() && partition.future_log().is_none());
    node.append(2);
    assert_eq!(reader.log_start_offset(), 40);
    assert_eq!(reader.log_end_offset(), 160);
    let all = batches(&partition);
    assert_eq!(all.len(), 50 - 13 + 3);
    let reported = node.apply_reported_dir();
    assert_eq!(reported, None, "the metadata is up to date");
    let id = to.id();
    drop((node, partition, to));

    let node = TestNode::start(dir.path(), Some(id), 1);
    assert_eq!((node.dir_name().as_str(), node.end()), ("b", 160));
    assert_eq!(node.partition().reader().log_start_offset(), 40);
    assert_eq!(batches(&node.partition()), all);
}

#[test]
fn batches_in_old_formats_are_moved_unchanged() {
    let dir = TempDir::new();
    let node = TestNode::start(dir.path(), None, 0);
    let message = |offset, magic| {
        message(
            Head {
                offset,
                magic,
                attributes: 0,
                timestamp: 1000 + offset,
            },
            Some(b"k"),
            Some(b"v"),
        )
    };
    let relative = [message(0, 1), message(1, 1), message(2, 1)].concat();
    let absolute = [message(5, 0), message(9, 0)].concat();
    let old = [
        message(0, 0),
        message(1, 1),
        wrapper((4, 1), Codec::Gzip, &relative),
        wrapper((9, 0), Codec::Lz4, &absolute),
    ];
    let partition = node.partition();
    partition.with_log(|log| {
        let done = log.append_as_follower(&old.concat().into(), 0);
        assert_eq!(done.unwrap().unwrap().last_offset, 9);
    });
    node.append(3);
    let bytes = segment_bytes(&dir.path().join("a/t-0"));
    let end = node.end();
    assert_eq!(end, 13);
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    node.complete_move();
    assert_eq!((node.dir_name().as_str(), node.end()), ("b", 13));
    assert_eq!(segment_bytes(&dir.path().join("b/t-0")), bytes);
    let by_time = |time| partition.reader().offset_by_time(time, 13).unwrap();
    assert_eq!(by_time(1002).map(|found| found.offset), Some(4));
    node.append(1);
    let id = node.id(1);
    drop((node, partition));
    let node = TestNode::start(dir.path(), Some(id), 1);
    assert_eq!((node.dir_name().as_str(), node.end()), ("b", 14));
}

#[test]
fn a_move_can_be_cancelled_or_redirected() {
    let dir = TempDir::new();
    let node = TestNode::start(dir.path(), None, 0);
    node.append(3);
    assert_eq!(node.request_move("/nowhere"), Err(DirMoveFault::UnknownDir));
    assert_eq!(node.request_move(&node.path(0)), Ok(()));
    assert!(node.partition().future_log().is_none());
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    node.continue_move();
    assert_eq!(node.apply_reported_dir(), Some(node.id(1)));
    assert_eq!(node.request_move(&node.path(0)), Ok(()));
    assert!(node.partition().future_log().is_none());
    assert_eq!(node.partition_dirs(), ["a/t-0", "b/t-0 delete"]);
    node.continue_move();
    assert_eq!(node.dir_name(), "a");
    // The controller gets the previous directory again.
    assert_eq!(node.apply_reported_dir(), Some(node.id(0)));
}

#[test]
fn the_new_directory_is_reported_only_when_the_copy_has_caught_up() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    node.append(3);
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    assert_eq!(node.apply_reported_dir(), None);
    node.continue_move();
    // Further attempts wait for the metadata.
    node.continue_move();
    assert_eq!(node.dir_name(), "a");
    assert_eq!(node.apply_reported_dir(), Some(node.id(1)));
    assert_eq!(node.partition().dir_to_register(), node.id(1));
}

#[test]
fn a_refused_redirection_leaves_the_move_running() {
    let dir = TempDir::in_memory();
    let paths = ["a", "b", "c", "offline"].map(|it| dir.path().join(it));
    let node = TestNode::start_on(&paths, None, 0);
    node.append(3);
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    node.continue_move();
    assert_eq!(node.apply_reported_dir(), Some(node.id(1)));
    let failed = node.manager.dirs().dirs()[3].clone();
    let path = failed.path().to_owned();
    node.manager
        .take_dir_offline(&failed, Fault::Malformed { path, why: "test" });

    assert_eq!(node.request_move(&node.path(2)), Err(DirMoveFault::Offline));
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    node.continue_move();
    assert_eq!((node.dir_name().as_str(), node.end()), ("b", 3));
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
}

#[test]
fn a_log_without_files_moves_at_once() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    let creation = named_creation(TRANSACTION_STATE_TOPIC, 1, &[ME]);
    let image = apply(&node.manager, creation);
    let partition = node.manager.partition(topic_id(1), 0).unwrap();
    assert_eq!(partition.dir().id(), node.id(1));
    node.manager.take_dir_assignment_report(10);

    let request = (partition.name.clone(), node.path(0));
    assert_eq!(node.manager.alter_replica_log_dirs(&[request]), [Ok(())]);
    assert!(!partition.is_moving());
    let report = node.manager.take_dir_assignment_report(10);
    assert_eq!(report.replicas[0].dir, node.id(0));
    let appended = partition.with_log(|log| log.append(&batch(3, 10), client_append(0)));
    appended.unwrap();
    let has_files = paths(dir.path()).map(|it| Disk.exists(&it.join(partition.name.to_string())));
    assert_eq!(has_files, [true, false]);
    drop((node, partition));

    let node = TestNode::open(&paths(dir.path()));
    node.manager.load_logs(&image, &|_| false);
    let partition = node.manager.partition(topic_id(1), 0).unwrap();
    assert_eq!(partition.reader().log_end_offset(), 3);
    assert_eq!(partition.reader().epoch_at(0), Some(LeaderEpoch(0)));
}

#[test]
fn a_damaged_log_is_not_moved_and_takes_no_directory_offline() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    node.append(3);
    let segment = dir.path().join("a/t-0/00000000000000000000.log");
    let mut bytes = Disk.read(&segment).unwrap();
    bytes[100] ^= 1;
    write_file(&segment, &bytes);
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    node.complete_move();
    assert_eq!(node.dir_name(), "a");
    assert_eq!(node.partition().assigned_dir(), Some(node.id(0)));
    let due = node.manager.background.take_due_work(clock::now());
    assert!(due.failed.is_empty() && !node.manager.dirs().has_offline());
}

#[test]
fn a_replica_that_arrives_later_is_created_in_the_requested_directory() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    let other = NodeId(2);
    apply(&node.manager, creation_on(1, &[other]));
    let request = (TopicPartition::new("topic.1", 0), node.path(0));
    let codes = node.manager.alter_replica_log_dirs(&[request]);
    assert_eq!(codes, [Err(DirMoveFault::NoReplica)]);
    let reassignment = PartitionChangeRecord {
        topic_id: topic_id(1),
        partition_id: 0,
        replicas: Some(vec![other, ME]),
        directories: Some(vec![DirectoryId::UNASSIGNED; 2]),
        ..PartitionChangeRecord::default()
    };
    apply(&node.manager, [reassignment.into()]);
    // The other directory has fewer logs.
    let partition = node.manager.partition(topic_id(1), 0).unwrap();
    assert_eq!(partition.dir().id(), node.id(0));
}

#[test]
fn a_new_partition_is_created_in_the_requested_directory() {
    let dir = TempDir::new();
    let node = TestNode::start(dir.path(), None, 0);
    let moves = [(TopicPartition::new("t", 1), node.path(1))];
    let codes = node.manager.alter_replica_log_dirs(&moves);
    assert_eq!(codes, [Err(DirMoveFault::UnknownPartition)]);
    let mut image = MetadataImage::clone(&image(node.id(0), 0));
    let partition = partition_record(1, DirectoryId::UNASSIGNED, 0);
    image.replay(&partition).unwrap();
    node.apply_partition_change(&Arc::new(image), 1);
    let partition = node.manager.partition(TOPIC, 1).unwrap();
    assert_eq!(partition.dir().id(), node.id(1));
    let report = node.manager.take_dir_assignment_report(10);
    let expected = DirAssignment {
        topic_id: TOPIC,
        index: 1,
        dir: node.id(1),
    };
    assert_eq!(report.replicas, [expected]);
    let long = TopicPartition::new("x".repeat(249), 0);
    let codes = node.manager.alter_replica_log_dirs(&[(long, node.path(1))]);
    assert_eq!(codes, [Err(DirMoveFault::NameTooLong)]);
}

#[test]
fn a_new_partition_is_created_in_the_directory_with_the_fewest_partitions() {
    let dir = TempDir::new();
    let node = TestNode::start(dir.path(), None, 0);
    let dirs = node.manager.dirs();
    let make = |index| {
        let partition = TopicPartition::new("u", index);
        let log = dirs.create(new_log(&partition, None), None);
        log.unwrap().dir.path().file_name().unwrap().to_owned()
    };
    let places: Vec<_> = (0..5).map(make).collect();
    assert_eq!(places, ["b", "a", "b", "a", "b"]);
}

#[test]
fn a_move_resumes_after_a_restart() {
    let dir = TempDir::new();
    let node = TestNode::start(dir.path(), None, 0);
    node.append(3);
    let a = node.id(0);
    let b = node.id(1);
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    node.continue_move();
    node.append(2);
    node.manager.close_logs(7);
    drop(node);
    let node = TestNode::start(dir.path(), Some(a), 1);
    assert_eq!(node.partition_dirs(), ["a/t-0", "b/t-0 future"]);
    assert_eq!(node.partition().future_log().unwrap().0.log_end_offset(), 3);
    node.continue_move();
    // The metadata names the new directory, and the node stops before the log is there.
    assert_eq!(node.apply_reported_dir(), Some(b));
    drop(node);
    let node = TestNode::start(dir.path(), Some(b), 2);
    assert_eq!(node.dir_name(), "a");
    node.continue_move();
    assert_eq!((node.dir_name().as_str(), node.end()), ("b", 5));
    assert_eq!(node.partition_dirs(), ["a/t-0 delete", "b/t-0"]);
}

#[test]
fn only_partitions_in_a_failed_directory_go_offline() {
    let dir = TempDir::new();
    let node = TestNode::start(dir.path(), None, 0);
    node.append(3);
    let a = node.id(0);
    let b = node.id(1);
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    node.continue_move();
    assert_eq!(node.apply_reported_dir(), Some(b));
    let to = node.manager.dirs().dirs()[1].clone();
    let path = to.path().to_owned();
    node.manager
        .take_dir_offline(&to, Fault::Malformed { path, why: "test" });
    assert!(!node.partition().is_offline() && !node.partition().is_moving());
    let report = node.manager.take_dir_assignment_report(10);
    let expected = DirAssignment {
        topic_id: TOPIC,
        index: 0,
        dir: a,
    };
    assert_eq!(
        report.replicas,
        [expected],
        "the replica stays in its directory"
    );
    assert_eq!(report.failed_dirs, [b]);
    let refused = node.request_move(&node.path(1));
    assert_eq!(refused, Err(DirMoveFault::Offline));
    node.append(1);
    drop(node);

    // The content of a directory that is missing at startup is unknown.
    let path = dir.path().join("a");
    Disk.rename(&path, &dir.path().join("c")).unwrap();
    write_file(&path, b"no directory");
    let node = TestNode::start(dir.path(), Some(a), 1);
    let found = node.manager.hosted_partition(TOPIC, 0);
    assert!(matches!(found, Err(PartitionFault::Offline)));
    let refused = node.request_move(&node.path(1));
    assert_eq!(refused, Err(DirMoveFault::Offline));
    // The future log is kept, because the original log may come back.
    assert_eq!(partition_dirs_in(&paths(dir.path())[1]), ["b/t-0 future"]);
}

#[test]
fn producer_state_and_transactions_are_moved() {
    let dir = TempDir::new();
    let node = TestNode::start(dir.path(), None, 0);
    // Producer state expires after a day, so these records need current timestamps.
    let idempotent = |sequence| {
        let builder = BatchBuilder::new(0).producer(9, 0, sequence);
        single(builder, clock::wall_ms(), None, Some(b"v"))
    };
    let transactional = |producer| producer_batch(producer).transactional().records(1);
    let partition = node.partition();
    let append = |bytes: &bytes::Bytes, context| {
        partition.with_log(|log| log.append(bytes, context).unwrap())
    };
    let now = AppendContext {
        now_ms: clock::wall_ms(),
        ..client_append(0)
    };
    append(&idempotent(0), now);
    append(&idempotent(1), now);
    append(&transactional(7), coordinator_append(0));
    append(&marker_batch(7, false), coordinator_append(0));
    append(&transactional(8), coordinator_append(0));
    // The producer's records are deleted, but its state remains.
    let raised = partition.with_log(|log| log.advance_log_start_offset(2));
    assert!(raised.unwrap());
    let known = |partition: &Partition| {
        let mut known = partition.with_log(|log| log.active_producers());
        known.retain(|one| one.producer_id != 7);
        known
    };
    let before = known(&partition);
    assert_eq!(before.len(), 2);
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    node.complete_move();
    assert_eq!(node.dir_name(), "b");
    assert!(append(&idempotent(1), now).is_duplicate);
    assert_eq!(partition.offsets().last_stable_offset, 4);
    let b = node.id(1);
    node.manager.close_logs(7);
    drop((node, partition));
    for crash in [false, true] {
        if crash {
            let _ = Disk.remove_file(&dir.path().join("b/.kafka_cleanshutdown"));
        }
        let node = TestNode::start(dir.path(), Some(b), 0);
        let partition = node.partition();
        // After a crash, Apache Kafka rebuilds this state from the records and would find only one
        // producer.
        assert_eq!(known(&partition), before, "{crash}");
        let reader = partition.reader();
        let slice = found_slice(reader.locate(&ReadRange::new(2..5, 1000)).unwrap());
        let aborted = reader.aborted_transactions(2, &slice).unwrap();
        assert_eq!((aborted.len(), aborted[0].producer_id), (1, 7));
    }
}

#[test]
fn a_producer_whose_records_are_deleted_survives_a_move_and_a_crash() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    let builder = BatchBuilder::new(0).producer(9, 0, 0);
    let record = single(builder, clock::wall_ms(), None, Some(b"v"));
    let now = AppendContext {
        now_ms: clock::wall_ms(),
        ..client_append(0)
    };
    node.partition().with_log(|log| {
        log.append(&record, now).unwrap();
        // These fill two segments, and the snapshot between them is all that knows the producer.
        for _ in 0..2 {
            log.append(&batch(1, 600_000), now).unwrap();
        }
        log.advance_log_start_offset(1).unwrap();
    });
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    node.complete_move();
    let b = node.id(1);
    drop(node);

    let node = TestNode::start(dir.path(), Some(b), 0);
    assert_eq!(node.dir_name(), "b");
    let retried = node.partition().with_log(|log| log.append(&record, now));
    assert!(retried.unwrap().is_duplicate);
}

/// The state that a restart after a crash must restore.
#[derive(Clone, Debug)]
struct ExpectedState {
    durable: i64,
    log_start: i64,
    registered: DirectoryId,
}

/// A move with a checkpoint of the expected state after each step.
struct MoveScenario {
    node: TestNode,
    registered: DirectoryId,
    history: MoveHistory,
}

#[derive(Default)]
struct MoveHistory {
    states: Vec<ExpectedState>,
    /// All batches that were ever appended.
    batches: BTreeMap<i64, Vec<u8>>,
}

impl MoveScenario {
    fn record_expected_state(&mut self) {
        let partition = self.node.partition();
        let (durable, log_start) =
            partition.with_log(|log| (log.recovery_point(), log.log_start_offset()));
        self.history.batches.extend(batches(&partition));
        sim_disk::record_mark(self.history.states.len());
        self.history.states.push(ExpectedState {
            durable,
            log_start,
            registered: self.registered,
        });
    }

    fn append(&mut self, count: usize) {
        for _ in 0..count {
            self.node.append(2);
        }
        self.record_expected_state();
    }

    fn flush(&mut self) {
        // The flush fails if the log directory has failed.
        let _ = self.node.partition().flush_now();
        self.record_expected_state();
    }

    fn continue_move(&mut self) {
        self.node.continue_move();
        self.record_expected_state();
    }

    fn register(&mut self) {
        if let Some(id) = self.node.apply_reported_dir() {
            self.registered = id;
        }
        self.record_expected_state();
    }

    /// Runs a complete move, optionally with a disk failure.
    fn run(root: &Path, failure: Option<(usize, Failure)>) -> Self {
        sim_disk::start_recording();
        let node = TestNode::start(root, None, 0);
        let registered = node.id(0);
        let mut scenario = Self {
            node,
            registered,
            history: MoveHistory::default(),
        };
        scenario.append(4);
        let partition = scenario.node.partition();
        let raised = partition.with_log(|log| log.advance_log_start_offset(3));
        assert!(raised.unwrap());
        scenario.flush();
        let _ = scenario.node.manager.dirs().checkpoint();
        scenario.record_expected_state();
        if let Some((after, failure)) = failure {
            sim_disk::fail_after(after, failure);
        }
        let to = scenario.node.path(1);
        let moved = scenario.node.request_move(&to);
        assert!(moved.is_ok() || failure.is_some(), "{moved:?}");
        scenario.record_expected_state();
        if failure.is_none() {
            scenario.append(2);
        }
        scenario.continue_move();
        if failure.is_none() {
            scenario.append(2);
            scenario.flush();
        }
        scenario.register();
        scenario.continue_move();
        scenario.register();
        if failure.is_none() {
            scenario.append(2);
            scenario.flush();
            let _ = scenario.node.manager.dirs().checkpoint();
            scenario.record_expected_state();
        }
        scenario
    }
}

/// Restores the files after a crash before operation `at`, and checks them. After a failed check,
/// the last operations are printed.
fn check_crash(journal: &OperationLog, at: usize, root: &Path, history: &MoveHistory) {
    let mut rng = TestRng(at as u64);
    let crashed = journal.crash_before(at, &mut |bound| rng.next_below(bound));
    let left = TempDir::new();
    crashed.restore(root, left.path()).unwrap();
    let check = || check_after_crash(left.path(), crashed.mark, history);
    if let Err(panic) = std::panic::catch_unwind(check) {
        println!(
            "crash before {at}:\n{}",
            journal.describe_operations(at, 30)
        );
        std::panic::resume_unwind(panic);
    }
}

/// After a crash there must be exactly one log with all durable records, and the move can be
/// completed.
fn check_after_crash(root: &Path, mark: Option<usize>, history: &MoveHistory) {
    let Some(at) = mark else {
        return;
    };
    let before = &history.states[at];
    let after = history.states.get(at + 1).unwrap_or(before);
    let mut registered = vec![before.registered, after.registered];
    registered.dedup();
    for registered in registered {
        let copy = TempDir::new();
        // The recording is discarded. It avoids real disk syncs.
        sim_disk::start_recording();
        copy_tree(root, copy.path());
        let node = TestNode::start(copy.path(), Some(registered), 1);
        let partition = node.partition();
        assert!(!partition.is_offline());
        let start = partition.reader().log_start_offset();
        let end = node.end();
        assert!(end >= before.durable, "{} of {before:?}", end);
        assert!(start <= after.log_start.max(before.log_start));
        let found = batches(&partition);
        for (offset, bytes) in &found {
            assert_eq!(history.batches.get(offset), Some(bytes), "at {offset}");
        }
        let durable = history.batches.range(start..before.durable);
        for (offset, _) in durable.skip(1) {
            assert!(found.contains_key(offset), "{offset} of {before:?}");
        }
        let live = |name: &&String| !name.contains(' ');
        assert_eq!(node.partition_dirs().iter().filter(live).count(), 1);
        // The move is resumed or requested again.
        let path = node.path(1);
        assert_eq!(node.request_move(&path), Ok(()));
        for _ in 0..3 {
            node.continue_move();
            node.apply_reported_dir();
        }
        assert_eq!(node.dir_name(), "b");
        assert_eq!(batches(&node.partition()), found);
        assert_eq!(node.partition_dirs().iter().filter(live).count(), 1);
        sim_disk::stop_recording();
    }
}

fn copy_tree(from: &Path, to: &Path) {
    for entry in Disk.list(from).unwrap() {
        let from = from.join(&entry.name);
        let to = to.join(&entry.name);
        if entry.is_dir {
            Disk.create_dir_all(&to).unwrap();
            copy_tree(&from, &to);
        } else {
            write_file(&to, &Disk.read(&from).unwrap());
        }
    }
}

#[test]
fn a_crash_during_a_move_leaves_one_complete_log() {
    let dir = TempDir::new();
    let root = dir.path().join("node");
    Disk.create_dir_all(&root).unwrap();
    let MoveScenario { node, history, .. } = MoveScenario::run(&root, None);
    assert_eq!(node.dir_name(), "b");
    drop(node);
    let journal = sim_disk::stop_recording();
    for at in 1..=journal.len() {
        check_crash(&journal, at, &root, &history);
    }
}

#[test]
fn a_disk_failure_during_a_move_loses_no_records() {
    let dir = TempDir::new();
    for failure in [Failure::Broken, Failure::Full] {
        for after in (0..60).step_by(2) {
            let root = dir.path().join(format!("{failure:?}-{after}"));
            Disk.create_dir_all(&root).unwrap();
            let MoveScenario { node, history, .. } =
                MoveScenario::run(&root, Some((after, failure)));
            let left = batches(&node.partition());
            assert_eq!(left.len(), 4 - 1, "{failure:?} after {after}");
            let journal = sim_disk::stop_recording();
            drop(node);
            check_crash(&journal, journal.len(), &root, &history);
        }
    }
}

fn set_cleaner_offset(node: &TestNode, offset: i64) {
    let dir = node.partition().dir();
    dir.set_cleaner_offset(&topic_partition(), Some(offset))
        .unwrap();
}

/// The cleaner offset of the partition in each log directory.
fn cleaner_offsets(node: &TestNode) -> Vec<Option<i64>> {
    let dirs = node.manager.dirs().dirs().into_iter();
    dirs.map(|dir| dir.cleaned_to(&topic_partition())).collect()
}

#[test]
fn a_full_disk_at_any_step_only_delays_a_move() {
    for after in 0.. {
        let dir = TempDir::in_memory();
        let node = TestNode::start(dir.path(), None, 0);
        node.append(3);
        set_cleaner_offset(&node, 2);
        let all = batches(&node.partition());
        sim_disk::start_recording_in(dir.path()).unwrap();
        sim_disk::fail_after(after, Failure::Full);
        for _ in 0..2 {
            let started = node.request_move(&node.path(1));
            assert!(matches!(started, Ok(()) | Err(DirMoveFault::NotStarted)));
            node.complete_move();
            assert!(!node.manager.dirs().has_offline(), "after {after}");
        }
        let journal = sim_disk::stop_recording();
        assert_eq!(node.dir_name(), "b", "after {after}");
        assert_eq!(batches(&node.partition()), all, "after {after}");
        assert_eq!(cleaner_offsets(&node), [None, Some(2)], "after {after}");
        if journal.len() <= journal.initial_len() + after {
            return;
        }
    }
}

#[test]
fn a_lack_of_descriptors_at_any_step_only_delays_a_move() {
    for opens_left in 0.. {
        let dir = TempDir::in_memory();
        let node = TestNode::start(dir.path(), None, 0);
        node.append(3);
        set_cleaner_offset(&node, 2);
        let all = batches(&node.partition());
        sim_disk::start_recording_in(dir.path()).unwrap();
        sim_disk::set_lack(Some(Lack::Descriptors { opens_left }));
        let started = node.request_move(&node.path(1));
        assert!(matches!(started, Ok(()) | Err(DirMoveFault::NotStarted)));
        node.complete_move();
        let has_sufficed = Disk.sync_dir(dir.path()).is_ok();
        sim_disk::set_lack(None);
        assert!(!node.manager.dirs().has_offline(), "{opens_left}");

        assert_eq!(node.request_move(&node.path(1)), Ok(()), "{opens_left}");
        node.complete_move();
        node.remove_deleted_files();
        sim_disk::stop_recording();
        assert_eq!(node.dir_name(), "b", "{opens_left}");
        let left = partition_dirs_in(&dir.path().join("a"));
        assert!(left.is_empty(), "{opens_left}: {left:?}");
        assert_eq!(batches(&node.partition()), all, "{opens_left}");
        assert_eq!(cleaner_offsets(&node), [None, Some(2)], "{opens_left}");
        if has_sufficed {
            return;
        }
    }
}
