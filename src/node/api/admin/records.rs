//! DeleteRecords: versions 0-2.
//!
//! - The log start offset moves at once; segments that are entirely below it are deleted later.
//! - The response waits until all live replicas have moved their log start offset.
//! - Internal topics, and topics that are only compacted, are refused
//!   (ReplicaManager.deleteRecordsOnLocalLog).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

use super::configs::own_options;
use crate::table::AdminApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::errors::partition_error;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::topic_name;
use barnabas_config::{ConfigError, TopicConfig};
use barnabas_metadata::image::configs::Resource;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_replica::partition::Partition;
use barnabas_replica::partition::commit;
use barnabas_security::acl::{self, Operation};
use barnabas_security::audit::Change;

impl Refuse<AdminApis> for DeleteRecordsRequest {
    type Response = DeleteRecordsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> DeleteRecordsResponse {
        let topics = self.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let refused = partitions.map(|it| refused_partition(it.partition_index, refusal.code));
            DeleteRecordsTopicResult::default()
                .with_name(topic.name.clone())
                .with_partitions(refused.collect())
        });
        DeleteRecordsResponse::default().with_topics(topics.collect())
    }
}

pub(crate) async fn delete(
    ctx: RequestContext,
    request: Arc<DeleteRecordsRequest>,
) -> Result<Reply<DeleteRecordsResponse>, Refusal> {
    // If a partition is listed twice, its last offset counts, as in Kafka.
    let mut wanted: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in &request.topics {
        let offsets = wanted.entry(topic.name.as_str()).or_default();
        offsets.extend(
            topic
                .partitions
                .iter()
                .map(|it| (it.partition_index, it.offset)),
        );
    }
    let timeout_ms = u64::try_from(request.timeout_ms).unwrap_or(0);
    let deadline = clock::now() + Duration::from_millis(timeout_ms);
    // All deletions start before the first wait for followers.
    let mut started = Vec::with_capacity(wanted.len());
    let mut changes = Vec::new();
    for (topic, offsets) in wanted {
        let mut partitions = Vec::with_capacity(offsets.len());
        let allowed = ctx.authorize(Operation::Delete, acl::Resource::Topic(topic));
        for (index, offset) in offsets {
            let result = match allowed {
                Ok(()) => delete_records_before(&ctx, topic, index, offset, &mut changes).await,
                Err(code) => Err(code),
            };
            partitions.push((index, result));
        }
        started.push((topic, partitions));
    }
    ctx.requester().log(changes);
    // The new log start offsets are made durable. `unsynced` has the partitions where that failed.
    let deleted = started.iter().flat_map(|it| &it.1);
    let deleted = deleted
        .filter_map(|(_, it)| Some(it.as_ref().ok()?.0.clone()))
        .collect();
    let unsynced = ctx.broker.replicas.sync_log_starts(deleted).await;
    let mut response = DeleteRecordsResponse::default();
    for (topic, deletions) in started {
        let mut partitions = Vec::with_capacity(deletions.len());
        for (index, deletion) in deletions {
            partitions.push(match deletion {
                Ok((partition, _)) if unsynced.iter().any(|it| Arc::ptr_eq(it, &partition)) => {
                    refused_partition(index, ErrorCode::KafkaStorageError)
                }
                Ok((partition, offset)) => {
                    wait_for_followers(&ctx, &partition, offset, deadline).await
                }
                Err(code) => refused_partition(index, code),
            });
        }
        let topic = DeleteRecordsTopicResult::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions);
        response.topics.push(topic);
    }
    Ok(response.into())
}

/// Moves the leader's log start offset, and adds the change to `changes` for the audit log. Returns
/// the log start offset that followers have to reach.
async fn delete_records_before(
    ctx: &RequestContext,
    topic: &str,
    index: i32,
    offset: i64,
    changes: &mut Vec<Change>,
) -> Result<(Arc<Partition>, i64), ErrorCode> {
    let partition = match ctx.hosted_partition(topic, index) {
        Err(ErrorCode::UnknownTopicOrPartition) => return Err(ErrorCode::UnknownTopicOrPartition),
        _ if ctx.image().is_own_topic(topic) => return Err(ErrorCode::InvalidTopicException),
        partition => partition?,
    };
    partition.check_leader(-1).map_err(partition_error)?;
    // Options are validated when they are set, so an error is unexpected here.
    let options = topic_config(ctx, topic).map_err(|_| ErrorCode::UnknownServerError)?;
    // A topic that is only compacted keeps the last record of each key.
    let cleanup = options.cleanup();
    if cleanup.compact && !cleanup.delete {
        return Err(ErrorCode::PolicyViolation);
    }
    let old_start = partition.offsets().log_start_offset;
    let offset = partition
        .delete_records(offset)
        .await
        .map_err(partition_error)?;
    if offset > old_start {
        let change = Change::new("deleted records", &partition.name).with_key("log start offset");
        changes.push(change.with_old(Some(old_start)).with_new(Some(offset)));
    }
    Ok((partition, offset))
}

async fn wait_for_followers(
    ctx: &RequestContext,
    partition: &Partition,
    offset: i64,
    deadline: Instant,
) -> DeleteRecordsPartitionResult {
    let timeout = ctx.node.shutdown.sleep_until(deadline);
    let deleted = commit::wait_until_deleted_by(partition, offset, timeout).await;
    DeleteRecordsPartitionResult::default()
        .with_partition_index(partition.name.partition)
        .with_low_watermark(partition.low_watermark().unwrap_or(-1))
        .with_error_code(
            deleted
                .err()
                .map_or(0, |fault| partition_error(fault).code()),
        )
}

fn topic_config(ctx: &RequestContext, topic: &str) -> Result<TopicConfig, ConfigError> {
    let own = own_options(ctx, &Resource::topic(topic));
    ctx.node.options.current().config.topic_config(&own)
}

fn refused_partition(index: i32, code: ErrorCode) -> DeleteRecordsPartitionResult {
    DeleteRecordsPartitionResult::default()
        .with_partition_index(index)
        .with_low_watermark(-1)
        .with_error_code(code.code())
}
