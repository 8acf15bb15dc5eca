//! Finds the timestamp at an offset, which shows how far behind a consumer is.
//!
//! Only the headers of batches are read, because the records of one small batch can take long to
//! decompress. Within a batch, timestamps are assumed to rise evenly.

use std::ops::Range;

use super::fault::Fault;
use super::read::{LogReader, floor_segment};
use super::segment::scan::{SEARCH_CHUNK_BYTES, ScannedBatch};

/// Limits the search. After this many markers or empty batches in a row, the timestamp of the next
/// batch is returned, whatever that batch contains.
const MARKERS_MAX: usize = 100;

impl LogReader {
    /// The timestamp of the first record within `offsets`; `None` if there are at most transaction
    /// markers. May block on the disk.
    pub fn first_timestamp_in(&self, offsets: Range<i64>) -> Result<Option<i64>, Fault> {
        self.with_current_segments(|segments| {
            let start = offsets.start.max(self.log_start_offset());
            let mut markers = 0;
            for segment in &segments[floor_segment(segments, start).unwrap_or(0)..] {
                let Some(first) = segment.locate_batch(start)? else {
                    continue;
                };
                let mut scan = segment.scan_from(first.position, SEARCH_CHUNK_BYTES)?;
                while let Some(batch) = segment.next_batch(&mut scan)? {
                    if batch.base_offset.max(start) >= offsets.end {
                        return Ok(None);
                    }
                    let header = batch.header;
                    let is_empty =
                        header.is_some_and(|it| it.is_control() || it.records_count == 0);
                    if !is_empty || markers == MARKERS_MAX {
                        return Ok(Some(timestamp_in_batch(&batch, start)));
                    }
                    markers += 1;
                }
            }
            Ok(None)
        })
    }
}

/// Estimates the timestamp at `offset` by interpolating between the first and the largest timestamp
/// of its batch.
fn timestamp_in_batch(batch: &ScannedBatch, offset: i64) -> i64 {
    let last = batch.max_timestamp;
    // Compaction may have replaced the first timestamp by a later time, the delete horizon.
    let first = batch.header.map(|header| header.record_timestamp(0));
    let Some(first) = first.filter(|first| (0..last).contains(first)) else {
        return last;
    };
    let part = i128::from((offset - batch.base_offset).max(0));
    let whole = i128::from((batch.last_offset - batch.base_offset).max(1));
    i64::try_from(i128::from(first) + i128::from(last - first) * part / whole).unwrap_or(last)
}
