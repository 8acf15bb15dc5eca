//! Why a consumer cannot go on.

use crate::ClientError;
use barnabas_protocol::error::ErrorCode;

/// Why reading cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum ConsumerError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{topic}-{partition}: {code}")]
    Refused {
        topic: String,
        partition: i32,
        code: ErrorCode,
    },
    #[error("{0}")]
    Group(ErrorCode),
    #[error("Invalid topics: [{0}]")]
    InvalidTopic(String),
    #[error("the topic {0} does not exist")]
    MissingTopic(String),
    #[error("the client may not read the topic {0}")]
    Unauthorized(String),
    #[error("the records of {topic}-{partition} at offset {offset} are invalid: {reason}")]
    Invalid {
        topic: String,
        partition: i32,
        offset: i64,
        reason: String,
    },
}

impl ConsumerError {
    /// Whether the cause ends by itself, such as the restart of a broker or the move of a coordinator.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Client(error) => error.is_unreachable(),
            Self::Group(code) => {
                has_coordinator_moved(*code)
                    || matches!(
                        code,
                        ErrorCode::UnstableOffsetCommit
                            | ErrorCode::StaleMemberEpoch
                            | ErrorCode::RequestTimedOut
                    )
            }
            Self::Refused { .. }
            | Self::MissingTopic(_)
            | Self::InvalidTopic(_)
            | Self::Unauthorized(_)
            | Self::Invalid { .. } => false,
        }
    }
}

pub(crate) fn has_coordinator_moved(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
    )
}

/// Whether a fetch may succeed later, perhaps from another broker.
pub(crate) fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::KafkaStorageError
            | ErrorCode::UnknownServerError
    )
}
