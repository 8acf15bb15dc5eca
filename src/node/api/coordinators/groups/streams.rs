//! StreamsGroupHeartbeat: versions 0-1. It is refused with UNSUPPORTED_VERSION while the cluster does
//! not serve streams groups (KIP-1071).

use std::collections::HashSet;
use std::sync::Arc;

use super::streams_level::{self, check_enabled};
use super::streams_topics;
use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_coordinator::group::requests::StreamsHeartbeat;
use barnabas_coordinator::group::streams::check_heartbeat;
use barnabas_metadata::names::validate_topic_name;
use barnabas_metadata::own_topics::is_coordinator_topic;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::streams::Topology;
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

/// The message of a refusal, cut to the length that clients can decode.
pub fn message_of(refusal: &Refusal) -> Option<String> {
    let mut message = refusal.message.as_deref()?.to_owned();
    shorten(&mut message);
    Some(message)
}

/// Cuts a text that quotes a request to the length that clients can decode.
fn shorten(text: &mut String) {
    text.truncate(text.floor_char_boundary(STRING_BYTES_MAX));
}
