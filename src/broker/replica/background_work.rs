//! Queues work for the background maintenance: checkpoints after appends, flushes, removal of
//! deleted files, and handling of failed operations.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::changed_partitions::{ChangedPartitions, PartitionKey};
use super::leader_ends::LeaderEnds;
use super::remote_tier::TierSlot;
use barnabas_base::logging::{error, warn};
use barnabas_base::timers::Timers;
use barnabas_base::{DirectoryId, TopicId, TopicPartition};
use barnabas_log::dirs::log_dir::DeletedDir;
use barnabas_log::fault::Fault;
use barnabas_log::log::DeletedFiles;
use barnabas_os::clock;
use barnabas_os::two_queues::TwoQueues;

const LOGGER: &str = "barnabas::replica::background_work";

/// The delay before work is repeated that lacked space or descriptors.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Minimum time between two log messages about refused operations.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The delay of the checkpoint that follows the first commit of a partition. It lets the partitions
/// of a new topic share one write of the file.
const EARLY_CHECKPOINT_DELAY: Duration = Duration::from_millis(20);

/// The queue between partitions and the background maintenance.
#[derive(Debug, Default)]
pub(crate) struct BackgroundWork {
    /// Whether something was appended since the last checkpoint of high watermarks.
    needs_checkpoint: AtomicBool,
    schedule: Mutex<Schedule>,
    new_work: Notify,
    /// When the last message about a refused operation was logged.
    last_warning: Mutex<Option<Instant>>,
    /// Partitions that may have segments to delete because of their age or size.
    pub(super) retention: ChangedPartitions,
    /// Compacted partitions that may have new records to compact.
    pub(super) cleaning: ChangedPartitions,
    /// Partitions on a slow disk whose latest appends are not being written yet.
    pub(super) write_behind: ChangedPartitions,
    /// Partitions with the state of producers, which expires.
    pub(super) producers: ChangedPartitions,
    /// Led partitions with an open transaction, which may hang.
    pub(super) open_transactions: ChangedPartitions,
    /// The partitions that the last check of open transactions has taken from `open_transactions`.
    pub(super) checked_transactions: ChangedPartitions,
    /// Partitions that were created or removed, or whose leader or ISR has changed.
    pub(super) roles: ChangedPartitions,
    /// Partitions to which the current metadata has to be applied again.
    pub(super) reapplied: ChangedPartitions,
    /// Partitions with a proposed change of their ISR that still has to be sent to the controller.
    pub(super) isr_proposals: ChangedPartitions,
    /// Led partitions with a follower that may lag.
    pub(super) lag_checks: ChangedPartitions,
    /// Leaders that serve no requests until their log has been compared with remote storage.
    pub(super) held_leaders: ChangedPartitions,
    /// Leaders that serve no requests until they have set aside what their mirror's source lacks.
    pub(super) diverged_leaders: ChangedPartitions,
    /// Counts the partitions that have gone offline, which fetchers must leave out.
    pub(super) offline_count: AtomicU64,
    /// Signals that logs were created, whose directories are not durable yet.
    pub(super) has_new_logs: Notify,
    pub(super) dir_assignments: DirAssignments,
    /// Compressed batches that wait for their validation.
    pub(super) validations: TwoQueues,
    /// The access to tiered storage, if this node has it.
    pub(super) tier: TierSlot,
    /// The shared memory in which leaders keep the end of their committed records.
    pub(super) leader_ends: LeaderEnds,
}

/// Replicas whose log directory has to be reported to the controller.
#[derive(Debug, Default)]
pub(super) struct DirAssignments {
    pub(super) unreported: Mutex<BTreeSet<PartitionKey>>,
    pub(super) wake: Notify,
}

impl DirAssignments {
    pub(super) fn insert(&self, key: PartitionKey) {
        self.unreported.lock().insert(key);
        self.wake.notify_one();
    }
}

/// Files that were renamed as deleted and are removed from the disk later.
#[derive(Debug)]
pub(crate) enum PendingDeletion {
    Dir(DeletedDir),
    /// Segments that retention, compaction or DeleteRecords replaced or deleted.
    Files(DirectoryId, DeletedFiles),
}

