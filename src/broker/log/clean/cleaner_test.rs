//! Tests of log compaction.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::cleaner::{CleaningError, CleaningSignal, CompactionStats};
use crate::config::LogConfig;
use crate::index::txn_index::AbortedTxn;
use crate::log::Log;
use crate::read::ReadRange;
use crate::testkit::*;
use barnabas_os::disk::Disk;
use barnabas_os::sim_disk::{self, Failure, Lack};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::{BatchHeader, Batches, HEADER_LEN};
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::record::Records;

const LATER: i64 = NOW + 1000;
const RETENTION: i64 = 100;

fn config() -> LogConfig {
    LogConfig {
        compact: true,
        delete: false,
        min_cleanable_ratio: 0.0,
        delete_retention_ms: RETENTION,
        segment_bytes: 600,
        ..small_segments()
    }
}

fn open(dir: &TempDir) -> Mutex<Log> {
    Mutex::new(open_crashed(dir.path(), config()))
}

fn roll(log: &Mutex<Log>) {
    let mut log = log.lock();
    let end = log.log_end_offset();
    log.roll(end, NOW).unwrap();
}

fn clean_with(log: &Mutex<Log>, from: Option<i64>, now_ms: i64, slots: u64) -> CompactionStats {
    try_clean(log, from, now_ms, slots).unwrap()
}

fn clean(log: &Mutex<Log>, now_ms: i64) -> CompactionStats {
    clean_with(log, None, now_ms, 10_000)
}

fn batches(log: &Mutex<Log>) -> Vec<Vec<u8>> {
    read_batches(&log.lock().reader()).into_values().collect()
}

type KeysAndValues = BTreeMap<i64, (String, Option<String>)>;

/// Key and value of each data record, by offset.
fn records(log: &Mutex<Log>) -> KeysAndValues {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut found = KeysAndValues::new();
    for bytes in batches(log) {
        let batch = Batches::new(&bytes).next().unwrap().unwrap();
        if batch.header.is_control() {
            continue;
        }
        for record in Records::decompress(&batch, 1 << 20).unwrap().iter() {
            let record = record.unwrap();
            let offset = batch.header.base_offset + i64::from(record.offset_delta);
            let key = record.key.map(text).unwrap_or_default();
            found.insert(offset, (key, record.value.map(text)));
        }
    }
    found
}

/// The offsets of the data records.
fn offsets(log: &Mutex<Log>) -> Vec<i64> {
    records(log).into_keys().collect()
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Stored<'a> {
    offset: i64,
    key: &'a str,
    value: Option<&'a str>,
}

fn stored<'a>(offset: i64, key: &'a str, value: Option<&'a str>) -> Stored<'a> {
    Stored { offset, key, value }
}

fn borrowed(records: &KeysAndValues) -> Vec<Stored<'_>> {
    let records = records.iter();
    let borrow = records.map(|(offset, (key, value))| stored(*offset, key, value.as_deref()));
    borrow.collect()
}

/// Checks that reopening the log after a crash finds the same records.
fn reloads(dir: &TempDir, log: Mutex<Log>) -> Mutex<Log> {
    let before = batches(&log);
    let producers = log.lock().active_producers();
    drop(log);
    let again = open(dir);
    assert_eq!(batches(&again), before);
    assert_eq!(again.lock().active_producers(), producers);
    again
}

/// Regression test for tansu-io/tansu commit ac708cb.
#[test]
fn the_newest_record_of_each_key_keeps_its_offset() {
    let dir = TempDir::new();
    let log = open(&dir);
    for n in 0..60 {
        let a = format!("k{}", n % 7);
        let b = format!("other-{}", n / 6);
        let value = format!("v{n}");
        append(
            &mut log.lock(),
            &keyed(&[(&a, Some(&value)), (&b, Some("x"))]),
        );
    }
    let segments = log.lock().reader().segment_infos();
    let active = segments.last().unwrap().base_offset;
    assert!(segments.len() > 5);
    let before = records(&log);
    let newest: BTreeMap<&str, i64> = before
        .iter()
        .filter(|(offset, _)| **offset < active)
        .map(|(offset, (key, _))| (key.as_str(), *offset))
        .collect();
    let cleaned = clean(&log, LATER);
    assert_eq!(cleaned.end_offset, active);
    assert!(cleaned.bytes_written < cleaned.bytes_read);
    let after = records(&log);
    for (offset, pair) in &before {
        let stays = *offset >= active || newest[pair.0.as_str()] == *offset;
        assert_eq!(after.get(offset), stays.then_some(pair), "{offset}");
    }
    let log = reloads(&dir, log);
    // The second compaction only merges small segments.
    let all = batches(&log);
    let again = clean(&log, LATER);
    assert_eq!(again.bytes_written, again.bytes_read);
    assert_eq!(batches(&log), all);
    assert!(log.lock().reader().segment_infos().len() < segments.len());
    reloads(&dir, log);
}

