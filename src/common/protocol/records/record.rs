//! The records inside a batch (org.apache.kafka.common.record.DefaultRecord).
//!
//! [`validate_records`] validates all records of a batch without copying them. For a compressed batch it keeps
//! only a small window of the decompressed stream in memory. [`Records`] decompresses a batch into
//! memory and iterates over its records. Header keys may repeat and need not be valid UTF-8.
//!
//! The parameter `index` of the parsing functions is the position of the record in its batch, which
//! errors report.

use std::borrow::Cow;
use std::io::{self, Read};

use super::batch::{BadBatch, Batch};
use super::compress::{self, Codec, Decompressor};
use super::scratch::Scratch;
use barnabas_base::varint;

/// The default and the highest value of `max.decompressed.message.bytes`.
pub const RECORD_BYTES_MAX: u64 = 2_147_483_639;

/// The reason why the messages of a batch in format 0 or 1 are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadMessages {
    #[error("a wrapper message has no value")]
    NoValue,
    #[error("a wrapper message contains no messages")]
    Empty,
    #[error("a wrapper message uses {0:?}, which its format does not support")]
    Codec(Codec),
    #[error("a message inside a wrapper message is compressed")]
    Nested,
    #[error("a message has offset {offset}, expected {from} to {to}")]
    Offset { offset: i64, from: i64, to: i64 },
    #[error("a message has the invalid timestamp {0}")]
    Timestamp(i64),
    #[error("a message, key or value has an invalid size")]
    Size,
}

