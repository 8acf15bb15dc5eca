//! AddPartitionsToTxn: versions 0-5. AddOffsetsToTxn: versions 0-4. EndTxn: versions 0-5.
//! WriteTxnMarkers: versions 1-2.
//!
//! - The first three: v2 PRODUCER_FENCED (KIP-588) · v3 flexible
//! - AddPartitionsToTxn: v4 only from brokers, many transactions, verification (KIP-890)
//! - EndTxn: v5 an epoch for each transaction (KIP-890)
//! - WriteTxnMarkers: v2 the transaction version, by which a late copy is recognized (KIP-1228)

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, WriteTxnMarkersResponse,
};

use super::producers::{bump_epoch, fencing_code};
use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{to_arc_str, topic_name};
use barnabas_api_common::verification::producer_epoch;
use barnabas_base::TopicPartition;
use barnabas_coordinator::shards;
use barnabas_coordinator::txn::requests::{AddMode, AddPartitions, EndTransaction, Marker};
use barnabas_metadata::names::GROUP_METADATA_TOPIC;
use barnabas_metadata::own_topics::is_coordinator_topic;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::txn_markers::WriteTxnMarkersRequest;
use barnabas_protocol::tags;
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::audit::Change;

/// The most transactions or markers of one request that wait for their commit at the same time.
const CONCURRENT_MAX: usize = 256;

fn is_from_broker(version: i16) -> bool {
    version >= 4
}

fn knows_producer_fenced(version: i16) -> bool {
    version >= 2
}

impl Refuse<CoordinatorApis> for AddPartitionsToTxnRequest {
    type Response = AddPartitionsToTxnResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> AddPartitionsToTxnResponse {
        let response = AddPartitionsToTxnResponse::default();
        if is_from_broker(version) {
            return response.with_error_code(refusal.code.code());
        }
        let partitions = distinct_partitions(&self.v3_and_below_topics);
        response.with_results_by_topic_v3_and_below(topic_results(
            &partitions,
            std::iter::repeat(refusal.code),
        ))
    }
}

pub(crate) async fn add_partitions(
    ctx: RequestContext,
    request: Arc<AddPartitionsToTxnRequest>,
) -> Result<Reply<AddPartitionsToTxnResponse>, Refusal> {
    let response = AddPartitionsToTxnResponse::default();
    if is_from_broker(ctx.version) {
        ctx.authorize_on_cluster(Operation::ClusterAction)?;
        let results = stream::iter(0..request.transactions.len())
            .map(|at| add_to_transaction(&ctx, &request.transactions[at]));
        let results = results.buffered(CONCURRENT_MAX).collect().await;
        return Ok(response.with_results_by_transaction(results).into());
    }
    let id = &request.v3_and_below_transactional_id;
    ctx.authorize(Operation::Write, Resource::TransactionalId(id))?;
    ctx.admit_to_coordinator(false)?;
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(id.clone())
        .with_producer_id(request.v3_and_below_producer_id)
        .with_producer_epoch(request.v3_and_below_producer_epoch)
        .with_topics(request.v3_and_below_topics.clone());
    let result = add_to_transaction(&ctx, &transaction).await;
    Ok(response
        .with_results_by_topic_v3_and_below(result.topic_results)
        .into())
}

/// Adds all partitions, or none.
async fn add_to_transaction(
    ctx: &RequestContext,
    transaction: &AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    let topics = distinct_partitions(&transaction.topics);
    let mut partitions = Vec::new();
    let mut codes = Vec::new();
    for (name, indexes) in &topics {
        let is_allowed = is_from_broker(ctx.version)
            || (!is_coordinator_topic(name) && ctx.may(Operation::Write, Resource::Topic(name)));
        let topic = ctx.image().topics.topic_by_name(name);
        for index in indexes {
            codes.push(
                match topic.filter(|topic| topic.partitions.contains_key(index)) {
                    _ if !is_allowed => ErrorCode::TopicAuthorizationFailed,
                    None => ErrorCode::UnknownTopicOrPartition,
                    Some(topic) => {
                        partitions.push(TopicPartition::new(topic.name.clone(), *index));
                        // The code remains only if another partition fails, so that nothing is
                        // added.
                        ErrorCode::OperationNotAttempted
                    }
                },
            );
        }
    }
    if partitions.len() == codes.len() {
        let request = AddPartitions {
            transactional_id: to_arc_str(&transaction.transactional_id),
            producer: producer_epoch(transaction.producer_id, transaction.producer_epoch),
            partitions,
            mode: if !is_from_broker(ctx.version) {
                AddMode::ByProducer
            } else if transaction.verify_only {
                AddMode::VerifyOnly
            } else {
                AddMode::ByLeader
            },
        };
        let coordinator = &ctx.broker.transactions;
        codes = if is_from_broker(ctx.version) {
            coordinator.add_partitions_for_broker(&request).await
        } else {
            coordinator.add_partitions(&request).await
        };
    }
    let codes = codes
        .into_iter()
        .map(|code| fencing_code(code, knows_producer_fenced(ctx.version)));
    AddPartitionsToTxnResult::default()
        .with_transactional_id(transaction.transactional_id.clone())
        .with_topic_results(topic_results(&topics, codes))
}

