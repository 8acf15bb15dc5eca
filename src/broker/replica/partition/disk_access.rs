//! On which thread a partition uses its files, so that a hanging disk holds up no other directory.

use std::sync::Arc;

use parking_lot::MutexGuard;

use super::partition::Partition;
use crate::fault::PartitionFault;
use barnabas_log::fault::Fault;
use barnabas_log::log::Log;
use barnabas_os::{clock, disk};

impl Partition {
    /// Runs an append on the current thread, if it need not wait for the lock of the log or a sync.
    #[inline]
    pub(crate) fn write_inline<T>(
        &self,
        append: impl FnOnce(MutexGuard<'_, Log>) -> T,
    ) -> Option<T> {
        let log = self.try_lock_log()?;

        // The directory is borrowed, because a clone would write to a reference count that all its
        // partitions share. The lock cannot make this thread wait: `set_dir` writes it only while
        // holding the lock of the log, which this thread has.
        let dir = self.dir.read();

        // The append counts as an operation on the disk. If it hangs, the monitor of the directory
        // notices that, and gives the other tasks of this worker a new thread.
        let _operation = dir.watch.allows_inline_write().then(|| dir.watch.begin())?;
        Some(append(log))
    }

    /// Whether [`Self::write_inline`] would run an append now.
    pub(super) fn may_write_inline(&self) -> bool {
        self.try_lock_log().is_some() && self.dir.read().watch.allows_inline_write()
    }

    /// Locks the log if an append need not wait for the lock or a sync.
    fn try_lock_log(&self) -> Option<MutexGuard<'_, Log>> {
        let mut log = self.log.try_lock()?;
        log.appends_without_sync(clock::wall_ms).then_some(log)
    }

    /// Runs a job that changes files on the blocking pool, unless the disk is stuck.
    pub(crate) async fn run_blocking_write<T: Send + 'static>(
        &self,
        write: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PartitionFault> {
        Ok(self.dir().watch.write(write).await?)
    }

    /// Blocks until the log is locked or the disk is stuck, and runs the work of a request.
    pub(crate) fn write_locked<T>(
        &self,
        work: impl FnOnce(MutexGuard<'_, Log>) -> T,
    ) -> Result<T, PartitionFault> {
        let dir = self.dir();

        // The wait for the lock counts as an operation too, because its holder may be waiting for
        // the disk.
        let _operation = dir.watch.begin();
        Ok(work(dir.watch.lock_unless_stuck(&self.log)?))
    }

    /// Runs `work` while holding the lock of the log, possibly blocking on disk I/O.
    pub fn with_log<T>(&self, work: impl FnOnce(&mut Log) -> T) -> T {
        let dir = self.dir();
        let _operation = dir.watch.begin();
        work(&mut self.log.lock())
    }

    /// Runs `work`, which must not block, while holding the lock of the log. Another thread waits
    /// for that lock if it is taken.
    pub async fn with_log_async<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Log) -> T + Send + 'static,
    ) -> Result<T, PartitionFault> {
        if let Some(mut log) = self.log.try_lock() {
            return Ok(work(&mut log));
        }
        let this = self.clone();
        let locked = move || this.write_locked(|mut log| work(&mut log));
        Box::pin(self.run_blocking_write(locked)).await?
    }

    /// Whether a lookup may run on the current thread. On a slow disk it may not, even for data in
    /// the page cache, because a write that hangs can hold the lock of an index.
    pub(super) fn is_disk_working(&self) -> bool {
        self.dir.read().watch.is_working()
    }

    /// Runs a lookup on the current thread, if it needs only the page cache.
    pub(super) fn read_inline<T>(&self, read: impl FnOnce() -> Result<T, Fault>) -> Option<T> {
        self.is_disk_working()
            .then(|| disk::with_nonblocking_reads(read).ok())?
    }

    /// Reads files on the blocking pool. A disk error takes the partition offline, but corrupt or
    /// missing files only fail the requests that need them.
    pub async fn run_blocking_read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, PartitionFault> {
        let dir = self.dir();
        let result = Box::pin(dir.watch.read(read)).await?;
        result.map_err(|fault| self.read_failed(fault))
    }

    /// [`Self::run_blocking_read`] for a search that may decompress large batches.
    pub async fn run_blocking_search<T: Send + 'static>(
        &self,
        search: impl FnOnce() -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, PartitionFault> {
        let result = Box::pin(self.dir().watch.search(search)).await?;
        result.map_err(|fault| self.read_failed(fault))
    }

    /// Reports a failed read, and returns the fault for the caller.
    pub(super) fn read_failed(&self, fault: Fault) -> PartitionFault {
        if fault.is_not_found() {
            self.background.report_missing_file(&self.name, &fault)
        } else {
            self.report_fault(&fault)
        }
        PartitionFault::read(fault)
    }
}
