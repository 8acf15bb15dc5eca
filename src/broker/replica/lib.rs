//! The partitions that have a replica on this node.
//!
//! - `partition`: one partition, with its log, its leader and its waiting requests.
//! - `manager`: owns the log directories and the partitions.
//! - `metadata_dispatch`: divides metadata changes among the log directories.
//! - `pending_updates`: the changes that wait for each directory.
//! - `metadata_updates`: applies them to its partitions.
//! - `replication`: fetches from leaders, and reports changes of the ISR.
//! - `dirs`: loads logs, moves them between log directories, and handles failed directories.
//! - `log_descriptions`: what the controller compares before an election.
//! - `leader_ends`: proves after a crash that the log of a leader has lost nothing.
//! - `background`: checkpoints, retention, compaction and the expiry of producers.
//!
//! What these share:
//! - `background_work`: the queue in which partitions leave work for `background`.
//! - `changed_partitions`: the partitions that the next round of periodic work visits.
//! - `cleaner_stats`: the statistics of compaction.
//! - `remote_tier`: what partitions need from tiered storage.
//! - `lost_leader`: a leader that has just closed its connection.
//! - `silent_leaders`: the leaders that leave fetches unanswered.
//! - `traffic`: counts the writes and reads of partitions.
//! - `quota`: limits the bytes per second of throttled replication.
//! - `throttler`: limits the bytes per second of compaction, moves and tiered storage.
//! - `fault`: why an operation failed.

mod background;
mod background_work;
mod changed_partitions;
pub mod cleaner_stats;
pub mod dirs;
pub mod fault;
mod leader_ends;
mod log_descriptions;
mod lost_leader;
pub mod manager;
mod metadata_dispatch;
mod metadata_updates;
pub mod partition;
mod pending_updates;
pub mod quota;
pub mod remote_tier;
pub mod replication;
mod silent_leaders;
pub mod throttler;
pub mod traffic;

#[cfg(test)]
mod metadata_updates_test;
#[cfg(test)]
mod reassignment_test;
#[cfg(test)]
mod restart_test;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;

pub use self::replication::held_leaders::MARKERS_MAX;
/// Operations on partitions fail like those on their logs.
pub use barnabas_log::fault::Fault;
pub use barnabas_log::producers::{ActiveProducer, TransactionVerification};
pub use barnabas_log::rejection::{ProducerFault, RejectionReason};
