//! A log whose oldest segments are only in remote storage (KIP-405).
//!
//! Such a log begins below its first segment, and keeps its leader epochs from that beginning on.
//! Its *mark*, an empty file, has the log start offset and the first local offset in its name (see
//! `mark.rs`).

use std::sync::Arc;

use super::fault::{Fault, WithPath};
use super::leader_epochs::LeaderEpochs;
use super::log::{DeletedFiles, Log};
use super::mark::{LocalStart, Mark};
use super::producers::snapshot;
use super::read::LogReader;
use super::rebuild_producers::{self, snapshot_at};
use super::segment::Segment;
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::OpenMode;

/// What a log needs to continue at an offset without the records before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub log_start: i64,
    /// The base offset of the first local segment.
    pub end_offset: i64,
    /// The leader epochs with their start offsets, at least from `log_start` on.
    pub epochs: Vec<(i32, i64)>,
    /// The producers at `end_offset`, in the format of a snapshot file.
    pub producers: Vec<u8>,
}

impl History {
    /// Removes the producers without an open transaction, and sets the epoch of the others to 0.
    /// After a restore from a backup, the transaction coordinator may give out lower epochs than
    /// the log has seen, and the log would fence these producers.
    pub fn forget_producers(&mut self) {
        let mut producers = snapshot::decode_snapshot(&self.producers).unwrap_or_default();
        producers.retain(|it| it.txn_first_offset >= 0);
        producers.iter_mut().for_each(|it| it.epoch = 0);
        self.producers = snapshot::encode_snapshot(&producers);
    }
}

impl LogReader {
    pub fn local_start(&self) -> LocalStart {
        LocalStart(self.first_segment_offset().max(self.log_start_offset()))
    }

    /// Whether some records of the log are only in remote storage.
    pub fn has_remote_part(&self) -> bool {
        self.first_segment_offset() > self.log_start_offset()
    }

    /// The [`History`] up to `end_offset`, which is the base offset of one of `segments`. Blocks on
    /// disk I/O.
    pub(super) fn history_before(
        &self,
        segments: &[Arc<Segment>],
        end_offset: i64,
    ) -> Result<History, Fault> {
        let log_start = self.log_start_offset();
        let mut epochs = LeaderEpochs::clone(&self.epochs());
        epochs.truncate_from_end(end_offset);
        Ok(History {
            log_start,
            end_offset,
            epochs: epochs.entries(),
            producers: snapshot_at(segments, log_start..end_offset)?,
        })
    }
}

impl Log {
    pub fn has_active_records(&self) -> bool {
        self.active_segment().size() > 0
    }

    /// Makes the log start offset durable, which must precede the deletion of remote segments.
    pub fn store_log_start(&mut self) -> Result<(), Fault> {
        self.create_if_pending()?;
        self.store_mark(LocalStart(self.segments[0].base_offset))
    }

    /// Durably stores the current log start offset and `local_start` in the mark.
    pub(super) fn store_mark(&mut self, local_start: LocalStart) -> Result<(), Fault> {
        self.replace_mark(Mark {
            log_start: self.log_start_offset(),
            local_start,
        })
    }

    /// Stores a new log start offset in the mark of a tiered log, before the leader epochs are cut
    /// to it. A log without a mark whose leader epochs start below its first segment looks as if
    /// Apache Kafka had tiered it (see `dirs/tiered.rs`).
    pub(super) fn mark_new_start(&mut self, log_start: i64) -> Result<(), Fault> {
        if self.mark.is_none()
            && (self.config().tiering.is_none() || self.pending_creation.is_some())
        {
            return Ok(());
        }
        let local_start = self.mark.map_or(LocalStart(0), |it| it.local_start);
        match self.replace_mark(Mark {
            log_start,
            local_start,
        }) {
            // Remote segments are deleted only after a later attempt has succeeded.
            Err(fault) if fault.is_transient() => Ok(()),
            stored => stored,
        }
    }

    /// Creates or renames the mark, and syncs the directory.
    fn replace_mark(&mut self, new: Mark) -> Result<(), Fault> {
        let disk = self.cache.disk();
        let path = new.path(&self.dir);

        // The directory is synced even if the name stays the same, because an earlier call may have
        // failed between the rename and the sync.
        match self.mark {
            Some(old) if old == new => {}
            Some(old) => disk.rename(&old.path(&self.dir), &path).with_path(&path)?,
            None => drop(disk.open(&path, OpenMode::Write).with_path(&path)?),
        }
        self.mark = Some(new);
        disk.sync_dir(&self.dir).with_path(&self.dir)
    }

    pub(super) fn remove_mark(&mut self) -> Result<(), Fault> {
        let Some(path) = self.mark.map(|it| it.path(&self.dir)) else {
            return Ok(());
        };
        let disk = self.cache.disk();
        disk.remove_file(&path).with_path(&path)?;
        self.mark = None;
        disk.sync_dir(&self.dir).with_path(&self.dir)
    }

