//! Saves a running cluster. The *coordinator* is the leader of partition 0 of
//! `__remote_log_metadata`. On each broker, all work of the backup runs on one dedicated thread.
//!
//! - `service`: the state of a broker, and its answers to the coordinator.
//! - `messages`: what the two exchange.
//! - `rounds`: the coordinator writes a cut at intervals.
//! - `moment`: it finds ends of all logs that belong together.
//! - `dispatch`: it has the leaders save the logs that have changed.
//! - `copies`: a leader continues the copies of its logs.
//! - `remote_part`: the remote segments that precede a copy.
//! - `compaction`: decides whether batches that the cleaner has thinned out fit a copy.
//! - `packing`: fills and uploads packs.
//! - `pacing`: spreads those uploads over time.
//! - `writing`: the coordinator stores a cut whole or as a difference.
//! - `sweep`: the coordinator deletes what has expired, and finds what is lost.
//! - `unfinished_topics`: the cuts that it keeps for topics which are being restored.

mod compaction;
mod copies;
mod dispatch;
mod messages;
mod moment;
mod pacing;
mod packing;
mod remote_part;
mod rounds;
mod service;
mod sweep;
mod unfinished_topics;
mod writing;

pub use self::service::Backup;
