//! Resume points: positions inside a segment from which a recovery can start (see
//! `recovery::start_position`). Without one, it reads the segment from its beginning.
//!
//! A resume point is stored as a producer snapshot, after everything below it was synced, including
//! the indexes. An ordinary flush does not sync the indexes of the active segment, because readers
//! do not need them to be durable. Kafka writes such a snapshot at an orderly stop, after the same
//! syncs (LogManager.shutdown).

/// A position between two batches of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LogPosition {
    pub(super) offset: i64,
    pub(super) segment_base: i64,
    /// The position in the segment file.
    pub(super) position: u64,
}

/// The resume points of a log, newest last.
#[derive(Debug, Default)]
pub(super) struct ResumePoints(Vec<LogPosition>);

impl ResumePoints {
    pub(super) fn add(&mut self, resume_point: LogPosition) {
        self.0.retain(|one| one.offset != resume_point.offset);
        self.0.push(resume_point);
    }

    /// The position of the last resume point in the segment at `segment_base`; 0 if there is none.
    pub(super) fn position_in_segment(&self, segment_base: i64) -> u64 {
        let last = self.0.last();
        let here = last.filter(|last| last.segment_base == segment_base);
        here.map_or(0, |last| last.position)
    }

    /// Removes the resume points above `end_offset`, after the log was truncated.
    pub(super) fn truncate(&mut self, end_offset: i64) {
        self.0.retain(|one| one.offset <= end_offset);
    }

    /// Removes and returns the resume points that are not needed once `recovery_point` is
    /// checkpointed. `segment_base` is the base offset of the segment with that recovery point.
    ///
    /// Until then the older resume points must stay. Otherwise a recovery from the previous
    /// recovery point finds none and rebuilds the indexes, and a second crash could restore the
    /// deleted resume point, which would mark the new indexes as durable.
    pub(super) fn take_obsolete(
        &mut self,
        recovery_point: i64,
        segment_base: i64,
    ) -> Vec<LogPosition> {
        // A recovery uses only the newest resume point at or below the recovery point, and only if
        // that is in the segment where it starts. Those above the recovery point are needed later.
        let is_below = |one: &&LogPosition| one.offset <= recovery_point;
        let newest = self.0.iter().rfind(is_below).copied();
        let (obsolete, stay) = self.0.iter().partition(|one| {
            one.segment_base < segment_base || (is_below(one) && Some(**one) != newest)
        });
        self.0 = stay;
        obsolete
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resume_point_stays_until_a_later_one_is_below_the_checkpointed_recovery_point() {
        let place = |offset, segment_base| LogPosition {
            offset,
            segment_base,
            position: 1,
        };
        let mut points = ResumePoints::default();
        for offset in [5, 7, 9] {
            points.add(place(offset, 0));
        }
        assert_eq!(points.take_obsolete(6, 0), []);
        assert_eq!(points.take_obsolete(8, 0), [place(5, 0)]);
        points.add(place(12, 10));
        assert_eq!(points.take_obsolete(9, 0), [place(7, 0)]);
        assert_eq!(points.position_in_segment(10), 1);
        assert_eq!(points.position_in_segment(0), 0);
        assert_eq!(points.take_obsolete(11, 10), [place(9, 0)]);
        assert_eq!(points.take_obsolete(12, 10), []);
        assert_eq!(points.take_obsolete(20, 15), [place(12, 10)]);
        assert!(points.0.is_empty());
    }
}
