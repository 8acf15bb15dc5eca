//! What a start does with future logs, with two logs of one partition, and with unassigned logs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::lost_logs::tests::{OTHER, apply, image, open, reported};
use super::moves_test::{ME, TOPIC, TestNode, partition_dirs_in, paths};
use crate::fault::PartitionFault;
use crate::manager::ReplicaManager;
use crate::metadata_updates_test::topic_option;
use barnabas_base::DirectoryId;
use barnabas_log::log::Log;
use barnabas_log::testkit::{batch, write_file};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::EMPTY;
use barnabas_os::disk::Disk;
use barnabas_os::sim_disk::{self, Failure, Lack};
use barnabas_os::testkit::TempDir;

const SEGMENT: &str = "00000000000000000000.log";

/// Stops a node during a move from `a` to `b`, whose copy has three of five records. Returns the
/// ids of both directories.
fn stop_during_move(root: &Path) -> [DirectoryId; 2] {
    let node = TestNode::start(root, None, 0);
    node.append(3);
    node.request_move(&node.path(1)).unwrap();
    node.continue_move();
    node.append(2);
    node.manager.close_logs(7);
    [node.id(0), node.id(1)]
}

fn future_dir(root: &Path) -> PathBuf {
    let mut entries = Disk.list(&root.join("b")).unwrap().into_iter();
    let future = entries.find(|it| it.name.ends_with("-future")).unwrap();
    root.join("b").join(future.name)
}

fn is_offline(node: &TestNode) -> bool {
    let found = node.manager.hosted_partition(TOPIC, 0);
    matches!(found, Err(PartitionFault::Offline))
}

#[test]
fn the_only_replica_continues_with_its_future_log_if_the_original_is_missing() {
    for registered in [0, 1] {
        let dir = TempDir::in_memory();
        let ids = stop_during_move(dir.path());
        Disk.remove_dir_all(&dir.path().join("a/t-0")).unwrap();
        let node = TestNode::start(dir.path(), Some(ids[registered]), 1);
        assert_eq!(node.partition_dirs(), ["b/t-0"]);
        assert_eq!(node.end(), 3);
        assert!(!node.partition().is_moving());
    }
}

#[test]
fn a_future_log_replaces_a_lost_original_unless_the_replica_could_win_a_clean_election() {
    for (isr, elr, is_used) in [
        (&[][..], &[][..], true),
        (&[ME], &[], false),
        (&[], &[ME], false),
    ] {
        let dir = TempDir::in_memory();
        stop_during_move(dir.path());
        let (manager, b) = open(&dir.path().join("b"));
        manager.load_logs(&image(EMPTY, isr, elr), &|_| false);
        let replica = manager.partition(TOPIC, 0);
        let end = replica.map(|it| it.reader().log_end_offset());
        assert_eq!(end, is_used.then_some(3), "{isr:?} {elr:?}");
        assert_eq!(reported(&manager), is_used.then_some(b));
    }
}

/// Starts a node whose disk `a` was replaced during a move, until the metadata records the loss.
fn start_without_source(root: &Path) -> (ReplicaManager, DirectoryId) {
    let [a, _] = stop_during_move(root);
    let (manager, b) = open(&root.join("b"));
    manager.load_logs(&image(a, &[], &[ME]), &|_| false);
    assert_eq!(reported(&manager), Some(EMPTY));
    apply(&manager, &image(EMPTY, &[], &[]));
    assert!(manager.partition(TOPIC, 0).is_none());
    assert_eq!(partition_dirs_in(&root.join("b")), ["b/t-0 future"]);
    (manager, b)
}

#[test]
fn a_replica_that_has_lost_its_log_leads_with_its_future_log_and_not_with_an_empty_one() {
    let dir = TempDir::in_memory();
    let (manager, b) = start_without_source(dir.path());
    apply(&manager, &image(b, &[ME], &[]));
    let replica = manager.partition(TOPIC, 0).unwrap();
    assert_eq!(replica.reader().log_end_offset(), 3);
    assert_eq!(partition_dirs_in(&dir.path().join("b")), ["b/t-0"]);
}

fn tiered(image: &MetadataImage) -> Arc<MetadataImage> {
    let option = topic_option("t", "remote.storage.enable", Some("true"));
    let mut image = image.clone();
    image.replay(&option).unwrap();
    Arc::new(image)
}

