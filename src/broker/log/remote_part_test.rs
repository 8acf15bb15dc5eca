//! Logs that begin below their first segment, also after a power loss at any step.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, thread};

use super::closed_segment::ClosedSegment;
use super::config::LogConfig;
use super::excerpt::ExcerptDir;
use super::layout::{self, SegmentFile};
use super::log::Log;
use super::read::{LookupResult, ReadRange};
use super::testkit::{
    self, NOW, append, append_marker, batch, client_append, found_slice, open_crashed,
    producer_batch, read_batches, reopen, small_segments,
};
use barnabas_base::LeaderEpoch;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, Lack};
use barnabas_os::testkit::TempDir;

fn tiered() -> LogConfig {
    LogConfig {
        tiering: testkit::tiered().tiering,
        producer_id_expiration_ms: NOW,
        ..small_segments()
    }
}

/// Four closed segments of ten offsets, each in an epoch of its own and with batches of a producer.
fn filled(dir: &Path) -> Log {
    let mut log = open_crashed(dir, tiered());
    for epoch in 0..4 {
        log.append(&batch(5, 10), client_append(epoch)).unwrap();
        let of_producer = producer_batch(7).sequence(5 * epoch).records(5);
        log.append(&of_producer, client_append(epoch)).unwrap();
        log.roll(log.log_end_offset(), NOW).unwrap();
    }
    log.flush_now().unwrap();
    log
}

fn closed(log: &Log, base_offset: i64) -> ClosedSegment {
    let closed = log.reader().closed_segment(base_offset, 100);
    closed.unwrap().unwrap()
}

fn delete_below(log: &mut Log, offset: i64) {
    let epoch = log.reader().epoch_at(offset - 1);
    let files = log.delete_copied_segments(offset, epoch).unwrap();
    files.remove().unwrap();
}

/// The log start offset, the local start and the end.
fn offsets(log: &Log) -> [i64; 3] {
    [
        log.log_start_offset(),
        log.reader().local_start().0,
        log.log_end_offset(),
    ]
}

/// Runs `check` on the logs that power losses during `steps` can leave. It gets the last mark.
fn after_power_losses(steps: impl Fn(&Path), check: impl Fn(Log, usize)) {
    sim_disk::run_seeds(3, |seed, _| {
        let dir = TempDir::in_memory();
        let after = TempDir::in_memory();
        let mut rng = TestRng(seed);
        sim_disk::start_recording_in(dir.path()).unwrap();
        steps(dir.path());
        let operations = sim_disk::stop_recording();
        for at in operations.initial_len()..=operations.len() {
            let crashed = operations.crash_before(at, &mut |bound| rng.next_below(bound));
            if let Some(mark) = crashed.mark {
                crashed.restore(dir.path(), after.path()).unwrap();
                check(open_crashed(after.path(), tiered()), mark);
            }
        }
    });
}

#[test]
fn a_log_keeps_its_start_and_its_epochs_without_its_first_segments() {
    let dir = TempDir::new();
    let mut log = filled(dir.path());
    let refused = log
        .delete_copied_segments(20, Some(LeaderEpoch(9)))
        .unwrap();
    assert!(refused.is_empty(), "the copies were of another history");
    delete_below(&mut log, 20);
    log.advance_log_start_offset(3).unwrap();
    log.close().unwrap();
    drop(log);
    for is_clean in [true, false] {
        let log = reopen(dir.path(), tiered(), is_clean, 0);
        assert_eq!(offsets(&log), [3, 20, 40]);
        assert_eq!(log.epochs.entries(), [(0, 3), (1, 10), (2, 20), (3, 30)]);
        let locate = |offset| {
            log.reader()
                .locate(&ReadRange::new(offset..40, 100))
                .unwrap()
        };
        assert!(matches!(locate(2), LookupResult::OutOfRange));
        assert!(matches!(locate(19), LookupResult::Remote));
        assert!(matches!(locate(20), LookupResult::Slice(_)));
    }
    for (deletes_remote_part, start) in [(false, 3), (true, 20)] {
        let untiered = LogConfig {
            deletes_remote_part,
            ..small_segments()
        };
        open_crashed(dir.path(), untiered).end_tiering().unwrap();
        assert_eq!(
            offsets(&open_crashed(dir.path(), tiered())),
            [start, 20, 40]
        );
    }
}

fn snapshot_path(dir: &Path, offset: i64) -> PathBuf {
    layout::segment_file_path(dir, offset, SegmentFile::Snapshot)
}

#[test]
fn an_upload_leaves_a_snapshot_alone_that_is_being_written() {
    let dir = TempDir::new();
    let log = filled(dir.path());
    let history = closed(&log, 10).history;
    let unfinished = snapshot_path(dir.path(), 20);
    fs::write(&unfinished, "").unwrap();
    assert_eq!(closed(&log, 10).history, history);
    assert!(unfinished.exists());
}

