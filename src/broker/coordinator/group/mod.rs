//! The state machine of one partition of `__consumer_offsets`: its groups and their offsets.
//!
//! - `requests`: the requests to the state machine and their results.
//! - `records`: the schemas of its records.
//! - `streams_schemas`: the values of the records of streams groups.
//! - `state`: the groups and offsets in memory.
//! - `machine`: the state machine with its timers, and what all handlers use.
//! - `events`: passes requests, records and expired timers to their handlers.
//! - `classic`: groups with the classic protocol.
//! - `consumer`: groups with the consumer protocol, and the migration between both protocols.
//! - `share`: share groups, whose members may have the same partitions.
//! - `streams`: streams groups, whose members get the tasks of a topology.
//! - `modern`: what consumer groups, share groups and streams groups have in common.
//! - `offsets`: commits, fetches, deletes and expires offsets.
//! - `lost_offsets`: decides which commits lie in records that an unclean election has lost.
//! - `skips`: decides which commits skip deleted records.
//! - `mirrored_offsets`: gives groups the offsets that they have at the source of a mirror.
//! - `restored_offsets`: gives groups their offsets for a topic that returns from the backup.
//! - `describe`: lists, describes and deletes groups.
//! - `rebalance_log`: logs each rebalance with its reason and duration.
//! - `scenario`: runs the state machine in tests.
//!
//! Offsets and group records are durable. Waiting requests and a generation without an assignment
//! are not: Kafka does not write them either, and members rejoin when they are lost.

mod classic;
pub(crate) mod consumer;
mod describe;
mod events;
#[cfg(test)]
mod history_test;
#[cfg(test)]
mod kafka_load_test;
#[cfg(test)]
mod levels_test;
mod lost_offsets;
#[cfg(test)]
mod lost_offsets_test;
mod machine;
mod mirrored_offsets;
#[cfg(test)]
mod mirrored_offsets_test;
pub mod modern;
mod offsets;
#[cfg(test)]
mod offsets_test;
mod rebalance_log;
pub mod records;
#[cfg(test)]
mod refusal_test;
pub mod requests;
mod restored_offsets;
#[cfg(test)]
mod restored_offsets_test;
#[cfg(test)]
pub(super) mod scenario;
mod share;
mod skips;
#[cfg(test)]
mod skips_test;
mod state;
pub mod streams;
mod streams_schemas;

pub(crate) use self::machine::{Effect, Settings, StateChange};
pub use self::machine::{GroupMachine, MetadataView};
