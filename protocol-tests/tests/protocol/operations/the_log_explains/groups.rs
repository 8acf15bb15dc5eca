//! Rebalances of both protocols.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, DescribeGroupsRequest, JoinGroupRequest, LeaveGroupRequest,
    SyncGroupRequest,
};
use protocol_tests::transactions::{GROUP, find_coordinator};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, group_id, str_bytes, topic_name};
use protocol_tests::{Broker, skip_unless_barnabas};
use serde_json::{Value, json};

use super::{expect_line, find_all, start_with_json};

const BEGINS: &str = "a rebalance begins";
const ENDED: &str = "a rebalance has ended";
const LONG_MS: i32 = 600_000;

pub(super) fn join_request(group: &str, member: &str) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default().with_name(str_bytes("range"));
    JoinGroupRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(str_bytes(member))
        .with_session_timeout_ms(LONG_MS)
        .with_rebalance_timeout_ms(LONG_MS)
        .with_protocol_type(str_bytes("other"))
        .with_protocols(vec![protocol])
}

/// Starts a node with the topic `orders`, whose coordinator is ready.
fn start(options: &[(&str, &str)]) -> (Broker, Connection) {
    let broker = start_with_json(&[options, &[("offsets.topic.num.partitions", "1")]].concat());
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("orders", 2);
    find_coordinator(&mut client, GROUP, "g");
    wait_until("the coordinator is ready", || {
        member_count(&mut client).is_some()
    });
    (broker, client)
}

fn member_count(client: &mut Connection) -> Option<usize> {
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id("g")]);
    let group = client.call(5, &request).groups.remove(0);
    (group.error_code == 0).then_some(group.members.len())
}

/// Completes a rebalance as the leader, and returns the member id.
fn join_and_sync(client: &mut Connection, join: &JoinGroupRequest) -> String {
    let mut joined = client.call(9, join);
    if joined.error_code != 0 {
        joined = client.call(9, &join.clone().with_member_id(joined.member_id));
    }
    let sync = SyncGroupRequest::default()
        .with_group_id(join.group_id.clone())
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone());
    assert_eq!(client.call(3, &sync).error_code, 0);
    joined.member_id.to_string()
}

fn lines_of_group(broker: &Broker) -> Vec<Value> {
    find_all(broker, &json!({"group": "g"}))
}

#[test]
fn each_rebalance_of_a_classic_group_has_its_reason() {
    skip_unless_barnabas!();
    let (broker, mut client) = start(&[("group.min.session.timeout.ms", "1")]);
    let expect_reason = |reason: &str, client_reason: Option<&str>| {
        expect_line(
            &broker,
            json!({"message": BEGINS, "reason": reason, "client_reason": client_reason}),
        );
        expect_line(&broker, json!({"message": ENDED, "reason": reason}))
    };
    let member = join_and_sync(&mut client, &join_request("g", ""));
    let mut join = join_request("g", &member).with_reason(Some(str_bytes("new topics")));
    join_and_sync(&mut client, &join);
    expect_reason("the leader of the group has rejoined", Some("new topics"));
    join.protocols[0].metadata = "changed".into();
    join_and_sync(&mut client, &join);
    expect_reason(
        "the subscription of a member has changed",
        Some("new topics"),
    );

    let leaving = MemberIdentity::default()
        .with_member_id(str_bytes(&member))
        .with_reason(Some(str_bytes("poll timeout")));
    let leave = LeaveGroupRequest::default().with_group_id(group_id("g"));
    client.call(5, &leave.with_members(vec![leaving]));
    expect_reason("a member has left", Some("poll timeout"));

    let silent = client.call(3, &join_request("g", "").with_session_timeout_ms(50));
    let removed = format!(
        "{} (the session of a member has expired)",
        silent.member_id.as_str()
    );
    expect_line(
        &broker,
        json!({"message": ENDED, "members": 0, "removed": removed}),
    );
}

fn heartbeat(member: &str, epoch: i32, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id("g"))
        .with_member_id(str_bytes(member))
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(LONG_MS)
        .with_subscribed_topic_names(Some(topics.iter().map(|it| topic_name(it)).collect()))
        .with_topic_partitions(Some(Vec::new()))
}

fn send_heartbeat(client: &mut Connection, member: &str, epoch: i32, topics: &[&str]) -> i32 {
    let response = client.call(1, &heartbeat(member, epoch, topics));
    assert_eq!(response.error_code, 0, "{response:?}");
    response.member_epoch
}

