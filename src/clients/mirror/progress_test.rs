//! Stories of one mirrored partition.

use bytes::Bytes;

use crate::progress::{Delivery, Fetched, News, Progress};
use crate::side::Leader;
use barnabas_protocol::mirror::Position;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::copies::last_fingerprint;

const NOW: i64 = 1_000_000;

fn leader(epoch: i32) -> Leader {
    Leader {
        broker: Some(1),
        epoch,
    }
}

/// A batch of two records.
fn batch(offset: i64, value: &str) -> Bytes {
    let mut batch = BatchBuilder::new(offset);
    batch.append(500, None, Some(b"first"), &[]);
    batch.append(600, None, Some(value.as_bytes()), &[]);
    batch.build().unwrap().into()
}

fn at(end: i64) -> Position {
    Position {
        high_watermark: end,
        log_end: end,
        ..Position::default()
    }
}

fn locate(progress: &mut Progress, last_batch: &Bytes) {
    assert!(
        progress
            .delivery_without_batches()
            .unwrap()
            .wants_last_record
    );
    let last_record = last_fingerprint(last_batch).unwrap_or_default();
    let position = Position {
        last_record,
        ..at(last_record.offset + 1)
    };
    progress.delivered(0, &position);
}

/// A partition whose copy ends with the batch "a" at the offsets 10 and 11.
fn resumed() -> Progress {
    let mut progress = Progress::default();
    progress.set_leaders(leader(3), leader(0));
    locate(&mut progress, &batch(10, "a"));
    progress
}

fn fetch(
    progress: &mut Progress,
    batches: &[Bytes],
    high_watermark: i64,
) -> Result<Option<Delivery>, News> {
    let fetched = Fetched {
        offset: progress.fetch_offset().unwrap(),
        batches: batches.concat().into(),
        log_start: 0,
        high_watermark,
    };
    progress.fetched(fetched, NOW)
}

#[test]
fn a_copy_goes_on_after_its_last_record_is_found_at_the_source() {
    let mut progress = resumed();
    assert_eq!(progress.fetch_offset(), Some(11));
    assert_eq!(progress.usable_end(), None);
    let cut_short = batch(14, "c").slice(..30);
    let sent = [batch(10, "a"), batch(12, "b"), cut_short];
    let delivery = fetch(&mut progress, &sent, 16).unwrap().unwrap();
    assert_eq!([delivery.after, delivery.end], [12, 14]);
    assert_eq!(delivery.batches, batch(12, "b"));
    assert_eq!(progress.fetch_offset(), Some(14));
    assert_eq!(progress.usable_end(), Some(12));
}

#[test]
fn another_last_record_stops_the_partition_until_the_same_one_is_back() {
    let mut progress = resumed();
    let found = fetch(&mut progress, &[batch(10, "other"), batch(12, "b")], 14);
    assert!(matches!(found, Err(News::Stopped(_))));
    assert!(!progress.is_due(NOW + 1000) && progress.is_due(NOW + 10_000));

    // Compaction at the source has removed the evidence.
    locate(&mut progress, &batch(10, "a"));
    assert_eq!(fetch(&mut progress, &[batch(12, "b")], 14), Ok(None));
    assert!(progress.report(0).unwrap().is_stopped);

    locate(&mut progress, &batch(10, "a"));
    let found = fetch(&mut progress, &[batch(10, "a"), batch(12, "b")], 14);
    assert_eq!(found.unwrap().unwrap().end, 14);
}

#[test]
fn a_compacted_last_record_is_no_reason_to_stop() {
    let mut progress = resumed();
    let delivery = fetch(&mut progress, &[batch(20, "b")], 22)
        .unwrap()
        .unwrap();
    assert_eq!([delivery.after, delivery.end], [12, 22]);
}

#[test]
fn a_source_that_ends_before_the_copy_stops_the_partition() {
    let mut progress = resumed();
    progress.out_of_range();
    let news = progress.found_source_start(0, NOW);
    assert!(matches!(news, Some(News::Stopped(_))));
    assert_eq!(progress.usable_end(), None);
}

