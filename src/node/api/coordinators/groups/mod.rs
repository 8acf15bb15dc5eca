//! The handlers for groups and their committed offsets.
//!
//! - `find_coordinator`: finds the coordinator of a group, a transactional id or a share partition.
//! - `classic`: the classic group protocol.
//! - `consumer`: the consumer group protocol of KIP-848.
//! - `share`: the members of share groups.
//! - `streams`: the members of streams groups.
//! - `streams_level`: whether streams groups are served.
//! - `streams_topics`: creates the internal topics of streams groups.
//! - `offsets`: commits offsets.
//! - `offset_fetch`: fetches offsets.
//! - `share_state`: the APIs of the share coordinator.

pub(crate) mod classic;
pub mod consumer;
pub(crate) mod find_coordinator;
pub(crate) mod offset_fetch;
pub(crate) mod offsets;
pub mod share;
pub(crate) mod share_state;
pub mod streams;
pub mod streams_level;
mod streams_topics;
