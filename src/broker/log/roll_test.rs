//! What a new segment means for a power loss.

use std::iter::repeat_n;
use std::sync::Arc;

use super::config::LogConfig;
use super::log::Log;
use super::testkit::*;
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, Failure};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::Batch;

/// A log that syncs every record. Its segment is nearly full, and not synced yet.
fn syncing_log(dir: &TempDir) -> Log {
    let config = LogConfig {
        flush_messages: 1,
        segment_bytes: 2000,
        segment_ms: i64::MAX,
        segment_index_bytes: 1200,
        ..LogConfig::default()
    };
    let mut log = open_crashed(dir.path(), config);
    append(&mut log, &batch(1, 10));
    assert!(log.appends_without_sync(|| NOW));
    append(&mut log, &batch(1, 1500));
    log
}

#[test]
fn no_power_loss_leaves_a_gap_in_a_log_that_syncs() {
    let dir = TempDir::new();
    let mut log = syncing_log(&dir);
    sim_disk::start_recording_in(dir.path()).unwrap();
    for _ in 0..5 {
        assert!(append(&mut log, &batch(1, 1500)).rolled);
    }
    let operations = sim_disk::stop_recording();
    for seed in 0..20 {
        let mut random = TestRng(seed);
        let after = TempDir::new();
        let crashed = operations.crash_before(operations.len(), &mut |it| random.next_below(it));
        crashed.restore(dir.path(), after.path()).unwrap();
        let log = open_crashed(after.path(), log.config()).reader();
        assert!(log.log_end_offset() >= 6, "seed {seed}");
    }
}

/// A log with three closed segments and an active one, each with a record that is not synced.
fn unsynced_log(dir: &TempDir) -> Log {
    sim_disk::start_recording_in(dir.path()).unwrap();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..4 {
        append(&mut log, &batch(1, 1500));
    }
    Disk.sync_dir(dir.path()).unwrap();
    log
}

/// Stops the recording. Returns which segments have records if all that is not synced gets lost,
/// for a power loss after each operation.
fn synced_segments(dir: &TempDir) -> Vec<Vec<bool>> {
    let operations = sim_disk::stop_recording();
    let after = TempDir::new();
    let mut states = Vec::new();
    for at in operations.initial_len()..=operations.len() {
        let crashed = operations.crash_before(at, &mut |_| 0);
        crashed.restore(dir.path(), after.path()).unwrap();
        let mut files = files_of(after.path());
        files.retain(|(name, _)| name.ends_with(".log"));
        states.push(files.iter().map(|(_, it)| !it.is_empty()).collect());
    }
    states
}

#[test]
fn a_flush_syncs_the_oldest_segment_first() {
    let dir = TempDir::new();
    unsynced_log(&dir).flush_now().unwrap();
    let states = synced_segments(&dir);
    for state in &states {
        assert!(state.iter().rev().is_sorted(), "{state:?}");
    }
    assert_eq!(states.last().unwrap(), &[true; 4]);
}

#[test]
fn the_first_roll_that_syncs_includes_the_closed_segments() {
    let dir = TempDir::new();
    let mut log = unsynced_log(&dir);
    log.set_config(Arc::new(LogConfig {
        flush_messages: 1,
        ..small_segments()
    }));
    log.roll(4, NOW).unwrap();
    assert_eq!(synced_segments(&dir).last().unwrap()[..4], [true; 4]);
}

#[test]
fn an_unsynced_segment_that_was_deleted_does_not_return_before_flushed_records() {
    let dir = TempDir::new();
    sim_disk::start_recording_in(dir.path()).unwrap();
    let mut log = open_crashed(dir.path(), small_segments());
    append(&mut log, &batch(1, 10));
    log.roll_before_deletion(NOW).unwrap();
    log.advance_log_start_offset(1).unwrap();
    append(&mut log, &batch(1, 10));
    log.delete_segments_below(1).unwrap();
    log.flush_now().unwrap();
    assert_eq!(synced_segments(&dir).last().unwrap(), &[true]);
}

