//! The messages of which Kafka has newer versions than the `kafka_protocol` crate. Each is declared
//! in all its versions, with the names of Kafka's fields, and implements the traits of the crate.
//!
//! - `api_versions`: ApiVersions.
//! - `list_offsets`: ListOffsets.
//! - `offsets`: OffsetCommit, OffsetFetch and TxnOffsetCommit.
//! - `delete_groups`: DeleteGroups.
//! - `txn_markers`: WriteTxnMarkers.
//! - `log_dirs`: DescribeLogDirs.
//! - `broker_heartbeat`: BrokerHeartbeat.
//! - `add_voter`: AddRaftVoter.
//! - `share_fetch`: ShareFetch.
//! - `share_acknowledge`: ShareAcknowledge, and the parts that ShareFetch has too.
//! - `share_state`: WriteShareGroupState and ReadShareGroupStateSummary.
//! - `share_offsets`: DescribeShareGroupOffsets.
//! - `streams_heartbeat`: StreamsGroupHeartbeat.
//! - `streams_describe`: StreamsGroupDescribe and StreamsGroupTopologyDescriptionUpdate.
//! - `streams`: the parts that the messages of streams groups have in common.
//! - `api`: the traits.
//! - `unregister_controller`: UnregisterController.
//! - `unchanged`: one more version for a message of the crate.

pub(crate) mod add_voter;
mod api;
pub(crate) mod api_versions;
pub(crate) mod broker_heartbeat;
pub(crate) mod delete_groups;
pub(crate) mod list_offsets;
pub(crate) mod log_dirs;
#[cfg(test)]
mod newer_test;
pub(crate) mod offsets;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_offsets;
pub(crate) mod share_state;
pub(crate) mod streams;
pub(crate) mod streams_describe;
pub(crate) mod streams_heartbeat;
pub(crate) mod txn_markers;
mod unchanged;
pub(crate) mod unregister_controller;
