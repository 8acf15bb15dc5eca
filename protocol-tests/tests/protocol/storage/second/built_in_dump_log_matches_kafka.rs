//! `barnabas dump-log` prints what kafka-dump-log prints, for intact and damaged files.
//!
//! The recordings have a checksum in place of the lines of each file. `PROTOCOL_TESTS_KEEP` keeps
//! the files, on which both tools then show a difference.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use bytes::Bytes;
use kafka_protocol::records::Record;
use protocol_tests::broker::binary;
use protocol_tests::built_in_tools::{
    assert_same_output_as_kafkas_tools, assert_same_output_for, run_built_in_tool,
};
use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::{
    extract_to_log_dir, files_below, prepare_with_kafka_data, utf8, with_suffix,
};
use protocol_tests::recording::checksum;
use protocol_tests::stock::{StockTools, ToolCall, step};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, wait_for_state};
use protocol_tests::wire::{Connection, encode_batch, record};
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};

const SOURCE: &str = include_str!("built_in_dump_log_matches_kafka.rs");
const FIRST: &str = "00000000000000000000";

/// The options, each with the beginning and the end of the names of its files.
type Selection<'a> = [(&'a str, &'a str, &'a str)];

const ALL_FILES: &Selection<'static> = &[
    ("", "", ".log"),
    ("--print-data-log", "", ".log"),
    ("", "", ".index"),
    ("", "", ".timeindex"),
    ("", "", ".txnindex"),
    ("", "", ".snapshot"),
    ("--cluster-metadata-decoder", "__cluster_metadata", ".log"),
    ("--cluster-metadata-decoder", "", ".checkpoint"),
    ("--offsets-decoder", "__consumer_offsets", ".log"),
    ("--transaction-log-decoder", "__transaction_state", ".log"),
];

#[test]
fn the_files_of_kafka_are_dumped_as_by_its_tool() {
    skip_unless_barnabas!();
    let clean = || prepare_with_kafka_data("clean", &[]);
    let more = [
        ("--deep-iteration", "co", ".log"),
        ("--print-data-log --skip-record-metadata", "co", ".log"),
        (
            "--offsets-decoder --skip-record-metadata",
            "__consumer_offsets",
            ".log",
        ),
        ("--max-bytes 500 --deep-iteration", "indexed", ".log"),
        ("--max-bytes 0", "indexed", ".log"),
        ("--verify-index-only", "indexed", "index"),
        ("--index-sanity-check", "co", "index"),
        ("", "meta.properties", ""),
    ];
    let steps = dump_steps(&clean(), &[ALL_FILES, &more].concat());
    assert_same_output_as_kafkas_tools("built_in_dump_clean", SOURCE, clean, &steps, condense);

    // These indexes end with zeros, as those of a running node do.
    let crash = || prepare_with_kafka_data("crash", &[]);
    let open = [
        ("", "co", "index"),
        ("", "__", "index"),
        ("", "empty-0", ".timeindex"),
        ("--index-sanity-check", "indexed", "index"),
        ("--transaction-log-decoder", "__transaction_state", ".log"),
    ];
    let steps = dump_steps(&crash(), &open);
    assert_same_output_as_kafkas_tools("built_in_dump_crash", SOURCE, crash, &steps, condense);
}

#[test]
fn old_formats_and_every_schema_are_dumped_as_by_kafkas_tool() {
    skip_unless_barnabas!();
    let prepare = || {
        let broker = Broker::prepare(&[]);
        extract_to_log_dir(
            &source_file("broker/log/testdata/old-formats.tar.gz"),
            &broker,
        );
        // The indexes are stored apart from their logs.
        for index in files_below(&broker.log_dir().join("recovered/mixed-0")) {
            fs::copy(&index, utf8(&index).replace("/recovered/", "/old/")).unwrap();
        }
        write_log(&broker, "metadata", &metadata_records());
        write_log(&broker, "groups", &group_records(false));
        let numbers = [(Some(vec![0xff, 0, 0, 1]), Some(vec![1; 9])), (None, None)];
        write_log(&broker, "numbers", &numbers);
        fs::create_dir(broker.log_dir().join("voters")).unwrap();
        for file in files_below(&source_file("kraft/quorum/testdata/dynamic")) {
            let copy = broker
                .log_dir()
                .join("voters")
                .join(file.file_name().unwrap());
            fs::copy(file, copy).unwrap();
        }
        broker
    };
    let classes = "--key-decoder-class org.apache.kafka.tools.api.IntegerDecoder \
                   --value-decoder-class org.apache.kafka.tools.api.LongDecoder";
    let selection = [
        ("--print-data-log", "old/m", "00.log"),
        ("--print-data-log", "old/gaps", ".log"),
        ("--print-data-log", "old/bad-crc", ".log"),
        ("", "old/mixed", "index"),
        ("--cluster-metadata-decoder", "metadata", ".log"),
        ("--cluster-metadata-decoder", "voters", ".log"),
        ("--cluster-metadata-decoder", "voters", ".checkpoint"),
        ("--offsets-decoder", "groups", ".log"),
        (classes, "numbers", ".log"),
        ("--value-decoder-class", "numbers", ".log"),
    ];
    let steps = dump_steps(&prepare(), &selection);
    assert_same_output_as_kafkas_tools("built_in_dump_schemas", SOURCE, prepare, &steps, condense);
}

