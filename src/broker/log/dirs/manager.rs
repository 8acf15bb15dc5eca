//! All log directories of a node and the logs in them (LogManager).
//!
//! If a log directory fails, only its own logs become unavailable. The caller decides which
//! partitions belong on this node.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::log_dir::{DeletedDir, LockedDir, LogDir, NewLog, NodeIdentity, PartitionDir};
use super::log_map::{LogHandle, LogMap};
use super::lost_tails::ShortLog;
use crate::fault::Fault;
use crate::file_cache::{FileCache, FileLimits};
use crate::log::Log;
use barnabas_base::{DirectoryId, TopicId, TopicPartition};
use barnabas_os::disk::Disk;
use barnabas_os::tasks;

/// The available log directories and their logs.
#[derive(Debug)]
pub struct LogDirs {
    /// The paths of all configured log directories, including offline ones.
    paths: Vec<PathBuf>,
    dirs: RwLock<Vec<Arc<LogDir>>>,
    pub(super) logs: RwLock<LogMap>,
    /// Copies of logs that are being moved to another log directory.
    pub(super) futures: RwLock<LogMap>,
    /// Logs that could not be opened because their files are damaged.
    pub(super) damaged: RwLock<HashMap<TopicPartition, DamagedLog>>,
    /// Logs for which the checkpoints keep a high watermark beyond their ends.
    pub(super) short_logs: Mutex<HashMap<TopicPartition, ShortLog>>,
    /// Log directories that failed since the start.
    failed: RwLock<Vec<DirectoryId>>,
    pub(super) file_limits: FileLimits,
}

/// The result of looking up a log directory by its path.
#[derive(Clone, Debug)]
pub enum DirLookup {
    Online(Arc<LogDir>),
    Offline,
    /// The path is not a configured log directory.
    Unknown,
}

/// A log that is not available because files are corrupt or missing.
#[derive(Clone, Debug)]
pub(super) struct DamagedLog {
    pub(super) partition_dir: PartitionDir,
    pub(super) dir: Arc<LogDir>,
}

/// A log directory that failed, with the cause.
#[derive(Debug)]
pub struct FailedDir {
    pub path: PathBuf,
    pub fault: Fault,
}

/// The reason why a log was not created.
#[derive(Debug)]
pub enum CreateLogError {
    /// A temporary problem, such as a full disk, that does not affect the log directory.
    Blocked(Fault),
    /// The log directory failed.
    DirFailed(FailedDir),
    /// No log directory is available.
    NoDir,
}

impl LogDirs {
    /// Opens all log directories and returns those that failed.
    pub fn open(
        disk: Disk,
        paths: &[PathBuf],
        identity: &NodeIdentity,
        file_limits: FileLimits,
    ) -> (Self, Vec<FailedDir>) {
        let cache = FileCache::new(disk, file_limits);
        let paths: Vec<PathBuf> = paths.iter().map(|path| disk.absolute(path)).collect();
        let mut dirs: Vec<Arc<LogDir>> = Vec::new();
        let mut failed = Vec::new();
        for path in &paths {
            let opened = check_unique_path(disk, path, &dirs, &paths)
                .and_then(|()| LogDir::open(&cache, path, identity))
                .and_then(|dir| with_unique_id(dir, &dirs));
            let path = path.clone();
            match opened {
                Ok(dir) => dirs.push(Arc::new(dir)),
                Err(fault) => failed.push(FailedDir { path, fault }),
            }
        }
        let dirs = Self {
            paths,
            dirs: RwLock::new(dirs),
            logs: RwLock::default(),
            futures: RwLock::default(),
            damaged: RwLock::default(),
            short_logs: Mutex::default(),
            failed: RwLock::default(),
            file_limits,
        };
        (dirs, failed)
    }

    /// Returns an error if a log directory has the same directory id.
    pub fn check_unique_id(&self, held: &LockedDir) -> Result<(), Fault> {
        match self.dir(held.id()) {
            Some(other) => Err(duplicate_id_fault(held.id(), other.path(), held.path())),
            None => Ok(()),
        }
    }

