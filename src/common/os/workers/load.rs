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

    #[cfg(test)]
    pub(super) fn set_spread(&self, is_spread: bool) {
        self.is_spread.0.store(is_spread, Ordering::Relaxed);
    }

    /// Adds what a worker has done since its last report.
    pub(super) fn report(&self, before: ThreadTimes, after: ThreadTimes) {
        let cpu = after.cpu.saturating_sub(before.cpu);
        // A burst is a report in which one worker has used more than three quarters of a core.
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

    /// The number of workers with tasks, and the share of its time that each spends on them.
    #[derive(Clone, Copy)]
    struct Usage {
        workers: u32,
        cpu_percent: u32,
        busy_percent: u32,
    }

    impl Story {
        /// Lets the workers run for `time`. Returns whether the tasks are then spread.
        fn spreads_after(&mut self, time: Duration, usage: Usage) -> bool {
            let end = self.times.now + time;
            while self.times.now < end {
                let before = self.times;
                self.times.now += REPORT_INTERVAL;
                self.times.cpu += REPORT_INTERVAL * usage.cpu_percent / 100;
                self.times.busy += REPORT_INTERVAL * usage.busy_percent / 100;
                (0..usage.workers).for_each(|_| self.load.report(before, self.times));
            }
            self.load.is_spread()
        }
    }

    #[test]
    fn a_burst_spreads_at_once_and_for_a_whole_period() {
        let mut story = Story::default();
        let usage = Usage {
            workers: 1,
            cpu_percent: 20,
            busy_percent: 30,
        };
        assert!(!story.spreads_after(PERIOD * 19 / 10, usage));
        let usage = Usage {
            workers: 1,
            cpu_percent: 90,
            busy_percent: 100,
        };
        assert!(story.spreads_after(REPORT_INTERVAL, usage));
        let usage = Usage {
            workers: 2,
            cpu_percent: 1,
            busy_percent: 1,
        };
        assert!(story.spreads_after(PERIOD / 2, usage));
        let usage = Usage {
            workers: 2,
            cpu_percent: 1,
            busy_percent: 1,
        };
        assert!(!story.spreads_after(PERIOD / 2, usage));
    }

    #[test]
    fn tasks_stay_spread_while_the_sum_of_the_workers_is_heavy() {
        let mut story = Story::default();
        let usage = Usage {
            workers: 1,
            cpu_percent: 50,
            busy_percent: 50,
        };
        assert!(story.spreads_after(PERIOD, usage));
        let usage = Usage {
            workers: 8,
            cpu_percent: 6,
            busy_percent: 6,
        };
        assert!(story.spreads_after(PERIOD * 3, usage));
        let usage = Usage {
            workers: 8,
            cpu_percent: 3,
            busy_percent: 3,
        };
        assert!(!story.spreads_after(PERIOD, usage));
    }

    #[test]
    fn a_worker_that_gets_only_a_third_of_a_core_spreads() {
        let usage = Usage {
            workers: 1,
            cpu_percent: 34,
            busy_percent: 48,
        };
        assert!(Story::default().spreads_after(PERIOD, usage));
    }

    #[test]
    fn waits_for_a_slow_disk_count_as_load() {
        let usage = Usage {
            workers: 1,
            cpu_percent: 5,
            busy_percent: 90,
        };
        assert!(Story::default().spreads_after(PERIOD, usage));
    }
}
