//! Holds back a leader of a tiered partition whose log may end before the records in remote
//! storage.
//!
//! Those records were committed, so their offsets must not be given out again. A held leader
//! answers every request as if it did not lead yet, until tiered storage has continued or released
//! its log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::Instant;

use bytes::Bytes;

use super::fetch_state::Truncation;
use crate::fault::{FollowerFault, PartitionFault};
use crate::leader_ends::LeaderEnd;
use crate::manager::ReplicaManager;
use crate::partition::isr::LeaderAndIsr;
use crate::partition::{LeaderAppendError, Partition};
use barnabas_base::LeaderEpoch;
use barnabas_log::producers::{AppendOrigin, TransactionVerification};
use barnabas_log::remote_part::History;
use barnabas_metadata::image::topics::{self, LeaderRecovery};
use barnabas_metadata::record::NO_LEADER;
use barnabas_protocol::follower_fetch::FollowerPosition;

/// The value of `Hold::epoch` while there is no hold. It is below every leader epoch.
const NOT_HELD: i32 = i32::MIN;

/// The largest number of transaction markers at the end of a log that may be discarded in favor of
/// records with the same offsets in remote storage.
pub const MARKERS_MAX: i64 = 10_000;

/// The epoch in which a leader serves no requests, and the reason.
pub(crate) struct Hold {
    epoch: AtomicI32,
    /// Whether the only reason is a rebuild of the quorum.
    is_for_rebuild: AtomicBool,
    /// The last epoch that was held for `diverged_leaders.rs`.
    diverged_epoch: AtomicI32,
}

impl Default for Hold {
    fn default() -> Self {
        Self {
            epoch: AtomicI32::new(NOT_HELD),
            is_for_rebuild: AtomicBool::new(false),
            diverged_epoch: AtomicI32::new(NOT_HELD),
        }
    }
}

impl Hold {
    pub(crate) fn epoch(&self) -> Option<LeaderEpoch> {
        let epoch = self.epoch.load(Ordering::SeqCst);
        (epoch != NOT_HELD).then_some(LeaderEpoch(epoch))
    }
}

impl Partition {
    /// Holds a leader that is about to be elected uncleanly, or with an incomplete log. The caller
    /// queues it once it has its role.
    pub(crate) fn hold_if_incomplete(&self, next: &topics::Partition, has_crashed: bool) -> bool {
        let log = self.reader();
        let begins_to_lead = next.leader == self.local_node
            && next.leader_epoch > self.leader_and_isr().leader_epoch.max(LeaderEpoch(0));
        if !begins_to_lead || log.config().tiering.is_none() {
            return false;
        }

        // After a crash, a replica that syncs every record is elected cleanly. A replica that was
        // started from an old snapshot of its disk looks the same, but may lack records.
        let may_be_snapshot =
            has_crashed && next.isr.len() == 1 && self.leader_and_isr().leader == NO_LEADER;

        // A partition with one replica is left out, because its election counts as unclean after
        // every crash.
        let is_unclean = (next.recovery == LeaderRecovery::Recovering || may_be_snapshot)
            && next.replicas.len() > 1;

        // A segment is uploaded only after its transactions have ended. If one that began in the
        // remote part is open here, this log has lost its marker.
        let lacks_marker = log
            .first_open_txn_offset()
            .is_some_and(|it| log.has_remote_part() && it < log.local_start().0);
        let is_empty = log.log_start_offset() == log.log_end_offset();
        let is_incomplete =
            is_unclean || lacks_marker || is_empty || self.with_log(|log| log.may_have_lost_tail());
        let is_held = is_incomplete || self.may_be_restored(next.leader_epoch);
        if is_held {
            self.hold
                .is_for_rebuild
                .store(!is_incomplete, Ordering::SeqCst);
            self.hold.epoch.store(next.leader_epoch.0, Ordering::SeqCst);
        }
        is_held
    }

    /// Holds a leader that is about to begin its epoch with records beyond the fork of a mirror. The
    /// caller queues it once it has its role.
    pub(crate) fn hold_if_diverged(&self, next: &LeaderAndIsr) -> bool {
        let is_held = next.leader == self.local_node
            && next.leader_epoch > self.leader_and_isr().leader_epoch
            && self.has_diverged(next);
        if is_held {
            let epoch = next.leader_epoch.0;
            self.hold.diverged_epoch.store(epoch, Ordering::SeqCst);
            self.hold.epoch.store(epoch, Ordering::SeqCst);
        }
        is_held
    }

    /// The current epoch and the fork, if `hold_if_diverged` has held that epoch.
    pub fn held_fork(&self) -> Option<(LeaderEpoch, i64)> {
        let diverged = LeaderEpoch(self.hold.diverged_epoch.load(Ordering::SeqCst));
        let fork = self.fork(&self.leader_and_isr());
        self.held_epoch().filter(|it| *it == diverged).zip(fork)
    }

