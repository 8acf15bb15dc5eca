//! The output of Kafka's command-line tools is the same for Barnabas and Apache Kafka. This covers
//! the reports B025, B042, B088, B164, B165, B166 and B182.

use std::fs;
use std::time::Duration;

use protocol_tests::stock::{ToolCall, assert_same_output, calls, start_both_brokers, step};
use protocol_tests::tool_steps::{
    config_steps, consume_steps, end_steps, mask, offset_steps, produce, produce_steps,
    topic_steps, topics,
};
use protocol_tests::tools::{run_stock_tool, run_tool, start_stock_tool};
use protocol_tests::{Broker, BrokerKind};

#[test]
fn topic_and_console_tools_print_the_same_as_with_kafka() {
    let (ours, theirs) = start_both_brokers(&[]);
    let steps = [
        topic_steps(),
        produce_steps(),
        consume_steps(),
        offset_steps(),
        end_steps(),
    ]
    .concat();
    assert_same_output(&ours, &theirs, &steps, mask);
    check_replica_verification(&ours, &theirs);
}

/// kafka-replica-verification fetches from every replica and must report no lag.
fn check_replica_verification(ours: &Broker, theirs: &Broker) {
    let first_report = |broker: &Broker| {
        let arguments = [
            "--broker-list",
            &broker.bootstrap(),
            "--report-interval-ms",
            "1000",
        ];
        let tool = start_stock_tool("kafka-replica-verification", &arguments);
        let line = tool.wait_for_line(0, |line| line.contains("max lag"), Duration::from_secs(30));
        let (_, after) = line.split_once(": ").unwrap_or(("", &line));
        // The tool names an arbitrary partition, since none has any lag.
        let (lag, _) = after.split_once(" for partition").unwrap_or((after, ""));
        let (_, among) = after.rsplit_once(" among ").unwrap_or(("", after));
        format!("{lag} among {among}")
    };
    assert_eq!(first_report(ours), first_report(theirs));
}

#[test]
fn the_metadata_shell_prints_the_same_tree_as_with_kafka() {
    let (ours, theirs) = start_both_brokers(&[]);
    let create = [
        topics("--create --topic shown --partitions 2 --config retention.ms=1234"),
        step("@partitions shown 2"),
    ];
    assert_same_output(&ours, &theirs, &create, mask);
    let (our_log, their_log) = (copy_metadata_log(&ours), copy_metadata_log(&theirs));
    for line in [
        "ls /image",
        "ls /image/topics/byName",
        "ls /image/configs",
        "cat /image/configs/TOPIC:shown/retention.ms",
        "cat /image/topics/byName/shown/0",
        "ls /image/cluster/brokers",
        "tree /image/features",
    ] {
        // On a busy machine the shell may respond before it has read the whole log.
        let run = || {
            let our_output = run_metadata_shell(&ours, &our_log, line);
            (our_output, run_metadata_shell(&theirs, &their_log, line))
        };
        let (our_output, their_output) = (0..5)
            .map(|_| run())
            .find(|(ours, theirs)| ours == theirs)
            .unwrap_or_else(run);
        assert_eq!(our_output, their_output, "{line}");
    }
}

/// Copies the broker's metadata log, because the metadata shell locks the directory that it reads.
fn copy_metadata_log(broker: &Broker) -> String {
    let copy = broker.directory().join("copy/__cluster_metadata-0");
    fs::create_dir_all(&copy).unwrap();
    let name = "00000000000000000000.log";
    let log = broker.log_dir().join("__cluster_metadata-0").join(name);
    fs::copy(log, copy.join(name)).unwrap();
    copy.join(name).to_str().unwrap().to_owned()
}

fn run_metadata_shell(broker: &Broker, log: &str, line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let arguments = [&["--snapshot", log], &words[..]].concat();
    let output = run_stock_tool("kafka-metadata-shell", &arguments, b"");
    format!("{}\n{}", output.status, mask(broker, &output.text()))
}

#[test]
fn administrative_tools_print_the_same_as_with_kafka() {
    let (ours, theirs) = start_both_brokers(&[]);
    let mut steps = vec![
        topics("--create --topic ta --partitions 2"),
        topics("--create --topic tb"),
        topics("--create --topic compacted --config cleanup.policy=compact"),
        step("@partitions ta 2"),
        step("@partitions tb 1"),
        step("@partitions compacted 1"),
    ];
    // A key fixes the partition of a record. The size of a batch of several depends on timing.
    for record in ["k:one\n", "k:two\n", "k:three\n"] {
        let keyed = "--topic ta --property parse.key=true --property key.separator=:";
        steps.push(produce(keyed, record));
    }
    for record in ["one\n", "two\n", "three\n", "four\n"] {
        steps.push(produce("--topic tb", record));
    }
    steps.extend(config_steps());
    steps.extend(other_steps());
    let deletions = ours.directory().join("deletions.json");
    let file = deletions.to_str().unwrap();
    steps.extend(delete_records_steps(file));
    assert_same_output(&ours, &theirs, &steps, mask);
    check_api_versions(&ours, &theirs);
}

/// Every supported API has the same name and versions as with Apache Kafka.
fn check_api_versions(ours: &Broker, theirs: &Broker) {
    let actual = |broker: &Broker| {
        let text = run_tool(broker, "kafka-broker-api-versions", &[]);
        let text = mask(broker, &text);
        // The last entry of a list has no comma.
        let lines = text
            .lines()
            .map(|line| line.trim_end_matches(',').to_owned());
        lines.collect::<Vec<_>>()
    };
    let (ours, theirs) = (actual(ours), actual(theirs));
    let (unserved, served): (Vec<_>, Vec<_>) = ours
        .into_iter()
        .partition(|line| line.ends_with("UNSUPPORTED"));
    for line in &served {
        assert!(theirs.contains(line), "Apache Kafka does not have {line}");
    }
    assert!(served.len() > 25, "{served:#?}");
    println!("{} APIs are not supported: {unserved:#?}", unserved.len());
}

