//! ShareFetch: versions 1-2.
//!
//! - The acknowledgements of a request are stored first. It then acquires records from the partitions
//!   of its session, and waits up to `max_wait_ms` for `min_bytes`. Kafka does both at once, so the
//!   locks of its records run while a slow coordinator delays the response.
//! - A response lists the partitions with records, acknowledgements or errors, and new ones.
//! - A client that is over its quota, or has closed its connection, acquires nothing.
//! - v2 acquire modes (KIP-1206), renewal of locks (KIP-1222)

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::sync::watch;

use super::acknowledge::Applied;
use super::checks::{PartitionChecks, Referrals, check_member, lock_timeout_ms, to_refusal};
use crate::table::DataApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::errors::partition_error;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_os::clock;
use barnabas_protocol::chunk::FileSlice;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::share_fetch::{
    ShareFetchPartitionResponse, ShareFetchRequest, ShareFetchTopicResponse,
};
use barnabas_protocol::share_fetch_frame::ShareFetchFrame;
use barnabas_share::confirmation::Confirmations;
use barnabas_share::fetch::{Delivery, ShareFetch};
use barnabas_share::loaded::LoadedPartition;
use barnabas_share::partition::{AcquireMode, Demand};
use barnabas_share::session::{FINAL_EPOCH, INITIAL_EPOCH, PartitionId, ShareSession};

/// The most partitions in a session that do not exist in this broker's metadata. They stay in the
/// session, since this broker may learn of a new topic later than its client. A session with more
/// of them is closed.
const UNKNOWN_PARTITIONS_MAX: usize = 2000;

/// The longest time for which a slow share coordinator delays the first records of a session.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(5);

impl Refuse<DataApis> for ShareFetchRequest {
    type Response = ShareFetchFrame;

    fn refuse(&self, _: i16, refusal: &Refusal) -> ShareFetchFrame {
        error_frame(refusal.code)
    }

    /// A waiting request keeps nothing itself, since its partitions are stored in its session.
    fn kept_bytes(&self) -> Option<usize> {
        Some(0)
    }
}

fn error_frame(code: ErrorCode) -> ShareFetchFrame {
    let mut frame = ShareFetchFrame::default();
    frame.response.error_code = code.code();
    frame
}

/// Takes the acknowledgements of a member, and acquires records for it.
pub(crate) async fn share_fetch(
    ctx: RequestContext,
    request: Arc<ShareFetchRequest>,
) -> Result<Reply<ShareFetchFrame>, Refusal> {
    let ids = check_member(
        &ctx,
        request.group_id.as_deref(),
        request.member_id.as_deref(),
    )?;
    let mode = check_limits(&request)?;
    let shares = &ctx.broker.shares;
    let epoch = request.share_session_epoch;
    let wait = Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0));
    let arrival = clock::now();
    let deadline = arrival + wait;
    let mut requested = request.topics.iter().flat_map(|it| &it.partitions);
    let acknowledges = requested.any(|it| !it.acknowledgement_batches.is_empty());
    let mut has_left = ctx.session.end.watch_input();
    let (session, settings) = match epoch {
        INITIAL_EPOCH if acknowledges => return Err(ErrorCode::InvalidRequest.into()),
        INITIAL_EPOCH => match shares.open_session(ids, ctx.session.end.watch()) {
            // The delay keeps the client from asking again at once.
            Err(code @ ErrorCode::ShareSessionLimitReached) => {
                return Ok(Reply::PendingInOrder(Box::pin(async move {
                    tokio::select! {
                        biased;
                        _ = has_left.wait_for(|it| *it) => {}
                        () = ctx.node.shutdown.sleep_until(deadline) => {}
                    }
                    error_frame(code)
                })));
            }
            opened => opened?,
        },
        _ => shares.continue_session(ids, epoch)?,
    };
    let applied = if acknowledges {
        Applied::new(&ctx, &session, &request.topics, request.is_renew_ack)
    } else {
        Applied::default()
    };
    let of_quota = ctx
        .throttle
        .as_ref()
        .map_or(i32::MAX, |it| it.fetch_bytes_max());
    let of_broker = ctx.node.options.startup_config().fetch_max_bytes;
    let max_bytes = request.max_bytes.min(of_broker).min(of_quota);
    let mut fetch = PendingFetch {
        demand: Demand {
            member: session.member.clone(),
            mode,
            max_records: request.max_records.into(),
            batch_size: request.batch_size.max(1).into(),
        },
        min_bytes: request.min_bytes.min(max_bytes).try_into().unwrap_or(0),
        max_bytes: max_bytes.try_into().unwrap_or(0),
        arrival,
        deadline,
        lock_timeout_ms: lock_timeout_ms(&settings),
        partitions: Vec::new(),
        checks: Vec::new(),
        results: BTreeMap::new(),
        has_left,
        session,
        ctx,
    };
    if epoch == FINAL_EPOCH {
        fetch.ctx.broker.shares.close_session(&fetch.session);
    } else {
        fetch.update_session(&request);
    }
    if acknowledges {
        // These writes run beside those of the acknowledgements.
        Confirmations::request(fetch.partitions.iter(), fetch.demand.max_records, arrival);
    }
    Ok(Reply::PendingInOrder(Box::pin(fetch.respond(applied))))
}

