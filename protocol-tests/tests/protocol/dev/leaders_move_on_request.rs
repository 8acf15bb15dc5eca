//! `/leaders`: moves of partitions and coordinators. No test waits after the call.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use kafka_protocol::messages::ElectLeadersRequest;
use protocol_tests::dev::DevCluster;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::transactions::read_committed;
use serde_json::{Value, json};

/// Moves partition 0, and returns its replicas.
#[track_caller]
fn move_to(dev: &DevCluster, topic: &str, node: i32) -> Value {
    let moved = dev.post(
        "/leaders",
        json!({"topic": topic, "partition": 0, "node": node}),
    );
    assert_eq!(moved["leader"], node);
    moved["replicas"].clone()
}

#[test]
fn a_leader_moves_to_any_node_and_stays_there() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    dev.create_topic_on("t", &[1, 2]);
    let mut leader = 1;
    for (count, (node, replicas)) in (1..).zip([(2, [2, 1]), (3, [3, 2]), (3, [3, 2]), (1, [1, 3])])
    {
        dev.connect(leader)
            .produce("t", 1, &[b"acknowledged by the leader alone"]);
        assert_eq!(move_to(&dev, "t", node), json!(replicas));
        assert_eq!([1, 2, 3].map(|asked| dev.leader(asked, "t")), [node; 3]);
        assert_eq!(dev.connect(node).fetch("t", 0).len(), count);
        let balance = ElectLeadersRequest::default().with_topic_partitions(None);
        let elected = dev.connect(1).call(2, &balance).replica_election_results;
        assert!(
            elected.iter().all(|it| it.partition_result.is_empty()),
            "{elected:?}"
        );
        leader = node;
    }
}

#[test]
fn a_move_waits_for_a_slow_follower_while_another_is_frozen() {
    skip_unless_barnabas!();
    let options = [
        "broker.session.timeout.ms=600000",
        "replica.fetch.min.bytes=1000000",
        "replica.fetch.wait.max.ms=300",
    ];
    let dev = DevCluster::start_with(3, options.map(|it| ["--override", it]).as_flattened());
    dev.create_topic_on("t", &[1, 2, 3]);
    let mut first = dev.connect(1);
    first.produce("t", -1, &[b"everywhere"]);
    dev.post("/nodes/3/stop", r#"{"mode":"freeze"}"#);
    first.produce("t", 1, &[b"acknowledged by the leader alone"]);
    move_to(&dev, "t", 2);
    dev.post("/nodes/3/start", "{}");
    assert_eq!(dev.connect(2).fetch("t", 0).len(), 2);
}

#[test]
fn no_acknowledged_record_is_lost_while_the_only_replica_moves() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    dev.create_topic_on("t", &[1]);
    let is_done = AtomicBool::new(false);
    let acknowledged = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut clients = [1, 2, 3].map(|id| dev.connect(id));
            let mut acknowledged = Vec::new();
            for n in (0..20_000).take_while(|n| *n < 3 || !is_done.load(Ordering::Relaxed)) {
                if clients[n % 3].try_produce("t", n.to_string().as_bytes()) == 0 {
                    acknowledged.push(n.to_string());
                }
            }
            acknowledged
        });
        for node in [2, 3, 1, 2] {
            assert_eq!(move_to(&dev, "t", node), json!([node]));
        }
        is_done.store(true, Ordering::Relaxed);
        writer.join().unwrap()
    });
    let mut stored = read_committed(&mut dev.connect(2), "t", 0)
        .values
        .into_iter();
    assert!(!acknowledged.is_empty());
    for value in acknowledged {
        assert!(stored.any(|it| it == value), "{value} is lost");
    }
}

#[test]
fn impossible_moves_are_refused() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    dev.create_topic_on("down", &[3]);
    dev.create_topic_on("t", &[3, 1]);
    dev.post("/nodes/3/stop", r#"{"mode":"crash"}"#);
    for (body, status, code) in [
        (r#"{"node":1}"#, 400, "invalid_request"),
        (r#"{"topic":"t","node":1}"#, 400, "invalid_request"),
        (r#"{"group":"","node":1}"#, 400, "invalid_request"),
        (
            r#"{"group":"g","transactional_id":"x","node":1}"#,
            400,
            "invalid_request",
        ),
        (r#"{"topic":"t","partition":1,"node":1}"#, 404, "not_found"),
        (r#"{"topic":"t","partition":0,"node":0}"#, 404, "not_found"),
        (
            r#"{"topic":"t","partition":0,"node":3}"#,
            409,
            "not_running",
        ),
        (
            r#"{"topic":"down","partition":0,"node":1}"#,
            409,
            "not_movable",
        ),
    ] {
        dev.call("POST", "/leaders", body)
            .expect_error(status, code);
    }
    assert_eq!(move_to(&dev, "t", 2), json!([2, 1]));
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::tools::start_python_script_at;
    use protocol_tests::transactions::TransactionVersion::V2;
    use protocol_tests::transactions::{
        GROUP, TRANSACTION, TransactionalProducer, find_coordinator, stable_offset,
    };
    use protocol_tests::wait::LIMIT;

    use super::*;

    #[test]
    fn coordinators_move_with_their_offsets_members_and_transactions() {
        skip_unless_barnabas!();
        let dev = DevCluster::start(3);
        let move_both = |node: i32| {
            dev.post("/leaders", json!({"group": "g", "node": node}));
            dev.post("/leaders", json!({"transactional_id": "x", "node": node}));
            for mut client in [1, 2, 3].map(|id| dev.connect(id)) {
                assert_eq!(find_coordinator(&mut client, GROUP, "g"), node);
                assert_eq!(find_coordinator(&mut client, TRANSACTION, "x"), node);
            }
            dev.connect(node)
        };
        dev.create_topic_on("t", &[1]);
        let mut producer = TransactionalProducer::init(&mut move_both(1), "x", V2);
        let arguments = ["t", "g", "session.timeout.ms=120000"];
        let member = start_python_script_at("confluent_member.py", &dev.bootstrap, &arguments);
        for (node, offset) in [(2, 1), (3, 3)] {
            producer.send(&mut dev.connect(1), "t", 0, "v");
            producer.commit(&mut move_both(node));
            member.wait_for_line(
                0,
                |line| line.ends_with(&format!("committed 0 {offset}")),
                LIMIT,
            );
        }
        assert_eq!(stable_offset(&mut move_both(1), "g", "t"), Some(3));
        assert!(!member.output().contains("revoked"), "{}", member.output());
    }
}
