//! Metadata: versions 0-13. DescribeTopicPartitions: version 0. DescribeCluster: versions 0-2.
//!
//! - Metadata: v0 requests all topics by an empty list, later versions by null · v4 a flag that
//!   allows the creation of topics (KIP-361) · v8-v10 authorized operations of the cluster · v10
//!   topic ids in responses · v12 topic ids in requests (KIP-516)
//! - DescribeTopicPartitions returns topics in pages, sorted by name (KIP-966).
//! - DescribeCluster: v1 brokers or controllers (KIP-919) · v2 fenced brokers (KIP-1073)

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeClusterResponse, DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse, MetadataRequest, MetadataResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::table::DataApis;
use barnabas_api_common::auto_creation;
use barnabas_api_common::context::{NodeAddress, NodeContext, RequestContext};
use barnabas_api_common::listing::Listing;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::state::reachability;
use barnabas_api_common::text::{to_str_bytes, topic_name};
use barnabas_base::{NodeId, TopicId};
use barnabas_metadata::image::topics::{Partition, Topic};
use barnabas_metadata::names;
use barnabas_metadata::own_topics::is_coordinator_topic;
use barnabas_metadata::view::NoLeader;
use barnabas_os::per_worker::WorkerRef;
use barnabas_os::{clock, random};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::session::ListenerKind;

/// The endpoint types of DescribeCluster (org.apache.kafka.common.requests, EndpointType).
const ENDPOINT_BROKER: i8 = 1;
const ENDPOINT_CONTROLLER: i8 = 2;

/// The topics that a Metadata request selects.
enum RequestedTopics<'a> {
    All,
    Names(BTreeSet<&'a str>),
    Ids(BTreeSet<TopicId>),
}

fn carries_topic_ids(version: i16) -> bool {
    version >= 12
}

fn carries_auto_creation_flag(version: i16) -> bool {
    version >= 4
}

fn carries_cluster_operations(version: i16) -> bool {
    (8..=10).contains(&version)
}

fn carries_listener_not_found(version: i16) -> bool {
    version >= 6
}

impl Refuse<DataApis> for MetadataRequest {
    type Response = MetadataResponse;

    /// Returns a response with the error code for each topic (MetadataRequest.getErrorResponse).
    fn refuse(&self, version: i16, refusal: &Refusal) -> MetadataResponse {
        let topics = self.topics.iter().flatten().map(|topic| {
            let name = topic.name.clone().unwrap_or_default();
            let known = MetadataResponseTopic::default()
                .with_error_code(refusal.code.code())
                .with_name(Some(name));
            if version >= 10 {
                known.with_topic_id(topic.topic_id)
            } else {
                known
            }
        });
        MetadataResponse::default()
            .with_controller_id(BrokerId(-1))
            .with_topics(topics.collect())
    }
}

