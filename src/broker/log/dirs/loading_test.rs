//! Tests of a start with log directories that are full, failing or occupied.

use std::path::Path;

use super::*;
use crate::checkpoint::{CLEANER_OFFSETS, RECOVERY_POINTS};
use crate::dirs::CreateLogError;
use crate::testkit::*;
use barnabas_base::{TopicId, Uuid};
use barnabas_os::disk::Disk;
use barnabas_os::sim_disk::{self, Failure, Lack};
use barnabas_os::testkit::TempDir;

fn options() -> LoadOptions<'static> {
    LoadOptions {
        config_of: &|_| Arc::default(),
        threads_per_dir: 1,
        now_ms: NOW,
        progress: &|_, _| (),
        log_counts: &|_| (),
    }
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("t", index)
}

/// Leaves logs of two flushed batches with three records each, as a kill does.
fn create_logs(path: &Path, indexes: std::ops::Range<i32>) {
    let dirs = open_log_dirs(&[path.to_owned()]);
    for index in indexes {
        let handle = dirs.create(new_log(&partition(index), None), None).unwrap();
        let mut log = handle.log.lock();
        append(&mut log, &batch(3, 10));
        append(&mut log, &batch(3, 10));
        log.flush_now().unwrap();
    }
    assert!(dirs.checkpoint().is_empty());
}

#[test]
fn the_progress_counts_each_log_once() {
    let root = TempDir::in_memory();
    let paths = ["a", "b"].map(|it| root.path().join(it));
    create_logs(&paths[0], 0..2);
    create_logs(&paths[1], 2..3);
    let reported = Mutex::new(Vec::new());
    open_log_dirs(&paths).load(&LoadOptions {
        log_counts: &|counts| reported.lock().push((counts.done, counts.left)),
        ..options()
    });
    assert_eq!(reported.into_inner(), [(0, 3), (1, 2), (2, 1), (3, 0)]);
}

#[test]
fn the_other_logs_of_a_failed_directory_are_not_waited_for() {
    let root = TempDir::in_memory();
    create_logs(root.path(), 0..3);
    let dir = open_log_dirs(&[root.path().to_owned()]).dirs().remove(0);
    let found = dir.partition_dirs().unwrap().partitions;
    Disk.remove_dir_all(&found[0].path).unwrap();
    write_file(&found[0].path, b"no directory");

    // Two of these logs are in other log directories.
    let counts = Mutex::new(LogCounts { done: 0, left: 5 });
    assert!(load_dir(&dir, found.into(), &options(), &counts).is_err());
    assert_eq!(counts.into_inner(), LogCounts { done: 1, left: 2 });
}

#[test]
fn a_directory_that_cannot_be_listed_fails_alone() {
    let root = TempDir::in_memory();
    let paths = ["a", "b"].map(|it| root.path().join(it));
    create_logs(&paths[0], 0..1);
    create_logs(&paths[1], 1..2);
    let dirs = open_log_dirs(&paths);
    let failing = dirs.dirs()[0].id();
    Disk.remove_dir_all(&paths[0]).unwrap();
    assert_eq!(dirs.load(&options()).failed.len(), 1);
    assert_eq!(dirs.failed(), [failing]);
    assert!(dirs.log(&partition(0)).is_none());
    assert_eq!(dirs.log(&partition(1)).unwrap().reader.log_end_offset(), 6);
}

#[test]
fn a_log_that_is_not_served_is_never_overwritten() {
    let root = TempDir::in_memory();
    create_logs(root.path(), 0..1);
    let files = files_of(&root.path().join("t-0"));
    let dirs = open_log_dirs(&[root.path().to_owned()]);
    for create in [LogDirs::create, LogDirs::create_lazily] {
        let created = create(&dirs, new_log(&partition(0), None), None);
        assert!(matches!(created, Err(CreateLogError::Blocked(_))));
    }
    assert_eq!(files_of(&root.path().join("t-0")), files);
    assert!(!dirs.has_offline());

    // A crash during a creation can leave an empty directory.
    for (index, create) in (1..).zip([LogDirs::create, LogDirs::create_lazily]) {
        let name = partition(index);
        let empty = root.path().join(name.to_string());
        Disk.create_dir(&empty).unwrap();
        let handle = create(&dirs, new_log(&name, None), None).unwrap();
        append(&mut handle.log.lock(), &batch(1, 10));
    }
}

#[test]
fn a_log_that_needs_space_for_its_recovery_waits_for_the_next_start() {
    let root = TempDir::in_memory();
    let paths = [root.path().to_owned()];
    create_logs(root.path(), 0..1);
    // The recovery of this log has to write an entry of the transaction index.
    let dir = root.path().join("t-0");
    let mut log = open_crashed(&dir, LogConfig::default());
    append(&mut log, &producer_batch(7).transactional().records(1));
    append_marker(&mut log, 7, false);
    drop(log);
    let index = dir.join("00000000000000000000.txnindex");
    Disk.remove_file(&index).unwrap();

    let dirs = open_log_dirs(&paths);
    sim_disk::start_recording_in(root.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Space));
    let loaded = dirs.load(&options());
    sim_disk::stop_recording();
    assert!(loaded.failed.is_empty(), "{loaded:?}");
    assert!(dirs.has_damaged(&partition(0)) && dirs.log(&partition(0)).is_none());
    assert!(dirs.close(7).is_empty());

    let dirs = open_log_dirs(&paths);
    dirs.load(&options());
    let log = dirs.log(&partition(0)).unwrap().reader;
    assert_eq!(log.log_end_offset(), 8);
    assert_eq!(log.aborted_transactions_between(0, 8).unwrap().len(), 1);
}

