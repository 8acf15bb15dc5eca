//! The data of the cluster, and the proof that no normal node has used it.
//!
//! ```text
//! dev.json           the cluster id, the numbers of nodes and resets, and whether the data is temporary
//! cluster/node1/     the log directory of a node
//! new/, deleted-7/   the next and an earlier `cluster`
//! ```
//!
//! The directory of each node gets a marker file, the mark, when it is created. Every normal node
//! deletes the mark at its start, and so do earlier releases and Apache Kafka. A directory without
//! the mark is foreign: it is neither reset nor opened, since advancing the clock would delete its
//! records too. The same holds if any other log directory lies in a place that a reset deletes.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::sync::{Semaphore, oneshot};

use super::test_settings::FIRST_NODE_ID_DEFAULT;
use barnabas_base::NodeId;
use barnabas_base::logging::warn;
use barnabas_log::layout::{META_PROPERTIES, PartitionDirName};
use barnabas_os::disk::{self, Disk, FileLock};
use barnabas_os::{random, tasks};
use barnabas_quorum::{DEV_MARK, PARTITION_DIR};

const LOGGER: &str = "barnabas::dev::data_dir";

const STATE_FILE: &str = "dev.json";
const LOCK_FILE: &str = "dev.lock";
const TEMPORARY_PREFIX: &str = "barnabas-dev-";
const CLUSTER_DIR: &str = "cluster";
const NEW_DIR: &str = "new";
const DELETED_PREFIX: &str = "deleted-";
/// The most earlier clusters whose directories are being deleted at once. A further reset waits.
const DELETIONS_MAX: u32 = 2;

/// Why the data cannot be opened or reset.
#[derive(Debug, Error)]
pub(crate) enum Fault {
    #[error(
        "{} was not written by `barnabas dev` alone, so it is neither opened nor reset; choose an \
         empty directory",
        .0.display()
    )]
    Foreign(PathBuf),
    #[error("{} lies in the log directory {}; choose another place", .dir.display(), .log_dir.display())]
    InLogDir { dir: PathBuf, log_dir: PathBuf },
    #[error("{} is in use by another process", .0.display())]
    Locked(PathBuf),
    #[error("{} has a cluster with {stored}, and not {given}", .dir.display())]
    OtherCluster {
        dir: PathBuf,
        stored: String,
        given: String,
    },
    #[error("{}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// Where the data is, before anything is written.
#[derive(Clone)]
pub(crate) struct DataLocation {
    root: PathBuf,
    is_temporary: bool,
}

/// The open and locked data of a cluster.
pub(super) struct DataDir {
    location: DataLocation,
    nodes: Vec<NodeId>,
    stored: Mutex<Stored>,
    /// Has one permit for each deletion of an earlier cluster that may run in the background.
    deletions: Arc<Semaphore>,
    _lock: FileLock,
}

/// The content of [`STATE_FILE`].
#[derive(Clone, Deserialize, Serialize)]
struct Stored {
    cluster_id: String,
    /// Whether the id was generated here. An id from the user may also be that of a real cluster.
    #[serde(default)]
    has_random_id: bool,
    brokers: usize,
    /// The id of the first broker; `None` stands for the default.
    #[serde(default)]
    first_node_id: Option<i32>,
    resets: u32,
    /// The name of the directory if it is temporary. Only a directory that still has this name is
    /// removed as abandoned, so a `--data-dir` with a similar name or a copy is safe.
    #[serde(default)]
    temporary_name: Option<String>,
}

impl DataLocation {
    /// The given directory, or else a new name in the directory for temporary files.
    pub(crate) fn new(given: Option<&Path>) -> Result<Self, String> {
        let temporary = || {
            let name = format!("{TEMPORARY_PREFIX}{}", random::random_uuid());
            std::env::temp_dir().join(name)
        };
        let root = Disk.absolute(&given.map_or_else(temporary, Path::to_owned));
        // The option `log.dirs` is a list in a text.
        if root.to_str().is_none_or(|text| text.contains(',')) {
            let root = root.display();
            return Err(format!("the path {root} must be UTF-8 without a comma"));
        }
        let is_temporary = given.is_none();
        Ok(Self { root, is_temporary })
    }

