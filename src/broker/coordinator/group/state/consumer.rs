//! The state of a consumer group: its members, epochs, and target and current assignments (KIP-848;
//! `org.apache.kafka.coordinator.group.modern.consumer.ConsumerGroup`).
//!
//! ```text
//!   Empty        the group has no members
//!   Assigning    the group epoch is ahead of the epoch of the target assignment
//!   Reconciling  a member has not reached its target assignment
//!   Stable       every member has its target assignment
//! ```
//!
//! All state here is derived from records, which may be applied in any order. A partition belongs
//! to the member whose record claimed it last.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::classic::most_frequent;
use super::share::NEVER_ASSIGNED;
use crate::group::modern::assignment::{Assignment, to_assignment, to_topic_partitions};
use crate::group::modern::draft::Replay;
use crate::group::modern::members::{LEAVE_GROUP_EPOCH, decrement, member_key};
use crate::group::records::{
    ClassicMemberMetadata, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue,
    ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataValue, GroupKey,
    GroupRecord, Nullable, OwnedTopicPartitions, share_records, streams_records,
};
use crate::group::requests::Client;
use barnabas_base::SortedSharedMap;
use barnabas_base::TopicId;

/// The member epoch of a static member that left temporarily (`LEAVE_GROUP_STATIC_MEMBER_EPOCH`,
/// KIP-345).
pub(crate) const LEAVE_GROUP_STATIC_EPOCH: i32 = -2;

/// The progress of a member towards its target assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has the assignment of its epoch.
    Stable,
    /// The member must revoke partitions before it enters the next epoch.
    UnrevokedPartitions,
    /// Partitions of the target assignment still belong to other members.
    UnreleasedPartitions,
    /// A state written by a later Kafka version.
    Unknown,
}

impl MemberState {
    const fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
            Self::Unknown => 127,
        }
    }

    const fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }
}

/// A member of a consumer group.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) client: Client,
    pub(crate) topics: BTreeSet<Arc<str>>,
    /// The subscribed regular expression. An empty string means none, like `None`.
    pub(crate) regex: Option<Arc<str>>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) assignor: Option<Arc<str>>,
    /// The session timeout and protocols of a member that uses the classic protocol.
    pub(crate) classic: Option<ClassicMemberMetadata>,
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: Assignment,
    pub(crate) pending_revocation: Assignment,
    /// The epoch at which the member got each partition in `assigned` and `pending_revocation`. The
    /// map is behind an `Arc`, because a member is cloned for every heartbeat.
    pub(crate) assignment_epochs: Arc<BTreeMap<(TopicId, i32), i32>>,
}

