//! Tests of one log: appending, reading, rolling, truncation, retention and recovery.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::config::LogConfig;
use super::copied_batches::FollowerAppendError;
use super::log::{AppendContext, AppendError, Log};
use super::producers::AppendOrigin;
use super::read::{LookupResult, ReadRange, ReadableBytes, SegmentInfo};
use super::recovery::{self, RecoveryProgress};
use super::testkit::*;
use super::validator::{self, ValidationContext};
use crate::refusal::rejected_batch;
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::Disk;
use barnabas_os::sim_disk::{self, Failure, Lack};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::{Batch, Batches, TimestampType};
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::compress::{Codec, Compression};

fn refused(log: &mut Log, records: &Bytes) -> ErrorCode {
    match log.append(records, client_append(0)) {
        Err(AppendError::Rejected(rejection)) => rejected_batch(&rejection).code,
        other => panic!("{other:?}"),
    }
}

fn range(offset: i64, end_offset: i64) -> ReadRange {
    ReadRange::new(offset..end_offset, 1 << 20)
}

/// The records that a lookup found.
fn read(found: LookupResult) -> Vec<u8> {
    found_slice(found).read().unwrap()
}

/// The base offsets of the batches that a lookup found.
fn base_offsets(found: LookupResult) -> Vec<i64> {
    let base = |batch: Result<Batch<'_>, _>| batch.unwrap().header.base_offset;
    Batches::new(&read(found)).map(base).collect()
}

#[test]
fn recent_batches_are_located_in_memory() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    for n in 0..50 {
        let done = append(&mut log, &batch(3, 100));
        assert_eq!((done.first_offset, done.last_offset), (n * 3, n * 3 + 2));
    }
    let reader = log.reader();
    for offset in 0..120 {
        let hot = reader.locate_in_memory(&range(offset, 120)).unwrap();
        assert_eq!(base_offsets(hot)[0], offset - offset % 3);
    }
    let hot = |offset, upper| reader.locate_in_memory(&range(offset, upper)).unwrap();
    assert_eq!(base_offsets(hot(0, 120)).len(), 40);
    assert!(matches!(hot(120, 120), LookupResult::Empty));
    assert!(matches!(hot(150, 150), LookupResult::Empty));
    assert!(matches!(hot(151, 150), LookupResult::OutOfRange));
}

#[test]
fn lookups_on_disk_and_in_memory_return_the_same() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for n in 0..60 {
        append(&mut log, &batch(1 + n % 4, 20 * (n % 7)));
    }
    let end = log.log_end_offset();
    let hot = log.reader();
    let again = open_crashed(dir.path(), small_segments());
    assert!(again.reader().segment_infos().len() > 3);
    let cold = again.reader();
    for offset in 0..end {
        for upper in [offset + 1, offset + 7, end] {
            let hot_one = hot.locate_in_memory(&range(offset, upper)).unwrap();
            assert!(cold.locate_in_memory(&range(offset, upper)).is_none());
            let cold_one = cold.locate(&range(offset, upper)).unwrap();
            match (hot_one, cold_one) {
                (LookupResult::Empty, LookupResult::Empty) => {}
                (LookupResult::Slice(a), LookupResult::Slice(b)) => {
                    assert_eq!((a.position, a.len), (b.position, b.len));
                    assert_eq!(a.read().unwrap(), b.read().unwrap());
                }
                (a, b) => panic!("{offset} {upper}: {a:?} {b:?}"),
            }
        }
    }
}

#[test]
fn an_idle_log_frees_most_batch_positions() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    for _ in 0..1000 {
        append(&mut log, &batch(1, 1));
    }
    for is_idle in [false, true] {
        log.close_idle_files();
        let known = [0, 999].map(|it| log.reader().locate_in_memory(&range(it, 1000)).is_some());
        assert_eq!(known, [!is_idle, true]);
    }
}

#[test]
fn the_number_of_batch_positions_in_memory_is_limited() {
    let dir = TempDir::new();
    let config = LogConfig {
        recent_batches_max: 16,
        ..small_segments()
    };
    let mut log = open_crashed(dir.path(), config);
    for _ in 0..300 {
        append(&mut log, &batch(1, 50));
    }
    assert!(log.recent_batch_count <= 16);
    let reader = log.reader();
    assert!(reader.locate_in_memory(&range(299, 300)).is_some());
    assert!(reader.locate_in_memory(&range(100, 200)).is_none());
    assert_eq!(
        base_offsets(reader.locate(&range(100, 101)).unwrap()),
        [100]
    );
}

