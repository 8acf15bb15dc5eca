//! Checks and executes the requests of other voters, one after the other on the quorum's thread.
//! openraft and the log store trust their input, so nothing reaches them unchecked.

use std::sync::Arc;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};
use openraft::{Raft, Snapshot, StoredMembership};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::warn;

use super::control;
use super::driver::consensus_fault;
use super::election::Elections;
use super::entry::{Entry, EntryContent, RaftTypes, log_id};
use super::fault::{Fault, IoContext};
use super::received::check_batches;
use super::shared::Shared;
use super::snapshot::{self, SnapshotId};
use super::state_files::{LogStart, LogStartFile};
use super::state_machine::raft_snapshot;
use super::transport::Peers;
use super::wire::{
    self, AppendBatchesRequest, AppendBatchesResponse, GrantVoteRequest, GrantVoteResponse,
    InstallSnapshotRequest, VoteState, VoterRequest,
};
use crate::base::NodeId;
use crate::protocol::codec::Malformed;

/// The reason why a request of another voter is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RejectedRequest {
    #[error("the request is malformed")]
    Malformed(#[from] Malformed),
    #[error("the sender has the cluster id {theirs}, but the receiver has {ours}")]
    Cluster { theirs: String, ours: String },
    #[error("the receiver has no other voter with node.id={0}")]
    NotVoter(i32),
    /// The sender's Raft index for a batch belongs to another offset in this log.
    #[error("the logs differ: batch {index} of the sender ends at offset {theirs}")]
    Offsets { index: i64, theirs: i64 },
    #[error("the request is invalid: {0}")]
    Invalid(&'static str),
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl RejectedRequest {
    /// The text of the response. Faults name local files, which belong in the log of this node.
    pub(crate) fn message_for_sender(&self) -> String {
        match matches!(self, Self::Fault(_)) {
            true => "the receiver cannot store the request; its log has the cause".to_owned(),
            false => self.to_string(),
        }
    }
}

/// A request on its way to the quorum's thread.
pub(super) struct QueuedRequest {
    pub(super) message: Bytes,
    /// A channel that closes together with the connection of the request.
    pub(super) connection: watch::Receiver<()>,
    pub(super) response: oneshot::Sender<Result<Bytes, RejectedRequest>>,
}

pub(super) struct VoterRequests<'a> {
    pub(super) raft: &'a Raft<RaftTypes>,
    pub(super) shared: &'a Arc<Shared>,
    pub(super) peers: &'a Peers,
    pub(super) elections: &'a Elections,
}

impl VoterRequests<'_> {
    pub(super) async fn serve(&self, mut queue: mpsc::Receiver<QueuedRequest>) {
        let mut last_fault = None;
        while let Some(request) = queue.recv().await {
            let response = self.execute(&request.message, request.connection).await;
            // The sender repeats its request many times a second.
            if let Err(RejectedRequest::Fault(fault)) = &response
                && last_fault.replace(fault.to_string()) != last_fault
            {
                warn!(%fault, "the request of a controller cannot be stored");
            }
            // Sending fails if the connection has ended meanwhile.
            let _ = request.response.send(response);
        }
    }

    async fn execute(
        &self,
        message: &[u8],
        connection: watch::Receiver<()>,
    ) -> Result<Bytes, RejectedRequest> {
        let request = VoterRequest::decode(message)?;
        self.check(&request)?;
        match request {
            VoterRequest::Append(append) => self.append(append, connection).await,
            VoterRequest::Vote(vote) => self.vote(&vote).await,
            VoterRequest::Install(install) => self.install(&install).await,
            VoterRequest::PreVote(pre_vote) => {
                // The sender has no leader. If this voter leads, it contacts the sender at once.
                self.peers.voter_returned();
                self.raft
                    .trigger()
                    .heartbeat()
                    .await
                    .map_err(consensus_fault)?;
                Ok(wire::encode_response(&self.elections.respond(&pre_vote)))
            }
        }
    }

    fn check(&self, request: &VoterRequest) -> Result<(), RejectedRequest> {
        let (theirs, ours) = (request.cluster_id(), &self.shared.settings.cluster_id);
        if theirs != ours {
            let (theirs, ours) = (theirs.to_owned(), ours.clone());
            return Err(RejectedRequest::Cluster { theirs, ours });
        }
        if !self
            .shared
            .other_voters()
            .contains(&NodeId(request.sender()))
        {
            return Err(RejectedRequest::NotVoter(request.sender()));
        }
        if !request.has_possible_numbers() {
            return Err(RejectedRequest::Invalid(
                "its epochs and offsets contradict each other",
            ));
        }
        let log = self.shared.log.lock();
        let mut positions = request.log_positions().into_iter();
        match positions.find(|position| !position.is_consistent_with(&log)) {
            None => Ok(()),
            Some(position) => Err(RejectedRequest::Offsets {
                index: position.index,
                theirs: position.end_offset,
            }),
        }
    }

    async fn append(
        &self,
        request: AppendBatchesRequest,
        connection: watch::Receiver<()>,
    ) -> Result<Bytes, RejectedRequest> {
        let append = AppendEntriesRequest::<RaftTypes> {
            vote: request.vote.to_raft_vote(),
            prev_log_id: request.before.entry_id(),
            entries: self.checked_entries(&request)?,
            leader_commit: request.committed.entry_id(),
        };
        let last = append
            .entries
            .last()
            .map(|entry| entry.id)
            .or(append.prev_log_id);
        let has_all_committed = append.leader_commit.is_some() && last >= append.leader_commit;
        if self.elections.awaits_first_records() && request.committed.end_offset > 0 {
            warn!(
                dir = %self.shared.dir.display(),
                "the metadata log is empty, but the cluster is not new; this controller copies the log from the leader"
            );
        }
        let response = self
            .raft
            .append_entries(append)
            .await
            .map_err(consensus_fault)?;
        if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
            self.elections
                .leader_seen(NodeId(request.vote.leader), connection);
        }
        if response == AppendEntriesResponse::Success && has_all_committed {
            self.elections.caught_up();
        }
        let response = AppendBatchesResponse {
            directory: self.shared.settings.directory_id.0,
            ..AppendBatchesResponse::new(&response, &self.shared.log.lock())
        };
        Ok(wire::encode_response(&response))
    }

    fn checked_entries(
        &self,
        request: &AppendBatchesRequest,
    ) -> Result<Vec<Entry>, RejectedRequest> {
        let before = &request.before;
        let (first, offset) = before
            .entry_id()
            .map_or((0, 0), |id| (id.index + 1, before.end_offset));
        let batches = check_batches(
            &request.batches,
            offset,
            before.epoch.max(0)..=request.vote.epoch,
        );
        let (batches, rest) = batches.map_err(RejectedRequest::Invalid)?;
        if !rest.is_empty() {
            return Err(RejectedRequest::Invalid("the last batch is incomplete"));
        }
        // openraft refuses the request of an earlier leader by its epoch.
        let is_current = request.vote.epoch >= self.elections.epoch();
        let committed = *self.shared.high_watermark.borrow();
        let log = self.shared.log.lock();
        let contradicts = |index, epoch, end_offset: i64| {
            log.position_of(index)
                .is_some_and(|own| match own.epoch == epoch {
                    true => end_offset >= 0 && own.last_offset + 1 != end_offset,
                    false => is_current && own.last_offset < committed,
                })
        };
        let mut is_refused = first > 0 && contradicts(first - 1, before.epoch, offset);
        let entries = (first..).zip(batches).map(|(index, batch)| {
            let epoch = batch.header.partition_leader_epoch;
            is_refused |= contradicts(index, epoch, batch.header.next_offset());
            let bytes = request.batches.slice_ref(batch.bytes());
            Entry {
                id: log_id(epoch, index),
                content: EntryContent::Stored(bytes, control::membership_in(&batch)),
            }
        });
        let entries = entries.collect();
        match is_refused {
            true => Err(RejectedRequest::Invalid(
                "it contradicts the log of the receiver",
            )),
            false => Ok(entries),
        }
    }

    async fn vote(&self, request: &GrantVoteRequest) -> Result<Bytes, RejectedRequest> {
        let last = request.last.entry_id();
        let response = self
            .raft
            .vote(VoteRequest::new(request.vote.to_raft_vote(), last))
            .await;
        let response = response.map_err(consensus_fault)?;
        if response.vote_granted {
            self.elections.vote_granted();
            if last.is_none() {
                self.elections.caught_up();
            }
        }
        let response = GrantVoteResponse::new(&response, &self.shared.log.lock());
        Ok(wire::encode_response(&response))
    }

    async fn install(&self, request: &InstallSnapshotRequest) -> Result<Bytes, RejectedRequest> {
        // A snapshot that openraft refuses must not remain beside a log that ends before it.
        let own_vote = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        let own_vote = VoteState::from(&own_vote.map_err(consensus_fault)?);
        if request.vote.epoch < own_vote.epoch {
            return Ok(wire::encode_response(&own_vote));
        }
        let snapshot = save_received_snapshot(self.shared, request)?;
        let response = self
            .raft
            .install_full_snapshot(request.vote.to_raft_vote(), snapshot)
            .await;
        Ok(wire::encode_response(&VoteState::from(
            &response.map_err(consensus_fault)?.vote,
        )))
    }
}

