//! The timers of a voter: when it stands for election, sends heartbeats and resigns. openraft's own
//! timers are off, because they know neither pre-votes nor resignation.
//!
//! ```text
//!           the leader is silent, or its connection closes        a majority approves
//! follower ───────────────────────────────────────────────> pre-vote ──────────> candidate
//!    ^  a request of a leader arrives                        │ ^  ^    no majority   │ │
//!    └───────────────────────────────────────────────────────┘ │  └──────────────────┘ │ elected
//!                                   no majority responds       └────── leader <────────┘
//! ```
//!
//! A voter that is in contact with a leader refuses pre-votes, so a returning voter causes no
//! election. A voter that may have lost records learns from its pre-votes when it may take part.
//!
//! A leader needs only its own connections to lead, but brokers must connect to it. So followers
//! probe its address, and it resigns if a majority cannot reach it, as Kafka's leader does when
//! nobody fetches.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::raft::VoteRequest;
use openraft::{Raft, ServerState, Vote};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

use super::entry::{RaftTypes, epoch_of, log_id};
use super::errors::consensus_fault;
use crate::base::NodeId;
use crate::os::tasks::Tasks;
use crate::os::{clock, random};
use crate::quorum::election::pre_vote::PreVoteTally;
use crate::quorum::fault::Fault;
use crate::quorum::rpc::peers::{Peers, RequestError};
use crate::quorum::rpc::wire::{PreVoteRequest, PreVoteResponse, VoterRequest};
use crate::quorum::shared::Shared;
use crate::quorum::storage::eligibility::{EpochAndOffset, LostPromises};

/// The time between the first pre-votes of two voters that lose their leader at the same moment.
const TURN: Duration = Duration::from_millis(20);
/// The number of heartbeats within the time after which a follower gives up its leader.
const HEARTBEATS_PER_TIMEOUT: u32 = 4;
/// How often a voter without a leader repeats its warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

const PASSIVE: &str = "the metadata log of this controller is empty or incomplete, so it neither \
    votes nor founds a cluster until the other controllers have responded";

/// The election state of this voter.
pub(super) struct Elections {
    raft: Raft<RaftTypes>,
    shared: Arc<Shared>,
    peers: Peers,
    tasks: Tasks,
    contact: watch::Sender<Option<LeaderContact>>,
    /// Until then, this voter leaves the election to a candidate that it has approved.
    yields_until: Mutex<Instant>,
    /// Ends the delay between two pre-votes.
    pre_vote_due: Notify,
    /// From then on, the requests that an earlier process of this voter has answered have timed out.
    old_votes_void_at: Instant,
}

/// The last request of a leader.
#[derive(Clone)]
struct LeaderContact {
    leader: NodeId,
    valid_until: Instant,
    /// A channel that closes together with the connection of the request.
    connection: watch::Receiver<()>,
}

impl Elections {
    pub(super) fn new(
        raft: Raft<RaftTypes>,
        shared: Arc<Shared>,
        peers: Peers,
        tasks: Tasks,
    ) -> Self {
        Self {
            old_votes_void_at: clock::now() + shared.settings.timeouts.request,
            raft,
            shared,
            peers,
            tasks,
            contact: watch::Sender::new(None),
            yields_until: clock::now().into(),
            pre_vote_due: Notify::new(),
        }
    }

    /// Runs the timers until openraft fails.
    pub(super) async fn run(&self) -> Result<(), Fault> {
        tokio::select! {
            biased;
            result = self.play_roles() => result,
            never = self.probe_leaders() => match never {},
        }
    }

    async fn probe_leaders(&self) -> Infallible {
        let timeout = self.shared.settings.timeouts.fetch;
        loop {
            let has_reached = match self.live_contact() {
                Some(contact) => self.request_pre_vote(contact.leader, true).await.1.is_ok(),
                None => false,
            };
            let retry_delay = timeout / HEARTBEATS_PER_TIMEOUT;
            clock::sleep(if has_reached { timeout } else { retry_delay }).await;
        }
    }

