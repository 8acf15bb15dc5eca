//! The state of a share group: its members, epochs and assignments, and the partitions for which
//! the share coordinator stores a state (KIP-932;
//! `org.apache.kafka.coordinator.group.modern.share`).
//!
//! All state except `Activity` is derived from records, which may be applied in any order. Several
//! members may have the same partition, so a member takes its target assignment without revocation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::share_partitions::{Activity, StoredPartitions};
use crate::group::modern::assignment::{Assignment, to_assignment, to_topic_partitions};
use crate::group::modern::draft::Replay;
use crate::group::modern::members::{LEAVE_GROUP_EPOCH, decrement, member_key};
use crate::group::records::{
    GroupKey, GroupRecord, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue,
    ShareGroupMetadataValue, ShareGroupTargetAssignmentMemberValue,
    ShareGroupTargetAssignmentMetadataValue, consumer_records, streams_records,
};
use crate::group::requests::Client;

/// The group epoch and the assignment epoch of a new group.
const FIRST_EPOCH: i32 = 1;

/// The value of `assigned_at_ms` that lets a group get its next target assignment at once, without
/// waiting for the assignment interval.
pub(crate) const NEVER_ASSIGNED: i64 = 0;

/// A member of a share group.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ShareMember {
    pub(crate) id: Arc<str>,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) client: Client,
    pub(crate) topics: BTreeSet<Arc<str>>,
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) assigned: Assignment,
}

impl ShareMember {
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            rack: None,
            client: Client::default(),
            topics: BTreeSet::new(),
            epoch: 0,
            previous_epoch: -1,
            assigned: Assignment::new(),
        }
    }

    /// The record of the subscription and client data of the member.
    pub(crate) fn metadata_record(&self, group: &Arc<str>) -> GroupRecord {
        let value = ShareGroupMemberMetadataValue {
            rack_id: self.rack.clone(),
            client_id: self.client.id.clone(),
            client_host: self.client.host.clone(),
            subscribed_topic_names: self.topics.iter().cloned().collect(),
        };
        GroupRecord::ShareGroupMemberMetadata(member_key(group, &self.id), Some(value))
    }

    /// The record of the current assignment of the member.
    pub(crate) fn assignment_record(&self, group: &Arc<str>) -> GroupRecord {
        let value = ShareGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            assigned_partitions: to_topic_partitions(&self.assigned),
            ..Default::default()
        };
        GroupRecord::ShareGroupCurrentMemberAssignment(member_key(group, &self.id), Some(value))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ShareGroup {
    pub(crate) id: Arc<str>,
    pub(crate) epoch: i32,
    /// The hash of the subscribed topics at the group epoch. Another hash raises the epoch.
    pub(crate) metadata_hash: i64,
    /// The group epoch for which the target assignment was computed.
    pub(crate) target_epoch: i32,
    /// When the target assignment was computed, in milliseconds since 1970.
    pub(crate) assigned_at_ms: i64,
    pub(crate) members: BTreeMap<Arc<str>, Arc<ShareMember>>,
    /// The target assignment of each member, by member id.
    pub(crate) targets: BTreeMap<Arc<str>, Arc<Assignment>>,
    /// The partitions for which the share coordinator stores a state.
    pub(crate) partitions: Arc<StoredPartitions>,
    /// The number of members that are subscribed to each topic.
    subscribers: BTreeMap<Arc<str>, usize>,
    pub(crate) activity: Activity,
}

