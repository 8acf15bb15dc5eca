//! The members of the quorum, as the log and its snapshots record them.

use openraft::Membership;

use barnabas_base::{NodeId, Uuid};
use barnabas_protocol::records::control::VoterEndpoint;

/// The voters, as openraft's own type.
pub(crate) type Members = Membership<i32, Member>;

/// The directory id and the listeners of a voter (KIP-853).
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Member {
    pub(crate) directory: Uuid,
    pub(crate) endpoints: Vec<VoterEndpoint>,
}

impl Member {
    pub(crate) fn new(directory: Uuid, endpoints: Vec<VoterEndpoint>) -> Self {
        Self {
            directory,
            endpoints,
        }
    }
}

/// The membership for the voters of controller.quorum.voters.
pub(crate) fn static_members(voters: &[NodeId]) -> Members {
    let ids = voters.iter().map(|id| id.0).collect();
    Members::new_with_defaults(vec![ids], [])
}

/// The most listeners of a voter, and the longest name or host of one. Every record of the voters
/// and every snapshot repeats them.
pub(crate) const LISTENERS_MAX: usize = 32;
pub(crate) const TEXT_BYTES_MAX: usize = 255;

pub(crate) fn are_within_limits(endpoints: &[VoterEndpoint]) -> bool {
    let is_short = |it: &VoterEndpoint| it.name.len().max(it.host.len()) <= TEXT_BYTES_MAX;
    endpoints.len() <= LISTENERS_MAX && endpoints.iter().all(is_short)
}
