//! DescribeProducers: version 0.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use kafka_protocol::protocol::StrBytes;

use crate::table::AdminApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::errors::partition_error;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::error_message;
use barnabas_log::producers::ActiveProducer;
use barnabas_metadata::names;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

impl Refuse<AdminApis> for DescribeProducersRequest {
    type Response = DescribeProducersResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> DescribeProducersResponse {
        let topics = self.topics.iter().map(|topic| {
            let partitions = topic.partition_indexes.iter();
            let refused = partitions
                .map(|index| refused_partition(*index, refusal.code, error_message(refusal)));
            TopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(refused.collect())
        });
        DescribeProducersResponse::default().with_topics(topics.collect())
    }
}

pub(crate) async fn describe_producers(
    ctx: RequestContext,
    request: Arc<DescribeProducersRequest>,
) -> Result<Reply<DescribeProducersResponse>, Refusal> {
    let mut response = DescribeProducersResponse::default();
    for topic in &request.topics {
        let name = topic.name.as_str();
        // Duplicates in a request are described once, since a description is much larger.
        let indexes: BTreeSet<i32> = topic.partition_indexes.iter().copied().collect();
        let mut partitions = Vec::with_capacity(indexes.len());
        for index in &indexes {
            partitions.push(match check_topic(&ctx, name) {
                Ok(()) => described_partition(*index, active_producers(&ctx, name, *index).await),
                Err(refusal) => refused_partition(*index, refusal.code, error_message(&refusal)),
            });
        }
        response.topics.push(
            TopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions),
        );
    }
    Ok(response.into())
}

fn check_topic(ctx: &RequestContext, name: &str) -> Result<(), Refusal> {
    names::validate_topic_name(name)?;
    ctx.authorize(Operation::Read, Resource::Topic(name))?;
    match ctx.image().topics.topic_by_name(name) {
        Some(_) => Ok(()),
        None => Err(ErrorCode::UnknownTopicOrPartition.into()),
    }
}

async fn active_producers(
    ctx: &RequestContext,
    topic: &str,
    index: i32,
) -> Result<Vec<ActiveProducer>, ErrorCode> {
    let partition = ctx.hosted_partition(topic, index)?;
    partition.check_leader_epoch(-1).map_err(partition_error)?;
    let producers = partition.with_log_async(|log| log.active_producers());
    producers.await.map_err(partition_error)
}

fn described_partition(
    index: i32,
    active_producers: Result<Vec<ActiveProducer>, ErrorCode>,
) -> PartitionResponse {
    let producers = match active_producers {
        Ok(producers) => producers,
        Err(code) => return refused_partition(index, code, None),
    };
    let producers = producers.into_iter().map(|producer| {
        ProducerState::default()
            .with_producer_id(producer.producer_id.into())
            .with_producer_epoch(producer.epoch.into())
            .with_last_sequence(producer.last_sequence)
            .with_last_timestamp(producer.last_timestamp)
            .with_coordinator_epoch(producer.coordinator_epoch)
            .with_current_txn_start_offset(producer.txn_start_offset.unwrap_or(-1))
    });
    PartitionResponse::default()
        .with_partition_index(index)
        .with_active_producers(producers.collect())
}

fn refused_partition(index: i32, code: ErrorCode, message: Option<StrBytes>) -> PartitionResponse {
    PartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(code.code())
        .with_error_message(message)
}
