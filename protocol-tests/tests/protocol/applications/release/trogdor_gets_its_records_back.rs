//! The round trips of Trogdor, the framework with which Apache Kafka tests itself under faults.

use std::fs;

use protocol_tests::KafkaRelease;
use protocol_tests::applications::{jars_of, java_with};
use protocol_tests::broker::free_port;
use protocol_tests::process::RunningProgram;
use protocol_tests::wait::LIMIT;
use serde_json::json;

use super::kills::{kill_each_node, start_cluster};

const RECORDS: usize = 18_000;

#[test]
fn every_round_trip_ends_while_nodes_are_killed() {
    let mut cluster = start_cluster(&["trips"]);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("trogdor.json");
    let nodes = json!({
        "platform": "org.apache.kafka.trogdor.basic.BasicPlatform",
        "nodes": {"node0": {"hostname": "127.0.0.1", "trogdor.agent.port": free_port()}},
    });
    fs::write(&file, nodes.to_string()).unwrap();
    let task = json!({
        "class": "org.apache.kafka.trogdor.workload.RoundTripWorkloadSpec",
        "durationMs": 600_000,
        "clientNode": "node0",
        "bootstrapServers": cluster.bootstrap(),
        "targetMessagesPerSec": 200,
        "maxMessages": RECORDS,
        "activeTopics": {"trips": {"numPartitions": 3, "replicationFactor": 3}},
    });
    let mut java = java_with(&[KafkaRelease::V4_1.jars().join("*"), jars_of("trogdor")]);
    java.args([
        "org.apache.kafka.trogdor.agent.Agent",
        "--node-name",
        "node0",
    ]);
    java.arg("--agent.config").arg(file);
    let agent = RunningProgram::start("Trogdor", java.args(["--exec", &task.to_string()]));

    kill_each_node(&mut cluster, &agent, "trips");
    let exit = agent.wait_for_exit(2 * LIMIT);
    let output = agent.output();
    assert!(exit.success(), "{output}");
    assert!(
        output.contains(&format!("\"totalReceived\" : {RECORDS}")),
        "{output}"
    );
}
