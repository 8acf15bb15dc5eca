//! Tests of files that were damaged while the node was stopped: data is restored where possible,
//! and only reads of the damaged part fail.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::log::Log;
use crate::read::{LogReader, ReadRange};
use crate::recovery;
use crate::testkit::*;
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_os::disk_watch::DiskWatch;
use barnabas_os::sim_disk::{self, Failure};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::Batches;

/// Creates a cleanly closed log of 40 batches, the second half with a newer leader epoch.
fn closed_log(dir: &TempDir) -> (i64, BTreeMap<i64, Vec<u8>>) {
    let mut log = open_crashed(dir.path(), small_segments());
    for n in 0..40 {
        log.append(&batch(2, 60), client_append(n / 20)).unwrap();
    }
    log.close().unwrap();
    (log.log_end_offset(), contents(&log.reader()))
}

fn open_clean(dir: &TempDir, recovery_point: i64) -> Log {
    reopen(dir.path(), small_segments(), true, recovery_point)
}

/// The batch that a read at an offset returns, if there is one.
fn read(reader: &LogReader, offset: i64) -> Option<(i64, Vec<u8>)> {
    let found = match reader.locate(&ReadRange::new(offset..i64::MAX, 1)) {
        Ok(found) => found,
        Err(fault) if fault.is_corruption() => return None,
        Err(fault) => panic!("{fault}"),
    };
    let bytes = found_slice(found).read().unwrap();
    let batch = Batches::new(&bytes).next().unwrap().unwrap();
    batch.check_crc().unwrap();
    Some((batch.header.base_offset, batch.bytes().to_vec()))
}

fn contents(reader: &LogReader) -> BTreeMap<i64, Vec<u8>> {
    let mut all = BTreeMap::new();
    for offset in 0..reader.log_end_offset() {
        let (base, bytes) = read(reader, offset).unwrap();
        assert!((base..base + 2).contains(&offset), "{base} for {offset}");
        all.insert(base, bytes);
    }
    all
}

fn files(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let names = Disk.list(dir).unwrap().into_iter();
    let names = names.filter(|entry| entry.name.ends_with(ending));
    names.map(|entry| dir.join(entry.name)).collect()
}

fn write_byte(path: &Path, at: usize, byte: u8) {
    let file = Disk.open(path, OpenMode::Write).unwrap();
    file.write_all_at(&[byte], at as u64).unwrap();
}

/// A leader with such a log stored the retry of a lost batch again, behind the follower's copy of
/// it.
#[test]
fn a_gap_that_only_empty_segments_follow_ends_the_log() {
    let dir = TempDir::new();
    let (_, batches) = closed_log(&dir);
    let segments = files(dir.path(), ".log");
    write_file(&segments[0], &batches[&0]);
    segments[1..].iter().for_each(|path| write_file(path, &[]));
    let log = reopen(dir.path(), small_segments(), false, 0).reader();
    assert_eq!(log.log_end_offset(), 2);
    assert_eq!(files(dir.path(), ".log"), segments[..1]);
    assert!(files(dir.path(), ".snapshot").is_empty());
}

#[test]
fn a_copy_in_another_directory_fills_its_gap() {
    let dirs = [TempDir::new(), TempDir::new()];
    let (end, batches) = closed_log(&dirs[0]);
    let original = open_clean(&dirs[0], end).reader();
    closed_log(&dirs[1]);
    write_file(&files(dirs[1].path(), ".log")[0], &batches[&0]);
    let mut copy = open_crashed(dirs[1].path(), small_segments());
    copy.resume_copy(&original, 0).unwrap();
    while copy
        .copy_from(&original, 1000, 0, &DiskWatch::new())
        .unwrap()
        > 0
    {}
    assert_eq!(contents(&copy.reader()), batches);
}

