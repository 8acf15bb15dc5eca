//! The committed offsets of all groups, and those that are pending in transactions.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use crate::group::records::{GroupRecord, NO_EXPIRY, OffsetCommitKey, OffsetCommitValue};
use barnabas_base::{LeaderEpoch, ProducerId, TopicId};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::{Partition, PositionAge};
use barnabas_metadata::record::UncleanElection;
use barnabas_protocol::unread::OffsetHistory;

/// Stored offsets by group id, topic name and partition. They are boxed because the nodes of a
/// B-tree are often half empty, and an unused slot then wastes only a pointer.
type OffsetsByGroup = BTreeMap<Arc<str>, BTreeMap<Arc<str>, BTreeMap<i32, Box<StoredOffset>>>>;

/// The estimated memory for one offset, and for one topic of a group, not counting their strings.
const OFFSET_BYTES: usize = 96;
const TOPIC_BYTES: usize = 256;
/// The same for the fields that few offsets have.
const RARE_BYTES: usize = 80;

/// A committed or pending offset, in less memory than its record.
#[derive(Debug)]
pub(crate) struct StoredOffset {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: LeaderEpoch,
    /// The leader epoch of the partition at the time of the commit, whereas `leader_epoch` is the
    /// one that the client has sent.
    pub(crate) current_leader_epoch: LeaderEpoch,
    pub(crate) commit_timestamp: i64,
    pub(crate) topic_id: TopicId,
    rare: Option<Box<RareFields>>,
    /// The position of this commit among all replayed commits. The latest commit of a partition
    /// wins, even if the transaction of an earlier one ends after it.
    order: u64,
    pub(crate) since_loss: SinceLoss,
    /// The generation or group epoch in which the offset was committed or last fetched by a member.
    /// This is only in memory.
    pub(crate) used_in_epoch: i32,
}

/// The fields of a commit that few clients set. They are boxed, so that other offsets stay small.
#[derive(Clone, Debug)]
struct RareFields {
    metadata: Arc<str>,
    expire_timestamp: i64,
    history: OffsetHistory,
}

/// What has happened to an offset since the first unclean election after its commit. This is only
/// in memory, so a new coordinator may lower one more commit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SinceLoss {
    /// Whether the members have fetched the offset, or must do so before they read on.
    pub(crate) is_fetched: bool,
    /// Whether a commit was lowered or refused.
    pub(crate) has_lowered_commit: bool,
}

impl StoredOffset {
    fn new(value: &OffsetCommitValue, order: u64) -> Self {
        let is_usual = value.metadata.is_empty()
            && value.expire_timestamp == NO_EXPIRY
            && value.history.is_empty();
        Self {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            current_leader_epoch: value.current_leader_epoch,
            commit_timestamp: value.commit_timestamp,
            topic_id: value.topic_id,
            rare: (!is_usual).then(|| {
                Box::new(RareFields {
                    metadata: value.metadata.clone(),
                    expire_timestamp: value.expire_timestamp,
                    history: value.history.clone(),
                })
            }),
            order,
            since_loss: SinceLoss::default(),
            used_in_epoch: 0,
        }
    }

    /// The first unclean election of a partition since this offset was committed.
    pub(crate) fn next_election(&self, partition: &Partition) -> Option<UncleanElection> {
        let age = PositionAge {
            leader_epoch: self.leader_epoch,
            current_leader_epoch: self.current_leader_epoch,
            timestamp: self.commit_timestamp,
        };
        partition.election_after(age)
    }

    pub(crate) fn metadata(&self) -> Arc<str> {
        self.rare
            .as_ref()
            .map_or_else(Arc::default, |it| it.metadata.clone())
    }

    pub(crate) fn expire_timestamp(&self) -> i64 {
        self.rare
            .as_ref()
            .map_or(NO_EXPIRY, |it| it.expire_timestamp)
    }

    pub(crate) fn history(&self) -> OffsetHistory {
        let rare = self.rare.as_ref();
        rare.map(|it| it.history.clone()).unwrap_or_default()
    }

