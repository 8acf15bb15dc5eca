//! A partition that has a replica on this node: its leader and ISR, log, high watermark and waiting
//! requests.
//!
//! Readers get offsets and metadata without waiting for an append: only appends take the lock of
//! the log. [`Leadership`] makes the decisions about replication, which this file carries out.

use std::ops::Deref;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU8, AtomicUsize, Ordering, fence};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard, RecursiveRwLock};
use tokio::sync::Notify;

use super::compaction_lock::CompactionLock;
use super::copy_times::CopyTimes;
use super::follower_progress::FollowerFetch;
use super::isr::LeaderAndIsr;
use super::leadership::{Effects, Leadership, LogEnd};
use super::parked_fetch::Parking;
use super::replica_move::ReplicaMove;
use super::wait_list::WaitList;
use super::withdrawal::Withdrawal;
use crate::background_work::BackgroundWork;
use crate::fault::PartitionFault;
use crate::leader_ends::{LeaderEnd, Slot};
use crate::replication::held_leaders::Hold;
use crate::traffic::TrafficCounters;
use barnabas_base::invariant::Invariant;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, TopicId, TopicPartition};
use barnabas_log::dirs::LogHandle;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_log::fault::Fault;
use barnabas_log::log::Log;
use barnabas_log::read::LogReader;
use barnabas_metadata::image::brokers::{Brokers, LOST};
use barnabas_os::clock;

/// The offset up to which a fetch returns records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchIsolation {
    /// Up to the log end offset, for followers.
    LogEnd,
    /// Up to the high watermark, for consumers with `read_uncommitted`.
    HighWatermark,
    /// Up to the last stable offset, for consumers with `read_committed`.
    TxnCommitted,
}

/// The offsets of a partition, read at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOffsetSnapshot {
    pub log_start_offset: i64,
    pub last_stable_offset: i64,
    pub high_watermark: i64,
    pub log_end_offset: i64,
}

impl LogOffsetSnapshot {
    /// The offset after the last record that a fetch with this isolation may return.
    pub fn end_offset(&self, isolation: FetchIsolation) -> i64 {
        match isolation {
            FetchIsolation::LogEnd => self.log_end_offset,
            FetchIsolation::HighWatermark => self.high_watermark,
            FetchIsolation::TxnCommitted => self.last_stable_offset,
        }
    }
}

/// Why a partition was removed from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    TopicDeleted,
    /// A reassignment moved the replica to another node.
    Reassigned,
}

/// The flushes that a partition still has to do.
#[derive(Debug, Default)]
pub(crate) struct Durability {
    /// Records below this offset must be flushed before they are acknowledged.
    pub(crate) required_end_offset: AtomicI64,
    pub(crate) bytes_since_write_behind: AtomicUsize,
    /// Whether the timer for `flush.ms` is running.
    pub(super) is_flush_scheduled: AtomicBool,
    /// Whether a task waits for its turn to flush.
    pub(super) is_flush_queued: AtomicBool,
    /// Whether a sync has failed. The maintenance takes the partition offline a moment later.
    pub(super) has_failed: AtomicBool,
    /// Held while a flush for waiting requests is running.
    pub(super) flush_lock: tokio::sync::Mutex<()>,
    /// Held during `flush_with`, so that its syncs do not overlap. It is taken before the log's lock.
    pub(super) sync_lock: Mutex<()>,
    /// Signals the end of each successful flush.
    pub(super) flushed: Notify,
}

