//! Reads the batch headers of a segment file one after the other, with large sequential reads.
//!
//! Of batches with magic 0 and 1, only size, last offset and largest timestamp are read. Like
//! Kafka, the broker keeps and serves them.

use std::path::PathBuf;
use std::sync::Arc;

use crate::fault::{Fault, WithPath};
use barnabas_os::disk::File;
use barnabas_protocol::records::batch::{
    BadBatch, BatchHeader, COMMON_HEADER_LEN, CommonHeader, HEADER_LEN,
};
use barnabas_protocol::records::checksum;
use barnabas_protocol::records::legacy;

/// The number of bytes read at once when a complete segment is read.
pub(crate) const SEGMENT_CHUNK_BYTES: usize = 1 << 20;
/// The number of bytes read at once when only batch headers are needed.
pub(crate) const HEADERS_CHUNK_BYTES: usize = 64 << 10;
/// The number of bytes read at once when a batch is searched near an index entry.
pub(crate) const SEARCH_CHUNK_BYTES: usize = 8 << 10;

/// The position in a batch of magic 2 from which the checksum covers its bytes.
const CRC_START: u64 = 21;

/// The header of a batch and its position in the segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScannedBatch {
    pub(crate) position: u64,
    pub(crate) size: u64,
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) max_timestamp: i64,
    /// The complete header; `None` for magic 0 and 1.
    pub(crate) header: Option<BatchHeader>,
    crc: u32,
}

impl ScannedBatch {
    pub(crate) fn end_position(&self) -> u64 {
        self.position + self.size
    }
}

/// Why a scan stopped before the end of the segment.
#[derive(Debug)]
pub(crate) enum ScanError {
    /// The bytes at this position are not a valid batch.
    Corrupt {
        position: u64,
        source: BadBatch,
    },
    Fault(Fault),
}

impl ScanError {
    /// Converts an invalid batch into a fault, for segments that must not contain any.
    pub(crate) fn into_fault(self, path: PathBuf) -> Fault {
        match self {
            Self::Corrupt { position, source } => Fault::Batch {
                path,
                position,
                source,
            },
            Self::Fault(fault) => fault,
        }
    }
}

/// A position in a segment file that moves from batch to batch.
#[derive(Debug)]
pub(crate) struct BatchScanner {
    file: Arc<File>,
    path: PathBuf,
    position: u64,
    end: u64,
    chunk_bytes: usize,
    /// The read buffer: the bytes of the file from the position `window_at` on.
    window: Vec<u8>,
    window_at: u64,
}

impl BatchScanner {
    /// Scans the file between two positions; `start` must be the start of a batch.
    pub(crate) fn new(
        file: Arc<File>,
        path: PathBuf,
        start: u64,
        end: u64,
        chunk_bytes: usize,
    ) -> Self {
        Self {
            file,
            path,
            position: start,
            end,
            chunk_bytes,
            window: Vec::new(),
            window_at: start,
        }
    }

    /// Changes how many bytes are read at once.
    pub(crate) fn set_chunk_bytes(&mut self, bytes: usize) {
        self.chunk_bytes = bytes;
    }

    pub(crate) fn next_batch_position(&self) -> u64 {
        self.position
    }

    /// Reads the header of the next batch and moves behind that batch.
    pub(crate) fn next(&mut self) -> Result<Option<ScannedBatch>, ScanError> {
        let found = self.peek()?;
        if let Some(found) = &found {
            self.position = found.end_position();
        }
        Ok(found)
    }

    /// Reads the header of the next batch without moving.
    pub(crate) fn peek(&mut self) -> Result<Option<ScannedBatch>, ScanError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let position = self.position;
        let head = self
            .read_window(position, HEADER_LEN)
            .map_err(ScanError::Fault)?;
        let found = parse_batch(head, position)
            .map_err(|source| ScanError::Corrupt { position, source })?;

