//! Where the replicas are while a plan is made, and which moves are allowed.
//!
//! Brokers, racks, topics and partitions are identified by their positions in lists. Only usable
//! brokers, which are up and not being drained, have a position.

use std::collections::BTreeMap;

use crate::planner::model::{Goal, Layout};

pub(super) struct Placement {
    pub(super) brokers: Vec<Load>,
    pub(super) partitions: Vec<Replicas>,
    /// The partitions from the smallest to the largest.
    pub(super) by_size: Vec<usize>,
    /// The number of replicas of each topic on each broker.
    of_topics: TopicCounts,
    /// The number of replicas of each topic that one broker should have at most.
    topic_limits: Vec<usize>,
    /// Whether existing replicas may move, and not only those that the plan adds.
    moves_any_replica: bool,
    steps: usize,
}

/// A usable broker, with the number and the bytes of the replicas that the plan gives it so far.
pub(super) struct Load {
    pub(super) id: i32,
    pub(super) rack: usize,
    pub(super) replicas: usize,
    pub(super) bytes: i64,
}

/// The replicas of one partition.
pub(super) struct Replicas {
    pub(super) topic: usize,
    pub(super) bytes: i64,
    /// The replication factor that the partition must reach.
    pub(super) factor: usize,
    /// The replicas before the plan; `None` for one on a broker that is not usable.
    pub(super) before: Vec<Option<usize>>,
    /// The brokers that have a replica in the plan so far, in no particular order.
    pub(super) brokers: Vec<usize>,
}

impl Replicas {
    /// The brokers in the order of the assignment. A new replica takes the place of one that has left.
    fn ordered_brokers(&self) -> Vec<usize> {
        let new = self.brokers.iter().copied();
        let mut new = new.filter(|broker| !self.before.contains(&Some(*broker)));
        let kept = self
            .before
            .iter()
            .map(|old| old.filter(|old| self.brokers.contains(old)));
        let mut brokers: Vec<usize> = kept
            .filter_map(|kept| kept.or_else(|| new.next()))
            .collect();
        brokers.extend(new);
        brokers
    }
}

/// The move of one replica.
#[derive(Clone, Copy)]
pub(super) struct Move {
    pub(super) partition: usize,
    pub(super) from: usize,
    pub(super) to: usize,
}

/// A number for each topic and broker.
pub(super) struct TopicCounts {
    brokers: usize,
    counts: Vec<u32>,
}

impl TopicCounts {
    fn new(topics: usize, brokers: usize) -> Self {
        let counts = vec![0; topics * brokers];
        Self { brokers, counts }
    }

    pub(super) fn get(&self, topic: usize, broker: usize) -> usize {
        self.counts[topic * self.brokers + broker] as usize
    }

    pub(super) fn add(&mut self, topic: usize, broker: usize) {
        self.counts[topic * self.brokers + broker] += 1;
    }

    pub(super) fn remove(&mut self, topic: usize, broker: usize) {
        self.counts[topic * self.brokers + broker] -= 1;
    }

    /// How much higher the count of `topic` is on the broker `from` than on the broker `to`.
    pub(super) fn lead(&self, topic: usize, from: usize, to: usize) -> i64 {
        let row = topic * self.brokers;
        i64::from(self.counts[row + from]) - i64::from(self.counts[row + to])
    }
}

impl Placement {
    /// Starts with the replicas that are on usable brokers.
    pub(super) fn new(layout: &Layout, goal: &Goal) -> Self {
        let mut racks = BTreeMap::new();
        let loads = layout.usable(goal).map(|(id, broker)| {
            let next = racks.len();
            Load {
                id,
                rack: *racks.entry(&broker.rack).or_insert(next),
                replicas: 0,
                bytes: 0,
            }
        });
        let brokers: Vec<Load> = loads.collect();
        let positions: BTreeMap<i32, usize> = brokers.iter().map(|it| it.id).zip(0..).collect();
        let partitions = layout.partitions.iter().map(|it| Replicas {
            topic: it.topic,
            bytes: it.bytes,
            factor: goal.replication_factor.unwrap_or(it.replicas.len()),
            before: it
                .replicas
                .iter()
                .map(|id| positions.get(id).copied())
                .collect(),
            brokers: Vec::with_capacity(it.replicas.len()),
        });
        let partitions: Vec<Replicas> = partitions.collect();
        let mut by_size: Vec<usize> = (0..partitions.len()).collect();
        by_size.sort_by_key(|it| partitions[*it].bytes);
        let mut placement = Self {
            of_topics: TopicCounts::new(layout.topics.len(), brokers.len()),
            topic_limits: topic_limits(layout.topics.len(), &partitions, brokers.len()),
            brokers,
            partitions,
            by_size,
            moves_any_replica: goal.moves_any_replica(),
            steps: 0,
        };
        for partition in 0..placement.partitions.len() {
            for at in 0..placement.partitions[partition].before.len() {
                if let Some(broker) = placement.partitions[partition].before[at] {
                    placement.add(partition, broker);
                }
            }
        }
        placement
    }

