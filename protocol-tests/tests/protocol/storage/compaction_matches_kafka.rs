//! Barnabas and Apache Kafka 4.1.2 compact copies of the same log directory. The remaining batches
//! must be equal, and kafka-dump-log must find no error. A second log directory has record formats
//! from before Kafka 0.11, written by Kafka's own classes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol_tests::log_dirs::{compacted_up_to, files_below, paths_in, utf8, with_suffix};
use protocol_tests::process::run;
use protocol_tests::tools::{
    kcat, run_java_source_without_broker, run_python_script, run_stock_tool, run_tool,
};
use protocol_tests::wire::{self, Connection, group_id};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas, topics};

const LIMIT: Duration = Duration::from_secs(120);

const TOPICS: &[&str] = &[
    "compacted-none",
    "compacted-gzip",
    "compacted-snappy",
    "compacted-lz4",
    "compacted-zstd",
    "compacted-transactions",
];

/// Topics whose files kafka-dump-log checks, in addition to [`TOPICS`].
const DUMPED: &[&str] = &["trimmed", "__consumer_offsets"];

const SETTINGS: &[(&str, &str)] = &[
    ("transaction.state.log.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("log.cleaner.backoff.ms", "50"),
    ("log.message.timestamp.after.max.ms", "9223372036854775807"),
];

/// A stopped broker of this kind with a copy of a log directory.
fn broker_with_copy_of(kind: BrokerKind, directory: &Path, is_cleaner_enabled: bool) -> Broker {
    let mut broker = Broker::prepare(SETTINGS);
    broker.use_kafka_settings();
    broker.switch_to(kind);
    broker.set_option("log.cleaner.enable", &is_cleaner_enabled.to_string());
    let mut cp = Command::new("cp");
    cp.arg("-a").arg(directory).arg(broker.log_dir());
    run("cp", &mut cp, b"", LIMIT).expect_success();
    broker
}

/// Waits until every topic is compacted up to its active segment.
fn wait_until_clean(broker: &Broker, topics: &[&str]) {
    for topic in topics {
        let logs = with_suffix(paths_in(&partition_dir(broker, topic)), ".log");
        let active = logs
            .last()
            .and_then(|log| log.file_stem()?.to_str()?.parse().ok());
        let active: i64 = active.expect("a segment");
        broker.wait_until(&format!("{topic} is compacted up to {active}"), || {
            compacted_up_to(broker, topic) == active
        });
    }
}

fn partition_dir(broker: &Broker, topic: &str) -> PathBuf {
    broker.log_dir().join(format!("{topic}-0"))
}

/// Runs kafka-dump-log on every file of the topics. Fails if it reports an error.
fn dump_all_topics(broker: &Broker) -> String {
    dump_topics(broker, &[TOPICS, DUMPED].concat())
}

fn dump_topics(broker: &Broker, topics: &[&str]) -> String {
    let mut all = Vec::new();
    for topic in topics {
        let files = paths_in(&partition_dir(broker, topic));
        for ending in [".log", ".index", ".timeindex", ".txnindex", ".snapshot"] {
            all.extend(with_suffix(files.clone(), ending));
        }
    }
    let names: Vec<&str> = all.iter().filter_map(|path| path.to_str()).collect();
    let arguments = ["--print-data-log", "--files", &names.join(",")];
    let dumped = run_stock_tool("kafka-dump-log", &arguments, b"").expect_success();
    // Gaps between offsets are normal after compaction.
    let gap = |line: &str| {
        line.starts_with("Non-consecutive offsets in ") || line.contains(" is followed by ")
    };
    for line in dumped.stderr.lines() {
        assert!(gap(line), "{line}");
    }
    let text = dumped.text();
    for fault in [
        "Mismatches in",
        "Found timestamp mismatch",
        "Found out of order",
        "not found in the log",
        "Could not",
        "isvalid: false",
    ] {
        assert!(!text.contains(fault), "{fault}: {text}");
    }
    text
}

/// Masks directories, times, compressed sizes, and values that depend on them.
fn mask(text: &str) -> String {
    let hidden = ["position:", "size:", "crc:", "deleteHorizonMs:"];
    let is_index = |line: &str| line.starts_with("offset:") && line.contains("position:");
    let mut out = String::new();
    for line in text.lines().filter(|line| !is_index(line)) {
        if let Some(path) = line.strip_prefix("Dumping ") {
            let name = path.rsplit('/').take(2).collect::<Vec<_>>();
            out += &format!("Dumping {} {}\n", name[1], name[0]);
            continue;
        }
        let mut words = line.split(' ');
        while let Some(word) = words.next() {
            out += word;
            out.push(' ');
            if hidden.contains(&word) {
                let value = words.next().unwrap_or_default();
                // Whether a batch has a delete horizon is compared, but not its value.
                let is_empty = value.contains("OptionalLong.empty");
                out += if is_empty { "none " } else { "some " };
            }
        }
        out.push('\n');
    }
    out
}

/// Keeps only the `.log` and `.txnindex` files: positions in the others depend on compressed sizes.
fn compacted_logs_in(text: &str) -> String {
    let mut out = String::new();
    let mut is_log = false;
    for line in mask(text).lines() {
        if line.starts_with("Dumping ") {
            let is_wanted = line.ends_with(".log") || line.ends_with(".txnindex");
            is_log = is_wanted && line.starts_with("Dumping compacted-");
        }
        if is_log {
            out += line;
            out.push('\n');
        }
    }
    out
}

fn assert_same_lines(ours: &str, theirs: &str) {
    for (number, (a, b)) in ours.lines().zip(theirs.lines()).enumerate() {
        assert_eq!(a, b, "line {number}, left: Barnabas, right: Apache Kafka");
    }
    assert_eq!(ours.lines().count(), theirs.lines().count());
}

/// Compacts copies of a log directory with both brokers and compares the results.
fn compact_with_both_brokers(directory: &Path) -> (Broker, Broker) {
    let mut pair = [BrokerKind::Barnabas, BrokerKind::ApacheKafka].map(|kind| {
        let mut broker = broker_with_copy_of(kind, directory, true);
        // Without this checkpoint the whole log is compacted again.
        let _ = std::fs::remove_file(broker.log_dir().join("cleaner-offset-checkpoint"));
        broker.restart();
        wait_until_clean(&broker, TOPICS);
        broker
    });
    for broker in &mut pair {
        broker.stop();
    }
    let [ours, theirs] = pair;
    let (our_text, their_text) = (dump_all_topics(&ours), dump_all_topics(&theirs));
    let (our_logs, their_logs) = (compacted_logs_in(&our_text), compacted_logs_in(&their_text));
    assert_same_lines(&our_logs, &their_logs);
    (ours, theirs)
}

/// Logs of old formats that `OldFormats.java` writes and every broker can read. Others are in
/// `src/log/testdata`, as compacted by Kafka.
const OLD: &[&str] = &[
    "compacted-gaps0",
    "compacted-gaps1",
    "compacted-inner-magic",
    "compacted-magic0-lz4",
    "compacted-magic0-none",
    "compacted-magic1-appended-snappy",
    "compacted-magic1-gzip",
    "compacted-mixed",
    "compacted-unusual",
];

/// Stock consumers can read only these: a compressed message must not mix formats.
const CONSUMED: &[&str] = &[
    "compacted-magic0-lz4",
    "compacted-magic1-appended-snappy",
    "compacted-magic1-gzip",
    "compacted-mixed",
];

/// Invalid logs that neither Kafka nor Barnabas can compact.
const UNREADABLE: &[&str] = &[
    "bad-codec",
    "bad-cut",
    "bad-gzip",
    "bad-nested",
    "bad-time",
    "bad-value-size",
];

/// A group with a committed offset of the first topic in [`OLD`].
const GROUP: &str = "old";

/// The timestamp of the first record in the logs of old formats.
const OLD_START: i64 = 1_600_000_000_000;

fn start_kafka_without_cleaner() -> Broker {
    let mut broker = Broker::prepare(SETTINGS);
    broker.use_kafka_settings();
    broker.switch_to(BrokerKind::ApacheKafka);
    broker.set_option("log.cleaner.enable", "false");
    broker.restart();
    broker
}

/// Lets Apache Kafka create a log directory, then replaces the segments by logs of old formats.
fn create_logs_of_old_formats() -> Broker {
    let mut origin = start_kafka_without_cleaner();
    let mut client = Connection::open(&origin);
    let options = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("index.interval.bytes", "100"),
        ("file.delete.delay.ms", "100"),
    ];
    for topic in OLD.iter().chain(UNREADABLE) {
        let made = client.call(7, &topics::create_request(topic, 1, &options));
        assert_eq!(made.topics[0].error_code, 0, "{topic}");
        origin.wait_until("the topic exists", || {
            partition_dir(&origin, topic).exists()
        });
    }
    let reset = ["--group", GROUP, "--topic", OLD[0], "--reset-offsets"];
    let reset = [&reset[..], &["--to-earliest", "--execute"]].concat();
    run_tool(&origin, "kafka-consumer-groups", &reset);
    origin.stop();
    convert_offsets_to_old_format(&origin);
    let written = origin.directory().join("written");
    run_java_source_without_broker("OldFormats.java", &[utf8(&written), &OLD_START.to_string()]);
    for topic in OLD.iter().chain(UNREADABLE) {
        let to = partition_dir(&origin, topic);
        for file in paths_in(&to) {
            if !file.ends_with("partition.metadata") {
                std::fs::remove_file(file).unwrap();
            }
        }
        let kind = topic.trim_start_matches("compacted-");
        for file in paths_in(&written.join(format!("{kind}-0"))) {
            std::fs::copy(&file, to.join(file.file_name().unwrap())).unwrap();
        }
    }
    // The checkpoints refer to offsets of the replaced logs.
    for checkpoint in with_suffix(paths_in(&origin.log_dir()), "-checkpoint") {
        std::fs::remove_file(checkpoint).unwrap();
    }
    origin
}

