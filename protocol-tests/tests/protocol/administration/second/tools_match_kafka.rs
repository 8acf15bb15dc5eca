//! The output of Kafka's command-line tools is the same for Barnabas and Apache Kafka. This covers
//! what other brokers got wrong: the cluster id in a response without topics, null and empty
//! values, special timestamps, topic names that collide or are long, `validateOnly`, and invalid
//! values of options.

use std::fs;
use std::time::Duration;

use protocol_tests::log_dirs::utf8;
use protocol_tests::recording::assert_same_as_kafka;
use protocol_tests::stock::{ToolCall, calls, step};
use protocol_tests::tool_comparison::{
    ToolSession, assert_same_tool_output, prepare_node, tool_output_of_both, tools_key,
};
use protocol_tests::tool_steps::{
    config_steps, consume_steps, end_steps, mask, offset_steps, produce, produce_steps,
    topic_steps, topics,
};
use protocol_tests::tools::start_stock_tool;
use protocol_tests::transcript::Transcript;
use protocol_tests::{Broker, BrokerKind};

const SOURCE: &str = include_str!("tools_match_kafka.rs");

#[test]
fn topic_and_console_tools_print_the_same_as_with_kafka() {
    let steps = [
        topic_steps(),
        produce_steps(),
        consume_steps(),
        offset_steps(),
        end_steps(),
    ]
    .concat();
    assert_same_tool_output("topic_and_console_tools", SOURCE, &[], |broker, session| {
        session.run(broker, &steps, mask);
        let report = first_replica_report(broker);
        session
            .transcript
            .push("kafka-replica-verification", report);
    });
}

/// kafka-replica-verification fetches from every replica and must report no lag.
fn first_replica_report(broker: &Broker) -> String {
    let arguments = [
        "--broker-list",
        &broker.bootstrap(),
        "--report-interval-ms",
        "1000",
    ];
    let tool = start_stock_tool("kafka-replica-verification", &arguments);
    let line = tool.wait_for_line(0, |line| line.contains("max lag"), Duration::from_secs(120));
    let (_, after) = line.split_once(": ").unwrap_or(("", &line));
    // The tool names an arbitrary partition, since none has any lag.
    let (lag, _) = after.split_once(" for partition").unwrap_or((after, ""));
    let (_, among) = after.rsplit_once(" among ").unwrap_or(("", after));
    format!("{lag} among {among}")
}

fn use_metadata_shell(broker: &Broker, session: &mut ToolSession) {
    let create = [
        topics("--create --topic shown --partitions 2 --config retention.ms=1234"),
        step("@partitions shown 2"),
    ];
    session.run(broker, &create, mask);
    let log = copy_metadata_log(broker);
    for (line, last_change) in [
        ("ls /image", "topics"),
        ("ls /image/topics/byName", "shown"),
        ("ls /image/configs", "TOPIC:shown"),
        ("cat /image/configs/TOPIC:shown/retention.ms", "1234"),
        ("cat /image/topics/byName/shown/0", "PartitionRegistration"),
        ("ls /image/cluster/brokers", "1"),
        ("tree /image/features", "transaction.version"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let arguments = [&["--snapshot", &log], &words[..]].concat();
        let call = ToolCall::new("kafka-metadata-shell", &arguments, "");
        // The shell may respond before it has read the whole log.
        let mut printed = String::new();
        broker.wait_until(&format!("`{line}` prints {last_change}"), || {
            printed = session.tools.run(broker, &call).expect_success().stdout;
            printed.contains(last_change)
        });
        let step = format!("kafka-metadata-shell {line}");
        session.transcript.push(step, mask(broker, &printed));
    }
}

/// Copies the broker's metadata log, because the metadata shell locks the directory that it reads.
fn copy_metadata_log(broker: &Broker) -> String {
    let copy = broker.directory().join("copy/__cluster_metadata-0");
    fs::create_dir_all(&copy).unwrap();
    let name = "00000000000000000000.log";
    let log = broker.log_dir().join("__cluster_metadata-0").join(name);
    fs::copy(log, copy.join(name)).unwrap();
    utf8(&copy.join(name)).to_owned()
}

#[test]
fn administrative_tools_print_the_same_as_with_kafka() {
    let [mut ours, mut theirs] = tool_output_of_both(
        "administrative_tools",
        SOURCE,
        &[],
        use_administrative_tools,
    );
    check_api_versions(&ours.pop(), &theirs.pop());
    ours.assert_same_as(&theirs);
}

fn use_administrative_tools(broker: &Broker, session: &mut ToolSession) {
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
    steps.extend(delete_records_steps(broker));
    steps.extend(calls("kafka-broker-api-versions", &[""]));
    session.run(broker, &steps, mask);
}

/// Every supported API has the same name and versions as with Apache Kafka.
fn check_api_versions(ours: &str, theirs: &str) {
    let [ours, theirs] = [ours, theirs].map(|text| {
        // The last entry of a list has no comma.
        let lines = text.lines().map(|line| line.trim_end_matches(','));
        lines.collect::<Vec<_>>()
    });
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
fn delete_records_steps(broker: &Broker) -> Vec<ToolCall> {
    let mut steps = Vec::new();
    let deletions = [
        r#"{"partitions":[{"topic":"ta","partition":0,"offset":1}],"version":1}"#,
        r#"{"partitions":[{"topic":"tb","partition":0,"offset":-1}],"version":1}"#,
        r#"{"partitions":[{"topic":"tb","partition":0,"offset":99}],"version":1}"#,
        r#"{"partitions":[{"topic":"tb","partition":0,"offset":2}],"version":1}"#,
        r#"{"partitions":[{"topic":"compacted","partition":0,"offset":0}],"version":1}"#,
    ];
    for (number, text) in deletions.iter().enumerate() {
        let file = format!("deletions-{number}.json");
        fs::write(broker.directory().join(&file), text).unwrap();
        steps.extend(calls(
            "kafka-delete-records",
            &[&format!("--offset-json-file {{directory}}/{file}")],
        ));
    }
    // Regression test for redpanda-data/redpanda #16612.
    let offsets = ["--topic tb --time earliest", "--topic tb --time latest"];
    steps.extend(calls("kafka-get-offsets", &offsets));
    steps
}

fn upgrade_and_downgrade(kind: BrokerKind) -> Transcript {
    let mut session = ToolSession::start();
    let mut broker = prepare_node(kind, &[]);
    broker.use_kafka_settings();
    session.tools.format(&broker, &["-r", "3.9"]);
    broker.restart();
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
    session.run(&broker, &steps, mask);

    // Apache Kafka must find its node among the voters that the upgrade has written.
    broker.stop();
    broker.switch_to(BrokerKind::ApacheKafka);
    broker.restart();
    session.run(&broker, &steps[steps.len() - 1..], mask);
    broker.stop();
    session.transcript
}

mod release {
    use super::*;

    #[test]
    fn the_metadata_shell_prints_the_same_tree_as_with_kafka() {
        assert_same_tool_output("metadata_shell", SOURCE, &[], use_metadata_shell);
    }

    /// Follows the upgrade in Kafka's documentation, then downgrades as far as possible.
    #[test]
    fn feature_upgrades_and_downgrades_print_the_same_as_with_kafka() {
        let key = tools_key(SOURCE).with_options(&[&prepare_node(BrokerKind::ApacheKafka, &[])]);
        assert_same_as_kafka("feature_upgrades", key, upgrade_and_downgrade);
    }
}
