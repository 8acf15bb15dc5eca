//! The handlers with which operators inspect transactions and producers.
//!
//! - `listing`: lists and describes transactions.
//! - `producers`: describes the producers of partitions.

pub(crate) mod listing;
pub(crate) mod producers;