#[test]
fn each_rebalance_of_a_consumer_group_has_its_reason() {
    skip_unless_barnabas!();
    let (mut broker, mut client) = start(&[]);
    let both = ["orders", "later"];
    let epoch = send_heartbeat(&mut client, "ann", 0, &["orders"]);
    let epoch = send_heartbeat(&mut client, "ann", epoch, &both);
    client.create_topic_with_leaders("later", 1);
    send_heartbeat(&mut client, "ann", epoch, &both);
    // The rebalance lasts, because the first member sends no further heartbeat.
    for index in 0..100 {
        send_heartbeat(&mut client, &format!("m{index}"), 0, &both);
    }
    for index in 0..100 {
        send_heartbeat(&mut client, &format!("m{index}"), -1, &both);
    }
    send_heartbeat(&mut client, "ann", -1, &both);
    broker.stop();

    let lines = lines_of_group(&broker);
    let reasons = [
        "a member has joined",
        "the subscription of a member has changed",
        "the subscribed topics or their partitions have changed",
        "a member has joined",
    ];
    let expected = reasons.map(|reason| [json!([BEGINS, reason]), json!([ENDED, reason])]);
    let actual = lines.iter().map(|it| json!([it["message"], it["reason"]]));
    assert_eq!(actual.collect::<Vec<_>>(), expected.concat());
    assert_eq!(lines[7]["protocol"], "consumer");
    assert_eq!(lines[7]["joined"], "m0, m1, m2, m3, m4 and 95 more");
    assert_eq!(lines[7]["left"], "m0, m1, m2, m3, m4 and 96 more");
}

#[test]
fn many_groups_give_a_summary_unless_the_level_is_debug() {
    skip_unless_barnabas!();
    for (levels, has_summary) in [("info", true), ("info,barnabas::coordinator=debug", false)] {
        let (mut broker, _) = start(&[]);
        broker.stop();
        broker.set_env("BARNABAS_LOG", levels);
        broker.restart();
        let mut client = Connection::open(&broker);
        wait_until("the coordinator is ready", || {
            member_count(&mut client).is_some()
        });
        for index in 0..500 {
            let request = heartbeat("ann", 0, &[]).with_group_id(group_id(&format!("g{index}")));
            assert_eq!(client.call(1, &request).error_code, 0);
        }
        // The end of the process writes the summaries that are not due yet.
        broker.stop();
        let summaries = find_all(&broker, &json!({"message": format!("summary: {BEGINS}")}));
        let omitted: u64 = summaries
            .iter()
            .map(|it| it["omitted"].as_u64().unwrap())
            .sum();
        let written = find_all(&broker, &json!({"message": BEGINS})).len();
        assert_eq!((written as u64 + omitted, omitted > 0), (500, has_summary));
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::tools::kcat;

    use super::*;

    #[test]
    fn the_life_of_a_consumer_is_in_the_log() {
        skip_unless_barnabas!();
        let (broker, _) = start(&[]);
        kcat(
            &broker,
            &["-G", "g", "-X", "client.id=reader", "-e", "orders"],
        );
        let joined = "a member has joined";
        let left = "a member has left";
        let first = json!({"message": BEGINS, "reason": joined, "client_id": "reader", "host": "/127.0.0.1"});
        let member = &expect_line(&broker, first)["member"];
        let end = expect_line(
            &broker,
            json!({"message": ENDED, "joined": member, "members": 1}),
        );
        assert!(
            end["duration_ms"].is_u64() && end["generation"] == 1,
            "{end}"
        );
        expect_line(
            &broker,
            json!({"message": BEGINS, "reason": left, "member": member}),
        );
        expect_line(
            &broker,
            json!({"message": ENDED, "left": member, "members": 0}),
        );
    }
}

#[cfg(feature = "later-tiers")]
mod release {
    use protocol_tests::wire::frame;

    use super::*;

    #[test]
    fn a_rebalance_of_a_thousand_members_has_two_lines_and_is_not_replayed() {
        skip_unless_barnabas!();
        let (mut broker, mut client) = start(&[]);
        let leader = join_and_sync(&mut client, &join_request("g", ""));
        let join = |_| {
            let mut member = Connection::open(&broker);
            member.send(&frame(3, 0, &join_request("g", ""))).unwrap();
            member
        };
        let members: Vec<_> = (1..1000).map(join).collect();
        wait_until("all have joined", || {
            member_count(&mut client) == Some(1000)
        });
        join_and_sync(&mut client, &join_request("g", &leader));
        let end = expect_line(&broker, json!({"message": ENDED, "members": 1000}));
        assert!(end["joined"].as_str().unwrap().ends_with(" and 994 more"));
        assert_eq!(lines_of_group(&broker).len(), 4);

        drop(members);
        broker.stop();
        broker.restart();
        let mut client = Connection::open(&broker);
        wait_until("the group is loaded", || {
            member_count(&mut client) == Some(1000)
        });
        broker.stop();
        assert_eq!(lines_of_group(&broker).len(), 4);
    }
}
