//! Counts durations in fixed buckets, from which Prometheus computes percentiles.

use std::time::Duration;

/// The inclusive upper bounds of the buckets in microseconds. A last bucket has no bound.
const BOUNDS_MICROS: [u64; 18] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000,
];

/// For each power of two of nanoseconds, its bucket and the bound of that bucket. Each bound is at
/// least twice the previous one, so the durations up to the next power are there or in the next bucket.
static LOWEST_BUCKETS: [(usize, u64); 64] = {
    let mut table = [(BOUNDS_MICROS.len(), u64::MAX); 64];
    let mut power = 0;
    let mut bucket = 0;
    while bucket < BOUNDS_MICROS.len() {
        let bound = BOUNDS_MICROS[bucket] * 1000;
        if 1 << power <= bound {
            table[power] = (bucket, bound);
            power += 1;
        } else {
            bucket += 1;
        }
    }
    table
};

/// The number of durations in each bucket, and their sum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BOUNDS_MICROS.len() + 1],
    sum_nanos: u128,
}

impl Histogram {
    pub fn record(&mut self, nanos: u64) {
        let (bucket, bound) = LOWEST_BUCKETS[(nanos | 1).ilog2() as usize];
        self.counts[bucket + usize::from(nanos > bound)] += 1;
        self.sum_nanos += u128::from(nanos);
    }

    /// Records `count` durations of zero.
    pub fn record_zeros(&mut self, count: u64) {
        self.counts[0] += count;
    }

    /// Adds all durations of another histogram.
    pub fn merge(&mut self, other: &Self) {
        for (own, other) in self.counts.iter_mut().zip(other.counts) {
            *own += other;
        }
        self.sum_nanos += other.sum_nanos;
    }

    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    pub fn sum(&self) -> Duration {
        Duration::from_nanos_u128(self.sum_nanos)
    }

    /// Each bound with the number of durations up to it.
    pub fn cumulative_counts(&self) -> impl Iterator<Item = (Duration, u64)> {
        let buckets = BOUNDS_MICROS.into_iter().zip(self.counts);
        buckets.scan(0, |sum, (bound, count)| {
            *sum += count;
            Some((Duration::from_micros(bound), *sum))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_in_the_first_bucket_whose_bound_it_does_not_exceed() {
        let bounds = BOUNDS_MICROS.map(|micros| micros * 1000);
        let edges = bounds.into_iter().chain((0..64).map(|power| 1 << power));
        for nanos in edges.flat_map(|edge| [edge - 1, edge, edge + 1]) {
            let mut histogram = Histogram::default();
            histogram.record(nanos);
            let bucket = bounds.partition_point(|bound| *bound < nanos);
            assert_eq!(histogram.counts[bucket], 1, "{nanos}");
        }
    }

    #[test]
    fn a_duration_counts_for_every_bound_that_it_does_not_exceed() {
        let mut histogram = Histogram::default();
        let mut other = Histogram::default();
        histogram.record(100_000);
        histogram.record(100_001);
        other.record(31_000_000_000);
        other.record_zeros(4);
        histogram.merge(&other);
        let counts: Vec<_> = histogram.cumulative_counts().map(|it| it.1).collect();
        assert_eq!((&counts[..4], counts.last()), (&[4, 5, 6, 6][..], Some(&6)));
        assert_eq!(histogram.count(), 7);
        assert_eq!(histogram.sum(), Duration::new(31, 200_001));
    }
}
