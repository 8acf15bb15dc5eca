//! How each request changes one transactional id, with the order of checks and the error codes of
//! Kafka (TransactionCoordinator, TransactionMetadata; KIP-98, KIP-360, KIP-890).
//!
//! The methods of `TxnMetadata` do not change it. They return its next state, which takes effect
//! when its record is appended.

use super::records::{NO_EPOCH, NO_PRODUCER_ID, Transaction, TxnState};
use super::requests::{
    AddMode, AddPartitions, EndTransaction, InitProducer, NotBumped, ProducerEpoch,
};
use barnabas_base::ProducerId;
use barnabas_protocol::error::ErrorCode::{
    self, ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, ProducerFenced,
};

/// The last epoch that a producer gets. The one above it is kept for fencing that producer.
pub(super) const LAST_EPOCH: i16 = i16::MAX - 1;
/// The transaction version from which on each transaction has an epoch of its own.
pub(super) const EPOCH_BUMP_VERSION: i16 = 2;

/// The number of epochs that are skipped after a loss. A producer that has outlived a power loss
/// may have a higher epoch than any log still shows, and must be fenced too.
const LOST_EPOCHS_MAX: i16 = 1000;

/// The state of a transactional id.
#[derive(Clone, Debug)]
pub(super) struct TxnMetadata {
    pub(super) stored: Transaction,
}

impl TxnMetadata {
    /// Creates a transactional id.
    pub(super) fn new(request: &InitProducer) -> Result<Self, NotBumped> {
        let stored = Transaction {
            producer_id: request.unused_id.ok_or(NotBumped::NeedsProducerId)?,
            timeout_ms: request.timeout_ms,
            ..Transaction::default()
        };
        Ok(Self { stored })
    }

    /// The producer of the next transaction.
    pub(super) fn next_producer(&self) -> ProducerEpoch {
        match self.stored.next_producer_id {
            NO_PRODUCER_ID => self.producer(),
            id => ProducerEpoch { id, epoch: 0 },
        }
    }

    pub(super) fn producer(&self) -> ProducerEpoch {
        self.stored.producer()
    }

    /// Gives the transactional id to a producer. An open transaction is aborted instead, and the
    /// producer has to ask again.
    pub(super) fn initialized(
        &self,
        request: &InitProducer,
        version: i16,
    ) -> Result<Self, NotBumped> {
        let own = self.producer();
        if request.current.is_some_and(|it| self.awaits_next_id(it)) {
            return Err(ConcurrentTransactions.into());
        }
        if request
            .current
            .is_some_and(|it| it.id != own.id && !self.is_successor_of(it))
        {
            return Err(ProducerFenced.into());
        }
        match self.stored.state {
            TxnState::Prepare { .. } => return Err(ConcurrentTransactions.into()),
            TxnState::Ongoing => return Ok(self.fenced(version)),
            TxnState::Empty | TxnState::Complete { .. } => {}
        }

        // A producer that recovers from an error sends its epoch (KIP-360). If that is the current
        // one, it gets the next. If it is the previous one, the response was lost, and the retry
        // gets the same result. Any other epoch belongs to a producer that has been fenced.
        let last_epoch = request.current.map(|it| it.epoch);
        let is_retry = last_epoch.is_some_and(|epoch| epoch != own.epoch);
        let repeatable = Some(self.stored.last_epoch).filter(|epoch| *epoch != NO_EPOCH);
        if is_retry && last_epoch != repeatable {
            return Err(ProducerFenced.into());
        }
        let stored = Transaction {
            producer_epoch: own.epoch.saturating_add((!is_retry).into()),
            timeout_ms: request.timeout_ms,
            state: TxnState::Empty,
            topics: None,
            started_ms: -1,
            last_epoch: last_epoch.unwrap_or(NO_EPOCH),
            ..self.stored
        };
        Self { stored }.with_usable_epoch(request.unused_id)
    }

