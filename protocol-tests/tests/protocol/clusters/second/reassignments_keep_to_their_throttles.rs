//! Throttled reassignments: their duration, the stock tool, new targets, cancellations and kills.
//!
//! A busy machine can only slow a move, so these tests check the shortest duration. The simulation
//! checks the longest, and so do the measurements at the end of this file, on a quiet machine.

use std::fs;
use std::time::{Duration, Instant};

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest,
};
use protocol_tests::BrokerKind::{self, ApacheKafka, Barnabas};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::utf8;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::replicas::PATIENT;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::stock::StockTools;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::topics::{BROKER, TOPIC, alter_option};
use protocol_tests::wait::pause;
use protocol_tests::wire::{Connection, topic_name};

const INVALID_REPLICA_ASSIGNMENT: i16 = 39;
const NO_REASSIGNMENT_IN_PROGRESS: i16 = 85;

const LEADER: &[&str] = &["leader"];
const FOLLOWER: &[&str] = &["follower"];
const BOTH: &[&str] = &["leader", "follower"];

/// Apache Kafka exceeds a rate by one fetch, so fetches must be small beside the moved data.
const SMALL_FETCHES: (&str, &str) = ("replica.fetch.max.bytes", "65536");

#[test]
fn a_move_is_not_quicker_than_the_rate_of_either_side() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(PATIENT);
    let metrics = [1, 2].map(|id| MetricsEndpoint::enable(cluster.node_mut(id)));
    cluster.start_all();
    cluster.create_topic_on("in-sync", &[&[1, 2]], &[]);
    throttle(&cluster, "in-sync", BOTH, None);
    cluster.wait_until("each broker measures its own side", || {
        cluster.write("in-sync", &["a"]);
        let is_measured = metrics.map(MetricsEndpoint::scrape).map(|scrape| {
            let series = |side| format!("kafka_server_{side}replication_byte_rate");
            ["leader", "follower"].map(|side| scrape.value(&series(side)) > 0.0)
        });
        is_measured == [[true, false], [false, true]]
    });
    for sides in [LEADER, FOLLOWER] {
        let share = time_move(&cluster, (1, 2), sides, 2);
        assert!(share > 0.8, "{sides:?}: {share}");
    }
}

#[test]
fn a_running_reassignment_takes_a_new_target_and_can_be_cancelled() {
    let cluster = Cluster::start_three_brokers(&[PATIENT, &[SMALL_FETCHES]].concat());
    cluster.create_topic_on("t", &[&[1]], &[]);
    fill(&cluster, "t", 1, 100);
    throttle(&cluster, "t", BOTH, Some(1));
    let unknown =
        "The manual partition assignment includes broker 9, but no such broker is registered.";
    assert_eq!(
        try_reassign(&cluster, "t", Some(&[2, 9])),
        (INVALID_REPLICA_ASSIGNMENT, unknown.to_owned())
    );
    assert_eq!(
        try_reassign(&cluster, "t", None).0,
        NO_REASSIGNMENT_IN_PROGRESS
    );

    reassign(&cluster, "t", Some(&[2]));
    assert_eq!(ongoing(&cluster), Some([vec![2, 1], vec![2], vec![1]]));
    // The replica that the first target has added counts as an old one from now on.
    reassign(&cluster, "t", Some(&[3]));
    assert_eq!(
        ongoing(&cluster),
        Some([vec![3, 1, 2], vec![3], vec![1, 2]])
    );
    reassign(&cluster, "t", None);
    assert_eq!(ongoing(&cluster), None);
    cluster.wait_for_partitions("t", |it| it[0].replicas == [1, 2] && it[0].isr == [1]);

    // A trailing comma is valid, and the list no longer has the replicas of the leader or follower.
    for side in BOTH {
        let name = format!("{side}.replication.throttled.replicas");
        let mut client = cluster.connect(1);
        assert_eq!(
            alter_option(&mut client, (TOPIC, "t"), &name, Some("0:3,1:2,")),
            0
        );
    }
    cluster.wait_for_isr("t", &[1, 2]);
}

#[test]
fn a_throttled_move_outlasts_kills_and_logs_its_progress() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(&[SHORT_SESSION]);
    cluster.create_topic_on("t", &[&[1]], &[]);
    let bytes = fill(&cluster, "t", 1, 50);
    throttle(&cluster, "t", BOTH, Some(1));
    reassign(&cluster, "t", Some(&[2]));
    cluster.wait_until("the copy begins", || log_bytes(&cluster, 2, "t") > 0);
    // The controller, the new replica and the leader.
    for id in [4, 2, 1] {
        cluster.kill(id);
        cluster.restart(id);
    }
    assert_eq!(ongoing(&cluster), Some([vec![2, 1], vec![2], vec![1]]));
    let progress = cluster.node(1).wait_for_log("records_left=");
    assert!(progress.contains("replicas_left=1"), "{progress}");
    assert!(log_bytes(&cluster, 2, "t") < bytes / 2);

    throttle(&cluster, "t", BOTH, None);
    cluster.wait_for_partitions("t", |states| states[0].replicas == [2]);
    assert_eq!(log_bytes(&cluster, 2, "t"), bytes);
    cluster.node(1).wait_for_log("all reassignments have ended");
}

