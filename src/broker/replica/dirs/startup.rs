//! Loads the existing logs at startup: recovers them, decides which log is used if a partition has
//! two, and resumes moves between log directories.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::recovery_progress::RecoveryProgressLog;
use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use crate::metadata_updates::assigned_dir;
use crate::partition::config;
use barnabas_base::logging::{error, info, warn};
use barnabas_base::{TopicId, TopicPartition};
use barnabas_log::dirs::log_dir::{LogDir, PartitionDir};
use barnabas_log::dirs::{CreateLogError, LoadOptions, LogHandle};
use barnabas_log::fault::Fault;
use barnabas_log::read::LogReader;
use barnabas_log::recovery::RecoveryProgress;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::{self, Topic};
use barnabas_os::clock;

const LOGGER: &str = "barnabas::replica::dirs::startup";

/// Whether a log with this topic id belongs to a topic that was certainly deleted.
type IsDeleted<'a> = &'a dyn Fn(Option<TopicId>) -> bool;

impl ReplicaManager {
    /// Opens all existing logs and creates the partitions of this node. Other logs are deleted if
    /// `was_removed` proves the deletion of their topic, and else set aside as stray. Blocks on
    /// disk I/O.
    pub fn load_logs(&self, image: &Arc<MetadataImage>, was_removed: &dyn Fn(TopicId) -> bool) {
        let is_deleted = |id: Option<TopicId>| {
            id.is_some_and(|id| image.topics.topic_by_id(id).is_none() && was_removed(id))
        };
        let started = clock::now();
        self.restrict_proofs_at_start(image);
        let configs = Mutex::new(HashMap::new());
        let log_config = |name: &TopicPartition| {
            let parse =
                || config::partition_config(&self.options.current(), image, &name.topic).log;
            Arc::clone(
                configs
                    .lock()
                    .entry(name.topic.clone())
                    .or_insert_with(parse),
            )
        };
        let progress_log = RecoveryProgressLog::new(started);
        let progress = |name: &TopicPartition, progress: RecoveryProgress| {
            *self.last_recovery.lock() = Some((name.clone(), progress));
            progress_log.log_progress(clock::now(), name, progress);
        };
        let threads = self
            .options
            .current()
            .config
            .num_recovery_threads_per_data_dir;
        self.delete_logs_without_segments(image);
        let loaded = self.dirs.load(&LoadOptions {
            config_of: &log_config,
            threads_per_dir: usize::try_from(threads).unwrap_or(1),
            now_ms: clock::wall_ms(),
            progress: &progress,
            log_counts: &|counts| progress_log.log_counts(clock::now(), counts),
        });
        for dir in loaded.deleted {
            self.delete_dir_later(dir);
        }
        self.handle_failed_dirs(loaded.failed);
        for duplicate in loaded.duplicates {
            self.resolve_duplicate_log(image, duplicate, &is_deleted);
        }
        let resumable_moves = self.open_future_logs(image, loaded.futures);
        let mut strays = self.delete_logs_of_deleted_topics(&is_deleted);
        strays.extend(self.set_aside_stray_logs(image));
        self.find_lost_logs(image, &strays);
        let partitions: Vec<_> = image.partitions_on_broker(self.node).collect();
        let is_clean = self
            .dirs
            .dirs()
            .iter()
            .all(|it| it.clean_broker_epoch() >= Some(0));
        self.has_crashed
            .store(!is_clean && !partitions.is_empty(), Ordering::Release);
        self.with_current_options(&self.dirs.dirs(), image, |config_of| {
            self.update_partitions(image, partitions, None, config_of);
        });

        // This must precede the first append and `forget_previous`. It needs the old checkpoints to
        // see which of their offsets lie beyond the recovered logs.
        self.handle_failed_dirs(self.dirs.correct_checkpoints());
        self.dirs.forget_previous();
        for (topic, topic_partition) in resumable_moves {
            if let Some(partition) = self.partition(topic, topic_partition.partition)
                && let Some(copy) = self.dirs.future_log(&topic_partition)
            {
                self.resume_move(&partition, copy);
            }
        }
        self.effective_image.send_replace(image.clone());
        self.is_loaded.store(true, Ordering::Release);
        let duration_ms = clock::now().duration_since(started).as_millis();
        info!(
            logs = self.dirs.logs().len(),
            duration_ms, "the logs are open"
        );
    }

