//! Draws two conclusions from the responses to a pre-vote (KIP-996): whether a voter stands for
//! election, and what a voter that has lost its log may have *promised* before, that is, in which
//! epochs it may have voted and which records it may have acknowledged.
//!
//! Raft relies on each voter to remember its votes and the records that it has acknowledged. Every
//! election and every commit involved a majority, so enough of the other voters together remember
//! them too. Until a voter has their responses, it is *passive*: it neither votes nor acknowledges.

use crate::rpc::wire::PreVoteResponse;
use crate::storage::eligibility::{EpochAndOffset, LostPromises};

/// The result of a pre-vote request to one voter.
#[derive(Debug)]
pub(crate) enum PreVoteAnswer {
    Response(PreVoteResponse),
    /// A node runs at the address of the voter, but disagrees about the quorum.
    Refusal,
    Failure,
}

/// The responses of the other voters to one pre-vote.
#[derive(Debug)]
pub(super) struct PreVoteTally {
    /// The number of all voters, including this one.
    voters: usize,
    responses: Vec<PreVoteResponse>,
    has_refusal: bool,
}

impl PreVoteTally {
    pub(super) fn new(voters: usize) -> Self {
        Self {
            voters,
            responses: Vec::new(),
            has_refusal: false,
        }
    }

    pub(super) fn add(&mut self, response: PreVoteResponse) {
        self.responses.push(response);
    }

    pub(super) fn add_refusal(&mut self) {
        self.has_refusal = true;
    }

    /// Whether the responses so far and that of the candidate itself allow an election.
    pub(super) fn is_won(&self, own: &PreVoteResponse) -> bool {
        // A voter that is catching up may have lost records, so its approval counts towards a
        // majority only if it has learned what it may have lost. If all voters approve, no better
        // log exists, and that distinction is not needed. This is how a new cluster elects its
        // first leader.
        let granted = self.responses.iter().chain([own]).filter(|it| it.granted);
        let reliable = granted.clone().filter(is_reliable).count();
        own.granted && (reliable >= self.majority() || granted.count() == self.voters)
    }

    /// What the voter with the response `own` may have promised; `None` if too few have responded.
    /// `are_old_votes_void` means that no candidate can still count a vote of its earlier process.
    pub(super) fn lost_promises(
        &self,
        own: &PreVoteResponse,
        are_old_votes_void: bool,
    ) -> Option<LostPromises> {
        let responses = || self.responses.iter();

        // Each vote or commit that this voter has forgotten involved a majority. The responses are
        // sufficient in three cases:
        //
        // 1. All other voters have responded, so none is left to ask.
        // 2. So many intact voters have responded that every majority includes one of them, and no
        //    vote of the earlier process can still be on its way to a candidate.
        // 3. The cluster is new, so there is nothing to forget.
        let meets_every_majority = self.intact_voters() > self.voters - self.majority();
        let is_enough = self.responses.len() + 1 == self.voters
            || (meets_every_majority && are_old_votes_void)
            || self.is_formatted_majority(own);
        let log_end = |it: &PreVoteResponse| EpochAndOffset {
            epoch: it.last_epoch,
            offset: it.end_offset,
        };
        is_enough.then(|| LostPromises {
            epoch: responses().map(|it| it.epoch).max().unwrap_or(0),
            log_end: responses().map(log_end).max().unwrap_or_default(),
            is_proven: responses().all(|it| it.epoch >= 0),
        })
    }

    /// Whether a majority of the voters was formatted by an operator, and no responding voter has
    /// records. As in Kafka, that declares a new cluster, which may start without the other voters.
    fn is_formatted_majority(&self, own: &PreVoteResponse) -> bool {
        let all = || self.responses.iter().chain([own]);
        !self.has_refusal
            && all().all(|it| it.end_offset == 0)
            && all().filter(|it| it.was_formatted).count() >= self.majority()
    }

    /// Whether a majority of the voters can vote without this one, as in a cluster that was formed
    /// a moment ago.
    pub(super) fn has_reliable_majority(&self) -> bool {
        self.responses.iter().filter(is_reliable).count() >= self.majority()
    }

