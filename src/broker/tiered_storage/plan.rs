//! Decides which segments are copied, which leave the disk, and where the log starts.
//!
//! `local` is always the list of local segments, oldest first, ending with the active one. The
//! *cover* maps each offset of the log to the remote segment that has it.

use std::ops::Range;

use crate::cover::{Cover, Piece};
use barnabas_log::closed_segment::LocalSegment;
use barnabas_log::config::Tiering;
use barnabas_log::retention::{
    DeletionReason, LogStatus, RetentionLimits, SegmentStats, plan_retention,
};

/// The base offsets of the segments to copy now. `stable` reaches from the log start offset to the
/// end of the records that are synced, committed and in no open transaction.
pub(crate) fn uploads(
    local: &[LocalSegment],
    cover: &Cover,
    tiering: Tiering,
    stable: Range<i64>,
    now_ms: i64,
) -> Vec<i64> {
    let mut bytes_behind: u64 = local.iter().map(|it| it.stats.size).sum();
    let mut due = Vec::new();
    for LocalSegment { stats, written_ms } in &local[..local.len().saturating_sub(1)] {
        bytes_behind -= stats.size;
        let has_waited = has_waited(tiering, now_ms.saturating_sub(*written_ms), bytes_behind);
        if cover.has_copies_of(stats.base_offset.max(stable.start)..stats.next_offset) {
            continue;
        }
        if stats.next_offset > stable.end || !has_waited {
            break;
        }
        due.push(stats.base_offset);
    }
    due
}

/// The end of the oldest segments that the copy lag of their topic no longer holds back.
pub(crate) fn waited_below(local: &[LocalSegment], tiering: Tiering, now_ms: i64) -> i64 {
    let mut bytes_behind: u64 = local.iter().map(|it| it.stats.size).sum();
    let closed = local[..local.len().saturating_sub(1)].iter();
    let waited = closed.take_while(|it| {
        bytes_behind -= it.stats.size;
        has_waited(tiering, now_ms.saturating_sub(it.written_ms), bytes_behind)
    });
    waited.last().map_or(0, |it| it.stats.next_offset)
}

/// Whether a closed segment has reached `remote.copy.lag.ms` or `remote.copy.lag.bytes`.
/// `bytes_behind` is the size of all newer segments. A negative lag is never reached.
fn has_waited(tiering: Tiering, age_ms: i64, bytes_behind: u64) -> bool {
    (0..=age_ms.max(0)).contains(&tiering.copy_lag_ms)
        || u64::try_from(tiering.copy_lag_bytes).is_ok_and(|lag| bytes_behind >= lag)
}

/// The end of the segments that are past the local retention, whether they are copied or not.
pub(crate) fn local_expiry(
    local: &[LocalSegment],
    tiering: Tiering,
    status: LogStatus,
) -> Option<i64> {
    let limits = RetentionLimits {
        bytes: tiering.local_retention_bytes.try_into().ok(),
        age_ms: Some(tiering.local_retention_ms).filter(|it| *it >= 0),
    };
    let by_time_of_write = local.iter().map(|it| SegmentStats {
        largest_timestamp_ms: it.written_ms,
        ..it.stats
    });
    expiry_of(&by_time_of_write.collect::<Vec<_>>(), limits, status).map(|(end, _)| end)
}

/// The new log start by the retention of the whole log. Fails with a hole in the remote part, whose
/// size and age nobody knows. `aged` corrects the timestamp at an offset for jumps of the clock.
pub(crate) fn total_expiry(
    local: &[LocalSegment],
    cover: &Cover,
    limits: RetentionLimits,
    status: LogStatus,
    aged: impl Fn(i64, i64) -> i64,
) -> Result<Option<(i64, DeletionReason)>, Range<i64>> {
    let local_start = local.first().map_or(0, |it| it.stats.base_offset);
    let remote = status.log_start..local_start.max(status.log_start);
    if let Some(hole) = cover.first_hole(remote.clone()) {
        return Err(hole);
    }
    let pieces = cover.within(&remote).iter().filter(|_| !remote.is_empty());
    let all: Vec<_> = pieces
        .map(|it| stats_of(it, local_start, &aged))
        .chain(local.iter().map(|it| it.stats))
        .collect();
    Ok(expiry_of(&all, limits, status).filter(|(end, _)| *end > status.log_start))
}

/// The part of a piece that is below the local segments, in the form that retention needs.
fn stats_of(piece: &Piece, local_start: i64, aged: impl Fn(i64, i64) -> i64) -> SegmentStats {
    let segment = &piece.segment;
    let counted = piece.offsets.start..piece.offsets.end.min(local_start);
    // The size of a part of a segment is unknown. Counting too little can only delay a deletion.
    let size = if counted == segment.offsets {
        segment.size
    } else {
        0
    };
    SegmentStats {
        base_offset: counted.start,
        next_offset: counted.end,
        size,
        largest_timestamp_ms: aged(segment.max_timestamp_ms, segment.offsets.end - 1),
    }
}

/// The end offset of the segments that retention deletes, and the reason for the last of them.
fn expiry_of(
    segments: &[SegmentStats],
    limits: RetentionLimits,
    status: LogStatus,
) -> Option<(i64, DeletionReason)> {
    let expired = plan_retention(segments, limits, status).segments_to_delete;
    let (_, reason) = expired.last()?;
    Some((segments[expired.len() - 1].next_offset, *reason))
}