#[test]
fn an_upload_knows_the_producers_while_deletions_replace_the_only_snapshot() {
    const END: i64 = 200;
    for _ in 0..10 {
        let dir = TempDir::in_memory();
        let mut log = open_crashed(dir.path(), tiered());
        log.append(&producer_batch(7).records(1), client_append(0))
            .unwrap();
        for end in 1..END {
            log.roll(end, NOW).unwrap();
            log.append(&batch(1, 10), client_append(0)).unwrap();
        }
        log.roll(END, NOW).unwrap();
        log.flush_now().unwrap();
        let producers = closed(&log, END - 1).history.producers;
        for offset in 2..=END {
            fs::remove_file(snapshot_path(dir.path(), offset)).unwrap();
        }
        let reader = log.reader();
        let deletions = thread::spawn(move || (1..END).for_each(|it| delete_below(&mut log, it)));
        while !deletions.is_finished() {
            // An upload that meets a deleted segment fails, and is repeated.
            if let Ok(Some(segment)) = reader.closed_segment(END - 1, 100) {
                assert_eq!(segment.history.producers, producers);
            }
        }
        deletions.join().unwrap();
    }
}

#[test]
fn the_epochs_of_the_remote_part_are_restored_from_a_copy() {
    let dir = TempDir::new();
    let mut log = filled(dir.path());
    let history = closed(&log, 20).history;
    let epochs = log.epochs.entries();
    delete_below(&mut log, 20);
    drop(log);
    fs::write(dir.path().join("leader-epoch-checkpoint"), "damaged").unwrap();
    let mut log = open_crashed(dir.path(), tiered());
    assert_eq!(log.epochs.entries(), epochs[2..]);
    log.restore_epochs(&history.epochs).unwrap();
    drop(log);
    assert_eq!(open_crashed(dir.path(), tiered()).epochs.entries(), epochs);
}

#[test]
fn copied_segments_leave_a_disk_that_has_no_room_for_the_newest_epoch() {
    let dir = TempDir::new();
    let mut log = filled(dir.path());
    log.append(&batch(1, 10), client_append(4)).unwrap();
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Space));
    assert!(log.complete_epoch_file().unwrap_err().is_disk_full());
    delete_below(&mut log, 20);
    sim_disk::stop_recording();
    let epochs = log.epochs.entries();
    drop(log);
    let log = open_crashed(dir.path(), tiered());
    assert_eq!(offsets(&log), [0, 20, 41]);
    assert_eq!(log.epochs.entries(), epochs);
}

#[test]
fn no_power_loss_during_a_local_deletion_moves_the_start_or_leaves_a_gap() {
    let steps = |dir: &Path| {
        let mut log = filled(dir);
        sim_disk::record_mark(0);
        delete_below(&mut log, 10);
        log.advance_log_start_offset(4).unwrap();
        sim_disk::record_mark(4);
        delete_below(&mut log, 30);
    };
    after_power_losses(steps, |mut log, stored_start| {
        let [start, local_start, end] = offsets(&log);
        assert!(
            [stored_start as i64, 4].contains(&start) && end == 40,
            "{start}..{end}"
        );
        let bases = log
            .reader()
            .closed_segment_sizes()
            .into_iter()
            .map(|it| it.0.start);
        let expected = (local_start / 10 * 10..40).step_by(10);
        assert_eq!(Vec::from_iter(bases), Vec::from_iter(expected));
        assert_eq!(log.reader().epoch_at(start), Some(LeaderEpoch(0)));
        let repeated = log.append(&producer_batch(7).sequence(15).records(5), client_append(3));
        assert!(repeated.unwrap().is_duplicate);
    });
}

#[test]
fn a_log_continues_a_history_completely_or_not_at_all() {
    let source = TempDir::new();
    let mut leader = filled(source.path());
    leader.advance_log_start_offset(12).unwrap();
    let history = closed(&leader, 20).history;
    let steps = |dir: &Path| {
        let mut log = open_crashed(dir, tiered());
        append(&mut log, &batch(3, 10));
        log.flush_now().unwrap();
        sim_disk::record_mark(0);
        log.continue_history(&history, NOW)
            .unwrap()
            .remove()
            .unwrap();
        sim_disk::record_mark(1);
    };
    after_power_losses(steps, |mut log, is_done| {
        let [start, local_start, end] = offsets(&log);
        if end < 30 && is_done == 0 {
            // The leader refuses this end again. A later start would give remote records up.
            assert!(start <= 12 && local_start == start, "{start} {local_start}");
            return;
        }
        assert_eq!([start, local_start, end], [12, 30, 30]);
        assert_eq!(log.epochs.entries(), [(1, 12), (2, 20)]);
        let repeated = log.append(&producer_batch(7).sequence(10).records(5), client_append(2));
        assert!(repeated.unwrap().is_duplicate);
    });
}

