//! Wakes requests that wait for a change of a partition: for more records, or for replicas. They
//! register before they check their condition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The tasks that wait for changes of one partition.
#[derive(Debug, Default)]
pub struct WaitList {
    waiting: Mutex<RegisteredWaiters>,
    /// The number of waiters, which can be read without the lock.
    count: AtomicUsize,
    changes: AtomicUsize,
}

#[derive(Debug, Default)]
struct RegisteredWaiters {
    next_key: u64,
    wakers: BTreeMap<u64, Waiter>,
}

#[derive(Debug)]
enum Waiter {
    /// Notified at every change.
    Repeated(Arc<Notify>),
    /// Woken at every change.
    Always(Waker),
    /// Woken at the next change, and then removed.
    Once(Waker),
}

/// A registration in a wait list, which ends when it is dropped.
#[derive(Debug)]
pub struct WaitRegistration {
    list: Arc<WaitList>,
    key: u64,
}

impl WaitList {
    /// Registers `waker`, which is notified at every change from now on.
    pub fn register(self: &Arc<Self>, waker: &Arc<Notify>) -> WaitRegistration {
        self.insert(Waiter::Repeated(waker.clone()))
    }

    /// Like [`Self::register`], for a waker that decides itself which tasks a change concerns.
    pub fn register_waker(self: &Arc<Self>, waker: Waker) -> WaitRegistration {
        self.insert(Waiter::Always(waker))
    }

    /// Registers `waker` for the next change only, so that a forgotten one costs later changes
    /// nothing.
    pub(crate) fn register_once(self: &Arc<Self>, waker: Waker) -> WaitRegistration {
        self.insert(Waiter::Once(waker))
    }

    fn insert(self: &Arc<Self>, waiter: Waiter) -> WaitRegistration {
        let mut waiting = self.waiting.lock();
        let key = waiting.next_key;
        waiting.next_key += 1;
        waiting.wakers.insert(key, waiter);
        self.count.store(waiting.wakers.len(), Ordering::SeqCst);
        WaitRegistration {
            list: self.clone(),
            key,
        }
    }

    /// The number of changes so far. If it is the same before a check and after the registration
    /// that follows, the waiter has missed nothing and need not check again.
    pub fn changes(&self) -> usize {
        self.changes.load(Ordering::SeqCst)
    }

    pub(crate) fn wake_all(&self) {
        // Most changes have no waiter, and skip the lock. No wake-up is lost by that: a waiter
        // stores `count` and then reads the state, and this thread has changed the state and now
        // reads `count`. With sequentially consistent operations on both sides, at least one sees
        // the other.
        self.changes.fetch_add(1, Ordering::SeqCst);
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let mut waiting = self.waiting.lock();
        waiting.wakers.retain(|_, waiter| {
            match waiter {
                Waiter::Repeated(waker) => waker.notify_one(),
                Waiter::Always(waker) | Waiter::Once(waker) => waker.wake_by_ref(),
            }
            !matches!(waiter, Waiter::Once(_))
        });
        self.count.store(waiting.wakers.len(), Ordering::SeqCst);
    }
}

impl Drop for WaitRegistration {
    fn drop(&mut self) {
        let mut waiting = self.list.waiting.lock();
        waiting.wakers.remove(&self.key);
        self.list
            .count
            .store(waiting.wakers.len(), Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_waiter_is_woken_and_removed_after_its_registration() {
        let list = Arc::new(WaitList::default());
        let waker = Arc::new(Notify::new());
        let place = list.register(&waker);
        list.wake_all();
        waker.notified().await;
        drop(place);
        assert_eq!(list.count.load(Ordering::SeqCst), 0);
        assert!(list.waiting.lock().wakers.is_empty());
    }
}
