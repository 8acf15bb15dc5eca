//! What a broker reports of a lost log, also to controllers that leave it among the eligible
//! leaders.

use std::path::Path;
use std::sync::Arc;

use futures_util::FutureExt;

use crate::dirs::moves_test::{ME, TOPIC};
use crate::manager::ReplicaManager;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, PartitionEpoch};
use barnabas_config::BrokerConfig;
use barnabas_config::options::Options;
use barnabas_log::testkit::{batch, client_append, open_log_dirs};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::EMPTY;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::record::{FeatureLevelRecord, NO_LEADER, PartitionRecord, TopicRecord};
use barnabas_metadata::version::METADATA_VERSION;
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_os::testkit::TempDir;

pub(crate) const OTHER: NodeId = NodeId(2);

/// The metadata of `t-0`, whose replica on this node is in `directory`.
pub(crate) fn image(directory: DirectoryId, isr: &[NodeId], elr: &[NodeId]) -> Arc<MetadataImage> {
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
        replicas: vec![ME, OTHER],
        leader: isr.first().copied().unwrap_or(NO_LEADER),
        isr: isr.to_vec(),
        eligible_leader_replicas: Some(elr.to_vec()),
        directories: vec![directory, DirectoryId::UNASSIGNED],
        ..Default::default()
    };
    let mut image = MetadataImage::default();
    for record in [level.into(), topic.into(), partition.into()] {
        image.replay(&record).unwrap();
    }
    Arc::new(image)
}

/// Returns a manager that has not loaded its logs, and the id of its directory.
pub(crate) fn open(root: &Path) -> (ReplicaManager, DirectoryId) {
    let dirs = open_log_dirs(&[root.to_owned()]);
    let properties = [
        ("log.dirs", root.to_str().unwrap()),
        ("remote.log.storage.url", "file:///store"),
    ];
    let properties = properties.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let (config, _) = BrokerConfig::from_properties(&properties).unwrap();
    let id = dirs.dirs()[0].id();
    (
        ReplicaManager::new(ME, Arc::new(Options::new(config)), dirs),
        id,
    )
}

pub(crate) fn apply(manager: &ReplicaManager, image: &Arc<MetadataImage>) {
    let mut changes = Changes::default();
    changes.partitions.entry(TOPIC).or_default().insert(0);
    manager.apply_metadata_changes(image, &changes);
}

pub(crate) fn reported(manager: &ReplicaManager) -> Option<DirectoryId> {
    let report = manager.take_dir_assignment_report(10);
    report.replicas.first().map(|it| it.dir)
}

fn may_be_unfenced(manager: &ReplicaManager) -> bool {
    let wait = manager.wait_until_lost_logs_are_reported();
    wait.now_or_never().is_some()
}

/// Leaves a log with one committed record that is not flushed.
fn write_and_crash(root: &Path) {
    let (manager, id) = open(root);
    manager.load_logs(&image(id, &[ME], &[]), &|_| false);
    let partition = manager.partition(TOPIC, 0).unwrap();
    let appended = partition.with_log(|log| log.append(&batch(1, 100), client_append(0)));
    appended.unwrap();
    let checkpoint = root.join("replication-offset-checkpoint");
    Disk.write_atomically(&checkpoint, b"0\n1\nt 0 1\n")
        .unwrap();
}

#[test]
fn a_removed_segment_is_a_lost_log_but_one_that_a_power_loss_emptied_is_not() {
    for (is_removed, isr) in [(false, &[][..]), (true, &[]), (true, &[OTHER])] {
        let dir = TempDir::new();
        write_and_crash(dir.path());
        let segment = dir.path().join("t-0/00000000000000000000.log");
        if is_removed {
            Disk.remove_file(&segment)
        } else {
            Disk.open(&segment, OpenMode::Write).unwrap().set_len(0)
        }
        .unwrap();
        // A crash before the report does not hide the loss.
        for _ in 0..2 {
            let (manager, id) = open(dir.path());
            manager.load_logs(&image(id, isr, &[]), &|_| false);
            assert_eq!(reported(&manager), is_removed.then_some(EMPTY));
            assert_eq!(manager.partition(TOPIC, 0).is_none(), is_removed);
        }
    }
}

#[test]
fn an_eligible_replica_copies_its_lost_log_and_is_empty_until_it_is_in_sync() {
    let dir = TempDir::new();
    let (manager, id) = open(dir.path());
    manager.load_logs(&image(EMPTY, &[OTHER], &[ME]), &|_| false);
    assert!(manager.partition(TOPIC, 0).is_some());
    assert!(may_be_unfenced(&manager));
    apply(&manager, &image(EMPTY, &[], &[ME, OTHER]));
    assert_eq!(reported(&manager), None);
    apply(&manager, &image(EMPTY, &[OTHER, ME], &[]));
    assert_eq!(reported(&manager), Some(id));
    assert_eq!(manager.epoch_of_clean_shutdown(7), 7);
}

#[test]
fn a_stop_during_the_copy_does_not_count_as_clean() {
    let dir = TempDir::new();
    let (manager, _) = open(dir.path());
    manager.load_logs(&image(EMPTY, &[OTHER], &[ME]), &|_| false);
    manager.close_logs(7);
    let (manager, _) = open(dir.path());
    assert_eq!(manager.dirs().dirs()[0].clean_broker_epoch(), Some(-1));
}

#[test]
fn a_broker_stays_fenced_until_the_metadata_names_a_log_that_is_back() {
    let dir = TempDir::new();
    write_and_crash(dir.path());
    let (manager, id) = open(dir.path());
    manager.load_logs(&image(EMPTY, &[], &[ME]), &|_| false);
    assert_eq!(reported(&manager), Some(id));
    assert!(!may_be_unfenced(&manager));
    apply(&manager, &image(id, &[], &[ME]));
    assert!(may_be_unfenced(&manager));
}
