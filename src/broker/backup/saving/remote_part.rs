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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::Fault;
    use crate::testkit::{empty_log, topic_id};
    use barnabas_base::{NodeId, Uuid};

    /// A segment with records of leader epoch 1.
    fn segment(offsets: Range<i64>) -> Arc<RemoteSegment> {
        Arc::new(RemoteSegment {
            id: Uuid::ONE,
            epochs: vec![(1, offsets.start)],
            offsets,
            size: 1,
            max_timestamp_ms: 0,
            has_aborted: false,
            broker: NodeId(1),
            started_ms: 0,
            origin: None,
        })
    }

    /// The offsets from 10 to 30 of a log. Another replica, whose segments begin at other offsets,
    /// has uploaded them.
    fn remote_part() -> RemotePart {
        RemotePart {
            offsets: 10..30,
            segments: vec![segment(5..20), segment(20..40)],
            is_complete: true,
            epochs: vec![(1, 0)],
        }
    }

    #[test]
    fn a_segment_may_overlap_the_copy_but_not_pass_the_end_of_the_cut() {
        assert!(!remote_part().reaches_beyond(40));
        assert!(remote_part().reaches_beyond(39));
    }

    #[test]
    fn records_that_an_unclean_election_has_removed_do_not_pass_the_end_of_the_cut() {
        let remote = RemotePart {
            epochs: vec![(1, 0), (2, 35)],
            ..remote_part()
        };
        assert!(!remote.reaches_beyond(35));
        assert!(remote.reaches_beyond(34));
    }

    #[test]
    fn a_missing_segment_has_expired_only_if_the_log_start_has_moved() {
        assert!(!remote_part().has_expired(20));
        let remote = RemotePart {
            segments: vec![segment(20..40)],
            is_complete: false,
            ..remote_part()
        };
        assert!(remote.has_expired(20));

        // Otherwise it is lost, and no later round would find it.
        assert!(!remote.has_expired(10));
        let mut log = empty_log("t", topic_id(1));
        log.copy.start = 30;
        remote.record_in(&mut log);
        let checked = log.check_remote_part();
        assert!(matches!(checked, Err(Fault::Gap { offset: 10, .. })));
    }

    #[test]
    fn a_cut_names_the_segments_and_epochs_before_the_copy_until_they_expire() {
        let mut remote = RemotePart {
            epochs: vec![(1, 0), (2, 30)],
            ..remote_part()
        };
        let mut log = empty_log("t", topic_id(1));
        remote.record_in(&mut log);
        assert_eq!(log.log_start, 10);
        let starts = Vec::from_iter(log.remote.iter().map(|it| it.start_offset));
        assert_eq!(starts, [5, 20]);
        let epochs = Vec::from_iter(log.remote_epochs.iter().map(|it| it.leader_epoch));
        assert_eq!(epochs, [1]);

        remote.offsets = 40..40;
        remote.segments.clear();
        remote.record_in(&mut log);
        assert_eq!(log.log_start, 40);
        assert!(log.remote.is_empty() && log.remote_epochs.is_empty());
    }
}
