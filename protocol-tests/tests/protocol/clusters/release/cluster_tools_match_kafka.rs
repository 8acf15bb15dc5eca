//! Kafka's tools print the same for three nodes of Barnabas as for three nodes of Apache Kafka.

use std::time::Duration;

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{DescribeClusterRequest, UpdateFeaturesRequest};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::recording::assert_same_as_kafka;
use protocol_tests::stock::{ToolCall, calls, mask_after, mask_broker, step};
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::tool_comparison::{ToolSession, tools_key};
use protocol_tests::tools::start_stock_tool;
use protocol_tests::transcript::Transcript;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, str_bytes};
use protocol_tests::{Broker, BrokerKind};

#[test]
fn tools_print_the_same_while_a_broker_stops_returns_and_is_removed() {
    let kafka = prepare(BrokerKind::ApacheKafka);
    let key = tools_key(include_str!("cluster_tools_match_kafka.rs"))
        .with_options(&[1, 2, 3].map(|id| kafka.node(id)));
    assert_same_as_kafka("cluster_tools", key, stop_restart_and_remove_a_broker);
}

fn stop_restart_and_remove_a_broker(kind: BrokerKind) -> Transcript {
    let mut session = ToolSession::start();
    let mut cluster = start(kind);
    let quorum = calls(
        "kafka-metadata-quorum",
        &["describe --status", "describe --replication"],
    );
    session.run(cluster.node(1), &quorum, |_, text| without_numbers(text));
    let endpoints = step(
        "kafka-cluster list-endpoints --bootstrap-server {bootstrap} --include-fenced-brokers",
    );
    let topics = calls(
        "kafka-topics",
        &[
            "--describe",
            "--describe --under-replicated-partitions",
            "--describe --at-min-isr-partitions",
            "--describe --under-min-isr-partitions",
            "--describe --unavailable-partitions",
        ],
    );
    let elections = calls(
        "kafka-leader-election",
        &[
            "--election-type preferred --topic t --partition 0",
            "--election-type preferred --topic t --partition 1",
            "--election-type unclean --topic single --partition 0",
        ],
    );
    let features = calls(
        "kafka-features",
        &[
            "describe",
            "upgrade --feature share.version=1 --dry-run",
            "upgrade --release-version 4.1",
        ],
    );
    let directories = calls("kafka-log-dirs", &["--describe --topic-list single"]);
    let creation = calls(
        "kafka-topics",
        &["--create --topic four --replication-factor 4"],
    );
    let steps = [&topics[..], &features, &directories, &creation].concat();
    wait_until_kraft_version_can_rise(&cluster);
    run(&mut session, &cluster, &steps);

    stop_third_node(&mut cluster);
    let steps = [&topics[..], &elections, std::slice::from_ref(&endpoints)].concat();
    run(&mut session, &cluster, &steps);

    cluster.restart(3);
    cluster.wait_until_in_sync("t");
    cluster.wait_until_in_sync("single");
    run(&mut session, &cluster, &elections);
    cluster.wait_for_partitions("t", |all| all[1].leader == 3);

    stop_third_node(&mut cluster);
    let unregister = step("kafka-cluster unregister --bootstrap-server {bootstrap} --id 3");
    run(&mut session, &cluster, &[unregister.clone(), unregister]);
    wait_for_two_brokers(&cluster, true);
    run(&mut session, &cluster, &[endpoints, topics[0].clone()]);
    session.transcript
}

#[test]
fn replica_verification_finds_equal_replicas() {
    let cluster = start(BrokerKind::from_env());
    Connection::open(cluster.node(cluster.leader("t", 0))).produce("t", -1, &[b"one", b"two"]);
    let brokers = cluster.bootstrap();
    let arguments = [
        "--broker-list",
        &brokers,
        "--time",
        "-2",
        "--report-interval-ms",
        "100",
        "--topics-include",
        "t",
    ];
    let tool = start_stock_tool("kafka-replica-verification", &arguments);
    let is_report =
        |line: &str| line.contains("max lag is 0") && line.ends_with("among 2 partitions");
    tool.wait_for_line(0, is_report, Duration::from_secs(60));
    assert!(!tool.output().contains("match"), "{}", tool.output());
}

/// Kafka refuses the upgrade until each voter has reported its versions to the leader.
fn wait_until_kraft_version_can_rise(cluster: &Cluster) {
    let update = FeatureUpdateKey::default()
        .with_feature(str_bytes("kraft.version"))
        .with_max_version_level(1);
    let request = UpdateFeaturesRequest::default()
        .with_feature_updates(vec![update])
        .with_validate_only(true);
    let mut client = cluster.connect(1);
    wait_until("the voters support kraft.version 1", || {
        client.call(2, &request).error_code == 0
    });
}

fn prepare(kind: BrokerKind) -> Cluster {
    Cluster::prepare(&[(kind, Roles::Both); 3], &[SHORT_SESSION])
}

fn start(kind: BrokerKind) -> Cluster {
    let mut cluster = prepare(kind);
    cluster.start_all();
    cluster.create_topic_on(
        "t",
        &[&[1, 2, 3], &[3, 1, 2]],
        &[("min.insync.replicas", "2")],
    );
    cluster.create_topic_on("single", &[&[3]], &[]);
    cluster
}

fn stop_third_node(cluster: &mut Cluster) {
    cluster.stop(3);
    cluster.active_controller();
    cluster.wait_for_partitions("t", |all| all.iter().all(|it| it.isr == [1, 2]));
    wait_for_two_brokers(cluster, false);
}

/// A tool may ask any broker, so both must have the change.
fn wait_for_two_brokers(cluster: &Cluster, include_fenced: bool) {
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(include_fenced);
    for id in [1, 2] {
        cluster.wait_until("the third broker is not listed", || {
            let response = cluster.try_call(id, 2, &request);
            response.is_some_and(|it| it.brokers.len() == 2)
        });
    }
}

#[track_caller]
fn run(session: &mut ToolSession, cluster: &Cluster, steps: &[ToolCall]) {
    let normalize = |_: &Broker, text: &str| {
        let nodes = (1..=3).map(|id| cluster.node(id));
        let text = nodes.fold(text.to_owned(), |text, node| mask_broker(node, &text));
        let text = mask_after(&mask_after(&text, "TopicId: "), "Epoch: ");
        // Lines of the tool's log begin with the time.
        let mut lines: Vec<_> = text.lines().filter(|line| !line.starts_with('[')).collect();
        lines.sort_unstable();
        lines.join("\n")
    };
    session.run(cluster.node(1), steps, normalize);
}

/// Leaders, offsets and times differ between any two quorums.
fn without_numbers(text: &str) -> String {
    let words =
        text.split(|sign: char| sign.is_ascii_digit() || sign.is_whitespace() || sign == '-');
    words
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}