impl PendingDeletion {
    /// Removes the files from the disk. Blocks on disk I/O.
    pub(crate) fn delete_files(&self) -> Result<(), Fault> {
        match self {
            Self::Dir(dir) => dir.remove(),
            Self::Files(_, files) => files.remove(),
        }
    }
}

/// A failure for which the maintenance task takes a log or its directory offline.
#[derive(Debug)]
pub(crate) struct FailedOperation {
    pub(crate) path: PathBuf,
    pub(crate) kind: FailureKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    Disk,
    MissingFile,
    /// The replica of the topic with this id has violated an invariant.
    Invariant(TopicId),
}

/// The work that the maintenance task has to do now.
#[derive(Debug, Default)]
pub(crate) struct DueWork {
    /// Partitions to flush: a segment was closed, or `flush.ms` has passed.
    pub(crate) flushes: HashSet<TopicPartition>,
    pub(crate) failed: Vec<(TopicPartition, FailedOperation)>,
    pub(crate) deletions: Vec<PendingDeletion>,
    pub(crate) retry_log_creation: bool,
    pub(crate) checkpoint_high_watermarks: bool,
}

/// Maintenance work with the time at which it is due.
#[derive(Debug, Default)]
struct Schedule {
    immediate: DueWork,
    timed_flushes: Timers<TopicPartition>,
    /// Deleted files by the time of their removal; a deleted topic may add thousands at once.
    deletions: BTreeMap<(Instant, u64), PendingDeletion>,
    /// The number of deletions so far, which makes the keys in `deletions` unique.
    deletion_count: u64,
    retry_log_creation_at: Option<Instant>,
    /// When the high watermarks are checkpointed ahead of their usual interval.
    high_watermarks_at: Option<Instant>,
}

impl Schedule {
    /// The time of the next scheduled flush, removal or retry.
    fn next(&self) -> Option<Instant> {
        let removal = self.deletions.first_key_value().map(|((at, _), _)| *at);
        let flush = self.timed_flushes.next();
        let times = [
            removal,
            flush,
            self.retry_log_creation_at,
            self.high_watermarks_at,
        ];
        times.into_iter().flatten().min()
    }
}

impl BackgroundWork {
    /// Records that something was appended, so that checkpoints are written after their interval.
    pub(crate) fn request_checkpoint(&self) {
        // Every append on every core gets here. The flag is almost always set, and a load leaves
        // its cache line shared, whereas a swap would take it from all other cores.
        if !self.needs_checkpoint.load(Ordering::Relaxed)
            && !self.needs_checkpoint.swap(true, Ordering::AcqRel)
        {
            self.new_work.notify_one();
        }
    }

    /// Schedules a checkpoint of the high watermarks without waiting for the usual interval.
    pub(super) fn request_high_watermark_checkpoint(&self) {
        let at = clock::now() + EARLY_CHECKPOINT_DELAY;
        self.schedule.lock().high_watermarks_at.get_or_insert(at);
        self.new_work.notify_one();
    }

    pub(crate) fn request_flush(&self, topic_partition: &TopicPartition) {
        let mut due = self.schedule.lock();
        due.immediate.flushes.insert(topic_partition.clone());
        drop(due);
        self.new_work.notify_one();
    }

    pub(crate) fn request_flush_at(&self, at: Instant, topic_partition: &TopicPartition) {
        self.schedule
            .lock()
            .timed_flushes
            .set(topic_partition.clone(), at);
        self.new_work.notify_one();
    }

    /// Reports a fault of a partition's log. Its directory will be taken offline, except after
    /// transient faults and corruption of this log alone.
    pub(crate) fn report_fault(&self, topic_partition: &TopicPartition, fault: &Fault) {
        if fault.is_transient() {
            if self.take_warning_turn() {
                warn!(partition = %topic_partition, %fault, "an operation on a log is refused because of a transient fault");
            }
            return;
        }
        if fault.is_corruption() {
            if self.take_warning_turn() {
                error!(partition = %topic_partition, %fault, "a log is damaged, requests that need the damaged part are refused");
            }
            return;
        }
        error!(partition = %topic_partition, %fault, "an operation on a log failed");
        let kind = if fault.is_not_found() {
            FailureKind::MissingFile
        } else {
            FailureKind::Disk
        };
        let path = fault.path().to_owned();
        self.queue_failure(topic_partition, FailedOperation { path, kind });
    }

