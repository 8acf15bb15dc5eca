//! Reads from followers (KIP-392) with raw requests. The brokers 1, 2 and 3 are in the racks a, b and c.

use std::time::Duration;

use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::broker::is_barnabas_under_test;
use protocol_tests::cluster::Cluster;
use protocol_tests::racks::{RACK_AWARE, fetch_in_rack};
use protocol_tests::replicas::PATIENT;
use protocol_tests::topics::delete_topic;
use protocol_tests::transactions::{
    TRANSACTION, TransactionVersion, TransactionalProducer, find_coordinator, read_committed,
};
use protocol_tests::wire::{Connection, FOR_EVER_MS, frame};
use protocol_tests::{Broker, skip_unless_barnabas};

const OFFSET_OUT_OF_RANGE: i16 = 1;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const UNKNOWN_LEADER_EPOCH: i16 = 75;

const RACKS: &[&str] = &["a", "b", "c"];

/// With these options, a test fails if it depends on the timeout of a follower's fetch.
const LONG_POLLS: &[(&str, &str)] = &[
    ("replica.fetch.wait.max.ms", "250000"),
    ("replica.socket.timeout.ms", "600000"),
];

fn start(options: &[&[(&str, &str)]]) -> Cluster {
    let mut cluster = Cluster::prepare_three_brokers(&options.concat());
    cluster.start_in_racks(RACKS);
    cluster
}

fn values(row: &PartitionData) -> Vec<String> {
    let sets = RecordBatchDecoder::decode_all(&mut row.records.clone().unwrap_or_default());
    let records = sets.unwrap().into_iter().flat_map(|set| set.records);
    let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
    records.map(|it| text(&it.value.unwrap())).collect()
}

fn send_waiting(cluster: &Cluster, id: i32, request: FetchRequest) -> Connection {
    let mut client = cluster.connect(id);
    let request = request.with_max_wait_ms(FOR_EVER_MS);
    client.send(&frame(12, 1, &request)).unwrap();
    client
}

fn receive(client: &mut Connection) -> PartitionData {
    let (_, mut response): (_, FetchResponse) = client.receive_response(12);
    response.responses[0].partitions.remove(0)
}

#[test]
fn the_leader_names_the_follower_in_the_rack_which_serves_committed_records() {
    let mut cluster = start(&[PATIENT, &[RACK_AWARE]]);
    cluster.create_topic_on("t", &[&[1, 2]], &[]);
    cluster.write("t", &["first"]);
    let in_b = |offset| fetch_in_rack("t", offset, "b");

    // The leader names the follower without a wait, also in every response of a session.
    let mut leader = cluster.connect(1);
    let opening = in_b(0).with_session_epoch(0).with_max_wait_ms(FOR_EVER_MS);
    let opened = leader.call(11, &opening);
    let next = opening
        .with_session_id(opened.session_id)
        .with_session_epoch(1);
    for response in [opened, leader.call(11, &next.with_topics(Vec::new()))] {
        let row = &response.responses[0].partitions[0];
        assert_eq!((row.error_code, row.preferred_read_replica.0), (0, 2));
        assert_eq!((row.high_watermark, row.last_stable_offset), (1, 1));
        assert_eq!((row.log_start_offset, values(row).len()), (0, 0));
    }
    for rack in ["", "a", "c", "B"] {
        let row = cluster.fetch_from(1, &fetch_in_rack("t", 0, rack));
        assert_eq!(row.preferred_read_replica.0, -1, "{rack}");
        assert_eq!(values(&row), ["first"], "{rack}");
    }

    cluster.wait_for_fetch(2, &in_b(0), |row| row.high_watermark == 1);
    for rack in ["", "a", "b"] {
        let row = cluster.fetch_from(2, &fetch_in_rack("t", 0, rack));
        assert_eq!(row.preferred_read_replica.0, -1, "{rack}");
        assert_eq!(values(&row), ["first"], "{rack}");
    }
    let error = |id, version, request: &FetchRequest| {
        cluster.connect(id).call(version, request).responses[0].partitions[0].error_code
    };
    let without_rack = fetch_in_rack("t", 0, "");
    assert_eq!(error(2, 10, &without_rack), NOT_LEADER_OR_FOLLOWER);
    assert_eq!(error(2, 11, &without_rack), 0);
    assert_eq!(error(3, 12, &in_b(0)), NOT_LEADER_OR_FOLLOWER);
    let mut from_the_future = in_b(0);
    from_the_future.topics[0].partitions[0].current_leader_epoch = 7;
    for id in [1, 2] {
        assert_eq!(error(id, 12, &in_b(2)), OFFSET_OUT_OF_RANGE);
        assert_eq!(error(id, 12, &from_the_future), UNKNOWN_LEADER_EPOCH);
    }

    // Broker 2 has a record that is not committed while broker 3 is frozen.
    cluster.create_topic_on("u", &[&[1, 2, 3]], &[]);
    cluster.freeze(3);
    leader.produce("u", 1, &[b"uncommitted"]);
    let in_b = |offset| fetch_in_rack("u", offset, "b");
    let at_end = cluster.wait_for_fetch(2, &in_b(1), |row| row.error_code == 0);
    for row in [at_end, cluster.fetch_from(2, &in_b(0))] {
        assert_eq!(
            (row.error_code, row.high_watermark, values(&row).len()),
            (0, 0, 0)
        );
    }
    let mut waiting = send_waiting(&cluster, 2, in_b(0));
    assert!(waiting.is_silent(Duration::from_millis(100)));
    cluster.resume(3);
    assert_eq!(values(&receive(&mut waiting)), ["uncommitted"]);
}

