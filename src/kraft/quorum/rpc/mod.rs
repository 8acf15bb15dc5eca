//! The private API between voters: its messages, and how they reach another voter.
//!
//! - `wire`: the requests and responses
//! - `fragments`: large requests in parts
//! - `rejection`: why a voter rejects a request
//! - `peers`: sends requests, and records what the responses have shown
//! - `kafka`: the same requests for a voter that runs Apache Kafka
//! - `connections`: the connections to the controller listeners

pub(super) mod connections;
pub(super) mod fragments;
mod kafka;
#[cfg(test)]
mod kafka_test;
pub(super) mod peers;
pub(super) mod rejection;
pub(super) mod wire;
