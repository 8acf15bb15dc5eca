//! The partitions of a follower's session that its requests skip, because the follower has all their
//! records. Without this, every replicated write would read all partitions that two brokers share.
//!
//! A partition is read again when it changes or a request lists it. All are read again at an
//! interval, since the leader takes their fetches as proof that the follower is in sync.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Wake;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::replica::partition::wait_list::{WaitList, WaitRegistration};

/// Partitions by their position in the session.
#[derive(Debug)]
pub(super) struct Parked<T> {
    partitions: BTreeMap<u64, (T, WaitRegistration)>,
    changes: Arc<ParkedChanges>,
    /// The time of the last request that has read all partitions.
    all_read_at: Instant,
}

/// The parked partitions that have changed.
#[derive(Debug, Default)]
pub(in crate::api) struct ParkedChanges {
    positions: Mutex<Vec<u64>>,
    added: Notify,
}

impl ParkedChanges {
    pub(in crate::api) async fn wait_for_any(&self) {
        while self.positions.lock().is_empty() {
            self.added.notified().await;
        }
    }
}

struct ChangeWaker {
    changes: Arc<ParkedChanges>,
    position: u64,
}

impl Wake for ChangeWaker {
    fn wake(self: Arc<Self>) {
        self.changes.positions.lock().push(self.position);
        self.changes.added.notify_one();
    }
}

impl<T> Parked<T> {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            partitions: BTreeMap::new(),
            changes: Arc::default(),
            all_read_at: now,
        }
    }

    /// Returns `None` if no partition is parked.
    pub(super) fn changes(&self) -> Option<Arc<ParkedChanges>> {
        (!self.partitions.is_empty()).then(|| self.changes.clone())
    }

    pub(super) fn insert(&mut self, position: u64, partition: T, waiters: &Arc<WaitList>) {
        let changes = self.changes.clone();
        let registration =
            waiters.register_once(Arc::new(ChangeWaker { changes, position }).into());
        self.partitions.insert(position, (partition, registration));
    }

    pub(super) fn take(&mut self, position: u64) -> Option<(u64, T)> {
        Some((position, self.partitions.remove(&position)?.0))
    }

    pub(super) fn take_changed(&mut self) -> Vec<(u64, T)> {
        let changed = std::mem::take(&mut *self.changes.positions.lock());
        changed
            .into_iter()
            .filter_map(|position| self.take(position))
            .collect()
    }

    /// Takes the partitions that a new request must read: the changed ones, or all after `interval`.
    pub(super) fn take_due(&mut self, interval: Duration, now: Instant) -> Vec<(u64, T)> {
        let mut due = self.take_changed();
        if now >= self.all_read_at + interval {
            self.all_read_at = now;
            let rest = std::mem::take(&mut self.partitions).into_iter();
            due.extend(rest.map(|(position, (partition, _))| (position, partition)));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::os::clock;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_partition_is_due_after_a_change_or_after_the_interval() {
        let (now, [busy, idle]) = (clock::now(), <[Arc<WaitList>; 2]>::default());
        let mut parked = Parked::new(now);
        parked.insert(0, "busy", &busy);
        parked.insert(1, "idle", &idle);
        let changes = parked.changes().unwrap();
        assert_eq!(parked.take_due(SECOND, now), []);
        busy.wake_all();
        assert!(changes.wait_for_any().now_or_never().is_some());
        assert_eq!(parked.take_due(SECOND, now), [(0, "busy")]);
        assert!(changes.wait_for_any().now_or_never().is_none());
        assert_eq!(parked.take_due(SECOND, now + SECOND), [(1, "idle")]);
        assert!(parked.changes().is_none());
    }

    #[test]
    fn the_session_of_a_lost_follower_is_woken_once() {
        let (mut parked, waiters) = (Parked::new(clock::now()), Arc::default());
        parked.insert(0, (), &waiters);
        (0..3).for_each(|_| waiters.wake_all());
        assert_eq!(*parked.changes.positions.lock(), [0]);
    }
}
