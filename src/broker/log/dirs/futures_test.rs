//! Tests of logs that move to another log directory.

use std::sync::Arc;

use super::loading::{LoadOptions, LoadResult};
use super::log_dir::LogDir;
use super::relocate::CopyError;
use super::{LogDirs, LogHandle};
use crate::log::Log;
use crate::read::LogReader;
use crate::testkit::*;
use barnabas_base::{LeaderEpoch, TopicId, TopicPartition, Uuid};
use barnabas_os::disk::Disk;
use barnabas_os::disk_watch::DiskWatch;
use barnabas_os::sim_disk::{self, Failure};
use barnabas_os::testkit::TempDir;

const TOPIC: Option<TopicId> = Some(TopicId(Uuid::ONE));

fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

/// Opens and loads two log directories.
fn start(root: &TempDir) -> (LogDirs, LoadResult) {
    let dirs = open_log_dirs(&["old", "new"].map(|it| root.path().join(it)));
    let loaded = dirs.load(&LoadOptions {
        config_of: &|_| Arc::default(),
        threads_per_dir: 1,
        now_ms: NOW,
        progress: &|_, _| (),
        log_counts: &|_| (),
    });
    assert!(loaded.failed.is_empty(), "{loaded:?}");
    (dirs, loaded)
}

fn old_and_new(dirs: &LogDirs) -> [Arc<LogDir>; 2] {
    dirs.dirs().try_into().unwrap()
}

/// Creates a log of three records in the old directory, and its complete copy in the new one.
fn create_with_future(dirs: &LogDirs) -> LogHandle {
    let [old, new] = old_and_new(dirs);
    let name = partition();
    let original = dirs.create(new_log(&name, TOPIC), Some(old.id())).unwrap();
    append(&mut original.log.lock(), &batch(3, 10));
    let future = dirs.create_future(new_log(&name, TOPIC), &new).unwrap();
    copy_once(&mut future.log.lock(), &original.reader).unwrap();
    original
}

fn copy_once(copy: &mut Log, original: &LogReader) -> Result<u64, CopyError> {
    copy.copy_from(original, 1 << 20, NOW, &DiskWatch::new())
}

#[test]
fn a_log_without_files_moves_with_its_readers_and_its_leader_epoch() {
    let root = TempDir::in_memory();
    let (dirs, _) = start(&root);
    let [old, new] = old_and_new(&dirs);
    let name = partition();
    let created = dirs.create_lazily(new_log(&name, TOPIC), Some(old.id()));
    let handle = created.unwrap();
    let mut log = handle.log.lock();
    log.set_config(Arc::new(small_segments()));
    log.start_leader_epoch(LeaderEpoch(3), 0).unwrap();
    dirs.move_unwritten_log(&name, &mut log, &new, NOW).unwrap();
    assert_eq!(dirs.log(&name).unwrap().dir.id(), new.id());
    assert_eq!(log.config().segment_bytes, small_segments().segment_bytes);
    assert_eq!(handle.reader.latest_epoch(), Some(LeaderEpoch(3)));
    assert!(!Disk.exists(&new.path().join("t-0")));

    log.append(&batch(3, 10), client_append(3)).unwrap();
    let batches = read_batches(&handle.reader);
    assert_eq!(batches.len(), 1);
    assert!(!Disk.exists(&old.path().join("t-0")));
    drop(log);
    assert!(dirs.close(7).is_empty());

    let again = start(&root).0.log(&name).unwrap();
    assert_eq!((again.dir.id(), again.topic_id), (new.id(), TOPIC));
    assert_eq!(again.reader.latest_epoch(), Some(LeaderEpoch(3)));
    assert_eq!(read_batches(&again.reader), batches);
}

#[test]
fn a_future_log_takes_the_place_of_a_lost_original() {
    let root = TempDir::in_memory();
    let name = partition();
    let batches = read_batches(&create_with_future(&start(&root).0).reader);
    Disk.remove_dir_all(&root.path().join("old/t-0")).unwrap();

    let (dirs, mut loaded) = start(&root);
    let (found, new) = loaded.futures.remove(0);
    let copy = dirs.open_future(&found, &new, Arc::default(), NOW).unwrap();
    dirs.adopt_future(&name, &copy).unwrap();
    assert_eq!(read_batches(&dirs.log(&name).unwrap().reader), batches);
    assert!(dirs.close(7).is_empty());

    let (dirs, loaded) = start(&root);
    assert!(loaded.futures.is_empty());
    let again = dirs.log(&name).unwrap();
    assert_eq!((again.dir.id(), again.topic_id), (new.id(), TOPIC));
    assert_eq!(read_batches(&again.reader), batches);
}

