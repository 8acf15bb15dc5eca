//! The uniform assignor for members with different subscriptions
//! (`UniformHeterogeneousAssignmentBuilder` of Kafka 4.1).
//!
//! Members keep partitions of subscribed topics. Each free partition goes to the subscriber with
//! the fewest partitions, starting with the topics that have the most partitions per subscriber.
//! Then partitions move from the subscribers with the most partitions to those with the fewest,
//! topic by topic, until a whole round moves nothing. The number of rounds is limited, so
//! overlapping subscriptions may leave a small imbalance.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use barnabas_base::TopicId;

use crate::group::modern::assignment::{Assignment, GroupSpec};

/// The most passes over all topics in which partitions are moved.
const MAX_ROUNDS: usize = 16;

/// Assigns partitions to the subscribers of their topics.
pub(super) fn assign(group: &GroupSpec) -> Vec<Arc<Assignment>> {
    let mut builder = Builder::new(group);
    builder.keep_current_partitions();
    builder.assign_free_partitions();
    builder.balance_topics();
    builder.assignments
}

/// A topic with its subscribers and the owner of each partition, as indexes of members.
struct Topic {
    subscribers: Vec<usize>,
    owners: Vec<Option<usize>>,
}

/// The assignment while it is being computed.
struct Builder<'a> {
    group: &'a GroupSpec,
    topics: BTreeMap<TopicId, Topic>,
    /// The number of partitions of each member.
    partition_counts: Vec<usize>,
    assignments: Vec<Arc<Assignment>>,
}

impl<'a> Builder<'a> {
    fn new(group: &'a GroupSpec) -> Self {
        let mut topics: BTreeMap<TopicId, Topic> = BTreeMap::new();
        for (index, member) in group.members.iter().enumerate() {
            for id in member.topics.iter() {
                let topic = topics.entry(*id).or_insert_with(|| {
                    let partitions = usize::try_from(group.partitions_of(*id)).unwrap_or(0);
                    Topic {
                        subscribers: Vec::new(),
                        owners: vec![None; partitions],
                    }
                });
                topic.subscribers.push(index);
            }
        }
        Self {
            group,
            topics,
            partition_counts: vec![0; group.members.len()],
            assignments: Vec::with_capacity(group.members.len()),
        }
    }

    /// Sorts topics by descending number of partitions per subscriber, then by ascending number of
    /// subscribers and topic id.
    fn sorted(&self, topics: impl Iterator<Item = TopicId>) -> Vec<TopicId> {
        let mut sorted: Vec<TopicId> = topics.collect();
        sorted.sort_by(|left, right| {
            let left = &self.topics[left];
            let right = &self.topics[right];
            // Compares the numbers of partitions per subscriber by cross-multiplication.
            let by_share = (right.owners.len() * left.subscribers.len())
                .cmp(&(left.owners.len() * right.subscribers.len()));
            by_share.then(left.subscribers.len().cmp(&right.subscribers.len()))
        });
        sorted
    }

    fn topic_mut(&mut self, id: TopicId) -> &mut Topic {
        let topic = self.topics.get_mut(&id);
        topic.expect("every subscribed topic has an entry")
    }

    /// Lets each member keep its previous partitions of the topics that it is still subscribed to.
    fn keep_current_partitions(&mut self) {
        for (index, member) in self.group.members.iter().enumerate() {
            let mut kept = Arc::clone(&member.previous_assignment);
            for (id, partitions) in member.previous_assignment.iter() {
                if !member.topics.contains(id) {
                    Arc::make_mut(&mut kept).remove(id);
                    continue;
                }
                self.partition_counts[index] += partitions.len();
                let topic = self.topic_mut(*id);
                for partition in partitions {
                    topic.owners[partition_index(*partition)] = Some(index);
                }
            }
            self.assignments.push(kept);
        }
    }

    fn assign_free_partitions(&mut self) {
        let has_free = |topic: &Topic| topic.owners.iter().any(Option::is_none);
        let topics = self.topics.iter().filter(|(_, topic)| has_free(topic));
        for id in self.sorted(topics.map(|(id, _)| *id)) {
            let topic = &self.topics[&id];
            let mut members = RankedMembers::new(&topic.subscribers, &self.partition_counts);
            let owners = topic.owners.iter().enumerate();
            let free: Vec<usize> = owners
                .filter_map(|(partition, owner)| owner.is_none().then_some(partition))
                .collect();
            for partition in free {
                let member = members.next_least_loaded(&self.partition_counts);
                self.move_partition(id, partition, member);
            }
        }
    }

    /// Balances the topics that have several subscribers in turn, until a whole round moves
    /// nothing.
    fn balance_topics(&mut self) {
        let shared = self.topics.iter();
        let shared = shared.filter(|(_, topic)| topic.subscribers.len() >= 2);
        let topics = self.sorted(shared.map(|(id, _)| *id));
        // The position of the last topic in which a partition has moved, or else of the first
        // topic. When the loop reaches it again, a whole round has moved nothing.
        let mut last_moved = None;
        for _ in 0..MAX_ROUNDS {
            for (at, id) in topics.iter().enumerate() {
                if last_moved == Some(at) {
                    return;
                }
                let moved = self.balance_topic(*id);
                if moved || last_moved.is_none() {
                    last_moved = Some(at);
                }
            }
        }
    }

