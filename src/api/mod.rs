//! The Kafka APIs that brokers and controllers serve, with their versions, listeners and handlers.
//!
//! The handlers, by subject:
//! - `data`: writes and reads records.
//! - `groups`: groups and their offsets.
//! - `transactions`: producer ids and transactions.
//! - `admin`: topics, options, elections, reassignments and log directories.
//! - `cluster`: metadata for clients, and the requests of other nodes.
//! - `security`: SASL, ACLs and quotas.
//! - `versions`: ApiVersions.
//! - `forward`: a broker passes a request to the active controller.
//! - `envelope`: the controller executes a forwarded request.
//!
//! What all handlers share:
//! - `serve`: decodes requests and encodes responses.
//! - `context`: the parts of the broker that handlers use.
//! - `controller`: the parts of the controller that handlers use.
//! - `state`: what the broker keeps between requests.
//! - `access`: what clients may do.
//! - `throttle`: holds up clients that exceed their quotas.
//! - `auto_creation`: creates missing topics.
//! - `refusals`: error responses that several APIs create in the same way.
//! - `errors`: Kafka's error codes for the faults of logs and partitions.
//! - `text`: names and error messages in responses.

mod access;
mod admin;
mod auto_creation;
mod cluster;
pub(crate) mod context;
pub(crate) mod controller;
mod data;
mod envelope;
mod errors;
mod forward;
mod groups;
mod refusals;
mod security;
mod serve;
pub(crate) mod state;
pub(crate) mod text;
mod throttle;
mod transactions;
mod versions;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AllocateProducerIdsRequest,
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, AlterPartitionRequest,
    AlterReplicaLogDirsRequest, ApiVersionsRequest, AssignReplicasToDirsRequest,
    BrokerHeartbeatRequest, BrokerRegistrationRequest, ConsumerGroupDescribeRequest,
    ConsumerGroupHeartbeatRequest, ControllerRegistrationRequest, CreateAclsRequest,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteAclsRequest, DeleteGroupsRequest,
    DeleteRecordsRequest, DeleteTopicsRequest, DescribeAclsRequest, DescribeClientQuotasRequest,
    DescribeClusterRequest, DescribeConfigsRequest, DescribeGroupsRequest, DescribeLogDirsRequest,
    DescribeProducersRequest, DescribeQuorumRequest, DescribeTopicPartitionsRequest,
    DescribeTransactionsRequest, DescribeUserScramCredentialsRequest, ElectLeadersRequest,
    EndTxnRequest, EnvelopeRequest, FetchRequest, FetchSnapshotRequest, FindCoordinatorRequest,
    HeartbeatRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest, JoinGroupRequest,
    LeaveGroupRequest, ListConfigResourcesRequest, ListGroupsRequest, ListOffsetsRequest,
    ListPartitionReassignmentsRequest, ListTransactionsRequest, MetadataRequest,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, OffsetForLeaderEpochRequest,
    ProduceRequest, SaslAuthenticateRequest, SaslHandshakeRequest, SyncGroupRequest,
    TxnOffsetCommitRequest, UnregisterBrokerRequest, UpdateFeaturesRequest, WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::{HeaderVersion, Request};
use tracing::debug;

use self::context::{BrokerServices, NodeContext, NodeServices, RequestContext};
use self::controller::{ControllerContext, ControllerServices, Origin};
use self::serve::{EncodeResponse, ReceivedRequest, ReplyFuture};
use crate::client::LocalController;
use crate::net::{CloseConnection, EncodedReply, Service};
use crate::protocol::header::{self, RequestPrefix};
use crate::protocol::voter::VoterMessageRequest;
use crate::security::principal::Principal;
use crate::security::session::{ListenerKind, Session};

/// One Kafka API: its versions, where it is served, and its handler.
struct Api {
    key: i16,
    request_type: &'static str,
    min: i16,
    max: i16,
    /// The lowest version that ApiVersions reports; it may be lower than `min`.
    advertised_min: i16,
    pipelining: Pipelining,
    is_flexible: fn(i16) -> bool,
    handlers: Handlers,
    /// Decodes bytes as a request and encodes its refusal; false if the bytes are no request.
    #[cfg(test)]
    refuses: fn(&[u8], i16) -> bool,
}

type Handler<C> = fn(C, ReceivedRequest) -> ReplyFuture;

/// The handlers of an API on the listeners of a broker and of a controller.
struct Handlers {
    broker: Option<Handler<RequestContext>>,
    controller: Option<Handler<ControllerContext>>,
    /// Whether the controller executes the request when it arrives in an Envelope.
    is_forwarded: bool,
}

