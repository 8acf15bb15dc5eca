//! ConsumerGroupDescribe: versions 0-1. It is refused with UNSUPPORTED_VERSION while the consumer
//! group protocol of KIP-848 is disabled.
//!
//! - v1 the protocol of each member (KIP-1099)

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment as DescribedAssignment, DescribedGroup, Member,
    TopicPartitions as DescribedPartitions,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId,
};
use kafka_protocol::protocol::StrBytes;

use super::described::{authorize_assigned_topics, describe_groups};
use crate::table::AdminApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{specific_error_message, stored_text, topic_name};
use barnabas_api_coordinators::groups::consumer::check_protocol_enabled;
use barnabas_base::TopicId;
use barnabas_coordinator::group::requests::{
    DescribeConsumerGroups, DescribedConsumer, DescribedConsumerGroup,
};
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::Refusal;
use barnabas_security::acl::Resource;

impl Refuse<AdminApis> for ConsumerGroupDescribeRequest {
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
