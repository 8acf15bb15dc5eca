//! StreamsGroupDescribe: versions 0-1. StreamsGroupTopologyDescriptionUpdate: version 0. Both are
//! refused with UNSUPPORTED_VERSION while the cluster does not serve streams groups (KIP-1071).
//!
//! Descriptions of topologies (KIP-1331) need a plug-in in Kafka. The responses are those of a broker
//! without one.

use std::sync::Arc;

use kafka_protocol::messages::{
    GroupId, StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
};

use super::classic::distinct_groups;
use super::described::describe_groups;
use crate::table::AdminApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{to_arc_str, to_str_bytes};
use barnabas_api_coordinators::groups::streams::message_of;
use barnabas_api_coordinators::groups::streams_level::check_enabled;
use barnabas_coordinator::group::requests::DescribeStreamsGroups;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::streams_describe::{
    DESCRIPTION_NOT_STORED, DescribedGroup, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse,
};
use barnabas_security::acl::{Operation, Resource};

impl Refuse<AdminApis> for StreamsGroupDescribeRequest {
    type Response = StreamsGroupDescribeResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> Self::Response {
        let groups = self.group_ids.iter().cloned();
        StreamsGroupDescribeResponse {
            groups: groups.map(|id| refused_group(id, refusal)).collect(),
            ..Default::default()
        }
    }
}

pub(crate) async fn describe(
    ctx: RequestContext,
    request: Arc<StreamsGroupDescribeRequest>,
) -> Result<Reply<StreamsGroupDescribeResponse>, Refusal> {
    check_enabled(&ctx)?;
    let ids = Vec::from_iter(request.group_ids.iter().map(|id| GroupId(to_str_bytes(id))));
    let describe = |groups| DescribeStreamsGroups { groups };
    // A description is much larger than a group id, so a repeated id is described only once.
    let found = describe_groups(&ctx, &distinct_groups(&ids), describe).await;
    let groups = found.into_iter().map(|(id, found)| {
        match found.and_then(|group| authorize_topics(&ctx, group)) {
            Err(refusal) => refused_group(to_arc_str(&id), &refusal),
            Ok(mut group) => {
                let requested = request.include_authorized_operations;
                group.authorized_operations = ctx.operations_if(requested, Resource::Group(&id));
                if request.include_topology_description {
                    group.topology_description_status = DESCRIPTION_NOT_STORED;
                }
                group
            }
        }
    });
    let response = StreamsGroupDescribeResponse {
        groups: groups.collect(),
        ..Default::default()
    };
    Ok(response.into())
}

/// Returns the description of a group if the client may see all topics of its topology.
fn authorize_topics(
    ctx: &RequestContext,
    group: DescribedGroup,
) -> Result<DescribedGroup, Refusal> {
    let subtopologies = group.topology.iter().flat_map(|it| &it.subtopologies);
    let is_visible = subtopologies.flatten().all(|it| {
        let internal = it.repartition_source_topics.iter();
        let internal = internal
            .chain(&it.state_changelog_topics)
            .map(|it| &it.name);
        let mut names = internal
            .chain(&it.source_topics)
            .chain(&it.repartition_sink_topics);
        names.all(|name| ctx.may(Operation::Describe, Resource::Topic(name)))
    });
    let words = "The described group uses topics that the client is not authorized to describe.";
    if is_visible {
        Ok(group)
    } else {
        Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, words))
    }
}

fn refused_group(group_id: Arc<str>, refusal: &Refusal) -> DescribedGroup {
    DescribedGroup {
        error_code: refusal.code.code(),
        error_message: message_of(refusal),
        group_id,
        ..DescribedGroup::default()
    }
}

impl Refuse<AdminApis> for StreamsGroupTopologyDescriptionUpdateRequest {
    type Response = StreamsGroupTopologyDescriptionUpdateResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> Self::Response {
        StreamsGroupTopologyDescriptionUpdateResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(message_of(refusal).map(Into::into))
    }
}

/// Members send a description only if a heartbeat asks for one, which never happens here.
pub(crate) async fn update_description(
    ctx: RequestContext,
    request: Arc<StreamsGroupTopologyDescriptionUpdateRequest>,
) -> Result<Reply<StreamsGroupTopologyDescriptionUpdateResponse>, Refusal> {
    check_enabled(&ctx)?;
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    let words = "The broker has no streams group topology description plugin configured.";
    Err(Refusal::new(ErrorCode::UnsupportedVersion, words))
}
