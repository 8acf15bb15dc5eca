//! openraft's network, which passes its requests to the clients of `transport`.
//!
//! openraft sends the heartbeats and the appends for a voter from two tasks. Here they share one
//! client. So a heartbeat carries all that the voter has acknowledged, by which that notices an
//! older disk. No heartbeat is sent while an append is under way or keeps failing. Its success would
//! hide that the voter stores nothing, and a leader that cannot commit would never resign.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::OptionalSend;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use tokio::sync::Mutex;

use super::entry::RaftTypes;
use super::state_machine::RaftSnapshot;
use super::transport::VoterClient;
use super::vote::Vote;
use crate::rpc::peers::{Peers, RequestError};
use crate::storage::members::Member;
use crate::storage::snapshot::SnapshotId;
use barnabas_base::NodeId;

pub(crate) struct Network {
    peers: Peers,
    /// The clients for heartbeats, until openraft asks for the client for appends. It always asks
    /// for both in one step, and in this order.
    unpaired: BTreeMap<i32, SharedClient>,
}

impl Network {
    pub(crate) fn new(peers: Peers) -> Self {
        let unpaired = BTreeMap::new();
        Self { peers, unpaired }
    }

    fn client(&self, voter: i32, member: &Member) -> SharedClient {
        let client = VoterClient::new(self.peers.clone(), NodeId(voter), member);
        SharedClient {
            client: Arc::new(Mutex::new(client)),
            retry_backoff: self.peers.shared.settings.timeouts.retry_backoff,
            is_for_heartbeats: false,
        }
    }
}

impl RaftNetworkFactory<RaftTypes> for Network {
    type Network = SharedClient;

    async fn new_heartbeat_client(&mut self, voter: i32, member: &Member) -> SharedClient {
        let client = self.client(voter, member);
        self.unpaired.insert(voter, client.clone());
        SharedClient {
            is_for_heartbeats: true,
            ..client
        }
    }

    async fn new_client(&mut self, voter: i32, member: &Member) -> SharedClient {
        let of_heartbeats = self.unpaired.remove(&voter);
        of_heartbeats.unwrap_or_else(|| self.client(voter, member))
    }
}

#[derive(Clone)]
pub(crate) struct SharedClient {
    /// It is locked for the whole of a request.
    client: Arc<Mutex<VoterClient>>,
    retry_backoff: Duration,
    is_for_heartbeats: bool,
}

impl From<RequestError> for Unreachable<RaftTypes> {
    fn from(error: RequestError) -> Self {
        Self::new(&error)
    }
}

impl RaftNetworkV2<RaftTypes> for SharedClient {
    type SnapshotData = SnapshotId;

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(self.retry_backoff)))
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<RaftTypes>,
        _option: RPCOption,
    ) -> Result<AppendResult<RaftTypes>, RPCError<RaftTypes>> {
        let mut client = if self.is_for_heartbeats {
            let idle = self.client.try_lock().ok().filter(|it| !it.is_retrying());
            idle.ok_or_else(|| Unreachable::from_string("an append takes its place"))?
        } else {
            self.client.lock().await
        };
        Ok(client.send_entries(rpc).await.map_err(Unreachable::from)?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        _option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let client = self.client.lock().await;
        Ok(client.send_vote(rpc).await.map_err(Unreachable::from)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let mut client = self.client.lock().await;
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            vote = client.send_snapshot(vote, snapshot) => {
                Ok(SnapshotResponse::new(vote.map_err(Unreachable::from)?))
            }
        }
    }
}
