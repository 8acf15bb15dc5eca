//! Share groups (KIP-932): their members, and the partitions that these may fetch from. The leaders of
//! partitions deliver the records, and the share coordinator stores what was delivered.
//!
//! - `heartbeat`: decides the outcome of a heartbeat.
//! - `members`: applies heartbeats, departures, timeouts and records.
//! - `assign`: the assignor `simple`.
//! - `states`: initializes and deletes the states of partitions at the share coordinator.
//! - `testkit`: sends requests and stands in for the share coordinator in tests.

mod assign;
#[cfg(test)]
mod assign_test;
mod heartbeat;
mod members;
#[cfg(test)]
mod random_test;
#[cfg(test)]
mod share_test;
mod states;
#[cfg(test)]
mod testkit;