/// A partition that has a replica on this node.
pub struct Partition {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub local_node: NodeId,
    pub(super) dir: RecursiveRwLock<Arc<LogDir>>,
    /// The log directory that the metadata names for this replica.
    assigned_dir: Mutex<Option<DirectoryId>>,
    is_eligible_copy: AtomicBool,
    /// Held during a change of the role, a truncation, the start of a move and the removal. This
    /// lock is taken before that of `current_move`.
    pub(crate) transition: Mutex<()>,
    /// The newest leader epoch in the metadata, if a hanging disk has delayed the change of the
    /// role.
    announced_epoch: AtomicI32,
    /// Keeps a new leader from serving requests until its log has been compared with remote
    /// storage.
    pub(crate) hold: Hold,
    /// Only a compacted partition into which a mirror writes has these.
    pub(super) copy_times: Mutex<Option<Box<CopyTimes>>>,
    /// Whether this replica has been in the ISR of a leader since the start of the process.
    pub(crate) was_in_sync: AtomicBool,
    /// The current move to another log directory. This lock is taken before the lock of `log`.
    pub(crate) current_move: Mutex<Option<Arc<ReplicaMove>>>,
    reader: LogReader,
    pub(crate) log: Arc<Mutex<Log>>,
    /// This lock is taken after the lock of `log`, and never held during I/O.
    leadership: Mutex<Leadership>,
    /// A copy of the high watermark in `leadership`, for readers.
    high_watermark: AtomicI64,
    /// The end of the committed records for the next process. It exists once this node has led.
    leader_end: OnceLock<Slot>,
    /// The high watermark in the last response that this replica fetched.
    pub(crate) leader_high_watermark: AtomicI64,
    /// The records that were last copied to a `-stray` directory. If their truncation has to be
    /// repeated, they are not copied again.
    pub(crate) saved_tail: Mutex<Option<Box<SavedTail>>>,
    pub(super) waiters: Arc<WaitList>,
    log_end_waiters: Arc<WaitList>,
    role_changed: Notify,
    removal: OnceLock<Removal>,
    pub(super) is_offline: AtomicBool,
    /// Whether the replica has violated an invariant, and is offline until the node restarts.
    pub(super) has_violation: AtomicBool,
    pub(crate) background: Arc<BackgroundWork>,
    /// Whether the partition is already queued for the next retention or compaction round.
    pub(crate) is_cleanup_queued: AtomicBool,
    /// Whether the expiry of producer state is scheduled.
    pub(crate) is_producer_expiry_scheduled: AtomicBool,
    /// Whether the partition is queued for the next check of open transactions.
    pub(crate) is_transaction_watched: AtomicBool,
    /// Whether the partition is excluded from compaction because its log could not be read.
    pub(crate) is_uncleanable: AtomicBool,
    /// The number of compressed batches that go straight to another thread, before the next one is
    /// tried on the thread of its connection.
    pub(super) validations_to_skip: AtomicU8,
    pub(crate) durability: Durability,
    pub(crate) compaction: CompactionLock,
    /// Whether the replica reports its directory as lost, to leave the ISR while it cannot write.
    pub(crate) withdrawal: Mutex<Withdrawal>,
    pub traffic: TrafficCounters,
    /// Whether the replica is throttled as a leader, and as a follower.
    pub(super) is_throttled: [AtomicBool; 2],
}

/// Records at the end of a log. The leader epoch of the last one distinguishes them from other
/// records that later get the same offsets.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SavedTail {
    pub(crate) offsets: Range<i64>,
    pub(crate) last_epoch: LeaderEpoch,
}

impl Partition {
    /// Creates a partition with an open log. It serves no requests until it gets a leader and ISR.
    pub(crate) fn new(
        topic_id: TopicId,
        node: NodeId,
        name: TopicPartition,
        log: LogHandle,
        background: Arc<BackgroundWork>,
    ) -> Self {
        let reader = log.reader;
        let start = reader.local_start().0;
        let end = reader.log_end_offset();

        // The checkpoint is written only now and then, so it can lie below records that were
        // deleted since. After a power loss it can also lie beyond the end of the log.
        let high_watermark = log.dir.high_watermark(&name).clamp(start, end);
        Self {
            name,
            topic_id,
            local_node: node,
            reader,
            log: log.log,
            dir: RecursiveRwLock::new(log.dir),
            is_eligible_copy: AtomicBool::new(false),
            assigned_dir: Mutex::default(),
            transition: Mutex::default(),
            announced_epoch: AtomicI32::new(i32::MIN),
            hold: Hold::default(),
            copy_times: Mutex::new(None),
            was_in_sync: AtomicBool::new(false),
            current_move: Mutex::default(),
            leadership: Mutex::new(Leadership::new(node, high_watermark)),
            high_watermark: AtomicI64::new(high_watermark),
            leader_end: OnceLock::new(),
            leader_high_watermark: AtomicI64::new(0),
            saved_tail: Mutex::default(),
            waiters: Arc::default(),
            log_end_waiters: Arc::default(),
            role_changed: Notify::new(),
            removal: OnceLock::new(),
            is_offline: AtomicBool::new(false),
            has_violation: AtomicBool::new(false),
            background,
            is_cleanup_queued: AtomicBool::new(false),
            is_producer_expiry_scheduled: AtomicBool::new(false),
            is_transaction_watched: AtomicBool::new(false),
            is_uncleanable: AtomicBool::new(false),
            validations_to_skip: AtomicU8::new(0),
            durability: Durability::default(),
            compaction: CompactionLock::default(),
            withdrawal: Mutex::default(),
            traffic: TrafficCounters::default(),
            is_throttled: Default::default(),
        }
    }