#[test]
fn a_tiered_replica_knows_that_its_future_log_may_be_short() {
    for is_known_at_start in [false, true] {
        let dir = TempDir::in_memory();
        let [a, b] = stop_during_move(dir.path());
        let (manager, _) = open(&dir.path().join("b"));
        let lost = tiered(&image(EMPTY, &[], &[]));
        if is_known_at_start {
            manager.load_logs(&lost, &|_| false);
        } else {
            manager.load_logs(&tiered(&image(a, &[], &[ME])), &|_| false);
            apply(&manager, &lost);
        }
        apply(&manager, &tiered(&image(b, &[ME], &[])));
        let dirs = partition_dirs_in(&dir.path().join("b"));
        assert_eq!(dirs, ["b/t-0"], "{is_known_at_start}");
        let replica = manager.partition(TOPIC, 0).unwrap();
        assert_eq!(replica.reader().log_end_offset(), 3);
        assert!(
            replica.with_log(|log| log.may_have_lost_tail()),
            "{is_known_at_start}"
        );
    }
}

#[test]
fn a_replica_that_has_lost_its_log_follows_with_a_new_one() {
    let dir = TempDir::in_memory();
    let (manager, _) = start_without_source(dir.path());
    apply(&manager, &image(EMPTY, &[OTHER], &[]));
    let replica = manager.partition(TOPIC, 0).unwrap();
    assert_eq!(replica.reader().log_end_offset(), 0);
}

#[test]
fn a_future_log_is_still_used_after_a_lack_of_descriptors() {
    let dir = TempDir::in_memory();
    let (manager, b) = start_without_source(dir.path());
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Descriptors { opens_left: 0 }));
    apply(&manager, &image(b, &[ME], &[]));
    sim_disk::stop_recording();
    assert!(manager.partition(TOPIC, 0).is_none());

    apply(&manager, &image(b, &[ME], &[]));
    let replica = manager.partition(TOPIC, 0).unwrap();
    assert_eq!(replica.reader().log_end_offset(), 3);
}

#[test]
fn a_future_log_does_not_replace_a_damaged_original() {
    let dir = TempDir::in_memory();
    let [_, b] = stop_during_move(dir.path());
    write_file(&dir.path().join("a/t-0").join(SEGMENT), &[b'x'; 200]);
    let node = TestNode::start(dir.path(), Some(b), 1);
    assert!(is_offline(&node));
    assert_eq!(node.partition_dirs(), ["a/t-0", "b/t-0 future"]);
}

#[test]
fn a_registered_move_waits_for_an_original_in_an_offline_directory() {
    let dir = TempDir::in_memory();
    let [_, b] = stop_during_move(dir.path());
    let mount_point = dir.path().join("a");
    let unmounted = dir.path().join("unmounted");
    Disk.rename(&mount_point, &unmounted).unwrap();
    write_file(&mount_point, b"no directory");
    let node = TestNode::start(dir.path(), Some(b), 1);
    assert!(is_offline(&node));
    assert_eq!(partition_dirs_in(&dir.path().join("b")), ["b/t-0 future"]);
    drop(node);

    Disk.remove_file(&mount_point).unwrap();
    Disk.rename(&unmounted, &mount_point).unwrap();
    let node = TestNode::start(dir.path(), Some(b), 2);
    node.continue_move();
    assert_eq!((node.dir_name().as_str(), node.end()), ("b", 5));
}

#[test]
fn a_move_is_not_resumed_to_a_directory_that_fails_during_the_start() {
    let dir = TempDir::in_memory();
    let [a, b] = stop_during_move(dir.path());
    // Another log in `b` has a file that cannot be read.
    let unreadable = dir.path().join("b/u-0/leader-epoch-checkpoint");
    Disk.create_dir_all(&unreadable).unwrap();
    let node = TestNode::start(dir.path(), Some(a), 1);
    assert_eq!(node.manager.dirs().failed(), [b]);
    node.complete_move();
    assert_eq!(node.partition_dirs(), ["a/t-0", "b/t-0 future"]);
    assert_eq!(node.partition().assigned_dir(), Some(a));
    assert!(!node.partition().is_moving());
}

#[test]
fn a_damaged_future_log_is_deleted_and_its_move_can_start_again() {
    let dir = TempDir::in_memory();
    let [a, _] = stop_during_move(dir.path());
    write_file(&future_dir(dir.path()).join(SEGMENT), &[b'x'; 200]);
    let node = TestNode::start(dir.path(), Some(a), 1);
    assert!(!node.partition().is_moving());
    node.remove_deleted_files();
    assert_eq!(node.partition_dirs(), ["a/t-0"]);
    node.request_move(&node.path(1)).unwrap();
    node.complete_move();
    assert_eq!((node.dir_name().as_str(), node.end()), ("b", 5));
}

