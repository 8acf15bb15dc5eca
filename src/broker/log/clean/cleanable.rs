//! Decides whether a log should be compacted, and which part of it
//! (org.apache.kafka.storage.internals.log.LogCleanerManager).
//!
//! ```text
//! log start        first dirty            first uncleanable           log end
//!    |  compacted before |  to be compacted now   |  open transactions,   |
//!    |                   |                        |  too recent, active   |
//! ```

/// Size and timestamps of an inactive segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClosedSegment {
    pub(crate) base_offset: i64,
    pub(crate) size: u64,
    /// The timestamp of the newest record, or the modification time of the file if no record has
    /// one.
    pub(crate) newest_ms: i64,
    /// The timestamp of the first batch, or `None` if `max.compaction.lag.ms` does not need it.
    pub(crate) first_ms: Option<i64>,
    pub(crate) markers: ObsoleteMarkers,
}

/// The transaction markers that a compaction has left in a segment without any of their batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObsoleteMarkers {
    pub(crate) bytes: u64,
    /// The time from which another compaction has an effect on these markers: it removes each of
    /// them, or sets its delete horizon.
    pub(crate) due_ms: i64,
}

/// The topic configs that decide when a log is compacted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct CompactionConfig {
    /// `min.cleanable.dirty.ratio`
    pub(crate) min_ratio: f64,
    /// `min.compaction.lag.ms`
    pub(crate) min_lag_ms: i64,
    /// `max.compaction.lag.ms`
    pub(crate) max_lag_ms: i64,
}

/// The offsets of a log and the current time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogOffsets {
    pub(crate) log_start: i64,
    pub(crate) last_stable: i64,
    pub(crate) active_base: i64,
    pub(crate) log_end: i64,
    /// The first offset that has not been compacted yet, from the cleaner checkpoint.
    pub(crate) cleaner_offset: Option<i64>,
    pub(crate) now_ms: i64,
}

/// The part of a log that can be compacted, and whether this is due.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanableRange {
    pub first_dirty: i64,
    /// The base offset of the first segment that must not be compacted yet.
    pub first_uncleanable: i64,
    /// The size in bytes of the part that is already compacted.
    pub(crate) clean_bytes: u64,
    /// The size in bytes of the part that would be compacted.
    pub(crate) dirty_bytes: u64,
    /// The bytes within `clean_bytes` that belong to obsolete transaction markers which a
    /// compaction can now remove. They count as dirty. Kafka counts them as clean, so with many
    /// small transactions its compactions become ever rarer, and the log grows without limit.
    pub(crate) marker_bytes: u64,
    /// The time since the oldest dirty record exceeded `max.compaction.lag.ms`, or 0.
    pub delay_ms: i64,
    /// Whether the log is dirty enough or has a record older than `max.compaction.lag.ms`.
    pub is_due: bool,
    /// The time when the log may become due, or more of it cleanable, without new records.
    pub next_check_ms: Option<i64>,
}

impl CleanableRange {
    /// The dirty share of all bytes. The log with the highest ratio is compacted first.
    pub fn dirty_ratio(&self) -> f64 {
        let all = self.clean_bytes + self.dirty_bytes;
        if all == 0 {
            return 0.0;
        }
        #[expect(clippy::cast_precision_loss, reason = "a share needs no last bits")]
        let ratio = (self.dirty_bytes + self.marker_bytes) as f64 / all as f64;
        ratio
    }
}

