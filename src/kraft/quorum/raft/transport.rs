//! Sends the appends, snapshots and vote requests of openraft to one other voter.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use tokio::sync::watch;

use super::entry::{Entry, EntryId, RaftTypes, epoch_of};
use super::state_machine::RaftSnapshot;
use super::vote::Vote;
use crate::rpc::fragments::FragmentSize;
use crate::rpc::peers::{Peers, RequestError, decode_response};
use crate::rpc::wire::{
    AppendBatchesRequest, AppendBatchesResponse, EntryPosition, FragmentRequest, FragmentResponse,
    GrantVoteRequest, GrantVoteResponse, InstallSnapshotRequest, MissingVoter, RequestHeader,
    VoteState, VoterRequest,
};
use crate::second_cluster;
use crate::storage::members::Member;
use barnabas_base::{Backoff, NodeId, Uuid};
use barnabas_os::{clock, tasks};
use barnabas_protocol::codec::Field;
use barnabas_protocol::records::checksum::crc32c;

/// The longest delay between two attempts to replicate to a voter that does not respond.
const RETRY_DELAY_MAX: Duration = Duration::from_millis(500);

/// The back-off for failed appends, which starts at `controller.quorum.retry.backoff.ms`.
fn append_backoff(peers: &Peers) -> Backoff {
    let step = peers.shared.settings.timeouts.retry_backoff;
    Backoff::growing(step.min(RETRY_DELAY_MAX), 200, step)
}

/// The client for requests to one other voter, for one election or one leadership.
pub(super) struct VoterClient {
    peers: Peers,
    voter: NodeId,
    /// The delay before the next append, which grows with each failed one.
    retry_delay: Duration,
    backoff: Backoff,
    /// When the last append with batches ended, if it failed.
    failed_at: Option<Instant>,
    /// Signals that a voter seems to be back, which ends the delay before the next append.
    returns: watch::Receiver<()>,
    /// The voter's directory id in the set of voters for which this client was made.
    ///
    /// openraft does not wait for the client of a removed voter to end, so that can still send a
    /// request after a new disk has joined under the same id. Only this id makes the new disk refuse
    /// it. Otherwise it would take the next two fields for proof that it has lost records, and stop
    /// voting.
    recorded_directory: Uuid,
    /// The directory id in the voter's last response. It is sent back with every request, like
    /// `acknowledged_offset`, so that a voter notices when it was restarted with another or an
    /// older disk.
    directory: Uuid,
    /// The end of the records that the voter has acknowledged to this leader, or 0.
    acknowledged_offset: i64,
    /// Whether the voter accepts fragments, which earlier releases do not. `None` before the first
    /// response, and after a failed request.
    accepts_fragments: Option<bool>,
    fragment_size: FragmentSize,
}

impl VoterClient {
    pub(super) fn new(peers: Peers, voter: NodeId, member: &Member) -> Self {
        Self {
            returns: peers.returns.subscribe(),
            retry_delay: Duration::ZERO,
            backoff: append_backoff(&peers),
            failed_at: None,
            recorded_directory: member.directory,
            directory: peers.recent_directory(voter),
            acknowledged_offset: 0,
            accepts_fragments: None,
            fragment_size: FragmentSize::default(),
            peers,
            voter,
        }
    }

    fn log_position(&self, id: Option<EntryId>) -> EntryPosition {
        EntryPosition::new(id, &self.peers.shared.log.lock())
    }

    fn cluster_id(&self) -> String {
        self.peers.shared.settings.cluster_id.clone()
    }

    fn header(&self) -> RequestHeader {
        RequestHeader {
            recorded_directory: self.recorded_directory,
            ..self.peers.header(self.voter, self.directory)
        }
    }

    /// An append without batches and log positions.
    fn heartbeat(&self, vote: &Vote) -> AppendBatchesRequest {
        AppendBatchesRequest {
            cluster_id: self.cluster_id(),
            vote: vote.into(),
            header: self.header(),
            acknowledged_offset: self.acknowledged_offset,
            missing_voter: match self.accepts_fragments {
                None => second_cluster::describe_missing_voter(&self.peers, self.voter),
                Some(_) => MissingVoter {
                    silence_ms: 0,
                    ..MissingVoter::default()
                },
            },
            ..AppendBatchesRequest::default()
        }
    }

    /// Checks that the voter responds before a large request is read or sent. Returns the voter's
    /// vote if that ends this leadership.
    async fn probe(&mut self, vote: &Vote) -> Result<Option<Vote>, RequestError> {
        let response = self.append(self.heartbeat(vote)).await?;
        Ok(response.later_vote())
    }

