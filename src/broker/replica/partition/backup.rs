//! What the backup and a restore need of a partition. Their own crate decides on it.

use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;

use super::Partition;
use super::isr::LeaderAndIsr;
use crate::fault::PartitionFault;
use barnabas_log::remote_part::History;
use barnabas_os::clock;

impl Partition {
    /// A number that rises at the start and at the end of each compaction.
    pub fn compactions(&self) -> i64 {
        self.compaction.steps.load(Ordering::SeqCst).into()
    }

    /// Keeps compaction and retention from changing the segments until the given time. `None`
    /// allows them again.
    pub fn pin_segments(&self, until: Option<Instant>) {
        *self.compaction.pinned_until.lock() = until;
    }

    /// Whether a backup currently needs the segments as they are.
    pub(crate) fn is_pinned(&self) -> bool {
        self.compaction
            .pinned_until
            .lock()
            .is_some_and(|until| clock::now() < until)
    }

    /// Empties the log of a partition without a leader, so that it continues after `history`. Like
    /// the other steps of a restore, this blocks on disk I/O.
    pub fn begin_restore(&self, history: &History) -> Result<(), PartitionFault> {
        if self.reader().log_end_offset().max(history.end_offset) == 0 {
            return Ok(());
        }
        let emptied =
            self.with_log(|log| log.continue_history(history, clock::wall_ms())?.remove());
        emptied.map_err(|fault| self.write_failed(fault))?;
        // On a full disk, the log stays at its start.
        (self.reader().log_end_offset() == history.end_offset)
            .then_some(())
            .ok_or(PartitionFault::Offline)
    }

    /// Appends batches with their own offsets: as the leader with `role`, or else before any
    /// election.
    pub fn append_restored(
        &self,
        batches: &Bytes,
        role: Option<&LeaderAndIsr>,
    ) -> Result<(), PartitionFault> {
        if batches.is_empty() {
            return Ok(());
        }
        self.append_copies(role, |_| Ok(batches.clone()))
    }

    /// Makes the loaded records durable. They count as committed, since every replica gets them.
    pub fn finish_restore(&self) -> Result<(), PartitionFault> {
        if self.reader().log_end_offset() > 0 {
            self.flush_now()?;
        }
        self.handle_event(|it, end| it.truncated(end.offset, end));
        Ok(())
    }
}
