//! AlterPartitionReassignments: versions 0-1. ListPartitionReassignments: version 0.
//!
//! - AlterPartitionReassignments: v1 a flag that forbids changes of the replication factor
//!   (KIP-860)

use std::sync::Arc;

use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use crate::table::AdminApis;
use barnabas_api_common::controller::{ControllerContext, check_timeout};
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{specific_error_message, topic_name};
use barnabas_base::NodeId;
use barnabas_controller::requests::{AlterReassignments, Reassignment};
use barnabas_metadata::image::topics::{Partition, Topic};
use barnabas_protocol::error::Refusal;
use barnabas_security::acl::Operation;

impl Refuse<AdminApis> for ListPartitionReassignmentsRequest {
    type Response = ListPartitionReassignmentsResponse;

    /// Returns the requested partitions without replicas, as Kafka does.
    fn refuse(&self, _version: i16, refusal: &Refusal) -> ListPartitionReassignmentsResponse {
        let topics = self.topics.iter().flatten().map(|topic| {
            let partitions = topic.partition_indexes.iter();
            let partitions = partitions
                .map(|index| OngoingPartitionReassignment::default().with_partition_index(*index));
            OngoingTopicReassignment::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        ListPartitionReassignmentsResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(specific_error_message(refusal))
            .with_topics(topics.collect())
    }
}

/// Lists the partitions that are being reassigned.
pub(crate) async fn list(
    ctx: ControllerContext,
    request: Arc<ListPartitionReassignmentsRequest>,
) -> Result<Reply<ListPartitionReassignmentsResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::Describe)?;
    let known = &ctx.image().topics;
    let topics = match &request.topics {
        None => {
            let topics = known.sorted().into_iter();
            topics
                .filter_map(|topic| ongoing_reassignment(topic, None))
                .collect()
        }
        Some(requested) => {
            let topics = requested.iter().filter_map(|it| {
                ongoing_reassignment(known.topic_by_name(&it.name)?, Some(&it.partition_indexes))
            });
            topics.collect()
        }
    };
    Ok(ListPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_topics(topics)
        .into())
}

fn ongoing_reassignment(
    topic: &Topic,
    requested_partitions: Option<&Vec<i32>>,
) -> Option<OngoingTopicReassignment> {
    let wanted = |index: i32| requested_partitions.is_none_or(|only| only.contains(&index));
    let is_moving = |it: &Partition| !it.adding.is_empty() || !it.removing.is_empty();
    let partitions = topic.partitions.iter();
    let partitions = partitions.filter(|(index, it)| wanted(**index) && is_moving(it));
    let partitions = partitions.map(|(index, it)| {
        OngoingPartitionReassignment::default()
            .with_partition_index(*index)
            .with_replicas(broker_ids(&it.replicas))
            .with_adding_replicas(broker_ids(&it.adding))
            .with_removing_replicas(broker_ids(&it.removing))
    });
    let partitions: Vec<_> = partitions.collect();
    (!partitions.is_empty()).then(|| {
        OngoingTopicReassignment::default()
            .with_name(topic_name(&topic.name))
            .with_partitions(partitions)
    })
}

fn broker_ids(nodes: &[NodeId]) -> Vec<BrokerId> {
    nodes.iter().map(|node| BrokerId(node.0)).collect()
}

impl Refuse<AdminApis> for AlterPartitionReassignmentsRequest {
    type Response = AlterPartitionReassignmentsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> AlterPartitionReassignmentsResponse {
        let result = Err(refusal.clone());
        let topics = self.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let refused = partitions.map(|it| partition_response(it.partition_index, &result));
            ReassignableTopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(refused.collect())
        });
        AlterPartitionReassignmentsResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(specific_error_message(refusal))
            .with_responses(topics.collect())
    }
}

/// Starts, replaces or cancels the reassignment of partitions.
pub(crate) async fn alter(
    ctx: ControllerContext,
    request: Arc<AlterPartitionReassignmentsRequest>,
) -> Result<Reply<AlterPartitionReassignmentsResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::Alter)?;
    if request.topics.is_empty() {
        // As in Kafka, an empty request succeeds even with an invalid timeout.
        return Ok(AlterPartitionReassignmentsResponse::default().into());
    }
    check_timeout(request.timeout_ms)?;
    let allowed = ctx.version == 0 || request.allow_replication_factor_change;
    let topics = request.topics.iter().map(|topic| {
        let moves = topic.partitions.iter().map(to_reassignment);
        (topic.name.to_string(), moves.collect())
    });
    let controller_request = AlterReassignments {
        topics: topics.collect(),
        allow_replication_factor_change: allowed,
    };
    let results = ctx.send_to_controller(controller_request).await?;
    let responses = results.into_iter().map(|(name, partitions)| {
        let partitions = partitions.iter();
        let partitions = partitions.map(|(index, result)| partition_response(*index, result));
        ReassignableTopicResponse::default()
            .with_name(topic_name(&name))
            .with_partitions(partitions.collect())
    });
    let mut response = AlterPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_responses(responses.collect());
    if ctx.version >= 1 {
        response.allow_replication_factor_change = allowed;
    }
    Ok(response.into())
}

fn to_reassignment(partition: &ReassignablePartition) -> Reassignment {
    let replicas = partition.replicas.as_ref();
    Reassignment {
        partition: partition.partition_index,
        replicas: replicas.map(|ids| ids.iter().map(|id| NodeId(id.0)).collect()),
    }
}

fn partition_response(index: i32, result: &Result<(), Refusal>) -> ReassignablePartitionResponse {
    let response = ReassignablePartitionResponse::default().with_partition_index(index);
    match result {
        Ok(()) => response.with_error_message(None),
        Err(refusal) => response
            .with_error_code(refusal.code.code())
            .with_error_message(specific_error_message(refusal)),
    }
}
