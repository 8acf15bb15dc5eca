//! Measures amounts, such as bytes or connections, against a limit for each second. Callers pass in
//! the time.
//!
//! As in Kafka, the amounts of a sliding window count, and the delay is the time in which the limit
//! would allow their excess (org.apache.kafka.common.metrics.stats.Rate, QuotaUtils). Kafka forgets
//! an amount that leaves the window, so many connections together exceed a limit, and a burst
//! repeats with each window. Here such an amount becomes a debt, which shrinks at the rate of the
//! limit, if the limit was exceeded while the amount was in the window.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The longest delay, which is the most milliseconds that a response can report.
const DELAY_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// The period over which a rate is measured (`quota.window.num`, `quota.window.size.seconds`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// The step by which the window moves.
    pub sample: Duration,
    /// The length without the sample that is being filled. A burst may use the limit for this time.
    pub span: Duration,
    /// The length of all samples.
    pub whole: Duration,
}

impl Window {
    pub fn new(samples: i32, sample_seconds: i32) -> Self {
        let sample = Duration::from_secs(sample_seconds.unsigned_abs().into());
        let span = sample * (samples.unsigned_abs().max(2) - 1);
        let whole = sample * samples.unsigned_abs();
        Self {
            sample,
            span,
            whole,
        }
    }
}

/// What a rate is compared with.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limit {
    pub per_second: f64,
    pub window: Window,
    /// The longest time that an amount still counts after it has left the window.
    pub debt_max: Duration,
}

impl Limit {
    /// A limit for callers that delay a sender by at most one sample. Such delays may never repay a
    /// debt, so the debt is limited to what one sample allows.
    pub fn with_short_delays(per_second: f64, window: Window) -> Self {
        Self {
            per_second,
            window,
            debt_max: window.sample,
        }
    }

    /// The amount that the limit allows in this time.
    pub fn amount_in(&self, time: Duration) -> f64 {
        self.per_second * time.as_secs_f64()
    }

    /// The time in which the limit allows this amount; zero for a negative amount.
    pub fn time_for(&self, amount: f64) -> Duration {
        if amount <= 0.0 {
            return Duration::ZERO;
        }
        let time = Duration::try_from_secs_f64(amount / self.per_second);
        time.map_or(DELAY_MAX, |time| time.min(DELAY_MAX))
    }
}

/// The recent amounts of one client, address or listener.
#[derive(Debug, Default)]
pub struct Rate {
    limit: Limit,
    /// The start and the amount of each sample in the window.
    samples: VecDeque<(Instant, f64)>,
    /// What remains of the amounts that have left the window, and when that was computed.
    debt: f64,
    debt_time: Option<Instant>,
    /// When an amount last exceeded the limit.
    excess_time: Option<Instant>,
}

impl Rate {
    /// Adds an amount. Returns how long its sender must wait to keep within the limit.
    pub fn record(&mut self, now: Instant, amount: f64, limit: Limit) -> Duration {
        self.update(now, limit);
        match self.samples.back_mut() {
            Some((began, sum)) if now.duration_since(*began) < limit.window.sample => {
                *sum += amount
            }
            Some(_) | None => self.samples.push_back((now, amount)),
        }
        let excess = self.excess();
        if excess > 0.0 {
            self.excess_time = self.excess_time.max(Some(now));
        }
        limit.time_for(excess)
    }

    /// Returns how long the sender of an amount must wait before it may add it: not at all unless
    /// the limit is exceeded already.
    pub fn delay_before(&mut self, now: Instant, amount: f64, limit: Limit) -> Duration {
        self.update(now, limit);
        let delay = limit.time_for(self.excess());
        if delay.is_zero() || self.debt > 0.0 {
            return delay;
        }
        // Nothing is repaid until the oldest sample leaves the window. Meanwhile, a sender that
        // waits for a small excess only would return again and again.
        let age = self.samples.front().map(|(began, _)| now - *began);
        let until_repayment = limit.window.span.saturating_sub(age.unwrap_or_default());
        delay + limit.time_for(amount).min(until_repayment)
    }

    /// The time in which the limit allows all that still counts.
    pub fn time_for_total(&mut self, now: Instant) -> Duration {
        self.move_window(now);
        self.limit.time_for(self.total())
    }

    /// The mean of the amounts in the window, over at least one sample (SimpleRate).
    pub fn per_second(&mut self, now: Instant) -> f64 {
        self.move_window(now);
        let Some((began, _)) = self.samples.front() else {
            return 0.0;
        };
        let time = now.duration_since(*began).max(self.limit.window.sample);
        self.samples.iter().map(|(_, sum)| sum).sum::<f64>() / time.as_secs_f64()
    }

    fn total(&self) -> f64 {
        self.debt + self.samples.iter().map(|(_, sum)| sum).sum::<f64>()
    }

    /// How far the amounts that still count exceed what the limit allows in the window. It is
    /// negative below the limit.
    fn excess(&self) -> f64 {
        self.total() - self.limit.amount_in(self.limit.window.span)
    }