const VALUE_BYTES: usize = 16_000;
/// The rate of timed moves in bytes a second.
const RATE: u64 = 1_000_000;

/// Starts Barnabas as node 1 and as the controller, and a broker of this kind as node 2.
fn start_pair(other: BrokerKind) -> Cluster {
    let nodes = [(Barnabas, Roles::Both), (other, Roles::Broker)];
    Cluster::start(&nodes, PATIENT)
}

/// Moves a new partition that [`RATE`] allows in about `seconds`. Returns its time as a share of the
/// time that the rate implies.
fn time_move(cluster: &Cluster, (from, to): (i32, i32), sides: &[&str], seconds: u64) -> f64 {
    let topic = format!("{from}-{to}-{}", sides.join("-"));
    cluster.create_topic_on(&topic, &[&[from]], &[]);
    let bytes = fill(cluster, &topic, from, seconds * RATE / VALUE_BYTES as u64);
    throttle(cluster, &topic, sides, Some(RATE));
    let began = Instant::now();
    reassign(cluster, &topic, Some(&[to]));
    cluster.wait_for_partitions(&topic, |states| states[0].replicas == [to]);
    let took = began.elapsed();
    assert_eq!(log_bytes(cluster, to, &topic), bytes);
    throttle(cluster, &topic, sides, None);
    took.as_secs_f64() * RATE as f64 / bytes as f64
}

/// Writes batches of one record, and returns the size of the log.
fn fill(cluster: &Cluster, topic: &str, leader: i32, batches: u64) -> u64 {
    let mut producer = cluster.connect(leader);
    for _ in 0..batches {
        producer.produce(topic, -1, &[&[b'x'; VALUE_BYTES]]);
    }
    log_bytes(cluster, leader, topic)
}

/// The size of a replica, or 0 if the broker has none.
fn log_bytes(cluster: &Cluster, id: i32, topic: &str) -> u64 {
    let segment = format!("{topic}-0/00000000000000000000.log");
    fs::metadata(cluster.node(id).log_dir().join(segment)).map_or(0, |file| file.len())
}

/// Throttles all replicas of a topic, and sets or removes the rate of all brokers.
fn throttle(cluster: &Cluster, topic: &str, sides: &[&str], rate: Option<u64>) {
    let mut client = cluster.connect(1);
    let rate = rate.map(|it| it.to_string());
    for side in sides {
        let name = |what| format!("{side}.replication.throttled.{what}");
        let codes = [
            alter_option(&mut client, (TOPIC, topic), &name("replicas"), Some("*")),
            alter_option(&mut client, (BROKER, ""), &name("rate"), rate.as_deref()),
        ];
        assert_eq!(codes, [0, 0]);
    }
}

#[track_caller]
fn reassign(cluster: &Cluster, topic: &str, target: Option<&[i32]>) {
    assert_eq!(try_reassign(cluster, topic, target), (0, String::new()));
}

/// Starts or cancels the reassignment of partition 0. Returns the error code and the message.
fn try_reassign(cluster: &Cluster, topic: &str, target: Option<&[i32]>) -> (i16, String) {
    let target = target.map(|ids| ids.iter().copied().map(BrokerId).collect());
    let moved = ReassignableTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![ReassignablePartition::default().with_replicas(target)]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![moved]);
    let response = Connection::open(cluster.any_broker()).call(0, &request);
    let row = &response.responses[0].partitions[0];
    let message = row.error_message.as_deref().unwrap_or_default();
    (row.error_code, message.to_owned())
}

/// All, the added and the removed replicas of the only reassignment.
fn ongoing(cluster: &Cluster) -> Option<[Vec<i32>; 3]> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let list = || {
        cluster
            .try_call(1, 0, &request)
            .filter(|it| it.error_code == 0)
    };
    let mut response = cluster.wait_for("reassignments are listed", list);
    let row = response.topics.pop()?.partitions.pop()?;
    let lists = [row.replicas, row.adding_replicas, row.removing_replicas];
    Some(lists.map(|ids| ids.into_iter().map(|id| id.0).collect()))
}

mod release {
    use super::*;

    #[test]
    fn throttles_hold_against_a_broker_of_apache_kafka() {
        skip_unless_barnabas!();
        let cluster = start_pair(ApacheKafka);
        for (path, sides) in [((1, 2), LEADER), ((2, 1), FOLLOWER)] {
            let share = time_move(&cluster, path, sides, 2);
            assert!(share > 0.8, "{sides:?}: {share}");
        }
    }

