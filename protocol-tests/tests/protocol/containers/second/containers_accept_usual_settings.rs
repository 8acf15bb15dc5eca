//! Containers with the environments that compose files and test suites set for `apache/kafka` and
//! `confluentinc/cp-kafka`, and a container with little memory.

use std::process::Command;
use std::thread;

use protocol_tests::containers::image_under_test;
use protocol_tests::process::run;
use protocol_tests::tools::{run_stock_tool, tools_dir};

use crate::containers::node::{LIMIT, Node};

/// The single node that Apache Kafka documents, with a listener for the host and one for other
/// containers. `{port}` stands for the port on the host.
const APACHE: &[&str] = &[
    "KAFKA_NODE_ID=1",
    "KAFKA_PROCESS_ROLES=broker,controller",
    "KAFKA_CONTROLLER_QUORUM_VOTERS=1@broker:29093",
    "KAFKA_LISTENERS=CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092",
    "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://localhost:{port},PLAINTEXT://broker:19092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT",
    "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0",
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1",
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1",
    "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR=1",
    "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR=1",
    "KAFKA_LOG_DIRS=/tmp/kraft-combined-logs",
    "CLUSTER_ID=4L6g3nShT-eMCtK--X86sw",
];

/// The single node of Confluent's compose files, which name the host in the listeners.
const CONFLUENT: &[&str] = &[
    "KAFKA_NODE_ID=1",
    "KAFKA_PROCESS_ROLES=broker,controller",
    "KAFKA_CONTROLLER_QUORUM_VOTERS=1@broker:29093",
    "KAFKA_LISTENERS=PLAINTEXT://broker:19092,CONTROLLER://broker:29093,PLAINTEXT_HOST://0.0.0.0:9092",
    "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://broker:19092,PLAINTEXT_HOST://localhost:{port}",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT",
    "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0",
    "KAFKA_JMX_PORT=9101",
    "KAFKA_JMX_HOSTNAME=localhost",
    "KAFKA_LOG_DIRS=/tmp/kraft-combined-logs",
    "CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk",
];

/// The module of Testcontainers for .NET appends a comma to the advertised listeners, the one for
/// Rust sets `broker.id` but not `node.id`.
const OTHER_MODULES: &[&str] = &[
    "KAFKA_BROKER_ID=1",
    "KAFKA_PROCESS_ROLES=broker,controller",
    "KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094",
    "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:19092,CONTROLLER://0.0.0.0:9094",
    "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://broker:19092,",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME=BROKER",
    "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
    "CLUSTER_ID=5L6g3nShT-eMCtK--X86sw",
];

#[test]
fn usual_environments_serve_the_host_and_other_containers() {
    let Some(image) = image_under_test() else {
        return;
    };
    for (environment, program) in [
        (APACHE, "/etc/kafka/docker/run"),
        (CONFLUENT, "/etc/confluent/docker/run"),
        (OTHER_MODULES, "/etc/kafka/docker/run"),
    ] {
        let node = start_node(environment, &[], &[image, program]);
        node.kcat(&["-P", "-t", "greetings"], b"hello\n");
        let read = node.kcat(&["-C", "-t", "greetings", "-o", "beginning", "-e"], b"");
        assert_eq!(read, "hello\n");
        // Inside the network, the name of the container is advertised.
        let inside = node.container.exec(&[
            "kafka-topics",
            "--bootstrap-server",
            "broker:19092",
            "--list",
        ]);
        assert_eq!(inside.text(), "greetings\n", "{program}: {}", inside.stderr);
    }
}

#[test]
fn the_topics_of_wurstmeisters_variable_exist_at_the_start() {
    let Some(image) = image_under_test() else {
        return;
    };
    let variables = [
        "KAFKA_CREATE_TOPICS=orders:3:1\nprices:2:1:compact,delete\n",
        "KAFKA_CREATE_TOPICS_SEPARATOR=$'\n'",
    ];
    let node = start_node(&[APACHE, &variables].concat(), &[], &[image]);
    let listed = node.kcat(&["-L"], b"");
    for topic in [
        "\"orders\" with 3 partitions",
        "\"prices\" with 2 partitions",
    ] {
        assert!(listed.contains(topic), "{listed}");
    }
    let written = node
        .container
        .exec(&["cat", "/opt/kafka/config/server.properties"]);
    assert!(!written.expect_success().text().contains("prices"));
}

/// Starts a container named `broker` in its network, with a port on the host.
fn start_node(environment: &[&str], options: &[&str], program: &[&str]) -> Node {
    let mut arguments = vec!["--hostname=broker", "--publish=127.0.0.1:{port}:9092"];
    arguments.extend(options);
    arguments.extend(environment.iter().flat_map(|variable| ["--env", variable]));
    arguments.extend(program);
    Node::run(&arguments)
}

mod release {
    use super::*;

    #[test]
    fn a_container_with_64_mb_serves_java_librdkafka_and_franz_go() {
        let Some(image) = image_under_test() else {
            return;
        };
        let node = start_node(APACHE, &["--memory=64m", "--memory-swap=64m"], &[image]);
        let server = format!("bootstrap.servers={}", node.address);
        thread::scope(|scope| {
            // 130 MB, which is more than the page cache may keep.
            scope.spawn(|| {
                let arguments = [
                    "--topic=java",
                    "--num-records=30000",
                    "--record-size=1000",
                    "--throughput=-1",
                    "--producer-props",
                    &server,
                ];
                run_stock_tool("kafka-producer-perf-test", &arguments, b"").expect_success();
            });
            scope.spawn(|| {
                let records = format!("{:999}\n", "librdkafka").repeat(100_000);
                node.kcat(&["-P", "-t", "librdkafka"], records.as_bytes());
            });
            scope.spawn(|| {
                let mut client = Command::new(tools_dir().join("go/client"));
                client.arg(&node.address).arg("write");
                run("the Go client", &mut client, b"", LIMIT).expect_success();
            });
        });
        thread::scope(|scope| {
            for (topic, records, size) in [("java", 30_000, "1000"), ("librdkafka", 100_000, "999")]
            {
                let node = &node;
                scope.spawn(move || {
                    let sizes = node.kcat(
                        &["-C", "-t", topic, "-o", "beginning", "-e", "-f", "%S\n"],
                        b"",
                    );
                    assert_eq!(sizes.lines().count(), records, "{topic}");
                    assert!(sizes.lines().all(|line| line == size), "{topic}");
                });
            }
        });
        assert_eq!(
            node.container
                .inspect("{{.State.Running}} {{.State.OOMKilled}} {{.RestartCount}}"),
            "true false 0"
        );
    }
}
