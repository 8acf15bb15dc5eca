//! Applies heartbeats, departures, timeouts and records of streams groups.

use std::sync::Arc;

use super::admission::{GroupDraft, find_sender};
use super::heartbeat::{self, DecisionInputs, TransientChanges};
use super::settings::StreamsSettings;
use crate::group::machine::{Deadline, EventContext, GroupMachine};
use crate::group::modern::draft::Replay;
use crate::group::rebalance_log::log_static_replacement;
use crate::group::records::GroupRecord;
use crate::group::requests::{StreamsHeartbeat, StreamsHeartbeatResult};
use crate::group::state::consumer::LEAVE_GROUP_STATIC_EPOCH;
use crate::group::state::group::Group;
use crate::group::state::rebalance::{Cause, Reason};
use crate::group::state::share::NEVER_ASSIGNED;
use crate::group::state::streams::StreamsGroup;
use crate::group::state::streams_member::{CurrentAssignment, MemberState};
use crate::group::state::tasks::Tasks;
use barnabas_base::logging::info;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::streams_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};

const LOGGER: &str = "barnabas::coordinator::group::streams::members";

impl GroupMachine {
    pub(in crate::group) fn streams(&self, id: &str) -> Option<&StreamsGroup> {
        match self.groups.get(id) {
            Some(Group::Streams(group)) => Some(group),
            Some(Group::Classic(_) | Group::Consumer(_) | Group::Share(_)) | None => None,
        }
    }

    fn streams_mut(&mut self, id: &str) -> Option<&mut StreamsGroup> {
        match self.groups.get_mut(id) {
            Some(Group::Streams(group)) => Some(group),
            Some(Group::Classic(_) | Group::Consumer(_) | Group::Share(_)) | None => None,
        }
    }

    /// The streams group with this id, or an error for the client.
    pub(super) fn find_streams_group(&self, id: &str) -> Result<&StreamsGroup, Refusal> {
        self.streams(id).ok_or_else(|| {
            let words = if self.groups.contains_key(id) {
                format!("Group {id} is not a streams group.")
            } else {
                format!("Group {id} not found.")
            };
            Refusal::new(ErrorCode::GroupIdNotFound, words)
        })
    }

    fn streams_settings(&self, image: &MetadataImage, group: &str) -> StreamsSettings {
        StreamsSettings::of(image, &self.settings.options.current().config, group)
    }

    pub(in crate::group) fn streams_heartbeat(
        &mut self,
        ctx: &mut EventContext,
        request: &StreamsHeartbeat,
    ) -> Result<StreamsHeartbeatResult, Refusal> {
        let req = request.message.clone();
        if req.member_epoch < 0 {
            return self.leave_streams_group(ctx, &req);
        }
        let view = (self.settings.view)();
        let settings = self.streams_settings(&view.image, &req.group_id);
        let draft = self.draft_for_streams_heartbeat(&req)?;
        if let (None, Some(sent)) = (&draft.group.topology, &req.topology)
            && !self.fits(&draft.group.topology_record(sent))
        {
            let words = "The topology exceeds max.message.bytes of __consumer_offsets.";
            return Err(Refusal::new(ErrorCode::StreamsInvalidTopology, words));
        }
        let initial_delay = Deadline::StreamsInitialDelay(req.group_id.clone());
        let begins_delay = draft.group.members.is_empty() && settings.initial_delay_ms > 0;
        let inputs = DecisionInputs {
            now: ctx.now,
            view: &view,
            settings: &settings,
            is_initial_delay: begins_delay || self.timers.is_set(&initial_delay),
        };
        let step = heartbeat::heartbeat(draft, request, &inputs)?;
        self.check_size(&step.records)?;
        ctx.write_all(step.records);
        if !ctx.outcome.records.is_empty() {
            let cause = step.reason.map(|reason| cause_of(reason, request));
            self.log_causes_once_appended(ctx, &req.group_id, Vec::from_iter(cause));
        }
        let classic = self.classic(&req.group_id).cloned();
        let changes = step.changes;
        // A heartbeat has a reason only if it raises the group epoch.
        let is_new_epoch = step.reason.is_some();
        self.once_appended(ctx, move |machine, ctx| {
            if let Some(classic) = classic {
                machine.cancel_classic_rebalance(ctx, classic);
            }
            if begins_delay {
                machine.schedule(ctx, initial_delay, settings.initial_delay_ms);
            }
            if changes.replaced.is_some() && !is_new_epoch {
                log_static_replacement(&req.group_id, &req.member_id);
            }
            machine.apply_streams_heartbeat(ctx, &req, changes, &settings);
        });
        Ok(step.result)
    }

