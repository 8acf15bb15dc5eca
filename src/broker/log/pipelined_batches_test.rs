use bytes::Bytes;

use super::*;
use crate::config::LogConfig;
use crate::testkit::{
    append, batch, client_append, files_of, open_crashed, producer_batch, small_segments,
};
use crate::validator::{ValidationContext, validate_in_place};
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, Failure};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::TimestampType;

fn append_all(
    log: &mut Log,
    records: &[Bytes],
    context: AppendContext,
    stops_at_error: bool,
) -> Vec<Result<LogAppendInfo, AppendError>> {
    let rules = ValidationContext {
        config: &log.config(),
        origin: context.origin,
        partition: &log.partition.clone(),
        now_ms: context.now_ms - 1,
        log_start_offset: 0,
    };
    let valid = |records| validate_in_place(records, &rules, 0).unwrap();
    let batches: Vec<_> = records.iter().map(|records| valid(&records[..])).collect();
    log.append_all(&batches, context, stops_at_error)
}

/// Mostly the next batch of one of two producers, but also retries, gaps and transactions.
fn random_batch(rng: &mut TestRng, sequences: &mut [i32; 2]) -> Bytes {
    let producer = usize::from(rng.next_below(6) == 0);
    let id = 7 + producer as i64;
    let next = &mut sequences[producer];
    match rng.next_below(16) {
        0 | 1 => batch(2, 20),
        2 => producer_batch(id).sequence((*next - 2).max(0)).records(2),
        3 => producer_batch(id).sequence(*next + 2).records(2),
        4 => producer_batch(9).transactional().records(1),
        5 => producer_batch(9).sequence(1).records(1),
        _ => {
            *next += 2;
            producer_batch(id).sequence(*next - 2).records(2)
        }
    }
}

#[test]
fn results_and_files_equal_those_of_single_appends() {
    let small_indexes = LogConfig {
        segment_index_bytes: 48,
        index_interval_bytes: 0,
        ..small_segments()
    };
    let append_time = LogConfig {
        timestamp_type: TimestampType::LogAppendTime,
        flush_messages: 7,
        ..LogConfig::default()
    };
    for (seed, config) in (1..).zip([small_segments(), small_indexes, append_time]) {
        let mut rng = TestRng(seed);
        let mut sequences = [0; 2];
        let dirs = [TempDir::new(), TempDir::new()];
        let open = |dir: &TempDir| open_crashed(dir.path(), config.clone());
        let [mut single, mut together] = dirs.each_ref().map(open);
        for round in 0..40 {
            let context = client_append(round / 15);
            let count = 1 + rng.next_below(12);
            let records = (0..count).map(|_| random_batch(&mut rng, &mut sequences));
            let records: Vec<_> = records.collect();
            let expected = records.iter().map(|it| single.append(it, context));
            let expected: Vec<_> = expected.collect();
            let results = append_all(&mut together, &records, context, false);
            assert_eq!(format!("{results:?}"), format!("{expected:?}"));
        }
        assert_eq!(single.active_producers(), together.active_producers());
        single.close().unwrap();
        together.close().unwrap();
        assert!(files_of(dirs[0].path()) == files_of(dirs[1].path()));
    }
}

/// Appends batches with these sequences after a first one. Returns their offsets, -1 for an error,
/// and the number of operations on the disk.
fn offsets_of(sequences: &[i32], failure: Option<Failure>, stops: bool) -> (Vec<i64>, usize) {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    append(&mut log, &producer_batch(7).records(1));
    let records = sequences
        .iter()
        .map(|n| producer_batch(7).sequence(*n).records(1));
    let records: Vec<_> = records.collect();
    sim_disk::start_recording_in(dir.path()).unwrap();
    if let Some(failure) = failure {
        sim_disk::fail_after(0, failure);
    }
    let results = append_all(&mut log, &records, client_append(0), stops);
    let operations = sim_disk::stop_recording();
    let offsets = results.into_iter();
    let offsets: Vec<_> = offsets
        .map(|it| it.map_or(-1, |it| it.first_offset))
        .collect();
    let end = offsets.iter().fold(0, |end, offset| end.max(*offset)) + 1;
    drop(log);
    let recovered = open_crashed(dir.path(), LogConfig::default());
    assert_eq!(recovered.log_end_offset(), end);
    (offsets, operations.len() - operations.initial_len())
}

#[test]
fn the_batches_of_a_producer_take_one_write() {
    assert_eq!(offsets_of(&[1, 2, 3], None, false), (vec![1, 2, 3], 1));
}

#[test]
fn batches_that_do_not_fit_the_disk_together_are_tried_in_their_order() {
    let offsets = |failure| offsets_of(&[1, 2, 3], Some(failure), false).0;
    assert_eq!(offsets(Failure::Full), [1, 2, 3]);
    assert_eq!(offsets(Failure::Broken), [-1]);
}

#[test]
fn an_error_can_end_the_appends() {
    assert_eq!(offsets_of(&[1, 5, 2], None, false).0, [1, -1, 2]);
    assert_eq!(offsets_of(&[1, 5, 2], None, true).0, [1, -1]);
}
