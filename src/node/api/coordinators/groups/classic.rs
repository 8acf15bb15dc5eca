//! APIs of the classic group protocol: JoinGroup: versions 0-9. SyncGroup: versions 0-5.
//! Heartbeat: versions 0-4. LeaveGroup: versions 0-5.
//!
//! - JoinGroup: v1 a separate rebalance timeout · v4 new members join again with the id that they
//!   got (KIP-394) · v5 instance ids (KIP-345) · v6 flexible · v7 protocol type and name · v8 a
//!   reason · v9 SkipAssignment (KIP-814)
//! - SyncGroup: v3 instance ids · v4 flexible · v5 protocol type and name (KIP-559)
//! - LeaveGroup: v3 many members, an error for each · v4 flexible · v5 a reason

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{stored_text, to_arc_str};
use barnabas_coordinator::group::requests::{
    Heartbeat, JoinGroup, JoinResult, LeaveGroup, LeavingMember, SyncGroup, SyncResult,
};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::audit::Change;

/// Copies a name and its data out of a request, so that the request's buffer can be freed.
fn copy_pair(name: &StrBytes, data: &Bytes) -> (Arc<str>, Bytes) {
    (to_arc_str(name), Bytes::copy_from_slice(data))
}

// APIs for the members of groups.

impl Refuse<CoordinatorApis> for JoinGroupRequest {
    type Response = JoinGroupResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> JoinGroupResponse {
        let member = to_arc_str(&self.member_id);
        join_response(version, &JoinResult::refused(refusal.code, member))
    }

    /// A waiting request keeps nothing: the coordinator has the only copy, as state of the group.
    fn kept_bytes(&self) -> Option<usize> {
        Some(0)
    }
}

/// Adds a member to a group. The response is sent once all members have joined.
pub(crate) async fn join(
    ctx: RequestContext,
    request: Arc<JoinGroupRequest>,
) -> Result<Reply<JoinGroupResponse>, Refusal> {
    let version = ctx.version;
    if let Err(code) = ctx.authorize(Operation::Read, Resource::Group(&request.group_id)) {
        // Kafka returns no member id, unlike for errors of the group.
        return Ok(join_response(version, &JoinResult::refused(code, "".into())).into());
    }
    ctx.admit_member(&request.group_id, request.member_id.is_empty())
        .await?;
    let protocols = request.protocols.iter();
    let protocols = protocols.map(|it| copy_pair(&it.name, &it.metadata));
    let group_request = JoinGroup {
        group: to_arc_str(&request.group_id),
        member: to_arc_str(&request.member_id),
        instance: request.group_instance_id.as_ref().map(to_arc_str),
        client: ctx.client(),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms: match version {
            0 => request.session_timeout_ms,
            _ => request.rebalance_timeout_ms,
        },
        protocol_type: to_arc_str(&request.protocol_type),
        protocols: protocols.collect(),
        requires_known_member_id: version >= 4,
        supports_skipping_assignment: version >= 9,
        visible_topics: ctx.visible_topics(),
        reason: request.reason.as_ref().map(to_arc_str),
    };
    Ok(Reply::PendingInOrder(Box::pin(async move {
        let group = group_request.group.clone();
        let member = group_request.member.clone();
        match unless_stopping(&ctx, ctx.broker.groups.send(&group, group_request)).await {
            Ok(joined) => join_response(version, &joined),
            Err(code) => join_response(version, &JoinResult::refused(code, member)),
        }
    })))
}

/// Waits for a response of the group coordinator; fails with NOT_COORDINATOR when the node stops.
async fn unless_stopping<T>(
    ctx: &RequestContext,
    answer: impl Future<Output = Result<T, ErrorCode>>,
) -> Result<T, ErrorCode> {
    tokio::select! {
        biased;
        answer = answer => answer,
        () = ctx.node.shutdown.stopped() => Err(ErrorCode::NotCoordinator),
    }
}

fn join_response(version: i16, joined: &JoinResult) -> JoinGroupResponse {
    let members = joined.members.iter().map(|member| {
        let instance = member.instance.as_ref().filter(|_| version >= 5);
        JoinGroupResponseMember::default()
            .with_member_id(stored_text(&member.member))
            .with_group_instance_id(instance.map(stored_text))
            .with_metadata(member.metadata.clone())
    });
    let mut response = JoinGroupResponse::default()
        .with_error_code(joined.error.code())
        .with_generation_id(joined.generation)
        .with_leader(stored_text(&joined.leader))
        .with_member_id(stored_text(&joined.member))
        .with_members(members.collect());
    response.protocol_name = joined.protocol.as_ref().map(stored_text);
    if version >= 7 {
        response.protocol_type = joined.protocol_type.as_ref().map(stored_text);
    } else {
        response.protocol_name.get_or_insert_with(StrBytes::default);
    }
    if version >= 9 {
        response.skip_assignment = joined.skip_assignment;
    }
    response
}