impl ShareGroup {
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            target_epoch: FIRST_EPOCH,
            assigned_at_ms: NEVER_ASSIGNED,
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            partitions: Arc::default(),
            subscribers: BTreeMap::new(),
            activity: Activity::default(),
        }
    }

    /// The group state in client responses, which does not show rebalances.
    pub(crate) fn state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else {
            "Stable"
        }
    }

    /// Whether a member does not have the assignment of the group epoch yet.
    pub(crate) fn is_rebalancing(&self) -> bool {
        self.members.values().any(|it| it.epoch != self.epoch)
    }

    /// The topics that members are subscribed to, ascending.
    pub(crate) fn subscribed(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subscribers.keys()
    }

    pub(crate) fn target(&self, member: &str) -> Arc<Assignment> {
        self.targets.get(member).cloned().unwrap_or_default()
    }

    fn key(&self) -> GroupKey {
        let group = self.id.clone();
        GroupKey { group }
    }

    /// The record that raises the group epoch.
    pub(crate) fn next_epoch_record(&self, metadata_hash: i64) -> GroupRecord {
        self.epoch_record(self.epoch.saturating_add(1), metadata_hash)
    }

    pub(crate) fn epoch_record(&self, epoch: i32, metadata_hash: i64) -> GroupRecord {
        let value = ShareGroupMetadataValue {
            epoch,
            metadata_hash,
        };
        GroupRecord::ShareGroupMetadata(self.key(), Some(value))
    }

    pub(crate) fn target_record(&self, member: &Arc<str>, target: &Assignment) -> GroupRecord {
        let value = ShareGroupTargetAssignmentMemberValue {
            topic_partitions: to_topic_partitions(target),
        };
        GroupRecord::ShareGroupTargetAssignmentMember(member_key(&self.id, member), Some(value))
    }

    /// The record that makes the target assignment that of the group epoch.
    pub(crate) fn target_epoch_record(&self, assignment_timestamp: i64) -> GroupRecord {
        let value = ShareGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.epoch,
            assignment_timestamp,
        };
        GroupRecord::ShareGroupTargetAssignmentMetadata(self.key(), Some(value))
    }

    pub(crate) fn member_tombstones(&self, member: &Arc<str>) -> [GroupRecord; 3] {
        let key = member_key(&self.id, member);
        [
            GroupRecord::ShareGroupCurrentMemberAssignment(key.clone(), None),
            GroupRecord::ShareGroupTargetAssignmentMember(key.clone(), None),
            GroupRecord::ShareGroupMemberMetadata(key, None),
        ]
    }

    /// The records that delete a group without members, in the order that Kafka's replay demands.
    pub(crate) fn tombstones(&self) -> Vec<GroupRecord> {
        vec![
            GroupRecord::ShareGroupTargetAssignmentMetadata(self.key(), None),
            GroupRecord::ShareGroupStatePartitionMetadata(self.key(), None),
            GroupRecord::ShareGroupMetadata(self.key(), None),
        ]
    }

    /// Returns a member for a change, and creates it if it is missing.
    fn member_mut(&mut self, id: &Arc<str>) -> &mut ShareMember {
        let member = self.members.entry(id.clone());
        Arc::make_mut(member.or_insert_with(|| Arc::new(ShareMember::new(id.clone()))))
    }

    fn replay_member(&mut self, id: &Arc<str>, value: Option<&ShareGroupMemberMetadataValue>) {
        for topic in self.members.get(id).into_iter().flat_map(|it| &it.topics) {
            decrement(&mut self.subscribers, topic);
        }
        let Some(value) = value else {
            self.members.remove(id);
            return;
        };
        let topics: BTreeSet<_> = value.subscribed_topic_names.iter().cloned().collect();
        for topic in &topics {
            *self.subscribers.entry(topic.clone()).or_default() += 1;
        }
        let member = self.member_mut(id);
        member.rack = value.rack_id.clone();
        member.client.id = value.client_id.clone();
        member.client.host = value.client_host.clone();
        member.topics = topics;
    }

    fn replay_assignment(&mut self, id: &Arc<str>, value: &ShareGroupCurrentMemberAssignmentValue) {
        let member = self.member_mut(id);
        member.epoch = value.member_epoch;
        member.previous_epoch = value.previous_member_epoch;
        member.assigned = to_assignment(&value.assigned_partitions);
    }
}

impl Replay for ShareGroup {
    fn replay(&mut self, record: &GroupRecord) {
        if !matches!(record, GroupRecord::ShareGroupCurrentMemberAssignment(..)) {
            // The record may change what is subscribed, initialized or assigned, so the next
            // heartbeat must check these again.
            self.activity.settled_version = None;
        }
        match record {
            GroupRecord::ShareGroupMemberMetadata(key, value) => {
                self.replay_member(&key.member, value.as_ref());
            }
            GroupRecord::ShareGroupMetadata(_, value) => {
                let value = value.clone().unwrap_or_default();
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(_, value) => {
                self.target_epoch = value.as_ref().map_or(-1, |it| it.assignment_epoch);
                let at_ms = value.as_ref().map(|it| it.assignment_timestamp);
                self.assigned_at_ms = at_ms.unwrap_or(NEVER_ASSIGNED);
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, Some(value)) => {
                let target = Arc::new(to_assignment(&value.topic_partitions));
                self.targets.insert(key.member.clone(), target);
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, None) => {
                self.targets.remove(&key.member);
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, Some(value)) => {
                self.replay_assignment(&key.member, value);
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, None) => {
                if self.members.contains_key(&key.member) {
                    let gone = ShareGroupCurrentMemberAssignmentValue {
                        member_epoch: LEAVE_GROUP_EPOCH,
                        previous_member_epoch: LEAVE_GROUP_EPOCH,
                        ..Default::default()
                    };
                    self.replay_assignment(&key.member, &gone);
                }
            }
            GroupRecord::ShareGroupStatePartitionMetadata(_, value) => {
                let stored = value.as_ref().map(StoredPartitions::from_record);
                self.partitions = Arc::new(stored.unwrap_or_default());
            }
            GroupRecord::OffsetCommit(..)
            | GroupRecord::GroupMetadata(..)
            | consumer_records!()
            | streams_records!() => {}
        }
    }
}
