//! The topics and partitions of the full workload, and the topic of the metadata log.

use crate::metadata::names::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};

/// The topic that producers and consumers use.
pub(super) const TOPIC: &str = "records";
/// The topic that transactions write to.
pub(super) const TRANSACTIONAL_TOPIC: &str = "transactions";
/// The number of partitions of each of them.
pub(super) const PARTITIONS: i32 = 2;

/// All partitions that get records.
pub(super) const USED_PARTITIONS: &[(&str, i32)] = &[
    (TOPIC, 0),
    (TOPIC, 1),
    (TRANSACTIONAL_TOPIC, 0),
    (TRANSACTIONAL_TOPIC, 1),
    (GROUP_METADATA_TOPIC, 0),
    (TRANSACTION_STATE_TOPIC, 0),
];

pub(super) const METADATA_TOPIC: &str = "__cluster_metadata";
