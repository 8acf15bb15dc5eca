//! Replicas on a disk that is stuck, and the reports with which they withdraw and return.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::assignments::DirAssignment;
use super::moves_test::{ME, TOPIC, TestNode};
use crate::fault::{DirMoveFault, PartitionFault};
use crate::metadata_updates_test::{apply, creation_on, election, topic_id, topic_option};
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId};
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::LOST;
use barnabas_metadata::record::{PartitionChangeRecord, Record};
use barnabas_os::disk_watch::{DiskTimeouts, DiskWatch};
use barnabas_os::testkit::TempDir;

const OTHER: NodeId = NodeId(2);

/// Lets an operation hang until the disk counts as stuck. The clock must be paused.
pub(crate) async fn make_stuck(dir: &LogDir) {
    let _operation = dir.watch.begin();
    monitor_until(dir, DiskWatch::is_stuck).await;
}

pub(crate) async fn make_working(dir: &LogDir) {
    monitor_until(dir, DiskWatch::is_working).await;
}

async fn monitor_until(dir: &LogDir, condition: fn(&DiskWatch) -> bool) {
    let timeouts = DiskTimeouts {
        hanging: Duration::from_secs(1),
        stuck: Duration::from_secs(2),
    };
    let mut ignore = |_, _| ();
    tokio::select! {
        biased;
        () = dir.watch.wait_until(condition) => {}
        () = dir.watch.monitor(timeouts, &mut ignore) => {}
    }
}

/// A node with one log directory and these further topics, whose directories are registered.
fn start(root: &TempDir, records: impl IntoIterator<Item = Record>) -> (TestNode, Arc<LogDir>) {
    let node = TestNode::start_on(&[root.path().to_owned()], None, 0);
    apply(&node.manager, records);
    register(&node, &report(&node));
    let dir = node.partition().dir();
    (node, dir)
}

fn report(node: &TestNode) -> Vec<DirAssignment> {
    node.manager.take_dir_assignment_report(10).replicas
}

fn assignment(number: u32, dir: DirectoryId) -> [DirAssignment; 1] {
    [DirAssignment {
        topic_id: topic_id(number),
        index: 0,
        dir,
    }]
}

/// Stores reported directories in the metadata, as the controller does.
fn register(node: &TestNode, replicas: &[DirAssignment]) {
    for replica in replicas {
        let image = node.metadata();
        let registration = image.partition_by_id(replica.topic_id, replica.index);
        let change = PartitionChangeRecord {
            topic_id: replica.topic_id,
            partition_id: replica.index,
            directories: Some(vec![replica.dir; registration.unwrap().replicas.len()]),
            ..PartitionChangeRecord::default()
        };
        apply(&node.manager, [change.into()]);
    }
}

/// Does what the node does when the state of a disk changes.
fn review(node: &TestNode, dir: &Arc<LogDir>) {
    node.manager.review_dir(dir);
    let changes = node.manager.wait_for_repeated_changes().now_or_never();
    node.manager
        .apply_metadata_changes(&node.metadata(), &changes.unwrap());
}

fn has_unreported(node: &TestNode) -> bool {
    let queue = &node.manager.background.dir_assignments;
    !queue.unreported.lock().is_empty()
}

#[tokio::test(start_paused = true)]
async fn only_a_leader_that_others_can_replace_withdraws_from_a_stuck_disk() {
    let root = TempDir::in_memory();
    let replaceable = creation_on(1, &[ME, OTHER]);
    let followed = creation_on(2, &[OTHER, ME]);
    let at_minimum = creation_on(3, &[ME, OTHER]);
    let minimum = topic_option("topic.3", "min.insync.replicas", Some("2"));
    let records = [replaceable, followed, at_minimum].into_iter().flatten();
    let (node, dir) = start(&root, records.chain([minimum]));
    review(&node, &dir);
    assert!(!has_unreported(&node));

    make_stuck(&dir).await;
    review(&node, &dir);
    assert_eq!(report(&node), assignment(1, LOST));
    register(&node, &assignment(1, LOST));
    apply(&node.manager, [election(1, &[OTHER])]);
    assert!(!has_unreported(&node));

    make_working(&dir).await;
    review(&node, &dir);
    assert_eq!(report(&node), assignment(1, dir.id()));
    register(&node, &assignment(1, dir.id()));
    assert!(!has_unreported(&node));
}

