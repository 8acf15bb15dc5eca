//! Classic members join and leave a group (the classic half of
//! `org.apache.kafka.coordinator.group.GroupMetadataManager`). The resulting rebalance is in
//! `rebalance`.

use std::sync::Arc;

use bytes::Bytes;

use super::rebalance::join_result;
use crate::group::machine::{Deadline, EventContext, GroupMachine};
use crate::group::rebalance_log::log_static_replacement;
use crate::group::records::{GroupMetadataValue, KEY_STRING_BYTES_MAX};
use crate::group::requests::{Answer, JoinGroup, LeaveGroup, LeavingMember};
use crate::group::state::classic::{ClassicGroup, ClassicGroupState, Member};
use crate::group::state::group::Group;
use crate::group::state::rebalance::{Cause, Reason};
use barnabas_protocol::error::ErrorCode;
use barnabas_state_machine::RequestId;

/// The maximum length of strings that a member sends. Some become part of a member id, which must
/// fit into a record.
const CLIENT_STRING_BYTES_MAX: usize = KEY_STRING_BYTES_MAX - 64;

/// The timeout for the join of a new member. Its client is expected to retry earlier.
const NEW_MEMBER_JOIN_TIMEOUT_MS: i32 = 5 * 60 * 1000;

// Handling of JoinGroup requests.
impl GroupMachine {
    /// Handles a JoinGroup request. The response may have to wait until the other members have
    /// joined.
    pub(in crate::group) fn join(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: JoinGroup,
    ) {
        if let Err(error) = self.check_join(&req) {
            return ctx.refuse_join(request_id, error, &req.member);
        }
        let streams_is_empty = self.streams(&req.group).map(|it| it.members.is_empty());
        if self.share(&req.group).is_some() || streams_is_empty == Some(false) {
            return ctx.refuse_join(request_id, ErrorCode::InconsistentGroupProtocol, "");
        }
        if streams_is_empty == Some(true) {
            return self.replace_empty_group(ctx, request_id, req);
        }
        if let Some(group) = self.consumer(&req.group) {
            if !group.members.is_empty() {
                return self.join_consumer(ctx, request_id, &req);
            }
            return self.replace_empty_group(ctx, request_id, req);
        }
        // The group exists only in memory until its first member is added. A client that asks for a
        // member id and never returns therefore leaves no record.
        if !self.groups.contains_key(&req.group) {
            let mut group = ClassicGroup::new(req.group.clone(), Some(ctx.now.wall_ms));
            group.has_no_record = true;
            self.insert_classic(group);
        }
        let max = self.group_size_max();
        let Some(group) = self.classic(&req.group) else {
            return;
        };
        if !accepts_joining_member(group, &req.member, max) {
            if group.remove(&req.member).is_some() {
                self.log_member_cause(ctx, &req.group, &req.member, Reason::GroupTooLarge);
            }
            self.timers
                .cancel(&Deadline::Session(req.group.clone(), req.member));
            ctx.refuse_join(request_id, ErrorCode::GroupMaxSizeReached, "");
            self.complete_join_if_all_joined(ctx, &req.group);
        } else if req.member.is_empty() {
            self.join_new(ctx, request_id, req);
        } else {
            self.join_again(ctx, request_id, req);
        }
    }

