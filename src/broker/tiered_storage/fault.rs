//! Why a job of tiered storage has failed. It is repeated in the next round, or at the next read.

use std::ops::Range;

use crate::owner::{ReadOnly, Sharing};
use crate::store::StoreError;
use barnabas_replica::fault::PartitionFault;

#[derive(Clone, Debug, thiserror::Error)]
pub enum Fault {
    #[error("a request for {key} has failed: {source}")]
    Store { key: String, source: StoreError },
    #[error("the object {key} is damaged: {why}")]
    Damaged { key: String, why: &'static str },
    #[error("{0}")]
    Owner(String),
    /// The store names this cluster, but this broker must not change it.
    #[error(transparent)]
    ReadOnly(ReadOnly),
    /// This broker may upload, but must not delete.
    #[error(transparent)]
    Sharing(Sharing),
    #[error("the topic __remote_log_metadata is not available: {0}")]
    List(String),
    #[error("no remote segment in this store has the offsets {} to {}", .0.start, .0.end - 1)]
    Hole(Range<i64>),
    #[error("the controllers do not confirm that the metadata of this node is current")]
    Unconfirmed,
    #[error("the leader does not tell where its local records begin")]
    NoLeader,
    #[error("the disk has returned other bytes for the upload than when the segment was checked")]
    OtherBytes,
    #[error("the cache cannot be written: {0}")]
    Cache(String),
    /// The options of the topic have changed, or another broker has given the job up.
    #[error("the job is no longer wanted")]
    Obsolete,
    #[error("{}", describe(.0))]
    Partition(#[from] PartitionFault),
}

/// The groups of faults that each deserve a line in the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    StoreFails,
    RecordsLost,
    Ownership,
    ClusterUnavailable,
    Local,
    WaitAfterMove,
}

fn describe(fault: &PartitionFault) -> String {
    match std::error::Error::source(fault) {
        Some(cause) => format!("{fault}: {cause}"),
        None => fault.to_string(),
    }
}

impl Fault {
    pub(crate) fn other_store() -> Self {
        let why = "the copies are in another store; remote.log.storage.url must lead all brokers to \
            the same bucket and prefix, or to one shared directory";
        Self::Owner(why.to_owned())
    }

    /// Whether an object is missing or damaged, which no repetition mends.
    pub fn is_loss(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. }
                | Self::Store {
                    source: StoreError::Missing,
                    ..
                }
        )
    }

    pub(crate) fn cause(&self) -> Cause {
        match self {
            Self::Store { .. } if !self.is_loss() => Cause::StoreFails,
            Self::Store { .. } | Self::Damaged { .. } | Self::Hole(_) => Cause::RecordsLost,
            Self::Owner(_) | Self::ReadOnly(_) | Self::Sharing(Sharing::Shared) => Cause::Ownership,
            Self::List(_) | Self::Unconfirmed | Self::NoLeader => Cause::ClusterUnavailable,
            Self::Cache(_) | Self::OtherBytes | Self::Obsolete | Self::Partition(_) => Cause::Local,
            Self::Sharing(Sharing::Moved { .. }) => Cause::WaitAfterMove,
        }
    }

    /// Whether the job has ended only because the partition has changed.
    pub(crate) fn is_expected(&self) -> bool {
        use PartitionFault::{Deleted, FencedLeaderEpoch, NoReplica, NotLeader, Offline};
        matches!(
            self,
            Self::Obsolete
                | Self::Partition(Deleted | FencedLeaderEpoch | NoReplica | NotLeader | Offline)
        )
    }
}
