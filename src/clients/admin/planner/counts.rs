//! Evens out the number of replicas: each step moves one from the fullest to the emptiest broker.

use std::cmp::Reverse;

use crate::planner::pairs::{Pairs, scattered};
use crate::planner::placement::{Move, Placement};

/// The number of allowed moves among which a step chooses.
const CANDIDATES: usize = 24;

/// The number of partitions after which a step settles for fewer candidates.
const SEARCHED: usize = 200;

/// Moves replicas until the brokers differ by at most one, or no move is allowed.
pub(super) fn even_out(placement: &mut Placement) {
    let mut movable = placement.movable_by_size();
    let mut pairs = Pairs::new(movable.len());
    loop {
        let loads = &placement.brokers;
        let load = |it: usize| (loads[it].replicas, loads[it].bytes);
        let is_uneven = |from: usize, to: usize| loads[from].replicas > loads[to].replicas + 1;
        let Some((from, to)) = pairs.next(load, is_uneven) else {
            return;
        };
        if let Some(at) = choose(placement, &movable[from], from, to) {
            let partition = movable[from].swap_remove(at);
            placement.apply(Move {
                partition,
                from,
                to,
            });
            if placement.is_movable(partition, to) {
                movable[to].push(partition);
            }
        } else if is_rack_closed(placement, &movable[from], from, to) {
            // Racks of unequal size would otherwise cost a whole search for each pair of brokers.
            let in_rack = (0..loads.len()).filter(|it| loads[*it].rack == loads[to].rack);
            in_rack.for_each(|to| pairs.fail(from, to));
        } else {
            pairs.fail(from, to);
        }
    }
}

/// The position of the best partition to move: one that adds no copy to the plan, then one whose
/// topic is most uneven, then one whose size evens out the bytes as well.
fn choose(placement: &Placement, movable: &[usize], from: usize, to: usize) -> Option<usize> {
    let source = &placement.brokers[from];
    let target = &placement.brokers[to];
    let surplus = i64::try_from(source.replicas - target.replicas).unwrap_or(i64::MAX);
    let ideal_bytes = (source.bytes - target.bytes) / surplus;
    let mut candidates = Vec::with_capacity(CANDIDATES);
    for (searched, at) in scattered(movable.len(), placement.steps()).enumerate() {
        let partition = movable[at];
        let step = Move {
            partition,
            from,
            to,
        };
        if placement.keeps_racks(step) && placement.keeps_topic(step) {
            let misfit = placement.partitions[partition].bytes.abs_diff(ideal_bytes);
            candidates.push((
                placement.cost(step),
                Reverse(placement.topic_lead(step)),
                misfit,
                at,
            ));
        }
        if candidates.len() == CANDIDATES || (searched >= SEARCHED && !candidates.is_empty()) {
            break;
        }
    }
    candidates.into_iter().min().map(|(.., at)| at)
}

/// Whether no replica of the broker `from` may go to the rack of the broker `to`.
fn is_rack_closed(placement: &Placement, movable: &[usize], from: usize, to: usize) -> bool {
    placement.brokers[from].rack != placement.brokers[to].rack
        && movable
            .iter()
            .all(|it| placement.in_rack_of(*it, to) >= placement.in_rack_of(*it, from))
}
