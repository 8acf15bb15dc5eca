//! The private API between voters: its messages, and how they reach another voter.
//!
//! - `wire`: the requests and responses
//! - `fragments`: large requests in parts
//! - `rejection`: why a voter rejects a request
//! - `peers`: sends requests, and records what the responses have shown
//! - `connections`: the connections to the controller listeners

pub(super) mod connections;
pub(super) mod fragments;
pub(super) mod peers;
pub(super) mod rejection;
pub(super) mod wire;
