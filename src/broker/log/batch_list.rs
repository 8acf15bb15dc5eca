//! Lists the batches at an offset with their positions, for a reader that chooses whole batches by
//! their offsets and sends them from the file. Only headers are read, and none for recent batches.

use std::ops::Range;
use std::sync::Arc;

use super::fault::Fault;
use super::read::{LogReader, floor_segment};
use super::segment::Segment;
use super::segment::scan::SEARCH_CHUNK_BYTES;
use barnabas_os::disk::File;
use barnabas_protocol::chunk::FileSlice;
use barnabas_protocol::records::batch::HEADER_LEN;

/// After a batch of this size, reading only the next header is cheaper than reading ahead.
const LARGE_BATCH_BYTES: u64 = 2 << 10;

/// The limits of a list. It has at least one batch, whatever `span` and `max_bytes` are.
#[derive(Clone, Debug)]
pub struct BatchRange {
    /// The first offset that is wanted, and the one below which all batches must end.
    pub offsets: Range<i64>,
    /// The list ends once it covers this many offsets, from the first one that exists.
    pub span: i64,
    pub max_bytes: u64,
    /// Whether batches of aborted transactions are marked. `offsets` must then end at the last
    /// stable offset.
    pub marks_aborted: bool,
}

/// A batch and its place in a segment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedBatch {
    pub offsets: Range<i64>,
    pub bytes: Range<u64>,
    pub is_aborted: bool,
}

/// At least one batch, and the following ones of the same segment.
#[derive(Debug)]
pub struct BatchList {
    file: Arc<File>,
    pub batches: Vec<ListedBatch>,
}

impl BatchList {
    /// The size of all batches.
    pub fn bytes(&self) -> u64 {
        size_of_all(&self.batches)
    }

    /// The batches that have some of these offsets. If none has, the slice is the next batch.
    pub fn slice(&self, offsets: Range<i64>) -> FileSlice {
        let first = self
            .batches
            .partition_point(|it| it.offsets.end <= offsets.start);
        let first = first.min(self.batches.len() - 1);
        let end = self
            .batches
            .partition_point(|it| it.offsets.start < offsets.end);
        let batches = &self.batches[first..end.max(first + 1)];
        FileSlice {
            file: self.file.clone(),
            position: batches[0].bytes.start,
            len: usize::try_from(size_of_all(batches)).unwrap_or(usize::MAX),
        }
    }
}

fn size_of_all(batches: &[ListedBatch]) -> u64 {
    let ends = batches.first().zip(batches.last());
    ends.map_or(0, |(first, last)| last.bytes.end - first.bytes.start)
}

impl BatchRange {
    /// Adds the next batch to `list` if it is within the limits. Returns whether there may be room
    /// for another one.
    fn add(&self, batch: ListedBatch, list: &mut Vec<ListedBatch>) -> bool {
        let is_too_large =
            |first: &ListedBatch| batch.bytes.end - first.bytes.start > self.max_bytes;
        if batch.offsets.end > self.offsets.end || list.first().is_some_and(is_too_large) {
            return false;
        }
        let end = batch.offsets.end;
        list.push(batch);
        end < self.offsets.end && end - list[0].offsets.start.max(self.offsets.start) < self.span
    }
}

impl LogReader {
    /// Lists the batches from the first one that reaches the start of `range`. Returns `None` if
    /// there is none, or if that offset is not on the disk. May block on the disk.
    pub fn list_batches(&self, range: &BatchRange) -> Result<Option<BatchList>, Fault> {
        let offset = range.offsets.start;
        let listed = self.with_current_segments(|segments| {
            let first = floor_segment(segments, offset);
            let Some(first) = first.filter(|_| offset >= self.log_start_offset()) else {
                return Ok(None);
            };
            for at in first..segments.len() {
                // Compaction may have removed the last records of a segment.
                if let Some(first) = segments[at].locate_batch(offset)? {
                    return list_in(&segments[at..], first.position, range);
                }
            }
            Ok(None)
        });

        // Retention may have deleted the segment during the search, together with its transaction
        // index. The list would then show aborted batches as committed. A segment leaves the log
        // before its files are deleted, so a check after the search detects that.
        if offset < self.local_start().0 {
            Ok(None)
        } else {
            listed
        }
    }
}

