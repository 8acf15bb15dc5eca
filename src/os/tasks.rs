//! Groups of tasks that stop together, worker threads, and threads for blocking work.

use std::future::Future;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use super::node_threads::{self, NodeThreads};
use super::per_worker;
#[cfg(any(test, feature = "sim"))]
use super::sim;
use super::stop_signal::StopSignal;
use barnabas_base::logging::error;

const LOGGER: &str = "barnabas::os::tasks";

/// The most workers of a node that shares its process with others, and is started again at each reset.
const SHARED_PROCESS_WORKERS_MAX: usize = 4;

/// A group of tasks that are stopped together.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    tracker: TaskTracker,
    stop: StopSignal,
}

impl Tasks {
    /// Creates a group without tasks.
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts a task. A panic in it is logged with `name` and stops the whole group.
    pub fn spawn<F>(&self, name: &'static str, future: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, Box::pin(future));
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

    /// Like [`Self::spawn`], on a thread that ends with the task. A disk that blocks the task then holds
    /// up no other. If the process lacks the resources for that, the task runs like any other.
    pub fn spawn_on_own_thread(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        #[cfg(any(test, feature = "sim"))]
        if sim::is_active() {
            return self.spawn_boxed(name, future);
        }
        let (running, ended) = tokio::sync::oneshot::channel::<()>();
        let own = spawn_runtime(|work| spawn_thread(name, work), ended.map(drop));
        let _inside = own.as_ref().map(Handle::enter);
        self.spawn(name, future.map(move |()| drop(running)));
    }

    /// All tasks share this one copy of the runtime's generic code.
    fn spawn_boxed(&self, name: &'static str, future: BoxFuture<'static, ()>) {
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
        self.tracker.spawn(task);
    }

    /// Starts a task on the worker thread of `slot`. A panic in it is logged and ends only this
    /// task.
    pub fn spawn_on_worker<F>(&self, slot: WorkerSlot, name: &'static str, future: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        // An async block around the future would store it twice.
        let caught = AssertUnwindSafe(future).catch_unwind();
        let runtime = slot.runtime().clone();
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
        self.tracker.spawn_on(reported, &runtime);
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
    tokio::task::spawn_blocking(work)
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

/// Starts a named thread for work that often waits for the disk.
pub fn spawn_thread(
    name: &'static str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<thread::JoinHandle<()>> {
    #[cfg(any(test, feature = "sim"))]
    let work = {
        assert!(!sim::is_active(), "a simulation has only one thread");
        let inherit = super::sim_disk::recording_for_new_thread();
        move || {
            inherit();
            work();
        }
    };
    let thread = thread::Builder::new().name(name.to_owned());
    match node_threads::current() {
        Some(node) => thread.spawn(node.own_thread(work)),
        None => thread.spawn(work),
    }
}

/// Starts the first thread of a node that shares its process with others. Returns its runtime, which
/// ends with `main`.
pub fn spawn_node_thread(
    node: &Arc<NodeThreads>,
    main: impl Future<Output = ()> + Send + 'static,
) -> io::Result<Handle> {
    let thread = thread::Builder::new().name(format!("node-{}", node.id));
    spawn_runtime(|work| thread.spawn(node.own_thread(work)), main)
}

/// Returns the runtime of a new thread, which ends with `main`.
fn spawn_runtime(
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

/// Creates a runtime for a single thread. Its blocking jobs belong to the node of the current thread.
fn new_runtime() -> io::Result<Runtime> {
    let mut builder = Builder::new_current_thread();
    if let Some(node) = node_threads::current() {
        builder.on_thread_start(move || node.adopt_current_thread());
    }
    builder.enable_all().build()
}

/// Runs a future that may block or compute for long on a thread that ends with it. A thread of the
/// blocking pool would end seconds later, and wake an idle process. Dropping the result cancels it.
pub async fn run_on_own_thread<T: Send + 'static>(
    name: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    let (runtime, (mut done, output)) = (Handle::current(), tokio::sync::oneshot::channel());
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

/// Worker threads with a single-threaded runtime each, for tasks that stay on one thread.
///
/// In a multi-threaded runtime one thread waits for all sockets and hands work to the others
/// through the kernel. A worker waits for its own sockets.
#[derive(Debug)]
pub struct WorkerPool {
    workers: Vec<Worker>,
    stop: StopSignal,
}

#[derive(Debug)]
struct Worker {
    runtime: Handle,
    slots_in_use: AtomicUsize,
}

/// A place for one task on a worker thread, released when dropped. It keeps the pool alive.
#[derive(Debug)]
pub struct WorkerSlot {
    pool: Arc<WorkerPool>,
    worker: usize,
}

impl WorkerPool {
    /// Starts one worker thread for each processor.
    pub fn start(name: &'static str) -> io::Result<Arc<Self>> {
        let count = match node_threads::current() {
            Some(_) => per_worker::worker_count().min(SHARED_PROCESS_WORKERS_MAX),
            None => per_worker::worker_count(),
        };
        let stop = StopSignal::default();
        let mut workers = Vec::with_capacity(count);
        #[cfg(any(test, feature = "sim"))]
        if sim::is_active() {
            workers.push(Worker {
                runtime: Handle::current(),
                slots_in_use: AtomicUsize::new(0),
            });
            return Ok(Arc::new(Self { workers, stop }));
        }
        for worker in 0..count {
            let runtime = new_runtime()?;
            workers.push(Worker {
                runtime: runtime.handle().clone(),
                slots_in_use: AtomicUsize::new(0),
            });
            let stopped = stop.clone();
            spawn_thread(name, move || {
                per_worker::become_worker(worker);
                runtime.block_on(node_threads::run_until_crash(stopped.wait()));
            })?;
        }
        Ok(Arc::new(Self { workers, stop }))
    }

    /// The time for which each worker has executed tasks.
    pub fn busy_times(&self) -> impl Iterator<Item = std::time::Duration> {
        let workers = self.workers.iter();
        workers.map(|worker| worker.runtime.metrics().worker_total_busy_duration(0))
    }

    /// Reserves a slot on the worker thread with the fewest slots in use.
    pub fn reserve_slot(self: &Arc<Self>) -> WorkerSlot {
        let workers = self.workers.iter().enumerate();
        let least_used =
            workers.min_by_key(|(_, worker)| worker.slots_in_use.load(Ordering::Relaxed));
        let (index, least_used) = least_used.expect("a pool has at least one worker");
        least_used.slots_in_use.fetch_add(1, Ordering::Relaxed);
        WorkerSlot {
            pool: self.clone(),
            worker: index,
        }
    }
}

impl Drop for WorkerPool {
    fn drop(&mut self) {
        self.stop.set();
    }
}

impl WorkerSlot {
    fn runtime(&self) -> &Handle {
        &self.pool.workers[self.worker].runtime
    }

    /// Runs `make` in the runtime of this worker, for example to create a socket for a task there.
    pub(super) fn run_in_runtime<T>(&self, make: impl FnOnce() -> T) -> T {
        let _inside = self.runtime().enter();
        make()
    }
}

impl Drop for WorkerSlot {
    fn drop(&mut self) {
        let worker = &self.pool.workers[self.worker];
        worker.slots_in_use.fetch_sub(1, Ordering::Relaxed);
    }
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
