//! Moves replicas between log directories (ReplicaManager.alterReplicaLogDirs, KIP-113, KIP-858).
//! The log is copied in the background to a future log, which then replaces it.
//!
//! ```text
//!           caught up                   metadata names the new directory
//! Copying ─────────────> AwaitingMetadata ────────────────────────────> Registered
//! ```
//!
//! A new request cancels the move in any stage. The metadata names the new directory before the log
//! is there: if the node stops in between, the old log is still found and the move resumes.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::MutexGuard;

use crate::changed_partitions::PartitionKey;
use crate::fault::{DirMoveFault, PartitionFault};
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::partition::replica_move::{MoveStage, ReplicaMove};
use crate::throttler::Throttler;
use barnabas_base::logging::{error, info, warn};
use barnabas_base::{DirectoryId, TopicPartition};
use barnabas_log::dirs::log_dir::{LogDir, NewLog};
use barnabas_log::dirs::relocate::CopyError;
use barnabas_log::dirs::{Checkpoints, DirLookup, LogHandle};
use barnabas_log::fault::Fault;
use barnabas_log::layout;
use barnabas_log::read::LogReader;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::{EMPTY, LOST};
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};

const LOGGER: &str = "barnabas::replica::dirs::moves";

/// Number of bytes copied in one step; a larger batch is copied whole.
const COPY_BYTES: usize = 1 << 20;
/// Maximum number of bytes left to copy when appends are blocked to copy the rest.
const REMAINING_BYTES_MAX: u64 = 1 << 20;
/// Number of consecutive copy steps near the end of the log before appends are blocked.
const NEAR_END_STEPS_MAX: usize = 4;
/// Copied bytes between two flushes. A single flush at the end would delay all other writes.
const FLUSH_BYTES: u64 = 64 << 20;
/// Delay before a move is retried after a temporary error such as a full disk.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// A copy logs its progress after this time, and then at the interval.
const PROGRESS_DELAY: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

impl Partition {
    pub(crate) fn is_moving(&self) -> bool {
        self.current_move.lock().is_some()
    }

    /// The future log of the current move, and its directory.
    pub fn future_log(&self) -> Option<(LogReader, Arc<LogDir>)> {
        let moving = self.current_move.lock();
        let copy = &moving.as_ref()?.future_log;
        Some((copy.reader.clone(), copy.dir.clone()))
    }

    /// The new directory of the current move, if its disk hangs. Does not block.
    pub(crate) fn hanging_move_target(&self) -> Option<Arc<LogDir>> {
        let dir = self
            .current_move
            .try_lock()?
            .as_ref()?
            .future_log
            .dir
            .clone();
        dir.watch.is_hanging().then_some(dir)
    }

    /// The directory that the metadata should name: the new one once the future log has caught up.
    /// It is `EMPTY` while the log replaces a lost one and must not be elected, and `LOST` while
    /// the replica has to leave the ISR.
    pub(super) fn dir_to_register(&self) -> DirectoryId {
        if self.is_eligible_copy() {
            return EMPTY;
        }
        if self.withdrawal.lock().is_active() {
            return LOST;
        }
        let moving = self.current_move.lock();
        match moving.as_ref() {
            Some(replica_move) if replica_move.stage() != MoveStage::Copying => {
                replica_move.future_log.dir.id()
            }
            Some(_) | None => self.dir().id(),
        }
    }
}

pub(super) enum MoveAttempt {
    /// The move has ended or waits for the metadata.
    Done,
    /// The move must be retried after a delay.
    Retry,
}

impl ReplicaManager {
    /// Starts moving replicas to the directories at these paths. Returns the result for each.
    pub fn alter_replica_log_dirs(
        &self,
        requests: &[(TopicPartition, String)],
    ) -> Vec<Result<(), DirMoveFault>> {
        // A disk is only found to hang while something uses it. So a checkpoint is written to each
        // target directory first. If that hangs, this thread holds no lock of a healthy log, as it
        // would during the creation of the future log.
        for dir in self
            .dirs()
            .dirs()
            .iter()
            .filter(|it| !it.watch.is_hanging())
        {
            if requests
                .iter()
                .any(|(_, path)| dir.path().as_os_str() == path.as_str())
            {
                let _operation = dir.watch.begin();
                self.handle_failed_dirs(Vec::from_iter(self.dirs().checkpoint_starts(dir)));
            }
        }
        let image = self.effective_image.borrow().clone();
        let alter = |(name, path): &(TopicPartition, String)| {
            self.alter_replica_log_dir(&image, name, path)
        };
        requests.iter().map(alter).collect()
    }

