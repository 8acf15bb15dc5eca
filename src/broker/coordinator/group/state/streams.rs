//! The state of a streams group: its topology, members, epochs and assignments (KIP-1071;
//! `org.apache.kafka.coordinator.group.streams.StreamsGroup`).
//!
//! All state except `Transient` is derived from records, which may be applied in any order.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::streams_member::{CurrentAssignment, MemberMetadata, StreamsMember};
use super::tasks::{ByTask, Tasks};
use super::topology::{ConfiguredTopology, StoredTopology};
use crate::group::modern::draft::Replay;
use crate::group::modern::members::{LEAVE_GROUP_EPOCH, member_key};
use crate::group::records::{GroupKey, GroupRecord, consumer_records, share_records};
use crate::group::streams_schemas::{
    StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMetadataValue,
};
use barnabas_protocol::messages::streams::Topology;

/// The group epoch and the assignment epoch of a new group.
const FIRST_EPOCH: i32 = 1;

#[derive(Clone, Debug)]
pub(crate) struct StreamsGroup {
    pub(crate) id: Arc<str>,
    /// The group epoch, and what it was computed from.
    pub(crate) metadata: StreamsGroupMetadataValue,
    /// The epoch and the time of the target assignment.
    pub(crate) target: StreamsGroupTargetAssignmentMetadataValue,
    pub(crate) topology: Option<Arc<StoredTopology>>,
    pub(crate) members: BTreeMap<Arc<str>, Arc<StreamsMember>>,
    /// The target assignment of each member, by member id.
    pub(crate) targets: BTreeMap<Arc<str>, Arc<Tasks>>,
    pub(crate) transient: Transient,
}

/// The state of a group that is in no record. The next coordinator computes it again, or learns it
/// from heartbeats.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transient {
    pub(crate) configured: Option<Configured>,
    /// The first member that has asked all others to shut down.
    pub(crate) shutdown_requester: Option<Arc<str>>,
    /// Changes whenever the partitions behind the endpoints of members do.
    pub(crate) endpoint_epoch: i32,
    pub(crate) task_offsets: BTreeMap<Arc<str>, TaskOffsets>,
}

/// A topology with its partition counts, and the version and hash of the metadata from which they
/// were derived.
#[derive(Clone, Debug)]
pub(crate) struct Configured {
    pub(crate) topology: Arc<ConfiguredTopology>,
    pub(crate) metadata_hash: i64,
    pub(crate) metadata_version: i64,
}

/// How much of the changelog of each task a member has on its disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct TaskOffsets {
    pub(crate) offsets: Arc<ByTask<i64>>,
    pub(crate) end_offsets: Arc<ByTask<i64>>,
}

