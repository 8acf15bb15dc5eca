//! The thread that executes the calls of the page. Lists and searches so take at most one core, and
//! delay no thread that serves clients or the quorum. The thread starts with the first call.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{mpsc, oneshot};

use crate::calls::JsonFuture;
use crate::failure::Failure;
use barnabas_base::logging::error;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;

const LOGGER: &str = "barnabas::console";

/// The most calls that run concurrently on the thread.
const RUNNING_MAX: usize = 16;
/// The most calls that wait for their turn. Further ones are refused.
const WAITING_MAX: usize = 64;
/// The time limit of a call. It leaves time to repeat requests while a broker fails.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

type Job = BoxFuture<'static, ()>;
/// Frees what is no longer used, and returns whether something is left.
type Sweep = Box<dyn Fn() -> bool + Send + Sync>;

pub(crate) struct Worker(mpsc::Sender<Job>);

impl Worker {
    pub(crate) fn new(tasks: &Tasks, sweep: Sweep) -> Self {
        let (sender, mut jobs) = mpsc::channel(WAITING_MAX);
        let own = tasks.clone();
        tasks.spawn_until_stopped("console", async move {
            if let Some(first) = jobs.recv().await {
                let group = own.clone();
                let work = async move { group.until_stopped(work(first, jobs, sweep)).await };
                own.spawn_on_own_thread("console", Box::pin(work.map(drop)));
            }
        });
        Self(sender)
    }

    /// Runs a call on the console's thread, and returns its JSON. The call is cancelled if this
    /// future is dropped.
    pub(crate) async fn run(&self, call: JsonFuture<'static>) -> Result<String, Failure> {
        let (mut result, answer) = oneshot::channel();
        let job = async move {
            let call = AssertUnwindSafe(call).catch_unwind();
            let ended = tokio::select! {
                biased;
                () = result.closed() => return,
                ended = call => ended,
            };
            drop(result.send(ended.unwrap_or_else(|_| {
                error!("a call of the console panicked, which is a bug in the broker");
                Err(Failure::unavailable(
                    "The call has met a bug in the broker.",
                ))
            })));
        };
        if self.0.try_send(Box::pin(job)).is_err() {
            return Err(Failure::unavailable(
                "The console is busy or stops. Try again.",
            ));
        }
        let answer = clock::timeout(CALL_TIMEOUT, answer).await;
        answer.ok().and_then(Result::ok).unwrap_or_else(|| {
            let message = "The broker has not finished the call. A change may have taken effect.";
            Err(Failure::unavailable(message))
        })
    }
}

/// The loop of the thread: runs the jobs, and calls `sweep` periodically while it has something
/// left to free.
async fn work(first: Job, mut jobs: mpsc::Receiver<Job>, sweep: Sweep) {
    let mut running = FuturesUnordered::from_iter([first]);
    let mut next_sweep = None;
    loop {
        tokio::select! {
            biased;
            () = clock::sleep_until(next_sweep.unwrap_or_else(clock::now)), if next_sweep.is_some() => {
                next_sweep = sweep().then(|| clock::now() + SWEEP_INTERVAL);
            }
            Some(()) = running.next() => {
                next_sweep.get_or_insert_with(|| clock::now() + SWEEP_INTERVAL);
            }
            job = jobs.recv(), if running.len() < RUNNING_MAX => match job {
                Some(job) => running.push(job),
                None => return,
            },
        }
    }
}