        // The length comes from the disk, and is checked before anybody allocates a buffer for it.
        let have = self.end - position;
        if found.size > have {
            let source = BadBatch::CutShort {
                have: usize::try_from(have).unwrap_or(usize::MAX),
                need: usize::try_from(found.size).unwrap_or(usize::MAX),
            };
            return Err(ScanError::Corrupt { position, source });
        }
        Ok(Some(found))
    }

    /// Verifies the checksum of a batch, reading it in pieces.
    pub(crate) fn check_crc(&mut self, found: &ScannedBatch) -> Result<(), ScanError> {
        let computed = match found.header {
            Some(_) => {
                let mut crc = 0;
                self.visit_bytes(found, CRC_START, |bytes| {
                    crc = checksum::crc32c_append(crc, bytes);
                })?;
                crc
            }
            None => {
                let mut crc = flate2::Crc::new();
                self.visit_bytes(found, legacy::CRC_START as u64, |bytes| crc.update(bytes))?;
                crc.sum()
            }
        };
        if computed == found.crc {
            return Ok(());
        }
        let source = BadBatch::Checksum {
            stored: found.crc,
            computed,
        };
        Err(ScanError::Corrupt {
            position: found.position,
            source,
        })
    }

    /// Reads a complete batch into a new buffer.
    pub(crate) fn read_batch(&self, found: &ScannedBatch) -> Result<Vec<u8>, Fault> {
        let len = usize::try_from(found.size).unwrap_or(usize::MAX);
        let mut bytes = vec![0; len];
        self.file
            .read_exact_at(&mut bytes, found.position)
            .with_path(&self.path)?;
        Ok(bytes)
    }

    /// Borrows the bytes of a complete batch from the read buffer.
    pub(crate) fn batch_bytes(&mut self, found: &ScannedBatch) -> Result<&[u8], Fault> {
        let len = usize::try_from(found.size).unwrap_or(usize::MAX);
        let seen = self.read_window(found.position, len)?;
        Ok(&seen[..seen.len().min(len)])
    }

    /// Passes the bytes of a batch, without its first `skipped_bytes`, to `visit` in pieces.
    fn visit_bytes(
        &mut self,
        found: &ScannedBatch,
        skipped_bytes: u64,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<(), ScanError> {
        let mut at = found.position + skipped_bytes;
        while at < found.end_position() {
            let rest = usize::try_from(found.end_position() - at).unwrap_or(usize::MAX);
            let seen = self.read_window(at, 1).map_err(ScanError::Fault)?;
            let seen = &seen[..seen.len().min(rest)];
            if seen.is_empty() {
                let source = BadBatch::CutShort {
                    have: 0,
                    need: rest,
                };
                let position = found.position;
                return Err(ScanError::Corrupt { position, source });
            }
            visit(seen);
            at += seen.len() as u64;
        }
        Ok(())
    }

    /// The buffered bytes from `position` on. At least `bytes_min` bytes are returned,
    /// unless the scanned range ends before.
    fn read_window(&mut self, position: u64, bytes_min: usize) -> Result<&[u8], Fault> {
        let left = usize::try_from(self.end.saturating_sub(position)).unwrap_or(usize::MAX);
        let window_end = self.window_at + self.window.len() as u64;
        if position < self.window_at || position + bytes_min.min(left) as u64 > window_end {
            self.window
                .resize(self.chunk_bytes.max(bytes_min).min(left), 0);
            let got = self
                .file
                .read_at(&mut self.window, position)
                .with_path(&self.path)?;
            self.window.truncate(got);
            self.window_at = position;
        }
        let from = usize::try_from(position - self.window_at).unwrap_or(usize::MAX);
        Ok(self.window.get(from..).unwrap_or_default())
    }
}

/// Parses the header of a batch of any format. `head` has the bytes from `position` on.
fn parse_batch(head: &[u8], position: u64) -> Result<ScannedBatch, BadBatch> {
    let frame = CommonHeader::parse(head)?;
    match frame.magic {
        2 => {
            let header = BatchHeader::parse(head)?;
            Ok(ScannedBatch {
                position,
                size: frame.size as u64,
                base_offset: header.base_offset,
                last_offset: header.last_offset(),
                max_timestamp: header.max_timestamp,
                header: Some(header),
                crc: header.crc,
            })
        }
        0 | 1 => legacy::validate_offset(frame.offset).map(|()| ScannedBatch {
            position,
            size: frame.size as u64,
            base_offset: frame.offset,
            last_offset: frame.offset,
            max_timestamp: legacy_timestamp(head, frame.magic),
            header: None,
            // In these formats, the checksum follows the offset (8 bytes) and the size (4 bytes).
            crc: u32::from_be_bytes([head[12], head[13], head[14], head[15]]),
        }),
        magic => Err(BadBatch::Magic(magic)),
    }
}

/// The timestamp of a message with magic 1; -1 for magic 0, which has none.
fn legacy_timestamp(head: &[u8], magic: i8) -> i64 {
    let field = head
        .get(COMMON_HEADER_LEN + 1..)
        .and_then(|rest| rest.first_chunk());
    match field {
        Some(bytes) if magic == 1 => i64::from_be_bytes(*bytes),
        _ => -1,
    }
}
