//! Bugs that users of other brokers reported about replication and leader epochs.
//! The expected behaviour is that of Apache Kafka 4.1.2.

use std::fs;

use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::records::Record;
use protocol_tests::broker::free_port;
use protocol_tests::cluster::{Cluster, create_request_on};
use protocol_tests::replicas::{PATIENT, UNCLEAN};
use protocol_tests::topics::{delete_records, delete_records_request, delete_topic};
use protocol_tests::wire::{
    Connection, encode_batch, fetch, list_offsets, metadata, produce, record, topic_name,
};

const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const REQUEST_TIMED_OUT: i16 = 7;
const FENCED_LEADER_EPOCH: i16 = 74;
const UNKNOWN_LEADER_EPOCH: i16 = 75;

#[test]
fn brokers_behind_one_address_are_distinguished_by_their_ids() {
    let mut cluster = Cluster::prepare_three_brokers(&[(
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,PROXY:PLAINTEXT,CONTROLLER:PLAINTEXT",
    )]);
    let ports = [1, 2, 3].map(|id| {
        let node = cluster.node_mut(id);
        let port = free_port();
        let own = format!("PLAINTEXT://{}", node.bootstrap());
        node.set_option("listeners", &format!("{own},PROXY://127.0.0.1:{port}"));
        let advertised = format!("{own},PROXY://localhost:9092");
        node.set_option("advertised.listeners", &advertised);
        port
    });
    cluster.start_all();
    cluster.create_topic_on("t", &[&[2, 1, 3]], &[]);
    for (id, port) in (1..).zip(ports) {
        let mut client = Connection::open_to_port(port);
        let response = client.call(12, &metadata("t"));
        let brokers = response.brokers.iter();
        let mut listed: Vec<_> = brokers.map(|it| (it.node_id.0, it.port)).collect();
        listed.sort_unstable();
        assert_eq!(listed, [(1, 9092), (2, 9092), (3, 9092)]);
        let expected = if id == 2 { 0 } else { NOT_LEADER_OR_FOLLOWER };
        assert_eq!(client.try_produce("t", b"a"), expected);
    }
}

#[test]
fn a_retry_waits_until_the_first_copy_is_replicated() {
    let mut cluster = Cluster::start_three_brokers(PATIENT);
    cluster.create_topic_on("t", &[&[1, 2]], &[]);
    cluster.write("t", &["a"]);
    let record = Record {
        producer_id: 7,
        producer_epoch: 0,
        sequence: 0,
        ..record(0, b"b")
    };
    let batch = encode_batch(&[record]);
    let mut request = produce("t", -1, &[b"replaced"]).with_timeout_ms(100);
    request.topic_data[0].partition_data[0].records = Some(batch.clone());
    cluster.freeze(2);
    for _ in 0..2 {
        let response = cluster.connect(1).call(9, &request);
        let row = &response.responses[0].partition_responses[0];
        assert_eq!((row.error_code, row.base_offset), (REQUEST_TIMED_OUT, 1));
    }
    cluster.resume(2);
    assert_eq!(cluster.connect(1).try_produce_batch("t", batch), (0, 1));
    assert_eq!(cluster.equal_replicas("t").values(), ["a", "b"]);
}

#[test]
fn sequences_are_checked_only_by_the_leader_and_move_with_it() {
    let cluster = Cluster::start_three_brokers(&[]);
    cluster.create_topic_on("t", &[&[1, 2]], &[]);
    let send = |id, sequence| {
        let record = Record {
            producer_id: 7,
            producer_epoch: 0,
            sequence,
            ..record(0, b"v")
        };
        cluster
            .connect(id)
            .try_produce_batch("t", encode_batch(&[record]))
    };
    for (sequence, [old, new]) in (0..).zip([[1, 2], [2, 1], [1, 2], [2, 1]]) {
        assert_eq!(send(old, sequence), (0, sequence.into()));
        cluster.move_partition("t", &[new, old]);
        assert_eq!(cluster.leader("t", 0), new);
        assert_eq!(send(new, sequence), (0, sequence.into()));
        assert_eq!(send(old, sequence + 5).0, NOT_LEADER_OR_FOLLOWER);
    }
    assert_eq!(cluster.equal_replicas("t").high_watermark, 4);
}

