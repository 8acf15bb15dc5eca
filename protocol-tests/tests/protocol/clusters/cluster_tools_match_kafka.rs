//! Kafka's tools print the same for three nodes of Barnabas as for three nodes of Apache Kafka.

use std::time::Duration;

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::stock::{ToolCall, assert_same_output, calls, mask_after, mask_broker, step};
use protocol_tests::tools::start_stock_tool;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind};

#[test]
fn tools_print_the_same_while_a_broker_stops_returns_and_is_removed() {
    let mut clusters = [BrokerKind::from_env(), BrokerKind::ApacheKafka].map(start);
    let quorum = calls(
        "kafka-metadata-quorum",
        &["describe --status", "describe --replication"],
    );
    assert_same_output(
        clusters[0].node(1),
        clusters[1].node(1),
        &quorum,
        |_, text| without_numbers(text),
    );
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
    compare(
        &clusters,
        &[&topics[..], &features, &directories, &creation].concat(),
    );

    clusters.iter_mut().for_each(stop_third_node);
    compare(
        &clusters,
        &[&topics[..], &elections, std::slice::from_ref(&endpoints)].concat(),
    );

    for cluster in &mut clusters {
        cluster.restart(3);
        cluster.wait_until_in_sync("t");
        cluster.wait_until_in_sync("single");
    }
    compare(&clusters, &elections);

    clusters.iter_mut().for_each(stop_third_node);
    let unregister = step("kafka-cluster unregister --bootstrap-server {bootstrap} --id 3");
    compare(&clusters, &[unregister.clone(), unregister]);
    compare(&clusters, &[endpoints, topics[0].clone()]);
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

fn start(kind: BrokerKind) -> Cluster {
    let cluster = Cluster::start(&[(kind, Roles::Both); 3], &[]);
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
}

#[track_caller]
fn compare(clusters: &[Cluster; 2], steps: &[ToolCall]) {
    let normalize = |_: &Broker, text: &str| {
        let nodes = clusters
            .iter()
            .flat_map(|cluster| (1..=3).map(|id| cluster.node(id)));
        let text = nodes.fold(text.to_owned(), |text, node| mask_broker(node, &text));
        let text = mask_after(&mask_after(&text, "TopicId: "), "Epoch: ");
        // Lines of the tool's log begin with the time.
        let mut lines: Vec<_> = text.lines().filter(|line| !line.starts_with('[')).collect();
        lines.sort_unstable();
        lines.join("\n")
    };
    assert_same_output(clusters[0].node(1), clusters[1].node(1), steps, normalize);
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
