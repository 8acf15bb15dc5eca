//! Connections to the controller listeners of the other voters.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::shared::Shared;
use super::transport::{ResponseFuture, VoterTransport};
use crate::base::NodeId;
use crate::client::ConnectionPool;
use crate::protocol::voter::VoterMessageRequest;

/// A request gets the time limit of requests once more for each such number of bytes.
const BYTES_PER_TIMEOUT: usize = 2 << 20;

/// Keeps the connections open between requests: to a follower, a closed connection means that its
/// leader has stopped.
#[derive(Clone)]
pub(super) struct VoterConnections {
    shared: Arc<Shared>,
    pool: Arc<ConnectionPool>,
}

impl VoterConnections {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let pool = ConnectionPool::new(
            shared.settings.connector.clone(),
            shared.settings.client_id(),
        )
        .into();
        Self { shared, pool }
    }

    /// Closes the connections, so that the followers of this node elect another leader at once.
    pub(super) fn close(&self) {
        self.pool.close();
    }

    async fn send(self, voter: NodeId, message: Bytes) -> io::Result<Bytes> {
        let address = self.shared.voter_address(voter);
        let address = address.ok_or_else(|| io::Error::other("its address is not known"))?;
        let factor = u32::try_from(1 + message.len() / BYTES_PER_TIMEOUT).unwrap_or(1);
        let timeout = self.shared.settings.timeouts.request * factor;
        let response = self
            .pool
            .call(voter, &address, &VoterMessageRequest(message), timeout)
            .await;
        let response = response.map_err(io::Error::other)?;
        match response.error_code {
            0 => Ok(response.content),
            _ => Err(io::Error::other(String::from_utf8_lossy(&response.content))),
        }
    }
}

impl VoterTransport for VoterConnections {
    fn send_request(&self, voter: NodeId, message: Bytes) -> ResponseFuture {
        Box::pin(self.clone().send(voter, message))
    }
}