/// New records below that recovery point would count as synced after the next crash.
#[test]
fn a_recovery_point_beyond_its_log_is_removed_even_from_a_full_disk() {
    let root = TempDir::in_memory();
    let paths = [root.path().to_owned()];
    create_logs(root.path(), 0..1);
    let mut log = open_crashed(&root.path().join("t-0"), LogConfig::default());
    log.truncate_to(3, NOW).unwrap().remove().unwrap();
    drop(log);

    let dirs = open_log_dirs(&paths);
    dirs.load(&options());
    sim_disk::start_recording_in(root.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Space));
    let failed = dirs.correct_checkpoints();
    sim_disk::stop_recording();
    assert!(failed.is_empty(), "{failed:?}");
    assert!(!Disk.exists(&root.path().join(RECOVERY_POINTS)));
}

#[test]
fn a_missing_log_stays_known_as_lost_although_the_checkpoints_are_missing_too() {
    let root = TempDir::in_memory();
    let paths = [root.path().to_owned()];
    assert!(open_log_dirs(&paths).close(7).is_empty());
    Disk.remove_file(&root.path().join(RECOVERY_POINTS))
        .unwrap();
    let dirs = open_log_dirs(&paths);
    dirs.load(&options());
    dirs.keep_offsets_of_lost_log(&partition(0));
    let failed = dirs.checkpoint_high_watermarks(&dirs.dirs()[0], &|_, _| None);
    assert!(failed.is_none());
    drop(dirs);

    let dir = open_log_dirs(&paths).dirs().remove(0);
    assert!(dir.has_checkpointed_records(&partition(0)));
    assert!(!dir.has_checkpointed_records(&partition(1)));
}

#[test]
fn a_damaged_log_that_was_removed_does_not_block_a_new_topic_with_its_name() {
    let root = TempDir::in_memory();
    let dirs = open_log_dirs(&[root.path().to_owned()]);
    let name = partition(0);
    let old_topic = TopicId(Uuid::ONE);
    dirs.create(new_log(&name, Some(old_topic)), None).unwrap();
    assert!(dirs.take_log_offline(&name));
    Disk.remove_dir_all(&root.path().join("t-0")).unwrap();
    assert!(dirs.is_damaged(&name, old_topic, None));
    let new_topic = TopicId(barnabas_os::random::random_uuid());
    assert!(!dirs.is_damaged(&name, new_topic, None));
    assert!(!dirs.has_damaged(&name));
}

/// After a crash, the new log would count as compacted up to that offset.
#[test]
fn no_log_is_created_while_the_checkpoint_has_the_cleaner_offset_of_its_predecessor() {
    let root = TempDir::in_memory();
    let paths = [root.path().to_owned()];
    let dirs = open_log_dirs(&paths);
    let dir = dirs.dirs().remove(0);
    let name = partition(0);
    dir.set_cleaner_offset(&name, Some(5)).unwrap();
    let stored = || Disk.read(&root.path().join(CLEANER_OFFSETS)).unwrap();
    sim_disk::start_recording_in(root.path()).unwrap();
    sim_disk::fail_after(0, Failure::Full);
    dir.set_cleaner_offset(&name, None).unwrap_err();
    sim_disk::fail_after(0, Failure::Full);
    let created = dirs.create_lazily(new_log(&name, None), None);
    sim_disk::stop_recording();
    assert!(matches!(created, Err(CreateLogError::Blocked(_))));
    assert_eq!(stored(), b"0\n1\nt 0 5\n");

    dirs.create_lazily(new_log(&name, None), None).unwrap();
    assert_eq!(stored(), b"0\n0\n");
}

#[test]
fn a_directory_with_a_damaged_identity_fails_alone_and_gets_no_new_one() {
    for content in [
        &b"\xff\xfe"[..],
        b"version=1\nnode",
        b"version=2\n",
        b"version=1\nnode.id=one\n",
        b"version=1\ndirectory.id=QmFy\n",
        b"version=1\ndirectory.id=AAAAAAAAAAAAAAAAAAAAAQ\n",
    ] {
        let root = TempDir::in_memory();
        let paths = ["a", "b"].map(|it| root.path().join(it));
        let file = paths[0].join("meta.properties");
        Disk.create_dir(&paths[0]).unwrap();
        write_file(&file, content);
        let dirs = open_log_dirs(&paths).dirs();
        let online = Vec::from_iter(dirs.iter().map(|it| it.path()));
        assert_eq!(online, [paths[1].as_path()], "{}", content.escape_ascii());
        assert_eq!(Disk.read(&file).unwrap(), content);
    }
}
