//! Builds the Fetch response from the results of all partitions: grouped by topic, with the current
//! leader of moved partitions, and without partitions that have not changed in a fetch session.

use std::sync::Arc;

use kafka_protocol::messages::fetch_response::{
    FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use kafka_protocol::messages::{BrokerId, FetchResponse};
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;

use super::client::FetchClient;
use super::partitions::ResolvedPartition;
use super::read::PartitionResult;
use super::version::{
    carries_current_leader, carries_log_start_offset, carries_topic_ids, knows_storage_error,
};
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::state::fetch_session::requested::TopicKey;
use barnabas_api_common::state::fetch_session::{FetchSession, NO_SESSION, SessionUse};
use barnabas_api_common::text::topic_name;
use barnabas_base::NodeId;
use barnabas_metadata::names::NAME_LENGTH_MAX;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::fetch::FetchResponseFrame;
use barnabas_replica::partition::idle_reads::EmptyRead;
use barnabas_security::acl::{Operation, Resource};

/// The most partitions in a consumer's session that this broker lacks or refuses.
const REFUSED_PARTITIONS_MAX: usize = 200;

/// Builds the response and updates the fetch session.
pub(super) fn build_response(
    ctx: &RequestContext,
    partitions: Vec<ResolvedPartition>,
    results: Vec<PartitionResult>,
    session_use: &SessionUse,
    client: FetchClient,
) -> FetchResponseFrame {
    let mut read: Vec<(ResolvedPartition, PartitionResult)> =
        partitions.into_iter().zip(results).collect();
    let mut leaders = Vec::new();
    for (partition, outcome) in &mut read {
        adapt_to_version(ctx.version, &mut outcome.data);
        if carries_current_leader(ctx.version) {
            leaders.extend(add_current_leader(ctx, partition, &mut outcome.data));
        }
    }
    let is_follower =
        || client.is_follower() && ctx.may_quietly(Operation::ClusterAction, Resource::Cluster);
    let may_keep = may_keep_in_session(&read, is_follower);
    let session_id = match session_use {
        SessionUse::Sessionless => NO_SESSION,
        SessionUse::New if !may_keep => NO_SESSION,
        SessionUse::New => open_session(ctx, &read, is_follower()),
        SessionUse::Existing { session, epoch } => {
            if !may_keep {
                let id = session.lock().id();
                ctx.broker.fetch_sessions.close(id);
            }
            match continue_session(session, *epoch, &mut read, client) {
                Ok(id) => id,
                Err(refused) => return refused,
            }
        }
    };
    let mut frame = group_by_topic(read);
    frame.response.session_id = session_id;
    frame.response.node_endpoints = leader_endpoints(ctx, &leaders);
    frame
}

/// The response to a client that is over its quota. Its session remains as if nothing had been read,
/// and no new one is created.
pub(super) fn throttled_response(session_use: &SessionUse, millis: i32) -> FetchResponseFrame {
    let mut frame = FetchResponseFrame::default();
    frame.response.throttle_time_ms = millis;
    if let SessionUse::Existing { session, epoch } = session_use {
        let session = session.lock();
        frame.response.session_id = session.id();
        if !session.is_latest_request(*epoch) {
            frame.response.error_code = ErrorCode::InvalidFetchSessionEpoch.code();
        }
    }
    frame
}

/// Replaces values that older versions of the response do not support.
fn adapt_to_version(version: i16, data: &mut PartitionData) {
    if !knows_storage_error(version) && data.error_code == ErrorCode::KafkaStorageError.code() {
        data.error_code = ErrorCode::NotLeaderOrFollower.code();
    }
    if !carries_log_start_offset(version) {
        data.log_start_offset = -1;
    }
}

/// Whether a fetch session may keep these partitions. A client must not fill the memory of sessions
/// with invented partitions, so those without a replica are limited in number and in the length of
/// their topic names. The number is not limited for a follower, which may learn of many new
/// partitions before their leader does.
fn may_keep_in_session(
    read: &[(ResolvedPartition, PartitionResult)],
    is_follower: impl Fn() -> bool,
) -> bool {
    let mut count = 0;
    read.iter()
        .filter(|(it, _)| it.replica.is_err())
        .all(|(it, _)| {
            count += 1;
            (count != REFUSED_PARTITIONS_MAX + 1 || is_follower())
                && it
                    .requested
                    .topic_name
                    .as_ref()
                    .is_none_or(|name| name.len() <= NAME_LENGTH_MAX)
        })
}

fn open_session(
    ctx: &RequestContext,
    read: &[(ResolvedPartition, PartitionResult)],
    is_follower: bool,
) -> i32 {
    let read = read.iter();
    let partitions = read.map(|(partition, outcome)| (partition.requested.clone(), &outcome.data));
    let by_id = carries_topic_ids(ctx.version);
    let sessions = &ctx.broker.fetch_sessions;
    sessions.create_session(
        is_follower,
        &ctx.session.principal,
        by_id,
        partitions,
        clock::now(),
    )
}

/// Removes from `read` the partitions that have not changed since the session's last response, and
/// parks those without records, so that later requests skip them until they change. Returns the
/// session id, or an error response if the client has already sent a newer request.
fn continue_session(
    session: &Arc<Mutex<FetchSession>>,
    epoch: i32,
    read: &mut Vec<(ResolvedPartition, PartitionResult)>,
    client: FetchClient,
) -> Result<i32, FetchResponseFrame> {
    let mut session = session.lock();
    if !session.is_latest_request(epoch) {
        let mut refused = error_response(ErrorCode::InvalidFetchSessionEpoch);
        refused.response.session_id = session.id();
        return Err(refused);
    }
    let now = clock::now();
    read.retain(|(partition, outcome)| {
        let requested = &partition.requested;
        let data = &outcome.data;
        let is_sent = session.must_send(&requested.key, data, outcome.record_bytes());
        if outcome.has_gap() {
            return true;
        }
        if outcome.has_only_offsets()
            && let Ok(replica) = &partition.replica
        {
            let read = EmptyRead {
                fetch_offset: requested.position.fetch_offset,
                leader_epoch: requested.position.current_leader_epoch,
                log_start_offset: data.log_start_offset,
                high_watermark: data.high_watermark,
                follower: client.follower_fetch(&requested.position, now),
            };
            session.park(requested.rank, &read, replica);
        }
        is_sent
    });
    Ok(session.id())
}

fn group_by_topic(read: Vec<(ResolvedPartition, PartitionResult)>) -> FetchResponseFrame {
    let mut frame = FetchResponseFrame::default();
    let topics = &mut frame.response.responses;
    let mut last: Option<TopicKey> = None;
    frame.records.reserve_exact(read.len());
    let mut rest = read.into_iter();
    while let Some((partition, outcome)) = rest.next() {
        let key = partition.requested.key.topic;
        frame.records.push(outcome.records);
        match topics.last_mut().filter(|_| last.as_ref() == Some(&key)) {
            Some(topic) => topic.partitions.push(outcome.data),
            None => {
                let further = rest
                    .as_slice()
                    .iter()
                    .take_while(|it| it.0.requested.key.topic == key);
                let mut partitions = Vec::with_capacity(1 + further.count());
                partitions.push(outcome.data);
                topics.push(empty_topic_response(&key).with_partitions(partitions));
                last = Some(key);
            }
        }
    }
    frame
}

fn empty_topic_response(topic: &TopicKey) -> FetchableTopicResponse {
    let named = FetchableTopicResponse::default();
    match topic {
        TopicKey::Name(name) => named.with_topic(topic_name(name)),
        TopicKey::Id(id) => named.with_topic_id(id.0.into()),
    }
}

/// Adds the current leader to an error that says this node does not lead the partition (KIP-951).
fn add_current_leader(
    ctx: &RequestContext,
    partition: &ResolvedPartition,
    data: &mut PartitionData,
) -> Option<NodeId> {
    let moved = [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch];
    if !moved.map(ErrorCode::code).contains(&data.error_code) {
        return None;
    }
    let requested = &partition.requested;
    let topic = requested.topic_name.as_deref()?;
    let topic = ctx.image().topics.topic_id(topic)?;
    let (leader, epoch) = ctx
        .broker
        .replicas
        .current_leader(topic, requested.key.index)?;
    data.current_leader = LeaderIdAndEpoch::default()
        .with_leader_id(BrokerId(leader.0))
        .with_leader_epoch(epoch.0);
    Some(leader)
}

fn leader_endpoints(ctx: &RequestContext, leaders: &[NodeId]) -> Vec<NodeEndpoint> {
    let endpoints = ctx.addresses_of(leaders).into_iter().map(|node| {
        NodeEndpoint::default()
            .with_node_id(BrokerId(node.id.0))
            .with_host(StrBytes::from_string(node.host))
            .with_port(node.port.into())
            .with_rack(node.rack.map(StrBytes::from_string))
    });
    endpoints.collect()
}

/// Puts an error into each partition, for versions without one for the whole response.
pub(super) fn fail_every_partition(
    request: &kafka_protocol::messages::FetchRequest,
    code: ErrorCode,
) -> FetchResponseFrame {
    let mut response = FetchResponse::default().with_error_code(code.code());
    let mut records = Vec::new();
    for topic in &request.topics {
        let partitions = topic.partitions.iter();
        let failed = partitions.map(|it| PartitionResult::error(it.partition, code).data);
        let result = FetchableTopicResponse::default().with_topic(topic.topic.clone());
        response
            .responses
            .push(result.with_partitions(failed.collect()));
        records.resize(records.len() + topic.partitions.len(), None);
    }
    FetchResponseFrame { response, records }
}

/// A response with an error for the whole request, without topics.
pub(super) fn error_response(code: ErrorCode) -> FetchResponseFrame {
    FetchResponseFrame {
        response: FetchResponse::default().with_error_code(code.code()),
        records: Vec::new(),
    }
}