    /// Whether the log may have got nothing but transaction markers since the quorum was rebuilt,
    /// as a restore does. An earlier leader may then have continued its log behind the segments in
    /// remote storage, and failed before this replica has followed it.
    fn may_be_restored(&self, epoch: LeaderEpoch) -> bool {
        let log = self.reader();
        let offset = (log.log_end_offset() - MARKERS_MAX - 1).max(log.log_start_offset());
        log.epoch_at(offset)
            .is_some_and(|it| epoch.is_rebuilt_since(it))
    }

    /// Holds the leader of this epoch, and queues it for [`ReplicaManager::next_held_leaders`].
    pub fn hold(&self, epoch: LeaderEpoch) {
        self.hold.is_for_rebuild.store(false, Ordering::SeqCst);
        if self.hold.epoch.fetch_max(epoch.0, Ordering::SeqCst) < epoch.0 {
            self.background.held_leaders.insert(self.key());
        }
    }

    /// The current epoch, if this node leads in it but is held.
    pub fn held_epoch(&self) -> Option<LeaderEpoch> {
        let is_current = |it: &LeaderEpoch| *it == self.leader_and_isr().leader_epoch;
        self.hold
            .epoch()
            .filter(|it| is_current(it) && self.check_online().is_ok())
    }

    /// Whether nothing but a rebuild of the quorum suggests that the held leader lacks records.
    pub fn is_held_for_rebuild(&self) -> bool {
        self.hold.is_for_rebuild.load(Ordering::SeqCst)
    }

    /// Appends the marker of a transaction as the held leader in `epoch`.
    pub async fn append_while_held(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        marker: Bytes,
    ) -> Result<(), PartitionFault> {
        let role = Some(self.leader_and_isr()).filter(|it| it.leader_epoch == epoch);
        let role = role.ok_or(PartitionFault::NotLeader)?;
        let proof = TransactionVerification::NotRequired;
        let appended =
            self.append_as_leader(role, marker, AppendOrigin::Coordinator, proof, false, None);
        match appended.await {
            // The source of the mirror has the marker.
            Err(LeaderAppendError::Unavailable(PartitionFault::Mirrored)) => Ok(()),
            Err(LeaderAppendError::Unavailable(fault)) => Err(fault),
            // The producer has a later epoch, so it has ended the transaction itself.
            Ok(_) | Err(LeaderAppendError::Rejected(_)) => Ok(()),
        }
    }

    /// The position of the held leader in `leader_epoch`, for the steps that it shares with a
    /// follower.
    fn held_position(&self, leader_epoch: LeaderEpoch, log_end_offset: i64) -> FollowerPosition {
        FollowerPosition {
            leader_epoch,
            log_start_offset: self.reader().log_start_offset(),
            log_end_offset,
            last_epoch: self.reader().epoch_at(log_end_offset - 1),
            bytes_max: 0,
        }
    }

    /// Copies the local records of a held leader, whose log ends at `log_end_offset`, to a stray
    /// directory.
    pub async fn set_held_log_aside(
        self: &Arc<Self>,
        leader_epoch: LeaderEpoch,
        log_end_offset: i64,
    ) -> Result<(), PartitionFault> {
        let position = self.held_position(leader_epoch, log_end_offset);
        let from = self.reader().local_start().0;
        let this = self.clone();
        let copy = move || this.set_tail_aside(&position, from, "remote storage");
        self.run_blocking_write(copy)
            .await?
            .map_err(as_leader_fault)
    }

    /// Whether a start has found a sign that the log has lost its last records.
    pub async fn may_have_lost_tail(self: &Arc<Self>) -> Result<bool, PartitionFault> {
        self.with_log_async(|log| log.may_have_lost_tail()).await
    }

    /// Records that the log of a held leader lacks nothing that remote storage has.
    pub async fn forget_lost_tail(self: &Arc<Self>) -> Result<(), PartitionFault> {
        if !self.with_log_async(|log| log.has_lost_tail_file()).await? {
            return Ok(());
        }
        let this = self.clone();
        let forget = move || this.write_locked(|mut log| log.forget_lost_tail());
        let forgotten = self.run_blocking_write(forget).await??;
        // The checkpoint may have a high watermark beyond the log, which a start takes for a loss.
        self.background.request_high_watermark_checkpoint();
        forgotten.map_err(|fault| self.write_failed(fault))
    }

    /// Ends the hold of this epoch, so that the leader begins to serve requests.
    pub fn release(&self, epoch: LeaderEpoch) {
        let order = Ordering::SeqCst;

        // A later epoch may have been held meanwhile, and that hold must stay.
        let _ = self
            .hold
            .epoch
            .compare_exchange(epoch.0, NOT_HELD, order, order);
        self.watch_open_transaction();
        self.wake_all();
    }
}