    /// Whether this was committed for another topic than the one that has its name now. Offsets of
    /// Kafka 4.1 and of earlier releases may have no id, and then count for any topic.
    pub(crate) fn is_stale(&self, current: TopicId) -> bool {
        self.topic_id != current && ![self.topic_id, current].contains(&TopicId::ZERO)
    }

    /// The estimated memory of this offset.
    fn bytes(&self) -> usize {
        OFFSET_BYTES
            + self
                .rare
                .as_ref()
                .map_or(0, |it| RARE_BYTES + it.metadata.len())
    }
}

/// The committed offsets of all groups, and the pending offsets of open transactions.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    pub(crate) committed: OffsetsByGroup,
    /// The pending offsets of each producer's open transaction.
    pub(crate) open: HashMap<ProducerId, OffsetsByGroup>,
    /// The number of replayed commits, from which each gets its `order`.
    order: u64,
    /// The estimated memory of `committed`.
    pub(crate) bytes: usize,
}

impl Offsets {
    fn next_order(&mut self) -> u64 {
        self.order += 1;
        self.order
    }

    pub(crate) fn commit_offset(
        &mut self,
        key: &OffsetCommitKey,
        value: &OffsetCommitValue,
        group_epoch: i32,
    ) {
        let mut stored = StoredOffset::new(value, self.next_order());
        stored.used_in_epoch = group_epoch;
        insert_offset(&mut self.committed, key, stored, &mut self.bytes);
    }

    pub(crate) fn remove(&mut self, key: &OffsetCommitKey) {
        self.bytes -= remove_offset(&mut self.committed, key);
        // Deleting an offset also deletes the pending offsets of the partition.
        for open in self.open.values_mut() {
            remove_offset(open, key);
        }
        self.open.retain(|_, open| !open.is_empty());
    }

    /// Stores an offset of an open transaction as pending.
    pub(crate) fn add_transactional_offset(&mut self, producer: ProducerId, record: &GroupRecord) {
        let GroupRecord::OffsetCommit(key, Some(value)) = record else {
            // Transactions in Kafka write only offset commits to this topic.
            return;
        };
        let order = self.next_order();
        let open = self.open.entry(producer).or_default();
        insert_offset(open, key, StoredOffset::new(value, order), &mut 0);
    }

    /// Ends a transaction and commits or discards its pending offsets.
    pub(crate) fn end(&mut self, producer: ProducerId, committed: bool) {
        let Some(open) = self.open.remove(&producer).filter(|_| committed) else {
            return;
        };
        for (group, topics) in open {
            for (topic, partitions) in topics {
                for (partition, pending) in partitions {
                    if self
                        .get(&group, &topic, partition)
                        .is_none_or(|it| it.order < pending.order)
                    {
                        let key = OffsetCommitKey {
                            group: group.clone(),
                            topic: topic.clone(),
                            partition,
                        };
                        insert_offset(&mut self.committed, &key, *pending, &mut self.bytes);
                    }
                }
            }
        }
    }

    pub(crate) fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&StoredOffset> {
        Some(self.committed.get(group)?.get(topic)?.get(&partition)?)
    }

    pub(crate) fn get_mut(
        &mut self,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> Option<&mut StoredOffset> {
        Some(
            self.committed
                .get_mut(group)?
                .get_mut(topic)?
                .get_mut(&partition)?,
        )
    }

    pub(crate) fn pending_mut(
        &mut self,
        producer: ProducerId,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> Option<&mut StoredOffset> {
        let topics = self.open.get_mut(&producer)?.get_mut(group)?;
        Some(topics.get_mut(topic)?.get_mut(&partition)?)
    }

    /// The committed offsets of a group by topic, without the stale ones.
    pub(crate) fn current_offsets<'a>(
        &'a self,
        group: &str,
        image: &'a MetadataImage,
    ) -> impl Iterator<Item = (&'a Arc<str>, Vec<(i32, &'a StoredOffset)>)> {
        let topics = self.committed.get(group).into_iter().flatten();
        topics.filter_map(move |(name, partitions)| {
            let id = image.topics.topic_id(name).unwrap_or(TopicId::ZERO);
            let current = partitions.iter().filter(|(_, it)| !it.is_stale(id));
            let offsets = Vec::from_iter(current.map(|(index, it)| (*index, &**it)));
            (!offsets.is_empty()).then_some((name, offsets))
        })
    }

