//! The responses about streams groups and the output of Kafka's tools are those of Apache Kafka.

use protocol_tests::built_in_tools::{assert_same_output_for, run_built_in_tool, sort_lines};
use protocol_tests::stock::{calls, mask_broker, step};
use protocol_tests::tool_comparison::{ToolSession, assert_same_tool_output};
use protocol_tests::tools::run_java_source;
use protocol_tests::transactions::{GROUP, find_coordinator};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, KafkaRelease};

const SOURCE: &str = concat!(
    include_str!("../../../../java/4.4/StreamsMembers.java"),
    include_str!("streams_groups_match_kafka.rs")
);

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.num.standby.replicas", "1"),
];

const STEPS: &[&str] = &[
    "--list --state",
    "--describe --group app",
    "--describe --group app --state --verbose",
    "--describe --group app --members --verbose",
    "--describe --group app --topology",
    "--delete-offsets --group app --input-topic in",
    "--reset-offsets --group idle --input-topic in --to-latest --execute",
    "--delete --group app",
    "--delete --group idle --delete-all-internal-topics",
    "--list",
];

#[test]
fn members_and_tools_get_the_responses_of_kafka_for_streams_groups() {
    KafkaRelease::V4_4.select();
    assert_same_tool_output("streams_groups", SOURCE, SETTINGS, use_groups);
}

fn use_groups(broker: &Broker, session: &mut ToolSession) {
    let mut client = Connection::open(broker);
    client.create_topic("in", 2);
    find_coordinator(&mut client, GROUP, "app");
    for line in run_java_source("4.4/StreamsMembers.java", broker, &[]).lines() {
        let (name, response) = line.split_once(": ").unwrap();
        session.transcript.push(name, response);
    }
    let lists = calls("kafka-groups", &["--list --streams"]);
    let steps = [lists, calls("kafka-streams-groups", STEPS)].concat();
    // The width of a column depends on the port.
    let words = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ") + "\n";
    session.run(broker, &steps, |broker, text| {
        let text = sort_lines(&mask_broker(broker, text));
        text.lines().map(words).collect()
    });
    if broker.kind() == BrokerKind::ApacheKafka {
        return;
    }
    let log = broker.log_dir().join("__consumer_offsets-0");
    let dump = format!(
        "kafka-dump-log --offsets-decoder --files {}/{:020}.log",
        log.display(),
        0
    );
    assert_same_output_for(broker, &mut session.tools, &[step(&dump)], |_, it| {
        it.to_owned()
    });
    // The node was alone, and has raised the level by itself.
    let address = broker.bootstrap();
    let features = run_built_in_tool(
        "features",
        &["--bootstrap-server", &address, "describe"],
        b"",
    );
    let features = features.expect_success().stdout;
    let streams = features.lines().find(|it| it.contains("streams.version"));
    assert!(
        streams.unwrap().contains("FinalizedVersionLevel: 1"),
        "{features}"
    );
}