impl Refuse<CoordinatorApis> for SyncGroupRequest {
    type Response = SyncGroupResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> SyncGroupResponse {
        SyncGroupResponse::default().with_error_code(refusal.code.code())
    }

    /// A waiting request keeps nothing: the coordinator has the only copy, as state of the group.
    fn kept_bytes(&self) -> Option<usize> {
        Some(0)
    }
}

/// Returns the assignment of a member, once the group's leader has sent the assignments of all.
pub(crate) async fn sync(
    ctx: RequestContext,
    request: Arc<SyncGroupRequest>,
) -> Result<Reply<SyncGroupResponse>, Refusal> {
    let version = ctx.version;
    // The protocol type and the protocol name are required since v5 (KIP-559).
    let is_short = request.protocol_type.is_none() || request.protocol_name.is_none();
    if version >= 5 && is_short {
        return Err(ErrorCode::InconsistentGroupProtocol.into());
    }
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    if !request.assignments.is_empty() {
        // The assignments replace earlier ones, so they do not count as new state.
        ctx.admit_to_coordinator(false)?;
    }
    let assignments = request.assignments.iter();
    let assignments = assignments.map(|it| copy_pair(&it.member_id, &it.assignment));
    let group_request = SyncGroup {
        group: to_arc_str(&request.group_id),
        generation: request.generation_id,
        member: to_arc_str(&request.member_id),
        instance: request.group_instance_id.as_ref().map(to_arc_str),
        protocol_type: request.protocol_type.as_ref().map(to_arc_str),
        protocol: request.protocol_name.as_ref().map(to_arc_str),
        assignments: assignments.collect(),
    };
    Ok(Reply::PendingInOrder(Box::pin(async move {
        let group = group_request.group.clone();
        let synced = unless_stopping(&ctx, ctx.broker.groups.send(&group, group_request)).await;
        match synced.and_then(|synced| synced) {
            Ok(synced) => sync_response(version, &synced),
            Err(code) => SyncGroupResponse::default().with_error_code(code.code()),
        }
    })))
}

fn sync_response(version: i16, synced: &SyncResult) -> SyncGroupResponse {
    let mut response = SyncGroupResponse::default().with_assignment(synced.assignment.clone());
    if version >= 5 {
        response.protocol_type = synced.protocol_type.as_ref().map(stored_text);
        response.protocol_name = synced.protocol.as_ref().map(stored_text);
    }
    response
}

pub(crate) async fn heartbeat(
    ctx: RequestContext,
    request: Arc<HeartbeatRequest>,
) -> Result<Reply<HeartbeatResponse>, Refusal> {
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    let group_request = Heartbeat {
        group: to_arc_str(&request.group_id),
        generation: request.generation_id,
        member: to_arc_str(&request.member_id),
        instance: request.group_instance_id.as_ref().map(to_arc_str),
    };
    ctx.broker.groups.heartbeat(group_request).await?;
    Ok(HeartbeatResponse::default().into())
}

pub(crate) async fn leave(
    ctx: RequestContext,
    request: Arc<LeaveGroupRequest>,
) -> Result<Reply<LeaveGroupResponse>, Refusal> {
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let has_many = ctx.version >= 3;
    let single = [MemberIdentity::default().with_member_id(request.member_id.clone())];
    let members: &[MemberIdentity] = if has_many { &request.members } else { &single };
    let leaving = members.iter().map(|it| LeavingMember {
        member: to_arc_str(&it.member_id),
        instance: it.group_instance_id.as_ref().map(to_arc_str),
        reason: it.reason.as_ref().map(to_arc_str),
    });
    let group_request = LeaveGroup {
        group: to_arc_str(&request.group_id),
        members: leaving.collect(),
    };
    let group = group_request.group.clone();
    let left = ctx.broker.groups.send(&group, group_request).await?;
    // Only removals by an operator are logged. These name no member id, unlike a member's own
    // leave.
    let removed = members.iter().zip(&left);
    let removed = removed.filter(|(member, left)| member.member_id.is_empty() && left.is_ok());
    ctx.requester().log(removed.map(|(member, _)| {
        let instance = member.group_instance_id.as_deref().unwrap_or_default();
        Change::new("removed a static member", &group).with_key(instance)
    }));
    let code = |left: &Result<(), ErrorCode>| left.err().map_or(0, ErrorCode::code);
    if !has_many {
        let code = left.first().map_or(0, code);
        return Ok(LeaveGroupResponse::default().with_error_code(code).into());
    }
    let results = members.iter().zip(&left).map(|(member, left)| {
        MemberResponse::default()
            .with_member_id(member.member_id.clone())
            .with_group_instance_id(member.group_instance_id.clone())
            .with_error_code(code(left))
    });
    Ok(LeaveGroupResponse::default()
        .with_members(results.collect())
        .into())
}

// APIs for operators.