/// Lists batches of the first segment. The later ones may have the markers of its transactions.
fn list_in(
    segments: &[Arc<Segment>],
    position: u64,
    range: &BatchRange,
) -> Result<Option<BatchList>, Fault> {
    let segment = &segments[0];
    let file = segment.log.open_for_response()?;
    let may_have_aborted =
        range.marks_aborted && segments.iter().any(|it| !it.txn_index.is_empty());
    let mut batches = Vec::new();

    // The positions in memory have no producer ids, which are needed to recognize aborted batches.
    if !may_have_aborted {
        list_recent(segment, range, &mut batches);
    }
    if batches.is_empty() {
        let producers = list_headers(segment, position, range, &mut batches)?;
        if may_have_aborted && producers.iter().any(Option::is_some) {
            mark_aborted(segments, &producers, &mut batches)?;
        }
    }
    Ok((!batches.is_empty()).then_some(BatchList { file, batches }))
}

/// Lists batches from the positions that the segment keeps in memory. Adds nothing if the range
/// starts before them.
fn list_recent(segment: &Segment, range: &BatchRange, list: &mut Vec<ListedBatch>) {
    segment.with_recent_batches(|recent| {
        for (offsets, bytes) in recent.iter_from(range.offsets.start) {
            let batch = ListedBatch {
                offsets,
                bytes,
                is_aborted: false,
            };
            if !range.add(batch, list) {
                break;
            }
        }
    });
}

/// Returns for each listed batch the producer id, if it has records of a transaction.
fn list_headers(
    segment: &Segment,
    position: u64,
    range: &BatchRange,
    list: &mut Vec<ListedBatch>,
) -> Result<Vec<Option<i64>>, Fault> {
    let mut producers = Vec::new();
    let mut end = range.offsets.start;
    let mut scan = segment.scan_from(position, HEADER_LEN)?;
    loop {
        let found = match segment.next_batch(&mut scan) {
            Ok(Some(found)) => found,
            Ok(None) => break,
            // The batches before a damaged one are still delivered.
            Err(fault) if fault.is_corruption() && !list.is_empty() => break,
            Err(fault) => return Err(fault),
        };
        let in_transaction = found
            .header
            .filter(|it| it.is_transactional() && !it.is_control());
        producers.push(in_transaction.map(|it| it.producer_id));
        // A compressed message of magic 0 or 1 states only the last of its offsets.
        let first = found.header.map_or(end, |it| it.base_offset);
        // The checksum does not cover offsets, so a damaged header may be out of order.
        let first = if list.is_empty() {
            first
        } else {
            first.max(end)
        };
        end = found.last_offset.saturating_add(1);
        let batch = ListedBatch {
            offsets: first..end,
            bytes: found.position..found.end_position(),
            is_aborted: false,
        };
        if batch.offsets.is_empty() || !range.add(batch, list) {
            break;
        }
        scan.set_chunk_bytes(if found.size < LARGE_BATCH_BYTES {
            SEARCH_CHUNK_BYTES
        } else {
            HEADER_LEN
        });
    }

    // The loop may have stored the producer of one more batch, which did not fit into the list.
    producers.truncate(list.len());
    Ok(producers)
}

