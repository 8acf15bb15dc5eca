//! The state of the producers of one log, for idempotence and transactions: the last sequences, the
//! open transactions and the last stable offset
//! (org.apache.kafka.storage.internals.log.ProducerStateManager, KIP-98, KIP-890).
//!
//! ```text
//!            transactional batch                        marker
//! no transaction ───────────────> open (first offset) ────────> completed: in the index if aborted
//!       ^  other batches                │ more batches              │
//!       └───────────────────────────────┴───────────────────────────┘
//! ```
//!
//! A batch is first checked, then written, and then applied to this state.
//!
//! - [`snapshot`]: the file that stores the state at an offset
//! - [`takeover`]: unknown producers at a new leader
//! - `log/rebuild_producers.rs`: restores the state from a snapshot and the batches after it

pub mod snapshot;
pub(crate) mod takeover;

use std::collections::{BTreeMap, HashMap};

use super::index::txn_index::AbortedTxn;
use super::rejection::ProducerFault;
use barnabas_base::FastMap;
use barnabas_protocol::records::batch::BatchHeader;
use snapshot::StoredProducer;

/// The memory that a partition needs for a producer, with its share of a growing table and a
/// snapshot.
pub const PRODUCER_BYTES: usize = 1 << 10;

/// The number of batches kept for each producer to recognize retries.
const BATCHES_TO_RETAIN: usize = 5;
/// The batches from before a change of the leader are forgotten after this many offsets. Sequence
/// numbers wrap around after 2^31 records, and a new batch must not be taken for a retry of one of
/// these.
const FORMER_BATCHES_OFFSETS: i64 = 1 << 28;
/// The sequence of a producer without batches.
const NO_SEQUENCE: i32 = -1;
/// The epoch of a producer that is not known yet.
const NO_EPOCH: i16 = -1;

/// The sequences and offsets of a batch, to recognize a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerBatch {
    pub(crate) first_sequence: i32,
    pub(crate) last_sequence: i32,
    pub(crate) first_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) timestamp: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Producer {
    /// The producer epoch of the last batch or marker.
    epoch: i16,
    /// The last batches, oldest first.
    batches: Vec<ProducerBatch>,
    /// The leader epoch of the last batch; `None` if that comes from a snapshot.
    leader_epoch: Option<i32>,
    /// The last batches before that leader epoch. Java's producer limits its requests for each
    /// broker, so it may send any number of batches to a new leader before it repeats these.
    former_batches: Box<[ProducerBatch]>,
    last_timestamp: i64,
    coordinator_epoch: i32,
    /// The first offset of the open transaction, if there is one.
    txn_first_offset: Option<i64>,
}

impl Producer {
    fn new(epoch: i16) -> Self {
        Self {
            epoch,
            // Most producers that a log remembers have written to it only once.
            batches: Vec::with_capacity(1),
            leader_epoch: None,
            former_batches: Box::default(),
            last_timestamp: -1,
            coordinator_epoch: -1,
            txn_first_offset: None,
        }
    }

    fn last_sequence(&self) -> i32 {
        self.batches
            .last()
            .map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    /// Whether the producer has an open transaction whose records are all below `end`.
    fn has_transaction_below(&self, end: i64) -> bool {
        self.txn_first_offset.is_some() && self.batches.last().is_none_or(|it| it.last_offset < end)
    }

    /// Sets the producer epoch. Sequence numbers restart in a new epoch, so the stored batches are
    /// dropped if it changes.
    fn set_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
            self.former_batches = Box::default();
        }
    }

    /// Saves the last batches as `former_batches` if `next` has another leader epoch, and drops the
    /// saved ones once `next` is far beyond them.
    fn update_former_batches(&mut self, next: &BatchHeader) {
        if self.leader_epoch != Some(next.partition_leader_epoch) {
            self.leader_epoch = Some(next.partition_leader_epoch);
            self.former_batches = self.batches.as_slice().into();
        }
        if let Some(last) = self.former_batches.last()
            && next.last_offset().saturating_sub(last.last_offset) > FORMER_BATCHES_OFFSETS
        {
            self.former_batches = Box::default();
        }
    }

    /// The time of the last activity; `None` during a transaction.
    fn idle_since(&self, aged: impl Aged) -> Option<i64> {
        let last = self.batches.last();
        let last = last.filter(|batch| batch.timestamp == self.last_timestamp);
        let is_idle = self.txn_first_offset.is_none();
        is_idle.then(|| aged(self.last_timestamp, last.map(|batch| batch.last_offset)))
    }
}

