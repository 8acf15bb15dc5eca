//! The console tools beside Kafka's own, under a slow reader, failures and a topic that changes.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol_tests::cluster::Cluster;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::start_stock_tool;
use protocol_tests::wait::{LIMIT, pause, wait_until};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};

use crate::tools::{command, output, run_tool, start_tool};

/// The sessions of both group protocols end after 2 s.
const SHORT_SESSIONS: &[(&str, &str)] = &[
    ("group.min.session.timeout.ms", "1000"),
    ("group.consumer.min.session.timeout.ms", "2000"),
    ("group.consumer.session.timeout.ms", "2000"),
    ("group.consumer.min.heartbeat.interval.ms", "200"),
    ("group.consumer.heartbeat.interval.ms", "200"),
];
const PROTOCOLS: [&str; 2] = [
    "--command-property session.timeout.ms=2000 --command-property heartbeat.interval.ms=200",
    "--command-property group.protocol=consumer",
];

fn start_stock(tool: &str, servers: &str, line: &str) -> RunningProgram {
    let line = format!("--bootstrap-server {servers} {line}");
    start_stock_tool(tool, &line.split_whitespace().collect::<Vec<_>>())
}

/// The ordered records that a consumer has printed.
fn records(consumer: &RunningProgram) -> Vec<String> {
    let mut lines = consumer.lines();
    lines.retain(|it| it.starts_with("record-"));
    lines.sort();
    lines
}

#[test]
fn a_reader_that_pauses_beyond_the_session_gets_each_record_once() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(SHORT_SESSIONS);
    let servers = broker.bootstrap();
    Connection::open(&broker).create_topic("t", 1);
    let lines: Vec<String> = (0..3000).map(|it| format!("{it:0999}")).collect();
    let write = format!("console-producer --bootstrap-server {servers} --topic t");
    run_tool("", &write, &(lines.join("\n") + "\n")).expect_success();
    let groups = ["", "--group a", "--group b", ""];
    let readers = groups.iter().zip(PROTOCOLS.iter().flat_map(|it| [it, it])).map(|(group, protocol)| {
        let line = format!("console-consumer --bootstrap-server {servers} --topic t --from-beginning --max-messages 3000 {group} {protocol}");
        let mut child = command("", &line).stdout(Stdio::piped()).spawn().unwrap();
        let mut printed = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        (printed.next(), printed, child, line)
    });
    let readers: Vec<_> = readers.collect();
    pause(Duration::from_secs(5));
    for (first, rest, mut child, line) in readers {
        assert!(
            first.into_iter().chain(rest).eq(lines.iter().cloned()),
            "{line}"
        );
        assert!(child.wait().unwrap().success());
    }
    let described = output(&servers, "consumer-groups --describe --group a --group b");
    assert_eq!(described.matches(" 3000 ").count(), 4, "{described}");
}

#[test]
fn both_kinds_of_tools_have_the_same_records_after_failures_and_new_partitions() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let mut cluster = Cluster::start_combined(3, &[("offsets.topic.num.partitions", "3")]);
    let servers = cluster.bootstrap();
    output(
        &servers,
        "topics --create --topic t --partitions 2 --replication-factor 3",
    );
    let common = "--topic t --command-property metadata.max.age.ms=500";
    let read = format!("{common} --from-beginning");
    // The tools outlast outages that are longer than this limit.
    let impatient = "--command-property default.api.timeout.ms=300";
    let consumers = [
        start_tool(&servers, &format!("console-consumer {read} {impatient}")),
        start_tool(
            &servers,
            &format!(
                "console-consumer {read} {impatient} --group a {}",
                PROTOCOLS[1]
            ),
        ),
        start_stock(
            "kafka-console-consumer",
            &servers,
            &format!("{read} --group b"),
        ),
    ];
    let write = format!(
        "{common} --command-property partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner"
    );
    let mut producer = start_tool(&servers, &format!("console-producer {write} {impatient}"));
    let mut written = Vec::new();
    let mut write_records = || {
        for _ in 0..12 {
            written.push(format!("record-{:05}", written.len()));
            producer.write_line(&written[written.len() - 1]);
        }
        written.clone()
    };
    let expect = |written: Vec<String>| {
        for consumer in &consumers {
            let last = written.last().expect("records were written");
            consumer.wait_for_line(0, |it| it == last, LIMIT);
            wait_until("all records are printed", || {
                records(consumer).len() >= written.len()
            });
        }
        assert_eq!(
            [records(&consumers[0]), records(&consumers[1])],
            [written.clone(), written.clone()]
        );
        // Java's consumer repeats what it has not committed if it loses its partitions.
        wait_until("Kafka's tool has all records", || {
            let mut of_kafka = records(&consumers[2]);
            of_kafka.dedup();
            of_kafka == written
        });
    };
    expect(write_records());

    let leader = cluster.leader("t", 0);
    cluster.kill(leader);
    expect(write_records());
    cluster.restart(leader);
    cluster.wait_until_in_sync("t");

    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    let during_outage = write_records();
    pause(Duration::from_secs(1));
    cluster.start_all();
    expect(during_outage);

    output(&servers, "topics --alter --topic t --partitions 3");
    while output(&servers, "get-offsets --topic t").contains("t:2:0\n") {
        expect(write_records());
    }
    expect(write_records());
}

mod release {
    use super::*;

    #[test]
    fn a_cooperative_group_is_shared_with_kafkas_tool() {
        skip_unless_barnabas!();
        KafkaRelease::V4_4.select();
        let broker = Broker::start();
        let servers = broker.bootstrap();
        Connection::open(&broker).create_topic("t", 6);
        let line = "--topic t --group g --from-beginning --command-property heartbeat.interval.ms=200 --command-property \
                    partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
        let ours = || start_tool(&servers, &format!("console-consumer {line}"));
        let mut written = Vec::new();
        let mut expect = |members: &[&RunningProgram], running: usize| {
            wait_until("the partitions are divided", || {
                let described = run_tool(
                    &servers,
                    "consumer-groups --describe --group g --members",
                    "",
                )
                .text();
                let share = (6 / running).to_string();
                described
                    .lines()
                    .filter(|it| it.split_whitespace().last() == Some(&share))
                    .count()
                    == running
            });
            let new: Vec<_> = (0..60)
                .map(|it| format!("record-{:05}", written.len() + it))
                .collect();
            let input: String = new.iter().map(|it| format!("{it}\t{it}\n")).collect();
            run_tool(
                &servers,
                "console-producer --topic t --reader-property parse.key=true",
                &input,
            )
            .expect_success();
            written.extend(new);
            let all = || {
                members
                    .iter()
                    .flat_map(|it| records(it))
                    .collect::<Vec<_>>()
            };
            wait_until("all records are printed", || all().len() >= written.len());
            let mut all = all();
            all.sort();
            assert_eq!(all, written);
        };
        // The first member leads the group, and after it Kafka's tool may.
        let first = ours();
        expect(&[&first], 1);
        let stock = start_stock("kafka-console-consumer", &servers, line);
        expect(&[&first, &stock], 2);
        let third = ours();
        expect(&[&first, &stock, &third], 3);
        first.signal(Signal::SIGTERM);
        first.wait_for_exit(LIMIT);
        expect(&[&first, &stock, &third], 2);
    }
}
