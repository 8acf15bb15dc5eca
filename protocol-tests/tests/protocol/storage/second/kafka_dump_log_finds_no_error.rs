//! Apache Kafka's tools work, and kafka-dump-log finds no error in any file.

use std::path::PathBuf;

use protocol_tests::log_dirs::{files_below, utf8, with_suffix};
use protocol_tests::stock::{StockTools, ToolCall, step};
use protocol_tests::text::{assert_same_bytes, difficult_text};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, SeededRandom};

const PERF_RECORDS: usize = 30_000;

#[test]
fn stock_tools_work_and_kafka_dump_log_finds_no_error() {
    let tools = &mut StockTools::start();
    let mut broker = Broker::start();
    check_topic_commands(tools, &broker);
    let text = send_text_through_console_clients(tools, &broker);
    let expected_log_lines = fill_segments(tools, &broker);
    broker.stop();
    check_all_files_with_dump_log(tools, &broker, expected_log_lines);

    // The dumped records are also returned to consumers.
    broker.restart();
    check_text_in_topic(tools, &broker, &text);
    delete_topic(tools, &broker);
    broker.stop();
    // The directory of a deleted topic is removed.
    assert!(!broker.log_dir().join("deleted-0").exists());
}

fn check_topic_commands(tools: &mut StockTools, broker: &Broker) {
    let mut create = |topic: &str, more: &[&str]| {
        let arguments = ["--create", "--topic", topic, "--replication-factor", "1"];
        let arguments = [&arguments, more].concat();
        let printed = tools.run_tool(broker, "kafka-topics", &arguments);
        assert_eq!(printed, format!("Created topic {topic}.\n"));
    };
    create("console", &["--partitions", "1"]);
    let small = ["--partitions", "3", "--config", "segment.bytes=1048576"];
    create("perf", &small);
    create("deleted", &["--partitions", "2"]);

    let again = step("kafka-topics --bootstrap-server {bootstrap} --create --topic console");
    let refused = tools.run(broker, &again);
    let message = "Error while executing topic command : Topic 'console' already exists.\n";
    assert_eq!((&*refused.status, &*refused.stdout), ("1", message));

    let listed = tools.run_tool(broker, "kafka-topics", &["--list"]);
    assert_eq!(listed, "console\ndeleted\nperf\n");

    let (id, _) = Connection::open(broker).topic_id_and_partition_count("perf");
    let described = tools.run_tool(broker, "kafka-topics", &["--describe", "--topic", "perf"]);
    let mut lines = described.lines();
    let head = lines.next().unwrap_or_default();
    let start = format!(
        "Topic: perf\tTopicId: {}\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: ",
        base64(id.as_bytes())
    );
    assert!(head.starts_with(&start), "{head}\n{start}");
    assert!(head.contains("segment.bytes=1048576"), "{head}");
    for partition in 0..3 {
        let row = format!(
            "\tTopic: perf\tPartition: {partition}\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: "
        );
        assert_eq!(lines.next(), Some(row.as_str()), "{described}");
    }
    assert_eq!(lines.next(), None, "{described}");
}

/// Sends a text with the console producer and reads it back with the console consumer.
fn send_text_through_console_clients(tools: &mut StockTools, broker: &Broker) -> Vec<u8> {
    // The console producer also ends a line at a carriage return.
    let mut text = difficult_text(&mut SeededRandom::with_printed_seed("console"), 2 << 20);
    text.retain(|byte| *byte != b'\r');
    let producer = ["--bootstrap-server", "{bootstrap}", "--topic", "console"];
    let input = str::from_utf8(&text).unwrap();
    let call = ToolCall::new("kafka-console-producer", &producer, input);
    tools.run(broker, &call).expect_success();
    // The console consumer ends every line with a line break, including the last one.
    text.push(b'\n');
    let lines = check_text_in_topic(tools, broker, &text);
    let offsets = tools.run_tool(broker, "kafka-get-offsets", &["--topic", "console"]);
    assert_eq!(offsets, format!("console:0:{lines}\n"));

    let mut producer = producer.to_vec();
    for property in ["parse.key=true", "parse.headers=true"] {
        producer.extend(["--property", property]);
    }
    let row = "h:1,h:2,ü:é\tkey\tvalue\n";
    let call = ToolCall::new("kafka-console-producer", &producer, row);
    tools.run(broker, &call).expect_success();
    let from = lines.to_string();
    let mut arguments = vec!["--offset", &from];
    for property in [
        "print.offset=true",
        "print.partition=true",
        "print.headers=true",
        "print.key=true",
    ] {
        arguments.extend(["--property", property]);
    }
    let got = consume(tools, broker, &arguments, 1);
    assert_eq!(got, format!("Partition:0\tOffset:{lines}\t{row}"));
    text
}

