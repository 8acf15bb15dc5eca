//! Streams groups (KIP-1071): the coordinator assigns the tasks of a Kafka Streams application to
//! its threads, and derives the internal topics from its topology.
//!
//! - `checks`: the checks of a heartbeat that do not depend on its group.
//! - `settings`: the options that apply to a group.
//! - `topics`: the numbers of tasks and of the partitions of internal topics.
//! - `assign`: the assignor `sticky`.
//! - `reconcile`: moves a member to its target assignment.
//! - `admission`: finds, creates or replaces the member that sends a heartbeat.
//! - `heartbeat`: decides the outcome of a heartbeat.
//! - `endpoints`: the partitions behind each member, for interactive queries.
//! - `members`: applies heartbeats, departures, timeouts and records.
//! - `describe`: describes groups.
//! - `testkit`: sends requests in tests.
//!
//! The path of a new member:
//!
//! 1. `api/coordinators/groups/streams.rs` takes the request.
//! 2. `coordinator/group/streams/topics.rs` derives the internal topics from the topology.
//! 3. `api/coordinators/groups/streams_topics.rs` creates the missing ones after the response.
//! 4. A later heartbeat finds them, `assign.rs` computes the target assignment, and `reconcile.rs`
//!    moves each member to it.

mod admission;
mod assign;
mod checks;
#[cfg(test)]
mod checks_test;
mod describe;
mod endpoints;
mod heartbeat;
mod members;
#[cfg(test)]
mod random_test;
mod reconcile;
mod settings;
#[cfg(test)]
mod streams_test;
#[cfg(test)]
mod testkit;
mod topics;
#[cfg(test)]
mod topics_test;

pub use self::checks::check_heartbeat;
