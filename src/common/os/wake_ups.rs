//! Lets a task hold back its wake-ups of other workers until it has done a piece of work.
//!
//! A request changes several partitions, and each change wakes several tasks. Without this module,
//! each wake-up of another thread is a system call, and a Fetch there responds after the first
//! partition. Held wake-ups are sent at the latest when the poll ends, which is also the earliest
//! time at which a task of the same thread could run.

use std::cell::{Cell, OnceCell};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Wake, Waker};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

/// Whether this thread holds back wake-ups, and if so, whether it has any.
#[derive(Clone, Copy, PartialEq)]
enum Holding {
    No,
    Nothing,
    Some,
}

thread_local! {
    static HOLDING: Cell<Holding> = const { Cell::new(Holding::No) };
    static OWN: OnceCell<Arc<WakeUps>> = const { OnceCell::new() };
}

/// Holds back wake-ups until [`release`] or the end of this poll. Only workers do so.
#[inline]
pub fn hold() {
    if HOLDING.get() == Holding::No {
        HOLDING.set(Holding::Nothing);
    }
}

/// Sends the wake-ups that were held back, and stops holding.
#[inline]
pub fn release() {
    if HOLDING.replace(Holding::No) == Holding::Some {
        OWN.with(|own| own.get().map(|it| it.send_held()));
    }
}

/// The wake-ups from and to one worker thread.
#[derive(Debug, Default)]
pub(super) struct WakeUps {
    /// The wake-ups of other threads' tasks that this thread holds back.
    held: Mutex<Vec<Arc<TaskWaker>>>,
    /// The tasks of this thread that other threads have asked it to wake.
    received: Mutex<Vec<Waker>>,
    /// Wakes `serve`, which passes on the `received` wake-ups.
    receiver: AtomicWaker,
}

/// The waker of a task, with the thread that runs it. Another worker can hold back its wake-up.
#[derive(Debug)]
struct TaskWaker {
    task: Waker,
    thread: Arc<WakeUps>,
}

impl WakeUps {
    /// Runs on the thread of this value, and wakes its tasks for other threads.
    pub(super) async fn serve(self: Arc<Self>) {
        OWN.with(|own| drop(own.set(self.clone())));
        poll_fn(|cx| {
            // The waker is registered before the list is emptied, so an entry that arrives in
            // between causes another poll.
            self.receiver.register(cx.waker());
            self.received.lock().drain(..).for_each(Waker::wake);
            Poll::Pending
        })
        .await
    }

    /// Wraps the waker of a task of this thread.
    pub(super) fn waker(self: &Arc<Self>, task: Waker) -> Waker {
        Arc::new(TaskWaker {
            task,
            thread: self.clone(),
        })
        .into()
    }

    /// Wakes each other thread once. If a disk blocks this thread, another one calls this for it.
    pub(super) fn send_held(&self) {
        let mut held = self.held.lock();
        for waker in &*held {
            waker.thread.received.lock().push(waker.task.clone());
        }

        // All entries are delivered before any thread is woken, so that it finds them together.
        held.dedup_by(|a, b| Arc::ptr_eq(&a.thread, &b.thread));
        held.drain(..).for_each(|it| it.thread.receiver.wake());
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let try_hold = |own: &OnceCell<Arc<WakeUps>>| {
            let own = own.get().filter(|own| !Arc::ptr_eq(own, &self.thread));
            own.map(|own| own.held.lock().push(self.clone())).is_some()
        };
        if HOLDING.get() != Holding::No && OWN.with(try_hold) {
            HOLDING.set(Holding::Some)
        } else {
            self.task.wake_by_ref()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::Context;

    use futures_util::FutureExt;

    use super::*;
    use crate::testkit::on_worker;

    #[derive(Default)]
    struct Counter(Mutex<usize>);

    impl Wake for Counter {
        fn wake(self: Arc<Self>) {
            *self.0.lock() += 1;
        }
    }

    #[test]
    fn many_tasks_of_another_thread_cost_one_wake_up() {
        on_worker(0, || {
            let [here, there] = <[Arc<WakeUps>; 2]>::default();
            let [thread, tasks] = <[Arc<Counter>; 2]>::default();
            let counts = || [&thread, &tasks].map(|it| *it.0.lock());
            here.serve().now_or_never();
            let mut receiver = pin!(there.clone().serve());
            let _ = receiver
                .as_mut()
                .poll(&mut Context::from_waker(&thread.clone().into()));
            let wake_task = || there.waker(tasks.clone().into()).wake();
            hold();
            (0..3).for_each(|_| wake_task());
            assert_eq!(counts(), [0, 0]);
            release();
            assert_eq!(counts(), [1, 0]);
            receiver.now_or_never();
            wake_task();
            assert_eq!(counts(), [1, 4]);
        });
    }
}