/// Returns the acquire mode of a request. Refuses a renewal of locks that also asks for records.
fn check_limits(request: &ShareFetchRequest) -> Result<AcquireMode, ErrorCode> {
    let limits = [
        request.max_bytes,
        request.min_bytes,
        request.max_records,
        request.max_wait_ms,
    ];
    match request.share_acquire_mode {
        _ if request.is_renew_ack && limits != [0; 4] => Err(ErrorCode::InvalidRequest),
        0 => Ok(AcquireMode::BatchOptimized),
        1 => Ok(AcquireMode::RecordLimit),
        _ => Err(ErrorCode::InvalidRequest),
    }
}

/// A ShareFetch request between the update of its session and its response.
struct PendingFetch {
    ctx: RequestContext,
    session: Arc<ShareSession>,
    /// Becomes true when the client has closed its side of the connection.
    has_left: watch::Receiver<bool>,
    demand: Demand,
    min_bytes: u64,
    max_bytes: u64,
    arrival: Instant,
    deadline: Instant,
    lock_timeout_ms: i32,
    /// The share partitions from which records are acquired.
    partitions: Vec<Arc<LoadedPartition>>,
    /// One channel for each partition that is new in the session. It closes once the loaded state
    /// of the share partition has been compared with the stored one.
    checks: Vec<watch::Receiver<()>>,
    /// The partitions of the response.
    results: BTreeMap<PartitionId, (ShareFetchPartitionResponse, Option<FileSlice>)>,
}

