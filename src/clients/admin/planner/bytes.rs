//! Evens out bytes without disturbing the number of replicas: each step swaps a large replica of a
//! full broker for a small one of an empty broker, or moves a replica that a broker has to spare.
//!
//! The gap is the difference in bytes between the two brokers. The ideal step transfers half of it.

use crate::planner::pairs::{Pairs, scattered};
use crate::planner::placement::{Move, Placement};

/// The difference between two brokers at which bytes start to move, in thousandths of the fuller.
const TRIGGER: i64 = 45;

/// The difference down to which they then move. The margin keeps a cluster under load from needing
/// the next plan at once.
const AIM: i64 = 30;

/// The difference in bytes that is never worth a move.
const NEGLIGIBLE: i64 = 1_000_000;

/// A step may copy this many bytes for each byte by which it brings the brokers closer.
const COPIED_PER_GAIN: i64 = 50;

/// The number of partitions on each side of the ideal size that a step looks at.
const NEIGHBOURS: usize = 12;

/// A move to the emptier broker, and perhaps one back.
#[derive(Clone, Copy)]
struct Step {
    there: Move,
    back: Option<Move>,
}

/// Takes steps until no two brokers differ by more than the tolerance, or no step helps.
pub(super) fn even_out(placement: &mut Placement) {
    let mut movable = placement.movable_by_size();
    let mut pairs = Pairs::new(movable.len());
    let mut tolerance = TRIGGER;
    loop {
        let loads = &placement.brokers;
        let is_uneven = |from: usize, to: usize| {
            let tolerated = NEGLIGIBLE.max(loads[from].bytes / 1000 * tolerance);
            loads[from].bytes - loads[to].bytes > tolerated
        };
        let Some((from, to)) = pairs.next(|it| loads[it].bytes, is_uneven) else {
            return;
        };
        let search = Search {
            placement,
            movable: &movable,
            from,
            to,
        };
        let Some(step) = search.best_step() else {
            pairs.fail(from, to);
            continue;
        };
        tolerance = AIM;
        for step in [step.there].into_iter().chain(step.back) {
            apply(placement, &mut movable, step);
        }
    }
}

/// Applies a move, and keeps the lists in `movable` sorted by size.
fn apply(placement: &mut Placement, movable: &mut [Vec<usize>], step: Move) {
    placement.apply(step);
    let key = |partition: usize| (placement.partitions[partition].bytes, partition);
    let position = |list: &[usize]| list.partition_point(|it| key(*it) < key(step.partition));
    let at = position(&movable[step.from]);
    movable[step.from].remove(at);
    if placement.is_movable(step.partition, step.to) {
        let at = position(&movable[step.to]);
        movable[step.to].insert(at, step.partition);
    }
}

/// The search for a step between two brokers.
struct Search<'a> {
    placement: &'a Placement,
    /// The partitions that each broker can give away, sorted by size.
    movable: &'a [Vec<usize>],
    from: usize,
    to: usize,
}

