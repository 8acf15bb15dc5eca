//! Kafka's error codes for the faults of logs and partitions. The coordinators choose their own.
//! `log::refusal` has the answers for batches that a log rejects.

use barnabas_log::fault::Fault;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::fault::{DirMoveFault, PartitionFault};
use barnabas_replica::remote_tier::RemoteFault;

/// The error code for a failed operation on a partition.
pub fn partition_error(fault: PartitionFault) -> ErrorCode {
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
        // Clients do not repeat a batch after this error, and Java's shows its message.
        PartitionFault::Mirrored => ErrorCode::PolicyViolation,
        PartitionFault::OffsetOutOfRange => ErrorCode::OffsetOutOfRange,
        PartitionFault::Read(fault) => unreadable_log(&fault),
        PartitionFault::Offline | PartitionFault::Write(_) => ErrorCode::KafkaStorageError,
        PartitionFault::Remote(RemoteFault::Pending) => ErrorCode::RequestTimedOut,
        PartitionFault::Remote(RemoteFault::Unreadable) | PartitionFault::Panicked => {
            ErrorCode::UnknownServerError
        }
    }
}

/// The error code for a client whose request needs an unreadable file.
fn unreadable_log(fault: &Fault) -> ErrorCode {
    match fault {
        Fault::Batch { .. } | Fault::Records { .. } | Fault::Malformed { .. } => {
            ErrorCode::CorruptMessage
        }
        Fault::Disk { .. }
        | Fault::Locked { .. }
        | Fault::Foreign { .. }
        | Fault::Invariant { .. } => ErrorCode::KafkaStorageError,
    }
}

/// The error code for a replica that is not moved to another log directory.
pub fn dir_move_error(fault: DirMoveFault) -> ErrorCode {
    match fault {
        DirMoveFault::NameTooLong => ErrorCode::InvalidTopicException,
        DirMoveFault::UnknownDir => ErrorCode::LogDirNotFound,
        DirMoveFault::Offline | DirMoveFault::NotStarted => ErrorCode::KafkaStorageError,
        DirMoveFault::Cordoned => ErrorCode::InvalidReplicaAssignment,
        DirMoveFault::NoReplica => ErrorCode::ReplicaNotAvailable,
        DirMoveFault::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;

    use super::*;
    use barnabas_protocol::records::batch::BadBatch;
    use barnabas_protocol::records::record::BadRecord;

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
}