    /// Runs `work` for all available log directories at the same time, as far as the limit of open
    /// files allows. `threads_per_dir` is the number of threads that `work` uses.
    pub fn map_dirs<R: Send>(
        &self,
        threads_per_dir: usize,
        work: impl Fn(Arc<LogDir>) -> R + Sync,
    ) -> Vec<R> {
        let at_once = self.file_limits.dirs_at_once(threads_per_dir);
        tasks::map_on_threads(self.dirs(), at_once, work)
    }

    /// The paths of all configured log directories, including offline ones.
    pub fn paths(&self) -> &[PathBuf] {
        &self.paths
    }

    /// Looks up a log directory by its exact configured path.
    pub fn dir_at_path(&self, path: &str) -> DirLookup {
        let is_it = |one: &Path| one.as_os_str() == path;
        if !self.paths.iter().any(|one| is_it(one)) {
            return DirLookup::Unknown;
        }
        let mut online = self.dirs().into_iter();
        let online = online.find(|dir| is_it(dir.path()));
        online.map_or(DirLookup::Offline, DirLookup::Online)
    }

    /// The available log directory that contains a file.
    pub fn dir_containing(&self, path: &Path) -> Option<Arc<LogDir>> {
        let around = self.dirs().into_iter();
        around
            .filter(|dir| path.starts_with(dir.path()))
            .max_by_key(|dir| dir.path().as_os_str().len())
    }

    /// Whether a configured log directory is offline.
    pub fn has_offline(&self) -> bool {
        self.dirs.read().len() < self.paths.len()
    }

    /// The ids of the log directories that failed since the start.
    pub fn failed(&self) -> Vec<DirectoryId> {
        self.failed.read().clone()
    }

    /// Replaces the log of a partition and returns the previous one.
    pub fn replace_log(&self, partition: &TopicPartition, handle: LogHandle) -> Option<LogHandle> {
        self.logs.write().insert(partition.clone(), handle)
    }

    /// The available log directories.
    pub fn dirs(&self) -> Vec<Arc<LogDir>> {
        self.dirs.read().clone()
    }

    /// The available log directory with this id.
    pub fn dir(&self, id: DirectoryId) -> Option<Arc<LogDir>> {
        self.dirs().into_iter().find(|dir| dir.id() == id)
    }

    /// The log of a partition.
    pub fn log(&self, partition: &TopicPartition) -> Option<LogHandle> {
        self.logs.read().get(partition).cloned()
    }

    /// All logs.
    pub fn logs(&self) -> Vec<(TopicPartition, LogHandle)> {
        entries(&self.logs)
    }

    /// Creates a log in the `wanted` directory, or in the one with the fewest logs that has space.
    /// If the log exists, it is returned, and its topic id is added if it is missing.
    pub fn create(
        &self,
        new: NewLog<'_>,
        wanted: Option<DirectoryId>,
    ) -> Result<LogHandle, CreateLogError> {
        self.create_in_best_dir(new, wanted, LogDir::create_log)
    }

    /// Creates a log whose directory is created with the first record, as most partitions of
    /// internal topics stay empty.
    pub fn create_lazily(
        &self,
        new: NewLog<'_>,
        wanted: Option<DirectoryId>,
    ) -> Result<LogHandle, CreateLogError> {
        self.create_in_best_dir(new, wanted, LogDir::create_log_later)
    }