#[test]
fn the_first_batch_is_returned_completely_if_requested() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    append(&mut log, &batch(1, 500));
    append(&mut log, &batch(1, 500));
    let reader = log.reader();
    let tiny = ReadRange {
        max_bytes: 10,
        ..range(0, 2)
    };
    assert_eq!(base_offsets(reader.locate_in_memory(&tiny).unwrap()), [0]);
    let none = ReadRange {
        min_one_batch: false,
        ..tiny
    };
    let Some(LookupResult::TooLarge(readable)) = reader.locate_in_memory(&none) else {
        panic!("a part of a batch is of no use");
    };
    assert_eq!(readable.bytes, reader.size());
    assert!(!readable.on_older_segment);
    let cut = ReadRange {
        max_bytes: 900,
        ..range(0, 2)
    };
    assert_eq!(found_slice(reader.locate_in_memory(&cut).unwrap()).len, 900);
}

#[test]
fn a_lookup_returns_the_number_of_readable_bytes() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    let size = append(&mut log, &batch(1, 300)).size as u64;
    while log.reader().segment_infos().len() == 1 {
        append(&mut log, &batch(1, 300));
    }
    let reader = log.reader();
    let older = reader.segment_infos()[0];
    let readable = |upper| {
        let want = ReadRange {
            max_bytes: 10,
            ..range(1, upper)
        };
        found_slice(reader.locate_in_memory(&want).unwrap()).readable
    };
    let there = |bytes, on_older_segment| ReadableBytes {
        bytes,
        on_older_segment,
    };
    assert_eq!(readable(2), there(size, false));
    // The end of a segment is the start of the next one.
    assert_eq!(readable(older.next_offset), there(older.size - size, true));
}

#[test]
fn the_bytes_between_two_offsets_are_counted() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    let sizes = (0..20).map(|_| append(&mut log, &batch(1, 300)).size as u64);
    let sizes: Vec<u64> = sizes.collect();
    let reader = log.reader();
    for from in 0..20 {
        for to in from..=20 {
            let wanted: u64 = sizes[from..to].iter().sum();
            let from = from as i64;
            let to = to as i64;
            assert_eq!(reader.bytes_between(from, to), wanted, "{from} {to}");
        }
    }
    assert_eq!(reader.size(), sizes.iter().sum::<u64>());
}

/// A move between directories would otherwise never find its copy of an idle log complete.
#[test]
fn no_bytes_follow_the_end_of_a_log_that_was_just_opened() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    append(&mut log, &batch(1, 300));
    drop(log);
    let log = open_crashed(dir.path(), small_segments());
    assert_eq!(log.reader().log_end_offset(), 1);
    assert_eq!(log.reader().bytes_between(1, 1), 0);
}

#[test]
fn segments_roll_by_size_age_and_index_space() {
    let dir = TempDir::new();
    let config = LogConfig {
        segment_ms: 500,
        ..small_segments()
    };
    let mut log = open_crashed(dir.path(), config.clone());
    append(&mut log, &batch(1, 10));
    assert!(!append(&mut log, &batch(1, 10)).rolled);
    let later = single(BatchBuilder::new(0), 1600, None, None);
    assert!(append(&mut log, &later).rolled);
    assert!(!append(&mut log, &later).rolled);
    assert!(append(&mut log, &batch(1, 1900)).rolled);
    log.set_config(std::sync::Arc::new(LogConfig {
        index_interval_bytes: 0,
        segment_index_bytes: 40,
        ..config
    }));
    let rolled = (0..8).filter(|_| append(&mut log, &batch(1, 0)).rolled);
    assert!(rolled.count() >= 2);
    let infos = log.reader().segment_infos();
    let is_gapless = |two: &[SegmentInfo]| two[0].next_offset == two[1].base_offset;
    assert!(infos.windows(2).all(is_gapless));
}

#[test]
fn a_refused_batch_changes_nothing() {
    let dir = TempDir::new();
    let config = LogConfig {
        max_message_bytes: 500,
        compact: true,
        ..LogConfig::default()
    };
    let mut log = open_crashed(dir.path(), config);
    append(&mut log, &batch(2, 10));
    let too_large = refused(&mut log, &batch(1, 600));
    assert_eq!(too_large, ErrorCode::MessageTooLarge);
    let keyless = single(BatchBuilder::new(0), 1, None, None);
    assert_eq!(refused(&mut log, &keyless), ErrorCode::InvalidRecord);
    let marker = marker_batch(1, true);
    assert_eq!(refused(&mut log, &marker), ErrorCode::InvalidRecord);
    let mut damaged = batch(1, 10).to_vec();
    damaged[65] ^= 1;
    let damaged = Bytes::from(damaged);
    assert_eq!(refused(&mut log, &damaged), ErrorCode::CorruptMessage);
    assert_eq!(log.log_end_offset(), 2);
    assert_eq!(append(&mut log, &batch(1, 1)).first_offset, 2);
}

