//! A controller that no leader sends its log to fetches it like a broker: one that is no voter yet,
//! and one that was removed or has missed changes of the voters.
//!
//! Fetches return only committed batches and acknowledge nothing. They reach openraft as appends of
//! the leader, so the controller has one log in every role, and can become a voter at any time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use super::voter_requests::FetchedRequest;
use crate::base::{NodeId, Uuid};
use crate::client::HostAndPort;
use crate::os::clock;
use crate::protocol::records::batch::Batch;
use crate::quorum::fault::Fault;
use crate::quorum::observer::fetcher::Observer;
use crate::quorum::observer::log_copy::{FetchInterruption, FetchSource, LogCopy};
use crate::quorum::rpc::peers::Peers;
use crate::quorum::rpc::wire::{
    AppendBatchesRequest, EntryPosition, InstallSnapshotRequest, LeaderLog, PreVoteRequest,
    PreVoteResponse, RequestHeader, VoteState, VoterRequest,
};
use crate::quorum::shared::{LeaderAndEpoch, Shared};
use crate::quorum::storage::snapshot::{SnapshotContent, SnapshotId};

/// How long a voter is without a leader before it checks whether it still is a voter. An election
/// after the exit of a leader is over by then.
const LEADERLESS_DELAY: Duration = Duration::from_millis(100);
/// The pause after a controller of another cluster has responded.
const OTHER_CLUSTER_DELAY: Duration = Duration::from_secs(5);

/// Fetches the log whenever this controller needs to, until a fault occurs.
pub(super) async fn fetch_when_needed(
    peers: &Peers,
    requests: mpsc::Sender<FetchedRequest>,
) -> Fault {
    let shared = &peers.shared;
    loop {
        wait_until_needed(shared).await;
        let copy = RaftCopy {
            peers: peers.clone(),
            shared: shared.clone(),
            requests: requests.clone(),
            fetched_offset: 0,
        };
        let mut observer = Observer::new(shared.clone(), copy);
        let fault = tokio::select! {
            biased;
            () = wait_for_appends(shared) => None,
            fault = Box::pin(observer.run()) => Some(fault),
        };
        shared.set_fetch_source(None);
        match fault {
            // A controller with a log has its cluster, and only one of its addresses is wrong.
            Some(fault @ Fault::OtherCluster { .. }) if shared.is_voter() || !is_empty(shared) => {
                warn!("{fault}");
                tokio::select! {
                    biased;
                    () = wait_for_appends(shared) => {}
                    () = clock::sleep(OTHER_CLUSTER_DELAY) => {}
                }
            }
            Some(fault) => return fault,
            None => {}
        }
    }
}

async fn wait_until_needed(shared: &Shared) {
    let (mut voters, mut leader) = (shared.voters.subscribe(), shared.live_leader.subscribe());
    while voters.borrow_and_update().is_voter {
        let delay = match leader.borrow_and_update().is_some() {
            true => None,
            false if shared.kraft_version() > 0 => Some(LEADERLESS_DELAY),
            // The voters in the options may be outdated, which only the log would show.
            false => is_empty(shared).then_some(shared.settings.timeouts.fetch),
        };
        tokio::select! {
            biased;
            _ = voters.changed() => {}
            _ = leader.changed() => {}
            () = sleep_for(delay) => return,
        }
    }
}

async fn sleep_for(delay: Option<Duration>) {
    match delay {
        Some(delay) => clock::sleep(delay).await,
        None => std::future::pending().await,
    }
}

/// Waits until this controller is a voter with a leader.
async fn wait_for_appends(shared: &Shared) {
    let (mut voters, mut leader) = (shared.voters.subscribe(), shared.live_leader.subscribe());
    while !shared.is_voter() || shared.live_leader.borrow().is_none() {
        tokio::select! {
            biased;
            _ = voters.changed() => {}
            _ = leader.changed() => {}
        }
    }
}

fn is_empty(shared: &Shared) -> bool {
    shared.log.lock().end_offset() == 0
}

/// The log of a controller. Fetches continue after its committed part, and openraft replaces what
/// differs beyond that.
struct RaftCopy {
    peers: Peers,
    shared: Arc<Shared>,
    requests: mpsc::Sender<FetchedRequest>,
    fetched_offset: i64,
}

impl RaftCopy {
    /// The last batch that is known to be committed.
    fn last_committed(&self) -> EntryPosition {
        let stored = self.shared.voter_state.lock().committed_offset();
        let applied = *self.shared.high_watermark.borrow();
        let log = self.shared.log.lock();
        let last = log.index_and_epoch_before(stored.max(applied).max(self.fetched_offset));
        last.map_or_else(EntryPosition::default, |(index, epoch)| EntryPosition {
            index: index.cast_signed(),
            epoch,
            end_offset: log.end_offset_of(index).unwrap_or(-1),
        })
    }

