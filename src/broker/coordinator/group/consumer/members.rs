//! Applies heartbeats, departures and timeouts of consumer group members.
//!
//! `heartbeat` decides the outcome of a heartbeat. The functions here write its records and set its
//! timers.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::config::GroupConfig;
use super::heartbeat::{self, DecisionInputs, GroupDraft, HeartbeatOutcome};
use super::migration;
use super::subscription;
use crate::group::machine::{
    Deadline, Effect, EventContext, GroupMachine, MetadataView, member_deadlines,
};
use crate::group::modern::draft::Replay;
use crate::group::modern::members::{LEAVE_GROUP_EPOCH, unknown_member};
use crate::group::records::GroupRecord;
use crate::group::requests::{
    ConsumerHeartbeat, ConsumerHeartbeatResult, DescribeConsumerGroups, DescribedConsumer,
    DescribedConsumerGroup, StoreResolvedRegexes, UnresolvedPatterns,
};
use crate::group::state::consumer::{
    ConsumerGroup, LEAVE_GROUP_STATIC_EPOCH, Member, MemberState, RefreshState, Resolution,
};
use crate::group::state::group::Group;
use crate::group::state::rebalance::{Cause, Reason};
use crate::group::state::share::NEVER_ASSIGNED;
use barnabas_base::logging::{info, warn};
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::{ErrorCode, Refusal};

const LOGGER: &str = "barnabas::coordinator::group::consumer::members";

impl GroupMachine {
    pub(in crate::group) fn consumer(&self, id: &str) -> Option<&ConsumerGroup> {
        match self.groups.get(id) {
            Some(Group::Consumer(group)) => Some(group),
            Some(Group::Classic(_) | Group::Share(_) | Group::Streams(_)) | None => None,
        }
    }

    /// The consumer group with this id, or an error for the client.
    fn find_consumer_group(&self, id: &str) -> Result<&ConsumerGroup, Refusal> {
        let words = match self.groups.get(id) {
            Some(Group::Consumer(group)) => return Ok(group),
            Some(Group::Classic(_) | Group::Share(_) | Group::Streams(_)) => {
                format!("Group {id} is not a consumer group.")
            }
            None => format!("Group {id} not found."),
        };
        Err(Refusal::new(ErrorCode::GroupIdNotFound, words))
    }

    pub(super) fn consumer_config(&self, image: &MetadataImage, group: &str) -> GroupConfig {
        GroupConfig::of(&self.settings.options.current().config, image, group)
    }

    pub(in crate::group) fn consumer_heartbeat(
        &mut self,
        ctx: &mut EventContext,
        req: &ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatResult, Refusal> {
        let view = (self.settings.view)();
        let config = self.consumer_config(&view.image, &req.group);
        heartbeat::check(req, &config)?;
        if matches!(req.epoch, LEAVE_GROUP_EPOCH | LEAVE_GROUP_STATIC_EPOCH) {
            return self.consumer_leave(ctx, req);
        }
        let inputs = DecisionInputs {
            now: ctx.now,
            view: &view,
            config: &config,
            known: self.refresh_state(&req.group),
        };
        let draft = self.draft_for_heartbeat(req, &view)?;
        let id = self.member_id(&req.member);
        let mut step = heartbeat::heartbeat(draft, id, req, &inputs)?;
        self.check_size(&step.records)?;
        let result = step.result.clone();
        ctx.write_all(std::mem::take(&mut step.records));
        self.log_member_update(ctx, &req.group, &result.member, None);
        let replaced = match self.groups.get(&req.group) {
            Some(Group::Classic(classic)) => Some(classic.clone()),
            Some(Group::Consumer(_) | Group::Share(_) | Group::Streams(_)) | None => None,
        };
        let group = req.group.clone();
        self.once_appended(ctx, move |machine, ctx| {
            if let Some(classic) = replaced {
                machine.cancel_classic_rebalance(ctx, *classic);
            }
            machine.apply_heartbeat(ctx, &group, step, &view, &config);
        });
        Ok(result)
    }

    /// The id of a member of a consumer group; a new one if the request has none.
    pub(super) fn member_id(&self, requested: &Arc<str>) -> Arc<str> {
        if requested.is_empty() {
            Arc::from((self.settings.uuid)().to_string())
        } else {
            requested.clone()
        }
    }

    /// Opens the group for a heartbeat: an existing group, a new one, or a converted classic group.
    fn draft_for_heartbeat(
        &self,
        req: &ConsumerHeartbeat,
        view: &MetadataView,
    ) -> Result<GroupDraft<'_>, Refusal> {
        let joins = req.epoch == 0;
        let words = match self.groups.get(&req.group) {
            Some(Group::Consumer(group)) => return Ok(GroupDraft::of(group)),
            None if joins => return Ok(GroupDraft::new(req.group.clone(), Vec::new())),
            Some(Group::Classic(group)) if joins => {
                return migration::upgrade_to_consumer_group(group, self.config(), &view.image);
            }
            Some(Group::Classic(_) | Group::Share(_) | Group::Streams(_)) => {
                format!("Group {} is not a consumer group.", req.group)
            }
            None => format!("Consumer group {} not found.", req.group),
        };
        Err(Refusal::new(ErrorCode::GroupIdNotFound, words))
    }

