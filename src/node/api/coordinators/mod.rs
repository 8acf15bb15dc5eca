//! The handlers that pass requests to the coordinators of groups and transactions.
//!
//! - `groups`: groups and their offsets.
//! - `transactions`: producer ids and transactions.

pub(crate) mod groups;
pub(crate) mod transactions;
