//! Worker threads with a single-threaded runtime each.
//!
//! In a multi-threaded runtime, one thread waits for all sockets and hands work to the others
//! through the kernel. A worker waits for its own sockets, and writes small batches itself.
//!
//! Such a write can hang. The worker then gets a new thread and runtime, which take over all other
//! tasks. Sockets and timers register there when they are polled next. The former thread hands over
//! the last task when the write returns, and ends.
//!
//! `docs/internals/scheduler.md` has the rules, and the reasons why no task or wake-up is lost.

mod idle_memory;
mod load;
#[cfg(test)]
mod stress_test;
mod task;

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::Context;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::Notify;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use self::load::{PERIOD, WorkerLoad};
use self::task::{CURRENT_OWNER, Task, TaskState};
use super::runtime_id::RuntimeId;
#[cfg(any(test, feature = "sim"))]
use super::sim;
use super::stop_signal::StopSignal;
use super::threads::{new_runtime, spawn_thread};
use super::wake_ups::WakeUps;
use super::{allocator, clock, node_threads, per_worker};
use barnabas_base::FastMap;
use barnabas_base::logging::debug;

const LOGGER: &str = "barnabas::os::workers";

/// The largest number of workers for a node of `barnabas dev`, which shares its process with other
/// nodes and is started again at each reset.
const SHARED_PROCESS_WORKERS_MAX: usize = 4;
/// A thread that stays in one poll of a task for this long counts as blocked.
const BLOCKED_AFTER: Duration = Duration::from_millis(200);

thread_local! {
    static CURRENT: RefCell<Weak<Worker>> = const { RefCell::new(Weak::new()) };
}

/// The workers of a node. Their threads end when it is dropped.
#[derive(Debug)]
pub struct WorkerPool {
    workers: Vec<Arc<Worker>>,
    next_worker: AtomicUsize,
}

/// A place for one task on a worker thread, released when dropped. It keeps the pool alive.
#[derive(Debug)]
pub struct WorkerSlot {
    pool: Arc<WorkerPool>,
    worker: usize,
}

/// One place in the pool. It outlasts its thread, which is replaced if it blocks.
#[derive(Debug)]
pub(super) struct Worker {
    name: &'static str,
    index: usize,
    pool: Weak<WorkerPool>,
    slots_in_use: AtomicUsize,
    state: Mutex<WorkerState>,
}

#[derive(Debug)]
struct WorkerState {
    thread: Arc<WorkerThread>,
    /// The tasks by their address.
    tasks: FastMap<usize, Weak<Task>>,
    seen_poll: Option<SeenPoll>,
    busy_time_of_former_threads: Duration,
}

/// The poll that a thread was in at a check.
#[derive(Debug)]
struct SeenPoll {
    /// The value of [`WorkerThread::polls`].
    number: u64,
    /// The time of the first check that has found this value.
    since: Instant,
}

/// A thread of a worker, with its runtime. It has cache lines of its own, because each poll writes
/// to it.
#[derive(Debug)]
#[repr(align(128))]
struct WorkerThread {
    id: RuntimeId,
    worker: usize,
    load: Arc<WorkerLoad>,
    runtime: Handle,
    /// Counts the starts and the ends of polls, and so is odd during one.
    polls: AtomicU64,
    /// The jobs for this runtime's blocking pool that have not begun. Dropping the runtime would
    /// cancel them, so a replaced thread waits until there are none.
    queued_jobs: TaskTracker,
    stop: StopSignal,
    wake_ups: Arc<WakeUps>,
    /// Notified with each report of the load.
    has_worked: Notify,
}

