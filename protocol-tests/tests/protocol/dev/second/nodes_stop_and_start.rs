//! A node of `barnabas dev` stops, crashes and freezes as a process would, and returns with its data.

use std::path::PathBuf;
use std::time::Duration;

use protocol_tests::cluster::create_request_on;
use protocol_tests::dev::DevCluster;
use protocol_tests::tools::{kcat_with_input, read_with_kcat};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{self, Connection};
use protocol_tests::{skip_unless_barnabas, topics};
use serde_json::{Value, json};

const NOT_ENOUGH_REPLICAS: i16 = 19;

/// Creates a topic with one partition and the default number of replicas; returns its leader.
pub(crate) fn create_topic(dev: &DevCluster, topic: &str) -> i32 {
    let mut request = wire::create_topics(topic, 1);
    request.topics[0].replication_factor = -1;
    assert_eq!(dev.connect(1).call(7, &request).topics[0].error_code, 0);
    let leader = dev.leader(1, topic);
    wait_until("the leader has the topic", || {
        let response = dev
            .connect(leader)
            .call(7, &wire::list_offsets(topic, 0, -1));
        response.topics[0].partitions[0].error_code == 0
    });
    leader
}

fn stop(dev: &DevCluster, id: i32, mode: &str) -> Value {
    let listed = dev.post(&format!("/nodes/{id}/stop"), json!({"mode": mode}));
    listed["nodes"][usize::try_from(id - 1).unwrap()]["state"].clone()
}

fn start(dev: &DevCluster, id: i32) {
    dev.post(&format!("/nodes/{id}/start"), "{}");
}

fn isr(dev: &DevCluster, asked: i32, topic: &str) -> Vec<i32> {
    let response = dev.connect(asked).call(12, &wire::metadata(topic));
    let nodes = response.topics[0].partitions[0].isr_nodes.iter();
    let mut ids: Vec<i32> = nodes.map(|id| id.0).collect();
    ids.sort_unstable();
    ids
}

fn directory(dev: &DevCluster, id: i32) -> PathBuf {
    let root = dev.temporary.path().read_dir().unwrap().next().unwrap();
    root.unwrap().path().join(format!("cluster/node{id}"))
}

#[test]
fn every_running_node_names_the_new_leader_when_the_call_returns() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(3, &["--override", "broker.session.timeout.ms=600000"]);
    let mut leader = create_topic(&dev, "t");
    for (mode, state) in [("crash", "crashed"), ("orderly", "stopped")].repeat(2) {
        let former = leader;
        let mut client = dev.connect(leader);
        client.produce("t", -1, &[mode.as_bytes()]);
        assert_eq!(stop(&dev, former, mode), state);
        client.expect_closed("a stop");
        assert!(Connection::try_open(&format!("127.0.0.1:{}", dev.port(former)), LIMIT).is_err());
        let has = |name| directory(&dev, former).join(name).exists();
        assert_eq!(has(".kafka_cleanshutdown"), mode == "orderly");
        assert_eq!(has(".lock"), mode == "crash");

        let others: Vec<i32> = (1..=3).filter(|id| *id != former).collect();
        leader = dev.leader(others[0], "t");
        assert!(others.contains(&leader) && dev.leader(others[1], "t") == leader);
        dev.connect(leader).produce("t", -1, &[b"meanwhile"]);
        start(&dev, former);
        (1..=3).for_each(|id| assert_eq!(isr(&dev, id, "t"), [1, 2, 3]));
    }
    let read = String::from_utf8(read_with_kcat(&dev.broker(1), "t", "%s ")).unwrap();
    assert_eq!(read, "crash meanwhile orderly meanwhile ".repeat(2));
    let lines = dev.process.lines().into_iter();
    let started: Vec<_> = lines.filter(|it| it.contains("nodeId=2] Kafka")).collect();
    assert!(!started.is_empty() && started.iter().all(|it| it.contains(" on_node=2 ")));
}

#[test]
fn the_new_leader_serves_all_committed_records_when_a_stop_returns() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    dev.create_topic_on("t", &[1, 2, 3]);
    for round in 1..=4 {
        let former = dev.leader(1, "t");
        dev.connect(former).produce("t", -1, &[b"v"]);
        stop(&dev, former, "crash");
        let mut leader = dev.connect(dev.leader(former % 3 + 1, "t"));
        let response = leader.call(7, &wire::list_offsets("t", 0, -1));
        assert_eq!(response.topics[0].partitions[0].offset, round);
        start(&dev, former);
    }
}

#[test]
fn the_last_replica_serves_a_record_that_was_acknowledged_just_before_the_stops() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    let mut leader = dev.connect(1);
    let request = create_request_on("t", &[&[1, 3]], &[("min.insync.replicas", "2")]);
    assert_eq!(leader.call(7, &request).topics[0].error_code, 0);
    leader.end_offset("t", 0);
    leader.produce("t", -1, &[b"v"]);
    stop(&dev, 1, "crash");
    let response = dev.connect(3).call(7, &wire::list_offsets("t", 0, -1));
    assert_eq!(response.topics[0].partitions[0].offset, 1);
}

