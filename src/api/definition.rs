//! What the table of APIs says about each of them.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, FetchRequest, GetTelemetrySubscriptionsRequest,
    PushTelemetryRequest, WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::Request;

use super::context::RequestContext;
use super::controller::ControllerContext;
use super::faults::ClientApi;
use super::serve::{ReceivedRequest, ReplyFuture};
use crate::protocol::chunk::Chunks;
use crate::protocol::error::Refusal;
use crate::protocol::header::RequestPrefix;
use crate::protocol::voter::VoterMessageRequest;
use crate::security::session::ListenerKind;

/// One Kafka API: its versions, where it is served, and its handler.
pub(super) struct Api {
    pub(super) key: i16,
    pub(super) request_type: &'static str,
    pub(super) min: i16,
    pub(super) max: i16,
    /// The lowest version that ApiVersions reports; it may be lower than `min`.
    pub(super) advertised_min: i16,
    pub(super) pipelining: Pipelining,
    pub(super) is_flexible: fn(i16) -> bool,
    pub(super) handlers: Handlers,
    /// Decodes the body of a request, and encodes its refusal.
    pub(super) refuse: fn(RequestPrefix, &Bytes, &Refusal) -> Option<Chunks>,
    /// Decodes bytes as a request and encodes its refusal; false if the bytes are no request.
    #[cfg(test)]
    pub(super) refuses: fn(&[u8], i16) -> bool,
}

impl Api {
    /// Whether ApiVersions lists this API on a kind of listener.
    pub(super) fn is_listed_on(&self, kind: ListenerKind) -> bool {
        match kind {
            ListenerKind::Broker => self.handlers.broker.is_some(),
            ListenerKind::Controller => {
                self.handlers.controller.is_some() && self.key != VoterMessageRequest::KEY
            }
        }
    }

    /// Whether this API serves clients that push their metrics.
    pub(super) fn is_telemetry(&self) -> bool {
        [
            GetTelemetrySubscriptionsRequest::KEY,
            PushTelemetryRequest::KEY,
        ]
        .contains(&self.key)
    }

    /// Whether only nodes send this request to a kind of listener.
    pub(super) fn is_between_nodes(&self, kind: ListenerKind, version: i16) -> bool {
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

    pub(super) fn name(&self) -> &'static str {
        let name = self.request_type;
        name.strip_suffix("Request").unwrap_or(name)
    }
}

pub(super) const METADATA_KEY: i16 = 3;
pub(super) const API_VERSIONS_KEY: i16 = 18;
/// The APIs of the share coordinator.
const SHARE_STATE_KEYS: RangeInclusive<i16> = 83..=87;

/// Finds an API in a table that is sorted by key.
pub(super) fn find_api(apis: &[Api], key: i16) -> Option<&Api> {
    let index = apis.binary_search_by_key(&key, |api| api.key).ok()?;
    Some(&apis[index])
}

pub(super) type Handler<C> = fn(C, ReceivedRequest) -> ReplyFuture;

/// The handlers of an API on the listeners of a broker and of a controller.
pub(super) struct Handlers {
    pub(super) broker: Option<Handler<RequestContext>>,
    pub(super) controller: Option<Handler<ControllerContext>>,
    /// The broker's handler once more, for injected faults; `None` if the API is exempt from them.
    pub(super) of_clients: Option<ClientApi>,
    /// Whether the controller executes the request when it arrives in an Envelope.
    pub(super) is_forwarded: bool,
}

/// Whether later requests of a connection are executed while the response to this one is pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pipelining {
    Never,
    /// Only if the request is small, since a pending request keeps its partitions in memory.
    IfSmall,
    Always,
}

/// The largest request body for [`Pipelining::IfSmall`].
const SMALL_BYTES: usize = 64 << 10;

impl Pipelining {
    pub(super) fn allows(self, body: &Bytes) -> bool {
        match self {
            Self::Never => false,
            Self::IfSmall => body.len() <= SMALL_BYTES,
            Self::Always => true,
        }
    }
}
