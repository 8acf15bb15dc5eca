//! The identity of clients, what they may do, and how long they are throttled.
//!
//! - `principal`: the identity of a client.
//! - `session`: what a node knows about the client of a connection.
//! - `client_traffic`: the counters that the sessions of one client share.
//! - `acl`: ACLs, and what they grant.
//! - `authorizer`: decides whether a client may do something.
//! - `audit`: logs administrative changes with their principal.
//! - `quota`: decides how long a client is throttled.
//! - `scram`: the credentials of SCRAM.
//! - `subjects`: who may do what with a subject of the schema registry.
//! - `token`: the HMACs of delegation tokens.
//! - `config_providers`: the values of placeholders in options.
//! - `fuzz`: tests only: the loop and the mutations of fuzz tests.

pub mod acl;
pub mod audit;
pub mod authorizer;
pub mod client_traffic;
pub mod config_providers;
#[cfg(any(test, feature = "sim"))]
pub mod fuzz;
pub mod principal;
pub mod quota;
pub mod scram;
pub mod session;
pub mod subjects;
pub mod token;
