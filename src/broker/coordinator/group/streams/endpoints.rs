//! The input partitions behind the endpoint of each member, with which an application routes its
//! interactive queries (`EndpointToPartitionsManager`).

use crate::group::state::streams::StreamsGroup;
use crate::group::state::streams_member::StreamsMember;
use crate::group::state::tasks::{TaskSet, Tasks};
use crate::group::state::topology::ConfiguredTopology;
use barnabas_protocol::messages::streams_heartbeat::{EndpointToPartitions, TopicPartition};

/// One entry for each member with an endpoint. `sender` comes last, with the tasks `assigned`.
pub(super) fn partitions_by_endpoint(
    group: &StreamsGroup,
    topology: &ConfiguredTopology,
    sender: &StreamsMember,
    assigned: &Tasks,
) -> Vec<EndpointToPartitions> {
    let others = group.members.values().filter(|it| it.id != sender.id);
    let all = others.map(|it| (&**it, &it.current.assigned));
    let entries = all
        .chain([(sender, assigned)])
        .filter_map(|(member, tasks)| {
            Some(EndpointToPartitions {
                user_endpoint: member.metadata.endpoint.clone()?,
                active_partitions: input_partitions(topology, &tasks.active),
                standby_partitions: input_partitions(topology, &tasks.standby.union(&tasks.warmup)),
            })
        });
    entries.collect()
}

fn input_partitions(topology: &ConfiguredTopology, tasks: &TaskSet) -> Vec<TopicPartition> {
    let mut listed = Vec::new();
    for (id, partitions) in tasks.iter() {
        let subtopology = topology.subtopologies.get(id);
        for topic in subtopology.into_iter().flat_map(|it| &it.input_topics) {
            // An input may have fewer partitions than its subtopology has tasks.
            let count = topology.partition_counts.get(topic).copied().unwrap_or(0);
            let partitions = Vec::from_iter(partitions.range(..count).copied());
            if !partitions.is_empty() {
                let topic = topic.clone();
                listed.push(TopicPartition { topic, partitions });
            }
        }
    }
    listed
}
