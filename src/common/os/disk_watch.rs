//! Notices that the disk of a directory is slow or hangs, and bounds the threads that wait for it.
//!
//! An operation only increments two counters, and reads no clock. A monitor compares the counters
//! at each tick, and sleeps while the directory is idle. It counts ticks and not time, so a process
//! that was suspended does not blame its disk.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::per_worker::PerWorker;
use super::runtime_id::RuntimeId;
#[cfg(any(test, feature = "sim"))]
use super::sim;
use super::{clock, tasks};

/// The time between two checks of the monitor.
const TICK: Duration = Duration::from_millis(250);
/// A disk that is busy during a whole tick is slow if it starts fewer operations than this for each
/// one that runs at a time. They then take more than 25 ms on average.
const OPERATIONS_PER_TICK_MIN: u64 = 10;
/// Each slow tick adds two to a counter, up to this number, and each other tick subtracts one. The
/// disk counts as slow until the counter is 0.
const SLOW_TICKS_MAX: u32 = 20;
/// The largest number of threads that read from one directory, and also of those that write to it.
/// A blocking pool has 512, so a hanging disk leaves threads for the others.
const THREADS_MAX: usize = 64;

/// How well a disk responds. Each state has the effects of those before it, and any can follow any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskState {
    Working,
    /// Only threads of the blocking pool use the directory.
    Slow,
    /// Work for other directories no longer waits for this one.
    Hanging,
    /// Requests are refused, and other nodes take over.
    Stuck,
}

/// How long one operation must have been running for its disk to count as hanging, and as stuck.
#[derive(Clone, Copy, Debug)]
pub struct DiskTimeouts {
    pub hanging: Duration,
    pub stuck: Duration,
}

/// Why a job has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobError {
    Stuck,
    Panicked,
}

/// The operations on one directory.
#[derive(Debug)]
pub struct DiskWatch {
    /// Operations count in two alternating periods, so that later ones cannot hide one that hangs.
    counts: PerWorker<[Counts; 2]>,
    /// Selects the entry of `counts` in which new operations are counted.
    period: AtomicBool,
    state: AtomicU8,
    state_changed: Notify,
    has_been_slow: AtomicBool,
    has_monitor: AtomicBool,
    is_monitor_asleep: AtomicBool,
    wake_monitor: Notify,
    /// Limits the threads of the blocking pool that read from this directory.
    readers: Arc<Semaphore>,
    /// Limits the long reads among these to a quarter, so that short reads still find threads.
    searches: Arc<Semaphore>,
    /// Limits the threads of the blocking pool that write to this directory.
    writers: Arc<Semaphore>,
}

/// The operations of one period. Their difference is the number that is still running.
#[derive(Debug, Default)]
struct Counts {
    begun: AtomicU64,
    ended: AtomicU64,
}

/// An operation on the disk, which ends when it is dropped.
#[must_use]
pub struct Operation<'a>(&'a Counts);

/// An [`Operation`] that can outlive its caller.
#[must_use]
pub struct OwnedOperation {
    watch: Arc<DiskWatch>,
    period: bool,
}