    /// Returns the existing log of the partition, or calls `create` for the `wanted` directory. If
    /// that is not given or not online, it tries the emptiest directories until one has space.
    fn create_in_best_dir(
        &self,
        new: NewLog<'_>,
        wanted: Option<DirectoryId>,
        create: fn(&LogDir, NewLog<'_>) -> Result<Log, Fault>,
    ) -> Result<LogHandle, CreateLogError> {
        if let Some(known) = self.log(new.partition) {
            let dir = Arc::clone(&known.dir);
            let identified = self.restore_topic_id(new.partition, known, new.topic_id);
            return identified.map_err(|fault| self.creation_error(&dir, fault));
        }
        let dirs = match wanted.and_then(|id| self.dir(id)) {
            Some(dir) => vec![dir],
            None => self.emptiest_first(&|_| 0),
        };
        let mut result = Err(CreateLogError::NoDir);
        for dir in dirs {
            result = match create(&dir, new) {
                Ok(log) => return Ok(LogHandle::register(log, &dir, new.topic_id, &self.logs)),
                // Another log directory may have space.
                Err(fault) if fault.is_disk_full() => {
                    result.or(Err(CreateLogError::Blocked(fault)))
                }
                Err(fault) => return Err(self.creation_error(&dir, fault)),
            };
        }
        result
    }

    /// Takes the directory offline, unless the fault of a new log is a temporary one.
    pub(super) fn creation_error(&self, dir: &Arc<LogDir>, fault: Fault) -> CreateLogError {
        if fault.keeps_directory_online() {
            CreateLogError::Blocked(fault)
        } else {
            CreateLogError::DirFailed(self.take_dir_offline(dir, fault))
        }
    }

    /// Restores the topic id of an empty log, which a crash may have lost.
    fn restore_topic_id(
        &self,
        partition: &TopicPartition,
        mut handle: LogHandle,
        topic_id: Option<TopicId>,
    ) -> Result<LogHandle, Fault> {
        if let (None, Some(id)) = (handle.topic_id, topic_id) {
            handle.dir.identify_log(&handle.log.lock(), id)?;
            handle.topic_id = topic_id;
            self.logs.write().insert(partition.clone(), handle.clone());
        }
        Ok(handle)
    }

    /// The directories that can take a new log, those with the fewest logs first. Cordoned and
    /// hanging directories are left out, unless no other remains. All can be cordoned if the
    /// controller assigned the replica before it received that state. They then keep their
    /// configured order. `planned` is the number of logs that a directory is about to get.
    pub fn emptiest_first(&self, planned: &dyn Fn(&LogDir) -> usize) -> Vec<Arc<LogDir>> {
        let logs = self.logs.read();
        let futures = self.futures.read();
        let mut dirs = self.dirs();
        if !dirs.iter().all(|dir| dir.is_cordoned()) {
            dirs.retain(|dir| !dir.is_cordoned());
            dirs.sort_by_key(|dir| logs.count_in(dir) + futures.count_in(dir) + planned(dir));
        }
        if !dirs.iter().all(|dir| dir.watch.is_hanging()) {
            dirs.retain(|dir| !dir.watch.is_hanging());
        }
        dirs
    }

    /// Closes a log and renames its directory to `-delete`, durable after [`LogDirs::sync`]. The
    /// caller removes the returned directory.
    pub fn delete(&self, partition: &TopicPartition) -> Result<Option<DeletedDir>, Fault> {
        let Some(handle) = self.logs.write().remove(partition) else {
            return Ok(None);
        };
        let mut log = handle.log.lock();
        if log.is_creation_pending() {
            return Ok(None);
        }
        handle.dir.delete(&mut log).map(Some)
    }

    /// Closes a log that is not in the cluster metadata and renames its directory to `-stray`.
    pub fn mark_stray(&self, partition: &TopicPartition) -> Result<(), Fault> {
        let Some(handle) = self.logs.write().remove(partition) else {
            return Ok(());
        };
        let mut log = handle.log.lock();
        if log.is_creation_pending() {
            return Ok(());
        }
        handle.dir.mark_stray(&mut log)
    }

    /// Makes renamed and created partition directories durable.
    pub fn sync(&self, dir: &Arc<LogDir>) -> Option<FailedDir> {
        self.write_in(dir, &|| dir.sync())
    }

    /// Makes new logs durable together if they are many, which saves the syncs of their first
    /// appends.
    pub fn sync_new_logs(&self) {
        for dir in self.dirs().iter().filter(|it| !it.watch.is_hanging()) {
            dir.group_sync.sync_new_logs();
        }
    }

    /// Takes a log directory offline together with its logs.
    pub fn take_dir_offline(&self, dir: &Arc<LogDir>, fault: Fault) -> FailedDir {
        self.dirs.write().retain(|one| !Arc::ptr_eq(one, dir));

        // The directory has left the list first, so that it is no longer chosen for new logs.
        // Nothing in this function uses its disk, which may hang.
        for logs in [&self.logs, &self.futures] {
            logs.write().remove_all_in(dir);
        }
        let mut damaged = self.damaged.write();
        damaged.retain(|_, log| !Arc::ptr_eq(&log.dir, dir));
        drop(damaged);
        dir.release_lock();
        let mut failed = self.failed.write();
        if !failed.contains(&dir.id()) {
            failed.push(dir.id());
        }
        FailedDir {
            path: dir.path().to_owned(),
            fault,
        }
    }
}

pub(super) fn entries(logs: &RwLock<LogMap>) -> Vec<(TopicPartition, LogHandle)> {
    let logs = logs.read();
    let entry =
        |(partition, handle): (&TopicPartition, &LogHandle)| (partition.clone(), handle.clone());
    logs.iter().map(entry).collect()
}

impl LogHandle {
    /// Adds a log to `logs` and returns its handle.
    pub(super) fn register(
        log: Log,
        dir: &Arc<LogDir>,
        topic_id: Option<TopicId>,
        logs: &RwLock<LogMap>,
    ) -> Self {
        let partition = log.partition().clone();
        let handle = Self::new(log, dir, topic_id);
        logs.write().insert(partition, handle.clone());
        handle
    }

