//! Writes the offsets of the logs to the checkpoint files of their log directories.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::group_sync::CLOSING_THREADS_MAX;
use super::log_dir::{LogDir, OffsetLimits};
use super::log_map::LogHandle;
use super::manager::{FailedDir, LogDirs};
use crate::checkpoint::{HIGH_WATERMARKS, LOG_STARTS, RECOVERY_POINTS};
use crate::fault::Fault;
use barnabas_base::logging::warn;
use barnabas_base::{TopicId, TopicPartition};

const LOGGER: &str = "barnabas::log::dirs::manager";

/// A selection of the checkpoint files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checkpoints {
    pub high_watermarks: bool,
    pub recovery_points: bool,
    pub log_start_offsets: bool,
}

impl Checkpoints {
    /// Selects the checkpoint files that may have offsets of these topics. Waits for a checkpoint
    /// that is being written, because that may still contain logs which were just removed.
    pub fn with_topics(dir: &LogDir, topics: &BTreeSet<Arc<str>>) -> Self {
        let _turn = dir.checkpoints.lock();
        Self::select(&|file| topics.iter().any(|it| dir.has_offsets_in(file, it)))
    }

    /// Selects the checkpoint files whose last write has failed.
    pub fn outdated(dir: &LogDir) -> Self {
        Self::select(&|file| dir.is_outdated(file))
    }

    pub fn add(&mut self, others: Self) {
        self.high_watermarks |= others.high_watermarks;
        self.recovery_points |= others.recovery_points;
        self.log_start_offsets |= others.log_start_offsets;
    }

    fn select(is_selected: &dyn Fn(&str) -> bool) -> Self {
        Self {
            high_watermarks: is_selected(HIGH_WATERMARKS),
            recovery_points: is_selected(RECOVERY_POINTS),
            log_start_offsets: is_selected(LOG_STARTS),
        }
    }
}

impl LogDirs {
    /// Writes the recovery points and log start offsets of all log directories.
    #[cfg(any(test, feature = "sim"))]
    pub fn checkpoint(&self) -> Vec<FailedDir> {
        let write = |dir| self.write_in(&dir, &|| checkpoint_dir(&dir, &self.logs_in_dir(&dir)));
        self.dirs().into_iter().filter_map(write).collect()
    }

    /// Writes the recovery points of one log directory. Returns the directory if it has failed.
    pub fn checkpoint_points(&self, dir: &Arc<LogDir>) -> Option<FailedDir> {
        self.write_in(dir, &|| write_points(dir, &self.logs_in_dir(dir)))
    }

    /// Writes the log start offsets of one log directory. Returns the directory if it has failed.
    pub fn checkpoint_starts(&self, dir: &Arc<LogDir>) -> Option<FailedDir> {
        self.write_in(dir, &|| write_starts(dir, &self.logs_in_dir(dir)))
    }

    /// Rewrites checkpoints with offsets beyond those of the loaded logs, left by a crash between a
    /// truncation or deletion and the next checkpoint. Otherwise the next start would apply them to
    /// records appended from now on. If this fails, the log directory goes offline, unless it
    /// only lacks space.
    pub fn correct_checkpoints(&self) -> Vec<FailedDir> {
        let mut failed = Vec::new();
        for dir in self.dirs() {
            let _turn = dir.checkpoints.lock();
            let here: HashMap<_, _> = self.logs_in_dir(&dir).into_iter().collect();
            let current_offsets = |partition: &TopicPartition| {
                let handle = here.get(partition)?;
                let recovery_point = handle.log.lock().recovery_point();
                Some(OffsetLimits {
                    recovery_point,
                    log_start: handle.reader.log_start_offset(),
                })
            };
            if !dir.has_checkpoints_beyond(&current_offsets) {
                continue;
            }

            // If the only outdated entries are those of logs that no longer exist, the rewrite can
            // wait: no log with such a name is created while the file is marked as outdated. A
            // recovery point beyond an existing log cannot wait, because the next appends would
            // count as synced.
            let unlimited = OffsetLimits {
                recovery_point: i64::MAX,
                log_start: i64::MAX,
            };
            let only_present = |it: &TopicPartition| current_offsets(it).or(Some(unlimited));
            let can_wait = !dir.has_checkpoints_beyond(&only_present);
            let corrected = match checkpoint_dir(&dir, &here.into_iter().collect::<Vec<_>>()) {
                Err(fault) if fault.is_transient() => {
                    dir.mark_checkpoints_outdated();

                    // Only the recovery points can be too high for an existing log, because no log
                    // is opened with a start below its checkpointed one. Removing their file needs
                    // no space.
                    if can_wait {
                        Ok(())
                    } else {
                        dir.remove_recovery_points()
                    }
                }
                written => written,
            };
            if let Err(fault) = corrected {
                failed.push(self.take_dir_offline(&dir, fault));
            }
        }
        failed
    }

