//! Tests of logs that lack offsets in their middle: a hole ends the log, and a gap of compaction
//! does not.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::config::LogConfig;
use crate::layout::{self, SegmentFile};
use crate::log::Log;
use crate::recovery::{self, LogOpenOptions};
use crate::testkit::*;
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, Lack};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::Batches;

type BatchesByOffset = BTreeMap<i64, Vec<u8>>;

/// Writes four segments of three batches with one record each, and leaves them as a kill does. Each
/// segment has its own leader epoch.
fn killed_log(dir: &Path) -> BatchesByOffset {
    let mut log = open_crashed(dir, small_segments());
    for offset in 0..12 {
        let context = client_append(offset / 3);
        log.append(&batch(1, 500), context).unwrap();
    }
    assert_eq!(segment_offsets(dir), [0, 3, 6, 9]);
    read_batches(&log.reader())
}

fn segment_offsets(dir: &Path) -> Vec<i64> {
    layout::segment_offsets(Disk, dir).unwrap()
}

fn segment_path(dir: &Path, base_offset: i64) -> PathBuf {
    layout::segment_file_path(dir, base_offset, SegmentFile::Log)
}

/// A power loss may take the indexes too, so that they prove nothing.
fn empty_indexes(dir: &Path) {
    for (name, _) in files_of(dir) {
        if name.ends_with("index") {
            write_file(&dir.join(name), &[]);
        }
    }
}

fn offsets(log: &Log) -> Vec<i64> {
    read_batches(&log.reader()).into_keys().collect()
}

/// The offsets in all `-stray` directories, without duplicates.
fn stray_offsets(dir: &Path) -> Vec<i64> {
    let mut offsets = Vec::new();
    for entry in Disk.list(dir).unwrap().iter().filter(|it| it.is_dir) {
        assert!(entry.name.starts_with("t-0.") && entry.name.ends_with("-stray"));
        let bytes = segment_bytes(&dir.join(&entry.name));
        offsets.extend(Batches::new(&bytes).map(|it| it.unwrap().header.base_offset));
    }
    offsets.sort_unstable();
    offsets.dedup();
    offsets
}

/// What a power loss leaves of the segment with the offsets 3 to 5.
#[derive(Clone, Copy, Debug)]
enum Loss {
    CutBetweenBatches,
    CutInsideBatch,
    Empty,
    Missing,
    ZerosInTheMiddle,
}

impl Loss {
    const ALL: [Self; 5] = [
        Self::CutBetweenBatches,
        Self::CutInsideBatch,
        Self::Empty,
        Self::Missing,
        Self::ZerosInTheMiddle,
    ];

    fn apply(self, dir: &Path) {
        let path = segment_path(dir, 3);
        let mut bytes = Disk.read(&path).unwrap();
        let batch_bytes = bytes.len() / 3;
        match self {
            Self::CutBetweenBatches => bytes.truncate(batch_bytes),
            Self::CutInsideBatch => bytes.truncate(batch_bytes + 100),
            Self::Empty => bytes.clear(),
            Self::Missing => return Disk.remove_file(&path).unwrap(),
            Self::ZerosInTheMiddle => bytes[batch_bytes..batch_bytes + 512].fill(0),
        }
        write_file(&path, &bytes);
    }

    fn first_lost_offset(self) -> i64 {
        match self {
            Self::Empty | Self::Missing => 3,
            Self::CutBetweenBatches | Self::CutInsideBatch | Self::ZerosInTheMiddle => 4,
        }
    }

    fn offsets_behind(self) -> Vec<i64> {
        let is_last_batch_left = matches!(self, Self::ZerosInTheMiddle);
        Vec::from_iter(if is_last_batch_left { 5..12 } else { 6..12 })
    }
}

#[test]
fn a_log_ends_at_a_hole_of_any_kind_and_the_rest_is_set_aside() {
    for loss in Loss::ALL {
        for compact in [false, true] {
            let dir = TempDir::new();
            killed_log(dir.path());
            loss.apply(dir.path());
            empty_indexes(dir.path());
            let config = LogConfig {
                compact,
                ..small_segments()
            };
            let mut log = open_crashed(dir.path(), config);
            let end = loss.first_lost_offset();
            assert_eq!(offsets(&log), Vec::from_iter(0..end), "{loss:?}");
            assert_eq!(stray_offsets(dir.path()), loss.offsets_behind(), "{loss:?}");

            let last_epoch = i32::try_from((end - 1) / 3).unwrap();
            assert_eq!(log.latest_epoch(), Some(LeaderEpoch(last_epoch)));
            for (name, _) in files_of(dir.path()) {
                let offset = name.get(..20).and_then(|it| it.parse().ok());
                assert!(offset <= Some(end), "{loss:?} has left {name}");
            }
            let appended = log.append(&batch(1, 10), client_append(9)).unwrap();
            assert_eq!(appended.first_offset, end);
        }
    }
}

