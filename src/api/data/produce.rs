//! Produce: versions 3-13.
//!
//! - Each partition has one record batch, of magic 2. A request with acks=0 gets no response; after
//!   an error its connection is closed.
//! - v5 log start offset · v7 zstd (KIP-110) · v8 errors by record (KIP-467) · v10 the new leader
//!   (KIP-951) · v11 and v12 change transactions only (KIP-890) · v13 topics by id (KIP-516).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use kafka_protocol::messages::{BrokerId, ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::StrBytes;

use super::traffic;
use crate::api::context::RequestContext;
use crate::api::errors::{partition_error, rejected_batch};
use crate::api::serve::{Refuse, Reply};
use crate::api::text::{to_str_bytes, topic_name};
use crate::api::transactions::producers::producer_epoch;
use crate::api::transactions::verification::{ProducerProtocol, WritingTransaction};
use crate::base::{LeaderEpoch, TopicId};
use crate::log::log::LogAppendInfo;
use crate::log::producers::TransactionVerification;
use crate::log::rejection::{RecordError, Rejection};
use crate::log::validator;
use crate::metadata::image::topics::Topic;
use crate::metadata::names;
use crate::os::clock;
use crate::protocol::error::{ErrorCode, Refusal};
use crate::protocol::produce::ProduceResponseFrame;
use crate::protocol::records::batch::{self, BatchHeader};
use crate::protocol::records::compress::Codec;
use crate::replica::fault::PartitionFault;
use crate::replica::partition::commit;
use crate::replica::partition::{LeaderAppendError, Partition};
use crate::security::acl::{Operation, Resource};

fn carries_topic_ids(version: i16) -> bool {
    version >= 13
}

fn allows_zstd(version: i16) -> bool {
    version >= 7
}

fn carries_record_errors(version: i16) -> bool {
    version >= 8
}

fn carries_current_leader(version: i16) -> bool {
    version >= 10
}

/// The most invalid records that one response lists, in all its partitions together.
const RECORD_ERRORS_MAX: usize = 10_000;

/// How long a follower holds a request in case it was just elected. A producer can learn that from
/// another broker first, and would pause for `retry.backoff.ms` after a refusal.
const ELECTION_WAIT_MAX: Duration = Duration::from_millis(25);

/// How long a connection is not held again after a wait in vain, so that the waits of pipelined
/// requests do not add up.
const ELECTION_WAIT_PAUSE: Duration = Duration::from_secs(1);

/// The client id that allows Kafka's own tools to write to internal topics (AdminUtils).
const ADMIN_CLIENT_ID: &str = "__admin_client";

