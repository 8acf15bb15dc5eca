//! Produce: versions 3-13.
//!
//! - Each partition has one record batch, of magic 2. A request with acks=0 gets no response; after
//!   an error its connection is closed.
//! - v5 log start offset · v7 zstd (KIP-110) · v8 errors by record (KIP-467) · v10 the new leader
//!   (KIP-951) · v11 and v12 change transactions only (KIP-890) · v13 topics by id (KIP-516).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};

use super::produce_order;
use super::produce_outcomes::{
    AppendedBatch, Outcomes, PartitionFailure, Position, carries_topic_ids, failure_response,
    own_result,
};
use crate::table::DataApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::verification::{ProducerProtocol, WritingTransaction, producer_epoch};
use barnabas_base::{FastMap, TopicId};
use barnabas_config::share::{ACCEPTS_DEAD_LETTERS, DEAD_LETTER_CLIENT_SUFFIX, is_true};
use barnabas_log::producers::{PRODUCER_BYTES, TransactionVerification};
use barnabas_log::validator;
use barnabas_metadata::image::configs;
use barnabas_metadata::image::topics::Topic;
use barnabas_metadata::own_topics::is_coordinator_topic;
use barnabas_os::{clock, memory};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::produce::ProduceResponseFrame;
use barnabas_protocol::records::batch::{self, BatchHeader};
use barnabas_protocol::records::compress::Codec;
use barnabas_protocol::refused_batches::TRY_AGAIN;
use barnabas_protocol::simple_fields::RequestedTopic;
use barnabas_replica::partition::Partition;
use barnabas_security::acl::{Operation, Resource};

fn allows_zstd(version: i16) -> bool {
    version >= 7
}

/// How long a follower holds a request in case it was just elected. A producer can learn that from
/// another broker first, and would pause for `retry.backoff.ms` after a refusal.
const ELECTION_WAIT_MAX: Duration = Duration::from_millis(25);

/// After a wait for an election has timed out, the requests of that connection do not wait again
/// for this long, so that the waits of pipelined requests do not add up.
const ELECTION_WAIT_PAUSE: Duration = Duration::from_secs(1);

/// The client id that allows Kafka's own tools to write to internal topics (AdminUtils).
const ADMIN_CLIENT_ID: &str = "__admin_client";

impl Refuse<DataApis> for ProduceRequest {
    type Response = ProduceResponseFrame;

    fn refuse(&self, version: i16, refusal: &Refusal) -> ProduceResponseFrame {
        let failure = PartitionFailure::from(refusal.clone());
        let topics = self.topic_data.iter().map(|topic| {
            let partitions = topic.partition_data.iter();
            let outcomes = partitions.map(|data| failure_response(version, data.index, &failure));
            topic_response(version, topic, outcomes.collect())
        });
        ProduceResponseFrame(ProduceResponse::default().with_responses(topics.collect()))
    }

    fn expects_response(&self) -> bool {
        self.acks != 0
    }
}

/// Appends records to partitions. The response is sent once they are as durable as `acks` demands.
pub async fn produce(
    ctx: RequestContext,
    request: Arc<ProduceRequest>,
) -> Result<Reply<ProduceResponseFrame>, Refusal> {
    // As in Kafka, only the bytes of a request without a response count for quotas.
    if let Some(throttle) = ctx.throttle.as_ref().filter(|_| request.acks == 0) {
        throttle.exempt();
    }
    refuse_transactional_records(&ctx, &request)?;
    let received = clock::now();
    let verifications = match &request.transactional_id {
        Some(id) => Box::pin(verify_batches(&ctx, id, &request)).await?,
        None => Verifications::new(),
    };
    let mut outcomes = Outcomes::new(request.acks, request.topic_data.len());
    let last = last_positions(&request, ctx.version);
    for (at, topic) in request.topic_data.iter().enumerate() {
        let writable = find_writable_topic(&ctx, topic);
        let response = topic_response(ctx.version, topic, Vec::new());
        outcomes.begin_topic(response, topic.partition_data.len());
        for (place, data) in topic.partition_data.iter().enumerate() {
            let key = partition_key(topic, data.index, ctx.version);
            let position = Position {
                topic: at,
                partition: place,
            };
            if last.get(&key).is_some_and(|last| *last != position) {
                continue;
            }
            let outcome =
                append_batch(&ctx, &request, writable, data, received, &verifications).await;
            if let Some(result) = own_result(&outcome) {
                record_result(&ctx, topic, writable, data, result);
            }
            // A request can have many batches that fail without waiting. Other tasks must run too.
            tokio::task::coop::consume_budget().await;
            outcomes.add(&ctx, writable, data.index, outcome);
        }
    }
    Ok(outcomes.into_reply(&ctx, || received, request.timeout_ms))
}