    /// Balances the partitions of one topic. Returns whether any partition moved.
    fn balance_topic(&mut self, id: TopicId) -> bool {
        let topic = &self.topics[&id];
        let mut members = RankedMembers::new(&topic.subscribers, &self.partition_counts);
        if members.load_difference(&self.partition_counts) <= 1 {
            return false;
        }
        // The partitions that each member may give away. The highest partition is taken first.
        let mut movable: HashMap<usize, Vec<usize>> = HashMap::new();
        for (partition, owner) in topic.owners.iter().enumerate() {
            if let Some(owner) = owner {
                movable.entry(*owner).or_default().push(partition);
            }
        }
        let mut moved = false;
        while !members.is_balanced() {
            let Some(partition) =
                members.next_partition_to_move(&mut movable, &self.partition_counts)
            else {
                break;
            };
            let member = members.next_least_loaded(&self.partition_counts);
            if members.is_balanced() {
                break;
            }
            self.move_partition(id, partition, member);
            moved = true;
        }
        moved
    }

    /// Gives a partition to the member with this index, and takes it from its owner if it has one.
    fn move_partition(&mut self, id: TopicId, partition: usize, member: usize) {
        let before = self.topic_mut(id).owners[partition].replace(member);
        let partition = i32::try_from(partition).expect("partition indexes are int32");
        if let Some(before) = before {
            self.partition_counts[before] -= 1;
            let assignment = Arc::make_mut(&mut self.assignments[before]);
            if let Some(partitions) = assignment.get_mut(&id) {
                partitions.remove(&partition);
                if partitions.is_empty() {
                    assignment.remove(&id);
                }
            }
        }
        self.partition_counts[member] += 1;
        let assignment = Arc::make_mut(&mut self.assignments[member]);
        assignment.entry(id).or_default().insert(partition);
    }
}

fn partition_index(partition: i32) -> usize {
    usize::try_from(partition).expect("partition indexes are not negative")
}

/// The subscribers of a topic by ascending number of partitions, with two growing ranges. Members
/// of the left range receive partitions and members of the right range give them away, one level of
/// partition counts at a time. Members that own no partition of the topic leave the right range at
/// its end.
///
/// ```text
///            least           most
///           [ ...-> ] . . [ <-... ] x x
/// ```
struct RankedMembers {
    /// The indexes of the subscribers. The methods get the current number of partitions of each
    /// member as `sizes`, by the same index.
    members: Vec<usize>,
    /// The left range is `members[..least_end]`.
    least_end: usize,
    /// The number of partitions that the members of the left range reach with their next one.
    least_level: usize,
    /// The position of the next member that receives a partition.
    least_next: usize,
    /// The right range is `members[most_start..most_end]`.
    most_start: usize,
    most_end: usize,
    /// One more than the number of partitions that the members of the right range have before they
    /// give one away.
    most_level: usize,
    /// The index after the next member that gives a partition away.
    most_next: usize,
}

impl RankedMembers {
    /// Sorts the subscribers of a topic by their number of partitions. At least one subscriber is
    /// required.
    fn new(members: &[usize], sizes: &[usize]) -> Self {
        let mut members = members.to_vec();
        members.sort_by_key(|member| (sizes[*member], *member));
        let least = sizes[members[0]];
        let most = sizes[members[members.len() - 1]];
        let count = members.len();
        Self {
            members,
            least_end: 0,
            // Levels are partition counts plus one, so that a level below zero partitions exists.
            // The lower level is raised before the first member gets a partition.
            least_level: least,
            least_next: 0,
            most_start: count,
            most_end: count,
            // The upper level is lowered before the first member gives a partition away.
            most_level: most + 2,
            most_next: count,
        }
    }

    fn load_difference(&self, sizes: &[usize]) -> usize {
        let least = self.members[0];
        let most = self.members[self.members.len() - 1];
        sizes[most] - sizes[least]
    }

    /// Whether the two levels have met, so that a further move would not improve the balance.
    fn is_balanced(&self) -> bool {
        self.most_level <= self.least_level + 1
    }

    /// Returns the member that receives the next partition.
    fn next_least_loaded(&mut self, sizes: &[usize]) -> usize {
        if self.least_next >= self.least_end {
            self.least_level += 1;
            while let Some(member) = self.members.get(self.least_end)
                && sizes[*member] + 1 == self.least_level
            {
                self.least_end += 1;
            }
            self.least_next = 0;
        }
        let member = self.members[self.least_next];
        self.least_next += 1;
        member
    }

    /// Returns the next partition to move away from the member with the most partitions.
    fn next_partition_to_move(
        &mut self,
        movable: &mut HashMap<usize, Vec<usize>>,
        sizes: &[usize],
    ) -> Option<usize> {
        loop {
            let at = self.next_most_loaded(sizes)?;
            if let Some(partition) = movable.get_mut(&self.members[at]).and_then(Vec::pop) {
                return Some(partition);
            }
            // This member has no partition of the topic to give, so it leaves the right range.
            self.members.swap(at, self.most_end - 1);
            self.most_end -= 1;
        }
    }

    /// Returns the position in `members` of the next member that should give a partition away.
    /// After each pass over the right range, the level is lowered and the range grows.
    fn next_most_loaded(&mut self, sizes: &[usize]) -> Option<usize> {
        if self.most_next <= self.most_start {
            if self.most_end <= self.most_start && self.most_start > 0 {
                // All members of the right range have left it, so the next level is that of the
                // next member.
                self.most_level = sizes[self.members[self.most_start - 1]] + 1;
            } else {
                self.most_level = self.most_level.saturating_sub(1);
            }
            while self.most_start > 0
                && sizes[self.members[self.most_start - 1]] + 1 == self.most_level
            {
                self.most_start -= 1;
            }
            self.most_next = self.most_end;
        }
        self.most_next = self.most_next.checked_sub(1)?;
        Some(self.most_next)
    }
}