    /// Sets the timers of a group after the records of a heartbeat were appended.
    fn apply_heartbeat(
        &mut self,
        ctx: &mut EventContext,
        group: &Arc<str>,
        step: HeartbeatOutcome,
        view: &MetadataView,
        config: &GroupConfig,
    ) {
        for member in &step.migrated_members {
            let own = member.classic.as_ref().map(|it| it.session_timeout_ms);
            let session_ms = own.unwrap_or(config.session_timeout_ms);
            self.schedule_member_deadlines(ctx, group, member, session_ms);
        }
        let member = step.result.member;
        self.update_refresh_state(ctx, group, view, step.unresolved_regexes);
        self.start_session(ctx, group, &member, config.session_timeout_ms);
        // A member that switched from the classic protocol no longer joins or syncs.
        self.timers
            .cancel(&Deadline::MemberJoin(group.clone(), member.clone()));
        self.timers
            .cancel(&Deadline::MemberSync(group.clone(), member.clone()));
        let revocation = Deadline::Revocation(group.clone(), member);
        match step.new_state {
            Some(MemberState::UnrevokedPartitions) => {
                self.schedule(ctx, revocation, step.rebalance_timeout_ms);
            }
            Some(_) => self.timers.cancel(&revocation),
            None => {}
        }
    }

    pub(super) fn refresh_state(&self, group: &str) -> RefreshState {
        self.refresh_states.get(group).copied().unwrap_or_default()
    }

    /// Stores the metadata version that the group was compared with, and requests the resolution of
    /// regular expressions.
    pub(super) fn update_refresh_state(
        &mut self,
        ctx: &mut EventContext,
        group: &Arc<str>,
        view: &MetadataView,
        unresolved_regexes: Option<UnresolvedPatterns>,
    ) {
        let known = self.refresh_states.entry(group.clone()).or_default();
        known.version = Some(view.version);
        if let Some(patterns) = unresolved_regexes {
            known.is_resolving = true;
            ctx.outcome.effects.push(Effect::ResolveRegexes {
                group: group.clone(),
                patterns,
                view: view.clone(),
            });
        }
    }

