//! Record batches. New batches always have message format 2 (KIP-98). Batches in older formats are
//! kept and sent unchanged.
//!
//! - [`batch`]: batch headers and their validation, and buffers with several batches
//! - [`record`]: the records inside a batch, and their validation without copies
//! - [`build`]: creates batches
//! - [`compress`]: compression codecs with a limit on the decompressed size
//! - [`lz4_high`]: LZ4 at other levels than the default
//! - [`lz4_reader`]: the frames of LZ4
//! - [`scratch`]: buffers that decompression uses again
//! - [`checksum`][]: CRC-32C
//! - [`legacy`]: batches in formats 0 and 1
//! - [`any_batch`]: batches in any format
//! - [`control`]: control records: transaction markers, leader changes, voters and snapshot headers
//! - [`copies`]: batches that move to another log with their offsets
//!
//! These functions do no I/O and validate every length in their input.

pub mod any_batch;
pub mod batch;
pub mod build;
pub mod checksum;
pub mod compress;
pub mod control;
pub mod copies;
pub mod legacy;
mod lz4_high;
mod lz4_reader;
pub mod record;
mod scratch;

#[cfg(test)]
mod hostile_test;
