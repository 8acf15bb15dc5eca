//! Idempotent producers of four libraries write during elections and to new topics, while one of
//! three brokers is 10 ms away. The logs are compared with the delivery reports.
//! For Apache Kafka, which loses records here, the counts are only printed.
//!
//! After the line `TOPIC COUNT`, a client sends that many records, one each millisecond, and prints
//! `sent`. The values are `LIBRARY NUMBER`, counted from 0. The report of a record is
//! `acked VALUE` or `failed VALUE ERROR`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol_tests::cluster::{Cluster, Roles, create_request_on};
use protocol_tests::link::Link;
use protocol_tests::process::RunningProgram;
use protocol_tests::replicas::PATIENT;
use protocol_tests::tools::{start_go_client_at, start_java_source_at, start_python_script_at};
use protocol_tests::wait::{LIMIT, poll};
use protocol_tests::{BrokerKind, KafkaRelease, is_barnabas_under_test, skip_unless_barnabas};

const LIBRARIES: [&str; 4] = ["librdkafka", "java", "franz-go", "sarama"];
const NEAR_LEADER: &[i32] = &[2, 3, 1];
const DISTANT_LEADER: &[i32] = &[3, 2, 1];
const BURST: usize = 40;
/// The number of topics that take turns at the elections.
const ELECTED_TOPICS: usize = 10;

#[test]
fn four_libraries_at_20_elections_and_20_new_topics() {
    write_and_compare(20);
}

#[test]
fn java_repeats_a_batch_of_the_former_leader_after_six_at_the_new_one() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(PATIENT);
    cluster.create_topic_on("t", &[DISTANT_LEADER], &[]);
    for topic in ["first", "second"] {
        cluster.create_topic_on(topic, &[&[2]], &[]);
    }
    let mut java = start_java_source_at("Bursts.java", &cluster.node(2).bootstrap(), &["0"]);
    let wait_for_ack = |java: &RunningProgram, number: usize| {
        java.wait_for_line(0, |line| line == format!("acked java {number}"), LIMIT);
    };
    java.write_line("first 1");
    wait_for_ack(&java, 0);
    cluster.freeze(1);
    java.write_line("t 1");
    let copy = cluster
        .node(2)
        .log_dir()
        .join("t-0/00000000000000000000.log");
    cluster.wait_until("the next leader has the uncommitted batch", || {
        copy.metadata().is_ok_and(|it| it.len() > 0)
    });
    cluster.freeze(3);
    cluster.move_partition("t", &[2]);
    // An unknown topic makes the producer wait for new metadata, which is complete at an age of 0.
    java.write_line("second 1");
    wait_for_ack(&java, 2);
    for number in 3..9 {
        java.write_line("t 1");
        wait_for_ack(&java, number);
    }
    cluster.kill(3);
    wait_for_ack(&java, 1);
    assert_eq!(read(&cluster, "t").len(), 7);
}

fn write_and_compare(rounds: usize) {
    let (cluster, _link) = start_cluster();
    let mut producers = Producers::start(&cluster.node(1).bootstrap());
    cluster.create_topic_on("first", &[NEAR_LEADER], &[]);
    producers.send_during("first", || {});
    producers.wait_for_reports();

    let elected = Vec::from_iter((0..ELECTED_TOPICS).map(|number| format!("elected-{number}")));
    for topic in &elected {
        cluster.create_topic_on(topic, &[NEAR_LEADER], &[]);
    }
    for turn in 0..rounds / ELECTED_TOPICS {
        let replicas = [DISTANT_LEADER, NEAR_LEADER][turn % 2];
        for topic in &elected {
            producers.send_during(topic, || cluster.move_partition(topic, replicas));
        }
    }
    producers.wait_for_reports();

    let mut admin = cluster.connect(1);
    let forwarded = cluster.link(3, 1).forwarded_bytes();
    for topic in (0..rounds).map(|number| format!("new-{number}")) {
        let response = admin.call(7, &create_request_on(&topic, &[DISTANT_LEADER], &[]));
        assert_eq!(response.topics[0].error_code, 0);
        producers.send_during(&topic, || {});
    }
    producers.wait_for_reports();
    let is_delayed = cluster.link(3, 1).forwarded_bytes() > forwarded;
    assert!(is_delayed, "the distant broker does not use its proxy");

    let logs = Vec::from_iter(producers.topics.iter().map(|it| read(&cluster, it)));
    let mut all = BTreeMap::new();
    for (library, client) in LIBRARIES.into_iter().zip(&producers.clients) {
        let lines = client.lines();
        let defects = Defects::count(library, producers.sent, &lines, &logs);
        println!("{library}, {} records: {defects:?}", producers.sent);
        if let Some(first) = lines.iter().find(|it| it.starts_with("failed ")) {
            println!("{first}");
        }
        all.insert(library, defects);
    }
    all.retain(|_, defects| *defects != Defects::default());
    assert!(all.is_empty() || !is_barnabas_under_test(), "{all:?}");
}