#[test]
fn a_commit_marker_behind_a_hole_commits_no_aborted_record() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    append(&mut log, &producer_batch(7).transactional().records(1));
    let without_marker = Disk.read(&segment_path(dir.path(), 0)).unwrap();
    append_marker(&mut log, 7, false);
    log.roll(2, NOW).unwrap();
    append(
        &mut log,
        &producer_batch(7).transactional().sequence(1).records(1),
    );
    append_marker(&mut log, 7, true);
    drop(log);
    write_file(&segment_path(dir.path(), 0), &without_marker);

    let log = open_crashed(dir.path(), small_segments()).reader();
    assert_eq!(log.last_stable_offset(log.log_end_offset()), 0);
    assert_eq!(log.aborted_transactions_between(0, 4).unwrap(), []);
}

#[test]
fn a_power_loss_during_the_recovery_loses_nothing_more() {
    for loss in Loss::ALL {
        let dir = TempDir::new();
        killed_log(dir.path());
        loss.apply(dir.path());
        sim_disk::start_recording_in(dir.path()).unwrap();
        drop(open_crashed(dir.path(), small_segments()));
        let operations = sim_disk::stop_recording();
        let mut random = TestRng(1);
        let after = TempDir::new();
        for at in operations.initial_len()..=operations.len() {
            for _ in 0..3 {
                let crashed = operations.crash_before(at, &mut |it| random.next_below(it));
                crashed.restore(dir.path(), after.path()).unwrap();
                // A recording spares the real syncs.
                sim_disk::start_recording();
                let log = open_crashed(after.path(), small_segments());
                sim_disk::stop_recording();
                let context = format!("{loss:?} after\n{}", operations.describe_operations(at, 8));
                assert_eq!(log.log_end_offset(), loss.first_lost_offset(), "{context}");
                assert_eq!(
                    stray_offsets(after.path()),
                    loss.offsets_behind(),
                    "{context}"
                );
            }
        }
    }
}

#[test]
fn on_a_full_disk_the_records_wait_in_the_directory_of_the_log() {
    let dir = TempDir::new();
    killed_log(dir.path());
    Loss::CutBetweenBatches.apply(dir.path());
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Space));
    let mut log = reopen(dir.path(), small_segments(), false, 4);
    sim_disk::stop_recording();
    assert_eq!(offsets(&log), [0, 1, 2, 3]);
    assert_eq!(count_files(dir.path(), ".log.stray"), 2);

    log.close().unwrap();
    reopen(dir.path(), small_segments(), true, 4);
    assert_eq!(stray_offsets(dir.path()), Vec::from_iter(6..12));
}

#[test]
fn a_log_opens_although_the_disk_is_too_full_for_a_copy_of_the_rest_of_its_segment() {
    let dir = TempDir::new();
    killed_log(dir.path());
    Loss::ZerosInTheMiddle.apply(dir.path());
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Space));
    let log = reopen(dir.path(), small_segments(), false, 4);
    sim_disk::stop_recording();
    assert_eq!(offsets(&log), [0, 1, 2, 3]);
    assert_eq!(count_files(dir.path(), ".log.stray"), 2);
    assert_eq!(count_files(dir.path(), ".stray.tmp"), 0);
}

#[test]
fn an_index_proves_a_hole_in_a_log_of_another_program() {
    let dir = TempDir::new();
    killed_log(dir.path());
    remove_contiguous_range(dir.path());
    Loss::CutBetweenBatches.apply(dir.path());
    assert_eq!(
        open_crashed(dir.path(), small_segments()).log_end_offset(),
        4
    );
}

