//! One log directory: its lock file, identity and checkpoints, and the partition directories in it.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::group_sync::GroupSync;
use super::lost_tails::UNKNOWN_END;
use super::proof_file::ProofFile;
use crate::checkpoint::{self, CLEANER_OFFSETS, HIGH_WATERMARKS, LOG_STARTS, RECOVERY_POINTS};
use crate::config::LogConfig;
use crate::fault::{Fault, WithPath, ignore_missing};
use crate::file_cache::FileCache;
use crate::layout::{
    self, CLEAN_SHUTDOWN, LOCK, META_PROPERTIES, MetaProperties, PartitionDirName,
};
use crate::log::Log;
use crate::read::WeakLogReader;
use crate::recovery::{self, LogOpenOptions, RecoveryProgress};
use barnabas_base::logging::warn;
use barnabas_base::{DirectoryId, TopicId, TopicPartition};
use barnabas_os::disk::{Disk, DiskSpace, FileLock};
use barnabas_os::disk_watch::DiskWatch;
use barnabas_os::node_threads;
use barnabas_os::random;

const LOGGER: &str = "barnabas::log::dirs::log_dir";

/// The cluster and node that a log directory must belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    pub cluster_id: String,
    pub node_id: i32,
}

/// The topic of the Raft log, which the quorum opens itself.
const CLUSTER_METADATA: &str = "__cluster_metadata";

/// A log directory that this process has locked.
#[derive(Debug)]
pub struct LogDir {
    path: PathBuf,
    id: DirectoryId,
    pub(super) cache: Arc<FileCache>,
    lock: Mutex<Option<FileLock>>,
    pub(super) group_sync: GroupSync,
    /// Tracks the running operations on this directory, to detect a disk that hangs.
    pub watch: Arc<DiskWatch>,
    /// The file that lists the topics whose acknowledged records are all synced here.
    pub sync_proof: ProofFile,
    is_cordoned: AtomicBool,
    /// The broker epoch of the process that closed it in order, if one did.
    clean_broker_epoch: Option<i64>,
    /// The checkpoints of the previous process, until all logs are open.
    previous: Mutex<PreviousCheckpoints>,
    /// The first offset of each log that is not compacted yet, as in the cleaner checkpoint.
    cleaner_offset: Mutex<HashMap<TopicPartition, i64>>,
    /// Held while checkpoints are collected and written, so that an older one never replaces a
    /// newer one.
    pub(super) checkpoints: Mutex<()>,
    /// The topics that may have an offset above 0 in each checkpoint file.
    topics_with_offsets: Mutex<HashMap<&'static str, HashSet<Arc<str>>>>,
    /// The checkpoint files that could not be written, and so may have offsets of deleted logs.
    outdated_files: Mutex<HashSet<&'static str>>,
    /// The last known offsets of logs with damaged or missing files. Checkpoints keep these
    /// entries.
    kept: Mutex<HashMap<TopicPartition, CheckpointedOffsets>>,
}

/// The offsets of one log in the checkpoints.
#[derive(Clone, Copy, Debug)]
pub(super) struct CheckpointedOffsets {
    pub(super) recovery_point: i64,
    pub(super) log_start: i64,
    pub(super) high_watermark: i64,
}

impl CheckpointedOffsets {
    /// An offset that the log has reached. After a crash, the checkpoint of the high watermark is
    /// newer than that of the recovery point.
    pub(super) fn reached(self) -> i64 {
        self.recovery_point.max(self.high_watermark)
    }
}

/// The offsets of an open log that its checkpoints must not exceed.
#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetLimits {
    pub(super) recovery_point: i64,
    pub(super) log_start: i64,
}

/// The checkpoints of the previous process.
#[derive(Debug, Default)]
struct PreviousCheckpoints {
    recovery_points: HashMap<TopicPartition, i64>,
    log_starts: HashMap<TopicPartition, i64>,
    high_watermarks: HashMap<TopicPartition, i64>,
}

/// The properties of a log to create.
#[derive(Clone, Copy, Debug)]
pub struct NewLog<'a> {
    pub partition: &'a TopicPartition,
    pub topic_id: Option<TopicId>,
    pub config: &'a Arc<LogConfig>,
    pub now_ms: i64,
}

/// The directory of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDir {
    pub partition: TopicPartition,
    pub(crate) path: PathBuf,
    /// The topic id, or `None` if the partition directory does not contain it.
    pub topic_id: Option<TopicId>,
    /// Whether this is a future log: the copy of a replica that is being moved here.
    pub(crate) is_future: bool,
}

