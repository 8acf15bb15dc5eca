//! StreamsGroupHeartbeat: versions 0-1. StreamsGroupDescribe: versions 0-1.
//! StreamsGroupTopologyDescriptionUpdate: version 0. All belong to streams groups (KIP-1071), and are
//! refused with UNSUPPORTED_VERSION while the cluster does not serve these.
//!
//! Descriptions of topologies (KIP-1331) need a plug-in in Kafka. The responses are those of a broker
//! without one.

use std::collections::HashSet;
use std::sync::Arc;

use kafka_protocol::messages::{
    GroupId, StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
};

use super::classic::distinct_groups;
use super::described::describe_groups;
use super::streams_level::{self, check_enabled};
use super::streams_topics;
use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{to_arc_str, to_str_bytes};
use barnabas_coordinator::group::requests::{DescribeStreamsGroups, StreamsHeartbeat};
use barnabas_coordinator::group::streams::check_heartbeat;
use barnabas_metadata::names::validate_topic_name;
use barnabas_metadata::own_topics::is_coordinator_topic;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::streams::Topology;
use barnabas_protocol::messages::streams_describe::{
    DESCRIPTION_NOT_STORED, DescribedGroup, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse,
};
use barnabas_protocol::messages::streams_heartbeat::{
    StatusCode, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use barnabas_protocol::text::STRING_BYTES_MAX;
use barnabas_security::acl::{Operation, Resource};

impl Refuse<CoordinatorApis> for StreamsGroupHeartbeatRequest {
    type Response = StreamsGroupHeartbeatResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> Self::Response {
        StreamsGroupHeartbeatResponse {
            error_code: refusal.code.code(),
            error_message: message_of(refusal),
            ..Default::default()
        }
    }
}

/// Handles the heartbeat of a member, which also joins and leaves the group this way.
pub(crate) async fn heartbeat(
    ctx: RequestContext,
    request: Arc<StreamsGroupHeartbeatRequest>,
) -> Result<Reply<StreamsGroupHeartbeatResponse>, Refusal> {
    check_enabled(&ctx).inspect_err(|_| streams_level::log_refused_member(&ctx))?;
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    if let Some(topology) = &request.topology {
        check_topics(&ctx, topology)?;
    }
    check_heartbeat(&request)?;
    // Memory is checked only for a join (epoch 0) or a heartbeat with these fields.
    let has_texts = request.client_tags.is_some()
        || request.rack_id.is_some()
        || request.process_id.is_some()
        || request.user_endpoint.is_some();
    if request.member_epoch == 0 || (request.member_epoch > 0 && has_texts) {
        ctx.admit_member(&request.group_id, request.member_epoch == 0)
            .await?;
    }

    let group_request = StreamsHeartbeat {
        message: request.clone(),
        client: ctx.client(),
        supports_tag_status: ctx.version >= 1,
    };
    let result = ctx
        .broker
        .groups
        .send(&request.group_id, group_request)
        .await??;
    if request.member_epoch >= 0 {
        streams_level::raise_if_missing(&ctx).await;
    }
    let mut response = result.response;
    let missing = result.missing_topics;
    for status in response.status.iter_mut().flatten() {
        if status.status_code == StatusCode::MissingInternalTopics as i8 {
            let interval_ms = response.heartbeat_interval_ms;
            let remark = streams_topics::start_creation(&ctx, &missing, interval_ms);
            status.status_detail.extend(remark);
        }
        shorten(&mut status.status_detail);
    }
    Ok(response.into())
}

/// Checks the names of all topics of a topology, and that the client may see them.
fn check_topics(ctx: &RequestContext, topology: &Topology) -> Result<(), Refusal> {
    let mut seen = HashSet::new();
    let names = topology.subtopologies.iter().flat_map(|it| {
        let named = it.source_topics.iter().chain(&it.repartition_sink_topics);
        named.chain(it.internal_topics().map(|topic| &topic.name))
    });
    let names = Vec::from_iter(names.map(|name| &**name).filter(|name| seen.insert(*name)));
    let list = |is_wrong: fn(&str) -> bool| {
        let wrong = Vec::from_iter(names.iter().copied().filter(|name| is_wrong(name)));
        (!wrong.is_empty()).then(|| wrong.join(","))
    };
    let words = if let Some(names) = list(is_coordinator_topic) {
        format!("Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited.")
    } else if let Some(names) = list(|name| validate_topic_name(name).is_err()) {
        format!("Topic names {names} are not valid topic names.")
    } else {
        let authorize = |name| ctx.authorize(Operation::Describe, Resource::Topic(name));
        return Ok(names.into_iter().try_for_each(authorize)?);
    };
    Err(Refusal::new(ErrorCode::StreamsInvalidTopology, words))
}

impl Refuse<CoordinatorApis> for StreamsGroupDescribeRequest {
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

impl Refuse<CoordinatorApis> for StreamsGroupTopologyDescriptionUpdateRequest {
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

fn message_of(refusal: &Refusal) -> Option<String> {
    let mut message = refusal.message.as_deref()?.to_owned();
    shorten(&mut message);
    Some(message)
}

/// Cuts a text that quotes a request to the length that clients can decode.
fn shorten(text: &mut String) {
    text.truncate(text.floor_char_boundary(STRING_BYTES_MAX));
}
