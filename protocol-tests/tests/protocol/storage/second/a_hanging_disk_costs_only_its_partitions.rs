//! Writes that do not return, in one directory of a node and on each role of a cluster. The simulation
//! checks how soon other nodes take over.

use std::path::{Path, PathBuf};

use kafka_protocol::messages::{FetchResponse, OffsetCommitResponse, ProduceResponse};
use protocol_tests::cluster::{Cluster, create_request_on};
use protocol_tests::health::HttpServer;
use protocol_tests::log_dirs::{
    checkpoint_offset, files_below, move_replica, names_in, other_dir, prepare_with_two_log_dirs,
    utf8,
};
use protocol_tests::metrics::commit;
use protocol_tests::slow_disk::HeldCalls;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::topics::{
    BROKER, alter_option, create_topic, delete_records, delete_topic, set_option,
};
use protocol_tests::wire::{Connection, commit_request, fetch, frame, metadata, produce};
use protocol_tests::{Broker, skip_unless_barnabas};

const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const KAFKA_STORAGE_ERROR: i16 = 56;
const WRITES: &str = "pwrite64,pwritev,write";
const SYNCS: &str = "fsync,fdatasync";
const SOON_STUCK: [(&str, &str); 2] = [("replica.lag.time.max.ms", "5000"), SHORT_SESSION];
const HANGS: &str = "the disk of a directory does not respond";

fn hold(node: &Broker, calls: &str, dir: &Path) -> HeldCalls {
    let mut files = files_below(dir);
    files.retain(|it| it.extension().is_some_and(|it| it == "log"));
    assert!(!files.is_empty(), "{} has no log", dir.display());
    HeldCalls::start(node, calls, &files)
}

fn begin_produce(node: &Broker, topic: &str) -> Connection {
    let mut client = Connection::open(node);
    client
        .send(&frame(9, 1, &produce(topic, 1, &[b"held"])))
        .unwrap();
    client
}

fn finish_produce(client: &mut Connection) -> i16 {
    let (_, response): (_, ProduceResponse) = client.receive_response(9);
    response.responses[0].partition_responses[0].error_code
}

/// A node with the topic `good` in its first directory, and `bad` and `worse` in the other one.
fn start_node(options: &[(&str, &str)]) -> (Broker, HttpServer, Connection) {
    let mut node = prepare_with_two_log_dirs(options);
    let http = HttpServer::enable(&mut node);
    node.restart();
    let mut client = Connection::open(&node);
    for (topic, dir) in [
        ("good", node.log_dir()),
        ("bad", other_dir(&node)),
        ("worse", other_dir(&node)),
    ] {
        move_replica(&mut client, topic, utf8(&dir));
        create_topic(&mut client, topic, &[]);
        client.produce(topic, 1, &[b"first"]);
    }
    (node, http, client)
}

#[test]
fn connections_metadata_and_retention_continue_during_a_pause() {
    skip_unless_barnabas!();
    let (node, http, mut client) = start_node(&[
        ("log.retention.check.interval.ms", "100"),
        ("log.initial.task.delay.ms", "0"),
        ("replica.high.watermark.checkpoint.interval.ms", "100"),
    ]);
    let mut others = [(); 8].map(|()| Connection::open(&node));
    others.iter_mut().for_each(Connection::check_api_versions);
    let held = hold(&node, WRITES, &other_dir(&node));
    let mut waiting = ["bad", "worse"].map(|topic| begin_produce(&node, topic));
    for _ in 0..2 {
        for other in &mut others {
            other.produce("good", -1, &[b"more"]);
        }
    }
    assert!(node.wait_for_log(HANGS).contains(utf8(&other_dir(&node))));
    assert_eq!(client.fetch("bad", 0).len(), 1);
    set_option(&mut client, "bad", "max.message.bytes", "500");
    for topic in ["a", "b", "c"] {
        create_topic(&mut client, topic, &[]);
        client.produce(topic, -1, &[b"new"]);
    }
    set_option(&mut client, "good", "retention.ms", "1");
    node.wait_until("retention continues", || client.start_offset("good") == 17);
    node.wait_until("checkpoints continue", || {
        checkpoint_offset(&node, "replication-offset-checkpoint", "c") == 1
    });
    assert!(http.get("/readyz").starts_with("200"));
    held.release();
    assert_eq!(waiting.each_mut().map(finish_produce), [0, 0]);
    node.wait_until("the option takes effect", || {
        client.try_produce("bad", &[0; 600]) != 0
    });
}