/// Records that an injected fault has refused all batches of a request.
pub fn record_refusal(ctx: &RequestContext, request: &ProduceRequest, code: ErrorCode) {
    for topic in &request.topic_data {
        for data in &topic.partition_data {
            record_result(ctx, topic, find_topic(ctx, topic), data, code);
        }
    }
}

/// Records the result of a batch in the connection's list of refused batches (`produce_order.rs`).
fn record_result(
    ctx: &RequestContext,
    topic: &TopicProduceData,
    found: Result<&Topic, ErrorCode>,
    data: &PartitionProduceData,
    result: ErrorCode,
) {
    let topic = found.map_err(|_| {
        if carries_topic_ids(ctx.version) {
            RequestedTopic::Id(topic.topic_id)
        } else {
            RequestedTopic::Name(&topic.name)
        }
    });
    let records = data.records.as_deref().unwrap_or_default();
    produce_order::record(ctx, topic, data.index, records, result);
}

/// A partition as a request names it. The name or the id of the topic is empty, depending on the
/// version.
#[derive(PartialEq, Eq, Hash)]
struct RequestedKey<'a> {
    topic: &'a str,
    topic_id: uuid::Uuid,
    index: i32,
}

fn partition_key(topic: &TopicProduceData, index: i32, version: i16) -> RequestedKey<'_> {
    if carries_topic_ids(version) {
        RequestedKey {
            topic: "",
            topic_id: topic.topic_id,
            index,
        }
    } else {
        RequestedKey {
            topic: topic.name.as_str(),
            topic_id: uuid::Uuid::nil(),
            index,
        }
    }
}

/// Returns where a Produce request lists each partition last: if one is listed twice, only its last
/// batch is appended. The map is empty for the usual request with a single partition.
fn last_positions(request: &ProduceRequest, version: i16) -> FastMap<RequestedKey<'_>, Position> {
    let mut last = FastMap::default();
    if let [topic] = &request.topic_data[..]
        && topic.partition_data.len() == 1
    {
        return last;
    }
    for (at, topic) in request.topic_data.iter().enumerate() {
        for (place, data) in topic.partition_data.iter().enumerate() {
            let position = Position {
                topic: at,
                partition: place,
            };
            last.insert(partition_key(topic, data.index, version), position);
        }
    }
    last
}

/// Refuses the whole request if it has transactional records, but no transactional id that the
/// client may use.
fn refuse_transactional_records(
    ctx: &RequestContext,
    request: &ProduceRequest,
) -> Result<(), Refusal> {
    let id = request.transactional_id.as_deref();
    let id = id.map(|id| Resource::TransactionalId(id));
    if id.is_some_and(|id| ctx.may_quietly(Operation::Write, id)) {
        return Ok(());
    }
    let topics = request.topic_data.iter();
    let mut partitions = topics.flat_map(|topic| &topic.partition_data);
    if partitions.any(|data| transactional_header(data).is_some()) {
        let id = id.ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
        ctx.authorize(Operation::Write, id)?;
    }
    Ok(())
}

fn transactional_header(data: &PartitionProduceData) -> Option<BatchHeader> {
    let records = data
        .records
        .as_ref()
        .filter(|records| batch::has_transactional_bit(records));
    validator::check_single_batch(records?)
        .ok()
        .filter(BatchHeader::is_transactional)
}

/// For each partition with a transactional batch, what its append needs or why it is refused.
type Verifications = BTreeMap<(TopicId, i32), Result<TransactionVerification, Refusal>>;