#[test]
fn a_wrong_index_entry_is_ignored() {
    let dir = TempDir::new();
    let (end, wanted) = closed_log(&dir);
    let indexes = files(dir.path(), ".index");
    assert!(indexes.len() > 2);
    for path in [&indexes[0], &indexes[1], indexes.last().unwrap()] {
        let good = Disk.read(path).unwrap();
        for at in 0..good.len() {
            write_byte(path, at, good[at] ^ 0x41);
            let log = open_clean(&dir, end);
            assert_eq!(contents(&log.reader()), wanted, "{path:?} at {at}");
            Disk.replace_without_sync(path, &good).unwrap();
        }
    }
}

#[test]
fn an_incomplete_last_batch_is_removed_after_a_clean_shutdown() {
    let dir = TempDir::new();
    let (end, mut wanted) = closed_log(&dir);
    let last = files(dir.path(), ".log").pop().unwrap();
    let file = Disk.open(&last, OpenMode::Write).unwrap();
    file.set_len(file.len().unwrap() - 10).unwrap();
    let mut log = open_clean(&dir, end);
    assert_eq!(log.log_end_offset(), end - 2);
    wanted.pop_last();
    assert_eq!(contents(&log.reader()), wanted);
    log.append(&batch(2, 60), client_append(1)).unwrap();
    let wanted = contents(&log.reader());
    assert_eq!(wanted.len(), 40);
    drop(log);
    let reopened = open_crashed(dir.path(), small_segments());
    assert_eq!(contents(&reopened.reader()), wanted);
}

#[test]
fn only_reads_of_the_damaged_batch_fail() {
    let dir = TempDir::new();
    let (end, wanted) = closed_log(&dir);
    let first = files(dir.path(), ".log").remove(0);
    // The length of the third batch.
    let at: usize = wanted.values().take(2).map(Vec::len).sum();
    write_byte(&first, at + 8, 0x80);
    let mut log = open_clean(&dir, end);
    let reader = log.reader();
    assert!(read(&reader, 4).is_none() && read(&reader, 5).is_none());
    for offset in (0..4).chain(20..end) {
        assert!(read(&reader, offset).is_some(), "{offset}");
    }
    log.append(&batch(2, 60), client_append(1)).unwrap();
    log.close().unwrap();
}

#[test]
fn a_damaged_time_index_does_not_expire_its_segment() {
    let dir = TempDir::new();
    let (end, wanted) = closed_log(&dir);
    let first_newest = |log: &Log| log.segments[0].max_timestamp().unwrap().timestamp;
    let newest_ms = first_newest(&open_clean(&dir, end));
    let now = newest_ms + small_segments().retention_ms;
    for path in files(dir.path(), ".timeindex") {
        let zeros = vec![0; Disk.read(&path).unwrap().len()];
        Disk.replace_without_sync(&path, &zeros).unwrap();
    }
    let mut log = open_clean(&dir, end);
    log.reader()
        .verify_segment_ages(now, &Default::default())
        .unwrap();
    assert_eq!(first_newest(&log), newest_ms);
    let early = log.delete_old_segments(end, now).unwrap();
    assert!(early.plan.segments_to_delete.is_empty());
    assert_eq!(contents(&log.reader()), wanted);
    log.reader()
        .verify_segment_ages(now + 1000, &Default::default())
        .unwrap();
    let late = log.delete_old_segments(end, now + 1000).unwrap();
    assert!(!late.plan.segments_to_delete.is_empty());
}

#[test]
fn a_plausible_but_wrong_time_index_does_not_expire_its_segment() {
    let dir = TempDir::in_memory();
    let (end, _) = closed_log(&dir);
    // The only entry has the timestamp 1001, which this turns into 768.
    write_byte(&files(dir.path(), ".timeindex")[0], 7, 0);
    let mut log = open_clean(&dir, end);
    let now = 1001 + small_segments().retention_ms;
    let ages = Default::default();
    log.reader().verify_segment_ages(now, &ages).unwrap();
    log.delete_old_segments(end, now).unwrap();
    assert_eq!(log.log_start_offset(), 0);
}

