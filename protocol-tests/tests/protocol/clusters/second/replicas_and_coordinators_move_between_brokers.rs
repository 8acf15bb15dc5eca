//! Reassignments with the stock tools, cleanup on followers, and groups whose coordinator moves.

use std::fs;
use std::time::{Duration, Instant};

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{
    DescribeGroupsRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
};
use kafka_protocol::records::Record;
use nix::sys::signal::Signal;
use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{compacted_up_to, paths_in, utf8, with_suffix};
use protocol_tests::measure::count_system_calls;
use protocol_tests::replicas::PATIENT;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::tools::{run_tool, start_stock_tool};
use protocol_tests::wire::{encode_batch, frame, group_id, record, str_bytes};

const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const NOT_COORDINATOR: i16 = 16;
const OFFSETS: &str = "__consumer_offsets";
const ONE_OFFSETS_PARTITION: (&str, &str) = ("offsets.topic.num.partitions", "1");

#[test]
fn stock_tools_move_a_partition_away_from_its_leader_and_verify_the_replicas() {
    let cluster = Cluster::start_three_brokers(&[("num.replica.fetchers", "2")]);
    cluster.create_topic_on("t", &[&[1, 2]], &[]);
    cluster.write("t", &["a"]);
    let plan = cluster.node(1).directory().join("plan.json");
    let json = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[3,2]}]}"#;
    fs::write(&plan, json).unwrap();
    let reassign = |action| {
        let arguments = ["--reassignment-json-file", utf8(&plan), action];
        run_tool(cluster.node(1), "kafka-reassign-partitions", &arguments)
    };
    let output = reassign("--execute");
    assert!(
        output.contains("Successfully started partition reassignment for t-0"),
        "{output}"
    );
    cluster.wait_for_partitions("t", |states| states[0].replicas == [3, 2]);
    let output = reassign("--verify");
    assert!(
        output.contains("Reassignment of partition t-0 is completed."),
        "{output}"
    );
    cluster.write("t", &["b"]);
    assert_eq!(cluster.equal_replicas("t").values(), ["a", "b"]);
    let old_log = cluster.node(1).log_dir().join("t-0");
    cluster.wait_until("the old replica is deleted", || !old_log.exists());

    let arguments = format!(
        "--broker-list {} --time -2 --report-interval-ms 1 --max-wait-ms 100",
        cluster.bootstrap()
    );
    let arguments: Vec<_> = arguments.split(' ').collect();
    let tool = start_stock_tool("kafka-replica-verification", &arguments);
    let is_verified = |line: &str| line.contains("max lag is 0 for partition t-0 at offset 2 ");
    tool.wait_for_line(0, is_verified, Duration::from_secs(90));
}

#[test]
fn followers_get_their_records_by_sendfile() {
    let cluster = Cluster::start_three_brokers(PATIENT);
    cluster.create_topic_on("t", &[&[1, 2, 3]], &[]);
    let leader = cluster.node(1);
    let value = vec![b'x'; 200_000];
    let produce = || Ok(cluster.connect(1).produce("t", -1, &[&value]));
    let (calls, _) =
        count_system_calls(leader.process().pid(), leader.directory(), produce).unwrap();
    assert!(calls.get("sendfile") >= Some(&2), "{calls:?}");
}

#[test]
fn followers_delete_and_compact_and_a_new_replica_copies_the_gaps() {
    let cluster = Cluster::start_three_brokers(&[
        ("log.cleaner.backoff.ms", "50"),
        ("log.cleaner.min.cleanable.ratio", "0.01"),
        ("log.retention.check.interval.ms", "100"),
        ("log.initial.task.delay.ms", "100"),
        ("log.segment.bytes", "1048576"),
    ]);
    cluster.create_topic_on("compacted", &[&[1, 2]], &[("cleanup.policy", "compact")]);
    cluster.create_topic_on("limited", &[&[1, 2]], &[("retention.bytes", "1")]);
    // Each record gets a segment of its own.
    let batch = encode_batch(&[Record {
        key: Some("key".into()),
        ..record(0, &vec![b'x'; 600_000])
    }]);
    for topic in ["compacted", "limited"].repeat(4) {
        assert_eq!(
            cluster.connect(1).try_produce_batch(topic, batch.clone()).0,
            0
        );
    }
    for node in [cluster.node(1), cluster.node(2)] {
        cluster.wait_until("compaction", || compacted_up_to(node, "compacted") == 3);
        let segments = || with_suffix(paths_in(&node.log_dir().join("limited-0")), ".log");
        cluster.wait_until("retention", || segments().len() == 1);
    }
    cluster.move_partition("compacted", &[3, 2]);
    let mut leader = cluster.connect(cluster.leader("compacted", 0));
    assert_eq!(leader.fetch("compacted", 0)[0].0, 2);
    assert_eq!(leader.end_offset("compacted", 0), 4);
}

