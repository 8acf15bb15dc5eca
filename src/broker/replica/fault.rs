//! Why this node cannot carry out an operation on a partition. `api::errors` maps each fault to
//! Kafka's error code.

use std::sync::Arc;

use crate::remote_tier::RemoteFault;
use barnabas_log::copied_batches::FollowerAppendError;
use barnabas_log::fault::Fault;
use barnabas_os::disk_watch::JobError;

/// Why an operation on a partition failed. The partition has already reported failed disk
/// operations, which take its log directory offline if necessary.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PartitionFault {
    #[error("this node has no replica of the partition")]
    NoReplica,
    /// The log or its directory has failed, or its disk is stuck.
    #[error("the log directory of the partition is offline")]
    Offline,
    #[error("the partition is deleted")]
    Deleted,
    #[error("this node is not the leader of the partition")]
    NotLeader,
    #[error("the leader epoch in the request is older than the current one")]
    FencedLeaderEpoch,
    #[error("the leader epoch in the request is newer than the current one")]
    UnknownLeaderEpoch,
    #[error(
        "the topic is the copy of a topic in another cluster, and takes no records until `barnabas \
         mirror promote` has made it writable"
    )]
    Mirrored,
    /// Nothing was appended.
    #[error("fewer replicas are in sync than min.insync.replicas")]
    NotEnoughReplicas,
    #[error("the records were appended, but too few replicas are in sync now")]
    NotEnoughReplicasAfterAppend,
    #[error("the records were not committed in time")]
    CommitTimedOut,
    #[error("the offset is outside of the log, or above the high watermark")]
    OffsetOutOfRange,
    #[error("the log cannot be read")]
    Read(#[source] Arc<Fault>),
    /// The log is as it was before. [`Fault::is_transient`] tells whether a later attempt can
    /// succeed, for example once the disk has space again.
    #[error("the log cannot be written")]
    Write(#[source] Arc<Fault>),
    #[error(transparent)]
    Remote(#[from] RemoteFault),
    /// The panic has already been logged.
    #[error("the operation panicked")]
    Panicked,
}

/// Why a follower did not apply a response of its leader. It fetches again after a delay.
#[derive(Debug, thiserror::Error)]
pub(super) enum FollowerFault {
    #[error("the leader or the log has changed since the request")]
    Outdated,
    #[error("the response contains no complete batch")]
    IncompleteBatch,
    #[error("a batch has a newer leader epoch than its sender")]
    NewerEpoch,
    #[error("the leader refuses the fetch offset, but its log suggests no other one")]
    NoCommonOffset,
    #[error("the first records are in remote storage, where the search for their end goes on")]
    AwaitsRemoteHistory,
    #[error("the first records are in remote storage, but this node has no remote.log.storage.url")]
    NoRemoteStore,
    #[error(transparent)]
    Batch(FollowerAppendError),
    #[error(transparent)]
    Partition(#[from] PartitionFault),
}

/// Why a replica is not moved to another log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirMoveFault {
    #[error("the topic name is too long for the directory of a future log")]
    NameTooLong,
    #[error("the path is no log directory of this node")]
    UnknownDir,
    #[error("a log directory is offline")]
    Offline,
    #[error("the log directory is cordoned")]
    Cordoned,
    /// The partition will be created in the requested directory if it moves to this node.
    #[error("this node has no replica of the partition")]
    NoReplica,
    /// The partition will be created in the requested directory if it is created on this node.
    #[error("the partition does not exist")]
    UnknownPartition,
    /// The cause has already been logged.
    #[error("the future log cannot be created")]
    NotStarted,
}

impl From<JobError> for PartitionFault {
    fn from(error: JobError) -> Self {
        match error {
            JobError::Stuck => Self::Offline,
            JobError::Panicked => Self::Panicked,
        }
    }
}

impl PartitionFault {
    pub(super) fn read(fault: Fault) -> Self {
        Self::Read(Arc::new(fault))
    }

    pub(super) fn write(fault: Fault) -> Self {
        Self::Write(Arc::new(fault))
    }
}