#[test]
fn a_stopped_copy_without_records_goes_on_once_the_source_reaches_its_end() {
    let mut progress = resumed();
    progress.out_of_range();
    assert!(progress.found_source_start(0, NOW).is_some());
    progress.delivered(0, &at(12));
    assert_eq!(progress.usable_end(), None);
    let delivery = fetch(&mut progress, &[batch(12, "b")], 14).unwrap();
    assert_eq!(delivery.map(|it| it.end), Some(14));
    assert!(!progress.report(0).unwrap().is_stopped);
}

#[test]
fn a_gap_is_counted_once_and_the_start_travels_with_the_first_batch() {
    let mut progress = resumed();
    progress.out_of_range();
    let news = progress.found_source_start(31, NOW);
    assert_eq!(news, Some(News::Missed(12..31)));
    progress.failed("the link is away", NOW);
    locate(&mut progress, &batch(10, "a"));
    progress.out_of_range();
    assert_eq!(progress.found_source_start(31, NOW), None);
    assert_eq!(progress.fetch_offset(), Some(31));

    let delivery = fetch(&mut progress, &[batch(30, "b")], 32)
        .unwrap()
        .unwrap();
    assert_eq!(
        [delivery.after, delivery.log_start, delivery.end],
        [12, 31, 32]
    );
    assert_eq!(progress.report(0).unwrap().missed, 19);
}

#[test]
fn a_new_copy_of_an_emptied_source_begins_at_its_end() {
    let mut progress = Progress::default();
    progress.set_leaders(leader(0), leader(0));
    locate(&mut progress, &Bytes::new());
    progress.out_of_range();
    assert_eq!(progress.found_source_start(50, NOW), None);
    assert_eq!(progress.delivery_without_batches(), None);
    assert_eq!(fetch(&mut progress, &[], 50), Ok(None));
    let delivery = progress.delivery_without_batches().unwrap();
    assert_eq!([delivery.log_start, delivery.end], [50, 50]);
}

#[test]
fn a_target_that_has_lost_its_tail_is_asked_again() {
    let mut progress = resumed();
    fetch(&mut progress, &[batch(10, "a"), batch(12, "b")], 14).unwrap();
    let attempt = progress.attempt;
    progress.delivered(14, &at(8));
    assert_ne!(progress.attempt, attempt);
    assert_eq!(progress.fetch_offset(), None);
}

#[test]
fn a_new_leader_begins_the_comparison_again_but_stale_metadata_does_not() {
    let mut progress = resumed();
    progress.set_leaders(leader(2), leader(0));
    assert_eq!(progress.fetch_offset(), Some(11));
    progress.set_leaders(leader(4), leader(0));
    assert_eq!(progress.fetch_offset(), None);
}

#[test]
fn the_delay_reaches_back_to_the_last_end_of_the_source_that_the_copy_has() {
    let mut progress = resumed();
    assert_eq!(progress.delay_ms(NOW), Some(NOW - 600));
    fetch(&mut progress, &[batch(10, "a"), batch(12, "b")], 14).unwrap();
    progress.source_confirmed(NOW - 300);
    fetch(&mut progress, &[batch(14, "c")], 16).unwrap();
    progress.source_confirmed(NOW - 200);
    progress.delivered(14, &at(14));
    assert_eq!(progress.delay_ms(NOW), Some(300));
    assert_eq!(progress.report(0).unwrap().records_behind(), 2);
    progress.delivered(16, &at(16));
    progress.source_confirmed(NOW - 100);
    assert_eq!(progress.delay_ms(NOW), Some(100));
    assert_eq!(progress.report(0), None);
}

#[test]
fn an_end_from_before_a_gap_does_not_make_the_source_look_empty() {
    let mut progress = resumed();
    fetch(&mut progress, &[batch(10, "a")], 12).unwrap();
    progress.out_of_range();
    progress.found_source_start(31, NOW);
    let delivery = progress.delivery_without_batches().unwrap();
    assert_eq!([delivery.log_start, delivery.end], [12, 12]);
}

#[test]
fn a_partition_that_is_found_again_takes_no_response_for_its_former_self() {
    let former = resumed();
    let mut progress = Progress::default();
    progress.set_leaders(leader(3), leader(0));
    assert_ne!(progress.attempt, former.attempt);
    let late = Fetched {
        offset: 14,
        batches: batch(14, "c"),
        log_start: 0,
        high_watermark: 16,
    };
    assert_eq!(progress.fetched(late, NOW), Ok(None));
}
