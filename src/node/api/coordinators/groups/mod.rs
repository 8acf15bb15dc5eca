//! The handlers for groups and their committed offsets.
//!
//! - `find_coordinator`: finds the coordinator of a group, a transactional id or a share partition.
//! - `classic`: the classic group protocol; lists, describes and deletes groups.
//! - `consumer`: the consumer group protocol of KIP-848.
//! - `share`: the members of share groups.
//! - `share_offsets`: the start offsets of share groups.
//! - `streams`: the members and descriptions of streams groups.
//! - `streams_level`: whether streams groups are served.
//! - `streams_topics`: creates the internal topics of streams groups.
//! - `described`: what the descriptions of consumer, share and streams groups have in common.
//! - `offsets`: commits and deletes offsets.
//! - `offset_fetch`: fetches offsets.
//! - `share_state`: the APIs of the share coordinator.

pub(crate) mod classic;
pub(crate) mod consumer;
mod described;
pub(crate) mod find_coordinator;
pub(crate) mod offset_fetch;
pub(crate) mod offsets;
pub(crate) mod share;
pub(crate) mod share_offsets;
pub(crate) mod share_state;
pub(crate) mod streams;
mod streams_level;
mod streams_topics;
