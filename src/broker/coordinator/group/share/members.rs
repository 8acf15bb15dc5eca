//! Applies heartbeats, departures, timeouts and records of share groups, and describes these
//! groups.

use std::sync::Arc;
use std::time::Duration;

use super::assign;
use super::heartbeat::{self, DecisionInputs, GroupDraft};
use crate::group::machine::{Deadline, EventContext, GroupMachine, StateChange};
use crate::group::modern::draft::Replay;
use crate::group::modern::members::{LEAVE_GROUP_EPOCH, unknown_member};
use crate::group::modern::topic_hash::topics_hash;
use crate::group::records::GroupRecord;
use crate::group::requests::{
    Answer, DescribeShareGroups, DescribedShareGroup, DescribedShareMember, ShareHeartbeat,
    ShareHeartbeatResult,
};
use crate::group::state::group::Group;
use crate::group::state::rebalance::{Cause, Reason};
use crate::group::state::share::{NEVER_ASSIGNED, ShareGroup, ShareMember};
use crate::group::state::share_partitions::Purpose;
use crate::share_settings::{ShareSettings, check_id_length};
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::RequestId;

impl GroupMachine {
    pub(in crate::group) fn share(&self, id: &str) -> Option<&ShareGroup> {
        match self.groups.get(id) {
            Some(Group::Share(group)) => Some(group),
            Some(Group::Classic(_) | Group::Consumer(_) | Group::Streams(_)) | None => None,
        }
    }

    pub(super) fn share_mut(&mut self, id: &str) -> Option<&mut ShareGroup> {
        match self.groups.get_mut(id) {
            Some(Group::Share(group)) => Some(group),
            Some(Group::Classic(_) | Group::Consumer(_) | Group::Streams(_)) | None => None,
        }
    }

    /// The share group with this id, or an error for the client.
    pub(super) fn find_share_group(&self, id: &str) -> Result<&ShareGroup, Refusal> {
        self.share(id).ok_or_else(|| {
            let words = if self.groups.contains_key(id) {
                format!("Group {id} is not a share group.")
            } else {
                format!("Group {id} not found.")
            };
            Refusal::new(ErrorCode::GroupIdNotFound, words)
        })
    }

    fn share_settings(&self, image: &MetadataImage, group: &str) -> ShareSettings {
        ShareSettings::of(image, &self.settings.options.current().config, group)
    }

    /// Handles a heartbeat, and responds to it unless it waits for the initialization of
    /// partitions.
    pub(in crate::group) fn share_heartbeat(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: &ShareHeartbeat,
    ) {
        let result = heartbeat::check(req).and_then(|()| match req.epoch {
            LEAVE_GROUP_EPOCH => self.leave_share_group(ctx, req).map(Some),
            _ => self.stay_in_share_group(ctx, request_id, req),
        });
        if result != Ok(None) {
            ctx.respond(request_id, Answer::ShareHeartbeat(result));
        }
    }

    /// Handles a heartbeat of a member that joins or stays. Returns `None` if the response waits
    /// for the initialization of partitions.
    fn stay_in_share_group(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: &ShareHeartbeat,
    ) -> Result<Option<ShareHeartbeatResult>, Refusal> {
        let view = (self.settings.view)();
        let settings = self.share_settings(&view.image, &req.group);
        let inputs = DecisionInputs {
            now: ctx.now,
            view: &view,
            settings: &settings,
            size_max: usize::try_from(self.config().group_share_max_size).unwrap_or(usize::MAX),
        };
        let draft = if self.groups.contains_key(&req.group) {
            GroupDraft::of(self.find_share_group(&req.group)?)
        } else if req.epoch == 0 {
            GroupDraft::of_new(ShareGroup::new(req.group.clone()), Vec::new())
        } else {
            let words = format!("Share group {} not found.", req.group);
            return Err(Refusal::new(ErrorCode::GroupIdNotFound, words));
        };
        let step = heartbeat::heartbeat(draft, req, &inputs)?;
        check_id_length(&req.group, step.new_states.len())?;
        self.check_size(&step.records)?;
        let cause = self.cause_of_heartbeat(req, &step.records);
        ctx.write_all(step.records);
        if !step.new_states.is_empty() {
            let change = StateChange::Initialize(step.new_states);
            self.start_change(ctx, &req.group, Purpose::Subscription, change);
        }
        if !ctx.outcome.records.is_empty() {
            self.log_causes_once_appended(ctx, &req.group, Vec::from_iter(cause));
        }
        let id = req.group.clone();
        let member = req.member.clone();
        let waiting = step.result.is_none().then_some(request_id);
        let settled_version = step.is_settled.then_some(view.version);
        self.once_appended(ctx, move |machine, ctx| {
            if let Some(group) = machine.share_mut(&id) {
                group.activity.settled_version = settled_version;
                if let Some(change) = &mut group.activity.change {
                    change.heartbeats.extend(waiting);
                }
            }
            machine.check_states_if_due(ctx, &id);
            let end = ctx.now.instant + settings.session_timeout;
            machine.timers.set(Deadline::ShareSession(id, member), end);
        });
        Ok(step.result)
    }

