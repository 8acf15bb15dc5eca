//! How the lag of a group changes.
//!
//! A consumer commits only every few seconds, so its lag is a sawtooth even if it keeps up. The
//! trend is therefore the slope of a line through many samples, and only if it exceeds their noise.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The longest expected time between two commits: the default of `auto.commit.interval.ms`, plus a
/// second for the delays of a consumer.
const COMMIT_SECONDS: f64 = 6.0;
/// How long samples are kept for the trend. It covers several commits.
const WINDOW: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Trend {
    #[default]
    Unknown,
    Steady,
    /// The lag changes by this many records a second.
    Growing(f64),
    Shrinking(f64),
}

/// The recent lags of a group.
#[derive(Default)]
pub(super) struct LagHistory {
    points: VecDeque<(Instant, f64)>,
    partitions: usize,
}

impl LagHistory {
    /// Adds a sample of the total lag, summed over `partitions` partitions. The history restarts if
    /// the lag is unknown or that number changes, because the sums are then not comparable.
    pub(super) fn add(&mut self, now: Instant, lag: Option<f64>, partitions: usize) {
        if lag.is_none() || partitions != self.partitions {
            self.points.clear();
        }
        self.partitions = partitions;
        self.points.extend(lag.map(|lag| (now, lag)));
        while self.points.len() > 2 && now.duration_since(self.points[0].0) > WINDOW {
            self.points.pop_front();
        }
    }

    /// Fits a line to the samples by least squares, with x in seconds and y in records of lag.
    pub(super) fn trend(&self) -> Trend {
        let (Some((first, _)), Some((last, lag))) = (self.points.front(), self.points.back())
        else {
            return Trend::Unknown;
        };
        if first == last {
            return Trend::Unknown;
        }
        let count = self.points.len() as f64;
        let sum = |term: &dyn Fn(f64, f64) -> f64| {
            let points = self.points.iter();
            points
                .map(|(at, lag)| term(at.duration_since(*first).as_secs_f64(), *lag))
                .sum::<f64>()
        };
        let mean_x = sum(&|x, _| x) / count;
        let mean_y = sum(&|_, y| y) / count;
        let spread = sum(&|x, _| (x - mean_x).powi(2));
        let slope = sum(&|x, y| (x - mean_x) * (y - mean_y)) / spread;
        let residuals = sum(&|x, y| (y - mean_y - slope * (x - mean_x)).powi(2));
        // The standard error of the slope. A fitted line leaves `count - 2` degrees of freedom.
        let standard_error = (residuals / (count - 2.0).max(1.0) / spread).sqrt();
        let is_short = last.duration_since(*first).as_secs_f64() < COMMIT_SECONDS;
        // A slope within two standard errors, or of at most 0.01 records per second, is noise.
        if *lag == 0.0 || slope.abs() <= (2.0 * standard_error).max(0.01) {
            Trend::Steady
        } else if is_short && *lag <= slope * COMMIT_SECONDS {
            // The next commit may remove all of this lag.
            Trend::Unknown
        } else if slope > 0.0 {
            Trend::Growing(slope)
        } else {
            Trend::Shrinking(-slope)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    /// The trend after a sample every two seconds, up to `end`.
    fn trend_at(end: u32, lag_at: impl Fn(u32) -> u32) -> Trend {
        let mut history = LagHistory::default();
        let start = clock::now();
        for second in (0..=end).step_by(2) {
            let now = start + Duration::from_secs(second.into());
            history.add(now, Some(lag_at(second).into()), 1);
        }
        history.trend()
    }

    #[test]
    fn the_sawtooth_of_commits_is_steady_but_hides_no_growth() {
        for end in (10..60).step_by(2) {
            assert_eq!(
                trend_at(end, |at| 10 + at % 5 * 1000),
                Trend::Steady,
                "{end}"
            );
        }
        let trend = trend_at(60, |at| at * 300 + at % 5 * 1000);
        assert!(matches!(trend, Trend::Growing(250.0..350.0)), "{trend:?}");
    }

    #[test]
    fn the_rise_between_two_commits_is_no_growth() {
        assert_eq!(trend_at(2, |at| 3000 + at * 1000), Trend::Unknown);
        assert_eq!(trend_at(2, |at| 9000 + at * 1000), Trend::Growing(1000.0));
        assert_eq!(trend_at(6, |at| at * 1000), Trend::Growing(1000.0));
    }

    #[test]
    fn the_trend_follows_a_turn() {
        assert_eq!(trend_at(0, |_| 5), Trend::Unknown);
        let lag_at = |at: u32| 10_000 - at.abs_diff(60) * 100;
        assert_eq!(trend_at(60, lag_at), Trend::Growing(100.0));
        assert_eq!(trend_at(90, lag_at), Trend::Shrinking(100.0));
    }

    #[test]
    fn the_lag_of_a_further_partition_is_no_growth() {
        let mut history = LagHistory::default();
        let start = clock::now();
        history.add(start, Some(1.0), 1);
        history.add(start + Duration::from_secs(2), Some(9000.0), 2);
        assert_eq!(history.trend(), Trend::Unknown);
    }
}
