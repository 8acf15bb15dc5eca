//! The log directories of a node.
//!
//! - [`manager`]: all log directories and the logs in them
//! - [`loading`]: opens these logs at the start
//! - [`log_dir`]: one log directory
//! - [`log_map`]: the logs by their partitions
//! - [`checkpoints`]: the files with the offsets of all logs
//! - [`group_sync`]: one sync for many logs
//! - [`proof_file`]: which topics lose nothing in a crash
//! - [`damaged`]: logs that cannot be opened
//! - [`lost_tails`]: the high watermarks of tiered logs that may lack uploaded records
//! - [`futures`]: the copies of logs that move to another log directory
//! - [`relocate`]: fills such a copy
//! - [`tiered`]: logs with a part in remote storage

mod checkpoints;
mod damaged;
mod futures;
#[cfg(test)]
mod futures_test;
mod group_sync;
mod loading;
pub mod log_dir;
mod log_map;
mod lost_tails;
mod manager;
pub mod proof_file;
pub mod relocate;
pub mod tiered;

pub use self::checkpoints::Checkpoints;
pub use self::loading::{LoadOptions, LogCounts};
pub use self::log_map::LogHandle;
pub use self::manager::{CreateLogError, DirLookup, FailedDir, LogDirs};