    /// Starts to move one replica to the directory at `path`. If this node has no such replica yet,
    /// the directory is remembered for its creation, and an error is returned nevertheless.
    fn alter_replica_log_dir(
        &self,
        image: &MetadataImage,
        topic_partition: &TopicPartition,
        path: &str,
    ) -> Result<(), DirMoveFault> {
        if !layout::fits_future_dir_name(topic_partition) {
            return Err(DirMoveFault::NameTooLong);
        }
        let dir = match self.dirs().dir_at_path(path) {
            DirLookup::Online(dir) if dir.is_cordoned() => return Err(DirMoveFault::Cordoned),
            DirLookup::Online(dir) if dir.watch.is_hanging() => return Err(DirMoveFault::Offline),
            DirLookup::Online(dir) => dir,
            DirLookup::Offline => return Err(DirMoveFault::Offline),
            DirLookup::Unknown => return Err(DirMoveFault::UnknownDir),
        };
        let topic = image.topics.topic_by_name(&topic_partition.topic);
        let found = topic.map(|topic| self.hosted_partition(topic.id, topic_partition.partition));
        match found {
            Some(Ok(partition))
                if partition.is_offline()
                    || partition.dir().watch.is_hanging()
                    || partition.hanging_move_target().is_some() =>
            {
                Err(DirMoveFault::Offline)
            }
            Some(Ok(partition)) => self.start_move(&partition, &dir),
            Some(Err(PartitionFault::Offline)) => Err(DirMoveFault::Offline),
            Some(Err(_)) | None => {
                self.moves.set_preferred_dir(topic_partition, dir.id());
                let is_known =
                    topic.is_some_and(|it| it.partitions.contains_key(&topic_partition.partition));
                Err(if is_known {
                    DirMoveFault::NoReplica
                } else {
                    DirMoveFault::UnknownPartition
                })
            }
        }
    }

    /// Makes `dir` the target of a replica. A move to another directory is cancelled first, and
    /// nothing is copied if the replica is already there.
    fn start_move(
        &self,
        partition: &Arc<Partition>,
        dir: &Arc<LogDir>,
    ) -> Result<(), DirMoveFault> {
        let _transition = partition.transition.lock();

        // The removal of a partition takes the same lock to cancel its move. So either this check
        // sees the removal, or the removal sees the new move.
        if partition.is_removed() {
            return Err(DirMoveFault::NoReplica);
        }
        let mut moving = partition.current_move.lock();
        let leads_there = |current: &Arc<ReplicaMove>| current.future_log.dir.id() == dir.id();
        let is_under_way = moving.as_ref().is_some_and(leads_there);
        let needs_copy = !is_under_way && partition.dir().id() != dir.id();
        if needs_copy && self.dirs().has_offline() {
            // A future log of this partition may already exist in an offline directory.
            return Err(DirMoveFault::Offline);
        }
        if !is_under_way {
            self.cancel_move(partition, moving.take());
        }
        if !needs_copy {
            drop(moving);
            self.report_dir_assignment(partition);
            return Ok(());
        }
        let started = self.create_future_log(partition, dir, &mut moving);
        drop(moving);
        self.report_dir_assignment(partition);
        started.map_err(|fault| {
            warn!(partition = %partition.name, %fault, "cannot start moving the replica to another log directory");
            if !fault.keeps_directory_online() {
                self.take_dir_offline(dir, fault);
            }
            DirMoveFault::NotStarted
        })
    }

