//! Selects the two brokers of a step, and the partitions that the step looks at.

use std::cmp::Reverse;

/// The pairs of brokers between which a step may still be possible.
pub(super) struct Pairs {
    /// The targets to which each broker has nothing to give.
    failed: Vec<Vec<bool>>,
    /// The brokers that have no target left.
    exhausted: Vec<bool>,
}

impl Pairs {
    pub(super) fn new(brokers: usize) -> Self {
        Self {
            failed: vec![vec![false; brokers]; brokers],
            exhausted: vec![false; brokers],
        }
    }

    /// Returns the fullest broker that still has a target, and its emptiest target. `load` ranks
    /// the brokers, and `is_uneven(from, to)` says whether a pair differs enough for a step.
    pub(super) fn next<L: Ord>(
        &mut self,
        load: impl Fn(usize) -> L,
        is_uneven: impl Fn(usize, usize) -> bool,
    ) -> Option<(usize, usize)> {
        let brokers = 0..self.exhausted.len();
        loop {
            let sources = brokers.clone().filter(|it| !self.exhausted[*it]);
            let from = sources.min_by_key(|it| Reverse(load(*it)))?;
            let failed = &self.failed[from];
            let to = brokers
                .clone()
                .filter(|it| !failed[*it])
                .min_by_key(|it| load(*it));
            match to.filter(|to| is_uneven(from, *to)) {
                Some(to) => return Some((from, to)),
                None => self.exhausted[from] = true,
            }
        }
    }

    /// Records that a pair has no step.
    pub(super) fn fail(&mut self, from: usize, to: usize) {
        self.failed[from][to] = true;
    }
}

/// Yields each index below `len` once, in a scattered order. The first indexes are a sample of the
/// whole list and depend on `seed`, so a step need not look at all partitions of a broker.
pub(super) fn scattered(len: usize, seed: usize) -> impl Iterator<Item = usize> {
    const PRIME: usize = 2_654_435_761;
    // A prime has no common factor with `len`, so this stride reaches every index.
    let stride = PRIME % len.max(1);
    let first = seed.wrapping_mul(PRIME) / 64;
    (0..len).map(move |at| (first + at * stride) % len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scattered_positions_cover_a_list() {
        for len in 0..200 {
            let mut positions: Vec<usize> = scattered(len, 7 * len).collect();
            positions.sort_unstable();
            assert_eq!(positions, (0..len).collect::<Vec<_>>());
        }
    }
}