/// Verifies all transactional batches with at most one request to their coordinator.
async fn verify_batches(
    ctx: &RequestContext,
    transactional_id: &str,
    request: &ProduceRequest,
) -> Result<Verifications, Refusal> {
    let mut sender = None;
    let mut written = BTreeMap::new();
    for topic in &request.topic_data {
        // The denial is logged when the topic gets its result.
        let is_writable =
            |it: &&Topic| ctx.may_quietly(Operation::Write, Resource::Topic(&it.name));
        let Some(found) = find_topic(ctx, topic).ok().filter(is_writable) else {
            continue;
        };
        for data in &topic.partition_data {
            let Some(header) = transactional_header(data).filter(BatchHeader::has_producer_id)
            else {
                continue;
            };
            let producer = producer_epoch(header.producer_id.into(), header.producer_epoch);
            if *sender.get_or_insert(producer) != producer {
                let message = "Transactional records contained more than one producer ID";
                return Err(Refusal::new(ErrorCode::InvalidProducerIdMapping, message));
            }
            if check_batch(ctx, request.acks, &found.name, &header).is_ok()
                && let Some(partition) = ctx.broker.replicas.partition(found.id, data.index)
            {
                written.insert((found.id, data.index), (partition, header.base_sequence));
            }
        }
    }
    let Some(producer) = sender else {
        return Ok(Verifications::new());
    };
    let protocol = match ctx.version {
        ..11 => ProducerProtocol::Original,
        11 => ProducerProtocol::KnowsAbortableError,
        12.. => ProducerProtocol::AddsImplicitly,
    };
    let transaction = WritingTransaction {
        transactional_id,
        producer,
        protocol,
    };
    let (keys, partitions): (Vec<_>, Vec<_>) = written.into_iter().unzip();
    let results = transaction.verify(ctx, &partitions).await.into_iter();
    let results = results.map(|result| result.map_err(|code| unverified(&transaction, code)));
    Ok(keys.into_iter().zip(results).collect())
}

/// The refusal for a batch whose verification has failed with `code`. Errors that the producer
/// would not retry, although it should, become NOT_ENOUGH_REPLICAS.
fn unverified(transaction: &WritingTransaction<'_>, code: ErrorCode) -> Refusal {
    if transaction.needs_retriable_code(code) {
        let text = "Unable to verify the partition has been added to the transaction.";
        return Refusal::new(
            ErrorCode::NotEnoughReplicas,
            format!("{text} Underlying error: {}", code.name()),
        );
    }
    if code == ErrorCode::InvalidTxnState {
        Refusal::new(code, "Partition was not added to the transaction")
    } else {
        code.into()
    }
}

/// Checks the batch for one partition and appends it to the leader's log. It does not wait for
/// replication.
async fn append_batch(
    ctx: &RequestContext,
    request: &ProduceRequest,
    topic: Result<&Topic, ErrorCode>,
    data: &PartitionProduceData,
    received: Instant,
    verifications: &Verifications,
) -> Result<AppendedBatch, PartitionFailure> {
    let found = topic?;
    if !found.partitions.contains_key(&data.index) {
        return Err(ErrorCode::UnknownTopicOrPartition.into());
    }
    // To null records, Kafka sends no response at all.
    let records = data.records.clone().unwrap_or_default();
    let header = validator::check_single_batch(&records)?;
    check_batch(ctx, request.acks, &found.name, &header)?;
    let replicas = &ctx.broker.replicas;
    let partition = replicas.hosted_partition(found.id, data.index)?;
    // Produce has no leader epoch, hence -1. The role is checked again after each wait below.
    let mut role = partition.check_leader(-1);
    if role.is_err() {
        Box::pin(wait_for_election(ctx, &partition, received)).await;
        role = partition.check_leader(-1);
    }
    if role.is_ok() && produce_order::needs_check(ctx, found, data.index, &header) {
        let checked = Box::pin(produce_order::check(ctx, found, &partition, &header)).await;
        checked.map_err(PartitionFailure::behind_refusal)?;
        role = partition.check_leader(-1);
    }
    if ctx.is_memory_scarce() && role.is_ok() {
        Box::pin(admit_producer(ctx, &partition, &header)).await?;
        role = partition.check_leader(-1);
    }
    let leader_epoch = role?.leader_epoch;
    let verification = if header.is_transactional() && header.has_producer_id() {
        // A partition that has arrived on this broker during the verification has no result.
        verifications
            .get(&(found.id, data.index))
            .ok_or(ErrorCode::NotLeaderOrFollower)?
            .clone()?
    } else {
        TransactionVerification::NotRequired
    };
    let append =
        partition.append_metered(records, verification, request.acks == -1, ctx.time_meter());
    let appended = append.await?;
    Ok(AppendedBatch {
        partition,
        leader_epoch,
        appended,
    })
}