    /// Handles a heartbeat with which a member leaves. A static member that leaves temporarily
    /// stays in the group and keeps its assignment.
    fn consumer_leave(
        &mut self,
        ctx: &mut EventContext,
        req: &ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatResult, Refusal> {
        let group = self.find_consumer_group(&req.group)?;
        let member = match &req.instance {
            None => group.members.get(&req.member).cloned(),
            Some(instance) => {
                let owner = group.static_member(instance).cloned();
                let member = heartbeat::check_instance_owner(owner, instance, &req.member)?;
                Some(member)
            }
        };
        let member = member.ok_or_else(|| unknown_member(&group.id, &req.member))?;
        if req.epoch == LEAVE_GROUP_STATIC_EPOCH {
            let mut away = Member::clone(&member);
            away.epoch = LEAVE_GROUP_STATIC_EPOCH;
            away.pending_revocation.clear();
            // The member that takes over this instance id starts at epoch 0. Without stored epochs,
            // the partitions count as assigned since then, so its commits are accepted (KIP-1251).
            away.assignment_epochs = Arc::default();
            ctx.write(away.assignment_record(&req.group));
            let revocation = Deadline::Revocation(req.group.clone(), member.id.clone());
            let group = req.group.clone();
            let member = member.id.clone();
            self.once_appended(ctx, move |machine, _| {
                machine.timers.cancel(&revocation);
                let group = &*group;
                let member = &*member;
                info!(
                    group,
                    member, "a static member has left and keeps its assignment"
                );
            });
        } else {
            let cause = self.cause(&req.group, &member.id, Reason::Left);
            self.fence(ctx, &req.group, std::slice::from_ref(&member.id));
            self.log_causes_once_appended(ctx, &req.group, vec![cause]);
        }
        Ok(ConsumerHeartbeatResult {
            member: member.id.clone(),
            epoch: req.epoch,
            interval_ms: 0,
            assignment: None,
        })
    }

    /// Removes members. The group becomes classic if only classic members are left.
    pub(in crate::group) fn fence(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        members: &[Arc<str>],
    ) {
        let Some(group) = self.consumer(id) else {
            return;
        };
        // A request may list a member twice, and two timeouts of one member may expire together.
        let known = members.iter().filter(|id| group.members.contains_key(*id));
        let known: BTreeSet<Arc<str>> = known.cloned().collect();
        let known = Vec::from_iter(known);
        if known.is_empty() {
            return;
        }
        let becomes_classic = migration::can_downgrade(group, &known, None, self.config());
        if becomes_classic && self.downgrade_to_classic_group(ctx, id, &known, None, true) {
            return;
        }
        let view = (self.settings.view)();
        let Some(group) = self.consumer(id) else {
            return;
        };
        let mut draft = GroupDraft::of(group);
        let mut patterns = Vec::new();
        for member in &known {
            patterns.extend(group.members[member].subscribed_regex().cloned());
            draft.remove(member);
        }
        patterns.sort_by(Ord::cmp);
        patterns.dedup();
        for pattern in &patterns {
            if draft.group.regex_subscriber_count(pattern) == 0 {
                draft.write(draft.group.regex_record(pattern, None));
            }
        }
        let hash = subscription::group_hash(&draft.group, &view.image);
        draft.bump_epoch(hash);
        let config = self.consumer_config(&view.image, id);
        if draft.group.members.is_empty() && config.may_delay_assignments() {
            // Reset the time of the last assignment, so that the next member of this empty group
            // does not wait for the assignment interval.
            draft.write(
                draft
                    .group
                    .target_epoch_record(draft.group.epoch, NEVER_ASSIGNED),
            );
        }
        ctx.write_all(draft.records);
        let id = id.clone();
        self.once_appended(ctx, move |machine, _| {
            for member in &known {
                machine.cancel_member_deadlines(&id, member);
            }
        });
    }

    pub(super) fn cancel_member_deadlines(&mut self, group: &Arc<str>, member: &Arc<str>) {
        for deadline in member_deadlines(group, member) {
            self.timers.cancel(&deadline);
        }
    }

    /// Whether the member must be removed because this deadline has passed.
    pub(in crate::group) fn must_fence_member(&self, deadline: &Deadline) -> bool {
        let Some((group, member)) = deadline.member() else {
            return false;
        };
        let group = self.consumer(group);
        let member = group.and_then(|group| group.members.get(member));
        let is_revocation = matches!(deadline, Deadline::Revocation(..));
        member.is_some_and(|member| !is_revocation || must_revoke_partitions(member))
    }

    /// Starts the session timeouts of all loaded members. Like Kafka, this uses the group session
    /// timeout even for classic members, until their next request
    /// (`GroupMetadataManager.onLoaded`).
    pub(in crate::group) fn finish_loading_consumer_groups(&mut self, ctx: &EventContext) {
        let view = (self.settings.view)();
        let mut loaded = Vec::new();
        for (id, group) in &self.groups {
            if let Group::Consumer(group) = group {
                let config = self.consumer_config(&view.image, id);
                let members = group.members.values();
                loaded.extend(members.map(|m| (id.clone(), m.clone(), config.session_timeout_ms)));
            }
        }
        for (group, member, session_ms) in loaded {
            self.schedule_member_deadlines(ctx, &group, &member, session_ms);
        }
    }

    /// Starts the session timeout of a member, and the revocation timeout if it must revoke
    /// partitions.
    pub(super) fn schedule_member_deadlines(
        &mut self,
        ctx: &EventContext,
        group: &Arc<str>,
        member: &Member,
        session_ms: i32,
    ) {
        self.start_session(ctx, group, &member.id, session_ms);
        if must_revoke_partitions(member) && !member.is_classic() {
            let revocation = Deadline::Revocation(group.clone(), member.id.clone());
            self.schedule(ctx, revocation, member.rebalance_timeout_ms);
        }
    }

    /// Applies a record of a consumer group and creates the group if it is missing. Tombstones are
    /// ignored if the group is missing or has become classic.
    pub(in crate::group) fn replay_consumer(&mut self, record: &GroupRecord) {
        let id = record.group();
        if matches!(record, GroupRecord::ConsumerGroupMetadata(_, None)) {
            if self.consumer(id).is_some() {
                self.groups.remove(id);
                self.refresh_states.remove(id);
            }
            return;
        }
        if !matches!(self.groups.get(id), Some(Group::Consumer(_))) {
            if record.is_tombstone() {
                return;
            }
            let group = ConsumerGroup::new(id.clone());
            self.groups
                .insert(id.clone(), Group::Consumer(Box::new(group)));
        }
        if let Some(Group::Consumer(group)) = self.groups.get_mut(id) {
            group.replay(record);
        }
    }

    /// Stores the topics that a background task has found for the regular expressions of a group.
    pub(in crate::group) fn store_regexes(
        &mut self,
        ctx: &mut EventContext,
        req: StoreResolvedRegexes,
    ) {
        let view = (self.settings.view)();
        let config = self.consumer_config(&view.image, &req.group);
        let known = self.refresh_states.entry(req.group.clone()).or_default();
        known.is_resolving = false;
        let before = *known;
        known.is_result_dropped = false;
        known.resolved = Some(Resolution {
            version: req.version,
            at_ms: ctx.now.wall_ms,
        });
        let known = *known;
        let Some(group) = self.consumer(&req.group) else {
            self.refresh_states.remove(&req.group);
            return;
        };
        let inputs = DecisionInputs {
            now: ctx.now,
            view: &view,
            config: &config,
            known,
        };
        let draft = heartbeat::apply_resolved_regexes(group, req.resolved, req.version, &inputs);
        if let Err(refusal) = self.check_size(&draft.records) {
            warn!(group = %req.group, %refusal, "resolved topics do not fit a record");
            if let Some(known) = self.refresh_states.get_mut(&req.group) {
                known.is_result_dropped = refusal.code == ErrorCode::CoordinatorNotAvailable;
            }
            return;
        }
        let cause = (draft.group.epoch != group.epoch).then(|| Cause::new(Reason::TopicsChanged));
        ctx.write_all(draft.records);
        self.log_causes_once_appended(ctx, &req.group, Vec::from_iter(cause));
        self.after_append(ctx, move |machine, _, appended| {
            if appended.is_err()
                && let Some(known) = machine.refresh_states.get_mut(&req.group)
            {
                // The next heartbeat requests the resolution again.
                known.resolved = before.resolved;
                known.is_result_dropped = before.is_result_dropped;
            }
        });
    }

    pub(in crate::group) fn describe_consumers(
        &self,
        req: &DescribeConsumerGroups,
    ) -> Vec<Result<DescribedConsumerGroup, Refusal>> {
        let view = (self.settings.view)();
        let describe = |id: &Arc<str>| self.describe_consumer_group(id, &view.image);
        req.groups.iter().map(describe).collect()
    }

    fn describe_consumer_group(
        &self,
        id: &str,
        image: &MetadataImage,
    ) -> Result<DescribedConsumerGroup, Refusal> {
        let group = self.find_consumer_group(id)?;
        let config = self.consumer_config(image, id);
        let members = group.members.values();
        Ok(DescribedConsumerGroup {
            state: group.state(),
            epoch: group.epoch,
            assignment_epoch: group.target_epoch,
            assignor: config.assignor_of(group),
            members: members.map(|it| describe_member(group, it)).collect(),
        })
    }
}

/// Whether a member is present and must revoke partitions.
fn must_revoke_partitions(member: &Member) -> bool {
    member.state == MemberState::UnrevokedPartitions && member.epoch != LEAVE_GROUP_STATIC_EPOCH
}

fn describe_member(group: &ConsumerGroup, member: &Member) -> DescribedConsumer {
    // Partitions that are being revoked are shown as assigned, because the member still reads them
    // and commits their offsets.
    let mut assigned = member.assigned.clone();
    for (topic, partitions) in &member.pending_revocation {
        assigned.entry(*topic).or_default().extend(partitions);
    }
    DescribedConsumer {
        member: member.id.clone(),
        instance: member.instance.clone(),
        rack: member.rack.clone(),
        epoch: member.epoch,
        client: member.client.clone(),
        topics: member.topics.iter().cloned().collect(),
        regex: member.regex.clone(),
        assigned,
        target: (*group.target(&member.id)).clone(),
        is_classic: member.is_classic(),
    }
}
