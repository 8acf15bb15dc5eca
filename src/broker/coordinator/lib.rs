//! Coordinators: state machines that keep their records in partitions of internal topics.
//!
//! - `shards`: maps keys to partitions and runs one state machine for each partition.
//! - `hosted`: what a state machine provides to run there.
//! - `entry`: the entries in the log of a coordinator.
//! - `journal`: appends the records of a state machine to its partition.
//! - `load`: replays a partition into its state machine.
//! - `failover`: keeps memory free for the state machines of another broker.
//! - `group_coordinator`: the coordinator of all groups.
//! - `share_changes`: passes the changes of share groups to the share coordinator.
//! - `share_progress`: the start offsets and the lag of share groups.
//! - `group`: all groups and their committed offsets, kept in `__consumer_offsets`.
//! - `lost_tails`: lowers committed offsets whose records are lost.
//! - `epoch_ends`: asks leaders where the epochs of their logs end.
//! - `txn_coordinator`: the coordinator of all transactions.
//! - `txn`: transactional ids and their transactions, kept in `__transaction_state`.
//! - `markers`: ends transactions in their partitions.
//! - `lost_state`: keeps transactions apart after logs have lost records.
//! - `share_state`: the delivery state of share partitions, kept in `__share_group_state`.
//! - `share_settings`: the options that apply to a share group.
//! - `dead_letters`: writes the records that share groups give up to other topics.
//! - `lag`: the offsets and timestamps from which the lag of groups is computed.
//! - `misses`: reports to coordinators which records their consumers have found deleted.
//! - `miss_table`: keeps these misses, and decides which belong to a commit.
//! - `leaders`: requests to other brokers.

pub mod dead_letters;
pub mod entry;
mod epoch_ends;
#[cfg(test)]
mod epoch_ends_test;
mod failover;
#[cfg(test)]
mod fake_broker;
pub mod group;
pub mod group_coordinator;
pub mod hosted;
mod journal;
pub mod lag;
#[cfg(test)]
mod lag_test;
pub mod leaders;
pub mod load;
mod lost_state;
pub mod lost_tails;
mod markers;
mod miss_table;
pub mod misses;
mod outboxes;
mod remote_additions;
mod remote_markers;
pub mod shards;
mod share_changes;
pub mod share_progress;
pub mod share_settings;
pub mod share_state;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;
pub mod txn;
pub mod txn_coordinator;
#[cfg(test)]
mod txn_coordinator_test;

pub use self::journal::marker_batch;
