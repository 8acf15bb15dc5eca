//! Kafka's error codes for the faults of logs and partitions. The coordinators choose their own.
//!
//! These are functions, because lower layers could use an `impl From` without importing this file.
//!
//! The messages of invalid records are written by the log validator: they are answers to the
//! producer, with the details of each record.

use crate::log::fault::Fault;
use crate::log::rejection::{ProducerFault, RecordError, Rejection, RejectionReason};
use crate::protocol::error::{ErrorCode, Refusal};
use crate::protocol::records::batch::BadBatch;
use crate::protocol::records::compress;
use crate::protocol::records::record::BadRecord;
use crate::replica::fault::{DirMoveFault, PartitionFault};

/// The error code for a failed operation on a partition.
pub(super) fn partition_error(fault: PartitionFault) -> ErrorCode {
    match fault {
        // A replica may be on its way to this node, or away from it. This error makes clients
        // refresh their metadata.
        PartitionFault::NoReplica | PartitionFault::NotLeader => ErrorCode::NotLeaderOrFollower,
        PartitionFault::Deleted => ErrorCode::UnknownTopicOrPartition,
        PartitionFault::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        PartitionFault::UnknownLeaderEpoch => ErrorCode::UnknownLeaderEpoch,
        PartitionFault::NotEnoughReplicas => ErrorCode::NotEnoughReplicas,
        PartitionFault::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
        PartitionFault::CommitTimedOut => ErrorCode::RequestTimedOut,
        PartitionFault::OffsetOutOfRange => ErrorCode::OffsetOutOfRange,
        PartitionFault::Read(fault) => unreadable_log(&fault),
        PartitionFault::Offline | PartitionFault::Write(_) => ErrorCode::KafkaStorageError,
        PartitionFault::Panicked => ErrorCode::UnknownServerError,
    }
}

/// The error code for a client whose request needs an unreadable file.
fn unreadable_log(fault: &Fault) -> ErrorCode {
    match fault {
        Fault::Batch { .. } | Fault::Records { .. } | Fault::Malformed { .. } => {
            ErrorCode::CorruptMessage
        }
        Fault::Disk { .. } | Fault::Locked { .. } | Fault::Foreign { .. } => {
            ErrorCode::KafkaStorageError
        }
    }
}

/// The error code for a replica that is not moved to another log directory.
pub(super) fn dir_move_error(fault: DirMoveFault) -> ErrorCode {
    match fault {
        DirMoveFault::NameTooLong => ErrorCode::InvalidTopicException,
        DirMoveFault::UnknownDir => ErrorCode::LogDirNotFound,
        DirMoveFault::Offline | DirMoveFault::NotStarted => ErrorCode::KafkaStorageError,
        DirMoveFault::Cordoned => ErrorCode::InvalidReplicaAssignment,
        DirMoveFault::NoReplica => ErrorCode::ReplicaNotAvailable,
        DirMoveFault::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
    }
}

/// The size of a batch in the oldest format without key and value (LegacyRecord.RECORD_OVERHEAD_V0).
const RECORD_OVERHEAD_MIN: i32 = 14;

/// The answer to a producer whose batch is not appended.
pub(crate) fn rejected_batch(rejection: &Rejection) -> Refusal {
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
        RejectionReason::TooLarge => ErrorCode::MessageTooLarge.into(),
        RejectionReason::LargerThanSegment => ErrorCode::RecordListTooLarge.into(),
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
    use std::io;
    use std::sync::Arc;

    use super::*;
    use crate::protocol::records::batch::BadBatch;
    use crate::protocol::records::record::BadRecord;

    #[test]
    fn every_fault_of_a_partition_has_the_code_of_kafka() {
        let codes = [
            (PartitionFault::NoReplica, "NOT_LEADER_OR_FOLLOWER"),
            (PartitionFault::Offline, "KAFKA_STORAGE_ERROR"),
            (PartitionFault::Deleted, "UNKNOWN_TOPIC_OR_PARTITION"),
            (PartitionFault::NotLeader, "NOT_LEADER_OR_FOLLOWER"),
            (PartitionFault::FencedLeaderEpoch, "FENCED_LEADER_EPOCH"),
            (PartitionFault::UnknownLeaderEpoch, "UNKNOWN_LEADER_EPOCH"),
            (PartitionFault::NotEnoughReplicas, "NOT_ENOUGH_REPLICAS"),
            (
                PartitionFault::NotEnoughReplicasAfterAppend,
                "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
            ),
            (PartitionFault::CommitTimedOut, "REQUEST_TIMED_OUT"),
            (PartitionFault::OffsetOutOfRange, "OFFSET_OUT_OF_RANGE"),
            (PartitionFault::Panicked, "UNKNOWN_SERVER_ERROR"),
        ];
        for (fault, code) in codes {
            assert_eq!(partition_error(fault.clone()).name(), code, "{fault}");
        }
    }

    #[test]
    fn a_corrupt_log_and_a_failed_disk_have_different_codes_for_readers() {
        let path = || "dir".into();
        let position = 7;
        let faults = [
            (
                Fault::Disk {
                    path: path(),
                    source: io::ErrorKind::StorageFull.into(),
                },
                "KAFKA_STORAGE_ERROR",
            ),
            (
                Fault::Batch {
                    path: path(),
                    position,
                    source: BadBatch::TooSmall(3),
                },
                "CORRUPT_MESSAGE",
            ),
            (
                Fault::Records {
                    path: path(),
                    position,
                    source: BadRecord::TrailingData,
                },
                "CORRUPT_MESSAGE",
            ),
            (
                Fault::Malformed {
                    path: path(),
                    why: "it is cut short",
                },
                "CORRUPT_MESSAGE",
            ),
            (Fault::Locked { path: path() }, "KAFKA_STORAGE_ERROR"),
            (
                Fault::Foreign {
                    path: path(),
                    message: String::new(),
                },
                "KAFKA_STORAGE_ERROR",
            ),
        ];
        for (fault, code) in faults {
            let fault = Arc::new(fault);
            let read = partition_error(PartitionFault::Read(fault.clone()));
            assert_eq!(read.name(), code, "{fault}");
            let written = partition_error(PartitionFault::Write(fault));
            assert_eq!(written, ErrorCode::KafkaStorageError);
        }
    }

    #[test]
    fn every_refused_move_has_the_code_of_kafka() {
        let codes = [
            (DirMoveFault::NameTooLong, "INVALID_TOPIC_EXCEPTION"),
            (DirMoveFault::UnknownDir, "LOG_DIR_NOT_FOUND"),
            (DirMoveFault::Offline, "KAFKA_STORAGE_ERROR"),
            (DirMoveFault::Cordoned, "INVALID_REPLICA_ASSIGNMENT"),
            (DirMoveFault::NoReplica, "REPLICA_NOT_AVAILABLE"),
            (DirMoveFault::UnknownPartition, "UNKNOWN_TOPIC_OR_PARTITION"),
            (DirMoveFault::NotStarted, "KAFKA_STORAGE_ERROR"),
        ];
        for (fault, code) in codes {
            assert_eq!(dir_move_error(fault).name(), code, "{fault}");
        }
    }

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
            (RejectionReason::TooLarge, "MESSAGE_TOO_LARGE"),
            (RejectionReason::LargerThanSegment, "RECORD_LIST_TOO_LARGE"),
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