    /// Adds partitions; `None` if nothing changes.
    pub(super) fn with_partitions(
        &self,
        request: &AddPartitions,
        now_ms: i64,
    ) -> Result<Option<Self>, ErrorCode> {
        if self.awaits_next_id(request.producer) {
            return Err(ConcurrentTransactions);
        }
        if request.producer.id != self.stored.producer_id {
            return Err(InvalidProducerIdMapping);
        }
        if request.producer != self.producer() || request.producer.epoch > LAST_EPOCH {
            return Err(ProducerFenced);
        }
        let started_ms = match self.stored.state {
            TxnState::Prepare { .. } => return Err(ConcurrentTransactions),
            TxnState::Ongoing if request.partitions.iter().all(|it| self.stored.contains(it)) => {
                return Ok(None);
            }
            TxnState::Ongoing => self.stored.started_ms,
            TxnState::Empty | TxnState::Complete { .. } => now_ms,
        };
        let client_version = match request.mode {
            AddMode::VerifyOnly => return Ok(None),
            AddMode::ByProducer => 0,
            AddMode::ByLeader => EPOCH_BUMP_VERSION,
        };
        let mut stored = Transaction {
            state: TxnState::Ongoing,
            started_ms,
            client_version,
            ..self.stored.clone()
        };
        stored.add_partitions(&request.partitions);
        Ok(Some(Self { stored }))
    }

    /// Decides a transaction; `None` if the request repeats the decision of a complete one.
    pub(super) fn ended(
        &self,
        request: &EndTransaction,
        now_ms: i64,
    ) -> Result<Option<Self>, NotBumped> {
        let own = self.producer();
        let sender = request.producer;
        let state = self.stored.state;
        if self.awaits_next_id(sender) {
            return Err(ConcurrentTransactions.into());
        }
        let was_replaced = request.bumps_epoch && own.epoch == 0 && self.is_successor_of(sender);
        if sender.id != own.id && !was_replaced {
            return Err(InvalidProducerIdMapping.into());
        }

        // Whether this request retries the last decision. With transaction version 2 a decision
        // raises the epoch, so a retry has the epoch before the current one, or the previous
        // producer id if the epochs were used up. With version 1 it has the current epoch.
        let sent_last_decision = if request.bumps_epoch {
            was_replaced || sender.epoch.checked_add(1) == Some(own.epoch)
        } else {
            sender == own
        };
        match state {
            TxnState::Prepare { commit } | TxnState::Complete { commit }
                if sent_last_decision && commit != request.commit =>
            {
                Err(InvalidTxnState.into())
            }
            // The coordinator has aborted the transaction itself, and raised the epoch to the value
            // that is reserved for fencing. The producer cannot continue with that, so it gets a
            // new producer id.
            TxnState::Complete { .. }
                if sent_last_decision && request.bumps_epoch && own.epoch > LAST_EPOCH =>
            {
                self.clone().with_usable_epoch(request.unused_id).map(Some)
            }
            TxnState::Complete { .. } if sent_last_decision => Ok(None),
            TxnState::Prepare { .. } if sent_last_decision || sender == own => {
                Err(ConcurrentTransactions.into())
            }
            TxnState::Ongoing if sender == own => self.decided(request).map(Some),
            TxnState::Empty | TxnState::Complete { .. } if sender == own => {
                // With transaction version 2, a write adds its partition implicitly. After a failed
                // write, the producer cannot know whether a transaction is open, so it may abort
                // even though none is.
                if request.commit || !request.bumps_epoch {
                    return Err(InvalidTxnState.into());
                }
                let mut next = self.decided(request)?;
                next.stored.started_ms = now_ms;
                Ok(Some(next))
            }
            TxnState::Empty
            | TxnState::Ongoing
            | TxnState::Prepare { .. }
            | TxnState::Complete { .. } => Err(ProducerFenced.into()),
        }
    }

    /// Aborts the open transaction with a new epoch, so that its producer cannot write any more.
    /// `version` is the transaction.version of the cluster.
    pub(super) fn fenced(&self, version: i16) -> Self {
        let mut next = self.prepared(false, true);
        if version < EPOCH_BUMP_VERSION {
            next.stored.client_version = 0;
            next.stored.last_epoch = NO_EPOCH;
        }
        next
    }