/// Moves a timestamp back by the later jumps of the clock. The arguments are the timestamp and, if
/// a client has chosen it, the offset of its record.
pub(crate) trait Aged: Fn(i64, Option<i64>) -> i64 + Copy {}

impl<F: Fn(i64, Option<i64>) -> i64 + Copy> Aged for F {}

/// The source of an append, which decides what is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// An append by a producer, whose batches are checked completely.
    Client,
    /// An append by a coordinator of this broker: transaction markers or its own records.
    Coordinator,
    /// An append by a follower, whose leader has checked the batches.
    Replication,
}

/// Identifies the verification of one transaction for this partition (KIP-890).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard(u64);

/// Whether the first batch of a transaction needs a verification that the transaction includes this
/// partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionVerification {
    NotRequired,
    /// A verification is required. The guard identifies the one that took place, if any.
    Required(Option<VerificationGuard>),
    /// The batch is a marker with the epoch of its producer's next transaction. If that one is
    /// already open, the marker is a delayed copy.
    EndsEarlierEpoch,
    /// The batch is a marker for the open transaction with this first offset, and for no other.
    EndsTransactionAt(i64),
    /// The batch is a marker for an open transaction whose records are all below this offset.
    EndsTransactionBelow(i64),
}

/// A transactional batch that is about to be appended.
#[derive(Clone, Copy, Debug)]
pub struct TransactionalWrite {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
}

/// A verification that was started and whose transaction has no batch here yet.
#[derive(Clone, Copy, Debug)]
struct Verification {
    guard: VerificationGuard,
    epoch: i16,
    /// The lowest base sequence among the batches that wait for this verification.
    lowest_sequence: i32,
    /// Whether the client increases its epoch with each transaction (transaction version 2).
    bumps_epoch: bool,
    timestamp: i64,
}

/// Whether a valid batch is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendDecision {
    Append,
    /// The batch is a retry and already in the log.
    Duplicate(ProducerBatch),
}

/// A transaction marker, which commits or aborts the transaction of its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EndTxnMarker {
    pub(crate) committed: bool,
    pub(crate) coordinator_epoch: i32,
}

/// A transaction that a marker has committed or aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedTxn {
    pub(crate) producer_id: i64,
    pub(crate) first_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) committed: bool,
    /// The last stable offset after this transaction was completed.
    pub(crate) last_stable_offset: i64,
}

impl CompletedTxn {
    /// The entry for the transaction index; `None` if the transaction was committed.
    pub(crate) fn to_aborted(self) -> Option<AbortedTxn> {
        (!self.committed).then_some(AbortedTxn {
            producer_id: self.producer_id,
            first_offset: self.first_offset,
            last_offset: self.last_offset,
            last_stable_offset: self.last_stable_offset,
        })
    }
}

/// The state of a producer, as DescribeProducers returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: i64,
    pub epoch: i16,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    pub coordinator_epoch: i32,
    pub txn_start_offset: Option<i64>,
}

/// A transaction that has no marker in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer_id: i64,
    pub start_offset: i64,
    /// The timestamp of its last batch.
    pub last_timestamp: i64,
}

/// What compaction must keep of a producer, so that its state can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastRecord {
    /// The last offset of its last batch; `None` if its last record is a transaction marker.
    pub(crate) data_offset: Option<i64>,
    pub(crate) epoch: i16,
}

/// The state of all producers of one log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Producers {
    by_id: FastMap<i64, Producer>,
    /// The producer ids of open transactions, by first offset.
    open_txns: BTreeMap<i64, i64>,
    /// The verifications that were started, by producer id.
    verifications: FastMap<i64, Verification>,
    /// The number for the next `VerificationGuard`.
    next_guard: u64,
    /// Samples of how far the log was committed, oldest first. They show how long a producer has
    /// been silent.
    checks: Vec<ProgressCheck>,
}

