//! Background maintenance: checkpoints, flushes, removal of deleted files, and retries of failed
//! log creations. It sleeps until one of them is due.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use futures_util::future::BoxFuture;

use super::dir_jobs::{DirJobs, NextVisits};
use crate::background_work::{DueWork, FailedOperation, PendingDeletion, RETRY_DELAY};
use crate::dirs::failures::log_failed_dir;
use crate::manager::ReplicaManager;
use crate::partition::config::duration_from_ms;
use barnabas_base::logging::warn;
use barnabas_base::{DirectoryId, TopicPartition};
use barnabas_config::options::Options;
use barnabas_log::dirs::Checkpoints;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_log::log::Log;
use barnabas_metadata::image::brokers::LOST;
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};

const LOGGER: &str = "barnabas::replica::background::maintenance";

impl ReplicaManager {
    /// Writes the checkpoints and closes all logs. Nothing may be appended afterwards.
    pub fn close_logs(&self, broker_epoch: i64) {
        // The maintenance may have stopped before it took these logs offline. Without a clean
        // close, the next start recovers them.
        for partition in self.partitions().iter().filter(|it| it.has_violation()) {
            self.dirs.take_log_offline(&partition.name);
        }
        self.dirs
            .map_dirs(1, |dir| self.checkpoint_high_watermarks(&dir));
        let failed = self.dirs.close(self.epoch_of_clean_shutdown(broker_epoch));
        failed.iter().for_each(log_failed_dir);
    }

    /// Stores the bounds of the logs that a restore has loaded. Blocks on disk I/O.
    pub fn checkpoint_restored_logs(&self) -> Result<(), barnabas_log::fault::Fault> {
        for dir in self.dirs.dirs() {
            self.dirs.checkpoint_log_dir(&dir)?;
            self.checkpoint_high_watermarks(&dir);
        }
        Ok(())
    }

    /// Starts the background tasks of all partitions. They run until the task group stops.
    pub fn start_background_tasks(self: &Arc<Self>, tasks: &Tasks) {
        let this = self.clone();
        let group = tasks.clone();
        let work = async move { this.run_maintenance(&group).await };
        tasks.spawn("replica-background", work);
        let this = self.clone();
        let group = tasks.clone();
        let work = async move { this.sync_new_logs(&group).await };
        tasks.spawn("new-logs", work);
        self.start_retention(tasks);
        self.start_producer_expiry(tasks);
        self.start_late_transaction_check(tasks);
        self.start_shortening_diverged_leaders(tasks);
        self.start_log_cleaner(tasks);
        self.start_write_behind(tasks);
        self.start_move_workers(tasks);
    }

    /// Syncs the directories of new logs. This has a task of its own, because a sync of the file
    /// system also writes the files of other processes, and neither metadata changes nor flushes
    /// may wait for that.
    async fn sync_new_logs(self: &Arc<Self>, tasks: &Tasks) {
        let has_new_logs = &self.background.has_new_logs;
        while tasks.until_stopped(has_new_logs.notified()).await.is_some() {
            let this = self.clone();
            // Without this sync, each log syncs its own files.
            let _ = tasks::spawn_blocking(move || this.dirs.sync_new_logs()).await;
        }
    }

    /// Waits until work is due and passes it to the jobs of the log directories, until `tasks`
    /// stop.
    async fn run_maintenance(self: &Arc<Self>, tasks: &Tasks) {
        let mut rounds = CheckpointTimers::default();
        let mut jobs = DirJobs::default();
        let job = |dir, work| self.start_maintenance_job(dir, work, tasks);
        loop {
            #[cfg(any(test, feature = "sim"))]
            barnabas_os::sim::process::wait_while_maintenance_hangs().await;
            jobs.start(&job);
            let next = [
                rounds.high_watermarks,
                rounds.recovery_points,
                rounds.log_start_offsets,
                self.background.next_due_time(),
            ];
            let next = next.into_iter().flatten().min();
            tokio::select! {
                biased;
                () = tasks.stopped() => return jobs.finish().await,
                Some(_) = jobs.next() => {}
                () = self.background.wait_for_new_work() => {}
                () = sleep_until(next) => {}
            }
            let now = clock::now();
            let due = rounds.take_due(now);
            let is_any_due = due != Checkpoints::default();
            if is_any_due {
                // Appends from now on count for the next round of checkpoints.
                self.background.begin_checkpoint();
            } else if self.background.needs_checkpoint() {
                rounds.start_timers(now, &self.options);
            }
            for dir in self.dirs.dirs().iter().filter(|_| is_any_due) {
                jobs.work_for(dir.id()).checkpoints.add(due);
            }
            if self.background.has_due_work(now) {
                self.divide_work(self.background.take_due_work(now), &mut jobs);
            }
        }
    }