fn other_steps() -> Vec<ToolCall> {
    [
        "kafka-cluster cluster-id --bootstrap-server {bootstrap}",
        "kafka-cluster list-endpoints --bootstrap-server {bootstrap}",
        "kafka-cluster list-endpoints --bootstrap-server {bootstrap} --include-fenced-brokers",
        "kafka-cluster unregister --bootstrap-server {bootstrap} --id 9",
        "kafka-features --bootstrap-server {bootstrap} describe",
        "kafka-features --bootstrap-server {bootstrap} upgrade --feature group.version=9",
        "kafka-features --bootstrap-server {bootstrap} upgrade --feature nothing=1",
        "kafka-features --bootstrap-server {bootstrap} upgrade --feature group.version=1 --dry-run",
        "kafka-features --bootstrap-server {bootstrap} version-mapping --release-version 4.1",
        "kafka-features --bootstrap-server {bootstrap} feature-dependencies --feature group.version=1",
        "kafka-features --bootstrap-server {bootstrap} downgrade --feature group.version=0 --dry-run",
        "kafka-features --bootstrap-server {bootstrap} disable --feature group.version --dry-run",
        "kafka-features --bootstrap-server {bootstrap} downgrade --feature metadata.version=99",
        "kafka-metadata-quorum --bootstrap-server {bootstrap} describe --status",
        "kafka-metadata-quorum --bootstrap-server {bootstrap} describe --replication",
        "kafka-metadata-quorum --bootstrap-server {bootstrap} describe --replication --human-readable",
        "kafka-metadata-quorum --bootstrap-server {bootstrap} describe",
        "kafka-log-dirs --bootstrap-server {bootstrap} --describe",
        "kafka-log-dirs --bootstrap-server {bootstrap} --describe --topic-list ta,missing --broker-list 1",
        "kafka-log-dirs --bootstrap-server {bootstrap} --describe --broker-list 9",
    ]
    .iter()
    .map(|line| step(line))
    .collect()
}

/// Calls of kafka-delete-records, with the JSON files that they read.
fn delete_records_steps(file: &str) -> Vec<ToolCall> {
    let mut steps = Vec::new();
    let deletions = [
        r#"{"partitions":[{"topic":"ta","partition":0,"offset":1}],"version":1}"#,
        r#"{"partitions":[{"topic":"tb","partition":0,"offset":-1}],"version":1}"#,
        r#"{"partitions":[{"topic":"tb","partition":0,"offset":99}],"version":1}"#,
        r#"{"partitions":[{"topic":"tb","partition":0,"offset":2}],"version":1}"#,
        r#"{"partitions":[{"topic":"compacted","partition":0,"offset":0}],"version":1}"#,
    ];
    for (number, text) in deletions.iter().enumerate() {
        let file = format!("{file}.{number}");
        fs::write(&file, text).unwrap();
        steps.extend(calls(
            "kafka-delete-records",
            &[&format!("--offset-json-file {file}")],
        ));
    }
    // Regression test for redpanda-data/redpanda #16612.
    let offsets = ["--topic tb --time earliest", "--topic tb --time latest"];
    steps.extend(calls("kafka-get-offsets", &offsets));
    steps
}

/// A broker whose log directory was formatted by kafka-storage for an older release.
fn broker_formatted_for_release(kind: BrokerKind, release: &str) -> Broker {
    let mut broker = Broker::prepare(&[]);
    broker.switch_to(kind);
    broker.use_kafka_settings();
    broker.format_with_kafka_storage(&["-r", release]);
    broker.restart();
    broker
}

/// Follows the upgrade in Kafka's documentation, then downgrades as far as possible.
#[test]
fn feature_upgrades_and_downgrades_print_the_same_as_with_kafka() {
    let mut ours = broker_formatted_for_release(BrokerKind::from_env(), "3.9");
    let theirs = broker_formatted_for_release(BrokerKind::ApacheKafka, "3.9");
    let lines = [
        "describe",
        "upgrade --feature eligible.leader.replicas.version=1",
        "upgrade --feature transaction.version=2 --dry-run",
        "downgrade --metadata 3.8",
        "describe",
        "downgrade --metadata 3.6",
        "downgrade --metadata 3.6 --unsafe",
        "upgrade --release-version 4.1 --dry-run",
        "upgrade --release-version 4.1",
        "describe",
        "upgrade --release-version 4.1",
        "upgrade --release-version 3.9",
        "downgrade --release-version 4.1 --dry-run",
        "downgrade --release-version 4.1",
        "downgrade --release-version 4.0 --dry-run",
        "downgrade --release-version 4.0",
        "downgrade --release-version 3.9",
        "downgrade --release-version 3.5",
        "downgrade --feature kraft.version=0",
        "disable --feature kraft.version",
        "disable --feature eligible.leader.replicas.version",
        "upgrade --feature kraft.version=1 --feature group.version=1",
        "describe",
    ];
    let steps = calls("kafka-features", &lines);
    assert_same_output(&ours, &theirs, &steps, mask);

    // Apache Kafka must find its node among the voters that the upgrade has written.
    ours.stop();
    ours.switch_to(BrokerKind::ApacheKafka);
    ours.restart();
    assert_same_output(&ours, &theirs, &steps[steps.len() - 1..], mask);
    ours.stop();
}
