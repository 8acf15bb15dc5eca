//! A controller fetches the log like a broker whenever no leader sends it appends: while it is not
//! a voter, after it has missed a change of the voters, and while its leader runs Apache Kafka.
//!
//! Fetched batches reach openraft as appends of the leader, so the controller has one log in every
//! role, and can become a voter at any time. A leader of Barnabas returns only committed batches.
//! One of Apache Kafka returns all, and takes the next fetch as their acknowledgement. So a fetch
//! goes beyond the committed records only after openraft has accepted and synced the batches of
//! that leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::elections::Elections;
use super::numbering;
use super::voter_requests::FetchedRequest;
use crate::fault::Fault;
use crate::observer::fetcher::Observer;
use crate::observer::log_copy::{FetchInterruption, FetchSource, LogCopy};
use crate::rpc::peers::Peers;
use crate::rpc::wire::{
    AppendBatchesRequest, EntryPosition, InstallSnapshotRequest, LeaderLog, PreVoteRequest,
    PreVoteResponse, RequestHeader, VoteState, VoterRequest,
};
use crate::shared::{LeaderAndEpoch, Shared};
use crate::storage::eligibility::EpochAndOffset;
use crate::storage::snapshot::{SnapshotContent, SnapshotId};
use barnabas_base::logging::warn;
use barnabas_base::{NodeId, Uuid};
use barnabas_client::HostAndPort;
use barnabas_os::clock;
use barnabas_protocol::records::batch::Batch;

const LOGGER: &str = "barnabas::quorum::raft::fetching";

/// How long a voter is without a leader before it checks whether it still is a voter. An election
/// after the exit of a leader is over by then.
const LEADERLESS_DELAY: Duration = Duration::from_millis(100);
/// The pause after a controller of another cluster has responded.
const OTHER_CLUSTER_DELAY: Duration = Duration::from_secs(5);

