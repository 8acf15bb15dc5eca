//! Finds the topics that the members of many groups consume, with one request for each type of group.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest,
    consumer_group_describe_response as consumer, describe_groups_response as classic,
};

use super::client::Admin;
use super::groups::{ListedGroup, group_id};
use super::transport::Transport;
use barnabas_client::{ClientError, Target};
use barnabas_protocol::messages::streams_describe::{self as streams, StreamsGroupDescribeRequest};
use barnabas_protocol::subscription::{Assignment, subscribed_topics};

impl<T: Transport> Admin<T> {
    /// The subscribed and the assigned topics of classic, consumer and streams groups, by group id.
    /// The result lacks the groups for which the coordinator does not return them.
    pub(crate) async fn consumed_topics_at(
        &mut self,
        coordinator: Target,
        groups: &[&ListedGroup],
    ) -> Result<BTreeMap<String, BTreeSet<String>>, ClientError> {
        let mut classic = DescribeGroupsRequest::default();
        let mut consumer = ConsumerGroupDescribeRequest::default();
        let mut streams = StreamsGroupDescribeRequest {
            group_ids: Vec::new(),
            include_authorized_operations: false,
            include_topology_description: false,
        };
        for group in groups {
            match group.kind.to_lowercase().as_str() {
                "consumer" => consumer.group_ids.push(group_id(&group.id)),
                "streams" => streams.group_ids.push(group.id.as_str().into()),
                _ => classic.groups.push(group_id(&group.id)),
            }
        }
        let mut found = BTreeMap::new();
        if !classic.groups.is_empty() {
            for group in self.ask(coordinator, &classic).await?.groups {
                // A classic group is described without subscriptions while it rebalances.
                if group.error_code == 0 && matches!(&*group.group_state, "Stable" | "Empty") {
                    found.insert(group.group_id.to_string(), classic_topics(&group));
                }
            }
        }
        if !consumer.group_ids.is_empty() {
            let described = self.ask(coordinator, &consumer).await?.groups;
            let known = described.iter().filter(|it| it.error_code == 0);
            found.extend(known.map(|it| (it.group_id.to_string(), consumer_topics(it))));
        }
        if !streams.group_ids.is_empty() {
            let described = self.ask(coordinator, &streams).await?.groups;
            let known = described.iter().filter(|it| it.error_code == 0);
            found.extend(known.map(|it| (it.group_id.to_string(), streams_topics(it))));
        }
        Ok(found)
    }
}

fn classic_topics(group: &classic::DescribedGroup) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    for member in &group.members {
        let subscribed = subscribed_topics(&member.member_metadata).unwrap_or_default();
        topics.extend(subscribed.iter().map(ToString::to_string));
        let assignment = Assignment::decode(&member.member_assignment).unwrap_or_default();
        let assigned = assignment.assigned_partitions.iter();
        topics.extend(assigned.map(|it| it.topic.to_string()));
    }
    topics
}

fn consumer_topics(group: &consumer::DescribedGroup) -> BTreeSet<String> {
    let names = group.members.iter().flat_map(|member| {
        // The matches of a regular expression appear only in assignments.
        let assignments = [&member.assignment, &member.target_assignment].into_iter();
        let assigned = assignments.flat_map(|it| &it.topic_partitions);
        assigned
            .map(|it| &it.topic_name)
            .chain(&member.subscribed_topic_names)
    });
    names.map(|it| it.as_str().to_owned()).collect()
}

fn streams_topics(group: &streams::DescribedGroup) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    let topology = group.topology.iter();
    for part in topology.flat_map(|it| it.subtopologies.iter().flatten()) {
        topics.extend(part.source_topics.iter().map(ToString::to_string));
        let repartitioned = part.repartition_source_topics.iter();
        topics.extend(repartitioned.map(|it| it.name.to_string()));
    }
    topics
}
