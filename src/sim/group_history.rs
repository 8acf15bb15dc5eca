//! The assignments that members of groups have got, checked as they arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// What the members have been assigned.
#[derive(Default)]
pub(super) struct GroupHistory {
    pub(super) generations: BTreeMap<i32, Generation>,
    pub(super) has_classic_group_settled: bool,
    pub(super) consumer: Ownership,
    /// The active tasks of the streams group, by their input partitions.
    pub(super) streams: Ownership,
}

/// The partitions of the members in a group whose coordinator assigns them.
#[derive(Default)]
pub(super) struct Ownership {
    /// The member by partition and member epoch.
    owners: BTreeMap<(i32, i32), usize>,
    /// The partitions in the last assignment of each member.
    owned: BTreeMap<usize, Vec<i32>>,
    pub(super) has_settled: bool,
}

/// A generation of the classic group in which a member has got its assignment.
pub(super) struct Generation {
    /// Identifies the assignments that the group leader has sent in one request.
    plan: String,
    /// The members that have sent a successful heartbeat after the repair.
    pub(super) confirmed: BTreeSet<usize>,
}

impl GroupHistory {
    pub(super) fn saw_plan(&mut self, generation: i32, plan: &str) {
        let new = || Generation {
            plan: plan.to_owned(),
            confirmed: BTreeSet::new(),
        };
        let known = &self.generations.entry(generation).or_insert_with(new).plan;
        assert!(
            known == plan,
            "two assignments: {known} and {plan} in generation {generation}"
        );
    }

    pub(super) fn newest_generation(&self) -> i32 {
        self.generations.keys().next_back().copied().unwrap_or(0)
    }
}

impl Ownership {
    /// The partitions that a member reports. It gives all up before it joins with epoch 0.
    pub(super) fn report(&mut self, member: usize, epoch: i32) -> Vec<i32> {
        let owned = self.owned.entry(member).or_default();
        owned.retain(|_| epoch > 0);
        owned.clone()
    }

    /// Adds the response to a heartbeat, and returns the number of owners in its epoch.
    pub(super) fn saw_response(
        &mut self,
        member: usize,
        epoch: i32,
        assigned: Option<Vec<i32>>,
    ) -> usize {
        self.owned.extend(assigned.map(|it| (member, it)));
        for partition in self.owned[&member].clone() {
            self.saw_owner(partition, epoch, member);
        }
        let in_epoch = self.owners.iter().filter(|((_, it), _)| *it == epoch);
        BTreeSet::from_iter(in_epoch.map(|(_, owner)| owner)).len()
    }

    fn saw_owner(&mut self, partition: i32, epoch: i32, member: usize) {
        let known = *self.owners.entry((partition, epoch)).or_insert(member);
        assert!(
            known == member,
            "two owners: {known} and {member} of partition {partition} in epoch {epoch}"
        );
    }

    fn newest_epoch(&self) -> i32 {
        self.owners
            .keys()
            .map(|(_, epoch)| *epoch)
            .max()
            .unwrap_or(0)
    }
}

impl fmt::Display for GroupHistory {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "generation {}, group epoch {}, streams epoch {}",
            self.newest_generation(),
            self.consumer.newest_epoch(),
            self.streams.newest_epoch()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "two assignments: b and c")]
    fn two_assignments_in_a_generation_are_found() {
        let mut history = GroupHistory::default();
        for (generation, plan) in [(1, "a"), (2, "b"), (2, "b"), (2, "c")] {
            history.saw_plan(generation, plan);
        }
    }

    #[test]
    #[should_panic(expected = "two owners: 1 and 2")]
    fn two_owners_in_an_epoch_are_found() {
        let mut history = Ownership::default();
        for (epoch, member) in [(1, 0), (2, 1), (2, 2)] {
            history.saw_owner(0, epoch, member);
        }
    }
}
