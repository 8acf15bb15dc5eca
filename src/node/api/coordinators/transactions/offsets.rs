//! TxnOffsetCommit: versions 0-6. It is executed like OffsetCommit, but its offsets stay pending
//! until the marker of their transaction.
//!
//! - v2 leader epochs (KIP-320) · v3 members and generations (KIP-447) · v4 TRANSACTION_ABORTABLE ·
//!   v5 adds the group to the transaction (KIP-890) · v6 topic ids, GROUP_ID_NOT_FOUND and
//!   STALE_MEMBER_EPOCH (KIP-1319)

use std::sync::Arc;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use crate::groups::offsets::{TopicsBy, commit_offsets};
use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::verification::{ProducerProtocol, WritingTransaction, producer_epoch};
use barnabas_coordinator::entry::Producer;
use barnabas_coordinator::shards;
use barnabas_metadata::names::GROUP_METADATA_TOPIC;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

impl Refuse<CoordinatorApis> for TxnOffsetCommitRequest {
    type Response = TxnOffsetCommitResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> TxnOffsetCommitResponse {
        response(self, |_, _| refusal.code)
    }
}

pub(crate) async fn commit(
    ctx: RequestContext,
    request: Arc<TxnOffsetCommitRequest>,
) -> Result<Reply<TxnOffsetCommitResponse>, Refusal> {
    ctx.authorize(
        Operation::Write,
        Resource::TransactionalId(&request.transactional_id),
    )?;
    let producer = async { verified_producer(&ctx, &request).await.map(Some) };
    let topics_by = TopicsBy::id_from_version(6, &ctx);
    let codes = commit_offsets(&ctx, &as_offset_commit(&request), topics_by, producer).await?;
    let code = |topic: usize, partition: usize| match (codes[topic][partition], ctx.version) {
        (ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch, ..6) => {
            ErrorCode::IllegalGeneration
        }
        // Older producers do not retry this error (KAFKA-7296).
        (ErrorCode::CoordinatorLoadInProgress, ..2) => ErrorCode::CoordinatorNotAvailable,
        (code, _) => code,
    };
    Ok(response(&request, code).into())
}

/// Verifies that the transaction includes the group's partition of `__consumer_offsets`, or adds it
/// from version 5 on. Errors of that partition become errors of the group coordinator.
async fn verified_producer(
    ctx: &RequestContext,
    request: &TxnOffsetCommitRequest,
) -> Result<Producer, ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let index = shards::partition_in(ctx.image(), GROUP_METADATA_TOPIC, &request.group_id);
    let partition = index.and_then(|index| ctx.hosted_partition(GROUP_METADATA_TOPIC, index).ok());
    let partition = partition.ok_or(ErrorCode::NotCoordinator)?;
    let producer = producer_epoch(request.producer_id, request.producer_epoch);
    if producer.id.0 < 0 {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    let transaction = WritingTransaction {
        transactional_id: &request.transactional_id,
        producer,
        protocol: match ctx.version {
            ..4 => ProducerProtocol::Original,
            4 => ProducerProtocol::KnowsAbortableError,
            5.. => ProducerProtocol::AddsImplicitly,
        },
    };
    match transaction.verify(ctx, &[(partition, 0)]).await[0] {
        Ok(verification) => Ok(Producer {
            id: producer.id,
            epoch: producer.epoch,
            verification,
        }),
        Err(code) if transaction.needs_retriable_code(code) => {
            Err(ErrorCode::CoordinatorLoadInProgress)
        }
        Err(ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError) => {
            Err(ErrorCode::NotCoordinator)
        }
        Err(ErrorCode::UnknownTopicOrPartition) => Err(ErrorCode::CoordinatorNotAvailable),
        Err(code) => Err(code),
    }
}

fn as_offset_commit(request: &TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(it.partition_index)
                .with_committed_offset(it.committed_offset)
                .with_committed_leader_epoch(it.committed_leader_epoch)
                .with_committed_metadata(it.committed_metadata.clone())
        });
        OffsetCommitRequestTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    OffsetCommitRequest::default()
        .with_group_id(request.group_id.clone())
        .with_generation_id_or_member_epoch(request.generation_id_or_member_epoch)
        .with_member_id(request.member_id.clone())
        .with_group_instance_id(request.group_instance_id.clone())
        .with_topics(topics.collect())
}

fn response(
    request: &TxnOffsetCommitRequest,
    code: impl Fn(usize, usize) -> ErrorCode,
) -> TxnOffsetCommitResponse {
    let topics = request.topics.iter().enumerate().map(|(at, topic)| {
        let partitions = topic.partitions.iter().enumerate();
        let partitions = partitions.map(|(nth, it)| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(code(at, nth).code())
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}
