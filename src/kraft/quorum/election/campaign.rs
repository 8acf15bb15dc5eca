//! The pre-votes and elections of a voter without a leader. The first move that applies is taken.
//!
//! | step | when | action | next step |
//! |---|---|---|---|
//! | `Start` | the voter is passive | pre-vote | `Asking` |
//! | `Start` | | | `Pausing` for the turn of this voter |
//! | `Pausing` | its time is over | pre-vote | `Asking` |
//! | `Asking` | won, all have answered, or half an election timeout is over | learn | `Counted` |
//! | `Counted` | the pre-vote came before the turn | | `Pausing` for the turn of this voter |
//! | `Counted` | won, but the voter yields to another one | | `Pausing` as long as it yields |
//! | `Counted` | won | stand for election | `Pausing` for about an election timeout |
//! | `Counted` | lost | warn, if that is due | `BackingOff`, or `Pausing` if it yields for longer |
//! | `BackingOff` | another voter has hurried this one | | `Pausing` for a moment |
//! | `BackingOff` | its time is over | pre-vote | `Asking` |
//!
//! A *passive* voter may have lost its log, and neither votes nor acknowledges until enough others
//! have responded. A voter *yields* while it leaves the election to another candidate, and is
//! *hurried* when a request shows that its next pre-vote has better chances.

use std::time::{Duration, Instant};

use super::action::{ElectionAction, ElectionWarning};
use super::facts::VoterFacts;
use super::pre_vote::{PreVoteAnswer, PreVoteTally};
use crate::rpc::wire::PreVoteResponse;
use crate::settings::Timeouts;
use barnabas_base::{Backoff, NodeId};

/// Voters that lose their leader at the same moment would split the vote. They therefore take turns
/// in the order of their ids, and this is the time between two turns.
pub(super) const TURN: Duration = Duration::from_millis(20);
/// How often a voter without a leader repeats its warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Turns an average delay into the actual one, so that voters do not retry at the same time.
pub(crate) type Jitter = fn(Duration) -> Duration;

/// The attempts of a voter to get a leader elected, from the loss of one leader until the next.
#[derive(Debug)]
pub(super) struct Campaign {
    node: NodeId,
    timeouts: Timeouts,
    step: CampaignStep,
    backoff: Backoff,
    /// When the lack of a leader is next logged. `None` until this voter's first turn has come.
    warning_due: Option<Instant>,
    /// Whether the back-off after the latest pre-vote is cut short.
    is_hurried: bool,
}

/// The steps in the table at the top of this file. A time is that at which the step ends.
#[derive(Debug)]
enum CampaignStep {
    Start,
    Pausing(Instant),
    Asking(OpenPreVote),
    /// The responses are counted. Deciding on them is a separate step, because the action `Learn`
    /// changes the facts that the decision reads.
    Counted(PreVoteTally),
    BackingOff(Instant),
}

/// A pre-vote that still waits for the responses of the `silent` voters.
#[derive(Debug)]
struct OpenPreVote {
    began: Instant,
    /// When the pre-vote is given up, so that one silent voter does not delay the next attempt.
    deadline: Instant,
    /// The response of this voter when the pre-vote began.
    own: PreVoteResponse,
    silent: Vec<NodeId>,
    tally: PreVoteTally,
}

/// What a campaign reads at each step.
pub(super) struct CampaignInputs<'a> {
    pub(super) facts: &'a VoterFacts,
    /// The response of this voter to its own pre-vote.
    pub(super) own: PreVoteResponse,
    /// Until then, this voter does not stand for election, because another candidate has priority.
    pub(super) yields_until: Instant,
    /// From then on, no candidate can still receive a vote of this voter's previous process.
    pub(super) old_votes_void_at: Instant,
    pub(super) jitter: Jitter,
    pub(super) now: Instant,
}

impl Campaign {
    pub(super) fn new(node: NodeId, timeouts: Timeouts) -> Self {
        Self {
            node,
            timeouts,
            step: CampaignStep::Start,
            backoff: Backoff::doubling(timeouts.retry_backoff),
            warning_due: None,
            is_hurried: false,
        }
    }

