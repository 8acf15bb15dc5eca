//! The state of a classic group: its members, their common protocol and the rebalance phase.
//!
//! ```text
//!            first join                  all have joined                 leader has synced
//!   Empty ────────────> PreparingRebalance ────────> CompletingRebalance ────────────> Stable
//!     ^                   │  ^  ^                         │                               │
//!     └─ no members left ─┘  │  └─ a member joins, leaves, changes or times out ──────────┘
//!                            └────────────────────────────┘
//! ```
//!
//! Kafka's state Dead is a group that does not exist
//! (`org.apache.kafka.coordinator.group.classic.ClassicGroup`).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;

use crate::group::records::{ClassicMember, GroupKey, GroupMetadataValue, GroupRecord};
use crate::group::requests::{
    Answer, Client, DescribedGroup, DescribedMember, JoinResult, JoinedMember,
};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::subscription;
use barnabas_state_machine::RequestId;

/// The rebalance phase of a classic group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClassicGroupState {
    /// The group has no members.
    Empty,
    /// The coordinator waits for all members to join.
    PreparingRebalance,
    /// All members have joined, and the coordinator waits for the assignment from the leader.
    CompletingRebalance,
    /// Every member has an assignment.
    Stable,
}

impl ClassicGroupState {
    /// The state name in client responses.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

/// A member of a classic group.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) client: Client,
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
    /// The protocols that the member supports, by descending preference, each with its metadata.
    pub(crate) protocols: Vec<(Arc<str>, Bytes)>,
    pub(crate) assignment: Bytes,
    /// The JoinGroup request that waits for the other members.
    pub(crate) waiting_join: Option<RequestId>,
    /// The SyncGroup request that waits for the leader.
    pub(crate) waiting_sync: Option<RequestId>,
    /// Whether the member never got its id in a successful join response.
    pub(crate) is_new: bool,
}

impl Member {
    /// The metadata of the member for a protocol; empty if the member does not support it.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|(name, _)| **name == *protocol);
        found.map(|(_, it)| it.clone()).unwrap_or_default()
    }

    /// Fails the waiting requests of the member. `id` is returned to a waiting join.
    pub(crate) fn fail_waiting_requests(
        &mut self,
        responses: &mut Vec<(RequestId, Answer)>,
        id: &str,
        error: ErrorCode,
    ) {
        if let Some(request_id) = self.waiting_join.take() {
            let refused = JoinResult::refused(error, id.into());
            responses.push((request_id, Answer::JoinGroup(refused)));
        }
        if let Some(request_id) = self.waiting_sync.take() {
            responses.push((request_id, Answer::SyncGroup(Err(error))));
        }
    }
}

/// A group with the classic protocol. Unlike the other types, it is changed in memory first, and
/// written as a whole only at certain points, such as the end of a rebalance.
#[derive(Clone, Debug)]
pub(crate) struct ClassicGroup {
    pub(crate) id: Arc<str>,
    pub(crate) state: ClassicGroupState,
    /// When the group entered its state, in milliseconds since 1970. Old records have no timestamp.
    pub(crate) state_since_ms: Option<i64>,
    pub(crate) generation: i32,
    /// `None` until a member joins. Such a group only has committed offsets.
    pub(crate) protocol_type: Option<Arc<str>>,
    pub(crate) protocol: Option<Arc<str>>,
    pub(crate) leader: Option<Arc<str>>,
    pub(crate) members: BTreeMap<Arc<str>, Member>,
    /// The member id of each static member by instance id (KIP-345).
    instances: HashMap<Arc<str>, Arc<str>>,
    /// Member ids that were given out but not used for a rejoin yet (KIP-394).
    pub(crate) pending: BTreeSet<Arc<str>>,
    /// The members that have not sent a SyncGroup request in this generation.
    pub(crate) pending_sync_members: BTreeSet<Arc<str>>,
    /// Set during the first rebalance of an empty group, which waits for more members.
    pub(crate) initial_rebalance: Option<InitialRebalance>,
    /// The topics that the members are subscribed to; `None` if unknown.
    pub(crate) subscribed: Option<BTreeSet<Arc<str>>>,
    /// Whether the group was created for a join and has no record before its first member is added.
    pub(crate) has_no_record: bool,
    /// The value of the last record of the group, which is its durable state.
    pub(crate) last_record: Option<GroupMetadataValue>,
}

