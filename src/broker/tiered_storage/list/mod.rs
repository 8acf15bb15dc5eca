//! The segment list: Kafka's topic `__remote_log_metadata`, which has a record for each change of a
//! remote segment.
//!
//! - `record`: the records, and the partition of the topic that gets them.
//! - `state`: what the records of one such partition add up to.
//! - `snapshot`: stores that state, so that a start need not read all records.
//! - `transport`: reads and appends at the leader, on this broker or on another.
//! - `follower`: keeps the states up to date, when they are needed.

pub(crate) mod follower;
mod snapshot;
pub mod state;
pub(crate) mod transport;

use bytes::Bytes;

pub use barnabas_metadata::remote_segments as record;
use barnabas_os::clock;
use barnabas_protocol::records::build::BatchBuilder;

/// The most records of one batch, which stay far below its size limit.
pub const APPEND_RECORDS_MAX: usize = 256;

pub fn batch_of(records: &[record::ListRecord]) -> Bytes {
    let mut batch = BatchBuilder::new(0);
    for record in records {
        batch.append(clock::wall_ms(), None, Some(&record.encode()), &[]);
    }
    let built = batch.build();
    built
        .expect("building a batch in memory never fails")
        .into()
}

#[cfg(test)]
mod state_test;
