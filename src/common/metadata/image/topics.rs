//! Topics and partitions: replicas, leaders, in-sync and eligible leader replicas, reassignments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::image::changes::Changes;
use crate::names;
use crate::record::{
    NO_LEADER, NO_LEADER_CHANGE, PartitionChangeRecord, PartitionRecord, Record, TopicRecord,
    UncleanElection,
};
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, PartitionEpoch, SharedMap, TopicId};

use super::error::ReplayError;

/// The number of unclean elections that a partition keeps in its metadata.
pub const UNCLEAN_ELECTIONS_MAX: usize = 8;

/// All topics, by id and by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Topics {
    by_id: SharedMap<TopicId, Arc<Topic>>,
    by_name: SharedMap<Arc<str>, TopicId>,
    /// The topic names that contain '.' or '_', by their name in metrics, where both characters
    /// become '_'. An entry can have several names, because old releases of Kafka allowed such
    /// collisions.
    by_metric_name: SharedMap<String, BTreeSet<Arc<str>>>,
}

/// A topic and its partitions.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    pub name: Arc<str>,
    pub id: TopicId,
    pub partitions: BTreeMap<i32, Arc<Partition>>,
}

/// The recovery state of a leader after an unclean election, which may have lost records (KIP-704).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum LeaderRecovery {
    Recovered = 0,
    Recovering = 1,
}

/// The replicas and the leader of a partition (org.apache.kafka.metadata.PartitionRegistration).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The replicas in order of preference. The first one is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// The log directory of each replica, in the same order.
    pub directories: Vec<DirectoryId>,
    pub isr: Vec<NodeId>,
    /// The eligible leader replicas: outside the ISR, but with all committed records (KIP-966).
    pub elr: Vec<NodeId>,
    /// The last leader of a partition that currently has no leader.
    pub last_known_elr: Vec<NodeId>,
    pub removing: Vec<NodeId>,
    pub adding: Vec<NodeId>,
    /// The leader of the partition, or [`NO_LEADER`].
    pub leader: NodeId,
    pub recovery: LeaderRecovery,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// The latest unclean elections, oldest first. They are kept because a replica, group or
    /// producer may be affected by the lost records much later.
    pub unclean_elections: Box<[UncleanElection]>,
}

impl Topics {
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.by_id.get(&id)
    }

    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_name.get(name).and_then(|id| self.by_id.get(id))
    }

    /// The id of the topic with this name.
    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.by_name.get(name).copied()
    }

    /// A topic whose name differs from this one at most by '.' and '_'.
    pub fn colliding_name(&self, name: &str) -> Option<&Arc<str>> {
        let metric_name = names::colliding_metric_name(name)?;
        self.by_metric_name.get(&metric_name)?.first()
    }

    /// The topics that were created, removed or replaced since an earlier image, perhaps by equal ones.
    pub fn replaced_since(&self, before: &Self) -> Vec<TopicId> {
        self.by_id.changed_keys(&before.by_id, Arc::ptr_eq)
    }

    /// All topics, in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.by_id.iter().map(|(_, topic)| topic)
    }

    /// All topics, sorted by name.
    pub fn sorted(&self) -> Vec<&Arc<Topic>> {
        let mut topics: Vec<_> = self.iter().collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    #[cfg(any(test, feature = "sim"))]
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    pub(super) fn create_topic(&mut self, record: &TopicRecord) -> Result<(), ReplayError> {
        if self.topic_id(&record.name).is_some() || self.topic_by_id(record.topic_id).is_some() {
            return Err(ReplayError::DuplicateTopic(record.name.to_string()));
        }
        self.by_name.insert(record.name.clone(), record.topic_id);
        self.change_colliding_names(&record.name, |all| all.insert(record.name.clone()));
        let topic = Topic {
            name: record.name.clone(),
            id: record.topic_id,
            partitions: BTreeMap::new(),
        };
        self.by_id.insert(record.topic_id, Arc::new(topic));
        Ok(())
    }

    pub(super) fn remove_topic(&mut self, id: TopicId) -> Result<Arc<str>, ReplayError> {
        let topic = self.by_id.remove(&id);
        let topic = topic.ok_or(ReplayError::UnknownTopic(id))?;
        self.by_name.remove(&topic.name);
        self.change_colliding_names(&topic.name, |all| all.remove(&topic.name));
        Ok(topic.name.clone())
    }

    fn change_colliding_names(
        &mut self,
        name: &str,
        change: impl FnOnce(&mut BTreeSet<Arc<str>>) -> bool,
    ) {
        let Some(metric_name) = names::colliding_metric_name(name) else {
            return;
        };
        let mut all = self.by_metric_name.remove(&metric_name).unwrap_or_default();
        change(&mut all);
        if !all.is_empty() {
            self.by_metric_name.insert(metric_name, all);
        }
    }

    pub(super) fn set_partition(&mut self, record: &PartitionRecord) -> Result<(), ReplayError> {
        let partition = Partition::from_record(record)?;
        self.topic_mut(record.topic_id)?
            .partitions
            .insert(record.partition_id, Arc::new(partition));
        Ok(())
    }

    pub(super) fn change_partition(
        &mut self,
        record: &PartitionChangeRecord,
    ) -> Result<(), ReplayError> {
        let topic = record.topic_id;
        let index = record.partition_id;
        let partition = self.topic_mut(topic)?.partitions.get_mut(&index);
        let partition = partition.ok_or(ReplayError::UnknownPartition(topic, index))?;
        *partition = Arc::new(partition.after_change(record)?);
        Ok(())
    }

    /// Removes the eligible leader replicas of a topic; an empty name means all topics.
    pub(super) fn clear_elr(&mut self, name: &str, changes: &mut Changes) {
        let ids: Vec<TopicId> = if name.is_empty() {
            self.iter().map(|topic| topic.id).collect()
        } else {
            self.topic_id(name).into_iter().collect()
        };
        for id in ids {
            // A topic without such replicas stays shared with other images.
            let has_elr = |topic: &Arc<Topic>| topic.partitions.values().any(|p| p.has_elr());
            if self.by_id.get(&id).is_some_and(has_elr)
                && let Ok(topic) = self.topic_mut(id)
            {
                let partitions = topic.partitions.iter_mut();
                for (index, partition) in partitions.filter(|(_, partition)| partition.has_elr()) {
                    let partition = Arc::make_mut(partition);
                    partition.elr.clear();
                    partition.last_known_elr.clear();
                    partition.partition_epoch.0 += 1;
                    changes.add_partition(id, *index);
                }
            }
        }
    }

    pub(super) fn append_records(&self, out: &mut Vec<Record>) {
        for topic in self.sorted() {
            out.push(Record::Topic(TopicRecord {
                name: topic.name.clone(),
                topic_id: topic.id,
            }));
            for (index, partition) in &topic.partitions {
                out.push(partition.to_record(topic.id, *index).into());
            }
        }
    }

    fn topic_mut(&mut self, id: TopicId) -> Result<&mut Topic, ReplayError> {
        self.by_id
            .get_mut(&id)
            .map(Arc::make_mut)
            .ok_or(ReplayError::UnknownTopic(id))
    }
}

