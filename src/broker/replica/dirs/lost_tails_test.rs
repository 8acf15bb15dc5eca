//! The only replica of a tiered partition starts with a log that may be short, and its disk is full
//! or its topic is deleted.

use std::path::Path;
use std::sync::Arc;

use super::lost_logs::tests::{open, reported};
use super::moves_test::{ME, TOPIC};
use crate::manager::ReplicaManager;
use crate::metadata_updates_test::{apply, named_creation, topic_id, topic_option};
use barnabas_base::{DirectoryId, LeaderEpoch, PartitionEpoch, Uuid};
use barnabas_log::testkit::{batch, client_append, write_file};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::EMPTY;
use barnabas_metadata::record::{
    FeatureLevelRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};
use barnabas_metadata::version::METADATA_VERSION;
use barnabas_os::sim_disk::{self, Lack};
use barnabas_os::testkit::TempDir;

const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";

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
    let tiering = topic_option("t", "remote.storage.enable", Some("true"));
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
    for record in [level.into(), topic.into(), tiering, partition.into()] {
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

/// Leaves a log with three records.
fn write_and_stop(root: &Path) {
    let manager = start(root);
    let partition = manager.partition(TOPIC, 0).unwrap();
    let appended = partition.with_log(|log| log.append(&batch(3, 100), client_append(0)));
    appended.unwrap();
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
