//! Hands out records: the lowest available offsets first, and new ones as far as the window of
//! locks reaches (SharePartition.acquire).
//!
//! The window is the range from the start offset to the highest offset handed out. The group's
//! limit of record locks bounds its length.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use super::state::SharePartition;
use super::window::{Entry, Lock, State};
use barnabas_log::batch_list::ListedBatch;
use barnabas_protocol::messages::share_fetch::AcquiredRecords;

/// The most offsets by which the end of a batch may extend the window beyond the limit of locks. A
/// compressed batch can have millions of records, and a client can give each its own state. With
/// this bound, the ranges of any window fit into one record of the share coordinator.
pub(super) const OVERSHOOT_MAX: i64 = 20_000;

/// How the number of records is limited (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// The limit is rounded up to the end of a batch.
    BatchOptimized,
    RecordLimit,
}

/// The records that a member asks for.
#[derive(Clone, Debug)]
pub struct Demand {
    pub member: Arc<str>,
    pub mode: AcquireMode,
    pub max_records: i64,
    /// New records are divided into ranges of about this size.
    pub batch_size: i64,
}

/// The part of the log that a fetch should read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) offset: i64,
    /// The number of offsets from there.
    pub(crate) span: i64,
}

impl SharePartition {
    /// The lowest offset that may be acquired once the log has it; `None` while the window is full.
    pub(crate) fn next_offset(&self) -> Option<i64> {
        let again = self.acquirable().next().map(|it| it.offsets.start);
        again.or_else(|| (self.room() > 0).then(|| self.window.end()))
    }

    /// What the log must supply for up to `max_records` records.
    pub(crate) fn wanted(&self, max_records: i64) -> Option<Wanted> {
        let offset = self.next_offset()?;
        let mut end = offset;
        let mut left = max_records;
        for entry in self.acquirable() {
            let taken = entry.len().min(left);
            end = entry.offsets.start + taken;
            left -= taken;
            if left == 0 {
                break;
            }
        }
        if left > 0 && self.room() > 0 {
            end = self.window.end() + left.min(self.room());
        }
        let span = end.min(self.bound()) - offset;
        Some(Wanted { offset, span })
    }

    /// Acquires records of `batches`, which a read from `offset` has returned. The state may have
    /// changed since the offset was chosen.
    pub(crate) fn acquire(
        &mut self,
        demand: &Demand,
        offset: i64,
        batches: &[ListedBatch],
        now: Instant,
    ) -> Vec<AcquiredRecords> {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Vec::new();
        };
        if offset > self.window.end() {
            // The batches were read for another state, such as one from before a reload. The
            // offsets between the window and `offset` were not read, and must not be archived as
            // missing.
            return Vec::new();
        }
        self.archive_missing(offset..first.offsets.start, batches);
        let mut selection = Selection::new(demand, batches, self.settings.delivery_count_limit);
        let offsets = first.offsets.start..last.offsets.end.min(self.bound());
        selection.add(self.window.overlapping(&offsets), &offsets);
        if selection.wants_more() && self.room() > 0 {
            let new = self.window.end()..offsets.end;
            selection.records_left = selection.records_left.min(self.room());
            self.admit(demand, selection.records_left, batches);
            selection.add(self.window.overlapping(&new), &new);
        }
        self.lock(&selection.parts, &demand.member, now);
        let acquired = selection
            .parts
            .iter()
            .map(|(offsets, count)| AcquiredRecords {
                first_offset: offsets.start,
                last_offset: offsets.end - 1,
                delivery_count: *count,
            });
        acquired.collect()
    }

    /// The entries of the window whose records may be handed out now.
    fn acquirable(&self) -> impl Iterator<Item = &Entry> {
        let entries = self.window.entries().iter();
        let bound = self.bound();
        entries.filter(move |it| it.is_acquirable() && it.offsets.start < bound)
    }

    /// The offset at which the window reaches the limit of locks.
    fn limit(&self) -> i64 {
        let locks_max = self.settings.record_locks_max.into();
        self.window.start().saturating_add(locks_max)
    }

    /// The number of offsets that may still enter the window.
    fn room(&self) -> i64 {
        self.limit() - self.window.end()
    }

    /// No record from this offset on is handed out, even if a loaded window has it.
    fn bound(&self) -> i64 {
        self.limit().saturating_add(OVERSHOOT_MAX)
    }

    /// Archives the available offsets that compaction has removed, and those of aborted batches.
    fn archive_missing(&mut self, removed: Range<i64>, batches: &[ListedBatch]) {
        self.window.extend_to(removed.end);
        let aborted = batches.iter().filter(|it| it.is_aborted);
        let missing = [removed]
            .into_iter()
            .chain(aborted.map(|it| it.offsets.clone()));
        let parts = missing.filter(|it| !it.is_empty()).map(|it| (it, ()));
        self.window
            .change_parts(&Vec::from_iter(parts), |entry, ()| {
                if entry.is_acquirable() {
                    entry.move_to(State::Archived);
                }
            });
    }

    /// Extends the window by whole batches, until it has `records` new records or is full. The
    /// offsets between batches count as records; clients acknowledge them as gaps.
    fn admit(&mut self, demand: &Demand, mut records: i64, batches: &[ListedBatch]) {
        let limit = self.limit();
        let bound = self.bound();
        let mut end = self.window.end();
        for batch in batches {
            if batch.offsets.end <= end {
                continue;
            }
            let first = batch.offsets.start.max(end);
            if first >= limit || first - end >= records {
                break;
            }
            let batch_end = batch.offsets.end.min(bound);
            if batch.is_aborted {
                self.window.extend_to(end);
                let mut aborted = Entry::new(end..batch_end);
                aborted.move_to(State::Archived);
                self.window.push(aborted);
            } else {
                let is_long = first - self.window.end() >= demand.batch_size;
                if is_long && demand.mode == AcquireMode::BatchOptimized {
                    self.window.extend_to(first);
                }
                records -= batch_end - end;
            }
            end = batch_end;
        }
        self.window.extend_to(end);
    }

    /// Locks the offsets in `parts` for `member`, and sets their delivery counts. Ranges that the
    /// member has lost earlier and now gets again are removed from `lost_locks`.
    fn lock(&mut self, parts: &[(Range<i64>, i16)], member: &Arc<str>, now: Instant) {
        let deadline = now + self.settings.lock_duration;
        self.window.change_parts(parts, |entry, count| {
            let member = member.clone();
            entry.state = State::Acquired;
            entry.count = *count;
            entry.lock = Some(Lock { member, deadline });
        });
        self.lost_locks.retain(|(loser, lost)| {
            let next = parts.partition_point(|(it, _)| it.end <= lost.start);
            loser != member || parts.get(next).is_none_or(|(it, _)| it.start >= lost.end)
        });
    }
}