    /// Drops the checkpoints of the previous process after all logs are open.
    pub fn forget_previous(&self) {
        self.dirs().iter().for_each(|dir| dir.forget_previous());
    }

    /// Writes the recovery points and log start offsets of one log directory.
    pub fn checkpoint_log_dir(&self, dir: &Arc<LogDir>) -> Result<(), Fault> {
        let _turn = dir.checkpoints.lock();
        checkpoint_dir(dir, &self.logs_in_dir(dir))
    }

    /// Removes the offsets above a truncated log from the checkpoints. That needs space only if a
    /// checkpointed log start offset has decreased.
    pub fn checkpoint_truncation(
        &self,
        dir: &Arc<LogDir>,
        topic: &str,
        has_lower_start: bool,
    ) -> Result<(), Fault> {
        let _turn = dir.checkpoints.lock();

        // On a full disk, the file of recovery points can be removed instead of rewritten, which
        // only makes a recovery longer. The file of log start offsets cannot, because the deleted
        // records of other logs would return.
        let needs_write = has_lower_start && dir.has_offsets_in(LOG_STARTS, topic);
        match checkpoint_dir(dir, &self.logs_in_dir(dir)) {
            Err(fault) if fault.is_transient() && !needs_write => {
                dir.mark_checkpoints_outdated();
                dir.remove_recovery_points()
            }
            written => written,
        }
    }

    /// The logs in a log directory, including future logs.
    fn logs_in_dir(&self, dir: &Arc<LogDir>) -> Vec<(TopicPartition, LogHandle)> {
        let all = self.logs().into_iter().chain(self.futures());
        all.filter(|(_, handle)| Arc::ptr_eq(&handle.dir, dir))
            .collect()
    }

    /// Writes the high watermarks of one log directory. Returns the directory if it has failed.
    pub fn checkpoint_high_watermarks(
        &self,
        dir: &Arc<LogDir>,
        high_watermark_of: &dyn Fn(TopicId, i32) -> Option<i64>,
    ) -> Option<FailedDir> {
        self.write_in(dir, &|| {
            let mut logs = Vec::new();
            for map in [&self.logs, &self.futures] {
                let map = map.read();
                let here = map.iter().filter(|(_, log)| Arc::ptr_eq(&log.dir, dir));
                logs.extend(here.map(|(name, log)| (name.clone(), log.topic_id)));
            }
            let known = |(name, id): (TopicPartition, Option<TopicId>)| {
                let id = id.or_else(|| self.log(&name)?.topic_id)?;
                let kept = self.kept_high_watermark(&name);
                let offset = kept.or_else(|| high_watermark_of(id, name.partition))?;
                Some((name, offset))
            };
            let known: Vec<_> = logs.into_iter().filter_map(known).collect();
            dir.write_checkpoint(HIGH_WATERMARKS, &known, |kept| kept.high_watermark)
        })
    }

