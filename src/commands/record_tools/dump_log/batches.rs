//! Finds the batches of a log file and their records, in all message formats.
//!
//! Unlike recovery, this code accepts a wrong checksum or offset, so that the damage is printed.

use std::path::Path;

use super::failure::Failure;
use super::file::WindowedFile;
use barnabas_protocol::records::batch::{
    BadBatch, Batch, BatchHeader, COMMON_HEADER_LEN, CRC_START, CommonHeader, HEADER_LEN,
    TimestampType, add_sequence,
};
use barnabas_protocol::records::compress::{Codec, is_size_limit_error};
use barnabas_protocol::records::legacy::LegacyBatch;
use barnabas_protocol::records::record::{BadMessages, BadRecord, Record, Records};

/// A file of record batches.
pub(super) struct LogFile {
    file: WindowedFile,
    /// The position after the last byte that is read.
    end: u64,
    /// The limit on the memory for one batch, both as stored and after decompression.
    batch_bytes_max: u64,
}

/// The place of a batch in its file, and the header fields that all formats have.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredBatch {
    pub(super) position: u64,
    pub(super) size: usize,
    pub(super) magic: i8,
    pub(super) last_offset: i64,
    pub(super) max_timestamp: i64,
    /// `None` in format 0.
    pub(super) timestamp_type: Option<TimestampType>,
    pub(super) codec: Codec,
    pub(super) crc: u32,
    /// `None` in formats 0 and 1.
    pub(super) header: Option<BatchHeader>,
}

/// A record of any format.
pub(super) struct StoredRecord<'a> {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) format: Format<'a>,
}

