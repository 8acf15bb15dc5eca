//! The groups and offsets in memory. The state machine owns them, and its handlers change them.
//!
//! - `group`: a group of any type, and all decisions that depend on the type.
//! - `classic`: the state of a classic group.
//! - `consumer`: the state of a consumer group.
//! - `share`: the state of a share group.
//! - `share_partitions`: the partitions for which a share group has a state at the share
//!   coordinator.
//! - `streams`: the state of a streams group.
//! - `streams_member`: a member of a streams group.
//! - `topology`: the topology of a streams group.
//! - `tasks`: sets of the tasks of a streams group.
//! - `offsets`: committed and pending offsets.
//! - `rebalance`: the causes of a rebalance, for the log.
//! - `history`: the latest rebalances and their late members, for the console.

pub(super) mod classic;
pub(super) mod consumer;
pub(super) mod group;
pub(super) mod history;
pub(super) mod offsets;
pub(super) mod rebalance;
pub(super) mod share;
pub(super) mod share_partitions;
pub(super) mod streams;
pub(super) mod streams_member;
pub(super) mod tasks;
pub(super) mod topology;
