//! Preparing a log for an append: its directory and its topic id must be durable before the first
//! batch.

use super::checkpoint::LEADER_EPOCHS;
use super::fault::{Fault, WithPath};
use super::layout;
use super::log::{DirDurability, Log, PendingCreation};
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::OpenMode;
use barnabas_os::file_system::FileSystem;
use barnabas_protocol::records::batch::BatchHeader;

impl Log {
    /// Stores everything that must be durable before a batch with this leader epoch is written.
    pub(super) fn prepare_for_append(
        &mut self,
        epoch: LeaderEpoch,
        start_offset: i64,
        now_ms: i64,
    ) -> Result<(), Fault> {
        // The sync comes last, because the steps before it write their files without one while the
        // directory is new.
        self.create_if_pending()?;
        self.start_leader_epoch(epoch, start_offset)?;
        self.store_epochs_if_due(now_ms)?;
        self.sync_new_dir()
    }

    /// Whether the log exists only in memory because nothing was appended to it yet.
    pub fn is_creation_pending(&self) -> bool {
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
        self.write_epoch_file(&self.epochs.clone())?;
        self.pending_creation = None;
        Ok(())
    }

    /// Whether a batch of the latest leader epoch can be written to the active segment at once.
    pub(crate) fn is_prepared(&self) -> bool {
        self.is_dir_durable() && !self.epoch_file.is_outdated
    }

    /// Whether an append in the latest leader epoch needs no sync, even if it starts a segment.
    /// `now_ms` is a function because most calls do not need the time.
    pub fn appends_without_sync(&mut self, now_ms: impl Fn() -> i64) -> bool {
        /// How far the check for a roll by age looks ahead. The append follows at once, but the
        /// timestamps of its producer may be ahead of this node's clock.
        const LEAD_MS: i64 = 1000;
        let syncs_in_roll = self.active_state.syncs_before_roll
            && self.has_unsynced_records()
            && self.is_roll_near(now_ms(), LEAD_MS);
        !syncs_in_roll && self.is_dir_durable() && !self.is_epoch_file_due(now_ms)
    }

    /// Returns the index of the first batch that may need a sync although
    /// [`Self::appends_without_sync`] holds, because it is the first in its leader epoch or starts
    /// a segment. The caller must not append that batch or later ones on a worker thread.
    pub fn first_batch_that_may_sync(
        &mut self,
        headers: impl Iterator<Item = BatchHeader>,
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Option<usize> {
        let is_epoch_new = Some(epoch) > self.epoch_file.latest;
        if !is_epoch_new && !self.active_state.syncs_before_roll {
            return None;
        }
        if is_epoch_new && (self.flushes_for_responses() || self.is_roll_near(now_ms, i64::MAX)) {
            return Some(0);
        }
        let config = self.config();
        let count_max = self.batches_for_one_write();
        let mut size = 0;
        headers.enumerate().position(|(count, header)| {
            let rolls = self.should_roll(&header, size, &config, now_ms);
            let stores_epoch =
                is_epoch_new && self.is_nearly_full_after(count, size, config.segment_bytes);
            size += header.size() as u64;

            // `should_roll` sees the indexes as they are now, so its answer is reliable only for as
            // many batches as the indexes have room for. In doubt, a batch counts as one that
            // syncs.
            stores_epoch || rolls.unwrap_or(true) || (count > 0 && count >= count_max)
        })
    }

    pub(super) fn is_dir_durable(&self) -> bool {
        self.dir_durability == DirDurability::Durable
    }

    /// Whether this process has created the directory and not synced it. A power loss could then
    /// leave `partition.metadata` empty, and Apache Kafka takes a whole log directory offline when
    /// it finds such a file.
    pub(super) fn has_unsynced_creation(&self) -> bool {
        self.is_dir_new && !self.is_dir_durable() && !self.is_creation_pending()
    }

    /// Whether a sync of this file system covers the log.
    pub(super) fn is_in(&self, file_system: &FileSystem) -> bool {
        file_system.contains(&self.active_segment().log.path())
    }

    /// Returns whether a sync of the file system that starts now can replace [`Log::sync_new_dir`].
    pub(super) fn begin_dir_sync(&mut self, file_system: &FileSystem) -> bool {
        let is_needed = !self.is_dir_durable() && self.is_in(file_system);
        if is_needed {
            self.dir_durability = DirDurability::Syncing;
        }
        is_needed
    }

    /// Records that the sync of the file system has succeeded. If a file of the directory was
    /// written since [`Self::begin_dir_sync`], the state is `Unsynced` again, and stays so.
    pub(super) fn finish_dir_sync(&mut self) {
        if self.dir_durability == DirDurability::Syncing {
            self.dir_durability = DirDurability::Durable;
        }
    }

    /// Makes the directory, the topic id and the leader epochs durable before the first batch is
    /// written. A crash may remove a directory without batches, because the node creates it again.
    /// But batches without a topic id must never remain (UnifiedLog.maybeFlushMetadataFile).
    pub(super) fn sync_new_dir(&mut self) -> Result<(), Fault> {
        if self.is_dir_durable() {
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

        // The first sync makes the names of the files durable, and the second the name of the
        // directory itself.
        disk.sync_dir(&self.dir).with_path(&self.dir)?;
        if let Some(parent) = self.dir.parent() {
            disk.sync_dir(parent).with_path(parent)?;
        }
        self.dir_durability = DirDurability::Durable;
        Ok(())
    }
}
