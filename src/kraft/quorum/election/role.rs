//! The role of a controller, and its responses to pre-votes. A state machine without I/O.
//!
//! ```text
//!            the leader is silent, or its connection closes           elected
//! Following ───────────────────────────────────────────────> Campaigning ────────> Leading
//!    ^ ^          a request of a leader arrives                │     ^   resigns     │ │
//!    │ └───────────────────────────────────────────────────────┘     └───────────────┘ │
//!    └─────────────────────────────────────────────────────────────────────────────────┘
//!                            a request of a later leader arrives
//! ```
//!
//! A controller that is not among the voters is `Observing`: it responds like a follower, because
//! it may have been added by a record that it lacks, but never stands for election.
//!
//! A voter that is in contact with a leader refuses pre-votes, so a returning voter causes no
//! election. A voter that may have lost records learns from its pre-votes when it may take part.
//! A voter also probes the address of its leader, which must be open to brokers.
//!
//! Events only record what has happened. After each of them, after each change of the epoch or the
//! leader, and at [`VoterRole::deadline`], the driver calls [`VoterRole::advance`].

use std::time::Instant;

use super::action::{ElectionAction, ResignationCause};
use super::campaign::{Campaign, CampaignInputs, Jitter, TURN};
use super::facts::VoterFacts;
use super::leading::{HEARTBEATS_PER_TIMEOUT, LeaderTimers};
use super::pre_vote::PreVoteAnswer;
use crate::rpc::wire::{PreVoteRequest, PreVoteResponse};
use crate::settings::{Settings, Timeouts};
use crate::storage::eligibility::EpochAndOffset;
use barnabas_base::{NodeId, Uuid};

/// The election state of this voter.
#[derive(Debug)]
pub(crate) struct VoterRole {
    node: NodeId,
    directory: Uuid,
    was_formatted: bool,
    timeouts: Timeouts,
    state: RoleState,
    contact: Option<LeaderContact>,
    /// Whether `leader_seen` or `forget_leader` was called since the last move. A running campaign
    /// then ends, or starts again.
    has_contact_changed: bool,
    /// Until then, this voter leaves the election to a candidate that it has approved.
    yields_until: Instant,
    /// From then on, every request that an earlier process of this voter may have answered has
    /// timed out at its sender, so no candidate can still count such a vote.
    old_votes_void_at: Instant,
    /// `None` while a probe of the leader is under way.
    probe_due: Option<Instant>,
    /// A resignation that was requested from outside. The next move executes it if this voter still
    /// leads.
    ordered_resignation: Option<ElectionAction>,
}

#[derive(Debug)]
enum RoleState {
    /// Before the first move, and after a resignation.
    Undecided,
    /// `until` is the end of the contact with a leader.
    Observing {
        until: Option<Instant>,
    },
    Following {
        until: Instant,
    },
    Campaigning(Box<Campaign>),
    Leading(LeaderTimers),
    /// The only voter needs neither heartbeats nor probes.
    LeadingAlone,
}

/// The last request of a leader.
#[derive(Clone, Copy, Debug)]
struct LeaderContact {
    leader: NodeId,
    valid_until: Instant,
}

impl VoterRole {
    pub(crate) fn new(settings: &Settings, now: Instant) -> Self {
        Self {
            node: settings.node_id,
            directory: settings.directory_id.0,
            was_formatted: settings.was_formatted,
            timeouts: settings.timeouts,
            state: RoleState::Undecided,
            contact: None,
            has_contact_changed: false,
            yields_until: now,
            old_votes_void_at: now + settings.timeouts.request,
            probe_due: Some(now),
            ordered_resignation: None,
        }
    }

    /// Records a request of the current leader.
    pub(crate) fn leader_seen(&mut self, leader: NodeId, now: Instant) {
        let valid_until = now + self.timeouts.fetch;
        self.contact = Some(LeaderContact {
            leader,
            valid_until,
        });
        self.has_contact_changed = true;
        self.yields_until = now;
    }

    /// Records that the connection of the leader's last request has closed.
    pub(crate) fn leader_disconnected(&mut self) {
        self.contact = None;
    }

    /// Starts a new campaign, in which this voter asks the others what it may have lost.
    pub(crate) fn forget_leader(&mut self) {
        self.contact = None;
        self.has_contact_changed = true;
    }