#[test]
fn a_waiting_fetch_ends_when_the_follower_loses_its_replica() {
    let cluster = start(&[PATIENT, &[RACK_AWARE]]);
    let [mut moved, mut deleted] = ["moved", "deleted"].map(|topic| {
        cluster.create_topic_on(topic, &[&[1, 2]], &[]);
        let request = fetch_in_rack(topic, 0, "b");
        cluster.wait_for_fetch(2, &request, |row| row.error_code == 0);
        send_waiting(&cluster, 2, request)
    });
    assert!(deleted.is_silent(Duration::from_millis(100)));
    cluster.move_partition("moved", &[1, 3]);
    assert_eq!(receive(&mut moved).error_code, NOT_LEADER_OR_FOLLOWER);
    delete_topic(&mut cluster.connect(1), "deleted");
    let code = receive(&mut deleted).error_code;
    assert!(
        [UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER].contains(&code),
        "{code}"
    );
}

#[test]
fn a_follower_withholds_open_transactions_and_lists_aborted_ones() {
    let few = [("transaction.state.log.num.partitions", "1")];
    let mut cluster = start(&[PATIENT, &[RACK_AWARE], &few]);
    cluster.create_topic_on("t", &[&[1, 2]], &[]);
    let mut leader = cluster.connect(1);
    let mut coordinator = cluster.connect(find_coordinator(&mut leader, TRANSACTION, "id"));
    let mut producer = TransactionalProducer::init(&mut coordinator, "id", TransactionVersion::V2);
    for (value, commits) in [("aborted", false), ("committed", true)] {
        producer.send(&mut leader, "t", 0, value);
        producer.end(&mut coordinator, commits);
    }
    producer.send(&mut leader, "t", 0, "open");
    let check_follower = |cluster: &Cluster| {
        let request = fetch_in_rack("t", 0, "b").with_isolation_level(1);
        let row = cluster.wait_for_fetch(2, &request, |row| row.high_watermark == 5);
        assert_eq!(row.last_stable_offset, 4);
        assert_eq!(
            read_committed(&mut cluster.connect(2), "t", 0).values,
            ["committed"]
        );
    };
    check_follower(&cluster);
    // Apache Kafka refuses the new process for as long as the session of the old one lasts.
    if is_barnabas_under_test() {
        cluster.stop(2);
        cluster.restart(2);
        check_follower(&cluster);
    }
}

#[test]
fn followers_get_the_high_watermark_at_once_only_from_a_leader_with_a_selector() {
    // A follower of Apache Kafka always waits for the end of its fetch.
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(&[PATIENT, LONG_POLLS].concat());
    cluster.node_mut(1).set_option(RACK_AWARE.0, RACK_AWARE.1);
    cluster.start_in_racks(RACKS);
    for topic in ["one", "two"] {
        cluster.create_topic_on(topic, &[&[1, 2, 3]], &[]);
    }
    // The session skips each topic while the other one gets a record.
    for (offset, topic) in (0..5).flat_map(|offset| [(offset, "one"), (offset, "two")]) {
        let waiting = [2, 3].map(|id| send_waiting(&cluster, id, fetch_in_rack(topic, offset, "")));
        cluster.write(topic, &["value"]);
        for mut client in waiting {
            assert_eq!(values(&receive(&mut client)), ["value"]);
        }
    }

    cluster.create_topic_on("plain", &[&[2, 3]], &[]);
    cluster.write("plain", &["value"]);
    let request = fetch_in_rack("plain", 0, "c");
    assert_eq!(values(&cluster.fetch_from(2, &request)), ["value"]);
    assert!(send_waiting(&cluster, 3, request).is_silent(Duration::from_millis(300)));
}

