//! FindCoordinator: versions 0-6.
//!
//! - v0 one group · v1 key types, an error message · v3 flexible · v4 many keys with an error each
//!   (KIP-699) · v5 TRANSACTION_ABORTABLE (KIP-890) · v6 keys of share groups (KIP-932)
//! - The first request creates the coordinator's topic and waits for it. Kafka returns
//!   COORDINATOR_NOT_AVAILABLE until the topic exists, and the client has to retry.

use std::slice;
use std::sync::Arc;

use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use crate::table::CoordinatorApis;
use barnabas_api_common::auto_creation;
use barnabas_api_common::context::{NodeAddress, RequestContext};
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::error_message;
use barnabas_coordinator::shards;
use barnabas_coordinator::share_state::SharePartitionKey;
use barnabas_metadata::names::{
    GROUP_METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC,
};
use barnabas_os::per_worker::WorkerRef;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

/// The types of coordinator keys (FindCoordinatorRequest.CoordinatorType).
const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;
const KEY_TYPE_SHARE: i8 = 2;

fn carries_many_keys(version: i16) -> bool {
    version >= 4
}

fn knows_share_groups(version: i16) -> bool {
    version >= 6
}

fn carries_error_message(version: i16) -> bool {
    version >= 1
}

impl Refuse<CoordinatorApis> for FindCoordinatorRequest {
    type Response = FindCoordinatorResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> FindCoordinatorResponse {
        let results = requested_keys(self, version).map(|key| (key.clone(), Err(refusal.clone())));
        response(version, results.collect())
    }
}

pub(crate) async fn find(
    ctx: RequestContext,
    request: Arc<FindCoordinatorRequest>,
) -> Result<Reply<FindCoordinatorResponse>, Refusal> {
    let keys = requested_keys(&request, ctx.version);
    let checked = keys.map(|key| check_key(&ctx, request.key_type, key));
    let checked: Vec<Result<(), Refusal>> = checked.collect();
    let topic = match request.key_type {
        KEY_TYPE_TRANSACTION => TRANSACTION_STATE_TOPIC,
        KEY_TYPE_SHARE => SHARE_GROUP_STATE_TOPIC,
        _ => GROUP_METADATA_TOPIC,
    };
    let ctx = if checked.iter().any(Result::is_ok) {
        create_missing_topic(ctx, topic).await
    } else {
        ctx
    };
    let keys = requested_keys(&request, ctx.version).zip(checked);
    let results = keys.map(|(key, checked)| {
        let find = |()| {
            let found = find_coordinator(&ctx, topic, key);
            found.map_err(|code| key_refusal(ctx.version, code))
        };
        (key.clone(), checked.and_then(find))
    });
    Ok(response(ctx.version, results.collect()).into())
}

/// Refuses a key that is hidden from the client, or is invalid.
fn check_key(ctx: &RequestContext, key_type: i8, key: &str) -> Result<(), Refusal> {
    let describe = |resource| {
        let described = ctx.authorize(Operation::Describe, resource);
        described.map_err(|code| key_refusal(ctx.version, code))
    };
    match key_type {
        KEY_TYPE_GROUP => describe(Resource::Group(key)),
        KEY_TYPE_TRANSACTION => describe(Resource::TransactionalId(key)),
        KEY_TYPE_SHARE => {
            if knows_share_groups(ctx.version) {
                ctx.authorize(Operation::ClusterAction, Resource::Cluster)?;
                if SharePartitionKey::parse(key).is_some() {
                    return Ok(());
                }
            }
            Err(Refusal::new(ErrorCode::InvalidRequest, ""))
        }
        _ => Err(ErrorCode::InvalidRequest.into()),
    }
}

/// The error of one key. Kafka sends it without a message if the request may have many keys.
fn key_refusal(version: i16, code: ErrorCode) -> Refusal {
    if carries_many_keys(version) {
        Refusal::new(code, "")
    } else {
        code.into()
    }
}

fn requested_keys(request: &FindCoordinatorRequest, version: i16) -> slice::Iter<'_, StrBytes> {
    if carries_many_keys(version) {
        request.coordinator_keys.iter()
    } else {
        slice::from_ref(&request.key).iter()
    }
}

/// Creates a coordinator's topic if it is missing. Returns the context with metadata that contains
/// the topic, unless its creation failed or took too long.
async fn create_missing_topic(mut ctx: RequestContext, topic: &str) -> RequestContext {
    if ctx.image().topics.topic_by_name(topic).is_none() {
        auto_creation::create_topics(&ctx, &[topic]).await;
        let newest = ctx.node.metadata.borrow().clone();
        ctx.common.metadata = WorkerRef::new(newest);
    }
    ctx
}

/// Returns the address of the broker that leads the partition of a coordinator key.
fn find_coordinator(
    ctx: &RequestContext,
    topic: &str,
    key: &str,
) -> Result<NodeAddress, ErrorCode> {
    let not_available = ErrorCode::CoordinatorNotAvailable;
    // The number in a share key can be written in several ways, so the key is normalized before it
    // is hashed.
    let share_key = (topic == SHARE_GROUP_STATE_TOPIC).then(|| SharePartitionKey::parse(key));
    let share_key = share_key.flatten().map(|it| it.to_string());
    let key = share_key.as_deref().unwrap_or(key);
    let leader = shards::leader_of(ctx.image(), topic, key).ok_or(not_available)?;
    let address = ctx.addresses_of(&[leader]).pop();
    address.ok_or(not_available)
}

fn response(
    version: i16,
    results: Vec<(StrBytes, Result<NodeAddress, Refusal>)>,
) -> FindCoordinatorResponse {
    let results = results.into_iter();
    let coordinators = results.map(|(key, found)| to_coordinator(key, found));
    if carries_many_keys(version) {
        return FindCoordinatorResponse::default().with_coordinators(coordinators.collect());
    }
    let mut response = FindCoordinatorResponse::default();
    for found in coordinators {
        response.error_code = found.error_code;
        response.node_id = found.node_id;
        response.host = found.host;
        response.port = found.port;
        if carries_error_message(version) {
            let none = StrBytes::from_static_str("NONE");
            let is_error = found.error_code != ErrorCode::None.code();
            response.error_message = found.error_message.filter(|_| is_error).or(Some(none));
        }
    }
    response
}

fn to_coordinator(key: StrBytes, found: Result<NodeAddress, Refusal>) -> Coordinator {
    let coordinator = Coordinator::default().with_key(key);
    match found {
        Ok(address) => coordinator
            .with_node_id(BrokerId(address.id.0))
            .with_host(StrBytes::from_string(address.host))
            .with_port(address.port.into())
            .with_error_message(Some(StrBytes::default())),
        Err(refusal) => coordinator
            .with_node_id(BrokerId(-1))
            .with_port(-1)
            .with_error_code(refusal.code.code())
            .with_error_message(error_message(&refusal)),
    }
}