impl Refuse for ProduceRequest {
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

/// Why the records of one partition were not appended.
struct PartitionFailure {
    refusal: Refusal,
    record_errors: Vec<RecordError>,
    log_start_offset: i64,
}

impl From<Refusal> for PartitionFailure {
    fn from(refusal: Refusal) -> Self {
        Self {
            refusal,
            record_errors: Vec::new(),
            log_start_offset: -1,
        }
    }
}

impl From<ErrorCode> for PartitionFailure {
    fn from(code: ErrorCode) -> Self {
        Refusal::from_code(code).into()
    }
}

impl From<PartitionFault> for PartitionFailure {
    fn from(fault: PartitionFault) -> Self {
        partition_error(fault).into()
    }
}

impl From<Rejection> for PartitionFailure {
    fn from(rejection: Rejection) -> Self {
        Self {
            refusal: rejected_batch(&rejection),
            record_errors: rejection.record_errors,
            log_start_offset: rejection.log_start_offset.unwrap_or(-1),
        }
    }
}

impl From<LeaderAppendError> for PartitionFailure {
    fn from(error: LeaderAppendError) -> Self {
        match error {
            LeaderAppendError::Rejected(rejection) => (*rejection).into(),
            LeaderAppendError::Unavailable(fault) => fault.into(),
        }
    }
}

/// An appended record batch, which may not be flushed and replicated yet.
struct AppendedBatch {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    appended: LogAppendInfo,
}

/// Appends records to partitions. The response is sent once they are as durable as `acks` demands.
pub(in crate::api) async fn produce(
    ctx: RequestContext,
    request: Arc<ProduceRequest>,
) -> Result<Reply<ProduceResponseFrame>, Refusal> {
    // As in Kafka, only the bytes of a request without a response count for quotas.
    if let Some(throttle) = ctx.throttle.as_ref().filter(|_| request.acks == 0) {
        throttle.exempt();
    }
    refuse_transactional_records(&ctx, &request)?;
    let timeout_ms = u64::try_from(request.timeout_ms).unwrap_or(0);
    let received = clock::now();
    let deadline = received + Duration::from_millis(timeout_ms);
    let verifications = match &request.transactional_id {
        Some(id) => Box::pin(verify_batches(&ctx, id, &request)).await?,
        None => Verifications::new(),
    };
    let mut response = ProduceResponse::default();
    let mut pending = Vec::new();
    let last = last_positions(&request, ctx.version);
    let mut record_errors = RECORD_ERRORS_MAX;
    for (at, topic) in request.topic_data.iter().enumerate() {
        let writable = find_writable_topic(&ctx, topic);
        let mut outcomes = Vec::with_capacity(topic.partition_data.len());
        for (place, data) in topic.partition_data.iter().enumerate() {
            let key = partition_key(topic, data.index, ctx.version);
            if last.get(&key).is_some_and(|last| *last != (at, place)) {
                continue;
            }
            let outcome =
                append_batch(&ctx, &request, writable, data, received, &verifications).await;
            if ctx.node.request_stats.is_some() {
                count_traffic(&ctx, writable, data.index, &outcome);
            }
            // A request can have many batches that fail without waiting. Other tasks must run too.
            tokio::task::coop::consume_budget().await;
            outcomes.push(match outcome {
                Ok(batch) => {
                    if must_wait_for_commit(request.acks, &batch) {
                        let commit = PendingCommit::new(&batch, request.acks);
                        pending.push(((at, outcomes.len()), commit));
                    }
                    success_response(ctx.version, data.index, &batch.appended)
                }
                Err(mut error) => {
                    error.record_errors.truncate(record_errors);
                    record_errors -= error.record_errors.len();
                    failure_response(ctx.version, data.index, &error)
                }
            });
        }
        let topic = topic_response(ctx.version, topic, outcomes);
        response.responses.push(topic);
    }
    if request.acks == 0 {
        return Ok(finish_without_response(&response));
    }
    if pending.is_empty() {
        add_current_leaders(&ctx, &mut response);
        return Ok(Reply::Now(ProduceResponseFrame(response)));
    }
    // The names refer to the frame of the request, whose records must not stay in memory.
    for topic in &mut response.responses {
        topic.name = topic_name(&topic.name);
    }
    Ok(Reply::Pending(Box::pin(async move {
        for ((topic, place), commit) in pending {
            if let Err(fault) = commit.wait(ctx.node.shutdown.sleep_until(deadline)).await {
                let outcome = &mut response.responses[topic].partition_responses[place];
                // The offsets of the append stay in the response (DelayedProduce).
                outcome.error_code = partition_error(fault).code();
            }
        }
        add_current_leaders(&ctx, &mut response);
        ProduceResponseFrame(response)
    })))
}

fn count_traffic(
    ctx: &RequestContext,
    topic: Result<&Topic, ErrorCode>,
    index: i32,
    outcome: &Result<AppendedBatch, PartitionFailure>,
) {
    match outcome {
        Ok(batch) => traffic::count_append(&batch.partition, &batch.appended),
        Err(failure) => {
            if let Ok(topic) = topic
                && let Some(partition) = ctx.broker.replicas.partition(topic.id, index)
            {
                traffic::count_refused_append(&partition, failure.refusal.code);
            }
        }
    }
}

struct PendingCommit {
    partition: Arc<Partition>,
    end_offset: i64,
    epoch: LeaderEpoch,
    /// Whether to wait for all in-sync replicas, and not only for the flush on this node.
    for_all_replicas: bool,
}

impl PendingCommit {
    fn new(batch: &AppendedBatch, acks: i16) -> Self {
        Self {
            partition: batch.partition.clone(),
            end_offset: batch.appended.last_offset + 1,
            epoch: batch.leader_epoch,
            for_all_replicas: acks == -1,
        }
    }