/// The fields of a record that only its format has.
pub(super) enum Format<'a> {
    Current { sequence: i32, record: Record<'a> },
    Legacy(LegacyBatch<'a>),
}

impl StoredBatch {
    pub(super) fn end(&self) -> u64 {
        self.position + self.size as u64
    }
}

impl LogFile {
    /// Opens a file, and reads it only up to its current size. `batch_bytes_max` limits the memory
    /// for a stored batch, and separately for its decompressed records.
    pub(super) fn open(path: &Path, batch_bytes_max: u64) -> Result<Self, Failure> {
        let file = WindowedFile::open(path)?;
        Ok(Self {
            end: file.size()?,
            file,
            batch_bytes_max,
        })
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Ignores the batches that end after this position.
    pub(super) fn limit_to(&mut self, end: u64) {
        self.end = self.end.min(end);
    }

    /// Like `batch_at`, but also finds a batch that a running node has appended since the file was
    /// opened.
    pub(super) fn newest_batch_at(
        &mut self,
        position: u64,
    ) -> Result<Option<StoredBatch>, Failure> {
        if let Some(batch) = self.batch_at(position)? {
            return Ok(Some(batch));
        }
        self.end = self.file.size()?;
        self.batch_at(position)
    }

    /// The batch at a position; `None` if the file has no complete batch there.
    pub(super) fn batch_at(&mut self, position: u64) -> Result<Option<StoredBatch>, Failure> {
        if position + COMMON_HEADER_LEN as u64 >= self.end {
            return Ok(None);
        }
        let frame = match CommonHeader::parse(self.file.exactly(position, COMMON_HEADER_LEN)?) {
            Ok(frame) => frame,
            Err(BadBatch::TooSmall(size)) => {
                return Err(Failure::corrupt(&format!(
                    "Found record size {size} smaller than minimum record overhead (14) in file {}.",
                    self.file.path().display()
                )));
            }
            Err(why) => return Err(Failure::bad_batch(self.file.path(), position, why)),
        };
        if position + frame.size as u64 > self.end {
            return Ok(None);
        }
        let batch = match frame.magic {
            0 | 1 => legacy_batch(self.whole_batch(position, frame.size)?, position, frame),
            _ => current_batch(self.file.up_to(position, HEADER_LEN)?, position),
        };
        let batch = batch.map_err(|why| Failure::bad_batch(self.file.path(), position, why));
        batch.map(Some)
    }

    /// Whether the checksum of a batch is right.
    pub(super) fn is_valid(&mut self, batch: &StoredBatch) -> Result<bool, Failure> {
        if batch.header.is_some() {
            let checked = batch.position + CRC_START as u64..batch.end();
            return Ok(self.file.crc32c(checked)? == batch.crc);
        }
        let legacy = LegacyBatch::parse(self.whole_batch(batch.position, batch.size)?);
        Ok(legacy.is_ok_and(|legacy| legacy.check_crc().is_ok()))
    }

    /// Calls `visit` for each record of a batch, up to the first damaged one.
    pub(super) fn visit_records(
        &mut self,
        batch: &StoredBatch,
        visit: &mut dyn FnMut(&StoredRecord<'_>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let limit = self.batch_bytes_max;
        let bytes = self.whole_batch(batch.position, batch.size)?;
        let visited = match batch.header {
            Some(_) => visit_current(bytes, limit, visit),
            None => visit_legacy(bytes, limit, visit),
        };
        visited.unwrap_or_else(|why| {
            Err(match &why {
                BadRecord::Decompression(why) if is_size_limit_error(why) => {
                    self.too_large(batch.position)
                }
                BadRecord::Batch(_)
                | BadRecord::Decompression(_)
                | BadRecord::CutShort { .. }
                | BadRecord::Malformed { .. }
                | BadRecord::TooLarge { .. }
                | BadRecord::TrailingData
                | BadRecord::Messages(_) => {
                    Failure::bad_batch(self.file.path(), batch.position, why)
                }
            })
        })
    }

    /// Reads all bytes of a batch, unless it exceeds `batch_bytes_max`.
    fn whole_batch(&mut self, position: u64, size: usize) -> Result<&[u8], Failure> {
        if size as u64 > self.batch_bytes_max {
            return Err(self.too_large(position));
        }
        self.file.exactly(position, size)
    }

    fn too_large(&self, position: u64) -> Failure {
        let why = format!(
            "its records have more than {} bytes; --max-message-size raises this limit",
            self.batch_bytes_max
        );
        Failure::bad_batch(self.file.path(), position, why)
    }
}

/// Parses the header of a batch in message format 2.
fn current_batch(bytes: &[u8], position: u64) -> Result<StoredBatch, BadBatch> {
    let header = BatchHeader::parse_without_offset_check(bytes)?;
    Ok(StoredBatch {
        position,
        size: header.size(),
        magic: 2,
        last_offset: header.last_offset(),
        max_timestamp: header.max_timestamp,
        timestamp_type: Some(header.timestamp_type()),
        codec: header.codec()?,
        crc: header.crc,
        header: Some(header),
    })
}

/// Parses a whole batch in message format 0 or 1.
fn legacy_batch(bytes: &[u8], position: u64, frame: CommonHeader) -> Result<StoredBatch, BadBatch> {
    let batch = LegacyBatch::parse(bytes)?;
    Ok(StoredBatch {
        position,
        size: frame.size,
        magic: frame.magic,
        last_offset: batch.last_offset(),
        max_timestamp: batch.max_timestamp(),
        timestamp_type: (frame.magic > 0).then(|| batch.timestamp_type()),
        codec: batch.codec()?,
        crc: batch.crc(),
        header: None,
    })
}

/// The outer error means that the batch is damaged. The inner one is the error of `visit`.
type Visited = Result<Result<(), Failure>, BadRecord>;

/// Calls `visit` for each record of a batch in format 2. `limit` caps the decompressed bytes.
fn visit_current(
    bytes: &[u8],
    limit: u64,
    visit: &mut dyn FnMut(&StoredRecord<'_>) -> Result<(), Failure>,
) -> Visited {
    let batch = Batch::parse_without_offset_check(bytes)?;
    let header = batch.header;
    for record in Records::decompress(&batch, limit)?.iter() {
        let record = record?;
        let sequence = match header.base_sequence {
            ..0 => -1,
            base => add_sequence(base, record.offset_delta),
        };
        let visited = visit(&StoredRecord {
            offset: header.base_offset.wrapping_add(record.offset_delta.into()),
            timestamp: header.record_timestamp(record.timestamp_delta),
            key: record.key,
            value: record.value,
            format: Format::Current { sequence, record },
        });
        if visited.is_err() {
            return Ok(visited);
        }
    }
    Ok(Ok(()))
}

/// Like `visit_current`, for formats 0 and 1.
fn visit_legacy(
    bytes: &[u8],
    limit: u64,
    visit: &mut dyn FnMut(&StoredRecord<'_>) -> Result<(), Failure>,
) -> Visited {
    for message in LegacyBatch::parse(bytes)?.messages(limit)?.iter() {
        let message = message?;
        let visited = visit(&StoredRecord {
            offset: message.offset,
            timestamp: message.timestamp,
            key: message.key()?,
            value: message.value()?,
            format: Format::Legacy(message.as_batch().ok_or(BadMessages::Size)?),
        });
        if visited.is_err() {
            return Ok(visited);
        }
    }
    Ok(Ok(()))
}
