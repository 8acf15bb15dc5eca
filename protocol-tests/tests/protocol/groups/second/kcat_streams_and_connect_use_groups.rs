//! Consumer groups of unmodified programs: kcat, Kafka's verifiable clients, Streams and Connect.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol_tests::Broker;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::{kcat, kcat_with_input, run_tool, start_java_source, start_stock_tool};
use protocol_tests::wait::poll;
use protocol_tests::wire::{Connection, list_offsets};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(90);

/// Some of these programs wait for a rebalance, so heartbeats are frequent.
const SETTINGS: &[(&str, &str)] = &[
    ("num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "500"),
];

fn lines_of_numbers(range: std::ops::Range<usize>) -> String {
    range.map(|number| format!("{number}\n")).collect()
}

/// Produces these numbers as keys and values, so that they are spread over the partitions.
fn produce_keyed(broker: &Broker, range: std::ops::Range<usize>) {
    let lines: String = range.map(|number| format!("{number}:{number}\n")).collect();
    kcat_with_input(broker, &["-P", "-t", "t", "-K:"], lines.as_bytes());
}

#[test]
fn kcat_members_share_partitions_and_continue_at_committed_offsets() {
    let broker = Broker::start_with(SETTINGS);
    produce_keyed(&broker, 0..300);
    let member = || {
        let mut command = Command::new("kcat");
        command.args(["-b", &broker.bootstrap(), "-G", "g", "-X"]);
        command.args(["auto.offset.reset=earliest", "-u", "-f", "%p %o %s\n", "t"]);
        RunningProgram::start("kcat", &mut command)
    };
    let first = member();
    let second = member();
    let got = |members: &[&RunningProgram], count: usize| {
        let lines = poll(LIMIT, || {
            let lines: Vec<_> = members
                .iter()
                .flat_map(|member| records_read_by(member))
                .collect();
            let known: BTreeSet<_> = lines.iter().map(|(_, value)| *value).collect();
            (known.len() >= count).then_some(lines)
        });
        lines.unwrap_or_else(|| panic!("{}", members[0].last_output()))
    };
    got(&[&first, &second], 300);
    // The first member leaves the group, and the second takes over all partitions.
    first.signal(Signal::SIGTERM);
    first.wait_for_exit(LIMIT);
    produce_keyed(&broker, 300..600);
    let all = got(&[&first, &second], 600);
    let partitions: BTreeSet<_> = records_read_by(&second)
        .into_iter()
        .filter(|(_, value)| *value >= 300)
        .map(|(partition, _)| partition)
        .collect();
    second.signal(Signal::SIGTERM);
    second.wait_for_exit(LIMIT);
    assert_eq!(all.len(), 600, "each record is read once");
    assert_eq!(
        partitions.len(),
        3,
        "the remaining member reads all partitions"
    );
    // The next member starts at the offsets that the last one committed when it left.
    produce_keyed(&broker, 600..601);
    let third = kcat(
        &broker,
        &["-G", "g", "-c", "1", "-u", "-q", "-f", "%s\n", "t"],
    );
    assert_eq!(String::from_utf8_lossy(&third), "600\n");
}

/// The partition and value of each record that a kcat member has read.
fn records_read_by(member: &RunningProgram) -> Vec<(i32, usize)> {
    let parse = |line: String| {
        let mut words = line.split(' ');
        let partition = words.next()?;
        let value = words.nth(1)?;
        Some((partition.parse().ok()?, value.parse().ok()?))
    };
    member.lines().into_iter().filter_map(parse).collect()
}

fn parse_event(line: &str) -> Value {
    serde_json::from_str(line).unwrap_or(Value::Null)
}

fn events_named(member: &RunningProgram, name: &str) -> Vec<Value> {
    let lines = member.lines().into_iter();
    lines
        .map(|line| parse_event(&line))
        .filter(|it| it["name"] == name)
        .collect()
}

/// Waits until each partition has one owner and each member owns at least one.
fn wait_for_balanced_assignment(group: &[RunningProgram], partitions: usize) {
    let balanced = poll(LIMIT, || {
        let owned: Vec<_> = group.iter().map(owned).collect();
        let all: BTreeSet<_> = owned.iter().flatten().collect();
        let apart = owned.iter().map(BTreeSet::len).sum::<usize>() == all.len();
        let is_shared = owned.iter().all(|it| !it.is_empty());
        (apart && is_shared && all.len() == partitions).then_some(())
    });
    assert!(balanced.is_some(), "{}", group[0].last_output());
}

/// The partitions that a verifiable consumer owns according to its output.
fn owned(member: &RunningProgram) -> BTreeSet<i64> {
    let mut owned = BTreeSet::new();
    for line in member.lines() {
        let printed = parse_event(&line);
        let partitions = printed["partitions"].as_array().into_iter().flatten();
        let partitions = partitions.filter_map(|it| it["partition"].as_i64());
        if printed["name"] == "partitions_assigned" {
            owned.extend(partitions);
        } else if printed["name"] == "partitions_revoked" {
            partitions.for_each(|partition| {
                owned.remove(&partition);
            });
        }
    }
    owned
}

fn consumed_record_count(member: &RunningProgram) -> i64 {
    let events = events_named(member, "records_consumed");
    events.iter().filter_map(|it| it["count"].as_i64()).sum()
}

/// Each record was consumed once and in order, and all consumed offsets are committed.
fn check_consumed_and_committed_offsets(group: &[RunningProgram]) {
    let mut next: BTreeMap<i64, i64> = BTreeMap::new();
    let mut committed: BTreeMap<i64, i64> = BTreeMap::new();
    for member in group {
        for consumed in events_named(member, "records_consumed") {
            for range in consumed["partitions"].as_array().into_iter().flatten() {
                let at = |name: &str| range[name].as_i64().expect("a number");
                let before = next.insert(at("partition"), at("maxOffset") + 1);
                let from = before.unwrap_or_else(|| at("minOffset"));
                assert_eq!(from, at("minOffset"), "{range}");
            }
        }
        for commit in events_named(member, "offsets_committed") {
            assert_eq!(commit["success"], true, "{commit}");
            for offset in commit["offsets"].as_array().into_iter().flatten() {
                let at = |name: &str| offset[name].as_i64().expect("a number");
                committed.insert(at("partition"), at("offset"));
            }
        }
    }
    assert_eq!(next, committed);
    assert_eq!(next.len(), 3);
}

/// The state directory is deleted between two runs, so that the counts have to be restored from the
/// changelog topic.
#[test]
fn a_kafka_streams_word_count_restores_its_state() {
    let broker = Broker::start_with(SETTINGS);
    let state = broker.directory().join("streams");
    let mut counts = BTreeMap::new();
    for (round, ending) in ["stop", "leave"].into_iter().enumerate() {
        let lines = lines_of_words(round);
        if round == 0 {
            kcat_with_input(&broker, &["-P", "-t", "lines"], lines.as_bytes());
        }
        let state = state.to_str().expect("a plain path");
        let mut counter = start_java_source("WordCount.java", &broker, &[state]);
        if round > 0 {
            counter.wait_for_line(0, |line| line == "running", LIMIT);
            kcat_with_input(&broker, &["-P", "-t", "lines"], lines.as_bytes());
        }
        for word in lines.split_whitespace() {
            *counts.entry(word.to_owned()).or_insert(0) += 1;
        }
        for (word, count) in &counts {
            let wanted = format!("count {word} {count}");
            if lines.contains(word.as_str()) {
                counter.wait_for_line(0, |line| line == wanted, LIMIT);
            }
        }
        if round > 0 {
            wait_until_purged(&broker);
        }
        counter.write_line(ending);
        assert!(
            counter.wait_for_exit(LIMIT).success(),
            "{}",
            counter.last_output()
        );
        assert!(counter.lines().iter().any(|line| line == "closed"));
        fs::remove_dir_all(state).expect("the state directory can be removed");
    }
    let actual = kcat(
        &broker,
        &["-C", "-t", "counts", "-e", "-q", "-f", "%k %s\n"],
    );
    let actual = String::from_utf8_lossy(&actual).into_owned();
    let mut last: BTreeMap<String, usize> = BTreeMap::new();
    for line in actual.lines() {
        let (word, count) = line.split_once(' ').expect("a word and its count");
        let before = last.insert(word.to_owned(), count.parse().expect("a count"));
        assert_eq!(
            last[word],
            before.unwrap_or(0) + 1,
            "{word}: each count is written once"
        );
    }
    assert_eq!(last, counts);
    reset_streams_application(&broker);
}

/// Streams deletes records of the repartition topic after it has committed their offsets.
fn wait_until_purged(broker: &Broker) {
    let mut client = Connection::open(broker);
    broker.wait_until("processed records are deleted", || {
        (0..3).any(|partition| {
            let earliest = list_offsets("word-count-words-repartition", partition, -2);
            client.call(7, &earliest).topics[0].partitions[0].offset > 0
        })
    });
}

fn lines_of_words(round: usize) -> String {
    (0..50)
        .map(|number| format!("the word w{} of round{round}\n", number % 7))
        .collect()
}

const RESET: &str = "\
Reset-offsets for input topics [lines]
Following input topics offsets will be reset to (for consumer group word-count)
Topic: lines Partition: 0 Offset: 0
Topic: lines Partition: 1 Offset: 0
Topic: lines Partition: 2 Offset: 0
Done.
Deleting inferred internal topics [word-count-counts-store-changelog, word-count-words-repartition]
Done.";

/// Resets the application with Kafka's reset tool, as an operator would do.
fn reset_streams_application(broker: &Broker) {
    let topics = || {
        let actual = kcat(broker, &["-L", "-J"]);
        let actual: Value = serde_json::from_slice(&actual).expect("JSON");
        let topics = actual["topics"].as_array().into_iter().flatten();
        let names = topics.filter_map(|topic| topic["topic"].as_str());
        let names = names.filter(|name| name.starts_with("word-count"));
        names.map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let internal = [
        "word-count-counts-store-changelog",
        "word-count-words-repartition",
    ];
    assert_eq!(topics(), internal.map(str::to_owned).into());
    let arguments = ["--application-id", "word-count", "--input-topics", "lines"];
    let actual = run_tool(broker, "kafka-streams-application-reset", &arguments);
    assert_eq!(actual.trim(), RESET);
    assert_eq!(topics(), BTreeSet::new());
    let actual = run_tool(
        broker,
        "kafka-consumer-groups",
        &["--describe", "--group", "word-count"],
    );
    let lines = actual.lines().filter(|line| line.starts_with("word-count"));
    let rows: Vec<Vec<&str>> = lines
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!(rows.len(), 3, "{actual}");
    assert!(rows.iter().all(|row| row[1] == "lines" && row[3] == "0"));
}

#[test]
fn kafka_connect_copies_a_file_through_a_topic() {
    let broker = Broker::start_with(SETTINGS);
    let directory = broker.directory().join("connect");
    fs::create_dir(&directory).expect("a directory");
    let from = directory.join("from.txt");
    let to = directory.join("to.txt");
    let configs = connect_configs(&broker, &directory);
    for round in 1..=2 {
        fs::write(&from, lines_of_numbers(0..100 * round)).expect("the source can be written to");
        let worker = start_stock_tool(
            "connect-standalone",
            &configs.each_ref().map(String::as_str),
        );
        let copied = || fs::read_to_string(&to).unwrap_or_default().lines().count();
        poll(LIMIT, || {
            (copied() >= 100 * round || worker.exit().is_some()).then_some(())
        });
        assert!(copied() >= 100 * round, "{}", worker.last_output());
        worker.signal(Signal::SIGTERM);
        worker.wait_for_exit(LIMIT);
        // The restarted worker continues where it stopped, so no line is copied twice.
        let mut arrived: Vec<usize> = fs::read_to_string(&to)
            .expect("the sink has written")
            .lines()
            .map(|line| line.parse().expect("a number"))
            .collect();
        arrived.sort_unstable();
        assert_eq!(arrived, (0..100 * round).collect::<Vec<_>>());
    }
}

/// Writes the properties of the worker and its two connectors, and returns their paths.
fn connect_configs(broker: &Broker, directory: &Path) -> [String; 3] {
    let put = |name: &str, lines: &[(&str, &str)]| {
        let path = directory.join(name);
        let lines: String = lines
            .iter()
            .map(|(key, value)| format!("{key}={value}\n"))
            .collect();
        fs::write(&path, lines).expect("the directory can be written to");
        path.to_str().expect("a plain path").to_owned()
    };
    let path = |name: &str| {
        directory
            .join(name)
            .to_str()
            .expect("a plain path")
            .to_owned()
    };
    let converter = "org.apache.kafka.connect.storage.StringConverter";
    [
        put(
            "worker.properties",
            &[
                ("bootstrap.servers", &broker.bootstrap()),
                ("key.converter", converter),
                ("value.converter", converter),
                ("offset.storage.file.filename", &path("offsets")),
                ("offset.flush.interval.ms", "500"),
                // A worker that stops in a hurry would not store its last offsets.
                ("offset.flush.timeout.ms", "60000"),
                ("task.shutdown.graceful.timeout.ms", "60000"),
                ("listeners", "http://127.0.0.1:0"),
                // The default, scanning every class of every jar, takes seconds.
                ("plugin.discovery", "service_load"),
            ],
        ),
        put(
            "source.properties",
            &[
                ("name", "source"),
                (
                    "connector.class",
                    "org.apache.kafka.connect.file.FileStreamSourceConnector",
                ),
                ("tasks.max", "1"),
                ("file", &path("from.txt")),
                ("topic", "carried"),
            ],
        ),
        put(
            "sink.properties",
            &[
                ("name", "sink"),
                (
                    "connector.class",
                    "org.apache.kafka.connect.file.FileStreamSinkConnector",
                ),
                ("tasks.max", "1"),
                ("file", &path("to.txt")),
                ("topics", "carried"),
                ("consumer.override.metadata.max.age.ms", "500"),
            ],
        ),
    ]
}

mod release {
    use super::*;

    #[test]
    fn verifiable_clients_consume_every_record_once() {
        let broker = Broker::start_with(SETTINGS);
        let bootstrap = broker.bootstrap();
        Connection::open(&broker).create_topic_with_leaders("t", 3);
        let consumer = |protocol: &str| {
            let server = ["--bootstrap-server", &bootstrap, "--topic", "t"];
            let group = ["--group-id", protocol, "--group-protocol", protocol];
            let reset = ["--reset-policy", "earliest"];
            start_stock_tool(
                "kafka-verifiable-consumer",
                &[&server[..], &group, &reset].concat(),
            )
        };
        let groups: Vec<[RunningProgram; 2]> = ["classic", "consumer"]
            .map(|protocol| [consumer(protocol), consumer(protocol)])
            .into();
        for member in groups.iter().flatten() {
            member.wait_for_line(0, |line| line.contains("partitions_assigned"), LIMIT);
        }
        for group in &groups {
            wait_for_balanced_assignment(group, 3);
        }
        let arguments = [
            "--bootstrap-server",
            &bootstrap,
            "--topic",
            "t",
            "--max-messages",
            "1000",
            // Keys spread the records over the partitions.
            "--repeating-keys",
            "100",
        ];
        let producer = start_stock_tool("kafka-verifiable-producer", &arguments);
        let ends = |line: &str| line.contains("tool_data");
        let actual = parse_event(&producer.wait_for_line(0, ends, LIMIT));
        assert_eq!(
            (&actual["sent"], &actual["acked"]),
            (&1000.into(), &1000.into())
        );
        assert!(producer.wait_for_exit(LIMIT).success());
        for group in groups {
            let consumed = || group.iter().map(consumed_record_count).sum::<i64>();
            let is_done = poll(LIMIT, || (consumed() >= 1000).then_some(())).is_some();
            assert!(is_done, "{}", group[0].last_output());
            for member in &group {
                member.signal(Signal::SIGTERM);
                member.wait_for_line(0, |line| line.contains("shutdown_complete"), LIMIT);
            }
            check_consumed_and_committed_offsets(&group);
        }
    }
}
