//! The handlers for idempotent producers and transactions.
//!
//! - `producers`: hands out producer ids.
//! - `lifecycle`: adds partitions to a transaction, ends it, and writes its markers.
//! - `offsets`: commits offsets within a transaction.

pub(crate) mod lifecycle;
pub(crate) mod offsets;
pub(crate) mod producers;