/// The partition directories in a log directory.
#[derive(Debug, Default)]
pub(crate) struct PartitionDirs {
    pub(crate) partitions: Vec<PartitionDir>,
    /// Directories marked for deletion.
    pub(crate) deleted: Vec<DeletedDir>,
    /// Directories whose topic id is unreadable.
    pub(crate) damaged: Vec<(PartitionDir, Fault)>,
}

/// A partition directory that is marked for deletion.
#[derive(Debug)]
pub struct DeletedDir {
    path: PathBuf,
    disk: Disk,
    /// The log in the directory, if it was open. Its files must be closed to free their disk space.
    log: Option<WeakLogReader>,
}

impl DeletedDir {
    /// The path of the deleted directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the directory, if it still exists, and closes its files.
    pub fn remove(&self) -> Result<(), Fault> {
        let removed = self.disk.remove_dir_all(&self.path);
        // Files are closed after the removal, because readers could open them again before.
        if let Some(log) = self.log.as_ref().and_then(WeakLogReader::upgrade) {
            log.close_files();
        }
        ignore_missing(removed).with_path(&self.path)
    }
}

/// The contents of the clean shutdown file (CleanShutdownFileHandler).
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct CleanShutdown {
    version: i32,
    broker_epoch: i64,
}

impl LogDir {
    /// Opens a log directory: creates it if it is missing, locks it, and checks or writes its
    /// identity.
    pub(crate) fn open(
        cache: &Arc<FileCache>,
        path: &Path,
        identity: &NodeIdentity,
    ) -> Result<Self, Fault> {
        let disk = cache.disk();
        disk.create_dir_all(path).with_path(path)?;
        let lock = lock(disk, path)?;
        let id = verify_meta_properties(disk, path, identity)?;
        let clean_broker_epoch = read_clean_shutdown(disk, path)?;
        let previous = PreviousCheckpoints::read(disk, path)?;
        let cleaned_to = offsets_or_none(disk, &path.join(CLEANER_OFFSETS))?;
        Ok(Self {
            path: path.to_owned(),
            id,
            cache: Arc::clone(cache),
            lock: Mutex::new(Some(lock)),
            group_sync: GroupSync::open(path),
            watch: DiskWatch::new(),
            sync_proof: ProofFile::new(path),
            is_cordoned: AtomicBool::new(false),
            clean_broker_epoch,
            topics_with_offsets: Mutex::new(previous.topics_with_offsets()),
            previous: Mutex::new(previous),
            cleaner_offset: Mutex::new(cleaned_to),
            checkpoints: Mutex::default(),
            outdated_files: Mutex::default(),
            kept: Mutex::default(),
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn id(&self) -> DirectoryId {
        self.id
    }

    /// Whether the log directory takes no new replicas (KIP-1066).
    pub fn is_cordoned(&self) -> bool {
        self.is_cordoned.load(Ordering::Relaxed)
    }

    /// Sets that state, and returns whether it has changed.
    pub fn set_cordoned(&self, is_cordoned: bool) -> bool {
        self.is_cordoned.swap(is_cordoned, Ordering::Relaxed) != is_cordoned
    }

    /// Whether the log directory still exists.
    pub fn is_accessible(&self) -> bool {
        self.cache.disk().exists(&self.path.join(META_PROPERTIES))
    }

    /// The broker epoch of the process that closed it in order, if one did.
    pub fn clean_broker_epoch(&self) -> Option<i64> {
        self.clean_broker_epoch
    }

    /// Removes the clean shutdown file, which must precede the first write to a log. A broker that
    /// its controller refuses before that needs no recovery at its next start.
    pub(super) fn remove_clean_shutdown(&self) -> Result<(), Fault> {
        if self.clean_broker_epoch.is_none() {
            return Ok(());
        }
        let path = self.path.join(CLEAN_SHUTDOWN);
        ignore_missing(self.cache.disk().remove_file(&path)).with_path(&path)?;
        self.sync()
    }

    /// The high watermark of a partition in the checkpoint of the previous process.
    pub fn high_watermark(&self, partition: &TopicPartition) -> i64 {
        self.previous_offsets(partition).high_watermark
    }

    /// Whether the checkpoints of the previous process show that a log here had records.
    pub fn has_checkpointed_records(&self, partition: &TopicPartition) -> bool {
        self.previous_offsets(partition).reached() > 0
    }

    /// Renames a partition directory to `-delete` if somebody has removed its segment files, so
    /// that the log counts as lost. This must precede the opening of the log, which creates a
    /// segment.
    ///
    /// It applies to a log that had committed records, none of which were flushed. The loss of
    /// flushed records is detected after the opening. Segment files that are merely empty stay,
    /// because a power loss can leave them so on all replicas.
    pub fn delete_if_segments_are_removed(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
    ) -> Result<(), Fault> {
        let offsets = self.previous_offsets(partition);
        if !(offsets.recovery_point..offsets.high_watermark).contains(&offsets.log_start) {
            return Ok(());
        }
        let disk = self.cache.disk();
        let path = self.path.join(partition.to_string());
        // The opening of the log reports a directory that cannot be read.
        if layout::has_segments(disk, &path).unwrap_or(true)
            || matches!(layout::read_topic_id(disk, &path), Ok(Some(id)) if id != topic_id)
        {
            return Ok(());
        }
        let name = layout::marked_dir_name(partition, random::random_uuid(), "-delete");
        disk.rename(&path, &self.path.join(name)).with_path(&path)
    }

    /// Whether the recovery points are missing, which a clean shutdown writes for every log.
    pub fn has_lost_checkpoints(&self) -> bool {
        self.clean_broker_epoch.is_some()
            && !self.cache.disk().exists(&self.path.join(RECOVERY_POINTS))
    }

    /// Drops the checkpoints of the previous process after all logs are open.
    pub(super) fn forget_previous(&self) {
        *self.previous.lock() = PreviousCheckpoints::default();
    }

    /// The offsets of a partition in the checkpoints of the previous process.
    pub(super) fn previous_offsets(&self, partition: &TopicPartition) -> CheckpointedOffsets {
        let previous = self.previous.lock();
        let from = |map: &HashMap<TopicPartition, i64>| map.get(partition).copied().unwrap_or(0);
        CheckpointedOffsets {
            recovery_point: from(&previous.recovery_points),
            log_start: from(&previous.log_starts),
            high_watermark: from(&previous.high_watermarks),
        }
    }

    /// Treats the previous process as having stored at least this high watermark.
    pub(super) fn raise_previous_high_watermark(&self, partition: &TopicPartition, offset: i64) {
        let mut previous = self.previous.lock();
        let stored = previous
            .high_watermarks
            .entry(partition.clone())
            .or_default();
        *stored = offset.max(*stored);
    }

    /// Sets the offsets that checkpoints keep for a log that is not open, or removes them with
    /// `None`.
    pub(super) fn set_unused_log_offsets(
        &self,
        partition: &TopicPartition,
        kept: Option<CheckpointedOffsets>,
    ) {
        let mut all = self.kept.lock();
        match kept {
            Some(kept) => all.insert(partition.clone(), kept),
            None => all.remove(partition),
        };
    }

    /// Whether the previous checkpoints contain a recovery point or log start offset that is beyond
    /// the current one, or belongs to a log that no longer exists.
    pub(super) fn has_checkpoints_beyond(
        &self,
        current_offsets: &dyn Fn(&TopicPartition) -> Option<OffsetLimits>,
    ) -> bool {
        let previous = self.previous.lock();
        let kept = self.kept.lock();
        let is_beyond = |offsets: &HashMap<TopicPartition, i64>,
                         current: fn(OffsetLimits) -> i64| {
            offsets.iter().any(|(partition, offset)| {
                let current = current_offsets(partition).map(current);
                let is_lower = current.is_none_or(|current| current < *offset);
                *offset > 0 && is_lower && !kept.contains_key(partition)
            })
        };
        is_beyond(&previous.recovery_points, |it| it.recovery_point)
            || is_beyond(&previous.log_starts, |it| it.log_start)
    }

    /// The first offset of a partition that is not compacted yet.
    pub fn cleaned_to(&self, partition: &TopicPartition) -> Option<i64> {
        self.cleaner_offset.lock().get(partition).copied()
    }

    /// Sets the first offset of a partition that is not compacted yet, or removes it with `None`.
    pub fn set_cleaner_offset(
        &self,
        partition: &TopicPartition,
        offset: Option<i64>,
    ) -> Result<(), Fault> {
        let mut all = self.cleaner_offset.lock();
        let before = match offset {
            Some(offset) => all.insert(partition.clone(), offset),
            None => all.remove(partition),
        };
        if before == offset {
            return Ok(());
        }
        self.write_cleaner_offsets(&all)
    }

    /// Makes the compaction of a truncated log start over. On a full disk the checkpoint is
    /// removed, so that a restart before its next write compacts all logs from their start.
    pub fn reset_cleaner_offset(&self, partition: &TopicPartition) -> Result<(), Fault> {
        match self.set_cleaner_offset(partition, None) {
            Err(fault) if fault.is_transient() => self.remove_checkpoint(CLEANER_OFFSETS),
            written => written,
        }
    }

    fn write_cleaner_offsets(&self, all: &HashMap<TopicPartition, i64>) -> Result<(), Fault> {
        let entries = all.iter().map(|(partition, offset)| (partition, *offset));
        let path = self.path.join(CLEANER_OFFSETS);
        let written = checkpoint::write_offsets(self.cache.disk(), &path, entries);
        self.set_outdated(CLEANER_OFFSETS, written.is_err());
        written
    }

    /// The size and free space of the file system.
    pub fn space(&self) -> Result<DiskSpace, Fault> {
        self.cache.disk().space(&self.path).with_path(&self.path)
    }

    /// Lists the partition directories.
    pub(crate) fn partition_dirs(&self) -> Result<PartitionDirs, Fault> {
        let disk = self.cache.disk();
        let mut partition_dirs = PartitionDirs::default();
        for entry in disk.list(&self.path).with_path(&self.path)? {
            if !entry.is_dir {
                continue;
            }
            let path = self.path.join(&entry.name);
            let (partition, is_future) = match PartitionDirName::parse(&entry.name) {
                // The quorum opens the metadata log itself.
                PartitionDirName::Live(partition) if &*partition.topic == CLUSTER_METADATA => {
                    continue;
                }
                PartitionDirName::Live(partition) => (partition, false),
                // A move that could not start for lack of descriptors leaves this behind.
                PartitionDirName::Future(_) if disk.list(&path).with_path(&path)?.is_empty() => {
                    partition_dirs.deleted.push(self.unopened_dir(path));
                    continue;
                }
                PartitionDirName::Future(partition) => (partition, true),
                PartitionDirName::Delete => {
                    partition_dirs.deleted.push(self.unopened_dir(path));
                    continue;
                }
                PartitionDirName::Stray | PartitionDirName::Other => continue,
            };
            let (topic_id, damage) = match layout::read_topic_id(disk, &path) {
                Ok(topic_id) => (topic_id, None),
                // The topic id is durable before the first batch, so a damaged one in an empty log
                // can be ignored. A future log can be copied again.
                Err(Fault::Malformed { .. }) if is_future || !layout::has_batches(disk, &path)? => {
                    (None, None)
                }
                // Without a topic id, existing records cannot be assigned to a topic.
                Err(fault) if fault.is_corruption() => (None, Some(fault)),
                Err(fault) => return Err(fault),
            };
            let partition_dir = PartitionDir {
                topic_id,
                partition,
                path,
                is_future,
            };
            match damage {
                Some(fault) => partition_dirs.damaged.push((partition_dir, fault)),
                None => partition_dirs.partitions.push(partition_dir),
            }
        }
        Ok(partition_dirs)
    }

    /// Marks a partition directory for deletion without renaming it.
    pub fn deleted_dir(&self, partition_dir: &PartitionDir) -> DeletedDir {
        self.unopened_dir(partition_dir.path.clone())
    }

    fn unopened_dir(&self, path: PathBuf) -> DeletedDir {
        DeletedDir {
            path,
            disk: self.cache.disk(),
            log: None,
        }
    }

    /// Opens the log in a partition directory.
    pub(crate) fn open_log(
        &self,
        partition_dir: &PartitionDir,
        config: Arc<LogConfig>,
        now_ms: i64,
        progress: &mut dyn FnMut(RecoveryProgress),
    ) -> Result<Log, Fault> {
        // A clean shutdown has synced all records, so a log without a checkpointed recovery point
        // is then durable up to its end. After a crash, such a log is read from its start.
        let is_clean = self.clean_broker_epoch.is_some();
        // After a crash, the checkpoints may belong to the previous replica in this log directory.
        let is_sure = is_clean || !partition_dir.is_future;
        let offsets = is_sure.then_some(self.previous_offsets(&partition_dir.partition));
        let name = &partition_dir.partition;
        let has_point = self.previous.lock().recovery_points.contains_key(name);
        let open = LogOpenOptions {
            partition: partition_dir.partition.clone(),
            dir: partition_dir.path.clone(),
            log_dir: self.path.clone(),
            cache: Arc::clone(&self.cache),
            config,
            had_clean_shutdown: is_clean,
            recovery_point: if is_clean && !has_point {
                i64::MAX
            } else {
                offsets.map_or(0, |offsets| offsets.recovery_point)
            },
            cleaned_offset: self.cleaned_to(name).filter(|_| is_sure).unwrap_or(0),
            log_start_offset: offsets.map_or(0, |offsets| offsets.log_start),
            now_ms,
        };
        let mut log = recovery::open(open, progress)?;
        if log.may_have_lost_tail() && self.high_watermark(name) == UNKNOWN_END {
            // This value only stands in for the file, and proves no loss while that exists.
            let mut previous = self.previous.lock();
            previous
                .high_watermarks
                .insert(name.clone(), log.log_end_offset());
        }
        let former_end = self.previous_offsets(name).reached();
        if !partition_dir.is_future && log.log_end_offset() < former_end {
            // If the disk is too full for this, the log must not open: the checkpoints keep the
            // offsets that show the loss only for a log that is not open.
            log.store_lost_tail()?;
        }
        if !partition_dir.is_future && self.cleaned_to(name) > Some(log.log_end_offset()) {
            // A crash has taken records that the checkpoint of the cleaner covers. New records at
            // these offsets would count as compacted, and a later recovery would accept a hole in
            // them as a gap of compaction.
            self.reset_cleaner_offset(name)?;
        }
        Ok(log)
    }

    /// Creates the directory of a new partition with an empty log.
    pub(crate) fn create_log(&self, new: NewLog<'_>) -> Result<Log, Fault> {
        self.create(&new.partition.to_string(), new)
    }

    /// Creates an empty log whose directory is created with the first record.
    pub(crate) fn create_log_later(&self, new: NewLog<'_>) -> Result<Log, Fault> {
        self.check_no_outdated_offsets(new)?;
        let disk = self.cache.disk();
        let dir = self.path.join(new.partition.to_string());
        if disk.exists(&dir) && !disk.list(&dir).with_path(&dir)?.is_empty() {
            return Err(occupied_dir_fault(dir));
        }
        recovery::create_in_memory(&self.open_options(new, dir), new.topic_id)
    }

    fn open_options(&self, new: NewLog<'_>, dir: PathBuf) -> LogOpenOptions {
        LogOpenOptions {
            partition: new.partition.clone(),
            dir,
            log_dir: self.path.clone(),
            cache: Arc::clone(&self.cache),
            config: Arc::clone(new.config),
            had_clean_shutdown: true,
            recovery_point: 0,
            cleaned_offset: 0,
            log_start_offset: 0,
            now_ms: new.now_ms,
        }
    }

    /// Writes the topic id to the directory of a log.
    pub fn identify_log(&self, log: &Log, topic_id: TopicId) -> Result<(), Fault> {
        let disk = self.cache.disk();
        layout::write_topic_id(disk, log.dir(), topic_id, Disk::write_atomically)
    }

    /// Creates the future log of a replica that is moved to this log directory.
    pub(crate) fn create_future_log(&self, new: NewLog<'_>) -> Result<Log, Fault> {
        let name = layout::future_dir_name(new.partition, random::random_uuid());
        self.create(&name, new)
    }

    /// Creates an empty log in the subdirectory `name`. That may already exist only if it is empty.
    fn create(&self, name: &str, new: NewLog<'_>) -> Result<Log, Fault> {
        self.check_no_outdated_offsets(new)?;
        let disk = self.cache.disk();
        let dir = self.path.join(name);
        match disk.create_dir(&dir) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                if !disk.list(&dir).with_path(&dir)?.is_empty() {
                    return Err(occupied_dir_fault(dir));
                }
            }
            made => made.with_path(&dir)?,
        }
        let open = self.open_options(new, dir.clone());
        let identified = new.topic_id.map_or(Ok(()), |id| {
            layout::write_topic_id(disk, &dir, id, Disk::overwrite_without_sync)
        });
        let made = identified.and_then(|()| recovery::create(&open));
        if made.is_err() {
            // An incomplete directory would make the next attempt fail.
            layout::remove_new_partition_dir(disk, &dir);
        }
        made
    }

    /// Gives the directory of a complete future log its final name.
    pub(crate) fn promote_future_log(&self, log: &mut Log) -> Result<(), Fault> {
        let name = log.partition().to_string();
        self.rename(log, &name)?;
        self.sync()
    }

    /// Renames the directory of a log to `-delete`, durable after [`LogDir::sync`]. The log can
    /// still be read, but not written.
    pub fn delete(&self, log: &mut Log) -> Result<DeletedDir, Fault> {
        let name = layout::marked_dir_name(log.partition(), random::random_uuid(), "-delete");
        let mut deleted = self.unopened_dir(self.path.join(name));
        let renamed = self.cache.disk().rename_or_remove(log.dir(), &deleted.path);
        renamed.with_path(log.dir())?;
        log.set_dir(&deleted.path);

        // This makes the leader epoch file count as complete. A flush that is still running would
        // otherwise try to write it after the directory has been removed.
        log.epoch_file.latest = log.epochs.latest();
        deleted.log = Some(log.reader().downgrade());
        Ok(deleted)
    }

    /// Renames the directory of a damaged log, with the suffix `-delete` or `-stray`.
    pub(super) fn rename_damaged(
        &self,
        partition_dir: &PartitionDir,
        suffix: &str,
    ) -> Result<DeletedDir, Fault> {
        let disk = self.cache.disk();
        let name = layout::marked_dir_name(&partition_dir.partition, random::random_uuid(), suffix);
        let path = self.path.join(name);
        let rename = if suffix == "-delete" {
            Disk::rename_or_remove
        } else {
            Disk::rename
        };
        rename(disk, &partition_dir.path, &path).with_path(&partition_dir.path)?;
        Ok(self.unopened_dir(path))
    }

    /// Renames the directory of a log that is not in the cluster metadata to `-stray`.
    pub fn mark_stray(&self, log: &mut Log) -> Result<(), Fault> {
        let name = layout::marked_dir_name(log.partition(), random::random_uuid(), "-stray");
        self.rename(log, &name)?;
        self.sync()
    }

    /// Renames the directory of a log that cannot be opened to `-stray`.
    pub fn mark_unopened_stray(&self, partition_dir: &PartitionDir) -> Result<(), Fault> {
        self.rename_damaged(partition_dir, "-stray")?;
        self.sync()
    }

    /// Makes renamed and created partition directories durable.
    pub(crate) fn sync(&self) -> Result<(), Fault> {
        self.cache.disk().sync_dir(&self.path).with_path(&self.path)
    }

    /// Renames the directory of a log and returns the new path.
    fn rename(&self, log: &mut Log, name: &str) -> Result<PathBuf, Fault> {
        let disk = self.cache.disk();
        let to = self.path.join(name);
        disk.rename(log.dir(), &to).with_path(log.dir())?;
        log.set_dir(&to);
        Ok(to)
    }

    /// Writes a checkpoint with these offsets, and with those of logs that are not open. `of_kept`
    /// selects which offset of such a log belongs in this file.
    pub(super) fn write_checkpoint(
        &self,
        name: &'static str,
        offsets: &[(TopicPartition, i64)],
        of_kept: fn(&CheckpointedOffsets) -> i64,
    ) -> Result<(), Fault> {
        let kept = self.kept.lock().clone();
        let kept = kept
            .iter()
            .map(|(partition, kept)| (partition, of_kept(kept)));
        let kept = kept.filter(|(partition, offset)| {
            *offset > 0 && offsets.iter().all(|it| it.0 != **partition)
        });
        let entries = offsets
            .iter()
            .map(|(partition, offset)| (partition, *offset));
        let path = self.path.join(name);
        let entries = entries.chain(kept);
        let written = checkpoint::write_offsets(self.cache.disk(), &path, entries.clone());
        let mut by_file = self.topics_with_offsets.lock();
        let topics = by_file.entry(name).or_default();
        // After a failure, the file may have its old or its new content.
        if written.is_ok() {
            topics.clear();
        }
        add_topics_with_offsets(topics, entries);
        drop(by_file);
        self.set_outdated(name, written.is_err());
        written
    }

    /// Marks the checkpoint files as outdated. No log is created for a topic that has offsets in
    /// such a file until the file has been rewritten.
    pub(super) fn mark_checkpoints_outdated(&self) {
        self.outdated_files
            .lock()
            .extend([RECOVERY_POINTS, LOG_STARTS, HIGH_WATERMARKS]);
    }

    /// Removes recovery points that are too high, which needs no space. Until the next checkpoint,
    /// a crash leads to the recovery of all segments.
    pub(super) fn remove_recovery_points(&self) -> Result<(), Fault> {
        self.remove_checkpoint(RECOVERY_POINTS)
    }

    fn remove_checkpoint(&self, name: &str) -> Result<(), Fault> {
        let path = self.path.join(name);
        ignore_missing(self.cache.disk().remove_file(&path)).with_path(&path)?;
        self.sync()
    }

    fn set_outdated(&self, file: &'static str, is_outdated: bool) {
        let mut files = self.outdated_files.lock();
        if is_outdated {
            files.insert(file)
        } else {
            files.remove(file)
        };
    }

    /// Whether the last attempt to write a checkpoint file has failed.
    pub(super) fn is_outdated(&self, file: &str) -> bool {
        self.outdated_files.lock().contains(file)
    }

    /// Fails if a checkpoint file that could not be rewritten may still have offsets of this topic.
    /// After a crash, the next start would apply these offsets of a deleted log to the new log of
    /// the same name, and so erase its records.
    fn check_no_outdated_offsets(&self, new: NewLog<'_>) -> Result<(), Fault> {
        if self.is_outdated(CLEANER_OFFSETS) {
            self.write_cleaner_offsets(&self.cleaner_offset.lock())?;
        }
        for file in [RECOVERY_POINTS, LOG_STARTS, HIGH_WATERMARKS] {
            if self.is_outdated(file) && self.has_offsets_in(file, &new.partition.topic) {
                let why = "the file has to be rewritten first, which has failed so far";
                let error = io::Error::new(io::ErrorKind::StorageFull, why);
                return Err(error).with_path(&self.path.join(file));
            }
        }
        Ok(())
    }

    /// Whether a checkpoint file may have an offset above 0 for a partition of this topic.
    pub(super) fn has_offsets_in(&self, file: &str, topic: &str) -> bool {
        let by_file = self.topics_with_offsets.lock();
        by_file.get(file).is_some_and(|it| it.contains(topic))
    }

    /// Writes the clean shutdown file and removes the lock. All logs must be closed and all
    /// checkpoints written before. With damaged logs, the file is not written, because they need
    /// recovery once they are repaired.
    pub(crate) fn close(&self, broker_epoch: i64) -> Result<(), Fault> {
        if !self.kept.lock().is_empty() {
            return self.unlock();
        }
        let disk = self.cache.disk();
        let path = self.path.join(CLEAN_SHUTDOWN);
        let text = serde_json::to_vec(&CleanShutdown {
            version: 0,
            broker_epoch,
        })
        .expect("two numbers are JSON");
        disk.write_atomically(&path, &text).with_path(&path)?;
        self.unlock()
    }

    /// Releases the lock of a failed log directory without accessing its disk.
    pub(super) fn release_lock(&self) {
        self.group_sync.release();
        drop(self.lock.lock().take());
    }

    /// Removes the lock without a clean shutdown file, so that the next start recovers the logs.
    pub(crate) fn unlock(&self) -> Result<(), Fault> {
        let Some(lock) = self.lock.lock().take() else {
            return Ok(());
        };
        remove_lock_file(self.cache.disk(), &self.path, lock)
    }
}

/// Takes the lock file of the log directory at `path`, or fails if another process holds it.
fn lock(disk: Disk, path: &Path) -> Result<FileLock, Fault> {
    disk.lock(&path.join(LOCK)).map_err(|source| {
        let path = path.to_owned();
        if source.kind() == io::ErrorKind::WouldBlock {
            Fault::Locked { path }
        } else {
            Fault::Disk { path, source }
        }
    })
}

fn remove_lock_file(disk: Disk, path: &Path, lock: FileLock) -> Result<(), Fault> {
    let path = path.join(LOCK);

    // The file is removed while it is still locked. In the other order, the next process could lock
    // it just before it is removed, and a third one could then lock a new file.
    let removed = disk.remove_file(&path).with_path(&path);
    drop(lock);
    removed
}

fn occupied_dir_fault(path: PathBuf) -> Fault {
    let why = "a log lies here that this node does not serve; move it away";
    Fault::Malformed { path, why }
}

/// A directory that is locked by this process until the value is dropped.
#[derive(Debug)]
pub struct LockedDir {
    path: PathBuf,
    id: DirectoryId,
    disk: Disk,
    lock: Option<FileLock>,
}

impl LockedDir {
    /// Locks a directory: creates it if it is missing, and checks or writes its identity.
    pub fn lock(disk: Disk, path: &Path, identity: &NodeIdentity) -> Result<Self, Fault> {
        disk.create_dir_all(path).with_path(path)?;
        let mut held = Self {
            path: path.to_owned(),
            id: DirectoryId::UNASSIGNED,
            disk,
            lock: Some(lock(disk, path)?),
        };
        held.id = verify_meta_properties(disk, path, identity)?;
        Ok(held)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub fn id(&self) -> DirectoryId {
        self.id
    }

    /// Unlocks the directory for another owner in this process. The file stays, because its inode
    /// proves to the controller that the process which held it before has ended.
    pub fn hand_over(mut self) {
        self.lock = None;
    }
}

impl Drop for LockedDir {
    fn drop(&mut self) {
        // After a crash the file remains, and its inode proves that the holder has ended.
        if let Some(lock) = self.lock.take().filter(|_| !node_threads::has_crashed()) {
            // A lock file that cannot be removed does not block other processes.
            let _ = remove_lock_file(self.disk, &self.path, lock);
        }
    }
}

/// Checks that a log directory belongs to this node, and writes `meta.properties` if it is new.
fn verify_meta_properties(
    disk: Disk,
    path: &Path,
    identity: &NodeIdentity,
) -> Result<DirectoryId, Fault> {
    let found = MetaProperties::read(disk, path)?;
    let mut properties = found.clone().unwrap_or_default();
    if let Some(message) = identity_mismatch(&properties, path, identity) {
        let path = path.to_owned();
        return Err(Fault::Foreign { path, message });
    }
    properties.cluster_id = Some(identity.cluster_id.clone());
    properties.node_id = Some(identity.node_id);
    let id = properties
        .directory_id
        .unwrap_or_else(|| DirectoryId(random::random_uuid()));
    properties.directory_id = Some(id);
    if found.as_ref() != Some(&properties) {
        properties.write(disk, path)?;
    }
    Ok(id)
}

/// Returns Kafka's error message if a log directory belongs to another node or cluster
/// (MetaPropertiesEnsemble.verify).
pub fn identity_mismatch(
    found: &MetaProperties,
    path: &Path,
    identity: &NodeIdentity,
) -> Option<String> {
    let file = path.join(META_PROPERTIES);
    let file = file.display();
    let cluster = &identity.cluster_id;
    let node = identity.node_id;
    if let Some(other) = found.cluster_id.as_ref().filter(|other| *other != cluster) {
        return Some(format!(
            "Invalid cluster.id in: {file}. Expected {cluster}, but read {other}"
        ));
    }
    if let Some(other) = found.node_id.filter(|other| *other != node) {
        return Some(format!(
            "Stored node id {other} doesn't match previous node id {node} in {file}. If you moved \
             your data, make sure your configured node id matches. If you intend to create a new \
             node, you should remove all data in your data directories."
        ));
    }
    let reserved = found.directory_id.filter(DirectoryId::is_reserved)?;
    let path = path.display();
    Some(format!(
        "Invalid reserved directory ID {reserved} found in {path}"
    ))
}

impl PreviousCheckpoints {
    fn read(disk: Disk, path: &Path) -> Result<Self, Fault> {
        let offsets = |name: &str| offsets_or_none(disk, &path.join(name));
        Ok(Self {
            recovery_points: offsets(RECOVERY_POINTS)?,
            log_starts: offsets(LOG_STARTS)?,
            high_watermarks: offsets(HIGH_WATERMARKS)?,
        })
    }