type PartitionsByTopic<'a> = BTreeMap<&'a str, BTreeSet<i32>>;

fn distinct_partitions(topics: &[AddPartitionsToTxnTopic]) -> PartitionsByTopic<'_> {
    let mut distinct = PartitionsByTopic::new();
    for topic in topics {
        distinct
            .entry(&topic.name)
            .or_default()
            .extend(&topic.partitions);
    }
    distinct
}

/// Builds the results. `codes` has one entry for each partition, in the order of `topics`.
fn topic_results(
    topics: &PartitionsByTopic<'_>,
    mut codes: impl Iterator<Item = ErrorCode>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let results = topics.iter().map(|(name, indexes)| {
        let partitions = indexes.iter().zip(&mut codes).map(|(index, code)| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*index)
                .with_partition_error_code(code.code())
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic_name(name))
            .with_results_by_partition(partitions.collect())
    });
    results.collect()
}

/// Adds the partition of `__consumer_offsets` that a group has, or will have.
pub(crate) async fn add_offsets(
    ctx: RequestContext,
    request: Arc<AddOffsetsToTxnRequest>,
) -> Result<Reply<AddOffsetsToTxnResponse>, Refusal> {
    ctx.authorize(
        Operation::Write,
        Resource::TransactionalId(&request.transactional_id),
    )?;
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    let configured = ctx
        .node
        .options
        .startup_config()
        .offsets_topic_num_partitions;
    let index = shards::partition_in(ctx.image(), GROUP_METADATA_TOPIC, &request.group_id);
    let index = index.unwrap_or_else(|| shards::partition_of(&request.group_id, configured));
    let addition = AddPartitions {
        transactional_id: to_arc_str(&request.transactional_id),
        producer: producer_epoch(request.producer_id, request.producer_epoch),
        partitions: vec![TopicPartition::new(GROUP_METADATA_TOPIC, index)],
        mode: AddMode::ByProducer,
    };
    let code = ctx.broker.transactions.add_partitions(&addition).await[0];
    let code = fencing_code(code, knows_producer_fenced(ctx.version));
    Ok(AddOffsetsToTxnResponse::default()
        .with_error_code(code.code())
        .into())
}

/// Commits or aborts a transaction. The response does not wait for the markers.
pub(crate) async fn end(
    ctx: RequestContext,
    request: Arc<EndTxnRequest>,
) -> Result<Reply<EndTxnResponse>, Refusal> {
    let id = &request.transactional_id;
    ctx.authorize(Operation::Write, Resource::TransactionalId(id))?;
    let bumps_epoch = ctx.version >= 5;
    let producer = producer_epoch(request.producer_id, request.producer_epoch);
    let end = |unused_id| EndTransaction {
        transactional_id: to_arc_str(id),
        producer,
        commit: request.committed,
        bumps_epoch,
        unused_id,
    };
    let for_client = |code| fencing_code(code, knows_producer_fenced(ctx.version));
    let transactions = &ctx.broker.transactions;
    // After an unclean election, the coordinator may lack partitions that the transaction has
    // added.
    if transactions.may_have_lost(id) {
        Box::pin(transactions.add_lost_partitions(end(None)))
            .await
            .map_err(for_client)?;
    }
    // Without a new epoch for each transaction, a producer gets at most one decision in a
    // millisecond.
    if !bumps_epoch {
        Box::pin(transactions.last_decisions.wait_for_turn(producer.id)).await;
    }
    // The backup pauses commits by taking the write side of this lock.
    let mut turn = None;
    if request.committed && ctx.broker.backup.is_some() {
        turn = Some(transactions.commits.read().await);
    }
    let next = bump_epoch(&ctx, id, end).await.map_err(for_client)?;
    drop(turn);
    let mut response = EndTxnResponse::default();
    if bumps_epoch {
        response.producer_id = next.id.0.into();
        response.producer_epoch = next.epoch;
    } else {
        transactions.last_decisions.add(producer.id);
        // The abort is synced to disk. If a power loss undid it, the producer's next transaction,
        // which has the same epoch, would continue the aborted one.
        if !request.committed {
            Box::pin(transactions.flush_state_of(id)).await?;
        }
    }
    Ok(response.into())
}

impl Refuse<CoordinatorApis> for WriteTxnMarkersRequest {
    type Response = WriteTxnMarkersResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> WriteTxnMarkersResponse {
        markers_response(self, std::iter::repeat(Err(refusal.code)))
    }
}