    /// Moves the window to `now` and switches to `limit`, which may have changed.
    fn update(&mut self, now: Instant, limit: Limit) {
        self.move_window(now);
        // Traffic that a higher limit has allowed must not cause a long delay once the limit is
        // lowered.
        if limit.per_second < self.limit.per_second {
            let factor = limit.per_second / self.limit.per_second;
            self.debt *= factor;
            self.samples.iter_mut().for_each(|(_, sum)| *sum *= factor);
        }
        self.limit = limit;
    }

    /// Removes the samples that have left the window. A sample becomes debt if the limit was
    /// exceeded while it was in the window.
    fn move_window(&mut self, now: Instant) {
        let span = self.limit.window.span;
        while let Some(&(began, sum)) = self.samples.front()
            && now.duration_since(began) >= span
        {
            self.samples.pop_front();
            self.repay(began + span);
            if self.excess_time >= Some(began) {
                self.debt = (self.debt + sum).min(self.limit.amount_in(self.limit.debt_max));
            }
        }
        self.repay(now);
    }

    /// Reduces the debt at the rate of the limit, up to the time `until`. Threads read the clock
    /// before they lock a rate, so `until` may be earlier than in a previous call.
    fn repay(&mut self, until: Instant) {
        let since = self.debt_time.unwrap_or(until);
        self.debt = (self.debt - self.limit.amount_in(until.duration_since(since))).max(0.0);
        self.debt_time = Some(since.max(until));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(per_second: f64) -> Limit {
        Limit {
            per_second,
            window: Window::new(11, 1),
            debt_max: Duration::from_secs(600),
        }
    }

    /// An amount that is recorded some milliseconds after the start, under a limit.
    struct Usage {
        at_ms: u64,
        amount: f64,
        limit: Limit,
    }

    fn at(at_ms: u64, amount: f64, limit: Limit) -> Usage {
        Usage {
            at_ms,
            amount,
            limit,
        }
    }

    /// The delay in milliseconds after the last of several amounts.
    fn delay_after(amounts: impl IntoIterator<Item = Usage>) -> u128 {
        #[expect(clippy::disallowed_methods, reason = "any instant will do")]
        let start = Instant::now();
        let mut rate = Rate::default();
        let record =
            |it: Usage| rate.record(start + Duration::from_millis(it.at_ms), it.amount, it.limit);
        let delays: Vec<Duration> = amounts.into_iter().map(record).collect();
        delays.last().unwrap().as_millis()
    }

    #[test]
    fn a_steady_rate_below_the_limit_is_not_delayed() {
        assert_eq!(
            delay_after((0..600).map(|n| at(n * 210, 1.0, limit(5.0)))),
            0
        );
    }

    #[test]
    fn a_burst_is_delayed_once_it_exceeds_the_whole_window() {
        assert_eq!(delay_after([at(0, 50.0, limit(5.0))]), 0);
        assert_eq!(delay_after([at(0, 51.0, limit(5.0))]), 200);
        let spread = [at(0, 30.0, limit(5.0)), at(9000, 30.0, limit(5.0))];
        assert_eq!(delay_after(spread), 2000);
    }

    #[test]
    fn an_amount_that_has_left_the_window_shrinks_at_the_rate_of_the_limit() {
        let after = |ms| delay_after([at(0, 200.0, limit(5.0)), at(ms, 0.0, limit(5.0))]);
        assert_eq!([10_000, 25_000, 40_000].map(after), [30_000, 15_000, 0]);
    }

    #[test]
    fn repeated_bursts_within_the_limit_are_not_delayed() {
        assert_eq!(
            delay_after((0..5).map(|n| at(n * 13_000, 40.0, limit(5.0)))),
            0
        );
    }

    #[test]
    fn a_debt_is_limited() {
        let after = |ms, limit| delay_after([at(0, 1e9, limit), at(ms, 0.0, limit)]);
        assert_eq!(after(10_000, limit(5.0)), 590_000);
        let short = Limit::with_short_delays(5.0, Window::new(11, 1));
        assert_eq!(after(10_000, short), 0);
    }

    #[test]
    fn a_higher_limit_shortens_the_delay_and_a_lower_one_keeps_it() {
        let with = |new| delay_after([at(0, 96.0, limit(4.0)), at(1, 0.0, limit(new))]);
        assert_eq!([4.0, 8.0, 0.5].map(with), [14_000, 2000, 14_000]);
    }

    #[test]
    fn extreme_limits_and_windows_do_not_overflow() {
        let tiny = limit(f64::MIN_POSITIVE);
        assert_eq!(delay_after([at(0, 1e9, tiny)]), DELAY_MAX.as_millis());
        let long = Limit::with_short_delays(1.0, Window::new(i32::MAX, i32::MAX));
        assert_eq!(delay_after([at(0, 1e9, long), at(5000, 1e9, long)]), 0);
    }
}
