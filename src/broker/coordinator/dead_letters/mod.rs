//! Dead-letter topics of share groups (KIP-1191).
//!
//! - `batch`: builds the records.
//! - `writer`: checks the topic and writes them.
//!
//! The path of a dead letter:
//!
//! 1. `coordinator/dead_letters/writer.rs` checks the topic.
//! 2. `batch.rs` copies the originals on the blocking pool.
//! 3. The leader of the dead-letter partition commits the batch. After a failure the share
//!    partition keeps the record.

mod batch;
mod writer;
#[cfg(test)]
mod writer_test;

pub use batch::{Cause, DeadRange};
pub use writer::DeadLetterWriter;