impl DiskWatch {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            counts: PerWorker::default(),
            period: false.into(),
            state: (DiskState::Working as u8).into(),
            state_changed: Notify::new(),
            has_been_slow: AtomicBool::new(false),
            has_monitor: false.into(),
            is_monitor_asleep: false.into(),
            wake_monitor: Notify::new(),
            readers: Semaphore::new(THREADS_MAX).into(),
            searches: Semaphore::new(THREADS_MAX / 4).into(),
            writers: Semaphore::new(THREADS_MAX).into(),
        })
    }

    /// Begins an operation that a healthy disk finishes soon.
    #[inline]
    pub fn begin(&self) -> Operation<'_> {
        Operation(self.begin_in(self.period.load(Relaxed)))
    }

    pub fn begin_owned(self: &Arc<Self>) -> OwnedOperation {
        let watch = self.clone();
        let period = self.period.load(Relaxed);
        self.begin_in(period);
        OwnedOperation { watch, period }
    }

    /// Counts the start of an operation in a period, and wakes the monitor if it sleeps.
    #[inline]
    fn begin_in(&self, period: bool) -> &Counts {
        let counts = &self.counts.own()[usize::from(period)];
        counts.begun.fetch_add(1, SeqCst);

        // The operation is counted before the flag is read, and the monitor sets the flag before it
        // reads the counts. So either the monitor sees this operation and stays awake, or it is
        // woken here.
        if self.is_monitor_asleep.load(SeqCst) && self.is_monitor_asleep.swap(false, SeqCst) {
            self.wake_monitor.notify_one();
        }
        counts
    }

    #[inline]
    pub fn state(&self) -> DiskState {
        match self.state.load(SeqCst) {
            0 => DiskState::Working,
            1 => DiskState::Slow,
            2 => DiskState::Hanging,
            _ => DiskState::Stuck,
        }
    }

    #[inline]
    pub fn is_working(&self) -> bool {
        #[cfg(any(test, feature = "sim"))]
        if sim::hooks::do_logs_hang() {
            return false;
        }
        self.state() == DiskState::Working
    }

    /// Whether the disk has been slow at any time since the start.
    pub fn has_been_slow(&self) -> bool {
        self.has_been_slow.load(SeqCst)
    }

    pub fn is_hanging(&self) -> bool {
        self.state() >= DiskState::Hanging
    }

    pub fn is_stuck(&self) -> bool {
        self.state() == DiskState::Stuck
    }

    /// Whether a task may write on its current thread. If the write hangs on a worker, the worker
    /// gets a new thread. Any other thread would stay blocked, and it may be the one that runs the
    /// monitor.
    #[inline]
    pub fn allows_inline_write(&self) -> bool {
        let is_worker = RuntimeId::current() != RuntimeId::NO_WORKER;
        #[cfg(any(test, feature = "sim"))]
        let is_worker = is_worker || sim::is_active();
        self.is_working() && (is_worker || !self.has_monitor.load(Relaxed))
    }

    pub async fn wait_until(&self, condition: fn(&Self) -> bool) {
        loop {
            let changed = self.state_changed.notified();
            if condition(self) {
                return;
            }
            changed.await;
        }
    }

    /// Cancels `work` when the disk is stuck.
    pub async fn unless_stuck<T>(&self, work: impl Future<Output = T>) -> Result<T, JobError> {
        tokio::select! {
            biased;
            output = work => Ok(output),
            () = self.wait_until(Self::is_stuck) => Err(JobError::Stuck),
        }
    }

    /// Blocks on a lock whose holder may wait for the disk.
    pub fn lock_unless_stuck<'a, T>(
        &self,
        lock: &'a Mutex<T>,
    ) -> Result<MutexGuard<'a, T>, JobError> {
        while !self.is_stuck() {
            if let Some(guard) = lock.try_lock_for(TICK) {
                return Ok(guard);
            }
        }
        Err(JobError::Stuck)
    }

    /// Runs a job that changes files on the blocking pool. [`JobError::Stuck`] guarantees that the
    /// job has had no effect. So once it has begun, the caller waits for its end, however long that
    /// takes.
    pub async fn write<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JobError> {
        let permit = self.thread_of(&self.writers).await?;
        #[cfg(any(test, feature = "sim"))]
        self.simulate_hang().await;
        let done = tasks::spawn_blocking(move || (job(), permit).0);
        done.await.map_err(|_| JobError::Panicked)
    }

    /// Runs a job without effects on the blocking pool, and abandons it when the disk is stuck.
    pub async fn read<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JobError> {
        let permit = self.thread_of(&self.readers).await?;
        let done = tasks::spawn_blocking(move || (job(), permit).0);
        self.unless_stuck(done)
            .await?
            .map_err(|_| JobError::Panicked)
    }

    /// [`Self::read`] for a job that may take long. Such jobs leave most threads to the others.
    pub async fn search<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JobError> {
        let permit = self.thread_of(&self.searches).await?;
        self.read(move || (job(), permit).0).await
    }

    /// Waits for a permit to use one thread of the blocking pool. Fails if the disk is stuck.
    async fn thread_of(&self, threads: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, JobError> {
        let permit = match threads.clone().try_acquire_owned() {
            Ok(permit) => Some(permit),
            Err(_) => Box::pin(self.unless_stuck(threads.clone().acquire_owned()))
                .await?
                .ok(),
        };
        permit.filter(|_| !self.is_stuck()).ok_or(JobError::Stuck)
    }

    /// A simulation has no thread that could block, so a job hangs before it begins.
    #[cfg(any(test, feature = "sim"))]
    pub async fn simulate_hang(&self) {
        let _operation = sim::hooks::do_logs_hang().then(|| self.begin());
        while sim::hooks::do_logs_hang() {
            Box::pin(clock::sleep(TICK)).await;
        }
    }

    /// Keeps the state current, and never ends. `on_tick` gets the previous state and the new one.
    pub async fn monitor(
        &self,
        timeouts: DiskTimeouts,
        on_tick: &mut (dyn FnMut(DiskState, DiskState) + Send),
    ) {
        self.has_monitor.store(true, Relaxed);
        let mut overdue_ticks = 0;
        let mut slow_ticks = 0;
        loop {
            let before = self.totals();

            // New operations now count in the other period. Any that is still running in the
            // previous one after the sleep has taken at least a tick. The periods stay as they are
            // while one is overdue, so that its ticks can be counted.
            if overdue_ticks == 0 {
                self.period.fetch_not(Relaxed);
            }
            clock::sleep(TICK).await;
            let is_overdue = self.totals_of(!self.period.load(Relaxed)).running > 0;
            overdue_ticks = if is_overdue { overdue_ticks + 1 } else { 0 };
            let after = self.totals();
            let concurrent = before.running.min(after.running);
            // The count falls half as fast as it rises, so a disk stays slow for twice as long as
            // its trouble has lasted, and workers do not return to one that stalls repeatedly.
            slow_ticks = if is_overdue
                || after.begun - before.begun < concurrent * OPERATIONS_PER_TICK_MIN
            {
                SLOW_TICKS_MAX.min(slow_ticks + 2)
            } else {
                slow_ticks.saturating_sub(1)
            };
            let state = match TICK * overdue_ticks {
                time if is_overdue && time >= timeouts.stuck => DiskState::Stuck,
                time if is_overdue && time >= timeouts.hanging => DiskState::Hanging,
                _ if slow_ticks > 0 => DiskState::Slow,
                _ => DiskState::Working,
            };
            let previous = self.state();
            if state != previous {
                self.state.store(state as u8, SeqCst);
                // The first change is always one from working to slow or worse.
                self.has_been_slow.store(true, SeqCst);
                self.state_changed.notify_waiters();
            }
            on_tick(previous, state);
            if state == DiskState::Working && after.begun == before.begun {
                self.is_monitor_asleep.store(true, SeqCst);
                if self.totals().running == 0 {
                    self.wake_monitor.notified().await;
                }
            }
        }
    }

    fn totals(&self) -> Totals {
        let [first, second] = [false, true].map(|it| self.totals_of(it));
        Totals {
            begun: first.begun + second.begun,
            running: first.running + second.running,
        }
    }

    fn totals_of(&self, period: bool) -> Totals {
        let counts = || self.counts.all().map(|it| &it[usize::from(period)]);

        // The ends are read before the beginnings. An operation that is counted as ended has begun
        // earlier, so the difference cannot be negative.
        let ended: u64 = counts().map(|it| it.ended.load(SeqCst)).sum();
        let begun = counts().map(|it| it.begun.load(SeqCst)).sum();
        Totals {
            begun,
            running: begun - ended,
        }
    }
}

