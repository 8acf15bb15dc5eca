//! The handlers for idempotent producers and transactions.
//!
//! - `producers`: hands out producer ids, and describes the producers of partitions.
//! - `lifecycle`: adds partitions to a transaction, ends it, and writes its markers.
//! - `offsets`: commits offsets within a transaction.
//! - `verification`: checks writes against their transaction.
//! - `listing`: lists and describes transactions.

pub(super) mod lifecycle;
pub(super) mod listing;
pub(super) mod offsets;
pub(super) mod producers;
pub(super) mod verification;
