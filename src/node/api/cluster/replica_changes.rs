//! AlterPartition: versions 2-3. AssignReplicasToDirs: version 0. With these, brokers report the
//! state of their replicas to the controller.
//!
//! - AlterPartition: v3 the broker epoch of each member of the ISR (KIP-903)

use std::sync::Arc;

use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, AssignReplicasToDirsRequest,
    AssignReplicasToDirsResponse, BrokerId, alter_partition_request,
    alter_partition_response as altered, assign_replicas_to_dirs_response as assigned,
};

use barnabas_api_common::controller::ControllerContext;
use barnabas_api_common::serve::Reply;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, PartitionEpoch, TopicId};
use barnabas_controller::requests::{AlterPartition, AssignReplicas, NewIsr, PartitionState};
use barnabas_protocol::error::{ErrorCode, Refusal};

pub(crate) async fn alter_partition(
    ctx: ControllerContext,
    request: Arc<AlterPartitionRequest>,
) -> Result<Reply<AlterPartitionResponse>, Refusal> {
    ctx.authorize_node()?;
    let topics = request.topics.iter().map(|topic| {
        (
            TopicId(topic.topic_id.into()),
            topic.partitions.iter().map(new_isr).collect(),
        )
    });
    let change = AlterPartition {
        broker_id: NodeId(request.broker_id.0),
        broker_epoch: request.broker_epoch,
        topics: topics.collect(),
    };
    let results = ctx.controller.active.send(change).await?;
    let topics = results.into_iter().map(|(id, partitions)| {
        altered::TopicData::default()
            .with_topic_id(id.0.into())
            .with_partitions(partitions.into_iter().map(altered_partition).collect())
    });
    Ok(AlterPartitionResponse::default()
        .with_topics(topics.collect())
        .into())
}

fn new_isr(partition: &alter_partition_request::PartitionData) -> NewIsr {
    // Each version has only one of the two lists.
    let without_epochs = partition.new_isr.iter().map(|id| (NodeId(id.0), -1));
    let with_epochs = partition
        .new_isr_with_epochs
        .iter()
        .map(|it| (NodeId(it.broker_id.0), it.broker_epoch));
    NewIsr {
        partition: partition.partition_index,
        leader_epoch: LeaderEpoch(partition.leader_epoch),
        isr: without_epochs.chain(with_epochs).collect(),
        leader_recovery_state: partition.leader_recovery_state,
        partition_epoch: PartitionEpoch(partition.partition_epoch),
    }
}

fn altered_partition(
    (index, result): (i32, Result<PartitionState, ErrorCode>),
) -> altered::PartitionData {
    let partition = altered::PartitionData::default().with_partition_index(index);
    match result {
        Err(code) => partition.with_error_code(code.code()),
        Ok(state) => partition
            .with_leader_id(BrokerId(state.leader.0))
            .with_leader_epoch(state.leader_epoch.0)
            .with_isr(state.isr.iter().map(|id| BrokerId(id.0)).collect())
            .with_leader_recovery_state(state.leader_recovery_state)
            .with_partition_epoch(state.partition_epoch.0),
    }
}

pub(crate) async fn assign_to_dirs(
    ctx: ControllerContext,
    request: Arc<AssignReplicasToDirsRequest>,
) -> Result<Reply<AssignReplicasToDirsResponse>, Refusal> {
    ctx.authorize_node()?;
    let directories = request.directories.iter().map(|directory| {
        let topics = directory.topics.iter().map(|topic| {
            let indexes = topic.partitions.iter().map(|it| it.partition_index);
            (TopicId(topic.topic_id.into()), indexes.collect())
        });
        (DirectoryId(directory.id.into()), topics.collect())
    });
    let assignment = AssignReplicas {
        broker_id: NodeId(request.broker_id.0),
        broker_epoch: request.broker_epoch,
        directories: directories.collect(),
    };
    let results = ctx.controller.active.send(assignment).await?;
    let directories = results.into_iter().map(|(id, topics)| {
        assigned::DirectoryData::default()
            .with_id(id.0.into())
            .with_topics(topics.into_iter().map(assigned_topic).collect())
    });
    Ok(AssignReplicasToDirsResponse::default()
        .with_directories(directories.collect())
        .into())
}

fn assigned_topic((id, partitions): (TopicId, Vec<(i32, ErrorCode)>)) -> assigned::TopicData {
    let partitions = partitions.into_iter().map(|(index, code)| {
        assigned::PartitionData::default()
            .with_partition_index(index)
            .with_error_code(code.code())
    });
    assigned::TopicData::default()
        .with_topic_id(id.0.into())
        .with_partitions(partitions.collect())
}
