//! The metrics of the share sessions and share partitions on a broker. A broker that never had a
//! share session has none of them.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use super::caps::Caps;
use super::exposition::{Exposition, LabelValue, Sample};
use super::table::Metric;
use barnabas_share::ShareManager;
use barnabas_share::partition::AcknowledgeType;
use barnabas_share::stats::{Operation, OperationCounts};

const OPERATIONS: [(Metric, Operation); 4] = [
    (Metric::ShareFetches, Operation::Fetch),
    (Metric::FailedShareFetches, Operation::FailedFetch),
    (Metric::ShareAcknowledgements, Operation::Acknowledgement),
    (
        Metric::FailedShareAcknowledgements,
        Operation::FailedAcknowledgement,
    ),
];

pub(super) fn collect(out: &mut Exposition, shares: &ShareManager, caps: Caps) {
    let counters = shares.counters();
    let mut snapshot = shares.snapshot();
    if snapshot.sessions == 0 && counters.operations.of(Operation::Fetch) == 0 {
        return;
    }
    out.set(Metric::ShareSessions, snapshot.sessions);
    out.set(
        Metric::ShareSessionPartitions,
        snapshot.partitions_in_sessions,
    );
    out.set(
        Metric::ShareSessionEvictions,
        counters.evictions.load(Ordering::Relaxed),
    );
    out.set(Metric::LoadedSharePartitions, snapshot.partitions.len());
    out.add_histogram(
        Metric::SharePartitionLoads,
        &[],
        &counters.load_times.lock(),
    );
    for (kind, records) in AcknowledgeType::ALL.iter().zip(&counters.acknowledged) {
        let kind = LabelValue::from(format!("{kind:?}").as_str());
        out.add(
            Metric::AcknowledgedRecords,
            &[&kind],
            records.load(Ordering::Relaxed),
        );
    }

    let samples =
        |counts: &OperationCounts| OPERATIONS.map(|(metric, it)| (metric, counts.of(it).value()));
    out.add_all(&[], &samples(&counters.operations));
    snapshot.topics.sort_by(|a, b| a.0.cmp(&b.0));
    out.omit(
        "share_topics",
        snapshot.topics.len().saturating_sub(caps.topics),
    );
    for (name, counts) in snapshot.topics.iter().take(caps.topics) {
        out.add_all(&[&LabelValue::from(&**name)], &samples(counts));
    }

    // Beyond the cap, the share partitions with the most records in flight get series.
    let partitions = &mut snapshot.partitions;
    out.omit(
        "share_partitions",
        partitions.len().saturating_sub(caps.partitions),
    );
    partitions.sort_by_key(|it| Reverse(it.records));
    partitions.truncate(caps.partitions);
    partitions.sort_by(|a, b| (&a.group, &a.name).cmp(&(&b.group, &b.name)));
    for it in partitions {
        let group = LabelValue::from(&*it.group);
        let topic = LabelValue::from(&*it.name.topic);
        let samples = [
            (Metric::InFlightRecords, it.records.value()),
            (Metric::InFlightRanges, it.ranges.value()),
            (Metric::ExpiredLocks, it.expired.value()),
        ];
        out.add_all(&[&group, &topic, &it.name.partition.into()], &samples);
    }
}
