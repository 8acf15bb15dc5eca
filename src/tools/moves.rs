//! The requests that move replicas and throttle the moves, for `reassign-partitions` and `balance`.
//! A broker has the rates, and a topic lists the replicas to which they apply (KIP-73).

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId};

use super::names::{string, topic_name};

/// The options of a broker and of a topic, each for leaders and then for followers.
pub(super) const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
pub(super) const LISTS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// The types of resources in the protocol.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The change of a resource that sets options, and deletes those without a value.
pub(super) fn option_changes<'a>(
    resource_type: i8,
    name: &str,
    options: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
) -> AlterConfigsResource {
    let options = options.into_iter().map(|(name, value)| {
        AlterableConfig::default()
            .with_name(string(name))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.map(string))
    });
    AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(string(name))
        .with_configs(options.collect())
}

/// The request that gives partitions other replicas, and cancels the moves of those without any.
pub(super) fn reassignment_request<'a>(
    targets: impl IntoIterator<Item = (&'a str, i32, Option<&'a [i32]>)>,
) -> AlterPartitionReassignmentsRequest {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (topic, index, replicas) in targets {
        let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
        let partition = ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(replicas);
        topics.entry(topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        ReassignableTopic::default()
            .with_name(topic_name(name))
            .with_partitions(partitions)
    });
    AlterPartitionReassignmentsRequest::default().with_topics(topics.collect())
}
