//! Limits the I/O of background work in bytes per second, like Kafka's `Throttler`.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use barnabas_os::clock;
use barnabas_os::tasks::Tasks;

/// Maximum length of a single sleep, so that a shutdown is noticed soon.
const SLEEP_MAX: Duration = Duration::from_millis(100);
/// The longest time until a waiting task notices a new rate.
const PAUSE_SECS_MAX: f64 = 1.0;

/// A limit on bytes per second that several threads or tasks share.
#[derive(Default)]
pub struct Throttler {
    debt: Mutex<Debt>,
    /// Admits tasks in the order of their arrival.
    queue: tokio::sync::Mutex<()>,
}

/// The bytes that were granted ahead of the rate, with the time and the rate of that computation.
#[derive(Default)]
struct Debt {
    bytes: f64,
    at: Option<Instant>,
    rate: f64,
}

impl Throttler {
    /// Waits until the current rate allows the bytes of all earlier transfers, and then counts this
    /// one. So a transfer never waits for its own bytes, however large it is.
    pub async fn take(&self, bytes: u64, current_rate: impl Fn() -> i64) {
        let _turn = self.queue.lock().await;
        loop {
            let rate = current_rate().max(1);
            let owed = self.debt.lock().repay(rate as f64, clock::now());
            if rate == i64::MAX || owed < 1.0 {
                self.debt.lock().bytes = if rate == i64::MAX { 0.0 } else { bytes as f64 };
                return;
            }
            // The sleep lasts at least a millisecond, which is the resolution of timers.
            let secs = (owed / rate as f64).clamp(0.001, PAUSE_SECS_MAX);
            clock::sleep(Duration::from_secs_f64(secs)).await;
        }
    }

    /// Counts `bytes` and blocks the thread until the rate allows more, the rate changes, or the
    /// work is cancelled. Bytes that were counted at another rate delay nothing.
    pub(super) fn throttle(
        &self,
        bytes: u64,
        current_rate: impl Fn() -> f64,
        tasks: &Tasks,
        is_cancelled: impl Fn() -> bool,
    ) {
        let bytes_per_second = current_rate();
        let until = self
            .debt
            .lock()
            .charge(bytes, bytes_per_second, clock::now());
        while !tasks.is_stopping() && !is_cancelled() && current_rate() == bytes_per_second {
            let left = until.saturating_duration_since(clock::now());
            if left.is_zero() {
                return;
            }
            clock::block_thread(left.min(SLEEP_MAX));
        }
    }
}

impl Debt {
    /// Subtracts what the rate has allowed since the last call, and returns the rest.
    fn repay(&mut self, rate: f64, now: Instant) -> f64 {
        let passed = now - self.at.replace(now).unwrap_or(now);
        self.bytes = (self.bytes - passed.as_secs_f64() * rate).max(0.0);
        self.rate = rate;
        self.bytes
    }

    /// Adds `bytes` to the debt, but no more than the rate allows in one minute. Returns when the
    /// whole debt will be repaid.
    fn charge(&mut self, bytes: u64, rate: f64, now: Instant) -> Instant {
        let rate = rate.max(f64::EPSILON);
        if rate != self.rate {
            self.bytes = 0.0;
        }
        self.bytes = self.repay(rate, now) + (bytes as f64).min(60.0 * rate);
        now + Duration::from_secs_f64(self.bytes / rate)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_duration_of_bytes_depends_on_the_rate() {
        let mut debt = Debt::default();
        let now = clock::now();
        for (rate, ms) in [(1e4, 100), (1e4, 200), (0.0, 60_000), (f64::MAX, 0)] {
            assert_eq!((debt.charge(1000, rate, now) - now).as_millis(), ms);
        }
    }

    #[tokio::test]
    async fn a_transfer_waits_for_the_earlier_ones_at_the_current_rate() {
        let limit = Throttler::default();
        let is_granted = |rate| limit.take(1 << 30, move || rate).now_or_never().is_some();
        assert!(is_granted(1) && !is_granted(1000));
        assert!(is_granted(i64::MAX) && is_granted(1));
    }
}