#[test]
fn a_single_node_returns_with_its_records() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    for mode in ["crash", "orderly", "freeze"] {
        kcat_with_input(&dev.broker(1), &["-P", "-t", "t"], mode.as_bytes());
        assert_eq!(stop(&dev, 1, mode), stop(&dev, 1, mode));
        start(&dev, 1);
    }
    let read = read_with_kcat(&dev.broker(1), "t", "%s ");
    assert_eq!(read, b"crash orderly freeze ");
}

#[test]
fn a_partition_without_records_has_no_directory_and_works() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let options = [
        ("cleanup.policy", "compact,delete"),
        ("min.compaction.lag.ms", "1"),
        ("max.compaction.lag.ms", "1"),
        ("segment.ms", "1"),
    ];
    topics::create_topic(&mut dev.connect(1), "t", &options);
    for mode in ["orderly", "crash"] {
        let mut client = dev.connect(1);
        assert_eq!(topics::delete_records(&mut client, "t", 0), (0, 0));
        for timestamp in [-3, -2, -1, 0] {
            let found = client.call(7, &wire::list_offsets("t", 0, timestamp));
            assert_eq!(found.topics[0].partitions[0].error_code, 0);
        }
        assert_eq!(read_with_kcat(&dev.broker(1), "t", "%s"), b"");
        assert!(!directory(&dev, 1).join("t-0").exists());
        stop(&dev, 1, mode);
        start(&dev, 1);
    }
    kcat_with_input(&dev.broker(1), &["-P", "-t", "t", "-K:"], b"k:v");
    assert_eq!(read_with_kcat(&dev.broker(1), "t", "%s"), b"v");
    let log = dev.process.output();
    assert!(!log.contains("] ERROR") && !log.contains("data_at_risk"));
}

#[test]
fn a_frozen_node_is_silent_and_answers_after_its_start() {
    skip_unless_barnabas!();
    let session = ["--override", "broker.session.timeout.ms=2000"];
    let heartbeats = ["--override", "broker.heartbeat.interval.ms=100"];
    let dev = DevCluster::start_with(2, &[session, heartbeats].concat());
    let frozen = create_topic(&dev, "t");
    let other = 3 - frozen;
    let mut client = dev.connect(frozen);
    client.produce("t", -1, &[b"before"]);
    assert_eq!(stop(&dev, frozen, "freeze"), "frozen");
    let request = wire::frame(3, 7, &wire::api_versions());
    let mut late = dev.connect(frozen);
    client.send(&request).unwrap();
    late.send(&request).unwrap();
    wait_until("the session ends", || dev.leader(other, "t") == other);
    let moment = Duration::from_millis(1);
    assert!(client.is_silent(moment) && late.is_silent(moment));

    start(&dev, frozen);
    assert!(client.receive().unwrap().is_some() && late.receive().unwrap().is_some());
    assert_eq!(isr(&dev, frozen, "t"), [1, 2]);
    stop(&dev, frozen, "freeze");
    assert_eq!(stop(&dev, frozen, "crash"), "crashed");
    client.expect_closed("a crash");
    let refused = dev.call(
        "POST",
        &format!("/nodes/{frozen}/stop"),
        r#"{"mode":"freeze"}"#,
    );
    refused.expect_error(409, "not_running");
}

#[test]
fn any_number_of_brokers_can_fail() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(3, &["--override", "min.insync.replicas=2"]);
    let leader = create_topic(&dev, "t");
    dev.connect(leader).produce("t", -1, &[b"kept"]);
    stop(&dev, 1, "crash");
    stop(&dev, 2, "crash");
    assert_eq!(dev.connect(3).try_produce("t", b"x"), NOT_ENOUGH_REPLICAS);
    stop(&dev, 3, "crash");
    (1..=3).for_each(|id| start(&dev, id));
    // The last start brings the leader back, and returns only when the others follow it.
    (1..=3).for_each(|id| assert_eq!(isr(&dev, id, "t"), [1, 2, 3]));
    assert_eq!(read_with_kcat(&dev.broker(1), "t", "%s"), b"kept");
}

#[test]
fn concurrent_calls_leave_a_working_cluster() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    let calls = [
        ("/nodes/1/stop", r#"{"mode":"crash"}"#),
        ("/nodes/1/start", ""),
        ("/nodes/2/stop", r#"{"mode":"freeze"}"#),
        ("/nodes/2/start", ""),
        ("/nodes/3/stop", ""),
        ("/reset", ""),
        ("/reset", ""),
    ];
    std::thread::scope(|scope| {
        for (path, body) in calls {
            let dev = &dev;
            scope.spawn(move || (0..3).for_each(|_| drop(dev.post(path, body))));
        }
    });
    (1..=3).for_each(|id| start(&dev, id));
    let leader = create_topic(&dev, "t");
    assert_eq!(dev.connect(leader).produce("t", -1, &[b"x"]), 0);
    assert_eq!(isr(&dev, leader, "t"), [1, 2, 3]);
}
