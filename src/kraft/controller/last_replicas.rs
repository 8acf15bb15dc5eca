//! The replicas that had every committed record when a partition lost its leader.
//!
//! If all of them crash, the metadata keeps only one: the last known leader, or without eligible
//! leader replicas the last member of the ISR. This list supplies the next best if that replica has
//! lost its disk, or is only the slowest to return. It is kept in memory, so a new controller knows
//! only those that the metadata still names.
//!
//! A leader is *in doubt* if it may have failed together with another node and has shown no sign of
//! life since (see `sessions`). If it is down already, the replicas that leave its ISR meanwhile
//! have missed no records. They therefore stay on the list until the leader shows a sign of life.

use std::collections::{HashMap, HashSet};

use super::sessions::BrokerSessions;
use barnabas_base::{DirectoryId, NodeId, TopicId};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::EMPTY;
use barnabas_metadata::image::topics::Partition;
use barnabas_metadata::record::{NO_LEADER, NO_LEADER_CHANGE, PartitionChangeRecord, Record};

/// For each partition whose leader is gone or in doubt: its last leader, the rest of its ISR and
/// ELR, and then their former members, the latest first.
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

    /// Updates the lists for a record that is about to be replayed into `image`.
    pub(super) fn before_replay(
        &mut self,
        image: &MetadataImage,
        sessions: &BrokerSessions,
        record: &Record,
    ) {
        if let Record::RemoveTopic(removed) = record {
            self.0.retain(|(topic, _), _| *topic != removed.topic_id);
        } else if let Record::PartitionChange(change) = record {
            self.before_change(image, sessions, change);
        } else if let Record::RegisterBroker(broker) = record {
            // The changes that precede a registration still name the broker.
            let id = broker.broker_id;
            self.remove_lost(image, id, |it| is_on_lost_disk(it, id, &broker.log_dirs));
        }
    }

    /// Drops the list of a partition that gets a new leader. Saves the list if the partition loses
    /// its leader, or if its ISR or ELR changes while the leader is in doubt.
    fn before_change(
        &mut self,
        image: &MetadataImage,
        sessions: &BrokerSessions,
        change: &PartitionChangeRecord,
    ) {
        let key = (change.topic_id, change.partition_id);
        let Some(partition) = image.partition_by_id(key.0, key.1) else {
            return;
        };
        if ![NO_LEADER, NO_LEADER_CHANGE, partition.leader].contains(&change.leader) {
            self.0.remove(&key);
            return;
        }
        let changes_members = change.isr.is_some() || change.eligible_leader_replicas.is_some();
        let may_be_down = changes_members && sessions.is_in_doubt(partition.leader);
        if change.leader == NO_LEADER || may_be_down {
            self.0.insert(key, self.ranked(key.0, key.1, partition));
        }
        // A replica whose directory is marked as EMPTY starts an empty log while the partition
        // still seems to have a leader, so it no longer counts among the last replicas.
        if let Some(replicas) = self.0.get_mut(&key).filter(|_| partition.has_leader()) {
            replicas.retain(|id| partition.directory(*id) != Some(EMPTY));
        }
    }

    /// Drops the lists of the partitions that `leader` leads. It has shown that it is alive, so it
    /// may commit records that its former followers lack.
    pub(super) fn confirm_leader(&mut self, image: &MetadataImage, leader: NodeId) {
        self.0.retain(|(topic, index), _| {
            let partition = image.partition_by_id(*topic, *index);
            partition.is_some_and(|it| it.leader != leader)
        });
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

    /// All partitions without a leader, and some others, in any order.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (TopicId, i32)> {
        self.0.keys().copied()
    }

    /// The replicas that a partition should wait for, the best first.
    pub(super) fn ranked(&self, topic: TopicId, index: i32, partition: &Partition) -> Vec<NodeId> {
        let known = self.0.get(&(topic, index)).cloned();
        let mut ranked = match known {
            Some(known) if !partition.has_leader() => known,
            known => [named_by(partition), known.unwrap_or_default()].concat(),
        };
        let mut seen = HashSet::new();
        ranked.retain(|id| partition.replicas.contains(id) && seen.insert(*id));
        ranked
    }
}

/// Whether the replica of a broker is in none of the directories with which it registers.
pub(super) fn is_on_lost_disk(
    partition: &Partition,
    broker: NodeId,
    present: &[DirectoryId],
) -> bool {
    let directory = partition.directory(broker);
    directory.is_some_and(|it| !it.is_reserved() && !present.contains(&it))
}

/// The replicas that the metadata names, the best first: the leader, the last known leader, the ISR
/// and the ELR.
fn named_by(partition: &Partition) -> Vec<NodeId> {
    let leader = partition.has_leader().then_some(&partition.leader);
    let others = [&partition.last_known_elr, &partition.isr, &partition.elr];
    leader
        .into_iter()
        .chain(others.into_iter().flatten())
        .copied()
        .collect()
}
