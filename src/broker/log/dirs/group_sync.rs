//! Makes many logs of one log directory durable together: new logs before their first batch, and
//! all logs at an orderly stop.
//!
//! One sync of the file system replaces the syncs that each log would do for its own files. It is
//! only a shortcut: a log that it does not cover, also after a failure, syncs these files itself.
//!
//! | event | what is synced |
//! |---|---|
//! | partitions are created | nothing before the first batch; see `prepare` |
//! | a partition gets a new leader | usually nothing; `epoch_file` has the exceptions |
//! | the node stops in order | the files of all partitions that are new or have changed |
//! | a topic is deleted | the log directory, and each checkpoint file with an offset of it |
//!
//! For many partitions, the file system is synced once in the background after their creation, and
//! twice at a stop. `os/file_system.rs` has the conditions. A failure of that call may concern the
//! file of another process, so it is logged and leaves the directory online.

use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::fault::Fault;
use crate::log::Log;
use barnabas_base::logging::warn;
use barnabas_os::file_system::FileSystem;
use barnabas_os::tasks;

const LOGGER: &str = "barnabas::log::dirs::group_sync";

/// The number of logs whose waits for the disk overlap while they are closed.
pub(super) const CLOSING_THREADS_MAX: usize = 16;

/// The file system of a log directory, and the new logs that wait for its next sync.
#[derive(Debug)]
pub(super) struct GroupSync {
    /// `None` if the file system cannot be synced as a whole, or after `release`.
    file_system: Mutex<Option<Arc<FileSystem>>>,
    new_logs: Mutex<Vec<Weak<Mutex<Log>>>>,
}

impl GroupSync {
    pub(super) fn open(path: &Path) -> Self {
        Self {
            file_system: Mutex::new(FileSystem::open(path).map(Arc::new)),
            new_logs: Mutex::default(),
        }
    }

    /// Closes the descriptor, so that the file system can be unmounted.
    pub(super) fn release(&self) {
        drop(self.file_system.lock().take());
        self.new_logs.lock().clear();
    }

    pub(super) fn add_new_log(&self, log: &Arc<Mutex<Log>>) {
        if self.file_system.lock().is_some() {
            self.new_logs.lock().push(Arc::downgrade(log));
        }
    }

    /// Makes the directories of the new logs durable, if there are so many that one sync of the
    /// file system is cheaper than their own syncs.
    pub(super) fn sync_new_logs(&self) {
        let count = self.new_logs.lock().len();
        let Some(file_system) = self.file_system_for(count) else {
            return;
        };
        let logs = std::mem::take(&mut *self.new_logs.lock());
        let mut logs: Vec<_> = logs.iter().filter_map(Weak::upgrade).collect();
        logs.retain(|log| log.lock().begin_dir_sync(&file_system));

        // Some of the logs have been deleted, or have synced themselves at their first append. If
        // too few are left, they wait for the next call. No log is locked during the sync, so
        // `finish_dir_sync` checks that its files have not changed meanwhile.
        if !file_system.is_cheaper_than(logs.len()) {
            self.new_logs.lock().extend(logs.iter().map(Arc::downgrade));
        } else if self.sync(&file_system) {
            logs.iter().for_each(|log| log.lock().finish_dir_sync());
        }
    }

    /// Closes logs like [`Log::close`].
    pub(super) fn close_logs(&self, mut logs: Vec<&Mutex<Log>>) -> Result<(), Fault> {
        logs.retain(|log| {
            let log = log.lock();
            log.is_modified || log.has_unsynced_creation()
        });
        if let Some(file_system) = self.file_system_for(logs.len()) {
            let is_covered = |log: &&Mutex<Log>| log.lock().is_in(&file_system);
            let (covered, others): (Vec<_>, Vec<_>) = logs.iter().copied().partition(is_covered);
            if self.close_together(&covered, &file_system)? {
                logs = others;
            }
        }
        for_each_log(&logs, Log::close)
    }

    /// Closes logs with two syncs of the whole file system. Returns false if a sync has failed, so
    /// that each log must still be closed.
    fn close_together(
        &self,
        logs: &[&Mutex<Log>],
        file_system: &FileSystem,
    ) -> Result<bool, Fault> {
        // One sync is not enough, because it writes files in any order. The second step writes what
        // claims that other data is durable: the producer snapshots, which are resume points, and
        // the final names of the leader epoch files.
        for step in [Log::write_before_close, Log::write_at_close] {
            for_each_log(logs, step)?;
            if !self.sync(file_system) {
                return Ok(false);
            }
        }
        logs.iter().for_each(|log| log.lock().finish_close());
        Ok(true)
    }

    /// Returns the file system if one sync of it is cheaper than the syncs of this many logs.
    fn file_system_for(&self, logs: usize) -> Option<Arc<FileSystem>> {
        let file_system = self.file_system.lock().clone();
        file_system.filter(|it| it.is_cheaper_than(logs))
    }

    /// Syncs the file system and returns whether that succeeded. After a failure, it is never tried
    /// again.
    fn sync(&self, file_system: &FileSystem) -> bool {
        let Err(error) = file_system.sync() else {
            return true;
        };
        warn!(dir = %file_system.path().display(), %error, "a sync of the file system failed, so each log syncs its own files from now on");
        self.release();
        false
    }
}

/// Performs a step for each log until one fails.
fn for_each_log(
    logs: &[&Mutex<Log>],
    step: fn(&mut Log) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let first_fault = Mutex::new(None);
    // A log waits for several syncs, so even a few logs are worth a thread each.
    tasks::map_on_threads(logs.to_vec(), CLOSING_THREADS_MAX, |log| {
        if first_fault.lock().is_none()
            && let Err(fault) = step(&mut log.lock())
        {
            first_fault.lock().get_or_insert(fault);
        }
    });
    first_fault.into_inner().map_or(Ok(()), Err)
}

#[cfg(test)]
#[path = "group_sync_test.rs"]
mod tests;
