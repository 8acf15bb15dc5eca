//! Why a share partition cannot serve a request.

use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_replica::fault::PartitionFault;

/// The reason for the error of one partition in a response.
#[derive(Clone, Debug)]
pub enum Failure {
    Partition(PartitionFault),
    Refused(Refusal),
}

impl Failure {
    pub(super) const NOT_LEADER: Self = Self::Partition(PartitionFault::NotLeader);

    /// Maps an error of the share coordinator to the error for the client
    /// (SharePartition.fetchPersisterError).
    pub(super) fn of_coordinator(refusal: Refusal) -> Self {
        let code = match refusal.code {
            code if UNAVAILABLE.contains(&code) => ErrorCode::CoordinatorNotAvailable,
            code if FENCED.contains(&code) => ErrorCode::NotLeaderOrFollower,
            code if UNKNOWN.contains(&code) => code,
            _ => ErrorCode::UnknownServerError,
        };
        let message = refusal.message_or_default().to_owned();
        Self::Refused(Refusal::new(code, message))
    }

    /// Whether the client should look for the leader.
    pub(super) fn is_about_leader(&self) -> bool {
        match self {
            Self::Partition(_) => true,
            Self::Refused(refusal) => refusal.code == ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// Whether an error of the share coordinator means that this leader will never write the state
/// again. INVALID_REQUEST counts too, because it means that the coordinator has no such state.
pub(super) fn is_final(code: ErrorCode) -> bool {
    FENCED.contains(&code) || UNKNOWN.contains(&code) || code == ErrorCode::InvalidRequest
}

/// Whether the share coordinator could not be reached.
pub(super) fn is_unavailable(code: ErrorCode) -> bool {
    UNAVAILABLE.contains(&code)
}

const UNAVAILABLE: [ErrorCode; 3] = [
    ErrorCode::NotCoordinator,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::CoordinatorLoadInProgress,
];
const FENCED: [ErrorCode; 2] = [ErrorCode::FencedLeaderEpoch, ErrorCode::FencedStateEpoch];
const UNKNOWN: [ErrorCode; 2] = [
    ErrorCode::GroupIdNotFound,
    ErrorCode::UnknownTopicOrPartition,
];
