//! The remote segments that a cut names for a log, instead of copying their records.
//!
//! A *cut* is a snapshot of the cluster. The segments are looked up after its bounds were read, so
//! they may no longer match those. The log is then left to the next round.

use std::ops::Range;
use std::sync::Arc;

use crate::cut::SavedLog;
use barnabas_metadata::remote_segments::{COPY_STARTED, SegmentLeaderEpochEntry};
use barnabas_tiered_storage::list::state::RemoteSegment;

/// The part of a log that precedes its copy.
pub(super) struct RemotePart {
    /// From the log start offset in the cut to the start of the copy.
    pub(super) offsets: Range<i64>,
    pub(super) segments: Vec<Arc<RemoteSegment>>,
    /// Whether intact segments have all of the offsets.
    pub(super) is_complete: bool,
    /// All leader epochs of the log, each with its first offset.
    pub(super) epochs: Vec<(i32, i64)>,
}

impl RemotePart {
    /// Whether retention may have deleted segments since the start offset of the cut was read. The
    /// next round reads a newer start.
    pub(super) fn has_expired(&self, current_log_start: i64) -> bool {
        !self.is_complete && current_log_start > self.offsets.start
    }

    /// Whether a segment would restore records that do not belong to a cut with this end. That does
    /// not apply if an unclean election has removed those records from the log, because the leader
    /// epochs then exclude them.
    pub(super) fn reaches_beyond(&self, end: i64) -> bool {
        let mut longer = self.segments.iter().filter(|it| it.offsets.end > end);
        longer.any(|it| it.agreed_end(&self.epochs) > Some(end))
    }

    /// Replaces the start, the remote segments and their leader epochs in a saved log.
    pub(super) fn record_in(&self, log: &mut SavedLog) {
        log.log_start = self.offsets.start;
        log.remote = self
            .segments
            .iter()
            .map(|it| it.to_record(&log.partition, COPY_STARTED))
            .collect();
        let before = self
            .epochs
            .iter()
            .filter(|it| !self.offsets.is_empty() && it.1 < self.offsets.end);
        log.remote_epochs = before
            .map(|&(leader_epoch, offset)| SegmentLeaderEpochEntry {
                leader_epoch,
                offset,
            })
            .collect();
    }
}
