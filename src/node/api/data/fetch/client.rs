//! Who sends a fetch request, which decides how far it may read.

use std::time::Instant;

use kafka_protocol::messages::FetchRequest;

use super::version::{carries_replica_state, may_read_from_followers};
use barnabas_api_common::state::fetch_session::requested::FetchPosition;
use barnabas_base::NodeId;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_replica::partition::FetchIsolation;
use barnabas_replica::partition::follower_progress::FollowerFetch;

const CONSUMER_REPLICA_ID: i32 = -1;
/// The replica id of a consumer that may read from any replica (ReplicaVerificationTool).
const DEBUGGING_REPLICA_ID: i32 = -2;

/// The offset up to which a consumer may read.
pub(crate) fn consumer_isolation(reads_committed: bool) -> FetchIsolation {
    if reads_committed {
        FetchIsolation::TxnCommitted
    } else {
        FetchIsolation::HighWatermark
    }
}

/// The kind of client that sent a fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchClient {
    Consumer(FetchIsolation),
    /// A consumer whose version of Fetch is served only by the leader.
    OldConsumer(FetchIsolation),
    DebuggingConsumer(FetchIsolation),
    Follower {
        id: NodeId,
        broker_epoch: i64,
    },
}

impl FetchClient {
    pub(super) fn from_request(request: &FetchRequest, version: i16) -> Result<Self, Refusal> {
        let id = if carries_replica_state(version) {
            request.replica_state.replica_id.0
        } else {
            request.replica_id.0
        };
        // As in Kafka, an invalid isolation level fails even for clients that do not use it.
        let isolation = match request.isolation_level {
            level @ (0 | 1) => consumer_isolation(level == 1),
            _ => return Err(ErrorCode::UnknownServerError.into()),
        };
        Ok(match id {
            DEBUGGING_REPLICA_ID => Self::DebuggingConsumer(isolation),
            ..=CONSUMER_REPLICA_ID if may_read_from_followers(version) => Self::Consumer(isolation),
            ..=CONSUMER_REPLICA_ID => Self::OldConsumer(isolation),
            id => Self::Follower {
                id: NodeId(id),
                broker_epoch: request.replica_state.replica_epoch,
            },
        })
    }

    /// The offset up to which this client may read.
    pub(super) fn isolation(self) -> FetchIsolation {
        match self {
            Self::Consumer(isolation)
            | Self::OldConsumer(isolation)
            | Self::DebuggingConsumer(isolation) => isolation,
            Self::Follower { .. } => FetchIsolation::LogEnd,
        }
    }

    /// What a position shows about the log of this client, if it is a follower.
    pub(super) fn follower_fetch(
        self,
        position: &FetchPosition,
        received: Instant,
    ) -> Option<FollowerFetch> {
        let Self::Follower { id, broker_epoch } = self else {
            return None;
        };
        Some(FollowerFetch {
            follower: id,
            broker_epoch,
            log_start_offset: position.log_start_offset,
            log_end_offset: position.fetch_offset,
            received,
        })
    }

    pub(super) fn is_follower(self) -> bool {
        matches!(self, Self::Follower { .. })
    }
}