    async fn play_roles(&self) -> Result<(), Fault> {
        let mut server = self.raft.server_metrics();
        let mut contacts = self.contact.subscribe();
        loop {
            contacts.mark_unchanged();
            let led = self.led_epoch();
            let role = async {
                match (led, self.live_contact()) {
                    (Some(epoch), _) => self.lead(epoch).await,
                    (None, Some(contact)) => {
                        contact.ended().await;
                        Ok(())
                    }
                    (None, None) => self.campaign().await,
                }
            };
            let other_role = async {
                while self.led_epoch() == led {
                    server.changed().await.map_err(|_| Fault::Ended)?;
                }
                Ok::<_, Fault>(())
            };
            tokio::select! {
                biased;
                changed = other_role => changed?,
                _ = contacts.changed(), if led.is_none() => {}
                ended = role => ended?,
            }
        }
    }

    /// The newest leader epoch that this voter has seen.
    pub(super) fn epoch(&self) -> i32 {
        epoch_of(self.raft.server_metrics().borrow().vote.leader_id.term)
    }

    /// Makes this voter ask the others what it may have lost.
    pub(super) fn forget_leader(&self) {
        self.contact.send_replace(None);
    }

    /// Records a request of the current leader.
    pub(super) fn leader_seen(&self, leader: NodeId, connection: watch::Receiver<()>) {
        let valid_until = clock::now() + self.shared.settings.timeouts.fetch;
        *self.yields_until.lock() = clock::now();
        self.contact.send_replace(Some(LeaderContact {
            leader,
            valid_until,
            connection,
        }));
    }

    /// Gives the candidate that got this voter's vote the time to become leader.
    pub(super) fn vote_granted(&self) {
        *self.yields_until.lock() = clock::now() + self.shared.settings.timeouts.election / 2;
    }

    /// Responds to a pre-vote, which changes neither the epoch nor the vote of this voter.
    pub(super) fn respond(&self, request: &PreVoteRequest) -> PreVoteResponse {
        let mut response = self.own_response();
        let own = self.log_end();
        let candidate = EpochAndOffset {
            epoch: request.last_epoch,
            offset: request.end_offset,
        };
        let state = self.shared.voter_state.lock();
        let is_rebuilt = request.header.rebuilds > state.origin().rebuilds;
        let is_given_up = state.is_given_up(request.header.log_origin());
        let (may_elect, is_passive) = (state.may_elect(candidate), state.is_passive());
        drop(state);
        let replaces_leader = is_rebuilt && !response.is_catching_up;
        let is_eligible =
            (response.leader < 0 || replaces_leader) && candidate >= own && !is_given_up;
        response.granted = is_eligible && may_elect;
        let (sender, this_node) = (NodeId(request.candidate), self.shared.settings.node_id);
        if is_eligible && (may_elect || is_passive) && (candidate > own || sender < this_node) {
            let mut until = self.yields_until.lock();
            *until = (*until).max(clock::now() + 4 * TURN);
        }
        // Only a voter that was missing can complete the responses that a passive one needs.
        let is_due = match is_passive {
            true => self.peers.activity(sender).is_unreachable,
            false => candidate < own,
        };
        if is_due {
            self.pre_vote_due.notify_waiters();
        }
        response
    }

    /// The response of this voter to its own pre-vote.
    pub(super) fn own_response(&self) -> PreVoteResponse {
        let settings = &self.shared.settings;
        let leads = self.led_epoch().map(|_| settings.node_id);
        let leader = leads.or_else(|| Some(self.live_contact()?.leader));
        let (log_end, epoch) = (self.log_end(), self.epoch());
        let state = self.shared.voter_state.lock();
        PreVoteResponse {
            granted: leader.is_none()
                && state.may_elect(log_end)
                && !state.is_given_up(state.origin()),
            leader: leader.map_or(-1, |id| id.0),
            end_offset: log_end.offset,
            is_catching_up: state.is_catching_up(),
            directory: settings.directory_id.0,
            epoch,
            last_epoch: log_end.epoch,
            knows_lost_promises: state.lost_promises().is_some_and(|it| it.is_proven),
            was_formatted: settings.was_formatted,
        }
    }

    fn led_epoch(&self) -> Option<i32> {
        let is_leader = self.raft.server_metrics().borrow().state == ServerState::Leader;
        is_leader.then(|| self.epoch())
    }

    fn live_contact(&self) -> Option<LeaderContact> {
        let contact = self.contact.borrow().clone();
        contact.filter(|it| clock::now() < it.valid_until && it.connection.has_changed().is_ok())
    }

