//! Finds the timestamp of the record at an offset, which shows how far behind a consumer is.

use std::ops::Range;

use super::fault::Fault;
use super::read::{LogReader, find_record_by_time, floor_segment};
use super::segment::Segment;
use super::segment::scan::{SEARCH_CHUNK_BYTES, ScannedBatch};

/// The records of a batch are not read if its timestamps differ by no more than this.
const PRECISION_MS: u64 = 1000;
/// After this many transaction markers in a row, the last one stands for the next record.
const MARKERS_MAX: usize = 1000;

impl LogReader {
    /// The timestamp of the first record within `offsets`, to a second; `None` if there are at most
    /// transaction markers. May block on the disk.
    pub(crate) fn first_timestamp_in(&self, offsets: Range<i64>) -> Result<Option<i64>, Fault> {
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
                    let has_no_records = |it: &ScannedBatch| {
                        it.header
                            .is_some_and(|header| header.is_control() || header.records_count == 0)
                    };
                    if !has_no_records(&batch) || markers == MARKERS_MAX {
                        return timestamp_in_batch(segment, &batch, start).map(Some);
                    }
                    markers += 1;
                }
            }
            Ok(None)
        })
    }
}

fn timestamp_in_batch(segment: &Segment, batch: &ScannedBatch, offset: i64) -> Result<i64, Fault> {
    let first = batch.header.map(|header| header.record_timestamp(0));
    if first.is_none_or(|first| first.abs_diff(batch.max_timestamp) <= PRECISION_MS) {
        return Ok(batch.max_timestamp);
    }
    let offset = offset.max(batch.base_offset);
    let found = find_record_by_time(segment, offset, |at, _| at >= offset, |_| true)?;
    Ok(found.map_or(batch.max_timestamp, |found| found.timestamp))
}
