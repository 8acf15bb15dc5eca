//! Decides from the responses to a pre-vote whether a voter stands for election (KIP-996).
//!
//! A voter that started with an empty disk may have lost records that it had acknowledged. Until it
//! has caught up, its approval does not prove that the candidate has all committed records. Such a
//! voter counts only in a new cluster, or if every voter approves.

use super::wire::PreVoteResponse;

/// The responses to one pre-vote, beginning with that of the candidate itself.
pub(super) struct PreVoteTally {
    voters: usize,
    responses: Vec<PreVoteResponse>,
    unreachable: usize,
}

impl PreVoteTally {
    pub(super) fn new(voters: usize, own: PreVoteResponse) -> Self {
        Self {
            voters,
            responses: vec![own],
            unreachable: 0,
        }
    }

    /// Adds the response of a voter; `None` if the request has failed.
    pub(super) fn add(&mut self, response: Option<PreVoteResponse>) {
        match response {
            Some(response) => self.responses.push(response),
            None => self.unreachable += 1,
        }
    }

    /// Whether the responses so far allow an election.
    pub(super) fn is_won(&self) -> bool {
        let granted = self.responses.iter().filter(|response| response.granted);
        let reliable = granted
            .clone()
            .filter(|response| !response.is_catching_up)
            .count();
        let (granted, majority) = (granted.count(), self.voters / 2 + 1);
        let is_new_cluster = self.responses.len() + self.unreachable == self.voters
            && self
                .responses
                .iter()
                .all(|response| response.end_offset == 0);
        reliable >= majority || granted == self.voters || (is_new_cluster && granted >= majority)
    }

    /// A leader with which another voter is in contact.
    pub(super) fn leader(&self) -> Option<i32> {
        let mut leaders = self.responses.iter().map(|response| response.leader);
        leaders.find(|leader| *leader >= 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_log(granted: bool) -> PreVoteResponse {
        PreVoteResponse {
            granted,
            end_offset: 7,
            ..Default::default()
        }
    }

    fn with_empty_disk() -> PreVoteResponse {
        PreVoteResponse {
            granted: true,
            is_catching_up: true,
            ..Default::default()
        }
    }

    fn wins<const N: usize>(own: PreVoteResponse, others: [Option<PreVoteResponse>; N]) -> bool {
        let mut tally = PreVoteTally::new(3, own);
        others.into_iter().for_each(|response| tally.add(response));
        tally.is_won()
    }

    #[test]
    fn a_majority_wins_without_waiting_for_the_rest() {
        assert!(wins(with_log(true), [Some(with_log(true))]));
        assert!(!wins(with_log(true), [Some(with_log(false)), None]));
    }

    #[test]
    fn an_empty_disk_does_not_elect_a_voter_that_may_lack_committed_records() {
        assert!(!wins(with_log(true), [Some(with_empty_disk()), None]));
    }

    #[test]
    fn the_only_voter_with_a_log_wins_if_all_others_approve() {
        assert!(wins(
            with_log(true),
            [Some(with_empty_disk()), Some(with_empty_disk())]
        ));
    }

    #[test]
    fn empty_disks_begin_a_cluster_only_if_no_reachable_voter_has_a_log() {
        assert!(!wins(with_empty_disk(), [Some(with_empty_disk())]));
        assert!(!wins(
            with_empty_disk(),
            [Some(with_empty_disk()), Some(with_log(false))]
        ));
        assert!(wins(with_empty_disk(), [Some(with_empty_disk()), None]));
    }
}
