//! Future logs: copies of logs that are being moved to another log directory.
//!
//! ```text
//! old directory      new directory        when the node starts after a crash
//! A/t-0              B/t-0.<id>-future    copying continues or is cancelled
//! A/t-0              B/t-0                the log that is further ahead is used
//! A/t-0.<id>-delete  B/t-0                the move is finished
//! ```
//!
//! Each step is durable before the next one starts, and nothing is appended after the first. The
//! copy is synced to disk before its directory gets the final name (LogManager).

use std::sync::Arc;

use super::log_dir::{DeletedDir, LogDir, NewLog, PartitionDir};
use super::log_map::LogHandle;
use super::manager::{CreateLogError, LogDirs, entries};
use crate::config::LogConfig;
use crate::fault::Fault;
use crate::log::Log;
use barnabas_base::TopicPartition;

/// The result of moving a log to another directory.
#[derive(Debug)]
pub struct ReplacedLog {
    pub dir: Arc<LogDir>,
    /// The old log directory, and the partition directory in it that can be removed.
    pub previous: (Arc<LogDir>, Result<DeletedDir, Fault>),
}

impl LogHandle {
    /// Renames the log to `-delete` and syncs that; the caller removes the directory.
    pub fn delete_durably(&self) -> Result<DeletedDir, Fault> {
        let deleted = self.dir.delete(&mut self.log.lock())?;
        self.dir.sync()?;
        Ok(deleted)
    }
}

impl LogDirs {
    /// The future log of a partition, if it is being moved.
    pub fn future_log(&self, partition: &TopicPartition) -> Option<LogHandle> {
        self.futures.read().get(partition).cloned()
    }

    /// All future logs.
    pub(crate) fn futures(&self) -> Vec<(TopicPartition, LogHandle)> {
        entries(&self.futures)
    }

    /// Creates an empty future log in a log directory.
    pub fn create_future(&self, new: NewLog<'_>, dir: &Arc<LogDir>) -> Result<LogHandle, Fault> {
        let log = dir.create_future_log(new)?;
        Ok(LogHandle::register(log, dir, new.topic_id, &self.futures))
    }

    /// Opens a future log that was left by the previous process. A partition can have several, so
    /// none is used before [`Self::resume_future`] or [`Self::adopt_future`].
    pub fn open_future(
        &self,
        partition_dir: &PartitionDir,
        dir: &Arc<LogDir>,
        config: Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<LogHandle, Fault> {
        let log = dir.open_log(partition_dir, config, now_ms, &mut |_| ())?;
        Ok(LogHandle::new(log, dir, partition_dir.topic_id))
    }

    /// Makes an opened future log the one to which its partition is being moved.
    pub fn resume_future(&self, partition: &TopicPartition, copy: LogHandle) {
        self.futures.write().insert(partition.clone(), copy);
    }

    /// Cancels a move and deletes its future log, so that another move can start immediately.
    pub fn delete_future(
        &self,
        partition: &TopicPartition,
    ) -> Option<(Arc<LogDir>, Result<DeletedDir, Fault>)> {
        let handle = self.futures.write().remove(partition)?;
        let deleted = handle.delete_durably();
        Some((handle.dir, deleted))
    }

    /// Stops using a future log without changing its files.
    pub fn forget_future(&self, partition: &TopicPartition) {
        self.futures.write().remove(partition);
    }

    /// Uses an opened future log as the log of a partition that has none. The original may have had
    /// any number of further records.
    pub fn adopt_future(
        &self,
        partition: &TopicPartition,
        copy: &LogHandle,
    ) -> Result<(), CreateLogError> {
        let mut log = copy.log.lock();
        // Until the rename, the name of the directory shows that the log may be short.
        let stored = log.store_lost_tail();
        let promoted = stored.and_then(|()| copy.dir.promote_future_log(&mut log));
        drop(log);
        promoted.map_err(|fault| self.creation_error(&copy.dir, fault))?;
        self.logs.write().insert(partition.clone(), copy.clone());
        Ok(())
    }

    /// Replaces a log by its future log, which must have the same end offset. `log` is the locked
    /// current log. After an error it is unchanged, and the new log directory has failed. Returns
    /// `None` if there is no future log.
    pub fn replace_with_future(
        &self,
        partition: &TopicPartition,
        log: &mut Log,
    ) -> Option<Result<ReplacedLog, Fault>> {
        let present = self.log(partition)?;
        let future = self.future_log(partition)?;
        let mut copy = future.log.lock();
        if let Err(fault) = finish_future_log(partition, log, &mut copy, &present, &future) {
            return Some(Err(fault));
        }

        // The partition keeps its `Log` and its readers, and only the files change places. From
        // here on, `copy` has the files in the old directory, which are deleted below. If that
        // fails, the move is complete nevertheless, so the error is returned as a part of the
        // result.
        log.swap_with_copy(&mut copy);
        self.futures.write().remove(partition);
        let handle = LogHandle {
            dir: future.dir.clone(),
            ..present.clone()
        };
        self.logs.write().insert(partition.clone(), handle);
        let before = present.dir;
        let deleted = before.delete(&mut copy).and_then(|deleted| {
            let reset = before.reset_cleaner_offset(partition);
            match reset.and_then(|()| before.sync()) {
                // The next checkpoint syncs the directory. A crash before that can bring the old
                // log back, and the start then chooses between the two.
                Err(fault) if fault.is_transient() => Ok(deleted),
                synced => synced.map(|()| deleted),
            }
        });
        drop(copy);
        Some(Ok(ReplacedLog {
            dir: future.dir,
            previous: (before, deleted),
        }))
    }

    /// Moves a log that has no files yet.
    pub fn move_unwritten_log(
        &self,
        partition: &TopicPartition,
        log: &mut Log,
        to: &Arc<LogDir>,
        now_ms: i64,
    ) -> Result<(), Fault> {
        let Some(present) = self.log(partition) else {
            return Ok(());
        };
        let mut there = to.create_log_later(NewLog {
            partition,
            topic_id: present.topic_id,
            config: &Arc::new(log.config()),
            now_ms,
        })?;
        log.swap_with_copy(&mut there);
        let handle = LogHandle {
            dir: to.clone(),
            ..present
        };
        self.logs.write().insert(partition.clone(), handle);
        Ok(())
    }
}

/// Syncs a complete future log to disk, then gives its directory the final name.
fn finish_future_log(
    partition: &TopicPartition,
    log: &Log,
    copy: &mut Log,
    present: &LogHandle,
    future: &LogHandle,
) -> Result<(), Fault> {
    log.complete_copy(copy)?;

    // The rename comes last, because a directory with the final name counts as a complete log after
    // a crash.
    let cleaned_to = present.dir.cleaned_to(partition);
    future.dir.set_cleaner_offset(partition, cleaned_to)?;
    future.dir.promote_future_log(copy)
}
