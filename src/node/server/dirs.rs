//! Opens the data directories of the node at its start. The node starts without a directory that
//! cannot be read or written. It refuses to start if another process uses a directory, or if one
//! belongs to another node (KafkaRaftServer.initializeLogDirs, LogManager).

use std::path::{Path, PathBuf};

use thiserror::Error;

use super::preflight::StartPlan;
use barnabas_base::DirectoryId;
use barnabas_base::logging::{error, info, warn};
use barnabas_log::dirs::log_dir::LockedDir;
use barnabas_log::dirs::{FailedDir, LogDirs};
use barnabas_log::file_cache::FileLimits;
use barnabas_os::disk::Disk;

const LOGGER: &str = "barnabas::server::dirs";

/// Why a node cannot start with its data directories.
#[derive(Debug, Error)]
pub enum Fault {
    #[error(transparent)]
    LogDirectory(#[from] barnabas_log::fault::Fault),
    #[error("Encountered I/O error in metadata log directory {path}. Cannot continue. ({cause})")]
    MetadataDirectory {
        path: PathBuf,
        cause: barnabas_log::fault::Fault,
    },
    #[error("None of the log directories can be used: {0}")]
    AllUnusable(String),
}

/// The data directories of a node, open and locked.
pub(super) struct OpenedDirectories {
    pub(super) dirs: LogDirs,
    /// The id of the data directory that contains the metadata log.
    pub(super) metadata_id: DirectoryId,
    /// The lock of a metadata directory that is not a log directory; released last.
    pub(super) metadata_dir_lock: Option<LockedDir>,
}

/// Opens and locks all data directories that the options name.
pub(super) fn open_directories(plan: &StartPlan) -> Result<OpenedDirectories, Fault> {
    let paths = &plan.log_dirs;
    let metadata = &plan.metadata_dir;
    let identity = &plan.identity;
    // The metadata directory is formatted first. If a new node crashes in between, the next start
    // would otherwise take an unformatted metadata directory for a disk that is not mounted.
    let held = LockedDir::lock(Disk, metadata, identity);
    let held = held.map_err(|fault| startup_fault(metadata, metadata, fault))?;
    let metadata_id = held.id();
    warn_of_formatting(plan, metadata);
    // [`LogDirs`] locks the metadata directory if it is also a log directory.
    let held = if paths.contains(metadata) {
        held.hand_over();
        None
    } else {
        Some(held)
    };
    let (dirs, failed) = LogDirs::open(Disk, paths, identity, FileLimits::of_process());
    let mut reasons = Vec::new();
    for FailedDir { path, fault } in failed {
        if path == *metadata || needs_operator(&fault) {
            return Err(startup_fault(&path, metadata, fault));
        }
        error!(dir = %path.display(), %fault, "cannot use a log directory");
        reasons.push(fault.to_string());
    }
    if let Some(held) = &held {
        dirs.check_unique_id(held)?;
    }
    if dirs.dirs().is_empty() {
        return Err(Fault::AllUnusable(reasons.join("; ")));
    }
    for dir in dirs.dirs() {
        if dir.path() != metadata {
            warn_of_formatting(plan, dir.path());
        }
        info!(dir = %dir.path().display(), cluster_id = %identity.cluster_id, "opened data directory");
    }
    Ok(OpenedDirectories {
        dirs,
        metadata_id,
        metadata_dir_lock: held,
    })
}

/// Whether an operator must correct the options or stop another process before the node may start.
fn needs_operator(fault: &barnabas_log::fault::Fault) -> bool {
    use barnabas_log::fault::Fault;
    matches!(fault, Fault::Locked { .. } | Fault::Foreign { .. })
}

/// The error for a `fault` in the directory `path`. An I/O error in the metadata directory gets its
/// own message.
fn startup_fault(path: &Path, metadata_dir: &Path, fault: barnabas_log::fault::Fault) -> Fault {
    if path == metadata_dir && !needs_operator(&fault) {
        metadata_dir_fault(path, fault)
    } else {
        Fault::LogDirectory(fault)
    }
}

fn metadata_dir_fault(path: &Path, cause: barnabas_log::fault::Fault) -> Fault {
    let path = path.to_owned();
    Fault::MetadataDirectory { path, cause }
}

/// Logs that a directory was empty, since a wrong path or a missing volume looks like a new node.
fn warn_of_formatting(plan: &StartPlan, dir: &Path) {
    if !plan.empty_dirs.iter().any(|path| path == dir) {
        return;
    }
    let consequence = match (dir == plan.metadata_dir, plan.membership.is_only_voter()) {
        (true, true) => "this is a new cluster without topics",
        (true, false) if !plan.has_static_voters => {
            "this node joins its cluster without data, and cannot form a new one"
        }
        (true, false) => {
            "this node joins its cluster without data; if all voters are empty, they form a new \
             one"
        }
        (false, _) => "it has no partitions",
    };
    warn!(
        cluster_id = %plan.identity.cluster_id,
        "formatted an empty directory, {}: {consequence}. If it should have data, stop the node and \
         check log.dirs and its mounts; auto.format.enable=false forbids formatting.",
        dir.display()
    );
}
