//! Polls a task, or moves it to the worker that should run it.
//!
//! Each task belongs to one worker, but under a light load the first worker runs them all (see
//! `load`). A task moves when it is woken next, so idle connections cost nothing.
//!
//! A new connection stays on its own worker at first. Many begin with a burst, such as a handshake
//! or a backlog, and after a late move the kernel needs a good part of a second to balance its
//! cores.

use std::cell::Cell;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::load::{REPORT_INTERVAL, ThreadTimes};
use super::{Worker, WorkerThread};
use crate::runtime_id::RuntimeId;
use crate::{clock, wake_ups};

thread_local! {
    /// The index of the worker to which the running task belongs.
    pub(super) static CURRENT_OWNER: Cell<usize> = const { Cell::new(0) };
    /// When this thread reports its load next, in nanoseconds of the monotonic clock.
    static NEXT_REPORT: Cell<u64> = const { Cell::new(0) };
    static REPORTED: Cell<Option<ThreadTimes>> = const { Cell::new(None) };
}

/// A future that no runtime owns, so that another one can continue it.
pub(super) struct Task {
    pub(super) worker: Weak<Worker>,
    /// The index of the worker that runs it under a heavy load.
    pub(super) owner: usize,
    /// Until this time of the monotonic clock, in nanoseconds, that worker runs it under any load.
    pub(super) stays_until: u64,
    /// The lock is not held during a poll, which may block. The future is taken out instead.
    pub(super) state: Mutex<TaskState>,
}

pub(super) struct TaskState {
    /// `None` during a poll, after the end, and after a panic.
    pub(super) future: Option<BoxFuture<'static, ()>>,
    /// The only runtime that may poll the future.
    pub(super) runtime: RuntimeId,
}

impl WorkerThread {
    /// The index of the worker that should now run the tasks of `owner`.
    #[inline]
    pub(super) fn place_of(&self, owner: usize) -> usize {
        if self.load.is_spread() { owner } else { 0 }
    }

    /// Reports the times of this thread since its last report, and sets the time of the next one.
    #[cold]
    fn report_load(&self, now_nanos: u64) {
        NEXT_REPORT.set(now_nanos + u64::from(REPORT_INTERVAL.subsec_nanos()));
        self.has_worked.notify_one();
        let times = ThreadTimes {
            now: Duration::from_nanos(now_nanos),
            cpu: clock::thread_cpu_time(),
            busy: self.busy_time(),
        };

        // The first call on a thread only stores the times from which the next one measures.
        if let Some(before) = REPORTED.replace(Some(times)) {
            self.load.report(before, times);
        }
    }
}

impl Task {
    pub(super) fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Polls the future on `thread`. Also returns `Ready` if the task has moved to another thread,
    /// which ends its entry in this thread's runtime.
    pub(super) fn poll_on(&self, thread: &WorkerThread, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        let is_here = state.runtime == thread.id;
        let Some(mut future) = state.future.take_if(|_| is_here) else {
            return Poll::Ready(());
        };
        drop(state);
        let now = clock::stopwatch_nanos();
        if now >= NEXT_REPORT.get() {
            thread.report_load(now);
        }

        // The report above comes first, because it may change where the task belongs. A task moves
        // before it is polled, and its new runtime polls it at once, so this wake-up is not lost.
        let place = thread.place_of(self.owner);
        if place != thread.worker
            && now >= self.stays_until
            && let Some(pool) = self.worker.upgrade().and_then(|it| it.pool.upgrade())
        {
            pool.workers[place].run(future, self.owner, 0);
            return Poll::Ready(());
        }
        CURRENT_OWNER.set(self.owner);

        // Only this thread writes the counter, so it needs no atomic increment. `| 1` keeps it odd
        // during a poll even if a panic has skipped the store at the end of the previous one.
        let poll = thread.polls.load(Ordering::Relaxed) | 1;
        thread.polls.store(poll, Ordering::Relaxed);
        let result = future.as_mut().poll(cx);
        wake_ups::release();

        // The future is dropped before the counter changes, so a destructor that blocks counts as a
        // part of the poll.
        match result {
            Poll::Pending => self.state.lock().future = Some(future),
            Poll::Ready(()) => drop(future),
        }
        thread.polls.store(poll + 1, Ordering::Relaxed);
        result
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if let Some(worker) = self.worker.upgrade() {
            let tasks = &mut worker.state.lock().tasks;
            tasks.remove(&self.address());
            if tasks.len() < tasks.capacity() / 8 {
                tasks.shrink_to_fit();
            }
        }
    }
}
