//! The metrics of tiered storage on a broker with a store: their sums, and the series by topic.
//! Sums always cover all topics, also those without series of their own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use super::busiest::{Candidate, Precedence, Ranking};
use super::caps::Caps;
use super::exposition::{Exposition, LabelValue, Sample};
use super::table::Metric;
use barnabas_replica::manager::ReplicaManager;
use barnabas_tiered_storage::TieredStorage;
use barnabas_tiered_storage::stats::{Counter, Counts, PartitionStats};

const COUNTERS: [(Metric, Counter); 10] = [
    (Metric::RemoteCopyBytes, Counter::CopyBytes),
    (Metric::RemoteCopies, Counter::CopyRequests),
    (Metric::RemoteCopyErrors, Counter::CopyErrors),
    (Metric::RemoteFetchBytes, Counter::FetchBytes),
    (Metric::RemoteFetches, Counter::FetchRequests),
    (Metric::RemoteFetchErrors, Counter::FetchErrors),
    (Metric::RemoteDeletions, Counter::DeleteRequests),
    (Metric::RemoteDeleteErrors, Counter::DeleteErrors),
    (Metric::RemoteResumes, Counter::ResumeRequests),
    (Metric::RemoteResumeErrors, Counter::ResumeErrors),
];

/// What a broker remembers between scrapes to find its busiest tiered topics.
#[derive(Default)]
pub(super) struct TieredMetrics {
    topics: Ranking<Arc<str>>,
}

/// The values of one topic, or of all.
#[derive(Default)]
struct Sums {
    counts: Counts,
    /// The sums over the partitions that this broker leads.
    led: PartitionStats,
}

impl TieredMetrics {
    pub(super) fn collect(
        &mut self,
        out: &mut Exposition,
        tiered: &TieredStorage,
        replicas: &ReplicaManager,
        (now, caps): (Instant, Caps),
    ) {
        let traffic = tiered.traffic();
        let mut total = Sums::default();
        let mut topics = BTreeMap::<_, Sums>::new();
        total.counts = traffic.total;
        total.led.delete_lag = tiered.lag_of_deleted_topics();
        for (name, counts) in traffic.by_topic {
            topics.entry(name).or_default().counts = counts;
        }
        for partition in replicas.partitions() {
            if let Some(stats) = tiered.partition_stats(&partition) {
                total.led += stats;
                topics.entry(partition.name.topic.clone()).or_default().led += stats;
            }
        }
        total.collect(out, &[]);
        let cache = tiered.cache_stats();
        out.add_all(
            &[],
            &[
                (Metric::RemoteReadQueue, tiered.pending_downloads().value()),
                (Metric::RemoteReaders, cache.readers.value()),
                (Metric::RemoteEarlyEvictions, cache.early_evictions.value()),
                (
                    Metric::RemoteNeedsTakeOver,
                    tiered.needs_take_over().value(),
                ),
            ],
        );

        out.omit("remote_topics", topics.len().saturating_sub(caps.topics));
        let candidate = |(name, sums): &(Arc<str>, Sums)| Candidate {
            key: name.clone(),
            traffic: sums.counts.get(Counter::CopyBytes) + sums.counts.get(Counter::FetchBytes),
            precedence: Precedence::by_weight(sums.led.remote.bytes),
            is_troubled: sums.led.overdue_bytes > 0,
        };
        let topics = Vec::from_iter(topics);
        for (name, sums) in self.topics.choose(now, caps.topics, topics, candidate) {
            sums.collect(out, &[&LabelValue::from(&*name)]);
        }
    }
}

impl Sums {
    fn collect(&self, out: &mut Exposition, labels: &[&LabelValue]) {
        let counters = COUNTERS.map(|(metric, it)| (metric, self.counts.get(it).value()));
        out.add_all(labels, &counters);
        let gauges = [
            (Metric::RemoteCopyLagBytes, self.led.copy_lag.bytes),
            (Metric::RemoteCopyLagSegments, self.led.copy_lag.segments),
            (Metric::RemoteOverdueBytes, self.led.overdue_bytes),
            (Metric::RemoteDeleteLagBytes, self.led.delete_lag.bytes),
            (
                Metric::RemoteDeleteLagSegments,
                self.led.delete_lag.segments,
            ),
            (Metric::RemoteSize, self.led.remote.bytes),
            (Metric::RemoteSegments, self.led.remote.segments),
        ];
        out.add_all(labels, &gauges.map(|(metric, it)| (metric, it.value())));
        // Kafka's whole milliseconds would be 0 for all but the longest lists of segments.
        let computation_ms = self.led.size_computation.value() * 1000.0;
        out.add_all(labels, &[(Metric::RemoteSizeComputation, computation_ms)]);
    }
}
