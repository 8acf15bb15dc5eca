//! DescribeQuorum: versions 0-2. UpdateFeatures: versions 0-2. UnregisterBroker: version 0.
//!
//! - DescribeQuorum: v1 the last fetch time of voters · v2 their directories and endpoints
//!   (KIP-853)
//! - UpdateFeatures: v1 upgrade types, validation only (KIP-778) · v2 one error for all features

use std::sync::Arc;

use kafka_protocol::messages::describe_quorum_request::TopicData as RequestedTopic;
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{
    BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, UnregisterBrokerRequest,
    UnregisterBrokerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::table::ClusterApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::controller::{ControllerContext, RequestOrigin};
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{error_message, to_str_bytes};
use barnabas_base::NodeId;
use barnabas_controller::requests::{FeatureUpdate, UnregisterBroker, UpdateFeatures, UpgradeType};
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_quorum::{QuorumDescription, ReplicaProgress};
use barnabas_security::acl::{Operation, Resource};

impl Refuse<ClusterApis> for DescribeQuorumRequest {
    type Response = DescribeQuorumResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> DescribeQuorumResponse {
        let response = DescribeQuorumResponse::default().with_error_code(refusal.code.code());
        if version >= 2 {
            response.with_error_message(error_message(refusal))
        } else {
            response
        }
    }
}

/// Forwards the request. A single node without an advertised host reports the address that the
/// client connected to, which only the broker knows.
pub(crate) async fn forward_describe_quorum(
    ctx: RequestContext,
    request: Arc<DescribeQuorumRequest>,
) -> Result<Reply<DescribeQuorumResponse>, Refusal> {
    let mut response = ctx.forward(&*request, ctx.version).await?;
    if let [node] = &mut response.nodes[..] {
        for listener in &mut node.listeners {
            listener.host = ctx
                .client_visible_host(NodeId(node.node_id.0), &listener.name, &listener.host)
                .into();
        }
    }
    Ok(response.into())
}

/// Describes the voters of the metadata quorum and their log end offsets.
pub(crate) async fn describe_quorum(
    ctx: ControllerContext,
    request: Arc<DescribeQuorumRequest>,
) -> Result<Reply<DescribeQuorumResponse>, Refusal> {
    // This node's own broker needs no permission. It asks to check that its metadata is current.
    if !matches!(ctx.origin, RequestOrigin::ThisNode) {
        ctx.authorize(Operation::Describe, Resource::Cluster)?;
    }
    // If a request names any partition besides `__cluster_metadata-0`, all of them fail.
    let known = request.topics.iter().all(is_metadata_log);

    let description = ctx.node.quorum.describe_in_pool().await;

    if description.is_none() && matches!(ctx.origin, RequestOrigin::Forwarded { .. }) {
        return Err(ctx.not_controller());
    }
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let index = partition.partition_index;
            match &description {
                _ if !known => {
                    refused_partition(ctx.version, index, ErrorCode::UnknownTopicOrPartition)
                }
                Some(description) => described_partition(ctx.version, index, description),
                None => refused_partition(ctx.version, index, ErrorCode::NotLeaderOrFollower),
            }
        });
        TopicData::default()
            .with_topic_name(topic.topic_name.clone())
            .with_partitions(partitions.collect())
    });
    let mut response = DescribeQuorumResponse::default().with_topics(topics.collect());
    if ctx.version >= 2 {
        response.error_message = Some(StrBytes::new());
        if known
            && !request.topics.is_empty()
            && let Some(description) = &description
        {
            let voters = description.voters.iter();
            response.nodes = voters
                .map(|voter| voter_node(&ctx, description, voter.id))
                .collect();
        }
    }
    Ok(response.into())
}

fn is_metadata_log(topic: &RequestedTopic) -> bool {
    topic.topic_name.as_str() == CLUSTER_METADATA_TOPIC
        && matches!(&topic.partitions[..], [only] if only.partition_index == 0)
}

fn described_partition(version: i16, index: i32, quorum: &QuorumDescription) -> PartitionData {
    let leader = quorum.leadership.leader;
    let voters = quorum.voters.iter();
    let voters = voters.map(|voter| replica_state(version, voter));
    let mut partition = PartitionData::default()
        .with_partition_index(index)
        .with_leader_id(BrokerId(leader.map_or(-1, |id| id.0)))
        .with_leader_epoch(quorum.leadership.epoch.0)
        .with_high_watermark(quorum.high_watermark)
        .with_observers(
            quorum
                .observers
                .iter()
                .map(|it| replica_state(version, it))
                .collect(),
        )
        .with_current_voters(voters.collect());
    if version >= 2 {
        partition.error_message = Some(StrBytes::new());
    }
    partition
}