    /// Completes the deletions that this node has missed, or that a crash has undone. Returns their
    /// partitions.
    fn delete_logs_of_deleted_topics(&self, is_deleted: IsDeleted<'_>) -> HashSet<TopicPartition> {
        let mut deleted = HashSet::new();
        for (name, log) in self.dirs.logs() {
            if is_deleted(log.topic_id) {
                match self.dirs.delete(&name) {
                    Ok(Some(dir)) => self.delete_dir_later(dir),
                    Ok(None) => {}
                    Err(fault) => self.background.report_fault(&name, &fault),
                }
                deleted.insert(name);
            }
        }
        for (name, topic_id) in self.dirs.topics_of_damaged_logs() {
            if is_deleted(topic_id)
                && let Some(dir) = self.dirs.delete_damaged(&name)
            {
                self.delete_dir_later(dir);
                deleted.insert(name);
            }
        }
        if !deleted.is_empty() {
            info!(logs = deleted.len(), "deleting the logs of deleted topics");
            // New logs may get the same names.
            for dir in self.dirs.dirs() {
                self.handle_failed_dirs(Vec::from_iter(self.dirs.sync(&dir)));
            }
        }
        deleted
    }

    /// Renames each log to `-stray` that the metadata does not assign to this node. Returns their
    /// partitions.
    fn set_aside_stray_logs(&self, image: &MetadataImage) -> HashSet<TopicPartition> {
        let mut strays = HashSet::new();
        for (topic_partition, log) in self.dirs.logs() {
            let known = self.find_local_replica(image, &topic_partition, log.topic_id);
            if known.is_none() {
                warn!(partition = %topic_partition, data_at_risk = true, "no replica of this partition is assigned to this node, its log is set aside as stray");
                if let Err(fault) = self.dirs.mark_stray(&topic_partition) {
                    error!(partition = %topic_partition, %fault, "cannot set a stray log aside");
                }
                strays.insert(topic_partition);
            }
        }
        strays
    }

    /// Decides which log is used when a partition has logs in two directories. This happens when
    /// the process ended while a move replaced one log with the other, or when a directory failed
    /// at that moment. The log with the later leader epoch wins, then the one with the higher end
    /// offset.
    fn resolve_duplicate_log(
        &self,
        image: &MetadataImage,
        duplicate: LogHandle,
        is_deleted: IsDeleted<'_>,
    ) {
        // The directory may have failed over an earlier duplicate. Its other logs are then left
        // alone, as if it had been offline from the start.
        if self.dirs.dir(duplicate.dir.id()).is_none() {
            return;
        }
        let topic_partition = duplicate.log.lock().partition().clone();
        let Some(present) = self.dirs.log(&topic_partition) else {
            self.dirs.replace_log(&topic_partition, duplicate);
            return;
        };
        let found = find_registration(image, &topic_partition);
        let registered = found.and_then(|(_, it)| assigned_dir(it, self.node));
        let topic = image.topics.topic_by_name(&topic_partition.topic);
        let rank = |log: &LogHandle| {
            let is_registered = Some(log.dir.id()) == registered;
            let is_of_topic = log.topic_id.is_none() || log.topic_id == topic.map(|topic| topic.id);
            let epoch = log.reader.latest_epoch().map_or(-1, |epoch| epoch.0);
            let end = log.reader.log_end_offset();
            (is_of_topic, epoch, end, is_registered)
        };
        let (used, other) = if rank(&duplicate) > rank(&present) {
            (duplicate, present)
        } else {
            (present, duplicate)
        };
        warn!(
            partition = %topic_partition,
            used = %used.dir.path().display(),
            other = %other.dir.path().display(),
            "the partition has logs in two directories"
        );
        let is_done = Some(used.dir.id()) == registered && contains(&used.reader, &other.reader);
        self.dirs.replace_log(&topic_partition, used);
        let mut log = other.log.lock();

        // The other log is deleted only if its topic is gone, or if the metadata agrees with the
        // choice and the chosen log has all its records. Otherwise it is kept as a stray.
        let deleted = if is_done || is_deleted(other.topic_id) {
            other.dir.delete(&mut log).map(Some)
        } else {
            warn!(partition = %topic_partition, end = other.reader.log_end_offset(), data_at_risk = true, "the other log may have records that the used one lacks, it is set aside as stray");
            other.dir.mark_stray(&mut log).map(|()| None)
        };
        drop(log);
        match deleted {
            Ok(Some(deleted)) => self.delete_dir_later(deleted),
            Ok(None) => {}
            Err(fault) => self.take_dir_offline(&other.dir, fault),
        }
    }

