//! Records when this node was last in contact with a leader, and when it learned of each commit.
//! Health checks derive durations from these times, so no timer is needed.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Commits within this time share one entry.
const RESOLUTION: Duration = Duration::from_millis(500);
/// The number of entries that are kept, which covers at least eight minutes.
const COMMITS_MAX: usize = 1024;

/// The contact of this node with the leader of the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderContact {
    /// This node leads, or the silence of the leader is no longer than a normal election.
    Current,
    LostFor(Duration),
    /// This process has not had a leader yet.
    Never,
}

/// The times of contacts and commits.
#[derive(Debug, Default)]
pub(super) struct ContactHistory {
    last_contact: Option<Instant>,
    /// High watermarks in ascending order, each with the time at which it became known.
    commits: VecDeque<(Instant, i64)>,
}

impl ContactHistory {
    pub(super) fn record_contact(&mut self, now: Instant) {
        self.last_contact = Some(now);
    }

    pub(super) fn has_had_contact(&self) -> bool {
        self.last_contact.is_some()
    }

    pub(super) fn record_commit(&mut self, high_watermark: i64, now: Instant) {
        match self.commits.back_mut() {
            Some((_, known)) if *known >= high_watermark => {}
            Some((at, known)) if now < *at + RESOLUTION => *known = high_watermark,
            Some(_) | None => {
                if self.commits.len() == COMMITS_MAX {
                    self.commits.pop_front();
                }
                self.commits.push_back((now, high_watermark));
            }
        }
    }

    /// The contact of a node that does not lead. `election` is the longest normal silence.
    pub(super) fn contact(&self, election: Duration, now: Instant) -> LeaderContact {
        match self.last_contact.map(|at| now.duration_since(at)) {
            None => LeaderContact::Never,
            Some(silence) if silence > election => LeaderContact::LostFor(silence),
            Some(_) => LeaderContact::Current,
        }
    }

    /// For how long a committed record at or after `end_offset` has been known.
    pub(super) fn lag(&self, end_offset: i64, now: Instant) -> Duration {
        let missing = self.commits.iter().find(|(_, end)| *end > end_offset);
        missing.map_or(Duration::ZERO, |(at, _)| now.duration_since(*at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn contact_is_lost_only_after_the_time_of_an_election() {
        let mut history = ContactHistory::default();
        let start = clock::now();
        assert_eq!(history.contact(6 * SECOND, start), LeaderContact::Never);
        history.record_contact(start);
        let after = |seconds| history.contact(6 * SECOND, start + seconds * SECOND);
        assert_eq!(after(6), LeaderContact::Current);
        assert_eq!(after(7), LeaderContact::LostFor(7 * SECOND));
    }

    #[test]
    fn the_lag_is_the_age_of_the_oldest_missing_commit() {
        let mut history = ContactHistory::default();
        let start = clock::now();
        for (second, high_watermark) in [(0, 10), (0, 12), (5, 12), (6, -1), (20, 13)] {
            history.record_commit(high_watermark, start + second * SECOND);
        }
        let lags = [9, 11, 12, 13].map(|end| history.lag(end, start + 30 * SECOND).as_secs());
        assert_eq!(lags, [30, 30, 10, 0]);
    }

    #[test]
    fn the_history_is_bounded() {
        let mut history = ContactHistory::default();
        let start = clock::now();
        for second in 0..5000 {
            history.record_commit(second.into(), start + second * SECOND);
        }
        assert_eq!(history.commits.len(), COMMITS_MAX);
        assert_eq!(history.lag(0, start + 5000 * SECOND), 1024 * SECOND);
    }
}