/// Checks that the topic `console` begins with this text, and returns its number of lines.
fn check_text_in_topic(tools: &mut StockTools, broker: &Broker, text: &[u8]) -> usize {
    let lines = text.iter().filter(|byte| **byte == b'\n').count();
    let got = consume(tools, broker, &["--from-beginning"], lines);
    assert_same_bytes(got.as_bytes(), text, "the text in the topic `console`");
    lines
}

fn consume(tools: &mut StockTools, broker: &Broker, options: &[&str], records: usize) -> String {
    let records = records.to_string();
    let topic = ["--topic", "console", "--partition", "0"];
    let limits = ["--max-messages", &records, "--timeout-ms", "60000"];
    let arguments = [&topic, options, &limits].concat();
    tools.run_tool(broker, "kafka-console-consumer", &arguments)
}

/// Produces idempotent batches into several segments; returns the number of records.
fn fill_segments(tools: &mut StockTools, broker: &Broker) -> usize {
    let call = step(&format!(
        "kafka-producer-perf-test --topic perf --num-records {PERF_RECORDS} --record-size 200 \
         --throughput -1 --producer-props bootstrap.servers={{bootstrap}} compression.type=lz4 \
         acks=all"
    ));
    let printed = tools.run(broker, &call).expect_success().stdout;
    let last = printed.lines().last().unwrap_or_default();
    assert!(
        last.starts_with(&format!("{PERF_RECORDS} records sent, ")),
        "{printed}"
    );

    let ends = parse_offsets(&tools.run_tool(broker, "kafka-get-offsets", &["--topic", "perf"]));
    assert_eq!(ends.len(), 3, "a row for each partition");
    assert_eq!(ends.iter().sum::<usize>(), PERF_RECORDS, "{ends:?}");
    let earliest = ["--topic", "perf", "--time", "earliest"];
    let starts = tools.run_tool(broker, "kafka-get-offsets", &earliest);
    assert_eq!(parse_offsets(&starts), [0, 0, 0]);
    PERF_RECORDS
}

fn parse_offsets(rows: &str) -> Vec<usize> {
    rows.lines()
        .map(|row| row.rsplit(':').next().unwrap().parse().unwrap())
        .collect()
}

fn delete_topic(tools: &mut StockTools, broker: &Broker) {
    let deleted = tools.run_tool(broker, "kafka-topics", &["--delete", "--topic", "deleted"]);
    assert_eq!(deleted, "");
    let listed = tools.run_tool(broker, "kafka-topics", &["--list", "--exclude-internal"]);
    assert_eq!(listed, "console\nperf\n");
}

