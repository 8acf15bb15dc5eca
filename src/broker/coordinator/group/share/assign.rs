//! The assignor `simple` of share groups (`SimpleAssignor`).
//!
//! With M members and P partitions, a partition gets up to ceil(M / P) members, so that every
//! member has a partition and no more are shared than needed. The numbers of partitions of two
//! members differ by at most one. Within these numbers a member keeps what it has. If the
//! subscriptions differ, these rules hold for each topic and its subscribers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use crate::group::modern::assignment::{Assignment, MemberSpec};
use barnabas_base::TopicId;

pub(super) const NAME: &str = "simple";

type Partition = (TopicId, i32);

/// Computes the target assignment of each member, in the order of the members. Each topic in
/// `partitions` has a subscriber.
pub(super) fn assign(members: &[MemberSpec], partitions: &Assignment) -> Vec<Assignment> {
    let mut targets = vec![Assignment::new(); members.len()];
    if members.iter().all(|it| it.topics == members[0].topics) {
        let all = (0..members.len()).collect();
        distribute(members, all, list(partitions), &mut targets);
        return targets;
    }
    let mut subscribers = BTreeMap::<_, Vec<_>>::new();
    for (index, member) in members.iter().enumerate() {
        for topic in member.topics.iter() {
            subscribers.entry(topic).or_default().push(index);
        }
    }
    for (topic, subscribers) in subscribers {
        let of_topic = list(partitions.get_key_value(topic));
        distribute(members, subscribers, of_topic, &mut targets);
    }
    targets
}

/// A temporary assignment for a member without partitions, which it uses until the next target
/// assignment is computed. Members that join one after the other get different parts of
/// `partitions`, and share them with the present owners.
pub(super) fn provisional(partitions: &Assignment, member_count: usize) -> Assignment {
    let all = list(partitions);
    let count = all.len().div_ceil(member_count.max(1));
    let first = member_count.saturating_sub(1) * count % all.len().max(1);
    let mut assignment = Assignment::new();
    for partition in all.iter().cycle().skip(first).take(count) {
        add(&mut assignment, *partition);
    }
    assignment
}

/// Lists partitions by index and then by topic, so that neighbours belong to different topics.
fn list<'a, P>(topics: impl IntoIterator<Item = (&'a TopicId, P)>) -> Vec<Partition>
where
    P: IntoIterator<Item = &'a i32>,
{
    let mut all = Vec::new();
    for (topic, partitions) in topics {
        all.extend(partitions.into_iter().map(|index| (*topic, *index)));
    }
    all.sort_by_key(|(topic, index)| (*index, *topic));
    all
}

fn add(assignment: &mut Assignment, (topic, index): Partition) {
    assignment.entry(topic).or_default().insert(index);
}

/// Adds `partitions` to the targets of the members with the indexes `subscribers`.
fn distribute(
    members: &[MemberSpec],
    subscribers: Vec<usize>,
    partitions: Vec<Partition>,
    targets: &mut [Assignment],
) {
    if partitions.is_empty() || subscribers.is_empty() {
        return;
    }
    // Each partition has `sharers` places, and each place is given to one member. `free` counts the
    // places of each partition that are not given out yet.
    let sharers = subscribers.len().div_ceil(partitions.len());
    let places = sharers * partitions.len();
    let count = subscribers.len();
    let mut free: BTreeMap<_, _> = partitions.iter().map(|it| (*it, sharers)).collect();
    let mut topics: Vec<_> = free.keys().map(|(topic, _)| *topic).collect();
    topics.dedup();
    let previous = |member: usize| {
        let before = &members[member].previous_assignment;
        let mut before = list(topics.iter().filter_map(|it| before.get_key_value(it)));
        before.retain(|it| free.contains_key(it));
        (member, before)
    };
    let mut shares: Vec<_> = subscribers.into_iter().map(previous).collect();
    // The places may not divide evenly, and the first members in this order get one more. Members
    // that already have the most come first, so that few partitions move. Ties go to those with the
    // fewest partitions of other topics.
    shares.sort_by_cached_key(|(member, before)| {
        let others: usize = targets[*member].values().map(|it| it.len()).sum();
        (Reverse(before.len()), others)
    });
    let quota = |rank: usize| places / count + usize::from(rank < places % count);

    // First each member keeps its previous partitions, as far as its quota and their places allow.
    for (rank, (_, share)) in shares.iter_mut().enumerate() {
        let mut room = quota(rank);
        share.retain(|partition| match free.get_mut(partition) {
            Some(left @ 1..) if room > 0 => {
                *left -= 1;
                room -= 1;
                true
            }
            Some(_) | None => false,
        });
    }
    // Then the remaining places go to the members that are below their quota.
    let open = partitions.into_iter().map(|it| (it, free[&it]));
    let mut open: VecDeque<_> = open.filter(|(_, left)| *left > 0).collect();
    for (rank, (member, mut share)) in shares.into_iter().enumerate() {
        while share.len() < quota(rank) {
            // A member must not get a partition twice. If each partition has only one place, an
            // open one cannot be in its share, and the search is skipped.
            let is_new = |(it, _): &(Partition, usize)| sharers == 1 || !share.contains(it);
            let found = open.iter().position(is_new);
            let Some((partition, left)) = found.and_then(|at| open.remove(at)) else {
                break;
            };
            share.push(partition);
            if left > 1 {
                open.push_back((partition, left - 1));
            }
        }
        for partition in share {
            add(&mut targets[member], partition);
        }
    }
}
