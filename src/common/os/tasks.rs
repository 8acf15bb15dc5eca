//! Groups of tasks that stop together, and threads for blocking work.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::thread;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use super::memory;
use super::node_threads::{self, NodeThreads};
#[cfg(any(test, feature = "sim"))]
use super::sim;
use super::stop_signal::StopSignal;
use super::threads::new_runtime;
pub use super::threads::spawn_thread;
use super::workers::{Worker, WorkerPool, WorkerSlot};
use barnabas_base::logging::error;

const LOGGER: &str = "barnabas::os::tasks";

/// A group of tasks that are stopped together.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    tracker: TaskTracker,
    stop: StopSignal,
    /// The workers that run the tasks which are started from any other thread, if the group has
    /// any.
    workers: Weak<WorkerPool>,
}

impl Tasks {
    /// Creates a group without tasks.
    pub fn new() -> Self {
        Self::default()
    }

    /// The same group, which starts all tasks on workers. Only there may a task write to a disk.
    pub fn on_workers(&self, pool: &Arc<WorkerPool>) -> Self {
        Self {
            workers: Arc::downgrade(pool),
            ..self.clone()
        }
    }

    /// Starts a task. A panic in it is logged with `name` and stops the whole group.
    pub fn spawn<F>(&self, name: &'static str, future: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, Box::pin(future), None);
    }

    /// Like [`Self::spawn`], for a task that is cancelled when the group stops.
    pub fn spawn_until_stopped<F>(&self, name: &'static str, future: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let future: BoxFuture<'static, ()> = Box::pin(future);
        let stop = self.stop.clone();
        self.spawn(name, async move {
            stop.run_until_set(future).await;
        });
    }

    /// Like [`Self::spawn`], on a thread that ends with the task. A disk that blocks the task then
    /// holds up no other. If the process lacks the resources for that, the task runs like any
    /// other.
    pub fn spawn_on_own_thread(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        #[cfg(any(test, feature = "sim"))]
        if sim::is_active() {
            return self.spawn_boxed(name, future, None);
        }
        let (running, ended) = tokio::sync::oneshot::channel::<()>();
        let own = spawn_runtime(|work| spawn_thread(name, work), ended.map(drop));
        let future = Box::pin(future.map(move |()| drop(running)));
        self.spawn_boxed(name, future, own.ok());
    }

    /// Starts a task, on `runtime` if one is given. The future is boxed, so that the generic code
    /// of the runtime is compiled only once for all tasks.
    fn spawn_boxed(
        &self,
        name: &'static str,
        future: BoxFuture<'static, ()>,
        runtime: Option<Handle>,
    ) {
        let stop_on_panic = StopOnPanic {
            name,
            stop: self.stop.clone(),
        };
        let task = async move {
            let _stop_on_panic = stop_on_panic;
            future.await;
        };
        #[cfg(any(test, feature = "sim"))]
        if sim::is_active() {
            return drop(sim::process::spawn(self.tracker.track_future(task)));
        }

        // A task that a worker's task starts belongs to the same worker, which keeps their wake-ups
        // on one thread. Other threads give their tasks to the workers in turn if the group has
        // workers, and otherwise keep them on their own runtime.
        let worker =
            Worker::owner_of_current_task().or_else(|| Some(self.workers.upgrade()?.next_worker()));
        match worker.filter(|_| runtime.is_none()) {
            Some(worker) => worker.spawn(Box::pin(self.tracker.track_future(task))),
            None => drop(
                self.tracker
                    .spawn_on(task, &runtime.unwrap_or_else(Handle::current)),
            ),
        }
    }

    /// Starts a task on the worker thread of `slot`. A panic in it is logged and ends only this
    /// task.
    pub fn spawn_on_worker<F>(&self, slot: WorkerSlot, name: &'static str, future: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        // An async block around the future would store it twice.
        let caught = AssertUnwindSafe(future).catch_unwind();
        let worker = slot.worker().clone();
        let reported = caught.map(move |ended| {
            drop(slot);
            if ended.is_err() {
                error!(task = name, "a task panicked, which is a bug in the broker");
            }
        });
        #[cfg(any(test, feature = "sim"))]
        if sim::is_active() {
            return drop(sim::process::spawn(self.tracker.track_future(reported)));
        }
        worker.spawn_here(Box::pin(self.tracker.track_future(reported)));
    }

    /// Waits until the group is asked to stop.
    pub fn stopped(&self) -> impl Future<Output = ()> {
        self.stop.wait()
    }

    /// Sleeps until `deadline`, or until the group is asked to stop.
    pub async fn sleep_until(&self, deadline: std::time::Instant) {
        tokio::select! {
            biased;
            () = self.stopped() => {}
            () = super::clock::sleep_until(deadline) => {}
        }
    }

    /// Runs `work` until the group is asked to stop; `None` if that has cancelled it.
    pub fn until_stopped<F: Future>(&self, work: F) -> impl Future<Output = Option<F::Output>> {
        self.stop.run_until_set(work)
    }

    /// Whether the group was asked to stop.
    pub fn is_stopping(&self) -> bool {
        self.stop.is_set()
    }

    /// Asks all tasks of the group to stop, without waiting for them.
    pub fn stop(&self) {
        self.stop.set();
    }

    /// Asks all tasks of the group to stop and waits until they have ended.
    pub async fn stop_and_wait(&self) {
        self.stop.set();
        self.tracker.close();
        self.tracker.wait().await;
    }
}