impl ReplicaManager {
    /// Waits for leaders that are held.
    pub async fn next_held_leaders(&self) -> Vec<Arc<Partition>> {
        self.next_partitions_of(&self.background.held_leaders).await
    }

    /// Waits until no leader is held, at most until the deadline.
    pub async fn wait_for_held_leaders(&self, deadline: Instant) {
        for held in self
            .partitions()
            .iter()
            .filter(|it| it.held_epoch().is_some())
        {
            held.wait_for_election(deadline).await;
        }
    }

    /// Replaces the log of a held leader, which ends at `log_end_offset`, by one that continues
    /// `history`.
    pub async fn continue_held_log(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        (leader_epoch, log_end_offset): (LeaderEpoch, i64),
        history: History,
    ) -> Result<(), PartitionFault> {
        let truncation = Truncation::BehindRemotePart(Arc::new(history));
        self.truncate_held_log(partition, (leader_epoch, log_end_offset), truncation)
            .await
    }

    /// Truncates the log of a held leader, which ends at `log_end_offset`.
    pub(super) async fn truncate_held_log(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        (leader_epoch, log_end_offset): (LeaderEpoch, i64),
        truncation: Truncation,
    ) -> Result<(), PartitionFault> {
        let position = partition.held_position(leader_epoch, log_end_offset);
        let this = self.clone();
        let held = partition.clone();
        let replace = move || this.replace_held_log(&held, &position, &truncation);
        partition.run_blocking_write(replace).await?
    }

    /// Truncates the log as a follower would, and starts the held epoch at the new log end. Blocks
    /// on disk I/O.
    fn replace_held_log(
        &self,
        held: &Partition,
        position: &FollowerPosition,
        truncation: &Truncation,
    ) -> Result<(), PartitionFault> {
        let epoch = position.leader_epoch;
        self.truncate(held, position, truncation)
            .map_err(as_leader_fault)?;
        held.write_locked(|mut log| {
            // On a full disk, the log is empty at its start, and the next attempt goes on from
            // there.
            let end = log.log_end_offset();
            let is_short =
                matches!(truncation, Truncation::BehindRemotePart(it) if end < it.end_offset);
            if held.held_epoch() != Some(epoch) || is_short {
                return Err(PartitionFault::NotLeader);
            }
            if end < position.log_end_offset {
                held.store_leader_end(LeaderEnd::of_leader(epoch, end));
            }
            let started = log.start_leader_epoch(epoch, end);
            started.map_err(|fault| held.write_failed(fault))
        })?
    }
}

