//! Stories of one voter, with Kafka's default timeouts: 2 s for fetches and requests, 1 s for an
//! election, and a back-off from 20 ms to 1 s.

use std::time::{Duration, Instant};

use super::action::ElectionAction::{
    self, CancelPreVote, EndPreVote, Learn, MarkCaughtUp, ProbeLeader, Resign, SendHeartbeats,
    SendPreVotes, StandForElection, Warn,
};
use super::action::{ElectionWarning, ResignationCause};
use super::campaign::Jitter;
use super::facts::{OtherVoter, VoterFacts};
use super::pre_vote::PreVoteAnswer::{self, Failure, Refusal, Response};
use super::role::VoterRole;
use crate::rpc::wire::{PreVoteRequest, PreVoteResponse};
use crate::settings::Settings;
use crate::storage::eligibility::{Eligibility, EpochAndOffset, LostPromises};
use barnabas_base::{DirectoryId, NodeId, Uuid};
use barnabas_os::clock;

const EPOCH: i32 = 3;
const OLDER: EpochAndOffset = EpochAndOffset {
    epoch: 2,
    offset: 9,
};
/// The log of each voter that has lost nothing.
const LOG: EpochAndOffset = EpochAndOffset {
    epoch: 3,
    offset: 7,
};
const NEWER: EpochAndOffset = EpochAndOffset {
    epoch: 3,
    offset: 8,
};
const PROMISES: LostPromises = LostPromises {
    epoch: EPOCH,
    log_end: LOG,
    is_proven: true,
};
const ENDED: ElectionAction = EndPreVote {
    timed_out: Vec::new(),
};
const STANDS: ElectionAction = StandForElection { epoch: EPOCH + 1 };

struct Story {
    role: VoterRole,
    facts: VoterFacts,
    now: Instant,
    jitter: Jitter,
    /// Without this, each probe reaches the leader and is left out of the actions.
    shows_probes: bool,
}

impl Story {
    fn new(id: i32, voters: i32, was_formatted: bool) -> Self {
        let settings = Settings {
            was_formatted,
            ..Settings::single_voter(NodeId(id), DirectoryId(Uuid::ONE), "unused".into())
        };
        let others = (1..=voters).filter(|it| *it != id).map(|id| OtherVoter {
            id: NodeId(id),
            last_response: None,
            is_unreachable: false,
            cannot_reach_us_since: None,
        });
        let now = clock::now();
        Self {
            role: VoterRole::new(&settings, now),
            facts: VoterFacts {
                epoch: EPOCH,
                is_leader: false,
                is_voter: true,
                log_end: LOG,
                eligibility: Eligibility::default(),
                others: others.collect(),
            },
            now,
            jitter: |delay| delay,
            shows_probes: false,
        }
    }

    fn with_empty_disk(mut self) -> Self {
        (self.facts.epoch, self.facts.log_end) = Default::default();
        self.facts.eligibility.is_catching_up = true;
        self
    }

    /// Returns the actions that are due now.
    fn acts(&mut self) -> Vec<ElectionAction> {
        let mut shown = Vec::new();
        loop {
            let actions = self.role.advance(&self.facts, self.jitter, self.now);
            if actions.is_empty() {
                return shown;
            }
            for action in actions {
                if let Learn(promises) = action {
                    self.facts.eligibility.lost_promises = Some(promises);
                }
                if matches!(action, Resign { .. }) {
                    self.facts.is_leader = false;
                    self.facts.epoch += 1;
                }
                if matches!(action, ProbeLeader(_)) && !self.shows_probes {
                    self.role.probe_ended(true, self.now)
                } else {
                    shown.push(action)
                }
            }
        }
    }

    /// Sleeps from deadline to deadline, and returns the next actions with the milliseconds slept.
    fn wakes(&mut self) -> (u128, Vec<ElectionAction>) {
        let began = self.now;
        loop {
            let actions = self.acts();
            if !actions.is_empty() {
                return ((self.now - began).as_millis(), actions);
            }
            let deadline = self.role.deadline().unwrap();
            assert!(self.now < deadline && deadline < began + ms(60_000));
            self.now = deadline;
        }
    }

    /// Returns the milliseconds until the next action, which must be a pre-vote.
    #[track_caller]
    fn asks(&mut self) -> u128 {
        let (slept, actions) = self.wakes();
        assert_eq!(actions, [self.pre_vote()]);
        slept
    }

    fn pre_vote(&self) -> ElectionAction {
        SendPreVotes(self.facts.others.iter().map(|it| it.id).collect())
    }