/// Saves a received snapshot and the new log start. Both are saved before openraft sees the
/// snapshot, because openraft purges the log before it hands over the snapshot.
pub(super) fn save_received_snapshot(
    shared: &Shared,
    install: &InstallSnapshotRequest,
) -> Result<Snapshot<RaftTypes>, Fault> {
    let Shared { disk, dir, .. } = shared;
    let id = SnapshotId {
        end_offset: install.last.end_offset,
        epoch: install.last.epoch,
    };
    let log_start = LogStart {
        index: install.last.index.max(0).cast_unsigned() + 1,
        offset: id.end_offset,
        epoch: id.epoch,
    };
    let path = dir.join(id.file_name());
    let content = match snapshot::parse(&install.file) {
        Ok(content) => content,
        Err(reason) => return Err(Fault::Snapshot { path, reason }),
    };
    let mut file = LogStartFile::read(*disk, dir)?;
    file.pending = Some(log_start);
    file.write(*disk, dir)?;
    let written = disk.write_atomically(&path, &install.file);
    written.context("write", &path)?;
    let voters = content.voter_info(&shared.settings.voters);
    let last = install.last.entry_id();
    let members = StoredMembership::new(last, voters.voters.clone());
    *shared.pending_install.lock() = Some((log_start, voters));
    Ok(raft_snapshot(id, last, members))
}
