//! Collects the results of the partitions of a Produce request, and turns them into its response
//! once the records are as durable as `acks` demands.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use kafka_protocol::messages::{BrokerId, ProduceResponse};
use kafka_protocol::protocol::StrBytes;

use super::traffic;
use barnabas_api_common::activity::RequestWatcher;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::errors::partition_error;
use barnabas_api_common::response_errors::ResponseErrors;
use barnabas_api_common::serve::Reply;
use barnabas_api_common::text::{to_str_bytes, topic_name};
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_log::log::LogAppendInfo;
use barnabas_log::refusal::rejected_batch;
use barnabas_log::rejection::{Oversize, RecordError, Rejection, RejectionReason};
use barnabas_metadata::image::topics::Topic;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::produce::ProduceResponseFrame;
use barnabas_replica::fault::PartitionFault;
use barnabas_replica::partition::{LeaderAppendError, Partition, commit};

pub(super) fn carries_topic_ids(version: i16) -> bool {
    version >= 13
}

fn carries_record_errors(version: i16) -> bool {
    version >= 8
}

fn carries_current_leader(version: i16) -> bool {
    version >= 10
}

/// The most invalid records that one response lists, in all its partitions together.
const RECORD_ERRORS_MAX: usize = 10_000;

/// Why the records of one partition were not appended.
pub(super) struct PartitionFailure {
    refusal: Refusal,
    record_errors: Vec<RecordError>,
    log_start_offset: i64,
    /// Whether the batch was refused only because an earlier one has to come first.
    is_behind_refusal: bool,
    /// The size of a batch that was too large and the limit, which the console shows.
    oversize: Option<Box<Oversize>>,
}

impl PartitionFailure {
    pub(super) fn behind_refusal(refusal: Refusal) -> Self {
        Self {
            is_behind_refusal: true,
            ..refusal.into()
        }
    }
}

/// The error code of a batch; `None` if it was refused only because an earlier batch was.
pub(super) fn own_result(outcome: &Result<AppendedBatch, PartitionFailure>) -> Option<ErrorCode> {
    match outcome {
        Ok(_) => Some(ErrorCode::None),
        Err(failure) => (!failure.is_behind_refusal).then_some(failure.refusal.code),
    }
}

impl From<Refusal> for PartitionFailure {
    fn from(refusal: Refusal) -> Self {
        Self {
            refusal,
            record_errors: Vec::new(),
            log_start_offset: -1,
            oversize: None,
            is_behind_refusal: false,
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
        if matches!(fault, PartitionFault::Mirrored) {
            let message = fault.to_string();
            return Refusal::new(partition_error(fault), message).into();
        }
        partition_error(fault).into()
    }
}

impl From<Rejection> for PartitionFailure {
    fn from(rejection: Rejection) -> Self {
        let oversize = if let RejectionReason::TooLarge(Some(size))
        | RejectionReason::LargerThanSegment(size) = rejection.reason
        {
            Some(Box::new(size))
        } else {
            None
        };
        Self {
            oversize,
            refusal: rejected_batch(&rejection),
            record_errors: rejection.record_errors,
            log_start_offset: rejection.log_start_offset.unwrap_or(-1),
            is_behind_refusal: false,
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
pub(super) struct AppendedBatch {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) appended: LogAppendInfo,
}

impl AppendedBatch {
    fn is_committed(&self) -> bool {
        let end = self.appended.last_offset + 1;
        matches!(
            self.partition.is_committed(end, self.leader_epoch),
            Ok(true)
        )
    }
}

/// The indexes of a partition in the list of topics and in that topic's list of partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) topic: usize,
    pub(super) partition: usize,
}

/// The results of a request so far.
pub(super) struct Outcomes {
    acks: i16,
    response: ProduceResponse,
    /// The commits to wait for, each with the position of its partition in the response.
    pending: Vec<(Position, PendingCommit)>,
    record_errors_left: usize,
}

impl Outcomes {
    pub(super) fn new(acks: i16, topics: usize) -> Self {
        Self {
            acks,
            response: ProduceResponse::default().with_responses(Vec::with_capacity(topics)),
            pending: Vec::new(),
            record_errors_left: RECORD_ERRORS_MAX,
        }
    }

    pub(super) fn begin_topic(&mut self, mut topic: TopicProduceResponse, partitions: usize) {
        topic.partition_responses = Vec::with_capacity(partitions);
        self.response.responses.push(topic);
    }

