//! The members of the quorum, as the log and its snapshots record them.

use openraft::Membership;

use crate::base::{NodeId, Uuid};
use crate::protocol::records::control::VoterEndpoint;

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
    Members::new(vec![ids], ())
}