/// Returns the brokers and the topics with their leaders. Creates missing topics if allowed.
pub(crate) async fn metadata(
    mut ctx: RequestContext,
    request: Arc<MetadataRequest>,
) -> Result<Reply<MetadataResponse>, Refusal> {
    let earlier_brokers = wait_for_expected_election(&mut ctx).await;
    let mut listing = Listing::new(&ctx);
    let topics: Vec<_> = match requested_topics(&request, ctx.version)? {
        RequestedTopics::All => {
            // Reserve first: with many waiting requests, even their lists of topics are too large.
            let sizes = ctx.image().topics.iter().map(|it| usual_bytes(&Ok(it)));
            let bytes = sizes.sum();
            listing.expect(bytes).await;
            let topics = ctx.image().topics.sorted().into_iter();
            let visible = topics.filter(|topic| ctx.visible(Resource::Topic(&topic.name)));
            visible.map(|topic| Ok(&**topic)).collect()
        }
        RequestedTopics::Names(names) => {
            let config = ctx.node.options.startup_config();
            let is_allowed =
                !carries_auto_creation_flag(ctx.version) || request.allow_auto_topic_creation;
            let mut refused = BTreeSet::new();
            if is_allowed && config.auto_create_topics_enable {
                refused = create_missing_topics(&ctx, &names).await;
            }
            let topics = names.into_iter().map(|name| {
                if refused.contains(name) {
                    Err(refused_name(name)
                        .with_is_internal(is_coordinator_topic(name))
                        .into())
                } else {
                    by_name(&ctx, name)
                }
            });
            topics.collect()
        }
        RequestedTopics::Ids(ids) => ids.into_iter().map(|id| by_id(&ctx, id)).collect(),
    };
    listing.expect(topics.iter().map(usual_bytes).sum()).await;
    for found in topics {
        let bytes = usual_bytes(&found);
        let mut topic = found.map_or_else(|refused| *refused, |it| topic_response(&ctx, it));
        // A name that the client may describe gets its operations, even if no such topic exists.
        let is_refused = topic.error_code == ErrorCode::TopicAuthorizationFailed.code();
        let requested =
            request.include_topic_authorized_operations && topic.name.is_some() && !is_refused;
        let resource = Resource::Topic(topic.name.as_deref().map_or("", |name| name.as_str()));
        topic.topic_authorized_operations = ctx.operations_if(requested, resource);
        listing.push(topic, bytes).await;
    }
    let mut response = MetadataResponse::default()
        .with_brokers(alive_brokers(&ctx))
        .with_cluster_id(Some(to_str_bytes(&ctx.node.cluster_id)))
        .with_controller_id(BrokerId(random_alive_broker(&ctx)));
    // If one response removes a broker and moves its partitions, librdkafka loses their new leaders.
    for broker in earlier_brokers {
        if response
            .brokers
            .iter()
            .all(|it| it.node_id != broker.node_id)
        {
            response.brokers.push(broker);
        }
    }
    if carries_cluster_operations(ctx.version) {
        let requested = request.include_cluster_authorized_operations;
        response.cluster_authorized_operations = ctx.cluster_operations_if(requested);
    }
    Ok(listing.finish(response).await)
}

/// A topic to describe, or the entry with its error.
type FoundTopic<'a> = Result<&'a Topic, Box<MetadataResponseTopic>>;

/// Estimates the encoded size of a topic's entry: 32 bytes, its name, and 42 bytes for each
/// partition, which assumes three replicas.
fn usual_bytes(found: &FoundTopic<'_>) -> usize {
    32 + found
        .as_ref()
        .map_or(0, |it| it.name.len() + 42 * it.partitions.len())
}

/// If this broker has just lost contact with a leader, waits until the controller has fenced that
/// broker, and gives `ctx` the metadata with the new leaders. Returns the brokers that were alive
/// before the wait, or an empty list if there was no wait.
async fn wait_for_expected_election(ctx: &mut RequestContext) -> Vec<MetadataResponseBroker> {
    let now = clock::now();
    let expected = ctx.broker.replicas.lost_leader.expected_fencing(now);
    let Some(fencing) = expected.filter(|it| !it.is_in(ctx.image())) else {
        return Vec::new();
    };
    let brokers = alive_brokers(ctx);
    let mut images = ctx.node.metadata.clone();
    let fenced = images.wait_for(|it| fencing.is_in(&it.image));
    if let Ok(Ok(latest)) = Box::pin(clock::timeout(fencing.deadline - now, fenced)).await {
        ctx.common.metadata = WorkerRef::new(latest.clone());
    }
    brokers
}

