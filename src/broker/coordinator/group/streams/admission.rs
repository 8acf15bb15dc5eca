//! Finds, creates or replaces the member that sends a heartbeat, and checks its epoch.

use std::sync::Arc;

use crate::group::modern::draft::Draft;
use crate::group::modern::members::{group_is_full, unknown_member};
use crate::group::state::consumer::LEAVE_GROUP_STATIC_EPOCH;
use crate::group::state::streams::StreamsGroup;
use crate::group::state::streams_member::{CurrentAssignment, StreamsMember};
use crate::group::state::tasks::Tasks;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest;

pub(super) type GroupDraft<'a> = Draft<'a, StreamsGroup>;

/// The sender of a heartbeat.
pub(super) struct Admitted {
    /// The member before the heartbeat; `None` if it is new.
    pub(super) member: Option<Arc<StreamsMember>>,
    /// The id that a static member had before it returned.
    pub(super) replaced: Option<Arc<str>>,
}

/// Admits the sender of a heartbeat that joins or stays. `owned` are the tasks that it reports, if
/// any, and `size_max` is the most members that the group may have.
pub(super) fn admit(
    draft: &mut GroupDraft<'_>,
    req: &StreamsGroupHeartbeatRequest,
    owned: Option<&Tasks>,
    size_max: usize,
) -> Result<Admitted, Refusal> {
    let group = &*draft.group;
    if req.member_epoch != 0 {
        let member = find_sender(group, req)?;
        check_epoch(&member.current, req.member_epoch, owned)?;
        let member = Some(member.clone());
        let replaced = None;
        return Ok(Admitted { member, replaced });
    }
    if let Some(instance) = &req.instance_id
        && let Some(holder) = group.static_member(instance).cloned()
    {
        if holder.current.epoch != LEAVE_GROUP_STATIC_EPOCH {
            let words = format!(
                "Static member {} with instance id {instance} cannot join the group because the \
                 instance id is owned by {} member.",
                req.member_id, holder.id
            );
            return Err(Refusal::new(ErrorCode::UnreleasedInstanceId, words));
        }
        replace(draft, &holder, &req.member_id)?;
        let member = draft.group.members.get(&req.member_id).cloned();
        let replaced = Some(holder.id.clone());
        return Ok(Admitted { member, replaced });
    }
    let member = group.members.get(&req.member_id).cloned();
    let replaced = None;
    if member.is_none() && group.members.len() >= size_max {
        return Err(group_is_full("streams", size_max));
    }
    Ok(Admitted { member, replaced })
}

/// The member that has the instance id of a heartbeat, or else its member id.
pub(super) fn find_sender<'a>(
    group: &'a StreamsGroup,
    req: &StreamsGroupHeartbeatRequest,
) -> Result<&'a Arc<StreamsMember>, Refusal> {
    let id = &req.member_id;
    let member = group.members.get(&req.member_id);
    let Some(instance) = &req.instance_id else {
        return member.ok_or_else(|| unknown_member(&group.id, id));
    };
    if let Some(member) = member.filter(|it| it.metadata.instance == req.instance_id) {
        return Ok(member);
    }
    Err(match group.static_member(instance) {
        None => {
            let words = format!("Instance id {instance} is unknown.");
            Refusal::new(ErrorCode::UnknownMemberId, words)
        }
        Some(holder) => {
            let words = format!(
                "Static member {id} with instance id {instance} was fenced by member {}.",
                holder.id
            );
            Refusal::new(ErrorCode::FencedInstanceId, words)
        }
    })
}

/// Accepts the member epoch, and the previous one from a member that has missed a response and owns
/// no task that it has lost.
fn check_epoch(
    current: &CurrentAssignment,
    epoch: i32,
    owned: Option<&Tasks>,
) -> Result<(), Refusal> {
    let owns_only_assigned = || {
        owned.is_some_and(|owned| {
            let mut lost = owned.difference(&current.assigned);
            // The missed response may have promoted a standby or warm-up task to active. The member
            // still reports it in its old role, but has not lost it.
            lost.standby.remove_all(&current.assigned.active);
            lost.warmup.remove_all(&current.assigned.active);
            lost.is_empty()
        })
    };
    let compared = if epoch > current.epoch {
        "greater"
    } else if epoch == current.epoch || (epoch == current.previous_epoch && owns_only_assigned()) {
        return Ok(());
    } else {
        "smaller"
    };
    let words = format!(
        "The streams group member has a {compared} member epoch ({epoch}) than the one known by the \
         group coordinator ({}). The member must abandon all its partitions and rejoin.",
        current.epoch
    );
    Err(Refusal::new(ErrorCode::FencedMemberEpoch, words))
}

/// Gives the tasks of a static member that has left to its new member id.
fn replace(draft: &mut GroupDraft<'_>, old: &StreamsMember, id: &Arc<str>) -> Result<(), Refusal> {
    if old.id != *id && draft.group.members.contains_key(id) {
        // Apache Kafka would overwrite the other member here, whose tasks would then have no owner.
        let words = format!("Member id {id} belongs to another member of the group.");
        return Err(Refusal::new(ErrorCode::InvalidRequest, words));
    }
    let group = draft.group.id.clone();
    let target = draft.group.target_of(&old.id);
    let current = CurrentAssignment {
        epoch: 0,
        previous_epoch: 0,
        ..old.current.clone()
    };
    for record in draft.group.member_tombstones(&old.id) {
        draft.write(record);
    }
    draft.write(old.metadata.record(&group, id));
    draft.write(draft.group.target_record(id, &target));
    draft.write(current.record(&group, id));
    Ok(())
}
