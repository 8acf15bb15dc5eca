//! The handlers for groups and their committed offsets.
//!
//! - `find_coordinator`: finds the coordinator of a group, a transactional id or a share partition.
//! - `classic`: the classic group protocol; lists, describes and deletes groups.
//! - `consumer`: the consumer group protocol of KIP-848.
//! - `share`: the members of share groups.
//! - `share_offsets`: the start offsets of share groups.
//! - `described`: what the descriptions of consumer groups and share groups have in common.
//! - `offsets`: commits and deletes offsets.
//! - `offset_fetch`: fetches offsets.
//! - `share_state`: the APIs of the share coordinator.

pub(super) mod classic;
pub(super) mod consumer;
mod described;
pub(super) mod find_coordinator;
pub(super) mod offset_fetch;
pub(super) mod offsets;
pub(super) mod share;
pub(super) mod share_offsets;
pub(super) mod share_state;