    /// Checks a join as far as that is possible before its group is created or converted.
    fn check_join(&self, req: &JoinGroup) -> Result<(), ErrorCode> {
        if req.group.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        let protocols = req.protocols.iter().map(|(name, _)| name);
        let instance = req.instance.iter();
        let written = [&req.member, &req.client.id, &req.protocol_type].into_iter();
        let mut written = written.chain(instance).chain(protocols);
        if written.any(|text| text.len() > CLIENT_STRING_BYTES_MAX) {
            // Kafka cannot even decode a request with such long strings.
            return Err(ErrorCode::InvalidRequest);
        }
        let config = self.config();
        let allowed = config.group_min_session_timeout_ms..=config.group_max_session_timeout_ms;
        if !allowed.contains(&req.session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        match self.groups.get(&req.group) {
            Some(group @ (Group::Consumer(_) | Group::Streams(_))) if !group.is_empty() => Ok(()),
            None | Some(Group::Consumer(_) | Group::Streams(_)) if !req.member.is_empty() => {
                Err(ErrorCode::UnknownMemberId)
            }
            None | Some(Group::Consumer(_) | Group::Streams(_))
                if req.protocol_type.is_empty() || req.protocols.is_empty() =>
            {
                Err(ErrorCode::InconsistentGroupProtocol)
            }
            Some(Group::Classic(_) | Group::Consumer(_) | Group::Share(_) | Group::Streams(_))
            | None => Ok(()),
        }
    }

    fn group_size_max(&self) -> usize {
        usize::try_from(self.config().group_max_size).unwrap_or(usize::MAX)
    }

    /// Handles a join without a member id, which comes from a new member or from a static member
    /// that has restarted.
    fn join_new(&mut self, ctx: &mut EventContext, request_id: RequestId, req: JoinGroup) {
        let uuid = (self.settings.uuid)();
        let Some(group) = self.classic(&req.group) else {
            return;
        };
        if !group.supports(&req.protocol_type, &req.protocols) {
            return ctx.refuse_join(request_id, ErrorCode::InconsistentGroupProtocol, "");
        }
        let prefix = req.instance.as_ref().unwrap_or(&req.client.id);
        let id: Arc<str> = format!("{prefix}-{}", uuid::Uuid::from(uuid)).into();
        let instance = req.instance.as_ref();
        match instance.and_then(|instance| group.static_member_id(instance).cloned()) {
            Some(old) => self.replace_static(ctx, request_id, req, &old, id),
            None if req.instance.is_none() && req.requires_known_member_id => {
                // The client gets its id first and must join again with it (KIP-394). If the
                // response to a join is lost, its retry then does not add a second member.
                group.pending.insert(id.clone());
                self.extend_initial_delay(ctx, &req.group);
                self.start_session(ctx, &req.group, &id, req.session_timeout_ms);
                ctx.refuse_join(request_id, ErrorCode::MemberIdRequired, &id);
            }
            None => self.add(ctx, request_id, req, id),
        }
    }

    /// Handles a join with a member id, which either belongs to a member or was given out with
    /// MEMBER_ID_REQUIRED.
    fn join_again(&mut self, ctx: &mut EventContext, request_id: RequestId, mut req: JoinGroup) {
        let Some(group) = self.classic(&req.group) else {
            return;
        };
        let id = req.member.clone();
        let is_pending = group.pending.contains(&id);
        let checked = if !group.supports(&req.protocol_type, &req.protocols) {
            Err(ErrorCode::InconsistentGroupProtocol)
        } else if is_pending {
            Ok(())
        } else {
            group.check_member(&id, req.instance.as_deref())
        };
        if let Err(error) = checked {
            return ctx.refuse_join(request_id, error, &id);
        }
        if is_pending {
            // Only dynamic members are given an id to rejoin with.
            req.instance = None;
            return self.add(ctx, request_id, req, id);
        }
        let has_changed = group.members.get(&id).is_some_and(|member| {
            // The order of the protocols matters, because it decides the vote of the member.
            member.protocols != req.protocols
        });
        let rejoins = match group.state {
            ClassicGroupState::PreparingRebalance => true,
            ClassicGroupState::CompletingRebalance => has_changed,
            // The leader rejoins to trigger a new assignment after its topics changed.
            ClassicGroupState::Stable => has_changed || group.is_leader(&id),
            ClassicGroupState::Empty => {
                return ctx.refuse_join(request_id, ErrorCode::UnknownMemberId, &id);
            }
        };
        if rejoins {
            let is_cause = has_changed || group.state != ClassicGroupState::PreparingRebalance;
            update_joining_member(group, ctx, &id, request_id, req.clone());
            if is_cause {
                let reason = if has_changed {
                    Reason::SubscriptionChanged
                } else {
                    Reason::LeaderRejoined
                };
                self.log_join(ctx, &req.group, &id, reason, req.reason.as_ref());
            }
            self.rebalance_or_complete(ctx, &req.group);
        } else {
            // The member may have missed its first join response.
            let joined = join_result(group, &id);
            ctx.respond(request_id, Answer::JoinGroup(joined));
        }
    }

    /// Writes the record of a classic group in place of an empty consumer group, then handles the
    /// join.
    fn replace_empty_group(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: JoinGroup,
    ) {
        let group = self.groups.get(&req.group);
        ctx.write_all(group.map(Group::tombstones).unwrap_or_default());
        let classic = ClassicGroup::new(req.group.clone(), Some(ctx.now.wall_ms));
        ctx.write(classic.initial_record());
        self.once_appended(ctx, move |machine, ctx| machine.join(ctx, request_id, req));
    }

    /// Adds a new member with the id `id`. If the group has no record yet, that is appended first.
    fn add(&mut self, ctx: &mut EventContext, request_id: RequestId, req: JoinGroup, id: Arc<str>) {
        let Some(group) = self.classic(&req.group) else {
            return;
        };
        if group.has_no_record {
            ctx.write(group.initial_record());
        }
        self.after_append(ctx, move |machine, ctx, appended| match appended {
            Ok(()) => machine.add_appended(ctx, request_id, req, id),
            Err(_) => machine.remove_if_unwritten(&req.group),
        });
    }

    /// Adds a member to a group that has a record.
    fn add_appended(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: JoinGroup,
        id: Arc<str>,
    ) {
        let Some(group) = self.classic(&req.group) else {
            return;
        };
        let member = Member {
            instance: req.instance,
            client: req.client,
            session_timeout_ms: req.session_timeout_ms,
            rebalance_timeout_ms: req.rebalance_timeout_ms,
            protocols: req.protocols,
            assignment: Bytes::new(),
            waiting_join: Some(request_id),
            waiting_sync: None,
            is_new: true,
        };
        group.has_no_record = false;
        group.add(id.clone(), member, &req.protocol_type);
        self.log_join(ctx, &req.group, &id, Reason::Joined, req.reason.as_ref());
        // The client does not know its member id yet, so it can neither send heartbeats nor leave.
        self.start_session(ctx, &req.group, &id, NEW_MEMBER_JOIN_TIMEOUT_MS);
        self.extend_initial_delay(ctx, &req.group);
        self.rebalance_or_complete(ctx, &req.group);
    }

    /// Replaces a static member that rejoins without its member id (KIP-345, KIP-814).
    fn replace_static(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: JoinGroup,
        old: &Arc<str>,
        id: Arc<str>,
    ) {
        let Some(group) = self.classic(&req.group) else {
            return;
        };
        // The group in memory changes only once its record is appended.
        let mut changed = group.clone();
        let leader_before = changed.leader.clone();
        let Some(member) = changed.replace_static_member(old, id.clone()) else {
            return;
        };
        member.fail_waiting_requests(&mut ctx.outcome.responses, old, ErrorCode::FencedInstanceId);
        update_joining_member(&mut changed, ctx, &id, request_id, req.clone());

        // A returning static member causes no rebalance if the group is stable and keeps its
        // protocol. It gets its former assignment. The record must still be written, or the next
        // coordinator would fence the new member id.
        let stays = changed.state == ClassicGroupState::Stable
            && changed.select_protocol() == changed.protocol;
        if stays {
            if let Some(member) = changed.members.get_mut(&id) {
                member.waiting_join = None;
            }
            ctx.write(changed.record(|_, member| member.assignment.clone()));
            let mut joined = join_result(&changed, &id);
            let leads = changed.is_leader(&id);
            if req.supports_skipping_assignment {
                joined.skip_assignment = leads;
            } else {
                // Clients that cannot skip the assignment get their old id as the leader, so that
                // they act as followers.
                joined.leader = leader_before.unwrap_or_default();
                joined.members = Vec::new();
            }
            ctx.respond(request_id, Answer::JoinGroup(joined));
        }
        let old = old.clone();
        self.once_appended(ctx, move |machine, ctx| {
            if let Some(group) = machine.classic(&req.group) {
                // The replay of the new record has updated `last_record` of the old value, which
                // the copy from before must not undo.
                changed.last_record = group.last_record.take();
                *group = changed;
            }
            machine
                .timers
                .cancel(&Deadline::Session(req.group.clone(), old));
            machine.start_session(ctx, &req.group, &id, req.session_timeout_ms);
            if stays {
                return log_static_replacement(&req.group, &id);
            }
            let reason = Reason::StaticMemberReplaced;
            machine.log_join(ctx, &req.group, &id, reason, req.reason.as_ref());
            machine.rebalance_or_complete(ctx, &req.group);
        });
    }

    /// Logs the join of `member` as a cause for a rebalance of the group `id`.
    fn log_join(
        &mut self,
        ctx: &EventContext,
        id: &Arc<str>,
        member: &Arc<str>,
        reason: Reason,
        client_reason: Option<&Arc<str>>,
    ) {
        let cause = self.cause(id, member, reason);
        self.log_cause(ctx, id, &cause.with_client_reason(client_reason));
    }
}

// Removal of members by LeaveGroup requests and session timeouts.
impl GroupMachine {
    pub(in crate::group) fn leave(
        &mut self,
        ctx: &mut EventContext,
        req: LeaveGroup,
    ) -> Vec<Result<(), ErrorCode>> {
        if self.consumer(&req.group).is_some() {
            return self.leave_consumer(ctx, &req);
        }
        let leaving = req.members.iter();
        let removals = leaving.map(|it| self.remove_leaving_member(ctx, &req.group, it));
        let left: Vec<_> = removals.collect();
        if left.iter().any(Result::is_ok) {
            self.rebalance_after_removal(ctx, &req.group);
        }
        left
    }

