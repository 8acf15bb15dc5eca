//! Limits how long the appends of a fetcher keep its worker, which connections and other disks
//! share.

use std::time::{Duration, Instant};

use crate::partition::INLINE_BYTES;

/// A response of at most this size is appended on the worker, even if one append exceeds
/// [`INLINE_BYTES`]. It cannot have two large appends that the blocking pool would run side by
/// side.
const SMALL_RESPONSE_BYTES: usize = 2 * INLINE_BYTES;
/// The fetcher yields to the other tasks of its worker after appending for this long.
const TURN: Duration = Duration::from_millis(1);
/// A copy to the page cache takes a fraction of this, so such an append has waited for its disk.
const SLOW_APPEND: Duration = Duration::from_millis(10);
/// After a slow append, all appends go to the blocking pool for this many times its duration, but
/// at most for [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct WorkerTime {
    is_response_small: bool,
    /// The time spent on appends since the fetcher last yielded or began a response.
    used_in_turn: Duration,
    /// Until then, all appends go to the blocking pool, because one was slow.
    paused_until: Option<Instant>,
}

impl WorkerTime {
    /// Begins the appends of a response with so many bytes of records.
    pub(super) fn begin_response(&mut self, bytes: usize) {
        self.is_response_small = bytes <= SMALL_RESPONSE_BYTES;
        self.begin_turn();
    }

    /// The largest append that may run on the worker now.
    pub(super) fn inline_bytes_max(&self, now: Instant) -> usize {
        if self.paused_until.is_some_and(|it| now < it) {
            0
        } else if self.is_response_small {
            SMALL_RESPONSE_BYTES
        } else {
            INLINE_BYTES
        }
    }

    pub(super) fn record_append(&mut self, began: Instant, ended: Instant) {
        let time = ended - began;
        self.used_in_turn += time;
        if time >= SLOW_APPEND {
            self.paused_until = Some(ended + PAUSE_MAX.min(time * PAUSE_FACTOR));
        }
    }

    pub(super) fn is_turn_over(&self) -> bool {
        self.used_in_turn > TURN
    }

    pub(super) fn begin_turn(&mut self) {
        self.used_in_turn = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    #[test]
    fn quick_appends_stay_on_the_worker_and_take_turns() {
        let mut time = WorkerTime::default();
        let now = clock::now();
        let turns = [(); 3].map(|()| {
            time.record_append(now, now + TURN * 2 / 5);
            time.is_turn_over()
        });
        assert_eq!(turns, [false, false, true]);
        time.begin_turn();
        assert!(!time.is_turn_over() && time.inline_bytes_max(now + TURN) > 0);
    }

    #[test]
    fn large_appends_leave_the_worker_only_if_they_can_overlap() {
        let mut time = WorkerTime::default();
        let append = INLINE_BYTES + 1;
        time.begin_response(append);
        assert!(append <= time.inline_bytes_max(clock::now()));
        time.begin_response(2 * append);
        assert!(append > time.inline_bytes_max(clock::now()));
    }

    #[test]
    fn a_slow_disk_gets_a_twentieth_of_the_worker() {
        let mut time = WorkerTime::default();
        let start = clock::now();
        let append = Duration::from_millis(20);
        let mut on_worker = 0;
        for now in (0..1000).map(|count| start + append * count) {
            if time.inline_bytes_max(now) > 0 {
                time.record_append(now, now + append);
                on_worker += 1;
            }
        }
        assert!((40..=50).contains(&on_worker), "{on_worker}");
    }

    #[test]
    fn a_suspended_process_soon_returns_to_its_worker() {
        let mut time = WorkerTime::default();
        let began = clock::now();
        let ended = began + Duration::from_secs(3600);
        time.record_append(began, ended);
        assert!(time.inline_bytes_max(ended) == 0 && time.inline_bytes_max(ended + PAUSE_MAX) > 0);
    }
}