    /// The time at which the current step ends; `None` if it does not wait.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match &self.step {
            CampaignStep::Start | CampaignStep::Counted(_) => None,
            CampaignStep::Pausing(until) | CampaignStep::BackingOff(until) => Some(*until),
            CampaignStep::Asking(open) => Some(open.deadline),
        }
    }

    /// Cuts the back-off short, because the next pre-vote has better chances than the latest one.
    pub(super) fn hurry(&mut self) {
        self.is_hurried = true;
    }

    /// Adds the answer of a voter to the open pre-vote. Late answers are ignored.
    pub(super) fn count(&mut self, voter: NodeId, answer: PreVoteAnswer) {
        if let CampaignStep::Asking(open) = &mut self.step
            && !open.is_complete()
        {
            open.silent.retain(|id| *id != voter);
            match answer {
                PreVoteAnswer::Response(response) => open.tally.add(response),
                PreVoteAnswer::Refusal => open.tally.add_refusal(),
                PreVoteAnswer::Failure => {}
            }
        }
    }

    /// Takes the moves that are due, up to the first one with actions.
    pub(super) fn advance(&mut self, inputs: &CampaignInputs<'_>) -> Vec<ElectionAction> {
        let now = inputs.now;
        let mut actions = Vec::new();
        while actions.is_empty() {
            self.step = match std::mem::replace(&mut self.step, CampaignStep::Start) {
                // A passive voter cannot vote until the others have responded to it. It asks at
                // once, without waiting for its turn, so that it is ready for the first election of
                // a new cluster.
                CampaignStep::Start if inputs.facts.eligibility.is_passive() => {
                    self.ask(inputs, &mut actions)
                }
                CampaignStep::Start => self.wait_for_turn(inputs),
                CampaignStep::Asking(open) if open.is_complete() || now >= open.deadline => {
                    open.end(inputs, &mut actions)
                }
                CampaignStep::Counted(tally) => self.decide(&tally, inputs, &mut actions),
                // Even a hurried voter pauses briefly. Its pre-vote can hurry the other voter in
                // turn, and the two would otherwise exchange pre-votes in a tight loop.
                CampaignStep::BackingOff(_) if self.is_hurried => {
                    CampaignStep::Pausing(now + TURN / 10)
                }
                CampaignStep::Pausing(until) | CampaignStep::BackingOff(until) if now >= until => {
                    self.warning_due.get_or_insert(now + self.timeouts.fetch);
                    self.ask(inputs, &mut actions)
                }
                waiting @ (CampaignStep::Pausing(_)
                | CampaignStep::Asking(_)
                | CampaignStep::BackingOff(_)) => {
                    self.step = waiting;
                    break;
                }
            };
        }
        actions
    }

    /// Pauses for half a turn, plus one turn for each voter with a lower id.
    fn wait_for_turn(&self, inputs: &CampaignInputs<'_>) -> CampaignStep {
        let earlier = inputs.facts.others.iter().filter(|it| it.id < self.node);
        CampaignStep::Pausing(inputs.now + TURN / 2 + earlier.map(|_| TURN).sum::<Duration>())
    }

    /// Begins a pre-vote among all other voters.
    fn ask(
        &mut self,
        inputs: &CampaignInputs<'_>,
        actions: &mut Vec<ElectionAction>,
    ) -> CampaignStep {
        self.is_hurried = false;
        let silent: Vec<_> = inputs.facts.others.iter().map(|it| it.id).collect();
        actions.push(ElectionAction::SendPreVotes(silent.clone()));
        CampaignStep::Asking(OpenPreVote {
            began: inputs.now,
            deadline: inputs.now + self.timeouts.election / 2,
            own: inputs.own.clone(),
            tally: PreVoteTally::new(silent.len() + 1),
            silent,
        })
    }

    /// Chooses the step after a counted pre-vote: an election if it was won, otherwise a delay.
    fn decide(
        &mut self,
        tally: &PreVoteTally,
        inputs: &CampaignInputs<'_>,
        actions: &mut Vec<ElectionAction>,
    ) -> CampaignStep {
        let CampaignInputs {
            facts, jitter, now, ..
        } = *inputs;
        // This was the early pre-vote of a passive voter, which only served to collect responses.
        // An election must still wait for the voter's turn.
        let Some(warning_due) = self.warning_due else {
            return self.wait_for_turn(inputs);
        };
        if tally.is_won(&inputs.own) {
            if now < inputs.yields_until {
                return CampaignStep::Pausing(inputs.yields_until);
            }
            let epoch = facts.epoch + 1;
            actions.push(ElectionAction::StandForElection { epoch });
            return CampaignStep::Pausing(now + jitter(self.timeouts.election));
        }
        if warning_due <= now {
            self.warning_due = Some(now + WARNING_INTERVAL);
            actions.push(ElectionAction::Warn(match tally.leader().map(NodeId) {
                leader if facts.eligibility.is_passive() => ElectionWarning::Passive { leader },
                Some(leader) => ElectionWarning::LeaderIsSilent(leader),
                None => ElectionWarning::NoLeader,
            }));
        }
        let delay = self.backoff.next_delay(self.timeouts.election_backoff_max);
        // A lost pre-vote extends the back-off even while this voter yields. Each of its pre-votes
        // hurries a voter with a newer log, whose next pre-vote makes this one yield again. Without
        // a majority, the two would keep each other busy for ever.
        match now + jitter(delay) {
            until if until < inputs.yields_until => CampaignStep::Pausing(inputs.yields_until),
            until => CampaignStep::BackingOff(until),
        }
    }
}

impl OpenPreVote {
    fn is_complete(&self) -> bool {
        self.silent.is_empty() || self.tally.is_won(&self.own)
    }

    /// Closes the pre-vote. A voter that is catching up also learns from the responses which votes
    /// and records it may have lost.
    fn end(self, inputs: &CampaignInputs<'_>, actions: &mut Vec<ElectionAction>) -> CampaignStep {
        let timed_out = if self.is_complete() {
            Vec::new()
        } else {
            self.silent
        };
        actions.push(ElectionAction::EndPreVote { timed_out });

        // What counts is when this pre-vote began. Its responses then show the other voters after
        // any election that a vote of the previous process could still decide.
        let are_old_votes_void = self.began >= inputs.old_votes_void_at;
        if self.own.is_catching_up
            && let Some(promises) = self.tally.lost_promises(&self.own, are_old_votes_void)
        {
            actions.push(ElectionAction::Learn(promises));
            let facts = inputs.facts;
            let is_empty = facts.log_end.offset == 0;
            if facts.eligibility.is_passive() && is_empty && promises.log_end.offset != 0 {
                actions.push(ElectionAction::Warn(ElectionWarning::ClusterIsNotNew));
                if !self.tally.has_reliable_majority() {
                    actions.push(ElectionAction::Warn(ElectionWarning::NoIntactMajority));
                }
            }
        }
        CampaignStep::Counted(self.tally)
    }
}