    /// Removes one member of a LeaveGroup request from the group `id`.
    fn remove_leaving_member(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        leaving: &LeavingMember,
    ) -> Result<(), ErrorCode> {
        let group = self.classic(id).ok_or(ErrorCode::UnknownMemberId)?;
        let member = if leaving.member.is_empty() {
            // An admin client removes the current member with this instance id.
            let instance = leaving.instance.as_deref();
            let known = instance.and_then(|instance| group.static_member_id(instance));
            known.cloned().ok_or(ErrorCode::UnknownMemberId)?
        } else {
            if !group.pending.contains(&leaving.member) {
                group.check_member(&leaving.member, leaving.instance.as_deref())?;
            }
            leaving.member.clone()
        };
        // The cause is also logged for a member id that was given out but never used, because its
        // removal makes a stable group rebalance too.
        if group.state != ClassicGroupState::Empty {
            let cause = self.cause_of_leave(id, &member, leaving);
            self.log_cause(ctx, id, &cause);
        }
        self.remove(ctx, id, &member);
        Ok(())
    }

    /// Removes a member and fails its waiting requests.
    fn remove(&mut self, ctx: &mut EventContext, id: &Arc<str>, member: &Arc<str>) {
        if let Some(mut removed) = self.classic(id).and_then(|group| group.remove(member)) {
            removed.fail_waiting_requests(
                &mut ctx.outcome.responses,
                "",
                ErrorCode::UnknownMemberId,
            );
        }
        let session = Deadline::Session(id.clone(), member.clone());
        self.timers.cancel(&session);
    }

