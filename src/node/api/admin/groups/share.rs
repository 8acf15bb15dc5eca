//! ShareGroupDescribe: version 1. It is refused with UNSUPPORTED_VERSION while the cluster does not
//! serve share groups (KIP-932).

use std::sync::Arc;

use kafka_protocol::messages::share_group_describe_response::{
    Assignment as DescribedAssignment, DescribedGroup, Member,
    TopicPartitions as DescribedPartitions,
};
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use kafka_protocol::protocol::StrBytes;

use super::classic::distinct_groups;
use super::described::{authorize_assigned_topics, describe_groups};
use crate::table::AdminApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{specific_error_message, stored_text, topic_name};
use barnabas_api_coordinators::groups::share::check_enabled;
use barnabas_coordinator::group::requests::{
    DescribeShareGroups, DescribedShareGroup, DescribedShareMember,
};
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::Refusal;
use barnabas_security::acl::Resource;

impl Refuse<AdminApis> for ShareGroupDescribeRequest {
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