impl Member {
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            instance: None,
            rack: None,
            client: Client::default(),
            topics: BTreeSet::new(),
            regex: Some(Arc::from("")),
            rebalance_timeout_ms: -1,
            assignor: None,
            classic: None,
            epoch: 0,
            previous_epoch: -1,
            state: MemberState::Stable,
            assigned: Assignment::new(),
            pending_revocation: Assignment::new(),
            assignment_epochs: Arc::default(),
        }
    }

    pub(crate) fn subscribed_regex(&self) -> Option<&Arc<str>> {
        self.regex.as_ref().filter(|regex| !regex.is_empty())
    }

    pub(crate) fn is_classic(&self) -> bool {
        self.classic.is_some()
    }

    /// Whether the member has completed the target assignment of this epoch.
    pub(crate) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// Enters a new epoch and remembers the previous one for a member that misses the response.
    pub(crate) fn advance_epoch(&mut self, epoch: i32) {
        self.previous_epoch = self.epoch;
        self.epoch = epoch;
    }

    /// The epoch at which the member got a partition that it has. Records before Kafka 4.3 lack it,
    /// and the current epoch takes its place.
    pub(crate) fn assignment_epoch(&self, topic: TopicId, partition: i32) -> i32 {
        let stored = self.assignment_epochs.get(&(topic, partition));
        stored.copied().unwrap_or_else(|| self.epoch.max(0))
    }

    /// Whether the member has had a partition without interruption since an epoch (KIP-1251).
    pub(crate) fn owns_since(&self, topic: TopicId, partition: i32, epoch: i32) -> bool {
        let has = |it: &Assignment| it.get(&topic).is_some_and(|it| it.contains(&partition));
        (has(&self.assigned) || has(&self.pending_revocation))
            && self.assignment_epoch(topic, partition) <= epoch
    }

    /// The record of the subscription and client data of the member.
    pub(crate) fn metadata_record(&self, group: &Arc<str>) -> GroupRecord {
        let value = ConsumerGroupMemberMetadataValue {
            instance_id: self.instance.clone(),
            rack_id: self.rack.clone(),
            client_id: self.client.id.clone(),
            client_host: self.client.host.clone(),
            subscribed_topic_names: self.topics.iter().cloned().collect(),
            subscribed_topic_regex: self.regex.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: self.assignor.clone(),
            classic: Nullable(self.classic.clone()),
        };
        GroupRecord::ConsumerGroupMemberMetadata(member_key(group, &self.id), Some(value))
    }

    /// The record of the current assignment of the member.
    pub(crate) fn assignment_record(&self, group: &Arc<str>) -> GroupRecord {
        let value = ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.code(),
            assigned_partitions: self.with_epochs(&self.assigned),
            partitions_pending_revocation: self.with_epochs(&self.pending_revocation),
        };
        GroupRecord::ConsumerGroupCurrentMemberAssignment(member_key(group, &self.id), Some(value))
    }

    fn with_epochs(&self, assignment: &Assignment) -> Vec<OwnedTopicPartitions> {
        let topics = assignment.iter().map(|(topic, partitions)| {
            let epochs = partitions
                .iter()
                .map(|it| self.assignment_epoch(*topic, *it));
            OwnedTopicPartitions {
                topic_id: *topic,
                partitions: partitions.iter().copied().collect(),
                assignment_epochs: Some(epochs.collect()),
            }
        });
        topics.collect()
    }

    fn apply_metadata(&mut self, value: &ConsumerGroupMemberMetadataValue) {
        self.instance = value.instance_id.clone();
        self.rack = value.rack_id.clone();
        self.client = Client {
            id: value.client_id.clone(),
            host: value.client_host.clone(),
        };
        self.topics = value.subscribed_topic_names.iter().cloned().collect();
        self.regex = value.subscribed_topic_regex.clone();
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.assignor = value.server_assignor.clone();
        self.classic = value.classic.0.clone();
    }

    fn apply_assignment(&mut self, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::from_code(value.state);
        let mut epochs = BTreeMap::new();
        self.assigned = read_assignment(&value.assigned_partitions, &mut epochs);
        self.pending_revocation =
            read_assignment(&value.partitions_pending_revocation, &mut epochs);
        self.assignment_epochs = Arc::new(epochs);
    }
}

/// Converts the partitions in a record to an assignment, and adds their epochs to `epochs`. A list
/// of epochs with another length than that of its partitions is ignored.
fn read_assignment(
    topics: &[OwnedTopicPartitions],
    epochs: &mut BTreeMap<(TopicId, i32), i32>,
) -> Assignment {
    let mut assignment = Assignment::new();
    for topic in topics.iter().filter(|it| !it.partitions.is_empty()) {
        let id = topic.topic_id;
        let partitions = topic.partitions.iter();
        assignment.entry(id).or_default().extend(partitions.clone());
        let stored = topic.assignment_epochs.as_ref();
        let stored = stored.filter(|it| it.len() == topic.partitions.len());
        let keys = partitions.map(|partition| (id, *partition));
        epochs.extend(keys.zip(stored.into_iter().flatten().copied()));
    }
    assignment
}

/// The topics that a regular expression resolved to.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ResolvedRegex {
    pub(crate) topics: BTreeSet<Arc<str>>,
    /// The version of the metadata image used for the resolution.
    pub(crate) version: i64,
    pub(crate) timestamp_ms: i64,
}

/// How far a group has checked the cluster metadata. This state is lost and rebuilt when the
/// coordinator moves.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RefreshState {
    /// The version of the metadata image that the topics of the group were last compared with.
    pub(crate) version: Option<i64>,
    /// Whether regular expressions are being resolved.
    pub(crate) is_resolving: bool,
    /// The last resolution of the regular expressions.
    pub(crate) resolved: Option<Resolution>,
    /// Whether the result of that resolution was dropped for a lack of memory. Such a lack passes
    /// without a change of the metadata, so the resolution is repeated.
    pub(crate) is_result_dropped: bool,
}