/// Regression test for KAFKA-8522.
#[test]
fn a_tombstone_stays_as_long_as_a_reader_may_need_it() {
    let dir = TempDir::new();
    let log = open(&dir);
    append(
        &mut log.lock(),
        &keyed(&[("a", Some("1")), ("b", Some("1"))]),
    );
    append(&mut log.lock(), &keyed(&[("a", None)]));
    append(&mut log.lock(), &keyed(&[("z", Some("1"))]));
    roll(&log);
    clean(&log, LATER);
    let all = [
        stored(1, "b", Some("1")),
        stored(2, "a", None),
        stored(3, "z", Some("1")),
    ];
    assert_eq!(borrowed(&records(&log)), all);
    clean(&log, LATER + RETENTION - 1);
    assert_eq!(borrowed(&records(&log)), all);
    let log = reloads(&dir, log);
    clean(&log, LATER + RETENTION);
    assert_eq!(borrowed(&records(&log)), [all[0], all[2]]);
}

fn aborted(log: &Mutex<Log>) -> Vec<AbortedTxn> {
    let reader = log.lock().reader();
    reader.aborted_transactions_between(0, i64::MAX).unwrap()
}

/// The offsets of the remaining transaction markers.
fn markers(log: &Mutex<Log>) -> Vec<i64> {
    let header = |bytes: &Vec<u8>| Batches::new(bytes).next().unwrap().unwrap().header;
    let headers = batches(log).iter().map(header).collect::<Vec<_>>();
    let markers = headers.iter().filter(|header| header.is_control());
    markers.map(|header| header.base_offset).collect()
}

/// Regression test for KAFKA-14055 and KAFKA-8351.
#[test]
fn aborted_records_are_removed_before_their_marker() {
    let dir = TempDir::new();
    let log = open(&dir);
    let transactional =
        |id, sequence, key, value| filled(transaction(id, sequence), [(key, Some(value))]);
    let end = |id, committed| append_marker(&mut log.lock(), id, committed);
    append(&mut log.lock(), &keyed(&[("a", Some("old"))]));
    append(&mut log.lock(), &transactional(7, 0, "a", "aborted"));
    append(&mut log.lock(), &transactional(8, 0, "b", "committed"));
    end(7, false);
    end(8, true);
    // Later batches of both producers, so that earlier ones are not kept for the producer state.
    append(&mut log.lock(), &transactional(7, 1, "c", "x"));
    append(&mut log.lock(), &transactional(8, 1, "d", "x"));
    end(7, true);
    end(8, true);
    append(&mut log.lock(), &keyed(&[("z", Some("1"))]));
    roll(&log);
    clean(&log, LATER);
    assert_eq!(offsets(&log), [0, 2, 5, 6, 9]);
    assert_eq!(markers(&log), [3, 4, 7, 8]);
    assert_eq!(aborted(&log).len(), 1);
    let index = dir.path().join("00000000000000000000.txnindex");
    assert_eq!(Disk.read(&index).unwrap().len(), 34);
    // No records of the aborted transaction are left, so its marker now has a delete horizon.
    clean(&log, LATER);
    assert_eq!(markers(&log), [3, 4, 7, 8]);
    assert_eq!(aborted(&log).len(), 0);
    let log = reloads(&dir, log);
    clean(&log, LATER + RETENTION);
    assert_eq!(markers(&log), [4, 7, 8]);
    reloads(&dir, log);
}

