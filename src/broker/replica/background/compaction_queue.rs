//! Runs the compactions of all log directories on `log.cleaner.threads` threads. A long one takes
//! one thread, and holds up no other while another thread is free.
//!
//! A log may wait here for long, so its range is chosen only when its compaction begins.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_base::logging::error;
use barnabas_os::disk_watch::DiskWatch;
use barnabas_os::tasks::{self, Tasks};

const LOGGER: &str = "barnabas::replica::background::log_cleaner";

#[derive(Default)]
pub(crate) struct CompactionQueue {
    state: Mutex<State>,
    /// Signals new logs and new options.
    changed: Notify,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Arc<Partition>>,
    /// The partitions that wait or are being compacted, and whether a round has skipped them.
    busy: HashMap<PartitionKey, bool>,
}

impl CompactionQueue {
    /// Returns whether a round must skip a partition, because it waits or is being compacted. It
    /// is visited again after that compaction.
    pub(super) fn postpone_if_busy(&self, key: PartitionKey) -> bool {
        let mut state = self.state.lock();
        let is_skipped = state.busy.get_mut(&key);
        is_skipped.map(|it| *it = true).is_some()
    }

    /// Adds the logs of a round behind those of earlier ones, which therefore never starve.
    pub(super) fn add(&self, partitions: impl Iterator<Item = Arc<Partition>>) {
        let mut state = self.state.lock();
        for partition in partitions {
            // A partition that moves can be in the rounds of two directories.
            let is_busy = state.busy.contains_key(&partition.key());
            state.busy.insert(partition.key(), is_busy);
            if !is_busy {
                state.waiting.push_back(partition);
            }
        }
        drop(state);
        self.wake();
    }

    pub(crate) fn wake(&self) {
        self.changed.notify_one();
    }

    fn pop(&self) -> Option<Arc<Partition>> {
        self.state.lock().waiting.pop_front()
    }

    fn finish(&self, partition: &Partition) {
        if self.state.lock().busy.remove(&partition.key()) == Some(true) {
            partition.requeue_for_cleanup();
        }
    }

    /// Leaves a log to a later round.
    fn put_back(&self, partition: &Partition) {
        self.finish(partition);
        partition.requeue_for_cleanup();
    }
}

impl ReplicaManager {
    /// Starts the waiting compactions as threads become free, until `tasks` stop.
    pub(super) async fn run_compactions(self: Arc<Self>, tasks: Tasks) {
        let queue = &self.compactions;
        let mut running = FuturesUnordered::new();
        // A compaction cannot be cancelled while its disk hangs. It then no longer counts as a
        // thread, so that the other directories are still compacted.
        let mut hanging = FuturesUnordered::new();
        while !tasks.is_stopping() {
            let threads = self.options.current().config.log_cleaner_threads;
            let threads = usize::try_from(threads).unwrap_or(0);
            // Without any thread, the waiting logs must return to the rounds for their retention.
            while (running.len() < threads || threads == 0)
                && let Some(partition) = queue.pop()
            {
                if threads == 0 || partition.dir().watch.is_hanging() {
                    queue.put_back(&partition);
                } else {
                    running.push(self.run_until_hanging(partition, &tasks));
                }
            }
            tokio::select! {
                biased;
                () = tasks.stopped() => {}
                Some(unfinished) = running.next() => hanging.extend(unfinished),
                Some(_) = hanging.next() => {}
                () = queue.changed.notified() => {}
            }
        }
        // Logs must not be closed during a compaction.
        while let Some(unfinished) = running.next().await {
            hanging.extend(unfinished);
        }
        while hanging.next().await.is_some() {}
    }

    /// Compacts a log. Returns the unfinished job if its disk hangs.
    async fn run_until_hanging(
        self: &Arc<Self>,
        partition: Arc<Partition>,
        tasks: &Tasks,
    ) -> Option<JoinHandle<()>> {
        let dir = partition.dir();
        let job = RunningCompaction {
            manager: self.clone(),
            partition,
        };
        let tasks = tasks.clone();
        let mut job = tasks::spawn_blocking(move || job.run(&tasks));
        tokio::select! {
            biased;
            _ = &mut job => None,
            () = dir.watch.wait_until(DiskWatch::is_hanging) => Some(job),
        }
    }
}

/// Frees its partition for later rounds when it is dropped, also after a panic.
struct RunningCompaction {
    manager: Arc<ReplicaManager>,
    partition: Arc<Partition>,
}

impl RunningCompaction {
    fn run(self, tasks: &Tasks) {
        self.manager.compact_if_due(&self.partition, tasks);
    }
}

impl Drop for RunningCompaction {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.manager.cleaner_stats.lock().record_panic();
            error!(
                "a log was not compacted, because the compaction panicked; this is a bug in the broker"
            );
        }
        self.manager.compactions.finish(&self.partition);
    }
}

#[cfg(test)]
mod tests {
    use std::iter::once;

    use super::*;
    use crate::testkit::leader;
    use barnabas_log::config::LogConfig;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_log_is_compacted_once_at_a_time_and_returns_to_the_rounds_that_missed_it() {
        let dir = TempDir::in_memory();
        let config = LogConfig {
            compact: true,
            ..LogConfig::default()
        };
        let partition = leader(&dir, config);
        let queue = CompactionQueue::default();
        let begin = || {
            assert!(!queue.postpone_if_busy(partition.key()));
            queue.add(once(partition.clone()));
            assert!(queue.pop().is_some());
        };
        let is_in_next_round = || !partition.background.cleaning.take_all().is_empty();
        begin();
        queue.finish(&partition);
        assert!(!is_in_next_round());

        begin();
        assert!(queue.postpone_if_busy(partition.key()));
        queue.finish(&partition);
        assert!(is_in_next_round());

        begin();
        queue.add(once(partition.clone()));
        assert!(queue.pop().is_none());
        queue.finish(&partition);
        assert!(is_in_next_round());

        begin();
        queue.put_back(&partition);
        assert!(is_in_next_round() && !queue.postpone_if_busy(partition.key()));
    }
}