/// Converts the committed offsets of the group to an old format as well.
fn convert_offsets_to_old_format(broker: &Broker) {
    let mut logs = with_suffix(files_below(&broker.log_dir()), ".log");
    logs.retain(|log| utf8(log).contains("/__consumer_offsets-"));
    logs.retain(|log| std::fs::metadata(log).unwrap().len() > 0);
    assert!(!logs.is_empty());
    let names: Vec<&str> = logs.iter().map(|log| utf8(log)).collect();
    run_java_source_without_broker("OldFormats.java", &[&["convert"], &names[..]].concat());
    for log in logs {
        for index in ["index", "timeindex"] {
            std::fs::remove_file(log.with_extension(index)).unwrap();
        }
    }
}

/// The committed offset of the group, once its coordinator has loaded it.
fn committed(client: &mut Connection) -> i64 {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(wire::topic_name(OLD[0]))
        .with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id(GROUP))
        .with_topics(Some(vec![topic]));
    let until = Instant::now() + LIMIT;
    loop {
        let response = client.call(7, &request);
        if response.error_code == 0 {
            return response.topics[0].partitions[0].committed_offset;
        }
        assert!(Instant::now() < until, "{response:?}");
    }
}

/// The responses that clients get for logs of old formats.
struct ClientView {
    /// The fetched bytes, for a Fetch from each offset.
    bytes: Vec<String>,
    /// The consumed records, and the results of ListOffsets for several timestamps.
    records: Vec<String>,
}

