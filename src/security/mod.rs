//! The identity of clients, what they may do, and how long they are throttled.
//!
//! - `principal`: the identity of a client.
//! - `session`: what a node knows about the client of a connection.
//! - `client_traffic`: the counters that the sessions of one client share.
//! - `acl`: ACLs, and what they grant.
//! - `authorizer`: decides whether a client may do something.
//! - `audit`: logs administrative changes with their principal.
//! - `quota`: decides how long a client is throttled.
//! - `sasl`: logins, on both sides.
//! - `scram`: the credentials of SCRAM.
//! - `token`: the HMACs of delegation tokens.
//! - `tls`: keys, certificates and the settings of TLS.
//! - `config_providers`: the values of placeholders in options.
//! - `fuzz`: tests only: the loop and the mutations of fuzz tests.

pub(crate) mod acl;
pub(crate) mod audit;
pub(crate) mod authorizer;
pub(crate) mod client_traffic;
pub(crate) mod config_providers;
#[cfg(test)]
pub(crate) mod fuzz;
pub(crate) mod principal;
pub(crate) mod quota;
pub(crate) mod sasl;
pub(crate) mod scram;
pub(crate) mod session;
pub(crate) mod tls;
pub(crate) mod token;
