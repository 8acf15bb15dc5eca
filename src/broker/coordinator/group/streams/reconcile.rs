//! Moves a member to its target assignment (`CurrentAssignmentBuilder`).
//!
//! A member first revokes what it loses, and then gets each further task as soon as these hold:
//! - no other member has an active task that it gets as active;
//! - no other member of its process has the task in any role, since they share one directory.
//!
//! A member never closes the state of a task that only changes its role: a standby task stays until
//! it can become active, and an active task becomes a standby task while it is revoked.

use crate::group::state::streams::StreamsGroup;
use crate::group::state::streams_member::{CurrentAssignment, MemberState, StreamsMember};
use crate::group::state::tasks::{ByTask, Tasks};
use barnabas_protocol::error::{ErrorCode, Refusal};

/// The target assignment of a member.
pub(super) struct Target<'a> {
    pub(super) epoch: i32,
    pub(super) tasks: &'a Tasks,
}

/// The next assignment of a member that reports to own `owned`; `None` if it stays as it is.
pub(super) fn reconcile(
    group: &StreamsGroup,
    member: &StreamsMember,
    target: &Target<'_>,
    owned: Option<&Tasks>,
) -> Result<Option<CurrentAssignment>, Refusal> {
    let current = &member.current;
    let epoch_while_revoking = match current.state {
        MemberState::Stable if current.epoch == target.epoch => return Ok(None),
        MemberState::UnrevokedTasks if may_own(owned, &current.revoking, &current.assigned) => {
            return Ok(None);
        }
        MemberState::UnrevokedTasks => current.epoch.saturating_add(1),
        MemberState::Stable | MemberState::UnreleasedTasks => current.epoch,
        MemberState::Unknown if owned.is_some_and(Tasks::is_empty) => target.epoch,
        MemberState::Unknown => {
            let words = "The streams group member is in a unknown state. The member must abandon \
                         all its tasks and rejoin.";
            return Err(Refusal::new(ErrorCode::FencedMemberEpoch, words));
        }
    };

    // `lost` and `wanted` compare tasks by role, so a task that changes its role is in both. Such a
    // task is `promoted` if a copy becomes active, and `demoted` if an active or warm-up task
    // becomes a standby. `released` is the part of `wanted` that no other member blocks.
    let lost = current.assigned.difference(target.tasks);
    let kept = current.assigned.difference(&lost);
    let wanted = target.tasks.difference(&kept);
    let released = released(group, member, wanted.clone());
    let mut promoted = Tasks {
        standby: lost.standby.intersection(&target.tasks.active),
        warmup: lost.warmup.intersection(&target.tasks.active),
        ..Tasks::default()
    };
    let demoted = Tasks {
        standby: lost
            .active
            .union(&lost.warmup)
            .intersection(&released.standby),
        ..Tasks::default()
    };
    let mut revoking = lost.difference(&promoted);
    revoking.warmup.remove_all(&demoted.standby);
    let mut next = CurrentAssignment {
        previous_epoch: current.epoch,
        ..CurrentAssignment::default()
    };
    // As long as the member has tasks to revoke, it does not enter the target epoch and gets no
    // additional tasks. Afterwards it gets all that are released.
    if !revoking.is_empty() && may_own(owned, &revoking, &demoted) {
        next.epoch = epoch_while_revoking;
        next.state = MemberState::UnrevokedTasks;
        next.assigned = kept.union(&promoted).union(&demoted);
        next.revoking = revoking;
    } else {
        promoted.standby.remove_all(&released.active);
        promoted.warmup.remove_all(&released.active);
        next.epoch = target.epoch;
        next.assigned = kept.union(&promoted).union(&released);
        if released != wanted {
            next.state = MemberState::UnreleasedTasks;
        }
    }
    next.assignment_epochs = assignment_epochs(current, &next);
    Ok((next != *current).then_some(next))
}

/// Whether a member may still have a task of `revoking` in a role that `assigned` does not give it.
fn may_own(owned: Option<&Tasks>, revoking: &Tasks, assigned: &Tasks) -> bool {
    owned.is_none_or(|owned| {
        // A member that has missed the promotion of a copy reports the task in its former role.
        let unassigned = owned.difference(assigned);
        let copies = unassigned.standby.union(&unassigned.warmup);
        owned.intersects(revoking) || !copies.intersection(&revoking.active).is_empty()
    })
}

/// Those of the `wanted` tasks that this member may start now, because no other member holds them
/// in a conflicting role.
fn released(group: &StreamsGroup, member: &StreamsMember, mut wanted: Tasks) -> Tasks {
    for other in group.members.values().filter(|it| it.id != member.id) {
        if wanted.is_empty() {
            break;
        }
        for held in [&other.current.assigned, &other.current.revoking] {
            if other.metadata.process != member.metadata.process {
                wanted.active.remove_all(&held.active);
                continue;
            }
            for tasks in held.roles() {
                wanted.active.remove_all(tasks);
                wanted.standby.remove_all(tasks);
                wanted.warmup.remove_all(tasks);
            }
        }
    }
    wanted
}

/// An active task keeps its epoch as long as it stays assigned or is being revoked.
fn assignment_epochs(current: &CurrentAssignment, next: &CurrentAssignment) -> ByTask<i32> {
    // A task that the member has revoked and gets back counts as new.
    let gained = next.assigned.active.difference(&current.assigned.active);
    let active = next.assigned.active.union(&next.revoking.active);
    let mut epochs = ByTask::new();
    for (id, partitions) in active.difference(&gained).iter() {
        let known = current.assignment_epochs.get(id);
        let epoch = |it: &i32| *known.and_then(|all| all.get(it)).unwrap_or(&next.epoch);
        let kept = partitions.iter().map(|it| (*it, epoch(it)));
        epochs.insert(id.clone(), kept.collect());
    }
    for (id, partitions) in gained.iter() {
        let new = partitions.iter().map(|it| (*it, next.epoch));
        epochs.entry(id.clone()).or_default().extend(new);
    }
    epochs
}
