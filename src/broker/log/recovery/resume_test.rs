//! Tests that recovery from within a segment finds the same state as recovery from its start.

use std::path::Path;

use crate::config::LogConfig;
use crate::log::Log;
use crate::recovery::{self, LogOpenOptions};
use crate::testkit::*;
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_os::testkit::TempDir;

/// A config with segments large enough for all records of a test.
fn roomy() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        segment_index_bytes: 4000,
        producer_id_expiration_ms: i64::MAX,
        ..small_segments()
    }
}

fn append(log: &mut Log, bytes: &bytes::Bytes) {
    log.append(bytes, coordinator_append(0)).unwrap();
}

fn store_resume_point(log: &mut Log) {
    let flush = log.begin_flush_with_resume_point().unwrap();
    flush.sync().unwrap();
    log.finish_flush(&flush).unwrap();
}

/// Appends an aborted transaction, an open one, and other records.
fn append_history(log: &mut Log, sequence: i32) {
    for _ in 0..12 {
        append(log, &batch(2, 100));
    }
    append(
        log,
        &producer_batch(7)
            .transactional()
            .sequence(sequence)
            .records(2),
    );
    append(
        log,
        &producer_batch(8)
            .transactional()
            .sequence(sequence)
            .records(1),
    );
    append(log, &batch(1, 300));
    append(log, &marker_batch(7, false));
    append(log, &marker_batch(8, true));
    append(log, &producer_batch(9).sequence(sequence).records(3));
}

/// Opens the log as after a killed process, and returns the number of batch bytes that recovery
/// read.
fn open_killed(dir: &Path, recovery_point: i64) -> (Log, u64) {
    let mut total = 0;
    let open = LogOpenOptions {
        recovery_point,
        ..opening(dir, roomy())
    };
    let log = recovery::open(open, &mut |progress| total = progress.bytes_total).unwrap();
    (log, total)
}

fn copied(from: &Path) -> TempDir {
    let to = TempDir::new();
    for (name, content) in files_of(from) {
        write_file(&to.path().join(name), &content);
    }
    to
}

fn snapshots(dir: &Path) -> Vec<String> {
    let names = files_of(dir).into_iter().map(|(name, _)| name);
    names.filter(|name| name.ends_with(".snapshot")).collect()
}

#[test]
fn recovery_from_a_resume_point_restores_the_same_state() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), roomy());
    append_history(&mut log, 0);
    append(&mut log, &producer_batch(10).transactional().records(1));
    store_resume_point(&mut log);
    let resume_offset = log.recovery_point();
    let before = log.reader().size();
    append_history(&mut log, 3);
    log.flush_now().unwrap();
    let point = log.recovery_point();
    append_history(&mut log, 6);
    let size = log.reader().size();
    drop(log);
    let from_the_start = copied(dir.path());
    let (mut whole, read) = open_killed(from_the_start.path(), 0);
    assert_eq!(read, size);
    let (mut log, read) = open_killed(dir.path(), point);
    assert_eq!(read, size - before);
    assert_eq!(
        snapshots(dir.path()),
        [format!("{resume_offset:020}.snapshot")]
    );
    assert_eq!(log.log_end_offset(), whole.log_end_offset());
    assert_eq!(log.active_producers(), whole.active_producers());
    assert_eq!(log.epochs.entries(), whole.epochs.entries());
    let end = log.log_end_offset();
    let [first, second] = [&log, &whole].map(|log| {
        let aborted = log.reader().aborted_transactions_between(0, i64::MAX);
        (aborted.unwrap(), log.reader().last_stable_offset(end))
    });
    assert_eq!(first, second);
    assert_eq!(first.1, resume_offset - 1, "one transaction is still open");
    for log in [&mut log, &mut whole] {
        append_history(log, 9);
        log.close().unwrap();
    }
    // A resume point adds a snapshot inside the segment, and an entry to the time index.
    let [files, others] = [dir.path(), from_the_start.path()].map(|dir| {
        let mut files = files_of(dir);
        files.retain(|(name, _)| !name.ends_with(".snapshot") && !name.ends_with(".timeindex"));
        files
    });
    assert!(files == others);
}

#[test]
fn a_resume_point_beyond_the_recovery_point_is_ignored() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), roomy());
    append_history(&mut log, 0);
    store_resume_point(&mut log);
    let resume_offset = log.recovery_point();
    let size = log.reader().size();
    drop(log);
    let (log, read) = open_killed(dir.path(), resume_offset - 1);
    assert_eq!(read, size);
    assert_eq!(log.log_end_offset(), resume_offset);
    let left = snapshots(dir.path());
    assert_eq!(left, [""; 0], "the indexes are not those that were synced");
}