    /// Skips the epochs that were given out in records that are lost; `None` if `logged` shows no
    /// loss.
    pub(super) fn raised_above(
        &self,
        logged: ProducerEpoch,
        version: i16,
    ) -> Result<Option<Self>, ErrorCode> {
        if logged.id != self.stored.producer_id || logged.epoch <= self.stored.producer_epoch {
            return Ok(None);
        }
        let mut next = self.clone();
        next.stored.producer_epoch = logged.epoch.saturating_add(LOST_EPOCHS_MAX);
        next.stored.last_epoch = NO_EPOCH;
        match self.stored.state {
            TxnState::Prepare { .. } => Err(ConcurrentTransactions),
            TxnState::Ongoing => Ok(Some(next.fenced(version))),
            TxnState::Empty | TxnState::Complete { .. } => Ok(Some(next)),
        }
    }

    /// Fences the producer of an id that has no transaction.
    pub(super) fn without_producer(&self) -> Self {
        let stored = Transaction {
            producer_epoch: self.stored.producer_epoch.saturating_add(LOST_EPOCHS_MAX),
            last_epoch: NO_EPOCH,
            state: TxnState::Empty,
            topics: None,
            started_ms: -1,
            ..self.stored
        };
        Self { stored }
    }

    /// Completes the prepared transaction, if there is one.
    pub(super) fn completed(&self) -> Option<Self> {
        let TxnState::Prepare { commit } = self.stored.state else {
            return None;
        };
        let next = self.next_producer();
        let mut stored = Transaction {
            producer_id: next.id,
            producer_epoch: next.epoch,
            next_producer_id: NO_PRODUCER_ID,
            state: TxnState::Complete { commit },
            topics: Some(Vec::new()),
            ..self.stored
        };
        if next.id != self.stored.producer_id {
            stored.previous_producer_id = self.stored.producer_id;
        }
        Some(Self { stored })
    }

    /// Replaces a producer id whose epochs are used up.
    fn with_usable_epoch(mut self, unused_id: Option<ProducerId>) -> Result<Self, NotBumped> {
        let stored = &mut self.stored;
        if stored.producer_epoch > LAST_EPOCH {
            stored.previous_producer_id = stored.producer_id;
            stored.producer_id = unused_id.ok_or(NotBumped::NeedsProducerId)?;
            stored.producer_epoch = 0;
        }
        Ok(self)
    }

    /// The prepared state for an EndTxn request. If the decision uses up the epochs of the producer
    /// id, it also stores the id for the next transaction.
    fn decided(&self, request: &EndTransaction) -> Result<Self, NotBumped> {
        debug_assert!(
            request.producer == self.producer(),
            "only the current epoch may decide a transaction"
        );
        let mut next = self.prepared(request.commit, request.bumps_epoch);
        if request.bumps_epoch && next.stored.producer_epoch > LAST_EPOCH {
            next.stored.next_producer_id = request.unused_id.ok_or(NotBumped::NeedsProducerId)?;
        }
        Ok(next)
    }

    /// The state Prepare with this decision. If `bumps_epoch` is set, the epoch rises, as in
    /// transaction version 2.
    fn prepared(&self, commit: bool, bumps_epoch: bool) -> Self {
        let mut next = self.clone();
        next.stored.state = TxnState::Prepare { commit };
        next.stored.topics.get_or_insert_default();
        next.stored.client_version = 0;
        if bumps_epoch {
            next.stored.last_epoch = self.stored.producer_epoch;
            next.stored.producer_epoch = self.stored.producer_epoch.saturating_add(1);
            next.stored.client_version = EPOCH_BUMP_VERSION;
        }
        next
    }

    /// Whether a producer has learned its next id, and the last transaction of the old one is not
    /// complete yet.
    fn awaits_next_id(&self, producer: ProducerEpoch) -> bool {
        producer.id != self.stored.producer_id && producer == self.next_producer()
    }

    /// Whether the producer id has replaced that of `producer`, whose epochs were used up.
    fn is_successor_of(&self, producer: ProducerEpoch) -> bool {
        producer.id != NO_PRODUCER_ID
            && producer.id == self.stored.previous_producer_id
            && producer.epoch >= LAST_EPOCH
    }
}
