//! Records that are deleted before a group has read them: what nodes store and send about them,
//! and the one definition that the metrics, the console and the tools share.
//!
//! A group loses records in two steps. First the log start passes its committed offset, which
//! anybody can compute from the two offsets. Then its consumer skips the gap and commits, and the
//! offsets look healthy again. So the coordinator counts the skipped records in an
//! [`OffsetHistory`] beside the offset. `docs/internals/lost-records.md` has the reasons.

use std::ops::{Add, Range};
use std::sync::Arc;

use crate::codec::message;
use barnabas_base::TopicId;

/// How long a history remembers the last skip, and the last rewind or jump.
const HISTORY_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// From this share of its retention on, a record is about to be deleted. The alert
/// `BarnabasGroupNearRetention` has the same threshold.
const NEAR_SHARE: f64 = 0.75;

message! {
    /// What has happened to the offset of a group in one partition. The default is nothing.
    pub struct OffsetHistory {
        skipped: i64,
        skipped_at_ms: i64,
        // The end of the records that a group had read when it went back.
        rewound_from: i64,
        // Offsets that the group has passed without reading them, by a reset or after a skip.
        jumped_from: i64,
        jumped_to: i64,
        // The time of the last rewind or jump.
        moved_at_ms: i64,
    }

    /// When retention deletes a record. The default is never.
    pub struct RetentionForecast {
        // `i64::MAX` if no limit is in sight.
        remaining_ms: i64 = i64::MAX,
        // How much of `retention.ms` or `retention.bytes` is used up, from 0 to 1.
        used_share: f64,
    }

    /// The positions at which a client reads, for another broker.
    pub struct ReadReport {
        client_id: Arc<str>,
        // Known only for the offsets at which a member begins.
        group: Option<Arc<str>>,
        // Offsets at which the client is about to begin, for their leader to check.
        starts: Vec<ReadPosition>,
        misses: Vec<Miss>,
    }

    pub struct ReadPosition {
        topic_id: TopicId,
        partition: i32,
        offset: i64,
    }

    /// A client wanted to read at a position, but the log began at `log_start`.
    pub struct Miss {
        position: ReadPosition,
        log_start: i64,
        log_end: i64,
    }
}

/// The offsets that a client has found deleted, and the end of the log at that time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub offsets: Range<i64>,
    pub log_end: i64,
}

/// A commit that replaces an offset.
pub struct Commit<'a> {
    pub from: i64,
    pub to: i64,
    /// Whether the committer is known to be no consumer.
    pub is_reset: bool,
    /// The gaps that the committer has met, sorted by their start.
    pub gaps: &'a [Gap],
}

impl Eq for OffsetHistory {}

impl OffsetHistory {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The history without the events that are too old.
    #[must_use]
    pub fn recent(mut self, now_ms: i64) -> Self {
        if now_ms.saturating_sub(self.skipped_at_ms) >= HISTORY_MS {
            self.skipped = 0;
            self.skipped_at_ms = 0;
        }
        if now_ms.saturating_sub(self.moved_at_ms) >= HISTORY_MS {
            self.rewound_from = 0;
            self.jumped_from = 0;
            self.jumped_to = 0;
            self.moved_at_ms = 0;
        }
        self
    }

