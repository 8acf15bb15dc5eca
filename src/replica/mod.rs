//! The partitions that have a replica on this node.
//!
//! - `partition`: one partition, with its log, its leader and its waiting requests.
//! - `manager`: owns the log directories and the partitions.
//! - `metadata_updates`: applies metadata changes to them.
//! - `replication`: fetches from leaders, and reports changes of the ISR.
//! - `dirs`: loads logs, moves them between log directories, and handles failed directories.
//! - `background`: checkpoints, retention, compaction and the expiry of producers.
//!
//! What these share:
//! - `background_work`: the queue in which partitions leave work for `background`.
//! - `changed_partitions`: the partitions that the next round of periodic work visits.
//! - `cleaner_stats`: the statistics of compaction.
//! - `traffic`: counts the writes and reads of partitions.
//! - `quota`: limits the bytes per second of throttled replication.
//! - `throttler`: limits the bytes per second of compaction and of moves.
//! - `fault`: why an operation failed.

mod background;
pub(crate) mod background_work;
mod changed_partitions;
pub(crate) mod cleaner_stats;
pub(crate) mod dirs;
pub(crate) mod fault;
pub(crate) mod manager;
mod metadata_updates;
pub(crate) mod partition;
pub(crate) mod quota;
pub(crate) mod replication;
mod throttler;
pub(crate) mod traffic;

#[cfg(test)]
mod metadata_updates_test;
#[cfg(test)]
mod reassignment_test;
#[cfg(test)]
mod restart_test;
#[cfg(test)]
pub(crate) mod testkit;

/// Operations on partitions fail like those on their logs.
pub(crate) use crate::log::fault::Fault;
pub(crate) use crate::log::producers::TransactionVerification;
pub(crate) use crate::log::rejection::{ProducerFault, RejectionReason};
