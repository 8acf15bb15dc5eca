//! The messages of which Kafka has newer versions than the `kafka_protocol` crate. Each is declared
//! in all its versions, with the names of Kafka's fields, and implements the traits of the crate.
//!
//! - `share_fetch`: ShareFetch.
//! - `share_acknowledge`: ShareAcknowledge, and the parts that ShareFetch has too.
//! - `share_state`: WriteShareGroupState and ReadShareGroupStateSummary.
//! - `share_offsets`: DescribeShareGroupOffsets.
//! - `api`: the traits.

mod api;
#[cfg(test)]
mod newer_test;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_offsets;
pub(crate) mod share_state;