#[test]
fn a_new_leader_asks_for_a_retry_of_a_batch_that_may_have_overtaken_others() {
    let dir = TempDir::in_memory();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    log.record_takeover(client_append(0).now_ms);
    let later = producer_batch(7).sequence(1).records(1);
    assert_eq!(refused(&mut log, &later), ErrorCode::NotEnoughReplicas);
}

#[test]
fn a_retry_is_answered_with_its_first_offset() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    append(&mut log, &producer_batch(7).records(2));
    append(&mut log, &producer_batch(7).sequence(2).records(2));
    for mut log in [log, open_crashed(dir.path(), LogConfig::default())] {
        let again = append(&mut log, &producer_batch(7).records(2));
        assert!(again.is_duplicate);
        assert_eq!((again.first_offset, again.last_offset), (0, 1));
        assert_eq!(again.log_append_time_ms, 1001);
        let gap = producer_batch(7).sequence(5).records(1);
        assert_eq!(refused(&mut log, &gap), ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!(log.log_end_offset(), 4);
    }
}

/// A snapshot has only the last batch of each producer, as in `ProducerStateManager.writeSnapshot`.
#[test]
fn after_a_clean_stop_only_a_retry_of_the_last_batch_is_recognized() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    let [first, last] = [0, 2].map(|sequence| producer_batch(7).sequence(sequence).records(2));
    append(&mut log, &first);
    append(&mut log, &last);
    log.close().unwrap();
    let config = LogConfig {
        producer_id_expiration_ms: NOW,
        ..LogConfig::default()
    };
    let mut log = reopen(dir.path(), config, true, 4);
    assert!(append(&mut log, &last).is_duplicate);
    assert_eq!(
        refused(&mut log, &first),
        ErrorCode::OutOfOrderSequenceNumber
    );
}

#[test]
fn only_producers_that_were_silent_for_half_an_hour_are_forgotten_early() {
    const MINUTE: i64 = 60_000;
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    let remembered_at = |log: &mut Log, minute| {
        // The last batch of producer 2 is committed only after an hour.
        log.check_producers(NOW + minute * MINUTE, if minute < 60 { 3 } else { 4 });
        log.forget_silent_producers(NOW + minute * MINUTE);
        let mut ids = Vec::from_iter(log.active_producers().iter().map(|it| it.producer_id));
        ids.sort_unstable();
        ids
    };
    // All records have timestamps from 1970, and producer 3 has an open transaction.
    append(&mut log, &producer_batch(1).records(1));
    append(&mut log, &producer_batch(2).records(1));
    append(&mut log, &producer_batch(3).transactional().records(1));
    assert_eq!(remembered_at(&mut log, 0), [1, 2, 3]);
    append(&mut log, &producer_batch(2).sequence(1).records(1));
    assert_eq!(remembered_at(&mut log, 29), [1, 2, 3]);
    assert_eq!(remembered_at(&mut log, 30), [2, 3]);
    assert_eq!(remembered_at(&mut log, 60), [2, 3]);
    assert_eq!(remembered_at(&mut log, 89), [2, 3]);
    assert_eq!(remembered_at(&mut log, 90), [3]);
    assert!(!append(&mut log, &producer_batch(1).sequence(1).records(1)).is_duplicate);
}

#[test]
fn a_deleted_segment_is_not_taken_for_one_without_aborted_transactions() {
    let dir = TempDir::new();
    let config = LogConfig {
        segment_bytes: 200,
        ..LogConfig::default()
    };
    let mut log = open_crashed(dir.path(), config);
    append(&mut log, &producer_batch(7).transactional().records(1));
    append_marker(&mut log, 7, false);
    for _ in 0..4 {
        append(&mut log, &batch(1, 1));
    }
    let reader = log.reader();
    assert!(!reader.has_deleted_segment_of(0));
    drop(log.delete_segments_below(5).unwrap());
    assert!(reader.has_deleted_segment_of(0) && !reader.has_no_aborted_transactions_from(0));
    assert!(reader.has_no_aborted_transactions_from(5));
}

#[test]
fn the_last_stable_offset_waits_until_the_marker_is_replicated() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    append(&mut log, &batch(2, 1));
    append(&mut log, &producer_batch(7).transactional().records(2));
    append(&mut log, &batch(1, 1));
    let reader = log.reader();
    assert_eq!(reader.last_stable_offset(5), 2);
    let done = append_marker(&mut log, 7, false);
    assert_eq!(done.first_offset, 5);
    // The transaction marker is not replicated yet.
    assert_eq!(reader.last_stable_offset(5), 2);
    assert_eq!(reader.last_stable_offset(6), 6);
    let whole = found_slice(reader.locate_in_memory(&range(0, 6)).unwrap());
    assert!(!reader.has_no_aborted_transactions_from(0));
    let aborted = reader.aborted_transactions(0, &whole).unwrap();
    assert_eq!((aborted[0].first_offset, aborted[0].last_offset), (2, 5));
    let before = found_slice(reader.locate_in_memory(&range(0, 2)).unwrap());
    assert_eq!(reader.aborted_transactions(0, &before).unwrap(), []);
    drop(log);
    let reader = open_crashed(dir.path(), LogConfig::default()).reader();
    let whole = found_slice(reader.locate(&range(0, 6)).unwrap());
    assert_eq!(reader.aborted_transactions(0, &whole).unwrap(), aborted);
}