fn check_all_files_with_dump_log(tools: &mut StockTools, broker: &Broker, perf_records: usize) {
    let files = files_below(&broker.log_dir());
    let is_metadata = |file: &PathBuf| utf8(file).contains("/__cluster_metadata-0/");
    let (metadata, data): (Vec<_>, Vec<_>) = files.into_iter().partition(is_metadata);

    let logs = with_suffix(data.clone(), ".log");
    // The topic `perf` has more than one segment in a partition.
    let perf_logs = logs.iter().filter(|log| utf8(log).contains("/perf-"));
    assert!(perf_logs.count() > 3, "{logs:?}");
    let dumped = tools.dump(broker, &["--deep-iteration"], &logs);
    let batches = valid_batches(&dumped);
    let records = batches.iter().map(|line| number_after(line, " count: "));
    assert!(records.sum::<usize>() > perf_records);
    // Batches of an idempotent producer have its producer id.
    let has_producer = |line: &&str| number_after(line, " producerId: ") < usize::MAX;
    assert!(batches.iter().any(has_producer));

    for (suffix, entry) in [(".index", "offset: "), (".timeindex", "timestamp: ")] {
        let indexes = with_suffix(data.clone(), suffix);
        assert_eq!(indexes.len(), logs.len(), "each log has one: {indexes:?}");
        let entries = tools.dump(broker, &[], &indexes);
        assert!(
            entries.lines().any(|line| line.starts_with(entry)),
            "{suffix}"
        );
        let sane = tools.dump(broker, &["--index-sanity-check"], &indexes);
        let passed = sane
            .lines()
            .filter(|line| line.ends_with(" passed sanity check.") || line.ends_with(" is empty."));
        assert_eq!(passed.count(), indexes.len(), "{sane}");
        tools.dump(broker, &["--verify-index-only"], &indexes);
    }

    // A clean stop leaves snapshots of the producers.
    let producers = tools.dump(broker, &[], &with_suffix(data, ".snapshot"));
    assert!(producers.contains("\nproducerId: "), "{producers}");

    let decoder = ["--cluster-metadata-decoder"];
    let mut decoded = tools.dump(broker, &decoder, &with_suffix(metadata.clone(), ".log"));
    valid_batches(&decoded);
    let checkpoints = with_suffix(metadata, ".checkpoint");
    if !checkpoints.is_empty() {
        decoded += &tools.dump(broker, &decoder, &checkpoints);
    }
    for wanted in [
        r#""type":"TOPIC_RECORD","version":0,"data":{"name":"console","#,
        r#""type":"TOPIC_RECORD","version":0,"data":{"name":"perf","#,
        r#""type":"PARTITION_RECORD""#,
        r#""name":"segment.bytes","value":"1048576""#,
        r#""type":"REGISTER_BROKER_RECORD""#,
        r#""type":"FEATURE_LEVEL_RECORD","version":0,"data":{"name":"metadata.version","#,
    ] {
        assert!(
            decoded.contains(wanted),
            "{wanted} is not in:\n{}",
            first_lines(&decoded)
        );
    }
}

/// Returns the lines about batches, all of which must be valid.
#[track_caller]
fn valid_batches(dumped: &str) -> Vec<&str> {
    let lines = dumped
        .lines()
        .filter(|line| line.starts_with("baseOffset: "));
    let batches: Vec<_> = lines.collect();
    let invalid = batches.iter().find(|line| !line.contains(" isvalid: true"));
    assert!(!batches.is_empty() && invalid.is_none(), "{invalid:?}");
    batches
}

fn first_lines(text: &str) -> String {
    text.lines()
        .take(100)
        .map(|line| format!("{}\n", line.chars().take(300).collect::<String>()))
        .collect()
}

/// Returns the number after `label`, or the largest number if it is negative.
fn number_after(line: &str, label: &str) -> usize {
    let (_, rest) = line.split_once(label).expect(label);
    let number = rest
        .split(' ')
        .next()
        .and_then(|number| number.parse().ok());
    number.unwrap_or(usize::MAX)
}

/// Formats a topic id as Kafka does: URL-safe base64 without padding.
fn base64(bytes: &[u8; 16]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let number = u128::from_be_bytes(*bytes);
    (0..22_u32)
        .map(|digit| {
            // The 128 bits are 21 digits of 6 bits and a last digit whose upper 2 bits are used.
            let bits = if digit < 21 {
                number >> (122 - 6 * digit)
            } else {
                number << 4
            };
            char::from(DIGITS[(bits & 63) as usize])
        })
        .collect()
}
