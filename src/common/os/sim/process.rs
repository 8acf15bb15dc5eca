//! A simulated process: tasks that are frozen and killed together.
//!
//! Threads and blocking work are tasks as well, so a process is never interrupted between two
//! `await`s. Tasks lose their turn at random, which varies their order.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::task::{AbortHandle, JoinHandle};

use super::host::{Crash, Host};
use super::net;
use crate::{clock, sim_disk};

/// Virtual time passes only while all tasks wait, so a busy loop would stop it forever.
const POLLS_PER_INSTANT_MAX: u32 = 200_000;

thread_local! {
    static CURRENT: RefCell<Option<Rc<Process>>> = const { RefCell::new(None) };
    /// The time of the last poll, and the number of polls at that time.
    static POLLS: Cell<(Duration, u32)> = const { Cell::new((Duration::ZERO, 0)) };
}

/// A program that runs, or has run, on a host.
pub struct Process {
    pub host: Rc<Host>,
    is_alive: Cell<bool>,
    /// While the process is frozen, the tasks that are ready to run.
    frozen_tasks: RefCell<Option<Vec<Waker>>>,
    tasks: RefCell<BTreeMap<u64, AbortHandle>>,
    next_task_id: Cell<u64>,
}

impl Process {
    /// Starts a process that exits when `main` ends.
    pub fn start(host: &Rc<Host>, main: impl Future<Output = ()> + 'static) -> Rc<Self> {
        host.power_on();
        let process = Rc::new(Self {
            host: host.clone(),
            is_alive: Cell::new(true),
            frozen_tasks: RefCell::default(),
            tasks: RefCell::default(),
            next_task_id: Cell::new(0),
        });
        process.spawn(async {
            main.await;
            current().crash(Crash::Kill);
        });
        process
    }

    /// The process whose task is being polled or dropped.
    pub fn current() -> Option<Rc<Self>> {
        CURRENT.with_borrow(Clone::clone)
    }

    pub fn is_alive(&self) -> bool {
        self.is_alive.get()
    }

    /// Suspends all tasks, as SIGSTOP does. The kernel still accepts connections and data.
    pub fn freeze(&self) {
        self.frozen_tasks.borrow_mut().get_or_insert_default();
    }

    /// Lets a frozen process continue, with its ready tasks in random order.
    pub fn resume(&self) {
        let mut ready = self.frozen_tasks.take().unwrap_or_default();
        while !ready.is_empty() {
            ready.swap_remove(super::below(ready.len())).wake();
        }
    }

    /// Ends the process unless it has ended already.
    pub fn crash(&self, crash: Crash) {
        if !self.is_alive.replace(false) {
            return;
        }
        self.host.planned_crash.set(None);
        match crash {
            Crash::Kill => net::close_all(self.host.ip()),
            Crash::PowerLoss => net::power_off(self.host.ip()),
        }
        self.tasks.take().values().for_each(AbortHandle::abort);
    }

    /// Starts a task in this process.
    pub fn spawn<F: Future + 'static>(self: &Rc<Self>, future: F) -> JoinHandle<F::Output> {
        let id = self.next_task_id.replace(self.next_task_id.get() + 1);
        let task = tokio::task::spawn_local(Task {
            id,
            process: self.clone(),
            future: Some(Box::pin(future)),
        });
        self.tasks.borrow_mut().insert(id, task.abort_handle());
        task
    }

    fn enter<T>(self: &Rc<Self>, work: impl FnOnce() -> T) -> T {
        let outer = CURRENT.replace(Some(self.clone()));
        let result = sim_disk::record_into(&self.host.operations, work);
        CURRENT.set(outer);
        result
    }
}

pub(super) fn current() -> Rc<Process> {
    Process::current().expect("every task is started through os::tasks")
}

/// Starts a task in the current process.
pub fn spawn<F: Future + 'static>(future: F) -> JoinHandle<F::Output> {
    current().spawn(future)
}

/// Returns at once, unless the current host puts off the maintenance of its logs.
pub async fn wait_while_maintenance_hangs() {
    let hangs = || Process::current().is_some_and(|it| it.host.does_maintenance_hang.get());
    while hangs() {
        clock::sleep(Duration::from_millis(250)).await;
    }
}

/// Runs blocking work in one step, after the time that it takes on the current host.
pub(crate) fn spawn_blocking<T: 'static>(work: Box<dyn FnOnce() -> T>) -> JoinHandle<T> {
    let delay = current().host.disk_delay();
    spawn(async move {
        clock::sleep(delay).await;
        work()
    })
}

/// The same for a job of the thread that syncs the metadata log.
pub(crate) fn spawn_metadata_job(work: Box<dyn FnOnce()>) {
    let host = current().host.clone();
    spawn(async move {
        clock::sleep(host.disk_delay()).await;
        while host.does_metadata_hang.get() {
            clock::sleep(Duration::from_millis(250)).await;
        }
        work();
    });
}

struct Task<T> {
    id: u64,
    process: Rc<Process>,
    /// `None` while the task is being dropped.
    future: Option<LocalBoxFuture<'static, T>>,
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let task = self.get_mut();
        if !task.process.is_alive() {
            return Poll::Pending;
        }
        if let Some(ready) = &mut *task.process.frozen_tasks.borrow_mut() {
            ready.push(cx.waker().clone());
            return Poll::Pending;
        }
        if super::one_in(8) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        super::trace((task.process.host.id, task.id));
        task.process.enter(|| {
            count_poll();
            task.future.as_mut().unwrap().as_mut().poll(cx)
        })
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.process.tasks.borrow_mut().remove(&self.id);
        // Destructors must not change the disk after a crash.
        self.process.enter(|| self.future = None);
    }
}

fn count_poll() {
    let now = super::elapsed();
    let (last, count) = POLLS.get();
    let count = if now == last { count + 1 } else { 0 };
    POLLS.set((now, count));
    assert!(count < POLLS_PER_INSTANT_MAX, "tasks are in a busy loop");
}
