//! The metrics of tiered storage, after known copies, reads and deletions.

use std::fs;

use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::topics::{delete_records, delete_topic, set_option};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use super::{
    create_blocked_topic, create_copied_topic, create_tiered_topic, prepare_with_store, size_of,
    write_segments,
};

const OVERDUE: &str = "barnabas_remote_copy_overdue_bytes";

fn start(options: &[(&str, &str)]) -> (Broker, MetricsEndpoint) {
    let mut broker = prepare_with_store(options);
    let endpoint = MetricsEndpoint::enable(&mut broker);
    broker.restart();
    (broker, endpoint)
}

fn of_all(name: &str) -> String {
    format!("kafka_server_brokertopicmetrics_remote{name}")
}

fn of_topic(name: &str, topic: &str) -> String {
    format!("{}{{topic=\"{topic}\"}}", of_all(name))
}

#[test]
fn copies_reads_and_deletions_are_counted() {
    skip_unless_barnabas!();
    let (broker, endpoint) = start(&[]);
    let size = size_of(&create_copied_topic(&broker, "t", 3)[0]) as f64;
    endpoint.wait_for(&of_topic("copybytes_total", "t"), 3.0 * size);
    let scrape = endpoint.wait_for(&of_topic("logmetadatacount", "t"), 3.0);
    for (name, value) in [
        ("logsizebytes", 3.0 * size),
        ("copyrequests_total", 3.0),
        ("copyerrors_total", 0.0),
        ("copylagbytes", 0.0),
        ("fetchbytes_total", 0.0),
    ] {
        let series = [of_topic(name, "t"), of_all(name)];
        assert_eq!(series.map(|it| scrape.value(&it)), [value; 2], "{name}");
    }
    let time = "logsizecomputationtime";
    let times_ms = [of_topic(time, "t"), of_all(time)].map(|it| scrape.value(&it));
    assert!(
        times_ms[0] > 0.0 && times_ms[0] == times_ms[1],
        "{times_ms:?}"
    );
    let manual = include_str!("../../../../docs/reference/metrics.md").lines();
    let names = manual.filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    for name in names.filter(|it| it.contains("remote")) {
        scrape.value(name);
    }

    let mut client = Connection::open(&broker);
    broker.wait_until("a remote record is read", || {
        !client.fetch("t", 2).is_empty()
    });
    let scrape = endpoint.wait_for(&of_topic("fetchbytes_total", "t"), size);
    assert_eq!(scrape.value(&of_topic("fetchrequests_total", "t")), 1.0);

    delete_records(&mut client, "t", 2);
    endpoint.wait_for(&of_topic("deleterequests_total", "t"), 2.0);
    endpoint.wait_for(&of_topic("logsizebytes", "t"), size);
    endpoint.wait_for(&of_topic("deletelagsegments", "t"), 0.0);

    delete_topic(&mut client, "t");
    let scrape = endpoint.wait_for(&of_topic("copybytes_total", "t"), None);
    assert_eq!(scrape.value(&of_all("copybytes_total")), 3.0 * size);
}

#[test]
fn a_deleted_topic_counts_as_lag_until_its_objects_are_gone() {
    skip_unless_barnabas!();
    let (broker, endpoint) = start(&[]);
    create_copied_topic(&broker, "t", 3);
    let [store, away] = ["store", "away"].map(|it| broker.directory().join(it));
    fs::rename(&store, &away).unwrap();
    delete_topic(&mut Connection::open(&broker), "t");
    endpoint.wait_for(&of_all("deletelagsegments"), 3.0);
    fs::rename(&away, &store).unwrap();
    endpoint.wait_for(&of_all("deletelagsegments"), 0.0);
}

#[test]
fn a_lag_is_overdue_unless_its_topic_asks_for_it() {
    skip_unless_barnabas!();
    let (broker, endpoint) = start(&[]);
    let patient = [
        ("local.retention.bytes", "-2"),
        ("remote.copy.lag.ms", "3600000"),
    ];
    create_tiered_topic(&broker, "patient", &patient);
    write_segments(&broker, "patient", 3);
    let obstacle = create_blocked_topic(&broker, "blocked");
    write_segments(&broker, "blocked", 2);
    let size = size_of(&broker.log_dir().join("blocked-0/00000000000000000000.log")) as f64;
    let errors = of_topic("copyerrors_total", "blocked");
    let scrape = endpoint.wait_for(&format!("{OVERDUE}{{topic=\"blocked\"}}"), 2.0 * size);
    assert_eq!(scrape.value(OVERDUE), 2.0 * size);
    assert_eq!(scrape.value(&of_topic("copylagsegments", "patient")), 3.0);
    assert_eq!(scrape.value(&of_all("copylagbytes")), 5.0 * size);
    broker.wait_until("a copy fails", || endpoint.scrape().value(&errors) > 0.0);

    fs::remove_file(obstacle).unwrap();
    endpoint.wait_for(OVERDUE, 0.0);
    set_option(
        &mut Connection::open(&broker),
        "patient",
        "remote.copy.lag.ms",
        "0",
    );
    endpoint.wait_for(&of_all("copylagsegments"), 0.0);
}

#[test]
fn sums_cover_the_topics_beyond_the_cap() {
    skip_unless_barnabas!();
    let (broker, endpoint) = start(&[("metrics.max.topics", "1")]);
    create_copied_topic(&broker, "small", 1);
    create_copied_topic(&broker, "large", 4);
    let scrape = endpoint.wait_for(&of_all("logmetadatacount"), 5.0);
    let by_topic = scrape.all(&of_all("logmetadatacount{"));
    assert_eq!(Vec::from_iter(by_topic.into_values()), [4.0]);
    assert_eq!(
        scrape.value(r#"barnabas_metrics_omitted{kind="remote_topics"}"#),
        1.0
    );
}

#[test]
fn a_node_without_a_store_has_none_of_them() {
    skip_unless_barnabas!();
    let (_broker, endpoint) = MetricsEndpoint::start(&[]);
    let scrape = endpoint.scrape();
    let mut names = scrape
        .0
        .keys()
        .filter(|it| !it.contains("phase=\"remote\""));
    assert_eq!(names.find(|it| it.contains("remote")), None);
}