fn requested_topics(
    request: &MetadataRequest,
    version: i16,
) -> Result<RequestedTopics<'_>, Refusal> {
    let Some(topics) = &request.topics else {
        return Ok(RequestedTopics::All);
    };
    if version == 0 && topics.is_empty() {
        return Ok(RequestedTopics::All);
    }
    let has_id = |id: &uuid::Uuid| !id.is_nil();
    if !carries_topic_ids(version) {
        // Topic ids are on the wire since v10, but may be used only since v12 (KAFKA-14014).
        let mut topics = topics.iter();
        if topics.any(|topic| topic.name.is_none() || has_id(&topic.topic_id)) {
            return Err(ErrorCode::InvalidRequest.into());
        }
    }
    let ids = topics.iter().map(|topic| topic.topic_id).filter(has_id);
    let ids: BTreeSet<TopicId> = ids.map(|id| TopicId(id.into())).collect();
    if !ids.is_empty() {
        return Ok(RequestedTopics::Ids(ids));
    }
    let names = topics.iter().map(|topic| topic.name.as_ref());
    let names: Option<_> = names.map(|name| name.map(|name| name.as_str())).collect();
    // Kafka fails with this error for a topic that has neither a name nor an id.
    let names = names.ok_or(ErrorCode::UnknownServerError)?;
    Ok(RequestedTopics::Names(names))
}

/// Creates those topics that are missing, and returns the names of those that the client may not
/// create.
async fn create_missing_topics<'a>(
    ctx: &RequestContext,
    names: &BTreeSet<&'a str>,
) -> BTreeSet<&'a str> {
    let topics = &ctx.image().topics;
    let mut missing: Vec<&str> = names.iter().copied().collect();
    missing.retain(|name| topics.topic_by_name(name).is_none());
    missing.retain(|name| ctx.visible(Resource::Topic(name)));
    let mut refused = BTreeSet::new();
    if !missing.is_empty() && !ctx.may_quietly(Operation::Create, Resource::Cluster) {
        refused.extend(missing.iter().copied());
        refused.retain(|name| !ctx.may(Operation::Create, Resource::Topic(name)));
    }
    missing.retain(|name| !refused.contains(name) && names::validate_topic_name(name).is_ok());
    auto_creation::create_topics(ctx, &missing).await;
    refused
}

/// The response for a topic name whose existence is hidden from the client, or that the client may
/// not create.
fn refused_name(name: &str) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
        .with_name(Some(topic_name(name)))
}

fn by_name<'a>(ctx: &'a RequestContext, name: &str) -> FoundTopic<'a> {
    if !ctx.may(Operation::Describe, Resource::Topic(name)) {
        return Err(refused_name(name).into());
    }
    if let Some(topic) = ctx.image().topics.topic_by_name(name) {
        return Ok(topic);
    }
    let unknown = MetadataResponseTopic::default()
        .with_error_code(unknown_topic_error(name).code())
        .with_name(Some(topic_name(name)))
        .with_is_internal(is_coordinator_topic(name));
    Err(unknown.into())
}

fn unknown_topic_error(name: &str) -> ErrorCode {
    let invalid = names::validate_topic_name(name).err();
    invalid.map_or(ErrorCode::UnknownTopicOrPartition, |refusal| refusal.code)
}

fn by_id(ctx: &RequestContext, id: TopicId) -> FoundTopic<'_> {
    let code = match ctx.image().topics.topic_by_id(id) {
        Some(topic) if ctx.may(Operation::Describe, Resource::Topic(&topic.name)) => {
            return Ok(topic);
        }
        // Ids are not secret, but names are.
        Some(_) => ErrorCode::TopicAuthorizationFailed,
        None => ErrorCode::UnknownTopicId,
    };
    let refused = MetadataResponseTopic::default()
        .with_error_code(code.code())
        .with_name(None)
        .with_topic_id(id.0.into());
    Err(refused.into())
}

fn topic_response(ctx: &RequestContext, topic: &Topic) -> MetadataResponseTopic {
    let partitions = topic.partitions.iter();
    let partitions = partitions.map(|(index, it)| partition_response(ctx, *index, it));
    let mut response = MetadataResponseTopic::default()
        .with_name(Some(topic_name(&topic.name)))
        .with_is_internal(is_coordinator_topic(&topic.name))
        .with_partitions(partitions.collect());
    // Without leaders, clients wait quietly until a restored topic opens, whereas they repeat a
    // refused fetch at once. DescribeTopicPartitions still has the leaders, for the restore itself.
    if ctx.image().restore_stage(&topic.name).is_some() {
        for partition in &mut response.partitions {
            partition.error_code = ErrorCode::LeaderNotAvailable.code();
            partition.leader_id = BrokerId(-1);
        }
    }
    if ctx.version >= 10 {
        response.topic_id = topic.id.0.into();
    }
    response
}

