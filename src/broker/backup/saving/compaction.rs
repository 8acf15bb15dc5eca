//! Decides whether batches from which the cleaner has removed records may continue a copy.
//!
//! Two things must not happen. If the copy has a value, and the cleaner has removed its tombstone, the
//! deleted key would be back. And if the cleaner has removed a value for a newer one beyond the cut,
//! the key would be missing.

use super::messages::Position;
use crate::cut::LogCopy;

/// The oldest backup for which `delete.retention.ms` counts as proof, since that option can change.
const AGE_MAX_MS: i64 = 5 * 60_000;
/// Allows for the duration of a round, and for the clocks of other replicas.
const DELETE_RETENTION_MIN_MS: i64 = 3 * AGE_MAX_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Fits,
    /// The batches may fit the next cut.
    Later,
    BeginAgain,
}

/// What is known after the batches were read.
#[derive(Clone, Copy)]
pub(super) struct Cleaner {
    /// Rises at the start and at the end of each compaction, so it is odd during one.
    pub(super) compactions: i64,
    pub(super) delete_retention_ms: i64,
    pub(super) backup_age_ms: i64,
}

pub(super) fn judge(copy: &LogCopy, position: &Position, cleaner: Cleaner) -> Verdict {
    let is_unchanged = cleaner.compactions % 2 == 0
        && (copy.first_epoch, copy.first_compactions) == (position.epoch, cleaner.compactions);
    let has_all_tombstones = copy.was_whole
        && cleaner.backup_age_ms <= AGE_MAX_MS
        && cleaner.delete_retention_ms >= DELETE_RETENTION_MIN_MS;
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
