//! The partitions of one fetcher. The assignment remembers which of them have changed, so that a
//! change costs the fetcher only those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::changed_partitions::PartitionKey;
use crate::partition::Partition;
use barnabas_base::LeaderEpoch;
use barnabas_metadata::version::MetadataVersion;

/// A partition, with the leader epoch in which it is followed.
pub(super) type AssignedPartition = (Arc<Partition>, LeaderEpoch);
pub(super) type AssignedPartitions = BTreeMap<PartitionKey, AssignedPartition>;

/// The work of a fetcher, which ends when the sender of its assignment is dropped. The sender also
/// signals changes of options and of the ISR, since they may end a throttle.
pub(super) struct FetcherAssignment {
    partitions: AssignedPartitions,
    /// The partitions that were added, replaced or removed since the fetcher last took the changes.
    changed: Mutex<BTreeSet<PartitionKey>>,
    pub(super) metadata_version: MetadataVersion,
}

/// How an assignment differs from the partitions that its fetcher has.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Difference {
    pub(super) kept: usize,
    pub(super) added: usize,
}

impl FetcherAssignment {
    pub(super) fn new(partitions: AssignedPartitions, metadata_version: MetadataVersion) -> Self {
        Self {
            changed: Mutex::new(partitions.keys().copied().collect()),
            partitions,
            metadata_version,
        }
    }

    /// Adds a partition, or replaces it or its leader epoch.
    pub(super) fn insert(&mut self, key: PartitionKey, new: AssignedPartition) {
        let is_new = |old: &AssignedPartition| !Arc::ptr_eq(&old.0, &new.0) || old.1 != new.1;
        if self.partitions.get(&key).is_none_or(is_new) {
            self.partitions.insert(key, new);
            self.changed.get_mut().insert(key);
        }
    }

    pub(super) fn remove(&mut self, key: PartitionKey) {
        if self.partitions.remove(&key).is_some() {
            self.changed.get_mut().insert(key);
        }
    }

    pub(super) fn replace_all(&mut self, partitions: AssignedPartitions) {
        let keys: Vec<_> = self.partitions.keys().copied().collect();
        self.replace_some(&keys, partitions);
    }

    /// Replaces the partitions with these keys, and leaves all others as they are.
    pub(super) fn replace_some<'a>(
        &mut self,
        keys: impl IntoIterator<Item = &'a PartitionKey>,
        partitions: AssignedPartitions,
    ) {
        let gone = keys.into_iter().filter(|key| !partitions.contains_key(key));
        gone.for_each(|key| self.remove(*key));
        for (key, partition) in partitions {
            self.insert(key, partition);
        }
    }

    /// Returns the partitions that have changed since the last call; `None` for a removed one.
    pub(super) fn take_changes(&self) -> Vec<(PartitionKey, Option<AssignedPartition>)> {
        let changed = std::mem::take(&mut *self.changed.lock()).into_iter();
        let with_partition = |key| (key, self.partitions.get(&key).cloned());
        changed.map(with_partition).collect()
    }

    /// The effect of the changes that the fetcher has not taken yet.
    pub(super) fn difference(&self) -> Difference {
        let changed = self.changed.lock();
        let added = changed
            .iter()
            .filter(|key| self.partitions.contains_key(key));
        let added = added.count();
        Difference {
            kept: self.partitions.len() - added,
            added,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::leader;
    use barnabas_log::config::LogConfig;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_fetcher_gets_only_the_partitions_that_have_changed() {
        let dir = TempDir::new();
        let partition = leader(&dir, LogConfig::default());
        let assigned = |epochs: &[(i32, i32)]| {
            let entries = epochs.iter().map(|(index, epoch)| {
                let key = (partition.topic_id, *index);
                (key, (partition.clone(), LeaderEpoch(*epoch)))
            });
            entries.collect()
        };
        let take = |assignment: &FetcherAssignment| -> Vec<_> {
            let changes = assignment.take_changes().into_iter();
            changes
                .map(|(key, it)| (key.1, it.map(|it| it.1.0)))
                .collect()
        };
        let first = assigned(&[(0, 5), (1, 5), (2, 5)]);
        let mut assignment = FetcherAssignment::new(first, MetadataVersion::OLDEST);
        assert_eq!(take(&assignment).len(), 3);
        assignment.replace_all(assigned(&[(0, 5), (2, 6), (3, 0)]));
        assert_eq!(assignment.difference(), Difference { kept: 1, added: 2 });
        assert_eq!(take(&assignment), [(1, None), (2, Some(6)), (3, Some(0))]);
        assert_eq!(take(&assignment), []);
    }
}