    pub fn leader_and_isr(&self) -> Arc<LeaderAndIsr> {
        self.leadership().state().clone()
    }

    /// Locks the replication state for a query. Changes go through [`Self::handle_event`].
    pub(crate) fn leadership(&self) -> impl Deref<Target = Leadership> {
        self.leadership.lock()
    }

    pub fn dir(&self) -> Arc<LogDir> {
        // An inline append calls this while it already holds a read lock. A plain `read` could
        // deadlock there if a writer were waiting.
        self.dir.read().clone()
    }

    /// Changes the log directory after a move. The caller holds the lock of the log.
    pub(crate) fn set_dir(&self, dir: Arc<LogDir>) {
        *self.dir.write() = dir;
    }

    /// The log directory that the metadata names for this replica.
    pub(crate) fn assigned_dir(&self) -> Option<DirectoryId> {
        *self.assigned_dir.lock()
    }

    pub(crate) fn set_assigned_dir(&self, dir: Option<DirectoryId>, has_leader: bool) {
        let before = std::mem::replace(&mut *self.assigned_dir.lock(), dir);
        if before == Some(LOST) && dir != before && !has_leader {
            // This replica has withdrawn and is back, but the partition has no leader. The
            // controller elects it only at a further report (see `Withdrawal::needs_election`).
            self.withdrawal.lock().needs_election = true;
            self.background.dir_assignments.insert(self.key());
        }
    }

    /// Ends the role of any earlier epoch at once. A hanging disk can delay the change to the role
    /// of `epoch`, and the replica must not go on serving as the leader in that time.
    pub(crate) fn announce_epoch(&self, epoch: LeaderEpoch) {
        if self.announced_epoch.fetch_max(epoch.0, Ordering::SeqCst) < epoch.0 {
            self.wake_all();
        }
    }

    /// Whether the metadata has a newer leader epoch than `role`, which a hanging disk has kept
    /// this replica from applying.
    pub(crate) fn is_outdated(&self, role: &LeaderAndIsr) -> bool {
        role.leader_epoch.0 < self.announced_epoch.load(Ordering::SeqCst)
    }

    /// Whether the log replaces a lost one, and must not be elected in its place (see `lost_logs`).
    pub(crate) fn is_eligible_copy(&self) -> bool {
        self.is_eligible_copy.load(Ordering::Acquire)
    }

    pub(crate) fn set_eligible_copy(&self, is_copy: bool) {
        self.is_eligible_copy.store(is_copy, Ordering::Release);
    }

    /// Read access to the log, which does not take the lock of the log.
    pub fn reader(&self) -> &LogReader {
        &self.reader
    }

    /// The requests that wait for the high watermark or a change of the partition's state.
    pub fn waiters(&self) -> &Arc<WaitList> {
        &self.waiters
    }

    /// The requests that wait for an append or a change of the partition's state.
    pub fn log_end_waiters(&self) -> &Arc<WaitList> {
        &self.log_end_waiters
    }

    pub fn wake_all(&self) {
        // The caller has just changed the state, perhaps with a mere release store, and `wake_all`
        // skips a list that looks empty. The fence orders the two. So a request that registers
        // meanwhile either sees the change in its own check, or is found in the list.
        fence(Ordering::SeqCst);
        self.waiters.wake_all();
        self.log_end_waiters.wake_all();
        self.role_changed.notify_waiters();
    }

    /// Waits until this node no longer serves the partition as its leader in `epoch`.
    pub async fn wait_for_end_of_epoch(&self, epoch: LeaderEpoch) {
        loop {
            let changed = self.role_changed.notified();
            if self.check_leader(epoch.0).is_err() {
                return;
            }
            changed.await;
        }
    }

    /// Waits until `deadline` for metadata that makes this node the leader, if such is likely.
    pub async fn wait_for_election(&self, deadline: Instant) {
        while clock::now() < deadline {
            let changed = self.role_changed.notified();
            if self.held_epoch().is_none() && !self.leadership().may_have_been_elected() {
                return;
            }
            tokio::select! {
                biased;
                () = changed => {}
                () = clock::sleep_until(deadline) => return,
            }
        }
    }