    async fn wait(self, timeout: impl Future<Output = ()>) -> Result<(), PartitionFault> {
        let (partition, end) = (self.partition, self.end_offset);
        match self.for_all_replicas {
            true => commit::wait_until_committed_by(partition, end, self.epoch, timeout).await,
            false => partition.flush_if_required(end).await,
        }
    }
}

fn must_wait_for_commit(acks: i16, batch: &AppendedBatch) -> bool {
    let end = batch.appended.last_offset + 1;
    let owes_flush = batch.partition.needs_flush_before_response(end);
    match acks {
        -1 => {
            owes_flush
                || !matches!(
                    batch.partition.is_committed(end, batch.leader_epoch),
                    Ok(true)
                )
        }
        0 => {
            if owes_flush {
                batch.partition.flush_in_background();
            }
            false
        }
        _ => owes_flush,
    }
}

/// The name or the id of a topic, whichever the request uses, and a partition index.
type RequestedKey<'a> = (&'a str, uuid::Uuid, i32);

fn partition_key(topic: &TopicProduceData, index: i32, version: i16) -> RequestedKey<'_> {
    if carries_topic_ids(version) {
        ("", topic.topic_id, index)
    } else {
        (topic.name.as_str(), uuid::Uuid::nil(), index)
    }
}

