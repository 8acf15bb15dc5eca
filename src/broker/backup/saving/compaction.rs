//! Decides whether batches from which the cleaner has removed records may continue a *copy*, the
//! saved batches of one log. A *cut* is the snapshot of the cluster that is being saved.
//!
//! Two things must not happen. If the copy has a value, and the cleaner has removed its tombstone,
//! the deleted key would be back. And if the cleaner has removed a value for a newer one beyond the
//! cut, the key would be missing.

use super::messages::Position;
use crate::cut::LogCopy;

/// `delete.retention.ms` proves that no tombstone was removed only if the copy was up to date at
/// most this long ago. The option can change, so its present value proves nothing about a longer
/// time.
const AGE_MAX_MS: i64 = 5 * 60_000;
/// The lowest `delete.retention.ms` that counts as such proof. The margin allows for the duration
/// of a round, and for the clocks of former leaders.
const DELETE_RETENTION_MIN_MS: i64 = 3 * AGE_MAX_MS;

/// Whether batches with gaps may be added to a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The batches can be added to the copy.
    Fits,
    /// The batches do not fit this cut, but may fit the next one.
    Later,
    /// The copy may have missed a tombstone, so the whole log must be copied again.
    BeginAgain,
}

/// The state of the cleaner, read after the batches, so that it includes every compaction that can
/// have changed them.
#[derive(Clone, Copy)]
pub(super) struct Cleaner {
    /// Rises at the start and at the end of each compaction, so it is odd during one.
    pub(super) compactions: i64,
    pub(super) delete_retention_ms: i64,
    /// The time since the copy was last known to be up to date.
    pub(super) backup_age_ms: i64,
}

/// Decides for batches with gaps. `position` has the state of the log when its end was read.
pub(super) fn judge(copy: &LogCopy, position: &Position, cleaner: Cleaner) -> Verdict {
    // No tombstone can be missing if the cleaner has not run since the copy began. The counter is
    // local to a broker's process, so it is comparable only within one leader epoch.
    let is_unchanged = cleaner.compactions % 2 == 0
        && (copy.first_epoch, copy.first_compactions) == (position.epoch, cleaner.compactions);

    // Otherwise the tombstones must be too young to be removed. Those that the copy still lacks
    // were written after it was last up to date, and the cleaner keeps each for
    // `delete.retention.ms`.
    let has_all_tombstones = copy.was_whole
        && cleaner.backup_age_ms <= AGE_MAX_MS
        && cleaner.delete_retention_ms >= DELETE_RETENTION_MIN_MS;

    // A compaction that was already running when the end of the cut was read (an odd counter) has
    // only seen records below that end. One that began later may have removed a value in favor of a
    // newer one, which this cut would not contain.
    let has_begun_since_cut = cleaner.compactions > position.compactions + position.compactions % 2;
    if !is_unchanged && !has_all_tombstones {
        Verdict::BeginAgain
    } else if has_begun_since_cut {
        Verdict::Later
    } else {
        Verdict::Fits
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{BeginAgain, Fits, Later};
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    /// The compactions are those at the first batch of the copy, at the cut, and after the read.
    fn verdict(
        was_whole: bool,
        compactions: [i64; 3],
        delete_retention_ms: i64,
        backup_age_ms: i64,
    ) -> Verdict {
        let copy = LogCopy {
            was_whole,
            first_epoch: 0,
            first_compactions: compactions[0],
            ..LogCopy::default()
        };
        let position = Position {
            compactions: compactions[1],
            ..Position::default()
        };
        judge(
            &copy,
            &position,
            Cleaner {
                compactions: compactions[2],
                delete_retention_ms,
                backup_age_ms,
            },
        )
    }

    #[test]
    fn a_first_copy_needs_a_log_that_the_cleaner_leaves_alone() {
        assert_eq!(verdict(false, [2, 2, 2], 0, DAY_MS), Fits);
        assert_eq!(verdict(false, [2, 4, 4], DAY_MS, 0), BeginAgain);
        assert_eq!(verdict(false, [3, 3, 3], DAY_MS, 0), BeginAgain);
    }

    #[test]
    fn a_copy_goes_on_only_while_no_tombstone_can_have_gone() {
        assert_eq!(verdict(true, [0, 3, 4], DAY_MS, 20_000), Fits);
        assert_eq!(verdict(true, [0, 4, 5], DAY_MS, 20_000), Later);
        assert_eq!(verdict(true, [0, 4, 4], 100, 20_000), BeginAgain);
        assert_eq!(verdict(true, [0, 4, 4], DAY_MS, DAY_MS), BeginAgain);
    }
}
