//! Why a step of the backup or of a restore has failed.

use std::path::PathBuf;

use barnabas_base::NodeId;
use barnabas_replica::fault::PartitionFault;
use barnabas_tiered_storage::fault::Fault as StoreFault;
use barnabas_tiered_storage::store::StoreError;

#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error(transparent)]
    Store(#[from] StoreFault),
    #[error(
        "backup.key.file is not set: it names a file with the output of `openssl rand -base64 32`"
    )]
    NoKey,
    #[error(
        "a restored cluster begins with backup.enable=true, or it would delete segments that other cuts need"
    )]
    SwitchedOff,
    #[error("backup.key.file={path} cannot be used: {why}")]
    KeyFile { path: String, why: String },
    #[error(
        "the object {object} was encrypted with another key than that in backup.key.file={path}"
    )]
    WrongKey { object: String, path: String },
    #[error("the object {0} is missing")]
    Missing(String),
    #[error("the object {0} is damaged")]
    Damaged(String),
    #[error("the object {0} was written by a later release")]
    LaterFormat(String),
    #[error("the backup lacks the records of {partition} at offset {offset}")]
    Gap { partition: String, offset: i64 },
    #[error(
        "the store has the backup of another cluster, or of this one before it lost its disks. Restore \
         it with `barnabas restore` into emptied data directories, \
         or give this cluster a remote.log.storage.url of its own. To give that \
         backup up, delete the folder backup/ in the store"
    )]
    OtherCluster,
    #[error("its backup.key.file or its store differs from that of the other brokers")]
    OtherSettings,
    #[error("broker {0} responds at its address")]
    OtherBroker(NodeId),
    #[error("broker {0} fails: {1}")]
    Broker(NodeId, String),
    #[error("the commits of transactions have not come to rest in time")]
    Commits,
    #[error("{0} has no leader that serves it, or its leader has changed")]
    NoLeader(String),
    #[error("{0} is still being copied")]
    Behind(String),
    #[error("{}", StoreFault::from(.0.clone()))]
    Partition(#[from] PartitionFault),
    #[error("the batch at offset {0} is damaged")]
    Batch(i64),
    #[error("the message is malformed")]
    Malformed,
    #[error(
        "{0} is not empty: a restore needs empty data directories, so choose others, or move its content away while no node uses it"
    )]
    NotEmpty(PathBuf),
    #[error("another restore is running in {0}")]
    Locked(PathBuf),
    #[error("the store lists no backup any more; if it is a directory, it may not be mounted")]
    StoreIsEmpty,
    #[error("the restore cannot be recorded in the store, which it must be able to write to: {0}")]
    Unrecorded(Box<Self>),
    #[error(
        "a restore on node {0} has claimed this backup, and a cluster needs only one. Add --join to \
         load the replicas of this node for it, or --replace if it was given up"
    )]
    OtherRestore(NodeId),
    #[error("the restore that this node has joined was replaced by another: repeat the command")]
    Replaced,
    #[error(
        "this node has loaded the object {0}, which the restore has then left out, so its replicas \
         differ from the others. Empty its data directories, and start it again"
    )]
    LoadedLostObject(String),
    #[error("the record of this restore has vanished from the store: repeat the command")]
    JobIsGone,
    #[error("{0} cannot be written: {1}")]
    Disk(PathBuf, std::io::Error),
    #[error(transparent)]
    Log(#[from] barnabas_log::fault::Fault),
    #[error(transparent)]
    Quorum(#[from] barnabas_quorum::Fault),
    #[error("the work was interrupted")]
    Interrupted,
}

impl Fault {
    /// Whether data is missing from the backup or damaged. A retry cannot help then, but an older
    /// cut may be intact.
    pub fn is_loss(&self) -> bool {
        self.lost_object().is_some() || matches!(self, Self::Gap { .. })
    }

    /// Whether the store has failed, so that the same request can succeed later.
    pub(crate) fn may_pass(&self) -> bool {
        matches!(self, Self::Store(_) | Self::StoreIsEmpty) && !self.is_loss()
    }

    /// The name of the object that is missing or damaged.
    pub fn lost_object(&self) -> Option<&str> {
        if let Self::Missing(key)
        | Self::Damaged(key)
        | Self::Store(
            StoreFault::Damaged { key, .. }
            | StoreFault::Store {
                key,
                source: StoreError::Missing,
            },
        ) = self
        {
            return Some(key);
        }
        None
    }
}

/// Runs work that takes a while, or waits for a disk, on the blocking pool.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Fault> + Send + 'static,
) -> Result<T, Fault> {
    barnabas_os::tasks::spawn_blocking(work)
        .await
        .or(Err(Fault::Interrupted))?
}
