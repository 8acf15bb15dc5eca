//! Each client library accepts, releases, rejects and renews records, in both acquire modes, with
//! transactions and dead letters. One of them also does so with TLS, SASL and ACLs.

use std::collections::BTreeMap;

use protocol_tests::acls::{self, AUTHORIZER, acl};
use protocol_tests::broker::free_port;
use protocol_tests::log_dirs::utf8;
use protocol_tests::share::{
    EARLIEST, QUICK_GROUPS, Session, set_group_options, start_offset_and_lag,
};
use protocol_tests::topics::create_topic;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wire::{Connection, str_bytes};
use protocol_tests::{Broker, KafkaRelease, certificates};

use crate::queues::libraries::{Consumers, EXPLICIT, IMPLICIT, Library, Report};

#[test]
fn each_library_uses_all_that_it_supports() {
    KafkaRelease::V4_4.select();
    let long_locks = [("group.share.record.lock.duration.ms", "60000")];
    let mut broker = Broker::prepare(&[QUICK_GROUPS, &long_locks].concat());
    let all = Library::ALL.map(|library| library.start(&broker.bootstrap()));
    broker.restart();
    let mut client = Connection::open(&broker);
    write_topics(&mut client);
    for mut consumers in all {
        unfinished_records_become_dead_letters(&mut client, &mut consumers);
        aborted_records_are_left_out(&mut client, &mut consumers);
        // The first record is never finished, so its consumer keeps what it has acquired.
        assert_eq!(
            first_free_offset(&broker, &mut consumers, "batches", ""),
            10
        );
        if consumers.library.has_version_2() {
            let mode = " share.acquire.mode=record_limit";
            // A library may send its next fetch before the poll with the first records has returned.
            let free = first_free_offset(&broker, &mut consumers, "limits", mode);
            assert!([3, 6].contains(&free), "{:?}: {free}", consumers.library);
            locks_are_renewed(&mut client, &mut consumers);
        }
    }
}

fn write_topics(client: &mut Connection) {
    for topic in ["outcomes", "transactions", "batches", "limits", "renewals"] {
        create_topic(client, topic, &[]);
    }
    client.produce(
        "outcomes",
        -1,
        &[b"accept", b"release", b"reject", b"poison"],
    );
    client.produce("renewals", -1, &[b"renew"]);
    for topic in ["batches", "limits"] {
        client.produce(topic, -1, &[&b"hold"[..]; 10]);
    }
    let mut producer = TransactionalProducer::init(client, "writer", TransactionVersion::V1);
    for commits in [true, false, true] {
        producer.send(client, "transactions", 0, "value");
        producer.end(client, commits);
    }
}