#[test]
fn a_topic_can_set_codec_and_timestamp_type() {
    let dir = TempDir::new();
    let config = LogConfig {
        compression: Some(Compression::from(Codec::Zstd)),
        timestamp_type: TimestampType::LogAppendTime,
        ..LogConfig::default()
    };
    let mut log = open_crashed(dir.path(), config);
    let done = append(&mut log, &batch(5, 200));
    assert_eq!(done.log_append_time_ms, 1500);
    let bytes = read(log.reader().locate_in_memory(&range(0, 5)).unwrap());
    let batch = Batches::new(&bytes).next().unwrap().unwrap();
    batch.check_crc().unwrap();
    assert_eq!(batch.header.codec(), Ok(Codec::Zstd));
    assert_eq!(batch.header.record_timestamp(0), 1500);
    assert_eq!(batch.header.records_count, 5);
    let marker = append_marker(&mut log, 9, true);
    let bytes = read(
        log.reader()
            .locate_in_memory(&range(marker.first_offset, 6))
            .unwrap(),
    );
    let batch = Batches::new(&bytes).next().unwrap().unwrap();
    assert_eq!(batch.header.codec(), Ok(Codec::None));
}

#[test]
fn a_follower_appends_the_batches_of_its_leader_and_truncates_others() {
    let leader_dir = TempDir::new();
    let mut leader = open_crashed(leader_dir.path(), LogConfig::default());
    for epoch in [0, 0, 2, 2, 5] {
        let sent = producer_batch(3).records(1);
        leader.append(&sent, client_append(epoch)).ok();
        leader.append(&batch(2, 30), client_append(epoch)).unwrap();
    }
    let end = leader.log_end_offset();
    let sent = read(leader.reader().locate_in_memory(&range(0, end)).unwrap());
    let dir = TempDir::new();
    let mut follower = open_crashed(dir.path(), small_segments());
    let cut = Bytes::from(sent[..sent.len() - 5].to_vec());
    let done = follower.append_as_follower(&cut, 0).unwrap().unwrap();
    assert_eq!(done.first_offset, 0);
    let rest = range(done.last_offset + 1, end);
    let rest = read(leader.reader().locate(&rest).unwrap());
    follower.append_as_follower(&Bytes::from(rest), 0).unwrap();
    assert_eq!(
        read_batches(&follower.reader()),
        read_batches(&leader.reader())
    );
    assert_eq!(follower.epochs, leader.epochs);
    assert!(matches!(
        follower.append_as_follower(&Bytes::from(sent), 0),
        Err(FollowerAppendError::UnexpectedOffset { base_offset: 0, .. })
    ));
    let ends = leader.reader().end_offset_of_epoch(LeaderEpoch(2));
    assert_eq!(ends.epoch, LeaderEpoch(2));
    let deleted = follower.truncate_to(ends.end_offset, 0).unwrap();
    deleted.remove().unwrap();
    assert_eq!(follower.log_end_offset(), ends.end_offset);
    assert_eq!(follower.epochs.latest(), Some(LeaderEpoch(2)));
    let mut wanted = read_batches(&leader.reader());
    wanted.split_off(&ends.end_offset);
    assert_eq!(read_batches(&follower.reader()), wanted);
    follower.close().unwrap();
    drop(follower);
    let again = open_crashed(dir.path(), small_segments());
    assert_eq!(read_batches(&again.reader()), wanted);
}

#[test]
fn a_log_can_be_truncated_at_every_offset() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for n in 0..30 {
        append(&mut log, &producer_batch(7).sequence(n * 2).records(2));
        append(&mut log, &batch(1, 60));
    }
    let all = read_batches(&log.reader());
    for offset in (0..90).rev() {
        log.truncate_to(offset, 0).unwrap().remove().unwrap();
        assert_eq!(log.log_end_offset(), offset);
        // Truncation removes the whole batch that contains the offset.
        let is_kept = |(base, _): &(&i64, _)| **base % 3 == 2 || **base + 1 < offset;
        let kept: BTreeMap<_, _> = all.range(..offset).filter(is_kept).collect();
        for (base, wanted) in &kept {
            let found = read(log.reader().locate(&range(**base, **base + 2)).unwrap());
            assert!(found.starts_with(wanted), "{offset} {base}");
        }
        let sequence = log.active_producers().first().map(|one| one.last_sequence);
        let batches = i32::try_from(offset / 3 + i64::from(offset % 3 == 2)).unwrap();
        let wanted = (batches > 0).then_some(batches * 2 - 1);
        assert_eq!(sequence, wanted, "{offset}");
    }
}