/// Stops the task group if it is dropped while its task panics.
struct StopOnPanic {
    name: &'static str,
    stop: StopSignal,
}

impl Drop for StopOnPanic {
    fn drop(&mut self) {
        if thread::panicking() {
            error!(task = self.name, "a task panicked, the node stops");
            self.stop.set();
        }
    }
}

/// Runs blocking work, such as disk access, outside of the threads that run async tasks.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        return sim::process::spawn_blocking(work);
    }
    // The calling thread may run only background tasks, and then allocates too little for the
    // allocator to release its free pages by itself.
    memory::trim_thread();

    // On a worker, the job goes to the current runtime of the task's owner. The runtime of this
    // very thread may have been replaced, and would cancel the job when it ends.
    let worker = Worker::owner_of_current_task().map(|it| it.runtime_for_job());
    let (runtime, queued) = worker.unzip();
    runtime.unwrap_or_else(Handle::current).spawn_blocking(|| {
        drop(queued);
        let output = work();
        memory::trim_thread();
        output
    })
}

/// Runs `work` on this thread and on `threads` - 1 others, and blocks until all have finished.
pub fn run_on_threads(threads: usize, work: impl Fn() + Sync) {
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        return work();
    }
    let node = node_threads::current();
    thread::scope(|scope| {
        for _ in 1..threads {
            scope.spawn(|| {
                node.iter().for_each(NodeThreads::adopt_current_thread);
                work();
            });
        }
        work();
    });
}

/// Runs `work` for up to `threads_max` items at the same time, so that one does not wait for the
/// disk of another. Returns the results in the order of the items.
pub fn map_on_threads<T: Send, R: Send>(
    items: Vec<T>,
    threads_max: usize,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    // A seed must always lead to the same order of disk operations.
    #[cfg(any(test, feature = "sim"))]
    if super::sim_disk::is_recording() {
        return items.into_iter().map(work).collect();
    }
    let threads = items.len().min(threads_max);
    let queue = Mutex::new(items.into_iter().enumerate());
    let results = Mutex::new(BTreeMap::new());
    run_on_threads(threads, || {
        loop {
            let Some((index, item)) = queue.lock().next() else {
                return;
            };
            let result = work(item);
            results.lock().insert(index, result);
        }
    });
    results.into_inner().into_values().collect()
}

/// Runs `work` for each item, in up to `threads_max` threads if there are many items.
pub fn for_each_on_threads<T: Sync>(
    items: &[T],
    threads_max: fn() -> usize,
    work: impl Fn(&T) + Sync,
) {
    const ITEMS_PER_THREAD: usize = 8;
    let threads = match items.len().div_ceil(ITEMS_PER_THREAD) {
        few @ ..=1 => few,
        many => many.min(threads_max()),
    };
    let next = AtomicUsize::new(0);
    run_on_threads(threads, || {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            work(item);
        }
    });
}

/// Starts the first thread of a node that shares its process with others. Returns its runtime,
/// which ends with `main`.
pub fn spawn_node_thread(
    node: &Arc<NodeThreads>,
    main: impl Future<Output = ()> + Send + 'static,
) -> io::Result<Handle> {
    let thread = thread::Builder::new().name(format!("node-{}", node.id));
    spawn_runtime(|work| thread.spawn(node.own_thread(work)), main)
}

/// Returns the runtime of a new thread, which ends with `main`.
pub(super) fn spawn_runtime(
    spawn: impl FnOnce(Box<dyn FnOnce() + Send>) -> io::Result<thread::JoinHandle<()>>,
    main: impl Future<Output = ()> + Send + 'static,
) -> io::Result<Handle> {
    let (sender, handle) = std::sync::mpsc::sync_channel(1);
    let work = Box::new(move || match new_runtime() {
        Ok(runtime) => {
            drop(sender.send(Ok(runtime.handle().clone())));
            runtime.block_on(node_threads::run_until_crash(main));
        }
        Err(error) => drop(sender.send(Err(error))),
    });
    spawn(work)?;
    handle.recv().map_err(io::Error::other)?
}

/// Runs a future that may block or compute for long on a thread that ends with it. A thread of the
/// blocking pool would end seconds later, and wake an idle process. Dropping the result cancels it.
pub async fn run_on_own_thread<T: Send + 'static>(
    name: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    let runtime = Handle::current();
    let (mut done, output) = tokio::sync::oneshot::channel();
    spawn_thread(name, move || {
        runtime.block_on(node_threads::run_until_crash(async move {
            tokio::select! {
                biased;
                () = done.closed() => {}
                output = work => drop(done.send(output)),
            }
        }));
    })?;
    output.await.map_err(io::Error::other)
}

/// Starts a named thread with a runtime of its own, whose timers are punctual even if other
/// runtimes are busy. The thread ends with the future that `make_future` returns.
pub fn spawn_thread_with_runtime<F>(
    name: &'static str,
    make_future: impl FnOnce() -> F + Send + 'static,
) -> io::Result<()>
where
    F: Future<Output = ()> + 'static,
{
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        sim::process::spawn(make_future());
        return Ok(());
    }
    let runtime = new_runtime()?;
    let work = move || runtime.block_on(node_threads::run_until_crash(make_future()));
    spawn_thread(name, work).map(drop)
}