    /// Sends heartbeats until a majority of the voters has been silent, or has not reached this node,
    /// for too long.
    async fn lead(&self, epoch: i32) -> Result<(), Fault> {
        self.shared.voter_state.lock().caught_up()?;
        let timeout = self.shared.settings.timeouts.fetch;
        let (began, patience) = (clock::now(), timeout * 3 / 2);
        loop {
            clock::sleep(timeout / HEARTBEATS_PER_TIMEOUT).await;
            let others = self.shared.other_voters();
            let responding = others.iter().filter(|voter| {
                let last = self.peers.activity(**voter).last_response;
                clock::now() < last.unwrap_or(began).max(began) + patience
            });
            if responding.count() < others.len().div_ceil(2) {
                warn!(
                    epoch,
                    "the leader of the quorum resigns, because no majority of the controllers responds"
                );
                return self.resign(epoch).await;
            }
            let shut_out = others.iter().filter(|voter| {
                let since = self.peers.activity(**voter).cannot_reach_us_since;
                since.is_some_and(|since| clock::now() >= since.max(began) + patience)
            });
            if shut_out.count() > others.len().div_ceil(2) {
                warn!(
                    epoch,
                    "the leader of the quorum resigns, because a majority of the controllers cannot \
                     connect to it; compare its listeners with their controller.quorum.voters"
                );
                // The others notice the resignation after `timeout`, and then elect one of them.
                *self.yields_until.lock() = clock::now() + 2 * timeout;
                return self.resign(epoch).await;
            }
            self.raft
                .trigger()
                .heartbeat()
                .await
                .map_err(consensus_fault)?;
        }
    }

    /// openraft has no command to resign, but a leader steps down when it votes for another voter in
    /// a later epoch. With a vote for itself, it would remain a leader that commits nothing.
    async fn resign(&self, epoch: i32) -> Result<(), Fault> {
        let Some(other) = self.shared.other_voters().pop() else {
            return Ok(());
        };
        // This log id is newer than any entry, also one that is appended meanwhile.
        let newest = log_id(epoch + 1, 0);
        let vote = Vote::new(newest.leader_id.term, other.0);
        let voted = self.raft.vote(VoteRequest::new(vote, Some(newest))).await;
        voted.map(drop).map_err(consensus_fault)
    }

    /// Holds pre-votes and elections until it is cancelled.
    async fn campaign(&self) -> Result<(), Fault> {
        let (this_node, timeouts) = (self.shared.settings.node_id, self.shared.settings.timeouts);
        if self.shared.voter_state.lock().is_passive() {
            // The first election of a new cluster should find this voter ready.
            self.pre_vote().await;
        }
        let earlier = self
            .shared
            .other_voters()
            .into_iter()
            .filter(|voter| *voter < this_node);
        clock::sleep(TURN / 2 + earlier.map(|_| TURN).sum::<Duration>()).await;
        let mut warning_due = clock::now() + timeouts.fetch;
        let mut backoff = timeouts.retry_backoff;
        loop {
            let is_due = self.pre_vote_due.notified();
            let tally = self.pre_vote().await;
            let yields_until = *self.yields_until.lock();
            if clock::now() < yields_until {
                clock::sleep_until(yields_until).await;
                continue;
            }
            if tally.is_won(&self.own_response()) {
                info!(
                    epoch = self.epoch() + 1,
                    "this controller stands for election"
                );
                self.raft.trigger().elect().await.map_err(consensus_fault)?;
                clock::sleep(with_jitter(timeouts.election)).await;
                continue;
            }
            if warning_due <= clock::now() {
                warning_due = clock::now() + WARNING_INTERVAL;
                self.warn_of_missing_leader(tally.leader());
            }
            tokio::select! {
                biased;
                // The delay keeps voters from waking each other without a pause.
                () = is_due => clock::sleep(TURN / 10).await,
                () = clock::sleep(with_jitter(backoff)) => {}
            }
            backoff = (backoff * 2).min(timeouts.election_backoff_max);
        }
    }

