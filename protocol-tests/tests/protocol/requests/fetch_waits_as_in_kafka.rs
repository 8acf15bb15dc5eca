//! When a Fetch waits and which replicas may fetch, as in Kafka's DelayedFetch and Partition.

use std::time::{Duration, Instant};

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{BrokerId, FetchRequest, OffsetForLeaderEpochRequest};
use protocol_tests::Broker;
use protocol_tests::wire::{Connection, FOR_EVER_MS, list_offsets, topic_name};

const NONE: i16 = 0;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const UNKNOWN_LEADER_EPOCH: i16 = 75;

/// A Fetch for partition 0 of these topics from offset 0.
fn fetch_request(
    topics: &[&str],
    min_bytes: i32,
    max_bytes: i32,
    partition_max_bytes: i32,
) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(-1)
        .with_last_fetched_epoch(-1)
        .with_log_start_offset(-1)
        .with_partition_max_bytes(partition_max_bytes);
    let topics = topics.iter().map(|name| {
        FetchTopic::default()
            .with_topic(topic_name(name))
            .with_partitions(vec![partition.clone()])
    });
    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(FOR_EVER_MS)
        .with_min_bytes(min_bytes)
        .with_max_bytes(max_bytes)
        .with_session_epoch(-1)
        .with_topics(topics.collect())
}

#[test]
fn available_bytes_beyond_the_response_limit_count_towards_min_bytes() {
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    for topic in ["half", "backlog"] {
        client.create_topic_with_leaders(topic, 1);
    }
    client.produce("half", 1, &[&[b'a'; 60_000]]);
    for _ in 0..2 {
        client.produce("backlog", 1, &[&[b'b'; 50_000]]);
    }
    let bytes = |client: &mut Connection, request: &FetchRequest| -> Vec<usize> {
        let response = client.call(12, request);
        let topics = response.responses.iter();
        let partitions = topics.map(|topic| &topic.partitions[0]);
        let records = partitions.map(|one| one.records.as_ref().map_or(0, |bytes| bytes.len()));
        records.collect()
    };

    // The first batch leaves 40,000 bytes, too few for the next one. 160,000 are available.
    let both = fetch_request(&["half", "backlog"], 100_000, 100_000, 100_000);
    let got = bytes(&mut client, &both);
    assert!(got[0] > 60_000 && got[1] == 0, "{got:?}");

    // At most `partition_max_bytes` of each partition count towards `min_bytes`.
    let mut little = fetch_request(&["half", "backlog"], 100_000, 200_000, 10_000);
    little.max_wait_ms = 300;
    let sent = Instant::now();
    client.call(12, &little);
    assert!(sent.elapsed() >= Duration::from_millis(300));
}

#[test]
fn a_fetch_from_a_broker_without_a_replica_gets_a_retriable_error() {
    const STRANGER: i32 = 7;
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    let id = client.create_topic_with_leaders("t", 1);
    let mut code = |version: i16, epoch: i32| {
        let mut request = fetch_request(&["t"], 1, 1000, 1000);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        if version >= 13 {
            request.topics[0].topic = topic_name("");
            request.topics[0].topic_id = id;
        }
        if version >= 15 {
            let state = ReplicaState::default().with_replica_id(BrokerId(STRANGER));
            request.replica_state = state;
        } else {
            request.replica_id = BrokerId(STRANGER);
        }
        let response = client.call(version, &request);
        response.responses[0].partitions[0].error_code
    };
    for version in [11, 12, 14, 15, 17] {
        assert_eq!(code(version, 0), UNKNOWN_LEADER_EPOCH, "v{version}");
        assert_eq!(code(version, -1), NOT_LEADER_OR_FOLLOWER, "v{version}");
        assert_eq!(code(version, 5), UNKNOWN_LEADER_EPOCH, "v{version}");
    }

    // ListOffsets and OffsetForLeaderEpoch accept requests from any node.
    let mut offsets = list_offsets("t", 0, -1).with_replica_id(BrokerId(STRANGER));
    let mut epochs = OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(STRANGER));
    for (epoch, expected) in [(-1, NONE), (0, NONE), (5, UNKNOWN_LEADER_EPOCH)] {
        offsets.topics[0].partitions[0].current_leader_epoch = epoch;
        let response = client.call(7, &offsets);
        assert_eq!(response.topics[0].partitions[0].error_code, expected);
        let partition = OffsetForLeaderPartition::default().with_current_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default().with_topic(topic_name("t"));
        epochs.topics = vec![topic.with_partitions(vec![partition])];
        let response = client.call(4, &epochs);
        assert_eq!(response.topics[0].partitions[0].error_code, expected);
    }
}