fn partition_response(
    ctx: &RequestContext,
    index: i32,
    partition: &Partition,
) -> MetadataResponsePartition {
    let (mut code, leader_id) = leader_or_error(ctx, partition);
    if code == ErrorCode::ListenerNotFound && !carries_listener_not_found(ctx.version) {
        code = ErrorCode::LeaderNotAvailable;
    }
    let mut response = MetadataResponsePartition::default()
        .with_error_code(code.code())
        .with_partition_index(index)
        .with_leader_id(leader_id)
        .with_replica_nodes(node_ids(&partition.replicas))
        .with_isr_nodes(node_ids(&partition.isr));
    if ctx.version >= 5 {
        response.offline_replicas = node_ids(&ctx.image().offline_replicas(partition));
    }
    if ctx.version >= 7 {
        response.leader_epoch = partition.leader_epoch.0;
    }
    response
}

/// Returns the leader of a partition; the id -1 and an error if the client cannot reach any.
fn leader_or_error(ctx: &RequestContext, partition: &Partition) -> (ErrorCode, BrokerId) {
    match ctx.image().leader_address(partition, &ctx.session.listener) {
        Ok(node) => (ErrorCode::None, BrokerId(node.id.0)),
        Err(NoLeader::ListenerNotFound) => (ErrorCode::ListenerNotFound, BrokerId(-1)),
        Err(NoLeader::NotAvailable) => (ErrorCode::LeaderNotAvailable, BrokerId(-1)),
    }
}

/// Lists the alive brokers, and records for the reachability hints that the client has got the
/// address of this node.
fn alive_brokers(ctx: &RequestContext) -> Vec<MetadataResponseBroker> {
    let rack_known = ctx.version >= 1;
    let addresses = ctx.alive_addresses().into_iter().map(|node: NodeAddress| {
        if node.id == ctx.node.node_id {
            let broker = &ctx.broker;
            let session = &ctx.session;
            let hints = &broker.reachability;
            let activity = &ctx.node.activity;
            let tasks = &ctx.node.shutdown;
            reachability::address_sent(hints, session, &node.host, node.port, activity, tasks);
        }
        MetadataResponseBroker::default()
            .with_node_id(BrokerId(node.id.0))
            .with_host(StrBytes::from_string(node.host))
            .with_port(node.port.into())
            .with_rack(node.rack.filter(|_| rack_known).map(StrBytes::from_string))
    });
    addresses.collect()
}

/// Returns the id of a random alive broker, -1 if there is none. Clients take it for the
/// controller, and every broker forwards requests to the controller (KIP-500).
fn random_alive_broker(ctx: &NodeContext) -> i32 {
    let count = ctx.image().alive_brokers().count();
    let index = random::random_below(count.max(1) as u64);
    let index = usize::try_from(index).unwrap_or(0);
    let broker = ctx.image().alive_brokers().nth(index);
    broker.map_or(-1, |broker| broker.id.0)
}

fn node_ids(ids: &[NodeId]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(id.0)).collect()
}

impl Refuse<DataApis> for DescribeTopicPartitionsRequest {
    type Response = DescribeTopicPartitionsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> DescribeTopicPartitionsResponse {
        let topics = self.topics.iter().map(|topic| {
            DescribeTopicPartitionsResponseTopic::default()
                .with_error_code(refusal.code.code())
                .with_name(Some(topic.name.clone()))
        });
        DescribeTopicPartitionsResponse::default().with_topics(topics.collect())
    }
}

