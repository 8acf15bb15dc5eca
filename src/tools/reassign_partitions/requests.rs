//! The replicas of partitions and their reassignments (Metadata, ListPartitionReassignments,
//! AlterPartitionReassignments).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{BrokerId, ListPartitionReassignmentsRequest};

use crate::admin::{self, request_error};
use crate::moves::reassignment_request;
use crate::plan_file::Assignment;
use barnabas_base::TopicPartition;
use barnabas_client::Cluster;
use barnabas_command::exception::Exception;
use barnabas_protocol::error::ErrorCode;

/// A reassignment in progress.
#[derive(Debug)]
pub(super) struct Reassignment {
    /// The old and the new replicas together.
    pub(super) replicas: Vec<i32>,
    pub(super) adding: Vec<i32>,
    pub(super) removing: Vec<i32>,
}

pub(super) type Reassignments = BTreeMap<TopicPartition, Reassignment>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MissingTopic {
    Fails,
    IsLeftOut,
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

/// The error for a topic or a partition that does not exist.
pub(super) fn not_found(message: &str) -> Exception {
    let code = ErrorCode::UnknownTopicOrPartition.code();
    request_error(Exception::from_code(code, Some(message)))
}

/// The replicas of all partitions of some topics.
pub(super) async fn replicas(
    cluster: &mut Cluster,
    topics: &BTreeSet<&str>,
    missing: MissingTopic,
) -> Result<Assignment, Exception> {
    let names: Vec<&str> = topics.iter().copied().collect();
    let response = cluster.metadata(Some(&names)).await;
    let mut assignment = Assignment::new();
    for topic in response.map_err(request_error)?.topics {
        let name = topic.name.unwrap_or_default().0;
        if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
            admin::check(topic.error_code, None)?;
        } else if missing == MissingTopic::Fails {
            return Err(not_found(&format!("Topic {name} not found.")));
        }
        assignment.extend(topic.partitions.iter().map(|partition| {
            let key = TopicPartition::new(name.as_str(), partition.partition_index);
            (key, ids(&partition.replica_nodes))
        }));
    }
    Ok(assignment)
}

/// All reassignments in progress.
pub(super) async fn list(cluster: &mut Cluster) -> Result<Reassignments, Exception> {
    let request = ListPartitionReassignmentsRequest::default()
        .with_timeout_ms(admin::timeout_ms(cluster))
        .with_topics(None);
    let response = admin::call_controller(cluster, &request, |it| it.error_code).await;
    let response = response.map_err(request_error)?;
    admin::check(response.error_code, response.error_message.as_ref())?;
    let mut all = Reassignments::new();
    for topic in &response.topics {
        all.extend(topic.partitions.iter().map(|partition| {
            let key = TopicPartition::new(topic.name.as_str(), partition.partition_index);
            let reassignment = Reassignment {
                replicas: ids(&partition.replicas),
                adding: ids(&partition.adding_replicas),
                removing: ids(&partition.removing_replicas),
            };
            (key, reassignment)
        }));
    }
    Ok(all)
}

/// Starts reassignments, or cancels those without replicas. Returns the partitions that failed.
pub(super) async fn alter(
    cluster: &mut Cluster,
    targets: &[(&TopicPartition, Option<&[i32]>)],
    may_change_factor: bool,
) -> BTreeMap<TopicPartition, Exception> {
    let entries = targets
        .iter()
        .map(|(it, replicas)| (&*it.topic, it.partition, *replicas));
    let request = reassignment_request(entries)
        .with_timeout_ms(admin::timeout_ms(cluster))
        .with_allow_replication_factor_change(may_change_factor);
    let response = admin::call_controller(cluster, &request, |it| it.error_code).await;
    let response = response.map_err(Exception::from).and_then(|response| {
        Exception::check(response.error_code, response.error_message.as_deref()).map(|()| response)
    });
    let mut failed = BTreeMap::new();
    match response {
        Err(error) => failed.extend(targets.iter().map(|it| (it.0.clone(), error.clone()))),
        Ok(response) => {
            for topic in &response.responses {
                failed.extend(topic.partitions.iter().filter_map(|result| {
                    let key = TopicPartition::new(topic.name.as_str(), result.partition_index);
                    let message = result.error_message.as_deref();
                    Some((key, Exception::check(result.error_code, message).err()?))
                }));
            }
        }
    }
    failed
}