#[test]
fn the_schemas_of_streams_groups_are_dumped_as_by_the_tool_of_kafka_4_4() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let prepare = || {
        let broker = Broker::prepare(&[]);
        fs::create_dir_all(broker.log_dir()).unwrap();
        write_log(&broker, "groups", &group_records(true));
        broker
    };
    let steps = dump_steps(&prepare(), &[("--offsets-decoder", "groups", ".log")]);
    assert_same_output_as_kafkas_tools("built_in_dump_streams", SOURCE, prepare, &steps, condense);
}

#[test]
fn damage_and_wrong_options_are_reported_as_by_kafkas_tool() {
    skip_unless_barnabas!();
    let prepare = || {
        let broker = prepare_with_kafka_data("clean", &[]);
        let file = |topic: &str, name: &str| {
            let mut files = files_below(&broker.log_dir().join(topic)).into_iter();
            let path = files.find(|it| utf8(it).ends_with(&format!("000{name}")));
            File::options().write(true).open(path.unwrap()).unwrap()
        };
        let write = |topic, name, position, bytes: &[u8]| {
            file(topic, name).write_all_at(bytes, position).unwrap();
        };
        file("grp-0", "0.log").set_len(100).unwrap();
        write("grp-1", "0.log", 70, b"x");
        file("grp-2", "0.log").set_len(1000).unwrap();
        write("grp-3", "0.log", 8, &[0x7f, 0xff, 0xff, 0]);
        write("indexed-0", "0.index", 3, &[1]);
        write("indexed-0", "0.index", 11, &[2]);
        write("indexed-0", "0.timeindex", 12, &[0; 8]);
        write("indexed-0", "48.timeindex", 8, &[0, 0, 9, 9]);
        file("deleted-records-0", "12.index").set_len(13).unwrap();
        file("deleted-records-0", "12.timeindex")
            .set_len(13)
            .unwrap();
        write("deleted-records-0", "18.index", 32, &[0xff; 4]);
        write("deleted-records-0", "18.timeindex", 56, &[0xff; 4]);
        write("keys-1", "7.snapshot", 20, b"x");
        write("keys-2", "3.snapshot", 1, &[9]);
        file("__consumer_offsets-0", "0.txnindex")
            .set_len(80)
            .unwrap();
        broker
    };
    let selection = [
        ("--deep-iteration", "grp-0", ".log"),
        ("", "grp-1", ".log"),
        ("", "grp-2", ".log"),
        ("", "grp-3", ".log"),
        ("", "indexed", "index"),
        ("--index-sanity-check", "deleted-records", "12.index"),
        ("--index-sanity-check", "deleted-records", "12.timeindex"),
        ("--index-sanity-check", "deleted-records", "18.index"),
        ("--index-sanity-check", "deleted-records", "18.timeindex"),
        ("", "keys", ".snapshot"),
        ("", "__consumer_offsets-0", ".txnindex"),
    ];
    let mut steps = dump_steps(&prepare(), &selection);
    let wrong = [
        "",
        "--help",
        "--version",
        "--deep-iteration",
        "--files {directory}/7.log",
        "--files {directory}//x.log,",
        "--files {directory}/7.index",
        "--files {directory}/7.snapshot",
        "--files {directory}/7.txnindex",
    ];
    steps.extend(wrong.map(|line| step(&format!("kafka-dump-log {line}"))));
    assert_same_output_as_kafkas_tools("built_in_dump_damage", SOURCE, prepare, &steps, mask);
}

