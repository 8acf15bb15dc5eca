//! Executes the requests of other voters, one after the other on the quorum's thread.
//! openraft and the log store trust their input, so nothing reaches them unchecked.
//!
//! A voter that may have lost its log is *passive*, and neither votes nor acknowledges, until
//! enough others have responded. From them it learns its *lost promises*: the epochs in which it
//! may have voted, and the records that it may have acknowledged. The *origin* of a log identifies
//! its history, including how often an operator has *rebuilt* the quorum.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use openraft::StoredMembership;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use super::admission;
use super::elections::Elections;
use super::entry::{Entry, EntryContent, EntryId, Raft, RaftTypes, log_id};
use super::errors::consensus_fault;
use super::numbering::{self, BatchPlace};
use super::state_machine::{RaftSnapshot, raft_snapshot};
use super::vote::{Vote, request_vote};
use crate::election::action::ResignationCause;
use crate::fault::{Fault, IoContext};
use crate::repair::rebuild::keep_copy;
use crate::rpc::fragments::{Reassembled, Reassembly};
use crate::rpc::peers::Peers;
use crate::rpc::rejection::{RejectedRequest, RejectionLog};
use crate::rpc::wire::{
    self, AppendBatchesRequest, AppendBatchesResponse, EntryPosition, FragmentRequest,
    FragmentResponse, GrantVoteRequest, GrantVoteResponse, InstallSnapshotRequest, PreVoteRequest,
    RequestHeader, VoteState, VoterRequest,
};
use crate::shared::Shared;
use crate::storage::control;
use crate::storage::eligibility::EpochAndOffset;
use crate::storage::received::check_batches;
use crate::storage::reserve::with_reserve;
use crate::storage::snapshot::{self, SnapshotId};
use crate::storage::state_files::{LogStart, LogStartFile};
use barnabas_base::NodeId;
use barnabas_base::logging::{info, warn};
use barnabas_protocol::records::batch::{Batch, Batches};

const LOGGER: &str = "barnabas::quorum::raft::voter_requests";

/// A request on its way to the quorum's thread.
pub(crate) struct QueuedRequest {
    pub(crate) message: Bytes,
    pub(crate) peer: SocketAddr,
    /// A channel that closes together with the connection of the request.
    pub(crate) connection: watch::Receiver<()>,
    pub(crate) response: oneshot::Sender<Result<Bytes, RejectedRequest>>,
}

/// Batches or a snapshot that this controller has fetched, as a request of the leader.
pub(super) struct FetchedRequest {
    pub(super) request: VoterRequest,
    /// Whether it reaches the leader's high watermark.
    pub(super) is_complete: bool,
    /// Receives the epoch of this controller. If that is later than the leader's, the request had
    /// no effect.
    pub(super) response: oneshot::Sender<Result<i32, RejectedRequest>>,
}

/// What the execution of requests needs from the running controller.
pub(super) struct VoterRequests<'a> {
    pub(super) raft: &'a Raft,
    pub(super) shared: &'a Arc<Shared>,
    pub(super) peers: &'a Peers,
    pub(super) elections: &'a Elections,
    pub(super) fragments: Mutex<Reassembly>,
}

