//! Clients never see intermediate states when topics and options change.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use protocol_tests::wire::{Connection, fetch, group_id, metadata, str_bytes, topic_name};
use protocol_tests::{Broker, BrokerKind, topics};

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.compression.codec", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
];

const UNKNOWN_SERVER_ERROR: i16 = -1;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const MEMBER_ID_REQUIRED: i16 = 79;

/// Deletes a topic and waits until the broker no longer lists it, as Apache Kafka needs.
fn delete_topic(client: &mut Connection, topic: &str) {
    topics::delete_topic(client, topic);
    while client.call(9, &metadata(topic)).topics[0].error_code != UNKNOWN_TOPIC_OR_PARTITION {
        assert_eq!(BrokerKind::from_env(), BrokerKind::ApacheKafka);
    }
}

/// Commits an offset of partition 0 and returns the error code.
fn try_commit(client: &mut Connection, topic: &str, offset: i64) -> i16 {
    let partition = offset_commit_request::OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_leader_epoch(-1);
    let topic = offset_commit_request::OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    client.call(8, &request).topics[0].partitions[0].error_code
}

/// Commits an offset once the broker knows the topic and the group coordinator is available.
fn commit_when_ready(client: &mut Connection, topic: &str, offset: i64) {
    while matches!(try_commit(client, topic, offset), 3 | 14 | 15 | 16) {
        assert!(client.is_silent(Duration::from_millis(5)));
    }
    assert_eq!(try_commit(client, topic, offset), 0);
}

fn committed_offsets(client: &mut Connection) -> Vec<(String, i64)> {
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id("g"))
        .with_topics(None);
    let topics = client.call(7, &request).topics.into_iter();
    let all = topics.flat_map(|topic| {
        let offsets = topic.partitions.into_iter().map(|it| it.committed_offset);
        offsets.map(move |offset| (topic.name.as_str().to_owned(), offset))
    });
    all.collect()
}

/// Waits for the group coordinator, which creates __consumer_offsets.
fn find_coordinator(client: &mut Connection) {
    let request = FindCoordinatorRequest::default().with_key(str_bytes("g"));
    while client.call(2, &request).error_code != 0 {
        assert!(client.is_silent(Duration::from_millis(50)));
    }
}

#[test]
fn a_fetch_ended_by_topic_deletion_no_longer_finds_the_topic() {
    let broker = Broker::start();
    let mut other = Connection::open(&broker);
    for round in 0..20 {
        let topic = format!("t{round}");
        other.create_topic_with_leaders(&topic, 1);
        let mut waiting = Connection::open(&broker);
        let poll = std::thread::spawn(move || {
            let request = fetch(&topic, 0).with_max_wait_ms(10_000);
            let response = waiting.call(12, &request);
            let listed = waiting.call(9, &metadata(&topic)).topics[0].error_code;
            (response.responses[0].partitions[0].error_code, listed)
        });
        // Most fetches are waiting after this time; a later one also finds the topic deleted.
        assert!(other.is_silent(Duration::from_millis(20)));
        delete_topic(&mut other, &format!("t{round}"));
        let (ended, listed) = poll.join().unwrap();
        assert_eq!(ended, UNKNOWN_TOPIC_OR_PARTITION);
        assert_eq!(listed, UNKNOWN_TOPIC_OR_PARTITION, "round {round}");
    }
}

#[test]
fn a_recreated_topic_has_no_committed_offsets_of_its_predecessor() {
    let broker = Broker::start_with(SETTINGS);
    let mut client = Connection::open(&broker);
    find_coordinator(&mut client);
    client.create_topic("t", 1);
    for offset in 0..30 {
        commit_when_ready(&mut client, "t", 1000 + offset);
        delete_topic(&mut client, "t");
        client.create_topic("t", 1);
        if broker.kind() == BrokerKind::Barnabas {
            assert_eq!(committed_offsets(&mut client), []);
        }
        commit_when_ready(&mut client, "t", offset);
        assert_eq!(committed_offsets(&mut client), [("t".to_owned(), offset)]);
    }
}

/// Joins a group alone, with `bytes` as metadata and assignment; returns the error of SyncGroup.
fn rebalance_with_metadata(client: &mut Connection, bytes: &Bytes) -> i16 {
    let protocol = join_group_request::JoinGroupRequestProtocol::default()
        .with_name(str_bytes("p"))
        .with_metadata(bytes.clone());
    let mut join = JoinGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(10_000)
        .with_protocol_type(str_bytes("of-a-test"))
        .with_protocols(vec![protocol]);
    let mut joined = client.call(5, &join);
    if joined.error_code == MEMBER_ID_REQUIRED {
        join.member_id = joined.member_id;
        joined = client.call(5, &join);
    }
    assert_eq!(joined.error_code, 0);
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(bytes.clone());
    let sync = SyncGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_assignments(vec![assignment]);
    let code = client.call(3, &sync).error_code;
    let member = leave_group_request::MemberIdentity::default().with_member_id(joined.member_id);
    let leave = LeaveGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_members(vec![member]);
    assert_eq!(client.call(3, &leave).error_code, 0);
    code
}

#[test]
fn the_size_limit_for_group_records_applies_after_compression() {
    let broker = Broker::start_with(SETTINGS);
    let mut client = Connection::open(&broker);
    find_coordinator(&mut client);
    client.create_topic("t", 1);
    commit_when_ready(&mut client, "t", 0);
    let mut random = protocol_tests::SeededRandom::from_seed(1);
    let dense = (0..20_000).map(|_| random.next_u64().to_le_bytes()[0]);
    let dense = Bytes::from_iter(dense);
    let sparse = Bytes::from(vec![7; 20_000]);
    for (limit, metadata, error_code) in [
        ("5000", &sparse, 0),
        ("5000", &dense, UNKNOWN_SERVER_ERROR),
        ("100000", &dense, 0),
    ] {
        let topic = "__consumer_offsets";
        topics::set_option(&mut client, topic, "max.message.bytes", limit);
        assert_eq!(rebalance_with_metadata(&mut client, metadata), error_code);
    }
    // The failed write of the group has not changed its offsets.
    assert_eq!(committed_offsets(&mut client), [("t".to_owned(), 0)]);
}
