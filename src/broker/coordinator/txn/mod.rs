//! The transactional ids of one partition of `__transaction_state`, as a state machine.
//!
//! A transaction is decided once its Prepare record is committed. Its markers are an effect, which
//! the next coordinator repeats unless the Complete record follows.
//!
//! - `requests`: requests, results and effects.
//! - `records`: the states and how they are stored.
//! - `transitions`: how each request changes one transactional id.
//!
//! The path of a transaction:
//!
//! 1. `api/common/verification.rs` has the coordinator add a partition before its first
//!    batch.
//! 2. EndTxn makes `coordinator/txn` write a Prepare record.
//! 3. `coordinator/markers.rs` writes a marker to each partition.
//! 4. The Complete record follows.

pub mod records;
pub mod requests;
mod transitions;
#[cfg(test)]
mod txn_test;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use self::records::{Transaction, TxnRecord, TxnState, by_topic};
use self::requests::{
    AddPartitions, Answer, AwaitCompletion, DescribeTransaction, EndTransaction, Event, FindKnown,
    InitProducer, IsUnconfirmed, ListedTransaction, Marker, MarkersMissing, MarkersWritten,
    NotBumped, ProducerEpoch, RaiseEpoch, WriteMarkers,
};
use self::transitions::{EPOCH_BUMP_VERSION, TxnMetadata};
use crate::entry::JournalEntry;
use barnabas_base::TopicPartition;
use barnabas_base::logging::{info, warn};
use barnabas_base::timers::Timers;
use barnabas_protocol::error::ErrorCode;
use barnabas_state_machine::{Machine, Now, Outcome, RequestId};

const LOGGER: &str = "barnabas::coordinator::txn";

pub(crate) struct TxnSettings {
    /// The interval at which open transactions are checked for their timeout.
    pub(crate) timeout_interval: Duration,
    /// The interval at which transactional ids are checked for expiration.
    pub(crate) expiration_interval: Duration,
    /// How long an unused transactional id is kept (`transactional.id.expiration.ms`).
    pub(crate) expiration_ms: i64,
    /// The longest time that [`AwaitCompletion`] waits.
    pub(crate) completion_wait: Duration,
    /// Returns the finalized transaction.version. Level 1 allows flexible records, and level 2 the
    /// markers with a raised epoch that all leaders must understand (KIP-890).
    pub(crate) version: Box<dyn Fn() -> i16 + Send + Sync>,
}

/// The transactional ids of one partition of `__transaction_state`. Only `ids` is durable.
pub struct TxnMachine {
    settings: Arc<TxnSettings>,
    /// The leader epoch of this partition. Markers carry it, so that those of a former coordinator
    /// are fenced.
    coordinator_epoch: i32,
    ids: BTreeMap<Arc<str>, TxnMetadata>,
    /// The requests that wait until a transaction is complete.
    waiting: BTreeMap<Arc<str>, Vec<RequestId>>,
    /// For a prepared transaction that has some of its markers, the partitions that still lack
    /// theirs. Only DescribeTransactions uses this.
    unmarked: BTreeMap<Arc<str>, Vec<TopicPartition>>,
    /// When each open transaction was first seen by the check for timeouts. That is a monotonic
    /// time, so a transaction times out even if the wall clock is set back.
    first_checks: BTreeMap<Arc<str>, FirstCheck>,
    timers: Timers<Deadline>,
    /// The markers of the transactions that an earlier coordinator has prepared.
    inherited: Vec<WriteMarkers>,
    /// The transactional ids that were loaded from the log, and have not been initialized or
    /// decided a transaction under this coordinator. If the log has lost its tail, their producers
    /// may be in a transaction with partitions that are not recorded here. The value is the time at
    /// which such a transaction would time out.
    unconfirmed: BTreeMap<Arc<str>, Instant>,
}

/// The first check for timeouts that has seen an open transaction.
struct FirstCheck {
    /// The start of that transaction, which distinguishes it from later ones of its producer.
    started_ms: i64,
    at: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Deadline {
    /// The markers of the transactions that an earlier coordinator has prepared are to be sent.
    InheritedMarkers,
    /// The next check for transactions that have timed out is due.
    Timeouts,
    /// The next check for expired transactional ids is due.
    Expiration,
    /// The requests that wait for the completion of this id's transaction have waited long enough.
    Waiting(Arc<str>),
}

/// The time and the outcome so far of one event.
struct Step {
    now: Now,
    outcome: Outcome<TxnMachine>,
}

impl TxnMachine {
    pub(crate) fn new(settings: Arc<TxnSettings>, coordinator_epoch: i32) -> Self {
        Self {
            settings,
            coordinator_epoch,
            ids: BTreeMap::new(),
            waiting: BTreeMap::new(),
            unmarked: BTreeMap::new(),
            first_checks: BTreeMap::new(),
            timers: Timers::default(),
            inherited: Vec::new(),
            unconfirmed: BTreeMap::new(),
        }
    }