impl WorkerPool {
    /// Starts the threads of all workers.
    pub fn start(name: &'static str) -> io::Result<Arc<Self>> {
        let count = match node_threads::current() {
            Some(_) => per_worker::worker_count().min(SHARED_PROCESS_WORKERS_MAX),
            None => per_worker::worker_count(),
        };
        #[cfg(any(test, feature = "sim"))]
        if sim::is_active() {
            return Ok(Self::new(name, [&Handle::current()]));
        }
        let runtimes = (0..count).map(|_| Unstarted::new());
        let runtimes = runtimes.collect::<io::Result<Vec<_>>>()?;
        let pool = Self::new(name, runtimes.iter().map(Unstarted::handle));
        for (worker, runtime) in pool.workers.iter().zip(runtimes) {
            worker.start_thread(worker.thread(), runtime)?;
        }
        Ok(pool)
    }

    fn new<'a>(name: &'static str, runtimes: impl IntoIterator<Item = &'a Handle>) -> Arc<Self> {
        let load = Arc::default();
        let runtimes = runtimes.into_iter().enumerate();
        let threads = runtimes.map(|(index, runtime)| WorkerThread::new(index, runtime, &load));
        Arc::new_cyclic(|pool| Self {
            workers: threads
                .map(|it| Worker::new(name, it, pool.clone()))
                .collect(),
            next_worker: AtomicUsize::new(0),
        })
    }

    pub fn count(&self) -> usize {
        self.workers.len()
    }

    /// The time for which each worker has executed tasks.
    pub fn busy_times(&self) -> impl Iterator<Item = Duration> {
        self.workers.iter().map(|it| it.state.lock().busy_time())
    }

    /// Reserves a slot on the worker thread with the fewest slots in use.
    pub fn reserve_slot(self: &Arc<Self>) -> WorkerSlot {
        let workers = self.workers.iter();
        let least_used = workers.min_by_key(|worker| worker.slots_in_use.load(Ordering::Relaxed));
        let least_used = least_used.expect("a pool has at least one worker");
        least_used.slots_in_use.fetch_add(1, Ordering::Relaxed);
        WorkerSlot {
            pool: self.clone(),
            worker: least_used.index,
        }
    }

    /// Returns each worker in turn.
    pub(super) fn next_worker(&self) -> Arc<Worker> {
        let turn = self.next_worker.fetch_add(1, Ordering::Relaxed);
        self.workers[turn % self.workers.len()].clone()
    }

    /// Records which poll each thread is in. If a disk turns out to be slow at the next check, a
    /// thread that is still in the same poll can be replaced at once.
    pub fn note_polls(&self) {
        for worker in &self.workers {
            worker.state.lock().time_in_poll();
        }
    }

    /// Replaces the threads that have been in the same poll since an earlier check.
    pub fn replace_blocked_threads(&self) {
        for worker in &self.workers {
            if let Err(error) = worker.replace_thread_if_blocked() {
                debug!(%error, "a blocked thread cannot be replaced yet");
            }
        }
    }
}

impl Drop for WorkerPool {
    fn drop(&mut self) {
        for worker in &self.workers {
            let thread = worker.thread();
            thread.stop.set();
        }
    }
}

impl WorkerSlot {
    pub(super) fn worker(&self) -> &Arc<Worker> {
        &self.pool.workers[self.worker]
    }
}