#[test]
fn the_markers_of_small_transactions_do_not_pile_up() {
    let dir = TempDir::new();
    let config = LogConfig {
        min_cleanable_ratio: 0.5,
        segment_bytes: 1 << 20,
        ..config()
    };
    let log = Mutex::new(open_crashed(dir.path(), config));
    let mut cleaned_to = None;
    for round in 0..40 {
        append(
            &mut log.lock(),
            &filled(transaction(7, round), [("a", Some("x"))]),
        );
        append_marker(&mut log.lock(), 7, true);
        roll(&log);
        let reader = log.lock().reader();
        let now_ms = LATER + RETENTION * i64::from(round);
        let range = reader.cleanable_range(i64::MAX, cleaned_to, now_ms, &Default::default());
        if range.unwrap().is_due {
            cleaned_to = Some(clean_with(&log, cleaned_to, now_ms, 100).end_offset);
        }
        assert!(markers(&log).len() <= 5, "{:?}", markers(&log));
    }
}

#[test]
fn open_transactions_are_not_compacted() {
    let dir = TempDir::new();
    let log = open(&dir);
    append(&mut log.lock(), &keyed(&[("a", Some("1"))]));
    append(&mut log.lock(), &keyed(&[("a", Some("2"))]));
    roll(&log);
    append(
        &mut log.lock(),
        &producer_batch(7).transactional().records(2),
    );
    append(&mut log.lock(), &keyed(&[("a", Some("3"))]));
    roll(&log);
    let cleaned = clean(&log, LATER);
    assert_eq!(cleaned.end_offset, 2);
    assert_eq!(offsets(&log), [1, 2, 3, 4]);
}

/// Regression test for KAFKA-17076.
#[test]
fn the_last_batch_of_a_producer_keeps_its_sequence_number() {
    let dir = TempDir::new();
    let log = open(&dir);
    append(&mut log.lock(), &producer_batch(7).records(2));
    append(&mut log.lock(), &producer_batch(7).sequence(2).records(2));
    append(&mut log.lock(), &keyed(&[("k", Some("newer"))]));
    roll(&log);
    let before = log.lock().active_producers();
    clean(&log, LATER);
    let found = records(&log);
    assert_eq!(borrowed(&found), [stored(4, "k", Some("newer"))]);
    let empty = batches(&log).into_iter().next().unwrap();
    let header = Batches::new(&empty).next().unwrap().unwrap().header;
    assert_eq!((header.records_count, header.base_offset), (0, 2));
    assert_eq!(header.last_sequence(), 3);
    let log = reloads(&dir, log);
    assert_eq!(log.lock().active_producers(), before);
    let next = append(&mut log.lock(), &producer_batch(7).sequence(4).records(1));
    assert_eq!(next.first_offset, 5);
}

/// Regression test for AutoMQ/automq #3056.
#[test]
fn a_full_offset_map_leaves_the_rest_to_the_next_compaction() {
    let dir = TempDir::new();
    let log = open(&dir);
    for n in 0..80 {
        let key = format!("k{}", n % 40);
        append(&mut log.lock(), &keyed(&[(&key, Some(&n.to_string()))]));
    }
    roll(&log);
    let mut from = None;
    let mut rounds = 0;
    while from != Some(80) {
        let cleaned = clean_with(&log, from, LATER, 12);
        assert!(from < Some(cleaned.end_offset));
        from = Some(cleaned.end_offset);
        rounds += 1;
    }
    assert!(rounds > 4);
    assert_eq!(offsets(&log), (40..80).collect::<Vec<_>>());
}

/// Regression test for KAFKA-17076.
#[test]
fn the_end_of_what_is_compacted_is_not_lost() {
    let dir = TempDir::new();
    let log = open(&dir);
    append(&mut log.lock(), &keyed(&[("a", None)]));
    roll(&log);
    clean(&log, LATER);
    clean(&log, LATER + RETENTION);
    assert!(records(&log).is_empty());
    let kept = batches(&log);
    assert_eq!(kept.len(), 1);
    drop(log);
    assert_eq!(open(&dir).lock().log_end_offset(), 1);
}

