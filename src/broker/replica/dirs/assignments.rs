//! Reports to the controller which log directory each replica is in, like Kafka's
//! AssignmentsManager (KIP-858). A replica is reported if its log directory differs from the one in
//! the metadata, which happens after its creation or a move. Failed log directories are reported
//! after the replicas that were assigned away from them.
//!
//! Two reserved directory ids are reported in place of a real one. `LOST` makes the controller take
//! the replica out of the ISR, which is called a *withdrawal*. `EMPTY` states that the replica has
//! lost its log (see `lost_logs.rs`).

use std::sync::Arc;

use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::partition::isr::LeaderAndIsr;
use barnabas_base::{DirectoryId, TopicId};
use barnabas_metadata::image::brokers::{EMPTY, LOST};
use barnabas_metadata::record::NO_LEADER;

/// The log directory of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirAssignment {
    pub topic_id: TopicId,
    pub index: i32,
    pub dir: DirectoryId,
}

/// The log directories of replicas and the failed log directories to report to the controller.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DirAssignmentReport {
    pub replicas: Vec<DirAssignment>,
    /// All log directories that have failed.
    pub failed_dirs: Vec<DirectoryId>,
}

impl ReplicaManager {
    /// Queues a report of the replica's log directory if the metadata names another one.
    pub(crate) fn report_dir_assignment(&self, partition: &Arc<Partition>) {
        let assigned_dir = partition.assigned_dir();
        if assigned_dir.is_some_and(|assigned| assigned != partition.dir_to_register()) {
            self.background.dir_assignments.insert(partition.key());
        }
    }

    /// Lets another replica lead a partition whose log cannot be created here (see
    /// `withdrawal.rs`). Only a leader withdraws in this way. If followers did too and all disks
    /// were full, no replica would be left to lead.
    pub(crate) fn withdraw_without_log(&self, key: PartitionKey, state: &LeaderAndIsr) {
        if state.leader == self.node && state.isr.len() > state.required_in_sync() {
            self.withdrawn_creations.lock().insert(key);
            self.background.dir_assignments.insert(key);
        }
    }

    /// Waits until there is a log directory change to report.
    pub async fn wait_for_dir_changes(&self) {
        self.background.dir_assignments.wake.notified().await;
    }

    /// Takes the next report for the controller, with a limited number of replicas. May block while
    /// a replica moves.
    pub fn take_dir_assignment_report(&self, replicas_max: usize) -> DirAssignmentReport {
        let mut unreported = self.background.dir_assignments.unreported.lock();
        let keys: Vec<PartitionKey> = unreported.iter().copied().take(replicas_max).collect();
        for key in &keys {
            unreported.remove(key);
        }
        if !unreported.is_empty() {
            self.background.dir_assignments.wake.notify_one();
        }

        // The lock is released first, because `dir_to_register` can wait for a move that is copying
        // its last records.
        drop(unreported);
        let assignments = keys.into_iter().filter_map(|(topic_id, index)| {
            let dir = self.take_dir_to_report((topic_id, index))?;
            Some(DirAssignment {
                topic_id,
                index,
                dir,
            })
        });
        DirAssignmentReport {
            replicas: assignments.collect(),
            failed_dirs: self.dirs().failed(),
        }
    }

    /// Returns the directory to report for a replica, or `None` if the metadata already has it.
    /// Clears the replica's pending withdrawal and its request for an election.
    fn take_dir_to_report(&self, key: PartitionKey) -> Option<DirectoryId> {
        if self.lost_logs.lock().contains_key(&key) {
            return Some(EMPTY);
        }
        let is_withdrawn = self.withdrawn_creations.lock().remove(&key);
        let Some(partition) = self.partition(key.0, key.1) else {
            return is_withdrawn.then_some(LOST);
        };
        let belongs_in = partition.dir_to_register();
        let has_changed = partition.assigned_dir() != Some(belongs_in);
        let needs_election = std::mem::take(&mut partition.withdrawal.lock().needs_election);
        (has_changed || needs_election).then_some(belongs_in)
    }

    /// Queues replicas again after their report could not be sent.
    pub fn requeue_dir_assignments(&self, replicas: &[DirAssignment]) {
        let keys = replicas.iter().map(|it| (it.topic_id, it.index));

        // Taking the report has cleared the withdrawals and the requests for an election, so they
        // are restored along with the keys.
        for (key, replica) in keys.clone().zip(replicas) {
            if replica.dir == LOST && self.failed_creations.lock().contains(&key) {
                self.withdrawn_creations.lock().insert(key);
            }
        }
        for partition in keys.clone().filter_map(|key| self.partition(key.0, key.1)) {
            let has_leader = partition.leader_and_isr().leader != NO_LEADER;
            partition.withdrawal.lock().needs_election |= !has_leader;
        }
        self.background
            .dir_assignments
            .unreported
            .lock()
            .extend(keys);
        self.background.dir_assignments.wake.notify_one();
    }
}