    /// Whether an open transaction has a pending offset for this partition.
    pub(crate) fn is_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        let holds = |open: &OffsetsByGroup| {
            let topics = open.get(group);
            let partitions = topics.and_then(|topics| topics.get(topic));
            partitions.is_some_and(|partitions| partitions.contains_key(&partition))
        };
        self.open.values().any(holds)
    }

    /// Whether a group has committed or pending offsets.
    pub(crate) fn has_offsets(&self, group: &str) -> bool {
        self.committed.contains_key(group) || self.has_pending(group)
    }

    /// Whether an open transaction has pending offsets of this group.
    pub(crate) fn has_pending(&self, group: &str) -> bool {
        self.open.values().any(|open| open.contains_key(group))
    }

    /// The topics and partitions for which a group has committed or pending offsets.
    pub(crate) fn partitions_of_group(&self, group: &str) -> BTreeMap<Arc<str>, BTreeSet<i32>> {
        let mut all: BTreeMap<Arc<str>, BTreeSet<i32>> = BTreeMap::new();
        let maps = std::iter::once(&self.committed).chain(self.open.values());
        for topics in maps.filter_map(|map| map.get(group)) {
            for (topic, partitions) in topics {
                let partitions = partitions.keys().copied();
                all.entry(topic.clone()).or_default().extend(partitions);
            }
        }
        all
    }

    /// Describes all stored offsets in a fixed order, for comparison in tests.
    #[cfg(test)]
    pub(crate) fn describe_durable_state(&self) -> Vec<String> {
        let mut all = Vec::new();
        let open = self.open.iter().map(|(id, map)| (Some(*id), map));
        for (producer, map) in std::iter::once((None, &self.committed)).chain(open) {
            for (group, topics) in map {
                for (topic, partitions) in topics {
                    let described = partitions.iter().map(|(partition, stored)| {
                        format!(
                            "{group} {topic}-{partition} {producer:?} {:?}",
                            StoredOffset {
                                order: 0,
                                since_loss: SinceLoss::default(),
                                used_in_epoch: 0,
                                rare: stored.rare.clone(),
                                ..**stored
                            }
                        )
                    });
                    all.extend(described);
                }
            }
        }
        all.sort();
        all
    }
}

/// Inserts or replaces an offset, and adjusts `bytes` by the change in memory.
fn insert_offset(
    map: &mut OffsetsByGroup,
    key: &OffsetCommitKey,
    stored: StoredOffset,
    bytes: &mut usize,
) {
    *bytes += stored.bytes();
    let known = map
        .get_mut(&key.group)
        .and_then(|it| it.get_mut(&key.topic)?.get_mut(&key.partition));
    if let Some(known) = known {
        *bytes -= std::mem::replace(&mut **known, stored).bytes();
        return;
    }
    let topics = map.entry(key.group.clone()).or_default();
    let partitions = topics.entry(key.topic.clone()).or_default();
    if partitions.is_empty() {
        *bytes += topic_bytes(key);
    }
    partitions.insert(key.partition, Box::new(stored));
}

/// Removes an offset, and returns the memory that this frees.
fn remove_offset(map: &mut OffsetsByGroup, key: &OffsetCommitKey) -> usize {
    let Some(topics) = map.get_mut(&key.group) else {
        return 0;
    };
    let mut bytes = 0;
    if let Some(partitions) = topics.get_mut(&key.topic) {
        bytes = partitions.remove(&key.partition).map_or(0, |it| it.bytes());
        if partitions.is_empty() {
            topics.remove(&key.topic);
            bytes += topic_bytes(key);
        }
    }
    if topics.is_empty() {
        map.remove(&key.group);
    }
    bytes
}

/// The estimated memory for one topic of a group, without its offsets.
fn topic_bytes(key: &OffsetCommitKey) -> usize {
    TOPIC_BYTES + key.group.len() + key.topic.len()
}