#[test]
fn an_aborted_compaction_changes_nothing_and_readers_can_finish() {
    let dir = TempDir::new();
    let log = open(&dir);
    for n in 0..40 {
        append(&mut log.lock(), &keyed(&[("k", Some(&n.to_string()))]));
    }
    let range = ReadRange::new(0..40, 1 << 20);
    let held = found_slice(log.lock().reader().locate(&range).unwrap());
    let bytes = held.read().unwrap();
    let all = batches(&log);
    // The range shrinks before a compaction writes anything.
    remove_contiguous_range(dir.path());
    let files = files_of(dir.path());
    let mut steps = 0;
    let mut throttle = |_| {
        steps += 1;
        if steps > 38 {
            CleaningSignal::Stop
        } else {
            CleaningSignal::Continue
        }
    };
    let mut on_replaced = |_| panic!("nothing is replaced");
    let stopped = clean_with_callbacks(&log, None, LATER, 2000, &mut throttle, &mut on_replaced);
    assert!(matches!(stopped, Err(CleaningError::Aborted)));
    remove_contiguous_range(dir.path());
    assert_eq!(files_of(dir.path()), files);
    assert_eq!(batches(&log), all);
    clean(&log, LATER);
    assert!(batches(&log).len() < 10);
    assert_eq!(held.read().unwrap(), bytes);
    assert_eq!(count_files(dir.path(), "ed"), 0);
    assert_eq!(count_files(dir.path(), "swap"), 0);
}

/// Compacts a log on a disk that is full after some operations, and returns whether this happened.
fn is_stopped_by_a_full_disk(after: usize) -> bool {
    let dir = TempDir::new();
    let log = open(&dir);
    for n in 0..12 {
        let value = format!("value {n}");
        append(
            &mut log.lock(),
            &keyed(&[("a", Some(&value)), ("b", Some("same"))]),
        );
        roll(&log);
    }
    // Files that could not be removed are removed by the next compaction.
    let left = dir.path().join("00000000000000000999.log.cleaned");
    Disk.replace_without_sync(&left, b"x").unwrap();
    let before = batches(&log);
    // The faults should meet the compaction, and not the flush before it.
    log.lock().flush_now().unwrap();
    sim_disk::start_recording();
    sim_disk::fail_after(after, Failure::Full);
    let is_stopped = try_clean(&log, None, NOW, 1000).is_err();
    sim_disk::stop_recording();
    assert_eq!(count_files(dir.path(), ".cleaned"), 0, "after {after}");
    assert_eq!(batches(&log).last(), before.last(), "after {after}");
    let log = reloads(&dir, log);
    clean(&log, NOW);
    assert_eq!(count_files(dir.path(), ".cleaned"), 0);
    assert_eq!(count_files(dir.path(), ".swap"), 0);
    assert!(batches(&log).len() < before.len());
    is_stopped
}

#[test]
fn a_compaction_on_a_full_disk_leaves_no_files() {
    let stopped = (0..40).filter(|after| is_stopped_by_a_full_disk(*after));
    assert!(stopped.count() > 10);
}

#[test]
fn segments_deleted_during_a_compaction_do_not_return() {
    let dir = TempDir::new();
    let log = open(&dir);
    for n in 0..40 {
        append(&mut log.lock(), &keyed(&[("k", Some(&n.to_string()))]));
    }
    let mut steps = 0;
    let mut throttle = |_| {
        steps += 1;
        if steps == 38 {
            let mut log = log.lock();
            log.advance_log_start_offset(12).unwrap();
            log.delete_segments_below(12).unwrap().remove().unwrap();
        }
        CleaningSignal::Continue
    };
    let stopped = clean_with_callbacks(&log, None, LATER, 2000, &mut throttle, &mut |_| ());
    assert!(stopped.is_err());
    assert_eq!(log.lock().log_start_offset(), 12);
    let first = *records(&log).first_key_value().unwrap().0;
    assert!(first >= 10, "{first}");
}

