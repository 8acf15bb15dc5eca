//! The jumps of the clock that a test has asked for. All nodes of the process share them.
//!
//! A jump changes neither of the clocks in [`super::clock`], so timestamps stay comparable with
//! those of clients, and no heartbeat is late. It adds to the age of everything that was stored
//! before it. Code that lets stored data expire adds [`since_ms`] to the age that the wall clock
//! gives.

use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::RwLock;

use super::clock;

/// The sum of `JUMPS`. Without a jump, only this value is read.
static TOTAL_MS: AtomicI64 = AtomicI64::new(0);
static JUMPS: RwLock<Jumps> = RwLock::new(Jumps(Vec::new()));

/// The sum of all jumps.
pub fn total_ms() -> i64 {
    TOTAL_MS.load(Ordering::Acquire)
}

/// The sum of the jumps since this process read `timestamp_ms` from the wall clock.
pub fn since_ms(timestamp_ms: i64) -> i64 {
    match total_ms() {
        0 => 0,
        _ => JUMPS.read().since_ms(timestamp_ms),
    }
}

/// Adds a jump. Timestamps that are taken after this call are not affected by it.
pub async fn add(length_ms: i64) {
    {
        let mut jumps = JUMPS.write();
        jumps.add(clock::wall_ms(), length_ms);
        TOTAL_MS.store(jumps.total_ms(), Ordering::Release);
    }
    // The whole millisecond of the jump counts as before it.
    clock::sleep(std::time::Duration::from_millis(1)).await;
}

/// Removes all jumps, so that everything has its real age again.
pub fn clear() {
    let mut jumps = JUMPS.write();
    jumps.0 = Vec::new();
    TOTAL_MS.store(0, Ordering::Release);
}

/// Jumps in the order of their times.
struct Jumps(Vec<Jump>);

struct Jump {
    at_ms: i64,
    /// The sum of this jump and all earlier ones.
    total_ms: i64,
}

impl Jumps {
    fn add(&mut self, now_ms: i64, length_ms: i64) {
        // The wall clock may have been set back.
        let at_ms = self.0.last().map_or(now_ms, |last| last.at_ms.max(now_ms));
        let total_ms = self.total_ms().saturating_add(length_ms);
        self.0.push(Jump { at_ms, total_ms });
    }

    fn total_ms(&self) -> i64 {
        self.0.last().map_or(0, |last| last.total_ms)
    }

    fn since_ms(&self, timestamp_ms: i64) -> i64 {
        let earlier = self.0.partition_point(|it| it.at_ms < timestamp_ms);
        self.total_ms() - self.0[..earlier].last().map_or(0, |it| it.total_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_affected_only_by_later_jumps() {
        let mut jumps = Jumps(Vec::new());
        assert_eq!(jumps.since_ms(0), 0);
        jumps.add(100, 5000);
        jumps.add(200, 30);
        jumps.add(150, 1);
        let since = [-1, 100, 101, 200, 201].map(|it| jumps.since_ms(it));
        assert_eq!(since, [5031, 5031, 31, 31, 0]);
    }
}