/// When regular expressions were resolved. A later resolution compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Resolution {
    /// The version of the metadata image that was used.
    pub(crate) version: i64,
    /// The time in milliseconds since 1970.
    pub(crate) at_ms: i64,
}

/// A group with the consumer protocol. The private fields are indexes, which the replay of records
/// keeps in step with `members` and `regexes`. Each change begins with a clone of the group (see
/// `Draft`), so the maps that grow with its members share their entries.
#[derive(Clone, Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) id: Arc<str>,
    pub(crate) epoch: i32,
    /// The hash of the subscribed topics at the group epoch. Another hash raises the epoch.
    pub(crate) metadata_hash: i64,
    /// The group epoch for which the target assignment was computed.
    pub(crate) target_epoch: i32,
    /// The time of the target assignment in milliseconds since 1970, or [`NEVER_ASSIGNED`].
    pub(crate) assigned_at_ms: i64,
    pub(crate) members: SortedSharedMap<Arc<str>, Arc<Member>>,
    /// The target assignment of each member, by member id.
    pub(crate) targets: SortedSharedMap<Arc<str>, Arc<Assignment>>,
    pub(crate) regexes: BTreeMap<Arc<str>, ResolvedRegex>,
    /// Whether the log has a partition metadata record, which Kafka 4.1 no longer writes.
    pub(crate) has_partition_metadata: bool,
    /// The member id of each static member by instance id.
    instances: SortedSharedMap<Arc<str>, Arc<str>>,
    /// The id of the member that owns each partition or has not revoked it yet.
    owners: SortedSharedMap<(TopicId, i32), Arc<str>>,
    /// The number of subscriptions of each topic, by name and by resolved regular expressions.
    subscribers: BTreeMap<Arc<str>, usize>,
    /// The number of members that are subscribed to each regular expression.
    regex_subscribers: BTreeMap<Arc<str>, usize>,
    classic_members: usize,
}

