//! The Java clients of Kafka 2 and 3, each with the programs of its release's own system tests.

use std::fs;

use protocol_tests::applications::{jars_of, java_with};
use protocol_tests::process::{TOOL_LIMIT, run};
use protocol_tests::transactions::{GROUP, find_coordinator, stable_offset};
use serde_json::Value;

use super::kills::start_cluster;

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const RECORDS_PER_CODEC: usize = 200;

#[test]
fn the_oldest_supported_client_2_1_writes_copies_and_reads() {
    write_copy_and_read("2.1");
}

#[test]
fn the_client_2_8_writes_copies_and_reads() {
    write_copy_and_read("2.8");
}

#[test]
fn the_client_3_9_writes_copies_and_reads() {
    write_copy_and_read("3.9");
}

/// Writes with each codec, copies in transactions of which some are aborted, and reads in a group.
fn write_copy_and_read(release: &str) {
    let cluster = start_cluster(&[]);
    for topic in ["input", "output"] {
        cluster.create_topic(topic, 1, 3, &[]);
    }
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("client.properties");
    let run_tool = |class: &str, arguments: &str| {
        let mut java = java_with(&[jars_of(&format!("older-clients/{release}"))]);
        java.arg(format!("org.apache.kafka.tools.{class}"));
        java.args(["--broker-list", &cluster.bootstrap()]);
        let arguments = arguments.replace("FILE", file.to_str().unwrap());
        let output = run(class, java.args(arguments.split(' ')), b"", TOOL_LIMIT);
        output.expect_success().text()
    };

    let mut written = Vec::new();
    for (nth, codec) in CODECS.iter().enumerate() {
        let properties = format!("compression.type={codec}\nenable.idempotence=true\nretries=100");
        fs::write(&file, properties).unwrap();
        let records = format!("--value-prefix {nth} --max-messages {RECORDS_PER_CODEC}");
        let arguments = format!("--topic input --producer.config FILE {records}");
        run_tool("VerifiableProducer", &arguments);
        written.extend((0..RECORDS_PER_CODEC).map(|it| format!("{nth}.{it}")));
    }
    run_tool(
        "TransactionalMessageCopier",
        "--input-topic input --input-partition 0 --output-topic output --consumer-group copier \
         --transactional-id copier --transaction-size 50 --enable-random-aborts",
    );
    fs::write(&file, "isolation.level=read_committed").unwrap();
    let count = written.len();
    let arguments = "--topic output --group-id reader --verbose --consumer.config FILE";
    let events = run_tool(
        "VerifiableConsumer",
        &format!("{arguments} --max-messages {count}"),
    );

    let events = events
        .lines()
        .filter_map(|it| serde_json::from_str::<Value>(it).ok());
    let records = Vec::from_iter(events.filter(|it| it["name"] == "record_data"));
    let read = Vec::from_iter(records.iter().map(|it| it["value"].as_str().unwrap()));
    assert_eq!(read, written);
    let after_last = records[count - 1]["offset"].as_i64().map(|it| it + 1);
    let coordinator = find_coordinator(&mut cluster.connect(1), GROUP, "reader");
    let committed = stable_offset(&mut cluster.connect(coordinator), "reader", "output");
    assert_eq!(committed, after_last);
}
