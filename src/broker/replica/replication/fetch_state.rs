//! When a follower fetches a partition, and where it truncates its log (AbstractFetcherThread).
//! Decisions without I/O.
//!
//! ```text
//!            request                success
//! Delayed ────────────> Probing ─────────────> Fetching
//!    ^                     │ failure               │ failure
//!    └─────────────────────┴───────────────────────┘
//! ```
//!
//! A partition starts as `Probing`. A request with such a partition must not wait for records: a
//! leader that has not learned of the topic yet would report that only at the end of the wait.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use barnabas_base::Backoff;
use barnabas_log::leader_epochs::EpochEnd;
use barnabas_log::remote_part::History;
use barnabas_protocol::follower_fetch::FollowerPosition;

/// The state of one partition in its fetcher, during one leader epoch.
#[derive(Clone, Copy, Debug)]
pub(super) enum FetchState {
    Probing(Backoff),
    Fetching,
    Delayed { until: Instant, backoff: Backoff },
}

impl FetchState {
    pub(super) fn new() -> Self {
        Self::Probing(BACKOFF)
    }

    /// Whether a failure keeps the partition out of requests.
    pub(super) fn is_delayed(&self, now: Instant) -> bool {
        matches!(*self, Self::Delayed { until, .. } if now < until)
    }

    /// Returns whether the partition is part of the next request, and reduces the time for which
    /// that request may wait.
    pub(super) fn join_request(&mut self, wait_max: &mut Duration, now: Instant) -> bool {
        match *self {
            Self::Fetching => true,
            Self::Delayed { until, .. } if now < until => {
                *wait_max = (until - now).min(*wait_max);
                false
            }
            Self::Delayed { backoff, .. } | Self::Probing(backoff) => {
                *self = Self::Probing(backoff);
                *wait_max = Duration::ZERO;
                true
            }
        }
    }

    /// Ends a request, after its failures were recorded.
    pub(super) fn finish_request(&mut self) {
        if let Self::Probing(_) = self {
            *self = Self::Fetching;
        }
    }

    /// Delays the partition. Returns whether the failure should be logged.
    pub(super) fn fail(&mut self, delay_max: Duration, now: Instant) -> bool {
        let mut backoff = match *self {
            Self::Probing(backoff) | Self::Delayed { backoff, .. } => backoff,
            Self::Fetching => BACKOFF,
        };
        let until = now + backoff.next_delay(delay_max);
        *self = Self::Delayed { until, backoff };
        has_become_lasting(&backoff)
    }
}

/// Delays that grow slowly from a millisecond. Most failures end within milliseconds, when both
/// nodes have the same metadata, and producers wait meanwhile.
pub(super) const BACKOFF: Backoff =
    Backoff::growing(Duration::from_millis(1), 125, Duration::from_millis(1));

/// The number of failures whose delays add up to more than a second.
const LASTING_FAILURES: u32 = 20;

/// True once in a series of failures, when a change of leader no longer explains them.
pub(super) fn has_become_lasting(backoff: &Backoff) -> bool {
    backoff.failures() == LASTING_FAILURES
}

/// How a follower removes records from its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Truncation {
    /// The records from this offset on are removed.
    To(i64),
    /// All records are removed, and the log continues at this offset.
    RestartAt(i64),
    /// All records are removed, because the leader may no longer have a marker that they need.
    AfterMissedMarker,
    /// All records are removed, and the log continues behind the part that is in remote storage.
    BehindRemotePart(Arc<History>),
}

impl Truncation {
    /// The offset from which a log that ends at `log_end` gives up records for good, if it does.
    pub(super) fn gives_up_from(&self, log_end: i64) -> Option<i64> {
        match self {
            Self::To(offset) => Some(*offset),
            Self::BehindRemotePart(history) => Some(history.end_offset).filter(|it| *it < log_end),
            Self::RestartAt(_) | Self::AfterMissedMarker => None,
        }
    }

    /// Records from before Kafka 0.11 have no epoch by which the leader could find a divergence, so
    /// only the committed ones are kept.
    pub(super) fn before_first_fetch(own: &FollowerPosition, high_watermark: i64) -> Option<Self> {
        let has_uncommitted = high_watermark < own.log_end_offset;
        (own.last_epoch.is_none() && has_uncommitted).then_some(Self::To(high_watermark))
    }