#[test]
fn old_segments_are_deleted_while_a_reader_holds_them() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..40 {
        append(&mut log, &batch(1, 200));
    }
    let reader = log.reader();
    let held = found_slice(reader.locate_in_memory(&range(0, 40)).unwrap());
    let before = held.read().unwrap();
    assert!(log.advance_log_start_offset(17).unwrap());
    assert!(!log.advance_log_start_offset(16).unwrap());
    let deleted = log.delete_segments_below(17).unwrap();
    assert!(!deleted.is_empty());
    assert!(reader.segment_infos()[0].base_offset <= 17);
    assert!(reader.segment_infos()[0].next_offset > 17);
    assert!(count_files(dir.path(), ".log.deleted") > 0);
    deleted.remove().unwrap();
    assert_eq!(count_files(dir.path(), ".deleted"), 0);
    assert_eq!(held.read().unwrap(), before);
    assert!(matches!(
        reader.locate(&range(3, 40)).unwrap(),
        LookupResult::OutOfRange
    ));
    assert_eq!(base_offsets(reader.locate(&range(17, 18)).unwrap()), [17]);
    assert_eq!(log.epochs.entries(), [(0, 17)]);
}

#[test]
fn a_flush_raises_the_recovery_point_only_at_its_end() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..30 {
        append(&mut log, &batch(1, 200));
    }
    let flush = log.begin_flush().unwrap();
    append(&mut log, &batch(1, 200));
    flush.sync().unwrap();
    assert_eq!(log.recovery_point(), 0);
    log.finish_flush(&flush).unwrap();
    assert_eq!(log.recovery_point(), 30);
    let stale = log.begin_flush().unwrap();
    log.truncate_to(20, 0).unwrap().remove().unwrap();
    stale.sync().unwrap();
    log.finish_flush(&stale).unwrap();
    assert_eq!(log.recovery_point(), 20);
}

#[test]
fn after_a_clean_shutdown_nothing_is_recovered() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..40 {
        append(&mut log, &batch(2, 100));
    }
    append(&mut log, &producer_batch(7).transactional().records(1));
    log.close().unwrap();
    let wanted = read_batches(&log.reader());
    let stable = log.reader().last_stable_offset(81);
    drop(log);
    let mut open = opening(dir.path(), small_segments());
    open.had_clean_shutdown = true;
    open.recovery_point = 81;
    let mut log = recovery::open(open, &mut |_| panic!("nothing is recovered")).unwrap();
    assert_eq!(log.log_end_offset(), 81);
    assert_eq!(read_batches(&log.reader()), wanted);
    assert_eq!(log.reader().last_stable_offset(81), stable);
    for _ in 0..40 {
        append(&mut log, &batch(2, 100));
    }
    log.close().unwrap();
    log.finish_checkpoint(161).unwrap();
    let closed = files_of(dir.path());
    drop(log);
    open_crashed(dir.path(), small_segments()).close().unwrap();
    let recovered = files_of(dir.path());
    assert_eq!(closed.len(), recovered.len());
    for (before, after) in closed.iter().zip(&recovered) {
        assert!(before == after, "{} differs", before.0);
    }
}

#[test]
fn recovery_reports_its_progress() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..40 {
        append(&mut log, &batch(2, 100));
    }
    let size = log.reader().size();
    drop(log);
    let recover = |recovery_point| {
        let mut open = opening(dir.path(), small_segments());
        open.recovery_point = recovery_point;
        let mut reports: Vec<RecoveryProgress> = Vec::new();
        let log = recovery::open(open, &mut |progress| reports.push(progress)).unwrap();
        (log, reports)
    };
    let (_, reports) = recover(0);
    let last = reports.last().unwrap();
    assert_eq!((last.bytes_done, last.bytes_total), (size, size));
    assert!(reports.is_sorted_by_key(|progress| progress.bytes_done));
    // Recovery does not read batches before the recovery point.
    let (log, reports) = recover(79);
    assert_eq!(reports.len(), 1);
    assert_eq!(read_batches(&log.reader()).len(), 40);
}

#[test]
fn a_closed_segment_is_not_kept_open() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..400 {
        append(&mut log, &batch(1, 300));
    }
    // Other tests of this process have open files too.
    let own = dir.path().canonicalize().unwrap();
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap();
    let files = descriptors.filter_map(|entry| entry.ok()?.path().read_link().ok());
    let count = files.filter(|file| file.starts_with(&own)).count();
    assert!(log.reader().segment_infos().len() > 50);
    assert!((1..150).contains(&count), "{count} descriptors are open");
}