fn unfinished_records_become_dead_letters(client: &mut Connection, consumers: &mut Consumers) {
    let group = consumers.library.group("outcomes");
    let letters = format!("dlq.{group}");
    create_topic(
        client,
        &letters,
        &[("errors.deadletterqueue.group.enable", "true")],
    );
    let options = [
        EARLIEST,
        ("share.delivery.count.limit", "3"),
        ("errors.deadletterqueue.topic.name", &letters),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    set_group_options(client, &group, &options);
    consumers.subscribe("outcomes", 1, EXPLICIT);
    let report = wait_until_finished(client, consumers, "outcomes", 2);
    let expected = [(0, 1), (1, 2), (2, 1), (3, 3)].map(|(at, last)| (at, (1..=last).collect()));
    assert_eq!(report.deliveries, BTreeMap::from(expected), "{group}");
    assert_eq!(report.accepted, [0, 1], "{group}");
    let letters = client.fetch(&letters, 0);
    assert_eq!(letters, [(0, "reject".into()), (1, "poison".into())]);
}

/// The markers of the transactions are gaps, which the client must acknowledge too.
fn aborted_records_are_left_out(client: &mut Connection, consumers: &mut Consumers) {
    let group = consumers.library.group("transactions");
    let committed = ("share.isolation.level", "read_committed");
    set_group_options(client, &group, &[EARLIEST, committed]);
    consumers.subscribe("transactions", 1, IMPLICIT);
    consumers.wait_for("transactions", "the last record", |it| {
        it.deliveries.contains_key(&4)
    });
    let report = wait_until_finished(client, consumers, "transactions", 0);
    assert_eq!(
        Vec::from_iter(report.deliveries.into_keys()),
        [0, 4],
        "{group}"
    );
}

/// Lets a consumer ask for three records of a batch of ten, and returns the first offset that
/// another consumer gets.
fn first_free_offset(broker: &Broker, consumers: &mut Consumers, topic: &str, mode: &str) -> i64 {
    let mut client = Connection::open(broker);
    let group = consumers.library.group(topic);
    set_group_options(&mut client, &group, &[EARLIEST]);
    consumers.subscribe(topic, 1, &format!("{EXPLICIT} max.poll.records=3{mode}"));
    consumers.wait_for(topic, "a record", |it| !it.deliveries.is_empty());
    let (topic_id, _) = client.topic_id_and_partition_count(topic);
    let acquired = Session::new(broker, &group, (topic_id, 0)).fetch().acquired;
    acquired.first().map_or(10, |(offsets, _)| *offsets.start())
}

fn locks_are_renewed(client: &mut Connection, consumers: &mut Consumers) {
    let group = consumers.library.group("renewals");
    set_group_options(client, &group, &[EARLIEST]);
    consumers.subscribe("renewals", 1, EXPLICIT);
    let report = wait_until_finished(client, consumers, "renewals", 1);
    assert_eq!(report.renewed, [0, 0, 0], "{group}");
    assert_eq!(report.deliveries, [(0, [1].into())].into(), "{group}");
}

/// Waits until the group has no lag, and its consumers have reported this many accepted records.
#[track_caller]
fn wait_until_finished(
    client: &mut Connection,
    consumers: &Consumers,
    topic: &str,
    accepted: usize,
) -> Report {
    let group = consumers.library.group(topic);
    consumers.wait_for(topic, "the group has no lag", |report| {
        report.accepted.len() >= accepted
            && start_offset_and_lag(client, &group, (topic, 0)).is_some_and(|(_, lag)| lag == 0)
    });
    consumers.report(topic)
}

#[test]
fn a_consumer_with_tls_and_sasl_needs_to_read_its_group_and_its_topic() {
    KafkaRelease::V4_4.select();
    let mut broker = Broker::prepare(QUICK_GROUPS);
    let secure = format!("127.0.0.1:{}", free_port());
    let tls = broker.tls_directory();
    certificates::create(&tls);
    let clients = format!("PLAINTEXT://{},SASL_SSL://{secure}", broker.bootstrap());
    let listeners = format!("{clients},CONTROLLER://{}", broker.controller_address());
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"pw\";";
    broker.use_kafka_settings();
    for (name, value) in [
        AUTHORIZER,
        ("super.users", "User:ANONYMOUS"),
        ("listeners", &listeners),
        ("advertised.listeners", &clients),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_ssl.plain.sasl.jaas.config", users),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", utf8(&tls.join("server.pem"))),
    ] {
        broker.set_option(name, value);
    }
    broker.restart();
    let mut client = Connection::open(&broker);
    let library = Library::Librdkafka;
    let topics = ["allowed", "no-group", "no-topic"];
    for topic in topics {
        create_topic(&mut client, topic, &[]);
        client.produce(topic, -1, &[&vec![b'x'; 100_000]]);
        set_group_options(&mut client, &library.group(topic), &[EARLIEST]);
    }
    let rules = [
        "Allow Read Topic allowed",
        "Allow Read Group Librdkafka-allowed",
        "Allow Read Topic no-group",
        "Allow Describe Group Librdkafka-no-group",
        "Allow Describe Topic no-topic",
        "Allow Read Group Librdkafka-no-topic",
    ];
    let rules = rules.map(|rule| acl(rule).with_principal(str_bytes("User:ann")));
    acls::create(&mut client, rules);
    broker.wait_until("the ACLs are in effect", || {
        acls::count(&mut client) == Ok(6)
    });

    let mut consumers = library.start(&secure);
    let login =
        "security.protocol=SASL_SSL sasl.mechanism=PLAIN sasl.username=ann sasl.password=pw";
    let trust = format!("ssl.ca.location={}", utf8(&tls.join("ca.pem")));
    for topic in topics {
        consumers.subscribe(topic, 1, &format!("{EXPLICIT} {login} {trust}"));
    }
    consumers.wait_for("allowed", "the record is accepted", |it| it.accepted == [0]);
    for (topic, error) in [("no-group", "GROUP_AUTH"), ("no-topic", "TOPIC_AUTH")] {
        let is_denied = |report: &Report| report.errors.iter().any(|it| it.contains(error));
        assert_eq!(
            consumers.wait_for(topic, error, is_denied).deliveries,
            [].into()
        );
    }
}