    fn leader_log<'a>(&self, source: &'a FetchSource) -> Result<&'a LeaderLog, FetchInterruption> {
        let settings = &self.shared.settings;
        let reason = match &source.log {
            None => "it runs Apache Kafka or an earlier release",
            // openraft would take a vote for this node as its own leadership.
            Some(_) if source.leader == settings.node_id.0 => "it has the node.id of this one",
            Some(log) if log.kraft_version == 0 && self.shared.is_voter() => {
                "its voters are static"
            }
            Some(log) => return Ok(log),
        };
        Err(FetchInterruption::Unusable(reason.to_owned()))
    }

    fn header(&self, log: &LeaderLog) -> RequestHeader {
        RequestHeader {
            receiver: self.shared.settings.node_id.0,
            rebuilds: log.rebuilds,
            origin: log.origin,
            ..RequestHeader::default()
        }
    }

    /// Executes a request in the name of the leader, after which the log is committed up to `end`.
    async fn execute(
        &mut self,
        source: &FetchSource,
        request: VoterRequest,
        end: i64,
    ) -> Result<(), FetchInterruption> {
        let (response, responded) = oneshot::channel();
        let fetched = FetchedRequest {
            request,
            is_complete: end >= source.high_watermark,
            response,
        };
        self.requests
            .send(fetched)
            .await
            .map_err(|_| Fault::Ended)?;
        let own_epoch = responded.await.map_err(|_| Fault::Ended)?;
        let own_epoch = own_epoch.map_err(|why| FetchInterruption::Unusable(why.to_string()))?;
        if own_epoch > source.epoch {
            self.report_epoch(NodeId(source.leader), own_epoch).await;
            let reason = "its epoch has ended".to_owned();
            return Err(FetchInterruption::Unusable(reason));
        }
        self.fetched_offset = end;
        self.shared.record_leader_commit(source.high_watermark);
        Ok(())
    }

    /// Makes a leader of an earlier epoch resign. It would learn the epoch of a voter from a
    /// response, but sends no request to a controller that it has removed.
    async fn report_epoch(&self, leader: NodeId, later_epoch: i32) {
        let mut request = PreVoteRequest {
            later_epoch,
            ..self.peers.pre_vote(leader, true)
        };
        // The log of this controller may have an earlier directory of the leader.
        request.header.recorded_directory = Uuid::ZERO;
        let message = VoterRequest::PreVote(request).encode();
        let sent = self
            .peers
            .send(leader, message, 0, |_: &PreVoteResponse| Ok(()));
        // The next fetch leads to another attempt.
        let _ = sent.await;
    }
}

fn vote_of(source: &FetchSource) -> VoteState {
    VoteState {
        epoch: source.epoch,
        leader: source.leader,
        ..VoteState::default()
    }
}

impl LogCopy for RaftCopy {
    const NEEDS_LEADER_LOG: bool = true;

    fn end(&self) -> (i64, i32) {
        let last = self.last_committed();
        (last.end_offset.max(0), last.epoch.max(0))
    }

    fn committed_offset(&self) -> i64 {
        self.end().0
    }

    fn depends_on_fetches(&self) -> bool {
        !self.shared.is_voter()
    }

    fn follow(&self, leadership: LeaderAndEpoch, address: Option<HostAndPort>) {
        self.shared.set_fetch_source(leadership.leader.zip(address));
    }

    fn check_source(&self, source: &FetchSource) -> Result<(), FetchInterruption> {
        self.leader_log(source).map(drop)
    }

    async fn append(
        &mut self,
        source: &FetchSource,
        records: &Bytes,
        batches: &[Batch<'_>],
    ) -> Result<(), FetchInterruption> {
        let (log, before) = (self.leader_log(source)?, self.last_committed());
        let numbered = batches.iter().zip(before.index + 1..);
        let last = numbered.last().map(|(batch, index)| EntryPosition {
            index,
            epoch: batch.header.partition_leader_epoch,
            end_offset: batch.header.next_offset(),
        });
        let committed = last.unwrap_or_else(|| before.clone());
        let end = committed.end_offset.max(0);
        let request = VoterRequest::Append(AppendBatchesRequest {
            vote: vote_of(source),
            before,
            committed,
            batches: records.slice(..batches.iter().map(|it| it.bytes().len()).sum::<usize>()),
            header: self.header(log),
            ..AppendBatchesRequest::default()
        });
        self.execute(source, request, end).await
    }

    fn truncate(&self, _epoch: i32, offset: i64) -> Result<(), FetchInterruption> {
        let applied = self.committed_offset();
        let diverged = Fault::Diverged { offset, applied };
        Err(FetchInterruption::Unusable(diverged.to_string()))
    }

    async fn install(
        &mut self,
        source: &FetchSource,
        id: SnapshotId,
        file: Bytes,
        content: SnapshotContent,
    ) -> Result<(), FetchInterruption> {
        drop(content);
        let log = self.leader_log(source)?;
        let request = VoterRequest::Install(InstallSnapshotRequest {
            vote: vote_of(source),
            last: EntryPosition {
                index: log.index.saturating_sub(1),
                epoch: id.epoch,
                end_offset: id.end_offset,
            },
            file,
            header: self.header(log),
            ..InstallSnapshotRequest::default()
        });
        self.execute(source, request, id.end_offset).await
    }
}