    pub(super) fn new(log: Log, dir: &Arc<LogDir>, topic_id: Option<TopicId>) -> Self {
        let is_new = !log.is_dir_durable() && !log.is_creation_pending();
        let reader = log.reader();
        let log = Arc::new(Mutex::new(log));
        if is_new {
            dir.group_sync.add_new_log(&log);
        }
        Self {
            reader,
            log,
            dir: Arc::clone(dir),
            topic_id,
        }
    }
}

/// Returns an error if two configured paths lead to the same directory
/// (LogManager.createAndValidateLogDirs).
fn check_unique_path(
    disk: Disk,
    path: &Path,
    dirs: &[Arc<LogDir>],
    all: &[PathBuf],
) -> Result<(), Fault> {
    let canonical = disk.canonical(path).ok();
    let is_same = |dir: &Arc<LogDir>| disk.canonical(dir.path()).ok() == canonical;
    if canonical.is_none() || !dirs.iter().any(is_same) {
        return Ok(());
    }
    let all: Vec<_> = all.iter().map(|path| path.display().to_string()).collect();
    Err(Fault::Foreign {
        path: path.to_owned(),
        message: format!("Duplicate log directory found: {}", all.join(", ")),
    })
}

/// Returns an error if another log directory has the same id, because one is a copy
/// (MetaPropertiesEnsemble.verify).
fn with_unique_id(dir: LogDir, others: &[Arc<LogDir>]) -> Result<LogDir, Fault> {
    let Some(other) = others.iter().find(|other| other.id() == dir.id()) else {
        return Ok(dir);
    };
    dir.unlock()?;
    Err(duplicate_id_fault(dir.id(), other.path(), dir.path()))
}

fn duplicate_id_fault(id: DirectoryId, first: &Path, second: &Path) -> Fault {
    Fault::Foreign {
        path: second.to_owned(),
        message: format!(
            "Duplicate directory ID {id} found. It was the ID of {}, but also of {}",
            first.display(),
            second.display()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::{CLEANER_OFFSETS, HIGH_WATERMARKS, LOG_STARTS, RECOVERY_POINTS};
    use crate::dirs::loading::{LoadOptions, LoadResult};
    use crate::read::{LookupResult, ReadRange};
    use crate::testkit::*;
    use barnabas_base::{LeaderEpoch, Uuid};
    use barnabas_os::testkit::TempDir;

    fn open(path: &Path) -> (LogDirs, LoadResult) {
        let dirs = open_log_dirs(&[path.to_owned()]);
        assert!(!dirs.has_offline());
        let loaded = dirs.load(&LoadOptions {
            config_of: &|_| Arc::default(),
            threads_per_dir: 2,
            now_ms: NOW,
            progress: &|_, _| (),
            log_counts: &|_| (),
        });
        assert!(loaded.failed.is_empty(), "{loaded:?}");
        (dirs, loaded)
    }

    /// Creates a log with one batch.
    fn create_log(
        dirs: &LogDirs,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
    ) -> LogHandle {
        let handle = dirs.create(new_log(partition, topic_id), None).unwrap();
        append(&mut handle.log.lock(), &batch(3, 10));
        handle
    }

    #[test]
    fn the_log_directories_of_kafka_are_loaded() {
        for (archive, epoch) in [(CLEAN, Some(188)), (CRASH, None)] {
            let dir = TempDir::new();
            unpack(archive, dir.path());
            let (dirs, loaded) = open(dir.path());
            assert_eq!(dirs.logs().len(), 33);
            assert_eq!(loaded.deleted.len(), 1);
            assert_eq!(dirs.dirs()[0].clean_broker_epoch(), epoch);
            assert!(dirs.close(7).is_empty());
            let (again, _) = open(dir.path());
            assert_eq!(again.dirs()[0].clean_broker_epoch(), Some(7));
            let partition = TopicPartition::new("deleted-records", 0);
            let log = again.log(&partition).unwrap();
            assert_eq!(log.reader.log_start_offset(), 13);
            assert_eq!(log.reader.log_end_offset(), 30);
            assert!(log.topic_id.is_some());
        }
    }

    #[test]
    fn a_directory_is_used_by_one_process_and_one_cluster() {
        let dir = TempDir::new();
        let (dirs, _) = open(dir.path());
        let open_as_other = || {
            let other = NodeIdentity {
                cluster_id: "other".into(),
                node_id: 1,
            };
            let (_, mut failed) = LogDirs::open(
                Disk,
                &[dir.path().to_owned()],
                &other,
                FileLimits::with_slots(16),
            );
            failed.remove(0).fault
        };
        assert!(matches!(open_as_other(), Fault::Locked { .. }));
        drop(dirs);
        assert!(matches!(open_as_other(), Fault::Foreign { .. }));
    }

    #[test]
    fn a_log_is_made_deleted_and_removed() {
        let dir = TempDir::new();
        let (dirs, _) = open(dir.path());
        let partition = TopicPartition::new("new", 3);
        let id = Some(TopicId(Uuid([1; 16])));
        let handle = create_log(&dirs, &partition, id);
        let deleted = dirs.delete(&partition).unwrap().unwrap();
        assert!(dirs.sync(&handle.dir).is_none());
        assert!(dirs.log(&partition).is_none());
        assert!(Disk.exists(deleted.path()));
        let range = ReadRange::new(0..3, 1000);
        assert!(handle.reader.locate_in_memory(&range).is_some());
        drop((dirs, handle));
        let (_dirs, mut loaded) = open(dir.path());
        let deleted = loaded.deleted.pop().unwrap();
        let path = deleted.path().to_owned();
        deleted.remove().unwrap();
        assert!(!Disk.exists(&path));
    }

    #[test]
    fn a_lazily_created_log_has_no_directory_until_the_first_append() {
        let dir = TempDir::new();
        let (dirs, _) = open(dir.path());
        let used = TopicPartition::new("t", 0);
        let unused = TopicPartition::new("t", 1);
        let id = Some(TopicId(Uuid([1; 16])));
        let create = |dirs: &LogDirs, partition| dirs.create_lazily(new_log(partition, id), None);
        let first = create(&dirs, &used);
        let second = create(&dirs, &unused);
        let first = first.unwrap();
        let second = second.unwrap();
        for handle in [&first, &second] {
            let mut log = handle.log.lock();
            log.start_leader_epoch(LeaderEpoch(3), 0).unwrap();
            log.close_idle_files();
        }
        let partition_dir =
            |partition: &TopicPartition| Disk.exists(&dir.path().join(partition.to_string()));
        assert!(!partition_dir(&used) && !partition_dir(&unused));
        let found = second.reader.locate(&ReadRange::new(0..9, 1000)).unwrap();
        assert!(matches!(found, LookupResult::Empty));
        let appended = first.log.lock().append(&batch(3, 10), client_append(3));
        appended.unwrap();
        assert!(partition_dir(&used));
        assert!(dirs.checkpoint().is_empty());
        assert!(dirs.close(7).is_empty());
        assert!(!partition_dir(&unused));
        drop((first, second, dirs));

        let (dirs, _) = open(dir.path());
        assert!(dirs.log(&unused).is_none());
        let again = dirs.log(&used).unwrap();
        assert_eq!(again.topic_id, id);
        assert_eq!(again.reader.log_end_offset(), 3);
        assert_eq!(again.reader.latest_epoch(), Some(LeaderEpoch(3)));
        create(&dirs, &unused).unwrap();
        assert!(dirs.delete(&unused).unwrap().is_none());
        assert!(dirs.log(&unused).is_none());
    }

    #[test]
    fn a_shutdown_stays_clean_until_the_logs_are_loaded() {
        let dir = TempDir::new();
        assert!(open(dir.path()).0.close(7).is_empty());
        drop(open_log_dirs(&[dir.path().to_owned()]));
        let epoch = || open(dir.path()).0.dirs()[0].clean_broker_epoch();
        assert_eq!(epoch(), Some(7));
        assert_eq!(epoch(), None);
    }

    #[test]
    fn a_crash_is_detected_and_no_records_are_lost() {
        let dir = TempDir::new();
        let partition = TopicPartition::new("t", 0);
        let (dirs, _) = open(dir.path());
        let handle = create_log(&dirs, &partition, None);
        assert!(dirs.checkpoint().is_empty());
        drop((dirs, handle));
        let (dirs, _) = open(dir.path());
        assert_eq!(dirs.dirs()[0].clean_broker_epoch(), None);
        assert_eq!(dirs.log(&partition).unwrap().reader.log_end_offset(), 3);
    }

    #[test]
    fn an_empty_log_without_topic_id_gets_one() {
        let dir = TempDir::new();
        let partition = TopicPartition::new("t", 0);
        let id = Some(TopicId(Uuid([1; 16])));
        let create = |dirs: &LogDirs| dirs.create(new_log(&partition, id), None).unwrap();
        let (dirs, _) = open(dir.path());
        let handle = create(&dirs);
        drop((dirs, handle));
        // A machine crash can leave an unsynced file incomplete or empty.
        let path = dir.path().join("t-0/partition.metadata");
        for left in ["version: 0\ntopic_", ""] {
            write_file(&path, left.as_bytes());
            let (dirs, _) = open(dir.path());
            assert_eq!(dirs.log(&partition).unwrap().topic_id, None);
        }
        let (dirs, _) = open(dir.path());
        let handle = create(&dirs);
        assert_eq!(handle.topic_id, id);
        assert!(!handle.log.lock().is_prepared());
        append(&mut handle.log.lock(), &batch(3, 10));
        assert!(handle.log.lock().is_prepared());
        drop((dirs, handle));
        let (dirs, _) = open(dir.path());
        let handle = dirs.log(&partition).unwrap();
        assert_eq!((handle.topic_id, handle.reader.log_end_offset()), (id, 3));
        assert!(handle.log.lock().is_prepared());
        drop((dirs, handle));
        // Without a topic id, existing records cannot be assigned to a topic.
        write_file(&path, b"version: 0\ntopic_");
        let (dirs, _) = open(dir.path());
        assert!(dirs.has_damaged(&partition) && dirs.log(&partition).is_none());
        let deleted = dirs.delete_damaged(&partition).unwrap();
        assert!(Disk.exists(deleted.path()) && !dirs.has_damaged(&partition));
    }

    #[test]
    fn checkpoints_may_be_written_by_several_at_once() {
        let dir = TempDir::new();
        let (dirs, _) = open(dir.path());
        create_log(&dirs, &TopicPartition::new("t", 0), None);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..50 {
                        assert!(dirs.checkpoint().is_empty());
                        for dir in dirs.dirs() {
                            assert!(
                                dirs.checkpoint_high_watermarks(&dir, &|_, _| Some(3))
                                    .is_none()
                            );
                        }
                    }
                });
            }
        });
    }

    #[test]
    fn a_damaged_log_and_damaged_checkpoints_leave_the_others_alone() {
        let dir = TempDir::new();
        let (dirs, _) = open(dir.path());
        let good = TopicPartition::new("t", 0);
        let bad = TopicPartition::new("t", 1);
        for partition in [&good, &bad] {
            create_log(&dirs, partition, None);
        }
        assert!(dirs.close(7).is_empty());
        drop(dirs);
        for name in [
            RECOVERY_POINTS,
            LOG_STARTS,
            HIGH_WATERMARKS,
            CLEANER_OFFSETS,
        ] {
            write_file(&dir.path().join(name), b"\xff\xff 1");
        }
        let batches = dir.path().join("t-1/00000000000000000000.log");
        write_file(&batches, &[b'x'; 200]);
        let (dirs, _) = open(dir.path());
        assert_eq!(dirs.log(&good).unwrap().reader.log_end_offset(), 3);
        assert!(dirs.log(&bad).is_none() && dirs.has_damaged(&bad) && !dirs.has_damaged(&good));
        assert!(dirs.close(8).is_empty());
        let left = Disk.read(&batches).unwrap();
        assert_eq!(left, [b'x'; 200], "damaged files are not changed");
    }

    #[test]
    fn a_file_with_the_name_of_a_log_does_not_fail_the_log_directory() {
        let dir = TempDir::new();
        let (dirs, _) = open(dir.path());
        let partition = TopicPartition::new("t", 0);
        let make = |dirs: &LogDirs| dirs.create(new_log(&partition, None), None);
        write_file(&dir.path().join("t-0"), b"a file");
        assert!(matches!(make(&dirs), Err(CreateLogError::Blocked(_))));
        Disk.remove_file(&dir.path().join("t-0")).unwrap();
        assert_eq!(make(&dirs).unwrap().reader.log_end_offset(), 0);
        // A missing log directory counts as failed.
        let other = TopicPartition::new("t", 1);
        Disk.remove_dir_all(dir.path()).unwrap();
        let made = dirs.create(new_log(&other, None), None);
        assert!(matches!(made, Err(CreateLogError::DirFailed(_))));
        assert!(matches!(make(&dirs), Err(CreateLogError::NoDir)));
    }

    #[test]
    fn a_repaired_log_keeps_its_checkpointed_offsets() {
        let dir = TempDir::new();
        let (dirs, _) = open(dir.path());
        let partition = TopicPartition::new("t", 0);
        let other = TopicPartition::new("t", 1);
        let id = TopicId(Uuid([1; 16]));
        let stranger = TopicId(Uuid([2; 16]));
        for partition in [&partition, &other] {
            let handle = create_log(&dirs, partition, Some(id));
            let mut log = handle.log.lock();
            append(&mut log, &batch(6, 10));
            log.flush_now().unwrap();
            log.advance_log_start_offset(4).unwrap();
        }
        assert!(dirs.checkpoint().is_empty());
        let here = dirs.dirs()[0].id();
        drop(dirs);
        let path = dir.path().join("t-0").join("partition.metadata");
        let good = Disk.read(&path).unwrap();
        write_file(&path, b"version: 0\ntopic_");
        let (dirs, _) = open(dir.path());
        assert!(dirs.is_damaged(&partition, id, Some(here)));
        assert!(dirs.correct_checkpoints().is_empty() && dirs.checkpoint().is_empty());
        assert!(dirs.close(7).is_empty());
        drop(dirs);
        write_file(&path, &good);
        let (dirs, _) = open(dir.path());
        let epoch = dirs.dirs()[0].clean_broker_epoch();
        assert_eq!(epoch, None, "the shutdown was not clean");
        let handle = dirs.log(&partition).unwrap();
        assert_eq!(handle.reader.log_start_offset(), 4);
        assert_eq!(handle.log.lock().recovery_point(), 9);
        assert!(dirs.close(7).is_empty());
        drop((dirs, handle));
        // A new topic with the same name can use the directory name.
        let batches = dir.path().join("t-0/00000000000000000000.log");
        write_file(&batches, &[b'x'; 200]);
        let (dirs, _) = open(dir.path());
        assert!(dirs.is_damaged(&partition, id, None));
        assert!(!dirs.is_damaged(&partition, stranger, None));
        assert!(!dirs.has_damaged(&partition) && !Disk.exists(&batches));
        assert!(dirs.close(8).is_empty());
        let (dirs, _) = open(dir.path());
        assert_eq!(dirs.dirs()[0].clean_broker_epoch(), Some(8));
    }
}