    #[test]
    fn the_stock_tool_throttles_cancels_and_speeds_up_a_move() {
        // At a rate of 1, Apache Kafka does not begin the copy while a follower is in sync.
        skip_unless_barnabas!();
        let mut tools = StockTools::start();
        let cluster = Cluster::start_three_brokers(&[PATIENT, &[SMALL_FETCHES]].concat());
        cluster.create_topic_on("t", &[&[1, 2]], &[]);
        let bytes = fill(&cluster, "t", 1, 100);
        let plan = cluster.node(1).directory().join("plan.json");
        let json = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,3]}]}"#;
        fs::write(&plan, json).unwrap();
        let mut run = |arguments: &str, expected: &[&str]| {
            let mut all = vec!["--reassignment-json-file", utf8(&plan)];
            all.extend(arguments.split(' '));
            let output = tools.run_tool(cluster.node(1), "kafka-reassign-partitions", &all);
            assert!(expected.iter().all(|it| output.contains(it)), "{output}");
        };
        let cleared = "Clearing topic-level throttles on topic t";

        run("--execute --throttle 1", &["limit was set to 1 B/s"]);
        cluster.wait_until("the copy begins", || log_bytes(&cluster, 3, "t") > 0);
        // The rate would allow neither follower a batch in hours, but one of them is in sync.
        (0..5).for_each(|_| cluster.write("t", &[&"x".repeat(VALUE_BYTES)]));
        run("--verify", &["t-0 is still in progress"]);
        assert!(log_bytes(&cluster, 3, "t") < bytes);
        run(
            "--cancel",
            &["cancelled partition reassignment for: t-0", cleared],
        );
        cluster.wait_for_partitions("t", |states| states[0].replicas == [1, 2]);
        cluster.wait_until("the copy is deleted", || log_bytes(&cluster, 3, "t") == 0);

        run(
            "--execute --throttle 1",
            &["started partition reassignment"],
        );
        cluster.wait_until("the copy begins", || log_bytes(&cluster, 3, "t") > 0);
        assert_eq!(ongoing(&cluster), Some([vec![1, 3, 2], vec![3], vec![2]]));
        run(
            "--execute --additional --throttle 50000000",
            &["set to 50000000 B/s"],
        );
        cluster.wait_for_partitions("t", |states| states[0].replicas == [1, 3]);
        run("--verify", &["t-0 is completed", cleared]);
        assert_eq!(log_bytes(&cluster, 3, "t"), log_bytes(&cluster, 1, "t"));
    }
}

mod release_alone {
    use super::*;

    #[test]
    fn measured_moves_at_most_double_the_p99_of_other_producers() {
        const FAST_RATE: u64 = 5_000_000;
        let cluster = Cluster::start_three_brokers(PATIENT);
        // The writes share their fetcher with the move.
        cluster.create_topic_on("other", &[&[1, 2, 3]], &[]);
        cluster.create_topic_on("t", &[&[1]], &[]);
        fill(&cluster, "t", 1, 10_000);
        throttle(&cluster, "t", BOTH, Some(FAST_RATE));
        let mut producer = cluster.connect(1);
        let mut times = [Vec::new(), Vec::new()];
        // Short phases in turn expose both kinds to the same load of the machine.
        for is_moving in [false, true].repeat(10) {
            if is_moving {
                reassign(&cluster, "t", Some(&[2]));
            }
            pause(Duration::from_millis(300));
            for _ in 0..400 {
                let began = Instant::now();
                producer.produce("other", -1, &[&[0; 1024]]);
                times[usize::from(is_moving)].push(began.elapsed());
                pause(Duration::from_millis(4));
            }
            if is_moving {
                assert!(log_bytes(&cluster, 2, "t") > FAST_RATE);
                reassign(&cluster, "t", None);
            }
        }
        let [before, during] = times.map(|mut times| {
            times.sort_unstable();
            [50, 99].map(|percent| times[times.len() * percent / 100])
        });
        println!("p50 and p99 without a move: {before:?}, with a move: {during:?}");
        assert!(during[1] <= 2 * before[1]);
    }
}

mod long {
    use super::*;

    #[test]
    fn measured_moves_take_the_time_that_their_rate_implies() {
        let mut misses = Vec::new();
        for (other, paths) in [(Barnabas, &[(1, 2)][..]), (ApacheKafka, &[(1, 2), (2, 1)])] {
            let cluster = start_pair(other);
            for (path, sides) in paths
                .iter()
                .flat_map(|it| [LEADER, FOLLOWER, BOTH].map(|s| (*it, s)))
            {
                let share = time_move(&cluster, path, sides, 15);
                let [from, to] = [path.0, path.1].map(|id| cluster.node(id).kind());
                println!(
                    "{from:?} to {to:?}, {sides:?}: {:.0} % of the time",
                    100.0 * share
                );
                misses.extend(Some(share).filter(|it| !(0.8..=1.2).contains(it)));
            }
        }
        assert!(misses.is_empty(), "{misses:?}");
    }
}
