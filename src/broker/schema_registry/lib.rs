//! A schema registry with the REST API of Confluent's, stored in the topic `_schemas` in its
//! format.
//!
//! The leader of that topic executes all requests, and the other brokers forward theirs to it. Its
//! leader epoch keeps a second writer out, and a response waits for the commit of its records.
//!
//! - `routes`: turns a request into a response and records; without I/O.
//! - `subjects`: the records, and the state that results from them; without I/O.
//! - `acls`: the permissions of a caller.
//! - `error`: the error codes.
//! - `machine`: loads the topic and appends to it.
//! - `leader`: executes a request on the leader.
//! - `fallback`: serves single schemas while the leader is silent.
//! - `service`: finds the leader, and repeats a request while that changes.
//! - `peers`: the messages between brokers.
//!
//! `http/registry.rs` has the port and the login. The crate `schemas` has the three formats.

mod acls;
mod error;
mod fallback;
mod leader;
mod machine;
mod peers;
mod routes;
mod service;
mod subjects;

pub use self::acls::Acls;
pub use self::error::Error;
pub use self::machine::Counts;
pub use self::routes::{Request, Response};
pub use self::service::{BrokerLinks, Registry};
pub use barnabas_schemas::level::Level;