    /// Starts all timers after the log was replayed.
    pub(crate) fn start_timers(&mut self, now: Now) {
        let inherited = self.ids.iter().filter_map(|(id, it)| {
            let mut markers = self.markers(id, it)?;
            markers.marker.may_be_repeated = markers.marker.decided_ms.is_some();
            Some(markers)
        });
        self.inherited = inherited.collect();
        let unconfirmed = self.ids.iter().map(|(id, it)| {
            let timeout = Duration::from_millis(it.stored.timeout_ms.unsigned_abs().into());
            (id.clone(), now.instant + timeout)
        });
        self.unconfirmed = unconfirmed.collect();
        self.timers.set(Deadline::InheritedMarkers, now.instant);
        self.schedule_checks(now);
    }

    fn init_producer(
        &mut self,
        step: &mut Step,
        request: &InitProducer,
    ) -> Result<ProducerEpoch, NotBumped> {
        let next = match self.ids.get(&request.transactional_id) {
            Some(known) => known.initialized(request, (self.settings.version)())?,
            None => TxnMetadata::new(request)?,
        };
        // If a transaction was open, `next` aborts it. The new producer must retry until all
        // markers are written, as in Kafka.
        let result = if next.stored.state == TxnState::Empty {
            Ok(next.producer())
        } else {
            Err(ErrorCode::ConcurrentTransactions.into())
        };
        self.write(step, &request.transactional_id, next);
        result
    }

    fn add_partitions(
        &mut self,
        step: &mut Step,
        request: &AddPartitions,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let known = self.known(&request.transactional_id)?;
        let next = known.with_partitions(request, step.now.wall_ms)?;
        let codes = request.partitions.iter().map(|it| {
            // A verification adds nothing, so it fails for a partition that is not in the
            // transaction.
            if next.is_some() || known.stored.contains(it) {
                ErrorCode::None
            } else {
                ErrorCode::TransactionAbortable
            }
        });
        let codes = codes.collect();
        if let Some(next) = next {
            self.write(step, &request.transactional_id, next);
        }
        Ok(codes)
    }

    fn end_transaction(
        &mut self,
        step: &mut Step,
        request: &EndTransaction,
    ) -> Result<ProducerEpoch, NotBumped> {
        let known = self.known(&request.transactional_id)?;
        let Some(next) = known.ended(request, step.now.wall_ms)? else {
            return Ok(known.producer());
        };
        let producer = next.next_producer();
        self.write(step, &request.transactional_id, next);
        Ok(producer)
    }

    /// Completes a prepared transaction whose markers are all written.
    fn complete(&mut self, step: &mut Step, id: &Arc<str>) {
        if let Some(next) = self.ids.get(id).and_then(TxnMetadata::completed) {
            self.write(step, id, next);
        }
        self.unmarked.remove(id);
        self.end_waiting(step, id);
    }

    /// Lets a request wait until the prepared transaction of `id` is complete, for at most
    /// `completion_wait`. Without such a transaction, it is answered at once.
    fn await_completion(&mut self, step: &mut Step, request_id: RequestId, id: &Arc<str>) {
        self.waiting.entry(id.clone()).or_default().push(request_id);
        let state = self.ids.get(id).map(|it| it.stored.state);
        if matches!(state, Some(TxnState::Prepare { .. })) {
            self.schedule(
                Deadline::Waiting(id.clone()),
                step.now,
                self.settings.completion_wait,
            )
        } else {
            self.end_waiting(step, id)
        }
    }

    /// Responds to the requests that wait for the completion of a transaction. The responses need
    /// not wait for replication, because they only make their callers retry a request.
    fn end_waiting(&mut self, step: &mut Step, id: &Arc<str>) {
        if let Some(waiting) = self.waiting.remove(id) {
            self.timers.cancel(&Deadline::Waiting(id.clone()));
            let responses = waiting
                .into_iter()
                .map(|to| (to, Answer::AwaitCompletion(())));
            step.outcome.immediate_responses.extend(responses);
        }
    }