    /// The truncation for a diverging epoch with these ends in both logs. If the follower lacks
    /// that epoch, the next fetch compares an earlier one (KIP-279). `None` if the response
    /// contradicts the position.
    pub(super) fn after_divergence(
        own: &FollowerPosition,
        own_epoch_end: EpochEnd,
        leader_epoch_end_offset: i64,
    ) -> Option<Self> {
        // Both logs can agree only as far as both have records of this epoch. A result at or beyond
        // the log end would remove nothing, and the same response would come again.
        let shared_end = own_epoch_end.end_offset.min(leader_epoch_end_offset);
        let is_inside = (0..own.log_end_offset).contains(&shared_end);
        is_inside.then_some(Self::To(shared_end))
    }

    /// The truncation after OFFSET_OUT_OF_RANGE; `None` if the position is in range by now.
    pub(super) fn into_range(own: &FollowerPosition, leader: Range<i64>) -> Option<Self> {
        if leader.end < own.log_end_offset {
            return Some(Self::To(leader.end));
        }
        (leader.start > own.log_end_offset).then_some(Self::RestartAt(leader.start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::LeaderEpoch;
    use barnabas_log::leader_epochs::LeaderEpochs;
    use barnabas_os::clock;

    const SECOND: Duration = Duration::from_secs(1);

    /// Whether the partition is in a request, and how many milliseconds that may wait.
    fn request(state: &mut FetchState, now: Instant) -> (bool, u128) {
        let mut wait = SECOND / 2;
        (state.join_request(&mut wait, now), wait.as_millis())
    }

    fn position(log_end_offset: i64, last_epoch: Option<LeaderEpoch>) -> FollowerPosition {
        FollowerPosition {
            leader_epoch: LeaderEpoch(9),
            log_start_offset: 0,
            log_end_offset,
            last_epoch,
            bytes_max: i32::MAX,
        }
    }

    #[test]
    fn a_follower_that_is_ahead_of_its_leader_retries_after_a_millisecond() {
        let mut state = FetchState::new();
        let now = clock::now();
        assert_eq!(request(&mut state, now), (true, 0));
        state.fail(SECOND, now);
        state.finish_request();
        assert_eq!(request(&mut state, now), (false, 1));
        let now = now + SECOND / 1000;
        assert_eq!(request(&mut state, now), (true, 0));
        state.finish_request();
        assert_eq!(request(&mut state, now), (true, 500));
    }

    #[test]
    fn a_lasting_failure_reaches_the_longest_delay_and_is_logged_once() {
        let mut state = FetchState::new();
        let now = clock::now();
        assert_eq!((0..100).filter(|_| state.fail(SECOND, now)).count(), 1);
        assert_eq!(request(&mut state, now + SECOND * 9 / 10), (false, 100));
        assert_eq!(request(&mut state, now + SECOND), (true, 0));
        state.finish_request();
        state.fail(SECOND, now);
        assert_eq!(request(&mut state, now), (false, 1));
    }

    #[test]
    fn logs_with_alternating_epochs_are_truncated_to_their_common_prefix() {
        let leader = LeaderEpochs::load([(0, 0), (1, 10), (3, 14), (5, 30)]);
        let own = LeaderEpochs::load([(0, 0), (2, 12), (4, 20)]);
        let mut end = 25;
        for expected in [Some(20), Some(12), Some(10), None] {
            let position = position(end, own.epoch_at(end - 1));
            let diverging = leader.end_offset_of(position.last_epoch.unwrap(), 40);
            let own_end = own.end_offset_of(diverging.epoch, end);
            let found = Truncation::after_divergence(&position, own_end, diverging.end_offset);
            assert_eq!(found, expected.map(Truncation::To));
            end = expected.unwrap_or(end);
        }
    }

    #[test]
    fn an_epoch_that_the_follower_never_reached_truncates_nothing() {
        let own = position(10, Some(LeaderEpoch(1)));
        let found = Truncation::after_divergence(&own, EpochEnd::UNKNOWN, 5);
        assert_eq!(found, None);
    }

    #[test]
    fn a_position_outside_the_log_of_the_leader_moves_to_its_nearer_end() {
        let moved = |end| Truncation::into_range(&position(end, None), 10..20);
        assert_eq!(moved(9), Some(Truncation::RestartAt(10)));
        assert_eq!((moved(10), moved(20)), (None, None));
        assert_eq!(moved(21), Some(Truncation::To(20)));
    }

    #[test]
    fn only_a_log_without_epochs_is_truncated_to_its_high_watermark() {
        let first = |epoch| Truncation::before_first_fetch(&position(10, epoch), 7);
        assert_eq!(first(None), Some(Truncation::To(7)));
        assert_eq!(first(Some(LeaderEpoch(0))), None);
    }
}