    /// Opens an existing group, a new one, or one in the place of an empty classic group.
    fn draft_for_streams_heartbeat(
        &self,
        req: &StreamsGroupHeartbeatRequest,
    ) -> Result<GroupDraft<'_>, Refusal> {
        let id = &req.group_id;
        let joins = req.member_epoch == 0;
        let create = |records| Ok(GroupDraft::of_new(StreamsGroup::new(id.clone()), records));
        match self.groups.get(id) {
            None if joins => create(Vec::new()),
            None => {
                let words = format!("Streams group {id} not found.");
                Err(Refusal::new(ErrorCode::GroupIdNotFound, words))
            }
            Some(old @ Group::Classic(_)) if joins && old.is_empty() => create(old.tombstones()),
            Some(_) => self.find_streams_group(id).map(GroupDraft::of),
        }
    }

    /// Changes the transient state and the timers after the records of a heartbeat were appended.
    fn apply_streams_heartbeat(
        &mut self,
        ctx: &EventContext,
        req: &StreamsGroupHeartbeatRequest,
        changes: TransientChanges,
        settings: &StreamsSettings,
    ) {
        let id = &req.group_id;
        let member = &req.member_id;
        if let Some(replaced) = &changes.replaced {
            self.cancel_streams_deadlines(id, replaced);
        }
        self.note_shutdown_request(req);
        let Some(group) = self.streams_mut(id) else {
            return;
        };
        let transient = &mut group.transient;
        let before = transient.configured.as_ref();
        let obstacle = &changes.configured.topology.obstacle;
        if let Some(obstacle) = obstacle
            && before.is_none_or(|it| it.topology.obstacle.as_ref() != Some(obstacle))
        {
            let group = &**id;
            let reason = &*obstacle.status_detail;
            info!(group, reason, "a streams group waits for its topics");
        }
        transient.configured = Some(changes.configured);
        transient.endpoint_epoch = changes.endpoint_epoch;
        if let Some(offsets) = changes.task_offsets {
            transient.task_offsets.insert(member.clone(), offsets);
        }
        let timeout_ms = group
            .members
            .get(member)
            .map(|it| it.metadata.rebalance_timeout_ms);
        let revocation = Deadline::StreamsRevocation(id.clone(), member.clone());
        match changes.new_state.zip(timeout_ms) {
            Some((MemberState::UnrevokedTasks, ms)) => self.schedule(ctx, revocation, ms),
            Some(_) => self.timers.cancel(&revocation),
            None => {}
        }
        let session = Deadline::StreamsSession(id.clone(), member.clone());
        self.schedule(ctx, session, settings.session_timeout_ms);
    }

    /// Remembers the first request to shut down the application, until the group is empty.
    fn note_shutdown_request(&mut self, req: &StreamsGroupHeartbeatRequest) {
        if req.shutdown_application
            && let Some(group) = self.streams_mut(&req.group_id)
            && !group.members.is_empty()
            && group.transient.shutdown_requester.is_none()
        {
            group.transient.shutdown_requester = Some(req.member_id.clone());
            let group = &*req.group_id;
            let member = &*req.member_id;
            info!(group, member, "a member asks its application to shut down");
        }
    }

    /// Handles a heartbeat with which a member leaves. A static member that leaves temporarily
    /// stays in the group and keeps its tasks.
    fn leave_streams_group(
        &mut self,
        ctx: &mut EventContext,
        req: &Arc<StreamsGroupHeartbeatRequest>,
    ) -> Result<StreamsHeartbeatResult, Refusal> {
        let id = &req.group_id;
        let sender = find_sender(self.find_streams_group(id)?, req).cloned();
        // The request to shut down the application counts even if its sender was already removed
        // from the group.
        let member = sender.inspect_err(|_| self.note_shutdown_request(req))?;
        if req.member_epoch == LEAVE_GROUP_STATIC_EPOCH {
            let mut away = CurrentAssignment {
                epoch: LEAVE_GROUP_STATIC_EPOCH,
                revoking: Tasks::default(),
                ..member.current.clone()
            };
            // A returning static member starts at epoch 0. Its tasks must count as assigned since
            // then, or its commits with an older epoch would be refused (KIP-1251).
            let epochs = away.assignment_epochs.values_mut();
            epochs.flat_map(|it| it.values_mut()).for_each(|it| *it = 0);
            ctx.write(away.record(id, &member.id));
            let id = id.clone();
            self.once_appended(ctx, move |machine, _| {
                let revocation = Deadline::StreamsRevocation(id.clone(), member.id.clone());
                machine.timers.cancel(&revocation);
                let group = &*id;
                let member = &*member.id;
                info!(
                    group,
                    member, "a static member has left and keeps its assignment"
                );
            });
        } else {
            self.remove_streams_member(ctx, id, &member.id, Reason::Left);
        }
        let left = req.clone();
        self.once_appended(ctx, move |machine, _| machine.note_shutdown_request(&left));
        Ok(StreamsHeartbeatResult {
            response: StreamsGroupHeartbeatResponse {
                member_id: req.member_id.clone(),
                member_epoch: req.member_epoch,
                ..Default::default()
            },
            missing_topics: Arc::default(),
        })
    }

    pub(in crate::group) fn remove_streams_member(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        member: &Arc<str>,
        reason: Reason,
    ) {
        let Some(group) = self
            .streams(id)
            .filter(|it| it.members.contains_key(member))
        else {
            return;
        };
        let mut draft = GroupDraft::of(group);
        for record in group.member_tombstones(member) {
            draft.write(record);
        }
        draft.write(group.next_epoch_record(group.metadata.clone()));
        let is_empty = draft.group.members.is_empty();
        if is_empty {
            // The next member does not wait for the assignment interval.
            draft.write(draft.group.target_epoch_record(NEVER_ASSIGNED));
        }
        ctx.write_all(draft.records);
        let cause = self.cause(id, member, reason);
        self.log_causes_once_appended(ctx, id, vec![cause]);
        let id = id.clone();
        let member = member.clone();
        self.once_appended(ctx, move |machine, _| {
            machine.cancel_streams_deadlines(&id, &member);
            if is_empty {
                machine.timers.cancel(&Deadline::StreamsInitialDelay(id));
            }
        });
    }

    fn cancel_streams_deadlines(&mut self, group: &Arc<str>, member: &Arc<str>) {
        for deadline in [Deadline::StreamsSession, Deadline::StreamsRevocation] {
            self.timers.cancel(&deadline(group.clone(), member.clone()));
        }
    }

    /// Computes the first target assignment, so that each member gets it with its next heartbeat.
    pub(in crate::group) fn end_initial_delay(&self, ctx: &mut EventContext, id: &Arc<str>) {
        let group = self.streams(id);
        let Some(group) = group.filter(|it| it.metadata.epoch > it.target.assignment_epoch) else {
            return;
        };
        let Some(configured) = &group.transient.configured else {
            return;
        };
        let settings = self.streams_settings(&(self.settings.view)().image, id);
        let mut draft = GroupDraft::of(group);
        heartbeat::assign_targets(&mut draft, &configured.topology, None, &settings, ctx.now);
        if self.check_size(&draft.records).is_ok() {
            ctx.write_all(draft.records);
        }
    }

    /// Starts the timeouts of all loaded members.
    pub(in crate::group) fn finish_loading_streams_groups(&mut self, ctx: &EventContext) {
        let image = (self.settings.view)().image;
        let mut deadlines = Vec::new();
        for (id, group) in &self.groups {
            let Group::Streams(group) = group else {
                continue;
            };
            let session_ms = self.streams_settings(&image, id).session_timeout_ms;
            for member in group.members.values() {
                let session = Deadline::StreamsSession(id.clone(), member.id.clone());
                deadlines.push((session, session_ms));
                if !member.current.revoking.is_empty() {
                    let revocation = Deadline::StreamsRevocation(id.clone(), member.id.clone());
                    deadlines.push((revocation, member.metadata.rebalance_timeout_ms));
                }
            }
        }
        for (deadline, ms) in deadlines {
            self.schedule(ctx, deadline, ms);
        }
    }

    /// Applies a record of a streams group and creates the group if it is missing. A compacted log
    /// may have tombstones of a group that is missing or has another type by then; they are
    /// ignored.
    pub(in crate::group) fn replay_streams(&mut self, record: &GroupRecord) {
        let id = record.group();
        match self.streams_mut(id) {
            Some(_) if matches!(record, GroupRecord::StreamsGroupMetadata(_, None)) => {
                self.groups.remove(id);
            }
            Some(group) => group.replay(record),
            None if record.is_tombstone() => {}
            None => {
                let mut group = Box::new(StreamsGroup::new(id.clone()));
                group.replay(record);
                self.groups.insert(id.clone(), Group::Streams(group));
            }
        }
    }
}

fn cause_of(reason: Reason, request: &StreamsHeartbeat) -> Cause {
    let is_of_member = matches!(reason, Reason::Joined | Reason::MemberChanged);
    Cause {
        member: is_of_member.then(|| request.message.member_id.clone()),
        client: is_of_member.then(|| request.client.clone()),
        ..Cause::new(reason)
    }
}
