//! Counts the partitions that may have records, and in which a group that reads their topic has no
//! offset. The work depends on the offsets of a group, and not on the size of its topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use barnabas_base::{FastMap, TopicPartition};
use barnabas_coordinator::group::requests::{GroupSummary, TopicOffsets};
use barnabas_coordinator::lag::LagLookup;

/// The partitions that may have records, for each topic in which some group lacks an offset.
pub(super) struct Uncommitted(FastMap<Arc<str>, BTreeSet<i32>>);

impl Uncommitted {
    pub(super) fn new(groups: &[GroupSummary], lookup: &LagLookup) -> Self {
        let mut fewest_offsets = FastMap::<&Arc<str>, usize>::default();
        for group in groups {
            fewest_offsets.extend(group.uncommitted_topics.iter().map(|it| (it, 0)));
            for offsets in &group.offsets {
                let fewest = fewest_offsets.entry(&offsets.topic).or_insert(usize::MAX);
                *fewest = offsets.indexes().count().min(*fewest);
            }
        }
        let topics = fewest_offsets.into_iter().filter_map(|(topic, offsets)| {
            let partitions = lookup.partition_count(topic);
            (offsets < partitions).then(|| (topic.clone(), (0..).take(partitions).collect()))
        });
        Self(topics.collect())
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.0.iter().flat_map(|(topic, indexes)| {
            indexes
                .iter()
                .map(|it| TopicPartition::new(topic.clone(), *it))
        })
    }

    /// Removes the partitions without records. A leader that returned no end is not asked again.
    pub(super) async fn remove_empty(
        &mut self,
        ends: &FastMap<TopicPartition, i64>,
        lookup: &LagLookup,
    ) {
        let written = Vec::from_iter(self.partitions().filter(|it| ends.get(it) > Some(&0)));
        let starts = lookup.log_start_offsets(written).await;
        for (topic, indexes) in &mut self.0 {
            indexes.retain(|index| {
                let name = TopicPartition::new(topic.clone(), *index);
                let start = starts.get(&name).copied().unwrap_or(0);
                ends.get(&name).is_none_or(|end| start < *end)
            });
        }
    }

    /// The number of partitions of a topic that may have records and are missing from `offsets`.
    pub(super) fn in_topic(&self, offsets: &TopicOffsets) -> usize {
        self.0.get(&offsets.topic).map_or(0, |filled| {
            let committed = offsets.indexes().filter(|it| filled.contains(it));
            filled.len().saturating_sub(committed.count())
        })
    }

    /// The number of partitions that may have records and lack an offset, in all topics of a group.
    pub(super) fn in_group(&self, group: &GroupSummary) -> usize {
        let whole = group
            .uncommitted_topics
            .iter()
            .filter_map(|it| self.0.get(it));
        let partial = group.offsets.iter().map(|it| self.in_topic(it));
        whole.map(BTreeSet::len).chain(partial).sum()
    }
}