    /// The number of offsets that a follower has not fetched yet; `None` unless this node leads.
    pub fn follower_lag(&self, follower: NodeId) -> Option<i64> {
        let fetched = self.leadership().follower_end_offset(follower)?;
        let start = fetched.max(self.reader.local_start().0);
        Some((self.reader.log_end_offset() - start).max(0))
    }

    pub fn offsets(&self) -> LogOffsetSnapshot {
        // The high watermark is read first. The log end and the open transactions are published
        // before it rises, so the values read afterwards cover all records below it.
        let high_watermark = self.high_watermark.load(Ordering::Acquire);
        LogOffsetSnapshot {
            log_start_offset: self.reader.log_start_offset(),
            last_stable_offset: self.reader.last_stable_offset(high_watermark),
            high_watermark,
            log_end_offset: self.reader.log_end_offset(),
        }
    }

    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Whether the records below `end_offset` that this node had as the leader in `epoch` are
    /// committed. The high watermark alone is no proof: as a follower, it may have replaced them.
    pub fn is_committed(
        &self,
        end_offset: i64,
        epoch: LeaderEpoch,
    ) -> Result<bool, PartitionFault> {
        // The lock is taken before the check. If a high watermark violates an invariant,
        // `carry_out` takes the partition offline while it holds this lock, so no records are
        // acknowledged on the strength of that value.
        let leadership = self.leadership();
        self.check_online()?;
        if self.is_outdated(leadership.state()) {
            Err(PartitionFault::NotLeader)
        } else {
            leadership.is_committed(end_offset, epoch)
        }
    }

    /// Whether the previous leader may have reported a greater high watermark (KIP-207).
    pub fn is_high_watermark_behind(&self) -> bool {
        self.leadership().is_high_watermark_behind()
    }

    /// The smallest log start offset of all live replicas, which only the leader has.
    pub fn low_watermark(&self) -> Result<i64, PartitionFault> {
        self.check_online()?;
        self.leadership()
            .low_watermark(self.reader.log_start_offset())
    }

    /// Records the position of a follower, which was compared with the log in `epoch`.
    pub fn record_follower_fetch(
        &self,
        fetch: &FollowerFetch,
        epoch: LeaderEpoch,
    ) -> Result<(), PartitionFault> {
        let mut leadership = self.leadership.lock();
        let effects = leadership.fetched(fetch, epoch, self.log_end())?;
        self.carry_out(effects, leadership);
        Ok(())
    }

    /// Lets each further request of a follower's session count as a repetition of `fetch`. Returns
    /// false unless that fetch is the follower's recorded position.
    pub(super) fn park_follower(&self, fetch: &FollowerFetch, parking: &Parking) -> bool {
        self.leadership.lock().park_follower(fetch, parking)
    }

    /// Changes the replication state and carries out the effects.
    pub(crate) fn handle_event(&self, event: impl FnOnce(&mut Leadership, LogEnd) -> Effects) {
        let mut leadership = self.leadership.lock();

        // The log end is read after the lock is taken. Events of concurrent appends therefore see
        // it in rising order, whichever of them gets the lock first.
        let effects = event(&mut leadership, self.log_end());
        self.carry_out(effects, leadership);
    }

    fn log_end(&self) -> LogEnd {
        LogEnd {
            visible_offset: self.visible_end_offset(),
            start_offset: self.reader.log_start_offset(),
            offset: self.reader.log_end_offset(),
        }
    }

    /// Publishes the high watermark after an event, releases the lock, and then wakes requests and
    /// queues the background work that `effects` calls for.
    fn carry_out(&self, effects: Effects, mut leadership: MutexGuard<'_, Leadership>) {
        let high_watermark = leadership.high_watermark();
        // Only a leader's high watermark is checked. That of a follower falls with a truncation, and
        // so does that of a leader which is held, and has served nobody in its epoch.
        if effects.high_watermark_moved
            && leadership.is_leading()
            && self.hold.epoch() != Some(leadership.state().leader_epoch)
            && let Err(violation) = self.check_commit(high_watermark)
        {
            self.stop(violation);
        }
        if self.has_violation() {
            return;
        }

        // The end in shared memory rises before readers see the new high watermark, and before the
        // lock is released for waiting producers. After a kill, it therefore covers every record
        // that was committed (see `leader_ends`).
        if effects.high_watermark_moved
            && leadership.is_leading()
            && let Some(slot) = self.leader_end.get()
        {
            slot.raise(high_watermark);
        }
        let has_first_commit = effects.high_watermark_moved
            && self.high_watermark() == 0
            && leadership.state().replicas.len() > 1;

        // The copy is stored while the lock is held, so that two events cannot store their values
        // in the wrong order.
        self.high_watermark.store(high_watermark, Ordering::Release);
        let needs_lag_check = leadership.begin_lag_watch(self.reader.log_end_offset());
        drop(leadership);
        if needs_lag_check {
            self.background.lag_checks.insert(self.key());
        }
        if has_first_commit {
            // If somebody removes the files of this log, only a checkpointed offset above 0 shows
            // that it had records. So the first commit does not wait for the periodic checkpoint.
            self.background.request_high_watermark_checkpoint();
        }
        if effects.high_watermark_moved
            || effects.low_watermark_may_have_moved
            || effects.log_verified
        {
            self.waiters.wake_all();
        }
        if effects.high_watermark_moved {
            self.reader.forget_replicated_txns(high_watermark);
            self.background.request_checkpoint();
            self.queue_for_cleanup();
        }
        if effects.proposed {
            self.background.isr_proposals.insert(self.key());
        }
    }

