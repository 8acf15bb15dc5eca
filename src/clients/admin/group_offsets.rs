//! Reads, commits and deletes the offsets of consumer groups and streams groups.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::client::{Admin, Key};
use super::groups::{NEWEST_WITH_NAMES, group_id};
use super::outcome::{Outcome, Results, complete, first_error, in_order, only, outcome, refused};
use super::partitions::{Partition, by_topic};
use super::retry::Role;
use super::transport::Transport;
pub use barnabas_client::NextOffset;
use barnabas_client::{ClientError, Target};
use barnabas_protocol::tags::{self, OFFSET_HISTORY};
use barnabas_protocol::unread::OffsetHistory;

/// OffsetFetch has one group up to this version, and a list from Kafka 3.0 on (KIP-709).
const NEWEST_WITH_ONE_GROUP: i16 = 7;

/// A committed offset with its history, which is empty unless it was requested from Barnabas.
#[derive(Clone)]
pub struct CommittedOffset {
    pub next: NextOffset,
    pub metadata: String,
    pub history: OffsetHistory,
}

impl<T: Transport> Admin<T> {
    /// The committed offsets of a group, in the topics that the client may describe.
    pub async fn committed_offsets(
        &mut self,
        id: &str,
    ) -> Result<Results<NextOffset>, ClientError> {
        let request = fetch_request(&[id]);
        let called = self.call_group(id, &request, |it| {
            first_error(it.groups.iter().map(|it| it.error_code))
        });
        let group = match called.await {
            Err(error) if error.is_unsupported() => {
                let request = single_fetch_request(id);
                let newest = NEWEST_WITH_ONE_GROUP;
                let called =
                    self.call_coordinator(Key::Group(id), &request, newest, |it| it.error_code);
                single_group(id, called.await?.1)
            }
            response => only(response?.groups)?,
        };
        let offsets = committed(&group).map_err(refused)?;
        let offsets = offsets.into_iter();
        Ok(offsets.map(|(at, it)| (at, it.map(|it| it.next))).collect())
    }

    /// The same with histories for several groups, with one request to the broker that has listed
    /// them. A broker before Kafka 3.0 gets one request for each group.
    pub async fn committed_offsets_at(
        &mut self,
        coordinator: Target,
        ids: &[&str],
    ) -> Result<Vec<Outcome<Results<CommittedOffset>>>, ClientError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let role = Role::Coordinator;
        let mut request = fetch_request(ids);
        for group in &mut request.groups {
            group
                .unknown_tagged_fields
                .insert(OFFSET_HISTORY, Bytes::new());
        }
        let called = self.call_as(role, coordinator, &request, NEWEST_WITH_NAMES, |_| 0);
        let groups = match called.await {
            Err(error) if error.is_unsupported() => self.fetch_each_group(coordinator, ids).await?,
            response => response?.groups,
        };
        let results = groups
            .iter()
            .map(|it| (it.group_id.as_str(), committed(it)));
        Ok(in_order(ids.iter().copied(), results))
    }

    async fn fetch_each_group(
        &mut self,
        coordinator: Target,
        ids: &[&str],
    ) -> Result<Vec<OffsetFetchResponseGroup>, ClientError> {
        let role = Role::Coordinator;
        let mut groups = Vec::new();
        for id in ids {
            let request = single_fetch_request(id);
            let called = self.call_as(role, coordinator, &request, NEWEST_WITH_ONE_GROUP, |_| 0);
            groups.push(single_group(id, called.await?));
        }
        Ok(groups)
    }

    /// Commits offsets for a group without members.
    pub async fn commit_offsets(
        &mut self,
        id: &str,
        offsets: &BTreeMap<Partition, i64>,
    ) -> Result<Results, ClientError> {
        let entries = offsets.iter().map(|(partition, offset)| {
            let entry = OffsetCommitRequestPartition::default()
                .with_partition_index(partition.1)
                .with_committed_offset(*offset)
                .with_committed_metadata(Some(StrBytes::default()));
            (partition, entry)
        });
        let topics = by_topic(entries).map(|(name, partitions)| {
            OffsetCommitRequestTopic::default()
                .with_name(name)
                .with_partitions(partitions)
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(id))
            .with_topics(topics.collect());
        let called = self.call_group(id, &request, |it| {
            let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
            first_error(partitions.map(|it| it.error_code))
        });
        let mut results = Results::new();
        for topic in called.await?.topics {
            for it in topic.partitions {
                let partition = (topic.name.to_string(), it.partition_index);
                results.insert(partition, outcome(it.error_code, None));
            }
        }
        Ok(complete(results, offsets.keys(), &Ok(())))
    }

    /// Returns the outcome for the group, whose error all partitions share, and that of each.
    pub async fn delete_offsets(
        &mut self,
        id: &str,
        partitions: &[Partition],
    ) -> Result<(Outcome, Results), ClientError> {
        let entry = |index| OffsetDeleteRequestPartition::default().with_partition_index(index);
        let topics = by_topic(partitions.iter().map(|it| (it, entry(it.1))));
        let topics = topics.map(|(name, partitions)| {
            OffsetDeleteRequestTopic::default()
                .with_name(name)
                .with_partitions(partitions)
        });
        let request = OffsetDeleteRequest::default()
            .with_group_id(group_id(id))
            .with_topics(topics.collect());
        let response = self.call_group(id, &request, |it| it.error_code).await?;
        let mut results = Results::new();
        for topic in response.topics {
            for it in topic.partitions {
                let partition = (topic.name.to_string(), it.partition_index);
                results.insert(partition, outcome(it.error_code, None));
            }
        }
        let of_group = outcome(response.error_code, None);
        let results = complete(results, partitions.iter(), &of_group);
        Ok((of_group, results))
    }
}