    fn describe(&self, id: &str) -> Option<Transaction> {
        let mut transaction = self.ids.get(id)?.stored.clone();
        if let Some(partitions) = self.unmarked.get(id) {
            transaction.topics = Some(by_topic(partitions).collect());
        }
        Some(transaction)
    }

    /// Returns the positions of those open transactions that this coordinator may still end. The
    /// leaders of their partitions abort all others. If a producer could continue one of those, it
    /// is fenced here, so that it cannot commit a transaction whose first records were aborted.
    fn find_known(&mut self, step: &mut Step, FindKnown(open): &FindKnown) -> Vec<i32> {
        let asked = BTreeSet::from_iter(open.iter().map(|it| it.producer_id));
        let owners = self.ids.iter().map(|it| (it.1.stored.producer_id.0, it));
        let owners = BTreeMap::from_iter(owners.filter(|it| asked.contains(&it.0)));
        let mut known = Vec::new();
        let mut fenced = BTreeMap::new();
        for (position, open) in (0..).zip(&**open) {
            let Some(&(id, metadata)) = owners.get(&open.producer_id) else {
                continue;
            };
            let stored = &metadata.stored;
            let until = self.unconfirmed.get(id);
            let is_current = open.epoch == stored.producer_epoch;
            if matches!(stored.state, TxnState::Ongoing | TxnState::Prepare { .. }) {
                let partition = TopicPartition::new(open.topic.clone(), open.partition);
                let is_next = stored.producer_epoch.checked_add(1) == Some(open.epoch);
                // The addition of the partition may be among the lost records, and the end of the
                // transaction then still reaches it (`add_lost_partitions`).
                let may_be_lost = until.is_some() && (is_current || is_next);
                known.extend((may_be_lost || stored.contains(&partition)).then_some(position));
            } else if let Some(until) = until.filter(|_| is_current) {
                // With transaction version 1, the producer may be in a transaction whose start was
                // lost. Its commit will search the logs and end it, so it gets the transaction
                // timeout for that before it is fenced.
                if stored.client_version < EPOCH_BUMP_VERSION && step.now.instant < *until {
                    known.push(position);
                } else {
                    fenced.insert(id.clone(), metadata.without_producer());
                }
            }
        }
        for (id, next) in fenced {
            warn!(
                transactional_id = &*id,
                "fencing a producer whose transaction was lost in an unclean election"
            );
            self.write(step, &id, next);
        }
        known
    }

    /// Skips epochs of a transactional id if some log has a higher one than this coordinator.
    fn raise_epoch(&mut self, step: &mut Step, request: &RaiseEpoch) -> Result<(), ErrorCode> {
        let id = &request.transactional_id;
        let version = (self.settings.version)();
        if let Some(known) = self.ids.get(id)
            && let Some(next) = known.raised_above(request.logged, version)?
        {
            warn!(
                transactional_id = &**id,
                "the last transactions of a producer may have been lost in an unclean election, skipping their epochs"
            );
            self.write(step, id, next);
        }
        Ok(())
    }

    fn count_by_state(&self) -> BTreeMap<&'static str, u64> {
        let mut counts = BTreeMap::new();
        for metadata in self.ids.values() {
            *counts.entry(metadata.stored.state.name()).or_default() += 1;
        }
        counts
    }

    fn list(&self) -> Vec<ListedTransaction> {
        let listed = self.ids.iter().map(|(id, it)| ListedTransaction {
            transactional_id: id.clone(),
            producer_id: it.stored.producer_id,
            state: it.stored.state,
            started_ms: it.stored.started_ms,
        });
        listed.collect()
    }

    /// Aborts the open transactions that are older than their timeout, by the wall clock or by the
    /// monotonic time since their first check.
    fn abort_timed_out(&mut self, step: &mut Step) {
        let earlier = std::mem::take(&mut self.first_checks);
        let mut late = Vec::new();
        for (id, TxnMetadata { stored }) in &self.ids {
            if stored.state != TxnState::Ongoing {
                continue;
            }
            let same = earlier
                .get(id)
                .filter(|it| it.started_ms == stored.started_ms);
            let first_check = same.map_or(step.now.instant, |it| it.at);
            let seen_ms = (step.now.instant - first_check).as_millis();
            let age_ms = step
                .now
                .age_ms(stored.started_ms)
                .max(seen_ms.try_into().unwrap_or(0));
            late.extend((age_ms > stored.timeout_ms.into()).then(|| id.clone()));
            self.first_checks.insert(
                id.clone(),
                FirstCheck {
                    started_ms: stored.started_ms,
                    at: first_check,
                },
            );
        }
        if !self.first_checks.is_empty() {
            self.schedule_checks(step.now);
        }
        self.abort_each(step, late);
    }

