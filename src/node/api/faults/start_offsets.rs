//! The offsets at which groups have begun to read, for the report on a failed test. A consumer that
//! starts at `latest` skips the earlier records, and the cluster keeps no other trace of that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::positions::{Connection, PartitionId};

/// The most partitions of all groups together. Further ones get no start offset.
const ENTRIES_MAX: usize = 100_000;
/// The most candidates for one start offset.
const CANDIDATES_MAX: usize = 8;

#[derive(Default)]
pub(super) struct StartOffsets(BTreeMap<(Arc<str>, PartitionId), Start>);

#[derive(Default)]
struct Start {
    /// There are several if groups with the same client id have begun at the same time, because a
    /// fetch names no group.
    candidates: BTreeSet<i64>,
    /// Whether the group's first fetch is among the candidates. Later fetches are then those after
    /// a rebalance.
    is_complete: bool,
    /// The connection of the last of these fetches.
    connection: Option<Connection>,
}

/// A consumer's fetch from one partition.
pub(super) struct Fetch<'a> {
    pub(super) partition: PartitionId,
    pub(super) offset: i64,
    pub(super) connection: &'a Connection,
}

impl StartOffsets {
    /// Records a fetch that may be the first of a group. `is_complete` is whether that first fetch
    /// has surely arrived by now.
    pub(super) fn add(&mut self, group: &Arc<str>, fetch: &Fetch<'_>, is_complete: bool) {
        if let Some(start) = self.entry(group, fetch.partition)
            && !start.is_complete
            && start.candidates.len() < CANDIDATES_MAX
        {
            start.candidates.insert(fetch.offset);
            start.is_complete = is_complete;
            start.connection = Some(fetch.connection.clone());
        }
    }

    /// Moves the start of a group back if the consumer that has set it seeks to earlier records.
    pub(super) fn follow_seek(&mut self, group: &Arc<str>, fetch: &Fetch<'_>) {
        let Some(start) = self.0.get_mut(&(group.clone(), fetch.partition)) else {
            return;
        };
        let connection = start.connection.as_ref();
        if start.candidates.len() == 1 && connection.is_some_and(|it| it.ptr_eq(fetch.connection)) {
            start.lower_to(fetch.offset);
        }
    }

    /// Records that a share group has got the record at this offset.
    pub(super) fn add_delivery(&mut self, group: &Arc<str>, partition: PartitionId, offset: i64) {
        if let Some(start) = self.entry(group, partition) {
            start.lower_to(offset);
        }
    }

    /// The candidates in each partition that a group has fetched from.
    pub(super) fn of(&self, group: &str) -> BTreeMap<PartitionId, BTreeSet<i64>> {
        let own = self.0.iter().filter(|((id, _), _)| **id == *group);
        own.map(|((_, partition), start)| (*partition, start.candidates.clone()))
            .collect()
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&Arc<str>, &PartitionId) -> bool) {
        self.0.retain(|(group, it), _| keeps(group, it));
    }

    /// Returns `None` if there is no room for a new entry.
    fn entry(&mut self, group: &Arc<str>, partition: PartitionId) -> Option<&mut Start> {
        let key = (group.clone(), partition);
        let has_room = self.0.len() < ENTRIES_MAX || self.0.contains_key(&key);
        has_room.then(|| self.0.entry(key).or_default())
    }
}

impl Start {
    fn lower_to(&mut self, offset: i64) {
        if self.candidates.first().is_none_or(|it| offset < *it) {
            self.candidates = BTreeSet::from([offset]);
        }
    }
}