    fn rebalance_after_removal(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        match self.classic(id).map(|group| group.state) {
            Some(ClassicGroupState::PreparingRebalance) => {
                self.complete_join_if_all_joined(ctx, id)
            }
            Some(ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable) => {
                self.prepare_rebalance(ctx, id)
            }
            Some(ClassicGroupState::Empty) => self.remove_if_unwritten(id),
            None => {}
        }
    }

    /// Removes a group that never had a member, once all member ids that it gave out have expired.
    fn remove_if_unwritten(&mut self, id: &Arc<str>) {
        let has_offsets = self.offsets.has_offsets(id);
        let is_nothing = |group: &mut ClassicGroup| {
            group.has_no_record && group.pending.is_empty() && group.members.is_empty()
        };
        if !has_offsets && self.classic(id).is_some_and(is_nothing) {
            self.groups.remove(id);
        }
    }

    /// Removes a member whose session has timed out, or a member id that was given out but not used
    /// in time.
    pub(in crate::group) fn expire_session(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        member: &Arc<str>,
    ) {
        let Some(group) = self.classic(id) else {
            return;
        };
        let is_pending = group.pending.contains(member);
        let is_waiting = group.members.get(member).is_some_and(|found| {
            // A member that waits for a response sends no heartbeats. New members are removed
            // anyway, since their client may have disconnected.
            !found.is_new && (found.waiting_join.is_some() || found.waiting_sync.is_some())
        });
        if is_waiting || !(is_pending || group.members.contains_key(member)) {
            return;
        }
        if !is_pending {
            self.log_member_cause(ctx, id, member, Reason::SessionExpired);
        }
        self.remove(ctx, id, member);
        if is_pending {
            self.complete_join_if_all_joined(ctx, id);
            self.remove_if_unwritten(id);
        } else {
            self.rebalance_after_removal(ctx, id);
        }
    }
}

// Loading and replay of classic group records.
impl GroupMachine {
    pub(in crate::group) fn classic(&mut self, id: &str) -> Option<&mut ClassicGroup> {
        match self.groups.get_mut(id) {
            Some(Group::Classic(group)) => Some(group),
            Some(Group::Consumer(_) | Group::Share(_) | Group::Streams(_)) | None => None,
        }
    }