    /// Passes on the answers of the first other voters, and returns the resulting actions.
    fn receives<const N: usize>(&mut self, answers: [PreVoteAnswer; N]) -> Vec<ElectionAction> {
        for (other, answer) in self.facts.others.iter().zip(answers) {
            self.role.pre_vote_answered(other.id, answer);
        }
        self.acts()
    }

    /// Loses pre-votes until there is a warning, and returns it with the milliseconds until then.
    fn warns(&mut self, answers: impl Fn() -> [PreVoteAnswer; 2]) -> (u128, ElectionWarning) {
        let mut slept = 0;
        while slept < 60_000 {
            slept += self.asks();
            if let [_, Warn(warning)] = self.receives(answers())[..] {
                return (slept, warning);
            }
        }
        panic!("there is no warning");
    }

    fn grants(&mut self, candidate: i32, log_end: EpochAndOffset) -> bool {
        self.respond(&request(candidate, log_end)).granted
    }

    fn respond(&mut self, request: &PreVoteRequest) -> PreVoteResponse {
        self.role.respond(request, &self.facts, self.now)
    }

    fn follows(&mut self, leader: i32) -> Vec<ElectionAction> {
        self.role.leader_seen(NodeId(leader), self.now);
        self.acts()
    }

    fn leads(mut self) -> Self {
        self.facts.is_leader = true;
        assert_eq!(self.acts(), [MarkCaughtUp]);
        self
    }

    /// Sends heartbeats, to which the first `responding` other voters respond.
    #[track_caller]
    fn sends_heartbeats(&mut self, times: usize, responding: usize) {
        for _ in 0..times {
            assert_eq!(self.wakes(), (500, vec![SendHeartbeats]));
            for other in &mut self.facts.others[..responding] {
                other.last_response = Some(self.now);
            }
        }
    }
}

fn one_of_three(id: i32) -> Story {
    Story::new(id, 3, false)
}

fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn request(candidate: i32, log_end: EpochAndOffset) -> PreVoteRequest {
    PreVoteRequest {
        candidate,
        last_epoch: log_end.epoch,
        end_offset: log_end.offset,
        ..Default::default()
    }
}

fn intact(granted: bool, leader: i32) -> PreVoteAnswer {
    Response(PreVoteResponse {
        granted,
        leader,
        epoch: EPOCH,
        last_epoch: LOG.epoch,
        end_offset: LOG.offset,
        ..Default::default()
    })
}

fn yes() -> PreVoteAnswer {
    intact(true, -1)
}

fn no() -> PreVoteAnswer {
    intact(false, -1)
}

fn empty(granted: bool, was_formatted: bool) -> PreVoteAnswer {
    Response(PreVoteResponse {
        granted,
        was_formatted,
        is_catching_up: true,
        epoch: 0,
        ..Default::default()
    })
}

fn resigns(cause: ResignationCause) -> ElectionAction {
    Resign {
        epoch: EPOCH,
        cause,
    }
}

#[test]
fn voters_take_turns_in_the_order_of_their_ids() {
    assert_eq!([1, 2, 3].map(|id| one_of_three(id).asks()), [10, 30, 50]);
}

#[test]
fn a_voter_stands_as_soon_as_a_majority_approves() {
    let mut voter = Story::new(1, 5, false);
    voter.asks();
    assert_eq!(voter.receives([yes()]), []);
    voter.role.pre_vote_answered(NodeId(5), yes());
    assert_eq!(voter.acts(), [ENDED, STANDS]);
}

#[test]
fn a_candidate_that_is_not_elected_asks_again_after_the_election_timeout() {
    let mut voter = one_of_three(1);
    voter.jitter = |delay| delay * 3 / 2;
    voter.asks();
    assert_eq!(voter.receives([yes()]), [ENDED, STANDS]);
    assert_eq!(voter.asks(), 1500);
    assert_eq!(voter.receives([no(), no()]), [ENDED]);
    assert_eq!(voter.asks(), 30);
}

#[test]
fn the_delay_after_lost_pre_votes_doubles_up_to_its_limit() {
    let mut voter = one_of_three(1);
    voter.asks();
    let delays = [(); 8].map(|()| {
        assert!(!voter.receives([no(), Failure]).contains(&STANDS));
        voter.asks()
    });
    assert_eq!(delays, [20, 40, 80, 160, 320, 640, 1000, 1000]);
}

#[test]
fn a_pre_vote_waits_half_an_election_timeout_for_a_silent_voter() {
    let mut voter = one_of_three(1);
    voter.asks();
    assert_eq!(voter.receives([no()]), []);
    let timed_out = vec![NodeId(3)];
    assert_eq!(voter.wakes(), (500, vec![EndPreVote { timed_out }]));
    assert_eq!(voter.asks(), 20);
}

