//! Finds records in batches without copying the others.

use std::ops::Range;
use std::thread;

use bytes::Bytes;

use crate::consumer::records::{AbortedTransactions, RecordView, visit_batch};
use barnabas_protocol::records::any_batch::{AnyBatch, AnyBatches};

/// A batch that is larger after its decompression is skipped, since a search runs within a broker.
const DECOMPRESSED_BYTES_MAX: u64 = 24 << 20;
/// A search yields its core to other threads after this many bytes, which take about 50 µs to
/// search. Otherwise the scheduler would keep a thread that serves clients waiting for a
/// millisecond.
const BYTES_BETWEEN_YIELDS: u64 = 64 << 10;

/// The response of a leader for one partition.
#[derive(Default)]
pub struct Fetched {
    pub batches: Bytes,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    /// The first offset and the producer id of each aborted transaction. Only `read_committed` lists them.
    pub aborted: Vec<(i64, i64)>,
}

impl Fetched {
    /// Whether a transactional batch lies below the last stable offset, so that its transaction is
    /// already committed or aborted.
    pub fn has_ended_transactions(&self) -> bool {
        AnyBatches::new(&self.batches)
            .map_while(Result::ok)
            .any(|batch| {
                matches!(&batch, AnyBatch::Current(it) if it.header.is_transactional())
                    && batch.last_offset() < self.last_stable_offset
            })
    }
}

/// What a search does after a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Continue,
    Stop,
    /// The search stops, and the next one begins with the same record.
    Repeat,
}

/// What a search has looked at.
#[derive(Debug, Default)]
pub struct Searched {
    pub records: u64,
    pub bytes: u64,
    /// The first offset of the last batch that could not be read, and the reason.
    pub skipped: Option<(i64, String)>,
}

/// Passes the records within `offsets` to `visit`, until it returns anything but `Step::Continue`.
/// Moves the start of `offsets` past the records that were examined. Returns early once
/// `DECOMPRESSED_BYTES_MAX` bytes were unpacked, since small batches can decompress to a large
/// size.
pub fn search(
    fetched: &Fetched,
    offsets: &mut Range<i64>,
    searched: &mut Searched,
    visit: &mut dyn FnMut(&RecordView<'_>) -> Step,
) {
    let mut unpacked = 0;
    let mut last_yield = 0;
    let aborted = &mut AbortedTransactions::new(fetched.aborted.iter().copied());
    for batch in AnyBatches::new(&fetched.batches) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(bad) => {
                // Without the size of this batch, the next one cannot be found.
                searched.skipped = Some((offsets.start, bad.to_string()));
                offsets.start = offsets.end;
                return;
            }
        };
        let end = batch.last_offset().saturating_add(1);
        let mut goes_on = true;
        searched.bytes += batch.bytes().len() as u64;
        let visited = visit_batch(&batch, aborted, DECOMPRESSED_BYTES_MAX, |record| {
            // The 16 extra bytes make empty records count as work too.
            unpacked += record.size() as u64 + 16;
            if goes_on && offsets.contains(&record.offset) {
                let step = visit(&record);
                searched.records += u64::from(step != Step::Repeat);
                offsets.start = record.offset + i64::from(step != Step::Repeat);
                goes_on = step == Step::Continue;
            }
        });
        if !goes_on {
            return;
        }
        if let Err(reason) = visited {
            searched.skipped = Some((offsets.start, reason));
            // An unreadable batch may have been decompressed up to the limit, so end this call.
            unpacked = DECOMPRESSED_BYTES_MAX;
        }
        offsets.start = offsets.start.max(end.min(offsets.end));
        if offsets.is_empty() || unpacked >= DECOMPRESSED_BYTES_MAX {
            return;
        }
        if unpacked - last_yield >= BYTES_BETWEEN_YIELDS {
            last_yield = unpacked;
            thread::yield_now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_protocol::records::build::BatchBuilder;
    use barnabas_protocol::records::compress::{Codec, Compression};

    fn batches() -> Vec<u8> {
        let batch = |first| {
            let mut batch = BatchBuilder::new(first);
            for _ in 0..3 {
                batch.append(0, None, None, &[]);
            }
            batch.build().unwrap()
        };
        [0, 10].map(batch).concat()
    }

    fn fetched(batches: Vec<u8>) -> Fetched {
        Fetched {
            batches: batches.into(),
            ..Fetched::default()
        }
    }

    #[test]
    fn a_search_that_stops_at_each_record_finds_each_once() {
        let mut found = Vec::new();
        let mut offsets = 1..11;
        while !offsets.is_empty() {
            let fetched = &fetched(batches());
            let searched = &mut Searched::default();
            search(fetched, &mut offsets, searched, &mut |_| Step::Repeat);
            search(fetched, &mut offsets, searched, &mut |it| {
                found.push(it.offset);
                Step::Stop
            });
        }
        assert_eq!(found, [1, 2, 10]);
    }

    #[test]
    fn a_batch_that_unpacks_to_too_much_is_skipped_and_named() {
        let mut huge = BatchBuilder::new(5).compression(Compression::from(Codec::Lz4));
        huge.append(0, None, Some(&vec![0; 25 << 20]), &[]);
        let mut offsets = 5..9;
        let mut searched = Searched::default();
        search(
            &fetched(huge.build().unwrap()),
            &mut offsets,
            &mut searched,
            &mut |_| Step::Continue,
        );
        assert_eq!((offsets, searched.records), (6..9, 0));
        assert_eq!(searched.skipped.unwrap().0, 5);
    }
}