    /// Removes the closed segments below `offset`, and keeps the log start offset. The caller has
    /// found remote copies of their records, for a log whose last record below `offset` has this
    /// epoch. Nothing is removed if a truncation has changed that.
    pub fn delete_copied_segments(
        &mut self,
        offset: i64,
        last_epoch: Option<LeaderEpoch>,
    ) -> Result<DeletedFiles, Fault> {
        let bases = self.segments.iter().skip(1);
        let count = bases.take_while(|next| next.base_offset <= offset).count();
        // A recovery needs the segment of its recovery point, and the snapshot before that.
        let is_durable = self.segments[count].base_offset <= self.recovery_point();
        if count == 0 || !is_durable || self.epochs.epoch_at(offset - 1) != last_epoch {
            return self.mark_deleted(Vec::new());
        }
        self.is_modified = true;
        // If the next two files cannot be written on a full disk, the deletion goes ahead, because
        // it frees space. The epochs of a closed segment were stored when it was closed.
        let unless_full = |written: Result<(), Fault>| {
            written.or_else(|it| if it.is_transient() { Ok(()) } else { Err(it) })
        };
        unless_full(self.complete_epoch_file())?;
        // This snapshot will be the only local trace of the producers in the deleted segments.
        unless_full(rebuild_producers::restore_snapshot(
            self,
            self.segments[count].base_offset,
        ))?;

        // The mark is durable before the first segment is renamed. If a crash brings back some of
        // the segments, the recovery removes all that lie below the mark, instead of taking the
        // missing ones for a hole and ending the log there.
        self.store_mark(LocalStart(self.segments[count].base_offset))?;
        let segments: Vec<_> = self.segments.drain(..count).collect();
        self.shared.set_segments(self.segments.clone());
        self.mark_deleted(segments)
    }

    /// Puts the leader epochs of the remote part back, after the file with them was damaged.
    pub fn restore_epochs(&mut self, remote: &[(i32, i64)]) -> Result<(), Fault> {
        let local_start = self.segments[0].base_offset;
        if self.epochs.epoch_at(local_start - 1).is_some() {
            return Ok(());
        }
        let remote = remote.iter().copied().filter(|it| it.1 < local_start);
        let mut epochs = LeaderEpochs::load(remote.chain(self.epochs.entries()));
        epochs.truncate_from_start(self.log_start_offset());
        self.is_modified = true;
        self.store_epochs(epochs)
    }

    /// Gives up the remote records of a topic whose tiering was switched off, if
    /// `remote.log.delete.on.disable` allows that. Otherwise they stay: the topic may have lost
    /// `remote.storage.enable` only because the cluster metadata was rebuilt.
    pub fn end_tiering(&mut self) -> Result<(), Fault> {
        let config = self.config();
        let may_end = config.deletes_remote_part || !self.reader().has_remote_part();
        if self.mark.is_some() && config.tiering.is_none() && may_end {
            self.advance_log_start_offset(self.segments[0].base_offset)?;
            self.remove_mark()?;
        }
        Ok(())
    }

    /// Replaces the log by an empty one that continues `history`. After a crash in between, the log
    /// is empty at the log start offset, so it never appears to begin later than it does.
    pub fn continue_history(
        &mut self,
        history: &History,
        now_ms: i64,
    ) -> Result<DeletedFiles, Fault> {
        // The old segments may be what fills the disk.
        self.truncate_fully_and_start_at(history.log_start, now_ms)?
            .remove()?;
        if history.end_offset <= history.log_start {
            return self.mark_deleted(Vec::new());
        }
        match self.skip_history(history, now_ms) {
            // The log is empty at its start again. The leader will answer the next fetch from there
            // as it has answered the last one, which leads to another attempt.
            Err(fault) if fault.is_transient() => {
                self.truncate_fully_and_start_at(history.log_start, now_ms)
            }
            skipped => skipped.and_then(|()| self.mark_deleted(Vec::new())),
        }
    }

    /// Moves the end of an empty log to `history.end_offset`, and gives it the leader epochs and
    /// the producers of the records that it skips.
    fn skip_history(&mut self, history: &History, now_ms: i64) -> Result<(), Fault> {
        let log_start = history.log_start;
        let end = history.end_offset;
        let disk = self.cache.disk();

        // The steps are ordered for a crash. Once the mark is stored, a recovery removes all files
        // below `end`, and restarts the log at its log start offset unless it finds a segment at
        // `end`. That segment is created last, after the leader epochs and the producers that it
        // needs are durable.
        self.store_mark(LocalStart(end))?;
        let mut epochs = LeaderEpochs::load(history.epochs.iter().copied());
        epochs.truncate_from_end(end);
        epochs.truncate_from_start(log_start);
        self.sync_new_dir()?;
        self.store_epochs(epochs)?;
        let path = snapshot::write_bytes(disk, &self.dir, end, &history.producers)?;
        let written = disk.open(&path, OpenMode::Write);
        written.and_then(|it| it.sync_data()).with_path(&path)?;
        disk.sync_dir(&self.dir).with_path(&self.dir)?;

        let config = self.config();
        let segment = Segment::open(&self.cache, &self.dir, end, config.segment_index_bytes)?;
        // After a fault, the truncation finds the new segment in the list and deletes its files.
        self.segments.push(Arc::new(segment));
        self.active_segment().create_files()?;
        self.active_segment().preallocate(&config)?;
        disk.sync_dir(&self.dir).with_path(&self.dir)?;
        let empty = self.segments.remove(0);
        self.shared.set_segments(self.segments.clone());
        self.shared.set_log_end(end);
        self.mark_deleted(vec![empty])?.remove()?;
        self.flush.record_durable(end);
        self.shared.set_durable(end);
        self.producers = rebuild_producers::rebuild_producers(self, now_ms)?;
        self.shared
            .set_first_open_txn_offset(self.producers.first_open_txn_offset());
        Ok(())
    }
}

/// Whether a producer snapshot from remote storage can be read.
pub fn is_valid_snapshot(bytes: &[u8]) -> bool {
    snapshot::decode_snapshot(bytes).is_some()
}
