//! Rebalances of classic groups: the join phase and the sync phase.
//!
//! The join phase ends as soon as every known member has joined. The first rebalance of an empty
//! group waits for more members instead. If `group.initial.rebalance.delay.ms` is set, it waits as
//! long as in Kafka. Otherwise it waits until no new member has joined for a short time, so that a
//! single consumer starts quickly and many consumers that start together share one rebalance. In
//! the sync phase members wait for the assignment from the leader. Members that do not sync in time
//! are removed.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::group::machine::{Deadline, EventContext, GroupMachine};
use crate::group::requests::{Answer, Heartbeat, JoinResult, SyncGroup, SyncResult};
use crate::group::state::classic::{ClassicGroup, ClassicGroupState, InitialRebalance};
use crate::group::state::rebalance::{Cause, Reason};
use barnabas_protocol::error::ErrorCode;
use barnabas_state_machine::RequestId;

/// How long the first rebalance waits for another member if `group.initial.rebalance.delay.ms` is
/// not set.
const INITIAL_QUIET_MS: i32 = 30;

/// The maximum delay of the first rebalance if `group.initial.rebalance.delay.ms` is not set:
/// Kafka's default.
const INITIAL_DELAY_MAX_MS: i32 = 3000;

/// The shortest time by which a join phase is extended while no member has joined. Clients choose
/// the rebalance timeout, and may send zero. The timer would then be due again at once, and timers
/// run before the requests of all groups in the partition.
const JOIN_EXTENSION_MIN_MS: i32 = 100;

/// How the first rebalance of an empty group waits for further members.
#[derive(Clone, Copy)]
struct InitialRebalanceDelay {
    /// The length of one wait. It is repeated while further members join.
    step_ms: i32,
    /// Whether each joining member restarts the delay. Kafka extends the delay only after it has
    /// passed.
    restarts_on_join: bool,
}

// The join phase of a rebalance.
impl GroupMachine {
    /// Starts a rebalance, or completes the join phase of the current one if all members have
    /// joined.
    pub(super) fn rebalance_or_complete(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        match self.classic(id) {
            Some(group) if group.state == ClassicGroupState::PreparingRebalance => {
                self.complete_join_if_all_joined(ctx, id)
            }
            Some(_) => self.prepare_rebalance(ctx, id),
            None => {}
        }
    }

    /// Starts a rebalance in which all members must rejoin.
    pub(in crate::group) fn prepare_rebalance(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        let delay = self.initial_rebalance_delay();
        let Some(group) = self.classic(id) else {
            return;
        };
        let is_initial = group.state == ClassicGroupState::Empty;
        let released = match group.state {
            ClassicGroupState::CompletingRebalance => {
                fail_waiting_syncs(group, ctx, ErrorCode::RebalanceInProgress)
            }
            ClassicGroupState::Empty
            | ClassicGroupState::PreparingRebalance
            | ClassicGroupState::Stable => Vec::new(),
        };
        group.transition_to(ClassicGroupState::PreparingRebalance, ctx.now.wall_ms);
        let ms = if is_initial {
            let most = if delay.restarts_on_join {
                INITIAL_DELAY_MAX_MS
            } else {
                group.rebalance_timeout_ms()
            };
            group.initial_rebalance = Some(InitialRebalance {
                has_more: false,
                remaining_ms: most.saturating_sub(delay.step_ms).max(0),
            });
            delay.step_ms
        } else {
            group.rebalance_timeout_ms()
        };
        self.timers.cancel(&Deadline::Sync(id.clone()));
        self.schedule(ctx, Deadline::Join(id.clone()), ms);
        self.restart_sessions(ctx, id, released);
        if !is_initial {
            self.complete_join_if_all_joined(ctx, id);
        }
    }

    fn initial_rebalance_delay(&self) -> InitialRebalanceDelay {
        let config = self.config();
        let given = &config.given;
        if given.contains_key("group.initial.rebalance.delay.ms") {
            InitialRebalanceDelay {
                step_ms: config.group_initial_rebalance_delay_ms,
                restarts_on_join: false,
            }
        } else {
            InitialRebalanceDelay {
                step_ms: INITIAL_QUIET_MS,
                restarts_on_join: true,
            }
        }
    }

