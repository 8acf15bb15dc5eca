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

#[cfg(test)]
mod tests {
    use crate::testkit::*;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_marker_is_found_only_by_its_producer_its_epoch_and_its_time() {
        let dir = TempDir::in_memory();
        let mut log = open_crashed(dir.path(), small_segments());
        // The record has the timestamp 1000, and the marker 2000. Each has a segment of its own.
        append(&mut log, &producer_batch(7).transactional().records(1));
        log.roll(1, NOW).unwrap();
        append_marker(&mut log, 7, true);
        log.roll(2, NOW).unwrap();
        let has_marker = |producer, at_ms| log.reader().has_marker(producer, at_ms).unwrap();
        assert!(has_marker((7, 0), 2000));
        assert!(!has_marker((8, 0), 2000));
        assert!(!has_marker((7, 1), 2000));
        assert!(!has_marker((7, 0), 1000));
        assert!(!has_marker((7, 0), NOW));
    }
}