/// The remaining delay of the first rebalance.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InitialRebalance {
    /// Whether a member joined since the last extension.
    pub(crate) has_more: bool,
    pub(crate) remaining_ms: i32,
}

impl ClassicGroup {
    pub(crate) fn new(id: Arc<str>, now_ms: Option<i64>) -> Self {
        Self {
            id,
            state: ClassicGroupState::Empty,
            state_since_ms: now_ms,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            instances: HashMap::new(),
            pending: BTreeSet::new(),
            pending_sync_members: BTreeSet::new(),
            initial_rebalance: None,
            subscribed: None,
            has_no_record: false,
            last_record: None,
        }
    }

    pub(crate) fn from_record(id: Arc<str>, value: &GroupMetadataValue) -> Self {
        let since_ms = Some(value.current_state_timestamp).filter(|ms| *ms != -1);
        let mut group = Self::new(id, since_ms);
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type.clone()).filter(|name| !name.is_empty());
        group.protocol = value.protocol.clone();
        group.leader = value.leader.clone();
        for member in &value.members {
            let protocol = value.protocol.clone().unwrap_or_default();
            let rebalance_timeout_ms = match member.rebalance_timeout {
                -1 => member.session_timeout,
                known => known,
            };
            if let Some(instance) = &member.group_instance_id {
                let id = member.member_id.clone();
                group.instances.insert(instance.clone(), id);
            }
            let loaded = Member {
                instance: member.group_instance_id.clone(),
                client: Client {
                    id: member.client_id.clone(),
                    host: member.client_host.clone(),
                },
                session_timeout_ms: member.session_timeout,
                rebalance_timeout_ms,
                protocols: vec![(protocol, member.subscription.clone())],
                assignment: member.assignment.clone(),
                waiting_join: None,
                waiting_sync: None,
                is_new: false,
            };
            group.members.insert(member.member_id.clone(), loaded);
        }
        if !group.members.is_empty() {
            group.state = ClassicGroupState::Stable;
        }
        group.subscribed = group.compute_subscribed();
        group.last_record = Some(value.clone());
        group
    }

    /// The record of the group with the given assignments (`GroupCoordinatorRecordHelpers`).
    pub(crate) fn record(&self, assignment: impl Fn(&str, &Member) -> Bytes) -> GroupRecord {
        let member = |(id, member): (&Arc<str>, &Member)| ClassicMember {
            member_id: id.clone(),
            group_instance_id: member.instance.clone(),
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: self.stored_subscription(member),
            assignment: assignment(id, member),
        };
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.state_since_ms.unwrap_or(-1),
            members: self.members.iter().map(member).collect(),
        };
        GroupRecord::GroupMetadata(self.key(), Some(value))
    }

    /// The subscription that is recorded for a member. Apache Kafka fails to load the whole
    /// partition if some consumer subscriptions are malformed, so those are left out. The member
    /// sends its metadata again with its next join.
    fn stored_subscription(&self, member: &Member) -> Bytes {
        let metadata = match &self.protocol {
            Some(protocol) => member.metadata(protocol),
            None => Bytes::new(),
        };
        if self.uses_consumer_protocol() && subscription::subscribed_topics(&metadata).is_err() {
            Bytes::new()
        } else {
            metadata
        }
    }

    /// The record that creates the group before its first member is added.
    pub(crate) fn initial_record(&self) -> GroupRecord {
        let value = GroupMetadataValue {
            current_state_timestamp: self.state_since_ms.unwrap_or(-1),
            ..GroupMetadataValue::default()
        };
        GroupRecord::GroupMetadata(self.key(), Some(value))
    }

    pub(crate) fn key(&self) -> GroupKey {
        GroupKey {
            group: self.id.clone(),
        }
    }

    pub(crate) fn transition_to(&mut self, state: ClassicGroupState, now_ms: i64) {
        self.state = state;
        self.state_since_ms = Some(now_ms);
    }

    /// Adds a member. The first member becomes the leader and sets the protocol type.
    pub(crate) fn add(&mut self, id: Arc<str>, member: Member, protocol_type: &Arc<str>) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.clone());
        }
        self.leader.get_or_insert_with(|| id.clone());
        if let Some(instance) = &member.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        if let Some(initial) = &mut self.initial_rebalance {
            initial.has_more = true;
        }
        self.pending.remove(&id);
        self.members.insert(id, member);
    }

    /// Removes a member or an unused member id.
    pub(crate) fn remove(&mut self, id: &str) -> Option<Member> {
        self.pending.remove(id);
        self.pending_sync_members.remove(id);
        let member = self.members.remove(id)?;
        if let Some(instance) = &member.instance
            && self.instances.get(instance).is_some_and(|it| **it == *id)
        {
            self.instances.remove(instance);
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(member)
    }

    /// Gives a static member a new member id. The caller must fail the requests that wait under the
    /// old id.
    pub(crate) fn replace_static_member(
        &mut self,
        old: &str,
        new: Arc<str>,
    ) -> Option<&mut Member> {
        let member = self.members.remove(old)?;
        if let Some(instance) = &member.instance {
            self.instances.insert(instance.clone(), new.clone());
        }
        if self.is_leader(old) {
            self.leader = Some(new.clone());
        }
        self.pending_sync_members.remove(old);
        self.members.insert(new.clone(), member);
        self.members.get_mut(&new)
    }

    /// Lets the sync request of a member wait for the leader's assignments.
    pub(crate) fn add_waiting_sync(
        &mut self,
        responses: &mut Vec<(RequestId, Answer)>,
        request_id: RequestId,
        id: &str,
    ) {
        self.pending_sync_members.remove(id);
        let Some(member) = self.members.get_mut(id) else {
            return;
        };
        if let Some(earlier) = member.waiting_sync.replace(request_id) {
            // The client gave up on its earlier sync request.
            let error = ErrorCode::RebalanceInProgress;
            responses.push((earlier, Answer::SyncGroup(Err(error))));
        }
    }

    pub(crate) fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    /// The member id of the static member with this instance id.
    pub(crate) fn static_member_id(&self, instance: &str) -> Option<&Arc<str>> {
        self.instances.get(instance)
    }

    /// Checks that the member exists and still holds its instance id.
    pub(crate) fn check_member(&self, id: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.static_member_id(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(known) if **known != *id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(id) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    /// Whether a joining member has the same protocol type as the group and a protocol that all
    /// members support.
    pub(crate) fn supports<'a>(
        &'a self,
        protocol_type: &str,
        protocols: &'a [(Arc<str>, Bytes)],
    ) -> bool {
        if self.state == ClassicGroupState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        let names = |protocols: &'a [(Arc<str>, Bytes)]| protocols.iter().map(|(name, _)| &**name);
        let members = self.members.values().map(|it| names(&it.protocols));
        self.protocol_type.as_deref() == Some(protocol_type)
            && share_a_protocol(names(protocols), members)
    }

    /// Selects the protocol with the most votes. Each member votes for the first of its protocols
    /// that all members support. The alphabetically first protocol wins a tie.
    pub(crate) fn select_protocol(&self) -> Option<Arc<str>> {
        let mut supporters: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let own: BTreeSet<_> = member.protocols.iter().map(|(name, _)| name).collect();
            for name in own {
                *supporters.entry(name).or_default() += 1;
            }
        }
        let is_common = |name: &Arc<str>| supporters.get(name) == Some(&self.members.len());
        let votes = self.members.values().filter_map(|member| {
            let mut names = member.protocols.iter().map(|(name, _)| name);
            names.find(|name| is_common(name))
        });
        most_frequent(votes).cloned()
    }

    /// Whether all members have joined and no given-out member id is unused.
    pub(crate) fn all_have_joined(&self) -> bool {
        let mut members = self.members.values();
        self.pending.is_empty() && members.all(|member| member.waiting_join.is_some())
    }

    pub(crate) fn joining_member_count(&self) -> usize {
        let waiting = |member: &&Member| member.waiting_join.is_some();
        self.members.values().filter(waiting).count()
    }

    /// The longest rebalance timeout of all members.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        let timeouts = self.members.values().map(|it| it.rebalance_timeout_ms);
        timeouts.max().unwrap_or(0)
    }

    /// Makes a joined member the leader if the current leader has not joined. Returns whether a
    /// joined member leads.
    pub(crate) fn elect_joined_leader(&mut self) -> bool {
        let Some(leader) = &self.leader else {
            return false;
        };
        let has_joined = |member: &Member| member.waiting_join.is_some();
        if self.members.get(leader).is_some_and(has_joined) {
            return true;
        }
        let joined = self.members.iter().find(|(_, member)| has_joined(member));
        match joined.map(|(id, _)| id.clone()) {
            Some(id) => {
                self.leader = Some(id);
                true
            }
            None => false,
        }
    }

    /// Starts the next generation with the current members.
    pub(crate) fn start_next_generation(&mut self, now_ms: i64) {
        self.generation = self.generation.wrapping_add(1);
        self.pending_sync_members.clear();
        self.initial_rebalance = None;
        if self.members.is_empty() {
            self.protocol = None;
            self.leader = None;
            self.transition_to(ClassicGroupState::Empty, now_ms);
        } else {
            self.protocol = self.select_protocol();
            for member in self.members.values_mut() {
                member.assignment = Bytes::new();
            }
            self.transition_to(ClassicGroupState::CompletingRebalance, now_ms);
        }
        self.subscribed = self.compute_subscribed();
    }

    /// All members with their metadata for the selected protocol, as sent to the leader.
    pub(crate) fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol.as_deref().unwrap_or("");
        let members = self.members.iter().map(|(id, member)| JoinedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            metadata: member.metadata(protocol),
        });
        members.collect()
    }

    /// Describes the group for DescribeGroups. Its protocol and the metadata of its members are
    /// included only while the group is stable.
    pub(crate) fn describe(&self) -> DescribedGroup {
        let is_stable = self.state == ClassicGroupState::Stable;
        let protocol = self.protocol.as_ref().filter(|_| is_stable);
        let members = self.members.iter().map(|(id, member)| DescribedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            client: member.client.clone(),
            metadata: protocol.map(|it| member.metadata(it)).unwrap_or_default(),
            assignment: member.assignment.clone(),
        });
        DescribedGroup {
            state: self.state.name(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol: protocol.cloned().unwrap_or_default(),
            members: members.collect(),
        }
    }

    /// Whether the members are consumers.
    pub(crate) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(subscription::PROTOCOL_TYPE)
    }

    /// Whether a member may be subscribed to this topic. Consumers with unknown subscriptions count
    /// as subscribed to every topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    /// The topics of all subscriptions; `None` if the members are not consumers or a subscription
    /// cannot be decoded.
    pub(crate) fn compute_subscribed(&self) -> Option<BTreeSet<Arc<str>>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        let Some(protocol) = &self.protocol else {
            return self.members.is_empty().then(BTreeSet::new);
        };
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(subscription::subscribed_topics(&member.metadata(protocol)).ok()?);
        }
        Some(topics)
    }
}

/// The most frequent of these names. The alphabetically first name wins a tie.
pub(super) fn most_frequent<'a>(names: impl Iterator<Item = &'a Arc<str>>) -> Option<&'a Arc<str>> {
    let mut counts: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    let most = counts.values().copied().max()?;
    let winner = counts.into_iter().find(|(_, count)| *count == most);
    winner.map(|(name, _)| name)
}

/// Whether at least one of these protocols is supported by every member. Linear in the number of
/// names, since a request may list a million protocols.
pub(crate) fn share_a_protocol<'a, M>(
    protocols: impl Iterator<Item = &'a str>,
    members: impl Iterator<Item = M>,
) -> bool
where
    M: Iterator<Item = &'a str>,
{
    // Counts for each protocol how many of the members so far support it.
    let mut supporters: HashMap<&str, usize> = protocols.map(|name| (name, 0)).collect();
    let mut count = 0;
    for names in members {
        for name in names {
            if let Some(supported) = supporters.get_mut(name).filter(|it| **it == count) {
                *supported += 1;
            }
        }
        count += 1;
    }
    supporters.into_values().any(|supported| supported == count)
}
