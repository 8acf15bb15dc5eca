//! A Kafka Streams application with `group.protocol=streams` counts every record once, while its
//! instances and the nodes are killed, and while Apache Kafka takes its turn on the directory.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER};
use protocol_tests::log_dirs::utf8;
use protocol_tests::probes::newer;
use protocol_tests::process::RunningProgram;
use protocol_tests::streams::HEARTBEAT_KEY;
use protocol_tests::tools::{read_with_kcat, start_java_source_at};
use protocol_tests::transactions::{GROUP, find_coordinator};
use protocol_tests::wait::{pause, poll};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, KafkaRelease, skip_unless_barnabas};

const LIMIT: Duration = Duration::from_secs(180);
const KEYS: usize = 6;
const RECORDS_PER_STEP: usize = 50;

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "200",
    ),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.min.heartbeat.interval.ms", "500"),
    ("group.streams.heartbeat.interval.ms", "500"),
    ("group.streams.num.standby.replicas", "1"),
];

fn start_instance(bootstrap: &str, directory: &Path, number: usize) -> RunningProgram {
    let state = directory.join(format!("instance-{number}"));
    start_java_source_at("4.4/StreamsCounts.java", bootstrap, &[utf8(&state)])
}

fn wait_for_tasks(instance: &RunningProgram) {
    let has_tasks = |line: &str| line.starts_with("active ") && line != "active 0";
    instance.wait_for_line(0, has_tasks, LIMIT);
}

fn run_tool(script: &str, line: &str, input: &str) {
    let arguments = Vec::from_iter(line.split(' '));
    run_built_in_tool(script, &arguments, input.as_bytes()).expect_success();
}

/// Writes further records of each key.
fn write_input(bootstrap: &str) {
    let records = (0..KEYS * RECORDS_PER_STEP).map(|it| format!("key-{}\tvalue\n", it % KEYS));
    let line = format!("--bootstrap-server {bootstrap} --topic input --property parse.key=true");
    run_tool("console-producer", &line, &records.collect::<String>());
}

/// Waits for the last counts, and checks that the committed counts of each key rise by one.
#[track_caller]
fn wait_for_counts(broker: &Broker, steps: usize, instances: &[RunningProgram]) {
    let is_complete = poll(LIMIT, || {
        let text = String::from_utf8(read_with_kcat(broker, "counts", "%k %s\n")).unwrap();
        let mut last = BTreeMap::new();
        for (key, count) in text.lines().map(|line| line.split_once(' ').unwrap()) {
            let expected = last.entry(key).or_insert(0);
            *expected += 1;
            assert_eq!(count.parse(), Ok(*expected), "{key}");
        }
        pause(Duration::from_millis(200));
        (Vec::from_iter(last.into_values()) == [steps * RECORDS_PER_STEP; KEYS]).then_some(())
    });
    let outputs = Vec::from_iter(instances.iter().map(RunningProgram::last_output));
    assert!(is_complete.is_some(), "{}", outputs.join("\n"));
}

#[test]
fn three_instances_count_exactly_once_under_kills() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let seconds = std::env::var("PROTOCOL_TESTS_SECONDS").map_or(0, |it| it.parse().unwrap());
    let replication = [
        ("default.replication.factor", "3"),
        ("offsets.topic.replication.factor", "3"),
        ("transaction.state.log.replication.factor", "3"),
        ("min.insync.replicas", "2"),
        ("transaction.state.log.min.isr", "2"),
        // A member that is removed by mistake joins again, so a busy machine only costs time.
        ("group.streams.min.session.timeout.ms", "6000"),
        ("group.streams.session.timeout.ms", "6000"),
    ];
    let mut cluster =
        Cluster::start_combined(3, &[SETTINGS, QUICK_FAILOVER, &replication].concat());
    let bootstrap = cluster.bootstrap();
    let directory = cluster.node(1).directory().to_owned();
    for topic in ["input", "counts"] {
        cluster.create_topic(topic, 3, 3, &[]);
    }
    // A cluster does not raise the level by itself.
    newer::check_version(&mut Connection::open(cluster.node(1)), HEARTBEAT_KEY, 1);
    let hint = "HOST:PORT upgrade --feature streams.version=1";
    cluster.node(1).wait_for_log(hint);
    let upgrade = format!("--bootstrap-server {bootstrap} upgrade --feature streams.version=1");
    run_tool("features", &upgrade, "");
    let mut instances = Vec::from_iter((0..3).map(|it| start_instance(&bootstrap, &directory, it)));
    instances.iter().for_each(wait_for_tasks);

    let began = Instant::now();
    let mut steps = 0;
    while steps == 0 || began.elapsed().as_secs() < seconds {
        write_input(&bootstrap);
        // Dropping a program kills it.
        drop(instances.remove(0));
        write_input(&bootstrap);
        let mut client = Connection::open(cluster.any_broker());
        let coordinator = find_coordinator(&mut client, GROUP, "counter");
        cluster.kill(coordinator);
        instances.push(start_instance(&bootstrap, &directory, steps / 3 % 3));
        cluster.restart(coordinator);
        write_input(&bootstrap);
        steps += 3;
        wait_for_counts(cluster.any_broker(), steps, &instances);
        cluster.wait_until_in_sync("__consumer_offsets");
        cluster.wait_until_in_sync("__transaction_state");
    }
    println!("{} kills of instances and of coordinators", steps / 3);
}

mod release {
    use super::*;

    #[test]
    fn a_running_streams_group_goes_to_apache_kafka_and_back() {
        skip_unless_barnabas!();
        KafkaRelease::V4_4.select();
        let mut broker = Broker::prepare(SETTINGS);
        broker.use_kafka_settings();
        broker.restart();
        let mut client = Connection::open(&broker);
        for topic in ["input", "counts"] {
            client.create_topic(topic, 3);
        }
        let instances = [start_instance(&broker.bootstrap(), broker.directory(), 0)];
        wait_for_tasks(&instances[0]);
        for (steps, kind) in (1..).zip([BrokerKind::ApacheKafka, BrokerKind::Barnabas]) {
            write_input(&broker.bootstrap());
            wait_for_counts(&broker, steps, &instances);
            broker.stop();
            broker.switch_to(kind);
            broker.restart();
        }
        write_input(&broker.bootstrap());
        wait_for_counts(&broker, 3, &instances);

        // A broker that had lost the group would have stored its topology again.
        let logs = [0, 1].map(|it| format!("__consumer_offsets-{it}/{:020}.log", 0));
        let logs = logs.map(|it| utf8(&broker.log_dir().join(it)).to_owned());
        let arguments = ["--offsets-decoder", "--files", &logs.join(",")];
        let dump = run_built_in_tool("dump-log", &arguments, b"").expect_success();
        assert_eq!(dump.stdout.matches(r#"{"type":"23""#).count(), 1);
    }
}
