//! The log directories of a node.
//!
//! - [`manager`]: all log directories and the logs in them
//! - [`log_dir`]: one log directory
//! - [`group_sync`]: one sync for many logs
//! - [`damaged`]: logs that cannot be opened
//! - [`futures`]: the copies of logs that move to another log directory
//! - [`relocate`]: fills such a copy

mod damaged;
mod futures;
mod group_sync;
pub(crate) mod log_dir;
mod manager;
pub(crate) mod relocate;

pub(crate) use self::manager::{
    CreateLogError, DirLookup, FailedDir, LoadOptions, LogCounts, LogDirs, LogHandle,
};
