//! The handlers with which operators manage topics, partitions and options.
//!
//! - `topics`: creates and deletes topics, and adds partitions.
//! - `records`: deletes the oldest records of partitions.
//! - `configs`: describes options.
//! - `config_changes`: changes options.
//! - `loggers`: the log levels, which clients see as options.
//! - `elections`: elects the leaders of partitions.
//! - `reassignments`: moves replicas between brokers.
//! - `log_dirs`: describes log directories, and moves replicas between them.

pub(super) mod config_changes;
pub(super) mod configs;
pub(super) mod elections;
pub(super) mod log_dirs;
pub(super) mod loggers;
pub(super) mod reassignments;
pub(super) mod records;
pub(super) mod topics;
