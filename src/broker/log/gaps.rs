//! Unverified gaps: offsets above the recovery point that are missing between two segments.
//!
//! A power loss has then cut the first segment between two batches, so an election counts the log only up
//! to the gap. Those of compaction lie below the recovery point or the checkpoint of the cleaner.
//!
//! Recovery keeps all segments, and the next role of the replica decides. A follower truncates its log
//! at the gap, because it never fetches what is missing before its log end. A leader accepts the gap,
//! because the later segments may be the only copy of their records. So does an eligible replica, which
//! has synced each segment before it began the next.
//!
//! Until then the recovery point, compaction and retention stay below the gap, so that the next start finds it.

use super::fault::Fault;
use super::log::Log;
use super::read::floor_segment;

impl Log {
    /// Takes the log as complete.
    pub fn accept_gap(&self) {
        *self.shared.unverified_gap.lock() = None;
    }

    /// Forgets a gap that a truncation to `end` has removed.
    pub(super) fn forget_gap_from(&self, end: i64) {
        self.shared.unverified_gap.lock().take_if(|gap| *gap >= end);
    }

    /// Finds the gap that was still unverified at an orderly stop. Without one, the recovery point of
    /// such a stop is the log end offset.
    pub(super) fn restore_gap(&self, recovery_point: i64) -> Result<(), Fault> {
        let at = floor_segment(&self.segments, recovery_point);
        let Some(at) = at.filter(|_| recovery_point < self.log_end_offset()) else {
            return Ok(());
        };
        let is_missing = match self.segments[at].locate_batch(recovery_point) {
            // Reading the damaged part will return an error.
            Err(fault) if fault.is_corruption() => false,
            next => next?.is_none_or(|next| next.base_offset > recovery_point),
        };
        *self.shared.unverified_gap.lock() = is_missing.then_some(recovery_point);
        Ok(())
    }
}