    /// Applies the partition's registration. The new role also applies after a fault: the first
    /// append then stores the leader epoch.
    pub(crate) fn set_leader_and_isr(
        &self,
        new: LeaderAndIsr,
        brokers: &Brokers,
    ) -> Result<(), Fault> {
        let old = self.leader_and_isr();
        if (new.leader, new.leader_epoch) == (old.leader, old.leader_epoch) {
            // A change of the ISR must not wait for a write that hangs.
            self.handle_event(|it, end| it.apply_metadata(new, brokers, end, clock::now()));
            self.wake_all();
            return Ok(());
        }
        let transition = self.transition.lock();
        // The log stays locked for both changes, so that appends see one leader epoch everywhere.
        let mut log = self.log.lock();
        let end = log.log_end_offset();
        let started = if new.leader == self.local_node && !self.is_offline() {
            let is_elected =
                new.leader_epoch > LeaderEpoch(0) && new.replicas.len().max(old.replicas.len()) > 1;
            if is_elected && old.leader != new.leader {
                log.record_takeover(clock::wall_ms());
            }
            // An earlier leader may have committed all these records.
            self.store_leader_end(LeaderEnd::of_leader(new.leader_epoch, end));
            log.start_leader_epoch(new.leader_epoch, end)
        } else {
            Ok(())
        };

        // The first fetch of a follower acknowledges all records in its log, including those that a
        // recovery has found in the page cache. With `flush.messages`, they must be synced first.
        self.require_flush_of_hidden_records();
        self.handle_event(|it, end| it.apply_metadata(new, brokers, end, clock::now()));
        drop((log, transition));
        if self.visible_end_offset() < self.reader.log_end_offset() {
            // Records that were recovered after a crash are flushed now, because no produce request
            // will.
            self.flush_in_background();
        }
        self.watch_open_transaction();
        self.wake_all();
        started
    }

    /// Stores the end of the committed records in shared memory, if the node has any. With it, the
    /// next process can prove that a crash has taken no records (see `leader_ends.rs`).
    pub(crate) fn store_leader_end(&self, end: LeaderEnd) {
        if self.leader_end.get().is_none()
            && let Some(slot) = self.background.leader_ends.new_slot()
        {
            self.leader_end.get_or_init(|| slot);
        }
        if let Some(slot) = self.leader_end.get() {
            slot.store(self.key(), end);
        }
    }

    /// Marks the partition as removed from this node. All waiting and later requests are refused.
    pub(crate) fn mark_removed(&self, removal: Removal) {
        // Only the first reason counts.
        let _ = self.removal.set(removal);
        self.wake_all();
    }

    pub fn is_removed(&self) -> bool {
        self.removal.get().is_some()
    }

    /// Marks the partition as offline and closes its files, so that a failed disk can be unmounted.
    pub(crate) fn mark_offline(&self) {
        self.is_offline.store(true, Ordering::Release);
        self.background.offline_count.fetch_add(1, Ordering::AcqRel);
        self.wake_all();
        self.reader.close_files();
    }

    /// Whether the partition is offline because its log or its log directory failed.
    pub fn is_offline(&self) -> bool {
        self.is_offline.load(Ordering::Acquire)
    }

    /// Fails if the replica is offline or removed.
    pub(crate) fn check_online(&self) -> Result<(), PartitionFault> {
        match self.removal.get() {
            Some(Removal::TopicDeleted) => Err(PartitionFault::Deleted),
            Some(Removal::Reassigned) => Err(PartitionFault::NoReplica),
            None if self.is_offline() => Err(PartitionFault::Offline),
            None => Ok(()),
        }
    }