#[test]
fn a_roll_does_not_sync_earlier_segments_again() {
    let dir = TempDir::new();
    let mut log = syncing_log(&dir);
    let operations = [(); 5].map(|()| {
        sim_disk::start_recording();
        append(&mut log, &batch(1, 1500));
        sim_disk::stop_recording().len()
    });
    assert_eq!(operations[4], operations[2]);
}

#[test]
fn an_append_that_may_sync_for_a_roll_says_so() {
    let dir = TempDir::new();
    let mut log = syncing_log(&dir);
    assert!(!log.appends_without_sync(|| NOW));
    log.flush_now().unwrap();
    assert!(log.appends_without_sync(|| NOW));
}

#[test]
fn the_first_batch_that_may_sync_is_found() {
    let header = Batch::parse(&batch(1, 1500)).unwrap().header;
    for (flush_messages, epoch, segment_bytes, expected) in [
        (i64::MAX, 0, 5000, None),
        (1, 0, 50_000, None),
        (1, 0, 5000, Some(2)),
        (1, 0, 3000, Some(0)),
        (1, 1, 50_000, Some(0)),
        (i64::MAX, 1, 50_000, None),
        (i64::MAX, 1, 5000, Some(1)),
        (i64::MAX, 1, 2000, Some(0)),
    ] {
        let dir = TempDir::new();
        let config = LogConfig {
            flush_messages,
            segment_bytes,
            ..LogConfig::clone(&syncing_log(&dir).config())
        };
        let mut log = open_crashed(dir.path(), config);
        log.flush_now().unwrap();
        assert!(log.appends_without_sync(|| NOW));
        let first = log.first_batch_that_may_sync(repeat_n(header, 3), LeaderEpoch(epoch), NOW);
        assert_eq!(first, expected, "{flush_messages} {epoch} {segment_bytes}");
    }
}

#[test]
fn a_running_flush_fails_if_a_roll_has_received_its_error() {
    let dir = TempDir::new();
    let mut log = syncing_log(&dir);
    let flush = log.begin_flush().unwrap();
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::fail_after(0, Failure::Broken);
    log.roll(2, NOW).unwrap_err();
    sim_disk::stop_recording();
    flush.sync().unwrap();
    log.finish_flush(&flush).unwrap_err();
    assert_eq!(log.recovery_point(), 0);
}

#[test]
fn a_copy_of_a_compacted_log_has_no_gap_between_its_segments() {
    let dirs = [TempDir::new(), TempDir::new()];
    let [mut leader, mut follower] = dirs
        .each_ref()
        .map(|it| open_crashed(it.path(), small_segments()));
    for _ in 0..5 {
        append(&mut leader, &batch(1, 1500));
    }
    for batch in read_batches(&leader.reader()).into_values().step_by(2) {
        follower.append_as_follower(&batch.into(), NOW).unwrap();
    }
    drop(follower);
    let log = open_crashed(dirs[1].path(), small_segments()).reader();
    assert_eq!(Vec::from_iter(read_batches(&log).into_keys()), [0, 2, 4]);
}

#[test]
fn a_record_is_no_older_than_the_last_write_to_the_segment_before_its_own() {
    let dir = TempDir::in_memory();
    let mut log = open_crashed(dir.path(), small_segments());
    for written_ms in [5000, 7000] {
        append(&mut log, &batch(2, 10));
        let path = log.active_segment().log.path();
        log.roll(log.log_end_offset(), NOW).unwrap();
        let file = Disk.open(&path, OpenMode::Write).unwrap();
        file.set_modified_ms(written_ms).unwrap();
    }
    let times = [-1, 1, 2, 3, 4].map(|offset| log.write_ms_before(offset));
    assert_eq!(times, [None, None, Some(5000), Some(5000), Some(7000)]);
}
