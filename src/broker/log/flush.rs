//! Flushing a log: making records durable without holding its mutex.
//!
//! A flush starts and finishes with the mutex locked; the `fsync` calls between run without it.
//! Only a successful flush raises the recovery point, and never above a truncation that happened
//! meanwhile. A flush can also create a resume point for a later recovery: a producer snapshot
//! inside a segment, below which the batches and the indexes are durable, so that a recovery can
//! start there.

use std::io;
use std::sync::Arc;

use super::fault::{Fault, WithPath, ignore_missing};
use super::flush_state::{self, Flush, FlushDeadline};
use super::layout::{self, SegmentFile};
use super::log::Log;
use super::producers::snapshot;
use super::read::floor_segment;
use super::resume_points::LogPosition;
use barnabas_base::invariant::Invariant;
use barnabas_os::disk::File;

/// The largest page size of the supported machines.
const PAGE_BYTES_MAX: u64 = 64 << 10;

/// The beginning of a segment, which can be written to the disk without the lock of its log.
pub struct FilledPages {
    file: Arc<File>,
    len: u64,
}

impl FilledPages {
    pub fn start_writing(&self) {
        self.file.start_writing(self.len);
    }
}

impl Log {
    /// Writes the producer state as the snapshot at `offset`. The next flush syncs the file.
    pub(super) fn write_snapshot(&mut self, offset: i64) -> Result<(), Fault> {
        let disk = self.cache.disk();
        let producers = self.producers.stored_producers();
        let written = snapshot::write_producers(disk, &self.dir, offset, &producers)?;
        if let Some(path) = written {
            self.flush.add_snapshot(path);
        }
        Ok(())
    }

    /// Starts a flush. The caller then calls `sync` without locking the log.
    pub fn begin_flush(&self) -> Result<Flush, Fault> {
        let active = self.active_segment();
        self.flush
            .begin(active, self.log_end_offset(), &self.dir, &self.cache)
    }

    /// The part of the active segment that further appends will not touch. A page is locked while
    /// its write is prepared, so an append to the last one would have to wait.
    pub fn filled_pages(&self) -> Result<FilledPages, Fault> {
        let active = self.active_segment();
        Ok(FilledPages {
            file: active.log.open_for_reading()?,
            len: active.size() / PAGE_BYTES_MAX * PAGE_BYTES_MAX,
        })
    }

    pub(super) fn has_unsynced_records(&self) -> bool {
        self.flush.recovery_point() < self.log_end_offset()
    }

    /// Syncs all records and the names of their segments, except for the segments that an earlier
    /// roll has synced.
    ///
    /// This does not raise the recovery point. The kernel reports a failed write to only one
    /// `fsync`, so this one can succeed although a flush that runs at the same time has received an
    /// error for the same records.
    pub(super) fn sync_before_roll(&mut self) -> Result<(), Fault> {
        let flush = self.begin_flush()?;
        let flush = flush.for_segments_from(self.flush.synced_by_roll);
        if let Err(fault) = flush.sync() {
            // In the opposite case this sync has received the error, and a running flush will
            // succeed without having stored the records. The flag makes `finish_flush` fail.
            self.flush.has_lost_writes |= !fault.is_transient() && !fault.is_not_found();
            return Err(fault);
        }
        Ok(())
    }

    /// Finishes a successful flush: raises the recovery point.
    pub fn finish_flush(&mut self, flush: &Flush) -> Result<(), Fault> {
        if self.flush.has_lost_writes {
            return Err(io::Error::other("an earlier sync has failed")).with_path(&self.dir);
        }

        // A recovery finds new leader epochs only in the batches that it reads. So the file must
        // have all epochs before the recovery point passes their first batches.
        self.complete_epoch_file()?;

        // After a truncation, the end of the flush may rightly lie beyond the log end.
        // `record_success` then ignores the flush.
        if self.is_flush_valid(flush) {
            Invariant::RecoveryPointInLog
                .check_order(flush.log_end.offset, self.log_end_offset())
                .with_path(&self.dir)?;
        }
        if !self.flush.record_success(flush) {
            return Ok(());
        }
        self.shared.set_durable(self.flush.recovery_point());
        match &flush.producer_snapshot {
            Some(producers) => self.store_resume_point(flush.log_end, producers),
            None => Ok(()),
        }
    }

    /// Whether the log was neither truncated nor moved to another directory since the flush
    /// started.
    pub fn is_flush_valid(&self, flush: &Flush) -> bool {
        flush.generation == self.flush.generation
    }

    /// When the records not flushed yet must be durable (`flush.messages`, `flush.ms`).
    pub(super) fn flush_deadline(&self) -> FlushDeadline {
        if self.flush.required_offset > self.flush.recovery_point() {
            return FlushDeadline::Immediate;
        }
        let config = self.shared.config();
        let unflushed_records = self.log_end_offset() - self.flush.recovery_point();
        flush_state::flush_deadline(unflushed_records, config.flush_messages, config.flush_ms)
    }

    /// Flushes the log and blocks until all records are durable.
    pub fn flush_now(&mut self) -> Result<(), Fault> {
        let flush = self.begin_flush()?;
        flush.sync()?;
        self.finish_flush(&flush)
    }