    pub(super) fn of_node(&self, id: NodeId) -> PathBuf {
        self.root.join(CLUSTER_DIR).join(node_name(id))
    }

    /// Creates the root, or checks that it is empty or has the data of an earlier `barnabas dev`.
    fn claim(&self) -> Result<FileLock, Fault> {
        let root = &self.root;
        if self.is_temporary {
            // The crash of a node leaves the page cache intact, and no process reads the data later.
            disk::skip_all_syncs();
            at(root, Disk.create_private_dir(root))?;
            remove_abandoned_beside(root);
        } else if let Some(log_dir) = log_dir_above(root) {
            // A broker refuses to start if its log directory contains a directory that is not a
            // partition.
            let dir = root.clone();
            return Err(Fault::InLogDir { dir, log_dir });
        }
        at(root, Disk.create_dir_all(root))?;
        let names = list(root)?;
        let has = |name: &str| names.iter().any(|it| it == name);
        let is_empty = names.iter().all(|it| it == "lost+found");
        if has(META_PROPERTIES) || !(is_empty || has(LOCK_FILE)) {
            return Err(Fault::Foreign(root.clone()));
        }
        match Disk.lock(&root.join(LOCK_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(Fault::Locked(root.clone()))
            }
            locked => at(root, locked),
        }
    }
}

impl DataDir {
    /// Opens the data, and creates what is missing. Without `cluster_id`, a new cluster gets a random one.
    pub(super) fn open(
        location: DataLocation,
        nodes: Vec<NodeId>,
        broker_ids: Range<i32>,
        cluster_id: Option<&str>,
    ) -> Result<Self, Fault> {
        let brokers = broker_ids.len();
        let lock = location.claim()?;
        let root = location.root.clone();
        let mut stored = read_state(&root)?.unwrap_or_else(|| Stored {
            cluster_id: cluster_id.map_or_else(|| random::random_uuid().to_string(), Into::into),
            has_random_id: cluster_id.is_none(),
            brokers,
            first_node_id: Some(broker_ids.start),
            resets: 0,
            temporary_name: None,
        });
        stored.temporary_name = name_of(&root).filter(|_| location.is_temporary);
        let other = |stored, given| {
            let dir = root.clone();
            Err(Fault::OtherCluster { dir, stored, given })
        };
        if stored.brokers != brokers {
            return other(format!("--nodes {}", stored.brokers), brokers.to_string());
        }
        let first_id = stored.first_node_id.unwrap_or(FIRST_NODE_ID_DEFAULT);
        if first_id != broker_ids.start {
            let given = broker_ids.start.to_string();
            return other(format!("--first-node-id {first_id}"), given);
        }
        if let Some(given) = cluster_id.filter(|id| *id != stored.cluster_id) {
            return other(format!("the id {}", stored.cluster_id), given.to_owned());
        }
        let data = Self {
            location,
            nodes,
            stored: Mutex::new(stored.clone()),
            deletions: Arc::new(Semaphore::new(DELETIONS_MAX as usize)),
            _lock: lock,
        };
        data.check_marks()?;
        write_state(&root, &stored)?;
        for name in list(&root)?.iter().filter(|name| is_earlier_cluster(name)) {
            remove(&root.join(name));
        }
        if !Disk.exists(&root.join(CLUSTER_DIR)) {
            data.create_cluster()?;
        }
        Ok(data)
    }

    pub(super) fn cluster_id(&self) -> String {
        self.stored.lock().cluster_id.clone()
    }

    pub(super) fn has_random_id(&self) -> bool {
        self.stored.lock().has_random_id
    }

    /// The number of resets, including those of earlier processes.
    pub(super) fn resets(&self) -> u32 {
        self.stored.lock().resets
    }

    /// Fails if a normal node has used a directory of the cluster, or one that a reset deletes.
    pub(super) fn check_marks(&self) -> Result<(), Fault> {
        check_marks(&self.location.root)
    }

    /// Checks the data before the start of a node. A test may have deleted or emptied its directory.
    pub(super) fn prepare_node(&self, id: NodeId) -> Result<(), Fault> {
        self.check_marks()?;
        let dir = self.location.of_node(id);
        if is_marked(&dir) { Ok(()) } else { mark(&dir) }
    }

