//! Logs with corrupt or missing files. Only the affected partition is taken offline; all others in
//! the log directory stay available.

use std::sync::Arc;

use super::log_dir::{CheckpointedOffsets, DeletedDir, LogDir, PartitionDir};
use super::manager::{DamagedLog, LogDirs};
use crate::fault::Fault;
use barnabas_base::logging::error;
use barnabas_base::{DirectoryId, TopicId, TopicPartition};

const LOGGER: &str = "barnabas::log::dirs::damaged";

impl LogDirs {
    /// Logs an error for a log that cannot be opened, and registers it as damaged. Its files are
    /// not changed.
    pub(super) fn report_damaged(
        &self,
        dir: &Arc<LogDir>,
        partition_dir: &PartitionDir,
        fault: &Fault,
    ) {
        error!(
            partition = %partition_dir.partition,
            %fault,
            data_at_risk = true,
            "a log is damaged and its partition offline: stop the node and repair the log, or move its \
             directory out of the log directory. The replica is then copied from the leader; if it is \
             the only one, the partition starts empty"
        );
        let partition = &partition_dir.partition;
        self.add_damaged(dir, partition_dir.clone(), dir.previous_offsets(partition));
    }

    /// Registers a log as damaged because the disk is too full for its recovery. The directory
    /// stays online, so that space can be freed by deleting this log or others.
    pub(super) fn report_lack_of_space(
        &self,
        dir: &Arc<LogDir>,
        partition_dir: &PartitionDir,
        fault: &Fault,
    ) {
        let partition = &partition_dir.partition;
        log_lack_of_space(partition, fault);
        self.add_damaged(dir, partition_dir.clone(), dir.previous_offsets(partition));
    }

    /// Registers a log as damaged. `kept` are the offsets that later checkpoints store for it.
    fn add_damaged(
        &self,
        dir: &Arc<LogDir>,
        partition_dir: PartitionDir,
        kept: CheckpointedOffsets,
    ) {
        let partition = partition_dir.partition.clone();

        // The checkpoints keep the offsets of the log although it is not open. It needs them after
        // a repair, and without them a later start would treat it as a log that never had records.
        dir.set_unused_log_offsets(&partition, Some(kept));
        let dir = Arc::clone(dir);
        self.damaged
            .write()
            .insert(partition, DamagedLog { partition_dir, dir });
    }

    /// Takes a log offline because some of its files are missing. Returns false if it was not in
    /// use.
    pub fn mark_files_missing(&self, partition: &TopicPartition) -> bool {
        let was_in_use = self.take_log_offline(partition);
        if was_in_use {
            error!(
                partition = %partition,
                "files of a log are missing, its partition is offline until the node is restarted"
            );
        }
        was_in_use
    }

    /// Leaves the files of a log as they are until the next start. Returns false if it was not in
    /// use.
    pub fn take_log_offline(&self, partition: &TopicPartition) -> bool {
        let Some(handle) = self.logs.write().remove(partition) else {
            return false;
        };
        let partition_dir = PartitionDir {
            partition: partition.clone(),
            path: handle.log.lock().dir().to_owned(),
            topic_id: handle.topic_id,
            is_future: false,
        };
        let kept = CheckpointedOffsets {
            recovery_point: handle.log.lock().recovery_point(),
            log_start: handle.reader.log_start_offset(),
            high_watermark: handle.dir.previous_offsets(partition).high_watermark,
        };
        self.add_damaged(&handle.dir, partition_dir, kept);
        true
    }

    /// Whether a partition is unavailable because its log is damaged. A damaged log in another
    /// directory than `wanted` only counts if the partition has no other log. The log of a deleted
    /// topic with the same name is renamed to `-stray`.
    pub fn is_damaged(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        wanted: Option<DirectoryId>,
    ) -> bool {
        let Some(damaged) = self.damaged.read().get(partition).cloned() else {
            return false;
        };
        let is_of_another = damaged
            .partition_dir
            .topic_id
            .is_some_and(|id| id != topic_id);
        if !is_of_another {
            return Some(damaged.dir.id()) == wanted || self.log(partition).is_none();
        }
        match damaged.dir.rename_damaged(&damaged.partition_dir, "-stray") {
            Err(fault) if !fault.is_not_found() => {
                error!(partition = %partition, %fault, "cannot rename a damaged log to -stray");
                true
            }
            // The operator may have moved the directory away already.
            Ok(_) | Err(_) => {
                damaged.dir.set_unused_log_offsets(partition, None);
                damaged.dir.mark_checkpoints_outdated();
                self.damaged.write().remove(partition);
                false
            }
        }
    }

