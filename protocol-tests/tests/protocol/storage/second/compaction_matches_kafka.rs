//! Barnabas and Apache Kafka 4.1.2 compact copies of the same log directory. The remaining batches
//! must be equal, and kafka-dump-log must find no error. A second log directory has record formats
//! from before Kafka 0.11, written by Kafka's own classes.
//!
//! Only Kafka's side of the second is recorded. The first has transaction markers with the current
//! time, and producers that would expire, so it is another one in each run.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use protocol_tests::log_dirs::{compacted_up_to, files_below, paths_in, utf8, with_suffix};
use protocol_tests::process::run;
use protocol_tests::recording::{Key, assert_same_as_kafka, checksum};
use protocol_tests::stock::StockTools;
use protocol_tests::tools::{kcat, run_java_source_without_broker, run_python_script};
use protocol_tests::transactions::{self, find_coordinator};
use protocol_tests::transcript::Transcript;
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

fn prepare(kind: BrokerKind, is_cleaner_enabled: bool) -> Broker {
    let mut broker = Broker::prepare(SETTINGS);
    broker.use_kafka_settings();
    broker.switch_to(kind);
    broker.set_option("log.cleaner.enable", &is_cleaner_enabled.to_string());
    broker
}

/// A stopped broker of this kind with a copy of a log directory.
fn broker_with_copy_of(kind: BrokerKind, directory: &Path, is_cleaner_enabled: bool) -> Broker {
    let broker = prepare(kind, is_cleaner_enabled);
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
fn dump_all_topics(tools: &mut StockTools, broker: &Broker) -> String {
    dump_topics(tools, broker, &[TOPICS, DUMPED].concat())
}

fn dump_topics(tools: &mut StockTools, broker: &Broker, topics: &[&str]) -> String {
    let mut all = Vec::new();
    for topic in topics {
        let files = paths_in(&partition_dir(broker, topic));
        for ending in [".log", ".index", ".timeindex", ".txnindex", ".snapshot"] {
            all.extend(with_suffix(files.clone(), ending));
        }
    }
    let dumped = tools.try_dump(broker, &["--print-data-log"], &all);
    // Gaps between offsets are normal after compaction.
    let gap = |line: &str| {
        line.starts_with("Non-consecutive offsets in ") || line.contains(" is followed by ")
    };
    for line in dumped.stderr.lines().chain(dumped.log.lines()) {
        assert!(gap(line), "{line}");
    }
    let text = dumped.stdout;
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
fn compact_with_both_brokers(tools: &mut StockTools, directory: &Path) -> (Broker, Broker) {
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
    let our_text = dump_all_topics(tools, &ours);
    let their_text = dump_all_topics(tools, &theirs);
    let our_logs = compacted_logs_in(&our_text);
    let their_logs = compacted_logs_in(&their_text);
    assert_same_lines(&our_logs, &their_logs);
    (ours, theirs)
}

/// Logs of old formats that `OldFormats.java` writes and every broker can read. Others are in
/// `src/broker/log/testdata`, as compacted by Kafka.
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

/// Creates a log directory, then replaces the segments by logs of old formats.
fn create_logs_of_old_formats() -> Broker {
    let mut origin = prepare(BrokerKind::Barnabas, false);
    origin.restart();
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
    commit_first_offset(&origin, &mut client);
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

fn commit_first_offset(broker: &Broker, client: &mut Connection) {
    find_coordinator(client, transactions::GROUP, GROUP);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(wire::topic_name(OLD[0]))
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(GROUP))
        .with_topics(vec![topic]);
    broker.wait_until("the offset is committed", || {
        client.call(8, &request).topics[0].partitions[0].error_code == 0
    });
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
fn committed(broker: &Broker) -> i64 {
    let mut client = Connection::open(broker);
    let topic = OffsetFetchRequestTopic::default()
        .with_name(wire::topic_name(OLD[0]))
        .with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id(GROUP))
        .with_topics(Some(vec![topic]));
    broker.wait_until("the coordinator has loaded the group", || {
        client.call(7, &request).error_code == 0
    });
    client.call(7, &request).topics[0].partitions[0].committed_offset
}

/// The length and the checksum of the bytes that a Fetch from each offset returns.
fn fetch_from_each_offset(broker: &Broker, topic: &str) -> String {
    let mut client = Connection::open(broker);
    let mut lines = String::new();
    for offset in 0..client.end_offset(topic, 0) {
        let response = client.call(12, &wire::fetch(topic, offset));
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0, "{topic} {offset}");
        let fetched = partition.records.clone().unwrap_or_default();
        let length = fetched.len();
        let sum = checksum(&fetched);
        lines += &format!("{offset}: {length} bytes, checksum {sum:016x}\n");
    }
    lines
}

/// Adds the results of ListOffsets for several timestamps, and the consumed records.
fn read_as_client(broker: &Broker, topic: &str, transcript: &mut Transcript) {
    let mut client = Connection::open(broker);
    let mut lines = String::new();
    let times = (-1..30).map(|step| OLD_START + step * 3500);
    for time in times.chain([0, OLD_START + 600_000, -3, -2]) {
        let response = client.call(7, &wire::list_offsets(topic, 0, time));
        let row = &response.topics[0].partitions[0];
        assert_eq!(row.error_code, 0, "{topic} {time}");
        let found = (row.offset, row.timestamp, row.leader_epoch);
        lines += &format!("{time}: {found:?}\n");
    }
    transcript.push(format!("ListOffsets of {topic}"), lines);
    if CONSUMED.contains(&topic) {
        let format = ["-f", "%o %T %k=%s\n", "-Z", "-e", "-q"];
        let options = ["-C", "-t", topic, "-X", "fetch.wait.max.ms=20"];
        let consumed = kcat(broker, &[&options[..], &format].concat());
        transcript.push(
            format!("kcat of {topic}"),
            String::from_utf8_lossy(&consumed),
        );
    }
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
    let key = Key::of_kafka()
        .with_source(include_str!("compaction_matches_kafka.rs"))
        .with_options(&[&prepare(BrokerKind::ApacheKafka, false)]);
    // The segments are part of the key, since their compressed bytes depend on the machine's zlib.
    let topics = OLD.iter().chain(UNREADABLE);
    let files = topics.flat_map(|topic| paths_in(&partition_dir(&origin, topic)));
    let segments = with_suffix(files.collect(), ".log").into_iter();
    let key = segments.fold(key, |key, log| key.with_data(std::fs::read(log).unwrap()));
    assert_same_as_kafka("old_record_formats", key, |kind| {
        serve_and_compact_old_formats(broker_with_copy_of(kind, &origin.log_dir(), false))
    });
}

fn serve_and_compact_old_formats(mut broker: Broker) -> Transcript {
    let mut tools = StockTools::start();
    let mut transcript = Transcript::default();
    broker.restart();
    assert_eq!(committed(&broker), 0, "{:?}", broker.kind());
    for topic in OLD {
        let fetched = fetch_from_each_offset(&broker, topic);
        transcript.push(format!("Fetch of {topic}"), fetched);
        read_as_client(&broker, topic, &mut transcript);
    }
    broker.stop();

    broker.set_option("log.cleaner.enable", "true");
    broker.restart();
    wait_until_clean(&broker, OLD);
    broker.wait_until("the other topics are excluded from compaction", || {
        uncleanable_topics(&broker).len() == UNREADABLE.len()
    });
    assert_eq!(uncleanable_topics(&broker), UNREADABLE);
    for topic in OLD {
        // Recompressed batches may have other bytes, so only the records are compared.
        fetch_from_each_offset(&broker, topic);
        read_as_client(&broker, topic, &mut transcript);
    }
    broker.stop();
    let dumped = dump_topics(&mut tools, &broker, OLD);
    transcript.push("kafka-dump-log", compacted_logs_in(&dumped));
    transcript
}

/// Writes more records, which must remain after a compaction, a restart, and with Apache Kafka.
fn check_compacted_log_remains_usable(tools: &mut StockTools, mut ours: Broker) {
    run_python_script("compacted.py", &ours, &["more"]);
    let newest = run_python_script("compacted.py", &ours, &["read"]);
    wait_until_clean(&ours, TOPICS);
    assert_eq!(run_python_script("compacted.py", &ours, &["read"]), newest);
    ours.stop();
    dump_all_topics(tools, &ours);
    for kind in [BrokerKind::Barnabas, BrokerKind::ApacheKafka] {
        ours.switch_to(kind);
        ours.restart();
        assert_eq!(run_python_script("compacted.py", &ours, &["read"]), newest);
        ours.stop();
        dump_all_topics(tools, &ours);
    }
}

mod release {
    use super::*;

    #[test]
    fn compacted_logs_are_the_same_as_with_kafka() {
        skip_unless_barnabas!();
        let tools = &mut StockTools::start();
        let mut origin = prepare(BrokerKind::ApacheKafka, false);
        tools.format(&origin, &[]);
        origin.restart();
        run_python_script("compacted.py", &origin, &["write"]);
        let newest = run_python_script("compacted.py", &origin, &["read"]);
        origin.stop();
        // The first round sets the delete horizon of tombstones and markers, the second removes them,
        // and the third merges segments.
        let (mut ours, mut theirs) = compact_with_both_brokers(tools, &origin.log_dir());
        for _ in 0..2 {
            (ours, theirs) = compact_with_both_brokers(tools, &theirs.log_dir());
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
        check_compacted_log_remains_usable(tools, ours);
    }
}