#[test]
fn a_compaction_after_an_unfinished_swap_keeps_the_records() {
    let dir = TempDir::new();
    let log = open(&dir);
    append(
        &mut log.lock(),
        &single(BatchBuilder::new(0), 1000, Some(b"k"), Some(b"v")),
    );
    roll(&log);
    let before = records(&log);
    // A compaction leaves this if it finds no descriptor for its last sync.
    log.lock().segments[0].rename_to_swap(Disk).unwrap();
    clean(&log, LATER);
    drop(log);
    assert_eq!(records(&open(&dir)), before);
}

/// Found by the seeds 134550727 and 134550886 of the crash simulation.
#[test]
fn the_records_that_replace_others_are_durable_first() {
    let dir = TempDir::new();
    let log = open(&dir);
    for value in [b"old", b"new"] {
        log.lock().flush_now().unwrap();
        let batch = single(BatchBuilder::new(0), 1000, Some(b"key"), Some(value));
        log.lock().append(&batch, client_append(0)).unwrap();
        roll(&log);
    }
    clean(&log, LATER);
    assert_eq!(records(&log).len(), 1);
    assert_eq!(log.lock().recovery_point(), 2);
}

/// A log with two closed batches of one key, and the size of each.
fn log_with_a_replaced_value(dir: &TempDir) -> (Mutex<Log>, u64) {
    let log = open(dir);
    let batch = keyed(&[("k", Some("v"))]);
    append(&mut log.lock(), &batch);
    append(&mut log.lock(), &batch);
    roll(&log);
    (log, batch.len() as u64)
}

#[test]
fn the_throttle_counts_the_bytes_that_are_read_and_written() {
    let dir = TempDir::in_memory();
    let (log, size) = log_with_a_replaced_value(&dir);
    let mut counted = Vec::new();
    let mut throttle = |bytes| {
        counted.push(bytes);
        CleaningSignal::Continue
    };
    let stats = clean_with_callbacks(&log, None, LATER, 100, &mut throttle, &mut |_| ()).unwrap();
    // Both passes read both batches, and the second pass writes the newer one.
    assert_eq!(counted, [size, size, size, 2 * size]);
    assert_eq!(
        (stats.map_bytes_read, stats.map_records_read),
        (2 * size, 2)
    );
    assert_eq!((stats.bytes_read, stats.records_read), (2 * size, 2));
    assert_eq!((stats.bytes_written, stats.records_written), (size, 1));
}

#[test]
fn a_compaction_stops_at_any_batch_of_either_pass() {
    for last_step in 1..=4 {
        let dir = TempDir::in_memory();
        let (log, _) = log_with_a_replaced_value(&dir);
        let mut steps = 0;
        let mut throttle = |_| {
            steps += 1;
            if steps == last_step {
                CleaningSignal::Stop
            } else {
                CleaningSignal::Continue
            }
        };
        let stopped = clean_with_callbacks(&log, None, LATER, 100, &mut throttle, &mut |_| ());
        assert!(matches!(stopped, Err(CleaningError::Aborted)));
        assert_eq!(steps, last_step);
        assert_eq!(offsets(&log), [0, 1]);
    }
}

#[test]
fn a_segment_that_has_become_the_active_one_is_not_replaced() {
    let dir = TempDir::in_memory();
    let (log, _) = log_with_a_replaced_value(&dir);
    let mut steps = 0;
    let mut throttle = |_| {
        steps += 1;
        if steps == 4 {
            let mut log = log.lock();
            log.truncate_to(1, NOW).unwrap().remove().unwrap();
            append(&mut log, &keyed(&[("other", Some("new"))]));
        }
        CleaningSignal::Continue
    };
    let stopped = clean_with_callbacks(&log, None, LATER, 100, &mut throttle, &mut |_| ());
    assert!(matches!(stopped, Err(CleaningError::Aborted)));
    let expected = [stored(0, "k", Some("v")), stored(1, "other", Some("new"))];
    assert_eq!(borrowed(&records(&log)), expected);
    reloads(&dir, log);
}

