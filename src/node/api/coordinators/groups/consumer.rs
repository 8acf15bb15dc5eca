//! ConsumerGroupHeartbeat: versions 0-1. ConsumerGroupDescribe: versions 0-1. Both belong to the
//! consumer group protocol of KIP-848.
//!
//! - ConsumerGroupHeartbeat: v1 member ids chosen by the client, subscriptions by regular
//!   expression
//! - ConsumerGroupDescribe: v1 the protocol of each member (KIP-1099)
//! - Both are refused with UNSUPPORTED_VERSION while the feature group.version is 0, or if
//!   `group.coordinator.rebalance.protocols` does not include `consumer`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment as DescribedAssignment, DescribedGroup, Member,
    TopicPartitions as DescribedPartitions,
};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, GroupId,
};
use kafka_protocol::protocol::StrBytes;

use super::described::{authorize_assigned_topics, describe_groups};
use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{specific_error_message, stored_text, to_arc_str, topic_name};
use barnabas_base::TopicId;
use barnabas_coordinator::group::requests::{
    ConsumerHeartbeat, ConsumerHeartbeatResult, DescribeConsumerGroups, DescribedConsumer,
    DescribedConsumerGroup,
};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::features::GROUP_VERSION;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

/// Refuses a request while the consumer group protocol is disabled. At `group.version` 0, a broker
/// that cannot load the records of consumer groups may run in the cluster.
fn check_protocol_enabled(ctx: &RequestContext) -> Result<(), Refusal> {
    let config = ctx.node.options.startup_config();
    if config.serves_group_protocol("consumer")
        && ctx.image().features.feature_level(GROUP_VERSION) > 0
    {
        Ok(())
    } else {
        Err(ErrorCode::UnsupportedVersion.into())
    }
}

/// Handles the heartbeat of a member, which also joins and leaves the group this way.
pub(crate) async fn heartbeat(
    ctx: RequestContext,
    request: Arc<ConsumerGroupHeartbeatRequest>,
) -> Result<Reply<ConsumerGroupHeartbeatResponse>, Refusal> {
    check_protocol_enabled(&ctx)?;
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    let topics = request.subscribed_topic_names.as_ref();
    for topic in topics.into_iter().flatten() {
        ctx.authorize(Operation::Describe, Resource::Topic(topic))?;
    }
    // Memory is checked only for a heartbeat with these fields, which the group stores. A negative
    // epoch leaves the group, and epoch 0 joins it.
    let has_texts =
        topics.is_some() || request.subscribed_topic_regex.is_some() || request.rack_id.is_some();
    if request.member_epoch >= 0 && has_texts {
        ctx.admit_member(&request.group_id, request.member_epoch == 0)
            .await?;
    }
    let owned = request.topic_partitions.as_ref();
    let to_owned = |it: &OwnedPartitions| (TopicId(it.topic_id.into()), it.partitions.clone());
    let group_request = ConsumerHeartbeat {
        group: to_arc_str(&request.group_id),
        member: to_arc_str(&request.member_id),
        epoch: request.member_epoch,
        instance: request.instance_id.as_ref().map(to_arc_str),
        rack: request.rack_id.as_ref().map(to_arc_str),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topics: topics.map(|names| names.iter().map(|name| to_arc_str(name)).collect()),
        regex: request.subscribed_topic_regex.as_ref().map(to_arc_str),
        assignor: request.server_assignor.as_ref().map(to_arc_str),
        owned: owned.map(|topics| topics.iter().map(to_owned).collect()),
        client: ctx.client(),
        must_have_id: ctx.version >= 1,
        visible_topics: ctx.visible_topics(),
    };
    let group = group_request.group.clone();
    let heartbeat = ctx.broker.groups.send(&group, group_request).await??;
    Ok(heartbeat_response(&heartbeat).into())
}

