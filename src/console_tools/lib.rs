//! The console producer and consumers. They work on each record, so this crate is optimized, unlike
//! that of the other tools.
//!
//! - `producer`, `consumer`, `share_consumer`: one tool each.
//! - `printer`: prints the records of a consumer until it ends.
//! - `record_format`: how a record is printed.

pub mod consumer;
mod printer;
pub mod producer;
mod record_format;
pub mod share_consumer;
