//! Moves a member step by step from its current to its target assignment
//! (`org.apache.kafka.coordinator.group.modern.consumer.CurrentAssignmentBuilder`).
//!
//! ```text
//!          must revoke partitions            revoked them
//!   Stable ───────────────> UnrevokedPartitions ────────────────┐
//!     │  ^                                                      │
//!     │  └──────────── has its whole target assignment ─────────┤
//!     └─ partitions not free yet ─> UnreleasedPartitions <──────┘
//! ```
//!
//! A member enters the next epoch only after revoking the partitions that this epoch takes away. A
//! partition therefore never has two owners.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::group::modern::assignment::Assignment;
use crate::group::state::consumer::{Member, MemberState};
use barnabas_base::TopicId;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// Partitions by topic, as a member reports them.
pub(super) type OwnedPartitions = [(TopicId, Vec<i32>)];

/// The target assignment of a member and the current owners of its partitions.
pub(super) struct ReconciliationTarget<'a, F> {
    pub(super) epoch: i32,
    pub(super) assignment: &'a Assignment,
    /// Returns whether a partition currently has an owner.
    pub(super) is_owned: F,
    /// Returns whether the member is subscribed to a topic. The target assignment can be older than
    /// the subscription, and the member gets only topics that are in both.
    pub(super) is_subscribed: &'a dyn Fn(TopicId) -> bool,
    /// Whether the member has just changed its subscription. It must then give up the topics that
    /// it has left at once, without waiting for a new target assignment.
    pub(super) has_new_subscription: bool,
    /// The partitions that the member reports as owned; `None` if it reports nothing.
    pub(super) reported: Option<&'a OwnedPartitions>,
}

impl<F> ReconciliationTarget<'_, F> {
    fn allows(&self, topic: TopicId) -> bool {
        (self.is_subscribed)(topic)
    }
}

/// Moves the member one step towards its target assignment. Returns it unchanged if it must wait.
pub(super) fn reconcile_member<F>(
    member: &Member,
    target: &ReconciliationTarget<'_, F>,
) -> Result<Member, Refusal>
where
    F: Fn(TopicId, i32) -> bool,
{
    match member.state {
        MemberState::Stable if member.epoch == target.epoch => {
            Ok(drop_unsubscribed(member, target))
        }
        MemberState::UnrevokedPartitions
            if still_owns_any(target.reported, &member.pending_revocation) =>
        {
            Ok(drop_unsubscribed(member, target))
        }
        // A member that must revoke a second time stays in its epoch as well. Otherwise a partition
        // could have two successive owners in one epoch, which Kafka may refuse to load.
        MemberState::Stable
        | MemberState::UnreleasedPartitions
        | MemberState::UnrevokedPartitions => {
            Ok(assign_free_partitions(member, member.epoch, target))
        }
        // A member in an unknown state must report that it owns no partitions.
        MemberState::Unknown if target.reported.is_none_or(|owned| !owned.is_empty()) => {
            let words = "The consumer group member is in a unknown state. The member must abandon \
                         all its partitions and rejoin.";
            Err(Refusal::new(ErrorCode::FencedMemberEpoch, words))
        }
        MemberState::Unknown => Ok(assign_free_partitions(member, target.epoch, target)),
    }
}

/// Whether the member still owns any of these partitions. A member that reports nothing may still
/// own all of them.
fn still_owns_any(reported: Option<&OwnedPartitions>, partitions: &Assignment) -> bool {
    let Some(reported) = reported else {
        return true;
    };
    reported.iter().any(|(topic, owned)| {
        let given_up = partitions.get(topic);
        given_up.is_some_and(|given_up| owned.iter().any(|p| given_up.contains(p)))
    })
}