#[test]
fn a_stuck_directory_is_named_refuses_writes_and_returns() {
    skip_unless_barnabas!();
    let (node, http, mut client) = start_node(&SOON_STUCK);
    let dir = other_dir(&node);
    let held = hold(&node, WRITES, &dir);
    let mut first = begin_produce(&node, "bad");
    node.wait_for_log(HANGS);
    let mut later = Vec::from_iter((0..200).map(|_| begin_produce(&node, "bad")));
    for client in &mut later {
        assert_eq!(finish_produce(client), KAFKA_STORAGE_ERROR);
    }
    let threads = names_in(format!("/proc/{}/task", node.process().pid()).as_ref()).len();
    let cores = std::thread::available_parallelism().unwrap().get();
    assert!(threads < 100 + 3 * cores, "{threads} threads");
    http.wait_for(
        "/readyz",
        &format!("disk: the directory {} is stuck", utf8(&dir)),
    );
    let state = |value| {
        format!(
            "barnabas_directory_state{{logDirectory=\"{}\"}} {value}",
            utf8(&dir)
        )
    };
    http.wait_for("/metrics", &state(3));
    client.produce("good", -1, &[b"more"]);
    held.release();
    assert_eq!(finish_produce(&mut first), 0);
    http.wait_for("/metrics", &state(0));
    assert_eq!(client.produce("bad", -1, &[b"third"]), 2);
}

#[test]
fn a_topic_that_is_replaced_during_a_hang_gets_nothing_of_the_old_one() {
    skip_unless_barnabas!();
    let (mut node, _, mut client) =
        start_node(&[("log.flush.start.offset.checkpoint.interval.ms", "100")]);
    assert_eq!(delete_records(&mut client, "bad", 1), (0, 1));
    let held = hold(&node, WRITES, &other_dir(&node));
    let _waiting = begin_produce(&node, "bad");
    node.wait_for_log(HANGS);
    delete_topic(&mut client, "bad");
    client.create_topic("bad", 1);
    held.release();
    node.wait_until("the new topic works", || {
        client.try_produce("bad", b"new") == 0
    });
    node.kill();
    node.restart();
    assert_eq!(Connection::open(&node).fetch("bad", 0), [(0, "new".into())]);
}

#[test]
fn a_hanging_commit_holds_up_no_producer() {
    skip_unless_barnabas!();
    let (node, _, mut client) = start_node(&[("offsets.topic.num.partitions", "1")]);
    move_replica(&mut client, "__consumer_offsets", utf8(&other_dir(&node)));
    commit(&mut client, "g", "good", 0);
    let held = hold(&node, WRITES, &other_dir(&node));
    let waiting = [(); 4].map(|()| {
        let mut member = Connection::open(&node);
        member
            .send(&frame(8, 1, &commit_request("g", "good", 1)))
            .unwrap();
        member
    });
    node.wait_for_log(HANGS);
    for mut producer in [(); 4].map(|()| Connection::open(&node)) {
        producer.produce("good", -1, &[b"more"]);
    }
    held.release();
    for mut member in waiting {
        let (_, response): (_, OffsetCommitResponse) = member.receive_response(8);
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    }
}

#[test]
fn a_file_that_does_not_open_holds_up_only_its_readers() {
    skip_unless_barnabas!();
    let (mut node, _, mut client) = start_node(&[("log.segment.bytes", "1048576")]);
    // A start opens only the last segment.
    for _ in 0..3 {
        client.produce("bad", 1, &[&vec![0; 600_000]]);
    }
    node.stop();
    node.restart();
    let held = hold(&node, "?open,openat", &other_dir(&node));
    let cores = std::thread::available_parallelism().unwrap().get();
    let mut readers = Vec::new();
    for _ in 0..2 * cores + 1 {
        let mut reader = Connection::open(&node);
        reader.send(&frame(11, 1, &fetch("bad", 0))).unwrap();
        readers.push(reader);
        Connection::open(&node).produce("good", -1, &[b"more"]);
    }
    held.release();
    for mut reader in readers {
        let (_, response): (_, FetchResponse) = reader.receive_response(11);
        assert_eq!(response.responses[0].partitions[0].high_watermark, 4);
    }
}

#[test]
fn metadata_continues_while_the_deletion_of_a_damaged_log_hangs() {
    skip_unless_barnabas!();
    let (mut node, _, _) = start_node(&[]);
    node.stop();
    let log = [other_dir(&node).join("bad-0")];
    std::fs::write(log[0].join("partition.metadata"), "version: 0\ntopic_").unwrap();
    node.restart();
    node.wait_for_log("a log is damaged");
    let held = HeldCalls::start(&node, "/^rename", &log);
    let mut client = Connection::open(&node);
    delete_topic(&mut client, "bad");
    node.wait_for_log(HANGS);
    create_topic(&mut client, "new", &[]);
    client.produce("new", -1, &[b"first"]);
    held.release();
    node.wait_until("the log is deleted", || !log[0].exists());
}

