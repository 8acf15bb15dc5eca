//! Requests to the transaction state machine, their results, and its effects.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::records::{Transaction, TxnState};
use crate::base::{ProducerId, TopicPartition};
use crate::machine::request::define_requests;
use crate::protocol::error::ErrorCode;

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
    AbortTimedOut -> ();
    RemoveExpiredIds -> ();
}

/// A producer id with one of its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerEpoch {
    pub(crate) id: ProducerId,
    pub(crate) epoch: i16,
}

/// Why a producer does not get its next epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotBumped {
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
pub(crate) struct InitProducer {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) timeout_ms: i32,
    /// The id and epoch of a producer that continues after an error (KIP-360).
    pub(crate) current: Option<ProducerEpoch>,
    pub(crate) unused_id: Option<ProducerId>,
}

/// Adds partitions to a transaction, or verifies that it has them. The result has a code for each.
#[derive(Clone, Debug)]
pub(crate) struct AddPartitions {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) producer: ProducerEpoch,
    pub(crate) partitions: Vec<TopicPartition>,
    pub(crate) mode: AddMode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddMode {
    /// The producer adds partitions before it writes to them (transaction version 1).
    ByProducer,
    /// The leader of the partitions verifies that the producer has added them.
    VerifyOnly,
    /// The leader adds partitions at the first write (transaction version 2).
    ByLeader,
}

/// Commits or aborts a transaction (EndTxn). The result is the producer of the next one.
#[derive(Clone, Debug)]
pub(crate) struct EndTransaction {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) producer: ProducerEpoch,
    pub(crate) commit: bool,
    /// Whether each transaction has an epoch of its own (transaction version 2).
    pub(crate) bumps_epoch: bool,
    pub(crate) unused_id: Option<ProducerId>,
}

/// The effect of a prepared transaction. [`MarkersWritten`] reports its end.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WriteMarkers {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) marker: Marker,
    pub(crate) partitions: Vec<TopicPartition>,
}

/// The end of a transaction in the log of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    pub(crate) producer: ProducerEpoch,
    pub(crate) commit: bool,
    pub(crate) coordinator_epoch: i32,
    /// Whether the epoch is that of the producer's next transaction.
    pub(crate) has_next_epoch: bool,
}

/// Only these partitions of a prepared transaction still lack their marker. They are sorted.
#[derive(Clone, Debug)]
pub(crate) struct MarkersMissing(pub(crate) Arc<str>, pub(crate) Vec<TopicPartition>);

/// All partitions of a prepared transaction have committed their marker.
#[derive(Clone, Debug)]
pub(crate) struct MarkersWritten(pub(crate) Arc<str>);

/// Waits a short time until the prepared transaction of a transactional id is complete.
#[derive(Clone, Debug)]
pub(crate) struct AwaitCompletion(pub(crate) Arc<str>);

#[derive(Clone, Debug)]
pub(crate) struct DescribeTransaction(pub(crate) Arc<str>);

/// Counts the transactional ids by the names of their states, for metrics.
#[derive(Clone, Debug)]
pub(crate) struct CountTransactions;

#[derive(Clone, Debug)]
pub(crate) struct ListTransactions;

/// Checks the timeouts of open transactions now, ahead of the periodic check.
#[derive(Clone, Debug)]
pub(crate) struct AbortTimedOut;

/// Removes expired transactional ids now, ahead of the periodic check.
#[derive(Clone, Debug)]
pub(crate) struct RemoveExpiredIds;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ListedTransaction {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) producer_id: ProducerId,
    pub(crate) state: TxnState,
    pub(crate) started_ms: i64,
}