    /// Replaces the directories of all nodes, which must have ended. The old ones are deleted later.
    pub(super) async fn reset(self: &Arc<Self>) -> Result<(), Fault> {
        let permit = self.deletions.clone().acquire_owned().await;
        let this = self.clone();
        let (done, replaced) = oneshot::channel();
        tasks::spawn_blocking(move || {
            let _permit = permit;
            let resets = this.resets().saturating_add(1);
            let earlier = this.location.root.join(format!("{DELETED_PREFIX}{resets}"));
            let replaced = this.replace_cluster(resets, &earlier);
            // After a failure, the directory with that name may be that of a normal node.
            let is_own = replaced.is_ok();
            // The receiver is gone if the process ends.
            let _ = done.send(replaced);
            if is_own {
                remove(&earlier);
            }
        });
        let replaced = replaced.await.map_err(io::Error::other);
        at(&self.location.root, replaced)?
    }

    /// Waits for the deletions, and removes temporary data. All nodes must have ended.
    pub(super) async fn close(&self) {
        let _all = self.deletions.acquire_many(DELETIONS_MAX).await;
        if self.is_temporary() {
            remove(&self.location.root);
        }
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.location.is_temporary
    }

    /// Renames the current cluster directory to `earlier`, and creates an empty one. The number of
    /// resets is stored first, because the producer ids of a cluster are derived from it.
    fn replace_cluster(&self, resets: u32, earlier: &Path) -> Result<(), Fault> {
        self.check_marks()?;
        let root = &self.location.root;
        let stored = Stored {
            resets,
            ..self.stored.lock().clone()
        };
        write_state(root, &stored)?;
        *self.stored.lock() = stored;
        let cluster = root.join(CLUSTER_DIR);
        if Disk.exists(&cluster) {
            at(&cluster, Disk.rename(&cluster, earlier))?;
        }
        self.create_cluster()
    }

    /// Creates the directories of all nodes under another name and renames that, so that they
    /// appear together with their marks, or not at all.
    fn create_cluster(&self) -> Result<(), Fault> {
        let root = &self.location.root;
        let new = root.join(NEW_DIR);
        remove(&new);
        for id in &self.nodes {
            mark(&new.join(node_name(*id)))?;
        }
        at(&new, Disk.sync_dir(&new))?;
        at(&new, Disk.rename(&new, &root.join(CLUSTER_DIR)))?;
        at(root, Disk.sync_dir(root))
    }
}

/// Fails if a directory that a reset would delete contains the data of a normal node.
fn check_marks(root: &Path) -> Result<(), Fault> {
    for name in list(root)? {
        let path = root.join(&name);
        let foreign = match &*name {
            CLUSTER_DIR => find_foreign_node(&path)?,
            NEW_DIR if !is_log_dir(&path) => log_dir_below(&path),
            // The nodes in an earlier cluster lose their marks while it is deleted.
            name if name == NEW_DIR || is_earlier_cluster(name) => {
                is_log_dir(&path).then_some(path)
            }
            _ => None,
        };
        if let Some(path) = foreign {
            return Err(Fault::Foreign(path));
        }
    }
    Ok(())
}

fn name_of(dir: &Path) -> Option<String> {
    Some(dir.file_name()?.to_string_lossy().into_owned())
}

/// Removes the temporary data that killed processes of the same user have left beside `own`.
fn remove_abandoned_beside(own: &Path) {
    let (Some(parent), Ok(user)) = (own.parent(), Disk.owner(own)) else {
        return;
    };
    let is_temporary = |root: &Path| matches!(read_state(root), Ok(Some(it)) if it.temporary_name == name_of(root));
    for entry in Disk.list(parent).unwrap_or_default() {
        let root = parent.join(&entry.name);
        // A process takes the lock before it writes its state, and holds it until it exits, so a
        // free lock means that the data is abandoned. The lock file is never created here, since a
        // new file would keep a process that is exiting from removing its directory.
        if entry.is_dir
            && entry.name.starts_with(TEMPORARY_PREFIX)
            && Disk.owner(&root).is_ok_and(|owner| owner == user)
            && is_temporary(&root)
            && let Ok(_lock) = Disk.lock_existing(&root.join(LOCK_FILE))
            && is_temporary(&root)
            && check_marks(&root).is_ok()
        {
            remove(&root);
        }
    }
}