#[test]
fn a_move_to_a_hanging_disk_leaves_its_source_working() {
    skip_unless_barnabas!();
    let (node, _, mut client) = start_node(&[]);
    let source = node.log_dir();
    let target = other_dir(&node);
    let set_rate = |client: &mut Connection, rate| {
        let name = "replica.alter.log.dirs.io.max.bytes.per.second";
        assert_eq!(alter_option(client, (BROKER, "1"), name, rate), 0);
    };
    set_rate(&mut client, Some("1"));
    for _ in 0..10 {
        client.produce("good", 1, &[&vec![0; 500_000]]);
    }
    assert_eq!(move_replica(&mut client, "good", utf8(&target)), 0);
    let held = hold(&node, WRITES, &target);
    set_rate(&mut client, None);
    assert!(node.wait_for_log(HANGS).contains(utf8(&target)));
    assert_eq!(
        move_replica(&mut client, "good", utf8(&source)),
        KAFKA_STORAGE_ERROR
    );
    client.produce("good", -1, &[b"more"]);
    delete_topic(&mut client, "good");
    create_topic(&mut client, "new", &[]);
    client.produce("new", -1, &[b"first"]);
    held.release();
    node.wait_until("the log is deleted", || !log_of(&node, "good").exists());
}

/// Three combined nodes. The first returned one leads the topic `led` and follows in `followed`.
fn start_cluster(is_controller: bool) -> (Cluster, [i32; 3]) {
    let cluster = Cluster::start_combined(3, &SOON_STUCK);
    let first = cluster.active_controller() + i32::from(!is_controller);
    let [a, b, c] = [2, 3, 4].map(|it| (first + it) % 3 + 1);
    for (topic, replicas) in [("led", [a, b, c]), ("followed", [b, c, a])] {
        cluster.create_topic_on(topic, &[&replicas], &[]);
        cluster.write(topic, &["before"]);
    }
    (cluster, [a, b, c])
}

fn log_of(node: &Broker, topic: &str) -> PathBuf {
    node.log_dir().join(format!("{topic}-0"))
}

fn write_without(cluster: &Cluster, victim: i32, other: i32) {
    for topic in ["led", "followed"] {
        cluster.wait_for("the others take a write", || {
            let state = cluster.partitions_at(other, topic)?.remove(0);
            let leader = (state.leader > 0 && state.leader != victim).then_some(state.leader)?;
            let response = cluster.try_call(leader, 9, &produce(topic, -1, &[b"during"]))?;
            let code = response.responses[0].partition_responses[0].error_code;
            (code == 0 && !state.isr.contains(&victim)).then_some(())
        });
    }
}

fn expect_values(cluster: &Cluster, topic: &str, values: &[&str]) {
    cluster.wait_until_in_sync(topic);
    assert_eq!(cluster.equal_replicas(topic).values(), values);
}

#[test]
fn a_leader_hands_over_and_does_not_acknowledge_its_late_write() {
    skip_unless_barnabas!();
    let (cluster, [a, b, _]) = start_cluster(false);
    let held = hold(cluster.node(a), WRITES, &log_of(cluster.node(a), "led"));
    let mut waiting = begin_produce(cluster.node(a), "led");
    write_without(&cluster, a, b);
    assert_ne!(cluster.leader("led", 0), a);
    held.release();
    assert_eq!(finish_produce(&mut waiting), NOT_LEADER_OR_FOLLOWER);
    expect_values(&cluster, "led", &["before", "during"]);
}

#[test]
fn the_controller_works_while_its_follower_hangs() {
    skip_unless_barnabas!();
    let (cluster, [a, b, _]) = start_cluster(true);
    let held = hold(
        cluster.node(a),
        WRITES,
        &log_of(cluster.node(a), "followed"),
    );
    cluster.connect(b).produce("followed", 1, &[b"held"]);
    write_without(&cluster, a, b);
    held.release();
    expect_values(&cluster, "followed", &["before", "held", "during"]);
}

fn hold_metadata(is_controller: bool, calls: &str) {
    let (cluster, [a, b, c]) = start_cluster(is_controller);
    let held = hold(
        cluster.node(a),
        calls,
        &log_of(cluster.node(a), "__cluster_metadata"),
    );
    cluster.wait_for("a topic is created", || {
        cluster.try_call(b, 7, &create_request_on("new", &[&[b, c]], &[]));
        cluster.partitions_at(b, "new")
    });
    write_without(&cluster, a, b);
    cluster.node(a).wait_for_log("refuses clients");
    cluster.wait_until("no client gets outdated metadata", || {
        cluster.try_call(a, 9, &metadata("led")).is_none()
    });
    held.release();
    expect_values(&cluster, "led", &["before", "during"]);
}

#[test]
fn a_controller_whose_write_hangs_is_replaced() {
    skip_unless_barnabas!();
    hold_metadata(true, WRITES);
}

#[test]
fn a_controller_whose_sync_hangs_is_replaced() {
    skip_unless_barnabas!();
    hold_metadata(true, SYNCS);
}

#[test]
fn a_broker_that_cannot_store_metadata_is_fenced() {
    skip_unless_barnabas!();
    hold_metadata(false, WRITES);
}