/// Also returns the proxy through which clients and followers reach the distant broker.
fn start_cluster() -> (Cluster, Link) {
    KafkaRelease::V4_4.select();
    let nodes = [Roles::Both, Roles::Broker, Roles::Broker].map(|it| (BrokerKind::from_env(), it));
    let options = [
        ("auto.create.topics.enable", "false"),
        ("min.insync.replicas", "2"),
    ];
    let mut cluster = Cluster::prepare(&nodes, &options);
    cluster.use_links();
    let link = Link::to(&cluster.node(3).bootstrap());
    let advertised = format!("PLAINTEXT://{}", link.address());
    cluster
        .node_mut(3)
        .set_option("advertised.listeners", &advertised);
    cluster.start_all();
    for link in [&link, cluster.link(3, 1)] {
        link.set_delay(Duration::from_millis(10));
    }
    (cluster, link)
}

fn read(cluster: &Cluster, topic: &str) -> Vec<String> {
    let mut client = cluster.connect(cluster.leader(topic, 0));
    let end = client.end_offset(topic, 0);
    let mut offset = 0;
    let mut values = Vec::new();
    while offset < end {
        let (records, next) = client.fetch_with_next_offset(topic, offset);
        values.extend(
            records
                .iter()
                .map(|(_, it)| String::from_utf8_lossy(it).into_owned()),
        );
        offset = next;
    }
    values
}

struct Producers {
    clients: [RunningProgram; 4],
    topics: BTreeSet<String>,
    /// The number of records of each client.
    sent: usize,
}

impl Producers {
    fn start(bootstrap: &str) -> Self {
        let clients = LIBRARIES.map(|library| match library {
            "librdkafka" => start_python_script_at("bursts.py", bootstrap, &[]),
            "java" => start_java_source_at("Bursts.java", bootstrap, &[]),
            _ => start_go_client_at(bootstrap, &["bursts", library]),
        });
        Self {
            clients,
            topics: BTreeSet::new(),
            sent: 0,
        }
    }

    fn send_during(&mut self, topic: &str, change: impl FnOnce()) {
        let starts = self.clients.each_ref().map(RunningProgram::line_count);
        for client in &mut self.clients {
            client.write_line(&format!("{topic} {BURST}"));
        }
        change();
        for (client, from) in self.clients.iter().zip(starts) {
            client.wait_for_line(from, |line| line == "sent", LIMIT);
        }
        self.topics.insert(topic.to_owned());
        self.sent += BURST;
    }

    /// Returns after the time limit too, so that the records of a stalled producer are counted.
    fn wait_for_reports(&self) {
        let is_done = |client: &RunningProgram| count_reports(&client.lines()) >= self.sent;
        poll(LIMIT, || self.clients.iter().all(is_done).then_some(()));
    }
}

fn count_reports(lines: &[String]) -> usize {
    let is_report = |line: &&String| line.starts_with("acked ") || line.starts_with("failed ");
    lines.iter().filter(is_report).count()
}

/// Numbers of records of one library.
#[derive(Debug, Default, PartialEq, Eq)]
struct Defects {
    /// Acknowledged, but in no log.
    lost: usize,
    doubled: usize,
    /// First stored behind a later record.
    out_of_order: usize,
    failed: usize,
    /// Without a report.
    stalled: usize,
}

impl Defects {
    fn count(library: &str, sent: usize, lines: &[String], logs: &[Vec<String>]) -> Self {
        let number = |value: &str| value.strip_prefix(library)?.trim().parse::<usize>().ok();
        let mut defects = Self::default();
        let mut stored = BTreeSet::new();
        for log in logs {
            let mut highest = 0;
            for number in log.iter().filter_map(|value| number(value)) {
                let is_first = stored.insert(number);
                defects.doubled += usize::from(!is_first);
                defects.out_of_order += usize::from(is_first && number < highest);
                highest = highest.max(number);
            }
        }
        let acked = lines
            .iter()
            .filter_map(|it| number(it.strip_prefix("acked ")?));
        let acked = BTreeSet::from_iter(acked);
        let reports = count_reports(lines);
        Self {
            lost: acked.difference(&stored).count(),
            failed: reports - acked.len(),
            stalled: sent - reports,
            ..defects
        }
    }
}

mod release {
    use super::*;

    #[test]
    fn four_libraries_at_500_elections_and_500_new_topics() {
        write_and_compare(500);
    }
}