    #[must_use]
    pub fn after_commit(self, commit: &Commit<'_>, now_ms: i64) -> Self {
        let mut history = self.recent(now_ms);
        // A gap below the old offset was met by a seek, or by another group.
        let is_own = |it: &&Gap| !commit.is_reset && (0..=it.offsets.start).contains(&commit.from);
        let gaps = commit.gaps.iter().filter(is_own);
        let log_end = gaps.clone().map(|it| it.log_end).max();
        let first_unread = history.first_unread(commit.from, log_end.unwrap_or(i64::MAX));

        // KafkaJS answers a miss by committing a negative offset, which stands for a reset.
        let reached = if commit.to < 0 { i64::MAX } else { commit.to };
        let mut counted_end = first_unread;
        let mut skipped = 0;
        for Gap { offsets, .. } in gaps.filter(|it| it.offsets.start < reached) {
            let end = offsets.end.min(reached).max(counted_end);
            skipped += end - offsets.start.clamp(counted_end, end);
            counted_end = end;
        }
        if is_loss(skipped) {
            history.skipped = history.skipped.saturating_add(skipped);
            history.skipped_at_ms = now_ms;
            // With `auto.offset.reset=latest`, the consumer has also passed records that exist.
            history.jump(counted_end..reached, now_ms);
        } else if commit.to < first_unread {
            history.rewind(first_unread, commit.to, now_ms);
        } else if commit.is_reset {
            history.jump(first_unread.max(0)..commit.to, now_ms);
        } else {
            history.rewound_from = 0;
        }
        if history.rewound_from == 0 && history.jumped_to == 0 {
            history.moved_at_ms = 0;
        }
        history
    }

    /// Notes that the group has passed these offsets unread. Several jumps count as one long one.
    fn jump(&mut self, offsets: Range<i64>, now_ms: i64) {
        self.rewound_from = 0;
        if offsets.is_empty() {
            return;
        }
        if self.jumped_to == 0 {
            self.jumped_from = offsets.start;
        }
        self.jumped_to = offsets.end;
        self.moved_at_ms = now_ms;
    }

    /// Notes that the group is at `offset`, although it had come as far as `furthest`.
    fn rewind(&mut self, furthest: i64, offset: i64, now_ms: i64) {
        let mut read_end = furthest;
        if offset < self.jumped_to {
            read_end = furthest.min(self.jumped_from);
            self.jumped_from = 0;
            self.jumped_to = 0;
        }
        if read_end > self.rewound_from {
            self.moved_at_ms = now_ms;
        }
        self.rewound_from = if read_end > offset { read_end } else { 0 };
    }

    /// The offset of the first record that the group has never read, and that the log still has.
    pub fn next_unread(&self, committed: i64, log: &Range<i64>) -> Option<i64> {
        Some(self.first_unread(committed, log.end).max(log.start)).filter(|it| *it < log.end)
    }

    fn first_unread(&self, committed: i64, log_end: i64) -> i64 {
        // An offset beyond the log was a mistake, and shows nothing about what was read.
        if self.rewound_from <= log_end {
            committed.max(self.rewound_from)
        } else {
            committed
        }
    }
}

/// Whether a gap of so many offsets counts. Consumers of a transactional topic often commit the
/// offset of the marker that follows their last record, so a single offset is usually no record.
fn is_loss(offsets: i64) -> bool {
    offsets > 1
}

/// The share of a log that lies at or after `offset`, in millionths. If not all offsets can get a
/// forecast, those with the largest share do.
pub fn unread_millionths(offset: i64, log: &Range<i64>) -> i64 {
    let unread = i128::from(log.end) - i128::from(offset);
    let all = (i128::from(log.end) - i128::from(log.start)).max(1);
    i64::try_from(unread * 1_000_000 / all).unwrap_or(i64::MAX)
}

/// The histories of a group in the partitions of one topic. Most are empty and take no memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetHistories(Box<[(i32, OffsetHistory)]>);

impl OffsetHistories {
    pub fn of(&self, partition: i32) -> OffsetHistory {
        let found = self.0.binary_search_by_key(&partition, |it| it.0);
        found.map(|at| self.0[at].1.clone()).unwrap_or_default()
    }
}

impl FromIterator<(i32, OffsetHistory)> for OffsetHistories {
    fn from_iter<I: IntoIterator<Item = (i32, OffsetHistory)>>(histories: I) -> Self {
        let mut kept: Box<[_]> = histories
            .into_iter()
            .filter(|it| !it.1.is_empty())
            .collect();
        kept.sort_by_key(|it| it.0);
        Self(kept)
    }
}

