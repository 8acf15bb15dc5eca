//! The leader epochs of a log with their start offsets. Followers compare them with the leader's to
//! find where both logs diverge (org.apache.kafka.storage.internals.epoch.LeaderEpochFileCache,
//! KIP-101).
//!
//! Epochs and start offsets both increase strictly. The caller writes them to the leader epoch
//! checkpoint file.

use barnabas_base::LeaderEpoch;

/// The leader epochs of one log, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpochs {
    entries: Vec<EpochEntry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct EpochEntry {
    epoch: i32,
    start: i64,
}

/// The end offset of a leader epoch. If the log lacks the requested epoch, `epoch` is the next
/// lower one that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: LeaderEpoch,
    pub end_offset: i64,
}

impl EpochEnd {
    /// The response for an unknown epoch.
    pub const UNKNOWN: Self = Self {
        epoch: LeaderEpoch(-1),
        end_offset: -1,
    };
}

impl LeaderEpochs {
    /// Restores epochs from the checkpoint file, and drops entries that do not increase.
    pub fn load(entries: impl IntoIterator<Item = (i32, i64)>) -> Self {
        let mut epochs = Self::default();
        for (epoch, start) in entries {
            epochs.assign(LeaderEpoch(epoch), start);
        }
        epochs
    }

    /// The pairs of epoch and start offset for the checkpoint file.
    pub fn entries(&self) -> Vec<(i32, i64)> {
        let pair = |entry: &EpochEntry| (entry.epoch, entry.start);
        self.entries.iter().map(pair).collect()
    }

    pub(crate) fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|entry| LeaderEpoch(entry.epoch))
    }

    /// Notes that the log has `epoch` at `start`, and removes the entries that contradict this. An
    /// epoch that has begun earlier keeps its start. Returns whether anything changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start: i64) -> bool {
        if epoch.0 < 0 || start < 0 {
            return false;
        }
        let changes = |last: &EpochEntry| last.epoch != epoch.0 || start < last.start;
        let is_news = self.entries.last().is_none_or(changes);
        if is_news {
            // Epochs and start offsets must both rise. An entry with a higher epoch, or one that
            // starts at or after `start`, has no records in this log any more, and is removed.
            let stays = |entry: &EpochEntry| entry.epoch <= epoch.0 && entry.start < start;
            let keep = self.entries.iter().take_while(|entry| stays(entry)).count();
            self.entries.truncate(keep);
            if self.latest() != Some(epoch) {
                self.entries.push(EpochEntry {
                    epoch: epoch.0,
                    start,
                });
            }
        }
        debug_assert!(
            self.entries
                .is_sorted_by(|a, b| a.epoch < b.epoch && a.start <= b.start),
            "leader epochs must rise with their offsets"
        );
        is_news
    }

    /// The end offset of `epoch` in a log that ends at `log_end` (OffsetForLeaderEpoch).
    pub fn end_offset_of(&self, epoch: LeaderEpoch, log_end: i64) -> EpochEnd {
        let Some(latest) = self.entries.last() else {
            return EpochEnd::UNKNOWN;
        };
        if epoch.0 < 0 || epoch.0 > latest.epoch {
            return EpochEnd::UNKNOWN;
        }
        if epoch.0 == latest.epoch {
            return EpochEnd {
                epoch,
                end_offset: log_end,
            };
        }

        // An epoch ends where the next higher one starts. The log may have no entry for the
        // requested epoch, if it has no records of that leader. The response then names the next
        // lower epoch, so that the follower can compare that one (KIP-279).
        let above = self.entries.partition_point(|entry| entry.epoch <= epoch.0);
        let end_offset = self.entries.get(above).map_or(log_end, |next| next.start);
        let known = above.checked_sub(1).and_then(|at| self.entries.get(at));
        EpochEnd {
            // For an epoch below the first known one, the response repeats the requested epoch.
            epoch: known.map_or(epoch, |entry| LeaderEpoch(entry.epoch)),
            end_offset,
        }
    }

    pub fn epoch_at(&self, offset: i64) -> Option<LeaderEpoch> {
        let above = self.entries.partition_point(|entry| entry.start <= offset);
        let entry = self.entries.get(above.checked_sub(1)?)?;
        Some(LeaderEpoch(entry.epoch))
    }

    /// Removes the epochs that start at `end` or later. Returns whether anything changed.
    pub(crate) fn truncate_from_end(&mut self, end: i64) -> bool {
        let before = self.entries.len();
        self.entries.retain(|entry| entry.start < end);
        self.entries.len() != before
    }

    /// Removes the epochs that end at or below `start`, and raises the start offset of the first
    /// remaining one. Returns whether anything changed.
    pub(crate) fn truncate_from_start(&mut self, start: i64) -> bool {
        let below = self.entries.partition_point(|entry| entry.start <= start);
        let Some(at) = below.checked_sub(1) else {
            return false;
        };
        let changed = at > 0 || self.entries[at].start != start;
        self.entries.drain(..at);
        self.entries[0].start = start;
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs() -> LeaderEpochs {
        LeaderEpochs::load([(1, 0), (3, 10), (6, 25)])
    }

    fn epoch_end(epoch: i32, end_offset: i64) -> EpochEnd {
        EpochEnd {
            epoch: LeaderEpoch(epoch),
            end_offset,
        }
    }

    #[test]
    fn an_epoch_ends_at_the_start_offset_of_the_next_one() {
        let epochs = epochs();
        let ends = |epoch| epochs.end_offset_of(LeaderEpoch(epoch), 40);
        assert_eq!(ends(-1), EpochEnd::UNKNOWN);
        assert_eq!(ends(0), epoch_end(0, 0));
        assert_eq!(ends(1), epoch_end(1, 10));
        assert_eq!(ends(2), epoch_end(1, 10));
        assert_eq!(ends(5), epoch_end(3, 25));
        assert_eq!(ends(6), epoch_end(6, 40));
        assert_eq!(ends(7), EpochEnd::UNKNOWN);
        let empty = LeaderEpochs::default();
        assert_eq!(empty.end_offset_of(LeaderEpoch(0), 0), EpochEnd::UNKNOWN);
    }

    #[test]
    fn a_new_epoch_replaces_epochs_without_records() {
        let mut epochs = epochs();
        assert!(!epochs.assign(LeaderEpoch(6), 30));
        assert!(epochs.assign(LeaderEpoch(7), 25));
        assert_eq!(epochs.entries(), [(1, 0), (3, 10), (7, 25)]);
        assert!(epochs.assign(LeaderEpoch(2), 12));
        assert_eq!(epochs.entries(), [(1, 0), (2, 12)]);
    }

    /// A leader that has written nothing becomes a follower, and copies more of the epoch before
    /// its own.
    #[test]
    fn an_epoch_that_goes_on_keeps_its_start() {
        let mut epochs = epochs();
        assert!(epochs.assign(LeaderEpoch(3), 25));
        assert_eq!(epochs.entries(), [(1, 0), (3, 10)]);
    }

    #[test]
    fn truncation_removes_epochs_at_both_ends() {
        let mut epochs = epochs();
        assert_eq!(epochs.epoch_at(24), Some(LeaderEpoch(3)));
        assert!(epochs.truncate_from_start(13));
        assert_eq!(epochs.entries(), [(3, 13), (6, 25)]);
        assert!(!epochs.truncate_from_start(13));
        assert!(epochs.truncate_from_end(25));
        assert_eq!(epochs.entries(), [(3, 13)]);
        assert_eq!(epochs.epoch_at(12), None);
        assert!(!epochs.truncate_from_end(26));
    }
}