#[test]
fn a_batch_with_malformed_records_stops_a_compaction_and_loses_nothing() {
    let damages: [fn(&mut BatchHeader, &mut [u8]); 2] = [
        |header, _| header.records_count = 3,
        // The length of the first record reaches beyond the batch.
        |_, records| records[0] = 0x7e,
    ];
    // The first pass reads the batch only if it is not compacted yet.
    for cleaned_to in [None, Some(2)] {
        for (at, damage) in damages.iter().enumerate() {
            let dir = TempDir::in_memory();
            let log = open(&dir);
            let intact = keyed(&[("a", Some("old")), ("b", Some("only"))]);
            let mut header = BatchHeader::parse(&intact).unwrap();
            let mut records = intact[HEADER_LEN..].to_vec();
            damage(&mut header, &mut records);
            header.partition_leader_epoch = 0;
            header.set_checksum(&records);
            let damaged = [&header.to_bytes()[..], &records].concat();
            log.lock().append_as_follower(&damaged.into(), NOW).unwrap();
            roll(&log);
            append(&mut log.lock(), &keyed(&[("a", Some("new"))]));
            roll(&log);
            let before = batches(&log);
            let stopped = try_clean(&log, cleaned_to, LATER, 100);
            assert!(
                matches!(&stopped, Err(CleaningError::Fault(it)) if it.is_corruption()),
                "{cleaned_to:?} {at}: {stopped:?}"
            );
            assert_eq!(batches(&log), before);
            assert_eq!(count_files(dir.path(), ".cleaned"), 0);
        }
    }
}

#[test]
fn a_compaction_without_descriptors_at_any_step_can_be_repeated() {
    for opens_left in 0.. {
        let dir = TempDir::in_memory();
        let (log, _) = log_with_a_replaced_value(&dir);
        log.lock().flush_now().unwrap();
        sim_disk::start_recording_in(dir.path()).unwrap();
        sim_disk::set_lack(Some(Lack::Descriptors { opens_left }));
        let cleaned = try_clean(&log, None, LATER, 100);
        sim_disk::stop_recording();
        assert_eq!(count_files(dir.path(), ".cleaned"), 0, "{opens_left}");
        assert_eq!(offsets(&log).last(), Some(&1), "{opens_left}");
        clean_with(&log, None, LATER, 100);
        assert_eq!(offsets(&reloads(&dir, log)), [1], "{opens_left}");
        match cleaned {
            Ok(_) => return,
            Err(CleaningError::Fault(fault)) => assert!(fault.is_transient(), "{fault}"),
            Err(CleaningError::Aborted) => panic!("aborted with {opens_left} descriptors"),
        }
    }
}

fn delete_below(log: &Mutex<Log>, offset: i64) {
    let deleted = log.lock().delete_segments_below(offset);
    deleted.unwrap().remove().unwrap();
}

#[test]
fn a_segment_that_is_deleted_just_before_its_replacement_does_not_return() {
    let dir = TempDir::in_memory();
    let (log, _) = log_with_a_replaced_value(&dir);
    append(&mut log.lock(), &keyed(&[("other", Some("v"))]));
    roll(&log);
    let mut steps = 0;
    let mut throttle = |_| {
        steps += 1;
        // This is the last batch of the second pass.
        if steps == 6 {
            delete_below(&log, 2);
        }
        CleaningSignal::Continue
    };
    let mut on_replaced = |_| panic!("nothing is replaced");
    let stopped = clean_with_callbacks(&log, None, LATER, 100, &mut throttle, &mut on_replaced);
    assert!(
        matches!(stopped, Err(CleaningError::Aborted)),
        "{stopped:?}"
    );
    assert_eq!(count_files(dir.path(), ".swap"), 0);
    assert_eq!(offsets(&reloads(&dir, log)), [2]);
}

#[test]
fn a_segment_that_is_deleted_right_after_its_replacement_does_not_return() {
    let dir = TempDir::in_memory();
    let (log, _) = log_with_a_replaced_value(&dir);
    let mut throttle = |_| CleaningSignal::Continue;
    // The deleted files stay on the disk until their delay has passed.
    let mut on_replaced = |_| drop(log.lock().delete_segments_below(2).unwrap());
    clean_with_callbacks(&log, None, LATER, 100, &mut throttle, &mut on_replaced).unwrap();
    assert_eq!(reloads(&dir, log).lock().log_start_offset(), 2);
}
