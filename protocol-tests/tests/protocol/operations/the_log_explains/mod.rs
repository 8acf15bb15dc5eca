//! The log of a node: its formats, administrative changes, rebalances, and the state of the cluster.

mod administration;
mod formats;
mod groups;

#[cfg(feature = "later-tiers")]
mod second {
    mod partitions;
}

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId};
use protocol_tests::Broker;
use protocol_tests::cluster::Cluster;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{Connection, topic_name};
use serde_json::Value;

fn use_json(node: &mut Broker) {
    node.set_env("BARNABAS_LOG_FORMAT", "json");
}

fn start_with_json(options: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::prepare(options);
    use_json(&mut broker);
    broker.restart();
    broker
}

fn start_cluster_with_json(mut cluster: Cluster) -> Cluster {
    for id in cluster.ids() {
        use_json(cluster.node_mut(id));
    }
    cluster.start_all();
    cluster
}

/// The lines of all processes of a node. Each must be a JSON object.
fn lines(node: &Broker) -> Vec<Value> {
    node.output().lines().map(parse).collect()
}

fn parse(line: &str) -> Value {
    serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))
}

/// Whether a line has all fields of `wanted`. A wanted null stands for an absent field.
fn has_fields(line: &Value, wanted: &Value) -> bool {
    let mut fields = wanted.as_object().unwrap().iter();
    fields.all(|(name, value)| line[name] == *value)
}

fn find_all(node: &Broker, wanted: &Value) -> Vec<Value> {
    let mut found = lines(node);
    found.retain(|line| has_fields(line, wanted));
    found
}

/// Waits for a line with these fields, and returns it.
#[track_caller]
fn expect_line(node: &Broker, wanted: Value) -> Value {
    println!("waiting for {wanted}");
    let is_wanted = |line: &str| has_fields(&parse(line), &wanted);
    parse(&node.process().wait_for_line(0, is_wanted, LIMIT))
}

/// Starts the reassignment of partition 0, or cancels it.
#[track_caller]
fn reassign(client: &mut Connection, topic: &str, replicas: Option<&[i32]>) {
    let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
    let topic = ReassignableTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![
            ReassignablePartition::default().with_replicas(replicas),
        ]);
    let response = client.call(
        0,
        &AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]),
    );
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
}