#[test]
fn requests_that_wait_for_a_stalled_follower_time_out_once() {
    let mut cluster = Cluster::start_three_brokers(PATIENT);
    cluster.create_topic_on("t", &[&[1, 2, 3]], &[]);
    cluster.write("t", &["a"]);
    cluster.freeze(3);
    let mut leader = cluster.connect(1);
    let response = leader.call(9, &produce("t", -1, &[b"b"]).with_timeout_ms(100));
    let row = &response.responses[0].partition_responses[0];
    assert_eq!((row.error_code, row.base_offset), (REQUEST_TIMED_OUT, 1));
    assert_eq!(leader.end_offset("t", 0), 1);
    let response = leader.call(2, &delete_records_request("t", 1).with_timeout_ms(100));
    let row = &response.topics[0].partitions[0];
    assert_eq!((row.error_code, row.low_watermark), (REQUEST_TIMED_OUT, 0));

    cluster.resume(3);
    assert_eq!(leader.produce("t", -1, &[b"c"]), 2);
    assert_eq!(delete_records(&mut leader, "t", 2), (0, 2));
    for id in [2, 3] {
        let replica = cluster.wait_for("a response", || cluster.replica(id, "t"));
        assert_eq!(replica.log_start_offset, 2);
    }
}

#[test]
fn other_brokers_refuse_requests_and_name_the_leader() {
    let cluster = Cluster::start_three_brokers(&[]);
    let topic_id = cluster.create_topic_on("t", &[&[1, 2]], &[]);
    cluster.write("t", &["a"]);
    let port = i32::from(cluster.node(1).port());
    for id in [2, 3] {
        let mut other = cluster.connect(id);
        let listed = other.call(7, &list_offsets("t", 0, -1));
        assert_eq!(
            listed.topics[0].partitions[0].error_code,
            NOT_LEADER_OR_FOLLOWER
        );
        assert_eq!(delete_records(&mut other, "t", 0).0, NOT_LEADER_OR_FOLLOWER);
        let response = other.call(10, &produce("t", 1, &[b"b"]));
        let row = &response.responses[0].partition_responses[0];
        assert_eq!(row.error_code, NOT_LEADER_OR_FOLLOWER);
        assert_eq!(row.current_leader.leader_id.0, 1);
        assert_eq!(response.node_endpoints[0].port, port);
    }
    let mut request = fetch("", 0);
    request.topics[0].topic_id = topic_id;
    let response = cluster.connect(3).call(16, &request);
    let leader = &response.responses[0].partitions[0].current_leader;
    assert_eq!((leader.leader_id.0, leader.leader_epoch), (1, 0));
    assert_eq!(response.node_endpoints[0].port, port);
}

#[test]
fn followers_continue_at_a_log_start_inside_a_batch() {
    let mut cluster = Cluster::start_three_brokers(&[]);
    cluster.create_topic_on("t", &[&[1, 2]], &[]);
    cluster.write("t", &["a"]);
    cluster.stop(2);
    cluster.write("t", &["b"]);
    cluster.write("t", &["c", "d", "e"]);
    assert_eq!(delete_records(&mut cluster.connect(1), "t", 3), (0, 3));
    cluster.restart(2);
    cluster.move_partition("t", &[3, 2, 1]);
    cluster.write("t", &["f"]);
    assert_eq!(cluster.equal_replicas("t").values(), ["d", "e", "f"]);
}

#[test]
fn the_coordinator_leads_the_partition_of_the_hash_code() {
    let cluster = Cluster::start_three_brokers(&[("offsets.topic.num.partitions", "7")]);
    cluster.coordinator("first");
    let partitions = cluster.wait_for_partitions("__consumer_offsets", |_| true);
    for group in (0..100).map(|number| format!("{number} of the groups")) {
        let step = |hash: i32, byte| hash.wrapping_mul(31).wrapping_add(i32::from(byte));
        let index = group.bytes().fold(0, step).unsigned_abs() as usize % 7;
        assert_eq!(cluster.coordinator(&group), partitions[index].leader);
    }
}

