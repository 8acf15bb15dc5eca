//! The requests and responses that we declare with `message!` instead of taking them from the
//! `kafka_protocol` crate. Each has all its versions and the names of Kafka's fields, and implements
//! the traits of the crate. The crate has these APIs too, but its types lack something that we need.
//!
//! Our nodes add tagged fields to these, which the crate would return only as undecoded bytes:
//! - `broker_heartbeat`: BrokerHeartbeat.
//! - `txn_markers`: the request of WriteTxnMarkers.
//!
//! These two carry the same acknowledgements. The crate has separate types for each, so every fetch
//! would have to copy its acknowledgements before the common code could apply them:
//! - `share_acknowledge`: ShareAcknowledge, and the parts that ShareFetch has too.
//! - `share_fetch`: ShareFetch.
//!
//! The group coordinator keeps the parts of these in its state and stores them in its records. The
//! crate has separate types for each message, and their strings keep the whole request in memory:
//! - `streams`: the parts that the messages of streams groups have in common.
//! - `streams_heartbeat`: StreamsGroupHeartbeat.
//! - `streams_describe`: StreamsGroupDescribe.
//!
//! `api` implements the traits.

mod api;
pub mod broker_heartbeat;
#[cfg(test)]
mod messages_test;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod streams;
pub mod streams_describe;
pub mod streams_heartbeat;
pub mod txn_markers;
