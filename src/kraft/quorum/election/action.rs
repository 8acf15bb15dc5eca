//! The actions that the election state machine returns, and that `raft::elections` performs.

use crate::storage::eligibility::LostPromises;
use barnabas_base::NodeId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ElectionAction {
    /// Sends a pre-vote to each of these voters, and reports the results with `pre_vote_answered`.
    SendPreVotes(Vec<NodeId>),
    /// Lets the open requests of the pre-vote finish without reporting their results. The voters in
    /// `timed_out` count as unreachable.
    EndPreVote {
        timed_out: Vec<NodeId>,
    },
    /// Drops the open requests of the pre-vote, if there are any.
    CancelPreVote,
    /// Records up to which epoch this voter may have voted, and up to where it may have
    /// acknowledged records, before it lost its log.
    Learn(LostPromises),
    /// Starts the election of this epoch.
    StandForElection {
        epoch: i32,
    },
    /// Records that this voter has all committed records, which follows from its election.
    MarkCaughtUp,
    SendHeartbeats,
    /// Ends the leadership of `epoch` by entering the next one.
    Resign {
        epoch: i32,
        cause: ResignationCause,
    },
    /// Checks that this node can connect to its leader, and reports the result with `probe_ended`.
    ProbeLeader(NodeId),
    Warn(ElectionWarning),
}

/// Why a leader gives up its leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResignationCause {
    NoMajorityResponds,
    MajorityCannotConnect,
    HangingDisk,
    /// The leader is to be removed from the voters, which its successor does.
    Removal,
    /// A controller that is no voter has a later epoch, and cannot follow this leader.
    LaterEpoch,
}

/// A state of the elections that is logged for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ElectionWarning {
    /// This voter still needs responses before it takes part. The others may have a leader.
    Passive {
        leader: Option<NodeId>,
    },
    /// The other voters follow this leader, but none of its requests arrives here.
    LeaderIsSilent(NodeId),
    NoLeader,
    /// The log of this voter is empty, and that of another one is not.
    ClusterIsNotNew,
    /// Committed records may be gone, because too many voters have lost their logs.
    NoIntactMajority,
}