impl PendingFetch {
    /// Changes the partitions of the session, and finds those that can be read.
    fn update_session(&mut self, request: &ShareFetchRequest) {
        let added = request.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| (topic.topic_id, it.partition_index))
        });
        let forgotten = request.forgotten_topics_data.iter();
        let forgotten =
            forgotten.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)));
        self.session.update(added, forgotten);
        let ctx = &self.ctx;
        let partitions = self.session.partitions();
        let is_unknown = |((topic, index), _): &&(PartitionId, bool)| {
            ctx.image().partition_by_id(*topic, *index).is_none()
        };
        let is_too_large = partitions.len() > UNKNOWN_PARTITIONS_MAX
            && partitions.iter().filter(is_unknown).count() > UNKNOWN_PARTITIONS_MAX;
        if is_too_large {
            ctx.broker.shares.close_session(&self.session);
        }
        if request.is_renew_ack {
            return;
        }
        let acquires = self.demand.max_records > 0 && self.max_bytes > 0 && !is_too_large;
        let mut checks = PartitionChecks::new(ctx);
        let mut errors = Vec::new();
        for (id, is_new) in partitions {
            let loaded = checks.check(id).and_then(|()| {
                if acquires {
                    self.load(id).map(Some)
                } else {
                    Ok(None)
                }
            });
            match loaded {
                Ok(loaded) => {
                    // The group may have been reset since another session loaded the share partition.
                    let unchecked = loaded.as_ref().filter(|_| is_new);
                    self.checks
                        .extend(unchecked.and_then(|it| it.request_check()));
                    self.partitions.extend(loaded);
                }
                Err(code) => errors.push((id, code)),
            }
        }
        for (id, code) in errors {
            self.add_outcome(id, Err(code));
        }
        self.session.rotate(&mut self.partitions);
    }

    fn load(&self, id: PartitionId) -> Result<Arc<LoadedPartition>, ErrorCode> {
        let broker = &self.ctx.broker;
        let replica = broker.replicas.hosted_partition(id.0, id.1);
        let replica = replica.map_err(partition_error)?;
        self.ctx.check_readable(&replica)?;
        let loaded = broker.shares.load(&self.session, replica);
        loaded.map_err(|failure| to_refusal(failure).code)
    }

    /// Waits until the acknowledgements are stored, then acquires records and builds the response.
    async fn respond(mut self, applied: Applied) -> ShareFetchFrame {
        for confirmed in applied.confirmed(&self.ctx).await {
            let (partition, _) = self.results.entry(confirmed.id).or_default();
            partition.acknowledge_error_code = confirmed.error_code;
            partition.acknowledge_error_message = confirmed.error_message;
        }
        if !self.checks.is_empty() {
            let checks = join_all(self.checks.iter_mut().map(watch::Receiver::changed));
            let _ = clock::timeout(CHECK_WAIT_MAX, checks).await;
        }
        let partitions = std::mem::take(&mut self.partitions);
        let throttle = self.ctx.throttle.clone();
        let mut throttle_ms = None;
        // Returns the throttle time for so many bytes of records, or 0 if they may be sent.
        let hold_back = |bytes: u64| {
            let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
            throttle
                .as_ref()
                .and_then(|it| it.hold_back_records(bytes))
                .unwrap_or(0)
        };
        let fetch = ShareFetch {
            session: &self.session,
            demand: self.demand.clone(),
            min_bytes: self.min_bytes,
            max_bytes: self.max_bytes,
            arrival: self.arrival,
            deadline: self.deadline,
            admits: &mut |bytes| *throttle_ms.insert(hold_back(bytes)) == 0,
            shutdown: &self.ctx.node.shutdown,
            has_left: self.has_left.clone(),
        };
        for (partition, outcome) in partitions.iter().zip(fetch.run(&partitions).await) {
            let id = (partition.replica.topic_id, partition.replica.name.partition);
            self.add_outcome(id, outcome.map_err(|failure| to_refusal(failure).code));
        }
        self.into_frame(throttle_ms.unwrap_or_else(|| hold_back(0)))
    }

    /// Adds a partition's records or error to the response. A partition with neither is listed only
    /// if the session requires it.
    fn add_outcome(&mut self, id: PartitionId, outcome: Result<Option<Delivery>, ErrorCode>) {
        if !self.session.must_list(id, outcome.is_err()) && matches!(outcome, Ok(None)) {
            return;
        }
        let (partition, records) = self.results.entry(id).or_default();
        match outcome {
            Ok(None) => {}
            Ok(Some(it)) => {
                partition.acquired_records = it.acquired;
                *records = Some(it.records);
            }
            Err(code) => partition.error_code = code.code(),
        }
    }

    fn into_frame(self, throttle_time_ms: i32) -> ShareFetchFrame {
        let mut frame = ShareFetchFrame::default();
        let mut referrals = Referrals::default();
        let response = &mut frame.response;
        for (id, (mut partition, records)) in self.results {
            partition.partition_index = id.1;
            partition.current_leader = referrals.leader_for(&self.ctx, id, partition.error_code);
            frame.records.push(records);
            match response
                .responses
                .last_mut()
                .filter(|it| it.topic_id == id.0)
            {
                Some(topic) => topic.partitions.push(partition),
                None => response.responses.push(ShareFetchTopicResponse {
                    topic_id: id.0,
                    partitions: vec![partition],
                }),
            }
        }
        response.throttle_time_ms = throttle_time_ms;
        response.acquisition_lock_timeout_ms = self.lock_timeout_ms;
        response.node_endpoints = referrals.into_endpoints(&self.ctx);
        frame
    }
}