    /// Restarts the delay of the first rebalance when a new member arrives, unless the delay is
    /// configured.
    pub(super) fn extend_initial_delay(&mut self, ctx: &EventContext, id: &Arc<str>) {
        let delay = self.initial_rebalance_delay();
        let Some(group) = self.classic(id) else {
            return;
        };
        if delay.restarts_on_join && group.initial_rebalance.is_some() {
            let since_ms = group.state_since_ms.unwrap_or(ctx.now.wall_ms);
            let waited = ctx.now.wall_ms.saturating_sub(since_ms).max(0);
            let waited = i32::try_from(waited).unwrap_or(i32::MAX);
            let rest = INITIAL_DELAY_MAX_MS.saturating_sub(waited).max(0);
            let ms = delay.step_ms.min(rest);
            self.schedule(ctx, Deadline::Join(id.clone()), ms);
        }
    }

    pub(super) fn complete_join_if_all_joined(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        self.history.update_waits(id, &self.groups, ctx.now.instant);
        let Some(group) = self.classic(id) else {
            return;
        };
        // The first rebalance waits for members that are not known yet.
        let waits = group.state != ClassicGroupState::PreparingRebalance
            || group.initial_rebalance.is_some();
        if !waits && group.all_have_joined() {
            self.complete_join(ctx, id);
        }
    }

    /// Ends or extends the join phase after its timeout.
    pub(in crate::group) fn expire_join_phase(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        let delay = self.initial_rebalance_delay();
        let Some(group) = self.classic(id) else {
            return;
        };
        if group.state != ClassicGroupState::PreparingRebalance {
            return;
        }
        if let Some(initial) = &mut group.initial_rebalance
            && !delay.restarts_on_join
            && initial.has_more
            && initial.remaining_ms > 0
        {
            let step = delay.step_ms.min(initial.remaining_ms);
            initial.has_more = false;
            initial.remaining_ms = initial.remaining_ms.saturating_sub(delay.step_ms).max(0);
            self.schedule(ctx, Deadline::Join(id.clone()), step);
            return;
        }
        self.complete_join(ctx, id);
    }

    /// Completes the join phase with the members that have joined. Absent static members stay in
    /// the group.
    fn complete_join(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        self.timers.cancel(&Deadline::Join(id.clone()));
        let Some(group) = self.classic(id) else {
            return;
        };

        // Dynamic members that have not rejoined in time are removed. A static member stays until
        // its session expires, so that it can return to the same partitions (KIP-345).
        let late = group
            .members
            .iter()
            .filter(|(_, member)| member.waiting_join.is_none() && member.instance.is_none());
        let late: Vec<_> = late.map(|(id, _)| id.clone()).collect();
        for member in &late {
            group.remove(member);
        }
        let is_led = group.elect_joined_leader();
        let is_stuck = !is_led && !group.members.is_empty();
        let timeout_ms = group.rebalance_timeout_ms();
        if !is_stuck {
            group.start_next_generation(ctx.now.wall_ms);
        }
        let is_empty = group.members.is_empty();
        if is_empty {
            // The members are gone even if the log refuses this record. After a restart of the
            // coordinator their sessions would expire again.
            ctx.write(group.record(|_, _| Bytes::new()));
        }
        for member in late {
            self.log_member_cause(ctx, id, &member, Reason::DidNotRejoin);
            self.timers.cancel(&Deadline::Session(id.clone(), member));
        }
        self.log_end_of_rebalance(ctx, id);
        if is_stuck {
            // Only absent static members are left, and they stay until their sessions expire.
            let extension_ms = timeout_ms.max(JOIN_EXTENSION_MIN_MS);
            self.schedule(ctx, Deadline::Join(id.clone()), extension_ms);
        } else if !is_empty {
            self.mark_all_fetched(id);
            self.respond_to_joined_members(ctx, id);
            self.schedule(ctx, Deadline::Sync(id.clone()), timeout_ms);
        }
    }

