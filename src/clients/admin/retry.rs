//! The rule for retries: a request is repeated until the time limit of the transport while its node
//! is unreachable, has given its role to another node, or is not ready for that role yet.

use barnabas_protocol::error::ErrorCode;

/// How often a call sends its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempts {
    Repeated,
    /// No retries. This is for a caller that reads the state of the cluster after each failure, and
    /// decides anew. Its changes go through the broker from which it reads, so it sees them at
    /// once.
    Single,
}

/// The role for which a node gets a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The active controller, or a broker that forwards to it.
    Controller,
    Coordinator,
    Leader,
    /// A replica that the caller has chosen.
    Replica,
}

impl Role {
    /// Whether the request may succeed after this error, later or on another node.
    pub(crate) fn is_temporary(self, code: ErrorCode) -> bool {
        let codes: &[ErrorCode] = match self {
            // A timeout is not retried, because the controller may have made the change.
            Self::Controller => &[ErrorCode::NotController, ErrorCode::NotLeaderOrFollower],
            Self::Coordinator => &[
                ErrorCode::NotCoordinator,
                ErrorCode::CoordinatorNotAvailable,
                ErrorCode::CoordinatorLoadInProgress,
                ErrorCode::ConcurrentTransactions,
            ],
            Self::Leader if code == ErrorCode::NotLeaderOrFollower => return true,
            Self::Leader | Self::Replica => &[
                ErrorCode::LeaderNotAvailable,
                ErrorCode::ReplicaNotAvailable,
                ErrorCode::OffsetNotAvailable,
                ErrorCode::UnknownTopicOrPartition,
                ErrorCode::KafkaStorageError,
                ErrorCode::RequestTimedOut,
            ],
        };
        codes.contains(&code)
    }
}

/// Whether an error of a [single attempt](Attempts::Single) ends without an operator, as with the
/// election of a controller or the start of a broker.
pub fn is_outage(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::RequestTimedOut
            | ErrorCode::NotController
            | ErrorCode::NetworkException
            | ErrorCode::BrokerNotAvailable
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::ThrottlingQuotaExceeded
    )
}