/// The log end offset, once the partition has a leader.
fn log_end_offset(client: &mut Connection, topic: &str) -> i64 {
    let until = Instant::now() + LIMIT;
    loop {
        let response = client.call(7, &wire::list_offsets(topic, 0, -1));
        let row = &response.topics[0].partitions[0];
        if row.error_code == 0 {
            return row.offset;
        }
        assert!(Instant::now() < until, "{topic}: {row:?}");
    }
}

fn read_as_client(broker: &Broker) -> ClientView {
    let mut client = Connection::open(broker);
    let (mut bytes, mut records) = (Vec::new(), Vec::new());
    for topic in OLD {
        for offset in 0..log_end_offset(&mut client, topic) {
            let response = client.call(12, &wire::fetch(topic, offset));
            let partition = &response.responses[0].partitions[0];
            assert_eq!(partition.error_code, 0, "{topic} {offset}");
            let fetched = partition.records.clone().unwrap_or_default();
            bytes.push(format!("{topic} {offset} {fetched:?}"));
        }
        let times = (-1..30).map(|step| OLD_START + step * 3500);
        for time in times.chain([0, OLD_START + 600_000, -3, -2]) {
            let response = client.call(7, &wire::list_offsets(topic, 0, time));
            let row = &response.topics[0].partitions[0];
            assert_eq!(row.error_code, 0, "{topic} {time}");
            let found = (row.offset, row.timestamp, row.leader_epoch);
            records.push(format!("{topic} at {time}: {found:?}"));
        }
        if !CONSUMED.contains(topic) {
            continue;
        }
        let format = ["-f", "%o %T %k=%s\n", "-Z", "-e", "-q"];
        let consumed = kcat(broker, &[&["-C", "-t", topic], &format[..]].concat());
        records.push(format!("{topic}\n{}", String::from_utf8_lossy(&consumed)));
    }
    ClientView { bytes, records }
}