    /// Syncs the directory, so that deleted segments cannot return after a power loss.
    ///
    /// This is needed only if the log starts exactly with its first segment. The checkpoint of log
    /// start offsets has no entry for such a log, so a segment that returned would be readable
    /// again. A log that starts at offset 0 has deleted nothing.
    pub fn sync_deleted_segments(&self) -> Result<(), Fault> {
        if self.segments[0].base_offset < self.log_start_offset().max(1) {
            return Ok(());
        }
        self.cache.disk().sync_dir(&self.dir).with_path(&self.dir)
    }

    /// Closes the log in order: trims the indexes, stores a producer snapshot, and flushes
    /// everything. Nothing may be appended afterwards.
    pub(crate) fn close(&mut self) -> Result<(), Fault> {
        if self.has_unsynced_creation() {
            self.sync_new_dir()?;
        }
        if !self.is_modified {
            return Ok(());
        }
        let active = Arc::clone(self.active_segment());
        active.trim_and_release()?;

        // An ordinary flush syncs the indexes of closed segments only, and the next start will
        // trust the indexes of this one too.
        self.flush.add_closed_segment(active);
        let mut flush = self.begin_flush_with_resume_point()?;
        if flush.producer_snapshot.is_some() {
            // The second flush below syncs the directory, including the name of the snapshot.
            flush.dir = None;
        }
        flush.sync()?;
        self.finish_flush(&flush)?;
        self.flush_now()
    }

    /// The first of three steps that replace [`Log::close`] if the caller syncs the file system
    /// between them. Until the last one, `close` can still be used instead.
    pub(super) fn write_before_close(&mut self) -> Result<(), Fault> {
        self.active_segment().trim_and_release()?;
        self.write_next_epoch_file()
    }

    /// The second step. The snapshot is a resume point, so the indexes must be durable before it.
    pub(super) fn write_at_close(&mut self) -> Result<(), Fault> {
        self.rename_next_epoch_file()?;
        match self.active_segment().size() {
            0 => Ok(()),
            _ => self.write_snapshot(self.log_end_offset()),
        }
    }

    /// The last step: raises the recovery point to the log end.
    pub(super) fn finish_close(&mut self) {
        let end = self.log_end_offset();
        self.flush.record_durable(end);
        self.shared.set_durable(end);
        self.add_resume_point_at_log_end();
    }

    /// Whether a recovery would read at least `bytes` of durable records, so that a new resume
    /// point is useful.
    pub fn is_resume_point_due(&self, bytes: u64) -> bool {
        self.flush.bytes_after_resume_point() >= bytes
    }

    /// Starts a flush that creates a resume point at the log end.
    pub fn begin_flush_with_resume_point(&self) -> Result<Flush, Fault> {
        let active = self.active_segment();

        // A recovery keeps the index entries below a resume point, so they must be in the files
        // before the flush syncs these.
        active.write_pending_index_entries()?;
        let flush = self.begin_flush()?;

        // A recovery can start at the beginning of a segment without a resume point.
        if active.size() == 0 {
            return Ok(flush);
        }
        let producers = snapshot::encode_snapshot(&self.producers.stored_producers());
        flush.with_resume_point(active, producers)
    }

    /// Stores the resume point of a successful flush. It guarantees that the indexes below it are
    /// durable.
    pub(super) fn store_resume_point(
        &mut self,
        position: LogPosition,
        producers: &[u8],
    ) -> Result<(), Fault> {
        let path = snapshot::write_bytes(self.cache.disk(), &self.dir, position.offset, producers)?;
        self.flush.add_snapshot(path);
        self.flush.resume_points.add(position);
        Ok(())
    }

    /// Registers the snapshot at the log end as a resume point, after an orderly stop.
    pub(super) fn add_resume_point_at_log_end(&mut self) {
        let active = self.active_segment();
        let place = LogPosition {
            offset: self.log_end_offset(),
            segment_base: active.base_offset,
            position: active.size(),
        };
        if place.position > 0 {
            self.flush.resume_points.add(place);
        }
    }

    /// Removes the resume points that are not needed after `recovery_point` was checkpointed.
    pub(crate) fn finish_checkpoint(&mut self, recovery_point: i64) -> Result<(), Fault> {
        // A recovery starts in the segment with the last record below the recovery point. If the
        // recovery point is the base offset of a segment, that is the segment before it.
        let last = recovery_point.saturating_sub(1);
        let segment = &self.segments[floor_segment(&self.segments, last).unwrap_or(0)];
        let points = &mut self.flush.resume_points;
        let base = segment.base_offset;
        for resume_point in points.take_obsolete(recovery_point, base) {
            self.remove_resume_point(resume_point)?;
        }
        Ok(())
    }

    /// Deletes the producer snapshot that stores a resume point.
    fn remove_resume_point(&self, resume_point: LogPosition) -> Result<(), Fault> {
        let offset = resume_point.offset;
        if self.segments.iter().any(|one| one.base_offset == offset) {
            // A roll has started a segment at this offset since. The same file is now the producer
            // snapshot of that segment, and must stay.
            return Ok(());
        }
        let path = layout::segment_file_path(&self.dir, offset, SegmentFile::Snapshot);
        ignore_missing(self.cache.disk().remove_file(&path)).with_path(&path)
    }
}