/// Refuses the first batch of a new producer if memory is too short for it. A partition keeps the
/// state of each producer id for a day, even of one that a client has invented.
async fn admit_producer(
    ctx: &RequestContext,
    partition: &Arc<Partition>,
    batch: &BatchHeader,
) -> Result<(), Refusal> {
    if batch.has_producer_id() && partition.has_predecessor_of(*batch).await.is_none() {
        return ctx.admit_producer(partition.producer_count().await, TRY_AGAIN);
    }
    // The next measurement may show that this check is no longer needed.
    memory::expect_growth(PRODUCER_BYTES);
    Ok(())
}

/// Waits briefly for this replica to become the leader; see `ELECTION_WAIT_MAX`.
async fn wait_for_election(ctx: &RequestContext, partition: &Partition, received: Instant) {
    let waits = &ctx.session.election_waits;
    let deadline = received + ELECTION_WAIT_MAX;
    if !waits.are_allowed(received) {
        return;
    }
    partition.wait_for_election(deadline).await;
    if clock::now() >= deadline {
        waits.suspend_until(deadline + ELECTION_WAIT_PAUSE);
    }
}

/// Returns a topic if the client may write to it. Whether a name exists is otherwise hidden.
fn find_writable_topic<'a>(
    ctx: &'a RequestContext,
    topic: &TopicProduceData,
) -> Result<&'a Topic, ErrorCode> {
    let found = find_topic(ctx, topic);
    let name = match found {
        Ok(found) => &*found.name,
        Err(code @ ErrorCode::UnknownTopicId) => return Err(code),
        Err(_) => topic.name.as_str(),
    };
    if !is_dead_letter_of_broker(ctx, name) {
        ctx.authorize(Operation::Write, Resource::Topic(name))?;
    }
    found
}

/// Whether another broker is writing to a dead-letter topic. A broker needs no ACL for such a topic
/// if it leads the partition itself, so it needs none at another leader either. The client id
/// grants nothing; it is checked first to spare other producers the lookups.
fn is_dead_letter_of_broker(ctx: &RequestContext, topic: &str) -> bool {
    let accepts = || {
        ctx.image()
            .configs
            .option_value(&configs::Resource::topic(topic), ACCEPTS_DEAD_LETTERS)
    };
    let client_id = ctx.client_id.as_deref().unwrap_or_default();
    client_id.ends_with(DEAD_LETTER_CLIENT_SUFFIX)
        && accepts().is_some_and(is_true)
        && ctx.may_quietly(Operation::ClusterAction, Resource::Cluster)
}

fn find_topic<'a>(
    ctx: &'a RequestContext,
    topic: &TopicProduceData,
) -> Result<&'a Topic, ErrorCode> {
    let topics = &ctx.image().topics;
    let found = if carries_topic_ids(ctx.version) {
        let found = topics.topic_by_id(TopicId(topic.topic_id.into()));
        found.ok_or(ErrorCode::UnknownTopicId)
    } else {
        let found = topics.topic_by_name(&topic.name);
        found.ok_or(ErrorCode::UnknownTopicOrPartition)
    };
    found.map(|topic| &**topic)
}

/// Refuses zstd in old versions, an invalid `acks`, and writes to the topics of coordinators.
pub(super) fn check_batch(
    ctx: &RequestContext,
    acks: i16,
    topic: &str,
    header: &BatchHeader,
) -> Result<(), PartitionFailure> {
    if header.codec() == Ok(Codec::Zstd) && !allows_zstd(ctx.version) {
        let message = format!(
            "Produce requests with version {} are not allowed to use ZStandard compression",
            ctx.version
        );
        return Err(Refusal::new(ErrorCode::UnsupportedCompressionType, message).into());
    }
    if !(-1..=1).contains(&acks) {
        return Err(ErrorCode::InvalidRequiredAcks.into());
    }
    let is_admin = ctx.client_id.as_deref() == Some(ADMIN_CLIENT_ID);
    if is_coordinator_topic(topic) && !is_admin {
        return Err(ErrorCode::InvalidTopicException.into());
    }
    Ok(())
}

fn topic_response(
    version: i16,
    topic: &TopicProduceData,
    outcomes: Vec<PartitionProduceResponse>,
) -> TopicProduceResponse {
    let response = TopicProduceResponse::default().with_partition_responses(outcomes);
    if carries_topic_ids(version) {
        response.with_topic_id(topic.topic_id)
    } else {
        response.with_name(topic.name.clone())
    }
}
