//! BrokerRegistration: versions 0-4. BrokerHeartbeat: versions 0-2. ControllerRegistration
//! and UnregisterController: version 0.
//!
//! - BrokerRegistration: v1 migration from ZooKeeper · v2 log directories (KIP-858) · v3 the epoch
//!   of the last clean shutdown (KIP-966) · v4 features whose lowest level is 0
//! - BrokerHeartbeat: v1 failed log directories (KIP-858) · v2 cordoned ones (KIP-1066)

use std::sync::Arc;

use kafka_protocol::messages::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, ControllerRegistrationRequest,
    ControllerRegistrationResponse, UnregisterControllerRequest, UnregisterControllerResponse,
};

use crate::table::ClusterApis;
use barnabas_api_common::controller::ControllerContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::error_message;
use barnabas_base::logging::warn;
use barnabas_base::{DirectoryId, LockId, NodeId};
use barnabas_controller::requests::{
    Heartbeat, RegisterBroker, RegisterController, UnregisterController,
};
use barnabas_metadata::record::{Endpoint, FeatureRange};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::broker_heartbeat::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse,
};
use barnabas_protocol::tags;
use barnabas_security::acl::Operation;

const LOGGER: &str = "barnabas::api::cluster::registration";

/// Converts the listeners and features of a registration. Both requests have the same fields in
/// different types.
macro_rules! endpoints_and_features {
    ($request:ident) => {{
        let endpoints = $request.listeners.iter().map(|listener| Endpoint {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
            security_protocol: listener.security_protocol,
        });
        let features = $request.features.iter().map(|feature| FeatureRange {
            name: feature.name.to_string(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
        });
        (endpoints.collect(), features.collect())
    }};
}

pub(crate) async fn register_broker(
    ctx: ControllerContext,
    request: Arc<BrokerRegistrationRequest>,
) -> Result<Reply<BrokerRegistrationResponse>, Refusal> {
    ctx.authorize_node()?;
    let (endpoints, features) = endpoints_and_features!(request);
    let broker_id = node_id(request.broker_id.0)?;
    let registration = RegisterBroker {
        cluster_id: request.cluster_id.to_string(),
        broker_id,
        incarnation_id: request.incarnation_id.into(),
        endpoints,
        features,
        rack: request.rack.as_ref().map(ToString::to_string),
        is_migrating_zk_broker: request.is_migrating_zk_broker,
        directories: directory_ids(&request.log_dirs),
        previous_broker_epoch: request.previous_broker_epoch,
        known_broker_epoch: tags::read_i64(
            &request.unknown_tagged_fields,
            tags::KNOWN_BROKER_EPOCH,
        ),
        held_lock: tags::read_i64(&request.unknown_tagged_fields, tags::HELD_LOCK).map(LockId),
        sync_proof: tags::read(&request.unknown_tagged_fields, tags::SYNC_PROOF)
            .unwrap_or_default(),
    };
    let epoch = ctx.controller.active.send(registration).await;
    // The response has no field for the reason, so it is logged. The two excepted errors are part
    // of a normal start.
    if let Err(refusal) = &epoch
        && ![ErrorCode::NotController, ErrorCode::StaleBrokerEpoch].contains(&refusal.code)
    {
        let listener = &ctx.session.listener;
        let peer = ctx.session.peer;
        warn!(%listener, %peer, broker = broker_id.0, %refusal, "the registration of a broker is refused");
    }
    Ok(BrokerRegistrationResponse::default()
        .with_broker_epoch(epoch?)
        .into())
}

pub(crate) async fn register_controller(
    ctx: ControllerContext,
    request: Arc<ControllerRegistrationRequest>,
) -> Result<Reply<ControllerRegistrationResponse>, Refusal> {
    ctx.authorize_node()?;
    let (endpoints, features) = endpoints_and_features!(request);
    let registration = RegisterController {
        controller_id: node_id(request.controller_id)?,
        incarnation_id: request.incarnation_id.into(),
        zk_migration_ready: request.zk_migration_ready,
        endpoints,
        features,
    };
    ctx.controller.active.send(registration).await?;
    Ok(ControllerRegistrationResponse::default().into())
}

impl Refuse<ClusterApis> for UnregisterControllerRequest {
    type Response = UnregisterControllerResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> UnregisterControllerResponse {
        UnregisterControllerResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(error_message(refusal))
    }
}

pub(crate) async fn unregister_controller(
    ctx: ControllerContext,
    request: Arc<UnregisterControllerRequest>,
) -> Result<Reply<UnregisterControllerResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::Alter)?;
    let controller_id = NodeId(request.controller_id);
    ctx.send_to_controller(UnregisterController { controller_id })
        .await?;
    Ok(UnregisterControllerResponse::default().into())
}

impl Refuse<ClusterApis> for BrokerHeartbeatRequest {
    type Response = BrokerHeartbeatResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> BrokerHeartbeatResponse {
        BrokerHeartbeatResponse {
            error_code: refusal.code.code(),
            ..Default::default()
        }
    }
}

pub(crate) async fn heartbeat(
    ctx: ControllerContext,
    request: Arc<BrokerHeartbeatRequest>,
) -> Result<Reply<BrokerHeartbeatResponse>, Refusal> {
    ctx.authorize_node()?;
    let heartbeat = Heartbeat {
        broker_id: request.broker_id,
        broker_epoch: request.broker_epoch,
        metadata_offset: request.current_metadata_offset,
        want_fence: request.want_fence,
        want_shut_down: request.want_shut_down,
        offline_directories: request.offline_log_dirs.clone(),
        cordoned_directories: request.cordoned_log_dirs.clone(),
        has_crashed: request.has_crashed,
        logs: request.describes_logs.then(|| request.logs.clone()),
        complete_logs: request.complete_logs.clone(),
        peer_checks: request.peer_checks.clone(),
    };
    let reply = ctx.controller.active.send(heartbeat).await?;
    Ok(Reply::from(BrokerHeartbeatResponse {
        is_caught_up: reply.is_caught_up,
        is_fenced: reply.is_fenced,
        should_shut_down: reply.should_shut_down,
        wanted_logs: reply.wanted_logs,
        suspects: reply.suspects,
        unreachable_from: reply.unreachable_from,
        ..Default::default()
    }))
}

/// Refuses a negative id, which stands for "no node" in the metadata.
fn node_id(id: i32) -> Result<NodeId, ErrorCode> {
    (id >= 0)
        .then_some(NodeId(id))
        .ok_or(ErrorCode::InvalidRegistration)
}

fn directory_ids(ids: &[uuid::Uuid]) -> Vec<DirectoryId> {
    ids.iter().map(|id| DirectoryId((*id).into())).collect()
}
