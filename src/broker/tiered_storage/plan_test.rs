//! Stories of logs with one byte for each offset, whose timestamps are their offsets.

use std::ops::Range;

use crate::cover::Cover;
use crate::plan::{local_expiry, total_expiry, uploads};
use crate::testkit::{cover, segment};
use barnabas_log::closed_segment::LocalSegment;
use barnabas_log::config::Tiering;
use barnabas_log::retention::{LogStatus, RetentionLimits, SegmentStats};

const AT_ONCE: Tiering = Tiering {
    local_retention_ms: -1,
    local_retention_bytes: -1,
    copy_lag_ms: 0,
    copy_lag_bytes: -1,
    is_read_only: false,
};
const STATUS: LogStatus = LogStatus {
    log_start: 0,
    high_watermark: 45,
    now_ms: 100,
};

fn local(borders: &[i64]) -> Vec<LocalSegment> {
    let segment = |it: &[i64]| LocalSegment {
        stats: SegmentStats {
            base_offset: it[0],
            next_offset: it[1],
            size: it[1].abs_diff(it[0]),
            largest_timestamp_ms: it[1] - 1,
        },
        written_ms: it[1] - 1,
    };
    borders.windows(2).map(segment).collect()
}

fn copies(offsets: &[Range<i64>]) -> Cover {
    let segments = (0..)
        .zip(offsets)
        .map(|(n, it)| segment(n, it.clone(), &[(0, 0)]));
    cover(&Vec::from_iter(segments), &[(0, 0)], 0)
}

#[test]
fn closed_and_stable_segments_without_a_copy_are_uploaded() {
    let log = local(&[0, 10, 20, 30, 40, 45]);
    let due = |copied: &[_], bounds| uploads(&log, &copies(copied), AT_ONCE, bounds, 100);
    assert_eq!(due(&[], 0..45), [0, 10, 20, 30]);
    assert_eq!(due(&[], 0..29), [0, 10], "a transaction is open");
    assert_eq!(due(&[0..13, 20..30], 0..45), [10, 30]);
    assert_eq!(due(&[15..20, 20..40], 15..45), [0; 0]);
}

#[test]
fn a_copy_waits_for_the_first_of_its_two_lags() {
    let log = local(&[0, 10, 20, 30, 40, 45]);
    let due = |copy_lag_ms, copy_lag_bytes| {
        let tiering = Tiering {
            copy_lag_ms,
            copy_lag_bytes,
            ..AT_ONCE
        };
        uploads(&log, &Cover::default(), tiering, 0..45, 100).len()
    };
    assert_eq!(
        [
            due(81, -1),
            due(-1, 15),
            due(91, 25),
            due(-1, -1),
            due(1000, 0)
        ],
        [2, 3, 2, 0, 4]
    );
}

#[test]
fn a_timestamp_in_the_future_keeps_no_segment_on_the_disk() {
    let mut log = local(&[0, 10, 20, 45]);
    log[0].stats.largest_timestamp_ms = i64::MAX;
    let expiry = |local_retention_ms, local_retention_bytes| {
        let tiering = Tiering {
            local_retention_ms,
            local_retention_bytes,
            ..AT_ONCE
        };
        local_expiry(&log, tiering, STATUS)
    };
    assert_eq!(
        [expiry(80, -1), expiry(-1, 30), expiry(0, -1)],
        [Some(20), Some(10), Some(45)]
    );
    assert_eq!([expiry(-1, -1), expiry(i64::MAX, i64::MAX)], [None, None]);
}

fn log_start(
    copied: &[Range<i64>],
    bytes: Option<u64>,
    age_ms: Option<i64>,
) -> Result<i64, Range<i64>> {
    let limits = RetentionLimits { bytes, age_ms };
    let expiry = total_expiry(
        &local(&[28, 38, 45]),
        &copies(copied),
        limits,
        STATUS,
        |ms, _| ms,
    );
    expiry.map(|it| it.map_or(0, |(offset, _)| offset))
}

#[test]
fn retention_by_size_counts_each_offset_at_most_once() {
    let overlapping = [0..10, 0..10, 10..20, 12..30, 20..30, 30..38];
    for limit in 0..50 {
        let start = log_start(&overlapping, Some(limit), None).unwrap();
        assert!(
            start == 0 || 45 - start >= limit.cast_signed(),
            "{limit}: {start}"
        );
    }
    assert_eq!(
        log_start(&[0..10, 10..20, 20..28, 28..38], Some(25), None),
        Ok(20)
    );
}

#[test]
fn retention_by_age_goes_on_into_the_local_segments_but_never_over_a_hole() {
    let whole = [0..10, 10..28];
    let by_age = |age_ms| log_start(&whole, None, Some(age_ms));
    assert_eq!([i64::MAX, 90, 60, 0].map(by_age), [0, 10, 38, 45].map(Ok));
    assert_eq!(log_start(&[0..10, 20..28], None, Some(0)), Err(10..20));
}
