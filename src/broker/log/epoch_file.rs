//! When the leader epochs of a log are written to their checkpoint file.
//!
//! The file may lack the newest epochs, so that a change of leader costs no `fsync` for thousands
//! of logs. A recovery, also Kafka's (LogSegment.recover), adds each epoch that is greater than the
//! last one in the file, with the offset of its first batch. That restores the same epochs, because
//! the file is completed before a recovery could miss such a batch:
//!
//! | the file is written before | because otherwise |
//! |---|---|
//! | a flush raises the recovery point, which includes an orderly stop | a recovery would skip the batch |
//! | the segment is closed | compaction or a power loss could remove the first batch of an epoch, but not later ones |
//! | a batch is written with `flush.messages` | on a full disk, the flush would fail for a batch that stays in the log |
//! | a batch follows an epoch that is greater than its own | a recovery would ignore its epoch |
//!
//! An epoch without records is not needed after a restart.

use std::path::PathBuf;
use std::sync::Arc;

use super::checkpoint::{self, LEADER_EPOCHS, WriteFile};
use super::fault::{Fault, WithPath};
use super::leader_epochs::LeaderEpochs;
use super::log::{DirDurability, EpochFile, Log};
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::{Disk, with_suffix};

/// A segment is about to be closed if it has no more room than this, in bytes and in index entries.
const NEARLY_FULL_BYTES: u64 = 1 << 20;
const NEARLY_FULL_ENTRIES: usize = 64;

impl Log {
    /// Sets the start offset of a new leader epoch.
    pub fn start_leader_epoch(
        &mut self,
        epoch: LeaderEpoch,
        start_offset: i64,
    ) -> Result<(), Fault> {
        let latest = self.epochs.latest();
        if epoch.0 < 0 || latest == Some(epoch) {
            return Ok(());
        }
        let mut epochs = self.epochs.clone();
        if !epochs.assign(epoch, start_offset) {
            return Ok(());
        }
        self.set_epochs(epochs);

        // While the directory is not synced yet, the file is written without an `fsync`, so that is
        // done at once. Otherwise it can wait (see the head of this file), unless the new epoch is
        // lower than the latest one. The file may then have entries that are wrong, and a recovery
        // would not correct them, so it must be written before the next batch.
        let is_new = !self.is_dir_durable();
        self.epoch_file.is_outdated |= is_new || latest > Some(epoch);
        if is_new {
            self.store_epochs(self.epochs.clone())
        } else {
            Ok(())
        }
    }

    pub(super) fn store_epochs(&mut self, epochs: LeaderEpochs) -> Result<(), Fault> {
        if !self.is_creation_pending() {
            self.write_epoch_file(&epochs)?;
        }
        self.set_epochs(epochs);
        Ok(())
    }

    /// Sets the leader epochs without writing them.
    pub(super) fn set_epochs(&mut self, epochs: LeaderEpochs) {
        self.shared.set_epochs(epochs.clone());
        self.epochs = epochs;
    }

    /// Whether the file lacks an epoch that has records.
    fn has_unstored_epochs(&self) -> bool {
        self.epochs.latest() > self.epoch_file.latest
            && self.epochs.epoch_at(self.log_end_offset() - 1) > self.epoch_file.latest
    }

    /// Writes the file if it lacks an epoch that has records.
    pub(super) fn complete_epoch_file(&mut self) -> Result<(), Fault> {
        if self.has_unstored_epochs() {
            self.write_epoch_file(&self.epochs_with_records())
        } else {
            Ok(())
        }
    }

    /// Whether the next append writes the file.
    ///
    /// The file must be complete when the segment is closed, but it is already written when the
    /// segment is nearly full. The caller uses this function to decide whether an append needs a
    /// thread that may wait for a sync, and at that time it is not known whether the batch will
    /// close the segment.
    pub(super) fn is_epoch_file_due(&mut self, now_ms: impl FnOnce() -> i64) -> bool {
        // A flush that a response waits for must not fail for lack of space after the batch is
        // written.
        let is_flush_near =
            self.epochs.latest() > self.epoch_file.latest && self.flushes_for_responses();
        self.epoch_file.is_outdated
            || is_flush_near
            || (self.has_unstored_epochs() && self.is_roll_near(now_ms(), i64::MAX))
    }

