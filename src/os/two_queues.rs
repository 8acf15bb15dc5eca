//! Runs computations whose cost a client chooses, on a limited number of threads.
//!
//! The cost is known only afterwards. So each computation first gets a short attempt, and one that
//! gives up is repeated in a second queue. Costly ones thus wait only for each other.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::{per_worker, tasks};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    Short,
    Long,
}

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
        mut work: impl Fn(Attempt) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        for (attempt, threads) in [(Attempt::Short, &self.short), (Attempt::Long, &self.long)] {
            let permit = threads.clone().acquire_owned().await;
            let done = tasks::spawn_blocking(move || {
                let _permit = permit;
                work(attempt).ok_or(work)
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
        let mut costly = std::pin::pin!(queues.run(|it| (it == Attempt::Long).then_some(it)));
        let first = tokio::select! {
            biased;
            it = &mut costly => it,
            it = queues.run(Some) => it,
        };
        drop(running);
        assert_eq!(
            (first, costly.await),
            (Some(Attempt::Short), Some(Attempt::Long))
        );
    }
}