#[test]
fn a_damaged_batch_stops_neither_appends_nor_retention() {
    let dir = TempDir::in_memory();
    let (end, _) = closed_log(&dir);
    let mut log = open_clean(&dir, end);
    const MAGIC_POSITION: usize = 16;
    for path in files(dir.path(), ".log") {
        write_byte(&path, MAGIC_POSITION, 9);
    }
    log.append(&batch(1, 1), client_append(1)).unwrap();
    let ages = Default::default();
    log.reader().verify_segment_ages(NOW, &ages).unwrap();
    log.delete_old_segments(end + 1, NOW).unwrap();
    assert_eq!(log.log_start_offset(), end + 1);
}

#[test]
fn damaged_epochs_are_read_from_all_batches() {
    for is_clean in [true, false] {
        let dir = TempDir::new();
        let (end, wanted) = closed_log(&dir);
        let path = dir.path().join("leader-epoch-checkpoint");
        let good = Disk.read(&path).unwrap();
        assert_eq!(good, b"0\n2\n0 0\n1 40\n");
        for bad in [&b"0\n2\n0 0\n"[..], b"\xff\xff", b"0\n2\n0 0\n1 4x\n"] {
            Disk.replace_without_sync(&path, bad).unwrap();
            let log = reopen(dir.path(), small_segments(), is_clean, end);
            assert_eq!(Disk.read(&path).unwrap(), good);
            assert_eq!(log.reader().epoch_at(39), Some(LeaderEpoch(0)));
            assert_eq!(contents(&log.reader()), wanted);
        }
    }
}

#[test]
fn reading_all_batches_truncates_no_durable_records() {
    for (is_clean, is_header) in [(true, false), (true, true), (false, false), (false, true)] {
        let dir = TempDir::new();
        let (end, wanted) = closed_log(&dir);
        let logs = files(dir.path(), ".log");
        let before: Vec<Vec<u8>> = logs.iter().map(|path| Disk.read(path).unwrap()).collect();
        // Change a byte in the records of the first batch, or its format number.
        write_byte(&logs[0], if is_header { 16 } else { 80 }, 0x55);
        Disk.replace_without_sync(&dir.path().join("leader-epoch-checkpoint"), b"?")
            .unwrap();
        let mut open = opening(dir.path(), small_segments());
        open.had_clean_shutdown = is_clean;
        open.recovery_point = end;
        let opened = recovery::open(open, &mut |_| ());
        match opened {
            Ok(log) => {
                assert!(!is_header);
                assert_eq!(log.log_end_offset(), end);
                for (base, bytes) in wanted.range(2..) {
                    assert_eq!(read(&log.reader(), *base), Some((*base, bytes.clone())));
                }
            }
            Err(fault) => assert!(is_header && fault.is_corruption(), "{fault}"),
        }
        for (path, bytes) in logs.iter().zip(&before).skip(1) {
            assert!(Disk.read(path).unwrap() == *bytes, "{is_clean} {is_header}");
        }
    }
}

#[test]
fn a_truncation_that_cannot_write_its_index_leaves_a_readable_log() {
    let dir = TempDir::in_memory();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..8 {
        append(&mut log, &batch(2, 60));
    }
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::fail_after(0, Failure::Full);
    log.truncate_to(12, NOW).unwrap().remove().unwrap();
    sim_disk::stop_recording();
    // Half of the write has reached the file, and must not pass for entries.
    assert_eq!(Disk.read(&files(dir.path(), ".index")[0]).unwrap(), b"");
    append(&mut log, &batch(2, 10));
    let wanted = contents(&log.reader());
    assert_eq!(wanted.len(), 7);
    log.close().unwrap();
    drop(log);
    assert_eq!(contents(&open_clean(&dir, 14).reader()), wanted);
}
