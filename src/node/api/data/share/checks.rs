//! The checks and errors of both ShareFetch and ShareAcknowledge.

use barnabas_api_common::context::RequestContext;
use barnabas_api_common::errors::partition_error;
use barnabas_base::{NodeId, TopicId};
use barnabas_coordinator::share_settings::{ShareSettings, serves_share_groups};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::share_acknowledge::{LeaderIdAndEpoch, NodeEndpoint};
use barnabas_security::acl::{Operation, Resource};
use barnabas_share::failure::Failure;
use barnabas_share::session::PartitionId;

/// The length of a member id, in the units of Java's strings.
const MEMBER_ID_LEN: std::ops::RangeInclusive<usize> = 1..=36;

/// Checks the feature, the permission for the group and the member id. Returns both ids.
pub(super) fn check_member<'a>(
    ctx: &RequestContext,
    group: Option<&'a str>,
    member: Option<&'a str>,
) -> Result<(&'a str, &'a str), ErrorCode> {
    if !serves_share_groups(ctx.image(), ctx.node.options.startup_config()) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let group = group.ok_or(ErrorCode::InvalidRequest)?;
    ctx.authorize(Operation::Read, Resource::Group(group))?;
    let member = member.filter(|it| MEMBER_ID_LEN.contains(&it.encode_utf16().count()));
    Ok((group, member.ok_or(ErrorCode::InvalidRequest)?))
}

/// Checks partitions in the order of their topics, with one decision and log line for each topic.
pub(super) struct PartitionChecks<'a> {
    ctx: &'a RequestContext,
    /// The previous topic, with the result of its authorization.
    decided: Option<(TopicId, Result<(), ErrorCode>)>,
}

impl<'a> PartitionChecks<'a> {
    pub(super) fn new(ctx: &'a RequestContext) -> Self {
        Self { ctx, decided: None }
    }

    /// Fails unless the topic exists, the client may read it, and it has the partition.
    pub(super) fn check(&mut self, (id, index): PartitionId) -> Result<(), ErrorCode> {
        let topic = self.ctx.image().topics.topic_by_id(id);
        let topic = topic.ok_or(ErrorCode::UnknownTopicId)?;
        let decision = match self.decided {
            Some((decided, decision)) if decided == id => decision,
            Some(_) | None => self
                .ctx
                .authorize(Operation::Read, Resource::Topic(&topic.name)),
        };
        self.decided = Some((id, decision));
        decision?;
        if topic.partitions.contains_key(&index) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownTopicOrPartition)
        }
    }
}

pub(super) fn to_refusal(failure: Failure) -> Refusal {
    match failure {
        Failure::Partition(fault) => partition_error(fault).into(),
        Failure::Refused(refusal) => refusal,
    }
}

pub(super) fn lock_timeout_ms(settings: &ShareSettings) -> i32 {
    i32::try_from(settings.lock_duration.as_millis()).unwrap_or(i32::MAX)
}

/// Collects the leaders to which a response refers its client (KIP-951).
#[derive(Default)]
pub(super) struct Referrals(Vec<NodeId>);

impl Referrals {
    /// The field `CurrentLeader` of a partition with this error code.
    pub(super) fn leader_for(
        &mut self,
        ctx: &RequestContext,
        (topic, index): PartitionId,
        error_code: i16,
    ) -> LeaderIdAndEpoch {
        let has_moved = error_code == ErrorCode::NotLeaderOrFollower.code();
        let leader = has_moved.then(|| ctx.broker.replicas.current_leader(topic, index));
        let Some((leader_id, leader_epoch)) = leader.flatten() else {
            return LeaderIdAndEpoch::default();
        };
        if !self.0.contains(&leader_id) {
            self.0.push(leader_id);
        }
        LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        }
    }

    pub(super) fn into_endpoints(self, ctx: &RequestContext) -> Vec<NodeEndpoint> {
        let endpoints = ctx
            .addresses_of(&self.0)
            .into_iter()
            .map(|node| NodeEndpoint {
                node_id: node.id,
                host: node.host,
                port: node.port.into(),
                rack: node.rack,
            });
        endpoints.collect()
    }
}