fn refused_partition(version: i16, index: i32, code: ErrorCode) -> PartitionData {
    let partition = PartitionData::default()
        .with_partition_index(index)
        .with_error_code(code.code());
    if version >= 2 {
        partition.with_error_message(error_message(&code.into()))
    } else {
        partition
    }
}

fn replica_state(version: i16, voter: &ReplicaProgress) -> ReplicaState {
    let mut state = ReplicaState::default()
        .with_replica_id(BrokerId(voter.id.0))
        .with_log_end_offset(voter.log_end_offset);
    if version >= 1 {
        state.last_fetch_timestamp = voter.last_fetch_ms;
        state.last_caught_up_timestamp = voter.last_caught_up_ms;
    }
    if version >= 2 {
        state.replica_directory_id = voter.directory.0.into();
    }
    state
}

/// Returns a voter with its listeners.
fn voter_node(ctx: &ControllerContext, quorum: &QuorumDescription, id: NodeId) -> Node {
    let node = Node::default().with_node_id(BrokerId(id.0));
    let address = quorum.addresses.iter().find(|(voter, _)| *voter == id);
    let name = ctx
        .node
        .options
        .startup_config()
        .endpoints
        .controller_names
        .first();
    // With several voters, each is listed with the address at which the others reach it. That also
    // covers a voter that has never registered.
    if quorum.voters.len() > 1
        && let Some(((_, address), name)) = address.zip(name)
    {
        let listener = Listener::default()
            .with_name(to_str_bytes(name))
            .with_host(to_str_bytes(&address.host))
            .with_port(address.port);
        return node.with_listeners(vec![listener]);
    }
    let registered = ctx.image().controllers.registration(id);
    let endpoints = registered.iter().flat_map(|it| &it.endpoints);
    let listeners = endpoints.map(|endpoint| {
        let host = ctx.client_visible_host(id, &endpoint.name, &endpoint.host);
        Listener::default()
            .with_name(to_str_bytes(&endpoint.name))
            .with_host(StrBytes::from_string(host))
            .with_port(endpoint.port)
    });
    node.with_listeners(listeners.collect())
}

/// Changes the finalized levels of features. If one change is invalid, none is applied.
pub(crate) async fn update_features(
    ctx: ControllerContext,
    request: Arc<UpdateFeaturesRequest>,
) -> Result<Reply<UpdateFeaturesResponse>, Refusal> {
    // A node that is alone raises `streams.version` with no client's permission.
    if !matches!(ctx.origin, RequestOrigin::ThisNode) {
        ctx.authorize_on_cluster(Operation::Alter)?;
    }
    let updates = request.feature_updates.iter();
    let updates = updates.map(|update| to_feature_update(ctx.version, update));
    let controller_request = UpdateFeatures {
        updates: updates.collect(),
        validate_only: ctx.version >= 1 && request.validate_only,
        other_voters: ctx.node.quorum.other_voters(),
        has_identified_voters: ctx.node.quorum.has_identified_voters(),
    };
    ctx.send_to_controller(controller_request).await?;
    let mut response = UpdateFeaturesResponse::default().with_error_message(None);
    if ctx.version <= 1 {
        let none = Some(StrBytes::from_static_str(ErrorCode::None.name()));
        let result = UpdatableFeatureResult::default().with_error_message(none);
        let updates = request.feature_updates.iter();
        let results = updates.map(|update| result.clone().with_feature(update.feature.clone()));
        response.results = results.collect();
    }
    Ok(response.into())
}

fn to_feature_update(version: i16, requested: &FeatureUpdateKey) -> FeatureUpdate {
    let kind = match (version, requested.upgrade_type) {
        (0, _) if requested.allow_downgrade => UpgradeType::SafeDowngrade,
        (0, _) | (_, 1) => UpgradeType::Upgrade,
        (_, 2) => UpgradeType::SafeDowngrade,
        (_, 3) => UpgradeType::UnsafeDowngrade,
        _ => UpgradeType::Unknown,
    };
    FeatureUpdate {
        name: requested.feature.to_string(),
        level: requested.max_version_level,
        kind,
    }
}

pub(crate) async fn unregister_broker(
    ctx: ControllerContext,
    request: Arc<UnregisterBrokerRequest>,
) -> Result<Reply<UnregisterBrokerResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::Alter)?;
    let broker_id = NodeId(request.broker_id.0);
    let controller_request = UnregisterBroker { broker_id };
    ctx.send_to_controller(controller_request).await?;
    Ok(UnregisterBrokerResponse::default().into())
}