#[test]
fn a_truncation_into_the_remote_part_begins_again_at_the_log_start() {
    let dir = TempDir::new();
    let mut log = filled(dir.path());
    delete_below(&mut log, 30);
    log.advance_log_start_offset(5).unwrap();
    let offset = log.batch_start_at(15).unwrap();
    log.truncate_to(offset, NOW).unwrap().remove().unwrap();
    assert_eq!(offsets(&log), [5, 5, 5]);
    drop(log);
    assert_eq!(offsets(&open_crashed(dir.path(), tiered())), [5, 5, 5]);
}

#[test]
fn the_chunks_of_a_segment_give_its_batches_and_aborted_transactions_back() {
    let dir = TempDir::new();
    let cache = TempDir::new();
    let mut log = open_crashed(dir.path(), tiered());
    for sequence in 0..4 {
        append(
            &mut log,
            &producer_batch(9)
                .transactional()
                .sequence(sequence)
                .records(1),
        );
        append(&mut log, &batch(2, 30));
    }
    let batches = read_batches(&log.reader());
    log.roll(12, NOW).unwrap();
    append_marker(&mut log, 9, false);
    let segment = closed(&log, 0);
    assert!(
        segment.chunks.len() > 2 && segment.aborted.len() == 1,
        "{segment:?}"
    );

    let excerpts = ExcerptDir {
        path: cache.path().into(),
        files: log.cache.clone(),
    };
    let mut offset = 0;
    let mut position = 0;
    let mut copied = BTreeMap::new();
    for chunk in &segment.chunks {
        let bytes = segment.read(
            position,
            (chunk.end_position - position).try_into().unwrap(),
            Vec::new(),
        );
        let excerpt = excerpts
            .store("a", offset, &bytes.unwrap(), &segment.aborted)
            .unwrap();
        let reader = excerpt.reader(offset..chunk.end_offset);
        copied.extend(read_batches(&reader));
        let slice = found_slice(
            reader
                .locate(&ReadRange::new(offset..chunk.end_offset, 999))
                .unwrap(),
        );
        assert_eq!(
            reader.aborted_transactions(offset, &slice).unwrap(),
            segment.aborted
        );
        excerpt.remove().unwrap();
        offset = chunk.end_offset;
        position = chunk.end_position;
    }
    assert_eq!(copied, batches);
    assert_eq!(fs::read_dir(cache.path()).unwrap().count(), 0);
}

#[test]
fn a_damaged_segment_is_not_copied() {
    let dir = TempDir::new();
    let log = filled(dir.path());
    let path = dir.path().join("00000000000000000010.log");
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(
        log.reader()
            .closed_segment(10, 100)
            .unwrap_err()
            .is_corruption()
    );
}

/// No checksum covers the base offset of a batch.
#[test]
fn a_segment_with_a_wrong_offset_is_not_copied() {
    for (batch_index, base_offset) in [(0, 9_i64), (1, 14), (1, 16)] {
        let dir = TempDir::in_memory();
        let log = filled(dir.path());
        let path = dir.path().join("00000000000000000010.log");
        let mut bytes = fs::read(&path).unwrap();
        let position = batch_index * batch(5, 10).len();
        bytes[position..][..8].copy_from_slice(&base_offset.to_be_bytes());
        fs::write(&path, bytes).unwrap();
        let fault = log.reader().closed_segment(10, 100).unwrap_err();
        assert!(fault.to_string().ends_with("out of order"), "{fault}");
    }
}

#[test]
fn a_log_on_a_full_disk_waits_at_its_start_until_it_can_continue_a_history() {
    let source = TempDir::in_memory();
    let mut leader = filled(source.path());
    leader.advance_log_start_offset(12).unwrap();
    let history = closed(&leader, 20).history;
    let dir = TempDir::in_memory();
    let mut log = open_crashed(dir.path(), tiered());
    append(&mut log, &batch(3, 10));
    sim_disk::start_recording_in(dir.path()).unwrap();
    for (lack, expected) in [(Some(Lack::Space), [12, 12, 12]), (None, [12, 30, 30])] {
        sim_disk::set_lack(lack);
        let deleted = log.continue_history(&history, NOW).unwrap();
        deleted.remove().unwrap();
        assert_eq!(offsets(&log), expected);
    }
    sim_disk::stop_recording();
    drop(log);
    assert_eq!(offsets(&open_crashed(dir.path(), tiered())), [12, 30, 30]);
}

#[test]
fn a_truncation_below_the_log_start_lowers_the_stored_start() {
    let dir = TempDir::in_memory();
    let mut log = filled(dir.path());
    delete_below(&mut log, 20);
    log.advance_log_start_offset(28).unwrap();
    log.truncate_to(25, NOW).unwrap().remove().unwrap();
    log.append(&batch(5, 10), client_append(4)).unwrap();
    drop(log);
    assert_eq!(offsets(&open_crashed(dir.path(), tiered())), [25, 25, 30]);
}