#[test]
fn committed_offsets_move_with_their_partition() {
    let mut cluster = Cluster::start_three_brokers(&[ONE_OFFSETS_PARTITION, SHORT_SESSION]);
    cluster.create_topic("t", 1, 3, &[]);
    for (offset, replicas) in (1..).zip([[1, 2, 3], [2, 1, 3], [1, 2, 3]]) {
        cluster.commit("g", "t", offset);
        cluster.move_partition(OFFSETS, &replicas);
        assert_eq!(cluster.committed("g", "t"), offset);
        assert_eq!(
            cluster.try_commit(replicas[1], "g", "t", 0),
            NOT_COORDINATOR
        );
    }
    cluster.commit("g", "t", 10);
    cluster.kill(1);
    assert_eq!(cluster.committed("g", "t"), 10);
}

fn join_request() -> JoinGroupRequest {
    JoinGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(600_000)
        .with_protocol_type(str_bytes("test"))
        .with_protocols(vec![
            JoinGroupRequestProtocol::default().with_name(str_bytes("any")),
        ])
}

#[test]
fn a_stopping_coordinator_redirects_its_members_for_a_heartbeat_interval() {
    let mut cluster = Cluster::start_three_brokers(&[
        ONE_OFFSETS_PARTITION,
        ("group.initial.rebalance.delay.ms", "0"),
    ]);
    cluster.coordinator("g");
    cluster.move_partition(OFFSETS, &[1, 2, 3]);
    assert_eq!(cluster.committed("g", "t"), -1);
    let mut member = cluster.connect(1);
    let joined = member.call(3, &join_request());
    let heartbeat = HeartbeatRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id);

    let began = Instant::now();
    let mut last_code = 0;
    cluster.node(1).process().signal(Signal::SIGTERM);
    while let Ok(response) = member.try_call(3, &heartbeat) {
        last_code = response.error_code;
        assert!(
            began.elapsed() < Duration::from_secs(60),
            "the broker does not stop"
        );
        member.is_silent(Duration::from_millis(100));
    }
    assert_eq!(last_code, NOT_COORDINATOR);
    assert!(began.elapsed() > Duration::from_secs(3));
    assert!(cluster.node_mut(1).wait_for_exit().0.success());
}

#[test]
fn a_waiting_join_ends_when_the_coordinator_moves() {
    let cluster = Cluster::start_three_brokers(&[
        ONE_OFFSETS_PARTITION,
        ("group.initial.rebalance.delay.ms", "600000"),
    ]);
    cluster.coordinator("g");
    cluster.move_partition(OFFSETS, &[1, 2, 3]);
    assert_eq!(cluster.committed("g", "t"), -1);
    let mut member = cluster.connect(1);
    member.send(&frame(3, 1, &join_request())).unwrap();
    let describe = DescribeGroupsRequest::default().with_groups(vec![group_id("g")]);
    cluster.wait_until("the member waits", || {
        cluster.connect(1).call(5, &describe).groups[0]
            .members
            .len()
            == 1
    });
    cluster.move_partition(OFFSETS, &[2, 1, 3]);
    let (_, response): (_, JoinGroupResponse) = member.receive_response(3);
    assert_eq!(response.error_code, NOT_COORDINATOR);
}

#[test]
fn a_commit_that_a_follower_does_not_fetch_ends_with_a_retriable_error() {
    let options = [ONE_OFFSETS_PARTITION, ("offsets.commit.timeout.ms", "300")];
    let mut cluster = Cluster::start_three_brokers(&[PATIENT, &options].concat());
    cluster.create_topic("t", 1, 3, &[]);
    cluster.commit("g", "t", 1);
    let coordinator = cluster.coordinator("g");
    let follower = coordinator % 3 + 1;
    cluster.freeze(follower);
    let code = cluster.try_commit(coordinator, "g", "t", 2);
    assert!(
        matches!(
            code,
            COORDINATOR_LOAD_IN_PROGRESS | COORDINATOR_NOT_AVAILABLE
        ),
        "{code}"
    );
    cluster.resume(follower);
    cluster.commit("g", "t", 3);
    assert_eq!(cluster.committed("g", "t"), 3);
}