    /// Aborts these transactions one after the other. Each has an append of its own, so its markers
    /// are written if and only if its own record was stored.
    fn abort_each(&mut self, step: &mut Step, mut ids: Vec<Arc<str>>) {
        let Some(id) = ids.pop() else {
            return;
        };
        info!(
            transactional_id = &*id,
            "aborting a transaction that has timed out"
        );
        let next = self.ids[&id].fenced((self.settings.version)());
        self.write(step, &id, next);
        step.outcome
            .after_append
            .push(Box::new(move |machine, now, _| {
                let mut step = Step {
                    now,
                    outcome: Outcome::default(),
                };
                machine.abort_each(&mut step, ids);
                step.outcome
            }));
    }

    fn remove_expired(&mut self, step: &mut Step) {
        let is_expired = |it: &Transaction| {
            step.now.age_ms(it.updated_ms) >= self.settings.expiration_ms
                && matches!(it.state, TxnState::Empty | TxnState::Complete { .. })
        };
        let expired = self.ids.iter().filter(|(_, it)| is_expired(&it.stored));
        step.outcome.records = expired.map(|(id, _)| self.record(id, None)).collect();
        step.outcome.is_divisible = true;
        if !self.ids.is_empty() {
            self.schedule(
                Deadline::Expiration,
                step.now,
                self.settings.expiration_interval,
            );
        }
    }

    /// The state of a transactional id, or the error for a request with an unknown one.
    fn known(&self, id: &str) -> Result<&TxnMetadata, ErrorCode> {
        self.ids.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)
    }

    /// Adds the record with the next state of a transactional id to the outcome. If that state is
    /// prepared, its markers become an effect.
    fn write(&mut self, step: &mut Step, id: &Arc<str>, mut next: TxnMetadata) {
        next.stored.updated_ms = step.now.wall_ms;
        step.outcome.effects.extend(self.markers(id, &next));
        step.outcome.records.push(self.record(id, Some(next)));
        self.schedule_checks(step.now);
    }

    fn record(&self, id: &Arc<str>, next: Option<TxnMetadata>) -> JournalEntry<TxnRecord> {
        JournalEntry::Record(TxnRecord {
            transactional_id: id.clone(),
            value: next.map(|it| it.stored),
            is_flexible: (self.settings.version)() >= 1,
        })
    }

    /// The markers of a transaction, if it is prepared.
    fn markers(&self, id: &Arc<str>, metadata: &TxnMetadata) -> Option<WriteMarkers> {
        let TxnState::Prepare { commit } = metadata.stored.state else {
            return None;
        };
        let has_next_epoch = metadata.stored.client_version >= EPOCH_BUMP_VERSION;
        let marker = Marker {
            producer: metadata.producer(),
            commit,
            coordinator_epoch: self.coordinator_epoch,
            has_next_epoch,
            decided_ms: (!has_next_epoch).then_some(metadata.stored.updated_ms),
            may_be_repeated: false,
        };
        Some(WriteMarkers {
            transactional_id: id.clone(),
            marker,
            partitions: metadata.stored.partitions().collect(),
        })
    }

    /// Schedules the checks for timeouts and for expiration. Each reschedules itself only while it
    /// has something to check, so an idle coordinator has no timers.
    fn schedule_checks(&mut self, now: Now) {
        self.schedule(Deadline::Timeouts, now, self.settings.timeout_interval);
        self.schedule(Deadline::Expiration, now, self.settings.expiration_interval);
    }

    /// Sets a timer unless it is already running.
    fn schedule(&mut self, deadline: Deadline, now: Now, after: Duration) {
        if !self.timers.is_set(&deadline) {
            self.timers.set(deadline, now.instant + after);
        }
    }
}

impl Machine for TxnMachine {
    type Event = Event;
    type Record = JournalEntry<TxnRecord>;
    type Response = Answer;
    type Effect = WriteMarkers;