/// Fetches the log whenever this controller needs to, until a fault occurs.
pub(super) async fn fetch_when_needed(
    peers: &Peers,
    elections: &Arc<Elections>,
    requests: mpsc::Sender<FetchedRequest>,
) -> Fault {
    let shared = &peers.shared;
    loop {
        wait_until_needed(shared).await;
        let copy = RaftCopy {
            peers: peers.clone(),
            shared: shared.clone(),
            requests: requests.clone(),
            elections: elections.clone(),
            committed_offset: 0,
            following: None,
        };
        let mut observer = Observer::new(shared.clone(), copy);
        let fault = tokio::select! {
            biased;
            () = wait_for_appends(shared) => None,
            fault = Box::pin(observer.run()) => Some(fault),
        };
        shared.set_fetch_source(None);
        match fault {
            // A controller that is a voter or has a log already belongs to a cluster. A response
            // from another one only means that one of its addresses is wrong, which is no reason to
            // stop.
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

/// Returns when this controller must fetch: it is no voter, or has had no leader for a while.
async fn wait_until_needed(shared: &Shared) {
    let mut voters = shared.voters.subscribe();
    let mut leader = shared.live_leader.subscribe();
    let mut kafka_voters = shared.kafka_voters.epochs.subscribe();
    while voters.borrow_and_update().is_voter {
        let is_mixed = !kafka_voters.borrow_and_update().is_empty();
        let delay = if leader.borrow_and_update().is_some() {
            None
        } else if is_mixed || shared.kraft_version() > 0 {
            Some(LEADERLESS_DELAY)
        } else {
            // Static voters get the log by appends. But if this log is empty, the cluster may have
            // switched to other voters since the options were written, and only a fetch can show
            // that.
            is_empty(shared).then_some(shared.settings.timeouts.fetch)
        };
        tokio::select! {
            biased;
            _ = voters.changed() => {}
            _ = leader.changed() => {}
            _ = kafka_voters.changed() => {}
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

/// Waits until this controller is a voter with a leader of Barnabas.
async fn wait_for_appends(shared: &Shared) {
    let mut voters = shared.voters.subscribe();
    let mut leader = shared.live_leader.subscribe();
    let mut kafka_voters = shared.kafka_voters.epochs.subscribe();
    let is_of_kafka = |leader| shared.kafka_voters.contains(leader);
    while !shared.is_voter() || shared.live_leader.borrow().is_none_or(is_of_kafka) {
        tokio::select! {
            biased;
            _ = voters.changed() => {}
            _ = leader.changed() => {}
            _ = kafka_voters.changed() => {}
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
    elections: Arc<Elections>,
    /// The end of the fetched records that a leader has reported as committed.
    committed_offset: i64,
    /// The leader of Apache Kafka on the current connection, and the end of what it has sent.
    following: Option<(NodeId, i64)>,
}

impl RaftCopy {
    /// The last batch that ends at or before `offset`.
    fn last_before(&self, offset: i64) -> EntryPosition {
        let log = self.shared.log.lock();
        EntryPosition::new(numbering::last_before(offset, &log), &log)
    }

    /// The end of the records that are known to be committed.
    fn committed_end(&self) -> i64 {
        let stored = self.shared.voter_state.lock().committed_offset();
        let applied = *self.shared.high_watermark.borrow();
        stored.max(applied).max(self.committed_offset)
    }

    /// The batch after which the next fetch continues.
    fn last_fetched(&self) -> EntryPosition {
        let uncommitted_end = self.following.map_or(0, |(_, end)| end);
        self.last_before(self.committed_end().max(uncommitted_end))
    }

    /// The description of the leader's log; `None` for Apache Kafka, which has no Raft indexes.
    fn leader_log<'a>(
        &self,
        source: &'a FetchSource,
    ) -> Result<Option<&'a LeaderLog>, FetchInterruption> {
        let reason = match &source.log {
            // openraft would take a vote for this node as its own leadership.
            _ if source.leader == self.shared.settings.node_id.0 => {
                "it has the node.id of this one"
            }
            None if source.is_apache_kafka => return Ok(None),
            None => "it runs an earlier release",
            Some(log) if log.kraft_version == 0 && self.shared.is_voter() => {
                "its voters are static"
            }
            Some(log) => return Ok(Some(log)),
        };
        Err(FetchInterruption::Unusable(reason.to_owned()))
    }

    /// The header for a request that is built from a fetch. Apache Kafka stores no origin, so its
    /// log gets values that pass the checks for a conflicting origin and for a missed rebuild.
    fn header(&self, log: Option<&LeaderLog>) -> RequestHeader {
        let own = self.shared.voter_state.lock().eligibility();
        RequestHeader {
            receiver: self.shared.settings.node_id.0,
            rebuilds: log.map_or(own.newest_rebuild, |it| it.rebuilds),
            origin: log.map_or(0, |it| it.origin),
            ..RequestHeader::default()
        }
    }

    /// Executes a request in the name of the leader, after which both logs are equal up to `end`.
    async fn execute(
        &mut self,
        source: &FetchSource,
        request: VoterRequest,
        end: i64,
    ) -> Result<(), FetchInterruption> {
        let leader = NodeId(source.leader);
        if source.is_apache_kafka {
            self.shared.kafka_voters.insert(leader, source.epoch)
        } else {
            self.shared.kafka_voters.remove(leader)
        }
        // A new leader of Apache Kafka reports -1 until its first commit.
        let has_committed = source.high_watermark >= 0;
        let (response, responded) = oneshot::channel();
        let fetched = FetchedRequest {
            request,
            is_complete: has_committed && end >= source.high_watermark,
            response,
        };
        self.requests
            .send(fetched)
            .await
            .map_err(|_| Fault::Ended)?;
        let own_epoch = responded.await.map_err(|_| Fault::Ended)?;
        let own_epoch = own_epoch.map_err(|why| FetchInterruption::Unusable(why.to_string()))?;
        if own_epoch > source.epoch {
            self.report_epoch(leader, own_epoch).await;
            let reason = "its epoch has ended".to_owned();
            return Err(FetchInterruption::Unusable(reason));
        }
        // Apache Kafka takes the offset of the next fetch as an acknowledgement. It may advance
        // only here, after openraft has accepted and synced the batches.
        self.following = source.is_apache_kafka.then_some((leader, end));
        if has_committed {
            self.committed_offset = self.committed_offset.max(end.min(source.high_watermark));
            self.shared.record_leader_commit(source.high_watermark);
        }
        Ok(())
    }

    /// Sends this controller's later epoch to the leader, which then resigns. Until then, this
    /// controller must refuse its batches. A leader normally learns of a later epoch from the
    /// response to an append, but it sends none to a controller that is not a voter.
    async fn report_epoch(&self, leader: NodeId, later_epoch: i32) {
        let mut request = PreVoteRequest {
            later_epoch,
            ..self.peers.pre_vote(leader, true)
        };
        // Address the leader by its id alone, because this log may be outdated and name a disk that
        // the leader has replaced since.
        request.header.recorded_directory = Uuid::ZERO;
        let message = VoterRequest::PreVote(request).encode();
        let sent = self
            .peers
            .send(leader, message, 0, |_: &PreVoteResponse| Ok(()));
        // If this fails, the next fetch finds the same epochs and tries again.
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

    fn end(&self) -> EpochAndOffset {
        let last = self.last_fetched();
        EpochAndOffset {
            epoch: last.epoch.max(0),
            offset: last.end_offset.max(0),
        }
    }

    fn committed_offset(&self) -> i64 {
        self.last_before(self.committed_end()).end()
    }

    fn depends_on_fetches(&self) -> bool {
        !self.shared.is_voter()
    }

    fn follow(&mut self, leadership: LeaderAndEpoch, address: Option<HostAndPort>) {
        let lost = self
            .following
            .take_if(|(it, _)| Some(*it) != leadership.leader);
        // A follower normally notices a lost leader because the leader's connection closes. A
        // leader that runs Apache Kafka opens none, so the end of the fetches is the equivalent
        // signal.
        if lost.is_some_and(|(leader, _)| *self.shared.live_leader.borrow() == Some(leader)) {
            self.elections.forget_leader();
        }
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
        let log = self.leader_log(source)?;
        let before = self.last_fetched();
        let mut end = before.end();
        let mut committed = self.last_before(before.end().min(source.high_watermark));
        for (batch, index) in batches.iter().zip(before.index + 1..) {
            end = batch.header.next_offset();
            if end <= source.high_watermark {
                committed = EntryPosition {
                    index,
                    epoch: batch.header.partition_leader_epoch,
                    end_offset: end,
                };
            }
        }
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
        // Fetches begin at a committed offset, or after batches that this same leader has sent. A
        // divergence there cannot be repaired by a truncation.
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
                index: log.map_or(id.end_offset, |it| it.index).saturating_sub(1),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::batches;
    use crate::voters_test::LocalTransport;
    use barnabas_os::testkit::TempDir;
    use barnabas_protocol::records::batch::Batches;

    #[tokio::test]
    async fn fetched_batches_become_an_append_with_the_origin_and_the_commit_of_their_leader() {
        let dir = TempDir::new();
        let voters = LocalTransport::patient();
        voters.start(dir.path(), 1).await;
        let voter = voters.running.lock()[&1].voter.clone().unwrap();
        let (requests, mut queued) = mpsc::channel(1);
        let mut copy = RaftCopy {
            shared: voter.peers.shared.clone(),
            peers: voter.peers,
            requests,
            elections: voter.elections,
            committed_offset: 0,
            following: None,
        };
        let source = FetchSource {
            leader: 2,
            epoch: 4,
            high_watermark: 2,
            is_apache_kafka: false,
            log: Some(LeaderLog {
                index: 0,
                rebuilds: 5,
                origin: 77,
                kraft_version: 1,
            }),
        };
        let records = Bytes::from(batches(0, &[1, 3, 4]));
        let parsed = Vec::from_iter(Batches::new(&records).map(Result::unwrap));
        let accept = async {
            let fetched: FetchedRequest = queued.recv().await.unwrap();
            fetched.response.send(Ok(source.epoch)).unwrap();
            fetched.request
        };
        let (appended, request) = tokio::join!(copy.append(&source, &records, &parsed), accept);
        appended.unwrap();
        let VoterRequest::Append(append) = request else {
            panic!("the request is no append");
        };
        let header = append.header;
        assert_eq!(
            (header.receiver, header.rebuilds, header.origin),
            (1, 5, 77)
        );
        assert_eq!((append.vote.leader, append.vote.epoch), (2, 4));
        assert_eq!(append.batches, records);
        let second_batch = EntryPosition {
            index: 1,
            epoch: 3,
            end_offset: 2,
        };
        assert_eq!(append.committed, second_batch);
        voters.stop(1).await;
    }
}
