//! The classic protocol. The member gives up all its partitions before it joins, which cooperative
//! members of the same group accept.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::{GroupMember, GroupProtocol};
use crate::Cluster;
use crate::consumer::assignors::{Assignor, Member};
use crate::consumer::error::ConsumerError;
use crate::consumer::records::PartitionKey;
use crate::consumer::subscription::topics_of;
use crate::names::string;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::subscription::{Assignment, NamedPartitions, PROTOCOL_TYPE, Subscription};

impl GroupMember {
    pub(super) async fn send_classic_heartbeat(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<(), ConsumerError> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(self.epoch.unwrap_or(-1))
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id());
        let response = self.coordinator.call(cluster, &request, i16::MAX).await?;
        self.schedule_heartbeat();
        self.check_classic(response.error_code).map(drop)
    }

    fn schedule_heartbeat(&mut self) {
        if let GroupProtocol::Classic {
            heartbeat_interval, ..
        } = self.options.protocol
        {
            self.next_heartbeat = clock::now() + heartbeat_interval;
        }
    }

    /// Sends JoinGroup and SyncGroup, which wait for the other members. Returns the assigned
    /// partitions, or `None` if the member must join again.
    pub(super) async fn join_and_sync(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<Option<BTreeSet<PartitionKey>>, ConsumerError> {
        let mut joined = self.send_join(cluster).await?;
        if joined.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = joined.member_id;
            joined = self.send_join(cluster).await?;
        }
        if !self.check_classic(joined.error_code)? {
            return Ok(None);
        }
        self.id = joined.member_id.clone();
        self.epoch = None;
        let assignments = if joined.leader == joined.member_id && !joined.skip_assignment {
            assign(cluster, &joined).await?
        } else {
            Vec::new()
        };
        let request = SyncGroupRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(joined.generation_id)
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id())
            .with_protocol_type(Some(string(PROTOCOL_TYPE)))
            .with_protocol_name(joined.protocol_name)
            .with_assignments(assignments);
        let wait = self.rebalance_timeout();
        let synced = self
            .coordinator
            .call_and_wait(cluster, &request, i16::MAX, wait)
            .await?;
        if !self.check_classic(synced.error_code)? {
            return Ok(None);
        }
        self.epoch = Some(joined.generation_id);
        self.must_rebalance = false;
        self.schedule_heartbeat();
        let assignment = Assignment::decode(&synced.assignment).unwrap_or_default();
        Ok(Some(keys_of(&assignment.assigned_partitions)))
    }

    async fn send_join(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<JoinGroupResponse, ConsumerError> {
        let mut request = JoinGroupRequest::default()
            .with_group_id(self.group_id())
            .with_rebalance_timeout_ms(self.options.rebalance_timeout_ms)
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id())
            .with_protocol_type(string(PROTOCOL_TYPE));
        if let GroupProtocol::Classic {
            assignors,
            session_timeout_ms,
            ..
        } = &self.options.protocol
        {
            let subscription = Subscription {
                topics: self
                    .subscription
                    .names(&self.topics)
                    .into_iter()
                    .map(Arc::from)
                    .collect(),
                generation_id: -1,
                ..Subscription::default()
            };
            let metadata = Bytes::from(subscription.encode());
            let protocol = |assignor: &Assignor| {
                JoinGroupRequestProtocol::default()
                    .with_name(string(assignor.name()))
                    .with_metadata(metadata.clone())
            };
            request.protocols = assignors.iter().map(protocol).collect();
            request.session_timeout_ms = *session_timeout_ms;
        }
        let wait = self.rebalance_timeout();
        self.coordinator
            .call_and_wait(cluster, &request, i16::MAX, wait)
            .await
    }

    fn rebalance_timeout(&self) -> Duration {
        Duration::from_millis(self.options.rebalance_timeout_ms.unsigned_abs().into())
    }

    pub(super) async fn leave_classic_group(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<(), ConsumerError> {
        // A static member does not leave, so that it keeps its partitions across a restart.
        if self.options.instance_id.is_some() {
            return Ok(());
        }
        let member = MemberIdentity::default()
            .with_member_id(self.id.clone())
            .with_reason(Some(string("the consumer is being closed")));
        let request = LeaveGroupRequest::default()
            .with_group_id(self.group_id())
            .with_members(vec![member]);
        let response = self.coordinator.call(cluster, &request, i16::MAX).await?;
        self.check_classic(response.error_code).map(drop)
    }

    /// Returns whether a request has succeeded. Otherwise the member must join again.
    fn check_classic(&mut self, code: i16) -> Result<bool, ConsumerError> {
        match self.coordinator.check(code) {
            Ok(()) => return Ok(true),
            // The generation stays valid for a last commit.
            Err(ErrorCode::RebalanceInProgress) => self.must_rebalance = true,
            Err(ErrorCode::IllegalGeneration) => self.lose_membership(),
            Err(ErrorCode::UnknownMemberId) => {
                self.id = StrBytes::default();
                self.lose_membership();
            }
            Err(code) => return Err(ConsumerError::Group(code)),
        }
        Ok(false)
    }
}

/// Assigns the partitions of the subscribed topics to the members of the group.
async fn assign(
    cluster: &mut Cluster,
    joined: &JoinGroupResponse,
) -> Result<Vec<SyncGroupRequestAssignment>, ConsumerError> {
    let name = joined.protocol_name.as_deref().unwrap_or_default();
    let assignor = Assignor::ALL.into_iter().find(|it| it.name() == name);
    let assignor = assignor.ok_or(ConsumerError::Group(ErrorCode::InconsistentGroupProtocol))?;
    let mut joiners: Vec<_> = joined.members.iter().collect();
    // Static members come first, in the order of their instance ids.
    joiners.sort_by_key(|it| {
        (
            it.group_instance_id.is_none(),
            it.group_instance_id.clone(),
            it.member_id.clone(),
        )
    });
    let members = joiners.iter().map(|it| {
        let (_, subscription) = Subscription::decode(&it.metadata).unwrap_or_default();
        Member {
            owned: keys_of(&subscription.owned_partitions),
            topics: subscription.topics,
        }
    });
    let members: Vec<Member> = members.collect();
    let names: BTreeSet<&str> = members
        .iter()
        .flat_map(|it| &it.topics)
        .map(|it| &**it)
        .collect();
    let metadata = cluster.metadata(Some(&Vec::from_iter(names))).await?;
    let assigned = assignor.assign(&members, &topics_of(&metadata));
    let encoded = joiners.iter().zip(assigned).map(|(member, partitions)| {
        let topics = partitions
            .chunk_by(|a, b| a.0 == b.0)
            .map(|of_topic| NamedPartitions {
                topic: of_topic[0].0.as_str().into(),
                partitions: of_topic.iter().map(|it| it.1).collect(),
            });
        let assignment = Assignment {
            assigned_partitions: topics.collect(),
            user_data: None,
        };
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(Bytes::from(assignment.encode(0)))
    });
    Ok(encoded.collect())
}

fn keys_of(topics: &[NamedPartitions]) -> BTreeSet<PartitionKey> {
    let keys = topics.iter().flat_map(|it| {
        it.partitions
            .iter()
            .map(|index| (it.topic.to_string(), *index))
    });
    keys.collect()
}
