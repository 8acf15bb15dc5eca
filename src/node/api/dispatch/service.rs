//! The entries through which requests reach the handlers: from listeners, and from the node itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::dispatch::{
    call_broker, call_broker_immediately, call_controlled_broker, call_controller,
};
use super::route::find_route;
use super::workers::BrokerHandles;
use barnabas_api_common::context::{BrokerServices, NodeServices};
use barnabas_api_common::controller::{ControllerServices, RequestOrigin};
use barnabas_api_common::definition::{Interceptor, find_api};
use barnabas_api_common::serve::{self, ReplyFuture};
use barnabas_client::LocalController;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_net::activity::Activity;
use barnabas_net::memory_account::MemoryAccount;
use barnabas_net::{LargeFrame, Received, Replies, Route, Service};
use barnabas_protocol::chunk::Chunks;
use barnabas_protocol::error::Refusal;
use barnabas_protocol::header::{self, RequestPrefix};
use barnabas_security::principal::Principal;
use barnabas_security::quota::limits::AddressLimits;
use barnabas_security::session::{ListenerKind, Session};

/// Passes each request to the handler of its API in one role of the node.
pub struct ApiDispatcher {
    role: Role,
}

enum Role {
    Broker(BrokerHandles),
    /// A broker of `barnabas dev`, with injected faults and a journal.
    ControlledBroker(BrokerHandles, Arc<dyn Interceptor>),
    Controller(Arc<ControllerServices>),
}

impl ApiDispatcher {
    pub fn for_broker(
        broker: &Arc<BrokerServices>,
        interceptor: Option<Box<dyn Interceptor>>,
    ) -> Self {
        let handles = BrokerHandles::new(broker);
        let role = match interceptor {
            Some(interceptor) => Role::ControlledBroker(handles, interceptor.into()),
            None => Role::Broker(handles),
        };
        Self { role }
    }

    pub fn for_controller(controller: Arc<ControllerServices>) -> Self {
        let role = Role::Controller(controller);
        Self { role }
    }

    /// The memory of the requests of this role.
    pub fn memory(&self) -> Arc<MemoryAccount> {
        self.node().budgets.memory.clone()
    }

    fn node(&self) -> &NodeServices {
        match &self.role {
            Role::Broker(broker) | Role::ControlledBroker(broker, _) => &broker.services().node,
            Role::Controller(controller) => &controller.node,
        }
    }
}

impl Service for ApiDispatcher {
    fn frame_limit(&self) -> usize {
        self.node().budgets.frame_limit.load(Ordering::Relaxed)
    }

    /// Decides on a frame above `frame_limit`. On a broker, it first raises that limit to fit the
    /// largest batch that the broker's or any topic's options allow.
    fn review_frame(&self, size: usize) -> LargeFrame {
        let node = self.node();
        let options = self.node().options.current();
        let of_socket = options.config.socket_request_max_bytes.unsigned_abs() as usize;
        if size > of_socket || matches!(self.role, Role::Controller(_)) {
            return LargeFrame::Forbidden;
        }
        let image = node.metadata.borrow().image.clone();
        let topics = image.configs.of_type(ResourceType::Topic);
        let sizes = topics.filter_map(|it| it.1.get("max.message.bytes")?.trim().parse().ok());
        let of_broker = options.config.message_max_bytes.unsigned_abs() as usize;
        let limit = node
            .budgets
            .limits
            .frame_for_batch(sizes.fold(of_broker, usize::max));
        node.budgets.frame_limit.fetch_max(limit, Ordering::Relaxed);
        if size <= limit {
            LargeFrame::Allowed
        } else {
            LargeFrame::BeyondMemory
        }
    }

    fn address_limits(&self) -> Arc<AddressLimits> {
        self.node().metadata.borrow().image.quotas.of_addresses()
    }

    fn activity(&self) -> Option<&Activity> {
        Some(&self.node().activity)
    }

    fn route(&self, session: &Arc<Session>, received: &[u8]) -> Route {
        let broker = match &self.role {
            Role::Broker(it) | Role::ControlledBroker(it, _) => Some(&**it.services().broker),
            Role::Controller(_) => None,
        };
        find_route(self.node(), broker, session, received)
    }

    fn call(&self, session: &Arc<Session>, frame: Bytes) -> ReplyFuture {
        match &self.role {
            Role::Broker(broker) => call_broker(broker, session, frame),
            Role::ControlledBroker(broker, interceptor) => {
                call_controlled_broker(broker, interceptor.clone(), session, frame)
            }
            Role::Controller(controller) => {
                call_controller(controller, session, RequestOrigin::Connection, frame)
            }
        }
    }

    fn call_immediately(
        &self,
        session: &Arc<Session>,
        received: Received<'_>,
        replies: Replies<'_>,
    ) -> Option<usize> {
        match &self.role {
            Role::Broker(broker) => call_broker_immediately(broker, session, received, replies),
            // Requests that are executed in the read buffer would bypass rules and journal.
            Role::ControlledBroker(..) | Role::Controller(_) => None,
        }
    }

    fn refuse(&self, mut frame: Bytes, refusal: &Refusal) -> Option<Chunks> {
        let prefix = RequestPrefix::parse(&frame)?;
        let api = find_api(self.node().apis, prefix.api_key);
        let api = api.filter(|api| (api.min..=api.max).contains(&prefix.api_version))?;
        header::strip_request_header(&mut frame, (api.is_flexible)(prefix.api_version)).ok()?;
        (api.refuse)(prefix, &frame, refusal).ok()
    }
}

/// Passes the requests of this node to the handlers of its own controller.
pub struct LocalDispatcher {
    controller: Arc<ControllerServices>,
    session: Arc<Session>,
}

impl LocalDispatcher {
    pub fn new(controller: Arc<ControllerServices>, listener: &str) -> Self {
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
            &self.controller,
            &self.session,
            RequestOrigin::ThisNode,
            request,
        );
        Box::pin(serve::response_bytes(reply))
    }
}