fn heartbeat_response(heartbeat: &ConsumerHeartbeatResult) -> ConsumerGroupHeartbeatResponse {
    let assignment = heartbeat.assignment.as_ref().map(|assignment| {
        let topics = assignment.iter().map(|(topic, partitions)| {
            TopicPartitions::default()
                .with_topic_id(topic.0.into())
                .with_partitions(partitions.iter().copied().collect())
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(stored_text(&heartbeat.member)))
        .with_member_epoch(heartbeat.epoch)
        .with_heartbeat_interval_ms(heartbeat.interval_ms)
        .with_assignment(assignment)
}

impl Refuse<CoordinatorApis> for ConsumerGroupDescribeRequest {
    type Response = ConsumerGroupDescribeResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> ConsumerGroupDescribeResponse {
        let groups = self.group_ids.iter();
        let groups = groups.map(|group| refused_group(group, refusal));
        ConsumerGroupDescribeResponse::default().with_groups(groups.collect())
    }
}

pub(crate) async fn describe(
    ctx: RequestContext,
    request: Arc<ConsumerGroupDescribeRequest>,
) -> Result<Reply<ConsumerGroupDescribeResponse>, Refusal> {
    check_protocol_enabled(&ctx)?;
    let describe = |groups| DescribeConsumerGroups { groups };
    let described = describe_groups(&ctx, &request.group_ids, describe).await;
    let described = described.into_iter().map(|(id, described)| {
        let visible = described.and_then(|group| {
            let members = group.members.iter();
            let topics = members.flat_map(|it| it.assigned.keys().chain(it.target.keys()));
            authorize_assigned_topics(&ctx, topics).map(|()| described_group(&ctx, &id, &group))
        });
        match visible {
            Err(refusal) => refused_group(&id, &refusal),
            Ok(group) => {
                let requested = request.include_authorized_operations;
                group.with_authorized_operations(ctx.operations_if(requested, Resource::Group(&id)))
            }
        }
    });
    Ok(ConsumerGroupDescribeResponse::default()
        .with_groups(described.collect())
        .into())
}

fn refused_group(id: &GroupId, refusal: &Refusal) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(id.clone())
        .with_error_code(refusal.code.code())
        .with_error_message(specific_error_message(refusal))
}

fn described_group(
    ctx: &RequestContext,
    id: &GroupId,
    group: &DescribedConsumerGroup,
) -> DescribedGroup {
    let members = group
        .members
        .iter()
        .map(|it| described_member(ctx.version, ctx.image(), it));
    DescribedGroup::default()
        .with_group_id(id.clone())
        .with_group_state(StrBytes::from_static_str(group.state))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.assignment_epoch)
        .with_assignor_name(stored_text(&group.assignor))
        .with_members(members.collect())
}

fn described_member(version: i16, image: &MetadataImage, member: &DescribedConsumer) -> Member {
    let topics = member.topics.iter().map(|name| stored_text(name).into());
    let mut described = Member::default()
        .with_member_id(stored_text(&member.member))
        .with_instance_id(member.instance.as_ref().map(stored_text))
        .with_rack_id(member.rack.as_ref().map(stored_text))
        .with_member_epoch(member.epoch)
        .with_client_id(stored_text(&member.client.id))
        .with_client_host(stored_text(&member.client.host))
        .with_subscribed_topic_names(topics.collect())
        .with_subscribed_topic_regex(member.regex.as_ref().map(stored_text))
        .with_assignment(described_assignment(image, &member.assigned))
        .with_target_assignment(described_assignment(image, &member.target));
    if version >= 1 {
        // 0 stands for a classic member, and 1 for one of the consumer protocol.
        described.member_type = i8::from(!member.is_classic);
    }
    described
}

/// Converts an assignment for a response and adds the topic names. Deleted topics are omitted.
fn described_assignment(
    image: &MetadataImage,
    owned: &BTreeMap<TopicId, BTreeSet<i32>>,
) -> DescribedAssignment {
    let topics = owned.iter().filter_map(|(id, partitions)| {
        let topic = image.topics.topic_by_id(*id)?;
        let described = DescribedPartitions::default()
            .with_topic_id(id.0.into())
            .with_topic_name(topic_name(&topic.name))
            .with_partitions(partitions.iter().copied().collect());
        Some(described)
    });
    DescribedAssignment::default().with_topic_partitions(topics.collect())
}
