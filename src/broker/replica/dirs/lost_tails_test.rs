//! The only replica of a tiered partition starts with a log that may be short, and its disk is full,
//! its files are replaced again, or its topic is deleted.

use std::path::Path;
use std::sync::Arc;

use super::lost_logs;
use super::lost_logs::tests::{OTHER, open, reported};
use super::moves_test::{ME, TOPIC, TestNode, paths};
use crate::manager::ReplicaManager;
use crate::metadata_updates_test::{apply, named_creation, topic_id, topic_option};
use barnabas_base::{DirectoryId, LeaderEpoch, PartitionEpoch, Uuid};
use barnabas_log::log::Log;
use barnabas_log::testkit::{batch, client_append, write_file};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::EMPTY;
use barnabas_metadata::record::{
    FeatureLevelRecord, PartitionRecord, Record, RemoveTopicRecord, TopicRecord,
};
use barnabas_metadata::version::METADATA_VERSION;
use barnabas_os::disk::Disk;
use barnabas_os::sim_disk::{self, Lack};
use barnabas_os::testkit::TempDir;

const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";

fn tiering() -> Record {
    topic_option("t", "remote.storage.enable", Some("true"))
}

/// The metadata of the tiered partition `t-0`, whose only replica is in `directory`.
fn image(directory: DirectoryId) -> Arc<MetadataImage> {
    let level = FeatureLevelRecord {
        name: METADATA_VERSION.into(),
        feature_level: 25,
    };
    let topic = TopicRecord {
        name: "t".into(),
        topic_id: TOPIC,
    };
    let partition = PartitionRecord {
        partition_id: 0,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        topic_id: TOPIC,
        replicas: vec![ME],
        isr: vec![ME],
        leader: ME,
        directories: vec![directory],
        ..Default::default()
    };
    let mut image = MetadataImage::default();
    for record in [level.into(), topic.into(), tiering(), partition.into()] {
        image.replay(&record).unwrap();
    }
    Arc::new(image)
}

/// Starts a broker whose metadata names its own directory.
fn start(root: &Path) -> ReplicaManager {
    let (manager, id) = open(root);
    manager.load_logs(&image(id), &|_| false);
    manager
}

/// The disk has space again after the start. `directory` replaces the broker's own one in the
/// metadata.
fn start_on_full_disk(root: &Path, directory: Option<DirectoryId>) -> ReplicaManager {
    let (manager, id) = open(root);
    sim_disk::start_recording_in(root).unwrap();
    sim_disk::set_lack(Some(Lack::Inodes));
    manager.load_logs(&image(directory.unwrap_or(id)), &|_| false);
    sim_disk::stop_recording();
    manager
}

fn append(log: &mut Log) {
    log.append(&batch(3, 100), client_append(0)).unwrap();
}

/// Leaves a log with three records.
fn write_and_stop(root: &Path) {
    let manager = start(root);
    manager.partition(TOPIC, 0).unwrap().with_log(append);
    manager.close_logs(7);
}

fn write_checkpoint_beyond_the_log(root: &Path, file: &str) {
    write_file(&root.join(file), b"0\n1\nt 0 9\n");
}

fn has_lost_tail(manager: &ReplicaManager) -> bool {
    let (_, handle) = manager.dirs().logs().pop().unwrap();
    handle.log.lock().may_have_lost_tail()
}

#[test]
fn a_checkpoint_shows_the_loss_until_the_disk_has_room_for_its_file() {
    for file in [HIGH_WATERMARKS, RECOVERY_POINTS] {
        let dir = TempDir::in_memory();
        write_and_stop(dir.path());
        write_checkpoint_beyond_the_log(dir.path(), file);
        start_on_full_disk(dir.path(), None).close_logs(8);
        assert!(has_lost_tail(&start(dir.path())), "{file}");
    }
}

#[test]
fn a_log_that_was_put_back_is_reported_only_when_the_disk_has_room_for_its_file() {
    let replaced_disk = DirectoryId(Uuid([9; 16]));
    for directory in [EMPTY, replaced_disk] {
        let dir = TempDir::in_memory();
        write_and_stop(dir.path());
        let manager = start_on_full_disk(dir.path(), Some(directory));
        assert_eq!(reported(&manager), None);
        drop(manager);

        let (manager, id) = open(dir.path());
        manager.load_logs(&image(directory), &|_| false);
        assert_eq!(reported(&manager), Some(id));
        assert!(has_lost_tail(&manager));
    }
}

/// Starts a broker, lets the replica begin, and stops it. `directory` replaces the broker's own one
/// in the metadata.
fn start_and_stop(root: &Path, directory: Option<DirectoryId>, with_log: impl FnOnce(&mut Log)) {
    let (manager, id) = open(root);
    manager.load_logs(&image(directory.unwrap_or(id)), &|_| false);
    lost_logs::tests::apply(&manager, &image(EMPTY));
    manager.partition(TOPIC, 0).unwrap().with_log(with_log);
    manager.close_logs(8);
}

