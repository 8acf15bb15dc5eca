//! The uniform assignor for members with equal subscriptions (`UniformHomogeneousAssignmentBuilder`
//! of Kafka 4.1).
//!
//! The partition counts of two members differ by at most one. Within this limit members keep their
//! partitions. The first pass over the members frees partitions above the quota or without a
//! subscription. The second pass gives free partitions to members below their quota.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use barnabas_base::TopicId;

use crate::group::modern::assignment::{Assignment, GroupSpec};

/// Assigns the partitions of topics that every member is subscribed to.
pub(super) fn assign(group: &GroupSpec) -> Vec<Arc<Assignment>> {
    let Some(first) = group.members.first() else {
        return Vec::new();
    };
    if first.topics.is_empty() {
        return vec![Arc::default(); group.members.len()];
    }
    let mut builder = Builder::new(group, &first.topics);
    builder.keep_current_partitions();
    builder.assign_free_partitions();
    builder.assignments
}

/// The assignment while it is being computed.
struct Builder<'a> {
    group: &'a GroupSpec,
    topics: &'a BTreeSet<TopicId>,
    /// The partitions that have no owner.
    free: Vec<(TopicId, i32)>,
    members_below_quota: Vec<BelowQuota>,
    assignments: Vec<Arc<Assignment>>,
    /// The number of partitions that every member gets at least.
    quota: usize,
    /// The number of members that still get one partition more than the quota.
    members_with_extra: usize,
}

/// A member that is below its quota.
struct BelowQuota {
    /// The index of the member.
    member: usize,
    /// The number of partitions that it lacks.
    room: usize,
}

impl<'a> Builder<'a> {
    fn new(group: &'a GroupSpec, topics: &'a BTreeSet<TopicId>) -> Self {
        let assigned: HashSet<(TopicId, i32)> = group
            .members
            .iter()
            .flat_map(|member| member.previous_assignment.iter())
            .flat_map(|(topic, partitions)| partitions.iter().map(|p| (*topic, *p)))
            .collect();
        let all = topics.iter().flat_map(|topic| {
            let partitions = 0..group.partitions_of(*topic);
            partitions.map(|partition| (*topic, partition))
        });
        let total = all.clone().count();
        let members = group.members.len();
        Self {
            group,
            topics,
            free: all.filter(|free| !assigned.contains(free)).collect(),
            members_below_quota: Vec::new(),
            assignments: Vec::with_capacity(members),
            quota: total / members,
            members_with_extra: total % members,
        }
    }

    /// Lets every member keep its partitions up to its quota.
    fn keep_current_partitions(&mut self) {
        let members = self.group.members.len();
        for (index, member) in self.group.members.iter().enumerate() {
            let mut may_have_extra = self.members_with_extra > 0;
            let mut room = self.quota + usize::from(may_have_extra);
            let kept = self.keep_up_to(&member.previous_assignment, &mut room);
            // A member that does not use its extra partition leaves it to later members, unless all
            // of them already get one.
            if room > 0 && may_have_extra && members - index > self.members_with_extra {
                room -= 1;
                may_have_extra = false;
            }
            if room > 0 {
                self.members_below_quota.push(BelowQuota {
                    member: index,
                    room,
                });
            }
            self.members_with_extra -= usize::from(may_have_extra);
            self.assignments.push(kept);
        }
    }

    /// Returns at most `room` partitions of `target` with subscribed topics, and frees the others.
    fn keep_up_to(&mut self, target: &Arc<Assignment>, room: &mut usize) -> Arc<Assignment> {
        let mut kept = Arc::clone(target);
        for (topic, partitions) in target.iter() {
            if !self.topics.contains(topic) {
                Arc::make_mut(&mut kept).remove(topic);
                continue;
            }
            let stay = partitions.len().min(*room);
            *room -= stay;
            if stay == partitions.len() {
                continue;
            }
            let over = partitions.iter().skip(stay).map(|p| (*topic, *p));
            self.free.extend(over);
            let kept = Arc::make_mut(&mut kept);
            if stay == 0 {
                kept.remove(topic);
            } else {
                kept.insert(*topic, partitions.iter().take(stay).copied().collect());
            }
        }
        kept
    }

    fn assign_free_partitions(&mut self) {
        let mut free = std::mem::take(&mut self.free).into_iter();
        for BelowQuota { member, room } in std::mem::take(&mut self.members_below_quota) {
            let assignment = Arc::make_mut(&mut self.assignments[member]);
            for (topic, partition) in free.by_ref().take(room) {
                assignment.entry(topic).or_default().insert(partition);
            }
        }
        debug_assert_eq!(free.len(), 0, "the quotas add up to all partitions");
    }
}