impl RetentionForecast {
    /// `None` if no limit is in sight.
    pub fn remaining_seconds(&self) -> Option<f64> {
        (self.remaining_ms < i64::MAX).then(|| self.remaining_ms as f64 / 1000.0)
    }

    pub fn is_near(&self) -> bool {
        self.used_share > NEAR_SHARE
    }

    /// The earlier time and the larger share of two forecasts.
    #[must_use]
    pub fn worse(&self, other: &Self) -> Self {
        Self {
            remaining_ms: self.remaining_ms.min(other.remaining_ms),
            used_share: self.used_share.max(other.used_share),
        }
    }
}

/// What a group has lost to deletions, and what it will lose next, in one partition or in several.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Losses {
    /// The deleted records that the group has neither read nor skipped yet.
    pub overtaken: i64,
    /// The deleted records that the group has skipped.
    pub skipped: i64,
    pub skipped_at_ms: Option<i64>,
    /// The forecast for the unread record that is deleted first.
    pub forecast: RetentionForecast,
    /// Whether the offsets of a log are unknown, so that more may be lost.
    pub lacks_logs: bool,
    /// Whether a forecast is unknown, so that a record may be deleted earlier.
    pub lacks_forecasts: bool,
}

impl Losses {
    /// The losses at one committed offset. `log` reaches from the log start to the high watermark.
    /// `forecast_at` returns the forecast for an offset of that log, if it is known.
    pub fn at(
        committed: i64,
        history: &OffsetHistory,
        log: Option<Range<i64>>,
        forecast_at: &dyn Fn(i64) -> Option<RetentionForecast>,
    ) -> Self {
        let mut losses = Self {
            skipped: history.skipped,
            skipped_at_ms: (history.skipped > 0).then_some(history.skipped_at_ms),
            lacks_logs: log.is_none(),
            lacks_forecasts: log.is_none(),
            ..Self::default()
        };
        let Some(log) = log else {
            return losses;
        };
        let gap = log
            .start
            .saturating_sub(history.first_unread(committed, log.end));
        if is_loss(gap) {
            losses.overtaken = gap;
        }
        if let Some(offset) = history.next_unread(committed, &log) {
            let forecast = forecast_at(offset);
            losses.lacks_forecasts = forecast.is_none();
            losses.forecast = forecast.unwrap_or_default();
        }
        losses
    }

    /// All records that were deleted before the group read them.
    pub fn records(&self) -> i64 {
        self.overtaken.saturating_add(self.skipped)
    }

    /// Whether somebody should act. A group that does not run may be abandoned, so it counts only
    /// if it has gone on after a loss.
    pub fn is_alarming(&self, is_running: bool) -> bool {
        self.skipped > 0 || (is_running && (self.overtaken > 0 || self.forecast.is_near()))
    }
}

impl Add for Losses {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            overtaken: self.overtaken.saturating_add(other.overtaken),
            skipped: self.skipped.saturating_add(other.skipped),
            skipped_at_ms: self.skipped_at_ms.max(other.skipped_at_ms),
            forecast: self.forecast.worse(&other.forecast),
            lacks_logs: self.lacks_logs || other.lacks_logs,
            lacks_forecasts: self.lacks_forecasts || other.lacks_forecasts,
        }
    }
}

impl std::iter::Sum for Losses {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Add::add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 10 * HISTORY_MS;

    /// The history after commits of these offsets, by a client with these misses.
    fn after(offsets: &[i64], misses: &[(i64, i64)]) -> OffsetHistory {
        let gap = |(start, end): &(i64, i64)| Gap {
            offsets: *start..*end,
            log_end: 1000,
        };
        let gaps = Vec::from_iter(misses.iter().map(gap));
        let commits = offsets.windows(2).map(|it| Commit {
            from: it[0],
            to: it[1],
            is_reset: false,
            gaps: &gaps,
        });
        commits.fold(OffsetHistory::default(), |history, it| {
            history.after_commit(&it, NOW)
        })
    }

