//! Time: the wall clock for timestamps, the monotonic clock for deadlines, and sleeping.

use std::cell::RefCell;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures_util::FutureExt;
use nix::time::{ClockId, clock_gettime};
use pin_project_lite::pin_project;
use tokio::task::coop;
use tokio::time::Sleep;

use super::runtime_id::RuntimeId;
#[cfg(any(test, feature = "sim"))]
use super::sim;

/// The wall clock in milliseconds since 1970. The value may jump; deadlines use [`now`].
#[expect(
    clippy::disallowed_methods,
    reason = "all other code reads the time here"
)]
pub fn wall_ms() -> i64 {
    #[cfg(any(test, feature = "sim"))]
    if let Some(now_ms) = sim::hooks::wall_ms() {
        return now_ms;
    }
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    since.as_millis().try_into().unwrap_or(i64::MAX)
}

/// The monotonic clock. While a test pauses the tokio runtime, this clock stands still as well.
#[expect(
    clippy::disallowed_methods,
    reason = "all other code reads the time here"
)]
pub fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// The monotonic clock in nanoseconds, to measure short times. Subtracting two values of [`now`]
/// takes more instructions than reading this clock.
pub fn stopwatch_nanos() -> u64 {
    match clock_gettime(ClockId::CLOCK_MONOTONIC) {
        Ok(time) => time.tv_sec().cast_unsigned() * 1_000_000_000 + time.tv_nsec().cast_unsigned(),
        Err(_) => 0,
    }
}

/// The CPU time that the current thread has used. This takes a system call.
pub(super) fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(Duration::ZERO, Duration::from)
}

/// Sleeps until `deadline` by the clock of the tokio runtime.
pub async fn sleep_until(deadline: Instant) {
    Timer::at(deadline).await;
}

/// Like [`sleep_until`], for frequent waits that mostly end early.
///
/// tokio wakes its own thread through the kernel for a timer that is earlier than all others. A
/// worker therefore leaves one such timer running, which costs one wake-up for many waits.
pub async fn sleep_at_most_until(deadline: Instant) {
    thread_local! {
        static EARLIEST: RefCell<Option<Pin<Box<Timer>>>> = const { RefCell::new(None) };
    }
    if RuntimeId::current() != RuntimeId::NO_WORKER {
        EARLIEST.with_borrow_mut(|earliest| {
            if earliest
                .as_ref()
                .is_none_or(|it| it.sleep.is_elapsed() || it.sleep.deadline() > deadline.into())
            {
                coop::unconstrained(earliest.insert(Box::pin(Timer::at(deadline)))).now_or_never();
            }
        });
    }
    Timer::at(deadline).await;
}

/// Sleeps for `duration` by the clock of the tokio runtime.
pub async fn sleep(duration: Duration) {
    Timer::after(duration).await;
}

/// Cancels `work` and fails if it takes longer than `limit` by the clock of the tokio runtime.
pub fn timeout<F: IntoFuture>(limit: Duration, work: F) -> Timeout<F::IntoFuture> {
    Timeout {
        work: work.into_future(),
        timer: Timer::after(limit),
    }
}

/// The error of [`timeout`].
#[derive(Debug, PartialEq, Eq)]
pub struct Elapsed;

pin_project! {
    /// The future of [`timeout`].
    pub struct Timeout<F> {
        #[pin]
        work: F,
        #[pin]
        timer: Timer,
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let had_budget = coop::has_budget_remaining();
        match this.work.poll(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            // The task had no budget of tokio's cooperative scheduling left, so the work could not
            // make progress. The timer is bound by the same budget, and cannot fire either.
            Poll::Pending if !had_budget => this.timer.poll(cx).map(|()| Err(Elapsed)),
            // The work may have used up the budget. The timer is polled without that limit, or work
            // that always does so would never time out.
            Poll::Pending => pin!(coop::unconstrained(this.timer))
                .poll(cx)
                .map(|()| Err(Elapsed)),
        }
    }
}

pin_project! {
    /// A timer of the runtime that polls it, also after its task has moved (see `workers`).
    struct Timer {
        #[pin]
        sleep: Sleep,
        runtime: RuntimeId,
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "all other code sleeps through this module"
)]
impl Timer {
    fn at(deadline: Instant) -> Self {
        Self {
            sleep: tokio::time::sleep_until(deadline.into()),
            runtime: RuntimeId::current(),
        }
    }

    fn after(duration: Duration) -> Self {
        Self {
            sleep: tokio::time::sleep(duration),
            runtime: RuntimeId::current(),
        }
    }
}

impl Future for Timer {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // A tokio timer stays with the runtime that has created it, whose thread may be blocked or
        // gone. So a task that has moved gets a new timer with the same deadline.
        if self.runtime != RuntimeId::current() {
            self.set(Self::at(self.sleep.deadline().into_std()));
        }
        self.project().sleep.poll(cx)
    }
}

/// Blocks this thread for `duration`. It must not be called on a thread that runs async tasks.
#[expect(
    clippy::disallowed_methods,
    reason = "all other code sleeps through this module"
)]
pub fn block_thread(duration: Duration) {
    #[cfg(any(test, feature = "sim"))]
    assert!(!sim::is_active(), "a simulation has only one thread");
    std::thread::sleep(duration);
}
