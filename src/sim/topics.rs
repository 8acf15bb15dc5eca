//! The topics and partitions of the workloads, and the topic of the metadata log.

use barnabas_metadata::names::{
    GROUP_METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC,
};

/// The topic that producers and consumers use.
pub(super) const TOPIC: &str = "records";
/// The topic that transactions write to.
pub(super) const TRANSACTIONAL_TOPIC: &str = "transactions";
/// The number of partitions of each of them.
pub(super) const PARTITIONS: i32 = 2;

/// All partitions that get records in the full workload.
pub(super) const USED_PARTITIONS: &[(&str, i32)] = &[
    (TOPIC, 0),
    (TOPIC, 1),
    (TRANSACTIONAL_TOPIC, 0),
    (TRANSACTIONAL_TOPIC, 1),
    (GROUP_METADATA_TOPIC, 0),
    (TRANSACTION_STATE_TOPIC, 0),
];

pub(super) const SHARE_GROUP: &str = "workers";
pub(super) const DEAD_LETTER_TOPIC: &str = "dlq.workers";

/// The partitions that the share group reads.
pub(super) const QUEUES: [(&str, i32); 4] = [
    (TOPIC, 0),
    (TOPIC, 1),
    (TRANSACTIONAL_TOPIC, 0),
    (TRANSACTIONAL_TOPIC, 1),
];

/// The partitions on which the share group depends.
pub(super) const SHARE_PARTITIONS: &[(&str, i32)] = &[
    QUEUES[0],
    QUEUES[1],
    QUEUES[2],
    QUEUES[3],
    (GROUP_METADATA_TOPIC, 0),
    (SHARE_GROUP_STATE_TOPIC, 0),
    (SHARE_GROUP_STATE_TOPIC, 1),
    (DEAD_LETTER_TOPIC, 0),
];

pub(super) const METADATA_TOPIC: &str = "__cluster_metadata";
