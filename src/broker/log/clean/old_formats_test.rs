//! Compares the recovery and compaction of segments in formats 0 and 1 with Apache Kafka 4.1.2.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::cleaner::{CleaningError, CompactionStats};
use crate::config::LogConfig;
use crate::log::Log;
use crate::read::ReadRange;
use crate::testkit::*;
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_os::disk_watch::DiskWatch;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::{BatchHeader, Batches};
use barnabas_protocol::records::record::Records;

const OLD_FORMATS: &[u8] = include_bytes!("../testdata/old-formats.tar.gz");

const DAY: i64 = 86_400_000;

/// The damaged logs that can be compacted; Kafka cannot compact the last one.
const READABLE: [&str; 3] = ["bad-magic", "bad-dropped-value-size", "bad-keyless-end"];

struct Archive(TempDir);

impl Archive {
    fn unpack() -> Self {
        let dir = TempDir::new();
        unpack(OLD_FORMATS, dir.path());
        Self(dir)
    }

    fn log_dir(&self, part: &str, kind: &str) -> PathBuf {
        self.0.path().join(part).join(format!("{kind}-0"))
    }

    /// The names of the logs in one part of the test archive.
    fn kinds(&self, part: &str) -> Vec<String> {
        let entries = Disk.list(&self.0.path().join(part)).unwrap();
        let names = entries.into_iter().map(|entry| entry.name);
        names
            .map(|name| name.trim_end_matches("-0").to_owned())
            .collect()
    }

    /// Creates a directory with the segments of one log from the test archive.
    fn old(&self, kind: &str) -> TempDir {
        let dir = TempDir::new();
        for (name, content) in files_of(&self.log_dir("old", kind)) {
            write_file(&dir.path().join(name), &content);
        }
        dir
    }
}

fn config() -> LogConfig {
    LogConfig {
        compact: true,
        delete: false,
        min_cleanable_ratio: 0.0,
        delete_retention_ms: DAY,
        index_interval_bytes: 100,
        ..LogConfig::default()
    }
}

/// Opens a log as after a clean shutdown, without recovery.
fn open_unread(dir: &Path) -> Mutex<Log> {
    for (name, _) in files_of(dir) {
        for index in ["index", "timeindex"] {
            write_file(&dir.join(name.replace("log", index)), b"");
        }
    }
    Mutex::new(reopen(dir, config(), true, i64::MAX))
}

fn clean(
    log: &Mutex<Log>,
    from: Option<i64>,
    now_ms: i64,
) -> Result<CompactionStats, CleaningError> {
    try_clean(log, from, now_ms, 10_000)
}

/// The records of a segment, independent of compression.
fn describe_batches(segment: &[u8]) -> Vec<String> {
    let mut described = Vec::new();
    for batch in Batches::new(segment) {
        let batch = batch.unwrap();
        batch.check_crc().unwrap();
        let header = BatchHeader {
            crc: 0,
            batch_length: 0,
            ..batch.header
        };
        described.push(format!("{header:?}"));
        let records = Records::decompress(&batch, 1 << 20).unwrap();
        let records = records.iter().map(Result::unwrap);
        described.extend(records.map(|record| format!("{record:?}")));
    }
    described
}

/// The time of the compaction by Kafka. Tombstones can be removed one day later.
fn compacted_at(segment: &[u8]) -> i64 {
    let horizons =
        Batches::new(segment).filter_map(|batch| batch.unwrap().header.delete_horizon_ms());
    horizons.last().map_or(NOW, |horizon| horizon - DAY)
}

#[test]
fn recovered_logs_have_the_indexes_of_kafka() {
    let archive = Archive::unpack();
    for kind in archive.kinds("recovered") {
        let dir = archive.old(&kind);
        open_crashed(dir.path(), config()).close().unwrap();
        let ours = files_of(dir.path());
        for (name, content) in files_of(&archive.log_dir("recovered", &kind)) {
            let file = ours.iter().find(|(ours, _)| *ours == name);
            assert_eq!(file.map(|(_, ours)| ours), Some(&content), "{kind} {name}");
        }
        for (name, content) in files_of(&archive.log_dir("old", &kind)) {
            assert!(ours.contains(&(name, content)), "{kind}");
        }
    }
}

