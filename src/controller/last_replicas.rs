//! The replicas that had every committed record when a partition lost its leader.
//!
//! If all of them crash, the metadata keeps only one: the last known leader, or without eligible
//! leader replicas the last member of the ISR. This list supplies the next best if that replica has
//! lost its disk, or is only the slowest to return. It is kept in memory, so a new controller knows
//! only those that the metadata still names.

use std::collections::HashMap;

use crate::base::{NodeId, TopicId};
use crate::metadata::image::MetadataImage;
use crate::metadata::image::topics::Partition;
use crate::metadata::record::{NO_LEADER, NO_LEADER_CHANGE, Record};

/// For each partition without a leader: its last leader, and then the rest of its ISR and ELR.
#[derive(Debug, Default)]
pub(super) struct LastReplicas(HashMap<(TopicId, i32), Vec<NodeId>>);

impl LastReplicas {
    pub(super) fn of(image: &MetadataImage) -> Self {
        let mut all = HashMap::new();
        for topic in image.topics.iter() {
            let partitions = topic.partitions.iter().filter(|(_, it)| !it.has_leader());
            all.extend(partitions.map(|(index, it)| ((topic.id, *index), named_by(it))));
        }
        Self(all)
    }

    /// Follows a record that is about to change `image`.
    pub(super) fn before_replay(&mut self, image: &MetadataImage, record: &Record) {
        if let Record::RemoveTopic(removed) = record {
            self.0.retain(|(topic, _), _| *topic != removed.topic_id);
        }
        let Record::PartitionChange(change) = record else {
            return;
        };
        let key = (change.topic_id, change.partition_id);
        if change.leader == NO_LEADER {
            let topic = image.topics.topic_by_id(change.topic_id);
            if let Some(partition) = topic.and_then(|it| it.partitions.get(&change.partition_id)) {
                self.0.entry(key).or_insert_with(|| named_by(partition));
            }
        } else if change.leader != NO_LEADER_CHANGE {
            self.0.remove(&key);
        }
    }

    /// Forgets the replicas of a broker that `is_lost` selects.
    pub(super) fn remove_lost(
        &mut self,
        image: &MetadataImage,
        broker: NodeId,
        is_lost: impl Fn(&Partition) -> bool,
    ) {
        for ((topic, index), replicas) in &mut self.0 {
            let topic = image.topics.topic_by_id(*topic);
            if topic
                .and_then(|it| it.partitions.get(index))
                .is_some_and(|it| is_lost(it))
            {
                replicas.retain(|id| *id != broker);
            }
        }
    }

    /// The replicas that a partition should wait for, the best first.
    pub(super) fn ranked(&self, topic: TopicId, index: i32, partition: &Partition) -> Vec<NodeId> {
        let known = self.0.get(&(topic, index)).cloned();
        let mut ranked = known.unwrap_or_else(|| named_by(partition));
        ranked.retain(|id| partition.replicas.contains(id));
        ranked
    }
}

fn named_by(partition: &Partition) -> Vec<NodeId> {
    let leader = partition.has_leader().then_some(&partition.leader);
    let others = [&partition.last_known_elr, &partition.isr, &partition.elr];
    leader
        .into_iter()
        .chain(others.into_iter().flatten())
        .copied()
        .collect()
}