    fn handle(&mut self, now: Now, request_id: RequestId, event: Event) -> Outcome<Self> {
        let mut step = Step {
            now,
            outcome: Outcome::default(),
        };
        let answer = match event {
            Event::InitProducer(it) => Answer::InitProducer(self.init_producer(&mut step, &it)),
            Event::AddPartitions(it) => Answer::AddPartitions(self.add_partitions(&mut step, &it)),
            Event::EndTransaction(it) => {
                Answer::EndTransaction(self.end_transaction(&mut step, &it))
            }
            Event::CountTransactions(_) => {
                // This response does not wait for replication, because metrics are needed most when
                // followers are slow.
                let answer = Answer::CountTransactions(self.count_by_state());
                step.outcome.immediate_responses.push((request_id, answer));
                return step.outcome;
            }
            Event::FindKnown(it) => Answer::FindKnown(self.find_known(&mut step, &it)),
            Event::IsUnconfirmed(IsUnconfirmed(id)) => {
                let answer = Answer::IsUnconfirmed(self.unconfirmed.contains_key(&id));
                step.outcome.immediate_responses.push((request_id, answer));
                return step.outcome;
            }
            Event::RaiseEpoch(it) => Answer::RaiseEpoch(self.raise_epoch(&mut step, &it)),
            Event::AbortTimedOut(_) => {
                self.abort_timed_out(&mut step);
                Answer::AbortTimedOut(())
            }
            Event::RemoveExpiredIds(_) => {
                self.remove_expired(&mut step);
                Answer::RemoveExpiredIds(())
            }
            Event::MarkersMissing(MarkersMissing(id, partitions)) => {
                self.unmarked.insert(id, partitions);
                // The next attempt to write them must not wait for a commit.
                let response = (request_id, Answer::MarkersMissing(()));
                step.outcome.immediate_responses.push(response);
                return step.outcome;
            }
            Event::MarkersWritten(MarkersWritten(id)) => {
                self.complete(&mut step, &id);
                Answer::MarkersWritten(())
            }
            Event::AwaitCompletion(AwaitCompletion(id)) => {
                self.await_completion(&mut step, request_id, &id);
                return step.outcome;
            }
            Event::DescribeTransaction(DescribeTransaction(id)) => {
                Answer::DescribeTransaction(self.describe(&id))
            }
            Event::ListTransactions(requests::ListTransactions) => {
                Answer::ListTransactions(self.list())
            }
        };
        step.outcome.responses.push((request_id, answer));
        step.outcome
    }

    fn replay(&mut self, entry: &Self::Record) {
        // The records of this topic are never part of a transaction.
        let JournalEntry::Record(record) = entry else {
            return;
        };
        let id = &record.transactional_id;
        // An id that was loaded from the log is in doubt (`unconfirmed`): if the log has lost its
        // tail, the producer may be in a transaction that is not recorded here. A record that
        // initializes the producer or decides its transaction shows that the state is current.
        let is_confirmed = record.value.as_ref().is_none_or(|it| match it.state {
            TxnState::Empty => true,
            // A decision normally ends the doubt, but an abort with a raised epoch does not. The
            // coordinator may have made it after a timeout, and a producer whose last decision was
            // lost may already be using that same epoch.
            TxnState::Prepare { commit } => commit || it.client_version < EPOCH_BUMP_VERSION,
            TxnState::Ongoing | TxnState::Complete { .. } => false,
        });
        if is_confirmed {
            self.unconfirmed.remove(id);
        }
        match record.value.clone() {
            Some(stored) => self.ids.insert(id.clone(), TxnMetadata { stored }),
            None => self.ids.remove(id),
        };
    }

    fn state_bytes(&self) -> usize {
        /// The estimated memory of one transactional id.
        const ID_BYTES: usize = 320;
        self.ids.len() * ID_BYTES
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    fn expire_timer(&mut self, now: Now) -> Outcome<Self> {
        let mut step = Step {
            now,
            outcome: Outcome::default(),
        };
        match self.timers.pop_due(now.instant) {
            Some(Deadline::InheritedMarkers) => {
                step.outcome.effects = std::mem::take(&mut self.inherited)
            }
            Some(Deadline::Timeouts) => self.abort_timed_out(&mut step),
            Some(Deadline::Expiration) => self.remove_expired(&mut step),
            Some(Deadline::Waiting(id)) => self.end_waiting(&mut step, &id),
            None => {}
        }
        step.outcome
    }
}