#[test]
fn the_checkpoint_shows_the_loss_again_if_the_same_copy_is_put_back_twice() {
    for is_new_disk in [false, true] {
        let dir = TempDir::in_memory();
        write_and_stop(dir.path());
        if !is_new_disk {
            write_checkpoint_beyond_the_log(dir.path(), HIGH_WATERMARKS);
        }
        start_and_stop(dir.path(), is_new_disk.then_some(EMPTY), |_| ());
        let file = dir.path().join("t-0/.lost-from-3");
        Disk.remove_file(&file).unwrap();
        assert!(has_lost_tail(&start(dir.path())));
    }
}

#[test]
fn a_copy_that_is_put_back_after_a_start_without_the_log_may_be_short() {
    let dir = TempDir::in_memory();
    let [root, saved] = ["data", "saved"].map(|it| dir.path().join(it));
    let log = root.join("t-0");
    write_and_stop(&root);
    Disk.rename(&log, &saved).unwrap();
    start_and_stop(&root, None, |log| assert_eq!(log.log_end_offset(), 0));

    Disk.remove_dir_all(&log).unwrap();
    Disk.rename(&saved, &log).unwrap();
    assert!(has_lost_tail(&start(&root)));
}

#[test]
fn a_log_in_another_directory_is_short_if_the_checkpoint_of_its_own_says_so() {
    for is_short in [false, true] {
        let dir = TempDir::in_memory();
        let [own, other] = paths(dir.path());
        write_and_stop(&own);
        if is_short {
            write_checkpoint_beyond_the_log(&own, HIGH_WATERMARKS);
        }
        Disk.create_dir(&other).unwrap();
        Disk.rename(&own.join("t-0"), &other.join("t-0")).unwrap();
        let node = TestNode::open(&[own, other]);
        node.manager.load_logs(&image(node.id(0)), &|_| false);
        assert_eq!(has_lost_tail(&node.manager), is_short);
    }
}

#[test]
fn the_checkpoint_of_a_directory_that_the_metadata_does_not_name_shows_no_loss() {
    let dir = TempDir::in_memory();
    let [own, other] = paths(dir.path());
    write_and_stop(&own);
    Disk.create_dir(&other).unwrap();
    write_checkpoint_beyond_the_log(&other, HIGH_WATERMARKS);
    let node = TestNode::open(&[own, other]);
    node.manager.load_logs(&image(node.id(0)), &|_| false);
    assert!(!has_lost_tail(&node.manager));
    assert_eq!(reported(&node.manager), None);
}

#[test]
fn a_restart_reports_no_loss_of_a_log_that_was_only_put_back() {
    let dir = TempDir::in_memory();
    write_and_stop(dir.path());
    start_and_stop(dir.path(), Some(EMPTY), |_| ());
    let manager = start(dir.path());
    assert!(has_lost_tail(&manager));
    assert_eq!(reported(&manager), None);
}

#[test]
fn the_checkpoint_of_a_follower_has_its_true_high_watermark() {
    let dir = TempDir::in_memory();
    write_and_stop(dir.path());
    write_checkpoint_beyond_the_log(dir.path(), HIGH_WATERMARKS);
    let (manager, id) = open(dir.path());
    let mut replicated = (*lost_logs::tests::image(id, &[OTHER], &[])).clone();
    replicated.replay(&tiering()).unwrap();
    manager.load_logs(&Arc::new(replicated), &|_| false);
    assert!(has_lost_tail(&manager));
    manager.close_logs(8);
    let checkpoint = Disk.read(&dir.path().join(HIGH_WATERMARKS)).unwrap();
    assert_eq!(checkpoint, b"0\n1\nt 0 3\n");
}

#[test]
fn the_checkpoint_forgets_the_loss_once_the_log_was_compared_or_has_grown() {
    let compare: fn(&mut Log) = |log| log.forget_lost_tail().unwrap();
    for settle in [compare, append] {
        let dir = TempDir::in_memory();
        write_and_stop(dir.path());
        write_checkpoint_beyond_the_log(dir.path(), HIGH_WATERMARKS);
        start_and_stop(dir.path(), None, settle);
        assert!(!has_lost_tail(&start(dir.path())));
    }
}

#[test]
fn a_short_log_that_has_no_replica_yet_is_deleted_with_its_topic() {
    for is_full in [false, true] {
        let dir = TempDir::in_memory();
        write_and_stop(dir.path());
        write_checkpoint_beyond_the_log(dir.path(), HIGH_WATERMARKS);
        let manager = if is_full {
            start_on_full_disk(dir.path(), None)
        } else {
            start(dir.path())
        };
        assert!(manager.partition(TOPIC, 0).is_none());

        apply(&manager, [RemoveTopicRecord { topic_id: TOPIC }.into()]);
        assert!(!dir.path().join("t-0").exists());
        apply(&manager, named_creation("t", 2, &[ME]));
        let successor = manager.partition(topic_id(2), 0).unwrap();
        assert_eq!(successor.reader().log_end_offset(), 0);
    }
}
