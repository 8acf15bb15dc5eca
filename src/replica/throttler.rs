//! Limits the I/O of background work in bytes per second, like Kafka's `Throttler`.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use barnabas_os::clock;
use barnabas_os::tasks::Tasks;

/// Maximum length of a single sleep, so that a shutdown is noticed soon.
const SLEEP_MAX: Duration = Duration::from_millis(100);

/// A limit on bytes per second that several threads share.
pub(super) struct Throttler {
    usage: Mutex<Usage>,
}

struct Usage {
    /// The time until which the bytes processed so far use up the allowed rate.
    busy_until: Instant,
    /// The rate from which `busy_until` results.
    bytes_per_second: f64,
}

impl Throttler {
    pub(super) fn new() -> Self {
        let usage = Usage {
            busy_until: clock::now(),
            bytes_per_second: 0.0,
        };
        Self {
            usage: Mutex::new(usage),
        }
    }

    /// Counts `bytes` and blocks the thread until the rate allows more, the rate changes, or the work
    /// is cancelled. Bytes that were counted at another rate delay nothing.
    pub(super) fn throttle(
        &self,
        bytes: u64,
        current_rate: impl Fn() -> f64,
        tasks: &Tasks,
        is_cancelled: impl Fn() -> bool,
    ) {
        let bytes_per_second = current_rate();
        let until = {
            let mut usage = self.usage.lock();
            let start = match usage.bytes_per_second == bytes_per_second {
                true => usage.busy_until.max(clock::now()),
                false => clock::now(),
            };
            *usage = Usage {
                busy_until: start + duration_of(bytes, bytes_per_second),
                bytes_per_second,
            };
            usage.busy_until
        };
        while !tasks.is_stopping() && !is_cancelled() && current_rate() == bytes_per_second {
            let left = until.saturating_duration_since(clock::now());
            if left.is_zero() {
                return;
            }
            clock::block_thread(left.min(SLEEP_MAX));
        }
    }
}

/// The time that a number of bytes takes at a rate in bytes per second, at most one minute.
#[expect(clippy::cast_precision_loss, reason = "a time needs no last bits")]
fn duration_of(bytes: u64, bytes_per_second: f64) -> Duration {
    let secs = match bytes_per_second > 0.0 {
        true => (bytes as f64 / bytes_per_second).min(60.0),
        false => 60.0,
    };
    Duration::from_secs_f64(secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_duration_of_bytes_depends_on_the_rate() {
        assert_eq!(duration_of(1 << 20, f64::MAX), Duration::ZERO);
        assert_eq!(duration_of(1000, 10_000.0), Duration::from_millis(100));
        assert_eq!(duration_of(1000, 0.0), Duration::from_secs(60));
    }
}
