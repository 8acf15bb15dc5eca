//! The groups and offsets in memory. The state machine owns them, and its handlers change them.
//!
//! - `group`: a group of any type, and all decisions that depend on the type.
//! - `classic`: the state of a classic group.
//! - `consumer`: the state of a consumer group.
//! - `offsets`: committed and pending offsets.
//! - `rebalance`: the causes of a rebalance, for the log.

pub(super) mod classic;
pub(super) mod consumer;
pub(super) mod group;
pub(super) mod offsets;
pub(super) mod rebalance;