impl VoterRequests<'_> {
    /// Executes the requests of other voters and stores fetched batches, until both channels close.
    pub(super) async fn serve(
        &self,
        mut queue: mpsc::Receiver<QueuedRequest>,
        mut fetches: mpsc::Receiver<FetchedRequest>,
    ) {
        let mut rejections = RejectionLog::default();
        loop {
            let request = tokio::select! {
                biased;
                Some(request) = queue.recv() => request,
                Some(fetched) = fetches.recv() => {
                    let epoch = self.store_fetched(&fetched.request, fetched.is_complete).await;
                    // Sending fails if appends of a leader have ended the fetches.
                    let _ = fetched.response.send(epoch);
                    continue;
                }
                else => return,
            };
            let response = self.execute(&request.message, request.connection).await;
            if let Err(rejection) = &response {
                rejections.log(request.peer, rejection);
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
        match admission::decode_and_check(self.shared, message)? {
            VoterRequest::Append(append) => self.append(append, connection).await,
            VoterRequest::Vote(vote) => self.vote(&vote).await,
            VoterRequest::Install(install) => self.install(&install).await,
            VoterRequest::Fragment(fragment) => self.add_fragment(&fragment, connection).await,
            VoterRequest::PreVote(probe) if probe.is_probe => {
                self.record_address(&probe);
                if probe.later_epoch > self.elections.epoch() {
                    let cause = ResignationCause::LaterEpoch;
                    self.elections.resign_soon(probe.later_epoch, cause);
                }
                Ok(wire::encode_response(&self.elections.own_response()))
            }
            VoterRequest::PreVote(pre_vote) => {
                self.record_address(&pre_vote);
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

    /// Stores what this controller has fetched, and returns its epoch. Unlike an append, this is
    /// allowed while the controller is passive, because a leader of Barnabas does not count fetches
    /// as acknowledgements.
    async fn store_fetched(
        &self,
        request: &VoterRequest,
        is_complete: bool,
    ) -> Result<i32, RejectedRequest> {
        admission::check_content(self.shared, request)?;
        let (leader, own) = match request {
            VoterRequest::Append(append) => match self.append_entries(append).await? {
                Ok(_) => (&append.vote, append.vote.clone()),
                Err(AppendError::HigherVote(own)) => (&append.vote, (&own).into()),
                Err(AppendError::Conflict { .. }) => return Err(RejectedRequest::Diverged),
            },
            VoterRequest::Install(install) => {
                (&install.vote, self.install_snapshot(install).await?)
            }
            VoterRequest::Vote(_) | VoterRequest::PreVote(_) | VoterRequest::Fragment(_) => {
                return Err(RejectedRequest::Invalid("it is never fetched"));
            }
        };
        // A successful fetch counts as contact only where fetching is the normal way to get the
        // log. A voter that a leader of Barnabas cannot reach acknowledges nothing, so it must go
        // on as if it had no leader.
        let is_of_kafka = self.shared.kafka_voters.contains(NodeId(leader.leader));
        if own.epoch == leader.epoch && (is_of_kafka || !self.shared.is_voter()) {
            self.elections.leader_seen(NodeId(leader.leader), None);
            if is_complete {
                // Having all committed records is enough here. A controller that is not a voter has
                // no votes to remember, and a leader that runs Apache Kafka counts a voter
                // regardless of what it may have lost.
                self.shared.voter_state.lock().caught_up()?;
            }
        }
        Ok(own.epoch)
    }

    /// Remembers the listeners of a voter that has moved.
    fn record_address(&self, request: &PreVoteRequest) {
        let sender = NodeId(request.candidate);
        let voters = self.shared.voters.borrow();
        let recorded = voters.members.get_node(&sender.0);
        let Some(recorded) = recorded.filter(|it| it.directory == request.directory) else {
            return;
        };
        let is_new = recorded.endpoints != request.endpoints;
        drop(voters);
        let endpoints = if is_new { &request.endpoints[..] } else { &[] };
        if sender != self.shared.settings.node_id {
            let addresses = &self.shared.addresses;
            addresses.send_if_modified(|learned| learned.announce(sender, endpoints));
        }
    }

    /// Checks a leader against what this voter may have forgotten. If it may have voted in a later
    /// epoch before it lost its disk, it must acknowledge nothing to this leader, and that epoch is
    /// returned. openraft cannot make this check, because its stored vote was lost with the disk.
    fn check_leader(&self, vote: &VoteState) -> Result<Option<Vote>, RejectedRequest> {
        let eligibility = self.shared.voter_state.lock().eligibility();
        if eligibility.is_passive() {
            return Err(RejectedRequest::Passive);
        }
        let epoch = eligibility
            .lost_promises
            .map_or(0, |promises| promises.epoch);
        Ok((vote.epoch < epoch).then(|| VoteState::in_epoch(epoch).to_raft_vote()))
    }

    /// Treats this voter like an empty one if the leader has seen it with another or a newer disk.
    fn detect_older_disk(&self, request: &AppendBatchesRequest) -> Result<(), Fault> {
        let is_older = request.header.excludes(self.shared.settings.directory_id.0)
            || request.acknowledged_offset > self.shared.log.lock().end_offset();
        // Only a current leader is evidence. What a former one has seen acknowledged may have been
        // truncated legitimately since.
        let is_current = request.vote.epoch >= self.elections.epoch();
        let mut state = self.shared.voter_state.lock();
        if is_older && is_current && !state.is_catching_up() {
            warn!(
                dir = %self.shared.dir.display(),
                "this controller has acknowledged records that are not in this metadata log: the \
                 disk is an older one or a restored copy; it does not count until it has caught up"
            );
            state.start_catching_up()?;
            self.elections.forget_leader();
        }
        Ok(())
    }

    /// Handles an append or a heartbeat of a leader, and returns the encoded response.
    async fn append(
        &self,
        request: AppendBatchesRequest,
        connection: watch::Receiver<()>,
    ) -> Result<Bytes, RejectedRequest> {
        self.shared.kafka_voters.remove(NodeId(request.vote.leader));
        self.detect_older_disk(&request)?;
        let response = match self.check_leader(&request.vote)? {
            Some(newer) => Err(AppendError::HigherVote(newer)),
            None => self.append_entries(&request).await?,
        };
        if response.is_ok() {
            self.record_catching_up(&request)?;
        }
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            self.elections
                .leader_seen(NodeId(request.vote.leader), Some(connection));
            let committed = request.committed.end_offset;
            self.shared.record_leader_contact(Some(committed));
        }
        let leader = self.peers.activity(NodeId(request.vote.leader));
        let response = AppendBatchesResponse {
            cannot_reach_leader: leader.failure.is_some(),
            directory: self.shared.settings.directory_id.0,
            checks_receiver: true,
            ..AppendBatchesResponse::new(&response)
        };
        Ok(wire::encode_response(&response))
    }

    /// Checks the batches of a request and passes them to openraft.
    async fn append_entries(
        &self,
        request: &AppendBatchesRequest,
    ) -> Result<AppendResult<RaftTypes>, RejectedRequest> {
        let append = self.checked_append(request)?;
        let last = append.last_log_id();
        let response = self.raft.append_entries(append).await;
        let response = response.map_err(consensus_fault)?;
        if response.is_ok() && last.is_some() {
            if !request.batches.is_empty() {
                // The leader has given up any other transfer. It sends heartbeats during one.
                *self.fragments.lock() = Reassembly::default();
            }
            self.adopt_origin(&request.header)?;
        }
        Ok(response)
    }

    /// Records that this voter has all committed records, if an accepted append shows that.
    fn record_catching_up(&self, request: &AppendBatchesRequest) -> Result<(), Fault> {
        let batches = Batches::new(&request.batches).count();
        let last_index = request.before.index.max(-1) + i64::try_from(batches).unwrap_or(0);
        // The commit index of a new leader can be outdated until it has committed a record of its
        // own epoch. Only from then on does reaching that index prove that no committed record is
        // missing.
        let committed = &request.committed;
        if (0..=last_index).contains(&committed.index) && committed.epoch == request.vote.epoch {
            self.shared.voter_state.lock().caught_up()?;
            if committed.end_offset >= 0 {
                self.shared.record_leader_commit(committed.end_offset);
            }
        }
        Ok(())
    }

    /// Adopts the [`LogOrigin`](crate::storage::origin::LogOrigin) of a leader whose batches or
    /// snapshot this voter has accepted.
    fn adopt_origin(&self, header: &RequestHeader) -> Result<(), Fault> {
        let mut state = self.shared.voter_state.lock();
        let origin = header.log_origin();
        if origin.rebuilds > state.origin().rebuilds && state.origin().is_known() {
            warn!("the quorum was rebuilt; its metadata has replaced that of this controller");
        }
        if origin.is_known() {
            state.set_origin(origin)
        } else {
            Ok(())
        }
    }

    /// Checks the batches of a request, and gives them the Raft indexes of this log.
    fn checked_append(
        &self,
        request: &AppendBatchesRequest,
    ) -> Result<AppendEntriesRequest<RaftTypes>, RejectedRequest> {
        let epochs = request.before.epoch.max(0)..=request.vote.epoch;
        let batches = check_batches(&request.batches, request.before.end(), epochs);
        let (mut batches, rest) = batches.map_err(RejectedRequest::Invalid)?;
        if !rest.is_empty() {
            return Err(RejectedRequest::Invalid("the last batch is incomplete"));
        }
        let place = self.place_of_first_batch(request, &mut batches)?;
        let mut append = AppendEntriesRequest {
            vote: request.vote.to_raft_vote(),
            prev_log_id: place.id(),
            entries: Vec::new(),
            leader_commit: None,
        };

        // The batches do not continue this log, so openraft gets the request without them. It still
        // checks the leader's vote, and reports a conflict if the preceding batch is missing.
        let BatchPlace::Found(before) = place else {
            return Ok(append);
        };
        let committed = request.committed.end();
        let own = numbering::last_before(committed, &self.shared.log.lock());
        // Only what is known to equal the leader's log may be committed. After `before`, this log
        // may still have batches of an earlier leader, so the commit index advances beyond it only
        // with the batches of this request.
        let index = |id: &Option<EntryId>| id.map(|id| id.index);
        append.leader_commit = std::cmp::min_by_key(own, before, index);
        for (index, batch) in (before.map_or(0, |id| id.index + 1)..).zip(batches) {
            let theirs = EpochAndOffset {
                epoch: batch.header.partition_leader_epoch,
                offset: batch.header.next_offset(),
            };
            self.check_batch(&request.vote, index, theirs, Some(batch.header.crc))?;
            let id = log_id(theirs.epoch, index);
            if theirs.offset <= committed {
                append.leader_commit = Some(id);
            }
            let bytes = request.batches.slice_ref(batch.bytes());
            let content = EntryContent::Stored(bytes, control::membership_in(&batch));
            append.entries.push(Entry { id, content });
        }
        Ok(append)
    }

    /// Removes the batches before the log start, and returns the place after which the others
    /// begin.
    fn place_of_first_batch(
        &self,
        request: &AppendBatchesRequest,
        batches: &mut Vec<Batch<'_>>,
    ) -> Result<BatchPlace, RejectedRequest> {
        let checksum = request.before_checksum.try_into().ok();
        let place = self.checked_place(&request.vote, &request.before, checksum)?;
        if place != BatchPlace::Purged {
            return Ok(place);
        }
        let log = self.shared.log.lock();
        let start = log.log_start().offset;
        batches.retain(|batch| batch.header.next_offset() > start);
        match batches.first().map(|batch| batch.header.base_offset) {
            None => Ok(place),
            Some(first) if first == start => {
                Ok(BatchPlace::Found(numbering::last_before(start, &log)))
            }
            Some(_) => Err(RejectedRequest::Diverged),
        }
    }

    /// Finds a batch of the leader in this log, and compares it with the one at that place.
    fn checked_place(
        &self,
        leader: &VoteState,
        position: &EntryPosition,
        checksum: Option<u32>,
    ) -> Result<BatchPlace, RejectedRequest> {
        let place = BatchPlace::of(position, &self.shared.log.lock());
        if let Some(id) = place.id() {
            let theirs = EpochAndOffset {
                epoch: position.epoch,
                offset: position.end(),
            };
            self.check_batch(leader, id.index, theirs, checksum)?;
        }
        Ok(place)
    }

    /// Compares a batch of the leader with the one at the same Raft index in this log. Within one
    /// quorum, batches of one epoch are equal, and a committed batch is never replaced.
    fn check_batch(
        &self,
        leader: &VoteState,
        index: u64,
        theirs: EpochAndOffset,
        checksum: Option<u32>,
    ) -> Result<(), RejectedRequest> {
        let Some(own) = self.shared.log.lock().position_of(index).copied() else {
            return Ok(());
        };
        let contradicts = if own.epoch == theirs.epoch {
            own.last_offset + 1 != theirs.offset
                || checksum.is_some_and(|checksum| checksum != own.checksum)
        } else {
            let committed = self.shared.voter_state.lock().committed_offset();
            let committed = committed.max(*self.shared.high_watermark.borrow());
            // A different epoch at this index is an ordinary conflict, unless this voter's batch is
            // committed. A former leader may well send such a batch, and openraft refuses its
            // request by the epoch.
            leader.epoch >= self.elections.epoch() && own.last_offset < committed
        };
        if contradicts {
            Err(RejectedRequest::Diverged)
        } else {
            Ok(())
        }
    }

    async fn vote(&self, request: &GrantVoteRequest) -> Result<Bytes, RejectedRequest> {
        self.check_candidate(request)?;
        let last = BatchPlace::of(&request.last, &self.shared.log.lock()).id();
        // `BatchPlace` gives a position at the log start the epoch that this log has there. The
        // election must compare the candidate's own epoch, so that is put back.
        let last = last.map(|id| log_id(request.last.epoch, id.index));
        let response = request_vote(self.raft, request.vote.to_raft_vote(), last).await?;
        if response.vote_granted {
            self.elections.vote_granted();
        }
        let response = GrantVoteResponse::new(&response, &self.shared.log.lock());
        Ok(wire::encode_response(&response))
    }

    /// Refuses a vote that could contradict what this voter did before it lost its disk: a second
    /// vote in the same epoch, or a vote for a candidate that lacks records which it had
    /// acknowledged.
    fn check_candidate(&self, request: &GrantVoteRequest) -> Result<(), RejectedRequest> {
        if request.header.excludes(self.shared.settings.directory_id.0) {
            return Err(RejectedRequest::Directory);
        }
        let candidate = EpochAndOffset {
            epoch: request.last.epoch.max(0),
            offset: request.last.end_offset.max(0),
        };
        let eligibility = self.shared.voter_state.lock().eligibility();
        if eligibility.is_passive() {
            return Err(RejectedRequest::Passive);
        }
        let promises = eligibility.lost_promises;
        let may_have_voted = promises.is_some_and(|it| request.vote.epoch <= it.epoch);
        if eligibility.may_elect(candidate) && !may_have_voted {
            Ok(())
        } else {
            Err(RejectedRequest::Candidate)
        }
    }

    /// Stores one fragment of a large request, and executes that request once it is complete.
    async fn add_fragment(
        &self,
        fragment: &FragmentRequest,
        connection: watch::Receiver<()>,
    ) -> Result<Bytes, RejectedRequest> {
        let vote = &fragment.vote;
        // The response to a fragment cannot carry an epoch. After this error the sender sends a
        // heartbeat, whose response does.
        if self.check_leader(vote)?.is_some() || vote.epoch < self.elections.epoch() {
            return Err(RejectedRequest::Invalid(
                "the epoch of its sender has ended",
            ));
        }
        self.elections
            .leader_seen(NodeId(vote.leader), Some(connection.clone()));
        self.shared.record_leader_contact(None);
        let mut response = FragmentResponse::default();
        let reassembled = self.fragments.lock().add(fragment);
        match reassembled {
            Reassembled::Incomplete(received) => {
                response.received = received.try_into().unwrap_or(i64::MAX);
            }
            Reassembled::Corrupt => {
                return Err(RejectedRequest::Invalid("its checksum is wrong"));
            }
            Reassembled::Whole(message) => {
                let request = admission::decode_and_check(self.shared, &message)?;
                drop(message);
                response.response = match request {
                    VoterRequest::Append(append) => self.append(append, connection).await?,
                    VoterRequest::Install(install) => self.install(&install).await?,
                    VoterRequest::Vote(_)
                    | VoterRequest::PreVote(_)
                    | VoterRequest::Fragment(_) => {
                        return Err(RejectedRequest::Invalid("it is never sent in fragments"));
                    }
                };
            }
        }
        Ok(wire::encode_response(&response))
    }

    async fn install(&self, request: &InstallSnapshotRequest) -> Result<Bytes, RejectedRequest> {
        let own_vote = match self.check_leader(&request.vote)? {
            Some(newer) => VoteState::from(&newer),
            None => self.install_snapshot(request).await?,
        };
        Ok(wire::encode_response(&own_vote))
    }

    /// Returns the vote of this controller, which is that of the leader unless it has a later one.
    async fn install_snapshot(
        &self,
        request: &InstallSnapshotRequest,
    ) -> Result<VoteState, RejectedRequest> {
        // The snapshot is stored before openraft sees it. If openraft then refused the leader, the
        // file would remain beside a log that ends before it, and replace that log at the next
        // start. So an empty append checks the leader first. Requests are executed one at a time,
        // so no other leader can intervene afterwards.
        let heartbeat = AppendBatchesRequest {
            vote: request.vote.clone(),
            ..AppendBatchesRequest::default()
        };
        if let Err(AppendError::HigherVote(own)) = self.append_entries(&heartbeat).await? {
            return Ok(VoteState::from(&own));
        }
        let last = &request.last;
        let committed = self
            .raft
            .with_raft_state(|state| state.local_committed().copied());
        let committed = committed.await.map_err(consensus_fault)?;
        let index = match self.checked_place(&request.vote, last, None)? {
            BatchPlace::Found(Some(id)) if committed.is_none_or(|it| it.index < id.index) => {
                id.index
            }
            BatchPlace::Missing(_) => {
                self.keep_replaced_metadata(request);
                self.truncate_later_epochs(request).await?;
                numbering::index_of_snapshot(last, committed, &self.shared.log.lock())
            }
            // openraft ignores a snapshot of records that this voter has committed.
            BatchPlace::Purged | BatchPlace::Found(_) => return Ok(request.vote.clone()),
        };
        let mut numbered = request.clone();
        numbered.last.index = index.cast_signed();
        let snapshot = save_received_snapshot(self.shared, &numbered)?;
        info!(
            end_offset = last.end_offset,
            "loading a metadata snapshot from the leader"
        );
        let response = self
            .raft
            .install_full_snapshot(request.vote.to_raft_vote(), snapshot)
            .await;
        let response = response.map_err(consensus_fault)?;
        self.adopt_origin(&request.header)?;
        Ok(VoteState::from(&response.vote))
    }

    /// Copies this voter's log aside before the snapshot of a rebuilt quorum replaces it. The
    /// rebuild or restore may have been a mistake, and this may be the only copy of the newer
    /// metadata.
    fn keep_replaced_metadata(&self, request: &InstallSnapshotRequest) {
        let own = self.shared.voter_state.lock().origin();
        if own.is_known() && request.header.log_origin().rebuilds > own.rebuilds {
            match keep_copy(self.shared.disk, &self.shared.dir, request.last.end_offset) {
                Ok(dir) => {
                    info!(dir = %dir.display(), "kept a copy of the metadata that the rebuilt quorum replaces")
                }
                Err(why) => {
                    warn!("the metadata that the rebuilt quorum replaces cannot be kept: {why}")
                }
            }
        }
    }

    /// Removes the batches with a later epoch than a snapshot whose last batch this log lacks. They
    /// cannot be committed, and openraft requires a snapshot to be newer than the log before it.
    async fn truncate_later_epochs(
        &self,
        request: &InstallSnapshotRequest,
    ) -> Result<(), RejectedRequest> {
        let epoch = request.last.epoch;
        let offset = request.last.end();
        let first = {
            let log = self.shared.log.lock();
            let is_later = |index: &u64| log.position_of(*index).is_some_and(|it| it.epoch > epoch);
            (0..log.next_index()).rev().take_while(is_later).last()
        };
        let Some(index) = first else {
            return Ok(());
        };
        self.check_batch(&request.vote, index, EpochAndOffset { epoch, offset }, None)?;
        // openraft has no call that truncates the log. But it does truncate at the previous entry
        // of an append if the epoch there differs, so an empty append has that effect.
        let conflict = self.raft.append_entries(AppendEntriesRequest {
            vote: request.vote.to_raft_vote(),
            prev_log_id: Some(log_id(epoch, index)),
            entries: Vec::new(),
            leader_commit: None,
        });
        let _conflict = conflict.await.map_err(consensus_fault)?;
        Ok(())
    }
}

/// Saves a received snapshot and the new log start. Both are saved before openraft sees the
/// snapshot, because openraft may truncate the log before it hands over the snapshot.
pub(crate) fn save_received_snapshot(
    shared: &Shared,
    install: &InstallSnapshotRequest,
) -> Result<RaftSnapshot, Fault> {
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
    let written = with_reserve(&path, || disk.write_atomically(&path, &install.file));
    written.context("write", &path)?;
    let voters = content.voter_info(&shared.settings.voters);
    let last = install.last.entry_id();
    let members = StoredMembership::new(last, voters.voters.clone());
    *shared.pending_install.lock() = Some((log_start, voters));
    Ok(raft_snapshot(id, last, members))
}
