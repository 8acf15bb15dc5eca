//! Why a leader does not append a batch. `refusal` maps each reason to the error code and the
//! message that its producer gets.

use barnabas_protocol::records::batch::BadBatch;
use barnabas_protocol::records::record::BadRecord;

/// A batch that is not appended, for the response to its producer.
#[derive(Debug)]
pub struct Rejection {
    pub reason: RejectionReason,
    /// The invalid records, if the reason is about single records.
    pub record_errors: Vec<RecordError>,
    /// The log start offset, if the response includes it; `None` is sent as -1.
    pub log_start_offset: Option<i64>,
}

/// An invalid record. The message is part of the response, so it has Kafka's words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    pub batch_index: i32,
    pub message: String,
}

#[derive(Debug, thiserror::Error)]
pub enum RejectionReason {
    #[error("there is no complete batch")]
    NoBatch,
    #[error("there are several batches")]
    SeveralBatches,
    /// The batch has a format from before Kafka 0.11.
    #[error("the batch has the old format {0}")]
    OldFormat(i8),
    #[error("the batch has the unknown format {0}")]
    UnknownFormat(i8),
    #[error(transparent)]
    Malformed(#[from] BadBatch),
    #[error("the header of the batch has values that its sender may not use")]
    Header,
    /// The size is unknown if the batch could not be compressed again.
    #[error("the batch is larger than max.message.bytes")]
    TooLarge(Option<Oversize>),
    #[error("the batch is larger than segment.bytes")]
    LargerThanSegment(Oversize),
    #[error("the records cannot be read: {0}")]
    Unreadable(#[source] BadRecord),
    #[error("{total} records are invalid")]
    InvalidRecords { total: usize },
    #[error("records have invalid timestamps")]
    InvalidTimestamps,
    #[error(transparent)]
    Producer(#[from] ProducerFault),
}

/// The size of a batch, and the limit that it exceeds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Oversize {
    pub bytes: u64,
    pub bytes_max: u64,
}

/// Why the state of a producer does not allow a batch or a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerFault {
    #[error("a newer epoch of the producer has written")]
    StaleEpoch,
    #[error("the sequence numbers do not follow those of the last batch")]
    OutOfOrderSequence,
    #[error("the first batches of the producer may be at the former leader")]
    FirstBatchAwaited,
    /// The batch does not belong to the open transaction, or the transaction is not verified.
    #[error("the transaction of the producer does not allow the batch")]
    InvalidTransactionState,
    #[error("a newer transaction coordinator has written a marker")]
    FencedCoordinator,
}

impl Rejection {
    pub(super) fn new(reason: impl Into<RejectionReason>) -> Self {
        Self {
            reason: reason.into(),
            record_errors: Vec::new(),
            log_start_offset: None,
        }
    }

    /// A rejection whose response includes the log start offset.
    pub(super) fn with_log_start(
        reason: impl Into<RejectionReason>,
        log_start_offset: i64,
    ) -> Self {
        Self {
            log_start_offset: Some(log_start_offset),
            ..Self::new(reason)
        }
    }
}
