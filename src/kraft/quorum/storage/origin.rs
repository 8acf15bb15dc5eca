//! Distinguishes metadata logs that have the same cluster id but not the same history.
//!
//! The cluster id is an option, so two quorums can be founded with it. Raft would take the log of
//! one for an outdated copy of the other's and overwrite it.

use serde::{Deserialize, Serialize};

/// How a metadata log began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogOrigin {
    /// How often an operator has rebuilt the quorum. A rebuilt log replaces all earlier ones.
    pub(crate) rebuilds: i32,
    /// Zero if unknown: the log is empty, or an earlier release has deleted its first batch.
    pub(crate) id: i64,
}

impl LogOrigin {
    /// The origin of a log that begins with a batch with this checksum. All voters of a quorum
    /// derive the same value without exchanging it. Another quorum gets a different one, because
    /// the checksum covers the time of the batch and the id of its leader.
    pub(crate) fn of_first_batch(checksum: u32) -> Self {
        Self {
            rebuilds: 0,
            // Bit 32 keeps the id from being zero, which means unknown.
            id: 1 << 32 | i64::from(checksum),
        }
    }

    /// A new origin for a log of which no other voter has a copy.
    pub(crate) fn unique(rebuilds: i32, random: [u8; 16]) -> Self {
        // The lowest bit keeps the id from being zero, which means unknown.
        let id = i64::from_be_bytes(*random.last_chunk().expect("16 bytes contain 8")) | 1;
        Self { rebuilds, id }
    }

    pub(crate) fn is_known(self) -> bool {
        self.id != 0
    }

    /// Whether two logs have different histories, and no rebuild has chosen between them.
    pub(crate) fn conflicts_with(self, other: Self) -> bool {
        self.rebuilds == other.rebuilds
            && self.is_known()
            && other.is_known()
            && self.id != other.id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_with_different_first_batches_do_not_replace_each_other() {
        let one = LogOrigin::of_first_batch(0);
        let other = LogOrigin::of_first_batch(7);
        assert!(one.conflicts_with(other));
        assert!(!one.conflicts_with(one));
        assert!(!one.conflicts_with(LogOrigin::default()));
    }

    #[test]
    fn a_rebuilt_log_replaces_earlier_ones_but_not_another_rebuild() {
        let rebuilt = LogOrigin::unique(1, [2; 16]);
        let earlier = LogOrigin::of_first_batch(7);
        assert!(!rebuilt.conflicts_with(earlier));
        assert!(rebuilt.conflicts_with(LogOrigin::unique(1, [4; 16])));
    }
}