/// The name of a node's directory. With a hyphen before the number, a broker would take it for a
/// partition.
fn node_name(id: NodeId) -> String {
    format!("node{id}")
}

/// Creates the directory of a node with the mark in it.
fn mark(node: &Path) -> Result<(), Fault> {
    let log = node.join(PARTITION_DIR);
    at(&log, Disk.create_dir_all(&log))?;
    at(&log, Disk.write_atomically(&log.join(DEV_MARK), b""))
}

fn is_marked(node: &Path) -> bool {
    Disk.exists(&node.join(PARTITION_DIR).join(DEV_MARK))
}

fn is_earlier_cluster(name: &str) -> bool {
    let number = name.strip_prefix(DELETED_PREFIX);
    number.is_some_and(|it| it.parse::<u32>().is_ok())
}

fn is_log_dir(dir: &Path) -> bool {
    Disk.exists(&dir.join(META_PROPERTIES))
}

/// Finds a directory in `cluster` that is no node of `barnabas dev`, or a log directory in a node.
fn find_foreign_node(cluster: &Path) -> Result<Option<PathBuf>, Fault> {
    if is_log_dir(cluster) {
        return Ok(Some(cluster.to_owned()));
    }
    let find = |node: PathBuf| {
        if is_marked(&node) {
            log_dir_below(&node)
        } else {
            may_have_data(&node).then_some(node)
        }
    };
    let names = list(cluster)?;
    Ok(names.iter().map(|name| cluster.join(name)).find_map(find))
}

/// Whether `path` is a directory that is not empty or cannot be listed. It follows a symbolic link,
/// as a node would.
fn may_have_data(path: &Path) -> bool {
    use io::ErrorKind::{NotADirectory, NotFound};
    match Disk.list(path) {
        Ok(entries) => !entries.is_empty(),
        Err(error) => ![NotADirectory, NotFound].contains(&error.kind()),
    }
}

/// Finds a log directory anywhere below `dir`. It does not descend into partitions, since there may
/// be thousands. A directory that cannot be listed is ignored, since it cannot be deleted either.
fn log_dir_below(dir: &Path) -> Option<PathBuf> {
    let entries = Disk.list(dir).unwrap_or_default();
    entries.iter().filter(|it| it.is_dir).find_map(|entry| {
        let path = dir.join(&entry.name);
        if is_log_dir(&path) {
            return Some(path);
        }
        let is_partition = PartitionDirName::parse(&entry.name) != PartitionDirName::Other;
        (!is_partition).then(|| log_dir_below(&path))?
    })
}

/// Finds a log directory that contains `dir`, which need not exist. Symbolic links are resolved.
fn log_dir_above(dir: &Path) -> Option<PathBuf> {
    let parent = match Disk.canonical(dir) {
        Ok(dir) => dir.parent()?.to_owned(),
        Err(_) => dir.ancestors().find_map(|it| Disk.canonical(it).ok())?,
    };
    parent.ancestors().find(|it| is_log_dir(it)).map(Into::into)
}

fn read_state(root: &Path) -> Result<Option<Stored>, Fault> {
    let path = root.join(STATE_FILE);
    if !Disk.exists(&path) {
        return Ok(None);
    }
    let parsed = serde_json::from_slice(&at(&path, Disk.read_small(&path, 4096))?);
    at(&path, parsed.map_err(io::Error::other))
}

fn write_state(root: &Path, stored: &Stored) -> Result<(), Fault> {
    let path = root.join(STATE_FILE);
    let text = at(&path, serde_json::to_vec(stored).map_err(io::Error::other))?;
    at(&path, Disk.write_atomically(&path, &text))
}

fn list(dir: &Path) -> Result<Vec<String>, Fault> {
    let entries = at(dir, Disk.list(dir))?;
    Ok(entries.into_iter().map(|entry| entry.name).collect())
}

fn remove(dir: &Path) {
    match Disk.remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            warn!(dir = %dir.display(), %error, "a directory cannot be deleted");
        }
        Ok(()) | Err(_) => {}
    }
}

/// Adds the path to an I/O error.
fn at<T>(path: &Path, result: io::Result<T>) -> Result<T, Fault> {
    result.map_err(|source| Fault::Io {
        path: path.to_owned(),
        source,
    })
}