fn fetch_request(ids: &[&str]) -> OffsetFetchRequest {
    let groups = ids.iter().map(|id| {
        OffsetFetchRequestGroup::default()
            .with_group_id(group_id(id))
            .with_topics(None)
    });
    OffsetFetchRequest::default().with_groups(groups.collect())
}

fn single_fetch_request(id: &str) -> OffsetFetchRequest {
    OffsetFetchRequest::default()
        .with_group_id(group_id(id))
        .with_topics(None)
}

/// Gives the response for one group the form of later versions.
fn single_group(id: &str, response: OffsetFetchResponse) -> OffsetFetchResponseGroup {
    let partition = |it: OffsetFetchResponsePartition| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(it.partition_index)
            .with_committed_offset(it.committed_offset)
            .with_committed_leader_epoch(it.committed_leader_epoch)
            .with_metadata(it.metadata)
            .with_error_code(it.error_code)
    };
    let topics = response.topics.into_iter().map(|topic| {
        OffsetFetchResponseTopics::default()
            .with_name(topic.name)
            .with_partitions(topic.partitions.into_iter().map(partition).collect())
    });
    OffsetFetchResponseGroup::default()
        .with_group_id(group_id(id))
        .with_error_code(response.error_code)
        .with_topics(topics.collect())
}

fn committed(group: &OffsetFetchResponseGroup) -> Outcome<Results<CommittedOffset>> {
    outcome(group.error_code, None)?;
    let mut results = Results::new();
    for topic in &group.topics {
        for it in &topic.partitions {
            let next = NextOffset::new(it.committed_offset, it.committed_leader_epoch);
            let history = tags::read(&it.unknown_tagged_fields, OFFSET_HISTORY).unwrap_or_default();
            let metadata = it.metadata.as_deref().unwrap_or_default().to_owned();
            let offset = next.map(|next| CommittedOffset {
                next,
                metadata,
                history,
            });
            if let Some(result) = outcome(it.error_code, None).map(|()| offset).transpose() {
                results.insert((topic.name.to_string(), it.partition_index), result);
            }
        }
    }
    Ok(results)
}