/// The reason why the records of a batch are invalid.
#[derive(Debug, thiserror::Error)]
pub enum BadRecord {
    #[error(transparent)]
    Batch(#[from] BadBatch),
    #[error("cannot decompress the records: {0}")]
    Decompression(#[from] io::Error),
    #[error("record {index} is incomplete")]
    CutShort { index: i32 },
    #[error("record {index} has an invalid size")]
    Malformed { index: i32 },
    #[error("record {index} has {size} bytes, more than max.decompressed.message.bytes={limit}")]
    TooLarge { index: i32, size: u64, limit: u64 },
    #[error("there is unexpected data after the last record")]
    TrailingData,
    #[error(transparent)]
    Messages(#[from] BadMessages),
}

impl BadRecord {
    /// Whether the records may be valid under a higher limit for their decompressed size.
    pub fn is_over_limit(&self) -> bool {
        matches!(self, Self::Decompression(error) if compress::is_size_limit_error(error))
    }
}

/// The offset, timestamp and sizes of a record, without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordSummary {
    /// The index of the record in its batch, from 0.
    pub index: i32,
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    /// The length of the key in bytes; `None` for null.
    pub key_len: Option<u64>,
    /// The length of the value in bytes; `None` for null.
    pub value_len: Option<u64>,
    /// The same as [`Record::raw_bytes`].
    pub raw_bytes: u64,
}

/// Validates all records of a batch, and that no data follows the last one. Calls `visit` for each
/// record. At most `limit` bytes are decompressed.
pub fn validate_records(
    batch: &Batch<'_>,
    limit: u64,
    visit: impl FnMut(RecordSummary),
) -> Result<(), BadRecord> {
    validate_limited_records(batch, limit, u64::MAX, visit)
}

/// Validates the records of a batch, and also limits the size of each record in a compressed batch.
/// A larger record is not decompressed.
pub fn validate_limited_records(
    batch: &Batch<'_>,
    limit: u64,
    record_bytes_max: u64,
    visit: impl FnMut(RecordSummary),
) -> Result<(), BadRecord> {
    let count = batch.header.records_count;
    let bytes = batch.records_bytes();
    let codec = batch.header.codec()?;
    if codec == Codec::None {
        return validate_source(SliceSource(bytes), count, visit);
    }
    let stream = Decompressor::new(codec, bytes, limit)?;
    validate_source(StreamSource::new(stream, record_bytes_max), count, visit)
}

fn validate_source(
    mut source: impl RecordSource,
    count: i32,
    mut visit: impl FnMut(RecordSummary),
) -> Result<(), BadRecord> {
    for index in 0..count {
        visit(validate_record(&mut source, index)?);
    }
    if source.is_at_end()? {
        Ok(())
    } else {
        Err(BadRecord::TrailingData)
    }
}

#[inline(always)]
fn validate_record(source: &mut impl RecordSource, index: i32) -> Result<RecordSummary, BadRecord> {
    let size = validate_length(source.varint(index)?, index)?;
    let limit = source.record_bytes_max();
    if size > limit {
        return Err(BadRecord::TooLarge { index, size, limit });
    }
    let Some(end) = source.position().checked_add(size) else {
        return Err(BadRecord::Malformed { index });
    };
    // Skip the attributes of the record, which are unused.
    source.skip(1, index)?;
    let timestamp_delta = source.varlong(index)?;
    let offset_delta = source.varint(index)?;
    let key_len = skip_nullable(source, end, index)?;
    let value_len = skip_nullable(source, end, index)?;
    let headers = source.varint(index)?;
    if headers < 0 {
        return Err(BadRecord::Malformed { index });
    }
    let mut raw_bytes = key_len.unwrap_or(0) + value_len.unwrap_or(0);
    for _ in 0..headers {
        let key = validate_length(source.varint(index)?, index)?;
        skip_within(source, key, end, index)?;
        raw_bytes += key + skip_nullable(source, end, index)?.unwrap_or(0);
    }
    if source.position() != end {
        return Err(BadRecord::Malformed { index });
    }
    Ok(RecordSummary {
        index,
        timestamp_delta,
        offset_delta,
        key_len,
        value_len,
        raw_bytes,
    })
}

#[inline(always)]
fn skip_nullable(
    source: &mut impl RecordSource,
    end: u64,
    index: i32,
) -> Result<Option<u64>, BadRecord> {
    let len = source.varint(index)?;
    // Java treats every negative length as null.
    match u64::try_from(len) {
        Ok(len) => skip_within(source, len, end, index).map(|()| Some(len)),
        Err(_) => Ok(None),
    }
}

/// Skips `len` bytes, which must not reach beyond the position `end` where the record ends.
#[inline(always)]
fn skip_within(
    source: &mut impl RecordSource,
    len: u64,
    end: u64,
    index: i32,
) -> Result<(), BadRecord> {
    if len > end.saturating_sub(source.position()) {
        return Err(BadRecord::Malformed { index });
    }
    source.skip(len, index)
}

#[inline]
fn validate_length(value: i32, index: i32) -> Result<u64, BadRecord> {
    u64::try_from(value).map_err(|_| BadRecord::Malformed { index })
}

/// The input of the record validation: a slice or a decompression stream.
trait RecordSource {
    fn varint(&mut self, index: i32) -> Result<i32, BadRecord>;
    fn varlong(&mut self, index: i32) -> Result<i64, BadRecord>;
    fn skip(&mut self, count: u64, index: i32) -> Result<(), BadRecord>;
    /// Increases with every byte read. Only differences between positions are meaningful.
    fn position(&self) -> u64;
    fn is_at_end(&mut self) -> Result<bool, BadRecord>;

    /// The largest size of a record, without its length field.
    fn record_bytes_max(&self) -> u64 {
        u64::MAX
    }
}

/// Uncompressed records in memory.
struct SliceSource<'a>(&'a [u8]);

impl RecordSource for SliceSource<'_> {
    #[inline(always)]
    fn varint(&mut self, index: i32) -> Result<i32, BadRecord> {
        take_varint(&mut self.0, index)
    }

    #[inline]
    fn varlong(&mut self, index: i32) -> Result<i64, BadRecord> {
        take_varlong(&mut self.0, index)
    }

    #[inline]
    fn skip(&mut self, count: u64, index: i32) -> Result<(), BadRecord> {
        take(&mut self.0, count, index).map(|_| ())
    }

    #[inline]
    fn position(&self) -> u64 {
        // The position is derived from the remaining length, so that no second field is needed.
        u64::MAX / 2 - self.0.len() as u64
    }

    fn is_at_end(&mut self) -> Result<bool, BadRecord> {
        Ok(self.0.is_empty())
    }
}

const WINDOW_BYTES: usize = 16 * 1024;
/// The maximum length of a variable-length integer in bytes.
const VARINT_BYTES_MAX: usize = 10;

