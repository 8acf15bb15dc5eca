//! Logs the progress of a long log recovery: one message per second, and none in the first second.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use barnabas_base::TopicPartition;
use barnabas_base::logging::info;
use barnabas_log::dirs::LogCounts;
use barnabas_log::recovery::RecoveryProgress;

const LOGGER: &str = "barnabas::replica::dirs::recovery_progress";

/// Minimum time between two progress messages.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(1);

/// Logs the progress of all logs that are being recovered at the same time.
pub(super) struct RecoveryProgressLog {
    started: Instant,
    last_message_at: Mutex<Instant>,
    counts: Mutex<LogCounts>,
}

impl RecoveryProgressLog {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            started: now,
            last_message_at: Mutex::new(now),
            counts: Mutex::default(),
        }
    }

    /// Logs how many logs are left, unless the last message is less than a second old.
    pub(super) fn log_counts(&self, now: Instant, counts: LogCounts) {
        *self.counts.lock() = counts;
        if let Some(since) = self.take_message_turn(now) {
            let logs_done = counts.done;
            let logs_left = counts.left;
            let seconds = since.as_secs();
            info!(logs_done, logs_left, seconds, "opening the logs");
        }
    }

    /// Logs the progress of one log, unless the last message is less than a second old.
    pub(super) fn log_progress(
        &self,
        now: Instant,
        topic_partition: &TopicPartition,
        progress: RecoveryProgress,
    ) {
        let Some(since) = self.take_message_turn(now) else {
            return;
        };
        let RecoveryProgress {
            segment_base_offset,
            bytes_done,
            bytes_total,
        } = progress;
        let counts = *self.counts.lock();
        info!(
            partition = %topic_partition,
            segment = segment_base_offset,
            done_mib = bytes_done >> 20,
            total_mib = bytes_total >> 20,
            logs_done = counts.done,
            logs_left = counts.left,
            seconds = since.as_secs(),
            "recovering a log"
        );
    }

    /// Returns the duration of the recovery so far if a progress message is due.
    fn take_message_turn(&self, now: Instant) -> Option<Duration> {
        let mut last = self.last_message_at.lock();
        if now.saturating_duration_since(*last) < MESSAGE_INTERVAL {
            return None;
        }
        *last = now;
        Some(now.saturating_duration_since(self.started))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    #[test]
    fn progress_is_logged_once_a_second_except_for_short_recoveries() {
        let start = clock::now();
        let log = RecoveryProgressLog::new(start);
        let at = |ms| log.take_message_turn(start + Duration::from_millis(ms));
        let logged: Vec<_> = (0..45).filter_map(|tenths| at(tenths * 100)).collect();
        assert_eq!(logged, [1, 2, 3, 4].map(Duration::from_secs));
        // No progress was reported for a while, and then every 0.1 seconds.
        assert_eq!(at(9_700), Some(Duration::from_millis(9_700)));
        assert_eq!(at(10_600), None);
        assert_eq!(at(10_700), Some(Duration::from_millis(10_700)));
    }
}
