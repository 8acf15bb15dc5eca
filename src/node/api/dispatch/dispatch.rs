//! Reads the header of a request, finds its API in a table, and calls the handler for the role of
//! the node. A request for an API or a version that is not served closes its connection.

use std::sync::Arc;

use bytes::Bytes;
use tracing::{Level, enabled};

use super::workers::{BrokerHandles, WorkerServices};
use barnabas_api_cluster::versions;
use barnabas_api_common::activity;
use barnabas_api_common::admission::{Demand, UNRESERVED_BYTES, admit, admit_repeatable};
use barnabas_api_common::context::{NodeContext, NodeServices, RequestContext};
use barnabas_api_common::controller::{ControllerContext, ControllerServices, RequestOrigin};
use barnabas_api_common::definition::{
    API_VERSIONS_KEY, Api, Handler, Interceptor, METADATA_KEY, find_api,
};
use barnabas_api_common::serve::{
    Execution, REQUEST_LOG_TARGET, ReceivedRequest, ReplyFuture, RequestFacts,
};
use barnabas_api_common::text::to_str_bytes;
use barnabas_api_common::throttle::ClientThrottle;
use barnabas_api_data::simple_fetch::fetch_immediately;
use barnabas_api_data::simple_produce::produce_immediately;
use barnabas_base::logging::debug;
use barnabas_net::memory_account::Holder;
use barnabas_net::{CloseConnection, EncodedReply, Received, Replies};
use barnabas_os::per_worker::WorkerRef;
use barnabas_protocol::header::{self, RequestPrefix};
use barnabas_protocol::layout::{self, BadRequest, Estimate};
use barnabas_protocol::private_apis::is_private;
use barnabas_protocol::response::EncodeResponse;
use barnabas_protocol::simple_fetch::{FETCH_KEY, SimpleFetch};
use barnabas_protocol::simple_produce::{PRODUCE_KEY, ProduceTarget};
use barnabas_quorum::PublishedImage;
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::session::Session;

const LOGGER: &str = REQUEST_LOG_TARGET;

pub(crate) fn call_broker(
    handles: &BrokerHandles,
    session: &Arc<Session>,
    frame: Bytes,
) -> ReplyFuture {
    enter_broker(handles, session, frame, |_, handler, ctx, call| {
        handler(ctx, call)
    })
}

/// Like [`call_broker`], with injected faults and a journal for the requests of clients.
pub(crate) fn call_controlled_broker(
    handles: &BrokerHandles,
    interceptor: Arc<dyn Interceptor>,
    session: &Arc<Session>,
    frame: Bytes,
) -> ReplyFuture {
    enter_broker(handles, session, frame, move |api, handler, ctx, call| {
        // The nodes of `barnabas dev` have a listener of their own for each other.
        let endpoints = &ctx.node.options.startup_config().endpoints;
        let is_exempt = *ctx.session.listener == *endpoints.inter_broker
            || api.is_between_nodes(ctx.session.kind, ctx.version);
        if is_exempt {
            handler(ctx, call)
        } else {
            interceptor.intercept(ctx, call, handler)
        }
    })
}

/// Accepts a request to a broker, and calls `execute` with its handler once its memory is reserved.
fn enter_broker(
    handles: &BrokerHandles,
    session: &Arc<Session>,
    frame: Bytes,
    execute: impl FnOnce(&Api, Handler<RequestContext>, RequestContext, ReceivedRequest) -> ReplyFuture
    + Clone
    + Send
    + 'static,
) -> ReplyFuture {
    let select = |api: &'static Api| Some((api, api.handlers.broker?));
    let WorkerServices { broker, node } = handles.services();
    let origin = RequestOrigin::Connection;
    let accepted = accept_request(
        node.clone(),
        handles.metadata(),
        session,
        &origin,
        frame,
        select,
    );
    let Accepted {
        handler: (api, handler),
        common,
        call,
        demand,
    } = match accepted {
        Ok(accepted) => accepted,
        Err(reply) => return Box::pin(std::future::ready(reply)),
    };
    if ![METADATA_KEY, API_VERSIONS_KEY].contains(&api.key) {
        broker.reachability.request_received(session);
    }
    let broker = broker.clone();
    let start = move |common| execute(api, handler, RequestContext { broker, common }, call);
    if api.is_repeatable {
        return Box::pin(admit_repeatable(demand, common, start));
    }
    admit(demand, common, start)
}

/// Executes a request that has not come from a listener, such as one of the console. It uses the
/// session and the metadata of `outer`.
pub(crate) fn call_broker_without_connection(outer: RequestContext, frame: Bytes) -> ReplyFuture {
    let RequestContext { broker, common } = outer;
    let NodeContext {
        node,
        metadata,
        session,
        ..
    } = common;
    let origin = RequestOrigin::Connection;
    let select = |api: &Api| api.handlers.broker;
    match accept_request(node, metadata, &session, &origin, frame, select) {
        Ok(Accepted {
            handler,
            common,
            call,
            demand,
        }) => admit(demand, common, move |common| {
            handler(RequestContext { broker, common }, call)
        }),
        Err(reply) => Box::pin(std::future::ready(reply)),
    }
}

