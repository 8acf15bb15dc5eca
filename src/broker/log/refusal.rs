//! Kafka's error code and message for each reason to reject a batch.
//!
//! The validator writes the messages of invalid records, since they have the details of each
//! record.

use super::rejection::{ProducerFault, RecordError, Rejection, RejectionReason};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::records::batch::BadBatch;
use barnabas_protocol::records::compress;
use barnabas_protocol::records::record::BadRecord;
use barnabas_protocol::refused_batches::TRY_AGAIN;

/// The size of a batch in the oldest format without key and value
/// (LegacyRecord.RECORD_OVERHEAD_V0).
const RECORD_OVERHEAD_MIN: i32 = 14;

/// The answer to a producer whose batch is not appended.
pub fn rejected_batch(rejection: &Rejection) -> Refusal {
    match &rejection.reason {
        RejectionReason::NoBatch
        | RejectionReason::SeveralBatches
        | RejectionReason::OldFormat(_)
        | RejectionReason::Header => ErrorCode::InvalidRecord.into(),
        RejectionReason::UnknownFormat(magic) => {
            let message = format!("Invalid magic found in record: {magic}");
            Refusal::new(ErrorCode::CorruptMessage, message)
        }
        RejectionReason::Malformed(bad) => malformed_batch(bad),
        RejectionReason::TooLarge(_) => ErrorCode::MessageTooLarge.into(),
        RejectionReason::LargerThanSegment(_) => ErrorCode::RecordListTooLarge.into(),
        RejectionReason::Unreadable(bad) => unreadable_records(bad).into(),
        RejectionReason::InvalidRecords { total } => {
            let message = summary_of_record_errors(&rejection.record_errors, *total);
            Refusal::new(ErrorCode::InvalidRecord, message)
        }
        RejectionReason::InvalidTimestamps => Refusal::new(
            ErrorCode::InvalidTimestamp,
            "One or more records have been rejected due to invalid timestamp",
        ),
        RejectionReason::Producer(fault) => producer_error(*fault).into(),
    }
}

fn producer_error(fault: ProducerFault) -> ErrorCode {
    match fault {
        ProducerFault::StaleEpoch => ErrorCode::InvalidProducerEpoch,
        ProducerFault::OutOfOrderSequence => ErrorCode::OutOfOrderSequenceNumber,
        ProducerFault::FirstBatchAwaited => TRY_AGAIN,
        ProducerFault::InvalidTransactionState => ErrorCode::InvalidTxnState,
        ProducerFault::FencedCoordinator => ErrorCode::TransactionCoordinatorFenced,
    }
}

fn malformed_batch(bad: &BadBatch) -> Refusal {
    match bad {
        BadBatch::TooSmall(length) if *length < RECORD_OVERHEAD_MIN => Refusal::new(
            ErrorCode::CorruptMessage,
            format!("Record size {length} is less than the minimum record overhead (14)"),
        ),
        BadBatch::Magic(_) | BadBatch::Checksum { .. } | BadBatch::TooSmall(_) => {
            ErrorCode::CorruptMessage.into()
        }
        BadBatch::CutShort { .. } | BadBatch::Codec(_) | BadBatch::Offsets { .. } => {
            ErrorCode::InvalidRecord.into()
        }
    }
}

/// When decompression fails, Kafka sends UNKNOWN_SERVER_ERROR, not INVALID_RECORD; CORRUPT_MESSAGE
/// would make clients retry forever.
fn unreadable_records(bad: &BadRecord) -> ErrorCode {
    match bad {
        BadRecord::Decompression(error) if compress::is_size_limit_error(error) => {
            ErrorCode::MessageTooLarge
        }
        BadRecord::Decompression(_) | BadRecord::Batch(_) => ErrorCode::UnknownServerError,
        BadRecord::CutShort { .. }
        | BadRecord::Malformed { .. }
        | BadRecord::TooLarge { .. }
        | BadRecord::TrailingData
        | BadRecord::Messages(_) => ErrorCode::InvalidRecord,
    }
}

fn summary_of_record_errors(errors: &[RecordError], total: usize) -> String {
    let describe = |error: &RecordError| {
        let RecordError {
            batch_index,
            message,
        } = error;
        format!("RecordError(batchIndex={batch_index}, message='{message}')")
    };
    let first: Vec<_> = errors.iter().take(3).map(describe).collect();
    format!(
        "One or more records have been rejected due to {total} record errors in total, and only \
         showing the first three errors at most: [{}]",
        first.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rejected_batch_has_the_code_of_kafka() {
        let codes = [
            (RejectionReason::NoBatch, "INVALID_RECORD"),
            (RejectionReason::SeveralBatches, "INVALID_RECORD"),
            (RejectionReason::OldFormat(1), "INVALID_RECORD"),
            (RejectionReason::UnknownFormat(3), "CORRUPT_MESSAGE"),
            (BadBatch::TooSmall(20).into(), "CORRUPT_MESSAGE"),
            (BadBatch::Magic(7).into(), "CORRUPT_MESSAGE"),
            (BadBatch::Codec(7).into(), "INVALID_RECORD"),
            (RejectionReason::Header, "INVALID_RECORD"),
            (RejectionReason::TooLarge(None), "MESSAGE_TOO_LARGE"),
            (
                RejectionReason::LargerThanSegment(Default::default()),
                "RECORD_LIST_TOO_LARGE",
            ),
            (
                RejectionReason::Unreadable(BadRecord::TrailingData),
                "INVALID_RECORD",
            ),
            (
                RejectionReason::Unreadable(BadRecord::Batch(BadBatch::Codec(7))),
                "UNKNOWN_SERVER_ERROR",
            ),
            (
                RejectionReason::InvalidRecords { total: 1 },
                "INVALID_RECORD",
            ),
            (RejectionReason::InvalidTimestamps, "INVALID_TIMESTAMP"),
            (ProducerFault::StaleEpoch.into(), "INVALID_PRODUCER_EPOCH"),
            (
                ProducerFault::OutOfOrderSequence.into(),
                "OUT_OF_ORDER_SEQUENCE_NUMBER",
            ),
            (
                ProducerFault::InvalidTransactionState.into(),
                "INVALID_TXN_STATE",
            ),
            (
                ProducerFault::FencedCoordinator.into(),
                "TRANSACTION_COORDINATOR_FENCED",
            ),
        ];
        for (reason, code) in codes {
            let rejection = Rejection {
                reason,
                record_errors: Vec::new(),
                log_start_offset: None,
            };
            let refusal = rejected_batch(&rejection);
            assert_eq!(refusal.code.name(), code, "{}", rejection.reason);
        }
    }
}
