//! The fetches that wait for one share partition, in the order of their arrival.
//!
//! Records wake only the first fetch. When that one leaves, it wakes the next if records remain. A
//! fetch that waits for a number of bytes may not want the records yet, so it does not block the
//! fetches behind it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Wake;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The waiting fetches of a share partition. As a waker, it reacts to a new high watermark.
pub(super) struct FetchQueue {
    high_watermark: Box<dyn Fn() -> i64 + Send + Sync>,
    line: Mutex<Line>,
}

#[derive(Default)]
struct Line {
    /// The lowest offset that can be acquired.
    next_offset: Option<i64>,
    next_ticket: u64,
    /// The fetches by ticket, a number that rises with each arrival.
    waiters: BTreeMap<u64, Waiter>,
}

struct Waiter {
    waker: Arc<Notify>,
    /// Whether one record satisfies the fetch. Only such a fetch blocks those behind it.
    takes_any: bool,
}

/// A place in a queue, which is left when it is dropped.
pub(super) struct Place {
    queue: Arc<FetchQueue>,
    ticket: u64,
}

impl FetchQueue {
    pub(super) fn new(high_watermark: impl Fn() -> i64 + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            high_watermark: Box::new(high_watermark),
            line: Mutex::default(),
        })
    }

    /// Adds a fetch at the end. It `takes_any` records unless it waits for a number of bytes.
    pub(super) fn join(self: &Arc<Self>, waker: &Arc<Notify>, takes_any: bool) -> Place {
        let mut line = self.line.lock();
        let ticket = line.next_ticket;
        let waker = waker.clone();
        line.next_ticket += 1;
        line.waiters.insert(ticket, Waiter { waker, takes_any });
        let queue = self.clone();
        Place { queue, ticket }
    }

    /// Whether no earlier fetch has a claim to the next records. A new fetch has no place yet.
    pub(super) fn is_turn_of(&self, place: Option<&Place>) -> bool {
        let ticket = place.map_or(u64::MAX, |it| it.ticket);
        let line = self.line.lock();
        !line.waiters.range(..ticket).any(|(_, it)| it.takes_any)
    }

    /// Sets the lowest offset that can be acquired, and wakes a fetch if the log has it.
    pub(super) fn offer(&self, next_offset: Option<i64>) {
        let mut line = self.line.lock();
        line.next_offset = next_offset;
        self.wake_next(&line);
    }

    /// Wakes all fetches, because the share partition has loaded or ended.
    pub(super) fn wake_all(&self) {
        for waiter in self.line.lock().waiters.values() {
            waiter.waker.notify_one();
        }
    }

    /// If the log has an acquirable record, wakes the fetches up to the first that takes any
    /// record.
    fn wake_next(&self, line: &Line) {
        if line
            .next_offset
            .is_none_or(|offset| offset >= (self.high_watermark)())
        {
            return;
        }
        for waiter in line.waiters.values() {
            waiter.waker.notify_one();
            if waiter.takes_any {
                break;
            }
        }
    }
}

impl Wake for FetchQueue {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.wake_next(&self.line.lock());
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // This fetch may have been woken for records that it has not taken. Only the first fetch is
        // woken, so it passes the wake-up on.
        let mut line = self.queue.line.lock();
        line.waiters.remove(&self.ticket);
        self.queue.wake_next(&line);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use futures_util::FutureExt;

    use super::*;

    fn woken(wakers: &[Arc<Notify>]) -> Vec<usize> {
        let is_woken = |at: &usize| wakers[*at].notified().now_or_never().is_some();
        (0..wakers.len()).filter(is_woken).collect()
    }

    #[test]
    fn a_record_wakes_one_of_twenty_fetches_and_the_next_only_if_records_remain() {
        let end = Arc::new(AtomicI64::new(0));
        let read = end.clone();
        let queue = FetchQueue::new(move || read.load(Ordering::Relaxed));
        let wakers: Vec<Arc<Notify>> = (0..20).map(|_| Arc::default()).collect();
        let mut places: Vec<_> = wakers.iter().map(|it| queue.join(it, true)).collect();
        queue.offer(Some(0));
        assert_eq!(woken(&wakers), [0; 0]);
        end.store(2, Ordering::Relaxed);
        queue.wake_by_ref();
        assert_eq!(woken(&wakers), [0]);
        assert!(queue.is_turn_of(Some(&places[0])));
        assert!(!queue.is_turn_of(Some(&places[1])) && !queue.is_turn_of(None));
        drop(places.remove(0));
        assert_eq!(woken(&wakers), [1]);
        queue.offer(Some(2));
        drop(places.remove(0));
        assert_eq!(woken(&wakers), [0; 0]);
        drop(places);
        assert!(queue.is_turn_of(None));
    }

    #[test]
    fn a_fetch_that_waits_for_more_bytes_holds_up_no_other() {
        let queue = FetchQueue::new(|| 1);
        let wakers: Vec<Arc<Notify>> = (0..3).map(|_| Arc::default()).collect();
        let places = [0, 1, 2].map(|at| queue.join(&wakers[at], at > 0));
        queue.offer(None);
        queue.wake_by_ref();
        assert_eq!(woken(&wakers), [0; 0]);
        queue.offer(Some(0));
        assert_eq!(woken(&wakers), [0, 1]);
        assert!(queue.is_turn_of(Some(&places[1])));
    }
}
