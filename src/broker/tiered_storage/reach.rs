//! Finds the records of a tiered partition that no consumer can reach, from what its leader reports
//! to a client. It is the view of `cover` for tools, which cannot see the log.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::list::state::RemoteSegment;
use barnabas_base::LeaderEpoch;
use barnabas_protocol::mirror::Fork;

/// A log as its leader describes it.
#[derive(Clone, Debug, Default)]
pub struct LogBounds {
    pub start: i64,
    pub local_start: i64,
    /// The high watermark.
    pub end: i64,
    /// For each epoch that was asked for and that is not newer than the leader's: the newest epoch
    /// of the log up to it, and the offset at which that ends (OffsetForLeaderEpoch).
    pub epoch_ends: BTreeMap<i32, (i32, i64)>,
    /// Where the log was cut each time that it became the copy of its former copy.
    pub forks: Vec<Fork>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The offsets are in the log, but neither on the disk nor in a listed segment.
    Hole,
    /// A listed segment has records that the log lacks, or has replaced by others.
    Hidden,
    /// A complete segment that has not expired was never in `__remote_log_metadata`.
    Unlisted,
}

impl LogBounds {
    /// The offset up to which a segment has the records of this log.
    pub fn agreed_end(&self, segment: &RemoteSegment) -> i64 {
        let mut end = segment.offsets.end;
        for &(epoch, start) in segment.epochs.iter().rev() {
            match self.epoch_ends.get(&epoch) {
                Some(&(known, own_end)) if known == epoch && own_end > start => {
                    return end.min(own_end);
                }
                Some(_) | None => end = start,
            }
        }
        end
    }

    /// The offsets of the remote part that none of these segments has.
    pub fn holes<'a>(&self, segments: impl Iterator<Item = &'a RemoteSegment>) -> Vec<Range<i64>> {
        let mut covered =
            Vec::from_iter(segments.map(|it| (it.offsets.start, self.agreed_end(it))));
        covered.retain(|(start, end)| start < end && *start < self.local_start);
        covered.sort_unstable();
        covered.push((self.local_start, self.local_start));
        let mut reached = self.start;
        let mut holes = Vec::new();
        for (start, end) in covered {
            holes.extend(Some(reached..start).filter(|it| !it.is_empty()));
            reached = reached.max(end);
        }
        holes
    }

    /// Like [`Self::hidden`], without the records that the reversal of a mirror has given up.
    pub fn lost(&self, segment: &RemoteSegment) -> Option<Range<i64>> {
        let last_epoch = LeaderEpoch(segment.last_epoch());
        let mut forks = self.forks.iter();
        let is_given_up = forks.any(|it| it.gives_up(segment.offsets.end, last_epoch));
        self.hidden(segment).filter(|_| !is_given_up)
    }

    /// The offsets of a segment that have not expired, but are not in this log.
    pub fn hidden(&self, segment: &RemoteSegment) -> Option<Range<i64>> {
        Some(self.agreed_end(segment).max(self.start)..segment.offsets.end)
            .filter(|it| !it.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::segment;

    #[test]
    fn a_segment_counts_as_far_as_its_epochs_are_in_the_log() {
        // Epoch 1 ends at offset 12, and epoch 2 never had records in this log.
        let log = LogBounds {
            start: 2,
            local_start: 20,
            end: 25,
            epoch_ends: BTreeMap::from([(1, (1, 12)), (2, (1, 12)), (3, (3, 25))]),
            forks: Vec::new(),
        };
        let segments = [
            segment(1, 4..10, &[(1, 0)]),
            segment(2, 10..18, &[(1, 0), (2, 14)]),
            segment(3, 16..22, &[(3, 12)]),
        ];
        assert_eq!(log.holes(segments.iter().map(|it| &**it)), [2..4, 12..16]);
        let hidden = segments.each_ref().map(|it| log.hidden(it));
        assert_eq!(hidden, [None, Some(12..18), None]);
    }

    #[test]
    fn a_reversal_accounts_only_for_the_segments_beyond_its_fork() {
        // A replica that ended at 4 was elected after a reversal had cut the log at 12.
        let log = LogBounds {
            epoch_ends: BTreeMap::from([(1, (1, 4))]),
            forks: vec![Fork {
                partition: 0,
                epoch: LeaderEpoch(3),
                offset: 12,
            }],
            ..LogBounds::default()
        };
        assert_eq!(log.lost(&segment(1, 4..10, &[(1, 0)])), Some(4..10));
        assert_eq!(log.lost(&segment(2, 10..18, &[(1, 0)])), None);
        assert_eq!(log.lost(&segment(3, 10..18, &[(3, 10)])), Some(10..18));
    }
}