/// Describes topics and their partitions, one page for each request.
pub(crate) async fn describe_topic_partitions(
    ctx: RequestContext,
    request: Arc<DescribeTopicPartitionsRequest>,
) -> Result<Reply<DescribeTopicPartitionsResponse>, Refusal> {
    let start = page_start(&request)?;
    let names = page_names(&ctx, &request, start.as_ref().map(|start| start.0));
    let config = ctx.node.options.startup_config();
    let most = config.max_request_partition_size_limit;
    let mut left = usize::try_from(request.response_partition_limit.clamp(1, most.max(1)))
        .expect("clamped above zero");
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut refused = Vec::new();
    for name in names {
        if !ctx.may(Operation::Describe, Resource::Topic(&name)) {
            refused.push(refused_description(&name));
            continue;
        }
        let Some(topic) = ctx.image().topics.topic_by_name(&name) else {
            response.topics.push(unknown_topic_description(&ctx, &name));
            continue;
        };
        let first = match start {
            Some((at, first)) if *at == *name => first,
            _ => 0,
        };
        if left == 0 {
            response.next_cursor = Some(cursor_at(&name, first));
            break;
        }
        let rest = topic.partitions.range(first..);
        let page: Vec<_> = rest.clone().take(left).collect();
        left -= page.len();
        let next = rest.map(|(index, _)| *index).nth(page.len());
        let page = page.into_iter();
        let partitions = page.map(|(index, it)| partition_description(&ctx, *index, it));
        let operations = ctx.authorized_operations(Resource::Topic(&name));
        response.topics.push(
            DescribeTopicPartitionsResponseTopic::default()
                .with_name(Some(topic_name(&name)))
                .with_topic_id(topic.id.0.into())
                .with_is_internal(is_coordinator_topic(&name))
                .with_topic_authorized_operations(operations)
                .with_partitions(partitions.collect()),
        );
        if let Some(next) = next {
            response.next_cursor = Some(cursor_at(&name, next));
            break;
        }
    }
    response.topics.extend(refused);
    Ok(response.into())
}

/// Returns the topic and partition at which the page starts; `None` for the first page.
fn page_start(request: &DescribeTopicPartitionsRequest) -> Result<Option<(&str, i32)>, Refusal> {
    let Some(cursor) = &request.cursor else {
        return Ok(None);
    };
    let mut names = request.topics.iter().map(|topic| &topic.name);
    let is_requested = request.topics.is_empty() || names.any(|name| *name == cursor.topic_name);
    if !is_requested || cursor.partition_index < 0 {
        return Err(ErrorCode::InvalidRequest.into());
    }
    Ok(Some((cursor.topic_name.as_str(), cursor.partition_index)))
}

/// The sorted names of the requested topics, or of all visible ones, from the topic `start` on.
fn page_names(
    ctx: &RequestContext,
    request: &DescribeTopicPartitionsRequest,
    start: Option<&str>,
) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = if request.topics.is_empty() {
        let topics = ctx.image().topics.iter();
        let visible = topics.filter(|topic| ctx.visible(Resource::Topic(&topic.name)));
        visible.map(|topic| topic.name.to_string()).collect()
    } else {
        let topics = request.topics.iter();
        topics.map(|topic| topic.name.to_string()).collect()
    };
    names.retain(|name| start.is_none_or(|start| &**name >= start));
    names
}

/// The description of a topic name whose existence is hidden from the client.
fn refused_description(name: &str) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
        .with_name(Some(topic_name(name)))
}

fn unknown_topic_description(
    ctx: &RequestContext,
    name: &str,
) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(unknown_topic_error(name).code())
        .with_name(Some(topic_name(name)))
        .with_is_internal(is_coordinator_topic(name))
        .with_topic_authorized_operations(ctx.authorized_operations(Resource::Topic(name)))
}

