//! Requests to the transaction state machine, their results, and its effects.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::records::{Transaction, TxnState};
use barnabas_base::{ProducerId, TopicPartition};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::txn_markers::OpenTransaction;
use barnabas_state_machine::request::define_requests;

define_requests! {
    InitProducer -> Result<ProducerEpoch, NotBumped>;
    AddPartitions -> Result<Vec<ErrorCode>, ErrorCode>;
    EndTransaction -> Result<ProducerEpoch, NotBumped>;
    MarkersMissing -> ();
    MarkersWritten -> ();
    AwaitCompletion -> ();
    DescribeTransaction -> Option<Transaction>;
    CountTransactions -> BTreeMap<&'static str, u64>;
    ListTransactions -> Vec<ListedTransaction>;
    IsUnconfirmed -> bool;
    FindKnown -> Vec<i32>;
    RaiseEpoch -> Result<(), ErrorCode>;
    AbortTimedOut -> ();
    RemoveExpiredIds -> ();
}

/// A producer id with one of its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerEpoch {
    pub id: ProducerId,
    pub epoch: i16,
}

/// Why a producer does not get its next epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotBumped {
    Refused(ErrorCode),
    /// The request must be repeated with an unused producer id.
    NeedsProducerId,
}

impl From<ErrorCode> for NotBumped {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code)
    }
}

/// A producer takes over a transactional id and fences earlier ones (InitProducerId).
#[derive(Clone, Debug)]
pub struct InitProducer {
    pub transactional_id: Arc<str>,
    pub timeout_ms: i32,
    /// The id and epoch of a producer that continues after an error (KIP-360).
    pub current: Option<ProducerEpoch>,
    /// A new producer id, which the caller adds when it repeats the request after
    /// `NeedsProducerId`.
    pub unused_id: Option<ProducerId>,
}

/// Adds partitions to a transaction, or verifies that it has them. The result has a code for each.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    pub transactional_id: Arc<str>,
    pub producer: ProducerEpoch,
    pub partitions: Vec<TopicPartition>,
    pub mode: AddMode,
}

/// Who sends an [`AddPartitions`], and for what purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddMode {
    /// The producer adds partitions before it writes to them (transaction version 1).
    ByProducer,
    /// The leader of the partitions verifies that the producer has added them.
    VerifyOnly,
    /// The leader adds partitions at the first write (transaction version 2).
    ByLeader,
}

/// Commits or aborts a transaction (EndTxn). The result is the producer of the next one.
#[derive(Clone, Debug)]
pub struct EndTransaction {
    pub transactional_id: Arc<str>,
    pub producer: ProducerEpoch,
    pub commit: bool,
    /// Whether each transaction has an epoch of its own (transaction version 2).
    pub bumps_epoch: bool,
    /// A new producer id, which the caller adds when it repeats the request after
    /// `NeedsProducerId`.
    pub unused_id: Option<ProducerId>,
}

/// The effect of a prepared transaction. [`MarkersWritten`] reports its end.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteMarkers {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) marker: Marker,
    pub(crate) partitions: Vec<TopicPartition>,
}

/// The end of a transaction in the log of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer: ProducerEpoch,
    pub commit: bool,
    pub coordinator_epoch: i32,
    /// Whether `producer` has the epoch of the next transaction, one above that of the records
    /// (transaction version 2).
    pub has_next_epoch: bool,
    /// With transaction version 1, the time of the decision. It becomes the base timestamp of the
    /// marker, and distinguishes it from other markers of the same epoch.
    pub decided_ms: Option<i64>,
    /// Whether the transaction may be complete although its coordinator has no record of that.
    pub may_be_repeated: bool,
}

/// Only these partitions of a prepared transaction still lack their marker. They are sorted.
#[derive(Clone, Debug)]
pub struct MarkersMissing(pub Arc<str>, pub Vec<TopicPartition>);

/// All partitions of a prepared transaction have committed their marker.
#[derive(Clone, Debug)]
pub struct MarkersWritten(pub Arc<str>);

/// Waits a short time until the prepared transaction of a transactional id is complete.
#[derive(Clone, Debug)]
pub struct AwaitCompletion(pub Arc<str>);

#[derive(Clone, Debug)]
pub struct DescribeTransaction(pub Arc<str>);

/// Counts the transactional ids by the names of their states, for metrics.
#[derive(Clone, Debug)]
pub struct CountTransactions;

#[derive(Clone, Debug)]
pub struct ListTransactions;

/// Whether a producer may still be in a transaction that began under an earlier coordinator.
#[derive(Clone, Debug)]
pub struct IsUnconfirmed(pub Arc<str>);

/// Returns the indexes of those open transactions for which this coordinator may still write a
/// marker.
#[derive(Clone, Debug)]
pub struct FindKnown(pub Arc<[OpenTransaction]>);

/// Keeps the next producer of a transactional id from getting an epoch that some log already has.
#[derive(Clone, Debug)]
pub struct RaiseEpoch {
    pub transactional_id: Arc<str>,
    /// The producer id with the highest epoch that a log may have.
    pub logged: ProducerEpoch,
}

/// Checks the timeouts of open transactions now, ahead of the periodic check.
#[derive(Clone, Debug)]
pub struct AbortTimedOut;

/// Removes expired transactional ids now, ahead of the periodic check.
#[derive(Clone, Debug)]
pub struct RemoveExpiredIds;

#[derive(Clone, Debug, PartialEq)]
pub struct ListedTransaction {
    pub transactional_id: Arc<str>,
    pub producer_id: ProducerId,
    pub state: TxnState,
    pub started_ms: i64,
}