/// A decompression stream of which only a small window is in memory.
struct StreamSource<'a> {
    stream: Decompressor<'a>,
    window: Scratch,
    /// The unread bytes are `window[start..end]`.
    start: usize,
    end: usize,
    /// The number of bytes that were read and are no longer in the window.
    consumed_bytes: u64,
    ended: bool,
    record_bytes_max: u64,
}

impl<'a> StreamSource<'a> {
    fn new(stream: Decompressor<'a>, record_bytes_max: u64) -> Self {
        Self {
            stream,
            window: Scratch::new(WINDOW_BYTES),
            start: 0,
            end: 0,
            consumed_bytes: 0,
            ended: false,
            record_bytes_max,
        }
    }

    /// Reads until the window contains `count` unread bytes, or the stream ends.
    #[inline]
    fn fill_window(&mut self, count: usize) -> Result<(), BadRecord> {
        if self.end - self.start >= count || self.ended {
            return Ok(());
        }
        self.window.copy_within(self.start..self.end, 0);
        self.consumed_bytes += self.start as u64;
        self.end -= self.start;
        self.start = 0;
        while self.end < count && !self.ended {
            self.read_into_window()?;
        }
        Ok(())
    }

    fn read_into_window(&mut self) -> Result<(), BadRecord> {
        match self.stream.read(&mut self.window[self.end..]) {
            Ok(0) => self.ended = true,
            Ok(count) => self.end += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn take_from_window<T>(
        &mut self,
        index: i32,
        take: impl FnOnce(&mut &[u8], i32) -> Result<T, BadRecord>,
    ) -> Result<T, BadRecord> {
        self.fill_window(VARINT_BYTES_MAX)?;
        let mut seen = &self.window[self.start..self.end];
        let before = seen.len();
        let value = take(&mut seen, index)?;
        self.start += before - seen.len();
        Ok(value)
    }
}

impl RecordSource for StreamSource<'_> {
    #[inline]
    fn varint(&mut self, index: i32) -> Result<i32, BadRecord> {
        self.take_from_window(index, take_varint)
    }

    #[inline]
    fn varlong(&mut self, index: i32) -> Result<i64, BadRecord> {
        self.take_from_window(index, take_varlong)
    }

    #[inline]
    fn skip(&mut self, mut count: u64, index: i32) -> Result<(), BadRecord> {
        loop {
            let seen = (self.end - self.start) as u64;
            if count <= seen {
                self.start += usize::try_from(count).expect("it is at most the window");
                return Ok(());
            }
            count -= seen;
            self.consumed_bytes += self.end as u64;
            self.start = 0;
            self.end = 0;
            if self.ended {
                return Err(BadRecord::CutShort { index });
            }
            self.read_into_window()?;
        }
    }

    fn position(&self) -> u64 {
        self.consumed_bytes + self.start as u64
    }

    fn is_at_end(&mut self) -> Result<bool, BadRecord> {
        self.fill_window(1)?;
        Ok(self.start == self.end)
    }

    fn record_bytes_max(&self) -> u64 {
        self.record_bytes_max
    }
}

#[inline]
fn take_varint(input: &mut &[u8], index: i32) -> Result<i32, BadRecord> {
    // Most lengths and deltas have only one byte.
    if let [byte @ 0..0x80, rest @ ..] = input {
        let raw = i32::from(*byte);
        *input = rest;
        // Decode the zig-zag encoding.
        return Ok((raw >> 1) ^ -(raw & 1));
    }
    // A 32-bit varint has at most five bytes. With fewer left, a failure means that input is
    // missing.
    let cut = input.len() < 5;
    varint::take_signed(input).ok_or_else(|| varint_error(cut, index))
}

#[inline]
fn take_varlong(input: &mut &[u8], index: i32) -> Result<i64, BadRecord> {
    let cut = input.len() < VARINT_BYTES_MAX;
    varint::take_signed_long(input).ok_or_else(|| varint_error(cut, index))
}

fn varint_error(is_incomplete: bool, index: i32) -> BadRecord {
    if is_incomplete {
        BadRecord::CutShort { index }
    } else {
        BadRecord::Malformed { index }
    }
}

#[inline]
fn take<'a>(input: &mut &'a [u8], count: u64, index: i32) -> Result<&'a [u8], BadRecord> {
    let taken = usize::try_from(count)
        .ok()
        .and_then(|count| input.split_at_checked(count));
    // With `ok_or`, the error would be built and dropped for each field of each record.
    let Some((head, rest)) = taken else {
        return Err(BadRecord::CutShort { index });
    };
    *input = rest;
    Ok(head)
}