#[test]
fn compacted_logs_equal_those_of_kafka() {
    let archive = Archive::unpack();
    let kinds = archive.kinds("cleaned");
    assert!(kinds.len() > 15, "{kinds:?}");
    for kind in kinds {
        let dir = archive.old(&kind);
        let log = open_unread(dir.path());
        let theirs: Vec<_> = files_of(&archive.log_dir("cleaned", &kind));
        let at = compacted_at(&theirs[1].1);
        let cleaned = clean(&log, None, at).unwrap();
        assert!(cleaned.map_records_read >= cleaned.records_written);
        let ours = files_of(dir.path());
        for (name, content) in &theirs[..3] {
            let (_, file) = ours.iter().find(|(ours, _)| ours == name).unwrap();
            if name.ends_with(".log") {
                assert_eq!(describe_batches(file), describe_batches(content), "{kind}");
            }
            if kind.ends_with("none") {
                assert_eq!(file, content, "{kind} {name}");
            }
        }
        // The log can now be used like any other.
        let end = log.lock().log_end_offset();
        drop(log);
        let log = Mutex::new(open_crashed(dir.path(), config()));
        assert_eq!(log.lock().log_end_offset(), end);
        let again = clean(&log, None, at).unwrap();
        assert_eq!(again.bytes_written, again.bytes_read, "{kind}");
        let emptier = clean(&log, None, at + DAY).unwrap();
        assert!(emptier.bytes_written <= again.bytes_written);
    }
}

#[test]
fn old_tombstones_expire_by_the_age_of_their_segment() {
    let archive = Archive::unpack();
    for kind in archive.kinds("tombstones") {
        let dir = archive.old(&kind);
        let log = open_unread(dir.path());
        let theirs = files_of(&archive.log_dir("tombstones", &kind));
        let at = compacted_at(&theirs[0].1);
        // Compacted up to 33, the segment of which is older by more than tombstones are kept.
        for (base, age) in [(0, 0), (16, 0), (33, 2 * DAY), (51, DAY / 24)] {
            let path = dir.path().join(format!("{base:020}.log"));
            let file = Disk.open(&path, OpenMode::Write).unwrap();
            file.set_modified_ms(at - age).unwrap();
        }
        clean(&log, Some(33), at).unwrap();
        let ours = files_of(dir.path());
        let (_, ours) = ours.iter().find(|(name, _)| *name == theirs[0].0).unwrap();
        assert_eq!(
            describe_batches(ours),
            describe_batches(&theirs[0].1),
            "{kind}"
        );
    }
}

#[test]
fn unreadable_logs_are_not_compacted() {
    let archive = Archive::unpack();
    let mut refused = 0;
    for kind in archive.kinds("old") {
        if !kind.starts_with("bad-") || READABLE.contains(&kind.as_str()) {
            continue;
        }
        let dir = archive.old(&kind);
        let log = open_unread(dir.path());
        let cleaned = clean(&log, None, NOW);
        let Err(CleaningError::Fault(fault)) = cleaned else {
            panic!("{kind}: {cleaned:?}");
        };
        assert!(fault.is_corruption(), "{kind}: {fault}");
        let old = files_of(&archive.log_dir("old", &kind));
        let now = files_of(dir.path());
        assert!(old.iter().all(|file| now.contains(file)), "{kind}");
        refused += 1;
    }
    assert_eq!(refused, 17);
}

