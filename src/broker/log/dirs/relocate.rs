//! Copies a log to another log directory, where it then continues.
//!
//! The copy is a separate log in a `-future` directory. It is appended to like a follower's log.
//! Once it is complete, it takes the place of the original, without a change for readers and
//! writers
//! (ReplicaAlterLogDirsThread, LogManager.replaceCurrentWithFutureLog, KIP-113).

use bytes::Bytes;

use crate::copied_batches::FollowerAppendError;
use crate::fault::{Fault, WithPath};
use crate::log::Log;
use crate::read::{LogReader, LookupResult, ReadRange};
use barnabas_base::invariant::Invariant;
use barnabas_os::disk_watch::DiskWatch;

/// The reason why copying a log to another directory failed.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// The original log cannot be read.
    #[error("it cannot be read: {0}")]
    Read(Fault),
    /// The copy cannot be written.
    #[error("its copy cannot be written: {0}")]
    Write(#[from] Fault),
}

impl Log {
    /// Copies the next records of `log` to this copy, about `bytes_max` bytes, and returns the
    /// number of bytes. Records deleted at the start of the log are deleted here too. If the two
    /// logs no longer overlap, the copy starts again. `watch` counts the writes to the copy.
    pub fn copy_from(
        &mut self,
        log: &LogReader,
        bytes_max: usize,
        now_ms: i64,
        watch: &DiskWatch,
    ) -> Result<u64, CopyError> {
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        let here = self.log_end_offset();
        let operation = watch.begin();
        if here < log.local_start().0 || here > end {
            // The next record of the copy is no longer on the disk, or the original was truncated
            // below the end of the copy.
            self.restart_copy(log, now_ms)?;
            return Ok(0);
        }
        self.advance_log_start_offset(start)?;
        drop(operation);
        if here == end {
            return Ok(0);
        }
        let range = ReadRange::new(here..end, bytes_max);
        match log.locate(&range).map_err(CopyError::Read)? {
            LookupResult::Slice(slice) => {
                let path = log.segment_files()[0].log.path();
                let bytes = slice.read().with_path(&path).map_err(CopyError::Read)?;
                let _operation = watch.begin();
                self.append_copied(&bytes.into(), here, now_ms)
            }

            // Compaction removed the last records, so the copy only advances its end offset.
            LookupResult::Empty => {
                let _operation = watch.begin();
                self.extend_to(end, now_ms)?;
                Ok(0)
            }
            // The records were deleted in the meantime. The first batch is always read completely,
            // even if it is larger than `bytes_max`.
            LookupResult::OutOfRange | LookupResult::Remote | LookupResult::TooLarge(_) => Ok(0),
        }
    }

    /// Empties this copy, and lets it continue with the first local records of `log`.
    fn restart_copy(&mut self, log: &LogReader, now_ms: i64) -> Result<(), CopyError> {
        let history = log.with_current_segments(|segments| {
            let first = segments[0].base_offset;
            let is_tiered = first > log.log_start_offset();
            let history = is_tiered.then(|| log.history_before(segments, first));
            history.transpose()
        });
        let deleted_files = match history.map_err(CopyError::Read)? {
            Some(history) => self.continue_history(&history, now_ms)?,
            None => self.truncate_fully_and_start_at(log.log_start_offset(), now_ms)?,
        };
        Ok(deleted_files.remove()?)
    }

    /// Checks a copy that an earlier process has left. If it ends with records that `log` has lost
    /// in a crash, it is emptied, because other records may get the same offsets. Equal leader
    /// epochs at its last offset show that both logs agree up to there.
    pub fn resume_copy(&mut self, log: &LogReader, now_ms: i64) -> Result<(), Fault> {
        let last = self.log_end_offset() - 1;
        if last < log.log_end_offset() && self.epochs.epoch_at(last) == log.epoch_at(last) {
            return Ok(());
        }
        self.truncate_fully_and_start_at(log.log_start_offset(), now_ms)?
            .remove()
    }

    /// Appends batches that were read from the original log at the offset `here`, and returns their
    /// size. Invalid batches count as a fault of the original, not of the copy.
    fn append_copied(&mut self, bytes: &Bytes, here: i64, now_ms: i64) -> Result<u64, CopyError> {
        let path = self.partition().to_string().into();
        match self.append_as_follower(bytes, now_ms) {
            Ok(Some(appended)) => Ok(appended.size as u64),
            Ok(None) | Err(FollowerAppendError::UnexpectedOffset { .. }) => {
                let why = "no batch follows the last one";
                Err(CopyError::Read(Fault::Malformed { path, why }))
            }
            Err(FollowerAppendError::Corrupt(source)) => Err(CopyError::Read(Fault::Batch {
                path,
                position: u64::try_from(here).unwrap_or(0),
                source,
            })),
            Err(FollowerAppendError::Fault(fault)) => Err(fault.into()),
        }
    }

    /// Advances the log end offset to `offset` without appending records.
    fn extend_to(&mut self, offset: i64, now_ms: i64) -> Result<(), Fault> {
        self.sync_new_dir()?;

        // No batch records the new end. An empty segment with that base offset preserves it across
        // a clean stop. After a crash, the log ends with its last batch again, unless the
        // checkpointed recovery point lies beyond that batch. No record is lost either way.
        self.roll(offset, now_ms)?;
        self.shared.set_log_end(offset);
        Ok(())
    }

    /// Copies the state of producers whose records have all been deleted, so that their retries are
    /// still recognized.
    pub fn copy_expired_producers(&self, copy: &mut Self) {
        let start = self.log_start_offset();
        copy.producers.add_missing_producers(&self.producers, start);
        copy.shared
            .set_first_open_txn_offset(copy.producers.first_open_txn_offset());
    }

    /// Gives a complete copy the leader epochs of this log, and syncs it to disk.
    pub(super) fn complete_copy(&self, copy: &mut Self) -> Result<(), Fault> {
        Invariant::CopyComplete
            .check_equal(self.log_end_offset(), copy.log_end_offset())
            .with_path(&self.dir)?;
        copy.sync_new_dir()?;
        // A mark is the file in which a tiered log stores its log start offset. The copy needs one,
        // since the checkpoint of its directory may lack a start that is below the first segment.
        if copy.mark.is_some() || self.mark.is_some() {
            copy.advance_log_start_offset(self.log_start_offset())?;
            copy.store_log_start()?;
        }
        if self.may_have_lost_tail() {
            copy.store_lost_tail()?;
        }
        if copy.epochs != self.epochs {
            copy.store_epochs(self.epochs.clone())?;
        }
        copy.flush_now()
    }

    /// Exchanges the files of this log and its complete copy. Readers of this log use the new files
    /// from now on.
    pub(super) fn swap_with_copy(&mut self, copy: &mut Self) {
        std::mem::swap(self, copy);
        // State that readers share, and producer and epoch state, stay with the original log.
        std::mem::swap(&mut self.shared, &mut copy.shared);
        std::mem::swap(&mut self.producers, &mut copy.producers);
        std::mem::swap(&mut self.epochs, &mut copy.epochs);
        for log in [&*self, &*copy] {
            log.shared.set_segments(log.segments.clone());
        }
        self.shared.set_durable(self.flush.recovery_point());
        self.set_config(self.config().into());
    }
}
