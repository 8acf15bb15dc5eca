//! Converts between the messages of `rpc::wire` and the votes, log ids and responses of openraft.

use openraft::raft::{AppendError, AppendResult, VoteResponse};

use super::entry::{EntryId, RaftTypes, epoch_of, log_id, term_of};
use super::store::election_from_vote;
use super::vote::{Ballot, Vote};
use crate::rpc::wire::{AppendBatchesResponse, EntryPosition, GrantVoteResponse, VoteState};
use crate::storage::log::MetadataLog;
use barnabas_base::NodeId;

impl From<&Vote> for VoteState {
    fn from(vote: &Vote) -> Self {
        let election = election_from_vote(vote);
        Self {
            epoch: election.epoch,
            leader: election.leader.map_or(-1, |id| id.0),
            voted: election.voted_for.map_or(-1, |id| id.0),
        }
    }
}

impl VoteState {
    pub(crate) fn to_raft_vote(&self) -> Vote {
        let term = term_of(self.epoch);
        let candidate = [self.leader, self.voted].into_iter().find(|id| *id >= 0);
        Vote {
            leader_id: Ballot::in_term(term, candidate.map(NodeId)),
            committed: self.leader >= 0,
        }
    }

    /// Converts the vote that another voter has sent with a refusal, and drops its candidate.
    /// openraft stores such a vote as this voter's own, although this voter has never compared its
    /// log with that candidate's. Apache Kafka, started on this directory, would then grant that
    /// vote.
    pub(crate) fn to_later_vote(&self) -> Vote {
        let mut vote = self.clone();
        vote.voted = -1;
        vote.to_raft_vote()
    }
}

impl EntryPosition {
    pub(crate) fn new(id: Option<EntryId>, log: &MetadataLog) -> Self {
        let Some(id) = id else {
            return Self::default();
        };
        Self {
            index: i64::try_from(id.index).unwrap_or(i64::MAX),
            epoch: epoch_of(id.leader_id.term),
            end_offset: log.end_offset_of(id.index).unwrap_or(-1),
        }
    }

    pub(crate) fn entry_id(&self) -> Option<EntryId> {
        let index = u64::try_from(self.index).ok()?;
        Some(log_id(self.epoch, index))
    }
}

impl AppendBatchesResponse {
    pub(crate) fn new(result: &AppendResult<RaftTypes>) -> Self {
        match result {
            Ok(_) => Self::default(),
            Err(AppendError::Conflict { .. }) => Self {
                outcome: Self::CONFLICT,
                ..Self::default()
            },
            Err(AppendError::HigherVote(vote)) => Self::with_later_vote(vote.into()),
        }
    }

    /// The vote of the other voter, if that ends the leadership of this one.
    pub(crate) fn later_vote(&self) -> Option<Vote> {
        let is_accepted = matches!(self.outcome, Self::SUCCESS | Self::CONFLICT);
        (!is_accepted).then(|| self.vote.to_later_vote())
    }
}

impl GrantVoteResponse {
    pub(crate) fn new(response: &VoteResponse<RaftTypes>, log: &MetadataLog) -> Self {
        Self {
            vote: (&response.vote).into(),
            granted: response.vote_granted,
            last: EntryPosition::new(response.last_log_id, log),
        }
    }

    pub(crate) fn to_raft(&self) -> VoteResponse<RaftTypes> {
        VoteResponse {
            vote: if self.granted {
                self.vote.to_raft_vote()
            } else {
                self.vote.to_later_vote()
            },
            vote_granted: self.granted,
            last_log_id: self.last.entry_id(),
        }
    }
}