/// Regression test for KAFKA-7866.
#[test]
fn an_append_that_fails_halfway_leaves_no_trace() {
    for ending in ["index", "timeindex"] {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), small_segments());
        append(&mut log, &batch(2, 200));
        // Close the files and block one of their names.
        log.close_idle_files();
        log.close_idle_files();
        let path = dir.path().join(format!("00000000000000000000.{ending}"));
        let aside = dir.path().join("aside");
        Disk.rename(&path, &aside).unwrap();
        Disk.create_dir_all(&path).unwrap();
        for n in 0..20 {
            let sent = producer_batch(n).transactional().records(2);
            assert!(matches!(
                log.append(&sent, client_append(0)),
                Err(AppendError::Fault(_))
            ));
        }
        assert_eq!(log.log_end_offset(), 2);
        assert!(log.active_producers().is_empty());
        let size = log.reader().size();
        let file = dir.path().join("00000000000000000000.log");
        assert_eq!(Disk.read(&file).unwrap().len() as u64, size);
        Disk.remove_dir_all(&path).unwrap();
        Disk.rename(&aside, &path).unwrap();
        for _ in 0..20 {
            append(&mut log, &batch(2, 200));
        }
        let all = read_batches(&log.reader());
        log.close().unwrap();
        drop(log);
        let reopened = open_crashed(dir.path(), small_segments());
        assert_eq!(read_batches(&reopened.reader()), all);
    }
}

#[test]
fn a_transaction_counts_as_aborted_only_once_its_marker_is_written() {
    let dir = TempDir::in_memory();
    let mut log = open_crashed(dir.path(), small_segments());
    for id in [6, 7] {
        append(&mut log, &producer_batch(id).transactional().records(1));
    }
    append_marker(&mut log, 6, false);
    // The entry in the transaction index is written, and the marker is not.
    sim_disk::start_recording();
    sim_disk::fail_after(1, Failure::Full);
    let failed = log.append(&marker_batch(7, false), coordinator_append(0));
    sim_disk::stop_recording();
    assert!(matches!(failed, Err(AppendError::Fault(_))));
    append_marker(&mut log, 7, true);
    let aborted = log.reader().aborted_transactions_between(0, 4).unwrap();
    assert_eq!(Vec::from_iter(aborted.iter().map(|it| it.producer_id)), [6]);
}

#[test]
fn a_failed_roll_hides_no_records() {
    for is_clean in [true, false] {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), small_segments());
        for _ in 0..6 {
            append(&mut log, &batch(2, 100));
        }
        let end = log.log_end_offset();
        let path = dir.path().join(format!("{end:020}.index"));
        Disk.create_dir_all(&path).unwrap();
        for value_len in [900, 1] {
            // The second batch would fit into this segment, but a restarted node looks for it in
            // the next one.
            let sent = batch(1, value_len);
            assert!(matches!(
                log.append(&sent, client_append(0)),
                Err(AppendError::Fault(_))
            ));
        }
        Disk.remove_dir_all(&path).unwrap();
        append(&mut log, &batch(1, 1));
        append(&mut log, &batch(1, 900));
        let all = read_batches(&log.reader());
        assert_eq!(all.len(), 8);
        log.close().unwrap();
        let log = reopen(dir.path(), small_segments(), is_clean, end + 2);
        assert_eq!(read_batches(&log.reader()), all);
    }
}

#[test]
fn segments_are_preallocated_if_the_topic_requires_it() {
    let dir = TempDir::new();
    let config = LogConfig {
        preallocate: true,
        ..small_segments()
    };
    let len = |base: i64| {
        let path = dir.path().join(format!("{base:020}.log"));
        Disk.read(&path).unwrap().len() as u64
    };
    let mut log = open_crashed(dir.path(), config.clone());
    for _ in 0..12 {
        append(&mut log, &batch(2, 100));
    }
    let segments = log.reader().segment_infos();
    let (last, closed) = segments.split_last().unwrap();
    assert!(!closed.is_empty() && last.size < 2000);
    assert_eq!(len(last.base_offset), 2000);
    for segment in closed {
        assert_eq!(len(segment.base_offset), segment.size);
    }
    let wanted = read_batches(&log.reader());
    drop(log);
    let mut log = open_crashed(dir.path(), config.clone());
    assert_eq!(read_batches(&log.reader()), wanted);
    assert_eq!(len(last.base_offset), last.size);
    append(&mut log, &batch(2, 100));
    log.close().unwrap();
    assert_eq!(read_batches(&log.reader()).len(), wanted.len() + 1);
    // Also where nothing is ever written.
    let dir = TempDir::new();
    let mut log = recovery::create(&opening(dir.path(), config.clone())).unwrap();
    assert_eq!(files_of(dir.path())[1].1.len(), 2000);
    log.close().unwrap();
    assert_eq!(reopen(dir.path(), config, true, 0).log_end_offset(), 0);
}