    fn reset(history: OffsetHistory, from: i64, to: i64) -> OffsetHistory {
        let gaps = &[Gap {
            offsets: 100..300,
            log_end: 1000,
        }];
        let is_reset = true;
        history.after_commit(
            &Commit {
                from,
                to,
                is_reset,
                gaps,
            },
            NOW,
        )
    }

    fn lost(committed: i64, history: &OffsetHistory, log: Range<i64>) -> i64 {
        Losses::at(committed, history, Some(log), &|_| None).records()
    }

    #[test]
    fn a_loss_is_the_same_before_and_after_the_consumer_has_skipped_it() {
        assert_eq!(lost(100, &after(&[100], &[]), 900..1000), 800);
        let history = after(&[100, 950, 1000], &[(100, 900)]);
        assert_eq!(lost(1000, &history, 900..1000), 800);
        assert_eq!(lost(1000, &history, 1200..2000), 1000);
    }

    #[test]
    fn records_that_the_consumer_had_fetched_before_their_deletion_are_not_skipped() {
        assert_eq!(after(&[100, 300, 950], &[(500, 900)]).skipped, 400);
        assert_eq!(after(&[100, 950], &[]).skipped, 0);
    }

    #[test]
    fn a_skip_by_way_of_a_negative_offset_counts_once() {
        assert_eq!(after(&[100, -2, 950], &[(100, 900)]).skipped, 800);
    }

    #[test]
    fn overlapping_misses_count_once() {
        let misses = [(100, 500), (100, 900), (300, 400), (950, 980), (2000, 3000)];
        assert_eq!(after(&[100, 1000], &misses).skipped, 830);
    }

    #[test]
    fn a_seek_to_deleted_records_loses_none() {
        assert_eq!(after(&[500, 1000], &[(0, 900)]).skipped, 0);
        assert_eq!(after(&[-1, 1000], &[(0, 900)]).skipped, 0);
    }

    #[test]
    fn a_group_that_goes_back_loses_only_what_it_has_never_read() {
        let rewound = after(&[700, 0, 100], &[]);
        assert_eq!(lost(100, &rewound, 600..1000), 0);
        assert_eq!(lost(100, &rewound, 900..1000), 200);
        assert_eq!(rewound.next_unread(100, &(0..1000)), Some(700));
        assert_eq!(rewound.next_unread(100, &(0..700)), None);
        assert_eq!(after(&[700, 0, 950], &[(0, 900)]).skipped, 200);
        assert!(after(&[700, 0, 700], &[]).is_empty());
    }

    #[test]
    fn an_offset_beyond_the_log_hides_no_loss() {
        assert_eq!(lost(100, &after(&[i64::MAX, 100], &[]), 900..1000), 800);
        assert_eq!(after(&[i64::MAX, 100, 950], &[(100, 900)]).skipped, 800);
    }

    #[test]
    fn records_that_a_group_has_jumped_over_are_unread_when_it_returns() {
        let at_latest = after(&[100, 1000], &[(100, 300)]);
        assert_eq!(lost(300, &reset(at_latest, 1000, 300), 900..1000), 800);
        let forward = reset(OffsetHistory::default(), 100, 1000);
        assert_eq!(lost(1000, &forward, 900..1000), 0);
        assert_eq!(lost(0, &reset(forward.clone(), 1000, 0), 900..1000), 800);
        assert!(reset(forward, 1000, 100).is_empty());
    }

    #[test]
    fn the_marker_after_the_last_record_is_no_loss() {
        assert_eq!(lost(999, &OffsetHistory::default(), 1000..1000), 0);
        assert!(after(&[999, 1010], &[(999, 1000)]).is_empty());
    }

    #[test]
    fn a_history_ends_a_week_after_its_last_event() {
        let history = after(&[100, 950, 0], &[(100, 900)]);
        assert_eq!(history.clone().recent(NOW + HISTORY_MS - 1), history);
        assert!(history.recent(NOW + HISTORY_MS).is_empty());
    }
}
