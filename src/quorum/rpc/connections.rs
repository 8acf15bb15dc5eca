//! Connections to the controller listeners of the other voters.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::peers::{RequestError, ResponseFuture, VoterTransport};
use crate::base::NodeId;
use crate::client::ConnectionPool;
use crate::protocol::voter::{VoterMessageRequest, VoterMessageResponse};
use crate::quorum::shared::Shared;

/// Keeps the connections open between requests: to a follower, a closed connection means that its
/// leader has stopped.
#[derive(Clone)]
pub(crate) struct VoterConnections {
    shared: Arc<Shared>,
    pool: Arc<ConnectionPool>,
}

impl VoterConnections {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let pool = ConnectionPool::new(
            shared.settings.connector.clone(),
            shared.settings.client_id(),
        )
        .into();
        Self { shared, pool }
    }

    /// Closes the connections, so that the followers of this node elect another leader at once.
    pub(crate) fn close(&self) {
        self.pool.close();
    }

    async fn send(
        self,
        voter: NodeId,
        message: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        let address = self.shared.voter_address(voter);
        let address = address.ok_or_else(|| RequestError::failed("its address is not known"))?;
        let response = self
            .pool
            .call(voter, &address, &VoterMessageRequest(message), timeout)
            .await;
        let content = response.map_err(RequestError::failed).and_then(content_of);
        if content.is_err() {
            let (addresses, all) = (&self.shared.addresses, self.shared.addresses_of(voter));
            addresses.send_if_modified(|learned| learned.record_failure(voter, &address, &all));
        }
        content
    }
}

/// The message in a response, or the reason for its refusal.
pub(crate) fn content_of(response: VoterMessageResponse) -> Result<Bytes, RequestError> {
    match response.error_code {
        0 => Ok(response.content),
        _ => Err(RequestError::Refused(
            String::from_utf8_lossy(&response.content).replace(char::is_control, " "),
        )),
    }
}

impl VoterTransport for VoterConnections {
    fn send_request(&self, voter: NodeId, message: Bytes, timeout: Duration) -> ResponseFuture {
        Box::pin(self.clone().send(voter, message, timeout))
    }

    fn disconnect(&self, voter: NodeId) {
        self.pool.disconnect(voter);
    }
}
