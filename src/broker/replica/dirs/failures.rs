//! Takes failed log directories offline, together with the partitions in them.

use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::watch;

use crate::background_work::{FailedOperation, FailureKind};
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_base::TopicPartition;
use barnabas_base::logging::error;
use barnabas_log::dirs::FailedDir;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_log::fault::Fault;
use barnabas_os::clock;
use barnabas_os::disk::Disk;

const LOGGER: &str = "barnabas::replica::dirs::failures";

impl ReplicaManager {
    /// Whether the node can continue: a log directory works, and that of the metadata log has not
    /// failed.
    pub fn has_required_dirs(&self) -> bool {
        let dirs = self.dirs.dirs();
        if dirs.is_empty() {
            error!("all log directories have failed, shutting down");
            return false;
        }
        let metadata = self.options.startup_config().metadata_dir();
        let metadata = metadata.map(|path| Disk.absolute(path.as_ref()));
        let is_metadata = |path: &PathBuf| Some(path) == metadata.as_ref();
        let was_here = self.dirs.paths().iter().any(is_metadata);
        if was_here && !dirs.iter().any(|dir| is_metadata(&dir.path().to_owned())) {
            error!(dir = ?metadata, "the metadata log directory has failed, shutting down");
            return false;
        }
        true
    }

    /// Watches the failures of log directories.
    pub fn dir_failures(&self) -> watch::Receiver<()> {
        self.dir_failures.subscribe()
    }

    /// Takes a log directory offline after a failed operation. If only files of one partition are
    /// missing, or it has violated an invariant, only this partition goes offline.
    pub(crate) fn handle_failed_operation(
        &self,
        topic_partition: &TopicPartition,
        failure: &FailedOperation,
    ) {
        if let FailureKind::Invariant(topic_id) = failure.kind {
            if let Some(partition) = self.partition(topic_id, topic_partition.partition)
                && self.dirs.take_log_offline(topic_partition)
            {
                self.withdraw_until_restart(&partition);
            }
            return;
        }
        let log_dir = self.dirs.log(topic_partition).map(|log| log.dir);
        let has_log = |dir: &LogDir| log_dir.as_ref().is_some_and(|it| it.id() == dir.id());

        // During a move, a partition has files in two directories. If the one with the failure is
        // offline already, the other must not go offline in its place.
        let paths = self.dirs.paths().iter();
        let around = paths.filter(|it| failure.path.starts_with(it));
        let dir = match around.max_by_key(|it| it.as_os_str().len()) {
            Some(path) => self.dirs.dirs().into_iter().find(|it| it.path() == path),
            None => log_dir.clone(),
        };
        if let Some(dir) = dir {
            // If `meta.properties` is still there, the disk works, and somebody has removed the
            // files of this one log. The replica does not depend on those of a future log.
            if failure.kind == FailureKind::MissingFile && dir.is_accessible() {
                if has_log(&dir) {
                    self.take_log_offline(topic_partition);
                }
                return;
            }
            let fault = Fault::Malformed {
                path: dir.path().to_owned(),
                why: "an operation on it did not succeed",
            };
            self.take_dir_offline(&dir, fault);
        }
    }

    /// Takes a partition offline whose log files were removed by someone else.
    fn take_log_offline(&self, topic_partition: &TopicPartition) {
        let mut partitions = self.partitions().into_iter();
        if let Some(partition) = partitions.find(|partition| partition.name == *topic_partition)
            && self.dirs.mark_files_missing(topic_partition)
        {
            self.withdraw_until_restart(&partition);
        }
    }

    /// Takes a replica offline until the node restarts. If the partition has other replicas, it
    /// also reports its directory as lost, so that the controller takes it out of the ISR.
    fn withdraw_until_restart(&self, partition: &Arc<Partition>) {
        partition.mark_offline();
        self.abandon_move(partition);
        let state = partition.leader_and_isr();
        partition.withdrawal.lock().log_offline(&state);
        self.report_dir_assignment(partition);
    }

    /// Takes a directory offline after a change of a log in it has failed halfway. A violated
    /// invariant stops only the partition.
    pub(crate) fn handle_failed_change(
        &self,
        partition: &Partition,
        dir: &Arc<LogDir>,
        fault: Fault,
    ) {
        if let Fault::Invariant { source, .. } = fault {
            partition.stop(source);
        } else {
            self.take_dir_offline(dir, fault);
        }
    }

    /// Takes a log directory offline after a fault, together with its partitions.
    pub(crate) fn take_dir_offline(&self, dir: &Arc<LogDir>, fault: Fault) {
        let failed = self.dirs.take_dir_offline(dir, fault);
        self.handle_failed_dirs(vec![failed]);
        // The maintenance loop wakes up and stops the node if it cannot run without this directory.
        self.background.retry_log_creation_at(clock::now());
    }

    /// Takes all partitions in failed log directories offline, and ends the moves to and from them.
    pub(crate) fn handle_failed_dirs(&self, failed: Vec<FailedDir>) {
        for failed in &failed {
            log_failed_dir(failed);
            for partition in self.partitions() {
                let is_lost = partition.dir().path() == failed.path;
                if is_lost {
                    partition.mark_offline();
                }
                let moves_there = partition
                    .future_log()
                    .is_some_and(|(_, to)| to.path() == failed.path);
                if is_lost || moves_there {
                    self.abandon_move(&partition);
                    self.report_dir_assignment(&partition);
                }
            }
        }
        if !failed.is_empty() {
            self.background.dir_assignments.wake.notify_one();
            self.dir_failures.send_replace(());
        }
    }
}

pub(crate) fn log_failed_dir(failed: &FailedDir) {
    let FailedDir { path, fault } = failed;
    error!(dir = %path.display(), %fault, "the log directory goes offline");
}
