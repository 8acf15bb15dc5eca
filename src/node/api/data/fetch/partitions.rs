//! The partitions of a fetch request, and the limits for the size of its response.

use std::collections::HashMap;
use std::sync::Arc;

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

use super::client::FetchClient;
use super::version::carries_topic_ids;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::errors::partition_error;
use barnabas_api_common::state::fetch_session::requested::{
    FetchPosition, RequestedKey, RequestedPartition, TopicKey,
};
use barnabas_base::TopicId;
use barnabas_metadata::image::topics::Topic;
use barnabas_os::per_worker::WorkerRef;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::partition::Partition;
use barnabas_security::acl::{Operation, Resource};

/// The limits for the number of record bytes in one response.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchLimits {
    pub(super) min_bytes: i32,
    /// With a negative limit the first partition that has records fails, as in Kafka.
    pub(super) max_bytes: i32,
}

impl FetchLimits {
    /// Returns the limits of a request, reduced to what the broker and the quota allow.
    pub(super) fn from_request(request: &FetchRequest, fetch_max_bytes: i32) -> Self {
        let max_bytes = request.max_bytes.min(fetch_max_bytes);
        Self {
            min_bytes: request.min_bytes.min(max_bytes),
            max_bytes,
        }
    }
}

/// Returns the partitions of a request. The last entry replaces earlier ones of the same partition.
pub(super) fn requested_partitions(
    ctx: &RequestContext,
    request: &FetchRequest,
) -> Vec<RequestedPartition> {
    let count = request.topics.iter().map(|topic| topic.partitions.len());
    let count = count.sum();
    let mut requested: Vec<RequestedPartition> = Vec::with_capacity(count);
    let mut indexes = HashMap::new();
    for topic in &request.topics {
        let (key, name) = topic_key_and_name(ctx, topic);
        for partition in &topic.partitions {
            let index = partition.partition;
            let topic = key.clone();
            let partition = RequestedPartition {
                key: RequestedKey { topic, index },
                topic_name: name.clone(),
                position: fetch_position(partition),
                rank: 0,
            };
            let next = requested.len();
            // Most requests have so few partitions that a search is cheaper than a table.
            let index = match count {
                ..=16 => requested
                    .iter()
                    .position(|it| it.key == partition.key)
                    .unwrap_or(next),
                _ => *indexes.entry(partition.key.clone()).or_insert(next),
            };
            match requested.get_mut(index) {
                Some(earlier) => *earlier = partition,
                None => requested.push(partition),
            }
        }
    }
    requested
}

fn fetch_position(partition: &FetchPartition) -> FetchPosition {
    FetchPosition {
        fetch_offset: partition.fetch_offset,
        log_start_offset: partition.log_start_offset,
        current_leader_epoch: partition.current_leader_epoch,
        last_fetched_epoch: partition.last_fetched_epoch,
        max_bytes: partition.partition_max_bytes,
    }
}

fn topic_key_and_name(ctx: &RequestContext, topic: &FetchTopic) -> (TopicKey, Option<Arc<str>>) {
    let topics = &ctx.image().topics;
    if carries_topic_ids(ctx.version) {
        let id = TopicId(topic.topic_id.into());
        let name = topics.topic_by_id(id).map(|topic| topic.name.clone());
        return (TopicKey::Id(id), name);
    }
    let known = topics.topic_by_name(topic.topic.as_str());
    let known = known.map(|topic| topic.name.clone());
    let name = known.unwrap_or_else(|| Arc::from(topic.topic.as_str()));
    (TopicKey::Name(name.clone()), Some(name))
}

/// A requested partition together with its replica on this node.
#[derive(Clone)]
pub(super) struct ResolvedPartition {
    pub(super) requested: RequestedPartition,
    /// The replica on this node, or the error if there is none.
    pub(super) replica: Result<Arc<Partition>, ErrorCode>,
}

impl ResolvedPartition {
    /// Whether the client may not read the partition, or the cluster has no such partition. Its
    /// error does not end the wait for records of other partitions (KafkaApis.handleFetchRequest).
    pub(super) fn is_refused(&self) -> bool {
        matches!(
            self.replica,
            Err(ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::TopicAuthorizationFailed)
        )
    }
}