    /// Sends an append after the current back-off, and records the voter's directory id and whether
    /// it accepts fragments.
    async fn append(
        &mut self,
        request: AppendBatchesRequest,
    ) -> Result<AppendBatchesResponse, RequestError> {
        // The back-off ends early when a pre-vote arrives, which suggests that the voter is back.
        if !self.retry_delay.is_zero() {
            let _ = clock::timeout(self.retry_delay, self.returns.changed()).await;
        }
        let peers = self.peers.clone();
        let voter = self.voter;
        let vote = request.vote.clone();
        let check = |response: &AppendBatchesResponse| {
            if response.checks_receiver {
                Ok(())
            } else {
                peers.check_unique(voter, response.directory)
            }
        };
        let response = self
            .send(&vote, VoterRequest::Append(request), check)
            .await?;
        self.peers.record_directory(voter, response.directory);
        self.directory = response.directory;
        self.accepts_fragments = Some(response.checks_receiver);
        Ok(response)
    }

    /// Sends a request of the leader, in fragments if it is large.
    async fn send<T: Field>(
        &mut self,
        vote: &VoteState,
        request: VoterRequest,
        check: impl FnOnce(&T) -> Result<(), RequestError>,
    ) -> Result<T, RequestError> {
        if self.peers.has_resigned(vote.epoch) {
            return Err(RequestError::failed("this node no longer leads"));
        }
        let message = request.encode();
        drop(request);
        let size = message.len();
        let response = if self.accepts_fragments == Some(true) && size > self.fragment_size.bytes()
        {
            let response = self.send_fragments(vote, message).await;
            response.and_then(|bytes| decode_response(&bytes))
        } else {
            self.peers.send(self.voter, message, size, check).await
        };
        if response.is_ok() {
            self.retry_delay = Duration::ZERO;
            self.backoff = append_backoff(&self.peers);
        } else {
            self.retry_delay = self.backoff.next_delay(RETRY_DELAY_MAX);
            self.accepts_fragments = None;
            self.fragment_size.shrink();
        }
        response
    }

    /// Sends an encoded request piece by piece, and returns the encoded response to the whole.
    async fn send_fragments(
        &mut self,
        vote: &VoteState,
        message: Bytes,
    ) -> Result<Bytes, RequestError> {
        let shared = Arc::clone(&self.peers.shared);
        let timeouts = shared.settings.timeouts;
        let wire_number = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
        let size = message.len();
        let checksum = crc32c(&message);
        let mut position = 0;
        while shared.leadership.borrow().epoch.0 <= vote.epoch {
            let end = size.min(position + self.fragment_size.bytes());
            let fragment = VoterRequest::Fragment(FragmentRequest {
                cluster_id: self.cluster_id(),
                vote: vote.clone(),
                header: self.header(),
                size: wire_number(size),
                checksum: checksum.into(),
                position: wire_number(position),
                bytes: message.slice(position..end),
            });
            let began = clock::now();
            // The last fragment makes the voter execute the whole request, so it gets a longer
            // timeout.
            let work_bytes = if end == size { size } else { 0 };
            let sent = self
                .peers
                .send(self.voter, fragment.encode(), work_bytes, |_| Ok(()));
            let response: FragmentResponse = sent.await?;
            if !response.response.is_empty() {
                return Ok(response.response);
            }
            let elapsed = clock::now().saturating_duration_since(began);
            self.fragment_size
                .adapt(elapsed, timeouts.request.min(timeouts.fetch));
            // The voter decides where to continue. It may have kept earlier fragments from an
            // interrupted attempt, or lost all of them in a restart.
            position = usize::try_from(response.received)
                .ok()
                .filter(|next| *next != position && *next < size)
                .ok_or_else(|| RequestError::failed("the voter does not store a fragment"))?;
        }
        Err(RequestError::failed("this node no longer leads"))
    }

    /// Records how far the voter has the log after an append that ended with `last_entry`, and
    /// whether it can reach this node.
    fn record_response(&mut self, response: &AppendBatchesResponse, last_entry: Option<EntryId>) {
        self.peers
            .record_way_back(self.voter, !response.cannot_reach_leader);
        if response.outcome != AppendBatchesResponse::SUCCESS {
            self.acknowledged_offset = 0;
            return;
        }
        // A heartbeat names an earlier entry if openraft has made it during the last append.
        let end_offset = self.log_position(last_entry).end_offset;
        self.acknowledged_offset = self.acknowledged_offset.max(end_offset);
        let has_whole_log = self.acknowledged_offset >= self.peers.shared.log.lock().end_offset();
        self.peers.record_append(self.voter, has_whole_log);
    }