/// Finds the part of a log that can be compacted. `closed` are its inactive segments, oldest first.
pub(crate) fn cleanable_range(
    closed: &[ClosedSegment],
    config: CompactionConfig,
    offsets: LogOffsets,
) -> CleanableRange {
    let known = offsets.cleaner_offset.unwrap_or(offsets.log_start);
    // The checkpoint is ignored if it is outside the log, after record deletion or data loss.
    let first_dirty = if (offsets.log_start..=offsets.log_end).contains(&known) {
        known
    } else {
        offsets.log_start
    };
    let dirty = if first_dirty < offsets.active_base {
        &closed[segment_index_of(closed, first_dirty)..]
    } else {
        &[]
    };
    let too_young = |one: &&ClosedSegment| {
        config.min_lag_ms > 0 && one.newest_ms > offsets.now_ms.saturating_sub(config.min_lag_ms)
    };
    let young = dirty.iter().find(too_young);

    // Compaction stops at the first of three places: an open transaction, whose outcome is not
    // known yet, the active segment, and a segment that `min.compaction.lag.ms` still protects.
    let limit = offsets
        .last_stable
        .min(offsets.active_base)
        .min(young.map_or(i64::MAX, |young| young.base_offset))
        .max(first_dirty);
    // Segments are only compacted as a whole, so the segment that contains `limit` has to wait.
    let first_uncleanable = match closed.get(segment_index_of(closed, limit)) {
        Some(last) if limit < offsets.active_base => last.base_offset,
        Some(_) | None => offsets.active_base,
    };
    let delay_ms = delay_ms(dirty, config, offsets.now_ms);
    let is_due =
        |it: &&ClosedSegment| it.base_offset < first_dirty && it.markers.due_ms <= offsets.now_ms;
    let mut found = CleanableRange {
        marker_bytes: closed
            .iter()
            .filter(is_due)
            .map(|it| it.markers.bytes)
            .sum(),
        first_dirty,
        first_uncleanable,
        clean_bytes: bytes_between(closed, i64::MIN, first_dirty),
        dirty_bytes: bytes_between(closed, first_dirty, first_uncleanable),
        delay_ms,
        is_due: false,
        next_check_ms: None,
    };
    found.is_due =
        found.dirty_bytes > 0 && (delay_ms > 0 || found.dirty_ratio() > config.min_ratio);
    let old_enough = young.map(|young| young.newest_ms.saturating_add(config.min_lag_ms));
    let overdue = first_timestamps(dirty)
        .min()
        .filter(|_| delay_ms == 0 && config.max_lag_ms != i64::MAX)
        .map(|first| first.saturating_add(config.max_lag_ms).saturating_add(1));
    found.next_check_ms = [old_enough, overdue].into_iter().flatten().min();
    found
}

fn first_timestamps(dirty: &[ClosedSegment]) -> impl Iterator<Item = i64> {
    let firsts = dirty.iter().filter_map(|one| one.first_ms);
    firsts.filter(|first| *first > 0)
}

/// The time since the oldest dirty segment exceeded `max.compaction.lag.ms`, or 0 if none has.
fn delay_ms(dirty: &[ClosedSegment], config: CompactionConfig, now_ms: i64) -> i64 {
    let clean_until = now_ms.saturating_sub(config.max_lag_ms.max(0));
    let earliest = first_timestamps(dirty).min().unwrap_or(i64::MAX);
    clean_until.saturating_sub(earliest).max(0)
}

/// The size of the segments that contain the offsets from `from` up to `to`.
fn bytes_between(closed: &[ClosedSegment], from: i64, to: i64) -> u64 {
    if from >= to {
        return 0;
    }
    let first = segment_index_of(closed, from);
    let below = closed[first..]
        .iter()
        .take_while(|one| one.base_offset < to);
    below.map(|one| one.size).sum()
}

/// The index of the segment that contains an offset, or 0 if the offset is before all segments.
fn segment_index_of(closed: &[ClosedSegment], offset: i64) -> usize {
    closed
        .partition_point(|one| one.base_offset <= offset)
        .saturating_sub(1)
}

/// The sizes of a segment and its indexes, which decide how segments are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentSizes {
    pub(crate) base_offset: i64,
    pub(crate) size: u64,
    pub(crate) offset_index_bytes: u64,
    pub(crate) time_index_bytes: u64,
}

/// The maximum size of a merged segment and its indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentLimits {
    pub(crate) segment_bytes: u64,
    pub(crate) index_bytes: u64,
    /// The offset after the last segment that is merged.
    pub(crate) end: i64,
}

