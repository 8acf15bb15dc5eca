//! Decides whether the tasks of a node run on its first worker, or are spread over all workers.
//!
//! Under a light load, most of the CPU time of several threads goes into waking each other. One
//! thread does the same work for less, and a request waits for it no longer than it would for a
//! wake-up.
//!
//! Workers report their load while they run tasks, so an idle node needs no timer for this.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

/// The least time between two reports of a worker. The first report after a pause includes that
/// pause, so it takes a second one to detect a burst.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_millis(10);
/// The tasks return to one worker after a light load of this length.
pub(super) const PERIOD: Duration = Duration::from_secs(1);
/// The share of one core above which the tasks are spread. It is low because clients that wait for
/// their responses slow down when the worker gets only a part of a core. A much higher limit could
/// then stay out of reach, although the single thread is what holds them back.
const HEAVY_CPU_PERCENT: u32 = 30;

/// The times of one thread, which only rise.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ThreadTimes {
    /// The monotonic clock.
    pub(super) now: Duration,
    pub(super) cpu: Duration,
    /// The time with tasks to run, in which the thread may also have waited for a core or a disk.
    pub(super) busy: Duration,
}

#[derive(Debug, Default)]
pub(super) struct WorkerLoad {
    is_spread: Spread,
    period: Mutex<Period>,
}

/// Each poll reads this, so it shares no cache line with the reports.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Spread(AtomicBool);

/// The sums of all workers since `start`.
#[derive(Debug, Default)]
struct Period {
    start: Duration,
    cpu: Duration,
    busy: Duration,
}

impl WorkerLoad {
    #[inline]
    pub(super) fn is_spread(&self) -> bool {
        self.is_spread.0.load(Ordering::Relaxed)
    }

    /// Adds what a worker has done since its last report.
    pub(super) fn report(&self, before: ThreadTimes, after: ThreadTimes) {
        let cpu = after.cpu.saturating_sub(before.cpu);
        let is_burst = cpu > after.now.saturating_sub(before.now) * 3 / 4;
        let mut period = self.period.lock();
        period.cpu += cpu;
        period.busy += after.busy.saturating_sub(before.busy);
        let length = after.now.saturating_sub(period.start);

        // A burst spreads the tasks at once. It also starts a new period, so they stay spread for
        // at least that long.
        if is_burst || length >= PERIOD {
            let is_heavy = is_burst
                || period.cpu > length * HEAVY_CPU_PERCENT / 100
                || period.busy > length * 3 / 4;
            self.is_spread.0.store(is_heavy, Ordering::Relaxed);
            *period = Period {
                start: after.now,
                ..Period::default()
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Story {
        load: WorkerLoad,
        times: ThreadTimes,
    }

    impl Story {
        /// Each worker spends these percentages of `time`. Returns whether the tasks are then
        /// spread.
        fn works(&mut self, time: Duration, workers: u32, [cpu, busy]: [u32; 2]) -> bool {
            let end = self.times.now + time;
            while self.times.now < end {
                let before = self.times;
                self.times.now += REPORT_INTERVAL;
                self.times.cpu += REPORT_INTERVAL * cpu / 100;
                self.times.busy += REPORT_INTERVAL * busy / 100;
                (0..workers).for_each(|_| self.load.report(before, self.times));
            }
            self.load.is_spread()
        }
    }

    #[test]
    fn a_burst_spreads_at_once_and_for_a_whole_period() {
        let mut story = Story::default();
        assert!(!story.works(PERIOD * 19 / 10, 1, [20, 30]));
        assert!(story.works(REPORT_INTERVAL, 1, [90, 100]));
        assert!(story.works(PERIOD / 2, 2, [1, 1]));
        assert!(!story.works(PERIOD / 2, 2, [1, 1]));
    }

    #[test]
    fn tasks_stay_spread_while_the_sum_of_the_workers_is_heavy() {
        let mut story = Story::default();
        assert!(story.works(PERIOD, 1, [50, 50]));
        assert!(story.works(PERIOD * 3, 8, [6, 6]));
        assert!(!story.works(PERIOD, 8, [3, 3]));
    }

    #[test]
    fn a_worker_that_gets_only_a_third_of_a_core_spreads() {
        assert!(Story::default().works(PERIOD, 1, [34, 48]));
    }

    #[test]
    fn waits_for_a_slow_disk_count_as_load() {
        assert!(Story::default().works(PERIOD, 1, [5, 90]));
    }
}
