//! ShareGroupHeartbeat: version 1. ShareGroupDescribe: version 1. Both belong to share groups
//! (KIP-932), and are refused with UNSUPPORTED_VERSION while the cluster does not serve these.

use std::sync::{Arc, LazyLock};

use kafka_protocol::messages::share_group_describe_response::{
    Assignment as DescribedAssignment, DescribedGroup, Member,
    TopicPartitions as DescribedPartitions,
};
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::classic::distinct_groups;
use super::described::{authorize_assigned_topics, describe_groups};
use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{specific_error_message, stored_text, to_arc_str, topic_name};
use barnabas_base::logging::warn;
use barnabas_coordinator::group::requests::{
    DescribeShareGroups, DescribedShareGroup, DescribedShareMember, ShareHeartbeat,
};
use barnabas_coordinator::share_settings::serves_share_groups;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::features::SHARE_VERSION;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

const LOGGER: &str = "barnabas::api::groups::share";

/// The length of a UUID with hyphens.
const MEMBER_ID_LENGTH_MAX: usize = 36;

/// Refuses a request while share groups are disabled.
pub(super) fn check_enabled(ctx: &RequestContext) -> Result<(), ErrorCode> {
    if serves_share_groups(ctx.image(), ctx.node.options.startup_config()) {
        Ok(())
    } else {
        Err(ErrorCode::UnsupportedVersion)
    }
}

/// Logs what enables share groups, at most once a minute.
fn log_refused_member() {
    static LOG: LazyLock<NodeDenialLog> = LazyLock::new(NodeDenialLog::default);
    if LOG.is_due() {
        warn!(
            "a member of a share group is refused while {SHARE_VERSION} is 0; to change that, run \
             `barnabas features --bootstrap-server HOST:PORT upgrade --feature {SHARE_VERSION}=1`"
        );
    }
}

/// Handles the heartbeat of a member, which also joins and leaves the group this way.
pub(crate) async fn heartbeat(
    ctx: RequestContext,
    request: Arc<ShareGroupHeartbeatRequest>,
) -> Result<Reply<ShareGroupHeartbeatResponse>, Refusal> {
    check_enabled(&ctx).inspect_err(|_| log_refused_member())?;
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    if !(1..=MEMBER_ID_LENGTH_MAX).contains(&request.member_id.encode_utf16().count()) {
        return Err(ErrorCode::InvalidRequest.into());
    }
    let topics = request.subscribed_topic_names.as_ref();
    for topic in topics.into_iter().flatten() {
        ctx.authorize(Operation::Describe, Resource::Topic(topic))?;
    }
    // Memory is checked only for a heartbeat with these fields, which the group stores. A negative
    // epoch leaves the group, and epoch 0 joins it.
    if request.member_epoch >= 0 && (topics.is_some() || request.rack_id.is_some()) {
        ctx.admit_member(&request.group_id, request.member_epoch == 0)
            .await?;
    }
    let group_request = ShareHeartbeat {
        group: to_arc_str(&request.group_id),
        member: to_arc_str(&request.member_id),
        epoch: request.member_epoch,
        rack: request.rack_id.as_ref().map(to_arc_str),
        topics: topics.map(|names| names.iter().map(|name| to_arc_str(name)).collect()),
        client: ctx.client(),
        may_wait: true,
        is_repeated: false,
    };
    let result = ctx.broker.groups.share_heartbeat(group_request).await?;
    let assignment = result.assignment.map(|assignment| {
        let topics = assignment.into_iter().map(|(topic, partitions)| {
            TopicPartitions::default()
                .with_partitions(Vec::from_iter(partitions))
                .with_topic_id(topic.0.into())
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    let interval_ms = i32::try_from(result.interval.as_millis()).unwrap_or(i32::MAX);
    Ok(ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(request.member_id.clone()))
        .with_member_epoch(result.epoch)
        .with_heartbeat_interval_ms(interval_ms)
        .with_assignment(assignment)
        .into())
}

impl Refuse<CoordinatorApis> for ShareGroupDescribeRequest {
    type Response = ShareGroupDescribeResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> ShareGroupDescribeResponse {
        let groups = self.group_ids.iter().map(|id| refused_group(id, refusal));
        ShareGroupDescribeResponse::default().with_groups(groups.collect())
    }
}

pub(crate) async fn describe(
    ctx: RequestContext,
    request: Arc<ShareGroupDescribeRequest>,
) -> Result<Reply<ShareGroupDescribeResponse>, Refusal> {
    check_enabled(&ctx)?;
    let describe = |groups| DescribeShareGroups { groups };
    // A description is much larger than a group id, so a repeated id is described only once.
    let found = describe_groups(&ctx, &distinct_groups(&request.group_ids), describe).await;
    let groups = found.into_iter().map(|(id, found)| {
        let described = found.and_then(|group| described_group(&ctx, &id, &group));
        let requested = request.include_authorized_operations && described.is_ok();
        described
            .unwrap_or_else(|refusal| refused_group(&id, &refusal))
            .with_authorized_operations(ctx.operations_if(requested, Resource::Group(&id)))
    });
    Ok(ShareGroupDescribeResponse::default()
        .with_groups(groups.collect())
        .into())
}

fn refused_group(id: &GroupId, refusal: &Refusal) -> DescribedGroup {
    DescribedGroup::default()
        .with_error_code(refusal.code.code())
        .with_error_message(specific_error_message(refusal))
        .with_group_id(id.clone())
}

fn described_group(
    ctx: &RequestContext,
    id: &GroupId,
    group: &DescribedShareGroup,
) -> Result<DescribedGroup, Refusal> {
    let members = group.members.iter();
    authorize_assigned_topics(ctx, members.clone().flat_map(|it| it.assigned.keys()))?;
    Ok(DescribedGroup::default()
        .with_group_id(id.clone())
        .with_group_state(StrBytes::from_static_str(group.state))
        .with_assignor_name(StrBytes::from_static_str(group.assignor))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.assignment_epoch)
        .with_members(Vec::from_iter(
            members.map(|it| described_member(ctx.image(), it)),
        )))
}

/// Deleted topics are omitted from the assignment.
fn described_member(image: &MetadataImage, member: &DescribedShareMember) -> Member {
    let assigned = member.assigned.iter().filter_map(|(id, partitions)| {
        let described = DescribedPartitions::default()
            .with_topic_name(topic_name(&image.topics.topic_by_id(*id)?.name))
            .with_topic_id(id.0.into());
        Some(described.with_partitions(partitions.iter().copied().collect()))
    });
    Member::default()
        .with_member_id(stored_text(&member.member))
        .with_member_epoch(member.epoch)
        .with_rack_id(member.rack.as_ref().map(stored_text))
        .with_client_id(stored_text(&member.client.id))
        .with_client_host(stored_text(&member.client.host))
        .with_subscribed_topic_names(
            member
                .topics
                .iter()
                .map(|it| stored_text(it).into())
                .collect(),
        )
        .with_assignment(DescribedAssignment::default().with_topic_partitions(assigned.collect()))
}
