//! Truncating the end of a log. Followers do this to remove records that their leader does not
//! have.

use std::sync::Arc;

use super::active_segment::ActiveSegmentState;
use super::fault::{Fault, WithPath};
use super::leader_epochs::LeaderEpochs;
use super::log::{DeletedFiles, DirDurability, Log};
use super::read::floor_segment;
use super::rebuild_producers;
use super::segment::Segment;
use barnabas_base::invariant::Invariant;
use barnabas_os::disk::OpenMode;

/// The file descriptors that a truncation may need at once: for the files of a segment, a
/// directory, a snapshot and two checkpoints.
const TRUNCATION_DESCRIPTORS: usize = 8;

impl Log {
    /// The first offset of the batch that contains `offset`, or `offset` itself if no batch does. A
    /// truncation inside a batch would leave a gap that no fetch fills.
    pub fn batch_start_at(&self, offset: i64) -> Result<i64, Fault> {
        let Some(at) = floor_segment(&self.segments, offset) else {
            return Ok(offset);
        };
        let batch = self.segments[at].locate_batch(offset)?;
        Ok(batch.map_or(offset, |batch| batch.base_offset.min(offset)))
    }

    /// Fails if the process has too few free descriptors for a truncation, which must not fail
    /// halfway. The descriptors are opened and closed again, so others can still take them
    /// afterwards.
    pub fn check_descriptors_for_truncation(&self) -> Result<(), Fault> {
        // The directory of an empty log may not exist yet.
        let dir = self.dir.parent().unwrap_or(&self.dir);
        let open = |_| self.cache.disk().open(dir, OpenMode::Read);
        let files: Result<Vec<_>, _> = (0..TRUNCATION_DESCRIPTORS).map(open).collect();
        files.map(drop).with_path(dir)
    }

    /// Removes all batches that reach `offset` or lie above it. Returns the files of removed
    /// segments. The recovery point decreases and must be checkpointed before the next append, so
    /// that a recovery does not trust records that are not durable.
    pub fn truncate_to(&mut self, offset: i64, now_ms: i64) -> Result<DeletedFiles, Fault> {
        if offset >= self.log_end_offset() {
            return self.mark_deleted(Vec::new());
        }
        if offset < self.segments[0].base_offset {
            // A tiered log must not begin above records that are still in remote storage.
            let start = offset.min(self.log_start_offset());
            return self.truncate_fully_and_start_at(start, now_ms);
        }
        self.is_modified = true;
        self.undo_unfinished_roll()?;

        // Readers do not lock the log. The lower offsets are therefore published before any file
        // shrinks, so that readers stop asking for the removed records before these disappear.
        self.flush.truncate_to(offset);
        self.shared.set_durable(self.flush.recovery_point());
        self.shared.set_log_end(offset);

        // The segment that starts exactly at `offset` stays and becomes empty. The check above
        // guarantees that at least one segment stays.
        let keep = self
            .segments
            .partition_point(|segment| segment.base_offset <= offset);
        let removed = self.segments.split_off(keep);
        self.shared.set_segments(self.segments.clone());
        let has_gone = !removed.is_empty();
        let deleted_files = self.mark_deleted(removed)?;
        if has_gone {
            // Otherwise a crash could restore the removed segments behind records that are appended
            // later.
            self.cache.disk().sync_dir(&self.dir).with_path(&self.dir)?;
        }
        let active = Arc::clone(self.active_segment());
        self.recent_batch_count = self
            .recent_batch_count
            .saturating_sub(active.drop_recent_batches(true));
        active.truncate_to(offset)?;

        // The shorter file is synced before the leader epochs are cut. Otherwise a power loss could
        // bring the batches back without their epochs. They would then pass for records of an
        // earlier epoch, and no leader would find that they differ from its own.
        let file = active.log.open_for_writing()?;
        file.sync_data().with_path(&active.log.path())?;
        self.shared
            .set_log_start(self.log_start_offset().min(offset));
        if let Some(mark) = self.mark.filter(|it| it.log_start > offset) {
            self.store_mark(mark.local_start)?;
        }
        self.active_state = ActiveSegmentState::new(&self.config(), now_ms);

        // In a compacted log, no batch may end at `offset`. The next roll then leaves a gap, and
        // must record that. A batch that cannot be read counts as missing, which only costs that
        // roll a sync.
        if offset > active.base_offset && !matches!(active.find_batch(offset - 1), Ok(Some(_))) {
            self.active_state.end_in_gap = Some(offset);
        }
        self.update_after_truncation(offset, now_ms)?;
        Ok(deleted_files)
    }

