//! Classic members of a consumer group. They join, sync and send heartbeats with the classic
//! requests, but independently of each other. The generation of such a member is its member epoch,
//! the coordinator computes its assignment, and a heartbeat response makes it rejoin. The
//! conversion of groups is in `migration`.

use std::sync::Arc;

use super::heartbeat::{self, DecisionInputs, GroupDraft, MemberRequest};
use super::migration::{
    can_downgrade, classic_metadata, encode_assignment, migration_is_disabled, to_assignment_by_id,
};
use crate::group::machine::{Deadline, EventContext, GroupMachine, MetadataView};
use crate::group::requests::{
    Answer, Heartbeat, JoinGroup, JoinResult, LeaveGroup, LeavingMember, SyncGroup, SyncResult,
    UnresolvedPatterns,
};
use crate::group::state::classic::share_a_protocol;
use crate::group::state::consumer::{ConsumerGroup, Member, MemberState};
use crate::group::state::rebalance::Reason;
use barnabas_base::TopicId;
use barnabas_config::release::Release;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::subscription::{self, PROTOCOL_TYPE, Subscription};
use barnabas_state_machine::RequestId;

impl GroupMachine {
    /// Handles a JoinGroup request of a classic member to a consumer group.
    pub(in crate::group) fn join_consumer(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: &JoinGroup,
    ) {
        if let Err(error) = self.try_join_consumer(ctx, request_id, req) {
            ctx.refuse_join(request_id, error.code, "");
        }
    }

    fn try_join_consumer(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: &JoinGroup,
    ) -> Result<(), Refusal> {
        let view = (self.settings.view)();
        let config = self.consumer_config(&view.image, &req.group);
        let Some(group) = self.consumer(&req.group) else {
            return Err(ErrorCode::UnknownMemberId.into());
        };
        if config.release >= Release::V4_4 && migration_is_disabled(self.config()) {
            return Err(ErrorCode::InconsistentGroupProtocol.into());
        }
        let is_new = req.member.is_empty();
        let id = self.member_id(&req.member);
        heartbeat::refuse_if_full(group, &id, &config)?;
        if !supports(group, req) {
            return Err(ErrorCode::InconsistentGroupProtocol.into());
        }
        if is_new && req.instance.is_none() && req.requires_known_member_id {
            ctx.refuse_join(request_id, ErrorCode::MemberIdRequired, &id);
            return Ok(());
        }
        let metadata = req.protocols.first().map(|(_, metadata)| metadata.as_ref());
        let (_, subscription) = Subscription::decode(metadata.unwrap_or_default())
            .map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
        let inputs = DecisionInputs {
            now: ctx.now,
            view: &view,
            config: &config,
            known: self.refresh_state(&req.group),
        };
        let mut draft = GroupDraft::of(group);
        let entry = MemberRequest {
            member: &id,
            instance: req.instance.as_ref(),
            joins: req.instance.is_none() || is_new,
            is_classic: true,
        };
        let holder = req.instance.as_ref().and_then(|it| group.static_member(it));
        // The static member whose place this one takes, unless it is the same classic member.
        let replaced = holder.filter(|old| old.id != id || !old.is_classic());
        let replaced = replaced.cloned();
        let member = heartbeat::find_or_create_member(&mut draft, &entry, |_| Ok(()))?;
        let mut updated = member.clone();
        updated.instance = req.instance.clone().or(updated.instance);
        let rack = subscription.rack_id.filter(|rack| !rack.is_empty());
        updated.rack = rack.or(updated.rack);
        if req.rebalance_timeout_ms != -1 {
            updated.rebalance_timeout_ms = req.rebalance_timeout_ms;
        }
        updated.topics = subscription.topics.into_iter().collect();
        // A classic member that replaces a static one does not inherit its regular expression.
        updated.regex = Some(Arc::default());
        updated.client = req.client.clone();
        updated.classic = Some(classic_metadata(req.session_timeout_ms, &req.protocols));
        let owned = to_assignment_by_id(&subscription.owned_partitions, &view.image).into_iter();
        let owned: Vec<(TopicId, Vec<i32>)> = owned
            .map(|(topic, partitions)| (topic, partitions.into_iter().collect()))
            .collect();

        // If a classic member takes over the instance id of the last member with the consumer
        // protocol, only classic members remain, and the group is converted back.
        let becomes_classic = replaced.as_ref().is_some_and(|old| {
            let leaving = std::slice::from_ref(&old.id);
            !old.is_classic() && can_downgrade(group, leaving, Some(&updated), self.config())
        });
        if let (true, Some(old)) = (becomes_classic, replaced) {
            let rebalances = has_unfinished_rebalance(group, &old.id)
                || updated.topics != old.topics
                || updated.subscribed_regex() != old.subscribed_regex();
            let target = group.target(&old.id);
            let generation = group.epoch;
            let joining = Some((updated.clone(), target));
            let leaving = std::slice::from_ref(&old.id);
            if self.downgrade_to_classic_group(ctx, &req.group, leaving, joining, rebalances) {
                let cause = self.cause(&req.group, &id, Reason::StaticMemberReplaced);
                let causes = Vec::from_iter(rebalances.then_some(cause));
                self.log_causes_once_appended(ctx, &req.group, causes);
                self.respond_to_join(ctx, request_id, req, id, generation);
                return Ok(());
            }
            return Err(ErrorCode::UnknownServerError.into());
        }
        let unresolved = heartbeat::update_subscription(&mut draft, &member, &updated, &inputs)?;
        let reconciled =
            heartbeat::assign_and_reconcile(&mut draft, &member, &updated, Some(&owned), &inputs)?;
        let records = draft.records;
        self.check_size(&records)?;
        let unresolved = unresolved.map(|it| UnresolvedPatterns::new(it, &req.visible_topics));
        ctx.write_all(records);
        self.log_member_update(ctx, &req.group, &id, req.reason.as_ref());
        let group = req.group.clone();
        let member = id.clone();
        let session_ms = req.session_timeout_ms;
        let rebalance_ms = reconciled.rebalance_timeout_ms;
        self.once_appended(ctx, move |machine, ctx| {
            machine.update_refresh_state(ctx, &group, &view, unresolved);
            machine.cancel_member_deadlines(&group, &member);
            machine.start_session(ctx, &group, &member, session_ms);
            machine.schedule(ctx, Deadline::MemberSync(group, member), rebalance_ms);
        });
        self.respond_to_join(ctx, request_id, req, id, reconciled.epoch);
        Ok(())
    }

