//! How much the jumps of the clock (`os::clock_jumps`) have added to the age of records.
//!
//! Clients choose the timestamps, so these do not show whether a record was stored before a jump.
//! Its offset does: the leader notes where the records after each jump begin. All nodes of the process
//! share these notes, which therefore outlast a restart and apply to a new replica.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::base::TopicPartition;
use crate::os::clock_jumps;

/// The partitions that were appended to after a jump.
static PARTITIONS: Mutex<BTreeMap<TopicPartition, RecordAges>> = Mutex::new(BTreeMap::new());

/// The added ages of the records of one partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordAges {
    /// The sum of all jumps.
    total_ms: i64,
    /// Ordered by offset. Records before the first run are older than all jumps.
    runs: Vec<Run>,
}

/// Records that were appended between the same two jumps.
#[derive(Clone, Copy, Debug)]
struct Run {
    first_offset: i64,
    /// The sum of the jumps before these records.
    total_ms: i64,
}

impl RecordAges {
    pub(crate) fn of(partition: &TopicPartition) -> Self {
        let total_ms = clock_jumps::total_ms();
        if total_ms == 0 {
            return Self::default();
        }
        let runs = PARTITIONS.lock().get(partition).map(|it| it.runs.clone());
        let runs = runs.unwrap_or_default();
        Self { total_ms, runs }
    }

    /// The sum of the jumps since the record at `offset` was appended.
    pub(super) fn added_ms(&self, offset: i64) -> i64 {
        let begun = self.runs.partition_point(|it| it.first_offset <= offset);
        let before_ms = self.runs[..begun].last().map_or(0, |it| it.total_ms);
        // A run may follow a jump that is not in `total_ms` yet.
        (self.total_ms - before_ms).max(0)
    }

    /// Moves the timestamp of the record at `offset` back by its added age. A valid timestamp stays
    /// valid.
    pub(super) fn aged(&self, timestamp_ms: i64, offset: i64) -> i64 {
        let aged_ms = timestamp_ms.saturating_sub(self.added_ms(offset));
        aged_ms.max(timestamp_ms.min(1))
    }

    fn add_append(&mut self, first_offset: i64) {
        // The log was truncated, or belongs to a new topic of the same name.
        let kept = self
            .runs
            .partition_point(|it| it.first_offset < first_offset);
        self.runs.truncate(kept);
        let total_ms = self.total_ms;
        if self.runs.last().is_none_or(|it| it.total_ms != total_ms) {
            self.runs.push(Run {
                first_offset,
                total_ms,
            });
        }
    }
}

/// Notes that a leader is about to append at `offset`.
#[inline]
pub(super) fn note_append(partition: &TopicPartition, offset: i64) {
    if clock_jumps::total_ms() != 0 {
        note_append_after_jump(partition, offset);
    }
}

#[cold]
fn note_append_after_jump(partition: &TopicPartition, offset: i64) {
    let mut partitions = PARTITIONS.lock();
    let ages = partitions.entry(partition.clone()).or_default();
    ages.total_ms = clock_jumps::total_ms();
    ages.add_append(offset);
}

/// Removes the notes of all topics that `is_kept` does not accept.
pub(crate) fn retain_topics(is_kept: impl Fn(&str) -> bool) {
    PARTITIONS.lock().retain(|name, _| is_kept(&name.topic));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_ages_only_by_the_jumps_after_its_append() {
        let mut ages = RecordAges::default();
        for (jump_ms, offset) in [(1000, 5), (0, 6), (200, 8), (30, 8), (0, 9)] {
            ages.total_ms += jump_ms;
            ages.add_append(offset);
        }
        ages.total_ms += 4;
        let added = [4, 5, 7, 8, 99].map(|offset| ages.added_ms(offset));
        assert_eq!(added, [1234, 234, 234, 4, 4]);
        assert_eq!(ages.runs.len(), 2);
        assert_eq!([5000, 7, -1].map(|it| ages.aged(it, 5)), [4766, 1, -1]);
    }

    #[test]
    fn records_that_replace_others_are_new() {
        let mut ages = RecordAges::default();
        for offset in [5, 9, 3] {
            ages.total_ms += 100;
            ages.add_append(offset);
        }
        assert_eq!([2, 3, 6, 9].map(|it| ages.added_ms(it)), [300, 0, 0, 0]);
    }
}