fn partition_description(
    ctx: &RequestContext,
    index: i32,
    partition: &Partition,
) -> DescribeTopicPartitionsResponsePartition {
    let (code, leader_id) = leader_or_error(ctx, partition);
    DescribeTopicPartitionsResponsePartition::default()
        .with_error_code(code.code())
        .with_partition_index(index)
        .with_leader_id(leader_id)
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(node_ids(&partition.replicas))
        .with_isr_nodes(node_ids(&partition.isr))
        .with_eligible_leader_replicas(Some(node_ids(&partition.elr)))
        .with_last_known_elr(Some(node_ids(&partition.last_known_elr)))
        .with_offline_replicas(node_ids(&ctx.image().offline_replicas(partition)))
}

fn cursor_at(name: &str, partition: i32) -> Cursor {
    Cursor::default()
        .with_topic_name(topic_name(name))
        .with_partition_index(partition)
}

pub(crate) async fn describe_cluster(
    ctx: NodeContext,
    request: Arc<DescribeClusterRequest>,
) -> Result<Reply<DescribeClusterResponse>, Refusal> {
    if ctx.session.kind == ListenerKind::Controller {
        ctx.authorize_on_cluster(Operation::Alter)?;
    }
    let requested_type = match ctx.version {
        0 => ENDPOINT_BROKER,
        _ => request.endpoint_type,
    };
    let own = endpoint_type(ctx.session.kind);
    if requested_type != own {
        return Ok(wrong_endpoint_type(&ctx, requested_type).into());
    }
    let fenced_too = ctx.version >= 2 && request.include_fenced_brokers;
    let (nodes, controller) = match ctx.session.kind {
        ListenerKind::Controller => (ctx.controller_addresses(), ctx.active_controller()),
        ListenerKind::Broker if fenced_too => (ctx.all_addresses(), random_alive_broker(&ctx)),
        ListenerKind::Broker => (ctx.alive_addresses(), random_alive_broker(&ctx)),
    };
    let listed = nodes.iter().any(|node| node.id.0 == controller);
    let brokers = nodes.into_iter().map(|node| {
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(node.id.0))
            .with_host(StrBytes::from_string(node.host))
            .with_port(node.port.into())
            .with_rack(node.rack.map(StrBytes::from_string))
            .with_is_fenced(ctx.version >= 2 && node.fenced)
    });
    let requested = request.include_cluster_authorized_operations;
    let operations = ctx.cluster_operations_if(requested);
    let response = DescribeClusterResponse::default()
        .with_endpoint_type(own)
        .with_brokers(brokers.collect())
        .with_cluster_id(to_str_bytes(&ctx.node.cluster_id))
        .with_controller_id(BrokerId(if listed { controller } else { -1 }))
        .with_cluster_authorized_operations(operations);
    Ok(response.into())
}

/// The response to a request for controllers on a broker's listener, or the reverse (KIP-919).
fn wrong_endpoint_type(ctx: &NodeContext, requested_type: i8) -> DescribeClusterResponse {
    let own = endpoint_type(ctx.session.kind);
    let (code, message) = match requested_type {
        ENDPOINT_BROKER | ENDPOINT_CONTROLLER => {
            let own = endpoint_name(own);
            let wanted = endpoint_name(requested_type);
            let message = format!(
                "The request was sent to an endpoint of type {own}, but we wanted an endpoint of \
                 type {wanted}"
            );
            (ErrorCode::MismatchedEndpointType, message)
        }
        other => {
            let message = format!("Unsupported endpoint type {other}");
            (ErrorCode::UnsupportedEndpointType, message)
        }
    };
    let mut response = DescribeClusterResponse::default()
        .with_error_code(code.code())
        .with_error_message(Some(StrBytes::from_string(message)));
    if ctx.version >= 1 {
        response.endpoint_type = own;
    }
    response
}

fn endpoint_type(kind: ListenerKind) -> i8 {
    match kind {
        ListenerKind::Broker => ENDPOINT_BROKER,
        ListenerKind::Controller => ENDPOINT_CONTROLLER,
    }
}

fn endpoint_name(endpoint: i8) -> &'static str {
    if endpoint == ENDPOINT_BROKER {
        "BROKER"
    } else {
        "CONTROLLER"
    }
}