/// The sums over all threads: the operations that have ever begun, and those that are running.
struct Totals {
    begun: u64,
    running: u64,
}

impl Drop for Operation<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.ended.fetch_add(1, SeqCst);
    }
}

impl Drop for OwnedOperation {
    fn drop(&mut self) {
        drop(Operation(
            &self.watch.counts.own()[usize::from(self.period)],
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::DiskState::{Hanging, Slow, Stuck, Working};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The states at all ticks during a story.
    async fn states_during(story: impl AsyncFnOnce(&DiskWatch)) -> Vec<DiskState> {
        let watch = DiskWatch::new();
        let mut states = Vec::new();
        let timeouts = DiskTimeouts {
            hanging: 3 * SECOND,
            stuck: 30 * SECOND,
        };
        let mut record = |_, state| states.push(state);
        tokio::select! {
            biased;
            () = watch.monitor(timeouts, &mut record) => {}
            () = story(&watch) => {}
        }
        states
    }

    async fn operate(watch: &DiskWatch, count: usize, each: Duration) {
        for _ in 0..count {
            let _operation = watch.begin();
            clock::sleep(each).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn quick_operations_do_not_hide_one_that_hangs() {
        let mut states = states_during(async |watch| {
            clock::sleep(SECOND).await;
            let hanging = watch.begin();
            operate(watch, 3100, SECOND / 100).await;
            assert_eq!(
                watch.write(|| unreachable!()).await,
                Err::<(), _>(JobError::Stuck)
            );
            drop(hanging);
            clock::sleep(10 * SECOND).await;
        })
        .await;
        states.dedup();
        assert_eq!(states, [Working, Slow, Hanging, Stuck, Slow, Working]);
    }

    #[tokio::test]
    async fn long_searches_leave_threads_for_other_reads() {
        let watch = DiskWatch::new();
        let end = Arc::new(std::sync::OnceLock::new());
        let searches = (0..THREADS_MAX).map(|_| {
            let end = end.clone();
            watch.search(move || *end.wait())
        });
        let read = async {
            clock::sleep(SECOND / 10).await;
            let read = clock::timeout(60 * SECOND, watch.read(|| ())).await;
            end.get_or_init(|| ());
            read
        };
        assert_eq!(
            tokio::join!(futures_util::future::join_all(searches), read).1,
            Ok(Ok(()))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_disk_is_judged_by_its_single_operations() {
        for (each, worst) in [
            (SECOND / 200, Working),
            (SECOND / 15, Slow),
            (8 * SECOND, Hanging),
        ] {
            let states = states_during(async |watch| operate(watch, 300, each).await).await;
            assert_eq!(states.into_iter().max(), Some(worst));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_monitor_of_an_idle_disk_sleeps() {
        let states = states_during(async |_| clock::sleep(100 * SECOND).await).await;
        assert_eq!(states, [Working]);
    }
}