    /// Opens the future logs (copies made by moves between log directories) that the last process
    /// left. Returns the partitions whose move can be resumed because the original log exists.
    fn open_future_logs(
        &self,
        image: &MetadataImage,
        future_dirs: Vec<(PartitionDir, Arc<LogDir>)>,
    ) -> Vec<(TopicId, TopicPartition)> {
        let mut resumable_moves = Vec::new();
        for (partition_dir, dir) in future_dirs {
            // The directory may have failed since it was listed.
            if self.dirs.dir(dir.id()).is_none() {
                continue;
            }
            let topic_partition = partition_dir.partition.clone();
            let known = self.find_local_replica(image, &topic_partition, partition_dir.topic_id);
            let registered = known.filter(|(_, it)| assigned_dir(it, self.node) == Some(dir.id()));
            if let Some((topic, _)) = registered {
                let key = (topic.id, topic_partition.partition);
                self.registered_moves.lock().insert(key);
            }
            let original = self.dirs.log(&topic_partition);
            let is_there = original
                .as_ref()
                .is_some_and(|log| log.dir.id() == dir.id());
            let config =
                config::partition_config(&self.options.current(), image, &topic_partition.topic);
            let dirs = &self.dirs;
            let now_ms = clock::wall_ms();
            let copy = match dirs.open_future(&partition_dir, &dir, config.log.clone(), now_ms) {
                Ok(copy) => copy,
                Err(fault @ Fault::Disk { .. }) if !fault.is_disk_full() || original.is_none() => {
                    self.take_dir_offline(&dir, fault);
                    continue;
                }
                Err(fault) if original.is_none() && known.is_some() => {
                    self.keep_damaged_future(&partition_dir, &dir, &fault);
                    continue;
                }
                Err(fault) => {
                    warn!(partition = %topic_partition, %fault, "cannot open the future log of this partition, deleting it");
                    self.delete_dir_later(dir.deleted_dir(&partition_dir));
                    continue;
                }
            };
            if known.is_some()
                && let Some(log) = &original
                && has_begun_anew(&log.reader, &copy.reader)
            {
                self.set_aside_future_log(&topic_partition, &copy);
                continue;
            }
            let Some((topic, registration)) = known.filter(|_| !is_there) else {
                warn!(partition = %topic_partition, "the future log of this partition is obsolete, deleting it");
                match copy.delete_durably() {
                    Ok(deleted) => self.delete_dir_later(deleted),
                    Err(fault) => self.take_dir_offline(&dir, fault),
                }
                continue;
            };
            if copy.topic_id.is_none()
                && let Err(fault) = dir.identify_log(&copy.log.lock(), topic.id)
            {
                self.take_dir_offline(&dir, fault);
                continue;
            }
            if original.is_some() {
                self.dirs.resume_future(&topic_partition, copy);
                resumable_moves.push((topic.id, topic_partition));
                continue;
            }

            // The copy can lack records, so it is used only if the original cannot come back.
            if self.dirs.has_offline() || self.dirs.has_damaged(&topic_partition) {
                continue;
            }

            // The metadata names the new directory only after the copy has nearly caught up. A
            // replica that is known to have lost its log needs no such proof.
            let is_usable = registered.is_some() || self.is_known_as_lost(registration);
            match is_usable.then(|| self.adopt_copy(&topic_partition, &copy, &config.log)) {
                Some(Ok(())) => {}
                Some(Err(CreateLogError::DirFailed(failed))) => {
                    self.handle_failed_dirs(vec![failed])
                }
                None | Some(Err(CreateLogError::Blocked(_) | CreateLogError::NoDir)) => {
                    let key = (topic.id, topic_partition.partition);
                    self.orphaned_copies.lock().insert(key, copy);
                }
            }
        }
        resumable_moves
    }

