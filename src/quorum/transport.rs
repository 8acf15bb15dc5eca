//! Requests to other voters: openraft's network on top of [`VoterTransport`].

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, Snapshot, Vote};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::base::{NodeId, Uuid};
use crate::os::clock;
use crate::protocol::codec::{self, Field};
use crate::protocol::records::control::VoterEndpoint;

use super::entry::{Entry, EntryId, Member, Members, RaftTypes};
use super::shared::Shared;
use super::wire::{
    AppendBatchesRequest, AppendBatchesResponse, GrantVoteRequest, GrantVoteResponse,
    InstallSnapshotRequest, LogPosition, VoteState, VoterRequest,
};

/// The longest delay between two attempts to replicate to a voter that does not respond.
const RETRY_DELAY_MAX: Duration = Duration::from_millis(500);

/// The encoded response of another voter.
pub(crate) type ResponseFuture = Pin<Box<dyn Future<Output = io::Result<Bytes>> + Send>>;

/// Sends requests to other voters. The receiving node passes a request to
/// `QuorumView::handle_voter_request`, which returns the response.
pub(crate) trait VoterTransport: Send + Sync + 'static {
    /// Sends a request to a voter and waits for the response.
    fn send_request(&self, voter: NodeId, message: Bytes) -> ResponseFuture;
}

/// The last responses of a voter to the requests of this node.
#[derive(Clone, Debug, Default)]
pub(super) struct VoterActivity {
    pub(super) last_response: Option<Instant>,
    /// The time of the last accepted append, in milliseconds since 1970.
    pub(super) last_append_ms: Option<i64>,
    /// The last time when the voter had the whole log, in milliseconds since 1970.
    pub(super) last_caught_up_ms: Option<i64>,
    /// The id of the voter's metadata directory, once a response has contained it.
    directory: Option<Uuid>,
    /// Why the last request has failed. The same reason is logged only once in a row.
    failure: Option<String>,
}

/// Sends requests to the other voters, and creates openraft's clients for them.
#[derive(Clone)]
pub(super) struct Peers {
    transport: Arc<dyn VoterTransport>,
    shared: Arc<Shared>,
    activities: Arc<Mutex<BTreeMap<NodeId, VoterActivity>>>,
    returns: watch::Sender<()>,
}

impl Peers {
    pub(super) fn new(transport: Arc<dyn VoterTransport>, shared: Arc<Shared>) -> Self {
        Self {
            transport,
            shared,
            activities: Arc::default(),
            returns: watch::Sender::new(()),
        }
    }

    pub(super) fn activity(&self, voter: NodeId) -> VoterActivity {
        self.activities
            .lock()
            .get(&voter)
            .cloned()
            .unwrap_or_default()
    }

    /// The configured voters with their directory ids and addresses, as kraft.version 1 records them.
    /// `None` until every other voter has accepted an append of this process.
    pub(super) fn identified_voters(&self) -> Option<Members> {
        let settings = &self.shared.settings;
        let identify = |id: &NodeId| {
            let directory = match *id == settings.node_id {
                true => settings.directory_id.0,
                false => self.activity(*id).directory?,
            };
            let endpoints = match settings.voter_addresses.get(id) {
                // Several voters are known to reach each other at the configured addresses.
                Some(address) if settings.voters.len() > 1 => vec![VoterEndpoint {
                    name: settings.connector.listener_name().to_owned(),
                    host: address.host.clone(),
                    port: address.port,
                }],
                Some(_) | None => settings.endpoints.clone(),
            };
            Some((id.0, Member::new(directory, endpoints)))
        };
        let members: Option<BTreeMap<_, _>> = settings.voters.iter().map(identify).collect();
        members.filter(|it| !it.is_empty()).map(Members::from)
    }

    /// Ends the delays before failed appends are sent again.
    pub(super) fn voter_returned(&self) {
        self.returns.send_replace(());
    }

    pub(super) async fn request<T: Field>(
        &self,
        voter: NodeId,
        request: &VoterRequest,
    ) -> Result<T, Unreachable> {
        let response = self.transport.send_request(voter, request.encode()).await;
        let response =
            response.and_then(|bytes| codec::decode(&bytes, 0, true).map_err(io::Error::other));
        self.record_result(voter, response.as_ref().err().map(ToString::to_string));
        response.map_err(|error| Unreachable::new(&error))
    }

    fn record_result(&self, voter: NodeId, failure: Option<String>) {
        let mut activities = self.activities.lock();
        let activity = activities.entry(voter).or_default();
        if failure.is_none() {
            activity.last_response = Some(clock::now());
        }
        match &failure {
            same if *same == activity.failure => {}
            Some(reason) => warn!("requests to controller {voter} fail: {reason}"),
            None => info!("controller {voter} responds"),
        }
        activity.failure = failure;
    }
}