    /// Responds to a join without naming a leader, so that the member does not compute assignments.
    fn respond_to_join(
        &self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: &JoinGroup,
        member: Arc<str>,
        generation: i32,
    ) {
        let joined = JoinResult {
            error: ErrorCode::None,
            member,
            generation,
            protocol_type: Some(Arc::from(PROTOCOL_TYPE)),
            protocol: req.protocols.first().map(|(name, _)| name.clone()),
            leader: Arc::from(""),
            skip_assignment: false,
            members: Vec::new(),
        };
        ctx.respond(request_id, Answer::JoinGroup(joined));
    }

    /// Finds the classic member that sent a request and checks its instance id and generation.
    fn classic_member(
        &self,
        group: &str,
        member: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(&ConsumerGroup, &Member), ErrorCode> {
        let group = self.consumer(group).ok_or(ErrorCode::UnknownMemberId)?;
        let found = match instance {
            None => group.members.get(member),
            Some(instance) => group.static_member(instance),
        };
        let found = found.ok_or(ErrorCode::UnknownMemberId)?;
        if *found.id != *member {
            return Err(ErrorCode::FencedInstanceId);
        }
        if !found.is_classic() {
            return Err(ErrorCode::UnknownMemberId);
        }
        if found.epoch != generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok((group, found))
    }

    /// Handles a SyncGroup request to a consumer group, and returns the member's current
    /// assignment.
    pub(in crate::group) fn sync_consumer(
        &mut self,
        ctx: &EventContext,
        req: &SyncGroup,
    ) -> Result<SyncResult, ErrorCode> {
        let instance = req.instance.as_deref();
        let (group, member) =
            self.classic_member(&req.group, &req.member, instance, req.generation)?;
        let Some(classic) = &member.classic else {
            return Err(ErrorCode::UnknownMemberId);
        };
        let protocol = classic.supported_protocols.first();
        let differs = |sent: &Option<Arc<str>>, own: Option<&str>| {
            sent.as_deref().is_some_and(|sent| Some(sent) != own)
        };
        let name = protocol.map(|protocol| &*protocol.name);
        if differs(&req.protocol_type, Some(PROTOCOL_TYPE)) || differs(&req.protocol, name) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let session_ms = classic.session_timeout_ms;
        // A newer assignment normally makes the member join again. One that must revoke partitions
        // is exempt: it needs this response to learn which ones, and joins again after revoking
        // them.
        let must_join = self.has_newer_assignment(ctx, group, member)
            && member.state != MemberState::UnrevokedPartitions;
        if must_join {
            let rebalance_ms = member.rebalance_timeout_ms;
            self.schedule_join_timeout(ctx, &req.group, &req.member, rebalance_ms);
            return Err(ErrorCode::RebalanceInProgress);
        }
        let version = protocol
            .and_then(|protocol| subscription::subscription_version(&protocol.metadata))
            .unwrap_or(0);
        let view: MetadataView = (self.settings.view)();
        let assignment = encode_assignment(&member.assigned, version, &view.image);
        self.timers
            .cancel(&Deadline::MemberSync(req.group.clone(), req.member.clone()));
        self.start_session(ctx, &req.group, &req.member, session_ms);
        Ok(SyncResult {
            protocol_type: req.protocol_type.clone(),
            protocol: req.protocol.clone(),
            assignment,
        })
    }

    /// Handles a classic Heartbeat request to a consumer group. REBALANCE_IN_PROGRESS makes the
    /// member rejoin, which is how it gets a new assignment.
    pub(in crate::group) fn heartbeat_consumer(
        &mut self,
        ctx: &EventContext,
        req: &Heartbeat,
    ) -> Result<(), ErrorCode> {
        let instance = req.instance.as_deref();
        let (group, member) =
            self.classic_member(&req.group, &req.member, instance, req.generation)?;
        let must_join = self.has_newer_assignment(ctx, group, member)
            || match member.state {
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => !waits_for_owned_partitions(group, member),
                MemberState::Stable | MemberState::Unknown => false,
            };
        let rebalance_ms = member.rebalance_timeout_ms;
        let classic = member.classic.as_ref();
        let session_ms = classic.map_or(0, |it| it.session_timeout_ms);
        self.start_session(ctx, &req.group, &req.member, session_ms);
        if must_join {
            self.schedule_join_timeout(ctx, &req.group, &req.member, rebalance_ms);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Whether a classic member would get a later epoch by joining again. A higher group epoch is
    /// not enough: while the next assignment is delayed, the member would join again and again in
    /// vain.
    fn has_newer_assignment(
        &self,
        ctx: &EventContext,
        group: &ConsumerGroup,
        member: &Member,
    ) -> bool {
        let is_due = || {
            let config = self.consumer_config(&(self.settings.view)().image, &group.id);
            config.is_assignment_due(group, ctx.now)
        };
        member.epoch < group.target_epoch || (member.epoch < group.epoch && is_due())
    }

    /// Handles a LeaveGroup request to a consumer group, and returns a result for each member.
    pub(in crate::group) fn leave_consumer(
        &mut self,
        ctx: &mut EventContext,
        req: &LeaveGroup,
    ) -> Vec<Result<(), ErrorCode>> {
        let leaving = req.members.iter();
        let leaving = leaving.map(|it| self.leaving_consumer(&req.group, it));
        let leaving: Vec<_> = leaving.collect();
        let known: Vec<_> = leaving.iter().flatten().cloned().collect();
        let causes = leaving.iter().zip(&req.members).filter_map(|(found, it)| {
            Some(self.cause_of_leave(&req.group, found.as_ref().ok()?, it))
        });
        let causes = causes.collect();
        self.fence(ctx, &req.group, &known);
        self.log_causes_once_appended(ctx, &req.group, causes);
        leaving.into_iter().map(|found| found.map(drop)).collect()
    }

    /// Finds a member to remove by its member id or instance id.
    fn leaving_consumer(
        &self,
        group: &str,
        leaving: &LeavingMember,
    ) -> Result<Arc<str>, ErrorCode> {
        let group = self.consumer(group).ok_or(ErrorCode::UnknownMemberId)?;
        let member = match &leaving.instance {
            None => group.members.get(&leaving.member),
            Some(instance) => group.static_member(instance),
        };
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        // Admin clients send the instance id without a member id.
        if leaving.member == member.id || leaving.member.is_empty() {
            Ok(member.id.clone())
        } else {
            Err(ErrorCode::FencedInstanceId)
        }
    }

    fn schedule_join_timeout(
        &mut self,
        ctx: &EventContext,
        group: &Arc<str>,
        member: &Arc<str>,
        ms: i32,
    ) {
        let join = Deadline::MemberJoin(group.clone(), member.clone());

        // Every heartbeat asks the member to rejoin, but only the first starts the timeout.
        // Otherwise a member that keeps sending heartbeats without rejoining would never be
        // removed.
        if !self.timers.is_set(&join) {
            self.schedule(ctx, join, ms);
        }
    }
}

/// Whether every classic member supports at least one of the protocols in the request.
fn supports(group: &ConsumerGroup, req: &JoinGroup) -> bool {
    if *req.protocol_type != *PROTOCOL_TYPE {
        return false;
    }
    let classic = group.members.values().filter_map(|it| it.classic.as_ref());
    let members = classic.map(|it| it.supported_protocols.iter().map(|own| &*own.name));
    share_a_protocol(req.protocols.iter().map(|(name, _)| &**name), members)
}

/// Whether the target assignment is outdated, or a member other than `replaced` has not reached it.
/// The converted group must then rebalance, because the conversion records the targets as the
/// members' assignments.
fn has_unfinished_rebalance(group: &ConsumerGroup, replaced: &str) -> bool {
    let mut others = group.members.values().filter(|it| *it.id != *replaced);
    group.epoch > group.target_epoch || others.any(|it| !it.is_reconciled_to(group.target_epoch))
}

/// Whether partitions of the target assignment of a member still belong to other members.
fn waits_for_owned_partitions(group: &ConsumerGroup, member: &Member) -> bool {
    let target = group.target(&member.id);
    target.iter().any(|(topic, partitions)| {
        let assigned = member.assigned.get(topic);
        partitions.iter().any(|partition| {
            assigned.is_none_or(|assigned| !assigned.contains(partition))
                && group.owner(*topic, *partition).is_some()
        })
    })
}