#[test]
fn a_damaged_future_log_without_an_original_is_set_aside() {
    let dir = TempDir::in_memory();
    let [_, b] = stop_during_move(dir.path());
    write_file(&future_dir(dir.path()).join(SEGMENT), &[b'x'; 200]);
    Disk.remove_dir_all(&dir.path().join("a/t-0")).unwrap();
    for epoch in [1, 2] {
        let node = TestNode::start(dir.path(), Some(b), epoch);
        node.remove_deleted_files();
        assert_eq!(node.partition_dirs(), ["b/t-0", "b/t-0 stray"]);
    }
}

#[test]
fn a_damaged_future_log_keeps_an_empty_log_from_replacing_an_offline_original() {
    let dir = TempDir::in_memory();
    let [_, b] = stop_during_move(dir.path());
    write_file(&future_dir(dir.path()).join(SEGMENT), &[b'x'; 200]);
    let mount_point = dir.path().join("a");
    let unmounted = dir.path().join("unmounted");
    Disk.rename(&mount_point, &unmounted).unwrap();
    write_file(&mount_point, b"no directory");
    for epoch in [1, 2] {
        let node = TestNode::start(dir.path(), Some(b), epoch);
        node.remove_deleted_files();
        assert!(is_offline(&node), "{epoch}");
        node.manager.close_logs(7);
    }

    Disk.remove_file(&mount_point).unwrap();
    Disk.rename(&unmounted, &mount_point).unwrap();
    let node = TestNode::start(dir.path(), Some(b), 3);
    node.remove_deleted_files();
    assert_eq!(node.partition_dirs(), ["a/t-0"]);
    assert_eq!(node.end(), 5);
}

#[test]
fn a_refused_move_does_not_begin_at_the_next_start() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    node.append(3);
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Descriptors { opens_left: 0 }));
    node.request_move(&node.path(1)).unwrap_err();
    sim_disk::stop_recording();
    drop(node);

    let node = TestNode::start(dir.path(), None, 1);
    assert!(!node.partition().is_moving());
    node.remove_deleted_files();
    assert_eq!(node.partition_dirs(), ["a/t-0"]);
}

#[test]
fn the_copy_of_a_lost_log_is_set_aside_once_an_empty_log_has_taken_its_place() {
    for (registered, log) in [(0, "a/t-0"), (1, "b/t-0")] {
        for records in [0, 4] {
            let dir = TempDir::in_memory();
            let ids = stop_during_move(dir.path());
            Disk.remove_dir_all(&dir.path().join("a/t-0")).unwrap();
            let other = dir.path().join("other");
            write_log(other.clone(), (1, records));
            Disk.rename(&other.join("t-0"), &dir.path().join(log))
                .unwrap();
            let node = TestNode::start(dir.path(), Some(ids[registered]), 2);
            assert_eq!(node.partition_dirs(), [log, "b/t-0 stray"], "{records}");
            assert!(!node.partition().is_moving());
        }
    }
}

#[test]
fn the_move_of_a_log_whose_first_batch_is_compacted_away_resumes() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    // The base offset and the leader epoch are not covered by the checksum.
    let mut survivor = batch(3, 10).to_vec();
    survivor[..8].copy_from_slice(&10_i64.to_be_bytes());
    survivor[12..16].copy_from_slice(&0_i32.to_be_bytes());
    let append = |log: &mut Log| log.append_as_follower(&survivor.into(), 0);
    node.partition().with_log(append).unwrap();
    node.request_move(&node.path(1)).unwrap();
    node.continue_move();
    node.manager.close_logs(7);
    drop(node);

    let node = TestNode::start(dir.path(), None, 1);
    assert_eq!(node.partition_dirs(), ["a/t-0", "b/t-0 future"]);
    node.complete_move();
    assert_eq!((node.dir_name().as_str(), node.end()), ("b", 13));
}

#[test]
fn a_future_log_beside_its_original_is_deleted() {
    let dir = TempDir::in_memory();
    let [_, b] = stop_during_move(dir.path());
    Disk.rename(&dir.path().join("a/t-0"), &dir.path().join("b/t-0"))
        .unwrap();
    let node = TestNode::start(dir.path(), Some(b), 1);
    assert_eq!(node.partition_dirs(), ["b/t-0", "b/t-0 delete"]);
    assert_eq!(node.end(), 5);
}