    /// Keeps a future log that cannot be opened and has no original, because it may be the only
    /// copy of its records.
    fn keep_damaged_future(&self, future: &PartitionDir, dir: &Arc<LogDir>, fault: &Fault) {
        let partition = &future.partition;
        if self.dirs.has_offline() {
            // Under its present name, it also shows the next start that the original may be in an
            // offline directory (see `may_have_offline_original`).
            warn!(%partition, %fault, "cannot open the future log of this partition, keeping it while a log directory is offline");
            return;
        }
        // Otherwise the partition may get an empty log, which the next start would take for the
        // original.
        warn!(%partition, %fault, data_at_risk = true, "cannot open the future log of this partition and there is no usable original, it is set aside as stray");
        if let Err(fault) = dir.mark_unopened_stray(future) {
            error!(%partition, %fault, "cannot set a stray log aside");
        }
    }

    /// Whether the log of a replica may be in an offline directory, although the metadata names the
    /// target of its move. An empty log there would have a later leader epoch, and so would replace
    /// the real one when its directory returns.
    pub(crate) fn may_have_offline_original(&self, key: PartitionKey) -> bool {
        self.dirs.has_offline() && self.registered_moves.lock().contains(&key)
    }

    /// The registration of a log's partition, if a replica is assigned to this node. `topic_id` is
    /// the topic id of the log, if it is known.
    fn find_local_replica<'a>(
        &self,
        image: &'a MetadataImage,
        topic_partition: &TopicPartition,
        topic_id: Option<TopicId>,
    ) -> Option<(&'a Arc<Topic>, &'a Arc<topics::Partition>)> {
        find_registration(image, topic_partition).filter(|(topic, registration)| {
            topic_id.is_none_or(|id| id == topic.id) && registration.replicas.contains(&self.node)
        })
    }

    fn set_aside_future_log(&self, partition: &TopicPartition, copy: &LogHandle) {
        warn!(%partition, data_at_risk = true, "the future log of this partition has records that its present log lacks, it is set aside as stray");
        if let Err(fault) = copy.dir.mark_stray(&mut copy.log.lock()) {
            error!(%partition, %fault, "cannot set a stray log aside");
        }
    }
}

/// Whether `log` has, or has let expire, every record of `other`. Logs that have the same leader
/// epoch at an offset are equal up to it, so the last record decides.
fn contains(log: &LogReader, other: &LogReader) -> bool {
    let last = other.log_end_offset() - 1;
    let is_shared = last < log.log_end_offset() && log.epoch_at(last) == other.epoch_at(last);
    other.size() == 0 || last < log.log_start_offset() || is_shared
}

/// Whether `log` lacks even the first record of `copy`. That happens when an empty log is elected
/// in place of a lost one, of which the copy may then be all that is left.
fn has_begun_anew(log: &LogReader, copy: &LogReader) -> bool {
    let first = copy.local_start().0;
    let last = copy.log_end_offset() - 1;
    // Such a log has only later leader epochs than the copy. Their epochs at `first` cannot be
    // compared, because a copy learns no epoch for the offsets that compaction has removed.
    let is_reused = log.epoch_at(first) > copy.epoch_at(last);
    let has_records = copy.size() > 0 && first <= last;
    has_records && (log.log_end_offset() <= first || is_reused)
}

fn find_registration<'a>(
    image: &'a MetadataImage,
    topic_partition: &TopicPartition,
) -> Option<(&'a Arc<Topic>, &'a Arc<topics::Partition>)> {
    let topic = image.topics.topic_by_name(&topic_partition.topic)?;
    Some((topic, topic.partitions.get(&topic_partition.partition)?))
}