/// The fast path: executes the first Produce or Fetch requests directly in the read buffer, if they
/// are simple enough. Returns the size of their frames; `None` if the first needs `call_broker`.
pub(crate) fn call_broker_immediately(
    handles: &BrokerHandles,
    session: &Arc<Session>,
    received: Received<'_>,
    replies: Replies<'_>,
) -> Option<usize> {
    let context = |key, version, client_id| {
        immediate_context(
            find_api(handles.services().node.apis, key)?,
            handles,
            session,
            version,
            client_id,
        )
    };
    if let Some(target) = ProduceTarget::of_first_frame(received.bytes) {
        // The fast path of Produce does not log its requests, so it is off while they are logged.
        if enabled!(target: LOGGER, Level::DEBUG) {
            return None;
        }
        let ctx = context(PRODUCE_KEY, target.version, target.client_id)?;
        let requests = target.requests(received.bytes).take(received.count_max);
        let requests = requests.take_while(|request| request.size <= received.size_max);
        return produce_immediately(&ctx, &target, requests, replies);
    }
    let request = SimpleFetch::of_first_frame(received.bytes)?;
    let ctx = context(FETCH_KEY, request.version, request.client_id)?;
    let executed = fetch_immediately(&ctx, &request, replies)?;
    log_request(&ctx, request.correlation_id);
    Some(executed)
}

fn log_request(ctx: &NodeContext, correlation_id: i32) {
    debug!(
        api = ctx.api_name,
        version = ctx.version,
        correlation_id,
        client = ctx.client_id.as_ref().map(|id| id.as_str()),
        listener = %ctx.session.listener,
        peer = %ctx.session.peer,
        principal = ctx.session.principal.to_string(),
        "request"
    );
}

/// Creates the context for the fast path; `None` if the client has a quota, which rules it out.
fn immediate_context(
    api: &Api,
    handles: &BrokerHandles,
    session: &Arc<Session>,
    version: i16,
    client_id: Option<&str>,
) -> Option<RequestContext> {
    let WorkerServices { broker, node } = handles.services();
    let common = NodeContext {
        node: node.clone(),
        session: session.clone(),
        api_name: api.name(),
        version,
        client_id: client_id.map(to_str_bytes),
        metadata: handles.metadata(),
        throttle: None,
        estimated_bytes: 0,
        amends_response: false,
    };
    // Under a quota, each request decides whether the next may be executed.
    if client_throttle(&common, api).is_some() {
        return None;
    }
    broker.reachability.request_received(session);
    let broker = broker.clone();
    Some(RequestContext { broker, common })
}

pub(crate) fn call_controller(
    controller: &Arc<ControllerServices>,
    session: &Arc<Session>,
    origin: RequestOrigin,
    frame: Bytes,
) -> ReplyFuture {
    let select = |api: &Api| api.handlers.controller;
    let metadata = WorkerRef::new(controller.node.metadata.borrow().clone());
    let node = WorkerRef::new(controller.node.clone());
    match accept_request(node, metadata, session, &origin, frame, select) {
        Ok(Accepted {
            handler,
            common,
            call,
            demand,
        }) => {
            let controller = controller.clone();
            admit(demand, common, move |common| {
                handler(
                    ControllerContext {
                        controller,
                        origin,
                        common,
                    },
                    call,
                )
            })
        }
        Err(reply) => Box::pin(std::future::ready(reply)),
    }
}

/// A request whose header and lengths are valid.
struct Accepted<H> {
    handler: H,
    common: NodeContext,
    call: ReceivedRequest,
    /// The memory that must be free before the request starts, if that is much.
    demand: Option<Demand>,
}

