//! Spreads the new batches of a round over a part of the interval. In one burst, they would take
//! the processors and the network from the requests of clients.
//!
//! Each byte has a time at which it is due, so uploads that are late never wait. A backup that is
//! behind uploads at full speed, and so do renewals and a single node that stops.

use std::time::{Duration, Instant};

use tokio::sync::watch;

use barnabas_os::clock;

/// The uploads of a round are spread over at most `TIME_MAX`, and over at most `backup.interval.ms`
/// divided by `INTERVAL_DIVISOR`.
const TIME_MAX: Duration = Duration::from_secs(5);
const INTERVAL_DIVISOR: u32 = 4;
/// The lowest upload rate. A backlog that takes less than a second at this rate is sent at once.
const BYTES_PER_SECOND_MIN: u64 = 1 << 20;

/// When the bytes of a round are due.
#[derive(Clone)]
pub(super) struct Schedule {
    start: Instant,
    length: Duration,
    backlog_bytes: u64,
    is_stopping: watch::Receiver<bool>,
}

/// The time that a round may spend on pacing, if the last complete cut has this age.
pub(super) fn spare_time(interval: Duration, age: Duration) -> Duration {
    let most = TIME_MAX.min(interval / INTERVAL_DIVISOR);
    most.saturating_sub(age.saturating_sub(interval))
}

impl Schedule {
    pub(super) fn new(
        backlog_bytes: u64,
        spare_time: Duration,
        is_stopping: watch::Receiver<bool>,
    ) -> Self {
        Self {
            start: clock::now(),
            length: spare_time.min(Duration::from_secs(backlog_bytes / BYTES_PER_SECOND_MIN)),
            backlog_bytes,
            is_stopping,
        }
    }

    /// The time at which the last byte of the backlog is due. Bytes beyond the estimated backlog
    /// are due then too.
    pub(super) fn end(&self) -> Instant {
        self.start + self.length
    }

    /// Waits until the round may send the byte at this position.
    pub(super) async fn wait_for(mut self, position: u64) {
        let share = position.min(self.backlog_bytes) as f64 / self.backlog_bytes.max(1) as f64;
        let left =
            (self.start + self.length.mul_f64(share)).saturating_duration_since(clock::now());
        if !left.is_zero() {
            let _ = clock::timeout(left, self.is_stopping.wait_for(|it| *it)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The whole seconds from the start of a round until each of these positions may be sent.
    async fn seconds_until<const N: usize>(backlog_bytes: u64, positions: [u64; N]) -> [u64; N] {
        let (_running, is_stopping) = watch::channel(false);
        let schedule = Schedule::new(backlog_bytes, TIME_MAX, is_stopping);
        let mut seconds = positions;
        for it in &mut seconds {
            schedule.clone().wait_for(*it).await;
            *it = (clock::now() - schedule.start).as_secs();
        }
        seconds
    }

    #[tokio::test(start_paused = true)]
    async fn a_backlog_is_spread_evenly_and_what_exceeds_it_is_due_at_the_end() {
        let positions = [0, 200 * MIB, 500 * MIB, 9000 * MIB];
        assert_eq!(seconds_until(500 * MIB, positions).await, [0, 2, 5, 5]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_backlog_takes_less_time() {
        assert_eq!(seconds_until(2 * MIB, [MIB, 2 * MIB]).await, [1, 2]);
        assert_eq!(seconds_until(MIB - 1, [MIB]).await, [0]);
        assert_eq!(seconds_until(0, [0, MIB]).await, [0, 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_ends_the_wait() {
        let (stop, is_stopping) = watch::channel(false);
        let schedule = Schedule::new(500 * MIB, TIME_MAX, is_stopping);
        tokio::join!(schedule.clone().wait_for(500 * MIB), async {
            clock::sleep(Duration::from_secs(1)).await;
            stop.send_replace(true);
        });
        assert_eq!((clock::now() - schedule.start).as_secs(), 1);
    }

    #[test]
    fn a_backup_that_is_behind_has_no_spare_time() {
        let spare = |interval, age| {
            spare_time(Duration::from_secs(interval), Duration::from_secs(age)).as_secs()
        };
        assert_eq!([0, 20, 22, 25, 90].map(|it| spare(20, it)), [5, 5, 3, 0, 0]);
        assert_eq!([spare(4, 4), spare(3600, 3600)], [1, 5]);
    }
}
