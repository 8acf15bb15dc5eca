//! What the request handlers of a controller use.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use super::context::{NodeContext, NodeServices, wait_until_applied};
use barnabas_client::ControllerRoute;
use barnabas_controller::Controller;
use barnabas_controller::requests::Audited;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_quorum::PublishedImage;
use barnabas_security::acl::Operation;
use barnabas_state_machine::handle::{Handle, SendError};
use barnabas_state_machine::request::Request;

/// The services of a controller, whether it is active or not.
pub struct ControllerServices {
    pub node: Arc<NodeServices>,
    pub active: ActiveController,
    /// The metadata that the options and the broker of this node have applied.
    pub applied: watch::Receiver<PublishedImage>,
    /// Reaches the next active controller, for a request that ends the leadership of this node.
    pub route: ControllerRoute,
}

/// How a request has reached the controller.
pub enum RequestOrigin {
    Connection,
    /// This node has sent the request to itself.
    ThisNode,
    /// A broker has forwarded the request in an Envelope. A handler sets `was_inactive` if this
    /// controller is not active, and the broker then tries another one.
    Forwarded {
        was_inactive: Arc<AtomicBool>,
    },
}

/// The context of a request to a controller.
pub struct ControllerContext {
    pub controller: Arc<ControllerServices>,
    pub origin: RequestOrigin,
    pub common: NodeContext,
}

impl Deref for ControllerContext {
    type Target = NodeContext;

    fn deref(&self) -> &NodeContext {
        &self.common
    }
}

impl From<ControllerContext> for NodeContext {
    fn from(ctx: ControllerContext) -> Self {
        ctx.common
    }
}

impl ControllerContext {
    /// Refuses the request unless its sender may act as a node of the cluster.
    pub fn authorize_node(&self) -> Result<(), Refusal> {
        match self.origin {
            RequestOrigin::ThisNode => Ok(()),
            RequestOrigin::Connection | RequestOrigin::Forwarded { .. } => {
                self.authorize_on_cluster(Operation::ClusterAction)
            }
        }
    }

    /// Executes the request of a client, and logs its changes. A client of this node can read them
    /// afterwards.
    pub async fn send_to_controller<T, A>(&self, request: A) -> Result<T, Refusal>
    where
        A: Request<Controller, Response = Result<T, Refusal>>,
    {
        let reply = match self.origin {
            // A node requests only its internal topics, and logs the client that has caused them.
            RequestOrigin::ThisNode => self.controller.active.send(request).await,
            RequestOrigin::Connection | RequestOrigin::Forwarded { .. } => {
                self.controller.active.send_audited(self, request).await
            }
        };
        let reply = match reply {
            Err(refusal) if refusal.code == ErrorCode::NotController => Err(self.not_controller()),
            reply => reply,
        }?;
        if matches!(self.origin, RequestOrigin::Connection) {
            let end = *self.node.quorum.high_watermark().borrow();
            wait_until_applied(&self.controller.applied, end).await;
        }
        Ok(reply)
    }

    /// Returns a NOT_CONTROLLER refusal. For a forwarded request it also sets `was_inactive`, which
    /// gives the Envelope the same error.
    pub fn not_controller(&self) -> Refusal {
        if let RequestOrigin::Forwarded { was_inactive } = &self.origin {
            was_inactive.store(true, Ordering::Relaxed);
        }
        let message = match self.active_controller() {
            -1 => "No controller appears to be active.".to_owned(),
            id => format!("The active controller appears to be node {id}."),
        };
        Refusal::new(ErrorCode::NotController, message)
    }
}

/// Refuses a request with a timeout of 0 or less: to Kafka's controller it has expired already.
pub fn check_timeout(timeout_ms: i32) -> Result<(), Refusal> {
    if timeout_ms > 0 {
        return Ok(());
    }
    Err(ErrorCode::RequestTimedOut.into())
}

/// The state machine of this node's controller, which exists only while the node leads the quorum.
#[derive(Clone)]
pub struct ActiveController {
    active: watch::Receiver<Option<Handle<Controller>>>,
}

impl ActiveController {
    /// Creates a client that always uses the latest controller in a channel.
    pub fn new(handle: watch::Receiver<Option<Handle<Controller>>>) -> Self {
        Self { active: handle }
    }

    /// Sends a request, and waits until its result is committed.
    pub async fn send<T, A>(&self, request: A) -> Result<T, Refusal>
    where
        A: Request<Controller, Response = Result<T, Refusal>>,
    {
        let handle = self.active.borrow().clone();
        let handle = handle.ok_or(Refusal::from_code(ErrorCode::NotController))?;
        let response = handle.send(request.into_event()).await;
        let response = response.map_err(|error| match error {
            SendError::Stopped => Refusal::from_code(ErrorCode::NotController),
            SendError::Refused(code) => Refusal::from_code(code),
        })?;
        A::extract_response(response)
            .unwrap_or(Err(Refusal::from_code(ErrorCode::UnknownServerError)))
    }

    /// Like `send`, for the request of a client. The controller writes the changes to the audit log
    /// once they are committed, even if the client no longer waits.
    async fn send_audited<T, A>(&self, ctx: &ControllerContext, request: A) -> Result<T, Refusal>
    where
        A: Request<Controller, Response = Result<T, Refusal>>,
    {
        let requester = ctx.requester();
        let request = Box::new(request.into_event());
        let response = self.send(Audited { requester, request }).await;
        // The refusals of the request itself are within the response.
        if response
            .as_ref()
            .is_err_and(|it| it.code == ErrorCode::PolicyViolation)
        {
            ctx.report_refusal_to_store();
        }
        A::extract_response(*response?)
            .unwrap_or(Err(Refusal::from_code(ErrorCode::UnknownServerError)))
    }

    pub async fn wait_until_available(&mut self) {
        // The node owns the sender of this channel, so an error means that the node is stopping.
        let _ = self.active.wait_for(Option::is_some).await;
    }
}
