//! Counts the records that a consumer with `read_committed` gets.

use std::ops::Range;

use super::fault::Fault;
use super::index::txn_index::AbortedTxn;
use super::large_batches::read_in_turn;
use super::read::{LogReader, floor_segment};
use super::segment::scan::{BatchScanner, HEADERS_CHUNK_BYTES, ScannedBatch};
use barnabas_base::FastMap;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::record::Records;

impl LogReader {
    /// The number of records within `offsets`, without markers and aborted records. The count ends
    /// with the batch that reaches `enough`. The range must not contain an open transaction. May
    /// block on the disk.
    pub fn count_records(&self, offsets: Range<i64>, enough: u64) -> Result<u64, Fault> {
        let offsets = offsets.start.max(self.log_start_offset())..offsets.end;
        if offsets.is_empty() {
            return Ok(0);
        }
        let mut aborted: FastMap<i64, Vec<AbortedTxn>> = FastMap::default();
        for txn in self.aborted_transactions_between(offsets.start, offsets.end)? {
            aborted.entry(txn.producer_id).or_default().push(txn);
        }
        self.with_current_segments(|segments| {
            let mut count = 0;
            for segment in &segments[floor_segment(segments, offsets.start).unwrap_or(0)..] {
                let Some(first) = segment.locate_batch(offsets.start)? else {
                    continue;
                };
                let mut scan = segment.scan_from(first.position, HEADERS_CHUNK_BYTES)?;
                while let Some(batch) = segment.next_batch(&mut scan)? {
                    if batch.base_offset >= offsets.end || count >= enough {
                        return Ok(count);
                    }
                    if !is_hidden(&batch, &aborted) {
                        count += self.count_in_batch(&mut scan, &batch, &offsets)?;
                    }
                }
            }
            Ok(count)
        })
    }

    /// The number of records of a batch that lie within `offsets`. It is an upper bound if the
    /// records would have to be read and cannot be decoded.
    fn count_in_batch(
        &self,
        scan: &mut BatchScanner,
        batch: &ScannedBatch,
        offsets: &Range<i64>,
    ) -> Result<u64, Fault> {
        let whole = batch.last_offset + 1 - batch.base_offset;
        let within = offsets.end.min(batch.last_offset + 1) - offsets.start.max(batch.base_offset);
        let records = batch.header.map_or(whole, |it| it.records_count.into());
        let estimate = records.min(within).try_into().unwrap_or(0);

        // The count is exact if the whole batch is in the range, or if each of its offsets has a
        // record.
        if within == whole || records == whole {
            return Ok(estimate);
        }
        // Only the records show which offsets compaction has removed.
        let limit = self.config().inflated_bytes_max;
        let bytes = scan.batch_bytes(batch)?;
        let count = read_in_turn(limit, |limit| {
            let records = Records::decompress(&Batch::parse(bytes)?, limit)?;
            let all = records.iter().map_while(Result::ok);
            let all = all.map(|it| batch.base_offset + i64::from(it.offset_delta));
            Ok(all.filter(|offset| offsets.contains(offset)).count() as u64)
        });
        Ok(count.unwrap_or(estimate))
    }
}

/// Whether a batch is a marker or was aborted. The transactions of a producer are ordered by
/// offset.
fn is_hidden(batch: &ScannedBatch, aborted: &FastMap<i64, Vec<AbortedTxn>>) -> bool {
    let Some(header) = batch.header else {
        return false;
    };
    let is_aborted = |txns: &Vec<AbortedTxn>| {
        let ended = txns.partition_point(|it| it.last_offset < batch.base_offset);
        txns.get(ended)
            .is_some_and(|it| it.first_offset <= batch.base_offset)
    };
    header.is_control()
        || (header.is_transactional() && aborted.get(&header.producer_id).is_some_and(is_aborted))
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use crate::config::LogConfig;
    use crate::testkit::{
        NOW, append, append_marker, batch, keyed, open_crashed, producer_batch, try_clean,
    };
    use barnabas_os::testkit::TempDir;

    #[test]
    fn markers_and_aborted_records_do_not_count() {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), LogConfig::default());
        append(&mut log, &batch(3, 1));
        append(&mut log, &producer_batch(7).transactional().records(2));
        append(&mut log, &producer_batch(8).transactional().records(1));
        append_marker(&mut log, 7, false);
        log.roll(7, NOW).unwrap();
        append_marker(&mut log, 8, true);
        append(
            &mut log,
            &producer_batch(7).transactional().sequence(2).records(1),
        );
        append_marker(&mut log, 7, true);
        append(
            &mut log,
            &producer_batch(7).transactional().sequence(3).records(4),
        );
        append_marker(&mut log, 7, false);
        let count = |offsets| log.reader().count_records(offsets, u64::MAX).unwrap();
        let counts = [-1..15, 1..15, 1..2, 4..15, 6..15, 9..15, 99..100].map(count);
        assert_eq!(counts, [5, 4, 1, 2, 1, 0, 0]);
        assert_eq!(log.reader().count_records(0..15, 1).unwrap(), 3);
    }

    #[test]
    fn records_that_compaction_has_removed_do_not_count() {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), LogConfig::default());
        append(&mut log, &keyed(&[("a", Some("1")), ("b", Some("1"))]));
        append(&mut log, &keyed(&[("b", Some("2"))]));
        log.roll(3, NOW).unwrap();
        let reader = log.reader();
        let log = Mutex::new(log);
        try_clean(&log, None, NOW, 100).unwrap();
        let counts = [0..3, 0..1, 1..2].map(|it| reader.count_records(it, u64::MAX).unwrap());
        assert_eq!(counts, [2, 1, 0]);
    }
}