    /// Whether a log is empty although the checkpoint of the previous process has flushed records
    /// beyond its end.
    pub fn has_lost_all_segments(&self, partition: &TopicPartition) -> bool {
        self.log(partition).is_some_and(|log| {
            let flushed = log.dir.previous_offsets(partition).recovery_point;
            log.reader.size() == 0 && log.reader.log_end_offset() < flushed
        })
    }

    /// Whether a log ends before an offset that the checkpoints of the previous process have.
    pub fn ends_before_checkpoint(&self, partition: &TopicPartition) -> bool {
        self.log(partition).is_some_and(|log| {
            log.reader.log_end_offset() < log.dir.previous_offsets(partition).reached()
        })
    }

    /// Lets the checkpoints of the directory `assigned` count for a log that is in another one,
    /// where an operator may have put an old copy. Those of further directories may belong to a
    /// deleted topic with the same name.
    pub fn inherit_checkpoints(&self, partition: &TopicPartition, assigned: DirectoryId) {
        if let Some((log, assigned)) = self.log(partition).zip(self.dir(assigned))
            && log.dir.id() != assigned.id()
        {
            let reached = assigned.previous_offsets(partition).reached();
            log.dir.raise_previous_high_watermark(partition, reached);
        }
    }

    /// Durably records that a log may have had more records, if it is open and tiered. If that
    /// fails, the log goes offline. A lack of space is logged here, and other faults are returned.
    pub fn store_lost_tail(&self, partition: &TopicPartition) -> Result<(), Fault> {
        let log = self.log(partition);
        let Err(fault) = log.map_or(Ok(()), |it| it.log.lock().store_lost_tail()) else {
            return Ok(());
        };
        self.take_log_offline(partition);
        if !fault.is_disk_full() {
            return Err(fault);
        }
        log_lack_of_space(partition, &fault);
        Ok(())
    }

    /// Makes checkpoints keep the offsets that the previous process stored for a missing log.
    pub fn keep_offsets_of_lost_log(&self, partition: &TopicPartition) {
        for dir in self.dirs() {
            let mut offsets = dir.previous_offsets(partition);
            if dir.has_lost_checkpoints() {
                // So far, only the missing checkpoint shows that this log may have had records. The
                // next checkpoint ends that, so it gets a high watermark above 0, which shows the
                // same.
                offsets.high_watermark = offsets.high_watermark.max(1);
            }
            dir.set_unused_log_offsets(partition, Some(offsets));
        }
    }

    /// Leaves the offsets of a missing log out of the next checkpoints.
    pub fn forget_offsets_of_lost_log(&self, partition: &TopicPartition) {
        for dir in self.dirs() {
            dir.set_unused_log_offsets(partition, None);
        }
    }

    /// Whether a partition has a damaged log.
    pub fn has_damaged(&self, partition: &TopicPartition) -> bool {
        self.damaged.read().contains_key(partition)
    }

    /// The selected partitions with a damaged log, and its directory.
    pub fn damaged_logs(
        &self,
        is_selected: &dyn Fn(&TopicPartition) -> bool,
    ) -> Vec<(TopicPartition, Arc<LogDir>)> {
        let all = self.damaged.read();
        let selected = all.iter().filter(|(name, _)| is_selected(name));
        selected
            .map(|(name, log)| (name.clone(), log.dir.clone()))
            .collect()
    }

    /// The partitions with a damaged log, and its topic id if that could be read.
    pub fn topics_of_damaged_logs(&self) -> Vec<(TopicPartition, Option<TopicId>)> {
        let all = self.damaged.read();
        all.iter()
            .map(|(name, log)| (name.clone(), log.partition_dir.topic_id))
            .collect()
    }

    /// Renames a damaged log to `-delete`. The caller removes the returned directory.
    pub fn delete_damaged(&self, partition: &TopicPartition) -> Option<DeletedDir> {
        let log = self.damaged.write().remove(partition)?;
        let renamed = log.dir.rename_damaged(&log.partition_dir, "-delete");
        match &renamed {
            Err(fault) if !fault.is_not_found() => {
                error!(partition = %partition, %fault, "cannot rename a damaged log to -delete");
            }
            _ => log.dir.set_unused_log_offsets(partition, None),
        }
        renamed.ok()
    }
}

fn log_lack_of_space(partition: &TopicPartition, fault: &Fault) {
    error!(%partition, %fault, "a log cannot be recovered on a full disk, and its partition is offline: free some space and restart the node");
}
