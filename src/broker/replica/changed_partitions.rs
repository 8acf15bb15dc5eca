//! The partitions that the next round of periodic work has to visit: those that changed, and those
//! whose timer has expired.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use barnabas_base::TopicId;
use barnabas_base::timers::Timers;
use barnabas_os::clock;

pub(super) type PartitionKey = (TopicId, i32);
/// Milliseconds since 1970 on the wall clock.
pub(super) type WallClockMs = i64;

/// Maximum wait for a time of the wall clock, which may be adjusted meanwhile.
const WAIT_MAX: Duration = Duration::from_secs(24 * 3600);

/// Partitions that changed since the last round.
#[derive(Debug, Default)]
pub(crate) struct ChangedPartitions {
    keys: Mutex<HashSet<PartitionKey>>,
    not_empty: Notify,
    /// Ends the pause between two rounds, so that its length is read again.
    pub(super) options_changed: Notify,
}

impl ChangedPartitions {
    /// Marks a partition as changed, so that the next round visits it.
    pub(super) fn insert(&self, key: PartitionKey) {
        self.extend([key]);
    }

    /// Marks several partitions for the same round.
    pub(super) fn extend(&self, changed: impl IntoIterator<Item = PartitionKey>) {
        let mut keys = self.keys.lock();

        // `notify_one` stores a permit if no task waits yet, so a waiter that has just found the
        // set empty cannot miss this. It needs the lock to look again, and so sees the new keys.
        if keys.is_empty() {
            self.not_empty.notify_one();
        }
        keys.extend(changed);
    }

    pub(super) async fn wait_until_not_empty(&self) {
        while self.keys.lock().is_empty() {
            self.not_empty.notified().await;
        }
    }

    pub(super) fn take_all(&self) -> HashSet<PartitionKey> {
        std::mem::take(&mut *self.keys.lock())
    }
}

/// Timers of partitions that must be visited again even if they do not change.
#[derive(Debug, Default)]
pub(super) struct VisitTimers(Timers<PartitionKey>);

/// One moment on the monotonic clock and on the wall clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct BothClocks {
    pub(super) monotonic: Instant,
    pub(super) wall_ms: WallClockMs,
}

impl VisitTimers {
    pub(super) async fn wait_for_next(&self) {
        match self.0.next() {
            Some(at) => clock::sleep_until(at).await,
            None => std::future::pending().await,
        }
    }

    /// Returns all changed partitions and those whose timer has expired, and removes their timers.
    pub(super) fn take_due(
        &mut self,
        changed: &ChangedPartitions,
        now: Instant,
    ) -> HashSet<PartitionKey> {
        let mut keys = changed.take_all();
        for key in &keys {
            self.0.cancel(key);
        }
        while let Some(key) = self.0.pop_due(now) {
            keys.insert(key);
        }
        keys
    }

    /// Sets a timer for the wall-clock time `at_ms`.
    pub(super) fn set_timer(&mut self, key: PartitionKey, at_ms: i64, now: BothClocks) {
        let wait = u64::try_from(at_ms.saturating_sub(now.wall_ms)).unwrap_or(0);
        self.0.set(
            key,
            now.monotonic + Duration::from_millis(wait).min(WAIT_MAX),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::Uuid;

    #[test]
    fn a_changed_or_due_partition_is_visited_once() {
        let changed = ChangedPartitions::default();
        let mut due = VisitTimers::default();
        let key = |index| (TopicId(Uuid::ONE), index);
        let now = clock::now();
        let start = BothClocks {
            monotonic: now,
            wall_ms: 1000,
        };
        due.set_timer(key(1), 1500, start);
        due.set_timer(key(2), 9000, start);
        due.set_timer(key(3), 1200, start);
        changed.insert(key(3));
        changed.insert(key(4));
        assert_eq!(due.take_due(&changed, now), HashSet::from([key(3), key(4)]));
        let later = now + Duration::from_secs(1);
        assert_eq!(due.take_due(&changed, later), HashSet::from([key(1)]));
        assert_eq!(due.take_due(&changed, later), HashSet::new());
    }
}