    /// The number of responding voters that have lost no records or votes.
    fn intact_voters(&self) -> usize {
        let responses = self.responses.iter();
        responses.filter(|it| !it.is_catching_up).count()
    }

    fn majority(&self) -> usize {
        self.voters / 2 + 1
    }

    /// A leader with which another voter is in contact.
    pub(super) fn leader(&self) -> Option<i32> {
        let mut leaders = self.responses.iter().map(|response| response.leader);
        leaders.find(|leader| *leader >= 0)
    }
}

/// Whether the sender has lost nothing, or has learned which votes and records it may have lost.
fn is_reliable(response: &&PreVoteResponse) -> bool {
    !response.is_catching_up || response.knows_lost_promises
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_log(granted: bool) -> PreVoteResponse {
        PreVoteResponse {
            granted,
            end_offset: 7,
            last_epoch: 2,
            epoch: 3,
            ..Default::default()
        }
    }

    fn with_empty_disk() -> PreVoteResponse {
        PreVoteResponse {
            granted: true,
            is_catching_up: true,
            epoch: 0,
            ..Default::default()
        }
    }

    fn tally(voters: usize, responses: &[PreVoteResponse]) -> PreVoteTally {
        let mut tally = PreVoteTally::new(voters);
        responses.iter().for_each(|it| tally.add(it.clone()));
        tally
    }

    #[test]
    fn a_majority_wins_without_waiting_for_the_rest() {
        assert!(tally(3, &[with_log(true)]).is_won(&with_log(true)));
        assert!(!tally(3, &[with_log(false)]).is_won(&with_log(true)));
    }

    #[test]
    fn an_empty_voter_that_does_not_know_its_promises_counts_only_if_all_approve() {
        assert!(!tally(3, &[with_empty_disk()]).is_won(&with_log(true)));
        assert!(tally(3, &[with_empty_disk(), with_empty_disk()]).is_won(&with_log(true)));
        let informed = PreVoteResponse {
            knows_lost_promises: true,
            ..with_empty_disk()
        };
        assert!(tally(3, &[informed]).is_won(&with_log(true)));
    }

    #[test]
    fn one_of_three_voters_learns_its_promises_only_from_both_others() {
        let own = with_empty_disk();
        assert_eq!(tally(3, &[with_log(false)]).lost_promises(&own, true), None);
        let both = tally(3, &[with_log(false), with_empty_disk()]);
        let expected = LostPromises {
            epoch: 3,
            log_end: EpochAndOffset {
                epoch: 2,
                offset: 7,
            },
            is_proven: true,
        };
        assert_eq!(both.lost_promises(&own, false), Some(expected));
    }

    #[test]
    fn one_of_five_voters_needs_three_intact_others() {
        let own = with_empty_disk();
        let intact = tally(5, &[with_log(false), with_log(false), with_log(false)]);
        assert!(intact.lost_promises(&own, true).is_some());
        assert_eq!(intact.lost_promises(&own, false), None);
        let mixed = tally(5, &[with_log(false), with_log(false), with_empty_disk()]);
        assert_eq!(mixed.lost_promises(&own, true), None);
    }

    #[test]
    fn a_majority_of_empty_voters_founds_a_cluster_only_if_an_operator_formatted_it() {
        let empty = with_empty_disk();
        assert_eq!(
            tally(3, &[with_empty_disk()]).lost_promises(&empty, true),
            None
        );
        let formatted = || PreVoteResponse {
            was_formatted: true,
            ..with_empty_disk()
        };
        let mut two = tally(3, &[formatted()]);
        assert_eq!(two.lost_promises(&empty, true), None);
        assert!(two.lost_promises(&formatted(), false).is_some());
        two.add_refusal();
        assert_eq!(two.lost_promises(&formatted(), true), None);
    }

    #[test]
    fn the_response_of_an_earlier_release_proves_nothing() {
        let earlier = PreVoteResponse {
            end_offset: 9,
            ..Default::default()
        };
        let promises =
            tally(3, &[earlier, with_log(false)]).lost_promises(&with_empty_disk(), true);
        assert!(!promises.unwrap().is_proven);
    }
}