#[test]
fn a_large_file_takes_little_memory_and_a_closed_pipe_ends_the_tool() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(format!("{FIRST}.log"));
    let batch = encode_batch(&[record(0, b"value")]);
    // A damaged length makes one batch of 256 MiB. The lines of the other batches fill the pipe.
    let file = File::create(&path).unwrap();
    let length = 1_u32 << 28;
    file.write_all_at(&batch, 0).unwrap();
    file.write_all_at(&length.to_be_bytes(), 8).unwrap();
    file.write_all_at(&batch.repeat(20_000), u64::from(length) + 12)
        .unwrap();
    let mut command = Command::new(binary());
    command.args(["dump-log", "--files", utf8(&path)]);
    let mut tool = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(tool.stdout.take().unwrap()).lines();
    assert!(lines.nth(2).unwrap().unwrap().ends_with("isvalid: false"));
    let status = fs::read_to_string(format!("/proc/{}/status", tool.id())).unwrap();
    let peak = status
        .split_once("VmHWM:")
        .unwrap()
        .1
        .split_whitespace()
        .next();
    let kilobytes: u64 = peak.unwrap().parse().unwrap();
    drop(lines);
    let mut errors = String::new();
    tool.stderr
        .take()
        .unwrap()
        .read_to_string(&mut errors)
        .unwrap();
    assert_eq!(
        (tool.wait().unwrap().code(), errors.as_str()),
        (Some(0), "")
    );
    assert!(kilobytes < 100_000, "{kilobytes} kB");
}

#[test]
fn options_without_support_are_named() {
    skip_unless_barnabas!();
    for option in [
        "--value-decoder-class=com.example.Decoder",
        "--max-bytes=-1",
    ] {
        let output = run_built_in_tool("dump-log", &["--files", "0.log", option], b"");
        let name = option.split('=').next().unwrap();
        let is_refused = output.status == "1" && output.stdout.is_empty();
        assert!(is_refused && output.stderr.contains(name), "{output:?}");
    }
}

fn source_file(name: &str) -> PathBuf {
    tests_dir().join("../src").join(name)
}

/// A call for each row, with the files of the broker that it selects.
fn dump_steps(broker: &Broker, selection: &Selection<'_>) -> Vec<ToolCall> {
    let files = files_below(&broker.log_dir());
    let names = files
        .iter()
        .map(|file| utf8(file.strip_prefix(broker.log_dir()).unwrap()));
    // Kafka's tool fails at the index of the deleted topic, which was not trimmed.
    let names: Vec<&str> = names.filter(|name| !name.contains("-delete/")).collect();
    let call = |(options, start, end): &(&str, &str, &str)| {
        let selected = names
            .iter()
            .filter(|name| name.starts_with(start) && name.ends_with(end));
        let paths: Vec<_> = selected
            .map(|name| format!("{{directory}}/data/{name}"))
            .collect();
        assert!(!paths.is_empty(), "no file is named {start}*{end}");
        step(&format!(
            "kafka-dump-log --files {} {options}",
            paths.join(",")
        ))
    };
    selection.iter().map(call).collect()
}

type KeyAndValue = (Option<Vec<u8>>, Option<Vec<u8>>);

fn write_log(broker: &Broker, name: &str, records: &[KeyAndValue]) {
    let records = (0..).zip(records).map(|(offset, (key, value))| Record {
        key: key.clone().map(Bytes::from),
        value: value.clone().map(Bytes::from),
        timestamp: 1,
        ..record(offset, b"")
    });
    let directory = broker.log_dir().join(name);
    fs::create_dir(&directory).unwrap();
    let batch = encode_batch(&records.collect::<Vec<_>>());
    fs::write(directory.join(format!("{FIRST}.log")), batch).unwrap();
}

/// The name, type, version and fields of messages that Kafka's classes have encoded.
fn samples(file: &str) -> Vec<(String, u8, u8, Vec<u8>)> {
    let sample = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let digits = (0..words[3].len()).step_by(2);
        let bytes = digits.map(|at| u8::from_str_radix(&words[3][at..at + 2], 16).unwrap());
        let [kind, version] = [1, 2].map(|at| words[at].parse().unwrap());
        (words[0].to_owned(), kind, version, bytes.collect())
    };
    let text = fs::read_to_string(source_file(file)).unwrap();
    text.lines().map(sample).collect()
}

fn metadata_records() -> Vec<KeyAndValue> {
    let samples = samples("common/metadata/testdata/records.txt").into_iter();
    let values =
        samples.map(|(_, kind, version, fields)| [vec![1, kind, version], fields].concat());
    // A topic whose name needs every kind of escape.
    let name = b"\"\\/\x01\x08\x0c\x1f\n\r\t\x7f\xff'";
    let topic = [&[1, 2, 0, 14][..], name, &[0; 17]].concat();
    values
        .chain([topic])
        .map(|value| (None, Some(value)))
        .collect()
}