    /// Queues a failure, for which the maintenance task takes the log or its directory offline. The
    /// caller cannot do that itself, because it may hold the lock of the log.
    pub(crate) fn queue_failure(&self, topic_partition: &TopicPartition, failure: FailedOperation) {
        let mut due = self.schedule.lock();
        let failed = (topic_partition.clone(), failure);
        due.immediate.failed.push(failed);
        drop(due);
        self.new_work.notify_one();
    }

    /// Logs that a log file is missing. If its whole directory is missing, the next append reports
    /// that and takes the directory offline.
    pub(crate) fn report_missing_file(&self, topic_partition: &TopicPartition, fault: &Fault) {
        if self.take_warning_turn() {
            error!(partition = %topic_partition, %fault, "a log file is missing, its records cannot be read");
        }
    }

    /// Returns whether a message about a refused operation may be logged now. These messages are
    /// limited, because on a full disk every append is refused.
    pub(super) fn take_warning_turn(&self) -> bool {
        let mut last = self.last_warning.lock();
        let now = clock::now();
        if last.is_some_and(|last| now < last + WARNING_INTERVAL) {
            return false;
        }
        *last = Some(now);
        true
    }

    /// Schedules the removal of deleted files from the disk.
    pub(crate) fn schedule_deletion(&self, at: Instant, deletion: PendingDeletion) {
        let mut due = self.schedule.lock();
        due.deletion_count += 1;
        let key = (at, due.deletion_count);
        due.deletions.insert(key, deletion);
        drop(due);
        self.new_work.notify_one();
    }

    pub(crate) fn cancel_flushes(&self, topic_partition: &TopicPartition) {
        let mut due = self.schedule.lock();
        due.immediate.flushes.remove(topic_partition);
        due.timed_flushes.cancel(topic_partition);
    }

    pub(crate) fn retry_log_creation_at(&self, at: Instant) {
        self.schedule.lock().retry_log_creation_at = Some(at);
        self.new_work.notify_one();
    }

    pub(crate) async fn wait_for_new_work(&self) {
        self.new_work.notified().await;
    }

    /// Whether something was appended since the last round of checkpoints.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.needs_checkpoint.load(Ordering::Acquire)
    }

    /// Starts a round of checkpoints. The next append requests another one.
    pub(crate) fn begin_checkpoint(&self) {
        self.needs_checkpoint.store(false, Ordering::Release);
    }

    /// Whether work is due that is not a checkpoint.
    pub(crate) fn has_due_work(&self, now: Instant) -> bool {
        let due = self.schedule.lock();
        let work = &due.immediate;
        let is_due = |at| at <= now;
        !work.flushes.is_empty() || !work.failed.is_empty() || due.next().is_some_and(is_due)
    }

    /// The time of the next removal, flush or retry.
    pub(crate) fn next_due_time(&self) -> Option<Instant> {
        self.schedule.lock().next()
    }

    /// Removes all due work from the queue and returns it.
    pub(crate) fn take_due_work(&self, now: Instant) -> DueWork {
        let mut due = self.schedule.lock();
        let mut taken = std::mem::take(&mut due.immediate);
        while let Some(topic_partition) = due.timed_flushes.pop_due(now) {
            taken.flushes.insert(topic_partition);
        }
        while let Some(removal) = due.deletions.first_entry()
            && removal.key().0 <= now
        {
            taken.deletions.push(removal.remove());
        }
        taken.retry_log_creation = due.retry_log_creation_at.take_if(|at| *at <= now).is_some();
        taken.checkpoint_high_watermarks =
            due.high_watermarks_at.take_if(|at| *at <= now).is_some();
        taken
    }
}
