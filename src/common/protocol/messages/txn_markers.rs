//! WriteTxnMarkers: v2 the transaction version of each marker (KIP-1228).
//!
//! Our brokers also send a request without markers to ask each other what a power loss has left of
//! transactions. Apache Kafka and earlier releases respond to it without [`Findings`].

use std::sync::Arc;

use kafka_protocol::messages::WriteTxnMarkersResponse;

use super::api::api;
use crate::codec::{TagContent, message};

api!(27 [1..=2] WriteTxnMarkersRequest => existing WriteTxnMarkersResponse);

message! {
    /// Ends transactions in partitions of the receiver.
    pub struct WriteTxnMarkersRequest {
        markers: Vec<WritableTxnMarker>,
    } tagged {
        1000 inquiry: Inquiry,
    }

    /// Asks what the logs have of a producer, or which transactions will get a marker.
    pub struct Inquiry {
        producer_id: i64 = -1,
        transactions: Vec<OpenTransaction>,
    }

    /// A transaction that is open in the log of a partition.
    pub struct OpenTransaction {
        producer_id: i64,
        epoch: i16,
        topic: Arc<str>,
        partition: i32,
    }

    /// The response to an [`Inquiry`]. `known` has the positions of those transactions that these
    /// coordinators will end.
    pub struct Findings {
        is_complete: bool,
        highest_epoch: i16 = -1,
        open: Vec<OpenTransaction>,
        coordinators: Vec<CoordinatorEpoch>,
        known: Vec<i32>,
    }

    /// A partition of `__transaction_state` in one of its leader epochs.
    pub struct CoordinatorEpoch {
        partition: i32,
        epoch: i32,
    }

    /// The end of one transaction. The tags are those of `protocol/tags.rs`.
    pub struct WritableTxnMarker {
        producer_id: i64,
        producer_epoch: i16,
        transaction_result: bool,
        topics: Vec<WritableTxnMarkerTopic>,
        coordinator_epoch: i32,
        [2..] transaction_version: i8,
    } tagged {
        [..=1] 1000 has_next_epoch: TagContent,
        1001 decided_ms: i64 = -1,
        1002 may_be_repeated: bool,
    }

    /// Partitions of a topic.
    pub struct WritableTxnMarkerTopic {
        name: Arc<str>,
        partition_indexes: Vec<i32>,
    }
}

/// The transaction version from which on each transaction has an epoch of its own (KIP-890).
const EPOCH_BUMP_VERSION: i8 = 2;

impl WritableTxnMarker {
    /// Whether the marker has the epoch of the producer's next transaction.
    pub fn has_next_epoch(&self) -> bool {
        self.transaction_version >= EPOCH_BUMP_VERSION || self.has_next_epoch.0.is_some()
    }

    /// Records that the marker has the epoch of the producer's next transaction: in the transaction
    /// version for request version 2, and in our tagged field for version 1.
    pub fn set_has_next_epoch(&mut self) {
        self.transaction_version = EPOCH_BUMP_VERSION;
        self.has_next_epoch = TagContent(Some(Default::default()));
    }
}