#[test]
fn a_log_stays_where_it_is_if_its_copy_cannot_be_synced() {
    let root = TempDir::in_memory();
    let (dirs, _) = start(&root);
    let [old, new] = old_and_new(&dirs);
    let name = partition();
    let original = create_with_future(&dirs);
    let mut log = original.log.lock();
    sim_disk::start_recording();
    sim_disk::fail_after(0, Failure::Broken);
    let replaced = dirs.replace_with_future(&name, &mut log).unwrap();
    sim_disk::stop_recording();
    assert!(replaced.unwrap_err().path().starts_with(new.path()));
    assert!(!Disk.exists(&new.path().join("t-0")));
    assert_eq!(dirs.log(&name).unwrap().dir.id(), old.id());
    assert_eq!(log.dir(), old.path().join("t-0"));
    assert_eq!(append(&mut log, &batch(1, 10)).first_offset, 3);
}

#[test]
fn a_copy_reaches_an_end_that_no_batch_records() {
    let [from, to] = [TempDir::in_memory(), TempDir::in_memory()];
    let mut original = open_crashed(from.path(), small_segments());
    append(&mut original, &batch(3, 10));
    // This is a follower of a compacted log that was truncated between two batches.
    let mut later = batch(1, 10).to_vec();
    later[..8].copy_from_slice(&9_i64.to_be_bytes());
    original.append_as_follower(&later.into(), NOW).unwrap();
    original.truncate_to(7, NOW).unwrap().remove().unwrap();
    let original = original.reader();

    let mut copy = open_crashed(to.path(), small_segments());
    for end in [3, 7, 7] {
        copy_once(&mut copy, &original).unwrap();
        assert_eq!(copy.log_end_offset(), end);
    }
    copy.close().unwrap();
    drop(copy);
    let copy = reopen(to.path(), small_segments(), true, 7);
    assert_eq!(copy.log_end_offset(), 7);
    assert_eq!(read_batches(&copy.reader()), read_batches(&original));
    drop(copy);

    for (recovery_point, end) in [(7, 7), (3, 3)] {
        let mut copy = reopen(to.path(), small_segments(), false, recovery_point);
        assert_eq!(copy.log_end_offset(), end);
        copy_once(&mut copy, &original).unwrap();
        assert_eq!(copy.log_end_offset(), 7);
    }
}

#[test]
fn a_damaged_batch_is_not_copied_and_is_a_fault_of_the_original() {
    let [from, to] = [TempDir::in_memory(), TempDir::in_memory()];
    let mut original = open_crashed(from.path(), small_segments());
    append(&mut original, &batch(3, 10));
    let mut bytes = segment_bytes(from.path());
    *bytes.last_mut().unwrap() ^= 1;
    write_file(&from.path().join("00000000000000000000.log"), &bytes);
    let mut copy = open_crashed(to.path(), small_segments());
    let copied = copy_once(&mut copy, &original.reader());
    assert!(matches!(copied, Err(CopyError::Read(fault)) if fault.is_corruption()));
    assert_eq!(copy.log_end_offset(), 0);
}

#[test]
fn a_copy_gets_the_producers_and_transactions_whose_records_are_deleted() {
    let [from, to] = [TempDir::in_memory(), TempDir::in_memory()];
    let mut original = open_crashed(from.path(), small_segments());
    append(&mut original, &producer_batch(1).records(1));
    append(&mut original, &producer_batch(2).transactional().records(1));
    append(&mut original, &producer_batch(3).records(1));
    original.advance_log_start_offset(2).unwrap();
    let mut copy = open_crashed(to.path(), small_segments());
    original.copy_expired_producers(&mut copy);
    assert_eq!(copy.active_producers(), original.active_producers()[..2]);
    assert_eq!(copy.reader().first_open_txn_offset(), Some(1));
}