    /// Why the records of a heartbeat raise the group epoch, if they do.
    fn cause_of_heartbeat(&self, req: &ShareHeartbeat, records: &[GroupRecord]) -> Option<Cause> {
        let mut records = records.iter();
        records.find(|it| matches!(it, GroupRecord::ShareGroupMetadata(..)))?;
        let known = self.share(&req.group);
        let reason = match known.and_then(|it| it.members.get(&req.member)) {
            None => Reason::Joined,
            Some(member) if req.topics.as_ref().is_some_and(|it| *it != member.topics) => {
                Reason::SubscriptionChanged
            }
            Some(_) => return Some(Cause::new(Reason::TopicsChanged)),
        };
        Some(Cause {
            member: Some(req.member.clone()),
            client: Some(req.client.clone()),
            ..Cause::new(reason)
        })
    }

    fn leave_share_group(
        &mut self,
        ctx: &mut EventContext,
        req: &ShareHeartbeat,
    ) -> Result<ShareHeartbeatResult, Refusal> {
        let group = self.find_share_group(&req.group)?;
        if !group.members.contains_key(&req.member) {
            return Err(unknown_member(&req.group, &req.member));
        }
        self.remove_share_member(ctx, &req.group, &req.member, Reason::Left);
        Ok(ShareHeartbeatResult {
            epoch: LEAVE_GROUP_EPOCH,
            interval: Duration::ZERO,
            assignment: None,
        })
    }

    pub(in crate::group) fn remove_share_member(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        member: &Arc<str>,
        reason: Reason,
    ) {
        let Some(group) = self.share(id).filter(|it| it.members.contains_key(member)) else {
            return;
        };
        let mut draft = GroupDraft::of(group);
        for record in group.member_tombstones(member) {
            draft.write(record);
        }
        let hash = topics_hash(draft.group.subscribed(), &(self.settings.view)().image);
        draft.write(draft.group.next_epoch_record(hash));
        if draft.group.members.is_empty() {
            // The next member does not wait for the assignment interval.
            draft.write(draft.group.target_epoch_record(NEVER_ASSIGNED));
        }
        ctx.write_all(draft.records);
        let cause = self.cause(id, member, reason);
        self.log_causes_once_appended(ctx, id, vec![cause]);
        let session = Deadline::ShareSession(id.clone(), member.clone());
        self.once_appended(ctx, move |machine, _| machine.timers.cancel(&session));
    }

    /// Starts the session timeouts of all loaded members.
    pub(in crate::group) fn finish_loading_share_groups(&mut self, ctx: &EventContext) {
        for (id, group) in &self.groups {
            let Group::Share(group) = group else {
                continue;
            };
            let settings = self.share_settings(&(self.settings.view)().image, id);
            let end = ctx.now.instant + settings.session_timeout;
            for member in group.members.keys() {
                let session = Deadline::ShareSession(id.clone(), member.clone());
                self.timers.set(session, end);
            }
        }
    }

    /// Applies a record of a share group and creates the group if it is missing. A compacted log
    /// may have tombstones of a group that is missing or has another type by then; they are
    /// ignored.
    pub(in crate::group) fn replay_share(&mut self, record: &GroupRecord) {
        let id = record.group();
        match self.share_mut(id) {
            Some(_) if matches!(record, GroupRecord::ShareGroupMetadata(_, None)) => {
                self.groups.remove(id);
            }
            Some(group) => group.replay(record),
            None if record.is_tombstone() => {}
            None => {
                let mut group = Box::new(ShareGroup::new(id.clone()));
                group.replay(record);
                self.groups.insert(id.clone(), Group::Share(group));
            }
        }
    }

    pub(in crate::group) fn describe_share_groups(
        &self,
        req: &DescribeShareGroups,
    ) -> Vec<Result<DescribedShareGroup, Refusal>> {
        let image = (self.settings.view)().image;
        let describe = |id: &Arc<str>| Ok(describe_group(self.find_share_group(id)?, &image));
        req.groups.iter().map(describe).collect()
    }
}

fn describe_group(group: &ShareGroup, image: &MetadataImage) -> DescribedShareGroup {
    DescribedShareGroup {
        state: group.state(),
        epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        assignor: assign::NAME,
        members: group
            .members
            .values()
            .map(|it| describe_member(it))
            .collect(),
        is_assigned: !group.is_rebalancing()
            && heartbeat::uninitialized(group, image).is_empty()
            && !heartbeat::has_unassigned_partitions(group, image),
    }
}

fn describe_member(member: &ShareMember) -> DescribedShareMember {
    DescribedShareMember {
        member: member.id.clone(),
        rack: member.rack.clone(),
        epoch: member.epoch,
        client: member.client.clone(),
        topics: member.topics.iter().cloned().collect(),
        assigned: member.assigned.clone(),
    }
}