/// Finds the replicas of the requested partitions, and moves refused partitions to the end.
pub(super) fn resolve_partitions(
    ctx: &RequestContext,
    client: FetchClient,
    requested: Vec<RequestedPartition>,
) -> Vec<ResolvedPartition> {
    let mut partitions: Vec<ResolvedPartition> = Vec::with_capacity(requested.len());
    let mut is_allowed = true;
    let mut topic = None;
    for requested in requested {
        // One decision and one log line serve all partitions of a topic, or of a follower.
        let is_decided = ctx.node.authorizer.is_none()
            || partitions.last().is_some_and(|previous| {
                client.is_follower() || previous.requested.topic_name == requested.topic_name
            });
        if !is_decided {
            is_allowed = may_fetch(ctx, client, &requested);
        }
        let replica = if is_allowed {
            find_replica(ctx, client, &requested, &mut topic)
        } else {
            Err(ErrorCode::TopicAuthorizationFailed)
        };
        partitions.push(ResolvedPartition { requested, replica });
    }
    partitions.sort_by_key(ResolvedPartition::is_refused);
    partitions
}

/// Finds the replicas of partitions that have changed while a request was waiting. A topic may have
/// been deleted since the request began.
pub(super) fn resolve_changed_partitions(
    ctx: &RequestContext,
    client: FetchClient,
    changed: Vec<RequestedPartition>,
) -> Vec<ResolvedPartition> {
    let mut partitions = resolve_partitions(ctx, client, changed);
    for partition in partitions.iter_mut().filter(|it| it.replica.is_err()) {
        let name = partition.requested.topic_name.as_deref();
        let id = name.and_then(|name| ctx.image().topics.topic_id(name));
        let latest = ctx.node.metadata.borrow();
        if id.is_some_and(|id| latest.image.topics.topic_by_id(id).is_none()) {
            partition.replica = Err(ErrorCode::UnknownTopicOrPartition);
        }
    }
    partitions
}

/// Refuses the partitions for which the client has lost its permission since its request arrived.
/// Returns whether there are any.
pub(super) fn refuse_revoked(
    ctx: &RequestContext,
    client: FetchClient,
    partitions: &mut [ResolvedPartition],
) -> bool {
    if ctx.node.authorizer.is_none()
        || ctx.node.metadata.borrow().image.acls.version() == ctx.image().acls.version()
    {
        return false;
    }
    let mut latest = ctx.clone();
    let mut has_refused = false;
    latest.common.metadata = WorkerRef::new(ctx.node.metadata.borrow().clone());
    for topic in partitions.chunk_by_mut(|a, b| a.requested.topic_name == b.requested.topic_name) {
        if topic.iter().any(|it| it.replica.is_ok())
            && !may_fetch(&latest, client, &topic[0].requested)
        {
            has_refused = true;
            for partition in topic {
                partition.replica = Err(ErrorCode::TopicAuthorizationFailed);
            }
        }
    }
    has_refused
}

fn may_fetch(ctx: &RequestContext, client: FetchClient, requested: &RequestedPartition) -> bool {
    if client.is_follower() {
        return ctx.may(Operation::ClusterAction, Resource::Cluster);
    }
    let name = requested.topic_name.as_deref();
    name.is_none_or(|name| ctx.may(Operation::Read, Resource::Topic(name)))
}

/// Finds this node's replica of a partition. `topic` caches the topic of the previous call, since
/// the partitions of a topic mostly follow each other.
fn find_replica<'a>(
    ctx: &'a RequestContext,
    client: FetchClient,
    requested: &RequestedPartition,
    topic: &mut Option<&'a Arc<Topic>>,
) -> Result<Arc<Partition>, ErrorCode> {
    let Some(name) = &requested.topic_name else {
        return Err(ErrorCode::UnknownTopicId);
    };
    let index = requested.key.index;
    if topic.is_none_or(|it| it.name != *name) {
        *topic = ctx.image().topics.topic_by_name(name);
    }
    let topic = topic
        .filter(|topic| topic.partitions.contains_key(&index))
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if matches!(requested.key.topic, TopicKey::Id(id) if id != topic.id) {
        // The name belongs to a newer topic: the session's topic was deleted and created again.
        return Err(ErrorCode::InconsistentTopicId);
    }
    let replica = ctx.broker.replicas.hosted_partition(topic.id, index);
    let replica = replica.map_err(partition_error)?;
    if !client.is_follower() {
        ctx.check_readable(&replica)?;
    }
    Ok(replica)
}