    fn topics_with_offsets(&self) -> HashMap<&'static str, HashSet<Arc<str>>> {
        let files = [
            (RECOVERY_POINTS, &self.recovery_points),
            (LOG_STARTS, &self.log_starts),
            (HIGH_WATERMARKS, &self.high_watermarks),
        ];
        HashMap::from(files.map(|(file, offsets)| {
            let mut topics = HashSet::new();
            add_topics_with_offsets(&mut topics, offsets.iter().map(|(it, at)| (it, *at)));
            (file, topics)
        }))
    }
}

/// Adds each topic that has an offset above 0 in `entries`. An offset of 0 means the same as no
/// entry, so it cannot harm a later log with the same name.
fn add_topics_with_offsets<'a>(
    topics: &mut HashSet<Arc<str>>,
    entries: impl Iterator<Item = (&'a TopicPartition, i64)>,
) {
    for (partition, offset) in entries {
        if offset > 0 && !topics.contains(&partition.topic) {
            topics.insert(partition.topic.clone());
        }
    }
}

/// Reads a checkpoint, or returns no entries if it is damaged: recovery restores them from the
/// logs. Only log start offsets within a segment are lost (LogManager.loadLogs).
fn offsets_or_none(disk: Disk, path: &Path) -> Result<HashMap<TopicPartition, i64>, Fault> {
    match checkpoint::read_offsets(disk, path) {
        Ok(offsets) => Ok(offsets.into_iter().collect()),
        Err(fault) if fault.is_corruption() => {
            warn!(%fault, "ignoring a damaged checkpoint; recovery restores its offsets from the logs");
            Ok(HashMap::new())
        }
        Err(fault) => Err(fault),
    }
}

/// Reads the broker epoch in the clean shutdown file, if the file exists.
fn read_clean_shutdown(disk: Disk, dir: &Path) -> Result<Option<i64>, Fault> {
    let path = dir.join(CLEAN_SHUTDOWN);
    if !disk.exists(&path) {
        return Ok(None);
    }
    let text = disk.read(&path).with_path(&path)?;
    // Before KIP-966 the file was empty.
    let epoch = serde_json::from_slice::<CleanShutdown>(&text).map_or(-1, |note| note.broker_epoch);
    Ok(Some(epoch))
}
