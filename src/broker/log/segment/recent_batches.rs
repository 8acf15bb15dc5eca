//! The positions of the newest batches of a segment, in memory. Readers of recent records need
//! neither the index nor a scan.
//!
//! Only segments that were appended to have such positions. The log limits their total number.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of positions that every log may keep.
const OWN_POSITIONS: usize = 256;
/// The number of positions that are divided among the busy logs: those that have reached their
/// limit.
const SHARED_POSITIONS: usize = 256 << 10;

/// The number of logs in this process that divide `SHARED_POSITIONS` among themselves.
static BUSY_LOGS: AtomicUsize = AtomicUsize::new(0);

/// The number of positions at which a log drops older ones. It is a power of two, like the capacity
/// of a list.
#[derive(Debug)]
pub(crate) struct PositionLimit {
    pub(crate) count: usize,
    /// Whether this log is counted in `BUSY_LOGS`.
    is_busy: bool,
}

impl Default for PositionLimit {
    fn default() -> Self {
        Self {
            count: OWN_POSITIONS,
            is_busy: false,
        }
    }
}

impl PositionLimit {
    /// Adjusts the limit to the share of this log, after the log has reached it. The limit at most
    /// doubles each time, because other logs may be about to become busy and lower the share.
    pub(crate) fn adjust(&mut self, max: usize) {
        let is_new = usize::from(!std::mem::replace(&mut self.is_busy, true));
        let logs = BUSY_LOGS.fetch_add(is_new, Ordering::Relaxed) + is_new;
        let share = (SHARED_POSITIONS / logs.next_power_of_two()).max(OWN_POSITIONS);
        self.count = share.min(2 * self.count).min(max);
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.is_busy
    }
}

impl Drop for PositionLimit {
    fn drop(&mut self) {
        BUSY_LOGS.fetch_sub(self.is_busy.into(), Ordering::Relaxed);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RecentBatch {
    base_offset: i64,
    /// The last offset of the batch minus its base offset.
    last_delta: u32,
    position: u32,
}

impl RecentBatch {
    fn last_offset(self) -> i64 {
        self.base_offset + i64::from(self.last_delta)
    }
}

/// The newest batches of a segment, without gaps between them.
#[derive(Debug, Default)]
pub(crate) struct RecentBatches {
    batches: VecDeque<RecentBatch>,
    /// The position after the newest batch.
    end_position: u64,
}

/// The position and size of a batch in its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchLocation {
    pub(crate) base_offset: i64,
    pub(crate) position: u64,
    pub(crate) size: u64,
}

impl RecentBatches {
    pub(crate) fn push(&mut self, base_offset: i64, last_offset: i64, position: u64, size: u64) {
        let last_delta = u32::try_from(last_offset - base_offset);
        let (Ok(last_delta), Ok(at)) = (last_delta, u32::try_from(position)) else {
            // The batch does not fit the compact format, and the list must not have gaps.
            self.batches.clear();
            return;
        };
        if self.end_position != position {
            self.batches.clear();
        }
        self.batches.push_back(RecentBatch {
            base_offset,
            last_delta,
            position: at,
        });
        self.end_position = position + size;
    }

    pub(crate) fn len(&self) -> usize {
        self.batches.len()
    }

    /// Drops the older half of the batches. Returns how many were dropped.
    pub(crate) fn drop_oldest_half(&mut self) -> usize {
        let dropped = self.batches.len().div_ceil(2);
        self.batches.drain(..dropped);
        self.batches.shrink_to(2 * dropped.next_power_of_two());
        dropped
    }

    /// Drops all batches. Returns how many were dropped.
    pub(crate) fn clear(&mut self) -> usize {
        let dropped = self.batches.len();
        self.batches = VecDeque::new();
        dropped
    }

    /// The first batch that reaches `offset`; `None` if it is missing or may precede those in
    /// memory.
    pub(crate) fn find(&self, offset: i64) -> Option<BatchLocation> {
        let at = self.index_of_batch_with(offset)?;
        let batch = self.batches.get(at)?;
        let end = match self.batches.get(at + 1) {
            Some(next) => u64::from(next.position),
            None => self.end_position,
        };
        let position = u64::from(batch.position);
        Some(BatchLocation {
            base_offset: batch.base_offset,
            position,
            size: end - position,
        })
    }

