//! Time: the wall clock for timestamps, the monotonic clock for deadlines, and sleeping.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use nix::time::{ClockId, clock_gettime};
use tokio::time::Timeout;

#[cfg(any(test, feature = "sim"))]
use super::sim;

/// The wall clock in milliseconds since 1970. The value may jump; deadlines use [`now`].
#[expect(
    clippy::disallowed_methods,
    reason = "all other code reads the time here"
)]
pub fn wall_ms() -> i64 {
    #[cfg(any(test, feature = "sim"))]
    if let Some(now_ms) = sim::hooks::wall_ms() {
        return now_ms;
    }
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    since.as_millis().try_into().unwrap_or(i64::MAX)
}

/// The monotonic clock. While a test pauses the tokio runtime, this clock stands still as well.
#[expect(
    clippy::disallowed_methods,
    reason = "all other code reads the time here"
)]
pub fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// The monotonic clock in nanoseconds, to measure short times. Subtracting two values of [`now`]
/// takes more instructions than reading this clock.
pub fn stopwatch_nanos() -> u64 {
    match clock_gettime(ClockId::CLOCK_MONOTONIC) {
        Ok(time) => time.tv_sec().cast_unsigned() * 1_000_000_000 + time.tv_nsec().cast_unsigned(),
        Err(_) => 0,
    }
}

/// Sleeps until `deadline` by the clock of the tokio runtime.
#[expect(
    clippy::disallowed_methods,
    reason = "all other code sleeps through this module"
)]
pub async fn sleep_until(deadline: Instant) {
    tokio::time::sleep_until(deadline.into()).await;
}

/// Sleeps for `duration` by the clock of the tokio runtime.
#[expect(
    clippy::disallowed_methods,
    reason = "all other code sleeps through this module"
)]
pub async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Cancels `work` and fails if it takes longer than `limit` by the clock of the tokio runtime.
#[expect(
    clippy::disallowed_methods,
    reason = "all other code limits time through this module"
)]
pub fn timeout<F: IntoFuture>(limit: Duration, work: F) -> Timeout<F::IntoFuture> {
    tokio::time::timeout(limit, work)
}

/// Holds this thread up for `span`; not on a runtime's thread.
#[expect(
    clippy::disallowed_methods,
    reason = "all other code sleeps through this module"
)]
pub fn block_thread(duration: Duration) {
    #[cfg(any(test, feature = "sim"))]
    assert!(!sim::is_active(), "a simulation has only one thread");
    std::thread::sleep(duration);
}