    /// Creates the future log in `dir` and queues the copying. A log without files moves at once.
    fn create_future_log(
        &self,
        partition: &Arc<Partition>,
        dir: &Arc<LogDir>,
        current_move: &mut MutexGuard<'_, Option<Arc<ReplicaMove>>>,
    ) -> Result<(), Fault> {
        let topic_partition = &partition.name;
        let now_ms = clock::wall_ms();
        let mut log = partition.log.lock();
        if log.is_creation_pending() {
            // The log has no files, so only its directory changes. Each directory has its own
            // fetchers, which is why the metadata is applied to the partition again.
            self.dirs()
                .move_unwritten_log(topic_partition, &mut log, dir, now_ms)?;
            partition.set_dir(dir.clone());
            self.background.reapplied.insert(partition.key());
            return Ok(());
        }
        let new = NewLog {
            partition: topic_partition,
            topic_id: Some(partition.topic_id),
            config: &Arc::new(log.config()),
            now_ms,
        };
        let future_log = self.dirs().create_future(new, dir)?;
        drop(log);
        info!(partition = %topic_partition, to = %dir.path().display(), "moving the replica to another log directory");
        **current_move = Some(ReplicaMove::new(future_log));
        self.moves.enqueue(partition.key());
        Ok(())
    }

    /// Resumes a move whose future log was left by the last process.
    pub(super) fn resume_move(&self, partition: &Arc<Partition>, future_log: LogHandle) {
        let to = future_log.dir.path().display().to_string();
        info!(partition = %partition.name, to, "resuming the move of the replica to another log directory");
        let log = partition.reader();
        let now_ms = clock::wall_ms();
        let checked = future_log.log.lock().resume_copy(log, now_ms);
        if let Err(fault) = checked {
            return self.take_dir_offline(&future_log.dir, fault);
        }
        partition.with_log(|log| log.copy_expired_producers(&mut future_log.log.lock()));
        *partition.current_move.lock() = Some(ReplicaMove::new(future_log));
        self.moves.enqueue(partition.key());
    }

    /// Ends a move that the caller has taken from `current_move`, and deletes its future log.
    pub(crate) fn cancel_move(
        &self,
        partition: &Partition,
        replica_move: Option<Arc<ReplicaMove>>,
    ) {
        let Some(replica_move) = replica_move else {
            return;
        };
        replica_move.mark_ended();
        info!(
            partition = %partition.name,
            to = %replica_move.future_log.dir.path().display(),
            "cancelled the move of the replica to another log directory"
        );
        match self.dirs().delete_future(&partition.name) {
            Some((_, Ok(deleted))) => self.delete_dir_later(deleted),
            Some((_, Err(fault))) => self.background.report_fault(&partition.name, &fault),
            None => {}
        }
        partition.queue_for_cleanup();
    }

    /// Ends a move because one of its two directories failed. The future log stays on the disk.
    pub(super) fn abandon_move(&self, partition: &Partition) {
        if let Some(replica_move) = partition.current_move.lock().take() {
            replica_move.mark_ended();
            self.dirs().forget_future(&partition.name);
            warn!(partition = %partition.name, "abandoned the move of the replica, a log directory has failed");
        }
    }

    /// Continues a move that waits for the metadata, if the metadata names the new directory now.
    pub(crate) fn confirm_move(&self, partition: &Partition) {
        let registered = partition.assigned_dir();
        let moving = partition.current_move.lock();
        let Some(replica_move) = moving.as_ref() else {
            return;
        };
        let mut stage = replica_move.stage.lock();
        if *stage == MoveStage::AwaitingMetadata
            && registered == Some(replica_move.future_log.dir.id())
        {
            *stage = MoveStage::Registered;
            self.moves.enqueue(partition.key());
        }
    }

    /// Starts the workers that move replicas (`num.replica.alter.log.dirs.threads`).
    pub(crate) fn start_move_workers(self: &Arc<Self>, tasks: &Tasks) {
        let threads = self
            .options
            .startup_config()
            .num_replica_alter_log_dirs_threads;
        let threads = threads.and_then(|threads| usize::try_from(threads).ok());
        let throttler = Arc::new(Throttler::default());
        for _ in 0..threads.unwrap_or_else(|| self.dirs().paths().len()) {
            let this = self.clone();
            let group = tasks.clone();
            let throttler = throttler.clone();
            tasks.spawn("replica-mover", async move {
                this.run_move_worker(&group, &throttler).await;
            });
        }
    }

