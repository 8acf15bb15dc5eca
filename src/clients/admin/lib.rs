//! The client that administers a cluster: typed calls, with one rule for retries, over sockets or
//! within the process of a broker. Its errors have the messages of Java's admin client.
//!
//! A call fails as a whole with a `ClientError`, and a call about several things also has an
//! [`Outcome`] for each. A thing that the response omits has failed.
//!
//! - `transport`: the ways to the nodes.
//! - `retry`: the errors after which a request is repeated.
//! - `client`: sends a request to a node, a coordinator or all brokers.
//! - `leaders`: sends requests to the leaders of partitions.
//! - `outcome`: the errors in responses.
//! - `partitions`: partitions and brokers in requests.
//! - `testkit`: a transport with prepared responses.
//! - `sampling`: reads the state of a whole cluster, with the lag of its groups.
//! - `analysis`: the heaviest keys and the batches of a topic's recent records.
//! - `declared`: declared resources, and the calls that give them to a cluster.
//! - `planner`: the plan that balances the replicas of a cluster; without I/O.
//! - The other modules have the calls and the types of one subject each.
//!
//! The path of a call of a tool:
//!
//! 1. A module of `admin` builds the request.
//! 2. `admin/client.rs` or `admin/leaders.rs` finds its node and repeats it.
//! 3. The tool gets a typed result, in which whatever the response omits has failed. Its crate does not
//!    depend on `kafka-protocol`, so it cannot build a request.

pub mod acls;
pub mod analysis;
mod client;
#[cfg(test)]
mod client_test;
pub mod cluster;
pub mod configs;
pub mod declared;
pub mod features;
pub mod group_offsets;
pub mod groups;
mod leaders;
pub mod log_dirs;
pub mod mirror_problems;
mod mirrors;
mod outcome;
mod partitions;
pub mod planner;
pub mod quorum;
pub mod quotas;
pub mod reassignments;
pub mod records;
pub mod resets;
mod retry;
pub mod sampling;
pub mod share_offsets;
pub mod streams_groups;
mod subscriptions;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;
pub mod topics;
pub mod transactions;
mod transport;
pub mod users;

pub use client::{Admin, Mode};
pub use outcome::{Outcome, Results, refused, separate};
pub use partitions::Partition;
pub use retry::{Attempts, is_outage};
pub use transport::{Node, Sent, Transport};