impl Search<'_> {
    /// The step that gains most for the copies that it adds to the plan.
    fn best_step(&self) -> Option<Step> {
        let Self {
            placement,
            from,
            to,
            ..
        } = *self;
        let given = &self.movable[from];
        let (below, above) = self.around(given, self.gap() / 2);
        // The partitions near the ideal size may all be unable to move or lack a partner to swap
        // with, so a sample of the other sizes is tried too.
        let sample = scattered(given.len(), 0).take(2 * NEIGHBOURS);
        let sample = sample
            .map(|at| &given[at])
            .filter(|_| given.len() > below.len() + above.len());
        let has_spare = placement.brokers[from].replicas > placement.brokers[to].replicas;
        let spares = self.spares();
        let mut best: Option<(i64, Step)> = None;
        for &partition in below.iter().chain(above).chain(sample) {
            let there = Move {
                partition,
                from,
                to,
            };
            if !placement.keeps_racks(there) {
                continue;
            }
            let backs = [&self.movable[to], &spares].map(|list| self.partners(there, list));
            let swaps = backs.into_iter().flatten().flatten();
            let swaps = swaps.map(|back| Step {
                there,
                back: Some(back),
            });
            let alone =
                (has_spare && placement.keeps_topic(there)).then_some(Step { there, back: None });
            for step in swaps.chain(alone) {
                let merit = self.merit(step);
                if merit > best.map_or(0, |(merit, _)| merit) {
                    best = Some((merit, step));
                }
            }
        }
        best.map(|(_, step)| step)
    }

    /// A sample of the partitions that may move back, sorted by size. Those of the ideal size often
    /// belong to one topic, of which the fuller broker may have enough.
    fn spares(&self) -> Vec<usize> {
        let Self {
            placement,
            from,
            to,
            ..
        } = *self;
        let held = &self.movable[to];
        let mut positions: Vec<usize> = scattered(held.len(), 0).take(4 * NEIGHBOURS).collect();
        positions.sort_unstable();
        let backs = positions.into_iter().map(|at| Move {
            partition: held[at],
            from: to,
            to: from,
        });
        let allowed = backs.filter(|it| placement.keeps_topic(*it) && placement.keeps_racks(*it));
        allowed.map(|it| it.partition).collect()
    }

    /// The allowed moves back that are closest to the ideal size, from below and from above.
    fn partners(&self, there: Move, candidates: &[usize]) -> [Option<Move>; 2] {
        let Self {
            placement,
            from,
            to,
            ..
        } = *self;
        let given = &placement.partitions[there.partition];
        let keeps_topic = placement.keeps_topic(there);
        let is_allowed = |back: &Move| {
            // A swap within a topic leaves its spread as it is.
            let is_same_topic = placement.partitions[back.partition].topic == given.topic;
            (is_same_topic || (keeps_topic && placement.keeps_topic(*back)))
                && placement.keeps_racks(*back)
        };
        let back = |partition: &usize| Move {
            partition: *partition,
            from: to,
            to: from,
        };
        let (below, above) = self.around(candidates, given.bytes - self.gap() / 2);
        [
            below.iter().rev().map(back).find(is_allowed),
            above.iter().map(back).find(is_allowed),
        ]
    }

    /// The nearest partitions of a list that are smaller than a size, and those that are not.
    fn around<'a>(&self, list: &'a [usize], bytes: i64) -> (&'a [usize], &'a [usize]) {
        let at = list.partition_point(|it| self.placement.partitions[*it].bytes < bytes);
        (
            &list[at.saturating_sub(NEIGHBOURS)..at],
            &list[at..list.len().min(at + NEIGHBOURS)],
        )
    }

    /// Rates a step: 0 if it is not worth its copies, and otherwise higher the more it narrows the
    /// gap and the fewer copies it adds to the plan.
    fn merit(&self, step: Step) -> i64 {
        let bytes = |it: Move| self.placement.partitions[it.partition].bytes;
        let there = bytes(step.there);
        let back = step.back.map_or(0, bytes);
        // A step that transfers more than half of the gap overshoots, and gains less.
        let gain = (there - back).min(self.gap() - (there - back));
        // The gain must reach a quarter of the gap per replica of the fuller broker. A gap that one
        // huge partition causes is no reason to shuffle all the tiny ones.
        let replicas = i64::try_from(self.placement.brokers[self.from].replicas).unwrap_or(1);
        let worth = gain - (there + back) / COPIED_PER_GAIN;
        if worth <= 0 || gain < self.gap() / (4 * replicas) {
            return 0;
        }
        let copies =
            self.placement.cost(step.there) + step.back.map_or(0, |it| self.placement.cost(it));
        1 + worth / (1 + 2 * i64::from(copies.max(0)))
    }

    fn gap(&self) -> i64 {
        self.placement.brokers[self.from].bytes - self.placement.brokers[self.to].bytes
    }
}