    async fn run_move_worker(self: &Arc<Self>, tasks: &Tasks, throttler: &Arc<Throttler>) {
        loop {
            let key = tokio::select! {
                biased;
                () = tasks.stopped() => return,
                key = self.moves.wait_for_next() => key,
            };
            let this = self.clone();
            let group = tasks.clone();
            let throttler = throttler.clone();
            // A shutdown waits for this task, because logs must not be closed while they are
            // copied.
            let work = move || this.continue_move(key, &group, &throttler);
            match tasks::spawn_blocking(work).await {
                Ok(MoveAttempt::Done) => {}
                Ok(MoveAttempt::Retry) => tokio::select! {
                    biased;
                    () = tasks.stopped() => return,
                    () = clock::sleep(RETRY_DELAY) => self.moves.enqueue(key),
                },
                Err(_) => error!("the move of a replica panicked, this is a bug in the broker"),
            }
        }
    }

    /// Continues to move a replica to another log directory until the move ends or has to wait.
    pub(super) fn continue_move(
        &self,
        key: PartitionKey,
        tasks: &Tasks,
        throttler: &Throttler,
    ) -> MoveAttempt {
        let Some(partition) = self.partition(key.0, key.1) else {
            return MoveAttempt::Done;
        };
        let Some(replica_move) = partition.current_move.lock().clone() else {
            return MoveAttempt::Done;
        };
        let is_over =
            || replica_move.has_ended() || partition.is_removed() || partition.is_offline();
        let work = CopyJob {
            partition: &partition,
            replica_move: &replica_move,
            is_stopped: &|| tasks.is_stopping() || is_over(),
        };
        let progress_due = Cell::new(clock::now() + PROGRESS_DELAY);
        let copied = work.copy_until_near_end(&|bytes| {
            if progress_due.get() <= clock::now() {
                progress_due.set(clock::now() + PROGRESS_INTERVAL);
                self.log_move_progress(&partition, &replica_move);
            }
            let rate = || as_rate(self.options.current().replica_move_bytes_per_second());
            throttler.throttle(bytes, rate, tasks, is_over);
        });
        let moved = copied.and_then(|is_near_end| {
            if is_near_end && self.ensure_registered(&partition, &replica_move) {
                self.finish_move(&partition, &replica_move)
            } else {
                Ok(())
            }
        });
        match moved {
            Ok(()) => MoveAttempt::Done,
            // The move was cancelled, which also removed its files.
            Err(_) if is_over() => MoveAttempt::Done,
            Err(error) => self.handle_copy_error(&partition, &replica_move, error),
        }
    }

    fn log_move_progress(&self, partition: &Partition, replica_move: &ReplicaMove) {
        let bytes_done = replica_move.future_log.reader.size();
        info!(
            partition = %partition.name,
            bytes_done,
            bytes_left = partition.reader().size().saturating_sub(bytes_done),
            moves_waiting = self.moves.waiting_count(),
            "a replica is being copied to another log directory"
        );
    }

    /// Whether the metadata already names the new directory. If not, the controller is informed.
    fn ensure_registered(
        &self,
        partition: &Arc<Partition>,
        replica_move: &Arc<ReplicaMove>,
    ) -> bool {
        let to = replica_move.future_log.dir.id();
        let mut stage = replica_move.stage.lock();
        let before = *stage;

        // The metadata is checked while the stage is locked, and `confirm_move` takes that lock
        // after the metadata has changed. So one of the two sees the change of the other, and the
        // move cannot wait for metadata that has already arrived.
        if before == MoveStage::Registered || partition.assigned_dir() == Some(to) {
            *stage = MoveStage::Registered;
            return true;
        }
        *stage = MoveStage::AwaitingMetadata;
        drop(stage);
        if before == MoveStage::Copying {
            self.report_dir_assignment(partition);
        }
        false
    }