/// Sets `is_aborted` for the batches of aborted transactions. `producers` has an entry for each
/// batch: its producer id if the batch is transactional.
fn mark_aborted(
    segments: &[Arc<Segment>],
    producers: &[Option<i64>],
    batches: &mut [ListedBatch],
) -> Result<(), Fault> {
    let start = batches[0].offsets.start;
    let end = batches[batches.len() - 1].offsets.end;
    let mut aborted = Vec::new();
    for segment in segments {
        if segment
            .txn_index
            .collect_aborted(start, end, &mut aborted)?
        {
            break;
        }
    }

    // The transactions of one producer do not overlap. So a batch can only belong to the first
    // aborted transaction of its producer that ends after it, which a binary search finds.
    aborted.sort_unstable_by_key(|it| (it.producer_id, it.last_offset));
    for (batch, producer) in batches.iter_mut().zip(producers) {
        let Some(producer) = *producer else {
            continue;
        };
        let offset = batch.offsets.start;
        let next =
            aborted.partition_point(|it| (it.producer_id, it.last_offset) < (producer, offset));
        let next = aborted.get(next);
        batch.is_aborted =
            next.is_some_and(|it| it.producer_id == producer && it.first_offset <= offset);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::LogConfig;
    use crate::testkit::{append, append_marker, batch, open_crashed, producer_batch};
    use barnabas_os::testkit::TempDir;

    fn range(offsets: Range<i64>, span: i64, max_bytes: u64) -> BatchRange {
        BatchRange {
            offsets,
            span,
            max_bytes,
            marks_aborted: true,
        }
    }

    fn ends(reader: &LogReader, range: &BatchRange) -> Vec<i64> {
        let list = reader.list_batches(range).unwrap();
        Vec::from_iter(
            list.iter()
                .flat_map(|it| &it.batches)
                .map(|it| it.offsets.end),
        )
    }

    #[test]
    fn a_list_keeps_its_limits_from_memory_and_from_the_file() {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), LogConfig::default());
        for value_len in [1, 900, 900, 1, 1] {
            append(&mut log, &batch(4, value_len));
        }
        let check = |reader: &LogReader| {
            assert_eq!(ends(reader, &range(0..20, 99, 99_999)), [4, 8, 12, 16, 20]);
            assert_eq!(ends(reader, &range(5..16, 99, 99_999)), [8, 12, 16]);
            assert_eq!(ends(reader, &range(5..20, 7, 99_999)), [8, 12]);
            assert_eq!(ends(reader, &range(5..20, 8, 99_999)), [8, 12, 16]);
            assert_eq!(ends(reader, &range(0..20, 99, 5000)), [4, 8]);
            assert_eq!(ends(reader, &range(5..20, 99, 1)), [8]);
            assert_eq!(ends(reader, &range(20..20, 99, 1)), [0; 0]);
            let list = reader.list_batches(&range(0..20, 99, 99_999));
            let slice = list.unwrap().unwrap().slice(7..9);
            let sizes = (batch(4, 1).len() as u64, 2 * batch(4, 900).len());
            assert_eq!((slice.position, slice.len), sizes);
        };
        check(&log.reader());
        drop(log);
        check(&open_crashed(dir.path(), LogConfig::default()).reader());
    }

    #[test]
    fn a_list_ends_before_a_damaged_header() {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), LogConfig::default());
        let size = [(); 3].map(|()| append(&mut log, &batch(1, 1)).size)[0] as u64;
        let segment = log.reader().segment_files()[0].clone();
        segment.drop_recent_batches(true);
        let file = segment.log.open_for_writing().unwrap();
        let magic = 2 * size + 16;
        file.write_all_at(&[9], magic).unwrap();
        assert_eq!(ends(&log.reader(), &range(0..3, 99, 99_999)), [1, 2]);
        assert!(log.reader().list_batches(&range(2..3, 99, 99_999)).is_err());
    }

    #[test]
    fn only_the_records_of_aborted_transactions_are_marked() {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), LogConfig::default());
        append(&mut log, &producer_batch(1).transactional().records(1));
        append_marker(&mut log, 1, true);
        append(
            &mut log,
            &producer_batch(1).transactional().sequence(1).records(1),
        );
        append(&mut log, &producer_batch(2).transactional().records(1));
        append(&mut log, &batch(1, 1));
        append_marker(&mut log, 1, false);
        append_marker(&mut log, 2, true);
        append(
            &mut log,
            &producer_batch(1).transactional().sequence(2).records(1),
        );
        append_marker(&mut log, 1, true);
        let list = log.reader().list_batches(&range(0..9, 99, 99_999));
        let batches = list.unwrap().unwrap().batches;
        let aborted = batches.iter().filter(|it| it.is_aborted);
        assert_eq!(Vec::from_iter(aborted.map(|it| it.offsets.start)), [2]);
        assert_eq!(batches.len(), 9);
    }
}
