//! The handlers for idempotent producers and transactions.
//!
//! - `producers`: hands out producer ids, and describes the producers of partitions.
//! - `lifecycle`: adds partitions to a transaction, ends it, and writes its markers.
//! - `offsets`: commits offsets within a transaction.
//! - `listing`: lists and describes transactions.

pub(crate) mod lifecycle;
pub(crate) mod listing;
pub(crate) mod offsets;
pub(crate) mod producers;
