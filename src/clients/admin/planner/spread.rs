//! Spreads the replicas of each partition over racks, and those of each topic over brokers.

use crate::planner::placement::{Move, Placement};

/// Adds and removes replicas until each partition has its number. Large partitions come first, so
/// that the small ones can fill the gaps.
pub(super) fn reach_replication_factors(placement: &mut Placement) {
    for at in (0..placement.by_size.len()).rev() {
        let partition = placement.by_size[at];
        let (count, factor) = {
            let replicas = &placement.partitions[partition];
            (replicas.brokers.len(), replicas.factor)
        };
        for _ in factor..count {
            let broker = most_crowded(placement, partition);
            placement.remove(partition, broker);
        }
        for _ in count..factor {
            let broker = least_crowded(placement, partition, |_| true);
            placement.add(
                partition,
                broker.expect("the goal was checked against the brokers"),
            );
        }
    }
}

/// Moves replicas until no rack has two more of a partition than a rack with a free broker.
pub(super) fn mend_racks(placement: &mut Placement) {
    if placement.brokers.iter().all(|it| it.rack == 0) {
        return;
    }
    for partition in 0..placement.partitions.len() {
        loop {
            let from = most_crowded(placement, partition);
            let crowd = placement.in_rack_of(partition, from);
            if crowd < 2 || !placement.is_movable(partition, from) {
                break;
            }
            let is_emptier = |to| placement.in_rack_of(partition, to) + 1 < crowd;
            let Some(to) = least_crowded(placement, partition, is_emptier) else {
                break;
            };
            placement.apply(Move {
                partition,
                from,
                to,
            });
        }
    }
}

/// Moves replicas from the brokers that are above the limit of their topic.
pub(super) fn spread_topics(placement: &mut Placement) {
    for partition in 0..placement.partitions.len() {
        for at in (0..placement.partitions[partition].factor).rev() {
            let from = placement.partitions[partition].brokers[at];
            if placement.topic_excess(partition, from) <= 0
                || !placement.is_movable(partition, from)
            {
                continue;
            }
            let step = |to| Move {
                partition,
                from,
                to,
            };
            let is_better =
                |to| placement.topic_lead(step(to)) > 1 && placement.keeps_racks(step(to));
            let targets = (0..placement.brokers.len()).filter(|to| is_better(*to));
            if let Some(to) = targets.min_by_key(|to| fullness(placement, partition, *to, 1)) {
                placement.apply(step(to));
            }
        }
    }
}

/// The replica that a partition should give up first.
fn most_crowded(placement: &Placement, partition: usize) -> usize {
    let brokers = placement.partitions[partition].brokers.iter().copied();
    let crowded = brokers.max_by_key(|it| {
        (
            placement.in_rack_of(partition, *it),
            fullness(placement, partition, *it, 0),
        )
    });
    crowded.expect("a partition has a replica")
}

/// The broker that should get another replica of a partition first.
fn least_crowded(
    placement: &Placement,
    partition: usize,
    is_wanted: impl Fn(usize) -> bool,
) -> Option<usize> {
    let holders = &placement.partitions[partition].brokers;
    let free = (0..placement.brokers.len()).filter(|it| !holders.contains(it) && is_wanted(*it));
    free.min_by_key(|it| {
        (
            placement.in_rack_of(partition, *it),
            fullness(placement, partition, *it, 1),
        )
    })
}

/// How full a broker is. The order of the fields is that of the planner's aims.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Fullness {
    /// The replicas of the topic that the broker would have above its limit, or else 0.
    excess_afterwards: isize,
    replicas: usize,
    /// The replicas of the topic that it has above its limit now; negative if it has room.
    excess: isize,
    bytes: i64,
}

/// Ranks a broker as if it had `added` further replicas of the topic.
fn fullness(placement: &Placement, partition: usize, broker: usize, added: isize) -> Fullness {
    let excess = placement.topic_excess(partition, broker);
    let load = &placement.brokers[broker];
    Fullness {
        excess_afterwards: (excess + added).max(0),
        replicas: load.replicas,
        excess,
        bytes: load.bytes,
    }
}