    /// Whether an append has just failed, which openraft repeats. This ends by itself, because
    /// openraft may send a snapshot instead, through another client.
    pub(super) fn is_retrying(&self) -> bool {
        self.failed_at
            .is_some_and(|at| clock::now() < at + 2 * RETRY_DELAY_MAX)
    }

    pub(super) async fn send_entries(
        &mut self,
        rpc: AppendEntriesRequest<RaftTypes>,
    ) -> Result<AppendResult<RaftTypes>, RequestError> {
        let has_batches = !rpc.entries.is_empty();
        let result = self.exchange_entries(rpc).await;
        if has_batches {
            self.failed_at = result.is_err().then(clock::now);
        }
        result
    }

    /// The checksum of a batch, or -1 if it is purged. Fails if a later leader has replaced it since
    /// openraft made the request.
    fn checksum_of(&self, id: EntryId) -> Result<i64, RequestError> {
        match self.peers.shared.log.lock().position_of(id.index) {
            None => Ok(-1),
            Some(own) if own.epoch == epoch_of(id.leader_id.term) => Ok(own.checksum.into()),
            Some(_) => Err(RequestError::failed("this node no longer leads")),
        }
    }

    async fn exchange_entries(
        &mut self,
        rpc: AppendEntriesRequest<RaftTypes>,
    ) -> Result<AppendResult<RaftTypes>, RequestError> {
        let batches: Vec<_> = rpc.entries.iter().filter_map(Entry::stored_batch).collect();
        let size: usize = batches.iter().map(|batch| batch.len()).sum();
        if self.accepts_fragments.is_none()
            && size > self.fragment_size.bytes()
            && let Some(higher) = self.probe(&rpc.vote).await?
        {
            return Ok(Err(AppendError::HigherVote(higher)));
        }
        let request = AppendBatchesRequest {
            before: self.log_position(rpc.prev_log_id),
            before_checksum: rpc.prev_log_id.map_or(Ok(-1), |id| self.checksum_of(id))?,
            committed: self.log_position(rpc.leader_commit),
            batches: batches.concat().into(),
            ..self.heartbeat(&rpc.vote)
        };
        let response = self.append(request).await?;
        self.record_response(&response, rpc.last_log_id());
        if let Some(higher) = response.later_vote() {
            return Ok(Err(AppendError::HigherVote(higher)));
        }
        if response.outcome == AppendBatchesResponse::SUCCESS {
            return Ok(Ok(rpc.last_log_id()));
        }
        let Some(log_id) = rpc.prev_log_id else {
            return Err(RequestError::failed(
                "it reports a conflict before the first batch",
            ));
        };
        Ok(Err(AppendError::Conflict { log_id, hint: None }))
    }

    /// Returns the vote of the voter after it has received the snapshot.
    pub(super) async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
    ) -> Result<Vote, RequestError> {
        if let Some(higher) = self.probe(&vote).await? {
            return Ok(higher);
        }
        let disk = self.peers.shared.disk;
        let path = self.peers.shared.dir.join(snapshot.snapshot.file_name());
        let file = tasks::spawn_blocking(move || disk.read(&path)).await;
        let file = file.map_err(RequestError::failed)?;
        let mut last = self.log_position(snapshot.meta.last_log_id);
        last.end_offset = snapshot.snapshot.end_offset;
        let vote = VoteState::from(&vote);
        let request = VoterRequest::Install(InstallSnapshotRequest {
            cluster_id: self.cluster_id(),
            vote: vote.clone(),
            last,
            file: file.map_err(RequestError::failed)?.into(),
            header: self.header(),
        });
        let response: VoteState = self.send(&vote, request, |_| Ok(())).await?;
        Ok(response.to_later_vote())
    }

    pub(super) async fn send_vote(
        &self,
        rpc: VoteRequest<RaftTypes>,
    ) -> Result<VoteResponse<RaftTypes>, RequestError> {
        let request = VoterRequest::Vote(GrantVoteRequest {
            cluster_id: self.cluster_id(),
            vote: (&rpc.vote).into(),
            last: self.log_position(rpc.last_log_id),
            header: self.header(),
        });
        let sent = self.peers.send(self.voter, request.encode(), 0, |_| Ok(()));
        let response: GrantVoteResponse = sent.await?;
        Ok(response.to_raft())
    }
}