/// How far the log was committed at one time of the wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProgressCheck {
    pub(crate) time_ms: i64,
    pub(crate) committed_end: i64,
}

impl Producers {
    /// Restores the state of all producers from a snapshot. Producers idle since `deadline` are
    /// left out.
    pub(crate) fn load(stored: Vec<StoredProducer>, deadline: i64) -> Self {
        let mut producers = Self::default();
        for one in stored {
            let producer = from_stored(one);
            if producer
                .idle_since(|ms, _| ms)
                .is_some_and(|ms| ms <= deadline)
            {
                continue;
            }
            if let Some(first) = producer.txn_first_offset {
                producers.open_txns.insert(first, one.producer_id);
            }
            producers.by_id.insert(one.producer_id, producer);
        }
        producers
    }

    /// The state for a snapshot, ordered by producer id.
    pub(crate) fn stored_producers(&self) -> Vec<StoredProducer> {
        let mut stored: Vec<_> = self
            .by_id
            .iter()
            .map(|(id, producer)| to_stored(*id, producer))
            .collect();
        stored.sort_by_key(|producer| producer.producer_id);
        stored
    }

    /// Adds producers of another replica that are missing here and whose records all lie below
    /// `log_start`. A copy that begins at `log_start` does not contain these records.
    pub(crate) fn add_missing_producers(&mut self, others: &Self, log_start: i64) {
        for (id, producer) in &others.by_id {
            let is_below = producer
                .batches
                .last()
                .is_none_or(|last| last.last_offset < log_start);
            if !is_below || self.by_id.contains_key(id) {
                continue;
            }
            if let Some(first) = producer.txn_first_offset {
                self.open_txns.insert(first, *id);
            }
            self.by_id.insert(*id, producer.clone());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Restores the last batches of each producer. A snapshot contains only the last one; `recent`
    /// was built from the batches before the snapshot.
    pub(crate) fn restore_recent_batches(&mut self, recent: Self) {
        for (id, recent) in recent.by_id {
            // The longer list is used only if it ends with the same batch as the snapshot, which
            // shows that both describe the same state.
            if let Some(known) = self.by_id.get_mut(&id)
                && known.epoch == recent.epoch
                && known.batches.last() == recent.batches.last()
            {
                known.batches = recent.batches;
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// The first offset of the oldest open transaction.
    pub(crate) fn first_open_txn_offset(&self) -> Option<i64> {
        self.open_txns.first_key_value().map(|(first, _)| *first)
    }

    pub(crate) fn oldest_open_txn(&self) -> Option<OpenTransaction> {
        let (start_offset, producer_id) = self.open_txns.first_key_value()?;
        Some(OpenTransaction {
            producer_id: *producer_id,
            start_offset: *start_offset,
            last_timestamp: self.by_id.get(producer_id)?.last_timestamp,
        })
    }

    /// Whether the producer has an open transaction with this epoch in this partition.
    pub(crate) fn has_open_transaction(&self, producer_id: i64, epoch: i16) -> bool {
        self.by_id
            .get(&producer_id)
            .is_some_and(|one| one.txn_first_offset.is_some() && one.epoch == epoch)
    }

    /// The state of all producers, ordered by id.
    pub(crate) fn active_producers(&self) -> Vec<ActiveProducer> {
        let mut active = Vec::from_iter(self.by_id.keys().filter_map(|id| self.producer(*id)));
        active.sort_by_key(|producer| producer.producer_id);
        active
    }

    pub(crate) fn producer(&self, producer_id: i64) -> Option<ActiveProducer> {
        self.by_id.get(&producer_id).map(|producer| ActiveProducer {
            producer_id,
            epoch: producer.epoch,
            last_sequence: producer.last_sequence(),
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch,
            txn_start_offset: producer.txn_first_offset,
        })
    }

    /// The producers with a transaction that began below `offset`.
    pub(crate) fn open_below(&self, offset: i64) -> Vec<ActiveProducer> {
        let open = self.open_txns.range(..offset);
        open.filter_map(|(_, id)| self.producer(*id)).collect()
    }

    /// What compaction must keep of each producer.
    pub(crate) fn last_records(&self) -> HashMap<i64, LastRecord> {
        let last = |(id, producer): (&i64, &Producer)| {
            let last = LastRecord {
                data_offset: producer.batches.last().map(|batch| batch.last_offset),
                epoch: producer.epoch,
            };
            (*id, last)
        };
        self.by_id.iter().map(last).collect()
    }

    /// Removes producers and verifications that were idle since `deadline`.
    pub(crate) fn remove_idle_since(&mut self, deadline: i64, aged: impl Aged) {
        self.by_id
            .retain(|_, one| one.idle_since(aged).is_none_or(|ms| ms > deadline));
        self.verifications
            .retain(|_, one| aged(one.timestamp, None) > deadline);
        if self.by_id.len() < self.by_id.capacity() / 4 {
            self.by_id.shrink_to_fit();
        }
    }

    /// Stores a sample of how far the log is committed. Of the samples at or before `deadline`,
    /// only the newest is kept.
    pub(crate) fn record_check(&mut self, check: ProgressCheck, deadline: i64) {
        let old = self.checks.partition_point(|it| it.time_ms <= deadline);
        self.checks.drain(..old.saturating_sub(1));

        // About eight checks are kept for the whole period, however often this function is called.
        let spacing = (check.time_ms - deadline) / 8;
        if self
            .checks
            .last()
            .is_none_or(|it| it.time_ms + spacing <= check.time_ms)
        {
            self.checks.push(check);
        }
    }

    /// Removes the producers that have written nothing since `deadline`. The timestamp of a record
    /// proves nothing, since a client may copy old ones, so the offsets of earlier checks decide.
    pub(crate) fn remove_silent_since(&mut self, deadline: i64) {
        let old = self.checks.iter().take_while(|it| it.time_ms <= deadline);
        let below = old.last().map_or(i64::MIN, |it| it.committed_end);

        // `below` is an offset that was already committed at `deadline`. A producer whose last
        // batch lies below it is given the earliest possible time, and any other the latest.
        // Markers and verifications have no such offset, but their timestamps come from a broker.
        self.remove_idle_since(deadline, |broker_ms, offset: Option<i64>| match offset {
            Some(offset) if offset < below => i64::MIN,
            Some(_) => i64::MAX,
            None => broker_ms,
        });
    }

    /// The time of the last activity of the producer or verification that expires next.
    pub(crate) fn oldest_idle_timestamp(&self, aged: impl Aged) -> Option<i64> {
        let idle = self.by_id.values().filter_map(|one| one.idle_since(aged));
        let verifications = self.verifications.values();
        idle.chain(verifications.map(|one| aged(one.timestamp, None)))
            .min()
    }

    /// Starts to verify that a transaction includes this partition. Returns `None` if the producer
    /// has an open transaction here, which was verified before.
    pub(crate) fn begin_verification(
        &mut self,
        write: TransactionalWrite,
        bumps_epoch: bool,
        now_ms: i64,
    ) -> Option<VerificationGuard> {
        let id = write.producer_id;
        if self.has_open_transaction(id, write.producer_epoch) {
            return None;
        }

        // Batches that are verified at the same time share one guard. A marker removes the entry,
        // and the next verification gets a new guard. So a batch whose transaction has ended while
        // it was being verified is refused, and cannot open a transaction that would never end.
        let guard = VerificationGuard(self.next_guard);
        let entry = self.verifications.entry(id).or_insert(Verification {
            guard,
            epoch: write.producer_epoch,
            lowest_sequence: write.base_sequence,
            bumps_epoch,
            timestamp: now_ms,
        });
        if entry.guard == guard {
            self.next_guard += 1;
        }

        // Verifications can finish in another order than their batches arrived. The lowest sequence
        // is stored so that `check_sequence` can refuse a batch that would overtake an earlier one.
        if entry.epoch == write.producer_epoch {
            entry.lowest_sequence = entry.lowest_sequence.min(write.base_sequence);
        } else if entry.epoch < write.producer_epoch {
            entry.bumps_epoch = bumps_epoch;
            entry.epoch = write.producer_epoch;
            entry.lowest_sequence = write.base_sequence;
        }
        entry.timestamp = now_ms;
        Some(entry.guard)
    }

    /// Whether `guard` belongs to the current verification of the producer.
    pub(crate) fn is_verified(&self, producer_id: i64, guard: Option<VerificationGuard>) -> bool {
        let entry = self.verifications.get(&producer_id);
        entry.is_some_and(|entry| Some(entry.guard) == guard)
    }

    /// Checks the epoch, sequence and transaction of a batch.
    pub(crate) fn check_batch(
        &self,
        header: &BatchHeader,
        origin: AppendOrigin,
        proof: TransactionVerification,
    ) -> Result<AppendDecision, ProducerFault> {
        if origin == AppendOrigin::Replication {
            return Ok(AppendDecision::Append);
        }
        let check = ProducerCheck {
            header,
            known: self.by_id.get(&header.producer_id),
        };

        // A retry is recognized first. It would fail the check of its sequence, and perhaps that of
        // its transaction, although its batch is in the log.
        if origin == AppendOrigin::Client
            && let Some(batch) = check.find_duplicate()
        {
            return Ok(AppendDecision::Duplicate(batch));
        }
        check.epoch()?;
        self.check_verification(header, proof)?;
        if origin == AppendOrigin::Client {
            check.check_sequence(self.verifications.get(&header.producer_id))?;
        }
        check.check_transaction()?;
        Ok(AppendDecision::Append)
    }

    /// Whether [`Self::check_batch`] is certain to accept the non-transactional batch `header`
    /// after `previous` has been accepted and applied. `false` only means that this is not certain.
    pub(crate) fn accepts_after(&self, previous: &BatchHeader, header: &BatchHeader) -> bool {
        let id = header.producer_id;
        let known = self.by_id.get(&header.producer_id);
        (previous.producer_id, previous.producer_epoch) == (id, header.producer_epoch)
            && is_next_sequence(previous.last_sequence(), header.base_sequence)
            && !self.verifications.contains_key(&id)
            && ProducerCheck { header, known }.find_duplicate().is_none()
    }

    pub(crate) fn count(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn contains(&self, producer_id: i64) -> bool {
        self.by_id.contains_key(&producer_id)
    }

    /// Whether the log has the batch before this one, or this one itself; `None` for an unknown
    /// producer.
    pub(crate) fn has_predecessor_of(&self, header: &BatchHeader) -> Option<bool> {
        let known = self.by_id.get(&header.producer_id);
        let check = ProducerCheck { header, known };
        known.map(|_| check.is_next_batch() || check.find_duplicate().is_some())
    }

    /// Refuses a batch that would open a transaction without the verification that `proof` requires
    /// (KIP-890).
    fn check_verification(
        &self,
        header: &BatchHeader,
        proof: TransactionVerification,
    ) -> Result<(), ProducerFault> {
        let id = header.producer_id;
        let epoch = header.producer_epoch;
        let proven = match proof {
            TransactionVerification::NotRequired
            | TransactionVerification::EndsEarlierEpoch
            | TransactionVerification::EndsTransactionAt(_)
            | TransactionVerification::EndsTransactionBelow(_) => true,
            TransactionVerification::Required(guard) => {
                !header.is_transactional()
                    || self.has_open_transaction(id, epoch)
                    || self.is_verified(id, guard)
            }
        };
        proven
            .then_some(())
            .ok_or(ProducerFault::InvalidTransactionState)
    }

    /// Checks the epochs of a transaction marker.
    pub(crate) fn check_marker(
        &self,
        header: &BatchHeader,
        marker: EndTxnMarker,
        proof: TransactionVerification,
    ) -> Result<(), ProducerFault> {
        // With transaction version 2, a marker has the epoch of the producer's next transaction. If
        // a transaction with that epoch is already open, the marker is a delayed copy, and must not
        // end it. The highest epoch is an exception: it cannot be increased, so its marker has the
        // same epoch as its records.
        if proof == TransactionVerification::EndsEarlierEpoch
            && header.producer_epoch < i16::MAX
            && self.has_open_transaction(header.producer_id, header.producer_epoch)
        {
            return Err(ProducerFault::StaleEpoch);
        }

        // The sender of such a marker has looked at the log earlier. If the transaction that it saw
        // has ended since, the marker must not end a later one of the same producer.
        if let TransactionVerification::EndsTransactionAt(offset) = proof
            && self.open_txns.get(&offset) != Some(&header.producer_id)
        {
            return Err(ProducerFault::StaleEpoch);
        }
        let known = self.by_id.get(&header.producer_id);
        if let TransactionVerification::EndsTransactionBelow(end) = proof
            && !known.is_some_and(|it| it.has_transaction_below(end))
        {
            return Err(ProducerFault::StaleEpoch);
        }
        ProducerCheck { header, known }.epoch()?;
        let fenced = known.is_some_and(|one| one.coordinator_epoch > marker.coordinator_epoch);
        if fenced {
            return Err(ProducerFault::FencedCoordinator);
        }
        Ok(())
    }

    /// The transaction that a marker will complete, computed before the marker is written.
    pub(crate) fn transaction_completed_by(
        &self,
        header: &BatchHeader,
        marker: EndTxnMarker,
    ) -> Option<CompletedTxn> {
        let producer = self.by_id.get(&header.producer_id)?;
        let first_offset = producer.txn_first_offset?;

        // After this marker, the last stable offset is the start of the oldest other open
        // transaction, or the offset after the marker if there is none.
        let others = self.open_txns.keys().find(|first| **first != first_offset);
        let last_offset = header.base_offset;
        Some(CompletedTxn {
            producer_id: header.producer_id,
            first_offset,
            last_offset,
            committed: marker.committed,
            last_stable_offset: others.copied().unwrap_or(last_offset + 1),
        })
    }

    /// Updates the producer state with a batch that was written to the log.
    pub(crate) fn apply_batch(&mut self, header: &BatchHeader) {
        if !header.has_producer_id() {
            return;
        }
        let id = header.producer_id;
        let epoch = header.producer_epoch;
        let producer = self.by_id.entry(id).or_insert_with(|| Producer::new(epoch));
        producer.set_epoch(epoch);
        producer.update_former_batches(header);
        if producer.batches.len() == BATCHES_TO_RETAIN {
            producer.batches.remove(0);
        }
        producer.batches.push(ProducerBatch {
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            first_offset: header.base_offset,
            last_offset: header.last_offset(),
            timestamp: header.max_timestamp,
        });
        producer.last_timestamp = header.max_timestamp;
        if header.is_transactional() && producer.txn_first_offset.is_none() {
            producer.txn_first_offset = Some(header.base_offset);
            self.open_txns.insert(header.base_offset, id);
        }
        if header.is_transactional()
            && self
                .verifications
                .get(&id)
                .is_some_and(|it| it.epoch <= epoch)
        {
            self.verifications.remove(&id);
        }
    }

    /// Updates the producer state with a transaction marker that was written to the log. Returns
    /// the completed transaction, if it has records in this partition.
    pub(crate) fn apply_marker(
        &mut self,
        header: &BatchHeader,
        marker: EndTxnMarker,
    ) -> Option<CompletedTxn> {
        let completed = self.transaction_completed_by(header, marker);
        let id = header.producer_id;
        let epoch = header.producer_epoch;
        let producer = self.by_id.entry(id).or_insert_with(|| Producer::new(epoch));
        producer.set_epoch(epoch);
        producer.coordinator_epoch = marker.coordinator_epoch;
        producer.last_timestamp = header.max_timestamp;
        if let Some(first_offset) = producer.txn_first_offset.take() {
            self.open_txns.remove(&first_offset);
        }

        // The marker ends the verification of its transaction. With transaction version 2, a
        // verification with the marker's own epoch already belongs to the next transaction, and
        // stays.
        if self
            .verifications
            .get(&id)
            .is_some_and(|it| !it.bumps_epoch || it.epoch < epoch)
        {
            self.verifications.remove(&id);
        }
        completed
    }
}

/// The check of a batch against the state of its producer.
struct ProducerCheck<'a> {
    header: &'a BatchHeader,
    /// The state of the batch's producer; `None` if this log has none.
    known: Option<&'a Producer>,
}

impl ProducerCheck<'_> {
    /// Returns the stored batch of which this one is a retry: it has the same epoch and sequences.
    fn find_duplicate(&self) -> Option<ProducerBatch> {
        let known = self.known?;
        if known.epoch != self.header.producer_epoch {
            return None;
        }
        let sequences = (self.header.base_sequence, self.header.last_sequence());
        let same =
            |batch: &&ProducerBatch| (batch.first_sequence, batch.last_sequence) == sequences;
        let mut batches = known.batches.iter().chain(&known.former_batches);
        batches.find(same).copied()
    }

    /// Refuses a batch whose producer epoch is lower than the stored one.
    fn epoch(&self) -> Result<(), ProducerFault> {
        match self.known {
            Some(known) if self.header.producer_epoch < known.epoch => {
                Err(ProducerFault::StaleEpoch)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Refuses a batch that does not continue the producer's sequence, or that would overtake an
    /// earlier batch which is still being verified.
    fn check_sequence(&self, verification: Option<&Verification>) -> Result<(), ProducerFault> {
        let first = self.header.base_sequence;
        let fresh = self.known.is_none_or(|known| known.batches.is_empty());
        // A client that increases its epoch with each transaction starts each transaction with
        // sequence 0.
        let unexpected = verification.is_some_and(|verification| {
            (verification.bumps_epoch && first != 0 && fresh)
                || first > verification.lowest_sequence
        });
        if unexpected || !self.is_next_batch() {
            return Err(ProducerFault::OutOfOrderSequence);
        }
        Ok(())
    }

    fn is_next_batch(&self) -> bool {
        let first = self.header.base_sequence;

        // As in Kafka, an unknown producer may begin with any sequence, because its state may have
        // expired. A new epoch begins with 0.
        match self.known {
            None => true,
            Some(known) if known.epoch == NO_EPOCH => true,
            Some(known) if known.epoch != self.header.producer_epoch => first == 0,
            Some(known) => is_next_sequence(known.last_sequence(), first),
        }
    }

    /// Refuses a non-transactional batch of a producer that has an open transaction.
    fn check_transaction(&self) -> Result<(), ProducerFault> {
        let open = self.known.is_some_and(|one| one.txn_first_offset.is_some());
        if open && !self.header.is_transactional() {
            return Err(ProducerFault::InvalidTransactionState);
        }
        Ok(())
    }
}

/// Whether one sequence number directly follows another. After `i32::MAX` they restart at 0.
fn is_next_sequence(last_sequence: i32, next_sequence: i32) -> bool {
    match last_sequence.checked_add(1) {
        Some(next) => next_sequence == next,
        None => next_sequence == 0,
    }
}

fn from_stored(stored: StoredProducer) -> Producer {
    let mut producer = Producer::new(stored.epoch);
    producer.last_timestamp = stored.timestamp;
    producer.coordinator_epoch = stored.coordinator_epoch;
    producer.txn_first_offset = (stored.txn_first_offset >= 0).then_some(stored.txn_first_offset);
    if stored.last_offset >= 0 {
        let first_sequence = match stored.last_sequence.checked_sub(stored.offset_delta) {
            Some(first) if first >= 0 || stored.last_sequence < 0 => first,
            // The sequences of the batch wrapped around to 0.
            Some(first) => first.wrapping_add(i32::MAX).wrapping_add(1),
            None => NO_SEQUENCE,
        };
        producer.batches.push(ProducerBatch {
            first_sequence,
            last_sequence: stored.last_sequence,
            first_offset: stored
                .last_offset
                .saturating_sub(stored.offset_delta.into()),
            last_offset: stored.last_offset,
            timestamp: stored.timestamp,
        });
    }
    producer
}

fn to_stored(producer_id: i64, producer: &Producer) -> StoredProducer {
    let last = producer.batches.last();
    StoredProducer {
        producer_id,
        epoch: producer.epoch,
        last_sequence: producer.last_sequence(),
        last_offset: last.map_or(-1, |batch| batch.last_offset),
        offset_delta: last.map_or(0, |batch| {
            i32::try_from(batch.last_offset - batch.first_offset).unwrap_or(0)
        }),
        timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        txn_first_offset: producer.txn_first_offset.unwrap_or(-1),
    }
}

#[cfg(test)]
#[path = "producers_test.rs"]
mod tests;
