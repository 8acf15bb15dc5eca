//! Converts between the messages of `rpc::wire` and the votes, log ids and responses of openraft.

use openraft::Vote;
use openraft::raft::{AppendEntriesResponse, VoteResponse};

use super::entry::{EntryId, epoch_of, log_id, term_of};
use super::store::election_from_vote;
use crate::rpc::wire::{AppendBatchesResponse, EntryPosition, GrantVoteResponse, VoteState};
use crate::storage::log::MetadataLog;

impl From<&Vote<i32>> for VoteState {
    fn from(vote: &Vote<i32>) -> Self {
        let election = election_from_vote(vote);
        Self {
            epoch: election.epoch,
            leader: election.leader.map_or(-1, |id| id.0),
            voted: election.voted_for.map_or(-1, |id| id.0),
        }
    }
}

impl VoteState {
    pub(crate) fn to_raft_vote(&self) -> Vote<i32> {
        let term = term_of(self.epoch);
        let candidate = [self.leader, self.voted].into_iter().find(|id| *id >= 0);
        Vote {
            leader_id: openraft::LeaderId {
                term,
                voted_for: candidate,
            },
            committed: self.leader >= 0,
        }
    }

    /// Converts the vote that another voter has sent with a refusal, and drops its candidate.
    /// openraft stores such a vote as this voter's own, although this voter has never compared its
    /// log with that candidate's. Apache Kafka, started on this directory, would then grant that
    /// vote.
    pub(crate) fn to_later_vote(&self) -> Vote<i32> {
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
    pub(crate) fn new(response: &AppendEntriesResponse<i32>, log: &MetadataLog) -> Self {
        let mut out = Self::default();
        match response {
            AppendEntriesResponse::Success => {}
            AppendEntriesResponse::PartialSuccess(matched) => {
                out.outcome = Self::PARTIAL_SUCCESS;
                out.matched = EntryPosition::new(*matched, log);
            }
            AppendEntriesResponse::Conflict => out.outcome = Self::CONFLICT,
            AppendEntriesResponse::HigherVote(vote) => out = Self::with_later_vote(vote.into()),
        }
        out
    }

    pub(crate) fn to_raft(&self) -> AppendEntriesResponse<i32> {
        match self.outcome {
            Self::SUCCESS => AppendEntriesResponse::Success,
            Self::PARTIAL_SUCCESS => AppendEntriesResponse::PartialSuccess(self.matched.entry_id()),
            Self::CONFLICT => AppendEntriesResponse::Conflict,
            _ => AppendEntriesResponse::HigherVote(self.vote.to_later_vote()),
        }
    }
}

impl GrantVoteResponse {
    pub(crate) fn new(response: &VoteResponse<i32>, log: &MetadataLog) -> Self {
        Self {
            vote: (&response.vote).into(),
            granted: response.vote_granted,
            last: EntryPosition::new(response.last_log_id, log),
        }
    }

    pub(crate) fn to_raft(&self) -> VoteResponse<i32> {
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
