//! The data directories of a node during a restore.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::job::Job;
use crate::cut;
use crate::fault::Fault;
use barnabas_config::BrokerConfig;
use barnabas_os::disk::{DirEntry, Disk, FileLock};

/// A file that each data directory contains during a restore. It prevents the node from starting,
/// and allows the next attempt to use the directory.
pub const UNFINISHED_FILE: &str = "restore-unfinished";
/// A file beside it with the job, the record of the restore that the content belongs to.
const JOB_FILE: &str = "restore-job";
/// The only entry of a newly created file system, which still counts as empty.
const LOST_AND_FOUND: &str = "lost+found";

/// The directories of a node, marked as unfinished and locked against a second command. All methods
/// block on disk I/O.
pub(super) struct Directories {
    /// That of the metadata first.
    paths: Vec<PathBuf>,
    _locks: Vec<FileLock>,
}

impl Directories {
    pub(super) fn claim(config: &BrokerConfig) -> Result<Self, Fault> {
        let paths = check_directories(config)?;
        let locks = paths.iter().map(|dir| mark_and_lock(dir));
        let locks = locks.collect::<Result<_, _>>()?;
        Ok(Self {
            paths,
            _locks: locks,
        })
    }

    pub(super) fn of_metadata(&self) -> &Path {
        &self.paths[0]
    }

    /// Keeps what an earlier attempt at this job has loaded, and removes anything else.
    pub(super) fn dedicate_to(&self, job: &Job) -> Result<(), Fault> {
        let is_of_job = |dir: &PathBuf| job_in(dir).is_some_and(|it| it.id == job.id);
        if self.paths.iter().all(is_of_job) {
            return Ok(());
        }
        // The former job goes first, or a kill could leave it in a directory that is half empty.
        let content = cut::encode(job);
        self.for_each(remove_job)?;
        self.for_each(empty)?;
        self.for_each(|dir| Disk.write_atomically(&dir.join(JOB_FILE), &content))
    }

    /// Removes the marks, which lets the node start.
    pub(super) fn release(self) -> Result<(), Fault> {
        self.for_each(|dir| {
            remove_job(dir)?;
            Disk.remove_file(&dir.join(UNFINISHED_FILE))?;
            Disk.sync_dir(dir)
        })
    }

    /// The same, but only if nothing was loaded yet. A node whose command was refused can then join
    /// the cluster that another node restores.
    pub(super) fn release_if_unused(self) {
        let is_unused = |dir: &PathBuf| content_of(dir).is_ok_and(|it| it.is_empty());
        if self.paths.iter().all(is_unused) {
            // The error that has ended the command matters more.
            let _ = self.release();
        }
    }

    fn for_each(&self, work: impl Fn(&Path) -> io::Result<()>) -> Result<(), Fault> {
        let mut paths = self.paths.iter();
        paths.try_for_each(|dir| work(dir).map_err(failure_in(dir)))
    }
}

/// Returns the data directories, that of the metadata first. Fails if one has anything but the
/// remains of a restore.
pub fn check_directories(config: &BrokerConfig) -> Result<Vec<PathBuf>, Fault> {
    let of_logs = config
        .data_dirs()
        .into_iter()
        .filter(|_| config.roles.broker);
    let all = config.metadata_dir().into_iter().chain(of_logs);
    let mut dirs = Vec::from_iter(all.map(|it| Disk.absolute(it.as_ref())));
    let mut seen = BTreeSet::new();
    dirs.retain(|it| seen.insert(it.clone()));
    for dir in &dirs {
        let may_have_data = Disk.exists(dir) && !Disk.exists(&dir.join(UNFINISHED_FILE));
        if may_have_data && !content_of(dir).map_err(failure_in(dir))?.is_empty() {
            return Err(Fault::NotEmpty(dir.clone()));
        }
    }
    Ok(dirs)
}

/// The job of a restore that was interrupted on this node.
pub fn unfinished_job(config: &BrokerConfig) -> Option<Job> {
    job_in(config.metadata_dir()?.as_ref())
}

fn mark_and_lock(dir: &Path) -> Result<FileLock, Fault> {
    Disk.create_dir_all(dir).map_err(failure_in(dir))?;
    let lock = match Disk.lock(&dir.join(UNFINISHED_FILE)) {
        Err(why) if why.kind() == io::ErrorKind::WouldBlock => {
            return Err(Fault::Locked(dir.to_owned()));
        }
        lock => lock.map_err(failure_in(dir))?,
    };
    Disk.sync_dir(dir).map_err(failure_in(dir))?;
    Ok(lock)
}

fn job_in(dir: &Path) -> Option<Job> {
    cut::decode(&Disk.read(&dir.join(JOB_FILE)).ok()?).ok()
}

fn remove_job(dir: &Path) -> io::Result<()> {
    let file = dir.join(JOB_FILE);
    if Disk.exists(&file) {
        Disk.remove_file(&file)?;
        Disk.sync_dir(dir)?;
    }
    Ok(())
}

/// The entries of a directory that keep it from being empty.
fn content_of(dir: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = Disk.list(dir)?;
    entries.retain(|it| it.name != UNFINISHED_FILE && it.name != LOST_AND_FOUND);
    Ok(entries)
}

fn empty(dir: &Path) -> io::Result<()> {
    for entry in content_of(dir)? {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            Disk.remove_dir_all(&path)?;
        } else {
            Disk.remove_file(&path)?;
        }
    }
    Ok(())
}

fn failure_in(dir: &Path) -> impl Fn(io::Error) -> Fault {
    move |why| Fault::Disk(dir.to_owned(), why)
}