/// Whether later requests of a connection are executed while the response to this one is pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pipelining {
    Never,
    /// Only if the request is small, since a pending request keeps its partitions in memory.
    IfSmall,
    Always,
}

/// The largest request body for [`Pipelining::IfSmall`].
const SMALL_BYTES: usize = 64 << 10;

impl Pipelining {
    fn allows(self, body: &Bytes) -> bool {
        match self {
            Self::Never => false,
            Self::IfSmall => body.len() <= SMALL_BYTES,
            Self::Always => true,
        }
    }
}

macro_rules! apis {
    ($($request:ident $key:literal
       [$min:literal ..= $max:literal $(, listed from $advertised:literal)?]
       $roles:ident $($pipelining:ident)?; $($handler:path),+;)*) => {
        static APIS: &[Api] = &[$(Api {
            key: $key,
            request_type: stringify!($request),
            min: $min,
            max: $max,
            advertised_min: advertised_min!($min $(, $advertised)?),
            pipelining: pipelining!($($pipelining)?),
            is_flexible: |version| $request::header_version(version) >= 2,
            handlers: handlers!($request, $roles, $($handler),+),
            #[cfg(test)]
            refuses: tests::encodes_a_refusal::<$request>,
        }),*];
    };
}

/// Assigns handlers to roles. Of two handlers, the first is that of the broker.
macro_rules! handlers {
    ($request:ident, Broker, $handler:path) => {
        handlers!(@ handler!($handler), None, false)
    };
    ($request:ident, Controller, $handler:path) => {
        handlers!(@ None, handler!($handler), false)
    };
    ($request:ident, Both, $handler:path) => {
        handlers!($request, Both, $handler, $handler)
    };
    ($request:ident, Both, $broker:path, $controller:path) => {
        handlers!(@ handler!($broker), handler!($controller), false)
    };
    ($request:ident, Forwarded, $controller:path) => {
        handlers!($request, Forwarded, forward::forward::<$request>, $controller)
    };
    ($request:ident, Forwarded, $broker:path, $controller:path) => {
        handlers!(@ handler!($broker), handler!($controller), true)
    };
    (@ $broker:expr, $controller:expr, $is_forwarded:literal) => {
        Handlers { broker: $broker, controller: $controller, is_forwarded: $is_forwarded }
    };
}

macro_rules! handler {
    ($handler:path) => {
        Some(|context, call| Box::pin(serve::handle_request(context, call, $handler)))
    };
}

macro_rules! advertised_min {
    ($min:literal) => {
        $min
    };
    ($min:literal, $advertised:literal) => {
        $advertised
    };
}

macro_rules! pipelining {
    () => {
        Pipelining::Never
    };
    (pipelined_if_small) => {
        Pipelining::IfSmall
    };
    (pipelined) => {
        Pipelining::Always
    };
}

