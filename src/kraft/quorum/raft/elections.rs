//! Drives the state machine of `election/`: reports events to it and performs its actions.
//! openraft's own timers and pre-votes are off: they know nothing of lost disks, of closed
//! connections, or of voters that run Apache Kafka.

use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use openraft::ServerState;
use openraft::rt::WatchReceiver;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use super::entry::{Raft, epoch_of, log_id};
use super::errors::consensus_fault;
use super::vote::request_vote;
use crate::election::action::{ElectionAction, ElectionWarning, ResignationCause};
use crate::election::facts::{OtherVoter, VoterFacts};
use crate::election::pre_vote::PreVoteAnswer;
use crate::election::role::VoterRole;
use crate::fault::Fault;
use crate::rpc::peers::{Peers, RequestError};
use crate::rpc::wire::{PreVoteRequest, PreVoteResponse, VoteState, VoterRequest};
use crate::shared::Shared;
use crate::storage::eligibility::EpochAndOffset;
use barnabas_base::NodeId;
use barnabas_base::logging::{info, warn};
use barnabas_os::tasks::Tasks;
use barnabas_os::{clock, random};

const LOGGER: &str = "barnabas::quorum::raft::elections";

const PASSIVE: &str = "the metadata log of this controller is empty or incomplete, so it neither \
     votes nor forms a cluster until the other controllers have responded";

/// The usual reason for which a node has no active controller.
pub const NO_MAJORITY: &str = "a majority of the controllers is down or unreachable, so no leader \
    is elected and no metadata changes";

/// The elections of this voter.
pub(crate) struct Elections {
    raft: Raft,
    shared: Arc<Shared>,
    peers: Peers,
    tasks: Tasks,
    state: Mutex<RoleAndConnection>,
    /// Wakes [`Self::run`] after an event that a request of another voter has caused.
    event: Notify,
}

struct RoleAndConnection {
    role: VoterRole,
    /// A channel that closes together with the connection of the leader's last request.
    connection: Option<watch::Receiver<()>>,
    last_warning: Option<ElectionWarning>,
}

impl Elections {
    pub(super) fn new(raft: Raft, shared: Arc<Shared>, peers: Peers, tasks: Tasks) -> Self {
        let state = RoleAndConnection {
            role: VoterRole::new(&shared.settings, clock::now()),
            connection: None,
            last_warning: None,
        };
        Self {
            raft,
            shared,
            peers,
            tasks,
            state: state.into(),
            event: Notify::new(),
        }
    }

