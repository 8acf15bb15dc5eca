//! APIs of the classic group protocol: JoinGroup: versions 0-9. SyncGroup: versions 0-5.
//! Heartbeat: versions 0-4. LeaveGroup: versions 0-5.
//!
//! APIs for operators of groups: ListGroups: versions 0-5. DescribeGroups: versions 0-6.
//! DeleteGroups: versions 0-3.
//!
//! - JoinGroup: v1 a separate rebalance timeout · v4 new members join again with the id that they
//!   got (KIP-394) · v5 instance ids (KIP-345) · v6 flexible · v7 protocol type and name · v8 a
//!   reason · v9 SkipAssignment (KIP-814)
//! - SyncGroup: v3 instance ids · v4 flexible · v5 protocol type and name (KIP-559)
//! - LeaveGroup: v3 many members, an error for each · v4 flexible · v5 a reason
//! - ListGroups: v4 states (KIP-518) · v5 types (KIP-848)
//! - DescribeGroups: v3 authorized operations · v4 instance ids · v5 flexible · v6
//!   GROUP_ID_NOT_FOUND with a message (KIP-1043)
//! - DeleteGroups: v3 an error message, which only a failed plug-in for streams groups sets in Kafka

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{
    DescribedGroup as GroupDescription, DescribedGroupMember,
};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::list_groups_response::ListedGroup as GroupListing;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    GroupId, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{specific_error_message, stored_text, to_arc_str};
use barnabas_coordinator::group::requests::{
    DeleteGroups, DeleteShareGroup, DescribeGroups, DescribedGroup, Heartbeat, JoinGroup,
    JoinResult, LeaveGroup, LeavingMember, ListGroups, SyncGroup, SyncResult,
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

/// Lists the groups that this broker coordinates.
pub(crate) async fn list(
    ctx: RequestContext,
    request: Arc<ListGroupsRequest>,
) -> Result<Reply<ListGroupsResponse>, Refusal> {
    let lower = |all: &[StrBytes]| all.iter().map(|it| it.to_lowercase()).collect();
    let group_request = ListGroups {
        states: lower(&request.states_filter),
        types: lower(&request.types_filter),
    };
    let all_visible = ctx.visible(Resource::Cluster);
    let shards = ctx.broker.groups.send_to_all(&group_request).await?;
    let groups = shards.into_iter().flatten();
    let visible = groups.filter(|it| all_visible || ctx.visible(Resource::Group(&it.group)));
    let groups = visible.map(|group| {
        let mut listed = GroupListing::default()
            .with_group_id(GroupId(stored_text(&group.group)))
            .with_protocol_type(stored_text(&group.protocol_type));
        if ctx.version >= 4 {
            listed.group_state = StrBytes::from_static_str(group.state);
        }
        if ctx.version >= 5 {
            listed.group_type = StrBytes::from_static_str(group.kind);
        }
        listed
    });
    Ok(ListGroupsResponse::default()
        .with_groups(groups.collect())
        .into())
}

impl Refuse<CoordinatorApis> for DescribeGroupsRequest {
    type Response = DescribeGroupsResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> DescribeGroupsResponse {
        let groups = self.groups.iter();
        let groups = groups.map(|group| refused_group(version, group, refusal));
        DescribeGroupsResponse::default().with_groups(groups.collect())
    }
}

/// Describes classic groups and their members.
pub(crate) async fn describe(
    ctx: RequestContext,
    request: Arc<DescribeGroupsRequest>,
) -> Result<Reply<DescribeGroupsResponse>, Refusal> {
    let describe = |groups| DescribeGroups { groups };
    let (ids, refused) = ctx.authorize_groups(Operation::Describe, &request.groups);
    let refused = refused.iter();
    let refused = refused.map(|(group, code)| refused_group(ctx.version, group, &(*code).into()));
    let described = ctx.send_to_groups(&ids, describe).await;
    let described = ids.iter().zip(described).map(|(group, described)| {
        let mut result = match described.map_err(Refusal::from_code).and_then(|it| it) {
            Ok(described) => described_group(ctx.version, group, &described),
            Err(refusal) => refused_group(ctx.version, group, &refusal),
        };
        if ctx.version >= 3 {
            let is_known = result.error_code == ErrorCode::None.code();
            let requested = request.include_authorized_operations && is_known;
            result.authorized_operations = ctx.operations_if(requested, Resource::Group(group));
        }
        result
    });
    Ok(DescribeGroupsResponse::default()
        .with_groups(refused.chain(described).collect())
        .into())
}

fn described_group(version: i16, group: &GroupId, described: &DescribedGroup) -> GroupDescription {
    let members = described.members.iter().map(|member| {
        let instance = member.instance.as_ref().filter(|_| version >= 4);
        DescribedGroupMember::default()
            .with_member_id(stored_text(&member.member))
            .with_group_instance_id(instance.map(stored_text))
            .with_client_id(stored_text(&member.client.id))
            .with_client_host(stored_text(&member.client.host))
            .with_member_metadata(member.metadata.clone())
            .with_member_assignment(member.assignment.clone())
    });
    GroupDescription::default()
        .with_group_id(group.clone())
        .with_group_state(StrBytes::from_static_str(described.state))
        .with_protocol_type(stored_text(&described.protocol_type))
        .with_protocol_data(stored_text(&described.protocol))
        .with_members(members.collect())
}

/// The description of a refused group. An unknown group is "Dead", which is an error only since v6.
fn refused_group(version: i16, group: &GroupId, refusal: &Refusal) -> GroupDescription {
    let mut described = GroupDescription::default().with_group_id(group.clone());
    if refusal.code == ErrorCode::GroupIdNotFound {
        described.group_state = StrBytes::from_static_str("Dead");
        if version < 6 {
            return described;
        }
    }
    described.error_code = refusal.code.code();
    if version >= 6 {
        described.error_message = specific_error_message(refusal);
    }
    described
}

impl Refuse<CoordinatorApis> for DeleteGroupsRequest {
    type Response = DeleteGroupsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> DeleteGroupsResponse {
        let groups = distinct_groups(&self.groups_names).into_iter();
        let results = groups.map(|group| deletion_result(group, Err(refusal.code)));
        DeleteGroupsResponse::default().with_results(results.collect())
    }
}

/// Deletes groups without members, with their committed offsets or share states.
pub(crate) async fn delete(
    ctx: RequestContext,
    request: Arc<DeleteGroupsRequest>,
) -> Result<Reply<DeleteGroupsResponse>, Refusal> {
    let groups = distinct_groups(&request.groups_names);
    let (groups, refused) = ctx.authorize_groups(Operation::Delete, &groups);
    let refused = refused.into_iter();
    let refused = refused.map(|(group, code)| deletion_result(group, Err(code)));
    let delete = |groups| DeleteGroups { groups };
    let mut deleted = ctx.send_to_groups(&groups, delete).await;
    // OPERATION_NOT_ATTEMPTED marks a share group, whose states must be deleted first. Each such
    // deletion may wait for a share coordinator, so they run concurrently.
    let mut shares = Vec::new();
    for (id, result) in groups.iter().zip(&mut deleted) {
        if *result == Ok(Err(ErrorCode::OperationNotAttempted)) {
            let group = to_arc_str(id);
            let sent = ctx.broker.groups.send(id, DeleteShareGroup { group });
            shares.push(async move { *result = sent.await });
        }
    }
    join_all(shares).await;
    let changes = groups.iter().zip(&deleted);
    let changes = changes.filter(|(_, result)| matches!(result, Ok(Ok(()))));
    ctx.requester()
        .log(changes.map(|(group, _)| Change::new("deleted a group", group.as_str())));
    let deleted = groups.into_iter().zip(deleted);
    let deleted = deleted.map(|(group, result)| deletion_result(group, result.and_then(|it| it)));
    let results = deleted.chain(refused).collect();
    Ok(DeleteGroupsResponse::default().with_results(results).into())
}

/// Removes duplicates from a list of groups, so that each has one result.
pub(super) fn distinct_groups(groups: &[GroupId]) -> Vec<GroupId> {
    let mut seen = HashSet::with_capacity(groups.len());
    let distinct = groups.iter().filter(|group| seen.insert(group.as_str()));
    distinct.cloned().collect()
}

fn deletion_result(group: GroupId, deleted: Result<(), ErrorCode>) -> DeletableGroupResult {
    DeletableGroupResult::default()
        .with_group_id(group)
        .with_error_code(deleted.err().map_or(0, ErrorCode::code))
}