    pub(in crate::group) fn insert_classic(&mut self, group: ClassicGroup) {
        let id = group.id.clone();
        self.groups.insert(id, Group::Classic(Box::new(group)));
    }

    /// Applies the record of a classic group. During a load, the record replaces the group.
    /// Afterwards the group in memory already has the change, and also waiting requests that no
    /// record has, so it is kept.
    pub(in crate::group) fn replay_classic(
        &mut self,
        id: &Arc<str>,
        value: Option<&GroupMetadataValue>,
    ) {
        let Some(value) = value else {
            if self.classic(id).is_some() {
                self.groups.remove(id);
            }
            return;
        };
        let is_loading = self.is_loading;
        match self.classic(id) {
            Some(group) if !is_loading => group.last_record = Some(value.clone()),
            _ => self.insert_classic(ClassicGroup::from_record(id.clone(), value)),
        }
    }

    /// Starts the session timeouts of all loaded members, and rebalances groups that exceed the
    /// size limit.
    pub(in crate::group) fn finish_loading_classic_groups(&mut self, ctx: &mut EventContext) {
        let max = self.group_size_max();
        let mut sessions = Vec::new();
        let mut too_large = Vec::new();
        for (id, group) in &self.groups {
            let Group::Classic(group) = group else {
                continue;
            };
            for (member, it) in &group.members {
                sessions.push((id.clone(), member.clone(), it.session_timeout_ms));
            }
            if group.members.len() > max {
                too_large.push(id.clone());
            }
        }
        for (id, member, ms) in sessions {
            self.start_session(ctx, &id, &member, ms);
        }
        for id in too_large {
            self.log_cause(ctx, &id, &Cause::new(Reason::GroupTooLarge));
            self.prepare_rebalance(ctx, &id);
        }
    }
}

/// Whether the size limit of the group allows this member to join
/// (`GroupMetadataManager.acceptJoiningMember`).
fn accepts_joining_member(group: &ClassicGroup, member: &str, max: usize) -> bool {
    match group.state {
        ClassicGroupState::Empty => true,
        // Only members that have rejoined count, so the last ones to rejoin are refused.
        ClassicGroupState::PreparingRebalance => {
            let known = group.members.get(member);
            known.is_some_and(|it| it.waiting_join.is_some()) || group.joining_member_count() < max
        }
        ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
            group.members.contains_key(member) || group.members.len() < max
        }
    }
}

/// Stores the data of a join request in its member. The request then waits for the other members.
fn update_joining_member(
    group: &mut ClassicGroup,
    ctx: &mut EventContext,
    id: &Arc<str>,
    request_id: RequestId,
    req: JoinGroup,
) {
    let Some(member) = group.members.get_mut(id) else {
        return;
    };
    member.client = req.client;
    member.session_timeout_ms = req.session_timeout_ms;
    member.rebalance_timeout_ms = req.rebalance_timeout_ms;
    member.protocols = req.protocols;
    if let Some(earlier) = member.waiting_join.replace(request_id) {
        // The client gave up on its earlier join request.
        ctx.refuse_join(earlier, ErrorCode::RebalanceInProgress, id);
    }
}
