//! The handlers with which operators inspect and delete groups and their offsets.
//!
//! - `classic`: lists and deletes groups, and describes classic ones.
//! - `consumer`, `share`, `streams`: describe the groups of these types.
//! - `described`: what these three descriptions have in common.
//! - `offsets`: deletes committed offsets.
//! - `share_offsets`: the start offsets of share groups.

pub(crate) mod classic;
pub(crate) mod consumer;
mod described;
pub(crate) mod offsets;
pub(crate) mod share;
pub(crate) mod share_offsets;
pub(crate) mod streams;
