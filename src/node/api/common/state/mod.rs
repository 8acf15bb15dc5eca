//! What the handlers of a broker keep between requests.
//!
//! - `fetch_session`: the partitions that each client fetches.
//! - `producer_ids`: the block of producer ids that this broker hands out.
//! - `reachability`: the address that clients get, and whether they come back to it.
//! - `advertised`: the addresses that clients of `barnabas dev` get.
//! - `cleared`: the records that a reset of `barnabas dev` has deleted.
//! - `creation_failures`: logs why a missing topic cannot be created.
//! - `streams_topics`: the internal topics of streams groups that are being created.
//! - `mirror_reports`: how far mirrored topics are behind their sources.
//! - `budgets`: the memory and the threads that requests share.
//! - `growth`: who has stored how much since memory became scarce.
//! - `client_metrics`: the metrics that clients push.

pub mod advertised;
pub mod budgets;
pub mod cleared;
pub mod client_metrics;
pub(crate) mod creation_failures;
pub mod fetch_session;
pub(crate) mod growth;
pub mod mirror_reports;
pub(crate) mod producer_ids;
pub mod reachability;
pub(crate) mod streams_topics;