#[test]
fn a_follower_campaigns_when_its_leader_is_silent_for_the_fetch_timeout() {
    let mut voter = one_of_three(1);
    voter.follows(2);
    voter.now += ms(1999);
    assert_eq!(voter.follows(2), []);
    assert_eq!(voter.asks(), 2000 + 10);
}

#[test]
fn a_follower_campaigns_at_once_when_the_connection_of_its_leader_closes() {
    let mut voter = one_of_three(1);
    voter.follows(2);
    voter.role.leader_disconnected();
    assert!(voter.grants(3, LOG));
    assert_eq!(voter.asks(), 10);
}

#[test]
fn a_request_of_a_leader_ends_a_campaign() {
    let mut voter = one_of_three(1);
    voter.asks();
    voter.role.pre_vote_answered(NodeId(3), yes());
    assert_eq!(voter.follows(2), [CancelPreVote]);
    assert_eq!(voter.asks(), 2000 + 10);
}

#[test]
fn a_voter_with_a_leader_refuses_pre_votes_and_names_the_leader() {
    let mut follower = one_of_three(1);
    follower.follows(2);
    for (mut voter, leader) in [(follower, 2), (one_of_three(1).leads(), 1)] {
        let response = voter.respond(&request(3, NEWER));
        assert_eq!((response.granted, response.leader), (false, leader));
    }
}

#[test]
fn a_pre_vote_is_granted_only_for_a_log_that_is_not_older() {
    let granted = [OLDER, LOG, NEWER].map(|log| one_of_three(1).grants(2, log));
    assert_eq!(granted, [false, true, true]);
}

#[test]
fn a_voter_yields_to_a_newer_log_or_a_lower_id() {
    for (candidate, log, yields) in [(1, LOG, true), (3, NEWER, true), (3, LOG, false)] {
        let mut voter = one_of_three(2);
        voter.asks();
        assert!(voter.grants(candidate, log));
        assert_eq!(voter.receives([yes()]).contains(&STANDS), !yields);
        assert_eq!(voter.asks(), if yields { 80 } else { 1000 });
    }
}

#[test]
fn a_voter_that_has_voted_leaves_the_candidate_half_an_election_timeout() {
    let mut voter = one_of_three(1);
    voter.asks();
    voter.role.vote_granted(voter.now);
    assert_eq!(voter.receives([yes()]), [ENDED]);
    assert_eq!(voter.asks(), 500);
    assert_eq!(voter.receives([yes()]), [ENDED, STANDS]);
}

#[test]
fn a_voter_stops_yielding_when_the_candidate_has_become_leader() {
    let mut voter = one_of_three(1);
    voter.role.vote_granted(voter.now);
    voter.follows(2);
    voter.role.leader_disconnected();
    voter.asks();
    assert_eq!(voter.receives([yes()]), [ENDED, STANDS]);
}

#[test]
fn the_pre_vote_of_an_older_log_cuts_one_back_off_short() {
    let mut voter = one_of_three(1);
    voter.asks();
    voter.receives([no(), no()]);
    voter.grants(2, OLDER);
    assert_eq!(voter.asks(), 2);
    voter.grants(2, OLDER);
    voter.receives([no(), no()]);
    assert_eq!(voter.asks(), 2);
    voter.receives([no(), no()]);
    assert_eq!(voter.asks(), 80);
}

#[test]
fn a_voter_without_a_leader_warns_after_the_fetch_timeout_and_then_rarely() {
    let mut voter = one_of_three(1);
    let no_leader = ElectionWarning::NoLeader;
    assert_eq!(voter.warns(|| [no(), Failure]), (2270, no_leader));
    let silent = ElectionWarning::LeaderIsSilent(NodeId(2));
    assert_eq!(voter.warns(|| [intact(false, 2), no()]), (30_000, silent));
}

#[test]
fn a_voter_that_keeps_yielding_still_backs_off_and_warns() {
    let mut voter = one_of_three(2);
    voter.asks();
    let mut lose = || {
        assert!(voter.grants(3, NEWER));
        (voter.receives([Failure, no()]), voter.asks())
    };
    for delay in [80, 80, 80, 160, 320, 640, 1000] {
        assert_eq!(lose(), (vec![ENDED], delay));
    }
    assert_eq!(lose(), (vec![ENDED, Warn(ElectionWarning::NoLeader)], 1000));
}