    /// Removes all records and continues with an empty log that starts at `offset`.
    pub fn truncate_fully_and_start_at(
        &mut self,
        offset: i64,
        now_ms: i64,
    ) -> Result<DeletedFiles, Fault> {
        let config = self.config();
        self.create_if_pending()?;
        self.is_modified = true;
        self.undo_unfinished_roll()?;

        // A tiered log stores its new start (see `mark.rs`) before the segments go, so that a crash
        // in between does not bring back the old one.
        if offset > self.log_start_offset() {
            self.mark_new_start(offset)?;
        }
        self.flush.truncate_to(offset);
        self.shared.set_durable(self.flush.recovery_point());
        let deleted_files = self.mark_deleted(self.segments.clone())?;
        let segment = Segment::open(&self.cache, &self.dir, offset, config.segment_index_bytes)?;
        // A log always has a segment, even if creating its files fails below.
        self.segments = vec![Arc::new(segment)];
        self.shared.set_segments(self.segments.clone());
        self.shared.set_log_start(offset);
        self.shared.set_log_end(offset);
        self.active_state = ActiveSegmentState::new(&config, now_ms);
        // If an operation below fails, the next append syncs the directory again.
        let was_durable = self.is_dir_durable();
        self.dir_durability = DirDurability::Unsynced;
        self.active_segment().create_files()?;
        self.active_segment().preallocate(&config)?;
        self.cache.disk().sync_dir(&self.dir).with_path(&self.dir)?;
        if was_durable {
            self.dir_durability = DirDurability::Durable;
        }
        self.store_truncated_epochs(LeaderEpochs::default())?;
        self.remove_mark()?;
        self.update_after_truncation(offset, now_ms)?;
        Ok(deleted_files)
    }

    fn store_truncated_epochs(&mut self, epochs: LeaderEpochs) -> Result<(), Fault> {
        match self.store_epochs(epochs.clone()) {
            // The file keeps epochs that the log no longer has, as it would after a crash at this
            // point, and a recovery removes those. It is also marked as outdated, so it is written
            // before the next batch.
            Err(fault) if fault.is_transient() => self.set_epochs(epochs),
            stored => stored?,
        }
        Ok(())
    }

    /// Updates leader epochs, snapshots and producers after a truncation to `end`.
    fn update_after_truncation(&mut self, end: i64, now_ms: i64) -> Result<(), Fault> {
        Invariant::LogStartInLog
            .check_order(self.log_start_offset(), end)
            .and_then(|()| Invariant::RecoveryPointInLog.check_order(self.recovery_point(), end))
            .with_path(&self.dir)?;
        let mut epochs = self.epochs.clone();
        if epochs.truncate_from_end(end) {
            self.store_truncated_epochs(epochs)?;
        }

        // The producer state cannot be undone batch by batch. It is built again from the newest
        // snapshot that remains and the batches after it.
        rebuild_producers::remove_snapshots_above(self.cache.disk(), &self.dir, end)?;
        self.producers = rebuild_producers::rebuild_producers(self, now_ms)?;
        self.shared.clear_unreplicated_txns();
        self.shared
            .set_first_open_txn_offset(self.producers.first_open_txn_offset());
        Ok(())
    }
}
