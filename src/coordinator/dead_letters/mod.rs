//! Dead-letter topics of share groups (KIP-1191).
//!
//! - `batch`: builds the records.
//! - `writer`: checks the topic and writes them.

mod batch;
mod writer;

pub use batch::{Cause, DeadRange};
pub use writer::DeadLetterWriter;
