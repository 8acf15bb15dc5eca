//! What the table of APIs says about each of them.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, FetchRequest, GetTelemetrySubscriptionsRequest,
    PushTelemetryRequest, WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::{HeaderVersion, Request};

use super::context::RequestContext;
use super::controller::ControllerContext;
use super::serve::{NoRefusal, ReceivedRequest, ReplyFuture};
use barnabas_protocol::chunk::Chunks;
use barnabas_protocol::error::Refusal;
use barnabas_protocol::header::RequestPrefix;
use barnabas_protocol::private_apis::is_private;
use barnabas_security::session::ListenerKind;

/// One Kafka API: its versions, where it is served, and its handler.
#[derive(Clone, Copy)]
pub struct Api {
    pub key: i16,
    pub request_type: &'static str,
    pub min: i16,
    pub max: i16,
    /// The lowest version that ApiVersions reports; it may be lower than `min`.
    pub advertised_min: i16,
    pub pipelining: Pipelining,
    /// Whether the request only reads, so that `admit_repeatable` may execute it twice. The size of
    /// its response is known only after it has waited for a coordinator or a log.
    pub is_repeatable: bool,
    pub is_flexible: fn(i16) -> bool,
    pub handlers: Handlers,
    /// Decodes the body of a request, and encodes its refusal.
    pub refuse: fn(RequestPrefix, &Bytes, &Refusal) -> Result<Chunks, NoRefusal>,
}

impl Api {
    /// Whether ApiVersions lists this API on a kind of listener.
    pub fn is_listed_on(&self, kind: ListenerKind) -> bool {
        match kind {
            _ if is_private(self.key) => false,
            ListenerKind::Broker => self.handlers.broker.is_some(),
            ListenerKind::Controller => self.handlers.controller.is_some(),
        }
    }

    /// Whether this API serves clients that push their metrics.
    pub fn is_telemetry(&self) -> bool {
        [
            GetTelemetrySubscriptionsRequest::KEY,
            PushTelemetryRequest::KEY,
        ]
        .contains(&self.key)
    }

    /// Whether only nodes send this request to a kind of listener.
    pub fn is_between_nodes(&self, kind: ListenerKind, version: i16) -> bool {
        match kind {
            ListenerKind::Broker => {
                self.key == WriteTxnMarkersRequest::KEY
                    || SHARE_STATE_KEYS.contains(&self.key)
                    || (self.key == AddPartitionsToTxnRequest::KEY && version >= 4)
            }
            ListenerKind::Controller => {
                self.handlers.broker.is_none() || self.key == FetchRequest::KEY
            }
        }
    }

    pub fn name(&self) -> &'static str {
        let name = self.request_type;
        name.strip_suffix("Request").unwrap_or(name)
    }
}

pub const METADATA_KEY: i16 = 3;
pub const API_VERSIONS_KEY: i16 = 18;
/// The APIs of the share coordinator.
const SHARE_STATE_KEYS: RangeInclusive<i16> = 83..=87;

/// Whether a version of a request has tagged fields and compact lengths (KIP-482).
pub fn is_flexible<R: HeaderVersion>(version: i16) -> bool {
    R::header_version(version) >= 2
}

/// Finds an API in a table that is sorted by key.
pub fn find_api(apis: &[Api], key: i16) -> Option<&Api> {
    let index = apis.binary_search_by_key(&key, |api| api.key).ok()?;
    Some(&apis[index])
}

/// Starts the execution of a request in the context `C` of a broker or a controller.
pub type Handler<C> = fn(C, ReceivedRequest) -> ReplyFuture;

/// Gets the requests of clients in place of their handlers, on a broker of `barnabas dev`.
pub trait Interceptor: Send + Sync {
    /// Executes a request, or passes it on to `handler`.
    fn intercept(
        &self,
        context: RequestContext,
        call: ReceivedRequest,
        handler: Handler<RequestContext>,
    ) -> ReplyFuture;
}

/// The handlers of an API on the listeners of a broker and of a controller.
#[derive(Clone, Copy)]
pub struct Handlers {
    pub broker: Option<Handler<RequestContext>>,
    pub controller: Option<Handler<ControllerContext>>,
    /// Whether the controller executes the request when it arrives in an Envelope.
    pub is_forwarded: bool,
}

/// Whether later requests of a connection are executed while the response to this one is pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pipelining {
    Never,
    /// Only if the request is small, since a pending request keeps its partitions in memory.
    IfSmall,
    Always,
}

/// The largest estimated memory of a request that `Pipelining::IfSmall` treats as small.
const SMALL_BYTES: usize = 16 << 10;

impl Pipelining {
    pub fn allows(self, memory_bytes: usize) -> bool {
        match self {
            Self::Never => false,
            Self::IfSmall => memory_bytes <= SMALL_BYTES,
            Self::Always => true,
        }
    }
}