impl Topic {
    /// The partitions whose registrations differ from those of an earlier image.
    pub(crate) fn changed_partitions(&self, before: &Self) -> Vec<i32> {
        let is_changed = |(index, partition): &(&i32, &Arc<Partition>)| {
            before.partitions.get(index) != Some(*partition)
        };
        let changed = self.partitions.iter().filter(is_changed);
        changed.map(|(index, _)| *index).collect()
    }
}

impl Partition {
    pub(crate) fn from_record(record: &PartitionRecord) -> Result<Self, ReplayError> {
        // Records written before KIP-858 contain no log directories.
        let directories = if record.directories.is_empty() {
            vec![DirectoryId::MIGRATING; record.replicas.len()]
        } else {
            record.directories.clone()
        };
        let partition = Self {
            replicas: record.replicas.clone(),
            directories,
            isr: record.isr.clone(),
            elr: record.eligible_leader_replicas.clone().unwrap_or_default(),
            last_known_elr: record.last_known_elr.clone().unwrap_or_default(),
            removing: record.removing_replicas.clone(),
            adding: record.adding_replicas.clone(),
            leader: record.leader,
            recovery: LeaderRecovery::from_code(record.leader_recovery_state)?,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            unclean_elections: record.unclean_elections.as_slice().into(),
        };
        partition.check_directories(record.topic_id, record.partition_id)
    }

    /// Returns the partition after a change. A record that names a leader starts a new leader
    /// epoch, even if the leader stays the same.
    pub fn after_change(&self, change: &PartitionChangeRecord) -> Result<Self, ReplayError> {
        let after =
            |new: &Option<Vec<NodeId>>, old: &Vec<NodeId>| new.as_ref().unwrap_or(old).clone();
        let recovery = match change.leader_recovery_state {
            -1 => self.recovery,
            code => LeaderRecovery::from_code(code)?,
        };
        let (leader, leader_epoch) = match change.leader {
            NO_LEADER_CHANGE => (self.leader, self.leader_epoch),
            leader => (leader, LeaderEpoch(self.leader_epoch.0.wrapping_add(1))),
        };
        let mut elections = self.unclean_elections.to_vec();
        if let timestamp @ 0.. = change.unclean_election_timestamp {
            elections.push(UncleanElection {
                leader_epoch,
                timestamp,
            });
            elections.drain(..elections.len().saturating_sub(UNCLEAN_ELECTIONS_MAX));
        }
        let partition = Self {
            unclean_elections: elections.into(),
            replicas: after(&change.replicas, &self.replicas),
            directories: self.directories_after(change),
            isr: after(&change.isr, &self.isr),
            elr: after(&change.eligible_leader_replicas, &self.elr),
            last_known_elr: after(&change.last_known_elr, &self.last_known_elr),
            removing: after(&change.removing_replicas, &self.removing),
            adding: after(&change.adding_replicas, &self.adding),
            leader,
            recovery,
            leader_epoch,
            partition_epoch: PartitionEpoch(self.partition_epoch.0.wrapping_add(1)),
        };
        partition.check_directories(change.topic_id, change.partition_id)
    }