#[test]
fn a_selector_of_ones_own_causes_a_warning() {
    protocol_tests::skip_unless_barnabas!();
    let broker = Broker::start_with(&[(RACK_AWARE.0, "com.example.Nearest")]);
    broker.wait_for_log("com.example.Nearest is a Java class");
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::cluster::Roles;
    use protocol_tests::measure::trace_system_calls;
    use protocol_tests::quotas::set_quota;
    use protocol_tests::{BrokerKind, acls};

    use super::*;

    const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

    #[test]
    fn a_follower_applies_quotas_and_acls_and_uses_sendfile() {
        let nodes = [Roles::Both, Roles::Broker].map(|roles| (BrokerKind::from_env(), roles));
        let mut cluster = acls::prepare_cluster(&nodes, &[PATIENT, &[RACK_AWARE]].concat());
        cluster.start_in_racks(&RACKS[..2]);
        cluster.create_topic_on("t", &[&[1, 2]], &[]);
        cluster.write("t", &[&"x".repeat(500_000)]);
        let follower = cluster.node(2);
        let request = fetch_in_rack("t", 0, "b");
        cluster.wait_for_fetch(2, &request, |row| row.high_watermark == 1);

        let pid = follower.process().pid();
        let traced = ["-y", "-e", "trace=sendfile"];
        let read = || Ok(cluster.fetch_from(2, &request));
        let (trace, row) = trace_system_calls(pid, follower.directory(), &traced, read).unwrap();
        assert_eq!(values(&row)[0].len(), 500_000);
        assert!(trace.contains("/t-0/00000000000000000000.log"), "{trace}");

        set_quota(
            follower,
            &[("client-id", Some("slow"))],
            "consumer_byte_rate",
            Some(1000.0),
        );
        cluster.wait_until("the follower throttles the consumer", || {
            let response = cluster.connect(2).call_as_client("slow", 12, &request);
            response.throttle_time_ms > 0 && response.responses.is_empty()
        });

        acls::create(&mut cluster.connect(1), [acls::acl("Deny Read Topic t")]);
        for id in [1, 2] {
            let row = cluster.wait_for_fetch(id, &request, |row| row.error_code != 0);
            assert_eq!(row.error_code, TOPIC_AUTHORIZATION_FAILED);
            assert_eq!(row.preferred_read_replica.0, -1);
        }
    }

    #[test]
    fn a_follower_that_is_cut_off_from_all_nodes_refers_consumers_to_the_leader() {
        // A follower of Apache Kafka continues with empty responses.
        skip_unless_barnabas!();
        let options = [PATIENT, &[RACK_AWARE, ("replica.lag.time.max.ms", "2000")]].concat();
        let mut cluster = Cluster::prepare_three_brokers(&options);
        cluster.use_links();
        let to_leader = cluster.replicate_through_link(1);
        cluster.start_in_racks(RACKS);
        cluster.create_topic_on("t", &[&[1, 2]], &[]);
        cluster.write("t", &["first"]);
        let in_b = |offset| fetch_in_rack("t", offset, "b");
        cluster.wait_for_fetch(2, &in_b(0), |row| row.high_watermark == 1);

        // An idle follower keeps its consumers beyond the time of a lag.
        let idle = in_b(1).with_max_wait_ms(3000);
        cluster.wait_for_fetch(2, &idle, |row| row.error_code == 0);

        cluster.link(2, 4).cut();
        to_leader.cut();
        let row = cluster.wait_for_fetch(2, &in_b(1), |row| row.error_code != 0);
        assert_eq!(
            (row.error_code, row.preferred_read_replica.0),
            (NOT_LEADER_OR_FOLLOWER, 1)
        );
        assert_eq!(values(&cluster.fetch_from(2, &in_b(0))), ["first"]);
        cluster.wait_for_fetch(1, &in_b(1), |row| row.preferred_read_replica.0 == -1);

        to_leader.restore();
        cluster.link(2, 4).restore();
        cluster.wait_for_fetch(1, &in_b(1), |row| row.preferred_read_replica.0 == 2);
        cluster.wait_for_fetch(2, &in_b(1), |row| row.error_code == 0);
    }
}

#[cfg(feature = "later-tiers")]
mod release {
    use protocol_tests::BrokerKind::{ApacheKafka, Barnabas};
    use protocol_tests::built_in_tools::run_built_in_tool;
    use protocol_tests::cluster::Roles;

    use super::*;

    #[test]
    fn brokers_of_barnabas_and_apache_kafka_direct_consumers_to_each_other() {
        skip_unless_barnabas!();
        let nodes = [(Barnabas, Roles::Both), (ApacheKafka, Roles::Broker)];
        let mut cluster = Cluster::prepare(&nodes, &[PATIENT, &[RACK_AWARE]].concat());
        cluster.start_in_racks(&RACKS[..2]);
        for (topic, leader, follower, rack) in [("ours", 1, 2, "b"), ("theirs", 2, 1, "a")] {
            cluster.create_topic_on(topic, &[&[leader, follower]], &[]);
            cluster.write(topic, &[topic]);
            let row = cluster.fetch_from(leader, &fetch_in_rack(topic, 0, rack));
            assert_eq!(row.preferred_read_replica.0, follower);
            // The leader returns no records to this consumer.
            let arguments = format!(
                "--bootstrap-server {} --topic {topic} --partition 0 --offset 0 --max-messages 1 \
                 --consumer-property client.rack={rack}",
                cluster.bootstrap()
            );
            let arguments: Vec<_> = arguments.split(' ').collect();
            let output = run_built_in_tool("console-consumer", &arguments, b"");
            assert_eq!(output.stdout, format!("{topic}\n"));
        }
    }
}