    /// Closes the logs of all log directories at the same time, and marks these as cleanly shut down.
    pub fn close(&self, broker_epoch: i64) -> Vec<FailedDir> {
        let failed = self.map_dirs(CLOSING_THREADS_MAX, |dir| {
            self.close_dir(&dir, broker_epoch)
        });
        failed.into_iter().flatten().collect()
    }

    /// Returns the directory if it has failed.
    fn close_dir(&self, dir: &Arc<LogDir>, broker_epoch: i64) -> Option<FailedDir> {
        let _turn = dir.checkpoints.lock();
        let logs = self.logs_in_dir(dir);

        // The clean shutdown file is written last. It lets the next start skip the recovery, so all
        // logs and checkpoints must be durable before it.
        let closed = dir
            .group_sync
            .close_logs(logs.iter().map(|(_, handle)| &*handle.log).collect())
            .and_then(|()| checkpoint_dir(dir, &logs))
            .and_then(|()| dir.close(broker_epoch));
        // After a failure there is no clean shutdown file, so the next start recovers the logs.
        closed.err().map(|fault| self.take_dir_offline(dir, fault))
    }

    /// Writes a checkpoint, unless the log directory is offline. If its disk is full, the old
    /// checkpoint stays and the next attempt may succeed.
    pub(super) fn write_in(
        &self,
        dir: &Arc<LogDir>,
        write: &dyn Fn() -> Result<(), Fault>,
    ) -> Option<FailedDir> {
        let _turn = dir.checkpoints.lock();

        // A directory that has gone offline has no logs in the map any more, so a write would
        // replace its checkpoints with empty ones.
        self.dir(dir.id())?;
        let is_logged = Checkpoints::outdated(dir) != Checkpoints::default();
        let fault = write().err()?;
        if !fault.is_transient() {
            return Some(self.take_dir_offline(dir, fault));
        }
        if !is_logged {
            warn!(dir = %dir.path().display(), %fault, "writing a checkpoint failed, will retry");
        }
        None
    }
}

/// Writes the recovery points and the log start offsets of `logs`. The caller holds the lock
/// `dir.checkpoints`.
fn checkpoint_dir(dir: &Arc<LogDir>, logs: &[(TopicPartition, LogHandle)]) -> Result<(), Fault> {
    write_points(dir, logs)?;
    write_starts(dir, logs)
}

/// Writes the checkpoint of recovery points, and then removes the producer snapshots that only a
/// recovery from an older checkpoint would have needed.
fn write_points(dir: &Arc<LogDir>, logs: &[(TopicPartition, LogHandle)]) -> Result<(), Fault> {
    let point = |(partition, handle): &(TopicPartition, LogHandle)| {
        (partition.clone(), handle.log.lock().recovery_point())
    };
    let points: Vec<_> = logs.iter().map(point).collect();
    dir.write_checkpoint(RECOVERY_POINTS, &points, |kept| kept.recovery_point)?;

    // Older resume points are removed only now. Until the new file is durable, a crash leads to a
    // recovery from the previous recovery points, which needs them.
    for ((_, handle), (_, point)) in logs.iter().zip(&points) {
        handle.log.lock().finish_checkpoint(*point)?;
    }
    Ok(())
}

/// Writes the checkpoint of log start offsets.
fn write_starts(dir: &Arc<LogDir>, logs: &[(TopicPartition, LogHandle)]) -> Result<(), Fault> {
    let start = |(partition, handle): &(TopicPartition, LogHandle)| {
        let start = handle.reader.log_start_offset();
        let segments = handle.reader.segment_infos();

        // As in Kafka, a log needs an entry only if it starts inside its first segment. Otherwise
        // the name of that segment or, in a tiered log, the name of the `.tiered` file has the log
        // start offset.
        (segments[0].base_offset < start).then(|| (partition.clone(), start))
    };
    let starts: Vec<_> = logs.iter().filter_map(start).collect();
    dir.write_checkpoint(LOG_STARTS, &starts, |kept| kept.log_start)
}