#[test]
fn records_can_be_deleted_on_a_full_disk() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for n in 0..20 {
        log.append(&batch(2, 100), client_append(n / 10)).unwrap();
    }
    let end = log.log_end_offset();
    sim_disk::start_recording();
    for offset in [15, 25] {
        sim_disk::fail_after(0, Failure::Full);
        assert!(log.advance_log_start_offset(offset).unwrap());
        log.delete_segments_below(offset).unwrap().remove().unwrap();
    }
    sim_disk::stop_recording();
    let reader = log.reader();
    assert_eq!(reader.log_start_offset(), 25);
    assert_eq!(reader.epoch_at(25), Some(LeaderEpoch(1)));
    let first = reader.segment_infos()[0].base_offset;
    assert!(first > 13, "{first}");
    drop(log);
    let log = open_crashed(dir.path(), small_segments());
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (first, end));
    let path = dir.path().join("leader-epoch-checkpoint");
    let epochs = String::from_utf8(Disk.read(&path).unwrap()).unwrap();
    assert!(epochs.contains(&format!("1 {}", first.max(20))), "{epochs}");
}

#[test]
fn a_failed_full_truncation_leaves_one_segment() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    append(&mut log, &batch(2, 100));
    let path = dir.path().join("00000000000000000005.index");
    Disk.create_dir_all(&path).unwrap();
    assert!(log.truncate_fully_and_start_at(5, 0).is_err());
    assert!(log.close().is_err());
    Disk.remove_dir_all(&path).unwrap();
    let deleted = log.truncate_fully_and_start_at(5, 0).unwrap();
    deleted.remove().unwrap();
    append(&mut log, &batch(2, 100));
    assert_eq!(
        read_batches(&log.reader()).into_keys().collect::<Vec<_>>(),
        [5]
    );
}

/// Regression test for KAFKA-7866.
#[test]
fn offsets_too_far_apart_for_one_segment_start_another() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    let far = i64::from(i32::MAX) + 5;
    for base in [3, far, far + 1, far * 3] {
        let sent = single(BatchBuilder::new(base), 1, Some(b"k"), None);
        log.append_as_follower(&sent, 0).unwrap();
    }
    let segments = log.reader().segment_infos();
    let bases: Vec<_> = segments.iter().map(|one| one.base_offset).collect();
    assert_eq!(bases, [0, far, far * 3]);
    let all = read_batches(&log.reader());
    assert_eq!(all.len(), 4);
    log.close().unwrap();
    drop(log);
    let reopened = open_crashed(dir.path(), LogConfig::default());
    assert_eq!(read_batches(&reopened.reader()), all);
}

#[test]
fn a_follower_may_begin_inside_a_batch() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    let deleted = log.truncate_fully_and_start_at(3, 0).unwrap();
    deleted.remove().unwrap();
    let sent = batch(10, 20);
    let done = log.append_as_follower(&sent, 0).unwrap().unwrap();
    assert_eq!((done.first_offset, done.last_offset), (0, 9));
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (3, 10));
    let reader = log.reader();
    assert_eq!(base_offsets(reader.locate(&range(3, 10)).unwrap()), [0]);
    assert!(matches!(
        reader.locate(&range(2, 10)).unwrap(),
        LookupResult::OutOfRange
    ));
    assert!(matches!(
        log.append_as_follower(&sent, 0),
        Err(FollowerAppendError::UnexpectedOffset {
            base_offset: 0,
            log_end: 10
        })
    ));
}

#[test]
fn records_without_a_time_are_as_old_as_their_file() {
    let dir = TempDir::new();
    let config = LogConfig {
        retention_ms: 3_600_000,
        ..small_segments()
    };
    let mut log = open_crashed(dir.path(), config);
    let written_ms = barnabas_os::clock::wall_ms();
    let timeless = single(BatchBuilder::new(0), -1, Some(b"k"), Some(&[7; 900]));
    for _ in 0..5 {
        append(&mut log, &timeless);
    }
    let early = log.delete_old_segments(5, written_ms + 3_500_000).unwrap();
    assert!(early.plan.segments_to_delete.is_empty());
    let again_ms = early.plan.next_check_ms.unwrap();
    // File modification times have a lower resolution.
    assert!((written_ms - 100..written_ms + 100_000).contains(&(again_ms - 3_600_001)));
    let late = log.delete_old_segments(5, written_ms + 3_700_000).unwrap();
    assert_eq!(late.plan.segments_to_delete.len(), 3);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (5, 5));
}