/// A record that borrows its key, value and headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    headers_count: i32,
    headers: &'a [u8],
}

impl<'a> Record<'a> {
    fn parse(input: &mut &'a [u8], index: i32) -> Result<Self, BadRecord> {
        let size = validate_length(take_varint(input, index)?, index)?;
        let mut body = take(input, size, index)?;
        // A record body has the declared length, so an incomplete field means an invalid size.
        Self::parse_body(&mut body, index).map_err(|bad| match bad {
            BadRecord::CutShort { index } => BadRecord::Malformed { index },
            BadRecord::Batch(_)
            | BadRecord::Decompression(_)
            | BadRecord::Malformed { .. }
            | BadRecord::TooLarge { .. }
            | BadRecord::TrailingData
            | BadRecord::Messages(_) => bad,
        })
    }

    fn parse_body(body: &mut &'a [u8], index: i32) -> Result<Self, BadRecord> {
        take(body, 1, index)?;
        let timestamp_delta = take_varlong(body, index)?;
        let offset_delta = take_varint(body, index)?;
        let key = take_nullable(body, index)?;
        let value = take_nullable(body, index)?;
        let headers_count = take_varint(body, index)?;
        let record = Self {
            timestamp_delta,
            offset_delta,
            key,
            value,
            headers_count,
            headers: body,
        };
        if headers_count < 0 {
            return Err(BadRecord::Malformed { index });
        }
        for _ in 0..headers_count {
            take_header(body, index)?;
        }
        if body.is_empty() {
            Ok(record)
        } else {
            Err(BadRecord::Malformed { index })
        }
    }

    /// Iterates over the keys and values of the record headers.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let mut rest = self.headers;
        (0..self.headers_count).map_while(move |index| take_header(&mut rest, index).ok())
    }

    /// The bytes of key, value and headers, without the lengths and deltas around them.
    pub fn raw_bytes(&self) -> usize {
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = self.headers().map(|(key, value)| key.len() + length(value));
        length(self.key) + length(self.value) + headers.sum::<usize>()
    }

    pub fn headers_count(&self) -> i32 {
        self.headers_count
    }

    /// The encoded record headers, without their count.
    pub fn headers_bytes(&self) -> &'a [u8] {
        self.headers
    }
}

fn take_nullable<'a>(input: &mut &'a [u8], index: i32) -> Result<Option<&'a [u8]>, BadRecord> {
    match u64::try_from(take_varint(input, index)?) {
        Ok(len) => take(input, len, index).map(Some),
        Err(_) => Ok(None),
    }
}

fn take_header<'a>(
    input: &mut &'a [u8],
    index: i32,
) -> Result<(&'a [u8], Option<&'a [u8]>), BadRecord> {
    let len = validate_length(take_varint(input, index)?, index)?;
    let key = take(input, len, index)?;
    Ok((key, take_nullable(input, index)?))
}

/// The decompressed records of a batch.
#[derive(Debug)]
pub struct Records<'a> {
    bytes: Cow<'a, [u8]>,
    count: i32,
}

impl<'a> Records<'a> {
    /// Decompresses up to `limit` bytes. Uncompressed records are not copied.
    pub fn decompress(batch: &Batch<'a>, limit: u64) -> Result<Self, BadRecord> {
        let bytes = batch.records_bytes();
        let codec = batch.header.codec()?;
        let bytes = if codec == Codec::None {
            Cow::Borrowed(bytes)
        } else {
            Cow::Owned(compress::decompress(codec, bytes, limit)?)
        };
        Ok(Self {
            bytes,
            count: batch.header.records_count,
        })
    }