impl RaftNetworkFactory<RaftTypes> for Peers {
    type Network = VoterClient;

    async fn new_client(&mut self, target: i32, _node: &Member) -> VoterClient {
        let (peers, voter) = (self.clone(), NodeId(target));
        VoterClient {
            returns: peers.returns.subscribe(),
            retry_delay: Duration::ZERO,
            peers,
            voter,
        }
    }
}

/// The client for requests to one other voter.
pub(super) struct VoterClient {
    peers: Peers,
    voter: NodeId,
    /// The delay before the next append, which grows with each failed one.
    retry_delay: Duration,
    returns: watch::Receiver<()>,
}

impl VoterClient {
    fn log_position(&self, id: Option<EntryId>) -> LogPosition {
        LogPosition::new(id, &self.peers.shared.log.lock())
    }

    async fn request<T: Field>(&self, request: VoterRequest) -> Result<T, Unreachable> {
        self.peers.request(self.voter, &request).await
    }

    async fn append(
        &mut self,
        request: AppendBatchesRequest,
    ) -> Result<AppendBatchesResponse, Unreachable> {
        if !self.retry_delay.is_zero() {
            let _ = tokio::time::timeout(self.retry_delay, self.returns.changed()).await;
        }
        let response = self.request(VoterRequest::Append(request)).await;
        let step = self.peers.shared.settings.timeouts.retry_backoff;
        self.retry_delay = match response {
            Ok(_) => Duration::ZERO,
            Err(_) => (self.retry_delay * 2 + step).min(RETRY_DELAY_MAX),
        };
        response
    }

    fn record_response(&self, response: &AppendBatchesResponse, last_entry: Option<EntryId>) {
        if response.to_raft() != AppendEntriesResponse::Success {
            return;
        }
        let newest = self.peers.shared.log.lock().last_index_and_epoch();
        let mut activities = self.peers.activities.lock();
        let activity = activities.entry(self.voter).or_default();
        if response.directory != Uuid::ZERO {
            activity.directory = Some(response.directory);
        }
        activity.last_append_ms = Some(clock::wall_ms());
        if last_entry.map(|id| id.index) >= newest.map(|(index, _)| index) {
            activity.last_caught_up_ms = activity.last_append_ms;
        }
    }
}

impl RaftNetwork<RaftTypes> for VoterClient {
    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(
            self.peers.shared.settings.timeouts.retry_backoff,
        ))
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<RaftTypes>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<i32>, RPCError<i32, Member, RaftError<i32>>> {
        let last_entry = rpc.entries.last().map(|entry| entry.id).or(rpc.prev_log_id);
        let batches = rpc.entries.iter().filter_map(Entry::stored_batch);
        let message = AppendBatchesRequest {
            cluster_id: self.peers.shared.settings.cluster_id.clone(),
            vote: (&rpc.vote).into(),
            before: self.log_position(rpc.prev_log_id),
            committed: self.log_position(rpc.leader_commit),
            batches: batches.collect::<Vec<_>>().concat().into(),
        };
        let response = self.append(message).await?;
        self.record_response(&response, last_entry);
        Ok(response.to_raft())
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<i32>,
        _option: RPCOption,
    ) -> Result<VoteResponse<i32>, RPCError<i32, Member, RaftError<i32>>> {
        let message = GrantVoteRequest {
            cluster_id: self.peers.shared.settings.cluster_id.clone(),
            vote: (&rpc.vote).into(),
            last: self.log_position(rpc.last_log_id),
        };
        let response: GrantVoteResponse = self.request(VoterRequest::Vote(message)).await?;
        Ok(response.to_raft())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<i32>,
        snapshot: Snapshot<RaftTypes>,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<i32>, StreamingError<RaftTypes, Fatal<i32>>> {
        let Shared { disk, dir, .. } = &*self.peers.shared;
        let file = disk.read(&dir.join(snapshot.snapshot.file_name()));
        let file = file.map_err(|error| Unreachable::new(&error))?;
        let mut last = self.log_position(snapshot.meta.last_log_id);
        last.end_offset = snapshot.snapshot.end_offset;
        let message = InstallSnapshotRequest {
            cluster_id: self.peers.shared.settings.cluster_id.clone(),
            vote: (&vote).into(),
            last,
            file: file.into(),
        };
        let vote: VoteState = self.request(VoterRequest::Install(message)).await?;
        Ok(SnapshotResponse::new(vote.to_raft_vote()))
    }
}