    /// Ends the join phase for the members: responds to their joins and restarts their sessions.
    fn respond_to_joined_members(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        let Some(group) = self.classic(id) else {
            return;
        };
        group.pending_sync_members = group.members.keys().cloned().collect();
        let mut sessions = Vec::with_capacity(group.members.len());
        let ids: Vec<_> = group.members.keys().cloned().collect();
        for member in ids {
            let joined = join_result(group, &member);
            let Some(found) = group.members.get_mut(&member) else {
                continue;
            };
            found.is_new = false;
            if let Some(request_id) = found.waiting_join.take() {
                ctx.respond(request_id, Answer::JoinGroup(joined));
            }
            // Absent static members get a new session too, in which they can rejoin.
            sessions.push((member, found.session_timeout_ms));
        }
        self.restart_sessions(ctx, id, sessions);
    }
}

// Handling of SyncGroup and Heartbeat requests.
impl GroupMachine {
    pub(in crate::group) fn sync(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: SyncGroup,
    ) {
        if self.consumer(&req.group).is_some() {
            let synced = self.sync_consumer(ctx, &req);
            return ctx.respond(request_id, Answer::SyncGroup(synced));
        }
        let settings = self.settings.clone();
        let state = match self.check_sync(&req) {
            Ok(state) => state,
            Err(error) => return ctx.respond(request_id, Answer::SyncGroup(Err(error))),
        };
        let Some(group) = self.classic(&req.group) else {
            return;
        };
        if state == ClassicGroupState::Stable {
            group.pending_sync_members.remove(&req.member);
            let assignment = group.members.get(&req.member);
            let synced = SyncResult {
                protocol_type: group.protocol_type.clone(),
                protocol: group.protocol.clone(),
                assignment: assignment.map_or_else(Bytes::new, |it| it.assignment.clone()),
            };
            return ctx.respond(request_id, Answer::SyncGroup(Ok(synced)));
        }
        if !group.is_leader(&req.member) {
            return group.add_waiting_sync(&mut ctx.outcome.responses, request_id, &req.member);
        }
        // The last of several assignments for the same member applies.
        let assignments: HashMap<_, _> = req.assignments.into_iter().collect();
        let record = group.record(|id, _| assignments.get(id).cloned().unwrap_or_default());
        // An assignment that cannot be stored must not be handed out, because the next coordinator
        // would not have it. All members get an error and rejoin.
        if !(settings.record_fits)(&record) {
            group.add_waiting_sync(&mut ctx.outcome.responses, request_id, &req.member);
            let released = fail_waiting_syncs(group, ctx, ErrorCode::UnknownServerError);
            self.restart_sessions(ctx, &req.group, released);
            self.log_cause(ctx, &req.group, &Cause::new(Reason::AssignmentTooLarge));
            self.prepare_rebalance(ctx, &req.group);
            return;
        }
        // If the log refuses the record, the other members go on waiting. The leader rejoins the
        // same generation and sends its assignments again. (Kafka starts another rebalance.)
        ctx.write(record);
        self.once_appended(ctx, move |machine, ctx| {
            let Some(group) = machine.classic(&req.group) else {
                return;
            };
            group.add_waiting_sync(&mut ctx.outcome.responses, request_id, &req.member);
            for (id, member) in &mut group.members {
                member.assignment = assignments.get(id).cloned().unwrap_or_default();
            }
            machine.propagate_assignment(ctx, &req.group);
        });
    }