#[test]
fn a_gap_below_a_checkpoint_is_no_hole() {
    let checkpoints: [fn(&mut LogOpenOptions); 3] = [
        |it| it.recovery_point = 6,
        |it| it.cleaned_offset = 6,
        |it| it.log_start_offset = 6,
    ];
    for set_checkpoint in checkpoints {
        let dir = TempDir::new();
        killed_log(dir.path());
        Loss::CutBetweenBatches.apply(dir.path());
        let mut options = opening(dir.path(), small_segments());
        set_checkpoint(&mut options);
        let log = recovery::open(options, &mut |_| ()).unwrap();
        assert_eq!(log.log_end_offset(), 12);
    }
}

#[test]
fn the_compaction_of_another_program_needs_its_checkpoint_only_once() {
    let dir = TempDir::new();
    killed_log(dir.path());
    Loss::CutBetweenBatches.apply(dir.path());
    empty_indexes(dir.path());
    let mut options = opening(dir.path(), small_segments());
    options.cleaned_offset = 6;
    drop(recovery::open(options, &mut |_| ()).unwrap());
    let log = open_crashed(dir.path(), small_segments());
    assert_eq!(log.log_end_offset(), 12);
}

/// Kafka's follower names a segment for its first batch, whatever compaction has removed before it.
#[test]
fn the_gaps_that_a_follower_of_another_program_has_left_are_no_holes() {
    let leader = TempDir::new();
    let batches = killed_log(leader.path());
    // An outdated range is left if this release had the log before.
    for range in [None, Some(".contiguous-0-4")] {
        let dir = TempDir::new();
        for offset in [0, 4, 8] {
            write_file(&segment_path(dir.path(), offset), &batches[&offset]);
        }
        if let Some(name) = range {
            write_file(&dir.path().join(name), &[]);
        }
        let mut log = open_crashed(dir.path(), small_segments());
        log.roll(9, NOW).unwrap();
        drop(log);
        assert_eq!(
            offsets(&open_crashed(dir.path(), small_segments())),
            [0, 4, 8]
        );
    }
}

#[test]
fn a_formerly_compacted_log_opens_whole_without_any_checkpoint() {
    let dir = TempDir::new();
    killed_log(dir.path());
    let config = LogConfig {
        compact: true,
        min_cleanable_ratio: 0.0,
        ..small_segments()
    };
    let log = Mutex::new(open_crashed(dir.path(), config));
    try_clean(&log, None, NOW, 100).unwrap();
    drop(log);
    let mut log = open_crashed(dir.path(), small_segments());
    assert_eq!(offsets(&log), [8, 9, 10, 11]);

    // The segments behind the compacted ones are still guarded.
    append(&mut log, &batch(1, 500));
    drop(log);
    write_file(&segment_path(dir.path(), 9), &[]);
    empty_indexes(dir.path());
    assert_eq!(offsets(&open_crashed(dir.path(), small_segments())), [8]);
}

#[test]
fn a_roll_behind_offsets_without_records_leaves_no_hole() {
    let leader = TempDir::new();
    let batches = killed_log(leader.path());
    // Either the truncation ends in the gap, or the roll skips it.
    for truncated_to in [7, 2] {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), small_segments());
        for offset in [0, 1, 8] {
            let fetched = batches[&offset].clone().into();
            log.append_as_follower(&fetched, NOW).unwrap();
        }
        log.roll(9, NOW).unwrap();
        log.truncate_to(truncated_to, NOW).unwrap();
        log.roll(7, NOW).unwrap();
        let fetched = batches[&7].clone().into();
        log.append_as_follower(&fetched, NOW).unwrap();
        drop(log);
        assert_eq!(
            offsets(&open_crashed(dir.path(), small_segments())),
            [0, 1, 7]
        );
    }
}

#[test]
fn the_records_behind_an_earlier_hole_are_never_overwritten() {
    let dir = TempDir::in_memory();
    let batches = killed_log(dir.path());
    Loss::Missing.apply(dir.path());
    // An earlier recovery on a full disk has left another segment with the same base offset.
    let earlier = dir.path().join("00000000000000000009.log.stray");
    write_file(&earlier, &batches[&9]);
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Space));
    let opened = recovery::open(opening(dir.path(), small_segments()), &mut |_| ());
    sim_disk::stop_recording();
    assert!(opened.is_err_and(|fault| fault.is_disk_full()));
    assert_eq!(Disk.read(&earlier).unwrap(), batches[&9]);

    let log = open_crashed(dir.path(), small_segments());
    assert_eq!(offsets(&log), [0, 1, 2]);
    assert_eq!(stray_offsets(dir.path()), Vec::from_iter(6..12));
    assert_eq!(count_files(dir.path(), "-stray"), 2);
}
