//! Preparing a log for an append: its directory, its topic id and the current leader epoch must be
//! stored before the first batch.

use super::checkpoint::{self, LEADER_EPOCHS};
use super::fault::{Fault, WithPath};
use super::layout;
use super::leader_epochs::LeaderEpochs;
use super::log::{Log, PendingCreation};
use crate::base::LeaderEpoch;
use crate::os::disk::{Disk, OpenMode};

impl Log {
    /// Sets the start offset of a new leader epoch. The epoch is written to disk with its first
    /// batch: an epoch without records is not needed after a restart, and a change of leader then
    /// costs no `fsync` for thousands of idle logs.
    pub(crate) fn start_leader_epoch(
        &mut self,
        epoch: LeaderEpoch,
        start_offset: i64,
    ) -> Result<(), Fault> {
        if epoch.0 < 0 || self.epochs.latest() == Some(epoch) {
            return Ok(());
        }
        let mut epochs = self.epochs.clone();
        if epochs.assign(epoch, start_offset) {
            self.shared.set_epochs(epochs.clone());
            self.epochs = epochs;
            self.has_unwritten_epoch = true;
            if !self.is_dir_durable {
                // The directory is not synced yet, so writing the epoch at once costs no `fsync`.
                self.store_unwritten_epoch()?;
            }
        }
        Ok(())
    }

    fn store_unwritten_epoch(&mut self) -> Result<(), Fault> {
        if self.has_unwritten_epoch && !self.is_creation_pending() {
            self.write_epoch_file(&self.epochs)?;
            self.has_unwritten_epoch = false;
        }
        Ok(())
    }

    /// Stores everything that must be durable before a batch with this leader epoch is written.
    pub(super) fn prepare_for_append(
        &mut self,
        epoch: LeaderEpoch,
        start_offset: i64,
    ) -> Result<(), Fault> {
        self.create_if_pending()?;
        self.start_leader_epoch(epoch, start_offset)?;
        self.store_unwritten_epoch()?;
        self.sync_new_dir()
    }

    /// Whether the log exists only in memory because nothing was appended to it yet.
    pub(crate) fn is_creation_pending(&self) -> bool {
        self.pending_creation.is_some()
    }

    /// Creates the directory and the files of a log that exists only in memory.
    pub(super) fn create_if_pending(&mut self) -> Result<(), Fault> {
        let Some(PendingCreation { topic_id }) = self.pending_creation else {
            return Ok(());
        };
        layout::create_partition_dir(self.cache.disk(), &self.dir, topic_id)?;
        self.active_segment().create_files()?;
        self.active_segment().preallocate(&self.config())?;
        self.write_epoch_file(&self.epochs)?;
        (self.pending_creation, self.has_unwritten_epoch) = (None, false);
        Ok(())
    }

    fn write_epoch_file(&self, epochs: &LeaderEpochs) -> Result<(), Fault> {
        let path = self.dir.join(LEADER_EPOCHS);
        let replace = match self.is_dir_durable {
            true => Disk::write_atomically,
            false => Disk::overwrite_without_sync,
        };
        checkpoint::write_epochs(self.cache.disk(), &path, &epochs.entries(), replace)
    }

    pub(super) fn store_epochs(&mut self, epochs: LeaderEpochs) -> Result<(), Fault> {
        if !self.is_creation_pending() {
            self.write_epoch_file(&epochs)?;
        }
        self.shared.set_epochs(epochs.clone());
        (self.epochs, self.has_unwritten_epoch) = (epochs, false);
        Ok(())
    }

    /// Sets the leader epochs without writing them. The next append writes them.
    pub(super) fn set_unwritten_epochs(&mut self, epochs: LeaderEpochs) {
        self.shared.set_epochs(epochs.clone());
        (self.epochs, self.has_unwritten_epoch) = (epochs, true);
    }

    /// Whether the next append can skip syncing the directory and writing the leader epoch.
    pub(crate) fn is_prepared(&self) -> bool {
        self.is_dir_durable && !self.has_unwritten_epoch
    }

    /// Makes the directory, the topic id and the leader epochs durable before the first batch is
    /// written. A crash may remove a directory without batches, because the node creates it again.
    /// But batches without a topic id must never remain (UnifiedLog.maybeFlushMetadataFile).
    pub(super) fn sync_new_dir(&mut self) -> Result<(), Fault> {
        if self.is_dir_durable {
            return Ok(());
        }
        let disk = self.cache.disk();
        for name in [layout::PARTITION_METADATA, LEADER_EPOCHS] {
            let path = self.dir.join(name);
            if disk.exists(&path) {
                let file = disk.open(&path, OpenMode::Read).with_path(&path)?;
                file.sync_data().with_path(&path)?;
            }
        }
        disk.sync_dir(&self.dir).with_path(&self.dir)?;
        if let Some(parent) = self.dir.parent() {
            disk.sync_dir(parent).with_path(parent)?;
        }
        self.is_dir_durable = true;
        Ok(())
    }
}
