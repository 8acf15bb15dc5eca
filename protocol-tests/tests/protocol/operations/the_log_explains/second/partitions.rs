//! Leaders, in-sync replicas, reassignments, the active controller, and states that last.

use std::fs;
use std::time::Duration;

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{move_replica, other_dir, prepare_with_two_log_dirs, utf8};
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::topics::{BROKER, alter_option, create_topic, delete_topic, set_option};
use protocol_tests::wait::{LIMIT, pause, wait_until};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};
use serde_json::json;

use crate::operations::the_log_explains::{
    expect_line, find_all, has_fields, lines, parse, reassign, start_cluster_with_json,
    start_with_json, use_json,
};

const NO_CONTROLLER: &str = "this node has no active controller: a majority of the controllers is down \
    or unreachable, so no leader is elected and no metadata changes";
const OFFLINE: &str = "partitions are offline: they have no leader";
const BELOW_MINIMUM: &str = "partitions are below min.insync.replicas: writes with acks=all fail";
const REASSIGNING: &str = "partitions are being reassigned";
const LEADER_CHANGED: &str = "the leader of a partition has changed";

/// The log compares the metadata every 50 ms, and has no line for a change of a topic that is new to it.
const UNTIL_COMPARED: Duration = Duration::from_secs(1);

/// No session expires in these tests, and leaders move only after failures.
const OPTIONS: &[(&str, &str)] = &[
    ("broker.session.timeout.ms", "120000"),
    ("broker.heartbeat.interval.ms", "300"),
    ("auto.leader.rebalance.enable", "false"),
];

#[test]
fn the_failure_and_the_return_of_a_broker_are_explained() {
    skip_unless_barnabas!();
    let mut cluster = start_cluster_with_json(Cluster::prepare_three_brokers(OPTIONS));
    cluster.create_topic_on("pair", &[&[2, 1]], &[("min.insync.replicas", "2")]);
    cluster.create_topic_on("single", &[&[2]], &[]);
    cluster.create_topic_on("moved", &[&[1]], &[]);
    cluster.write("moved", &["a", "b", "c"]);
    pause(UNTIL_COMPARED);
    expect_line(
        cluster.node(1),
        json!({"message": "another node is the active controller", "controller": 4}),
    );

    cluster.stop(2);
    reassign(&mut cluster.connect(1), "moved", Some(&[2]));
    let broker = cluster.node(1);
    let controller = cluster.node(4);
    let reason = "the old leader is shutting down";
    for node in [broker, controller] {
        expect_line(
            node,
            json!({"message": LEADER_CHANGED, "partition": "pair-0", "old_leader": 2, "leader": 1, "reason": reason}),
        );
        expect_line(
            node,
            json!({"message": BELOW_MINIMUM, "partitions": 1, "names": "pair-0"}),
        );
        expect_line(
            node,
            json!({"message": "the reassignment of a partition begins", "adding": "2", "removing": "1"}),
        );
    }
    expect_line(
        controller,
        json!({"message": "a partition has lost its leader", "partition": "single-0", "level": "WARN"}),
    );
    expect_line(
        controller,
        json!({"message": OFFLINE, "partitions": 1, "names": "single-0", "needed_brokers": "2"}),
    );
    expect_line(
        broker,
        json!({"message": REASSIGNING, "replicas_left": 1, "records_left": 3}),
    );
    // Each node has its own timer, and logs the end of a state only after it has logged the state.
    expect_line(controller, json!({"message": REASSIGNING}));
    assert_eq!(find_all(broker, &json!({"partition": "single-0"})).len(), 0);

    cluster.restart(2);
    let controller = cluster.node(4);
    expect_line(
        controller,
        json!({"message": "a partition has a leader again", "partition": "single-0", "leader": 2}),
    );
    expect_line(
        controller,
        json!({"message": "the ISR of a partition has grown", "partition": "pair-0", "old_isr": "1"}),
    );
    expect_line(
        controller,
        json!({"message": "the reassignment of a partition has ended", "replicas": "2"}),
    );
    for end in [
        "no partition is offline any more",
        "no partition is below its minimum any more",
        "all reassignments have ended",
    ] {
        let line = expect_line(controller, json!({"message": end}));
        assert!(line["seconds"].as_u64() >= Some(5), "{line}");
    }
}

#[test]
fn a_healthy_node_that_is_alone_logs_no_lasting_state() {
    skip_unless_barnabas!();
    let broker = start_with_json(&[]);
    Connection::open(&broker).create_topic_with_leaders("t", 1);
    // A lasting state is first logged after five seconds.
    pause(Duration::from_secs(7));
    let mut warnings = find_all(&broker, &json!({"level": "WARN"}));
    warnings.retain(|line| line["logger"] != "barnabas::server::dirs");
    assert!(warnings.is_empty(), "{warnings:?}");
}