impl ConsumerGroup {
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            epoch: 0,
            metadata_hash: 0,
            target_epoch: 0,
            assigned_at_ms: NEVER_ASSIGNED,
            members: SortedSharedMap::default(),
            targets: SortedSharedMap::default(),
            regexes: BTreeMap::new(),
            has_partition_metadata: false,
            instances: SortedSharedMap::default(),
            owners: SortedSharedMap::default(),
            subscribers: BTreeMap::new(),
            regex_subscribers: BTreeMap::new(),
            classic_members: 0,
        }
    }

    /// The group state in client responses.
    pub(crate) fn state(&self) -> &'static str {
        let is_behind = |member: &Arc<Member>| !member.is_reconciled_to(self.target_epoch);
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if self.members.values().any(is_behind) {
            "Reconciling"
        } else {
            "Stable"
        }
    }

    pub(crate) fn static_member(&self, instance_id: &str) -> Option<&Arc<Member>> {
        self.members.get(self.instances.get(instance_id)?)
    }

    pub(crate) fn target(&self, member: &str) -> Arc<Assignment> {
        self.targets.get(member).cloned().unwrap_or_default()
    }

    /// The member that owns a partition or has not revoked it yet.
    pub(crate) fn owner(&self, topic: TopicId, partition: i32) -> Option<&Arc<str>> {
        self.owners.get(&(topic, partition))
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribers.contains_key(topic)
    }

    /// Whether a member names a topic, or has a resolved regular expression that matches it.
    pub(crate) fn member_subscribes(&self, member: &Member, topic: &str) -> bool {
        let resolved = || self.regexes.get(member.subscribed_regex()?);
        member.topics.contains(topic) || resolved().is_some_and(|it| it.topics.contains(topic))
    }

    /// All topics that members are subscribed to by name or by regular expression.
    pub(crate) fn subscribed(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subscribers.keys()
    }

    pub(crate) fn subscribed_regexes(&self) -> impl Iterator<Item = &Arc<str>> {
        self.regex_subscribers.keys()
    }

    pub(crate) fn regex_subscriber_count(&self, pattern: &str) -> usize {
        self.regex_subscribers.get(pattern).copied().unwrap_or(0)
    }

    /// The number of members that use the classic protocol.
    pub(crate) fn classic_members(&self) -> usize {
        self.classic_members
    }

    /// The assignor that most members request. The alphabetically first name wins a tie.
    pub(crate) fn preferred_assignor(&self) -> Option<&Arc<str>> {
        most_frequent(self.members.values().filter_map(|m| m.assignor.as_ref()))
    }

    /// The key of the records of the whole group.
    pub(crate) fn key(&self) -> GroupKey {
        GroupKey {
            group: self.id.clone(),
        }
    }

    /// The record that sets the group epoch and the hash of the subscribed topics.
    pub(crate) fn epoch_record(&self, epoch: i32, metadata_hash: i64) -> GroupRecord {
        let value = ConsumerGroupMetadataValue {
            epoch,
            metadata_hash,
        };
        GroupRecord::ConsumerGroupMetadata(self.key(), Some(value))
    }

    /// The record of the target assignment of a member.
    pub(crate) fn target_record(&self, member: &Arc<str>, target: &Assignment) -> GroupRecord {
        let value = ConsumerGroupTargetAssignmentMemberValue {
            topic_partitions: to_topic_partitions(target),
        };
        let key = member_key(&self.id, member);
        GroupRecord::ConsumerGroupTargetAssignmentMember(key, Some(value))
    }

    /// The record of the group epoch and the time for which the target assignment was computed.
    pub(crate) fn target_epoch_record(
        &self,
        assignment_epoch: i32,
        assignment_timestamp: i64,
    ) -> GroupRecord {
        let value = ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
        };
        GroupRecord::ConsumerGroupTargetAssignmentMetadata(self.key(), Some(value))
    }

    /// The record of the topics that a regular expression resolved to.
    pub(crate) fn regex_record(
        &self,
        regex: &Arc<str>,
        resolved: Option<ResolvedRegex>,
    ) -> GroupRecord {
        let key = ConsumerGroupRegularExpressionKey {
            group: self.id.clone(),
            regex: regex.clone(),
        };
        let value = resolved.map(|resolved| ConsumerGroupRegularExpressionValue {
            topics: resolved.topics.into_iter().collect(),
            version: resolved.version,
            timestamp: resolved.timestamp_ms,
        });
        GroupRecord::ConsumerGroupRegularExpression(key, value)
    }

    pub(crate) fn member_tombstones(&self, member: &Arc<str>) -> [GroupRecord; 3] {
        let key = member_key(&self.id, member);
        [
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key.clone(), None),
            GroupRecord::ConsumerGroupTargetAssignmentMember(key.clone(), None),
            GroupRecord::ConsumerGroupMemberMetadata(key, None),
        ]
    }

    /// The records that delete the group with all its members.
    pub(crate) fn tombstones(&self) -> Vec<GroupRecord> {
        let keys = || self.members.keys().map(|id| member_key(&self.id, id));
        let mut records = Vec::new();
        records.extend(keys().map(|k| GroupRecord::ConsumerGroupCurrentMemberAssignment(k, None)));
        records.extend(keys().map(|k| GroupRecord::ConsumerGroupTargetAssignmentMember(k, None)));
        let key = self.key();
        records.push(GroupRecord::ConsumerGroupTargetAssignmentMetadata(
            key.clone(),
            None,
        ));
        records.extend(keys().map(|k| GroupRecord::ConsumerGroupMemberMetadata(k, None)));
        let regexes = self.regexes.keys();
        records.extend(regexes.map(|regex| self.regex_record(regex, None)));
        records.push(GroupRecord::ConsumerGroupPartitionMetadata(
            key.clone(),
            None,
        ));
        records.push(GroupRecord::ConsumerGroupMetadata(key, None));
        records
    }
}

#[cfg(test)]
impl ConsumerGroup {
    /// Describes the durable state and everything derived from it, for comparison in tests.
    pub(crate) fn describe_durable_state(&self) -> String {
        format!("{self:?}")
    }
}