#[test]
fn expired_segments_are_deleted_and_the_log_stays_usable() {
    let dir = TempDir::new();
    let config = LogConfig {
        retention_ms: 1000,
        ..small_segments()
    };
    let mut log = open_crashed(dir.path(), config.clone());
    for _ in 0..8 {
        append(&mut log, &batch(1, 900));
    }
    let reader = log.reader();
    let held = found_slice(reader.locate(&range(0, 8)).unwrap());
    let before = held.read().unwrap();
    // The records have timestamps from 1000 on; the fifth is the last committed one.
    let some = log.delete_old_segments(5, 2500).unwrap();
    assert_eq!(some.plan.segments_to_delete.len(), 2);
    assert_eq!(log.log_start_offset(), 4);
    assert!(matches!(
        reader.locate(&range(3, 8)).unwrap(),
        LookupResult::OutOfRange
    ));
    some.deleted_files.remove().unwrap();
    assert_eq!(held.read().unwrap(), before);
    let rest = log.delete_old_segments(8, 2500).unwrap();
    assert_eq!(rest.plan.segments_to_delete.len(), 2);
    assert_eq!(reader.segment_infos().len(), 1);
    assert_eq!(append(&mut log, &batch(1, 10)).first_offset, 8);
    // Deleted files are kept until the delay has passed, but a restart removes them.
    drop(log);
    let again = open_crashed(dir.path(), config);
    assert_eq!((again.log_start_offset(), again.log_end_offset()), (8, 9));
    assert_eq!(count_files(dir.path(), ".deleted"), 0);
}

#[test]
fn closed_segments_expire_while_no_new_segment_can_be_opened() {
    let dir = TempDir::in_memory();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..4 {
        append(&mut log, &batch(1, 900));
    }
    // The ages of the segments are known from here on.
    log.delete_old_segments(4, 1000).unwrap();
    sim_disk::start_recording();
    sim_disk::set_lack(Some(Lack::Descriptors { opens_left: 0 }));
    let result = log.delete_old_segments(4, NOW);
    sim_disk::stop_recording();
    assert_eq!(result.unwrap().plan.next_check_ms, Some(NOW));
    assert_eq!(log.log_start_offset(), 2);
    log.delete_old_segments(4, NOW).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (4, 4));
}

#[test]
fn timestamps_can_be_searched_after_the_clock_was_set_back() {
    let dir = TempDir::new();
    let config = LogConfig {
        timestamp_type: TimestampType::LogAppendTime,
        retention_ms: 30_000,
        ..small_segments()
    };
    let mut log = open_crashed(dir.path(), config.clone());
    let time = |n: i64| match n {
        0..20 => 1_000_000 + n * 1000,
        _ => 500_000 + n * 1000,
    };
    for n in 0..40 {
        let at = AppendContext {
            now_ms: time(n),
            ..client_append(0)
        };
        assert_eq!(log.append(&batch(1, 100), at).unwrap().first_offset, n);
    }
    let found = |log: &Log| -> Vec<Option<i64>> {
        let times = [0, 520_000, 1_000_000, 1_010_500, 1_019_000, 1_019_001];
        let request = |at| log.reader().offset_by_time(at, i64::MAX).unwrap();
        times.map(|at| request(at).map(|one| one.offset)).into()
    };
    let by_time = [Some(0), Some(0), Some(0), Some(11), Some(19), None];
    assert_eq!(found(&log), by_time);
    log.close().unwrap();
    drop(log);
    let mut log = open_crashed(dir.path(), config);
    assert_eq!(found(&log), by_time);
    // What was written last is the oldest by its time, and stays behind what is young.
    let early = log.delete_old_segments(40, 1_025_000).unwrap();
    assert!(early.plan.segments_to_delete.is_empty());
    let later = log.delete_old_segments(40, 1_050_000).unwrap();
    later.deleted_files.remove().unwrap();
    assert_eq!(log.log_start_offset(), 40);
}

#[test]
fn log_append_times_increase_with_offsets() {
    let dir = TempDir::new();
    let config = LogConfig {
        timestamp_type: TimestampType::LogAppendTime,
        ..small_segments()
    };
    let mut log = open_crashed(dir.path(), config.clone());
    let at = log.partition().clone();
    let check = |records: &Bytes, now_ms| {
        let rules = ValidationContext {
            config: &config,
            origin: AppendOrigin::Client,
            partition: &at,
            now_ms,
            log_start_offset: 0,
        };
        validator::validate_batch(records, &rules).unwrap()
    };
    let large = check(&batch(9, 100), 1000);
    let small = check(&batch(1, 10), 1003);
    for (checked, now_ms) in [(small, 1004), (large, 1005)] {
        let context = AppendContext {
            now_ms,
            ..client_append(0)
        };
        let appended = log.append_validated(checked.borrowed(), context).unwrap();
        assert_eq!(appended.log_append_time_ms, now_ms);
    }
    let time = |bytes: &Vec<u8>| Batch::parse(bytes).unwrap().header.max_timestamp;
    let times: Vec<_> = read_batches(&log.reader()).values().map(time).collect();
    assert_eq!(times, [1004, 1005]);
}