#[test]
fn a_passive_voter_asks_before_its_turn_and_neither_grants_nor_stands() {
    let mut voter = one_of_three(3).with_empty_disk();
    assert_eq!(voter.asks(), 0);
    assert_eq!(voter.receives([yes(), Failure]), [ENDED]);
    assert_eq!(voter.asks(), 50);
    assert_eq!(voter.receives([yes(), Failure]), [ENDED]);
    let (_, warning) = voter.warns(|| [intact(false, 1), Failure]);
    let leader = Some(NodeId(1));
    assert_eq!(warning, ElectionWarning::Passive { leader });
    assert!(!voter.grants(1, NEWER));
}

#[test]
fn a_passive_voter_asks_again_at_once_only_when_a_missing_voter_returns() {
    for (is_unreachable, delay) in [(true, 2), (false, 20)] {
        let mut voter = one_of_three(1).with_empty_disk();
        for _ in 0..2 {
            voter.asks();
            voter.receives([no(), Failure]);
        }
        voter.facts.others[1].is_unreachable = is_unreachable;
        voter.grants(3, LOG);
        assert_eq!(voter.asks(), delay);
    }
}

#[test]
fn an_emptied_voter_elects_only_a_log_with_all_that_it_may_have_acknowledged() {
    let mut voter = one_of_three(1).with_empty_disk();
    voter.asks();
    let not_new = Warn(ElectionWarning::ClusterIsNotNew);
    assert_eq!(
        voter.receives([no(), no()]),
        [ENDED, Learn(PROMISES), not_new]
    );
    voter.asks();
    assert_eq!(voter.receives([yes(), yes()]), [ENDED, Learn(PROMISES)]);
    assert!(!voter.grants(2, OLDER));
    assert!(voter.grants(2, LOG));
    assert!(voter.respond(&request(2, LOG)).knows_lost_promises);
}

#[test]
fn an_emptied_voter_warns_if_a_majority_has_lost_its_logs() {
    let mut voter = one_of_three(1).with_empty_disk();
    voter.asks();
    let actions = voter.receives([no(), empty(false, false)]);
    assert_eq!(
        actions.last(),
        Some(&Warn(ElectionWarning::NoIntactMajority))
    );
}

#[test]
fn an_emptied_voter_learns_without_a_missing_one_only_after_its_old_votes_are_void() {
    let mut voter = Story::new(1, 5, false).with_empty_disk();
    let mut slept = voter.asks();
    while !voter
        .receives([no(), no(), no(), Failure])
        .contains(&Learn(PROMISES))
    {
        assert!(slept < 2000);
        slept += voter.asks();
    }
    assert!(slept >= 2000);
}

#[test]
fn a_voter_that_finds_its_disk_outdated_asks_the_others_at_once() {
    let mut voter = one_of_three(1);
    voter.asks();
    voter.facts.eligibility.is_catching_up = true;
    voter.role.forget_leader();
    assert_eq!(voter.wakes(), (0, vec![CancelPreVote, voter.pre_vote()]));
    assert_eq!(voter.receives([no(), no()]), [ENDED, Learn(PROMISES)]);
}

#[test]
fn empty_voters_found_a_cluster_when_all_have_responded() {
    let nothing = || {
        Learn(LostPromises {
            is_proven: true,
            ..Default::default()
        })
    };
    let mut voter = one_of_three(1).with_empty_disk();
    voter.asks();
    assert_eq!(voter.receives([empty(false, false), Failure]), [ENDED]);
    voter.asks();
    let passive = [empty(false, false), empty(false, false)];
    assert_eq!(voter.receives(passive), [ENDED, nothing()]);
    voter.asks();
    let ready = [empty(true, false), empty(true, false)];
    assert_eq!(
        voter.receives(ready),
        [ENDED, nothing(), StandForElection { epoch: 1 }]
    );
}

#[test]
fn a_formatted_majority_needs_no_further_voter_unless_one_refuses() {
    for (third, takes_part) in [(Failure, true), (Refusal, false)] {
        let mut voter = Story::new(1, 3, true).with_empty_disk();
        voter.asks();
        voter.receives([empty(false, true), third]);
        assert_eq!(voter.grants(2, EpochAndOffset::default()), takes_part);
    }
}

#[test]
fn a_rebuilt_log_replaces_the_leader_of_an_intact_follower() {
    let mut rebuilt = request(3, NEWER);
    rebuilt.header.rebuilds = 1;
    let mut voter = one_of_three(1);
    voter.follows(2);
    assert!(voter.respond(&rebuilt).granted);
    voter.facts.eligibility.is_catching_up = true;
    voter.facts.eligibility.lost_promises = Some(PROMISES);
    assert!(!voter.respond(&rebuilt).granted);
}

