//! Opens the data directories of the node at its start. The node starts without a directory that
//! cannot be read or written. It refuses to start if another process uses a directory, or if one
//! belongs to another node (KafkaRaftServer.initializeLogDirs, LogManager).

use std::path::{Path, PathBuf};

use thiserror::Error;
use tracing::{error, info};

use crate::base::DirectoryId;
use crate::config::BrokerConfig;
use crate::log;
use crate::log::dirs::log_dir::{LockedDir, NodeIdentity};
use crate::log::dirs::{FailedDir, LogDirs};
use crate::log::file_cache::FileLimits;
use crate::log::layout::MetaProperties;
use crate::os::disk::Disk;
use crate::os::random;

/// The directory of the metadata log, which exists in only one data directory.
const METADATA_LOG_DIR: &str = "__cluster_metadata-0";

/// Why a node cannot start with its data directories.
#[derive(Debug, Error)]
pub(crate) enum Fault {
    #[error(transparent)]
    LogDirectory(#[from] log::fault::Fault),
    #[error("Encountered I/O error in metadata log directory {path}. Cannot continue. ({cause})")]
    MetadataDirectory {
        path: PathBuf,
        cause: log::fault::Fault,
    },
    #[error("None of the log directories can be used: {0}")]
    NoUsableDirectory(String),
    #[error(
        "No `meta.properties` found in {}, where the metadata log should be, but in another log \
         directory: is it not mounted?",
        .0.display()
    )]
    MissingMetadata(PathBuf),
    #[error(
        "Found unexpected metadata location in data directory `{}` (the configured metadata \
         directory is {}).",
        .0.display(), .1.display()
    )]
    MisplacedMetadata(PathBuf, PathBuf),
    #[error(
        "No readable meta.properties files found: the data directories are empty, and the nodes of a \
         cluster need the same cluster id. Set cluster.id or CLUSTER_ID, or run `barnabas format`."
    )]
    NoClusterId,
}

/// The data directories of a node, open and locked.
pub(super) struct OpenedDirectories {
    pub(super) dirs: LogDirs,
    pub(super) cluster_id: String,
    /// The id of the data directory that contains the metadata log.
    pub(super) metadata_id: DirectoryId,
    /// Whether this node has taken part in a quorum before.
    pub(super) has_quorum_state: bool,
    /// The lock of a metadata directory that is not a log directory; released last.
    pub(super) metadata_dir_lock: Option<LockedDir>,
}

/// Opens and locks all data directories that the options name.
pub(super) fn open_directories(config: &BrokerConfig) -> Result<OpenedDirectories, Fault> {
    let absolute = |path: String| Disk.absolute(path.as_ref());
    let paths: Vec<PathBuf> = config.data_dirs().into_iter().map(absolute).collect();
    let metadata = metadata_dir(config);
    let cluster_id = find_or_create_cluster_id(config, &paths, &metadata)?;
    for path in paths.iter().filter(|path| **path != metadata) {
        let other = path.join(METADATA_LOG_DIR);
        if Disk.exists(&other) {
            return Err(Fault::MisplacedMetadata(other, metadata));
        }
    }
    let identity = NodeIdentity {
        cluster_id: cluster_id.clone(),
        node_id: config.node_id,
    };
    // The metadata directory is formatted first. If a new node crashes in between, the next start
    // would otherwise take an unformatted metadata directory for a disk that is not mounted.
    let held = LockedDir::lock(Disk, &metadata, &identity);
    let held = held.map_err(|fault| startup_fault(&metadata, &metadata, fault))?;
    let metadata_id = held.id();
    // [`LogDirs`] locks the metadata directory if it is also a log directory.
    let held = (!paths.contains(&metadata)).then_some(held);
    let (dirs, failed) = LogDirs::open(Disk, &paths, &identity, FileLimits::of_process());
    let mut reasons = Vec::new();
    for FailedDir { path, fault } in failed {
        if path == metadata || needs_operator(&fault) {
            return Err(startup_fault(&path, &metadata, fault));
        }
        error!(dir = %path.display(), %fault, "cannot use a log directory");
        reasons.push(fault.to_string());
    }
    if let Some(held) = &held {
        dirs.check_unique_id(held)?;
    }
    if dirs.dirs().is_empty() {
        return Err(Fault::NoUsableDirectory(reasons.join("; ")));
    }
    for dir in dirs.dirs() {
        info!(dir = %dir.path().display(), %cluster_id, "opened data directory");
    }
    Ok(OpenedDirectories {
        dirs,
        cluster_id,
        metadata_id,
        has_quorum_state: Disk.exists(&metadata.join(METADATA_LOG_DIR).join("quorum-state")),
        metadata_dir_lock: held,
    })
}

/// Whether an operator must correct the options or stop another process before the node may start.
fn needs_operator(fault: &log::fault::Fault) -> bool {
    use log::fault::Fault;
    matches!(fault, Fault::Locked { .. } | Fault::Foreign { .. })
}

fn startup_fault(path: &Path, metadata_dir: &Path, fault: log::fault::Fault) -> Fault {
    match path == metadata_dir && !needs_operator(&fault) {
        true => metadata_dir_fault(path, fault),
        false => Fault::LogDirectory(fault),
    }
}

fn metadata_dir_fault(path: &Path, cause: log::fault::Fault) -> Fault {
    let path = path.to_owned();
    Fault::MetadataDirectory { path, cause }
}

/// The cluster id from any formatted directory, else from `cluster.id` or the variable `CLUSTER_ID`.
/// A single node can also create one.
///
/// If any directory is formatted, the metadata directory must be as well: an empty one is
/// probably a disk that is not mounted, and a new cluster would not know the existing partitions.
fn find_or_create_cluster_id(
    config: &BrokerConfig,
    log_dirs: &[PathBuf],
    metadata_dir: &Path,
) -> Result<String, Fault> {
    let mut sorted: Vec<&Path> = log_dirs.iter().map(PathBuf::as_path).collect();
    sorted.push(metadata_dir);
    sorted.sort_unstable();
    sorted.dedup();
    let mut known = None;
    let mut is_metadata_known = false;
    for path in sorted {
        let found = MetaProperties::read(Disk, path);
        let found = match found {
            Ok(found) => found,
            Err(fault) if path == metadata_dir => return Err(metadata_dir_fault(path, fault)),
            // `LogDirs::open` reports this fault.
            Err(_) => continue,
        };
        is_metadata_known |= path == metadata_dir && found.is_some();
        known = known.or_else(|| found?.cluster_id);
    }
    is_metadata_known |= Disk.exists(&metadata_dir.join(METADATA_LOG_DIR));
    if known.is_some() && !is_metadata_known {
        return Err(Fault::MissingMetadata(metadata_dir.to_owned()));
    }
    let given = config
        .given
        .get("cluster.id")
        .map(|id| id.trim().to_owned());
    let given = given
        .or_else(|| std::env::var("CLUSTER_ID").ok())
        .filter(|id| !id.is_empty());
    let new = || (!config.names_other_controllers()).then(|| random::random_uuid().to_string());
    known.or(given).or_else(new).ok_or(Fault::NoClusterId)
}

/// The data directory that contains the metadata log.
pub(super) fn metadata_dir(config: &BrokerConfig) -> PathBuf {
    let dir = config.metadata_dir();
    Disk.absolute(dir.as_deref().unwrap_or("/tmp/kafka-logs").as_ref())
}
