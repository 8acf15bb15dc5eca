//! The handlers with which operators manage topics, partitions, options, groups and access.
//!
//! - `table`: these APIs with their versions, listeners and handlers.
//! - `topics`: creates and deletes topics, and adds partitions.
//! - `records`: deletes the oldest records of partitions.
//! - `configs`: describes options.
//! - `config_changes`: changes options.
//! - `listener_checks`: whether the listeners can follow such a change.
//! - `loggers`: the log levels, which clients see as options.
//! - `elections`: elects the leaders of partitions.
//! - `reassignments`: moves replicas between brokers.
//! - `log_dirs`: describes log directories, and moves replicas between them.
//! - `groups`: describes and deletes groups and their offsets.
//! - `transactions`: describes transactions and producers.
//! - `security`: SASL, ACLs and quotas.
//! - `telemetry`: the metrics that clients push.

pub(crate) mod config_changes;
pub(crate) mod configs;
pub(crate) mod elections;
mod groups;
mod listener_checks;
pub(crate) mod log_dirs;
pub(crate) mod loggers;
pub(crate) mod reassignments;
pub(crate) mod records;
pub(crate) mod security;
pub mod table;
pub(crate) mod telemetry;
pub(crate) mod topics;
mod transactions;
