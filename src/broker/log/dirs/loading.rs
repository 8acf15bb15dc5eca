//! Opens the logs of all log directories at the start, which recovers them after a crash.
//!
//! All directories are worked on at the same time, each with its own threads. Their logs are
//! registered afterwards, in the order of the directories. So if a partition has logs in two of
//! them, the outcome does not depend on which disk was faster.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::log_dir::{DeletedDir, LogDir, PartitionDir};
use super::log_map::LogHandle;
use super::manager::{FailedDir, LogDirs};
use crate::config::LogConfig;
use crate::fault::Fault;
use crate::recovery::RecoveryProgress;
use barnabas_base::TopicPartition;
use barnabas_os::tasks;

/// The options for loading all logs at the start.
pub struct LoadOptions<'a> {
    pub config_of: &'a (dyn Fn(&TopicPartition) -> Arc<LogConfig> + Sync),
    pub threads_per_dir: usize,
    pub now_ms: i64,
    /// Called with the progress of log recovery, from several threads.
    pub progress: &'a (dyn Fn(&TopicPartition, RecoveryProgress) + Sync),
    /// Called before the first log and after each one, from several threads.
    pub log_counts: &'a (dyn Fn(LogCounts) + Sync),
}

/// How far the logs of all directories are loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogCounts {
    pub done: usize,
    pub left: usize,
}

/// The result of loading all logs, apart from the logs themselves.
#[derive(Debug, Default)]
pub struct LoadResult {
    /// Partition directories marked for deletion by the previous process.
    pub deleted: Vec<DeletedDir>,
    /// Logs that were being moved when the previous process ended.
    pub futures: Vec<(PartitionDir, Arc<LogDir>)>,
    /// Logs of partitions that already have a log in another log directory.
    pub duplicates: Vec<LogHandle>,
    pub failed: Vec<FailedDir>,
}

/// The state that the threads share which load one log directory.
struct DirLoad {
    queue: Mutex<VecDeque<PartitionDir>>,
    outcomes: Mutex<Vec<(PartitionDir, Outcome)>>,
    first_fault: Mutex<Option<Fault>>,
}

/// What became of one log, in a directory that works.
enum Outcome {
    Open(LogHandle),
    Corrupt(Fault),
    /// The disk is too full for its recovery.
    LacksSpace(Fault),
}

impl LogDirs {
    /// Opens the logs of all log directories.
    pub fn load(&self, options: &LoadOptions<'_>) -> LoadResult {
        let mut loaded = LoadResult::default();
        let found = self.find_logs(&mut loaded);
        let left = found.iter().map(|(_, live)| live.len()).sum();
        let counts = Mutex::new(LogCounts { done: 0, left });
        (options.log_counts)(*counts.lock());
        let at_once = self.file_limits.dirs_at_once(options.threads_per_dir);
        let opened = tasks::map_on_threads(found, at_once, |(dir, live)| {
            let outcomes = load_dir(&dir, live.into(), options, &counts);
            (dir, outcomes)
        });
        for (dir, outcomes) in opened {
            match outcomes {
                Ok(outcomes) => self.register_loaded(&dir, outcomes, &mut loaded),
                Err(fault) => loaded.failed.push(self.take_dir_offline(&dir, fault)),
            }
        }
        loaded
    }

    /// Returns the logs to open in each log directory, and adds all else that it has to `loaded`.
    fn find_logs(&self, loaded: &mut LoadResult) -> Vec<(Arc<LogDir>, Vec<PartitionDir>)> {
        let listed = self.map_dirs(1, |dir| {
            // Opening a log can write to it. If the file were still there after a crash, the next
            // start would skip the recovery.
            let unmarked = dir.remove_clean_shutdown();
            let listing = unmarked.and_then(|()| dir.partition_dirs());
            (dir, listing)
        });
        let mut found = Vec::new();
        for (dir, listing) in listed {
            let listing = match listing {
                Ok(listing) => listing,
                Err(fault) => {
                    loaded.failed.push(self.take_dir_offline(&dir, fault));
                    continue;
                }
            };
            loaded.deleted.extend(listing.deleted);
            for (partition_dir, fault) in listing.damaged {
                self.report_damaged(&dir, &partition_dir, &fault);
            }
            let all = listing.partitions.into_iter();
            let (futures, live): (Vec<_>, Vec<_>) = all.partition(|one| one.is_future);
            let futures = futures.into_iter().map(|one| (one, Arc::clone(&dir)));
            loaded.futures.extend(futures);
            found.push((dir, live));
        }
        found
    }