    /// Fails if this node is not the leader in the expected epoch; -1 matches any epoch.
    pub fn check_leader(&self, expected_epoch: i32) -> Result<Arc<LeaderAndIsr>, PartitionFault> {
        let role = self.check_leader_epoch(expected_epoch)?;
        if role.leader == self.local_node {
            Ok(role)
        } else {
            Err(PartitionFault::NotLeader)
        }
    }

    /// Fails if the replica is offline or removed, or its epoch is not the expected one; -1 matches
    /// any.
    pub fn check_leader_epoch(
        &self,
        expected_epoch: i32,
    ) -> Result<Arc<LeaderAndIsr>, PartitionFault> {
        self.check_online()?;
        let role = self.leader_and_isr();
        let is_held = self.hold.epoch() == Some(role.leader_epoch);
        match expected_epoch {
            _ if is_held || self.is_outdated(&role) => Err(PartitionFault::NotLeader),
            epoch if epoch < 0 || epoch == role.leader_epoch.0 => Ok(role),
            epoch if epoch < role.leader_epoch.0 => Err(PartitionFault::FencedLeaderEpoch),
            _ => Err(PartitionFault::UnknownLeaderEpoch),
        }
    }

    /// Deletes the leader's records before `offset`, or all committed records if it is -1. Returns
    /// `offset`, or the high watermark in place of -1.
    pub async fn delete_records(self: &Arc<Self>, offset: i64) -> Result<i64, PartitionFault> {
        let this = self.clone();
        self.run_blocking_write(move || this.delete_records_locked(offset))
            .await?
    }

    fn delete_records_locked(&self, offset: i64) -> Result<i64, PartitionFault> {
        self.flush_before_pruning()?;
        self.write_locked(|log| {
            // The role is checked while the log is locked, so it cannot change before the deletion.
            if self.check_leader(-1)?.is_mirrored() {
                return Err(PartitionFault::Mirrored);
            }
            let high_watermark = self.high_watermark();
            let offset = if offset == -1 { high_watermark } else { offset };
            if !(0..=high_watermark).contains(&offset) {
                return Err(PartitionFault::OffsetOutOfRange);
            }
            self.raise_log_start(log, offset).map(|()| offset)
        })?
    }

    /// Raises the log start offset and deletes the segments below it. Blocks on disk I/O.
    pub(crate) fn raise_log_start(
        &self,
        mut log: MutexGuard<'_, Log>,
        offset: i64,
    ) -> Result<(), PartitionFault> {
        Invariant::LogStartCommitted
            .check_order(offset, self.high_watermark())
            .map_err(|violation| self.stop(violation))?;
        let failed = |fault| {
            // The log start offset rises before the files change.
            self.wake_all();
            self.write_failed(fault)
        };
        if !log.advance_log_start_offset(offset).map_err(failed)? {
            return Ok(());
        }

        // While a backup needs the segments, the records become invisible but their files stay.
        // Retention deletes them later.
        let is_pinned = self.is_pinned();
        let deleted_files = log
            .delete_segments_below(if is_pinned { 0 } else { offset })
            .map_err(failed)?;
        drop(log);
        if is_pinned {
            self.queue_for_cleanup();
        }
        self.background.request_checkpoint();
        if !deleted_files.is_empty() {
            self.delete_files_later(deleted_files);
        }
        self.wake_all();
        Ok(())
    }

    /// Reports a failed write and returns the fault for the caller.
    pub(crate) fn write_failed(&self, fault: Fault) -> PartitionFault {
        self.report_fault(&fault);
        if fault.is_disk_full() {
            let node = self.local_node;
            let state = self.leader_and_isr();
            let is_all_committed = self.high_watermark() == self.reader.log_end_offset();
            let withdraws =
                self.withdrawal
                    .lock()
                    .disk_full(node, &state, is_all_committed, clock::now());
            if withdraws {
                self.background.dir_assignments.insert(self.key());
            }
        }
        PartitionFault::write(fault)
    }

    /// Reports a fault of the log, unless the partition was removed and its files may be missing.
    pub(crate) fn report_fault(&self, fault: &Fault) {
        if let Fault::Invariant { source, .. } = fault {
            self.stop(*source);
        } else if !self.is_removed() {
            self.background.report_fault(&self.name, fault);
        }
    }
}