// The APIs are sorted by key. ApiVersions reports Produce from version 0, because librdkafka infers
// other capabilities of a broker from the lowest version of Produce (KAFKA-18659).
apis! {
    // request                          key versions               roles; handlers
    ProduceRequest                       0 [3..=13, listed from 0] Broker pipelined; data::produce::produce;
    FetchRequest                         1 [4..=18]                Both pipelined_if_small; data::fetch::fetch, cluster::metadata_log::fetch;
    ListOffsetsRequest                   2 [1..=10]                Broker; data::list_offsets::list_offsets;
    MetadataRequest                      3 [0..=13]                Broker; cluster::metadata::metadata;
    OffsetCommitRequest                  8 [2..=9]                 Broker; groups::offsets::commit;
    OffsetFetchRequest                   9 [1..=9]                 Broker; groups::offsets::fetch;
    FindCoordinatorRequest              10 [0..=6]                 Broker; groups::find_coordinator::find;
    JoinGroupRequest                    11 [0..=9]                 Broker; groups::classic::join;
    HeartbeatRequest                    12 [0..=4]                 Broker; groups::classic::heartbeat;
    LeaveGroupRequest                   13 [0..=5]                 Broker; groups::classic::leave;
    SyncGroupRequest                    14 [0..=5]                 Broker; groups::classic::sync;
    DescribeGroupsRequest               15 [0..=6]                 Broker; groups::classic::describe;
    ListGroupsRequest                   16 [0..=5]                 Broker; groups::classic::list;
    SaslHandshakeRequest                17 [0..=1]                 Both; security::sasl::handshake;
    ApiVersionsRequest                  18 [0..=4]                 Both; versions::api_versions;
    CreateTopicsRequest                 19 [2..=7]                 Forwarded; forward::forward_timed::<CreateTopicsRequest>, admin::topics::create;
    DeleteTopicsRequest                 20 [1..=6]                 Forwarded; forward::forward_timed::<DeleteTopicsRequest>, admin::topics::delete;
    DeleteRecordsRequest                21 [0..=2]                 Broker; admin::records::delete;
    InitProducerIdRequest               22 [0..=5]                 Broker; transactions::producers::init_producer_id;
    OffsetForLeaderEpochRequest         23 [2..=4]                 Broker; data::list_offsets::offset_for_leader_epoch;
    AddPartitionsToTxnRequest           24 [0..=5]                 Broker; transactions::lifecycle::add_partitions;
    AddOffsetsToTxnRequest              25 [0..=4]                 Broker; transactions::lifecycle::add_offsets;
    EndTxnRequest                       26 [0..=5]                 Broker; transactions::lifecycle::end;
    WriteTxnMarkersRequest              27 [1..=1]                 Broker; transactions::lifecycle::write_markers;
    TxnOffsetCommitRequest              28 [0..=5]                 Broker; transactions::offsets::commit;
    DescribeAclsRequest                 29 [1..=3]                 Both; security::acls::describe;
    CreateAclsRequest                   30 [1..=3]                 Forwarded; security::acls::create;
    DeleteAclsRequest                   31 [1..=3]                 Forwarded; security::acls::delete;
    DescribeConfigsRequest              32 [1..=4]                 Both; admin::configs::describe;
    AlterConfigsRequest                 33 [0..=2]                 Forwarded; admin::config_changes::forward_alter, admin::config_changes::alter;
    AlterReplicaLogDirsRequest          34 [1..=2]                 Broker; admin::log_dirs::alter;
    DescribeLogDirsRequest              35 [1..=4]                 Broker; admin::log_dirs::describe;
    SaslAuthenticateRequest             36 [0..=2]                 Both; security::sasl::authenticate;
    CreatePartitionsRequest             37 [0..=3]                 Forwarded; forward::forward_timed::<CreatePartitionsRequest>, admin::topics::create_partitions;
    DeleteGroupsRequest                 42 [0..=2]                 Broker; groups::classic::delete;
    ElectLeadersRequest                 43 [0..=2]                 Forwarded; admin::elections::elect;
    IncrementalAlterConfigsRequest      44 [0..=1]                 Forwarded; admin::config_changes::forward_incremental_alter, admin::config_changes::incremental_alter;
    AlterPartitionReassignmentsRequest  45 [0..=1]                 Forwarded; admin::reassignments::alter;
    ListPartitionReassignmentsRequest   46 [0..=0]                 Forwarded; admin::reassignments::list;
    OffsetDeleteRequest                 47 [0..=0]                 Broker; groups::offsets::delete;
    DescribeClientQuotasRequest         48 [0..=1]                 Broker; security::client_quotas::describe;
    DescribeUserScramCredentialsRequest 50 [0..=0]                 Both; security::scram::describe;
    DescribeQuorumRequest               55 [0..=2]                 Forwarded; cluster::quorum::forward_describe_quorum, cluster::quorum::describe_quorum;
    AlterPartitionRequest               56 [2..=3]                 Controller; cluster::replica_changes::alter_partition;
    UpdateFeaturesRequest               57 [0..=2]                 Forwarded; cluster::quorum::update_features;
    EnvelopeRequest                     58 [0..=0]                 Controller; envelope::open;
    FetchSnapshotRequest                59 [0..=1]                 Controller; cluster::metadata_log::fetch_snapshot;
    DescribeClusterRequest              60 [0..=2]                 Both; cluster::metadata::describe_cluster;
    DescribeProducersRequest            61 [0..=0]                 Broker; transactions::producers::describe_producers;
    BrokerRegistrationRequest           62 [0..=4]                 Controller; cluster::registration::register_broker;
    BrokerHeartbeatRequest              63 [0..=1]                 Controller; cluster::registration::heartbeat;
    UnregisterBrokerRequest             64 [0..=0]                 Forwarded; cluster::quorum::unregister_broker;
    DescribeTransactionsRequest         65 [0..=0]                 Broker; transactions::listing::describe;
    ListTransactionsRequest             66 [0..=2]                 Broker; transactions::listing::list;
    AllocateProducerIdsRequest          67 [0..=0]                 Controller; transactions::producers::allocate_producer_ids;
    ConsumerGroupHeartbeatRequest       68 [0..=1]                 Broker; groups::consumer::heartbeat;
    ConsumerGroupDescribeRequest        69 [0..=1]                 Broker; groups::consumer::describe;
    ControllerRegistrationRequest       70 [0..=0]                 Controller; cluster::registration::register_controller;
    AssignReplicasToDirsRequest         73 [0..=0]                 Controller; cluster::replica_changes::assign_to_dirs;
    ListConfigResourcesRequest          74 [0..=1]                 Broker; admin::configs::list_resources;
    DescribeTopicPartitionsRequest      75 [0..=0]                 Broker; cluster::metadata::describe_topic_partitions;
    VoterMessageRequest              16962 [0..=0]                 Controller; cluster::metadata_log::voter_message;
}

