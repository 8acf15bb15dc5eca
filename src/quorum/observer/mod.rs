//! A node that is no controller keeps a copy of the metadata log.
//!
//! - `fetcher`: finds the leader and fetches from it
//! - `observer_log`: stores and applies what was fetched

pub(super) mod fetcher;
pub(super) mod observer_log;
