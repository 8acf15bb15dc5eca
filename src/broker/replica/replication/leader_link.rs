//! The connections and fetch sessions of a fetcher with its leader.
//!
//! A leader holds a fetch until it has records, but the producers of a new partition cannot wait
//! for that. A request without a response ends its session, and a new session costs all partitions.
//! The held request is therefore *set aside*: it keeps its connection and its session, while the
//! new partitions are fetched on another connection without a session. They join the session as
//! soon as the held request returns.

use std::future::pending;
use std::sync::Arc;

use futures_util::future::{BoxFuture, MaybeDone};
use kafka_protocol::messages::FetchResponse;

use super::config::FetcherConfig;
use crate::changed_partitions::PartitionKey;
use barnabas_base::{DirectoryId, NodeId};
use barnabas_client::Callable;
use barnabas_client::{ClientError, Connection, NodeConnector};
use barnabas_protocol::follower_fetch::FollowerSession;

/// The process of a leader, and the number of a fetcher among those for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FetcherId {
    pub(super) leader: NodeId,
    pub(super) broker_epoch: i64,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) index: u32,
    /// The directory that has this fetcher to itself.
    pub(super) dir: Option<DirectoryId>,
}

/// A response, with the connection for the next request.
pub(super) type Outcome<T> = Result<(Connection, T), ClientError>;
/// A request on its way. Its connection closes when it is dropped.
pub(super) type Exchange<T> = BoxFuture<'static, Outcome<T>>;

pub(super) struct LeaderLink {
    target: Arc<Target>,
    /// `None` during a request.
    connection: Option<Connection>,
    /// The partitions of the next request.
    pub(super) session: FollowerSession,
    set_aside: Option<HeldRequest>,
}

/// All that is needed to connect to the leader.
struct Target {
    id: FetcherId,
    config: FetcherConfig,
    connector: NodeConnector,
}

/// A request that was set aside, with the session to which it belongs.
struct HeldRequest {
    session: FollowerSession,
    exchange: MaybeDone<Exchange<FetchResponse>>,
}

impl LeaderLink {
    pub(super) fn new(id: FetcherId, config: FetcherConfig, connector: NodeConnector) -> Self {
        Self {
            target: Arc::new(Target {
                id,
                config,
                connector,
            }),
            connection: None,
            session: FollowerSession::default(),
            set_aside: None,
        }
    }

    pub(super) fn send<R>(&mut self, request: R, version: i16) -> Exchange<R::Response>
    where
        R: Callable + Send + 'static,
    {
        let target = self.target.clone();

        // The future owns the connection, and returns it with the response. If the request is
        // abandoned, the connection closes with it, so a late response cannot be taken for that of
        // the next request.
        let connection = self.connection.take();
        Box::pin(async move {
            let mut connection = match connection {
                Some(connection) => connection,
                None => {
                    let Target {
                        id,
                        config,
                        connector,
                    } = &*target;
                    let client = format!("broker-{}-fetcher-{}", config.fetch.follower, id.index);
                    Box::pin(connector.connect(&id.host, id.port, &client, config.timeout)).await?
                }
            };
            let response = connection.call_up_to(&request, version).await?;
            Ok((connection, response))
        })
    }

    /// Ends an exchange. After a failure, the next request opens a new connection and session.
    pub(super) fn finish<T>(&mut self, outcome: Outcome<T>) -> Result<T, ClientError> {
        let (connection, response) = outcome.inspect_err(|_| self.disconnect())?;
        self.connection = Some(connection);
        Ok(response)
    }

    pub(super) fn disconnect(&mut self) {
        self.connection = None;
        self.session.reset();
    }

    /// Leaves a request to its leader. Requests have no session until [`Self::resume`].
    pub(super) fn set_aside(&mut self, exchange: Exchange<FetchResponse>) {
        let session = std::mem::replace(&mut self.session, FollowerSession::sessionless());
        self.set_aside = Some(HeldRequest {
            session,
            exchange: MaybeDone::Future(exchange),
        });
    }

    pub(super) fn has_set_aside(&self) -> bool {
        self.set_aside.is_some()
    }

    /// Whether the partition waits for the request that was set aside.
    pub(super) fn is_set_aside(&self, key: PartitionKey) -> bool {
        self.set_aside
            .as_ref()
            .is_some_and(|it| it.session.contains(key))
    }

    /// Waits until a request that was set aside has ended.
    pub(super) async fn wait_for_set_aside(&mut self) {
        match &mut self.set_aside {
            Some(HeldRequest { exchange, .. }) => exchange.await,
            None => pending().await,
        }
    }

    /// Returns to the session if its request has ended, and returns the outcome of that request.
    /// `displaced` gets the partitions that were fetched meanwhile, which the session lacks.
    pub(super) fn resume(
        &mut self,
        displaced: &mut impl Extend<PartitionKey>,
    ) -> Option<Outcome<FetchResponse>> {
        let exchange = &mut self.set_aside.as_mut()?.exchange;
        let outcome = std::pin::Pin::new(exchange).take_output()?;
        self.restore_session(displaced);
        Some(outcome)
    }

    /// Removes a partition from all requests from now on.
    pub(super) fn remove(&mut self, key: PartitionKey) {
        self.session.remove(key);
        if let Some(HeldRequest { session, .. }) = &mut self.set_aside {
            session.remove(key);
        }
    }

    /// Makes the leader send the offsets of a partition, even if its session counts them as sent.
    /// `displaced` is as in [`Self::resume`].
    pub(super) fn refresh(&mut self, key: PartitionKey, displaced: &mut impl Extend<PartitionKey>) {
        if self
            .set_aside
            .as_ref()
            .is_some_and(|it| it.session.leader_has(key))
        {
            self.restore_session(displaced);
        }
        if self.session.leader_has(key) {
            self.session.reset();
        }
    }

    fn restore_session(&mut self, displaced: &mut impl Extend<PartitionKey>) {
        if let Some(HeldRequest { session, .. }) = self.set_aside.take() {
            displaced.extend(std::mem::replace(&mut self.session, session).partitions());
        }
    }
}