/// Returns where a Produce request lists each partition last: if one is listed twice, only its last
/// batch is appended. The map is empty for the usual request with a single partition.
fn last_positions(
    request: &ProduceRequest,
    version: i16,
) -> HashMap<RequestedKey<'_>, (usize, usize)> {
    let mut last = HashMap::new();
    if let [topic] = &request.topic_data[..]
        && topic.partition_data.len() == 1
    {
        return last;
    }
    for (at, topic) in request.topic_data.iter().enumerate() {
        for (place, data) in topic.partition_data.iter().enumerate() {
            last.insert(partition_key(topic, data.index, version), (at, place));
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
    let (mut sender, mut written) = (None, BTreeMap::new());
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

fn unverified(transaction: &WritingTransaction<'_>, code: ErrorCode) -> Refusal {
    if transaction.needs_retriable_code(code) {
        let text = "Unable to verify the partition has been added to the transaction.";
        return Refusal::new(
            ErrorCode::NotEnoughReplicas,
            format!("{text} Underlying error: {}", code.name()),
        );
    }
    match code == ErrorCode::InvalidTxnState {
        true => Refusal::new(code, "Partition was not added to the transaction"),
        false => code.into(),
    }
}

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
    let leader_epoch = match partition.check_leader(-1) {
        Ok(role) => role.leader_epoch,
        Err(_) => {
            Box::pin(wait_for_election(ctx, &partition, received)).await;
            partition.check_leader(-1)?.leader_epoch
        }
    };
    let (is_compressed, acks_all) = (header.codec() != Ok(Codec::None), request.acks == -1);
    let verification = match header.is_transactional() && header.has_producer_id() {
        // A partition that has arrived on this broker during the verification has no result.
        true => verifications
            .get(&(found.id, data.index))
            .ok_or(ErrorCode::NotLeaderOrFollower)?
            .clone()?,
        false => TransactionVerification::NotRequired,
    };
    let append = partition.append(records, is_compressed, verification, acks_all);
    let appended = append.await?;
    Ok(AppendedBatch {
        partition,
        leader_epoch,
        appended,
    })
}

async fn wait_for_election(ctx: &RequestContext, partition: &Partition, received: Instant) {
    let (waits, deadline) = (&ctx.session.election_waits, received + ELECTION_WAIT_MAX);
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
    ctx.authorize(Operation::Write, Resource::Topic(name))?;
    found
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

fn check_batch(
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
    if names::is_internal_topic(topic) && !is_admin {
        return Err(ErrorCode::InvalidTopicException.into());
    }
    Ok(())
}

/// Finishes a request with acks=0. Only a closed connection can show the client that an append
/// failed (KafkaApis.handleProduceRequest).
fn finish_without_response(response: &ProduceResponse) -> Reply<ProduceResponseFrame> {
    let outcomes = response.responses.iter().flat_map(|topic| {
        let partitions = topic.partition_responses.iter();
        partitions.map(move |outcome| (topic.name.as_str(), outcome))
    });
    let mut failed = outcomes.filter(|(_, outcome)| outcome.error_code != 0);
    let Some((topic, outcome)) = failed.next() else {
        return Reply::NoResponse;
    };
    let code = ErrorCode::from_code(outcome.error_code).unwrap_or(ErrorCode::UnknownServerError);
    let index = outcome.index;
    Reply::CloseConnection(format!(
        "a Produce request with acks=0 failed with {code} on {topic}-{index}"
    ))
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

fn success_response(
    version: i16,
    index: i32,
    appended: &LogAppendInfo,
) -> PartitionProduceResponse {
    let mut outcome = PartitionProduceResponse::default()
        .with_index(index)
        .with_base_offset(appended.first_offset)
        .with_log_append_time_ms(appended.log_append_time_ms);
    if version >= 5 {
        outcome.log_start_offset = appended.log_start_offset;
    }
    outcome
}

fn failure_response(
    version: i16,
    index: i32,
    failure: &PartitionFailure,
) -> PartitionProduceResponse {
    let mut outcome = PartitionProduceResponse::default()
        .with_index(index)
        .with_error_code(failure.refusal.code.code())
        .with_base_offset(-1)
        .with_log_append_time_ms(-1);
    if version >= 5 {
        outcome.log_start_offset = failure.log_start_offset;
    }
    if carries_record_errors(version) {
        let message = failure.refusal.message.as_deref();
        outcome.error_message = message.map(to_str_bytes);
        let errors = failure.record_errors.iter().map(|error| {
            BatchIndexAndErrorMessage::default()
                .with_batch_index(error.batch_index)
                .with_batch_index_error_message(Some(to_str_bytes(&error.message)))
        });
        outcome.record_errors = errors.collect();
    }
    outcome
}

/// Adds the current leaders of partitions that this node does not lead (KIP-951).
fn add_current_leaders(ctx: &RequestContext, response: &mut ProduceResponse) {
    if !carries_current_leader(ctx.version) {
        return;
    }
    let mut nodes = Vec::new();
    for topic in &mut response.responses {
        let topic_id = || match carries_topic_ids(ctx.version) {
            true => Some(TopicId(topic.topic_id.into())),
            false => ctx.image().topics.topic_id(&topic.name),
        };
        for outcome in &mut topic.partition_responses {
            if outcome.error_code == ErrorCode::NotLeaderOrFollower.code()
                && let Some(id) = topic_id()
                && let Some((leader, epoch)) = ctx.broker.replicas.current_leader(id, outcome.index)
            {
                outcome.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(BrokerId(leader.0))
                    .with_leader_epoch(epoch.0);
                nodes.push(leader);
            }
        }
    }
    let endpoints = ctx.addresses_of(&nodes).into_iter().map(|node| {
        NodeEndpoint::default()
            .with_node_id(BrokerId(node.id.0))
            .with_host(StrBytes::from_string(node.host))
            .with_port(node.port.into())
            .with_rack(node.rack.map(StrBytes::from_string))
    });
    response.node_endpoints = endpoints.collect();
}
