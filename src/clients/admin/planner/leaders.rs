//! Evens out the preferred leaders by changing the order of replicas, which copies nothing.
//!
//! A broker that leads too many partitions hands one over to a follower of that partition. If all
//! its followers lead enough, one of them hands over another partition in turn, which forms a path
//! of brokers. The result is as even as the placement allows.

use std::cmp::Reverse;
use std::collections::VecDeque;

use crate::planner::pairs::scattered;
use crate::planner::placement::{Placement, TopicCounts};

/// The number of partitions among which a step chooses.
const CANDIDATES: usize = 16;

/// Puts the leader of each partition first.
pub(super) fn even_out(placement: &Placement, assignment: &mut [Vec<usize>]) {
    let mut leaders = Leaders::new(placement, assignment);
    let brokers = 0..placement.brokers.len();
    // A broker without a path never gets one later, because only brokers that it cannot reach lose
    // partitions.
    let mut exhausted = vec![false; brokers.len()];
    loop {
        let sources = brokers.clone().filter(|it| !exhausted[*it]);
        let Some(from) = sources.min_by_key(|it| Reverse(leaders.counts[*it])) else {
            break;
        };
        match leaders.path_from(from) {
            Some(path) => path
                .windows(2)
                .for_each(|it| leaders.hand_over(it[0], it[1])),
            None => exhausted[from] = true,
        }
    }
    let chosen = leaders.chosen;
    for (replicas, leader) in assignment.iter_mut().zip(chosen) {
        let at = replicas.iter().position(|it| *it == leader);
        replicas[..=at.expect("the leader is a replica")].rotate_right(1);
    }
}

/// The preferred leaders while they are evened out. Brokers are positions in `placement.brokers`.
struct Leaders<'a> {
    placement: &'a Placement,
    /// The leader of each partition.
    chosen: Vec<usize>,
    /// The number of partitions that each broker leads.
    counts: Vec<usize>,
    /// The same for each topic.
    of_topics: TopicCounts,
    /// For each leader and follower, their common partitions. The lists may contain partitions that
    /// have another leader by now; `shared_counts` does not count these.
    shared: Vec<Vec<Vec<usize>>>,
    shared_counts: Vec<Vec<usize>>,
}

impl<'a> Leaders<'a> {
    fn new(placement: &'a Placement, assignment: &[Vec<usize>]) -> Self {
        let brokers = placement.brokers.len();
        let mut leaders = Self {
            placement,
            chosen: vec![0; assignment.len()],
            counts: vec![0; brokers],
            of_topics: placement.no_topic_counts(),
            shared: vec![vec![Vec::new(); brokers]; brokers],
            shared_counts: vec![vec![0; brokers]; brokers],
        };
        for (partition, replicas) in assignment.iter().enumerate() {
            leaders.appoint(partition, replicas[0]);
        }
        leaders
    }

    /// The shortest path to a broker that leads at least two partitions less.
    fn path_from(&self, from: usize) -> Option<Vec<usize>> {
        let brokers = 0..self.counts.len();
        let mut previous = vec![None; brokers.len()];
        let mut queue = VecDeque::from([from]);
        while let Some(leader) = queue.pop_front() {
            let shared = &self.shared_counts[leader];
            let followers = brokers.clone().filter(|it| shared[*it] > 0);
            let emptiest = followers.clone().min_by_key(|it| self.counts[*it]);
            if let Some(to) = emptiest.filter(|to| self.counts[*to] + 1 < self.counts[from]) {
                let back = std::iter::successors(Some(leader), |it| previous[*it]);
                let mut path: Vec<usize> = [to].into_iter().chain(back).collect();
                path.reverse();
                return Some(path);
            }
            for follower in followers {
                if follower != from && previous[follower].is_none() {
                    previous[follower] = Some(leader);
                    queue.push_back(follower);
                }
            }
        }
        None
    }

    /// Hands over a partition whose topic is most uneven, if possible one that changes anyway.
    fn hand_over(&mut self, from: usize, to: usize) {
        let shared = &self.shared[from][to];
        let led =
            scattered(shared.len(), self.counts[to]).filter(|at| self.chosen[shared[*at]] == from);
        let best = led.take(CANDIDATES).max_by_key(|at| {
            let replicas = &self.placement.partitions[shared[*at]];
            let changes = replicas
                .brokers
                .iter()
                .any(|it| self.placement.is_new(shared[*at], *it));
            (self.of_topics.lead(replicas.topic, from, to), changes)
        });
        let partition = self.shared[from][to].swap_remove(best.expect("the path has this edge"));
        let replicas = &self.placement.partitions[partition];
        self.counts[from] -= 1;
        self.of_topics.remove(replicas.topic, from);
        for follower in replicas.brokers.iter().filter(|it| **it != from) {
            self.shared_counts[from][*follower] -= 1;
        }
        self.appoint(partition, to);
    }

    /// Makes `leader` the leader of a partition, and adds it to all counts.
    fn appoint(&mut self, partition: usize, leader: usize) {
        let replicas = &self.placement.partitions[partition];
        self.chosen[partition] = leader;
        self.counts[leader] += 1;
        self.of_topics.add(replicas.topic, leader);
        for follower in replicas.brokers.iter().filter(|it| **it != leader) {
            self.shared[leader][*follower].push(partition);
            self.shared_counts[leader][*follower] += 1;
        }
    }
}
