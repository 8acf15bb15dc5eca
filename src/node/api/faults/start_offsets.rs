//! The offsets at which groups have begun to read, for the report on a failed test. A consumer that
//! starts at `latest` skips the earlier records, and the cluster keeps no other trace of that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::positions::PartitionId;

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
}

impl StartOffsets {
    /// Records a fetch that may be the first of a group. `is_complete` is whether that first fetch
    /// has surely arrived by now.
    pub(super) fn add(
        &mut self,
        group: &Arc<str>,
        partition: PartitionId,
        offset: i64,
        is_complete: bool,
    ) {
        let key = (group.clone(), partition);
        if self.0.len() >= ENTRIES_MAX && !self.0.contains_key(&key) {
            return;
        }
        let start = self.0.entry(key).or_default();
        if !start.is_complete && start.candidates.len() < CANDIDATES_MAX {
            start.candidates.insert(offset);
            start.is_complete = is_complete;
        }
    }

    /// The candidates in each partition that a group has fetched from.
    pub(super) fn of(&self, group: &str) -> BTreeMap<PartitionId, BTreeSet<i64>> {
        let own = self.0.iter().filter(|((id, _), _)| **id == *group);
        own.map(|((_, partition), start)| (*partition, start.candidates.clone()))
            .collect()
    }

    pub(super) fn retain_groups(&mut self, keeps: impl Fn(&Arc<str>) -> bool) {
        self.0.retain(|(group, _), _| keeps(group));
    }
}
