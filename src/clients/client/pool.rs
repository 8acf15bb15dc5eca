//! Connections to other nodes that stay open between requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::call::{AnyCall, Call, Callable, Exchange};
use super::connection::Connection;
use super::error::ClientError;
use super::node::{HostAndPort, NodeConnector};
use barnabas_base::NodeId;

/// Each request has a connection for itself, so one that waits delays no other.
pub struct ConnectionPool {
    connector: NodeConnector,
    client_id: String,
    nodes: Mutex<BTreeMap<NodeId, Arc<NodeConnections>>>,
}

struct NodeConnections {
    idle: Mutex<Vec<Connection>>,
    /// Limits the requests in flight to this node, and thus its connections, to `CONNECTIONS_MAX`.
    permits: Semaphore,
}

impl ConnectionPool {
    /// The most connections to one node. Further requests wait for one of them.
    pub const CONNECTIONS_MAX: usize = 32;

    pub fn new(connector: NodeConnector, client_id: String) -> Self {
        Self {
            connector,
            client_id,
            nodes: Mutex::default(),
        }
    }

    pub fn listener_name(&self) -> &str {
        self.connector.listener_name()
    }

    /// Sends a request once, in the newest common version if the node lists its API.
    pub async fn call<R: Callable>(
        &self,
        node: NodeId,
        address: &HostAndPort,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, ClientError> {
        let mut call = Call::new(request);
        self.exchange(node, address, &mut call, timeout).await?;
        Ok(call.into_response())
    }

    fn exchange<'a>(
        &'a self,
        node: NodeId,
        address: &'a HostAndPort,
        call: &'a mut dyn AnyCall,
        timeout: Duration,
    ) -> Exchange<'a> {
        Box::pin(async move {
            let connections = self.connections_to(node);
            let _permit = connections.permits.acquire().await;
            let connection = self.take(&connections, address, timeout).await?;
            connections.exchange(connection, call).await
        })
    }

    /// Like `call`, but sends nothing and returns `None` if the node supports the API `Other`.
    pub async fn call_unless_listed<R: Callable, Other: Request>(
        &self,
        node: NodeId,
        address: &HostAndPort,
        request: &R,
        timeout: Duration,
    ) -> Result<Option<R::Response>, ClientError> {
        let connections = self.connections_to(node);
        let _permit = connections.permits.acquire().await;
        let connection = self.take(&connections, address, timeout).await?;
        if connection.version_of::<Other>().is_some() {
            connections.idle.lock().push(connection);
            return Ok(None);
        }
        let mut call = Call::new(request);
        connections.exchange(connection, &mut call).await?;
        Ok(Some(call.into_response()))
    }

    /// Takes an idle connection that is still open, or opens a new one.
    async fn take(
        &self,
        connections: &NodeConnections,
        address: &HostAndPort,
        timeout: Duration,
    ) -> Result<Connection, ClientError> {
        let mut connection = match connections.take_open() {
            Some(connection) => connection,
            None => {
                self.connector
                    .connect(&address.host, address.port, &self.client_id, timeout)
                    .await?
            }
        };
        connection.set_timeout(timeout);
        Ok(connection)
    }

    /// Closes the connections to one node, each after its current request.
    pub fn disconnect(&self, node: NodeId) {
        self.nodes.lock().remove(&node);
    }

    /// Closes all connections, each after its current request.
    pub fn close(&self) {
        self.nodes.lock().clear();
    }

    fn connections_to(&self, node: NodeId) -> Arc<NodeConnections> {
        let new = || {
            Arc::new(NodeConnections {
                idle: Mutex::default(),
                permits: Semaphore::new(Self::CONNECTIONS_MAX),
            })
        };
        self.nodes.lock().entry(node).or_insert_with(new).clone()
    }
}

impl NodeConnections {
    /// Sends a request, and keeps the connection if it gets a response.
    async fn exchange(
        &self,
        mut connection: Connection,
        call: &mut dyn AnyCall,
    ) -> Result<(), ClientError> {
        let own = call.versions();
        let version = connection.common_version(call.api_key(), own);
        connection
            .exchange(call, version.unwrap_or(own.min))
            .await?;
        self.idle.lock().push(connection);
        Ok(())
    }

    /// Takes an idle connection. Connections that the peer has closed are dropped, so that no
    /// request is lost on one.
    fn take_open(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        while idle.pop_if(Connection::is_closed).is_some() {}
        idle.pop()
    }
}