    /// Starts the due work of one directory on the blocking pool. The returned future stops the
    /// node if it no longer has the directories that it needs.
    fn start_maintenance_job(
        self: &Arc<Self>,
        dir: DirectoryId,
        work: Maintenance,
        tasks: &Tasks,
    ) -> BoxFuture<'static, NextVisits> {
        let this = self.clone();
        let tasks = tasks.clone();
        let has_dirs = tasks::spawn_blocking(move || this.maintain_dir(dir, work));
        Box::pin(async move {
            if !has_dirs.await.unwrap_or(false) {
                tasks.stop();
            }
            Vec::new()
        })
    }

    /// Adds each piece of due work to the next job of the log directory that it concerns.
    fn divide_work(&self, due: DueWork, jobs: &mut DirJobs<Maintenance>) {
        // Files in offline directories share a job.
        let dir_of = |path: &Path| self.dirs.dir_containing(path).map_or(LOST, |it| it.id());
        for name in due.flushes {
            if let Some(log) = self.dirs.log(&name) {
                jobs.work_for(log.dir.id()).flushes.insert(name);
            }
        }
        for deletion in due.deletions {
            let dir = match &deletion {
                PendingDeletion::Dir(deleted) => dir_of(deleted.path()),
                PendingDeletion::Files(dir, _) => *dir,
            };
            jobs.work_for(dir).deletions.push(deletion);
        }
        for failed in due.failed {
            jobs.work_for(dir_of(&failed.1.path)).failed.push(failed);
        }
        for dir in self
            .dirs
            .dirs()
            .iter()
            .filter(|_| due.checkpoint_high_watermarks)
        {
            jobs.work_for(dir.id()).checkpoints.high_watermarks = true;
        }
        if due.retry_log_creation {
            for key in self.failed_creations.lock().iter() {
                self.background.reapplied.insert(*key);
            }

            // Applying the metadata again to any one partition is enough. That reads
            // `has_outdated_proof`, and gives all logs their options again.
            if self.has_outdated_proof.load(Ordering::Acquire)
                && let Some(any) = self.partitions.read().keys().min()
            {
                self.background.reapplied.insert(*any);
            }

            // The failure of a directory also schedules this retry. Each job ends by checking
            // whether the node still has the directories that it needs, so an empty one is started
            // here.
            jobs.work_for(DirectoryId::UNASSIGNED);
        }
    }

    /// Does the due work of one directory, and blocks on disk I/O. Returns whether the node still
    /// has the log directories that it needs.
    fn maintain_dir(&self, dir: DirectoryId, due: Maintenance) -> bool {
        for topic_partition in due.flushes {
            self.flush_partition(&topic_partition);
        }
        for deletion in due.deletions {
            match deletion.delete_files() {
                Err(fault) if fault.is_transient() => self
                    .background
                    .schedule_deletion(clock::now() + RETRY_DELAY, deletion),
                Err(fault) => warn!(%fault, "cannot remove deleted files from the disk"),
                Ok(()) => {}
            }
        }
        for (topic_partition, failure) in due.failed {
            self.handle_failed_operation(&topic_partition, &failure);
        }
        if let Some(dir) = self.dirs.dir(dir) {
            self.checkpoint_dir(&dir, due.checkpoints);
        }
        self.has_required_dirs()
    }

    /// Writes the due checkpoint files of a directory. Together with the recovery points, it also
    /// flushes long active segments and closes the files of idle logs.
    fn checkpoint_dir(&self, dir: &Arc<LogDir>, mut due: Checkpoints) {
        // The high watermarks are written first, because the flushes below can take long.
        if std::mem::take(&mut due.high_watermarks) {
            self.checkpoint_high_watermarks(dir);
        }
        let partitions = due.recovery_points.then(|| self.partitions_in(dir));

        // These flushes create resume points, which a recovery uses only once the checkpointed
        // recovery point has reached them. So they precede the checkpoint.
        for partition in partitions.iter().flatten() {
            partition.checkpoint_active_segment();
        }
        self.write_checkpoints(dir, due);
        for partition in partitions.iter().flatten().filter(|it| !it.is_offline()) {
            partition.with_log(Log::close_idle_files);
        }
        if Checkpoints::outdated(dir) != Checkpoints::default() {
            self.background.request_checkpoint();
        }
    }

    fn flush_partition(&self, topic_partition: &TopicPartition) {
        let topic_id = self.dirs.log(topic_partition).and_then(|log| log.topic_id);
        let found = topic_id.and_then(|id| self.partition(id, topic_partition.partition));
        if let Some(partition) = found {
            // `flush_now` has already reported the fault.
            let _ = partition.flush_now();
            // The recovery point has moved, possibly after the round that the last append caused.
            self.background.request_checkpoint();
        }
    }

    pub(crate) fn write_checkpoints(&self, dir: &Arc<LogDir>, files: Checkpoints) {
        let mut failed = Vec::new();
        if files.recovery_points {
            failed.extend(self.dirs.checkpoint_points(dir));
        }
        if files.log_start_offsets {
            failed.extend(self.dirs.checkpoint_starts(dir));
        }
        self.handle_failed_dirs(failed);
        if files.high_watermarks {
            self.checkpoint_high_watermarks(dir);
        }
    }

    pub(crate) fn checkpoint_high_watermarks(&self, dir: &Arc<LogDir>) {
        let failed = self.dirs.checkpoint_high_watermarks(dir, &|topic, index| {
            let partitions = self.partitions.read();
            Some(partitions.get(&(topic, index))?.high_watermark())
        });
        self.handle_failed_dirs(Vec::from_iter(failed));
    }
}

