//! Dead-letter topics, with raw requests. Apache Kafka archives a record whose letter it cannot write.

use std::process::Command;

use bytes::Bytes;
use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::broker::binary;
use protocol_tests::cluster::Cluster;
use protocol_tests::features::set_feature;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::share::{
    EARLIEST, Member, QUICK_GROUPS, REJECT, RELEASE, Session, set_group_options,
    start_offset_and_lag,
};
use protocol_tests::topics::{create_topic, set_option};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, fetch};
use protocol_tests::{Broker, acls, skip_unless_barnabas};

const ACCEPTS: &str = "errors.deadletterqueue.group.enable";
const TO_TOPIC: (&str, &str) = ("errors.deadletterqueue.topic.name", "dlq.jobs");
const WITH_COPIES: (&str, &str) = ("errors.deadletterqueue.copy.record.enable", "true");

/// The values of the headers of each letter, and its own value.
fn letters(leader: &mut Connection) -> Vec<(String, Option<Bytes>)> {
    let response = leader.call(12, &fetch("dlq.jobs", 0));
    let mut bytes = response.responses[0].partitions[0]
        .records
        .clone()
        .unwrap_or_default();
    let batches = RecordBatchDecoder::decode_all(&mut bytes).unwrap();
    let records = batches.into_iter().flat_map(|batch| batch.records);
    let letters = records.map(|record| {
        let headers = record.headers.values().flatten();
        let headers: Vec<_> = headers.map(|it| String::from_utf8_lossy(it)).collect();
        (headers.join(" "), record.value.clone())
    });
    letters.collect()
}

fn rejected(offset: i64, value: Option<&'static str>) -> (String, Option<Bytes>) {
    let headers = format!("jobs 0 {offset} g 1 Offset rejected by client.");
    (headers, value.map(Bytes::from))
}

fn wait_for_start_offset(coordinator: &mut Connection, offset: i64) {
    wait_until("the records are archived", || {
        start_offset_and_lag(coordinator, "g", ("jobs", 0)).is_some_and(|it| it.0 == offset)
    });
}

#[test]
fn a_rejected_record_waits_for_its_topic_also_across_a_crash() {
    skip_unless_barnabas!();
    let (mut broker, metrics) = MetricsEndpoint::start(QUICK_GROUPS);
    let mut client = Connection::open(&broker);
    let partition = (client.create_topic_with_leaders("jobs", 1), 0);
    client.produce("jobs", -1, &[b"a", &[7; 2000], b"c"]);
    create_topic(&mut client, "dlq.jobs", &[("max.message.bytes", "1000")]);
    set_group_options(&mut client, "g", &[EARLIEST, TO_TOPIC, WITH_COPIES]);
    Member::join(&mut client, "g", &["jobs"]);
    let mut session = Session::new(&broker, "g", partition);
    let fetched = session.fetch_some();
    assert_eq!(session.acknowledge(&fetched.all(REJECT)), 0);
    broker.wait_for_log(&format!("because its option {ACCEPTS} is not true"));
    let series = |name| format!("kafka_server_sharegroupmetrics_deadletterqueue{name}_total");
    assert!(metrics.scrape().value(&series("failedproducerequests")) >= 1.0);
    assert_eq!(
        start_offset_and_lag(&mut client, "g", ("jobs", 0))
            .unwrap()
            .0,
        0
    );

    broker.kill();
    broker.restart();
    let mut client = Connection::open(&broker);
    set_option(&mut client, "dlq.jobs", ACCEPTS, "true");
    let mut session = Session::new(&broker, "g", partition);
    wait_until("the letters are written", || {
        assert_eq!(session.fetch().acquired, []);
        client.end_offset("dlq.jobs", 0) == 3
    });
    let expected = [
        rejected(0, Some("a")),
        rejected(1, None),
        rejected(2, Some("c")),
    ];
    assert_eq!(letters(&mut client), expected);
    wait_for_start_offset(&mut client, 3);
    metrics.wait_for(&series("recordcount"), 3.0);
}

#[test]
fn a_missing_topic_is_created_for_a_record_at_its_delivery_limit() {
    skip_unless_barnabas!();
    let creation = [("errors.deadletterqueue.auto.create.topics.enable", "true")];
    let broker = Broker::start_with(&[QUICK_GROUPS, &creation].concat());
    let mut client = Connection::open(&broker);
    let partition = (client.create_topic_with_leaders("jobs", 1), 0);
    client.produce("jobs", -1, &[b"a"]);
    let limit = ("share.delivery.count.limit", "2");
    set_group_options(&mut client, "g", &[EARLIEST, TO_TOPIC, limit]);
    Member::join(&mut client, "g", &["jobs"]);
    let mut session = Session::new(&broker, "g", partition);
    for _ in 0..2 {
        let fetched = session.fetch_some();
        assert_eq!(session.acknowledge(&fetched.all(RELEASE)), 0);
    }
    wait_for_start_offset(&mut client, 1);
    let headers = "jobs 0 0 g 2 Offset delivery count exceeded the threshold.";
    assert_eq!(letters(&mut client), [(headers.to_owned(), None)]);
}