/// The topics that the broker has logged as excluded from compaction, sorted.
fn uncleanable_topics(broker: &Broker) -> Vec<String> {
    let words = match broker.kind() {
        BrokerKind::Barnabas => "a log is not compacted any more",
        BrokerKind::ApacheKafka => "as uncleanable",
    };
    let lines = broker.process().lines();
    let actual = lines.iter().filter(|line| line.contains(words));
    let topic = |line: &String| {
        let mut topics = UNREADABLE.iter();
        let named = topics.find(|topic| line.contains(&format!("{topic}-0")));
        (*named.unwrap_or_else(|| panic!("{line}"))).to_owned()
    };
    let mut topics: Vec<String> = actual.map(topic).collect();
    topics.sort();
    topics
}

#[test]
fn old_record_formats_are_served_and_compacted_as_by_kafka() {
    skip_unless_barnabas!();
    let origin = create_logs_of_old_formats();
    let [ours, theirs] = [BrokerKind::Barnabas, BrokerKind::ApacheKafka].map(|kind| {
        let mut broker = broker_with_copy_of(kind, &origin.log_dir(), false);
        broker.restart();
        assert_eq!(committed(&mut Connection::open(&broker)), 0, "{kind:?}");
        let before = read_as_client(&broker);
        broker.stop();
        broker.set_option("log.cleaner.enable", "true");
        broker.restart();
        wait_until_clean(&broker, OLD);
        broker.wait_until("the other topics are excluded from compaction", || {
            uncleanable_topics(&broker).len() == UNREADABLE.len()
        });
        assert_eq!(uncleanable_topics(&broker), UNREADABLE, "{kind:?}");
        let after = read_as_client(&broker);
        broker.stop();
        // Recompressed batches may have other bytes, so only the records are compared.
        (broker, [before.bytes, before.records, after.records])
    });
    for (ours, theirs) in ours.1.iter().zip(&theirs.1) {
        assert_same_lines(&ours.join("\n"), &theirs.join("\n"));
    }
    let text = |broker: &Broker| compacted_logs_in(&dump_topics(broker, OLD));
    assert_same_lines(&text(&ours.0), &text(&theirs.0));
}

#[test]
fn compacted_logs_are_the_same_as_with_kafka() {
    skip_unless_barnabas!();
    let mut origin = start_kafka_without_cleaner();
    run_python_script("compacted.py", &origin, &["write"]);
    let newest = run_python_script("compacted.py", &origin, &["read"]);
    origin.stop();
    // The first round sets the delete horizon of tombstones and markers, the second removes them,
    // and the third merges segments.
    let (mut ours, mut theirs) = compact_with_both_brokers(&origin.log_dir());
    for _ in 0..2 {
        (ours, theirs) = compact_with_both_brokers(&theirs.log_dir());
    }
    drop(theirs);
    // Barnabas can read the compacted logs, and so can Apache Kafka afterwards.
    for kind in [BrokerKind::Barnabas, BrokerKind::ApacheKafka] {
        ours.switch_to(kind);
        ours.restart();
        assert_eq!(run_python_script("compacted.py", &ours, &["read"]), newest);
        ours.stop();
    }
    ours.switch_to(BrokerKind::Barnabas);
    ours.restart();
    check_compacted_log_remains_usable(ours);
}

/// Writes more records, which must remain after a compaction, a restart, and with Apache Kafka.
fn check_compacted_log_remains_usable(mut ours: Broker) {
    run_python_script("compacted.py", &ours, &["more"]);
    let newest = run_python_script("compacted.py", &ours, &["read"]);
    wait_until_clean(&ours, TOPICS);
    assert_eq!(run_python_script("compacted.py", &ours, &["read"]), newest);
    ours.stop();
    dump_all_topics(&ours);
    for kind in [BrokerKind::Barnabas, BrokerKind::ApacheKafka] {
        ours.switch_to(kind);
        ours.restart();
        assert_eq!(run_python_script("compacted.py", &ours, &["read"]), newest);
        ours.stop();
        dump_all_topics(&ours);
    }
}
