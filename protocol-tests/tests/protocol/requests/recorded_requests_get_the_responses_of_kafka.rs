//! Responses to a thousand recorded requests are the same as those of Apache Kafka.

use std::collections::BTreeMap;

use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::probes::{ProbeEntry, ProbeOutcome, ProbeSet, SETTINGS};
use protocol_tests::timeouts::keep_default_timeouts;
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
    (
        "consumer-life/commit with an older epoch",
        "the member has had the partition since that epoch, which suffices from Kafka 4.3 on",
    ),
    (
        "frame-api-versions/v5 answered as v0",
        "version 5 exists from Kafka 4.4 on, and this request lacks its fields",
    ),
    (
        "frame-closed/OffsetCommit v10 unstable",
        "version 10 is stable from Kafka 4.2 on",
    ),
    (
        "frame-closed/StreamsGroupHeartbeat v0 unstable",
        "streams groups are stable from Kafka 4.2 on",
    ),
];

/// The number of probes that Barnabas matches.
const MATCHES: usize = 1037;

/// The scenarios that race with short timeouts or pauses in the recording, which a stall can outlast.
const TIMED: &[&str] = &[
    "consumer-",
    "fetch-topic-ids-stale",
    "fetch-waiting",
    "group-",
    "offsets-of-deleted-topic",
    "txn-timeout",
    "txn-v",
];
const TIMED_ATTEMPTS: usize = 3;

/// Set `PROTOCOL_TESTS_PROBES=configs` to run only scenarios whose names contain `configs`.
#[test]
fn responses_to_recorded_requests_match_apache_kafka() {
    let only = std::env::var("PROTOCOL_TESTS_PROBES").unwrap_or_default();
    let table = ProbeSet::load();
    let mut tallies = run_scenarios(&table, |name| name.contains(&only));
    for _ in 1..TIMED_ATTEMPTS {
        let has_differed = |name: &str| !tallies[name].faults.is_empty();
        let is_timed = |name: &str| TIMED.iter().any(|start| name.starts_with(start));
        let mut again: Vec<&str> = tallies.keys().copied().collect();
        again.retain(|name| has_differed(name) && is_timed(name));
        if again.is_empty() {
            break;
        }
        println!("note: these scenarios have differed, and get another attempt: {again:?}");
        // The others run too, because their topics and groups may be the cause.
        let repeated = run_scenarios(&table, |name| name.contains(&only)).into_iter();
        tallies.extend(repeated.filter(|(name, _)| again.contains(name)));
    }

    let faults: Vec<_> = tallies.values().flat_map(|it| it.faults.clone()).collect();
    let matches: usize = tallies.values().map(|it| it.matches).sum();
    println!("{matches} probes match");
    assert!(
        faults.is_empty(),
        "{} differ:\n{}",
        faults.len(),
        faults.join("\n")
    );
    assert!(matches > 0, "no probe has run");
    if BrokerKind::from_env() == BrokerKind::Barnabas && only.is_empty() {
        assert_eq!(matches, MATCHES);
    }
}

/// The result of one scenario.
#[derive(Default)]
struct Tally {
    matches: usize,
    faults: Vec<String>,
}

/// Runs scenarios on a new broker.
fn run_scenarios(table: &ProbeSet, is_wanted: impl Fn(&str) -> bool) -> BTreeMap<&str, Tally> {
    keep_default_timeouts();
    let broker = Broker::start_with(SETTINGS);
    if broker.kind() == BrokerKind::Barnabas {
        // A new cluster of Kafka 4.1 has no share groups.
        let server = broker.bootstrap();
        let arguments = [
            "--bootstrap-server",
            &server,
            "disable",
            "--feature",
            "share.version",
        ];
        run_built_in_tool("features", &arguments, b"").expect_success();
    }
    let mut tallies = BTreeMap::<_, Tally>::new();
    for (entry, outcome) in table.run(broker.port(), is_wanted) {
        let tally = tallies.entry(entry.scenario()).or_default();
        tally.add(broker.kind(), entry, outcome);
    }
    tallies
}

impl Tally {
    fn add(&mut self, kind: BrokerKind, entry: &ProbeEntry, outcome: ProbeOutcome) {
        let name = entry.name();
        // Apache Kafka itself must match every recording, which shows that the comparison is right.
        let on_purpose = match kind {
            BrokerKind::Barnabas => ON_PURPOSE,
            BrokerKind::ApacheKafka => &[],
        };
        match (outcome, on_purpose.iter().find(|(probe, _)| *probe == name)) {
            (ProbeOutcome::Agrees, None) => self.matches += 1,
            (ProbeOutcome::Agrees, Some((_, why))) => self.faults.push(format!(
                "{name}\n    matches, although it is listed as different: {why}"
            )),
            (ProbeOutcome::Differs(_), Some(_)) => {}
            (ProbeOutcome::Differs(lines), None) => {
                self.faults
                    .push(format!("{name}\n    {}", lines.join("\n    ")));
            }
            (ProbeOutcome::Skipped(api), _) => self.faults.push(format!("{name}\n    needs {api}")),
        }
    }
}

#[test]
fn every_expected_difference_belongs_to_a_probe() {
    let table = ProbeSet::load();
    let names = table.names();
    for (probe, why) in ON_PURPOSE {
        assert!(names.contains(probe), "there is no probe {probe} ({why})");
    }
}
