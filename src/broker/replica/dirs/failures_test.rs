//! What goes offline after a failed operation: nothing, one log, or its directory.

use std::io;

use super::moves_test::TestNode;
use crate::fault::PartitionFault;
use barnabas_log::fault::Fault;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::sim_disk::{self, Failure};
use barnabas_os::testkit::TempDir;

/// Handles the reported failures, as the maintenance does.
fn handle_failures(node: &TestNode) {
    for (name, failure) in node.manager.background.take_due_work(clock::now()).failed {
        node.manager.handle_failed_operation(&name, &failure);
    }
}

#[tokio::test]
async fn a_failed_read_takes_its_directory_offline_only_after_an_error_of_the_disk() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    let partition = node.partition();
    let segment = dir.path().join("a/t-0/00000000000000000000.log");
    let of_disk = |kind: io::ErrorKind| Fault::Disk {
        path: segment.clone(),
        source: kind.into(),
    };
    let damage = Fault::Malformed {
        path: segment.clone(),
        why: "test",
    };
    for (fault, is_offline) in [
        (damage, false),
        (of_disk(io::ErrorKind::NotFound), false),
        (of_disk(io::ErrorKind::Other), true),
    ] {
        let read = partition.run_blocking_read(move || Err::<(), _>(fault));
        assert!(matches!(read.await, Err(PartitionFault::Read(_))));
        handle_failures(&node);
        assert_eq!(partition.is_offline(), is_offline);
        assert_eq!(node.manager.dirs().has_offline(), is_offline);
    }
}

#[test]
fn missing_files_take_only_their_log_offline_while_its_directory_exists() {
    for (removed, is_dir_offline) in [("a/t-0", false), ("a", true)] {
        let dir = TempDir::in_memory();
        let node = TestNode::start(dir.path(), None, 0);
        node.append(3);
        Disk.remove_dir_all(&dir.path().join(removed)).unwrap();
        let partition = node.partition();
        let rolled = partition.with_log(|log| log.roll(3, 0).map(drop));
        partition.report_fault(&rolled.unwrap_err());
        handle_failures(&node);
        assert!(partition.is_offline());
        assert_eq!(node.manager.dirs().has_offline(), is_dir_offline);
    }
}

#[test]
fn a_late_failure_in_an_offline_directory_leaves_the_directory_of_the_log_online() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    let target = node.manager.dirs().dirs()[1].clone();
    node.append(3);
    node.request_move(&node.path(1)).unwrap();

    // The cancellation of the move fails on the broken disk. Before the maintenance handles that, a
    // checkpoint fails there too.
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::fail_after(0, Failure::Broken);
    let partition = node.partition();
    let replica_move = partition.current_move.lock().take();
    node.manager.cancel_move(&partition, replica_move);
    sim_disk::fail_after(0, Failure::Broken);
    node.manager.checkpoint_high_watermarks(&target);
    sim_disk::stop_recording();
    assert!(node.manager.background.has_due_work(clock::now()));
    handle_failures(&node);
    assert_eq!(node.manager.dirs().failed(), [target.id()]);
    assert!(!partition.is_offline());
}

#[test]
fn a_removed_future_log_leaves_the_original_online() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    node.append(3);
    node.request_move(&node.path(1)).unwrap();
    let path = dir.path().join("b");
    let mut entries = Disk.list(&path).unwrap().into_iter();
    let future = entries.find(|it| it.name.ends_with("-future")).unwrap();
    Disk.remove_dir_all(&path.join(future.name)).unwrap();
    node.request_move(&node.path(0)).unwrap();
    handle_failures(&node);
    assert!(!node.partition().is_offline() && !node.manager.dirs().has_offline());
}

#[test]
fn a_failed_write_to_a_future_log_ends_the_move_and_takes_only_its_directory_offline() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    node.append(3);
    node.request_move(&node.path(1)).unwrap();
    let target = node.id(1);
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::fail_after(0, Failure::Broken);
    node.continue_move();
    sim_disk::stop_recording();
    assert_eq!(node.manager.dirs().failed(), [target]);
    let partition = node.partition();
    assert!(!partition.is_moving() && !partition.is_offline());
    assert_eq!((node.dir_name().as_str(), node.end()), ("a", 3));
}