fn as_leader_fault(fault: FollowerFault) -> PartitionFault {
    if let FollowerFault::Partition(fault) = fault {
        fault
    } else {
        PartitionFault::NotLeader
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirs::moves_test::TestNode;
    use crate::testkit::leader;
    use barnabas_base::{NodeId, PartitionEpoch};
    use barnabas_log::config::LogConfig;
    use barnabas_log::testkit::{batch, client_append, producer_batch, tiered};
    use barnabas_metadata::image::brokers::Brokers;
    use barnabas_os::sim_disk::{self, Lack};
    use barnabas_os::testkit::TempDir;

    const ME: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);

    /// The leader in epoch 0 of a tiered partition without records.
    fn empty(dir: &TempDir) -> Arc<Partition> {
        leader(dir, tiered())
    }

    fn starting_with(dir: &TempDir, records: &Bytes) -> Arc<Partition> {
        let partition = empty(dir);
        let appended = partition.with_log(|log| log.append(records, client_append(0)));
        appended.unwrap();
        partition
    }

    /// A clean election of this node, which has the only one of two replicas that is in sync.
    fn election(epoch: i32) -> topics::Partition {
        topics::Partition {
            replicas: vec![ME, OTHER],
            directories: Vec::new(),
            isr: vec![ME],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            removing: Vec::new(),
            adding: Vec::new(),
            leader: ME,
            recovery: LeaderRecovery::Recovered,
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            unclean_elections: Box::default(),
        }
    }

    #[test]
    fn an_empty_log_is_held_only_if_it_is_tiered_and_begins_to_lead() {
        let untiered_dir = TempDir::in_memory();
        let untiered = leader(&untiered_dir, LogConfig::default());
        assert!(!untiered.hold_if_incomplete(&election(1), false));

        let dir = TempDir::in_memory();
        let partition = empty(&dir);
        let mut of_other = election(1);
        of_other.leader = OTHER;
        assert!(!partition.hold_if_incomplete(&of_other, false));
        assert!(!partition.hold_if_incomplete(&election(0), false));
        assert_eq!(partition.hold.epoch(), None);
        assert!(partition.hold_if_incomplete(&election(1), false));
        assert_eq!(partition.hold.epoch(), Some(LeaderEpoch(1)));
        assert!(!partition.is_held_for_rebuild());
    }

    #[test]
    fn a_log_with_records_is_held_after_an_unclean_election_among_several_replicas() {
        let dir = TempDir::in_memory();
        let partition = starting_with(&dir, &batch(3, 10));
        let mut next = election(1);
        assert!(!partition.hold_if_incomplete(&next, false));
        next.recovery = LeaderRecovery::Recovering;
        assert!(partition.hold_if_incomplete(&next, false));
        next.replicas = vec![ME];
        assert!(!partition.hold_if_incomplete(&next, false));
    }

    #[test]
    fn a_crashed_replica_is_held_if_it_is_elected_alone_in_a_partition_without_a_leader() {
        let dir = TempDir::in_memory();
        let partition = starting_with(&dir, &batch(3, 10));
        let mut next = election(2);
        assert!(!partition.hold_if_incomplete(&next, true));

        let leaderless = LeaderAndIsr {
            leader: NO_LEADER,
            leader_epoch: LeaderEpoch(1),
            ..LeaderAndIsr::unknown()
        };
        let applied = partition.set_leader_and_isr(leaderless, &Brokers::default());
        applied.unwrap();
        assert!(!partition.hold_if_incomplete(&next, false));
        assert!(partition.hold_if_incomplete(&next, true));
        next.isr.push(OTHER);
        assert!(!partition.hold_if_incomplete(&next, true));
    }

    #[test]
    fn a_log_is_held_if_its_open_transaction_began_in_the_remote_part() {
        let dir = TempDir::in_memory();
        let partition = starting_with(&dir, &producer_batch(7).transactional().records(3));
        assert!(!partition.hold_if_incomplete(&election(1), false));
        partition.with_log(|log| {
            log.roll(3, 0).unwrap();
            log.flush_now().unwrap();
            let copied = log.delete_copied_segments(3, Some(LeaderEpoch(0)));
            copied.unwrap().remove().unwrap();
        });
        assert!(partition.hold_if_incomplete(&election(1), false));
    }

    #[test]
    fn a_complete_log_is_held_after_a_rebuild_of_the_quorum() {
        let dir = TempDir::in_memory();
        let partition = starting_with(&dir, &batch(3, 10));
        assert!(partition.hold_if_incomplete(&election(LeaderEpoch::REBUILD_GAP), false));
        assert!(partition.is_held_for_rebuild());
    }

    /// A node whose partition has three records, and is held in epoch 0.
    fn held_node(dir: &TempDir) -> TestNode {
        let node = TestNode::start_on(&[dir.path().to_owned()], None, 0);
        node.append(3);
        node.partition().hold(LeaderEpoch(0));
        node
    }

    /// Continues the held log behind remote segments that end at offset 10.
    fn continue_at_ten(node: &TestNode) -> Result<(), PartitionFault> {
        let held = node.partition();
        let position = FollowerPosition {
            leader_epoch: LeaderEpoch(0),
            log_start_offset: 0,
            log_end_offset: node.end(),
            last_epoch: held.reader().epoch_at(node.end() - 1),
            bytes_max: 0,
        };
        let mut history = History {
            log_start: 0,
            end_offset: 10,
            epochs: vec![(0, 0)],
            producers: Vec::new(),
        };
        // This encodes a valid snapshot without producers.
        history.forget_producers();
        let truncation = Truncation::BehindRemotePart(Arc::new(history));
        node.manager.replace_held_log(&held, &position, &truncation)
    }

    #[test]
    fn a_held_log_that_a_full_disk_has_left_short_is_continued_by_the_next_attempt() {
        let dir = TempDir::in_memory();
        let node = held_node(&dir);
        sim_disk::start_recording_in(dir.path()).unwrap();
        sim_disk::set_lack(Some(Lack::Space));
        let continued = continue_at_ten(&node);
        sim_disk::stop_recording();
        assert!(matches!(continued, Err(PartitionFault::NotLeader)));
        assert_eq!(node.end(), 0);

        continue_at_ten(&node).unwrap();
        assert_eq!(node.end(), 10);
    }

    #[test]
    fn a_held_log_keeps_its_records_while_descriptors_are_lacking() {
        let dir = TempDir::in_memory();
        let node = held_node(&dir);
        sim_disk::start_recording_in(dir.path()).unwrap();
        sim_disk::set_lack(Some(Lack::Descriptors { opens_left: 0 }));
        let continued = continue_at_ten(&node);
        sim_disk::stop_recording();
        assert!(matches!(continued, Err(PartitionFault::Write(it)) if it.is_transient()));
        assert_eq!(node.end(), 3);

        continue_at_ten(&node).unwrap();
        assert_eq!(node.end(), 10);
    }
}
