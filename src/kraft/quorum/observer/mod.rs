//! A node that is no voter keeps a copy of the metadata log.
//!
//! - `fetcher`: finds the leader and fetches from it
//! - `log_copy`: what it needs of the log that it extends
//! - `observer_log`: that log on a broker

pub(super) mod fetcher;
#[cfg(test)]
mod fetcher_test;
pub(super) mod log_copy;
pub(super) mod observer_log;