    async fn pre_vote(&self) -> PreVoteTally {
        let (began, own) = (clock::now(), self.own_response());
        let mut silent = self.shared.other_voters();
        let mut tally = PreVoteTally::new(silent.len() + 1);
        let requests = silent
            .iter()
            .map(|voter| self.request_pre_vote(*voter, false));
        let mut responses: FuturesUnordered<_> = requests.collect();
        let collect = async {
            while !tally.is_won(&own)
                && let Some((voter, response)) = responses.next().await
            {
                silent.retain(|id| *id != voter);
                match response {
                    Ok(response) => tally.add(response),
                    Err(RequestError::Refused(_)) => tally.add_refusal(),
                    Err(RequestError::Failed(_)) => {}
                }
            }
        };
        // A silent voter must not delay the next attempt, which the others may approve.
        let limit = self.shared.settings.timeouts.election / 2;
        if tokio::time::timeout(limit, collect).await.is_err() {
            silent
                .into_iter()
                .for_each(|it| self.peers.record_silence(it));
        }
        if !responses.is_empty() {
            // On a distant link, only a connection that stays open is quick enough for the next round.
            let rest = responses.for_each(|_| std::future::ready(()));
            self.tasks.spawn_until_stopped("late-pre-votes", rest);
        }
        if own.is_catching_up
            && let Some(promises) = tally.lost_promises(&own, began >= self.old_votes_void_at)
        {
            self.learn(promises, &tally);
        }
        tally
    }

    fn request_pre_vote(
        &self,
        voter: NodeId,
        is_probe: bool,
    ) -> impl Future<Output = (NodeId, Result<PreVoteResponse, RequestError>)> + use<> {
        let (log_end, peers) = (self.log_end(), self.peers.clone());
        let request = VoterRequest::PreVote(PreVoteRequest {
            cluster_id: self.shared.settings.cluster_id.clone(),
            candidate: self.shared.settings.node_id.0,
            last_epoch: log_end.epoch,
            end_offset: log_end.offset,
            header: peers.header(voter, peers.recent_directory(voter)),
            is_probe,
        });
        async move {
            let record_directory = |response: &PreVoteResponse| {
                peers.record_directory(voter, response.directory);
                Ok(())
            };
            let response = peers.send(voter, request.encode(), 0, record_directory);
            (voter, response.await)
        }
    }

    fn learn(&self, promises: LostPromises, tally: &PreVoteTally) {
        let is_empty = self.log_end().offset == 0;
        let mut state = self.shared.voter_state.lock();
        let was_passive = state.is_passive();
        state.learn(promises);
        if !was_passive || !is_empty || promises.log_end.offset == 0 {
            return;
        }
        let dir = self.shared.dir.display();
        warn!(
            %dir,
            "the metadata log is empty, but the cluster is not new; this controller copies the log from the leader"
        );
        if !tally.has_reliable_majority() {
            warn!(
                "no majority of the controllers has an intact metadata log, so the cluster continues \
                 with the newest remaining one; changes that only lost disks had are missing"
            );
        }
    }

    fn log_end(&self) -> EpochAndOffset {
        let log = self.shared.log.lock();
        EpochAndOffset {
            epoch: log.last_epoch(),
            offset: log.end_offset(),
        }
    }

    fn warn_of_missing_leader(&self, leader_of_others: Option<i32>) {
        let this_node = self.shared.settings.node_id;
        let failures = self.shared.other_voters().into_iter().filter_map(|voter| {
            let failure = self.peers.activity(voter).failure?;
            Some(format!("; {}: {failure}", self.peers.describe(voter)))
        });
        let failures: String = failures.collect();
        let is_passive = self.shared.voter_state.lock().is_passive();
        match leader_of_others {
            None if is_passive => warn!("{PASSIVE}{failures}"),
            Some(leader) if is_passive => warn!(
                "{PASSIVE}{failures}; controller {leader} leads the quorum, so check also whether \
                 another process uses node.id={this_node}"
            ),
            Some(leader) => warn!(
                "controller {leader} leads the quorum, but its requests do not arrive here: either it \
                 cannot reach this node, or another process uses node.id={this_node}, or this node \
                 has logged why it refuses them"
            ),
            None => warn!(
                "the quorum has no leader: an election needs a majority of the controllers, not \
                 counting those whose disk is empty{failures}"
            ),
        }
    }
}

impl LeaderContact {
    async fn ended(mut self) {
        tokio::select! {
            biased;
            _ = self.connection.changed() => {}
            () = clock::sleep_until(self.valid_until) => {}
        }
    }
}

/// A random time between half and one and a half times `span`.
fn with_jitter(span: Duration) -> Duration {
    let percent = u32::try_from(50 + random::random_below(100)).expect("below 150");
    span * percent / 100
}