#[test]
fn a_move_resumes_although_its_partition_also_has_an_obsolete_future_log() {
    // The directories are loaded in order, so the obsolete log comes first once, and last once.
    for (source, target) in [(0, 1), (1, 0)] {
        let dir = TempDir::in_memory();
        let node = TestNode::start(dir.path(), None, 0);
        node.append(3);
        node.request_move(&node.path(source)).unwrap();
        node.complete_move();
        node.request_move(&node.path(target)).unwrap();
        node.manager.close_logs(7);
        let registered = node.id(source);
        drop(node);
        let other = dir.path().join("other");
        write_log(other.clone(), (0, 3));
        let obsolete = paths(dir.path())[source].join(format!("t-0.{:032}-future", 1));
        Disk.rename(&other.join("t-0"), &obsolete).unwrap();

        let node = TestNode::start(dir.path(), Some(registered), 1);
        assert!(node.partition().is_moving(), "from {source}");
        node.complete_move();
        assert_eq!(node.partition().dir().id(), node.id(target));
        assert_eq!(node.end(), 3);
    }
}

#[test]
fn an_unassigned_log_is_deleted_only_if_its_topic_is_known_to_be_deleted() {
    for (is_damaged, was_removed, left) in [
        (false, false, &["a/t-0 stray"][..]),
        (false, true, &[]),
        (true, false, &["a/t-0"]),
        (true, true, &[]),
    ] {
        let dir = TempDir::in_memory();
        stop_during_move(dir.path());
        if is_damaged {
            write_file(&dir.path().join("a/t-0").join(SEGMENT), &[b'x'; 200]);
        }
        let node = TestNode::open(&paths(dir.path()));
        node.manager.load_logs(&Arc::default(), &|_| was_removed);
        node.remove_deleted_files();
        assert_eq!(node.partition_dirs(), left, "{is_damaged} {was_removed}");
    }
}

/// Leaves a log of `t-0` in a log directory, and returns the id of that directory.
fn write_log(log_dir: PathBuf, (epoch, records): (i32, usize)) -> DirectoryId {
    let node = TestNode::start_on(&[log_dir], None, epoch);
    if records > 0 {
        node.append(records);
    }
    node.manager.close_logs(7);
    node.id(0)
}

#[test]
fn of_two_logs_the_newer_is_used_and_the_other_is_kept_unless_it_is_a_leftover() {
    // The leader epoch and the number of records in `a` and in `b`, and the registered directory.
    for (in_a, in_b, registered, left) in [
        ((0, 5), (0, 3), 0, ["a/t-0", "b/t-0 delete"]),
        ((0, 5), (0, 3), 1, ["a/t-0", "b/t-0 stray"]),
        ((0, 3), (0, 5), 0, ["a/t-0 stray", "b/t-0"]),
        ((0, 5), (1, 3), 0, ["a/t-0 stray", "b/t-0"]),
        ((0, 5), (1, 3), 1, ["a/t-0 stray", "b/t-0"]),
        ((0, 3), (1, 5), 1, ["a/t-0 stray", "b/t-0"]),
        ((0, 0), (1, 5), 1, ["a/t-0 delete", "b/t-0"]),
        ((1, 3), (0, 5), 1, ["a/t-0", "b/t-0 stray"]),
        ((0, 3), (0, 3), 0, ["a/t-0", "b/t-0 delete"]),
        ((0, 3), (0, 3), 1, ["a/t-0 delete", "b/t-0"]),
    ] {
        let dir = TempDir::in_memory();
        let [a, b] = paths(dir.path());
        let ids = [write_log(a, in_a), write_log(b, in_b)];
        let node = TestNode::start(dir.path(), Some(ids[registered]), 2);
        assert_eq!(node.partition_dirs(), left, "{in_a:?} {in_b:?}");
        let used = format!("{}/t-0", node.dir_name());
        assert!(left.contains(&used.as_str()), "{in_a:?} {in_b:?}");
    }
}

#[test]
fn a_second_log_is_not_used_if_its_directory_fails_during_the_start() {
    for after in 0.. {
        let dir = TempDir::in_memory();
        let [a, b] = paths(dir.path());
        write_log(a, (0, 3));
        let b = write_log(b, (0, 5));
        // The start first sets `b/s-0` aside, which syncs that directory.
        for path in paths(dir.path()) {
            Disk.create_dir(&path.join("s-0")).unwrap();
        }
        sim_disk::start_recording_in(dir.path()).unwrap();
        sim_disk::fail_after(after, Failure::Broken);
        let node = TestNode::start(dir.path(), Some(b), 1);
        let journal = sim_disk::stop_recording();
        let dirs = node.manager.dirs();
        for (name, log) in dirs.logs() {
            assert!(dirs.dir(log.dir.id()).is_some(), "{name} after {after}");
        }
        if journal.len() <= journal.initial_len() + after {
            return;
        }
    }
}