impl StreamsGroup {
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            metadata: StreamsGroupMetadataValue {
                epoch: FIRST_EPOCH,
                ..Default::default()
            },
            target: StreamsGroupTargetAssignmentMetadataValue {
                assignment_epoch: FIRST_EPOCH,
                ..Default::default()
            },
            topology: None,
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            transient: Transient::default(),
        }
    }

    /// The group state in client responses.
    pub(crate) fn state(&self) -> &'static str {
        let target_epoch = self.target.assignment_epoch;
        let mut members = self.members.values();
        let topology_epoch = self.topology.as_ref().map(|it| it.epoch);
        if self.members.is_empty() {
            "Empty"
        } else if topology_epoch != Some(self.metadata.validated_topology_epoch) {
            "NotReady"
        } else if self.metadata.epoch > target_epoch {
            "Assigning"
        } else if members.all(|it| it.is_reconciled_to(target_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// The id of the subtopology that reads a topic.
    pub(crate) fn reader_of(&self, topic: &str) -> Option<&Arc<str>> {
        self.topology.as_ref()?.readers.get(topic)
    }

    /// Whether a member with a later epoch has had the active task of a partition since `epoch`.
    pub(crate) fn owns_since(&self, member: &str, topic: &str, partition: i32, epoch: i32) -> bool {
        let assigned_at = || {
            let current = &self.members.get(member)?.current;
            let of_subtopology = current.assignment_epochs.get(self.reader_of(topic)?)?;
            Some(*of_subtopology.get(&partition)?..current.epoch)
        };
        assigned_at().is_some_and(|epochs| epochs.contains(&epoch))
    }

    pub(crate) fn static_member(&self, instance: &str) -> Option<&Arc<StreamsMember>> {
        let mut members = self.members.values();
        members.find(|it| it.metadata.instance.as_deref() == Some(instance))
    }

    pub(crate) fn target_of(&self, member: &str) -> Arc<Tasks> {
        self.targets.get(member).cloned().unwrap_or_default()
    }

    fn key(&self) -> GroupKey {
        let group = self.id.clone();
        GroupKey { group }
    }

    /// The record that raises the group epoch, with the other fields of `metadata`.
    pub(crate) fn next_epoch_record(&self, metadata: StreamsGroupMetadataValue) -> GroupRecord {
        let epoch = self.metadata.epoch.saturating_add(1);
        let value = StreamsGroupMetadataValue { epoch, ..metadata };
        GroupRecord::StreamsGroupMetadata(self.key(), Some(value))
    }

    pub(crate) fn topology_record(&self, topology: &Topology) -> GroupRecord {
        GroupRecord::StreamsGroupTopology(self.key(), Some(topology.clone()))
    }

    pub(crate) fn target_record(&self, member: &Arc<str>, target: &Tasks) -> GroupRecord {
        let value = Some(target.to_assignment());
        GroupRecord::StreamsGroupTargetAssignmentMember(member_key(&self.id, member), value)
    }

    /// The record that makes the target assignment that of the group epoch.
    pub(crate) fn target_epoch_record(&self, assignment_timestamp: i64) -> GroupRecord {
        let value = StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.metadata.epoch,
            assignment_timestamp,
        };
        GroupRecord::StreamsGroupTargetAssignmentMetadata(self.key(), Some(value))
    }

    pub(crate) fn member_tombstones(&self, member: &Arc<str>) -> [GroupRecord; 3] {
        let key = member_key(&self.id, member);
        [
            GroupRecord::StreamsGroupCurrentMemberAssignment(key.clone(), None),
            GroupRecord::StreamsGroupTargetAssignmentMember(key.clone(), None),
            GroupRecord::StreamsGroupMemberMetadata(key, None),
        ]
    }

    /// The records that delete a group without members, in Kafka's order.
    pub(crate) fn tombstones(&self) -> Vec<GroupRecord> {
        vec![
            GroupRecord::StreamsGroupTargetAssignmentMetadata(self.key(), None),
            GroupRecord::StreamsGroupMetadata(self.key(), None),
            GroupRecord::StreamsGroupTopology(self.key(), None),
        ]
    }

    /// Returns a member for a change, and creates it if it is missing.
    fn member_mut(&mut self, id: &Arc<str>) -> &mut StreamsMember {
        let member = self.members.entry(id.clone());
        Arc::make_mut(member.or_insert_with(|| Arc::new(StreamsMember::new(id.clone()))))
    }

    fn remove_member(&mut self, id: &str) {
        let removed = self.members.remove(id);
        if removed.is_some_and(|it| it.metadata.endpoint.is_some()) {
            self.transient.endpoint_epoch = self.transient.endpoint_epoch.wrapping_add(1);
        }
        self.transient.task_offsets.remove(id);
        if self.members.is_empty() {
            self.transient.shutdown_requester = None;
        }
    }
}

impl Replay for StreamsGroup {
    fn replay(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::StreamsGroupMetadata(_, value) => {
                self.metadata = value.clone().unwrap_or_default();
            }
            GroupRecord::StreamsGroupTopology(_, value) => {
                self.topology = value.as_ref().map(|it| Arc::new(StoredTopology::new(it)));
                self.transient.configured = None;
            }
            GroupRecord::StreamsGroupMemberMetadata(key, Some(value)) => {
                self.member_mut(&key.member).metadata = MemberMetadata::from_record(value);
            }
            GroupRecord::StreamsGroupMemberMetadata(key, None) => self.remove_member(&key.member),
            GroupRecord::StreamsGroupTargetAssignmentMetadata(_, value) => {
                self.target = value.clone().unwrap_or_default();
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, Some(value)) => {
                let target = Arc::new(Tasks::from_assignment(value));
                self.targets.insert(key.member.clone(), target);
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, None) => {
                self.targets.remove(&key.member);
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, Some(value)) => {
                self.member_mut(&key.member).current = CurrentAssignment::from_record(value);
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, None) => {
                if self.members.contains_key(&key.member) {
                    self.member_mut(&key.member).current = CurrentAssignment {
                        epoch: LEAVE_GROUP_EPOCH,
                        previous_epoch: LEAVE_GROUP_EPOCH,
                        ..CurrentAssignment::default()
                    };
                }
            }
            GroupRecord::OffsetCommit(..)
            | GroupRecord::GroupMetadata(..)
            | consumer_records!()
            | share_records!() => {}
        }
    }
}