impl Drop for WorkerSlot {
    fn drop(&mut self) {
        self.worker().slots_in_use.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Worker {
    fn new(name: &'static str, thread: Arc<WorkerThread>, pool: Weak<WorkerPool>) -> Arc<Self> {
        let index = thread.worker;
        let state = WorkerState {
            thread,
            tasks: FastMap::default(),
            seen_poll: None,
            busy_time_of_former_threads: Duration::ZERO,
        };
        Arc::new(Self {
            name,
            index,
            pool,
            slots_in_use: AtomicUsize::new(0),
            state: state.into(),
        })
    }

    /// The worker that this thread belongs to, or has belonged to.
    fn current() -> Option<Arc<Self>> {
        CURRENT.with_borrow(Weak::upgrade)
    }

    /// Returns the runtime for a blocking job. Even if its thread is replaced, the runtime lasts
    /// until the token is dropped.
    pub(super) fn runtime_for_job(&self) -> (Handle, TaskTrackerToken) {
        // The token is taken under the lock that a replacement also takes. So a replaced thread
        // that has no tokens left can never get another one.
        let thread = &self.state.lock().thread;
        (thread.runtime.clone(), thread.queued_jobs.token())
    }

    /// The worker to which the running task belongs.
    pub(super) fn owner_of_current_task() -> Option<Arc<Self>> {
        Some(Self::current()?.sibling(CURRENT_OWNER.get()))
    }

    /// Another worker of the same pool, or this one if the pool has ended.
    fn sibling(self: &Arc<Self>, index: usize) -> Arc<Self> {
        let pool = (index != self.index).then(|| self.pool.upgrade()).flatten();
        pool.map_or_else(|| self.clone(), |it| it.workers[index].clone())
    }

    /// Starts a task that belongs to this worker.
    pub(super) fn spawn(self: &Arc<Self>, future: BoxFuture<'static, ()>) {
        let place = self.thread().place_of(self.index);
        self.sibling(place).run(future, self.index, 0);
    }

    /// Starts a new connection, whose load is not known yet. This worker runs it for the first
    /// [`PERIOD`], even if the first worker runs all other tasks.
    pub(super) fn spawn_here(self: &Arc<Self>, future: BoxFuture<'static, ()>) {
        let stays_until = clock::stopwatch_nanos() + PERIOD.as_secs() * 1_000_000_000;
        self.run(future, self.index, stays_until);
    }

    /// Lets this worker run a future that belongs to the worker with the index `owner`. The task
    /// does not move before `stays_until`, in nanoseconds of the monotonic clock; 0 lets it move at
    /// once.
    fn run(self: &Arc<Self>, future: BoxFuture<'static, ()>, owner: usize, stays_until: u64) {
        let state = TaskState {
            future: Some(future),
            runtime: RuntimeId::NO_WORKER,
        };
        let task = Arc::new(Task {
            worker: Arc::downgrade(self),
            owner,
            stays_until,
            state: state.into(),
        });

        // The task is in the list before a runtime gets it, so a replacement of the thread cannot
        // miss it. The list has weak references: the runtime that polls a task keeps it alive.
        self.state
            .lock()
            .tasks
            .insert(task.address(), Arc::downgrade(&task));
        self.move_to_current_thread(&task);
    }

    fn thread(&self) -> Arc<WorkerThread> {
        self.state.lock().thread.clone()
    }

    fn start_thread(
        self: &Arc<Self>,
        thread: Arc<WorkerThread>,
        mut unstarted: Unstarted,
    ) -> io::Result<()> {
        let worker = self.clone();
        let run = move || worker.run_thread(&thread, unstarted.take());
        spawn_thread(self.name, || allocator::with_block_cache(run)).map(drop)
    }

    /// The body of a worker's thread. Returns when the pool has ended, or when the thread was
    /// replaced and has handed over its work.
    fn run_thread(self: &Arc<Self>, thread: &Arc<WorkerThread>, runtime: Runtime) {
        per_worker::become_worker(self.index);
        thread.id.make_current();
        CURRENT.set(Arc::downgrade(self));
        runtime.spawn(thread.wake_ups.clone().serve());
        // The first worker is never idle for long, and would only get further wake-ups.
        if self.index > 0 {
            runtime.spawn(idle_memory::release_when_idle(thread.clone()));
        }
        runtime.block_on(node_threads::run_until_crash(thread.stop.wait()));

        // If this thread was replaced, the task that blocked it was skipped then, because it was
        // being polled. It is handed over now, before the runtime is dropped together with its
        // tasks.
        self.move_all_to_current_thread();
        if self.thread().id != thread.id {
            thread.queued_jobs.close();
            runtime.block_on(node_threads::run_until_crash(thread.queued_jobs.wait()));
        }
    }

    /// Gives the worker a new thread and runtime if its thread has been in one poll for
    /// `BLOCKED_AFTER`.
    fn replace_thread_if_blocked(self: &Arc<Self>) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.time_in_poll() < BLOCKED_AFTER {
            return Ok(());
        }
        self.replace_thread(state)
    }

    fn replace_thread(self: &Arc<Self>, mut state: MutexGuard<'_, WorkerState>) -> io::Result<()> {
        let runtime = Unstarted::new()?;
        let thread = WorkerThread::new(self.index, runtime.handle(), &state.thread.load);

        // The state changes only after the new thread has started. If that fails, the old one
        // remains the worker's thread, and the next check tries again.
        self.start_thread(thread.clone(), runtime)?;
        state.busy_time_of_former_threads = state.busy_time();
        state.seen_poll = None;
        let former = std::mem::replace(&mut state.thread, thread);
        drop(state);
        debug!(
            worker = self.index,
            "a new thread takes over the tasks of a blocked one"
        );

        // Each task that moves is polled once on the new runtime. That makes up for any wake-up
        // that went to the former one, and registers its sockets and timers again. The blocked task
        // may also have held back wake-ups of other workers, which are sent on its behalf.
        self.move_all_to_current_thread();
        former.wake_ups.send_held();
        former.stop.set();
        Ok(())
    }

    /// Hands all tasks of this worker to its current thread, except for one that is being polled.
    fn move_all_to_current_thread(&self) {
        let tasks: Vec<_> = self
            .state
            .lock()
            .tasks
            .values()
            .filter_map(Weak::upgrade)
            .collect();
        tasks.iter().for_each(|it| self.move_to_current_thread(it));
    }

    /// Makes the worker's current thread poll the task. A task that is being polled is skipped: if
    /// its thread has been replaced, that thread moves it after the poll.
    fn move_to_current_thread(&self, task: &Arc<Task>) {
        // The thread may be replaced before it gets the task, so the check is repeated.
        loop {
            let mut state = task.state.lock();
            if state.future.is_none() {
                return;
            }
            let thread = self.thread();
            let id = thread.id;
            let runtime = thread.runtime.clone();

            // The former runtime still has an entry for the task. `poll_on` compares this id under
            // the same lock, so that entry ends without touching the future.
            let has_moved = std::mem::replace(&mut state.runtime, id) != id;
            drop(state);
            if has_moved {
                let task = task.clone();
                let mut waker = None;
                runtime.spawn(poll_fn(move |cx| {
                    let waker =
                        waker.get_or_insert_with(|| thread.wake_ups.waker(cx.waker().clone()));
                    task.poll_on(&thread, &mut Context::from_waker(waker))
                }));
            }
            if self.thread().id == id {
                return;
            }
        }
    }
}

/// The runtime for a new thread. If the thread cannot be started, the runtime is dropped inside an
/// async task, where tokio does not allow the usual wait for its shutdown.
struct Unstarted(Option<Runtime>);

impl Unstarted {
    fn new() -> io::Result<Self> {
        Ok(Self(Some(new_runtime()?)))
    }