    /// Adds the result of a partition to the topic that began last.
    pub(super) fn add(
        &mut self,
        ctx: &RequestContext,
        topic: Result<&Topic, ErrorCode>,
        index: i32,
        outcome: Result<AppendedBatch, PartitionFailure>,
    ) {
        if ctx.node.serves_metrics() {
            count_traffic(ctx, topic, index, &outcome);
        }
        let at = self.response.responses.len() - 1;
        let responses = &mut self.response.responses[at].partition_responses;
        let position = Position {
            topic: at,
            partition: responses.len(),
        };
        responses.push(match outcome {
            Ok(batch) => {
                let end = batch.appended.last_offset + 1;
                let owes_flush = batch.partition.needs_flush_before_response(end);
                if owes_flush {
                    batch.partition.start_required_flush(&ctx.node.shutdown);
                }
                if (owes_flush && self.acks != 0) || (self.acks == -1 && !batch.is_committed()) {
                    let commit = PendingCommit::new(&batch, self.acks);
                    self.pending.push((position, commit));
                }
                success_response(ctx.version, index, &batch.appended)
            }
            Err(mut error) => {
                keep_size(ctx, topic, &error);
                error.record_errors.truncate(self.record_errors_left);
                self.record_errors_left -= error.record_errors.len();
                failure_response(ctx.version, index, &error)
            }
        });
    }

    /// The time limit for commits counts from when the request was `received`.
    pub(super) fn into_reply(
        self,
        ctx: &RequestContext,
        received: impl FnOnce() -> Instant,
        timeout_ms: i32,
    ) -> Reply<ProduceResponseFrame> {
        let mut response = self.response;
        let pending = self.pending;
        if self.acks == 0 {
            return finish_without_response(ctx, &response);
        }
        if pending.is_empty() {
            add_current_leaders(ctx, &mut response);
            return Reply::Now(ProduceResponseFrame(response));
        }
        // The names refer to the frame of the request, whose records must not stay in memory.
        for topic in &mut response.responses {
            topic.name = topic_name(&topic.name);
        }
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        let ctx = ctx.clone();
        let deadline = received() + timeout;
        Reply::Pending(Box::pin(async move {
            for (position, commit) in pending {
                if let Err(fault) = commit.wait(ctx.node.shutdown.sleep_until(deadline)).await {
                    let topic = &mut response.responses[position.topic];
                    let outcome = &mut topic.partition_responses[position.partition];
                    // The offsets of the append stay in the response (DelayedProduce).
                    outcome.error_code = partition_error(fault).code();
                }
            }
            add_current_leaders(&ctx, &mut response);
            ProduceResponseFrame(response)
        }))
    }
}

/// Keeps the size of a batch that is too large, for when the errors of the response are recorded.
#[cold]
fn keep_size(ctx: &RequestContext, topic: Result<&Topic, ErrorCode>, failure: &PartitionFailure) {
    let codes = [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge];
    if codes.contains(&failure.refusal.code)
        && !failure.is_behind_refusal
        && let Ok(topic) = topic
        && let Some(watcher) = RequestWatcher::begin(ctx)
    {
        watcher.keep_size(&topic.name, failure.oversize.as_deref());
    }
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

/// An appended batch whose replication or flush the response waits for.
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
        let partition = self.partition;
        let end = self.end_offset;
        if self.for_all_replicas {
            commit::wait_until_committed_by(partition, end, self.epoch, timeout).await
        } else {
            partition.flush_if_required(end).await
        }
    }
}

/// Finishes a request with acks=0. Only a closed connection can show the client that an append
/// failed (KafkaApis.handleProduceRequest).
fn finish_without_response(
    ctx: &RequestContext,
    response: &ProduceResponse,
) -> Reply<ProduceResponseFrame> {
    let outcomes = response.responses.iter().flat_map(|topic| {
        let partitions = topic.partition_responses.iter();
        partitions.map(move |outcome| (topic.name.as_str(), outcome))
    });
    let mut failed = outcomes.filter(|(_, outcome)| outcome.error_code != 0);
    let Some((topic, outcome)) = failed.next() else {
        return Reply::NoResponse;
    };
    if let Some(watcher) = RequestWatcher::begin(ctx) {
        watcher.record_errors(&|visit| response.visit_errors(visit));
    }
    let code = ErrorCode::from_code(outcome.error_code).unwrap_or(ErrorCode::UnknownServerError);
    let index = outcome.index;
    Reply::CloseConnection(format!(
        "a Produce request with acks=0 failed with {code} on {topic}-{index}"
    ))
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

pub(super) fn failure_response(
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
    let mut outcomes = response
        .responses
        .iter()
        .flat_map(|it| &it.partition_responses);
    if carries_current_leader(ctx.version) && outcomes.any(|it| it.error_code != 0) {
        refer_to_leaders(ctx, response);
    }
}

#[cold]
fn refer_to_leaders(ctx: &RequestContext, response: &mut ProduceResponse) {
    let mut nodes = Vec::new();
    for topic in &mut response.responses {
        let topic_id = || {
            if carries_topic_ids(ctx.version) {
                Some(TopicId(topic.topic_id.into()))
            } else {
                ctx.image().topics.topic_id(&topic.name)
            }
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
