//! Finds the marker of a transaction by its timestamp.

use super::fault::Fault;
use super::read::LogReader;
use super::segment::scan::HEADERS_CHUNK_BYTES;

/// How far the clock of a leader may be from that of a coordinator.
pub const CLOCK_DIFFERENCE_MAX_MS: u64 = 60_000;

impl LogReader {
    /// Whether the log has a transaction marker of `producer`, which is a producer id with its
    /// epoch, whose base timestamp is `timestamp`. Blocks on disk I/O.
    pub fn has_marker(&self, producer: (i64, i16), timestamp: i64) -> Result<bool, Fault> {
        // The coordinator has chosen the timestamp. With `LogAppendTime`, the indexes contain the
        // time of the leader instead, whose clock may be behind, so the search starts earlier.
        let earliest = timestamp
            .saturating_sub_unsigned(CLOCK_DIFFERENCE_MAX_MS)
            .max(0);
        self.with_current_segments(|segments| {
            for segment in segments {
                if segment.max_timestamp()?.timestamp < earliest {
                    continue;
                }
                let from = segment.time_index.lookup(earliest)?.offset;
                let Some(first) = segment.locate_batch(from)? else {
                    continue;
                };
                let mut scan = segment.scan_from(first.position, HEADERS_CHUNK_BYTES)?;
                while let Some(batch) = segment.next_batch(&mut scan)? {
                    // `LogAppendTime` replaces the greatest timestamp, but not the first.
                    if batch.header.is_some_and(|it| {
                        it.is_control()
                            && (it.producer_id, it.producer_epoch) == producer
                            && it.base_timestamp == timestamp
                    }) {
                        return Ok(true);
                    }
                }
            }
            Ok(false)
        })
    }
}