    fn handle(&self) -> &Handle {
        self.0
            .as_ref()
            .expect("the thread has not started")
            .handle()
    }

    fn take(&mut self) -> Runtime {
        self.0.take().expect("a thread starts once")
    }
}

impl Drop for Unstarted {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl WorkerState {
    /// The time since a call first saw the thread in its current poll.
    fn time_in_poll(&mut self) -> Duration {
        // A poll reads no clock for this. The counter is odd during a poll, so the same odd value
        // at two checks means that one poll has lasted from the first to the second. A relaxed load
        // is enough, because replacing a thread that is not blocked does no harm.
        let poll = self.thread.polls.load(Ordering::Relaxed);
        let now = clock::now();
        self.seen_poll.take_if(|it| it.number != poll);
        if poll.is_multiple_of(2) {
            return Duration::ZERO;
        }
        let seen = SeenPoll {
            number: poll,
            since: now,
        };
        now - self.seen_poll.get_or_insert(seen).since
    }

    fn busy_time(&self) -> Duration {
        self.busy_time_of_former_threads + self.thread.busy_time()
    }
}

impl WorkerThread {
    fn new(worker: usize, runtime: &Handle, load: &Arc<WorkerLoad>) -> Arc<Self> {
        Arc::new(Self {
            id: RuntimeId::unused(),
            worker,
            load: load.clone(),
            runtime: runtime.clone(),
            polls: AtomicU64::new(0),
            queued_jobs: TaskTracker::new(),
            has_worked: Notify::new(),
            stop: StopSignal::default(),
            wake_ups: Arc::default(),
        })
    }

