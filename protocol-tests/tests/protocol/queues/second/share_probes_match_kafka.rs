//! Responses to recorded requests of share groups are the same as those of Apache Kafka 4.4.

use protocol_tests::probes::{ProbeOutcome, ProbeSet, SETTINGS};
use protocol_tests::timeouts::keep_default_timeouts;
use protocol_tests::{Broker, KafkaRelease, is_barnabas_under_test};

/// Probes whose response differs from Apache Kafka on purpose: the only field that does, and why.
const ON_PURPOSE: &[(&str, &str, &str)] = &[
    (
        "share-heartbeats/fetch with a member id that is no uuid",
        "Responses.#",
        "the join has initialized the partition, which Kafka leaves out because it cannot load it yet",
    ),
    (
        "share-records/offsets",
        "Groups[0].Topics[0].Partitions[0].StartOffset",
        "the start offset is exact; that of Kafka is one write behind",
    ),
];

#[test]
fn responses_to_recorded_requests_match_apache_kafka_4_4() {
    keep_default_timeouts();
    KafkaRelease::V4_4.select();
    let broker = Broker::start_with(SETTINGS);
    let table = ProbeSet::load_for_share_groups();
    let outcomes = table.run(broker.port(), |_| true);
    let mut faults = Vec::new();
    for (entry, outcome) in &outcomes {
        let name = entry.name();
        let listed = ON_PURPOSE.iter().find(|(probe, ..)| *probe == name);
        match (outcome, listed.filter(|_| is_barnabas_under_test())) {
            (ProbeOutcome::Agrees, None) => {}
            // The first line has the request.
            (ProbeOutcome::Differs(lines), Some((_, field, _)))
                if lines.len() > 1 && lines[1..].iter().all(|it| it.starts_with(field)) => {}
            (ProbeOutcome::Differs(lines), _) => {
                faults.push(format!("{name}\n{}", lines.join("\n")))
            }
            (outcome, listed) => faults.push(format!("{name}: {outcome:?}, listed as {listed:?}")),
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n\n"));
    assert_eq!(outcomes.len(), table.names().len());
}
