//! Responses to a thousand recorded requests are the same as those of Apache Kafka.

use std::collections::BTreeMap;

use protocol_tests::probes::{ProbeOutcome, ProbeSet, SETTINGS};
use protocol_tests::{Broker, BrokerKind};

/// Probes whose response differs from Apache Kafka on purpose, each with the reason.
const ON_PURPOSE: &[(&str, &str)] = &[
    (
        "frame-closed/negative array count below -1",
        "a count below -1 is invalid; Kafka reads it as null",
    ),
    (
        "produce-shape/null records",
        "INVALID_RECORD; Kafka never responds",
    ),
    (
        "produce-shape/record length varint too long",
        "INVALID_RECORD is more specific than UNKNOWN_SERVER_ERROR",
    ),
    (
        "produce-codecs/compressed offsets not consecutive",
        "offsets are reassigned, as Kafka intends but fails to do (KAFKA-9080); some clients rely on it",
    ),
    (
        "produce-codecs/kept as sent",
        "one more batch is stored: the one whose offsets were reassigned",
    ),
    (
        "list-offsets/isolation 5",
        "INVALID_REQUEST is more specific than UNKNOWN_SERVER_ERROR",
    ),
    (
        "txn-mixed/broker api, no transactions",
        "an empty response; Kafka never responds",
    ),
    ("quotas-scram-acls/scram describe", NO_CREDENTIALS),
    ("quotas-scram-acls/scram describe all", NO_CREDENTIALS),
];

const NO_CREDENTIALS: &str =
    "credentials cannot be created, only those in existing metadata are described";

/// The prefix of probes of access control lists, which were recorded with an authorizer.
const WITH_AUTHORIZER: &str = "quotas-scram-acls/acl";

/// Set `PROTOCOL_TESTS_PROBES=configs` to run only scenarios whose names contain `configs`.
#[test]
fn responses_to_recorded_requests_match_apache_kafka() {
    let only = std::env::var("PROTOCOL_TESTS_PROBES").unwrap_or_default();
    let table = ProbeSet::load();
    let broker = Broker::start_with(SETTINGS);
    let outcomes = table.run(broker.port(), &only);

    // Apache Kafka itself must match every recording, which shows that the comparison is right.
    let on_file = match broker.kind() {
        BrokerKind::Barnabas => ON_PURPOSE,
        BrokerKind::ApacheKafka => &[],
    };
    let mut agree = 0;
    let mut on_purpose = 0;
    let mut skipped: BTreeMap<&str, usize> = BTreeMap::new();
    let mut faults = Vec::new();
    for (entry, outcome) in &outcomes {
        let name = entry.name();
        if broker.kind() == BrokerKind::Barnabas && name.starts_with(WITH_AUTHORIZER) {
            *skipped.entry("an authorizer").or_default() += 1;
            continue;
        }
        let reason = on_file
            .iter()
            .find(|(probe, _)| *probe == name)
            .map(|(_, why)| why);
        match (outcome, reason) {
            (ProbeOutcome::Agrees, None) => agree += 1,
            (ProbeOutcome::Agrees, Some(why)) => {
                faults.push(format!(
                    "{name}\n    matches, although it is listed as different: {why}"
                ));
            }
            (ProbeOutcome::Differs(_), Some(_)) => on_purpose += 1,
            (ProbeOutcome::Differs(lines), None) => {
                faults.push(format!("{name}\n    {}", lines.join("\n    ")));
            }
            (ProbeOutcome::Skipped(api), _) => *skipped.entry(api).or_default() += 1,
        }
    }
    let left_out: usize = skipped.values().sum();
    println!(
        "{agree} probes match, {on_purpose} differ on purpose, {left_out} are skipped, by missing feature: {skipped:?}"
    );
    assert!(
        faults.is_empty(),
        "{} differ:\n{}",
        faults.len(),
        faults.join("\n")
    );
}

#[test]
fn every_expected_difference_belongs_to_a_probe() {
    let table = ProbeSet::load();
    let names = table.names();
    for (probe, why) in ON_PURPOSE {
        assert!(names.contains(probe), "there is no probe {probe} ({why})");
    }
}