    fn busy_time(&self) -> Duration {
        self.runtime.metrics().worker_total_busy_duration(0)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::oneshot;

    use super::*;
    use crate::net::connected_sockets;
    use crate::tasks::spawn_blocking;
    use crate::wake_ups;

    #[tokio::test]
    async fn the_held_wake_ups_of_a_blocked_task_are_sent() {
        let pools = ["blocked", "waiting"].map(|name| WorkerPool::start(name).unwrap());
        let (release, released) = std::sync::mpsc::channel::<()>();
        let [(wait, waits), (wake, woken), (end, mut has_ended)] =
            [(); 3].map(|()| oneshot::channel());
        pools[1].next_worker().spawn(Box::pin(async move {
            tokio::join!(biased; woken, async { wait.send(()) })
                .0
                .unwrap();
            end.send(()).unwrap();
        }));
        pools[0].next_worker().spawn(Box::pin(async move {
            waits.await.unwrap();
            // The task that serves the wake-ups of this thread has started after this pause.
            clock::sleep(Duration::from_millis(1)).await;
            wake_ups::hold();
            wake.send(()).unwrap();
            released.recv().unwrap();
        }));
        let story = async {
            while clock::timeout(BLOCKED_AFTER, &mut has_ended).await.is_err() {
                pools[0].replace_blocked_threads();
            }
        };
        clock::timeout(Duration::from_secs(60), story)
            .await
            .unwrap();
        release.send(()).unwrap();
    }

    #[tokio::test]
    async fn a_task_takes_its_socket_to_its_own_worker_under_load_and_back() {
        let pool = WorkerPool::start("worker").unwrap();
        let last = pool.workers.last().unwrap();
        let (mut client, mut server) = connected_sockets().await;
        last.spawn(Box::pin(async move {
            while let Ok(millis) = server.read_u8().await {
                let end = clock::thread_cpu_time() + Duration::from_millis(millis.into());
                while clock::thread_cpu_time() < end {}
                let index = Worker::current().unwrap().index;
                server.write_u64(index as u64).await.unwrap();
            }
        }));
        let mut work = async |millis| {
            client.write_u8(millis).await.unwrap();
            client.read_u64().await.unwrap()
        };
        let story = async {
            assert_eq!(work(0).await, 0);
            while work(100).await != last.index as u64 {}
            while work(0).await != 0 {
                clock::sleep(BLOCKED_AFTER).await;
            }
        };
        clock::timeout(Duration::from_secs(60), story)
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn a_new_connection_joins_the_first_worker_only_after_a_period() {
        let pool = WorkerPool::start("worker").unwrap();
        let last = pool.workers.last().unwrap();
        let began = clock::now();
        let (end, has_ended) = oneshot::channel();
        last.spawn_here(Box::pin(async move {
            while Worker::current().unwrap().index != 0 {
                clock::sleep(BLOCKED_AFTER).await;
            }
            end.send(clock::now()).unwrap();
        }));
        let joined = clock::timeout(Duration::from_secs(60), has_ended).await;
        assert_eq!(joined.unwrap().unwrap() >= began + PERIOD, last.index != 0);
    }

    /// Returns the former thread.
    async fn replace_thread(pool: &WorkerPool) -> Weak<WorkerThread> {
        let former = pool.workers[0].thread();
        while pool.workers[0].thread().id == former.id {
            pool.replace_blocked_threads();
            clock::sleep(BLOCKED_AFTER / 4).await;
        }
        Arc::downgrade(&former)
    }

    async fn wait_for_end(thread: Weak<WorkerThread>) {
        while thread.strong_count() > 0 {
            clock::sleep(Duration::from_millis(1)).await;
        }
    }

    #[tokio::test]
    async fn a_task_that_blocks_the_next_thread_too_is_not_lost() {
        let pool = WorkerPool::start("worker").unwrap();
        let worker = pool.next_worker();
        let [(release_first, first_held), (release_second, second_held)] =
            [(); 2].map(|()| std::sync::mpsc::channel::<()>());
        let [(wake, woken), (block, has_blocked), (end, has_ended)] =
            [(); 3].map(|()| oneshot::channel());
        worker.spawn(Box::pin(async move {
            woken.await.unwrap();
            block.send(()).unwrap();
            second_held.recv().unwrap();
            clock::sleep(BLOCKED_AFTER).await;
            end.send(()).unwrap();
        }));
        let (begin, has_begun) = oneshot::channel();
        worker.spawn(Box::pin(async move {
            // The other task stays in the queue of this thread after it has moved.
            wake.send(()).unwrap();
            begin.send(()).unwrap();
            first_held.recv().unwrap();
        }));
        let story = async {
            has_begun.await.unwrap();
            let first = replace_thread(&pool).await;
            has_blocked.await.unwrap();
            replace_thread(&pool).await;
            release_first.send(()).unwrap();
            wait_for_end(first).await;
            release_second.send(()).unwrap();
            has_ended.await.unwrap();
        };
        clock::timeout(Duration::from_secs(60), story)
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn a_replaced_thread_still_runs_its_queued_jobs() {
        let pool = WorkerPool::start("worker").unwrap();
        let worker = pool.next_worker();
        let (release, released) = std::sync::mpsc::channel::<()>();
        worker.spawn(Box::pin(async move { released.recv().unwrap() }));
        let (runtime, queued) = worker.runtime_for_job();
        let story = async {
            let former = replace_thread(&pool).await;
            release.send(()).unwrap();
            clock::sleep(BLOCKED_AFTER).await;
            runtime.spawn_blocking(|| drop(queued)).await.unwrap();
            wait_for_end(former).await;
        };
        clock::timeout(Duration::from_secs(60), story)
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn sockets_and_timers_continue_beside_a_blocked_task() {
        let pool = WorkerPool::start("worker").unwrap();
        let worker = pool.next_worker();
        let (mut client, mut server) = connected_sockets().await;
        let (release, released) = std::sync::mpsc::channel::<()>();
        let (block, has_blocked) = oneshot::channel();
        let (end, has_ended) = oneshot::channel();
        worker.spawn(Box::pin(async move {
            let (byte, ()) = tokio::join!(server.read_u8(), clock::sleep(BLOCKED_AFTER));
            server.write_u8(byte.unwrap() + 1).await.unwrap();
        }));
        worker.spawn(Box::pin(async move {
            block.send(()).unwrap();
            released.recv().unwrap();
            spawn_blocking(|| clock::block_thread(BLOCKED_AFTER))
                .await
                .unwrap();
            end.send(()).unwrap();
        }));
        has_blocked.await.unwrap();
        let former = Arc::downgrade(&worker.thread());
        let story = async {
            pool.replace_blocked_threads();
            clock::sleep(BLOCKED_AFTER).await;
            pool.replace_blocked_threads();
            client.write_u8(7).await.unwrap();
            assert_eq!(client.read_u8().await.unwrap(), 8);
            release.send(()).unwrap();
            has_ended.await.unwrap();
            while former.strong_count() > 0 || !worker.state.lock().tasks.is_empty() {
                clock::sleep(Duration::from_millis(1)).await;
            }
        };
        clock::timeout(Duration::from_secs(60), story)
            .await
            .unwrap();
    }
}