/// The due work in one log directory.
#[derive(Default)]
struct Maintenance {
    flushes: HashSet<TopicPartition>,
    deletions: Vec<PendingDeletion>,
    failed: Vec<(TopicPartition, FailedOperation)>,
    checkpoints: Checkpoints,
}

/// When each kind of checkpoint file is due; `None` while nothing new was appended.
#[derive(Default)]
struct CheckpointTimers {
    high_watermarks: Option<Instant>,
    recovery_points: Option<Instant>,
    log_start_offsets: Option<Instant>,
}

impl CheckpointTimers {
    /// Starts the timer of each checkpoint file, unless it is already running.
    fn start_timers(&mut self, now: Instant, options: &Options) {
        let file = options.startup_config();
        let after = |ms: i64| now + duration_from_ms(ms);
        let watermarks = after(file.replica_high_watermark_checkpoint_interval_ms);
        let points = after(file.log_flush_offset_checkpoint_interval_ms.into());
        self.high_watermarks.get_or_insert(watermarks);
        self.recovery_points.get_or_insert(points);
        let starts = after(file.log_flush_start_offset_checkpoint_interval_ms.into());
        self.log_start_offsets.get_or_insert(starts);
    }

    fn take_due(&mut self, now: Instant) -> Checkpoints {
        let take_if_due = |at: &mut Option<Instant>| at.take_if(|at| *at <= now).is_some();
        Checkpoints {
            high_watermarks: take_if_due(&mut self.high_watermarks),
            recovery_points: take_if_due(&mut self.recovery_points),
            log_start_offsets: take_if_due(&mut self.log_start_offsets),
        }
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => clock::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirs::moves_test::{TOPIC, TestNode};
    use barnabas_os::disk::Disk;
    use barnabas_os::sim_disk::{self, Lack};
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_deletion_that_lacks_descriptors_is_repeated() {
        let root = TempDir::in_memory();
        let paths = ["a", "b"].map(|it| root.path().join(it));
        let node = TestNode::start_on(&paths, None, 0);
        node.append(3);
        // The second request cancels the move, which deletes its future log.
        node.request_move(&node.path(1)).unwrap();
        node.request_move(&node.path(0)).unwrap();
        let delete_files = || {
            let later = clock::now() + std::time::Duration::from_secs(3600);
            let work = Maintenance {
                deletions: node.manager.background.take_due_work(later).deletions,
                ..Maintenance::default()
            };
            node.manager.maintain_dir(DirectoryId::UNASSIGNED, work);
        };
        let has_log = || Disk.list(&paths[1]).unwrap().iter().any(|it| it.is_dir);
        sim_disk::start_recording_in(root.path()).unwrap();
        sim_disk::set_lack(Some(Lack::Descriptors { opens_left: 0 }));
        delete_files();
        sim_disk::stop_recording();
        assert!(has_log());
        delete_files();
        assert!(!has_log());
    }

    #[test]
    fn a_retry_applies_the_metadata_again_only_if_a_proof_is_outdated() {
        let dir = TempDir::in_memory();
        let manager = TestNode::start_on(&[dir.path().to_owned()], None, 0).manager;
        for is_outdated in [false, true] {
            manager
                .has_outdated_proof
                .store(is_outdated, Ordering::Release);
            manager.background.retry_log_creation_at(clock::now());
            let due = manager.background.take_due_work(clock::now());
            manager.divide_work(due, &mut DirJobs::default());
            let reapplied = manager.background.reapplied.take_all();
            assert_eq!(reapplied.contains(&(TOPIC, 0)), is_outdated);
        }
    }
}