    /// The offsets and positions of the batches from the first one that reaches `offset`; none if
    /// that may precede those in memory.
    pub(crate) fn iter_from(&self, offset: i64) -> impl Iterator<Item = (Range<i64>, Range<u64>)> {
        let first = self.index_of_batch_with(offset).unwrap_or(usize::MAX);
        (first..self.batches.len()).map(|at| {
            let batch = self.batches[at];
            let next = self.batches.get(at + 1);
            let end = next.map_or(self.end_position, |it| it.position.into());
            (
                batch.base_offset..batch.last_offset() + 1,
                batch.position.into()..end,
            )
        })
    }

    /// The position after the last batch below `offset`; `None` if it may precede those in memory.
    pub(crate) fn end_position_below(&self, offset: i64) -> Option<u64> {
        let at = self.index_of_batch_with(offset)?;
        Some(match self.batches.get(at) {
            Some(batch) => batch.position.into(),
            None => self.end_position,
        })
    }

    /// The base offset of the first batch at or after `position`; `None` if it is unknown.
    pub(crate) fn base_offset_at(&self, position: u64) -> Option<i64> {
        let before = |batch: &RecentBatch| u64::from(batch.position) < position;
        let at = self.batches.partition_point(before);
        let batch = self.batches.get(at)?;

        // If the oldest batch in memory lies after `position`, an older one that is no longer in
        // memory may be the answer.
        (at > 0 || u64::from(batch.position) == position).then_some(batch.base_offset)
    }

    /// The index of the first batch that reaches `offset`, or the length of the list if none does.
    /// `None` if the list is empty or starts above `offset`.
    fn index_of_batch_with(&self, offset: i64) -> Option<usize> {
        let first = self.batches.front()?;
        if offset < first.base_offset {
            return None;
        }
        let below = |batch: &RecentBatch| batch.last_offset() < offset;
        // Most reads begin and end near the end of the log, and each step of a binary search misses
        // the processor's cache. So the newest few batches are tried first.
        if let Some(newer) = self.batches.iter().rev().take(8).position(below) {
            return Some(self.batches.len() - newer);
        }
        Some(self.batches.partition_point(below))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tail() -> RecentBatches {
        let mut tail = RecentBatches::default();
        tail.push(10, 12, 1000, 100);
        tail.push(13, 13, 1100, 50);
        tail.push(20, 29, 1150, 70);
        tail
    }

    #[test]
    fn a_missing_offset_is_found_in_the_next_batch() {
        let tail = tail();
        assert_eq!(tail.find(9), None);
        assert_eq!(tail.find(11).unwrap().position, 1000);
        assert_eq!(tail.find(13).unwrap().size, 50);
        assert_eq!(tail.find(15).unwrap().base_offset, 20);
        assert_eq!(tail.find(29).unwrap().size, 70);
        assert_eq!(tail.find(30), None);
    }

    #[test]
    fn batches_below_an_offset_end_where_the_batch_with_that_offset_starts() {
        let tail = tail();
        assert_eq!(tail.end_position_below(9), None);
        assert_eq!(tail.end_position_below(10), Some(1000));
        assert_eq!(tail.end_position_below(13), Some(1100));
        assert_eq!(tail.end_position_below(30), Some(1220));
        assert_eq!(tail.base_offset_at(1001), Some(13));
        assert_eq!(tail.base_offset_at(999), None);
        assert_eq!(tail.base_offset_at(1220), None);
    }

    #[test]
    fn dropped_batches_are_not_found() {
        let mut tail = tail();
        assert_eq!(tail.drop_oldest_half(), 2);
        assert_eq!(tail.find(13), None);
        assert_eq!(tail.find(20).unwrap().position, 1150);
        assert_eq!(tail.clear(), 1);
        assert_eq!(tail.end_position_below(30), None);
    }
}