    /// Returns the log directories after a change. Records written before KIP-858 can change the
    /// replicas without naming directories.
    fn directories_after(&self, change: &PartitionChangeRecord) -> Vec<DirectoryId> {
        let directories = change.directories.as_ref().unwrap_or(&self.directories);
        let unknown = |directory: &DirectoryId| *directory == DirectoryId::MIGRATING;
        if directories.iter().all(unknown) {
            let replicas = change.replicas.as_ref().unwrap_or(&self.replicas);
            return vec![DirectoryId::MIGRATING; replicas.len()];
        }
        directories.clone()
    }

    /// Creates the record with the complete state of this partition.
    pub fn to_record(&self, topic_id: TopicId, partition_id: i32) -> PartitionRecord {
        let some = |ids: &Vec<NodeId>| (!ids.is_empty()).then(|| ids.clone());
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            removing_replicas: self.removing.clone(),
            adding_replicas: self.adding.clone(),
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: self.directories.clone(),
            leader_recovery_state: self.recovery.code(),
            eligible_leader_replicas: some(&self.elr),
            last_known_elr: some(&self.last_known_elr),
            unclean_elections: self.unclean_elections.to_vec(),
        }
    }

    pub fn has_leader(&self) -> bool {
        self.leader != NO_LEADER
    }

    /// Returns whether the preferred replica is the leader.
    pub fn has_preferred_leader(&self) -> bool {
        self.replicas.first() == Some(&self.leader)
    }

    /// Returns whether a reassignment is adding or removing replicas.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The log directory of this broker's replica.
    pub fn directory(&self, node: NodeId) -> Option<DirectoryId> {
        let index = self.replicas.iter().position(|replica| *replica == node)?;
        self.directories.get(index).copied()
    }

    /// The first unclean election that took place after a group stored its position in this
    /// partition.
    pub fn election_after(&self, position: PositionAge) -> Option<UncleanElection> {
        let elections = &self.unclean_elections;
        let index = elections.iter().position(|it| it.follows(position))?;
        let mut election = elections[index];
        let may_be_forgotten = index == 0 && elections.len() == UNCLEAN_ELECTIONS_MAX;
        if may_be_forgotten && position.current_leader_epoch >= LeaderEpoch(0) {
            // The list is full, so an earlier election may have been dropped from it. Assume the
            // earliest possible one, in the epoch directly after that of the position. This is
            // harmless if no records were lost, because the position's epoch then does not end
            // before the position.
            let epoch = position.current_leader_epoch.max(position.leader_epoch);
            election.leader_epoch = LeaderEpoch(epoch.0 + 1);
        }
        Some(election)
    }

    fn has_elr(&self) -> bool {
        !self.elr.is_empty() || !self.last_known_elr.is_empty()
    }

    fn check_directories(self, topic: TopicId, partition: i32) -> Result<Self, ReplayError> {
        if self.replicas.len() == self.directories.len() {
            Ok(self)
        } else {
            Err(ReplayError::Directories(topic, partition))
        }
    }
}

/// The values that show when a group stored its position in a partition, to decide whether that was
/// before an unclean election.
#[derive(Clone, Copy, Debug)]
pub struct PositionAge {
    /// The leader epoch that the client or the leader sent with the position, if any. An epoch
    /// below that of an election does not prove that the position is older, because some clients
    /// send no epoch, and others always send the same one.
    pub leader_epoch: LeaderEpoch,
    /// The partition's epoch in the metadata of the coordinator. It is -1 in the records of Apache Kafka
    /// and of releases before 0.7.0.
    pub current_leader_epoch: LeaderEpoch,
    /// The time of the coordinator, which counts only without `current_leader_epoch`.
    pub timestamp: i64,
}

impl UncleanElection {
    /// Whether a group has stored a position before this election.
    pub fn follows(&self, position: PositionAge) -> bool {
        let is_stored_earlier = if position.current_leader_epoch >= LeaderEpoch(0) {
            position.current_leader_epoch < self.leader_epoch
        } else {
            position.timestamp < self.timestamp
        };
        is_stored_earlier && position.leader_epoch < self.leader_epoch
    }

    /// The epoch before the election. Its end offset in the leader's log is the end of the records
    /// that survived the election.
    pub fn previous_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch.0.saturating_sub(1))
    }
}

impl LeaderRecovery {
    /// The number of this leader recovery state in partition records.
    pub const fn code(self) -> i8 {
        match self {
            Self::Recovered => 0,
            Self::Recovering => 1,
        }
    }

    /// Parses the leader recovery state of a partition record.
    pub fn from_code(code: i8) -> Result<Self, ReplayError> {
        match code {
            0 => Ok(Self::Recovered),
            1 => Ok(Self::Recovering),
            code => Err(ReplayError::InvalidCode(code, "leader recovery state")),
        }
    }
}
