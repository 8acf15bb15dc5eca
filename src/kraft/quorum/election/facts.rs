//! The inputs of the election state machine, which the driver collects before each call.

use std::time::Instant;

use crate::storage::eligibility::{Eligibility, EpochAndOffset};
use barnabas_base::NodeId;

/// The state of this voter at the time of an event.
#[derive(Clone, Debug)]
pub(crate) struct VoterFacts {
    /// The newest leader epoch that this voter has seen.
    pub(crate) epoch: i32,
    /// Whether this voter has won the election of `epoch`.
    pub(crate) is_leader: bool,
    /// Whether the log of this controller has it among the voters.
    pub(crate) is_voter: bool,
    pub(crate) log_end: EpochAndOffset,
    pub(crate) eligibility: Eligibility,
    /// The other voters, in ascending order of their ids.
    pub(crate) others: Vec<OtherVoter>,
}

/// What the requests of this node have shown about another voter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OtherVoter {
    pub(crate) id: NodeId,
    pub(crate) last_response: Option<Instant>,
    /// Whether the last request had neither a response nor a refusal.
    pub(crate) is_unreachable: bool,
    /// Since when the voter reports that its own requests to this node fail.
    pub(crate) cannot_reach_us_since: Option<Instant>,
}

impl VoterFacts {
    pub(super) fn led_epoch(&self) -> Option<i32> {
        self.is_leader.then_some(self.epoch)
    }

    pub(super) fn is_unreachable(&self, voter: NodeId) -> bool {
        let mut others = self.others.iter();
        others.any(|other| other.id == voter && other.is_unreachable)
    }
}
