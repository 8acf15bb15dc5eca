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
//! election.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::raft::VoteRequest;
use openraft::{Raft, ServerState, Vote};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

use super::driver::consensus_fault;
use super::entry::{RaftTypes, epoch_of, log_id};
use super::fault::Fault;
use super::pre_vote::PreVoteTally;
use super::shared::Shared;
use super::transport::Peers;
use super::wire::{PreVoteRequest, PreVoteResponse, VoterRequest};
use crate::base::NodeId;
use crate::os::{clock, random};

/// The time between the first pre-votes of two voters that lose their leader at the same moment.
const TURN: Duration = Duration::from_millis(20);
/// The number of heartbeats within the time after which a follower gives up its leader.
const HEARTBEATS_PER_TIMEOUT: u32 = 4;

/// The election state of this voter.
pub(super) struct Elections {
    raft: Raft<RaftTypes>,
    shared: Arc<Shared>,
    peers: Peers,
    contact: watch::Sender<Option<LeaderContact>>,
    /// Until then, this voter leaves the election to a candidate that it has approved.
    yields_until: Mutex<Instant>,
    /// Ends the delay between two pre-votes.
    pre_vote_due: Notify,
    /// Whether this voter started with an empty disk and may still lack committed records.
    is_catching_up: AtomicBool,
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
        has_empty_disk: bool,
    ) -> Self {
        Self {
            raft,
            shared,
            peers,
            contact: watch::Sender::new(None),
            yields_until: clock::now().into(),
            pre_vote_due: Notify::new(),
            is_catching_up: has_empty_disk.into(),
        }
    }

    /// Runs the timers until openraft fails.
    pub(super) async fn run(&self) -> Result<(), Fault> {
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

    /// Whether this voter started with an empty disk, and no leader has sent it anything since.
    pub(super) fn awaits_first_records(&self) -> bool {
        self.is_catching_up.load(Ordering::Relaxed) && self.contact.borrow().is_none()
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

    /// Records that this voter has every record that was committed before it started.
    pub(super) fn caught_up(&self) {
        self.is_catching_up.store(false, Ordering::Relaxed);
    }

    /// Gives the candidate that got this voter's vote the time to become leader.
    pub(super) fn vote_granted(&self) {
        *self.yields_until.lock() = clock::now() + self.shared.settings.timeouts.election / 2;
    }

    /// Responds to a pre-vote, which changes neither the epoch nor the vote of this voter.
    pub(super) fn respond(&self, request: &PreVoteRequest) -> PreVoteResponse {
        let own = self.pre_vote_request();
        let leads = self.led_epoch().map(|_| own.candidate);
        let leader = leads.or_else(|| Some(self.live_contact()?.leader.0));
        let log_order =
            (request.last_epoch, request.end_offset).cmp(&(own.last_epoch, own.end_offset));
        let granted = leader.is_none() && log_order.is_ge();
        if granted && (log_order.is_gt() || request.candidate < own.candidate) {
            let mut until = self.yields_until.lock();
            *until = (*until).max(clock::now() + 4 * TURN);
        } else if log_order.is_lt() {
            self.pre_vote_due.notify_waiters();
        }
        PreVoteResponse {
            granted,
            leader: leader.unwrap_or(-1),
            end_offset: own.end_offset,
            is_catching_up: self.is_catching_up.load(Ordering::Relaxed),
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

    /// Sends heartbeats until a majority of the voters has been silent for too long.
    async fn lead(&self, epoch: i32) -> Result<(), Fault> {
        self.caught_up();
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
        let earlier = self
            .shared
            .other_voters()
            .into_iter()
            .filter(|voter| *voter < this_node);
        clock::sleep(TURN / 2 + earlier.map(|_| TURN).sum::<Duration>()).await;
        let mut warning_due = Some(clock::now() + timeouts.fetch);
        let mut backoff = timeouts.retry_backoff;
        loop {
            let tally = self.pre_vote().await;
            let yields_until = *self.yields_until.lock();
            if clock::now() < yields_until {
                clock::sleep_until(yields_until).await;
                continue;
            }
            if tally.is_won() {
                info!(
                    epoch = self.epoch() + 1,
                    "this controller stands for election"
                );
                self.raft.trigger().elect().await.map_err(consensus_fault)?;
                clock::sleep(with_jitter(timeouts.election)).await;
                continue;
            }
            if warning_due.take_if(|due| *due <= clock::now()).is_some() {
                warn_of_missing_leader(this_node, tally.leader());
            }
            tokio::select! {
                biased;
                () = self.pre_vote_due.notified() => {}
                () = clock::sleep(with_jitter(backoff)) => {}
            }
            backoff = (backoff * 2).min(timeouts.election_backoff_max);
        }
    }

    async fn pre_vote(&self) -> PreVoteTally {
        let (request, others) = (self.pre_vote_request(), self.shared.other_voters());
        let mut tally = PreVoteTally::new(others.len() + 1, self.respond(&request));
        let request = VoterRequest::PreVote(request);
        let requests = others
            .into_iter()
            .map(|voter| self.peers.request(voter, &request));
        let mut responses: FuturesUnordered<_> = requests.collect();
        let collect = async {
            while !tally.is_won()
                && let Some(response) = responses.next().await
            {
                tally.add(response.ok());
            }
        };
        // A silent voter must not delay the next attempt, which the others may approve.
        let limit = self.shared.settings.timeouts.election / 2;
        if tokio::time::timeout(limit, collect).await.is_err() {
            (0..responses.len()).for_each(|_| tally.add(None));
        }
        tally
    }

    fn pre_vote_request(&self) -> PreVoteRequest {
        let log = self.shared.log.lock();
        PreVoteRequest {
            cluster_id: self.shared.settings.cluster_id.clone(),
            candidate: self.shared.settings.node_id.0,
            last_epoch: log.last_epoch(),
            end_offset: log.end_offset(),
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

fn warn_of_missing_leader(this_node: NodeId, leader_of_others: Option<i32>) {
    match leader_of_others {
        Some(leader) => warn!(
            "controller {leader} leads the quorum, but its requests do not arrive here: either it \
             cannot reach this node, or another process uses node.id={this_node}"
        ),
        None => warn!(
            "the quorum has no leader: an election needs a majority of the controllers, not \
             counting those whose disk is empty"
        ),
    }
}

/// A random time between half and one and a half times `span`.
fn with_jitter(span: Duration) -> Duration {
    let percent = u32::try_from(50 + random::random_below(100)).expect("below 150");
    span * percent / 100
}
