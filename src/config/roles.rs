//! The roles of a node, its place in the cluster, and the voters of the quorum.

/// The roles of a node in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Roles {
    pub(crate) broker: bool,
    pub(crate) controller: bool,
}

/// The place of a node in its cluster, which its start decides from its options and directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Membership {
    /// A broker that is the only voter. Only such a node gets the conveniences of a single node.
    Alone,
    /// The only voter, whose brokers are other nodes.
    OnlyController,
    /// One of several voters, or a broker whose controllers are other nodes.
    Member,
}

impl Membership {
    /// Whether no other node votes.
    pub(crate) fn is_only_voter(self) -> bool {
        self != Self::Member
    }
}

/// One entry of `controller.quorum.voters`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Voter {
    pub(crate) id: i32,
    pub(crate) host: String,
    pub(crate) port: u16,
}
