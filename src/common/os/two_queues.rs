//! Runs computations whose cost a client chooses, on a limited number of threads.
//!
//! The cost is known only afterwards. So each computation first gets a short attempt, and one that
//! gives up is repeated in a second queue. Costly ones thus wait only for each other.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use super::{clock, per_worker, tasks};

/// Whether a computation must give up if it turns out to be costly (`Short`), or may run to its end
/// (`Long`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    Short,
    Long,
}

/// Gets the time of each attempt, without its wait for a thread.
pub trait TimeMeter: Send + Sync {
    fn count(&self, time: Duration);
}

/// The permits for the threads of short attempts, and for the one thread of long attempts.
#[derive(Clone, Debug)]
pub struct TwoQueues {
    short: Arc<Semaphore>,
    long: Arc<Semaphore>,
}

/// The number of short attempts that run at a time. Only one long attempt does.
pub fn short_attempts_max() -> usize {
    (2 * per_worker::worker_count()).min(16)
}

impl Default for TwoQueues {
    fn default() -> Self {
        Self {
            short: Semaphore::new(short_attempts_max()).into(),
            long: Semaphore::new(1).into(),
        }
    }
}

impl TwoQueues {
    /// Returns `None` if `work` has given up twice, or has panicked.
    pub async fn run<T: Send + 'static>(
        &self,
        meter: Option<Arc<dyn TimeMeter>>,
        mut work: impl Fn(Attempt) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        for (attempt, threads) in [(Attempt::Short, &self.short), (Attempt::Long, &self.long)] {
            let permit = threads.clone().acquire_owned().await;
            let meter = meter.clone();
            let done = tasks::spawn_blocking(move || {
                // The job owns the permit, so the limit also holds if the caller is cancelled while
                // it runs.
                let _permit = permit;
                let began = clock::now();
                let output = work(attempt);
                if let Some(meter) = meter {
                    meter.count(clock::now() - began);
                }
                output.ok_or(work)
            });
            match done.await.ok()? {
                Ok(output) => return Some(output),
                Err(unfinished) => work = unfinished,
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_cheap_computation_passes_a_costly_one_that_waits() {
        let queues = TwoQueues::default();
        let running = queues.long.acquire().await;
        let mut costly = std::pin::pin!(queues.run(None, |it| (it == Attempt::Long).then_some(it)));
        let first = tokio::select! {
            biased;
            it = &mut costly => it,
            it = queues.run(None, Some) => it,
        };
        drop(running);
        assert_eq!(
            (first, costly.await),
            (Some(Attempt::Short), Some(Attempt::Long))
        );
    }
}