#[test]
fn a_review_concerns_only_the_replicas_in_its_directory() {
    let root = TempDir::in_memory();
    let node = TestNode::start(root.path(), None, 0);
    apply(&node.manager, creation_on(1, &[ME]));
    for (dir, topic) in node.manager.dirs().dirs().iter().zip([TOPIC, topic_id(1)]) {
        node.manager.review_dir(dir);
        let reviewed = node.manager.background.reapplied.take_all();
        assert_eq!(Vec::from_iter(reviewed), [(topic, 0)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_on_a_stuck_disk_withdraws_and_ends_its_epoch_without_its_log() {
    let root = TempDir::in_memory();
    let (node, dir) = start(&root, creation_on(1, &[ME, OTHER]));
    let partition = node.manager.partition(topic_id(1), 0).unwrap();
    make_stuck(&dir).await;
    let _hanging_write = partition.log.lock();
    let mut image = MetadataImage::clone(&node.metadata());
    node.manager
        .apply_without_disk(&image, &dir, partition.key());
    assert_eq!(report(&node), assignment(1, LOST));
    assert!(partition.is_committed(0, LeaderEpoch(0)).unwrap());

    image.replay(&election(1, &[OTHER])).unwrap();
    node.manager
        .apply_without_disk(&image, &dir, partition.key());
    let committed = partition.is_committed(0, LeaderEpoch(0));
    assert!(matches!(committed, Err(PartitionFault::NotLeader)));
    assert!(partition.check_leader(-1).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_on_a_stuck_disk_withdraws_even_if_its_first_report_is_lost() {
    let root = TempDir::in_memory();
    let (node, dir) = start(&root, []);
    let mut image = MetadataImage::clone(&node.metadata());
    for record in [creation_on(1, &[ME, OTHER]), creation_on(2, &[OTHER, ME])].concat() {
        image.replay(&record).unwrap();
    }
    let announce = || {
        for key in [(topic_id(1), 0), (topic_id(2), 0)] {
            node.manager.apply_without_disk(&image, &dir, key);
        }
    };
    announce();
    assert_eq!(report(&node), []);
    make_stuck(&dir).await;
    announce();
    assert_eq!(report(&node), assignment(1, LOST));
    node.manager.requeue_dir_assignments(&assignment(1, LOST));
    assert_eq!(report(&node), assignment(1, LOST));
    assert_eq!(report(&node), []);
}

#[test]
fn a_replica_that_returns_to_a_partition_without_a_leader_is_reported_twice() {
    for (isr, repeats) in [(&[][..], true), (&[OTHER], false)] {
        let root = TempDir::in_memory();
        let (node, dir) = start(&root, creation_on(1, &[ME, OTHER]));
        apply(&node.manager, [election(1, isr)]);
        register(&node, &assignment(1, LOST));
        let back = assignment(1, dir.id());
        assert_eq!(report(&node), back);
        register(&node, &back);
        assert_eq!(report(&node) == back, repeats);
        // The request does not reach the controller.
        node.manager.requeue_dir_assignments(&back);
        assert_eq!(report(&node) == back, repeats);
        register(&node, &back);
        assert_eq!(report(&node), []);
    }
}

#[test]
fn a_report_that_is_full_is_followed_by_another() {
    let root = TempDir::in_memory();
    let (node, _) = start(&root, []);
    apply(&node.manager, (1..=3).flat_map(|it| creation_on(it, &[ME])));
    let mut sizes = Vec::new();
    while node.manager.wait_for_dir_changes().now_or_never().is_some() {
        sizes.push(node.manager.take_dir_assignment_report(2).replicas.len());
    }
    assert_eq!(sizes, [2, 1]);
}

#[tokio::test(start_paused = true)]
async fn no_move_starts_or_is_cancelled_while_one_of_its_disks_hangs() {
    let root = TempDir::in_memory();
    let node = TestNode::start(root.path(), None, 0);
    node.append(3);
    let dirs = node.manager.dirs().dirs();
    for dir in &dirs {
        make_stuck(dir).await;
        assert_eq!(node.request_move(&node.path(1)), Err(DirMoveFault::Offline));
        make_working(dir).await;
    }
    assert_eq!(node.request_move(&node.path(1)), Ok(()));
    make_stuck(&dirs[1]).await;
    assert_eq!(node.request_move(&node.path(0)), Err(DirMoveFault::Offline));
    assert!(node.partition().is_moving());
}