    pub(super) fn add(&mut self, partition: usize, broker: usize) {
        let replicas = &mut self.partitions[partition];
        let load = &mut self.brokers[broker];
        replicas.brokers.push(broker);
        load.replicas += 1;
        load.bytes += replicas.bytes;
        self.of_topics.add(replicas.topic, broker);
    }

    pub(super) fn remove(&mut self, partition: usize, broker: usize) {
        let replicas = &mut self.partitions[partition];
        let load = &mut self.brokers[broker];
        replicas.brokers.retain(|it| *it != broker);
        load.replicas -= 1;
        load.bytes -= replicas.bytes;
        self.of_topics.remove(replicas.topic, broker);
    }

    pub(super) fn apply(&mut self, step: Move) {
        self.remove(step.partition, step.from);
        self.add(step.partition, step.to);
        self.steps += 1;
    }

    /// The number of moves so far, including those that later ones have undone.
    pub(super) fn steps(&self) -> usize {
        self.steps
    }

    /// Whether the goal allows moving this replica. A new replica can go anywhere at no cost.
    pub(super) fn is_movable(&self, partition: usize, broker: usize) -> bool {
        self.moves_any_replica || self.is_new(partition, broker)
    }

    /// Whether the broker had no replica of the partition before the plan.
    pub(super) fn is_new(&self, partition: usize, broker: usize) -> bool {
        !self.partitions[partition].before.contains(&Some(broker))
    }

    /// The partitions that each broker can give away, from the smallest to the largest.
    pub(super) fn movable_by_size(&self) -> Vec<Vec<usize>> {
        let mut lists = vec![Vec::new(); self.brokers.len()];
        for &partition in &self.by_size {
            for &broker in &self.partitions[partition].brokers {
                if self.is_movable(partition, broker) {
                    lists[broker].push(partition);
                }
            }
        }
        lists
    }

    /// The number of copies that a move adds to the plan: 1, 0 or -1.
    pub(super) fn cost(&self, step: Move) -> i8 {
        let is_new = |broker| i8::from(self.is_new(step.partition, broker));
        is_new(step.to) - is_new(step.from)
    }

    /// The number of replicas of a partition in the rack of a broker.
    pub(super) fn in_rack_of(&self, partition: usize, broker: usize) -> usize {
        let rack = self.brokers[broker].rack;
        let brokers = self.partitions[partition].brokers.iter();
        brokers.filter(|it| self.brokers[**it].rack == rack).count()
    }

    /// Whether the target lacks the partition, and the spread over racks gets no worse.
    pub(super) fn keeps_racks(
        &self,
        Move {
            partition,
            from,
            to,
        }: Move,
    ) -> bool {
        (self.brokers[from].rack == self.brokers[to].rack
            || self.in_rack_of(partition, to) < self.in_rack_of(partition, from))
            && !self.partitions[partition].brokers.contains(&to)
    }

    /// Whether the spread of the topic gets no worse.
    pub(super) fn keeps_topic(&self, step: Move) -> bool {
        self.topic_lead(step) > 0 || self.topic_excess(step.partition, step.to) < 0
    }

    /// How many more replicas of the topic the source of a move has than its target.
    pub(super) fn topic_lead(&self, step: Move) -> i64 {
        let topic = self.partitions[step.partition].topic;
        self.of_topics.lead(topic, step.from, step.to)
    }

    /// How far a broker is above its limit for the topic of a partition; negative if it has room.
    pub(super) fn topic_excess(&self, partition: usize, broker: usize) -> isize {
        let topic = self.partitions[partition].topic;
        self.of_topics.get(topic, broker).cast_signed() - self.topic_limits[topic].cast_signed()
    }

    /// A count of 0 for each topic and broker.
    pub(super) fn no_topic_counts(&self) -> TopicCounts {
        TopicCounts::new(self.topic_limits.len(), self.brokers.len())
    }

    /// The brokers of each partition.
    pub(super) fn assignment(&self) -> Vec<Vec<usize>> {
        self.partitions
            .iter()
            .map(Replicas::ordered_brokers)
            .collect()
    }
}

/// The most replicas of each topic that one broker should have: the average plus 30 %, which leaves
/// room to even out bytes. It is never below what Kafka's placement gives a broker, since a new
/// topic should need no move.
fn topic_limits(topics: usize, partitions: &[Replicas], brokers: usize) -> Vec<usize> {
    let mut sizes = vec![(0_usize, 0); topics];
    for partition in partitions {
        let (count, factor) = &mut sizes[partition.topic];
        *count += 1;
        *factor = partition.factor.max(*factor);
    }
    let brokers = brokers.max(1);
    let limit = |(count, factor): (usize, usize)| {
        let striped = factor * count.div_ceil(brokers);
        striped.max((13 * count * factor).div_ceil(10 * brokers))
    };
    sizes.into_iter().map(limit).collect()
}
