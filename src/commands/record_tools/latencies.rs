//! The throughput and the latencies of a producer, as kafka-producer-perf-test.sh prints them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const MIB: f64 = (1 << 20) as f64;

/// The records that were acknowledged since a certain time.
pub(super) struct Latencies {
    pub(super) since: Instant,
    /// The number of records with each latency in whole milliseconds.
    counts: BTreeMap<u128, u64>,
    records: u64,
    bytes: usize,
    sum: Duration,
}

impl Latencies {
    pub(super) fn new(since: Instant) -> Self {
        Self {
            since,
            counts: BTreeMap::new(),
            records: 0,
            bytes: 0,
            sum: Duration::ZERO,
        }
    }

    pub(super) fn record(&mut self, latency: Duration, bytes: usize) {
        *self.counts.entry(latency.as_millis()).or_default() += 1;
        self.records += 1;
        self.bytes += bytes;
        self.sum += latency;
    }

    /// The line for one interval.
    pub(super) fn progress(&self, now: Instant) -> String {
        let records = self.records;
        let [rate, mib, mean, max] = self.figures(now);
        format!(
            "{records} records sent, {rate:.1} records/sec ({mib:.2} MB/sec), {mean:.1} ms avg latency, \
             {max:.1} ms max latency."
        )
    }

    /// The summary at the end of a test. `kind`, such as " steady state", follows the record count.
    pub(super) fn total(&self, now: Instant, kind: &str) -> String {
        let records = self.records;
        let [rate, mib, mean, max] = self.figures(now);
        let [p50, p95, p99, p999] = [500, 950, 990, 999].map(|it| self.percentile(it));
        format!(
            "{records}{kind} records sent, {rate:.6} records/sec ({mib:.2} MB/sec), {mean:.2} ms avg \
             latency, {max:.2} ms max latency, {p50} ms 50th, {p95} ms 95th, {p99} ms 99th, {p999} ms 99.9th."
        )
    }

    /// Records per second, MiB per second, and the mean and the maximum latency in milliseconds.
    fn figures(&self, now: Instant) -> [f64; 4] {
        let seconds = (now - self.since).as_secs_f64().max(1e-6);
        let max = self.counts.keys().next_back().copied().unwrap_or(0);
        [
            self.records as f64 / seconds,
            self.bytes as f64 / MIB / seconds,
            1000.0 * self.sum.as_secs_f64() / self.records.max(1) as f64,
            max as f64,
        ]
    }

    /// The latency in milliseconds at a percentile that is given in thousandths.
    fn percentile(&self, per_mille: u64) -> u128 {
        let mut seen = 0;
        let found = self.counts.iter().find(|(_, count)| {
            seen += **count;
            seen > self.records * per_mille / 1000
        });
        found.map_or(0, |(latency, _)| *latency)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_has_the_figures_and_the_form_of_kafka() {
        let start = barnabas_os::clock::now();
        let mut latencies = Latencies::new(start);
        (1..=1000).for_each(|ms| latencies.record(Duration::from_millis(ms), 1 << 20));
        assert_eq!(
            latencies.total(start + Duration::from_secs(4), ""),
            "1000 records sent, 250.000000 records/sec (250.00 MB/sec), 500.50 ms avg latency, 1000.00 ms \
             max latency, 501 ms 50th, 951 ms 95th, 991 ms 99th, 1000 ms 99.9th."
        );
    }
}
