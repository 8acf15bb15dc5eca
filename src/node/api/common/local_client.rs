//! A client within the process of a broker, for requests that the active controller executes.
//!
//! The requests are forwarded like those of any client, so the controller checks, authorizes and
//! logs them. They need no listener and no login.

use std::sync::Arc;

use kafka_protocol::protocol::Request;

use super::context::{NodeContext, NodeServices};
use barnabas_client::{ControllerChannel, ControllerRoute};
use barnabas_os::per_worker::WorkerRef;
use barnabas_protocol::error::Refusal;
use barnabas_security::principal::Principal;
use barnabas_security::session::{ListenerKind, Session};

pub struct LocalClient {
    node: Arc<NodeServices>,
    channel: ControllerChannel,
    session: Arc<Session>,
    client_id: String,
}

impl LocalClient {
    pub fn new(
        node: Arc<NodeServices>,
        route: &ControllerRoute,
        principal: Principal,
        client_id: String,
    ) -> Self {
        let listener = &node.options.startup_config().endpoints.inter_broker;
        let session = Session::without_connection(listener, ListenerKind::Broker, principal);
        Self {
            channel: route.channel(),
            session: Arc::new(session),
            node,
            client_id,
        }
    }

    /// Returns the response once this broker has applied the changes of the request.
    pub async fn call<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, Refusal> {
        let metadata = WorkerRef::new(self.node.metadata.borrow().clone());
        let context = NodeContext {
            node: WorkerRef::new(self.node.clone()),
            session: self.session.clone(),
            api_name: "Envelope",
            version,
            client_id: Some(self.client_id.clone().into()),
            metadata,
            throttle: None,
            estimated_bytes: 0,
            amends_response: false,
        };
        context.forward_on(&self.channel, request, version).await
    }
}
