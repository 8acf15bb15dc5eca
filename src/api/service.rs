//! The entries through which requests reach the handlers: from listeners, and from the node itself.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::context::{BrokerServices, NodeServices};
use super::controller::{ControllerServices, RequestOrigin};
use super::definition::find_api;
use super::dispatch::{
    call_broker, call_broker_immediately, call_controlled_broker, call_controller,
};
use super::faults::selection::ApiCatalog;
use super::faults::{BrokerControls, RequestControls};
use super::serve::{self, ReplyFuture};
use super::table::APIS;
use super::workers::BrokerHandles;
use crate::client::LocalController;
use crate::net::registry::Connections;
use crate::net::{Received, Replies, Service};
use crate::protocol::chunk::Chunks;
use crate::protocol::error::Refusal;
use crate::protocol::header::{self, RequestPrefix};
use crate::security::principal::Principal;
use crate::security::quota::limits::AddressLimits;
use crate::security::session::{ListenerKind, Session};

/// Passes each request to the handler of its API in one role of the node.
pub(crate) enum ApiDispatcher {
    Broker(BrokerHandles),
    /// A broker of `barnabas dev`, with injected faults and a journal.
    ControlledBroker(BrokerHandles, Arc<BrokerControls>),
    Controller(Arc<ControllerServices>),
}

impl ApiDispatcher {
    pub(crate) fn for_broker(broker: &Arc<BrokerServices>) -> Self {
        Self::Broker(BrokerHandles::new(broker))
    }

    pub(crate) fn for_controlled_broker(
        broker: &Arc<BrokerServices>,
        requests: Arc<RequestControls>,
        connections: Arc<Connections>,
    ) -> Self {
        let controls = Arc::new(BrokerControls {
            requests,
            connections,
        });
        Self::ControlledBroker(BrokerHandles::new(broker), controls)
    }

    fn node(&self) -> &NodeServices {
        match self {
            Self::Broker(broker) | Self::ControlledBroker(broker, _) => &broker.services().node,
            Self::Controller(controller) => &controller.node,
        }
    }
}

impl Service for ApiDispatcher {
    fn frame_limit(&self) -> usize {
        let config = self.node().options.startup_config();
        usize::try_from(config.socket_request_max_bytes).unwrap_or(0)
    }

    fn address_limits(&self) -> Arc<AddressLimits> {
        self.node().metadata.borrow().image.quotas.of_addresses()
    }

    fn call(&self, session: &Arc<Session>, frame: Bytes) -> ReplyFuture {
        match self {
            Self::Broker(broker) => call_broker(APIS, broker, session, frame),
            Self::ControlledBroker(broker, controls) => {
                call_controlled_broker(APIS, (broker, controls), session, frame)
            }
            Self::Controller(controller) => {
                call_controller(APIS, controller, session, RequestOrigin::Connection, frame)
            }
        }
    }

    fn call_immediately(
        &self,
        session: &Arc<Session>,
        received: Received<'_>,
        replies: Replies<'_>,
    ) -> Option<usize> {
        match self {
            Self::Broker(broker) => {
                call_broker_immediately(APIS, broker, session, received, replies)
            }
            // Requests that are executed in the read buffer would bypass rules and journal.
            Self::ControlledBroker(..) | Self::Controller(_) => None,
        }
    }

    fn refuse(&self, mut frame: Bytes, refusal: &Refusal) -> Option<Chunks> {
        let prefix = RequestPrefix::parse(&frame)?;
        let api = find_api(APIS, prefix.api_key);
        let api = api.filter(|api| (api.min..=api.max).contains(&prefix.api_version))?;
        header::strip_request_header(&mut frame, (api.is_flexible)(prefix.api_version)).ok()?;
        (api.refuse)(prefix, &frame, refusal)
    }
}

/// Creates the rules and the journal for the nodes of one process.
pub(crate) fn new_request_controls() -> Arc<RequestControls> {
    let apis = APIS.iter();
    let apis = apis.map(|api| (api.name(), api.handlers.of_clients.map(|it| it.parts)));
    Arc::new(RequestControls::new(ApiCatalog::new(apis)))
}

/// Passes the requests of this node to the handlers of its own controller.
pub(crate) struct LocalDispatcher {
    controller: Arc<ControllerServices>,
    session: Arc<Session>,
}

impl LocalDispatcher {
    pub(crate) fn new(controller: Arc<ControllerServices>, listener: &str) -> Self {
        let kind = ListenerKind::Controller;
        let session = Arc::new(Session::without_connection(
            listener,
            kind,
            Principal::ANONYMOUS,
        ));
        Self {
            controller,
            session,
        }
    }
}

impl LocalController for LocalDispatcher {
    fn execute(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let reply = call_controller(
            APIS,
            &self.controller,
            &self.session,
            RequestOrigin::ThisNode,
            request,
        );
        Box::pin(serve::response_bytes(reply))
    }
}