/// Removes the partitions of topics that a member has just unsubscribed from, without changing its
/// epoch.
fn drop_unsubscribed<F>(member: &Member, target: &ReconciliationTarget<'_, F>) -> Member {
    let mut next = member.clone();
    if !target.has_new_subscription {
        return next;
    }
    let mut revoking = member.pending_revocation.clone();
    for (topic, partitions) in next
        .assigned
        .extract_if(.., |topic, _| !target.allows(*topic))
    {
        revoking.entry(topic).or_default().extend(partitions);
    }
    if next.assigned.len() == member.assigned.len() {
        return next;
    }
    if still_owns_any(target.reported, &revoking) {
        next.state = MemberState::UnrevokedPartitions;
        next.pending_revocation = revoking;
    }
    with_assignment_epochs(next, member)
}

/// Computes the next assignment of a member. If it must revoke partitions first, it stays in
/// `epoch` and gets nothing new. Otherwise it enters the target epoch with all target partitions
/// that are free.
fn assign_free_partitions<F>(
    member: &Member,
    epoch: i32,
    target: &ReconciliationTarget<'_, F>,
) -> Member
where
    F: Fn(TopicId, i32) -> bool,
{
    let mut kept = Assignment::new();
    let mut revoking = Assignment::new();
    for (topic, partitions) in &member.assigned {
        let wanted = target
            .assignment
            .get(topic)
            .filter(|_| target.allows(*topic));
        let (stay, go): (BTreeSet<i32>, BTreeSet<i32>) = partitions
            .iter()
            .partition(|p| wanted.is_some_and(|wanted| wanted.contains(p)));
        insert_unless_empty(&mut kept, *topic, stay);
        insert_unless_empty(&mut revoking, *topic, go);
    }
    let mut next = member.clone();
    if !revoking.is_empty() && still_owns_any(target.reported, &revoking) {
        next.state = MemberState::UnrevokedPartitions;
        next.advance_epoch(epoch);
        next.assigned = kept;
        next.pending_revocation = revoking;
        return with_assignment_epochs(next, member);
    }
    let mut waits = false;
    for (topic, partitions) in target
        .assignment
        .iter()
        .filter(|(it, _)| target.allows(**it))
    {
        // The group still lists this member as the owner of the partitions that it has just
        // revoked. If the target gives them back, they are free for it.
        let revoked = member.pending_revocation.get(topic);
        let is_revoked = |partition| revoked.is_some_and(|it| it.contains(partition));
        let owned = member.assigned.get(topic);
        let new = partitions
            .iter()
            .filter(|p| owned.is_none_or(|owned| !owned.contains(p)));
        let (taken, free): (BTreeSet<i32>, BTreeSet<i32>) =
            new.partition(|p| (target.is_owned)(*topic, **p) && !is_revoked(*p));
        waits |= !taken.is_empty();
        if !free.is_empty() {
            kept.entry(*topic).or_default().extend(free);
        }
    }
    next.state = if waits {
        MemberState::UnreleasedPartitions
    } else {
        MemberState::Stable
    };
    next.advance_epoch(target.epoch);
    next.assigned = kept;
    next.pending_revocation = Assignment::new();
    with_assignment_epochs(next, member)
}

/// Gives new partitions the epoch of `next`. The others keep the epoch that they have in `before`.
fn with_assignment_epochs(mut next: Member, before: &Member) -> Member {
    let mut epochs = Vec::new();
    for (topic, partitions) in &next.assigned {
        let had = before.assigned.get(topic);
        epochs.extend(partitions.iter().map(|it| {
            if had.is_some_and(|had| had.contains(it)) {
                ((*topic, *it), before.assignment_epoch(*topic, *it))
            } else {
                ((*topic, *it), next.epoch)
            }
        }));
    }
    for (topic, partitions) in &next.pending_revocation {
        let epoch = |it: &i32| ((*topic, *it), before.assignment_epoch(*topic, *it));
        epochs.extend(partitions.iter().map(epoch));
    }
    next.assignment_epochs = Arc::new(epochs.into_iter().collect());
    next
}

fn insert_unless_empty(assignment: &mut Assignment, topic: TopicId, partitions: BTreeSet<i32>) {
    if !partitions.is_empty() {
        assignment.insert(topic, partitions);
    }
}
