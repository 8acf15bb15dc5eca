//! The partitions that have a replica on this node.
//!
//! All partitions:
//! - `manager`: owns the log directories and the partitions.
//! - `startup`: loads the existing logs. - `metadata_updates`: applies metadata changes.
//! - `maintenance`, `background_work`: checkpoints, flushes, file removals, and their queue.
//! - `failed_dirs`: takes failed log directories offline.
//! - `lost_logs`: keeps replicas that have lost their log from leading.
//! - `dir_moves`, `replica_move`: move replicas between log directories. - `dir_assignments`: reports
//!   the log directory of each replica to the controller.
//!
//! One partition:
//! - `partition`: appends, reads, offsets. - `isr`: its leader and in-sync replicas.
//! - `wait_list`, `commit`: wait for a change of the partition, and until records are committed.
//! - `verify`: guards the first write of a transaction.
//! - `durability`: flushes that produce responses wait for.
//! - `config`: the configuration of a topic's partitions. - `fault`: why an operation failed.
//!
//! Replication:
//! - `leadership`, `follower_progress`: decide the role, the high watermark and changes of the ISR.
//! - `alter_isr`: sends these changes to the controller.
//! - `replication`: assigns partitions to fetchers. - `fetcher`: fetches from one leader.
//! - `fetch_state`: decides when to fetch and where to truncate.
//! - `follower_append`, `truncation`, `compaction_lock`: change the log of a follower.
//! - `missed_markers`: finds transactions whose marker was compacted away before a follower had it.
//! - `withdrawal`: decides when a replica that cannot write leaves the ISR.
//! - `replication_stats`: the values of metrics.
//!
//! Periodic work:
//! - `partition_rounds`, `changed_partitions`: select the partitions that need work. - `retention`: deletes old segments.
//! - `log_cleaner`, `cleaner_stats`: log compaction and its statistics. - `producer_expiry`: removes
//!   the state of inactive producers. - `throttler`: limits the bytes per second.
//!
//! Log messages:
//! - `recovery_progress`: the progress of a recovery.

mod alter_isr;
pub(crate) mod background_work;
mod changed_partitions;
pub(crate) mod cleaner_stats;
pub(crate) mod commit;
mod compaction_lock;
mod config;
pub(crate) mod dir_assignments;
mod dir_moves;
pub(crate) mod durability;
mod failed_dirs;
pub(crate) mod fault;
mod fetch_state;
mod fetcher;
mod follower_append;
pub(crate) mod follower_progress;
mod isr;
mod leadership;
mod log_cleaner;
mod lost_logs;
mod maintenance;
pub(crate) mod manager;
mod metadata_updates;
mod missed_markers;
pub(crate) mod partition;
mod partition_rounds;
mod producer_expiry;
mod recovery_progress;
mod replica_move;
mod replication;
pub(crate) mod replication_stats;
mod retention;
mod startup;
mod throttler;
mod truncation;
mod verify;
pub(crate) mod wait_list;
mod withdrawal;

#[cfg(test)]
mod dir_moves_test;
#[cfg(test)]
mod follower_test;
#[cfg(test)]
mod leadership_test;
#[cfg(test)]
mod reassignment_test;
#[cfg(test)]
mod restart_test;
#[cfg(test)]
pub(crate) mod testkit;

/// Operations on partitions fail like those on their logs.
pub(crate) use crate::log::fault::Fault;
pub(crate) use crate::log::producers::TransactionVerification;
pub(crate) use crate::log::rejection::RejectionReason;