    /// Whether a response to a producer may have to wait for a flush of this log.
    pub(super) fn flushes_for_responses(&self) -> bool {
        let config = self.config();
        config.flush_messages != i64::MAX || config.syncs_transactions
    }

    pub(super) fn store_epochs_if_due(&mut self, now_ms: i64) -> Result<(), Fault> {
        if self.is_epoch_file_due(|| now_ms) {
            self.store_epochs(self.epochs.clone())
        } else {
            Ok(())
        }
    }

    /// Whether the active segment is nearly full, or will exceed `segment.ms` within `lead_max_ms`
    /// or half of `segment.ms`, whichever is shorter. If its age cannot be read, the answer is yes.
    pub(super) fn is_roll_near(&mut self, now_ms: i64, lead_max_ms: i64) -> bool {
        let config = self.config();
        let segment = Arc::clone(self.active_segment());
        // The timestamps of producers may be ahead of the clock.
        let ahead_ms = now_ms.saturating_add(lead_max_ms.min(config.segment_ms / 2));
        self.is_nearly_full_after(0, 0, config.segment_bytes)
            || self
                .exceeds_segment_ms(&segment, ahead_ms, &config, ahead_ms)
                .unwrap_or(true)
    }

    /// Whether the active segment or one of its indexes may be nearly full after `batches` more
    /// batches with `size` bytes in total. `size_max` is the size limit of the segment.
    pub(super) fn is_nearly_full_after(&self, batches: usize, size: u64, size_max: u64) -> bool {
        let segment = self.active_segment();
        let room = size_max.saturating_sub(segment.size() + size);
        let entries = segment.offset_index.free_entries();
        room <= NEARLY_FULL_BYTES.min(size_max / 2)
            || entries.min(segment.time_index.free_entries()) <= NEARLY_FULL_ENTRIES + batches
    }

    /// The first half of [`Log::complete_epoch_file`] for a caller that syncs the file system after
    /// each half: writes a temporary file.
    pub(super) fn write_next_epoch_file(&self) -> Result<(), Fault> {
        if !self.has_unstored_epochs() {
            return Ok(());
        }
        let path = self.next_epoch_file();
        let entries = self.epochs_with_records().entries();
        let disk = self.cache.disk();
        checkpoint::write_epochs(disk, &path, &entries, Disk::overwrite_without_sync)
    }

    /// The second half: the temporary file replaces the file.
    pub(super) fn rename_next_epoch_file(&self) -> Result<(), Fault> {
        if !self.has_unstored_epochs() {
            return Ok(());
        }
        let from = self.next_epoch_file();
        let to = self.dir.join(LEADER_EPOCHS);
        self.cache.disk().rename(&from, &to).with_path(&from)
    }

    fn next_epoch_file(&self) -> PathBuf {
        with_suffix(&self.dir.join(LEADER_EPOCHS), ".tmp")
    }

    /// The leader epochs without those that start at the log end, and so have no records yet.
    fn epochs_with_records(&self) -> LeaderEpochs {
        let mut epochs = self.epochs.clone();
        epochs.truncate_from_end(self.log_end_offset());
        epochs
    }

    pub(super) fn write_epoch_file(&mut self, epochs: &LeaderEpochs) -> Result<(), Fault> {
        // A directory that is not durable yet is synced before the next batch, together with this
        // file (`sync_new_dir`), so a plain write is enough. A sync of the file system that is
        // already running may miss this write, so the state goes back to `Unsynced`.
        let replace: WriteFile = if self.is_dir_durable() {
            Disk::write_atomically
        } else {
            self.dir_durability = DirDurability::Unsynced;
            Disk::overwrite_without_sync
        };
        let path = self.dir.join(LEADER_EPOCHS);
        // After a failure, the file may have its old or its new content.
        self.epoch_file.is_outdated = true;
        checkpoint::write_epochs(self.cache.disk(), &path, &epochs.entries(), replace)?;
        self.epoch_file = EpochFile {
            latest: epochs.latest(),
            is_outdated: false,
        };
        Ok(())
    }
}
