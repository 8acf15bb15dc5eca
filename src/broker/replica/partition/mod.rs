//! One partition that has a replica on this node.
//!
//! - `partition`: the role, the offsets and the faults of the replica.
//! - `leader_append`: appends for producers and coordinators.
//! - `local_reads`: lookups in the log.
//! - `retention_forecast`: when retention will delete a record.
//! - `immediate_append`: appends that need no other thread.
//! - `disk_access`: on which thread files are used.
//! - `config`: the configuration of a topic's partitions.
//! - `isr`: the leader and the in-sync replicas.
//! - `leadership`: decides the role, the high watermark and changes of the ISR.
//! - `follower_progress`: how far a follower has copied the log.
//! - `selector`: the leader's choice of a follower for a consumer.
//! - `leader_contact`: decides whether a follower serves a consumer.
//! - `follower_reads`: applies these two decisions to a fetch.
//! - `violation`: stops a replica that has violated an invariant.
//! - `withdrawal`: decides when a replica that cannot write leaves the ISR.
//! - `wait_list`: wakes requests that wait for a change of the partition.
//! - `parked_fetch`: what a partition shares with a fetch session that skips it.
//! - `idle_reads`: decides whether a fetch session may skip the partition.
//! - `commit`: waits until records are committed.
//! - `durability`: flushes that produce responses wait for.
//! - `scheduling`: queues the partition for background tasks.
//! - `throttling`: whether replication quotas apply, and reads under them.
//! - `verify`: guards the first write of a transaction.
//! - `remote_reads`: reads the records that are only in remote storage.
//! - `tiering`: the changes that tiered storage makes to the log.
//! - `backup`: what the backup and a restore need.
//! - `mirror`: takes the batches of another cluster, and refuses producers.
//! - `copy_times`: when those batches were copied.
//! - `compaction_lock`: keeps compaction and truncation apart.
//! - `replica_move`: the state of a move to another log directory.

mod backup;
pub mod commit;
mod compaction_lock;
pub(super) mod config;
mod copy_times;
mod disk_access;
pub(crate) mod durability;
pub mod follower_progress;
mod follower_reads;
pub mod idle_reads;
mod immediate_append;
pub mod isr;
mod leader_append;
pub mod leader_contact;
pub(super) mod leadership;
mod local_reads;
mod mirror;
pub mod parked_fetch;
#[expect(
    clippy::module_inception,
    reason = "the folder also has the parts of a partition"
)]
mod partition;
pub mod remote_reads;
pub(super) mod replica_move;
mod retention_forecast;
mod scheduling;
mod selector;
mod throttling;
mod tiering;
mod verify;
mod violation;
pub mod wait_list;
mod withdrawal;

#[cfg(test)]
mod leadership_test;

pub(super) use self::leader_append::INLINE_BYTES;
pub use self::leader_append::LeaderAppendError;
pub use self::mirror::MirrorFault;
pub use self::partition::{FetchIsolation, LogOffsetSnapshot, Partition};
pub(crate) use self::partition::{Removal, SavedTail};