const METADATA_KEY: i16 = 3;
const API_VERSIONS_KEY: i16 = 18;

fn find_api(key: i16) -> Option<&'static Api> {
    let index = APIS.binary_search_by_key(&key, |api| api.key).ok()?;
    Some(&APIS[index])
}

/// Passes each request to the handler of its API in one role of the node.
pub(crate) enum ApiDispatcher {
    Broker(Arc<BrokerServices>),
    Controller(Arc<ControllerServices>),
}

impl Service for ApiDispatcher {
    fn frame_limit(&self) -> usize {
        let node = match self {
            Self::Broker(broker) => &broker.node,
            Self::Controller(controller) => &controller.node,
        };
        usize::try_from(node.options.startup_config().socket_request_max_bytes).unwrap_or(0)
    }

    fn call(&self, session: &Arc<Session>, frame: Bytes) -> ReplyFuture {
        match self {
            Self::Broker(broker) => call_broker(broker, session, frame),
            Self::Controller(controller) => {
                call_controller(controller, session, Origin::Connection, frame)
            }
        }
    }
}

/// Passes the requests of this node to the handlers of its own controller.
pub(crate) struct LocalDispatcher {
    controller: Arc<ControllerServices>,
    session: Arc<Session>,
}

impl LocalDispatcher {
    pub(crate) fn new(controller: Arc<ControllerServices>, listener: &str) -> Self {
        let address = ([127, 0, 0, 1], 0).into();
        let session = Arc::new(Session {
            listener: listener.into(),
            kind: ListenerKind::Controller,
            peer: address,
            local: address,
            principal: Principal::ANONYMOUS,
            election_waits: Default::default(),
            read_pause: Default::default(),
            end: Default::default(),
            watches_exit: Default::default(),
        });
        Self {
            controller,
            session,
        }
    }
}

impl LocalController for LocalDispatcher {
    fn execute(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let reply = call_controller(&self.controller, &self.session, Origin::ThisNode, request);
        Box::pin(serve::response_bytes(reply))
    }
}

fn call_broker(broker: &Arc<BrokerServices>, session: &Arc<Session>, frame: Bytes) -> ReplyFuture {
    let select = |api: &Api| Some((api.key, api.handlers.broker?));
    let ((key, handler), common, call) = match accept_request(&broker.node, session, frame, select)
    {
        Ok(accepted) => accepted,
        Err(reply) => return Box::pin(std::future::ready(reply)),
    };
    if ![METADATA_KEY, API_VERSIONS_KEY].contains(&key) {
        broker.reachability.request_received(session);
    }
    let broker = broker.clone();
    handler(RequestContext { broker, common }, call)
}

fn call_controller(
    controller: &Arc<ControllerServices>,
    session: &Arc<Session>,
    origin: Origin,
    frame: Bytes,
) -> ReplyFuture {
    match accept_request(&controller.node, session, frame, |api| {
        api.handlers.controller
    }) {
        Ok((handler, common, call)) => {
            let controller = controller.clone();
            handler(
                ControllerContext {
                    controller,
                    origin,
                    common,
                },
                call,
            )
        }
        Err(reply) => Box::pin(std::future::ready(reply)),
    }
}