    /// Registers the logs of a directory, except those of partitions that already have one.
    fn register_loaded(
        &self,
        dir: &Arc<LogDir>,
        outcomes: Vec<(PartitionDir, Outcome)>,
        loaded: &mut LoadResult,
    ) {
        for (partition_dir, outcome) in outcomes {
            match outcome {
                Outcome::Open(handle) => {
                    let mut logs = self.logs.write();
                    if logs.contains_key(&partition_dir.partition) {
                        loaded.duplicates.push(handle);
                    } else {
                        logs.insert(partition_dir.partition, handle);
                    }
                }
                Outcome::Corrupt(fault) => self.report_damaged(dir, &partition_dir, &fault),
                Outcome::LacksSpace(fault) => {
                    self.report_lack_of_space(dir, &partition_dir, &fault)
                }
            }
        }
    }
}

/// Opens the logs of one log directory on several threads. An error is a fault of the directory.
fn load_dir(
    dir: &Arc<LogDir>,
    partition_dirs: VecDeque<PartitionDir>,
    options: &LoadOptions<'_>,
    counts: &Mutex<LogCounts>,
) -> Result<Vec<(PartitionDir, Outcome)>, Fault> {
    let threads = options.threads_per_dir.min(partition_dirs.len());
    let load = DirLoad {
        queue: Mutex::new(partition_dirs),
        outcomes: Mutex::default(),
        first_fault: Mutex::default(),
    };
    tasks::run_on_threads(threads, || load_queued_logs(dir, &load, options, counts));
    // The other logs of a failed directory are not loaded.
    counts.lock().left -= load.queue.into_inner().len();
    let outcomes = load.outcomes.into_inner();
    load.first_fault.into_inner().map_or(Ok(outcomes), Err)
}

/// Opens logs until the queue is empty, or until any thread has met a fault of the directory.
fn load_queued_logs(
    dir: &Arc<LogDir>,
    load: &DirLoad,
    options: &LoadOptions<'_>,
    counts: &Mutex<LogCounts>,
) {
    while load.first_fault.lock().is_none() {
        let Some(partition_dir) = load.queue.lock().pop_front() else {
            break;
        };
        match load_log(dir, &partition_dir, options) {
            Ok(outcome) => load.outcomes.lock().push((partition_dir, outcome)),
            Err(fault) => {
                load.first_fault.lock().get_or_insert(fault);
            }
        }
        let mut counts = counts.lock();
        counts.done += 1;
        counts.left -= 1;
        (options.log_counts)(*counts);
    }
}

fn load_log(
    dir: &Arc<LogDir>,
    partition_dir: &PartitionDir,
    options: &LoadOptions<'_>,
) -> Result<Outcome, Fault> {
    let config = (options.config_of)(&partition_dir.partition);
    let mut progress = |progress| (options.progress)(&partition_dir.partition, progress);
    match dir.open_log(partition_dir, config, options.now_ms, &mut progress) {
        Ok(log) => Ok(Outcome::Open(LogHandle::new(
            log,
            dir,
            partition_dir.topic_id,
        ))),
        Err(fault) if fault.is_disk_full() => Ok(Outcome::LacksSpace(fault)),
        Err(fault) if fault.is_corruption() => Ok(Outcome::Corrupt(fault)),
        Err(fault) => Err(fault),
    }
}

#[cfg(test)]
#[path = "loading_test.rs"]
mod tests;