#[test]
fn a_cluster_needs_the_level_and_writes_letters_to_a_leader_that_returns() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(QUICK_GROUPS);
    let partition = (cluster.create_topic_on("jobs", &[&[1]], &[]), 0);
    cluster.create_topic_on("dlq.jobs", &[&[2]], &[(ACCEPTS, "true")]);
    let mut client = cluster.connect(1);
    set_group_options(&mut client, "g", &[EARLIEST, TO_TOPIC, WITH_COPIES]);
    let command = "barnabas features upgrade --feature share.version=2";
    cluster.node(4).wait_for_log(command);
    let mut coordinator = cluster.connect(cluster.coordinator("g"));
    Member::join(&mut coordinator, "g", &["jobs"]);
    let mut session = Session::new(cluster.node(1), "g", partition);
    let mut reject = |client: &mut Connection, value: &[u8]| {
        client.produce("jobs", -1, &[value]);
        let fetched = session.fetch_some();
        assert_eq!(session.acknowledge(&fetched.all(REJECT)), 0);
    };
    reject(&mut client, b"archived");
    wait_for_start_offset(&mut coordinator, 1);

    set_feature(&mut client, "share.version", 2);
    cluster.wait_until_in_sync("__share_group_state");
    cluster.stop(2);
    reject(&mut client, b"kept");
    cluster.restart(2);
    cluster.wait_until_in_sync("dlq.jobs");
    let mut leader = cluster.connect(2);
    wait_until("the letter is written", || {
        leader.end_offset("dlq.jobs", 0) > 0
    });
    assert_eq!(letters(&mut leader)[0], rejected(1, Some("kept")));
}

/// Rejects all records of `jobs` below `end`, and waits until they are archived.
fn reject_all(leader: &Broker, coordinator: &mut Connection, end: i64) {
    let (topic, _) = coordinator.topic_id_and_partition_count("jobs");
    Member::join(coordinator, "g", &["jobs"]);
    let mut session = Session::new(leader, "g", (topic, 0));
    let fetched = session.fetch_some();
    assert_eq!(session.acknowledge(&fetched.all(REJECT)), 0);
    wait_for_start_offset(coordinator, end);
}

#[test]
fn a_marker_gets_no_letter_and_a_compacted_topic_takes_a_record_without_a_key() {
    skip_unless_barnabas!();
    for (options, value) in [
        (&[EARLIEST, TO_TOPIC, WITH_COPIES][..], "a"),
        (&[EARLIEST, TO_TOPIC], ""),
    ] {
        let broker = Broker::start_with(QUICK_GROUPS);
        let mut client = Connection::open(&broker);
        create_topic(&mut client, "jobs", &[]);
        create_topic(
            &mut client,
            "dlq.jobs",
            &[(ACCEPTS, "true"), ("cleanup.policy", "compact")],
        );
        let mut producer = TransactionalProducer::init(&mut client, "id", TransactionVersion::V2);
        producer.send(&mut client, "jobs", 0, "a");
        producer.commit(&mut client);
        wait_until("the marker is written", || {
            client.end_offset("jobs", 0) == 2
        });
        set_group_options(&mut client, "g", options);
        reject_all(&broker, &mut client, 2);
        assert_eq!(letters(&mut client), [rejected(0, Some(value))]);
    }
}

#[test]
fn a_letter_is_measured_as_its_topic_compresses_it() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(QUICK_GROUPS);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "jobs", &[]);
    create_topic(
        &mut client,
        "dlq.jobs",
        &[
            (ACCEPTS, "true"),
            ("compression.type", "snappy"),
            ("max.message.bytes", "1000"),
        ],
    );
    client.produce("jobs", -1, &[&[7; 5000]]);
    set_group_options(&mut client, "g", &[EARLIEST, TO_TOPIC, WITH_COPIES]);
    reject_all(&broker, &mut client, 1);
    let mut consumer = Command::new(binary());
    consumer.args([
        "console-consumer",
        "--bootstrap-server",
        &broker.bootstrap(),
    ]);
    consumer.args([
        "--topic",
        "dlq.jobs",
        "--partition",
        "0",
        "--offset",
        "0",
        "--max-messages",
        "1",
    ]);
    assert!(consumer.output().unwrap().stdout.starts_with(&[7; 5000]));
}

#[test]
fn another_broker_takes_letters_without_an_acl_for_their_topic() {
    skip_unless_barnabas!();
    let authorizer = [
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let cluster = Cluster::start_three_brokers(&[QUICK_GROUPS, &authorizer].concat());
    cluster.create_topic_on("jobs", &[&[1]], &[]);
    cluster.create_topic_on("dlq.jobs", &[&[2]], &[(ACCEPTS, "true")]);
    cluster.write("jobs", &["a"]);
    let mut client = cluster.connect(2);
    set_feature(&mut client, "share.version", 2);
    set_group_options(&mut client, "g", &[EARLIEST, TO_TOPIC]);
    acls::create(&mut client, [acls::acl("Allow Read Topic dlq.jobs")]);
    assert_eq!(client.try_produce("dlq.jobs", b"of a client"), 29);
    reject_all(
        cluster.node(1),
        &mut cluster.connect(cluster.coordinator("g")),
        1,
    );
    assert_eq!(letters(&mut client), [rejected(0, None)]);
}