    /// Runs the state machine until openraft fails.
    pub(super) async fn run(&self) -> Result<(), Fault> {
        let mut server = self.raft.server_metrics();
        if self.shared.is_only_voter() {
            // `start_raft` has already triggered the election of a single voter. Wait for the
            // result, so that the state machine does not start a second one.
            let elected = server
                .wait_until(|it| it.state == ServerState::Leader)
                .await;
            elected.map(drop).map_err(|_| Fault::Ended)?;
        }
        let mut voters = self.shared.voters.subscribe();
        let mut others = self.shared.other_voters();
        let mut pre_votes = FuturesUnordered::new();
        let mut probes = FuturesUnordered::new();
        loop {
            // If this thread was stalled, responses may be ready although the deadline of the
            // pre-vote has passed. Count them first, or the voters would be taken for silent.
            while let Some(Some((voter, answer))) = pre_votes.next().now_or_never() {
                self.role().pre_vote_answered(voter, answer);
            }
            let facts = self.facts();
            let actions = self.role().advance(&facts, with_jitter, clock::now());
            self.publish_live_leader(&facts);
            if actions.is_empty() {
                tokio::select! {
                    biased;
                    changed = server.changed() => changed.map_err(|_| Fault::Ended)?,
                    () = self.event.notified() => {}
                    _ = voters.changed() => {
                        self.peers.forget_removed(&others);
                        others = self.shared.other_voters();
                    }
                    Some((voter, answer)) = pre_votes.next() => {
                        self.role().pre_vote_answered(voter, answer);
                    }
                    Some((_, answer)) = probes.next() => {
                        let has_reached = matches!(answer, PreVoteAnswer::Response(_));
                        self.role().probe_ended(has_reached, clock::now());
                    }
                    () = self.leader_disconnected() => {}
                    () = self.deadline_reached() => {}
                }
            }
            for action in actions {
                match action {
                    ElectionAction::SendPreVotes(voters) => {
                        pre_votes.extend(voters.into_iter().map(|it| self.ask(it, false)));
                    }
                    ElectionAction::EndPreVote { timed_out } => {
                        timed_out
                            .into_iter()
                            .for_each(|it| self.peers.record_silence(it));
                        if !pre_votes.is_empty() {
                            // Dropping a request closes its connection. On a slow link, a pre-vote
                            // that must connect first would never finish in time, so late requests
                            // run to their end and leave the connection open.
                            let rest = std::mem::take(&mut pre_votes).for_each(|_| ready(()));
                            self.tasks.spawn_until_stopped("late-pre-votes", rest);
                        }
                    }
                    ElectionAction::CancelPreVote => pre_votes.clear(),
                    ElectionAction::Learn(promises) => {
                        self.shared.voter_state.lock().learn(promises)
                    }
                    ElectionAction::StandForElection { epoch } => self.stand(epoch).await?,
                    ElectionAction::MarkCaughtUp => self.shared.voter_state.lock().caught_up()?,
                    ElectionAction::SendHeartbeats => {
                        let sent = self.raft.trigger().heartbeat().await;
                        sent.map_err(consensus_fault)?;
                    }
                    ElectionAction::Resign { epoch, cause } => self.resign(epoch, cause).await?,
                    ElectionAction::ProbeLeader(leader) => probes.push(self.ask(leader, true)),
                    ElectionAction::Warn(warning) => self.warn(warning),
                }
            }
        }
    }

    /// Publishes the leader with which this voter is in contact, which may be itself.
    fn publish_live_leader(&self, facts: &VoterFacts) {
        let leader = self.role().own_response(facts, clock::now()).leader;
        let leader = (leader >= 0).then_some(NodeId(leader));
        let published = &self.shared.live_leader;
        published.send_if_modified(|known| std::mem::replace(known, leader) != leader);
    }

    /// The newest leader epoch that this voter has seen.
    pub(super) fn epoch(&self) -> i32 {
        epoch_of(
            self.raft
                .server_metrics()
                .borrow_watched()
                .vote
                .leader_id
                .term,
        )
    }

    /// Starts a campaign, in which this voter also asks the others what it may have lost.
    pub(super) fn forget_leader(&self) {
        self.role().forget_leader();
        self.event.notify_one();
    }

    /// Makes this voter resign if it leads in `epoch` or an earlier one.
    pub(crate) fn resign_soon(&self, epoch: i32, cause: ResignationCause) {
        self.role().order_resignation(epoch, cause);
        self.event.notify_one();
    }

    /// Records contact with the current leader: a request on `connection`, or with `None` the
    /// response to a fetch.
    pub(super) fn leader_seen(&self, leader: NodeId, connection: Option<watch::Receiver<()>>) {
        let mut state = self.state.lock();
        state.role.leader_seen(leader, clock::now());
        state.connection = connection;
        state.last_warning = None;
        self.event.notify_one();
    }

    pub(super) fn vote_granted(&self) {
        self.role().vote_granted(clock::now());
    }

    /// Responds to a pre-vote.
    pub(super) fn respond(&self, request: &PreVoteRequest) -> PreVoteResponse {
        let facts = self.facts();
        let response = self.role().respond(request, &facts, clock::now());
        self.event.notify_one();
        response
    }

    /// Responds to the probe of a follower.
    pub(super) fn own_response(&self) -> PreVoteResponse {
        let facts = self.facts();
        self.role().own_response(&facts, clock::now())
    }

