//! Keeps earlier readings of counters for the few metrics that Kafka reports as rates. Nothing runs
//! between scrapes, so a rate covers the time since an earlier scrape.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The shortest period of a rate, once the node is that old (`metrics.sample.window.ms`).
const PERIOD_MIN: Duration = Duration::from_secs(30);
/// Readings that follow each other more closely are not kept.
const SPACING_MIN: Duration = Duration::from_secs(1);

/// Readings of `T` with their times, oldest first.
pub(super) struct Readings<T>(VecDeque<(Instant, T)>);

impl<T: Copy + Default> Readings<T> {
    /// All counters are zero at `start`.
    pub(super) fn new(start: Instant) -> Self {
        Self([(start, T::default())].into())
    }

    /// Adds a reading. Returns the one at the beginning of the period, and the length of that.
    pub(super) fn add(&mut self, now: Instant, reading: T) -> (T, Duration) {
        while self.0.get(1).is_some_and(|(at, _)| now - *at >= PERIOD_MIN) {
            self.0.pop_front();
        }
        if self
            .0
            .back()
            .is_some_and(|(at, _)| now - *at >= SPACING_MIN)
        {
            self.0.push_back((now, reading));
        }
        let (at, earlier) = self.0[0];
        (earlier, (now - at).max(Duration::from_millis(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    #[test]
    fn the_period_does_not_depend_on_how_often_a_node_is_scraped() {
        let start = clock::now();
        let seconds = Duration::from_secs;
        let mut readings = Readings::new(start);
        assert_eq!(readings.add(start + seconds(10), 10), (0, seconds(10)));
        for tenths in 101..1000 {
            readings.add(start + Duration::from_millis(100 * tenths), tenths / 10);
        }
        assert_eq!(readings.add(start + seconds(100), 100), (70, seconds(30)));
        assert_eq!(readings.0.len(), 31);
        assert_eq!(readings.add(start + seconds(400), 400), (100, seconds(300)));
    }
}
