//! Connections to the controller listeners of the other voters.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kafka_protocol::messages::VoteRequest;

use super::kafka::KafkaVoter;
use super::peers::{RequestError, ResponseFuture, VoterTransport};
use crate::shared::Shared;
use barnabas_base::NodeId;
use barnabas_client::{ConnectionPool, HostAndPort};
use barnabas_os::clock;
use barnabas_protocol::private_apis::{PrivateResponse, VoterMessageRequest};

/// How long a stopping leader tries to reach the voters that run Apache Kafka.
const END_EPOCH_TIMEOUT: Duration = Duration::from_millis(500);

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

    /// Sends EndQuorumEpoch to the followers that run Apache Kafka, so that they too elect another
    /// leader at once. They do not react to a closed connection.
    pub(crate) async fn end_epoch(&self, epoch: i32) {
        let voters = self.shared.kafka_voters.ids().into_iter();
        let requests = voters.map(|id| async move {
            let address = self.shared.voter_address(id)?;
            let voter = self.kafka_voter(id, &address, END_EPOCH_TIMEOUT);
            voter.end_epoch(epoch).await.ok()
        });
        // A voter without the request stands for election after its fetch timeout.
        let _ = clock::timeout(END_EPOCH_TIMEOUT, join_all(requests)).await;
    }

    fn kafka_voter<'a>(
        &'a self,
        id: NodeId,
        address: &'a HostAndPort,
        timeout: Duration,
    ) -> KafkaVoter<'a> {
        KafkaVoter {
            shared: &self.shared,
            pool: &self.pool,
            id,
            address,
            timeout,
        }
    }

    /// Sends a request to the current address of a voter. After a failure, the next request tries
    /// another of its addresses.
    async fn send(
        self,
        voter: NodeId,
        message: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        let address = self.shared.voter_address(voter);
        let address = address.ok_or_else(|| RequestError::failed("its address is not known"))?;
        let content = self.send_to(voter, &address, message, timeout).await;
        if content.is_err() {
            let addresses = &self.shared.addresses;
            let all = self.shared.addresses_of(voter);
            addresses.send_if_modified(|learned| learned.record_failure(voter, &address, &all));
        }
        content
    }

    /// Sends a request in the protocol of its receiver. Only Apache Kafka lists the API Vote.
    async fn send_to(
        &self,
        voter: NodeId,
        address: &HostAndPort,
        message: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        let request = VoterMessageRequest(message);
        let pool = &self.pool;
        let response = pool.call_unless_listed::<_, VoteRequest>(voter, address, &request, timeout);
        if let Some(response) = response.await.map_err(RequestError::failed)? {
            self.shared.kafka_voters.remove(voter);
            return content_of(response);
        }
        self.shared.kafka_voters.insert(voter, 0);
        let voter = self.kafka_voter(voter, address, timeout);
        Box::pin(voter.send(&request.0)).await
    }
}

/// The message in a response, or the reason for its refusal.
pub(crate) fn content_of(response: PrivateResponse) -> Result<Bytes, RequestError> {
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
