//! Votes as openraft sees them, and how it is asked for one.
//!
//! In Kafka, a voter can be in an epoch without having voted in it. openraft's own leader ids always
//! name a node, so [`Ballot`] takes their place.

use std::cmp::Ordering;
use std::fmt;

use openraft::raft::{VoteRequest, VoteResponse};
use openraft::vote::RaftLeaderId;
use openraft::vote::leader_id_std::CommittedLeaderId;

use super::entry::{EntryId, Raft, RaftTypes};
use super::errors::consensus_fault;
use crate::fault::Fault;
use barnabas_base::NodeId;

/// A ballot, which is committed once its candidate is known to lead.
pub(crate) type Vote = openraft::Vote<Ballot>;

/// The leader of a batch, for which its term is sufficient.
pub(crate) type LeaderTerm = CommittedLeaderId<u64>;

const NO_CANDIDATE: i32 = -1;

/// A term, and the candidate that a voter supports in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ballot {
    pub(crate) term: u64,
    candidate: i32,
}

impl Ballot {
    pub(crate) fn in_term(term: u64, candidate: Option<NodeId>) -> Self {
        Self::new(term, candidate.map_or(NO_CANDIDATE, |id| id.0))
    }

    pub(crate) fn candidate(&self) -> Option<NodeId> {
        (self.candidate != NO_CANDIDATE).then_some(NodeId(self.candidate))
    }
}

impl RaftLeaderId for Ballot {
    type Term = u64;
    type NodeId = i32;
    type Committed = LeaderTerm;

    fn new(term: u64, candidate: i32) -> Self {
        Self { term, candidate }
    }

    fn term(&self) -> u64 {
        self.term
    }

    fn node_id(&self) -> &i32 {
        &self.candidate
    }

    fn to_committed(&self) -> LeaderTerm {
        LeaderTerm::new(self.term)
    }
}

/// openraft replaces its ballot only by a greater one. Two candidates of one term have no order, so
/// a voter supports at most one of them.
impl PartialOrd for Ballot {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if self.term != other.term {
            return Some(self.term.cmp(&other.term));
        }
        match (self.candidate(), other.candidate()) {
            (Some(one), Some(another)) => (one == another).then_some(Ordering::Equal),
            (one, another) => Some(one.is_some().cmp(&another.is_some())),
        }
    }
}

impl PartialEq<LeaderTerm> for Ballot {
    fn eq(&self, _: &LeaderTerm) -> bool {
        false
    }
}

/// The leader of a term outranks its candidates.
impl PartialOrd<LeaderTerm> for Ballot {
    fn partial_cmp(&self, leader: &LeaderTerm) -> Option<Ordering> {
        Some(self.term.cmp(&leader.term).then(Ordering::Less))
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {} for {}", self.term, self.candidate)
    }
}

/// Asks this voter to adopt a vote, for a log that ends with `last`.
///
/// openraft refuses all votes while the lease of its leader lasts, which would delay the failover
/// after a leader has exited. Our pre-votes protect a live leader, and no read relies on the lease.
/// So the request claims that the leader hands over, whose only effect is to void the lease. Terms
/// and logs are compared as always.
pub(super) async fn request_vote(
    raft: &Raft,
    vote: Vote,
    last: Option<EntryId>,
) -> Result<VoteResponse<RaftTypes>, Fault> {
    let current = raft.with_raft_state(|state| *state.vote_ref()).await;
    let request = VoteRequest {
        vote,
        last_log_id: last,
        leadership_transfer_from: Some(current.map_err(consensus_fault)?),
    };
    raft.vote(request).await.map_err(consensus_fault)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_supports_one_candidate_in_a_term() {
        let undecided = Ballot::in_term(7, None);
        let first = Ballot::in_term(7, Some(NodeId(0)));
        let second = Ballot::in_term(7, Some(NodeId(2)));
        assert!(undecided < first && undecided < second);
        assert_eq!(first.partial_cmp(&first), Some(Ordering::Equal));
        assert_eq!(first.partial_cmp(&second), None);
        assert!(second < Ballot::in_term(8, None));
    }

    #[test]
    fn the_leader_of_a_term_outranks_only_the_candidates_up_to_that_term() {
        let leader = LeaderTerm::new(7);
        assert!(Ballot::new(7, 1) < leader);
        assert!(Ballot::new(8, 1) > leader);
    }
}
