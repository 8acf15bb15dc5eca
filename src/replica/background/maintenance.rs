//! Background maintenance: checkpoints, flushes, removal of deleted files, and retries of failed
//! log creations. It sleeps until one of them is due.

use std::sync::Arc;
use std::time::Instant;

use crate::background_work::RETRY_DELAY;
use crate::dirs::failures::log_failed_dir;
use crate::manager::ReplicaManager;
use crate::partition::config::duration_from_ms;
use barnabas_base::TopicPartition;
use barnabas_base::logging::warn;
use barnabas_config::options::Options;
use barnabas_log::dirs::{Checkpoints, FailedDir};
use barnabas_log::log::Log;
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};

const LOGGER: &str = "barnabas::replica::background::maintenance";

impl ReplicaManager {
    /// Writes the checkpoints and closes all logs. Nothing may be appended afterwards.
    pub fn close_logs(&self, broker_epoch: i64) {
        self.handle_failed_dirs(self.checkpoint_high_watermarks());
        let failed = self.dirs.close(self.epoch_of_clean_shutdown(broker_epoch));
        failed.iter().for_each(log_failed_dir);
    }

    /// Starts the background tasks of all partitions. They run until the task group stops.
    pub fn start_background_tasks(self: &Arc<Self>, tasks: &Tasks) {
        let (this, group) = (self.clone(), tasks.clone());
        let work = async move { this.run_maintenance(&group).await };
        tasks.spawn("replica-background", work);
        let (this, group) = (self.clone(), tasks.clone());
        let work = async move { this.sync_new_logs(&group).await };
        tasks.spawn("new-logs", work);
        self.start_retention(tasks);
        self.start_producer_expiry(tasks);
        self.start_late_transaction_check(tasks);
        self.start_log_cleaner(tasks);
        self.start_move_workers(tasks);
    }

    /// Has a task of its own, because neither metadata changes nor flushes may wait for the files of
    /// other processes.
    async fn sync_new_logs(self: &Arc<Self>, tasks: &Tasks) {
        let has_new_logs = &self.background.has_new_logs;
        while tasks.until_stopped(has_new_logs.notified()).await.is_some() {
            let this = self.clone();
            // Without this sync, each log syncs its own files.
            let _ = tasks::spawn_blocking(move || this.dirs.sync_new_logs()).await;
        }
    }

    async fn run_maintenance(self: &Arc<Self>, tasks: &Tasks) {
        let mut rounds = CheckpointTimers::default();
        loop {
            let next = [
                rounds.high_watermarks,
                rounds.recovery_points,
                rounds.log_start_offsets,
                self.background.next_due_time(),
            ];
            let next = next.into_iter().flatten().min();
            tokio::select! {
                biased;
                () = tasks.stopped() => return,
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
            if !is_any_due && !self.background.has_due_work(now) {
                continue;
            }
            let this = self.clone();
            let work = tasks::spawn_blocking(move || this.do_due_maintenance(now, due));
            if !work.await.unwrap_or(false) {
                tasks.stop();
                return;
            }
        }
    }

    /// Returns whether the node still has the log directories that it needs.
    fn do_due_maintenance(&self, now: Instant, due_checkpoints: Checkpoints) -> bool {
        let due = self.background.take_due_work(now);
        for topic_partition in due.flushes {
            self.flush_partition(&topic_partition);
        }
        for deletion in due.deletions {
            match deletion.delete_files() {
                Err(fault) if fault.is_transient() => self
                    .background
                    .schedule_deletion(now + RETRY_DELAY, deletion),
                Err(fault) => warn!(%fault, "cannot remove deleted files from the disk"),
                Ok(()) => {}
            }
        }
        for (topic_partition, failure) in due.failed {
            self.handle_failed_operation(&topic_partition, &failure);
        }
        if due.retry_log_creation {
            self.retry_log_creation();
        }
        let mut failed = Vec::new();
        if due_checkpoints.high_watermarks || due.checkpoint_high_watermarks {
            failed.extend(self.checkpoint_high_watermarks());
        }
        if due_checkpoints.recovery_points {
            for partition in self.partitions() {
                partition.checkpoint_active_segment();
            }
            failed.extend(self.dirs.checkpoint_points());
            self.close_idle_files();
        }
        if due_checkpoints.log_start_offsets {
            failed.extend(self.dirs.checkpoint_starts());
        }
        self.handle_failed_dirs(failed);
        if self.dirs.outdated_checkpoints() != Checkpoints::default() {
            self.background.request_checkpoint();
        }
        self.has_required_dirs()
    }

    /// Closes the files of logs that were not appended to recently.
    fn close_idle_files(&self) {
        for partition in self.partitions().iter().filter(|one| !one.is_offline()) {
            partition.with_log(Log::close_idle_files);
        }
    }

    fn flush_partition(&self, topic_partition: &TopicPartition) {
        let topic_id = self.dirs.log(topic_partition).and_then(|log| log.topic_id);
        let found = topic_id.and_then(|id| self.partition(id, topic_partition.partition));
        if let Some(partition) = found {
            // `flush_now` has already reported the fault.
            let _ = partition.flush_now();
        }
    }

    pub(crate) fn checkpoint_high_watermarks(&self) -> Vec<FailedDir> {
        self.dirs.checkpoint_high_watermarks(&|topic, index| {
            let partitions = self.partitions.read();
            Some(partitions.get(&(topic, index))?.high_watermark())
        })
    }
}

/// When each kind of checkpoint file is due; `None` while nothing new was appended.
#[derive(Default)]
struct CheckpointTimers {
    high_watermarks: Option<Instant>,
    recovery_points: Option<Instant>,
    log_start_offsets: Option<Instant>,
}

impl CheckpointTimers {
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
