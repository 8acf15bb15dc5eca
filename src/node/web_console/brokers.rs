//! Sends the console's work to brokers on behalf of the logged-in user. A `Task` is a Kafka request
//! or a question that only the console asks. The broker of this process executes it directly, and
//! other brokers get it over the inter-broker listener (`api/dispatch/console`).

use std::borrow::Cow;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;

use barnabas_api_common::context::{BrokerServices, NodeServices};
use barnabas_api_dispatch::console::{self, Task};
use barnabas_base::NodeId;
use barnabas_client::{ClientError, ClusterOptions, ControllerChannel, Relay, Security};
use barnabas_coordinator::leaders::LeaderConnections;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::session::Caller;

/// The client id in logs and for quotas.
const CLIENT_ID: &str = "barnabas-console";
/// The bootstrap address of the console's clients. No broker has it: requests to it go to the
/// broker in `Brokers::first`.
const ANY_BROKER: (&str, u16) = ("127.0.0.1", 0);

/// What the node of a console can do itself.
pub enum Role {
    Broker(Weak<BrokerServices>),
    /// A controller without a broker, with its way to the active controller.
    Controller(Box<ControllerChannel>),
}

pub(crate) struct Brokers {
    /// A stopped node must release its directories, even if a request of the page is still open.
    pub(crate) node: Weak<NodeServices>,
    pub(crate) role: Role,
    pub(crate) others: LeaderConnections,
    /// The broker for the requests that any one can execute: the own one, or that of `first_broker`.
    pub(crate) first: AtomicI32,
}

impl Brokers {
    pub(crate) fn node(&self) -> Result<Arc<NodeServices>, Refusal> {
        self.node.upgrade().ok_or_else(stopped)
    }

    pub(crate) fn image(&self) -> Result<Arc<MetadataImage>, Refusal> {
        Ok(self.node()?.metadata.borrow().image.clone())
    }

    /// Has the broker `node` execute a task with the permissions of `caller`, and returns its
    /// answer.
    pub(crate) async fn ask(
        &self,
        node: NodeId,
        caller: &Caller,
        task: Task,
    ) -> Result<Bytes, Refusal> {
        if let Role::Broker(own) = &self.role
            && node == self.node()?.node_id
        {
            let own = own.upgrade().ok_or_else(stopped)?;
            return console::execute(own, caller, task).await;
        }
        let message = console::encode(node, caller, &task);
        let response = self.others.try_call(node, &message).await;
        let response = response.ok_or_else(|| self.missing_address_refusal(node))?;
        let response = response.map_err(|why| {
            let state = if matches!(why, ClientError::Disconnected { .. }) {
                "has stopped, expects TLS or a login, or is of a release without a console"
            } else {
                "cannot be used"
            };
            unavailable(format!("broker {node} {state}: {why}"))
        })?;
        ErrorCode::check(response.error_code).map_err(|code| {
            self.others.record_refusal(node);
            let why = if code == ErrorCode::ClusterAuthorizationFailed {
                "the principal of the node that serves this page lacks ClusterAction or Alter \
                 on the cluster"
                    .to_owned()
            } else {
                String::from_utf8_lossy(&response.content).into_owned()
            };
            Refusal::new(code, format!("broker {node} refuses: {why}"))
        })?;
        Ok(response.content)
    }

    fn missing_address_refusal(&self, node: NodeId) -> Refusal {
        let why = if self.image().is_ok_and(|it| it.is_alive(node)) {
            "lacks the listener of this node's inter.broker.listener.name"
        } else {
            "is fenced"
        };
        unavailable(format!("broker {node} {why}"))
    }

    /// Sends a request of a client to the broker at this address.
    async fn send(
        &self,
        address: (&str, u16),
        caller: &Caller,
        request: Bytes,
    ) -> Result<Bytes, Refusal> {
        if let Role::Controller(channel) = &self.role
            && console::changes_metadata(&request)
        {
            return console::forward(self.node()?, channel, caller, request).await;
        }
        let broker = match address {
            ANY_BROKER => NodeId(self.first.load(Ordering::Relaxed)),
            _ => self.at(address)?,
        };
        self.ask(broker, caller, Task::Request(request)).await
    }

    /// The brokers that are not fenced.
    pub(crate) fn alive(&self) -> Vec<NodeId> {
        let ids = |image: Arc<MetadataImage>| image.alive_brokers().map(|it| it.id).collect();
        self.image().map(ids).unwrap_or_default()
    }

    /// The options of a client whose requests the brokers execute as those of `caller`.
    pub(crate) fn client_options(
        self: &Arc<Self>,
        caller: &Caller,
        timeout: Duration,
    ) -> ClusterOptions {
        ClusterOptions {
            bootstrap_servers: format!("{}:{}", ANY_BROKER.0, ANY_BROKER.1),
            security: Security {
                relay: Some(Arc::new(UserRelay(self.clone(), caller.clone()))),
                ..Security::default()
            },
            client_id: CLIENT_ID.to_owned(),
            request_timeout: timeout,
            api_timeout: timeout,
        }
    }

    /// The broker that advertises this address on the inter-broker listener.
    fn at(&self, (host, port): (&str, u16)) -> Result<NodeId, Refusal> {
        let node = self.node()?;
        let listener = &node.options.startup_config().endpoints.inter_broker;
        let image = self.image()?;
        let brokers = image.all_broker_addresses(listener);
        let brokers = brokers.filter(|it| it.port == port && it.host == host);
        // A fenced broker may have left its address to another one.
        let (fenced, running): (Vec<_>, Vec<_>) = brokers.partition(|it| it.fenced);
        match (&running[..], &fenced[..]) {
            ([broker], _) | ([], [broker, ..]) => Ok(broker.id),
            ([], []) => Err(unavailable("no broker has this address")),
            // The figures of one would be shown as those of both.
            ([one, other, ..], _) => Err(unavailable(format!(
                "brokers {} and {} advertise the same address; check advertised.listeners",
                one.id, other.id
            ))),
        }
    }
}

pub(crate) fn unavailable(why: impl Into<Cow<'static, str>>) -> Refusal {
    Refusal::new(ErrorCode::BrokerNotAvailable, why)
}

fn stopped() -> Refusal {
    unavailable("The node has stopped.")
}

/// Replaces the sockets of an admin client: it passes each request to `Brokers::send` as this user.
struct UserRelay(Arc<Brokers>, Caller);

impl Relay for UserRelay {
    fn exchange(
        self: Arc<Self>,
        (host, port): (String, u16),
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        Box::pin(async move {
            let Self(brokers, caller) = &*self;
            let response = brokers.send((&host, port), caller, request).await;
            response.map_err(|why| io::Error::other(why.message_or_default().to_owned()))
        })
    }
}

impl fmt::Debug for UserRelay {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.1.fmt(out)
    }
}
