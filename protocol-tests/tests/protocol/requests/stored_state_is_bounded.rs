//! A client stores more and more on a small node. It is refused in time, and others go on.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, JoinGroupRequest,
};
use protocol_tests::metrics::commit;
use protocol_tests::transactions::{TRANSACTION, find_coordinator, init_request};
use protocol_tests::wire::{
    Connection, commit_request, create_topics, group_id, produce_in_sequence, str_bytes, topic_name,
};
use protocol_tests::{Broker, skip_unless_barnabas};

const NODE_BYTES: u64 = 128 << 20;
const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const POLICY_VIOLATION: i16 = 44;
const HEAVY: &str = "heavy";

/// Calls `store` with new numbers until it returns `refusal`. Returns the node and the last number.
fn fill(refusal: i16, store: impl Fn(&mut Connection, i64) -> i16) -> (Broker, i64) {
    let node = Broker::start_with(&[
        ("node.memory.bytes", &NODE_BYTES.to_string()),
        ("offset.metadata.max.bytes", "32000"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ]);
    let mut client = Connection::open(&node);
    client.create_topic("t", 1);
    commit(&mut client, "running", "t", 0);
    find_coordinator(&mut client, TRANSACTION, "running");
    node.wait_until("the coordinator is loaded", || {
        client.call(4, &init_request("running", 60_000)).error_code == 0
    });
    assert_eq!(produce(&mut client, HEAVY, (0, 0)), 0);
    let first_error = (1..).find_map(|number| {
        assert!(
            number % 64 != 0 || node.anonymous_bytes() < NODE_BYTES,
            "at {number}"
        );
        Some((number, store(&mut client, number))).filter(|it| it.1 != 0)
    });
    let (last, code) = first_error.unwrap();
    assert_eq!(code, refusal, "at {last}");
    assert!(node.wait_for_log("refused to store more").contains(HEAVY));
    assert_eq!(produce(&mut client, HEAVY, (0, 1)), 0);
    assert_eq!(commit_as(&mut client, HEAVY, "running", ""), 0);
    // Two clients may share a counter by chance.
    assert!(
        ["a", "b", "c"]
            .iter()
            .any(|id| commit_as(&mut client, id, "new", "") == 0)
    );
    (node, last)
}

fn long_text(number: i64) -> String {
    format!("{number}{}", "x".repeat(30_000))
}

fn produce(client: &mut Connection, id: &str, producer: (i64, i32)) -> i16 {
    let response = client.call_as_client(id, 9, &produce_in_sequence("t", producer, b""));
    response.responses[0].partition_responses[0].error_code
}

fn commit_as(client: &mut Connection, id: &str, group: &str, metadata: &str) -> i16 {
    let mut request = commit_request(group, "t", 1);
    request.topics[0].partitions[0].committed_metadata = Some(str_bytes(metadata));
    client.call_as_client(id, 8, &request).topics[0].partitions[0].error_code
}

#[test]
fn new_offsets_and_topics_are_refused_until_groups_are_deleted() {
    skip_unless_barnabas!();
    let store = |client: &mut Connection, number: i64| {
        commit_as(client, HEAVY, &number.to_string(), &long_text(0))
    };
    let (node, last) = fill(COORDINATOR_NOT_AVAILABLE, store);
    let mut client = Connection::open(&node);
    assert_eq!(
        client.call(7, &create_topics("large", 9_000)).topics[0].error_code,
        POLICY_VIOLATION
    );
    let validation = create_topics("large", 9_000).with_validate_only(true);
    assert_eq!(client.call(7, &validation).topics[0].error_code, 0);
    let groups = (1..last).map(|it| group_id(&it.to_string()));
    client.call(
        2,
        &DeleteGroupsRequest::default().with_groups_names(groups.collect()),
    );
    for number in 1..last / 2 {
        node.wait_until("the memory is free", || store(&mut client, number) == 0);
    }
}

#[test]
fn a_running_member_commits_its_first_offset_while_its_client_is_refused() {
    skip_unless_barnabas!();
    let (node, last) = fill(COORDINATOR_NOT_AVAILABLE, |client, number| {
        commit_as(client, HEAVY, &number.to_string(), &long_text(0))
    });
    let mut client = Connection::open(&node);
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id("joined"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()));
    let mut joins = ["a", "b", "c"]
        .iter()
        .map(|id| client.call_as_client(id, 0, &join));
    let member = joins.find(|it| it.error_code == 0).unwrap();
    (last..)
        .find(|it| commit_as(&mut client, HEAVY, &it.to_string(), "") != 0)
        .unwrap();
    let first = commit_request("joined", "t", 1)
        .with_member_id(member.member_id.unwrap())
        .with_generation_id_or_member_epoch(member.member_epoch);
    assert_eq!(
        client.call_as_client(HEAVY, 9, &first).topics[0].partitions[0].error_code,
        0
    );
}

#[test]
fn new_classic_members_are_refused() {
    skip_unless_barnabas!();
    fill(COORDINATOR_NOT_AVAILABLE, |client, number| {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(str_bytes("p"))
            .with_metadata(vec![1; 200_000].into());
        let request = JoinGroupRequest::default()
            .with_group_id(group_id(&number.to_string()))
            .with_session_timeout_ms(600_000)
            .with_protocol_type(str_bytes("other"))
            .with_protocols(vec![protocol]);
        client.call_as_client(HEAVY, 0, &request).error_code
    });
}

#[test]
fn new_members_of_consumer_groups_are_refused() {
    skip_unless_barnabas!();
    fill(COORDINATOR_NOT_AVAILABLE, |client, number| {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(&number.to_string()))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(
                (0..8).map(|it| topic_name(&long_text(it))).collect(),
            ))
            .with_topic_partitions(Some(Vec::new()));
        client.call_as_client(HEAVY, 0, &request).error_code
    });
}

#[test]
fn new_transactional_ids_are_refused() {
    skip_unless_barnabas!();
    fill(COORDINATOR_NOT_AVAILABLE, |client, number| {
        client
            .call_as_client(HEAVY, 4, &init_request(&long_text(number), 60_000))
            .error_code
    });
}

#[test]
fn invented_producers_are_refused() {
    skip_unless_barnabas!();
    fill(NOT_ENOUGH_REPLICAS, |client, number| {
        produce(client, HEAVY, (number, 0))
    });
}
