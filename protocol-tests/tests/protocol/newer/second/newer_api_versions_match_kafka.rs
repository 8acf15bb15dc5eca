//! The API versions and the rules for consumer groups of Kafka 4.2 to 4.4 are those of Kafka 4.4.

use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::recording::{Key, assert_same_as_kafka, functions_in};
use protocol_tests::tool_comparison::prepare_node;
use protocol_tests::tools::run_java_source;
use protocol_tests::transcript::Transcript;
use protocol_tests::wire::{Connection, api_versions};
use protocol_tests::{Broker, BrokerKind, KafkaRelease};

const SOURCE: &str = include_str!("newer_api_versions_match_kafka.rs");

/// Starts a node that has a controller listener.
fn start_node(kind: BrokerKind, settings: &[(&str, &str)]) -> Broker {
    let mut node = prepare_node(kind, settings);
    node.use_kafka_settings();
    node.restart();
    node
}

#[test]
fn api_versions_lists_what_kafka_4_4_lists() {
    KafkaRelease::V4_4.select();
    let key = Key::of_kafka().with_source(&functions_in(SOURCE, &["start_node", "list_apis"]));
    assert_same_as_kafka("newer_api_list", key, list_apis);
}

fn list_apis(kind: BrokerKind) -> Transcript {
    /// Vote, BeginQuorumEpoch, EndQuorumEpoch and UpdateRaftVoter.
    const BETWEEN_VOTERS: [i16; 4] = [52, 53, 54, 82];
    let node = start_node(kind, &[]);
    let mut transcript = Transcript::default();
    for (role, port) in [
        ("broker", node.port()),
        ("controller", node.controller_port()),
    ] {
        let mut response = Connection::open_to_port(port).call(4, &api_versions());
        if kind == BrokerKind::ApacheKafka {
            response
                .api_keys
                .retain(|it| !BETWEEN_VOTERS.contains(&it.api_key));
        }
        let apis = response.api_keys.iter();
        let apis =
            apis.map(|it| format!("{:2}: {}-{}", it.api_key, it.min_version, it.max_version));
        let features = response.supported_features.iter();
        let features =
            features.map(|it| format!("{}: {}-{}", it.name, it.min_version, it.max_version));
        let mut lines = Vec::from_iter(apis.chain(features));
        lines.sort();
        transcript.push(role, lines.join("\n"));
    }
    transcript
}

#[test]
fn requests_in_newer_versions_get_the_responses_of_kafka_4_4() {
    KafkaRelease::V4_4.select();
    let key = Key::of_kafka()
        .with_source(&functions_in(
            SOURCE,
            &["start_node", "send_newer_requests"],
        ))
        .with_source(include_str!("../../../../java/4.4/NewerRequests.java"));
    assert_same_as_kafka("newer_requests", key, send_newer_requests);
}

fn send_newer_requests(kind: BrokerKind) -> Transcript {
    let settings = [
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("group.consumer.assignment.interval.ms", "0"),
        ("group.consumer.max.assignment.interval.ms", "600000"),
        ("group.consumer.session.timeout.ms", "60000"),
    ];
    let node = start_node(kind, &settings);
    if kind == BrokerKind::Barnabas {
        let server = node.bootstrap();
        let upgrade = [
            "--bootstrap-server",
            &server,
            "upgrade",
            "--release-version",
            "4.4",
        ];
        run_built_in_tool("features", &upgrade, b"").expect_success();
    }
    let output = run_java_source(
        "4.4/NewerRequests.java",
        &node,
        &[&node.controller_address()],
    );
    let mut transcript = Transcript::default();
    for line in output.lines() {
        let (step, response) = line.split_once(": ").expect(line);
        transcript.push(step, response);
    }
    transcript
}
