//! SASL: how a listener checks the credentials of clients, and how this process presents its own.
//! `net/authenticate.rs` and `client/connection.rs` carry the messages.
//!
//! - [`listener`]: the mechanisms of a listener, and the exchange with one client
//! - [`login`]: the credentials of this process, and the exchange with one server
//! - [`step`]: the result of one message of a client
//! - [`credentials`]: the users and delegation tokens that the cluster stores
//! - [`plain`]: the mechanism PLAIN (RFC 4616)
//! - [`scram`]: SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802), also with delegation tokens
//! - [`oauth`]: the mechanism OAUTHBEARER (RFC 7628)
//! - [`header`]: the header with which the first message of the last two begins
//! - [`invented_salt`]: the salt that SCRAM shows for an unknown user
//! - [`verified`]: the logins of HTTP that were verified lately
//! - [`java`]: reads the JAAS file

pub mod credentials;
#[cfg(test)]
mod exchange_test;
#[cfg(test)]
mod fuzz_targets_test;
mod header;
mod invented_salt;
pub mod java;
pub mod listener;
pub mod login;
mod oauth;
mod plain;
mod scram;
pub mod step;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;
mod verified;

pub use self::oauth::KeyStatus;