    /// Copies the last records while appends are blocked, and replaces the log by the future log.
    fn finish_move(
        &self,
        partition: &Arc<Partition>,
        replica_move: &Arc<ReplicaMove>,
    ) -> Result<(), CopyError> {
        let topic_partition = &partition.name;
        // The log start offset must not move back if the node stops right after the move.
        let future_log = &replica_move.future_log;
        let operation = future_log.dir.watch.begin();
        self.dirs().checkpoint_log_dir(&future_log.dir)?;
        drop(operation);
        let mut moving = partition.current_move.lock();

        // No lock was held during the copy, so the move may have been cancelled or replaced by
        // another one. From here on, the lock of `current_move` prevents that, and the lock of the
        // log keeps its end where it is.
        let is_current = |current: &Arc<ReplicaMove>| Arc::ptr_eq(current, replica_move);
        let is_over = replica_move.has_ended() || partition.check_online().is_err();
        if !moving.as_ref().is_some_and(is_current) || is_over {
            return Ok(());
        }
        let mut log = partition.log.lock();
        let now_ms = clock::wall_ms();
        let end = log.log_end_offset();
        while future_log.reader.log_end_offset() != end {
            let mut copy = future_log.log.lock();
            copy.copy_from(
                partition.reader(),
                COPY_BYTES,
                now_ms,
                &future_log.dir.watch,
            )?;
        }
        let Some(promoted) = self.dirs().replace_with_future(topic_partition, &mut log) else {
            return Ok(());
        };
        let promoted = promoted?;
        partition.set_dir(promoted.dir.clone());
        self.background.reapplied.insert(partition.key());
        replica_move.mark_ended();
        *moving = None;
        drop(log);
        drop(moving);
        let (before, deleted_dir) = promoted.previous;
        info!(
            partition = %topic_partition,
            from = %before.path().display(),
            to = %promoted.dir.path().display(),
            "moved the replica to another log directory"
        );

        // The log's offsets now belong in the checkpoints of the new directory, and must leave
        // those of the old one. Writing a checkpoint locks each log, so the locks were released
        // first. The old disk may well be full. Its files then count as outdated until the next
        // round of checkpoints, and no log with this name is created there meanwhile.
        let files = Checkpoints {
            recovery_points: true,
            log_start_offsets: true,
            ..Checkpoints::default()
        };
        for dir in [&promoted.dir, &before] {
            self.write_checkpoints(dir, files);
        }
        self.background.request_checkpoint();
        match deleted_dir {
            Ok(deleted) => self.delete_dir_later(deleted),
            Err(fault) => self.take_dir_offline(&before, fault),
        }
        self.report_dir_assignment(partition);
        partition.queue_for_cleanup();
        Ok(())
    }

    /// Decides what follows a failed copy step. Only a transient fault leads to a retry.
    fn handle_copy_error(
        &self,
        partition: &Partition,
        replica_move: &ReplicaMove,
        error: CopyError,
    ) -> MoveAttempt {
        match error {
            CopyError::Write(fault) | CopyError::Read(fault) if fault.is_transient() => {
                warn!(partition = %partition.name, %fault, "the move of the replica is paused because of a temporary error");
                return MoveAttempt::Retry;
            }
            CopyError::Read(fault @ Fault::Disk { .. }) => partition.report_fault(&fault),
            CopyError::Read(fault) => {
                error!(partition = %partition.name, %fault, "the move of the replica failed, its log cannot be read");
            }
            CopyError::Write(fault) => {
                self.handle_failed_change(partition, &replica_move.future_log.dir, fault);
            }
        }
        MoveAttempt::Done
    }
}

/// The phase of a move in which the log is copied while appends go on.
struct CopyJob<'a> {
    partition: &'a Partition,
    replica_move: &'a ReplicaMove,
    is_stopped: &'a dyn Fn() -> bool,
}