/// A tombstone for each key, each value with the key before it, and a record of a later release.
/// Kafka 4.1 has only drafts of the records of streams groups, so these are selected separately.
fn group_records(of_streams: bool) -> Vec<KeyAndValue> {
    let mut records = vec![(Some(vec![0, 99]), None)];
    let mut samples = samples("broker/coordinator/group/testdata/records.txt");
    samples.retain(|(name, ..)| name.starts_with("Streams") == of_streams);
    for (name, kind, version, fields) in samples {
        records.push(if name.ends_with("Key") {
            (Some([vec![0, kind], fields].concat()), None)
        } else {
            let key = records[records.len() - 1].0.clone();
            (key, Some([vec![0, version], fields].concat()))
        });
    }
    records
}

/// Masks the directory, and sorts the findings of files, which Kafka keeps in a hash map.
fn mask(broker: &Broker, text: &str) -> String {
    let text = text.replace(utf8(broker.directory()), "DIRECTORY");
    if text.starts_with("Dumping ") {
        return text;
    }
    let mut blocks = split_before(&text, |line| !line.starts_with([' ', 'I']));
    blocks.sort();
    blocks.iter().map(|block| block.join("\n") + "\n").collect()
}

/// Replaces the lines of each file by their number and their checksum.
fn condense(broker: &Broker, text: &str) -> String {
    let text = mask(broker, text);
    let files = split_before(&text, |line| line.contains("DIRECTORY"));
    let summary = |lines: &Vec<&str>| {
        let content: Vec<_> = lines[1..]
            .iter()
            .copied()
            .map(without_share_record)
            .collect();
        let sum = checksum(content.join("\n").as_bytes());
        format!("{} ({} lines, {sum:x})\n", lines[0], content.len())
    };
    files.iter().map(summary).collect()
}

/// Removes the content of the records of share groups, which only Kafka's tool decodes.
fn without_share_record(line: &str) -> &str {
    let Some((metadata, content)) = line.split_once(" key: ") else {
        return line;
    };
    let has_type = |kind| {
        content.starts_with(&format!("{{\"type\":\"{kind}\""))
            || content.starts_with(&format!("Unknown record type {kind} "))
    };
    if (10..=15).any(has_type) {
        metadata
    } else {
        line
    }
}

fn split_before(text: &str, is_first: impl Fn(&str) -> bool) -> Vec<Vec<&str>> {
    let lines: Vec<&str> = text.split_terminator('\n').collect();
    let blocks = lines.chunk_by(|_, next| !is_first(next));
    blocks.map(<[&str]>::to_vec).collect()
}

mod release {
    use super::*;

    #[test]
    fn the_files_of_barnabas_are_dumped_while_it_runs_and_as_by_kafkas_tool() {
        skip_unless_barnabas!();
        let mut tools = StockTools::start();
        let mut broker = Broker::start_with(&[
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
            ("log.index.interval.bytes", "100"),
            ("metadata.log.max.record.bytes.between.snapshots", "100"),
        ]);
        let client = &mut Connection::open(&broker);
        client.create_topic("t", 2);
        // The second producer takes the place of the first, which a field of Barnabas records.
        TransactionalProducer::init(client, "p", TransactionVersion::V2);
        let mut producer = TransactionalProducer::init(client, "p", TransactionVersion::V2);
        for (commit, state) in [(true, "CompleteCommit"), (false, "CompleteAbort")] {
            producer.send(client, "t", 0, state);
            producer.send_offset(client, "g", "t", 1);
            producer.end(client, commit);
            wait_for_state(client, "p", state);
        }
        producer.send(client, "t", 0, "open");
        let of_partitions = files_below(&broker.log_dir()).into_iter();
        let of_partitions: Vec<_> = of_partitions
            .filter(|it| utf8(it).contains("/t-"))
            .collect();
        let names: Vec<_> = of_partitions.iter().map(|file| utf8(file)).collect();
        let arguments = ["--print-data-log", "--files", &names.join(",")];
        let running = run_built_in_tool("dump-log", &arguments, b"").expect_success();
        for text in [
            "endTxnMarker: ABORT",
            "payload: open\n",
            "firstOffset: 2 lastOffset: 3",
        ] {
            assert!(running.stdout.contains(text), "{text}: {running:?}");
        }
        broker.wait_until("the metadata has a snapshot", || {
            !with_suffix(files_below(&broker.log_dir()), ".checkpoint").is_empty()
        });
        broker.stop();
        let steps = dump_steps(&broker, ALL_FILES);
        assert_same_output_for(&broker, &mut tools, &steps, mask);
    }
}
