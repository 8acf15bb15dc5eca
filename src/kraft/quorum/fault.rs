//! The errors of the metadata quorum. All are final: a node without its metadata log must stop.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};

use barnabas_base::invariant::Violation;
use barnabas_client::HostAndPort;
use barnabas_metadata::support::{Unsupported, newest_release};

/// The reason why the quorum could not start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("cannot {action} {path}: {source}")]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The log is corrupt before its last batch. The batches after the damage were acknowledged, so
    /// the log must not be truncated.
    #[error(
        "the metadata log is damaged: {path} holds no valid batch at byte {position}, \
         but {next_path} has one at byte {next}"
    )]
    Damaged {
        path: PathBuf,
        position: u64,
        next_path: PathBuf,
        next: u64,
    },
    #[error("the metadata log ends at offset {end} and the batch to append does not continue it")]
    Misplaced { end: i64 },
    #[error("the metadata log starts at offset {start} and no snapshot has the records before")]
    NoSnapshot { start: i64 },
    #[error("the snapshot {path} cannot be read: {reason}")]
    Snapshot { path: PathBuf, reason: &'static str },
    /// A batch with a valid checksum contains a record that this release cannot read.
    #[error("the record at offset {offset} of the metadata log cannot be read: {source}")]
    Record {
        offset: i64,
        source: Box<dyn Error + Send + Sync>,
    },
    /// The metadata log, or the cluster of a controller, needs what this release lacks.
    #[error("{place}: {cause}")]
    Unsupported { place: String, cause: Unsupported },
    /// The directory was formatted for levels that this release lacks, and has no metadata yet.
    #[error(
        "{path} was formatted for {}. Use a newer release of Barnabas, or empty the directories of \
         this node, which has no metadata yet, and format them with --release-version {}.",
        .cause.cause(), newest_release()
    )]
    UnsupportedFormat { path: PathBuf, cause: Unsupported },
    /// `quorum-state` or `quorum-anchor` is not valid JSON.
    #[error("{path} cannot be read")]
    State {
        path: PathBuf,
        source: serde_json::Error,
    },
    #[error(
        "the controller at {address} belongs to another cluster than this node, whose cluster id \
         is {ours} (INCONSISTENT_CLUSTER_ID); the id of that cluster is in the file meta.properties \
         of each of its nodes"
    )]
    OtherCluster { address: HostAndPort, ours: String },
    #[error(
        "the metadata log of the controllers differs from that of this node at offset {offset}, \
         although it was committed up to {applied}: the controllers have lost records. \
         `barnabas quorum rebuild --from` continues with the copy of this node; to give that copy \
         up, move __cluster_metadata-0 out of the data directory"
    )]
    Diverged { offset: i64, applied: i64 },
    #[error(
        "this node has formed a second cluster on an empty disk: {leader} has a voter with this \
         node's id and listener, which was already missing before then. To return to that cluster, \
         move the data directories of this node away, and give it the cluster.id and the \
         controller.quorum.* options of the other controllers. To keep two clusters, stop the \
         other one or remove this voter from it, and delete {path}"
    )]
    SecondCluster { leader: String, path: PathBuf },
    #[error(transparent)]
    Invariant(#[from] Violation),
    #[error("the metadata quorum stopped")]
    Consensus {
        source: Box<dyn Error + Send + Sync>,
    },
    #[error("the thread of the metadata quorum ended unexpectedly")]
    Ended,
}

impl Fault {
    /// The fault for the levels that the controller at `address` reports.
    pub fn unsupported_cluster(address: &HostAndPort, cause: Unsupported) -> Self {
        let place = format!("this node cannot join the cluster of the controller at {address}");
        Self::Unsupported { place, cause }
    }
}

/// Turns an I/O error into a [`Fault`] with the failed action and the path.
pub(super) trait IoContext<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, Fault>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, Fault> {
        self.map_err(|source| Fault::Io {
            action,
            path: path.to_owned(),
            source,
        })
    }
}
