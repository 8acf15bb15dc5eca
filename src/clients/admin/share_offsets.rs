//! Reads, changes and deletes the start offsets of share groups.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
};

use super::client::Admin;
use super::groups::group_id;
use super::outcome::{
    Outcome, Results, check, complete, first_error, in_order, only, outcome, refused,
};
use super::partitions::{Partition, by_topic};
use super::transport::Transport;
use barnabas_client::names::topic_name;
use barnabas_client::{ClientError, Target};

/// How far a share group has come in a partition. All is `None` before the first fetch, and while
/// the share coordinator is absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareOffset {
    pub start: Option<i64>,
    pub leader_epoch: Option<i32>,
    /// The records that are not finished. Kafka 4.1 does not report them.
    pub lag: Option<i64>,
}

impl<T: Transport> Admin<T> {
    /// The initialized partitions of a group, in the topics that the client may describe.
    pub async fn share_offsets(&mut self, id: &str) -> Result<Results<ShareOffset>, ClientError> {
        let request = describe_request(&[id]);
        let called = self.call_group(id, &request, |it| {
            first_error(it.groups.iter().map(|it| it.error_code))
        });
        described(&only(called.await?.groups)?).map_err(refused)
    }

    /// The same for several groups, with one request to the broker that has listed them.
    pub async fn share_offsets_at(
        &mut self,
        coordinator: Target,
        ids: &[&str],
    ) -> Result<Vec<Outcome<Results<ShareOffset>>>, ClientError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let groups = self.ask(coordinator, &describe_request(ids)).await?.groups;
        let results = groups
            .iter()
            .map(|it| (it.group_id.as_str(), described(it)));
        Ok(in_order(ids.iter().copied(), results))
    }

    /// Sets start offsets of a group without members.
    pub async fn alter_share_offsets(
        &mut self,
        id: &str,
        offsets: &BTreeMap<Partition, i64>,
    ) -> Result<Results, ClientError> {
        let entries = offsets.iter().map(|(partition, offset)| {
            let entry = AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(partition.1)
                .with_start_offset(*offset);
            (partition, entry)
        });
        let topics = by_topic(entries).map(|(name, partitions)| {
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(name)
                .with_partitions(partitions)
        });
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(group_id(id))
            .with_topics(topics.collect());
        let response = self.call_group(id, &request, |it| it.error_code).await?;
        // An error of the group concerns all partitions.
        let of_group = outcome(response.error_code, response.error_message.as_deref());
        let mut results = Results::new();
        for topic in response.responses {
            for it in topic.partitions {
                let own = outcome(it.error_code, it.error_message.as_deref());
                let partition = (topic.topic_name.to_string(), it.partition_index);
                results.insert(partition, of_group.clone().and(own));
            }
        }
        Ok(complete(results, offsets.keys(), &of_group))
    }

    /// Deletes the states of topics in a group without members.
    pub async fn delete_share_offsets(
        &mut self,
        id: &str,
        topics: &[&str],
    ) -> Result<Vec<Outcome>, ClientError> {
        let entries = topics.iter().map(|it| topic_name(it));
        let entries =
            entries.map(|it| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(it));
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(group_id(id))
            .with_topics(entries.collect());
        let response = self.call_group(id, &request, |it| it.error_code).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let results = response.responses.iter().map(|it| {
            let result = outcome(it.error_code, it.error_message.as_deref());
            (it.topic_name.as_str(), result)
        });
        Ok(in_order(topics.iter().copied(), results))
    }
}

fn describe_request(ids: &[&str]) -> DescribeShareGroupOffsetsRequest {
    let groups = ids.iter().map(|id| {
        DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(group_id(id))
            .with_topics(None)
    });
    DescribeShareGroupOffsetsRequest::default().with_groups(groups.collect())
}

fn described(group: &DescribeShareGroupOffsetsResponseGroup) -> Outcome<Results<ShareOffset>> {
    outcome(group.error_code, group.error_message.as_deref())?;
    let mut results = Results::new();
    for topic in &group.topics {
        for it in &topic.partitions {
            let start = Some(it.start_offset).filter(|offset| *offset >= 0);
            let offset = ShareOffset {
                start,
                leader_epoch: start.map(|_| it.leader_epoch).filter(|epoch| *epoch >= 0),
                lag: start.map(|_| it.lag).filter(|lag| *lag >= 0),
            };
            let result = outcome(it.error_code, it.error_message.as_deref()).map(|()| offset);
            results.insert((topic.topic_name.to_string(), it.partition_index), result);
        }
    }
    Ok(results)
}