/// Apache Kafka cannot compact such a log: "Empty batches are only supported for magic v2 and
/// above".
#[test]
fn the_log_end_offset_survives_the_removal_of_the_last_old_batch() {
    let archive = Archive::unpack();
    let dir = archive.old("bad-keyless-end");
    let log = open_unread(dir.path());
    let cleaned = clean(&log, None, NOW).unwrap();
    assert_eq!((cleaned.end_offset, cleaned.invalid_records), (2, 1));
    let segment = dir.path().join("00000000000000000000.log");
    let segment = Disk.read(&segment).unwrap();
    let headers = Batches::new(&segment).map(|batch| batch.unwrap().header);
    let headers: Vec<BatchHeader> = headers.collect();
    assert_eq!(headers.len(), 2);
    assert_eq!((headers[1].base_offset, headers[1].last_offset()), (1, 1));
    assert_eq!((headers[1].records_count, headers[1].producer_id), (0, -1));
}

#[test]
fn a_copy_has_the_same_bytes_at_the_same_offsets() {
    let archive = Archive::unpack();
    for kind in archive.kinds("recovered") {
        let dir = archive.old(&kind);
        let to = TempDir::new();
        let log = open_crashed(dir.path(), config());
        let small = LogConfig {
            segment_bytes: 700,
            ..config()
        };
        let mut copy = open_crashed(to.path(), small);
        while copy.log_end_offset() < log.log_end_offset() {
            let copied = copy
                .copy_from(&log.reader(), 300, NOW, &DiskWatch::new())
                .unwrap();
            assert!(copied > 0, "{kind}");
        }
        assert_eq!(
            segment_bytes(to.path()),
            segment_bytes(dir.path()),
            "{kind}"
        );
        let is_small = log.reader().size() <= 700;
        assert_ne!(copy.reader().segment_infos().len() > 1, is_small, "{kind}");
        let end = log.log_end_offset();
        let again = open_crashed(to.path(), config());
        assert_eq!(again.log_end_offset(), end);
        for offset in 0..end {
            let [wanted, copied, reopened] = [&log, &copy, &again].map(|log| {
                let found = log.reader().locate(&ReadRange::new(offset..end, 0));
                found_slice(found.unwrap()).read().unwrap()
            });
            assert_eq!(copied, wanted, "{kind} {offset}");
            assert_eq!(reopened, wanted, "{kind} {offset}");
        }
        let newest = |log: &Log| log.reader().offset_of_max_timestamp(end).unwrap();
        assert_eq!(newest(&copy), newest(&log));
    }
}

#[test]
fn a_copy_may_begin_within_a_wrapper() {
    let archive = Archive::unpack();
    let dir = archive.old("magic1-gzip");
    let to = TempDir::new();
    let mut log = open_crashed(dir.path(), config());
    let mut copy = open_crashed(to.path(), config());
    // Offsets 6 to 9 are in one compressed message.
    log.advance_log_start_offset(8).unwrap();
    while copy.log_end_offset() < log.log_end_offset() {
        copy.copy_from(&log.reader(), 300, NOW, &DiskWatch::new())
            .unwrap();
    }
    assert_eq!(copy.log_start_offset(), 8);
    assert!(segment_bytes(dir.path()).ends_with(&segment_bytes(to.path())));
    let copy = Mutex::new(copy);
    let end = copy.lock().log_end_offset();
    clean(&copy, None, NOW).unwrap();
    assert_eq!(copy.lock().log_end_offset(), end);
}

/// UnifiedLog.searchOffsetInLocalLog, LogSegment.largestTimestamp
#[test]
fn messages_without_time_are_as_old_as_their_segment() {
    let archive = Archive::unpack();
    let dir = archive.old("magic0-none");
    let log = open_unread(dir.path());
    let modified = |at| {
        for (name, _) in files_of(dir.path()) {
            let file = Disk.open(&dir.path().join(name), OpenMode::Write).unwrap();
            file.set_modified_ms(at).unwrap();
        }
    };
    let reader = log.lock().reader();
    let newest = reader.offset_of_max_timestamp(i64::MAX).unwrap().unwrap();
    let found = || reader.offset_by_time(newest.timestamp, i64::MAX).unwrap();
    modified(newest.timestamp - 1);
    assert_eq!(found(), Some(newest));
    modified(newest.timestamp);
    assert_eq!(found(), None);
}
