//! Finds the batches that another voter names in this log.
//!
//! A Raft index counts batches, and Apache Kafka stores no such count. So voters that start on its
//! directories, each with another log start, give the same batch different indexes. The leader
//! epoch and the end offset identify a batch in every copy, and only these are compared. Every log
//! id that reaches openraft has the index of this log.

use super::entry::{EntryId, log_id};
use crate::rpc::wire::EntryPosition;
use crate::storage::log::MetadataLog;

/// The place of another voter's batch in this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchPlace {
    /// The batch ends before the log start, where all records are committed.
    Purged,
    /// This log has the batch, or starts after it. `None` is the place before the first batch.
    Found(Option<EntryId>),
    /// This log ends earlier, or has another batch at this index.
    Missing(EntryId),
}

impl BatchPlace {
    pub(super) fn of(position: &EntryPosition, log: &MetadataLog) -> Self {
        let end = position.end();
        let start = log.log_start().offset;
        if end < start {
            return Self::Purged;
        }
        if end == start {
            return Self::Found(last_before(start, log));
        }
        let id = log_id(position.epoch, log.index_of_offset(end - 1));
        match log.position_of(id.index) {
            Some(own) if own.epoch == position.epoch => Self::Found(Some(id)),
            Some(_) | None => Self::Missing(id),
        }
    }

    /// The log id to pass to openraft. It compares with the last id of this log in the same way as
    /// the other voter's epoch and offset compare with those of this log.
    pub(super) fn id(self) -> Option<EntryId> {
        match self {
            Self::Purged => None,
            Self::Found(id) => id,
            Self::Missing(id) => Some(id),
        }
    }
}

/// The last batch of this log that ends at or before `offset`.
pub(super) fn last_before(offset: i64, log: &MetadataLog) -> Option<EntryId> {
    let last = log.index_and_epoch_before(offset)?;
    Some(log_id(last.epoch, last.index))
}

/// Chooses the Raft index for the last batch of a snapshot that replaces this log.
///
/// The leader's index is preferred, because voters of earlier releases require equal indexes. It
/// cannot be used if openraft would conclude from it that this log already has the snapshot's
/// records: if that index is committed here, or has a batch of the same epoch.
pub(super) fn index_of_snapshot(
    last: &EntryPosition,
    committed: Option<EntryId>,
    log: &MetadataLog,
) -> u64 {
    let is_free = |index: &u64| {
        let own = log.position_of(*index);
        Some(*index) > committed.map(|id| id.index) && own.is_none_or(|it| it.epoch != last.epoch)
    };
    let of_leader = u64::try_from(last.index).ok().filter(is_free);
    of_leader.unwrap_or_else(|| log.next_index())
}

impl EntryPosition {
    /// The offset after the batch; 0 without a batch, and -1 if the sender has purged it.
    pub(super) fn end(&self) -> i64 {
        if self.index < 0 { 0 } else { self.end_offset }
    }

    /// Returns `false` if this position ends in the middle of a batch that this log has in the same
    /// epoch. One leader wrote all batches of an epoch, so the two logs cannot then be copies of
    /// each other.
    pub(super) fn is_consistent_with(&self, log: &MetadataLog) -> bool {
        let own = log.position_of(log.index_of_offset(self.end()));
        own.is_none_or(|it| it.epoch != self.epoch || it.base_offset >= self.end())
    }
}