#[test]
fn a_resume_point_that_does_not_match_the_indexes_is_removed() {
    type Damage = fn(&mut Vec<u8>);
    let damages: [(&str, Damage); 7] = [
        ("index", |bytes| bytes.clear()),
        ("index", |bytes| bytes.fill(0)),
        ("index", |bytes| bytes.fill(0x7f)),
        ("index", |bytes| {
            let positions = bytes.iter_mut().skip(7).step_by(8);
            positions.for_each(|byte| *byte ^= 1)
        }),
        ("timeindex", |bytes| bytes.fill(0)),
        ("log", |bytes| bytes.truncate(3000)),
        ("snapshot", |bytes| bytes.truncate(20)),
    ];
    for (number, (kind, damage)) in damages.into_iter().enumerate() {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), roomy());
        append_history(&mut log, 0);
        store_resume_point(&mut log);
        let point = log.recovery_point();
        let wanted = log.active_producers();
        drop(log);
        let offset = if kind == "snapshot" { point } else { 0 };
        let path = dir.path().join(format!("{offset:020}.{kind}"));
        let mut bytes = Disk.read(&path).unwrap();
        damage(&mut bytes);
        write_file(&path, &bytes);
        let twin = copied(dir.path());
        let (mut log, read) = open_killed(dir.path(), point);
        let (mut whole, all) = open_killed(twin.path(), 0);
        assert_eq!(read, all, "{number}");
        assert_eq!(snapshots(dir.path()), [""; 0], "{number}");
        if kind != "log" {
            assert_eq!(log.active_producers(), wanted, "{number}");
        }
        log.close().unwrap();
        whole.close().unwrap();
        assert!(files_of(dir.path()) == files_of(twin.path()), "{number}");
    }
}

#[test]
fn retries_are_recognized_after_recovery_from_a_resume_point() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), roomy());
    append(&mut log, &batch(2, 100));
    for sequence in 0..5 {
        append(
            &mut log,
            &producer_batch(7).sequence(sequence * 2).records(2),
        );
    }
    store_resume_point(&mut log);
    let point = log.recovery_point();
    drop(log);
    let (mut log, read) = open_killed(dir.path(), point);
    assert_eq!(read, 0);
    for sequence in 0..5 {
        let retry = producer_batch(7).sequence(sequence * 2).records(2);
        let again = log.append(&retry, client_append(0)).unwrap();
        assert!(again.is_duplicate, "{sequence}");
        assert_eq!(again.first_offset, 2 + i64::from(sequence) * 2);
    }
    append(&mut log, &producer_batch(7).sequence(10).records(1));
}

#[test]
fn an_incomplete_batch_after_a_resume_point_is_removed() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), roomy());
    append_history(&mut log, 0);
    store_resume_point(&mut log);
    let resume_offset = log.recovery_point();
    let size = log.reader().size();
    append(&mut log, &batch(1, 500));
    drop(log);
    let path = dir.path().join(format!("{:020}.log", 0));
    let file = Disk.open(&path, OpenMode::Write).unwrap();
    file.write_all_at(&[0; 300], size).unwrap();
    let (log, read) = open_killed(dir.path(), resume_offset);
    assert!(read < 700, "{read}");
    assert_eq!(log.log_end_offset(), resume_offset);
    assert_eq!(log.reader().size(), size);
}

#[test]
fn only_the_newest_resume_point_of_the_active_segment_is_kept() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), roomy());
    assert!(!log.is_resume_point_due(1));
    for sequence in [0, 3, 6] {
        append_history(&mut log, sequence);
        let before = log.reader().size();
        assert!(!log.is_resume_point_due(1), "nothing more is durable");
        log.flush_now().unwrap();
        assert!(log.is_resume_point_due(1) && !log.is_resume_point_due(before + 1));
        store_resume_point(&mut log);
        assert!(!log.is_resume_point_due(1));
        let at = log.recovery_point();
        log.finish_checkpoint(at).unwrap();
        assert_eq!(snapshots(dir.path()), [format!("{at:020}.snapshot")]);
    }
    append_history(&mut log, 9);
    let end = log.log_end_offset();
    log.roll(end, NOW).unwrap();
    append(&mut log, &batch(1, 10));
    log.finish_checkpoint(end).unwrap();
    let count = snapshots(dir.path()).len();
    assert_eq!(count, 2, "until the new segment is durable");
    log.flush_now().unwrap();
    log.finish_checkpoint(end + 1).unwrap();
    assert_eq!(snapshots(dir.path()), [format!("{end:020}.snapshot")]);
    // A clean shutdown also leaves a resume point.
    log.close().unwrap();
    let end = log.log_end_offset();
    let mut log = reopen(dir.path(), roomy(), true, end);
    append(&mut log, &batch(1, 10));
    drop(log);
    let (mut log, read) = open_killed(dir.path(), end);
    assert_eq!(read, batch(1, 10).len() as u64);
    store_resume_point(&mut log);
    log.finish_checkpoint(end + 1).unwrap();
    let last = format!("{:020}.snapshot", end + 1);
    assert_eq!(snapshots(dir.path()).pop(), Some(last));
    assert_eq!(snapshots(dir.path()).len(), 2);
}

#[test]
fn truncation_removes_the_resume_points_above_it() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), roomy());
    append_history(&mut log, 0);
    let middle = log.log_end_offset();
    append_history(&mut log, 3);
    let late = log.begin_flush_with_resume_point().unwrap();
    late.sync().unwrap();
    store_resume_point(&mut log);
    let end = log.recovery_point();
    log.finish_checkpoint(end).unwrap();
    assert_eq!(snapshots(dir.path()).len(), 1);
    log.truncate_to(middle, NOW).unwrap().remove().unwrap();
    assert_eq!(snapshots(dir.path()), [""; 0]);
    log.finish_flush(&late).unwrap();
    let left = snapshots(dir.path());
    assert_eq!(left, [""; 0], "a flush that began before leaves none");
    // New index entries replace those of truncated batches.
    for _ in 0..3 {
        append(&mut log, &batch(1, 900));
    }
    store_resume_point(&mut log);
    let point = log.recovery_point();
    let size = log.reader().size();
    drop(log);
    let (log, read) = open_killed(dir.path(), point);
    assert_eq!(read, 0);
    assert_eq!((log.reader().size(), log.log_end_offset()), (size, point));
}