    /// Locks the state machine, after passing it the news if the leader's connection has closed.
    /// Another voter that has lost the same leader may send its pre-vote before [`Self::run`] wakes
    /// up, and would be refused because of a leader that is gone.
    fn role(&self) -> MappedMutexGuard<'_, VoterRole> {
        let mut state = self.state.lock();
        let closed = state.connection.take_if(|it| it.has_changed().is_err());
        if closed.is_some() {
            state.role.leader_disconnected();
        }
        MutexGuard::map(state, |state| &mut state.role)
    }

    /// Waits until the connection of the leader's last request closes; for ever if there is none.
    async fn leader_disconnected(&self) {
        let connection = self.state.lock().connection.clone();
        match connection {
            Some(mut connection) => while connection.changed().await.is_ok() {},
            None => pending().await,
        }
    }

    async fn deadline_reached(&self) {
        let deadline = self.state.lock().role.deadline();
        match deadline {
            Some(deadline) => clock::sleep_until(deadline).await,
            None => pending().await,
        }
    }

    fn facts(&self) -> VoterFacts {
        let (epoch, is_leader) = {
            let server = self.raft.server_metrics();
            let now = server.borrow_watched();
            (
                epoch_of(now.vote.leader_id.term),
                now.state == ServerState::Leader,
            )
        };
        let others = self.shared.other_voters().into_iter().map(|id| {
            let activity = self.peers.activity(id);
            OtherVoter {
                id,
                last_response: activity
                    .last_response
                    .max(self.shared.kafka_voters.last_contact(id)),
                is_unreachable: activity.is_unreachable,
                cannot_reach_us_since: activity.cannot_reach_us_since,
            }
        });
        let eligibility = self.shared.voter_state.lock().eligibility();
        VoterFacts {
            epoch,
            is_leader,
            is_voter: self.shared.is_voter(),
            log_end: self.log_end(),
            eligibility,
            others: others.collect(),
        }
    }

    fn log_end(&self) -> EpochAndOffset {
        let log = self.shared.log.lock();
        EpochAndOffset {
            epoch: log.last_epoch(),
            offset: log.end_offset(),
        }
    }

    /// Sends a pre-vote, or a probe of the leader.
    fn ask(
        &self,
        voter: NodeId,
        is_probe: bool,
    ) -> impl Future<Output = (NodeId, PreVoteAnswer)> + use<> {
        let log_end = self.log_end();
        let peers = self.peers.clone();
        let request = VoterRequest::PreVote(PreVoteRequest {
            last_epoch: log_end.epoch,
            end_offset: log_end.offset,
            ..peers.pre_vote(voter, is_probe)
        });
        async move {
            let record_directory = |response: &PreVoteResponse| {
                peers.record_directory(voter, response.directory);
                Ok(())
            };
            let response = peers.send(voter, request.encode(), 0, record_directory);
            let answer = match response.await {
                Ok(response) => PreVoteAnswer::Response(response),
                Err(RequestError::Refused(_)) => PreVoteAnswer::Refusal,
                Err(RequestError::Failed(_)) => PreVoteAnswer::Failure,
            };
            (voter, answer)
        }
    }

    /// Stands for election in `epoch` or a later one. A voter that runs Apache Kafka raises its
    /// epoch with every failed election of its own, and would refuse a lower one, so this voter
    /// first moves up to that epoch.
    async fn stand(&self, mut epoch: i32) -> Result<(), Fault> {
        let of_kafka = self.shared.kafka_voters.newest_epoch();
        if of_kafka >= epoch && self.enter_epoch(of_kafka).await? {
            epoch = of_kafka + 1;
        }
        info!(epoch, "this controller stands for election");
        self.raft
            .trigger()
            .elect(false)
            .await
            .map_err(consensus_fault)
    }

    /// openraft has no command to resign, but a leader steps down when it enters a later epoch.
    async fn resign(&self, epoch: i32, cause: ResignationCause) -> Result<(), Fault> {
        let reason = match cause {
            ResignationCause::Removal => "it is to be removed from the voters",
            ResignationCause::HangingDisk => "its disk has not responded",
            ResignationCause::LaterEpoch => "a former voter has a later epoch",
            ResignationCause::NoMajorityResponds => "no majority of the controllers responds",
            ResignationCause::MajorityCannotConnect => {
                "a majority of the controllers cannot connect to it; compare its listeners with \
                 their controller.quorum.voters"
            }
        };
        let is_planned = matches!(
            cause,
            ResignationCause::Removal | ResignationCause::LaterEpoch
        );
        if is_planned || self.shared.may_lack_leader() {
            info!(epoch, "the leader of the quorum resigns, because {reason}")
        } else {
            warn!(epoch, "the leader of the quorum resigns, because {reason}")
        }
        if self.enter_epoch(epoch + 1).await? && is_planned {
            self.peers.disconnect_after_resignation(epoch);
        }
        Ok(())
    }

    /// Moves this voter to a later epoch, and returns whether openraft has accepted that. It is
    /// done by a vote request without a candidate. A stored vote for a real candidate would be
    /// unsafe: Apache Kafka, started on this directory, would grant it without comparing the logs.
    async fn enter_epoch(&self, epoch: i32) -> Result<bool, Fault> {
        // openraft grants the request only to a log that is at least as new as its own. An id in
        // the new epoch is newer than any entry, even one that is appended meanwhile.
        let newest = log_id(epoch, 0);
        let vote = VoteState::in_epoch(epoch).to_raft_vote();
        let response = request_vote(&self.raft, vote, Some(newest)).await?;
        Ok(response.vote_granted)
    }

    /// Why the last election has failed, if this voter has warned of that.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let warning = self.state.lock().last_warning?;
        let cause = match warning {
            ElectionWarning::Passive { .. } => PASSIVE,
            ElectionWarning::NoLeader => NO_MAJORITY,
            ElectionWarning::LeaderIsSilent(leader) => {
                return Some(format!(
                    "controller {leader} leads the quorum, but does not reach this node"
                ));
            }
            ElectionWarning::ClusterIsNotNew | ElectionWarning::NoIntactMajority => return None,
        };
        Some(format!("{cause}{}", self.failures()))
    }

    /// The failure of the last request to each other voter, each after a semicolon.
    fn failures(&self) -> String {
        let failures = self.shared.other_voters().into_iter().filter_map(|voter| {
            let failure = self.peers.activity(voter).failure?;
            Some(format!("; {}: {failure}", self.peers.describe(voter)))
        });
        failures.collect()
    }

    fn warn(&self, warning: ElectionWarning) {
        self.state.lock().last_warning = Some(warning);
        let this_node = self.shared.settings.node_id;
        let failures = self.failures();
        let message = match warning {
            ElectionWarning::Passive { leader: None } => format!("{PASSIVE}{failures}"),
            ElectionWarning::Passive {
                leader: Some(leader),
            } => format!(
                "{PASSIVE}{failures}; controller {leader} leads the quorum, so check also whether \
                 another process uses node.id={this_node}"
            ),
            ElectionWarning::LeaderIsSilent(leader) => format!(
                "controller {leader} leads the quorum, but its requests do not arrive here: either it \
                 cannot reach this node, or another process uses node.id={this_node}, or this node \
                 has logged why it refuses them"
            ),
            ElectionWarning::NoLeader => format!(
                "the quorum has no leader: an election needs a majority of the controllers, not \
                 counting those whose disk is empty{failures}"
            ),
            // The last voter of a new cluster finds that too. A node that formats a directory by
            // itself has already warned of that.
            ElectionWarning::ClusterIsNotNew => {
                return info!(
                    dir = %self.shared.dir.display(),
                    "the metadata log is empty, but the cluster is not new; this controller copies the log from the leader"
                );
            }
            ElectionWarning::NoIntactMajority => {
                return warn!(
                    "no majority of the controllers has an intact metadata log, so the cluster \
                     continues with the newest remaining one; changes that only lost disks had are \
                     missing"
                );
            }
        };
        if self.shared.may_lack_leader() {
            info!("{message}");
        } else {
            warn!("{message}");
        }
    }
}

/// A random time between half and one and a half times `span`.
fn with_jitter(span: Duration) -> Duration {
    let percent = u32::try_from(50 + random::random_below(100)).expect("below 150");
    span * percent / 100
}