    /// The size of the records after decompression.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Iterates over the records and ends after the first invalid one.
    pub fn iter(&self) -> impl Iterator<Item = Result<Record<'_>, BadRecord>> {
        let mut rest = &*self.bytes;
        let mut next = 0;
        std::iter::from_fn(move || {
            if next >= self.count {
                return None;
            }
            let record = Record::parse(&mut rest, next);
            next = if record.is_ok() { next + 1 } else { self.count };
            Some(record)
        })
    }

    /// Returns all records, and fails unless they fill the batch exactly. Whoever writes the batch
    /// again needs this check, or would drop the bytes behind the last counted record.
    pub fn parse_all(&self) -> Result<Vec<Record<'_>>, BadRecord> {
        if self.count < 0 {
            return Err(BadRecord::CutShort { index: 0 });
        }
        let mut rest = &*self.bytes;
        let records = (0..self.count).map(|index| Record::parse(&mut rest, index));
        let records = records.collect::<Result<_, _>>()?;
        if !rest.is_empty() {
            return Err(BadRecord::TrailingData);
        }
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::super::build::BatchBuilder;
    use super::super::compress::Compression;
    use super::*;

    fn sample(codec: Codec) -> Vec<u8> {
        let mut builder = BatchBuilder::new(0).compression(Compression::from(codec));
        let headers: &[(&[u8], Option<&[u8]>)] = &[
            (b"h", Some(b"1")),
            (b"h", None),
            (b"", Some(b"")),
            (b"\xff\xfe", Some(b"\0")),
        ];
        builder.append(1000, Some(b"key"), Some(&[9; 40_000]), headers);
        builder.append(900, None, None, &[]);
        builder.append(2000, Some(b""), Some(b""), &[]);
        builder.build().unwrap()
    }

    #[test]
    fn decoded_records_equal_the_encoded_ones() {
        for codec in Codec::ALL {
            let bytes = sample(codec);
            let batch = Batch::parse(&bytes).unwrap();
            let records = Records::decompress(&batch, 1 << 20).unwrap();
            let all: Vec<_> = records.iter().map(Result::unwrap).collect();
            assert_eq!(all.len(), 3, "{codec:?}");
            assert_eq!(all[0].value, Some(&[9; 40_000][..]));
            assert_eq!(all[1].key, None);
            assert_eq!(all[1].timestamp_delta, -100);
            assert_eq!(all[2].value, Some(&b""[..]));
            let headers: Vec<_> = all[0].headers().collect();
            assert_eq!(headers[0], (&b"h"[..], Some(&b"1"[..])));
            assert_eq!(headers[1], (&b"h"[..], None));
            assert_eq!(headers[3].0, b"\xff\xfe");
        }
    }

    #[test]
    fn validation_reports_the_sizes_of_all_records() {
        for codec in Codec::ALL {
            let bytes = sample(codec);
            let batch = Batch::parse(&bytes).unwrap();
            let mut seen = Vec::new();
            validate_records(&batch, 1 << 20, |shape| seen.push(shape)).unwrap();
            let deltas: Vec<_> = seen.iter().map(|shape| shape.offset_delta).collect();
            assert_eq!(deltas, [0, 1, 2], "{codec:?}");
            let keys: Vec<_> = seen.iter().map(|shape| shape.key_len).collect();
            assert_eq!(keys, [Some(3), None, Some(0)]);
            assert_eq!(seen[0].value_len, Some(40_000));
        }
    }

    #[test]
    fn a_wrong_record_count_is_refused() {
        for codec in Codec::ALL {
            for (count, short) in [(2, false), (4, true)] {
                let mut bytes = sample(codec);
                bytes[57..61].copy_from_slice(&i32::to_be_bytes(count));
                let batch = Batch::parse(&bytes).unwrap();
                match validate_records(&batch, 1 << 20, |_| ()) {
                    Err(BadRecord::CutShort { index: 3 }) => assert!(short),
                    Err(BadRecord::TrailingData) => assert!(!short),
                    other => panic!("{codec:?}: {other:?}"),
                }
            }
        }
    }

    #[test]
    fn decompression_of_records_stops_at_the_limit() {
        let mut builder = BatchBuilder::new(0).compression(Compression::from(Codec::Zstd));
        builder.append(0, None, Some(&vec![0; 50_000_000]), &[]);
        let bytes = builder.build().unwrap();
        assert!(bytes.len() < 10_000);
        let batch = Batch::parse(&bytes).unwrap();
        validate_records(&batch, 60_000_000, |_| ()).unwrap();
        assert!(matches!(
            validate_records(&batch, 40_000_000, |_| ()),
            Err(BadRecord::Decompression(_))
        ));
    }
}