    /// Ends the leadership of this voter by entering the epoch after `epoch`, unless it leads in a
    /// later one.
    pub(crate) fn order_resignation(&mut self, epoch: i32, cause: ResignationCause) {
        self.ordered_resignation = Some(ElectionAction::Resign { epoch, cause });
    }

    /// Gives the candidate that got this voter's vote the time to become leader.
    pub(crate) fn vote_granted(&mut self, now: Instant) {
        self.yields_until = now + self.timeouts.election / 2;
    }

    /// Records the result of one request of [`ElectionAction::SendPreVotes`].
    pub(crate) fn pre_vote_answered(&mut self, voter: NodeId, answer: PreVoteAnswer) {
        if let RoleState::Campaigning(campaign) = &mut self.state {
            campaign.count(voter, answer);
        }
    }

    /// Records the result of [`ElectionAction::ProbeLeader`].
    pub(crate) fn probe_ended(&mut self, has_reached: bool, now: Instant) {
        let timeout = self.timeouts.fetch;
        let retry_delay = timeout / HEARTBEATS_PER_TIMEOUT;
        self.probe_due = Some(now + if has_reached { timeout } else { retry_delay });
    }

    /// Responds to a pre-vote, which changes neither the epoch nor the vote of this voter.
    pub(crate) fn respond(
        &mut self,
        request: &PreVoteRequest,
        facts: &VoterFacts,
        now: Instant,
    ) -> PreVoteResponse {
        let mut response = self.own_response(facts, now);
        let own = facts.log_end;
        let eligibility = facts.eligibility;
        let sender = NodeId(request.candidate);
        let candidate = EpochAndOffset {
            epoch: request.last_epoch,
            offset: request.end_offset,
        };
        let is_rebuilt = request.header.rebuilds > eligibility.origin.rebuilds;
        let is_given_up = eligibility.is_given_up(request.header.log_origin());
        let may_elect = eligibility.may_elect(candidate);
        let is_passive = eligibility.is_passive();

        // As usual, a pre-vote is granted only without a live leader, and only to a log that is at
        // least as new. There is one exception: an operator's rebuild replaces the existing quorum,
        // so a candidate with a rebuilt log may depose a live leader.
        let replaces_leader = is_rebuilt && !eligibility.is_catching_up;
        let is_eligible =
            (response.leader < 0 || replaces_leader) && candidate >= own && !is_given_up;
        response.granted = is_eligible && may_elect;

        // Two voters that approve each other would both stand, and split the vote. So this one
        // yields for a while to a newer log, or to a lower id if the logs are equal.
        if is_eligible && (may_elect || is_passive) && (candidate > own || sender < self.node) {
            self.yields_until = self.yields_until.max(now + 4 * TURN);
        }
        // This request can show that the next pre-vote of this voter has better chances, which ends
        // its back-off. A passive voter has waited for the sender if that was unreachable. Any
        // other voter can expect the approval of a sender whose log is older.
        let is_due = if is_passive {
            facts.is_unreachable(sender)
        } else {
            candidate < own
        };
        if is_due && let RoleState::Campaigning(campaign) = &mut self.state {
            campaign.hurry();
        }
        response
    }

    /// The response of this voter to its own pre-vote, and to the probe of a follower.
    pub(crate) fn own_response(&self, facts: &VoterFacts, now: Instant) -> PreVoteResponse {
        let leads = facts.is_leader.then_some(self.node);
        let leader = leads.or_else(|| Some(self.live_contact(now)?.leader));
        let log_end = facts.log_end;
        let eligibility = facts.eligibility;
        PreVoteResponse {
            granted: leader.is_none()
                && eligibility.may_elect(log_end)
                && !eligibility.is_given_up(eligibility.origin),
            leader: leader.map_or(-1, |id| id.0),
            end_offset: log_end.offset,
            is_catching_up: eligibility.is_catching_up,
            directory: self.directory,
            epoch: facts.epoch,
            last_epoch: log_end.epoch,
            knows_lost_promises: eligibility.lost_promises.is_some_and(|it| it.is_proven),
            was_formatted: self.was_formatted,
            follows_voter_changes: true,
        }
    }