// Replay of records. Only these functions change the durable state.
impl Replay for ConsumerGroup {
    fn replay(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::ConsumerGroupMetadata(_, value) => {
                let value = value.clone().unwrap_or_default();
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ConsumerGroupPartitionMetadata(_, value) => {
                self.has_partition_metadata = value.is_some();
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, value) => match value {
                Some(value) => {
                    self.update_member(&key.member, |member| member.apply_metadata(value))
                }
                None => self.remove(&key.member),
            },
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(_, value) => {
                self.target_epoch = value.as_ref().map_or(-1, |value| value.assignment_epoch);
                self.assigned_at_ms = value
                    .as_ref()
                    .map_or(NEVER_ASSIGNED, |it| it.assignment_timestamp);
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => match value {
                Some(value) => {
                    let target = Arc::new(to_assignment(&value.topic_partitions));
                    self.targets.insert(key.member.clone(), target);
                }
                None => {
                    self.targets.remove(&key.member);
                }
            },
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => match value {
                Some(value) => {
                    self.update_member(&key.member, |member| member.apply_assignment(value))
                }
                // The tombstone of the assignment precedes that of the member's metadata. Until
                // then, the member stays in the group without partitions.
                None if self.members.contains_key(&key.member) => {
                    let gone = ConsumerGroupCurrentMemberAssignmentValue {
                        member_epoch: LEAVE_GROUP_EPOCH,
                        previous_member_epoch: LEAVE_GROUP_EPOCH,
                        ..Default::default()
                    };
                    self.update_member(&key.member, |member| member.apply_assignment(&gone));
                }
                None => {}
            },
            GroupRecord::ConsumerGroupRegularExpression(key, value) => {
                self.resolve(&key.regex, value.as_ref());
            }
            GroupRecord::OffsetCommit(..)
            | GroupRecord::GroupMetadata(..)
            | share_records!()
            | streams_records!() => {}
        }
    }
}

impl ConsumerGroup {
    /// Changes a member, which is created if it is missing, and updates the indexes.
    fn update_member(&mut self, id: &Arc<str>, change: impl FnOnce(&mut Member)) {
        let before = self.members.get(id).cloned();
        let mut after = match &before {
            Some(member) => Member::clone(member),
            None => Member::new(id.clone()),
        };
        change(&mut after);
        if let Some(before) = &before {
            self.remove_from_indexes(before);
        }
        self.add_to_indexes(&after);
        self.members.insert(id.clone(), Arc::new(after));
    }

    fn remove(&mut self, id: &Arc<str>) {
        if let Some(member) = self.members.remove(id) {
            self.remove_from_indexes(&member);
        }
    }

    fn add_to_indexes(&mut self, member: &Member) {
        for topic in &member.topics {
            *self.subscribers.entry(topic.clone()).or_default() += 1;
        }
        if let Some(pattern) = member.subscribed_regex() {
            *self.regex_subscribers.entry(pattern.clone()).or_default() += 1;
        }
        if let Some(instance) = &member.instance {
            self.instances.insert(instance.clone(), member.id.clone());
        }
        self.classic_members += usize::from(member.is_classic());
        for (topic, partitions) in member.assigned.iter().chain(&member.pending_revocation) {
            for partition in partitions {
                self.owners.insert((*topic, *partition), member.id.clone());
            }
        }
    }

    fn remove_from_indexes(&mut self, member: &Member) {
        for topic in &member.topics {
            decrement(&mut self.subscribers, topic);
        }
        if let Some(pattern) = member.subscribed_regex() {
            decrement(&mut self.regex_subscribers, pattern);
        }
        if let Some(instance) = &member.instance
            && self.instances.get(instance) == Some(&member.id)
        {
            self.instances.remove(instance);
        }
        self.classic_members -= usize::from(member.is_classic());
        for (topic, partitions) in member.assigned.iter().chain(&member.pending_revocation) {
            for partition in partitions {
                // The partition belongs to the member that has claimed it last. That can be another
                // one, if compaction has removed the record in which this member gave it up.
                if self.owner(*topic, *partition) == Some(&member.id) {
                    self.owners.remove(&(*topic, *partition));
                }
            }
        }
    }

    /// Replaces the topics that a regular expression has resolved to; `None` removes them.
    fn resolve(&mut self, regex: &Arc<str>, value: Option<&ConsumerGroupRegularExpressionValue>) {
        if let Some(before) = self.regexes.remove(regex) {
            for topic in &before.topics {
                decrement(&mut self.subscribers, topic);
            }
        }
        if let Some(value) = value {
            let resolved = ResolvedRegex {
                topics: value.topics.iter().cloned().collect(),
                version: value.version,
                timestamp_ms: value.timestamp,
            };
            for topic in &resolved.topics {
                *self.subscribers.entry(topic.clone()).or_default() += 1;
            }
            self.regexes.insert(regex.clone(), resolved);
        }
    }
}
