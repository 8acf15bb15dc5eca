//! Share groups (KIP-932): their members, and the partitions that these may fetch from. The leaders
//! of partitions deliver the records, and the share coordinator stores what was delivered.
//!
//! - `heartbeat`: decides the outcome of a heartbeat.
//! - `members`: applies heartbeats, departures, timeouts and records.
//! - `assign`: the assignor `simple`.
//! - `states`: initializes and deletes the states of partitions at the share coordinator.
//! - `testkit`: sends requests and stands in for the share coordinator in tests.
//!
//! The path of a new member:
//!
//! 1. `api/coordinators/groups/share.rs` takes the request.
//! 2. `coordinator/group/share/heartbeat.rs` marks the partitions without a state.
//! 3. `coordinator/share_changes.rs` has the share coordinator create the states.
//! 4. `coordinator/group/share/states.rs` stores the result.
//! 5. The heartbeat, which has waited for up to 3 s, is repeated and returns the partitions.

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