    /// Takes the next moves that are due. Actions change the facts, so the driver performs them and
    /// calls this again, until it returns none.
    #[must_use]
    pub(crate) fn advance(
        &mut self,
        facts: &VoterFacts,
        jitter: Jitter,
        now: Instant,
    ) -> Vec<ElectionAction> {
        let mut actions = self.choose_role(facts, now);
        let inputs = CampaignInputs {
            facts,
            own: self.own_response(facts, now),
            yields_until: self.yields_until,
            old_votes_void_at: self.old_votes_void_at,
            jitter,
            now,
        };
        // A requested resignation is dropped if this voter has been elected again since, in a later
        // epoch.
        let ordered = self.ordered_resignation.take().filter(|action| {
            matches!(action, ElectionAction::Resign { epoch, .. } if facts.is_leader && *epoch >= facts.epoch)
        });
        match &mut self.state {
            _ if ordered.is_some() => actions.extend(ordered),
            RoleState::Undecided
            | RoleState::Observing { .. }
            | RoleState::Following { .. }
            | RoleState::LeadingAlone => {}
            RoleState::Campaigning(campaign) => actions.extend(campaign.advance(&inputs)),
            RoleState::Leading(timers) => actions.extend(timers.advance(&facts.others, now)),
        }
        if let Some(ElectionAction::Resign { cause, .. }) = actions.last() {
            self.resign(*cause, now);
        }
        actions.extend(self.probe(now));
        actions
    }

    /// The time of the next move that needs no event, after [`Self::advance`] has returned nothing.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let of_role = match &self.state {
            RoleState::Observing { until } => return *until,
            RoleState::LeadingAlone => return None,
            RoleState::Undecided => None,
            RoleState::Following { until } => Some(*until),
            RoleState::Campaigning(campaign) => campaign.deadline(),
            RoleState::Leading(timers) => Some(timers.heartbeat_due),
        };
        of_role.into_iter().chain(self.probe_due).min()
    }

    /// Switches to the role that the facts and the contact with a leader imply, and returns the
    /// actions of that switch.
    fn choose_role(&mut self, facts: &VoterFacts, now: Instant) -> Vec<ElectionAction> {
        let has_contact_changed = std::mem::take(&mut self.has_contact_changed);
        let next = match (facts.led_epoch(), self.live_contact(now), &self.state) {
            (Some(_), _, RoleState::LeadingAlone) if facts.others.is_empty() => return Vec::new(),
            (Some(_), _, _) if facts.others.is_empty() => RoleState::LeadingAlone,
            (Some(epoch), _, RoleState::Leading(timers)) if timers.epoch == epoch => {
                return Vec::new();
            }
            (Some(epoch), _, _) => {
                RoleState::Leading(LeaderTimers::start(epoch, self.timeouts.fetch, now))
            }
            (None, contact, _) if !facts.is_voter => RoleState::Observing {
                until: contact.map(|it| it.valid_until),
            },
            (None, Some(contact), _) => RoleState::Following {
                until: contact.valid_until,
            },
            (None, None, RoleState::Campaigning(_)) if !has_contact_changed => return Vec::new(),
            (None, None, _) => {
                RoleState::Campaigning(Box::new(Campaign::new(self.node, self.timeouts)))
            }
        };
        let mut actions = Vec::new();
        if matches!(self.state, RoleState::Campaigning(_)) {
            actions.push(ElectionAction::CancelPreVote);
        }
        if matches!(next, RoleState::Leading(_) | RoleState::LeadingAlone) {
            actions.push(ElectionAction::MarkCaughtUp);
        }
        self.state = next;
        actions
    }

    /// Leaves the role of the leader.
    fn resign(&mut self, cause: ResignationCause, now: Instant) {
        self.state = RoleState::Undecided;
        if matches!(
            cause,
            ResignationCause::MajorityCannotConnect
                | ResignationCause::HangingDisk
                | ResignationCause::Removal
        ) {
            // In these cases another voter should lead next. The others notice the resignation
            // within the fetch timeout, so this voter does not stand for twice that time.
            self.yields_until = now + 2 * self.timeouts.fetch;
        }
    }

    /// Returns the action that probes the leader if one is due. Without a leader, postpones it.
    fn probe(&mut self, now: Instant) -> Option<ElectionAction> {
        if matches!(self.state, RoleState::Observing { .. }) {
            return None;
        }
        self.probe_due.take_if(|due| *due <= now)?;
        let Some(contact) = self.live_contact(now) else {
            self.probe_ended(false, now);
            return None;
        };
        Some(ElectionAction::ProbeLeader(contact.leader))
    }

    fn live_contact(&self, now: Instant) -> Option<LeaderContact> {
        self.contact.filter(|contact| now < contact.valid_until)
    }
}