/// Reads the header of a request and selects the handler of its API; an error is the final reply.
fn accept_request<H>(
    node: &Arc<NodeServices>,
    session: &Arc<Session>,
    mut frame: Bytes,
    select: impl FnOnce(&Api) -> Option<H>,
) -> Result<(H, NodeContext, ReceivedRequest), Result<EncodedReply, CloseConnection>> {
    let close = |cause, client_id| Err(Err(CloseConnection { cause, client_id }));
    let Some(prefix) = RequestPrefix::parse(&frame) else {
        let len = frame.len();
        let cause = format!("a frame of {len} bytes is too short for a request header");
        return close(cause, None);
    };
    let (version, correlation_id) = (prefix.api_version, prefix.correlation_id);
    let served = |api| Some((api, select(api)?));
    let Some((api, handler)) = find_api(prefix.api_key).and_then(served) else {
        let client_id = header::strip_request_header(&mut frame, false).unwrap_or_default();
        let key = prefix.api_key;
        let cause = format!("the API key {key} is not supported on this listener");
        return close(cause, client_id);
    };
    let name = api.name();
    let client_id = header::strip_request_header(&mut frame, (api.is_flexible)(version));
    if !(api.min..=api.max).contains(&version) {
        if api.key == API_VERSIONS_KEY {
            return Err(unsupported_version_reply(correlation_id));
        }
        let cause = format!("{name} version {version} is not supported");
        return close(cause, client_id.unwrap_or_default());
    }
    let client_id = match client_id {
        Ok(client_id) => client_id,
        Err(error) => {
            let cause = format!("the header of the {name} request cannot be decoded: {error}");
            return close(cause, None);
        }
    };
    debug!(
        target: admin::loggers::REQUEST_LOG_TARGET,
        api = name,
        version,
        correlation_id,
        client = client_id.as_ref().map(|id| id.as_str()),
        listener = %session.listener,
        peer = %session.peer,
        principal = %session.principal,
        "request"
    );
    let context = NodeContext {
        node: node.clone(),
        session: session.clone(),
        version,
        client_id,
        metadata: node.metadata.borrow().clone(),
    };
    let call = ReceivedRequest {
        correlation_id,
        allows_pipelining: api.pipelining.allows(&frame),
        body: frame,
    };
    Ok((handler, context, call))
}

impl Api {
    /// Whether ApiVersions lists this API on a kind of listener.
    fn is_listed_on(&self, kind: ListenerKind) -> bool {
        match kind {
            ListenerKind::Broker => self.handlers.broker.is_some(),
            ListenerKind::Controller => {
                self.handlers.controller.is_some() && self.key != VoterMessageRequest::KEY
            }
        }
    }

    fn name(&self) -> &'static str {
        let name = self.request_type;
        name.strip_suffix("Request").unwrap_or(name)
    }
}

fn unsupported_version_reply(correlation_id: i32) -> Result<EncodedReply, CloseConnection> {
    let chunks = versions::unsupported_version_response().encode_frame(correlation_id, 0);
    chunks
        .map(EncodedReply::Now)
        .map_err(|error| CloseConnection::new(error.to_string()))
}

#[cfg(test)]
mod access_test;

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::Decodable;

    use super::serve::{EncodeResponse, Refuse};
    use super::*;
    use crate::protocol::error::{ErrorCode, Refusal};

    #[test]
    fn apis_are_sorted_by_key() {
        assert!(APIS.is_sorted_by(|api, next| api.key < next.key));
    }

    /// Decodes a request and encodes its refusal; false if the bytes are no request.
    pub(super) fn encodes_a_refusal<R>(bytes: &[u8], version: i16) -> bool
    where
        R: Decodable + Refuse<Response: EncodeResponse>,
    {
        let mut bytes = Bytes::copy_from_slice(bytes);
        let Ok(request) = R::decode(&mut bytes, version) else {
            return false;
        };
        let refusal = Refusal::new(ErrorCode::InvalidRequest, "no");
        let encoded = request.refuse(version, &refusal).encode_frame(7, version);
        let name = std::any::type_name::<R>();
        assert!(encoded.is_ok(), "{name} v{version}: {:?}", encoded.err());
        true
    }

    #[test]
    fn every_request_has_an_encodable_refusal_in_every_version() {
        for api in APIS {
            for version in api.min..=api.max {
                let mut read = 0;
                for seed in 0..400 {
                    read += u32::from((api.refuses)(&small_bytes(seed), version));
                }
                let name = api.name();
                assert!(read > 0, "{name} v{version}: no bytes are a request");
            }
        }
    }

    /// Pseudo-random bytes from 0 to 2. They often decode as requests, since they are short counts,
    /// short strings and nulls.
    fn small_bytes(seed: u64) -> Vec<u8> {
        const CHOICE: [u8; 8] = [0, 0, 0, 0, 1, 1, 2, 2];
        let mut state = seed;
        let next = || {
            // The linear congruential generator of Knuth's MMIX; only its upper bits are used.
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            CHOICE[usize::try_from(state >> 61).expect("below 8")]
        };
        std::iter::repeat_with(next).take(160).collect()
    }
}