#[test]
fn the_leader_returns_the_end_of_past_epochs() {
    let cluster = Cluster::start_three_brokers(&[]);
    cluster.create_topic_on("t", &[&[1, 2]], &[]);
    cluster.write("t", &["epoch 0"; 10]);
    cluster.move_partition("t", &[2, 1]);
    cluster.move_partition("t", &[1, 2]);
    cluster.write("t", &["epoch 2"; 10]);
    cluster.move_partition("t", &[2, 1]);
    cluster.write("t", &["epoch 3"]);
    let ask = |id, current, epoch| {
        let partition = OffsetForLeaderPartition::default()
            .with_current_leader_epoch(current)
            .with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(topic_name("t"))
            .with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
        let response = cluster.connect(id).call(4, &request);
        let row = &response.topics[0].partitions[0];
        (row.error_code, (row.leader_epoch, row.end_offset))
    };
    let ends = [0, 1, 2, 3, 9].map(|epoch| ask(2, 3, epoch).1);
    assert_eq!(ends, [(0, 10), (0, 10), (2, 20), (3, 21), (-1, -1)]);
    assert_eq!(ask(1, 3, 0).0, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(ask(3, 3, 0).0, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(ask(2, 2, 0).0, FENCED_LEADER_EPOCH);
    assert_eq!(ask(2, 4, 0).0, UNKNOWN_LEADER_EPOCH);
}

#[test]
fn leaders_that_alternate_end_with_equal_logs_and_epochs() {
    let mut cluster = Cluster::start_three_brokers(&[]);
    let topics = ["with-prefix", "without-prefix"];
    for topic in topics {
        cluster.create_topic_on(topic, &[&[1, 2]], UNCLEAN);
    }
    cluster.write("with-prefix", &["common"]);
    cluster.stop(2);
    for (id, values) in [(1, &["a", "b"][..]), (2, &["c"]), (1, &["d"]), (2, &["e"])] {
        if !cluster.node(id).is_alive() {
            cluster.stop(3 - id);
            cluster.restart(id);
        }
        topics.iter().for_each(|topic| cluster.write(topic, values));
    }
    cluster.restart(1);
    assert_eq!(
        cluster.equal_replicas(topics[0]).values(),
        ["common", "c", "e"]
    );
    assert_eq!(cluster.equal_replicas(topics[1]).values(), ["c", "e"]);
    // A running node may not have stored its newest epochs yet.
    cluster.stop(1);
    cluster.stop(2);
    for topic in topics {
        let file = format!("{topic}-0/leader-epoch-checkpoint");
        let epochs = |id| fs::read_to_string(cluster.node(id).log_dir().join(&file)).unwrap();
        assert_eq!(epochs(1), epochs(2));
    }
}

#[test]
fn a_returning_broker_does_not_use_the_log_of_a_deleted_topic() {
    let mut cluster = Cluster::start_three_brokers(&[]);
    cluster.create_topic("t", 1, 3, &[]);
    cluster.write("t", &["old"]);
    cluster.stop(3);
    let mut client = cluster.connect(1);
    delete_topic(&mut client, "t");
    for id in [1, 2] {
        cluster.wait_until("the topic is gone", || cluster.replica(id, "t").is_none());
    }
    let request = create_request_on("t", &[&[1, 2, 3]], &[]);
    assert_eq!(client.call(7, &request).topics[0].error_code, 0);
    cluster.write("t", &["new"]);
    cluster.restart(3);
    assert_eq!(cluster.equal_replicas("t").values(), ["new"]);
}

#[cfg(feature = "later-tiers")]
mod second {
    use super::*;

    #[test]
    fn the_high_watermark_advances_when_the_leader_is_alone_in_the_isr() {
        let options = [PATIENT[0], ("replica.lag.time.max.ms", "1000")];
        let mut cluster = Cluster::start_three_brokers(&options);
        cluster.create_topic_on("t", &[&[1, 2]], &[]);
        cluster.freeze(2);
        let mut leader = cluster.connect(1);
        leader.produce("t", 1, &[b"a"]);
        cluster.wait_until("the record is visible", || leader.fetch("t", 0).len() == 1);
        cluster.wait_for_isr("t", &[1]);
        cluster.resume(2);
        assert_eq!(cluster.equal_replicas("t").high_watermark, 1);
    }

    #[test]
    fn a_fenced_broker_returns_as_the_preferred_leader() {
        let mut cluster = Cluster::start_three_brokers(&[
            ("broker.session.timeout.ms", "6000"),
            ("broker.heartbeat.interval.ms", "300"),
            ("leader.imbalance.check.interval.seconds", "1"),
        ]);
        cluster.create_topic_on("t", &[&[1, 2, 3]], &[]);
        cluster.freeze(1);
        cluster.wait_for_isr("t", &[2, 3]);
        let response = cluster.connect(2).call(12, &metadata("t"));
        assert!(response.brokers.iter().all(|broker| broker.node_id.0 != 1));
        let offline = &response.topics[0].partitions[0].offline_replicas;
        assert!(offline.contains(&1.into()));
        cluster.write("t", &["a"]);
        cluster.resume(1);
        cluster.wait_until("broker 1 leads again", || cluster.leader("t", 0) == 1);
        assert_eq!(cluster.equal_replicas("t").values(), ["a"]);
    }
}