    /// Validates a SyncGroup request, and returns the state of its group, which is
    /// `CompletingRebalance` or `Stable`.
    fn check_sync(&mut self, req: &SyncGroup) -> Result<ClassicGroupState, ErrorCode> {
        if req.group.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        let group = self.classic(&req.group);
        let group = group.ok_or(ErrorCode::UnknownMemberId)?;
        group.check_member(&req.member, req.instance.as_deref())?;
        if req.generation != group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let differs =
            |sent: &Option<Arc<str>>, own: &Option<Arc<str>>| sent.is_some() && sent != own;
        if differs(&req.protocol_type, &group.protocol_type)
            || differs(&req.protocol, &group.protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match group.state {
            ClassicGroupState::Empty => Err(ErrorCode::UnknownMemberId),
            ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => Ok(group.state),
        }
    }

    /// Sends all waiting members their assignment and makes the group stable.
    fn propagate_assignment(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        let Some(group) = self.classic(id) else {
            return;
        };
        group.transition_to(ClassicGroupState::Stable, ctx.now.wall_ms);
        let all_synced = group.pending_sync_members.is_empty();
        let mut sessions = Vec::new();
        for (member_id, member) in &mut group.members {
            if let Some(request_id) = member.waiting_sync.take() {
                let synced = SyncResult {
                    protocol_type: group.protocol_type.clone(),
                    protocol: group.protocol.clone(),
                    assignment: member.assignment.clone(),
                };
                ctx.respond(request_id, Answer::SyncGroup(Ok(synced)));
                sessions.push((member_id.clone(), member.session_timeout_ms));
            }
        }
        self.restart_sessions(ctx, id, sessions);
        self.log_end_of_rebalance(ctx, id);
        if all_synced {
            self.timers.cancel(&Deadline::Sync(id.clone()));
        }
    }

    /// Removes the members that have not synced in time and starts a new rebalance.
    pub(in crate::group) fn expire_sync_phase(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        let Some(group) = self.classic(id) else {
            return;
        };
        let is_due = matches!(
            group.state,
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable
        );
        if !is_due || group.pending_sync_members.is_empty() {
            return;
        }
        let late = std::mem::take(&mut group.pending_sync_members);
        for member in late {
            self.log_member_cause(ctx, id, &member, Reason::DidNotSync);
            if let Some(group) = self.classic(id) {
                group.remove(&member);
            }
            self.timers.cancel(&Deadline::Session(id.clone(), member));
        }
        self.prepare_rebalance(ctx, id);
    }

    pub(in crate::group) fn heartbeat(
        &mut self,
        ctx: &EventContext,
        req: &Heartbeat,
    ) -> Result<(), ErrorCode> {
        if req.group.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        if self.consumer(&req.group).is_some() {
            return self.heartbeat_consumer(ctx, req);
        }
        let group = self.classic(&req.group);
        let group = group.ok_or(ErrorCode::UnknownMemberId)?;
        group.check_member(&req.member, req.instance.as_deref())?;
        if req.generation != group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let result = match group.state {
            ClassicGroupState::Empty => return Err(ErrorCode::UnknownMemberId),
            ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => Ok(()),
        };
        self.restart_session(ctx, &req.group, &req.member);
        result
    }

    /// Restarts the sessions of these members. A member sends no heartbeats while it waits for a
    /// response, so its old session may have expired.
    fn restart_sessions(
        &mut self,
        ctx: &EventContext,
        group: &Arc<str>,
        members: Vec<(Arc<str>, i32)>,
    ) {
        for (member, ms) in members {
            self.start_session(ctx, group, &member, ms);
        }
    }

    /// Starts or restarts the session timeout of a member.
    pub(in crate::group) fn start_session(
        &mut self,
        ctx: &EventContext,
        group: &Arc<str>,
        member: &Arc<str>,
        ms: i32,
    ) {
        self.schedule(ctx, Deadline::Session(group.clone(), member.clone()), ms);
    }

    pub(in crate::group) fn restart_session(
        &mut self,
        ctx: &EventContext,
        group: &Arc<str>,
        member: &Arc<str>,
    ) {
        let found = self.classic(group).and_then(|it| it.members.get(member));
        if let Some(ms) = found.map(|member| member.session_timeout_ms) {
            self.start_session(ctx, group, member, ms);
        }
    }
}
/// Fails all waiting syncs. Returns the ids and session timeouts of their members.
fn fail_waiting_syncs(
    group: &mut ClassicGroup,
    ctx: &mut EventContext,
    error: ErrorCode,
) -> Vec<(Arc<str>, i32)> {
    let mut released = Vec::new();
    for (id, member) in &mut group.members {
        member.assignment = Bytes::new();
        if let Some(request_id) = member.waiting_sync.take() {
            ctx.respond(request_id, Answer::SyncGroup(Err(error)));
            released.push((id.clone(), member.session_timeout_ms));
        }
    }
    released
}

/// The successful JoinGroup response for a member. Only the leader gets the list of members.
pub(super) fn join_result(group: &ClassicGroup, member: &Arc<str>) -> JoinResult {
    let members = if group.is_leader(member) {
        group.joined_members()
    } else {
        Vec::new()
    };
    JoinResult {
        error: ErrorCode::None,
        member: member.clone(),
        generation: group.generation,
        protocol_type: group.protocol_type.clone(),
        protocol: group.protocol.clone(),
        leader: group.leader.clone().unwrap_or_default(),
        skip_assignment: false,
        members,
    }
}