/// Writes the markers of another coordinator, or of an operator who aborts a hanging transaction.
pub(crate) async fn write_markers(
    ctx: RequestContext,
    request: Arc<WriteTxnMarkersRequest>,
) -> Result<Reply<WriteTxnMarkersResponse>, Refusal> {
    if !ctx.may_quietly(Operation::Alter, Resource::Cluster) {
        ctx.authorize_on_cluster(Operation::ClusterAction)?;
    }
    // A request without markers can carry an inquiry from another broker, which gets findings in a
    // tagged field of the response.
    if request.markers.is_empty() && request.inquiry != Default::default() {
        let findings = Box::pin(ctx.broker.transactions.findings(&request.inquiry)).await;
        let mut response = WriteTxnMarkersResponse::default();
        response
            .unknown_tagged_fields
            .insert(tags::FINDINGS, tags::encode(&findings));
        return Ok(response.into());
    }
    let mut all = Vec::new();
    for entry in &request.markers {
        let marker = Marker {
            producer: producer_epoch(entry.producer_id.into(), entry.producer_epoch),
            commit: entry.transaction_result,
            coordinator_epoch: entry.coordinator_epoch,
            has_next_epoch: entry.has_next_epoch(),
            decided_ms: Some(entry.decided_ms).filter(|ms| *ms >= 0),
            may_be_repeated: entry.may_be_repeated,
        };
        if marker.producer.id.0 < 0 || marker.producer.epoch < 0 {
            // Kafka fails when it builds such a batch.
            return Err(ErrorCode::UnknownServerError.into());
        }
        for topic in &entry.topics {
            all.extend(
                topic
                    .partition_indexes
                    .iter()
                    .map(|index| (TopicPartition::new(topic.name.clone(), *index), marker)),
            );
        }
    }
    let writer = ctx.broker.transactions.markers();
    let writes = stream::iter(all).map(|(partition, marker)| async move {
        // Many appends in a row may not wait at all. Other tasks must run too.
        tokio::task::coop::consume_budget().await;
        writer.write(&partition, marker).await
    });
    let results = ctx
        .node
        .shutdown
        .until_stopped(writes.buffered(CONCURRENT_MAX).collect::<Vec<_>>())
        .await;
    let results = results.ok_or(ErrorCode::NotLeaderOrFollower)?;
    if !is_from_coordinator(&ctx) {
        ctx.requester().log(written_markers(&request, &results));
    }
    Ok(markers_response(&request, results.into_iter()).into())
}

/// Coordinators and `kafka-transactions.sh abort` send the same request. Only the listener and the
/// client id distinguish them.
fn is_from_coordinator(ctx: &RequestContext) -> bool {
    let client_id = ctx.client_id.as_deref().unwrap_or_default();
    *ctx.session.listener == ctx.node.options.startup_config().endpoints.inter_broker
        && client_id.ends_with("-txn-marker-sender")
}

/// The markers of a request that were written; `results` are in the order of the request.
fn written_markers(
    request: &WriteTxnMarkersRequest,
    results: &[Result<(), ErrorCode>],
) -> Vec<Change> {
    let mut results = results.iter();
    let mut changes = Vec::new();
    for marker in &request.markers {
        let action = if marker.transaction_result {
            "committed a transaction"
        } else {
            "aborted a transaction"
        };
        let producer = format!("producer {}", marker.producer_id);
        for topic in &marker.topics {
            let indexes = topic.partition_indexes.iter().zip(&mut results);
            changes.extend(indexes.filter(|(_, it)| it.is_ok()).map(|(index, _)| {
                Change::new(action, format!("{}-{index}", topic.name)).with_key(&producer)
            }));
        }
    }
    changes
}

/// Builds the response. `results` has one entry for each partition, in the order of the request.
fn markers_response(
    request: &WriteTxnMarkersRequest,
    mut results: impl Iterator<Item = Result<(), ErrorCode>>,
) -> WriteTxnMarkersResponse {
    // Kafka's coordinator may send several entries for a producer, and reads only one result.
    let mut by_producer: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for marker in &request.markers {
        let topics = marker.topics.iter().map(|topic| {
            let partitions =
                topic
                    .partition_indexes
                    .iter()
                    .zip(&mut results)
                    .map(|(index, result)| {
                        WritableTxnMarkerPartitionResult::default()
                            .with_partition_index(*index)
                            .with_error_code(result.err().map_or(0, ErrorCode::code))
                    });
            WritableTxnMarkerTopicResult::default()
                .with_name(topic_name(&topic.name))
                .with_partitions(partitions.collect())
        });
        by_producer
            .entry(marker.producer_id)
            .or_default()
            .extend(topics);
    }
    let markers = by_producer.into_iter().map(|(id, topics)| {
        WritableTxnMarkerResult::default()
            .with_producer_id(id.into())
            .with_topics(topics)
    });
    WriteTxnMarkersResponse::default().with_markers(markers.collect())
}