#[test]
fn a_batch_that_a_crash_has_torn_is_a_warning() {
    skip_unless_barnabas!();
    let mut broker = start_with_json(&[]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    let file = broker.log_dir().join("t-0/00000000000000000000.log");
    client.produce("t", -1, &[b"whole"]);
    let whole = fs::read(&file).unwrap().len();
    client.produce("t", -1, &[b"torn"]);
    broker.kill();
    fs::write(&file, &fs::read(&file).unwrap()[..whole + 65]).unwrap();
    broker.restart();
    expect_line(
        &broker,
        json!({"level": "WARN", "file": utf8(&file), "offset": 1, "bytes": 65}),
    );
}

#[test]
fn an_unclean_election_is_a_warning() {
    skip_unless_barnabas!();
    let mut cluster = start_cluster_with_json(Cluster::prepare_three_brokers(OPTIONS));
    cluster.create_topic_on(
        "t",
        &[&[1, 2]],
        &[("unclean.leader.election.enable", "true")],
    );
    cluster.stop(2);
    cluster.wait_for_isr("t", &[1]);
    cluster.stop(1);
    cluster.restart(2);
    let message = "unclean election: records that the new leader lacks are lost";
    expect_line(
        cluster.node(4),
        json!({"message": message, "level": "WARN", "partition": "t-0", "leader": 2}),
    );
}

#[test]
fn a_leader_that_survives_its_quorum_reports_the_outage() {
    skip_unless_barnabas!();
    check_outage(0);
}

/// Ends two of three nodes. The survivor has this index in a list that begins with the leader.
fn check_outage(survivor: usize) {
    let nodes = [(BrokerKind::Barnabas, Roles::Both); 3];
    let mut cluster = start_cluster_with_json(Cluster::prepare(&nodes, &[SHORT_SESSION]));
    let active = cluster.active_controller();
    let mut ids = cluster.ids();
    ids.sort_by_key(|id| *id != active);
    for id in &ids[1..] {
        let message = "another node is the active controller";
        expect_line(
            cluster.node(*id),
            json!({"message": message, "controller": active}),
        );
    }
    let survivor = ids.remove(survivor);
    cluster.stop(ids[1]);
    let from = cluster.node(survivor).process().line_count();
    cluster.kill(ids[0]);
    let expect_new_line = |node: &Broker, message: &str| {
        let is_wanted = |line: &str| has_fields(&parse(line), &json!({"message": message}));
        node.process().wait_for_line(from, is_wanted, LIMIT);
    };
    expect_new_line(cluster.node(survivor), NO_CONTROLLER);
    cluster.restart(ids[1]);
    let survivor = cluster.node(survivor);
    expect_new_line(survivor, "this node has an active controller again");
    assert!(!survivor.output().contains("its log has the cause"));
}

#[test]
fn a_slow_move_shows_what_is_left_and_a_failed_directory_is_repeated() {
    skip_unless_barnabas!();
    let mut broker = prepare_with_two_log_dirs(&[]);
    use_json(&mut broker);
    broker.restart();
    let mut client = Connection::open(&broker);
    let other = other_dir(&broker);
    for topic in ["moved", "failing"] {
        create_topic(&mut client, topic, &[]);
    }
    let value = vec![b'x'; 600_000];
    for _ in 0..40 {
        assert_eq!(client.try_produce("moved", &value), 0);
    }
    let rate = "replica.alter.log.dirs.io.max.bytes.per.second";
    assert_eq!(
        alter_option(&mut client, (BROKER, "1"), rate, Some("500000")),
        0
    );
    assert_eq!(move_replica(&mut client, "moved", utf8(&other)), 0);
    let line = expect_line(
        &broker,
        json!({"message": "a replica is being copied to another log directory"}),
    );
    let bytes = |name: &str| line[name].as_u64().unwrap();
    assert_eq!((bytes("bytes_done") + bytes("bytes_left")) / 600_000, 40);

    // Open files can still be used, but a new segment cannot be created.
    set_option(&mut client, "failing", "segment.bytes", "1048576");
    fs::rename(&other, broker.directory().join("aside")).unwrap();
    wait_until("the directory fails", || {
        client.try_produce("failing", &value) != 0
    });
    let line = expect_line(&broker, json!({"dirs": other, "level": "ERROR"}));
    assert!(line["seconds"].as_u64() >= Some(60), "{line}");
}

mod release {
    use super::*;

    #[test]
    fn many_partitions_give_few_lines_when_a_broker_is_killed() {
        skip_unless_barnabas!();
        let count =
            std::env::var("PROTOCOL_TESTS_PARTITIONS").map_or(600, |it| it.parse().unwrap());
        let mut cluster = Cluster::prepare_three_brokers(OPTIONS);
        // The requests that the controller logs show when it watches a broker for its exit.
        cluster.log_requests();
        let mut cluster = start_cluster_with_json(cluster);
        cluster.wait_until_watched(1);
        let replicas = vec![&[1, 2][..]; count];
        for (index, part) in replicas.chunks(5000).enumerate() {
            cluster.create_topic_on(&format!("t{index}"), part, &[]);
        }
        pause(UNTIL_COMPARED);
        cluster.kill(1);
        let controller = cluster.node(4);
        expect_line(
            controller,
            json!({"message": "fencing a broker because its process has ended", "broker": 1}),
        );
        expect_line(
            controller,
            json!({"message": LEADER_CHANGED, "reason": "the old leader is fenced"}),
        );
        expect_line(
            controller,
            json!({"message": format!("summary: {LEADER_CHANGED}"), "omitted": count - 10}),
        );
        cluster.restart(1);
        for index in 0..count.div_ceil(5000) {
            cluster.wait_until_in_sync(&format!("t{index}"));
            delete_topic(&mut cluster.connect(2), &format!("t{index}"));
        }
        for id in cluster.ids() {
            cluster.stop(id);
            let mut lines = lines(cluster.node(id));
            lines.retain(|line| line["level"] != "DEBUG");
            println!("node {id}: {} lines", lines.len());
            assert!(lines.len() < 250, "{lines:#?}");
        }
    }

    #[test]
    fn a_follower_that_survives_its_quorum_reports_the_outage() {
        skip_unless_barnabas!();
        check_outage(1);
    }
}