/// Groups adjacent segments to be merged, based on their sizes before compaction. Returns the
/// number of old segments for each new one.
pub(crate) fn group_segments(parts: &[SegmentSizes], bounds: SegmentLimits) -> Vec<usize> {
    let mut groups = Vec::new();
    let mut rest = parts;
    while let Some(first) = rest.first() {
        let mut whole = *first;
        let mut count = 1;
        while let Some(next) = rest.get(count) {
            let after = rest.get(count + 1);
            let after = after.map_or(bounds.end, |after| after.base_offset);
            whole.size += next.size;
            whole.offset_index_bytes += next.offset_index_bytes;
            whole.time_index_bytes += next.time_index_bytes;
            // Index entries store offsets relative to the base offset of the segment in 31 bits.
            let in_reach = after - 1 - first.base_offset <= i64::from(i32::MAX);
            let fits = whole.size <= bounds.segment_bytes
                && whole.offset_index_bytes <= bounds.index_bytes
                && whole.time_index_bytes <= bounds.index_bytes
                && (next.size == 0 || in_reach);
            if !fits {
                break;
            }
            count += 1;
        }
        groups.push(count);
        rest = &rest[count..];
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates segments of 100 bytes and 10 offsets with these timestamps.
    fn closed(times: &[(i64, i64)]) -> Vec<ClosedSegment> {
        let one = |(n, (first, newest)): (usize, &(i64, i64))| ClosedSegment {
            base_offset: n as i64 * 10,
            size: 100,
            newest_ms: *newest,
            first_ms: Some(*first),
            markers: ObsoleteMarkers::default(),
        };
        times.iter().enumerate().map(one).collect()
    }

    const CONFIG: CompactionConfig = CompactionConfig {
        min_ratio: 0.5,
        min_lag_ms: 0,
        max_lag_ms: i64::MAX,
    };

    fn offsets(cleaned_to: Option<i64>) -> LogOffsets {
        LogOffsets {
            log_start: 0,
            last_stable: 45,
            active_base: 40,
            log_end: 45,
            cleaner_offset: cleaned_to,
            now_ms: 1000,
        }
    }

    fn four() -> Vec<ClosedSegment> {
        closed(&[(100, 190), (200, 290), (300, 390), (400, 490)])
    }

    #[test]
    fn a_log_is_compacted_when_enough_of_it_is_dirty() {
        let never = cleanable_range(&four(), CONFIG, offsets(None));
        assert_eq!((never.first_dirty, never.first_uncleanable), (0, 40));
        assert_eq!((never.clean_bytes, never.dirty_bytes), (0, 400));
        assert!(never.is_due && never.next_check_ms.is_none());
        let half = cleanable_range(&four(), CONFIG, offsets(Some(20)));
        assert_eq!((half.clean_bytes, half.dirty_bytes), (200, 200));
        assert!(!half.is_due);
        let most = cleanable_range(&four(), CONFIG, offsets(Some(10)));
        assert!(most.is_due);
        let done = cleanable_range(&four(), CONFIG, offsets(Some(40)));
        assert_eq!((done.dirty_bytes, done.is_due), (0, false));
    }

    #[test]
    fn a_cleaner_checkpoint_outside_the_log_is_ignored() {
        let mut offsets = offsets(Some(99));
        offsets.log_start = 10;
        assert_eq!(cleanable_range(&four(), CONFIG, offsets).first_dirty, 10);
        offsets.cleaner_offset = Some(5);
        assert_eq!(cleanable_range(&four(), CONFIG, offsets).first_dirty, 10);
    }

    #[test]
    fn open_transactions_are_not_cleanable() {
        let mut offsets = offsets(None);
        offsets.last_stable = 25;
        let found = cleanable_range(&four(), CONFIG, offsets);
        assert_eq!(found.first_uncleanable, 20);
        assert_eq!(found.dirty_bytes, 200);
        offsets.last_stable = 3;
        assert!(!cleanable_range(&four(), CONFIG, offsets).is_due);
    }

    #[test]
    fn young_records_wait_for_their_age() {
        let config = CompactionConfig {
            min_lag_ms: 650,
            ..CONFIG
        };
        let found = cleanable_range(&four(), config, offsets(None));
        assert_eq!(found.first_uncleanable, 20);
        assert_eq!(found.next_check_ms, Some(390 + 650));
    }

    #[test]
    fn old_records_are_due_however_clean_the_log_is() {
        let config = CompactionConfig {
            max_lag_ms: 650,
            ..CONFIG
        };
        let found = cleanable_range(&four(), config, offsets(Some(20)));
        assert_eq!((found.delay_ms, found.is_due), (50, true));
        let later = cleanable_range(&four(), config, offsets(Some(30)));
        assert!(!later.is_due);
        assert_eq!(later.next_check_ms, Some(400 + 650 + 1));
    }

    #[test]
    fn adjacent_segments_are_merged_within_limits() {
        let part = |base_offset, size, index| SegmentSizes {
            base_offset,
            size,
            offset_index_bytes: index,
            time_index_bytes: 0,
        };
        let bounds = SegmentLimits {
            segment_bytes: 250,
            index_bytes: 20,
            end: 60,
        };
        let parts = [
            part(0, 100, 5),
            part(10, 100, 5),
            part(20, 100, 15),
            part(30, 0, 6),
            part(40, 300, 0),
            part(50, 100, 0),
        ];
        assert_eq!(group_segments(&parts, bounds), [2, 1, 1, 1, 1]);
        let far = [part(0, 1, 0), part(5, 1, 0), part(1 << 31, 1, 0)];
        let bounds = SegmentLimits {
            end: (1 << 31) + 1,
            ..bounds
        };
        assert_eq!(group_segments(&far, bounds), [2, 1]);
        assert!(group_segments(&[], bounds).is_empty());
    }
}
