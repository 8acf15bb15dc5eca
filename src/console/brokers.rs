//! The way to the brokers on behalf of a user. The own broker executes a task directly, and the others
//! get it over the listener between brokers (`api/console.rs`).

use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;

use barnabas_api::console::{self, Task};
use barnabas_api::context::BrokerServices;
use barnabas_api::definition::Api;
use barnabas_base::NodeId;
use barnabas_client::{ClusterOptions, Relay, Security};
use barnabas_coordinator::leaders::LeaderConnections;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::session::Caller;

/// The client id in logs and for quotas.
const CLIENT_ID: &str = "barnabas-console";
/// No broker has this address, which stands for the own one.
const OWN_ADDRESS: &str = "127.0.0.1:0";

pub(crate) struct Brokers {
    pub(crate) apis: &'static [Api],
    /// A stopped broker must release its directories, even if a request of the page is still open.
    pub(crate) own: Weak<BrokerServices>,
    pub(crate) others: LeaderConnections,
}

impl Brokers {
    pub(crate) fn own(&self) -> Result<Arc<BrokerServices>, Refusal> {
        let stopped = || Refusal::new(ErrorCode::BrokerNotAvailable, "The broker has stopped.");
        self.own.upgrade().ok_or_else(stopped)
    }

    pub(crate) async fn ask(
        &self,
        node: NodeId,
        caller: &Caller,
        task: Task,
    ) -> Result<Bytes, Refusal> {
        let own = self.own()?;
        if node == own.node.node_id {
            return console::execute(self.apis, own, caller, task).await;
        }
        drop(own);
        let message = console::encode(node, caller, &task);
        let Some(response) = self.others.call(node, &message).await else {
            let why =
                format!("broker {node} does not respond, or is of a release without a console");
            return Err(Refusal::new(ErrorCode::BrokerNotAvailable, why));
        };
        ErrorCode::check(response.error_code).map_err(|code| {
            self.others.record_refusal(node);
            let why = match code == ErrorCode::ClusterAuthorizationFailed {
                true => "the principal of the broker that serves this page lacks ClusterAction or Alter on the cluster".to_owned(),
                false => String::from_utf8_lossy(&response.content).into_owned(),
            };
            Refusal::new(code, why)
        })?;
        Ok(response.content)
    }

    /// The options of a client whose requests the brokers execute as those of `caller`.
    pub(crate) fn client_options(
        self: &Arc<Self>,
        caller: &Caller,
        timeout: Duration,
    ) -> ClusterOptions {
        ClusterOptions {
            bootstrap_servers: OWN_ADDRESS.to_owned(),
            security: Security {
                relay: Some(Arc::new(UserRelay(self.clone(), caller.clone()))),
                ..Security::default()
            },
            client_id: CLIENT_ID.to_owned(),
            request_timeout: timeout,
            api_timeout: timeout,
        }
    }

    /// A broker that advertises no host reports one that depends on the client, so an unknown host
    /// means the own broker.
    fn at(&self, host: &str, port: u16) -> Result<NodeId, Refusal> {
        let node = &self.own()?.node;
        let listener = &node.options.startup_config().endpoints.inter_broker;
        let image = node.metadata.borrow().image.clone();
        let mut brokers = Vec::from_iter(image.all_broker_addresses(listener));
        brokers.retain(|it| it.port == port && it.host == host);
        // A fenced broker may have left its address to another one.
        let broker = brokers.iter().min_by_key(|it| it.fenced);
        Ok(broker.map_or(node.node_id, |it| it.id))
    }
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
            let asked = async {
                brokers
                    .ask(brokers.at(&host, port)?, caller, Task::Request(request))
                    .await
            };
            let response = asked.await;
            response.map_err(|why| io::Error::other(why.message_or_default().to_owned()))
        })
    }
}

impl fmt::Debug for UserRelay {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.1.fmt(out)
    }
}