#[test]
fn a_log_that_a_rebuild_has_replaced_is_not_elected() {
    let mut voter = one_of_three(1);
    voter.facts.eligibility.newest_rebuild = 1;
    assert!(!voter.grants(2, NEWER));
    voter.asks();
    assert_eq!(voter.receives([yes(), yes()]), [ENDED]);
}

#[test]
fn each_leadership_begins_as_caught_up_and_with_its_own_timers() {
    let mut voter = one_of_three(1);
    voter.asks();
    voter.facts.is_leader = true;
    assert_eq!(voter.acts(), [CancelPreVote, MarkCaughtUp]);
    voter.sends_heartbeats(5, 0);
    voter.facts.epoch += 2;
    assert_eq!(voter.acts(), [MarkCaughtUp]);
    voter.sends_heartbeats(5, 0);
}

#[test]
fn a_leader_resigns_when_no_majority_responds() {
    for (voters, needed) in [(2, 1), (3, 1), (4, 2), (5, 2)] {
        let mut leader = Story::new(1, voters, false).leads();
        leader.sends_heartbeats(20, needed);
        leader.sends_heartbeats(5, needed - 1);
        let resignation = resigns(ResignationCause::NoMajorityResponds);
        assert_eq!(leader.wakes(), (500, vec![resignation]));
        assert_eq!(leader.asks(), 10);
    }
}

#[test]
fn silence_before_a_leadership_does_not_count_against_it() {
    let mut voter = one_of_three(1);
    for other in &mut voter.facts.others {
        other.last_response = Some(voter.now);
        other.cannot_reach_us_since = Some(voter.now);
    }
    voter.now += ms(10_000);
    voter.leads().sends_heartbeats(5, 0);
}

#[test]
fn a_leader_to_which_a_majority_cannot_connect_resigns_and_lets_the_others_go_first() {
    let mut leader = one_of_three(3).leads();
    leader.facts.others[0].cannot_reach_us_since = Some(leader.now);
    leader.sends_heartbeats(20, 2);
    leader.facts.others[1].cannot_reach_us_since = Some(leader.now);
    leader.sends_heartbeats(5, 2);
    let resignation = resigns(ResignationCause::MajorityCannotConnect);
    assert_eq!(leader.wakes(), (500, vec![resignation]));
    assert_eq!(leader.asks(), 50);
    assert_eq!(leader.receives([yes()]), [ENDED]);
    assert_eq!(leader.asks(), 4000 - 50);
}

#[test]
fn a_follower_probes_its_leader_and_sooner_after_a_failure() {
    let mut voter = one_of_three(1);
    voter.shows_probes = true;
    let probe = vec![ProbeLeader(NodeId(2))];
    assert_eq!(voter.follows(2), probe);
    voter.now += ms(5000);
    assert_eq!(voter.follows(2), [], "one probe is under way");
    voter.role.probe_ended(false, voter.now);
    assert_eq!(voter.wakes(), (500, probe.clone()));
    voter.role.probe_ended(true, voter.now);
    voter.now += ms(1000);
    voter.follows(2);
    assert_eq!(voter.wakes(), (1000, probe));
}

#[test]
fn an_observer_stands_for_no_election_until_it_is_a_voter() {
    let mut story = Story::new(4, 3, false);
    story.facts.is_voter = false;
    assert_eq!(story.acts(), []);
    assert_eq!(story.role.deadline(), None);
    // Its vote may be needed after a record that it lacks has made it a voter.
    let response = story
        .role
        .respond(&request(1, NEWER), &story.facts, story.now);
    assert!(response.granted);
    story.facts.is_voter = true;
    assert_eq!(
        story.wakes().1,
        [SendPreVotes([1, 2, 3].map(NodeId).into())]
    );
}

#[test]
fn a_single_voter_has_timers_only_while_there_are_others() {
    let mut story = Story::new(1, 2, false);
    let others = std::mem::take(&mut story.facts.others);
    story.facts.is_leader = true;
    story.acts();
    assert_eq!(story.role.deadline(), None);
    story.facts.others = others;
    story.acts();
    assert_eq!(story.wakes(), (500, vec![SendHeartbeats]));
}

#[test]
fn an_ordered_resignation_ends_no_later_leadership() {
    let mut story = Story::new(1, 3, false);
    story.facts.is_leader = true;
    story.acts();
    let cause = ResignationCause::Removal;
    story.role.order_resignation(EPOCH - 1, cause);
    assert_eq!(story.acts(), []);
    story.role.order_resignation(EPOCH, cause);
    assert_eq!(story.acts(), [resigns(cause)]);
}