/// Reads the header of a request, checks its body and selects its handler; an error is the final reply.
fn accept_request<H>(
    node: WorkerRef<Arc<NodeServices>>,
    metadata: WorkerRef<PublishedImage>,
    session: &Arc<Session>,
    origin: &RequestOrigin,
    mut frame: Bytes,
    select: impl FnOnce(&'static Api) -> Option<H>,
) -> Result<Accepted<H>, Result<EncodedReply, CloseConnection>> {
    let close = |cause, client_id| {
        let close = CloseConnection { cause, client_id };
        activity::record_bad_header(&node, session, &close);
        Err(Err(close))
    };
    let Some(prefix) = RequestPrefix::parse(&frame) else {
        let len = frame.len();
        let cause = format!("a frame of {len} bytes is too short for a request header");
        return close(cause, None);
    };
    let version = prefix.api_version;
    let correlation_id = prefix.correlation_id;
    let served = |api| Some((api, select(api)?));
    let Some((api, handler)) = find_api(node.apis, prefix.api_key).and_then(served) else {
        let client_id = header::strip_request_header(&mut frame, false).unwrap_or_default();
        let key = prefix.api_key;
        let cause = format!("the API key {key} is not supported on this listener");
        return close(cause, client_id);
    };
    let name = api.name();
    let size = frame.len();
    let client_id = header::strip_request_header(&mut frame, (api.is_flexible)(version));
    if !(api.min..=api.max).contains(&version) {
        if api.key == API_VERSIONS_KEY {
            return Err(unsupported_version_reply(api, correlation_id));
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
    let mut context = NodeContext {
        node,
        session: session.clone(),
        api_name: name,
        version,
        client_id,
        metadata,
        throttle: None,
        estimated_bytes: 0,
        amends_response: false,
    };
    log_request(&context, correlation_id);
    if !matches!(origin, RequestOrigin::ThisNode) {
        context.throttle = client_throttle(&context, api);
    }
    let mut facts = RequestFacts {
        api_key: api.key,
        size,
        correlation_id,
        // A forwarded request is counted by its broker, and here as an Envelope.
        is_counted: matches!(origin, RequestOrigin::Connection),
        shared_work: None,
        allows_pipelining: false,
    };
    let demand = match check_body(&context, api, &mut frame) {
        Ok((bytes, demand)) => {
            facts.allows_pipelining = api.pipelining.allows(bytes);
            context.estimated_bytes = bytes.try_into().unwrap_or(u32::MAX);
            demand
        }
        Err(error) => {
            let cause = format!("the body of the {name} request cannot be decoded: {error}");
            return Err(Execution::begin(&context, facts).close(cause));
        }
    };
    let call = ReceivedRequest { facts, body: frame };
    Ok(Accepted {
        handler,
        common: context,
        call,
        demand,
    })
}

/// Returns the memory that a request will need, and where to reserve it if that is much.
fn check_body(
    ctx: &NodeContext,
    api: &Api,
    body: &mut Bytes,
) -> Result<(usize, Option<Demand>), BadRequest> {
    // This body is one byte string, which only its receiver reads.
    if is_private(api.key) {
        return Ok((0, None));
    }
    let estimate = layout::check(
        api.key,
        ctx.version,
        body,
        ctx.node.budgets.limits.one_request_of_node,
    )?;
    let demand = (estimate.bytes > UNRESERVED_BYTES).then(|| demand(ctx, api, body, estimate));
    Ok((estimate.bytes, demand.transpose()?))
}

/// Chooses the holder to which the memory of a large request is charged. Requests between nodes
/// share one holder, and are exempt from the size limit for a client's request.
#[cold]
fn demand(
    ctx: &NodeContext,
    api: &Api,
    body: &[u8],
    estimate: Estimate,
) -> Result<Demand, BadRequest> {
    // A follower's id is the first field of its Fetch, and a tagged field from version 15 on. A
    // first byte below 0x80 means that the id is not negative.
    let is_of_follower = api.key == FETCH_KEY
        && (estimate.has_known_tags || (ctx.version < 15 && matches!(body, [0..0x80, ..])));
    let is_of_node = (is_of_follower || api.is_between_nodes(ctx.session.kind, ctx.version))
        && ctx.may_quietly(Operation::ClusterAction, Resource::Cluster);
    let budgets = &ctx.node.budgets;
    let holder = if is_of_node {
        Holder::NODES
    } else if estimate.bytes > budgets.limits.one_request {
        return Err(BadRequest::TooCostly);
    } else {
        budgets.memory.holder_of(&ctx.session)
    };
    Ok(Demand {
        holder,
        bytes: estimate.bytes,
    })
}

/// Returns `None` if no quota applies to a request. Those between nodes are exempt if their sender
/// may act as a node.
fn client_throttle(ctx: &NodeContext, api: &Api) -> Option<Arc<ClientThrottle>> {
    let limits = ctx.image().quotas.of_clients()?;
    let session = &ctx.session;
    let client_id = ctx.client_id.as_deref().unwrap_or_default();
    // Before a login every client is ANONYMOUS, so strangers could use up that user's quota for
    // all.
    if api.key == API_VERSIONS_KEY && ctx.awaits_login() {
        return None;
    }
    let rates = &ctx.node.client_rates;
    let quotas = rates.quotas_of(limits, session.principal.name(), client_id)?;
    let is_exempt = api.is_between_nodes(session.kind, ctx.version)
        && ctx.may(Operation::ClusterAction, Resource::Cluster);
    (!is_exempt).then(|| Arc::new(ClientThrottle::new(quotas, session.clone())))
}

/// Answers an ApiVersions request of an unsupported version. The response has version 0, which
/// every client can read (KIP-511).
fn unsupported_version_reply(
    api_versions: &Api,
    correlation_id: i32,
) -> Result<EncodedReply, CloseConnection> {
    let chunks = versions::unsupported_version_response(api_versions).encode_frame(
        correlation_id,
        0,
        u32::MAX,
    );
    chunks
        .map(EncodedReply::Now)
        .map_err(|error| CloseConnection::new(error.to_string()))
}