impl CopyJob<'_> {
    /// Copies until the future log has almost caught up. Returns false if the move was stopped.
    fn copy_until_near_end(&self, throttle: &dyn Fn(u64)) -> Result<bool, CopyError> {
        let log = self.partition.reader();
        let future_log = &self.replica_move.future_log;
        let mut unflushed = 0;
        let mut rounds = 0;
        while !(self.is_stopped)() {
            let now_ms = clock::wall_ms();
            let copied =
                future_log
                    .log
                    .lock()
                    .copy_from(log, COPY_BYTES, now_ms, &future_log.dir.watch)?;
            if future_log.reader.size() == 0 {
                // The copy has started over at the first record of the log, and has forgotten all
                // producers. Its snapshots must include those whose records are deleted.
                let original = self.partition.log.lock();
                original.copy_expired_producers(&mut future_log.log.lock());
            }
            throttle(copied);
            unflushed += copied;
            let here = future_log.reader.log_end_offset();
            let end = log.log_end_offset();
            let follows = here >= log.local_start().0 && here <= end;
            let is_near = follows && log.bytes_between(here, end) <= REMAINING_BYTES_MAX;
            rounds = if is_near { rounds + 1 } else { 0 };
            // With constant appends the copy never catches up, so a few steps near the end are
            // enough.
            let is_close = is_near && (here == end || rounds == NEAR_END_STEPS_MAX);

            // The flush near the end leaves little to sync in `finish_move`, which blocks appends.
            if is_close || unflushed >= FLUSH_BYTES {
                unflushed = 0;
                flush_future_log(future_log)?;
            }
            if is_close {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn flush_future_log(future_log: &LogHandle) -> Result<(), Fault> {
    let flush = future_log.log.lock().begin_flush()?;
    flush.sync()?;
    future_log.log.lock().finish_flush(&flush)
}

#[expect(clippy::cast_precision_loss, reason = "a pace needs no last bits")]
fn as_rate(bytes_per_second: i64) -> f64 {
    bytes_per_second as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirs::moves_test::{TOPIC, TestNode, batches};
    use barnabas_os::sim_disk::{self, Lack};
    use barnabas_os::testkit::TempDir;

    /// A node whose move has caught up with three records, and that move.
    fn caught_up_move(dir: &TempDir) -> (TestNode, Arc<ReplicaMove>) {
        let node = TestNode::start(dir.path(), None, 0);
        node.append(3);
        node.request_move(&node.path(1)).unwrap();
        node.continue_move();
        let replica_move = node.partition().current_move.lock().clone().unwrap();
        (node, replica_move)
    }

    #[test]
    fn records_that_arrive_just_before_the_end_of_a_move_are_copied() {
        let dir = TempDir::in_memory();
        let (node, replica_move) = caught_up_move(&dir);
        let partition = node.partition();
        // A copy step reads only one segment, so these need two.
        node.append(1);
        partition.with_log(|log| log.roll(4, 0)).unwrap();
        node.append(1);
        let all = batches(&partition);
        node.manager.finish_move(&partition, &replica_move).unwrap();
        assert_eq!(node.dir_name(), "b");
        assert_eq!(batches(&partition), all);
    }

    #[test]
    fn the_worker_of_a_cancelled_move_does_not_finish_the_next_one() {
        let dir = TempDir::in_memory();
        let (node, cancelled) = caught_up_move(&dir);
        node.request_move(&node.path(0)).unwrap();
        node.request_move(&node.path(1)).unwrap();
        let partition = node.partition();
        node.manager.finish_move(&partition, &cancelled).unwrap();
        assert!(node.dir_name() == "a" && partition.is_moving());
        node.complete_move();
        assert_eq!((node.dir_name().as_str(), node.end()), ("b", 3));
    }

    #[test]
    fn a_move_to_a_full_disk_asks_for_a_retry() {
        let dir = TempDir::in_memory();
        let (node, _) = caught_up_move(&dir);
        node.append(30);
        sim_disk::start_recording_in(dir.path()).unwrap();
        sim_disk::set_lack(Some(Lack::Space));
        let throttler = Throttler::default();
        let attempt = node
            .manager
            .continue_move((TOPIC, 0), &Tasks::new(), &throttler);
        sim_disk::stop_recording();
        assert!(matches!(attempt, MoveAttempt::Retry));
        node.complete_move();
        assert_eq!((node.dir_name().as_str(), node.end()), ("b", 33));
    }
}
