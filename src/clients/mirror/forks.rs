//! Finds where the logs of a promoted copy and of its former source begin to differ; without I/O.
//!
//! The copy has the records of its source up to the promotion. But the source may have lost some of
//! those in its crash, and have given their offsets to others since. So the last record before the
//! promotion is compared first, and if it differs, a binary search follows. One record that is the
//! same on both sides stands for all before it, since a log only grows or loses its tail.

use barnabas_protocol::mirror::Fingerprint;

#[derive(Debug)]
pub(crate) struct ForkSearch {
    /// The first offset that both logs have.
    floor: i64,
    /// The logs are the same below `same_until`, and differ from `different_from` on.
    same_until: i64,
    different_from: i64,
    is_first_probe: bool,
}

impl ForkSearch {
    /// `bound` is the end of the copy at its promotion, or that of the former source if it is lower.
    pub(crate) fn new(floor: i64, bound: i64) -> Self {
        Self {
            floor,
            same_until: floor.min(bound),
            different_from: bound,
            is_first_probe: true,
        }
    }

    /// The next offset to compare; `None` once the fork is found.
    pub(crate) fn probe(&self) -> Option<i64> {
        let open = self.different_from - self.same_until;
        let step = if self.is_first_probe {
            open - 1
        } else {
            open / 2
        };
        (open > 0).then_some(self.same_until + step)
    }

    /// Takes the records of the two sides at the probed offset.
    pub(crate) fn found(&mut self, one: Option<Fingerprint>, other: Option<Fingerprint>) {
        let Some(offset) = self.probe() else { return };
        // A record that compaction has removed proves nothing. At the first probe, nothing speaks
        // against the promotion's end. Later the logs are known to differ somewhere.
        let is_same = one.zip(other).map_or(self.is_first_probe, |(a, b)| a == b);
        if is_same {
            self.same_until = offset + 1;
        } else {
            self.different_from = offset;
        }
        self.is_first_probe = false;
    }

    /// The first offset that the former source must give up. That is 0 if no record is the same.
    pub(crate) fn fork(&self) -> i64 {
        if self.same_until > self.floor {
            self.same_until
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches in logs that are the same below `fork`. Returns the result and the number of probes.
    fn search(floor: i64, bound: i64, fork: i64) -> (i64, u32) {
        let record = |checksum| {
            Some(Fingerprint {
                checksum,
                ..Fingerprint::default()
            })
        };
        let mut search = ForkSearch::new(floor, bound);
        let mut probes = 0;
        while let Some(offset) = search.probe() {
            assert!((floor..bound).contains(&offset));
            search.found(record(0), record((offset >= fork).into()));
            probes += 1;
        }
        (search.fork(), probes)
    }

    #[test]
    fn a_source_that_has_lost_nothing_needs_one_comparison() {
        assert_eq!(search(0, 1000, 1000), (1000, 1));
    }

    #[test]
    fn every_earlier_fork_is_found_in_few_comparisons() {
        for fork in 11..100 {
            let (found, probes) = search(10, 100, fork);
            assert!(
                found == fork && probes <= 8,
                "{fork}: {found} after {probes}"
            );
        }
    }

    #[test]
    fn logs_without_a_common_record_keep_nothing() {
        assert_eq!(search(10, 100, 5).0, 0);
        assert_eq!(search(100, 100, 100), (0, 0));
        assert_eq!(search(200, 100, 100), (0, 0));
    }
}
