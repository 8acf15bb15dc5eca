//! The way to the brokers on behalf of a user. The own broker executes a task directly, and the others
//! get it over the listener between brokers (`api/console.rs`). A node that is only a controller sends
//! everything to others.

use std::borrow::Cow;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;

use barnabas_api::console::{self, Task};
use barnabas_api::context::{BrokerServices, NodeServices};
use barnabas_api::definition::Api;
use barnabas_base::NodeId;
use barnabas_base::order::OrderBy;
use barnabas_client::{ClusterOptions, ControllerChannel, Relay, Security};
use barnabas_coordinator::leaders::LeaderConnections;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::session::Caller;

/// The client id in logs and for quotas.
const CLIENT_ID: &str = "barnabas-console";
/// No broker has this address. It gets the requests that any broker can execute.
const ANY_BROKER: (&str, u16) = ("127.0.0.1", 0);

/// What the node of a console can do itself.
pub enum Role {
    Broker(Weak<BrokerServices>),
    /// A controller without a broker, with its way to the active controller.
    Controller(Box<ControllerChannel>),
}

pub(crate) struct Brokers {
    pub(crate) apis: &'static [Api],
    /// A stopped node must release its directories, even if a request of the page is still open.
    pub(crate) node: Weak<NodeServices>,
    pub(crate) role: Role,
    pub(crate) others: LeaderConnections,
    /// Where a controller begins its search for a broker that responds.
    pub(crate) preferred: AtomicI32,
}

impl Brokers {
    pub(crate) fn node(&self) -> Result<Arc<NodeServices>, Refusal> {
        self.node.upgrade().ok_or_else(stopped)
    }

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
            return console::execute(self.apis, own, caller, task).await;
        }
        let message = console::encode(node, caller, &task);
        let Some(response) = self.others.call(node, &message).await else {
            return Err(unavailable(format!(
                "broker {node} does not respond, refuses the login of this node, or is of a release \
                 without a console"
            )));
        };
        ErrorCode::check(response.error_code).map_err(|code| {
            self.others.record_refusal(node);
            let why = match code == ErrorCode::ClusterAuthorizationFailed {
                true => "the principal of the node that serves this page lacks ClusterAction or Alter on the cluster".to_owned(),
                false => String::from_utf8_lossy(&response.content).into_owned(),
            };
            Refusal::new(code, format!("broker {node} refuses: {why}"))
        })?;
        Ok(response.content)
    }

    /// Sends a request of a client to the broker at this address.
    async fn send(
        &self,
        address: (&str, u16),
        caller: &Caller,
        request: Bytes,
    ) -> Result<Bytes, Refusal> {
        if let Role::Controller(channel) = &self.role
            && console::changes_metadata(self.apis, &request)
        {
            return console::forward(self.node()?, channel, caller, request).await;
        }
        let task = Task::Request(request);
        match (address, &self.role) {
            (ANY_BROKER, Role::Controller(_)) => self.ask_any(caller, task).await,
            (ANY_BROKER, Role::Broker(_)) => {
                let own = self.node()?.node_id;
                self.ask(own, caller, task).await
            }
            _ => self.ask(self.at(address)?, caller, task).await,
        }
    }

    /// Asks the brokers in turn, until one executes the task. It must change nothing.
    async fn ask_any(&self, caller: &Caller, task: Task) -> Result<Bytes, Refusal> {
        let (mut ids, first) = (self.alive()?, self.preferred.load(Ordering::Relaxed));
        ids.order_by(|a, b| (a.0 < first, a).cmp(&(b.0 < first, b)));
        let mut refusal = unavailable("no broker runs");
        for id in ids {
            // If this broker hangs until the client gives up, the next request goes to another one.
            self.preferred
                .store(id.0.saturating_add(1), Ordering::Relaxed);
            match self.ask(id, caller, task.clone()).await {
                Ok(answer) => {
                    self.preferred.store(id.0, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(why) => refusal = why,
            }
        }
        Err(refusal)
    }

    /// The brokers that are not fenced.
    pub(crate) fn alive(&self) -> Result<Vec<NodeId>, Refusal> {
        let image = self.node()?.metadata.borrow().image.clone();
        Ok(Vec::from_iter(image.alive_brokers().map(|it| it.id)))
    }

    /// Fails with the way out if a controller has no broker to ask. A client would find that out only
    /// after many attempts, and log each.
    pub(crate) fn check_reachable(&self) -> Result<(), Refusal> {
        let Role::Controller(_) = self.role else {
            return Ok(());
        };
        let node = self.node()?;
        let listener = &node.options.startup_config().endpoints.inter_broker;
        let image = node.metadata.borrow().image.clone();
        if image.alive_brokers().next().is_none() {
            return Err(unavailable("No broker runs."));
        }
        match image.alive_broker_addresses(listener).next() {
            Some(_) => Ok(()),
            None => Err(unavailable(format!(
                "The brokers have no listener {listener}. Give this controller their \
                 inter.broker.listener.name, with its protocol and its credentials."
            ))),
        }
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

    fn at(&self, (host, port): (&str, u16)) -> Result<NodeId, Refusal> {
        let node = self.node()?;
        let listener = &node.options.startup_config().endpoints.inter_broker;
        let image = node.metadata.borrow().image.clone();
        let brokers = image.all_broker_addresses(listener);
        let brokers = brokers.filter(|it| it.port == port && it.host == host);
        // A fenced broker may have left its address to another one.
        let broker = brokers.min_by_key(|it| it.fenced).map(|it| it.id);
        broker.ok_or_else(|| unavailable("no broker has this address"))
    }
}

fn unavailable(why: impl Into<Cow<'static, str>>) -> Refusal {
    Refusal::new(ErrorCode::BrokerNotAvailable, why)
}

fn stopped() -> Refusal {
    unavailable("The node has stopped.")
}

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
