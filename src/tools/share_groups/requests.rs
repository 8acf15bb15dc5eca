//! Asks brokers for share groups, their members and start offsets, and changes start offsets.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, ListGroupsRequest,
    ShareGroupDescribeRequest,
};

use crate::consumer_groups::list_groups_of_all_brokers;
use crate::consumer_groups::requests::{call_coordinator, group_id};
use crate::consumer_groups::reset::Offsets;
use crate::names::{string, topic_name};
use crate::offsets::Partition;
use barnabas_base::order::CollectTree;
use barnabas_client::Cluster;
use barnabas_command::exception::Exception;
use barnabas_protocol::newer::share_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponsePartition,
};

/// The states of the share groups on all brokers by id. An empty filter selects all states.
pub(super) async fn list_groups(
    cluster: &mut Cluster,
    states: &[&str],
) -> Result<BTreeMap<String, String>, Exception> {
    let request = ListGroupsRequest::default()
        .with_types_filter(vec![string("Share")])
        .with_states_filter(states.iter().map(|it| string(it)).collect());
    let responses = list_groups_of_all_brokers(cluster, request).await?;
    let groups = responses.iter().flat_map(|it| &it.groups);
    let groups = groups.map(|it| (it.group_id.to_string(), it.group_state.to_string()));
    Ok(groups.collect_tree())
}

pub(super) async fn describe_group(
    cluster: &mut Cluster,
    id: &str,
) -> Result<DescribedGroup, Exception> {
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(id)]);
    let response = call_coordinator(cluster, id, &request, |it| {
        it.groups.first().map_or(0, |group| group.error_code)
    });
    let group = response.await?.groups.pop().unwrap_or_default();
    Exception::check(group.error_code, group.error_message.as_deref()).map(|()| group)
}

/// The initialized partitions of a group. A negative start offset or lag is not known.
pub(super) async fn start_offsets(
    cluster: &mut Cluster,
    id: &str,
) -> Result<BTreeMap<Partition, DescribeShareGroupOffsetsResponsePartition>, Exception> {
    let groups = vec![DescribeShareGroupOffsetsRequestGroup {
        group_id: id.to_owned(),
        topics: None,
    }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    let response = call_coordinator(cluster, id, &request, |it| {
        it.groups.first().map_or(0, |group| group.error_code)
    });
    let group = response.await?.groups.pop().unwrap_or_default();
    Exception::check(group.error_code, group.error_message.as_deref())?;
    let mut offsets = BTreeMap::new();
    for topic in group.topics {
        for found in topic.partitions.into_iter().filter(|it| it.error_code == 0) {
            offsets.insert((topic.topic_name.clone(), found.partition_index), found);
        }
    }
    Ok(offsets)
}

pub(super) async fn alter_offsets(
    cluster: &mut Cluster,
    id: &str,
    offsets: &Offsets,
) -> Result<(), Exception> {
    let mut request = AlterShareGroupOffsetsRequest::default().with_group_id(group_id(id));
    for of_topic in Vec::from_iter(offsets).chunk_by(|(a, _), (b, _)| a.0 == b.0) {
        let partitions = of_topic.iter().map(|((_, index), offset)| {
            AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(*index)
                .with_start_offset(**offset)
        });
        let topic = AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(&of_topic[0].0.0))
            .with_partitions(partitions.collect());
        request.topics.push(topic);
    }
    let response = call_coordinator(cluster, id, &request, |it| it.error_code).await?;
    // An error of the group concerns all partitions.
    let mut failed = Vec::new();
    if response.error_code != 0 {
        let names = offsets.keys().map(|(topic, at)| format!("{topic}-{at}"));
        failed.extend(names.map(|it| (it, response.error_code, &response.error_message)));
    }
    for topic in &response.responses {
        for it in topic.partitions.iter().filter(|it| it.error_code != 0) {
            let name = format!("{}-{}", topic.topic_name.as_str(), it.partition_index);
            failed.push((name, it.error_code, &it.error_message));
        }
    }
    let Some((_, code, message)) = failed.first() else {
        return Ok(());
    };
    let message = format!(
        "{} Failed altering group offsets for the following partitions: [{}]",
        Exception::from_code(*code, message.as_deref()).message(),
        Vec::from_iter(failed.iter().map(|it| it.0.as_str())).join(", ")
    );
    Err(Exception::from_code(*code, Some(&message)))
}

/// Returns the result for each topic.
pub(super) async fn delete_offsets(
    cluster: &mut Cluster,
    id: &str,
    topics: impl Iterator<Item = &str>,
) -> Result<BTreeMap<String, Result<(), Exception>>, Exception> {
    let topics = topics
        .map(|it| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(it)));
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(group_id(id))
        .with_topics(topics.collect());
    let response = call_coordinator(cluster, id, &request, |it| it.error_code).await?;
    Exception::check(response.error_code, response.error_message.as_deref())?;
    let results = response.responses.iter().map(|it| {
        let result = Exception::check(it.error_code, it.error_message.as_deref());
        (it.topic_name.to_string(), result)
    });
    Ok(results.collect_tree())
}
