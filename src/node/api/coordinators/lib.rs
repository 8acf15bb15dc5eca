//! The handlers that pass requests to the coordinators of groups and transactions.
//!
//! - `table`: these APIs with their versions, listeners and handlers.
//! - `groups`: groups and their offsets.
//! - `transactions`: producer ids and transactions.

pub mod groups;
pub mod table;
pub(crate) mod transactions;
