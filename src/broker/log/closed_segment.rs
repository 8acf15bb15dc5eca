//! Describes a closed segment for its copy to remote storage.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::fault::{Fault, WithPath};
use super::index::txn_index::AbortedTxn;
use super::read::LogReader;
use super::record_ages::RecordAges;
use super::remote_part::History;
use super::retention::SegmentStats;
use barnabas_os::disk::File;
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_protocol::records::checksum::crc32c;

/// A segment with all that a reader of its copy needs. Its file stays readable after a deletion.
#[derive(Debug)]
pub struct ClosedSegment {
    pub offsets: Range<i64>,
    pub size: u64,
    /// The largest timestamp of the records; without timestamps, the modification time of the file.
    pub largest_timestamp_ms: i64,
    pub chunks: Vec<Chunk>,
    /// All aborted transactions with records in the segment, also if their markers follow later.
    pub aborted: Vec<AbortedTxn>,
    /// The history of the log at the end of the segment.
    pub history: History,
    file: Arc<File>,
    path: PathBuf,
}

/// Consecutive whole batches, which begin where the previous chunk ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk {
    pub end_offset: i64,
    pub end_position: u64,
    pub max_timestamp_ms: i64,
    /// The CRC-32C of all bytes of the chunk. The checksums of its batches are not enough, because
    /// they cover neither offsets nor leader epochs.
    pub checksum: u32,
}

/// A local segment, for the decisions about its copy and its deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalSegment {
    pub stats: SegmentStats,
    /// The largest timestamp, or the time of the last write if that timestamp is in the future.
    /// Such a record must not keep a segment on the disk.
    pub written_ms: i64,
}

impl ClosedSegment {
    /// Reads a range of the file into the memory of `bytes`. Blocks on disk I/O.
    pub fn read(&self, position: u64, len: usize, mut bytes: Vec<u8>) -> Result<Vec<u8>, Fault> {
        // `resize` alone would double a buffer that is slightly too small.
        bytes.reserve_exact(len.saturating_sub(bytes.len()));
        bytes.resize(len, 0);
        let read = self.file.read_exact_at(&mut bytes, position);
        read.with_path(&self.path).map(|()| bytes)
    }

    /// Divides the file into chunks of about this size, and checks each batch: a damaged copy would
    /// let the other replicas delete their intact ones.
    fn divide(&mut self, chunk_bytes: usize) -> Result<(), Fault> {
        let mut position = 0;
        let mut end_offset = self.offsets.start;
        let mut window = chunk_bytes;
        let mut bytes = Vec::new();
        while position < self.size {
            let rest = usize::try_from(self.size - position).unwrap_or(usize::MAX);
            bytes = self.read(position, window.min(rest), bytes)?;
            let mut len = 0;
            let mut max_timestamp_ms = -1;
            for batch in AnyBatches::new(&bytes) {
                let checked = batch.and_then(|it| it.check_crc().map(|()| it));
                let batch = checked.map_err(|source| Fault::Batch {
                    path: self.path.clone(),
                    position: position + len as u64,
                    source,
                })?;
                let header = batch.header(end_offset);
                if header.base_offset < end_offset || header.next_offset() > self.offsets.end {
                    return Err(self.malformed("the offsets of its batches are out of order"));
                }
                len += batch.bytes().len();
                end_offset = header.next_offset();
                max_timestamp_ms = max_timestamp_ms.max(header.max_timestamp);
            }

            // `len` is 0 if the window has no complete batch. If the window already reaches the end
            // of the file, the file is cut short. Otherwise the next batch is larger than a chunk,
            // and the window grows until it fits.
            match len {
                0 if window >= rest => return Err(self.malformed("its last batch is incomplete")),
                0 => window *= 2,
                _ => {
                    position += len as u64;
                    window = chunk_bytes;
                    self.chunks.push(Chunk {
                        end_offset,
                        end_position: position,
                        max_timestamp_ms,
                        checksum: crc32c(&bytes[..len]),
                    });
                }
            }
        }
        Ok(())
    }

    fn malformed(&self, why: &'static str) -> Fault {
        let path = self.path.clone();
        Fault::Malformed { path, why }
    }
}

impl LogReader {
    /// All segments with their ages, oldest first. Blocks on disk I/O.
    pub fn local_segments(
        &self,
        ages: &RecordAges,
        now_ms: i64,
    ) -> Result<Vec<LocalSegment>, Fault> {
        self.with_current_segments(|segments| {
            let ends = segments.iter().skip(1).map(|next| next.base_offset);
            let mut found = Vec::with_capacity(segments.len());
            for (segment, next_offset) in segments.iter().zip(ends.chain([self.log_end_offset()])) {
                let size = segment.size();
                let is_unused = size == 0 && found.len() + 1 == segments.len();
                let largest_ms = if is_unused {
                    now_ms
                } else {
                    segment.largest_timestamp_ms()?
                };
                let written_ms = if largest_ms > now_ms {
                    segment.modified_ms()?
                } else {
                    largest_ms
                };
                let stats = SegmentStats {
                    base_offset: segment.base_offset,
                    next_offset,
                    size,
                    largest_timestamp_ms: ages.aged(largest_ms, next_offset - 1),
                };
                let written_ms = ages.aged(written_ms, next_offset - 1);
                found.push(LocalSegment { stats, written_ms });
            }
            Ok(found)
        })
    }

    /// Reads and checks the closed segment at `base_offset`; `None` if the log lacks it. The
    /// segment must end at or below the last stable offset. Blocks on disk I/O.
    pub fn closed_segment(
        &self,
        base_offset: i64,
        chunk_bytes: usize,
    ) -> Result<Option<ClosedSegment>, Fault> {
        self.with_current_segments(|segments| {
            let mut pairs = segments.windows(2);
            let Some([segment, next]) = pairs.find(|it| it[0].base_offset == base_offset) else {
                return Ok(None);
            };
            let end_offset = next.base_offset;
            let mut closed = ClosedSegment {
                offsets: base_offset..end_offset,
                size: segment.size(),
                largest_timestamp_ms: -1,
                chunks: Vec::new(),
                aborted: self.aborted_transactions_between(base_offset, end_offset)?,
                history: self.history_before(segments, end_offset)?,
                file: segment.log.open_for_reading()?,
                path: segment.log.path(),
            };
            closed.divide(chunk_bytes)?;
            let largest = closed.chunks.iter().map(|it| it.max_timestamp_ms).max();
            closed.largest_timestamp_ms = match largest {
                Some(largest @ 0..) => largest,
                Some(_) | None => segment.modified_ms()?,
            };

            // If the segment was deleted meanwhile, its transaction index is gone, and `aborted`
            // may be incomplete. Such a copy would show aborted records as committed.
            Ok((!self.has_deleted_segment_of(base_offset)).then_some(closed))
        })
    }
}