/// Chooses the records of one response.
///
/// Records that have failed often, the suspects, are delivered apart from others and in ever
/// smaller groups. One record that crashes its consumers then does not take its neighbours to the
/// delivery limit.
struct Selection<'a> {
    mode: AcquireMode,
    batches: &'a [ListedBatch],
    delivery_limit: i16,
    records_left: i64,
    /// The offset before which the response ends; `i64::MAX` until that is decided.
    end: i64,
    /// The batch of records that have failed often, and how many more of them may follow.
    suspects: Option<(Range<i64>, i64)>,
    /// The chosen offsets with their new delivery counts.
    parts: Vec<(Range<i64>, i16)>,
}

impl<'a> Selection<'a> {
    fn new(demand: &Demand, batches: &'a [ListedBatch], delivery_limit: i16) -> Self {
        Self {
            mode: demand.mode,
            batches,
            delivery_limit,
            records_left: demand.max_records,
            end: i64::MAX,
            suspects: None,
            parts: Vec::new(),
        }
    }

    fn wants_more(&self) -> bool {
        self.end == i64::MAX && self.suspects.is_none()
    }

    /// Chooses acquirable records of `entries` that lie in `within`, until the response is full.
    fn add(&mut self, entries: &[Entry], within: &Range<i64>) {
        for entry in entries.iter().filter(|it| it.is_acquirable()) {
            let first = entry.offsets.start.max(within.start);
            let allowed = self.allowance(entry);
            if first >= self.end || allowed == 0 {
                self.end = self.end.min(first);
                return;
            }
            let len = (entry.offsets.end.min(within.end) - first).min(allowed);
            if (1..=len).contains(&self.records_left) {
                self.end = self.round_up(first + self.records_left);
            }
            let len = len.min(self.end - first);
            self.records_left -= len;
            if let Some((_, left)) = &mut self.suspects {
                *left -= len;
            }
            self.parts
                .push((first..first + len, entry.count.saturating_add(1)));
        }
    }

    /// Returns the most records of an entry that may join those chosen so far. Records are suspects
    /// once they have used half of their deliveries; the first of them start `self.suspects`.
    fn allowance(&mut self, entry: &Entry) -> i64 {
        let suspect_count = ((self.delivery_limit + 1) / 2).max(2);
        let is_last_delivery = self.delivery_limit > 2 && entry.count >= self.delivery_limit - 1;
        if let Some((batch, left)) = &self.suspects {
            // Only records of the same batch follow suspects, and a last delivery is alone.
            let may_follow = *batch == entry.batch && !is_last_delivery;
            return if may_follow { *left } else { 0 };
        }
        if entry.count < suspect_count {
            return i64::MAX;
        }
        if !self.parts.is_empty() {
            // Suspects wait for a response of their own.
            return 0;
        }
        // Each further failure halves the part of the batch that is delivered together. The cap
        // keeps the shift within the width of an `i64`.
        let halvings = (entry.count - suspect_count + 1).min(62);
        let part = (entry.batch.end - entry.batch.start) >> halvings;
        let allowed = if is_last_delivery { 1 } else { part.max(1) };
        self.suspects = Some((entry.batch.clone(), allowed));
        allowed
    }

    /// Moves `end` to the end of its batch in the batch-optimized mode.
    fn round_up(&self, end: i64) -> i64 {
        let batch = self
            .batches
            .iter()
            .find(|it| it.offsets.contains(&(end - 1)));
        let batch = batch.filter(|_| self.mode == AcquireMode::BatchOptimized);
        batch.map_or(end, |it| it.offsets.end)
    }
}
