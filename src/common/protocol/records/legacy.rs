//! Messages in formats 0 and 1, which Kafka wrote before version 0.11. A batch is a single message,
//! or a wrapper message whose value contains compressed messages
//! (org.apache.kafka.common.record.LegacyRecord and AbstractLegacyRecordBatch; KIP-31, KIP-32).
//!
//! ```text
//! offset 8 | size 4 | crc 4 | magic 1 | attributes 1 | timestamp 8, only in format 1 |
//! key size 4 | key | value size 4 | value
//! ```
//!
//! The offset of a wrapper is that of its last message. Messages in a wrapper of format 0 have
//! absolute offsets, those in format 1 have relative ones. This broker only stores and returns
//! these formats. Compaction converts them to format 2.

use std::borrow::Cow;
use std::io::{self, BufReader, Read};

use super::batch::{BadBatch, CommonHeader, LOG_OVERHEAD, TimestampType};
use super::compress::{Codec, Decompressor};
use super::lz4_reader;
use super::record::{BadMessages, BadRecord};

/// The minimum length of a message in bytes: offset, size, checksum, magic, attributes and eight
/// more bytes. These are the timestamp in format 1, and the sizes of key and value in format 0.
const MESSAGE_HEADER_LEN: usize = 26;
/// The position of the first byte that the checksum covers.
pub const CRC_START: usize = 16;
/// The smallest valid size field of a message.
const SIZE_MIN: i32 = 14;

const CODEC_MASK: i8 = 0x07;
const LOG_APPEND_TIME: i8 = 0x08;

/// Maximum decompressed bytes: Kafka's limit less the larger size of records in format 2.
pub const DECOMPRESSED_BYTES_MAX: u64 = i32::MAX as u64 - 1024;

/// A complete batch in format 0 or 1.
#[derive(Clone, Copy, Debug)]
pub struct LegacyBatch<'a> {
    head: MessageHeader,
    bytes: &'a [u8],
}

impl<'a> LegacyBatch<'a> {
    /// Parses the batch at the start of `bytes`.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, BadBatch> {
        let frame = CommonHeader::parse(bytes)?;
        if !matches!(frame.magic, 0 | 1) {
            return Err(BadBatch::Magic(frame.magic));
        }
        validate_offset(frame.offset)?;
        let short = || BadBatch::CutShort {
            have: bytes.len(),
            need: frame.size,
        };
        let bytes = bytes.get(..frame.size).ok_or_else(short)?;
        let head = bytes.first_chunk().ok_or_else(short)?;
        let head = MessageHeader::parse(head);
        Ok(Self { head, bytes })
    }

    /// The bytes of the whole batch.
    pub(crate) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    pub(crate) fn size_field(&self) -> i32 {
        i32::try_from(self.bytes.len() - LOG_OVERHEAD).expect("a field of 32 bits said so")
    }

    /// The checksum in the batch.
    pub fn crc(&self) -> u32 {
        let stored = self.bytes[..CRC_START].last_chunk();
        u32::from_be_bytes(*stored.expect("it has a checksum"))
    }

    /// Compares the checksum in the batch with the checksum of its bytes.
    pub fn check_crc(&self) -> Result<(), BadBatch> {
        let stored = self.crc();
        let mut crc = flate2::Crc::new();
        crc.update(&self.bytes[CRC_START..]);
        match crc.sum() {
            computed if computed == stored => Ok(()),
            computed => Err(BadBatch::Checksum { stored, computed }),
        }
    }

    /// The offset of the last message in the batch.
    pub fn last_offset(&self) -> i64 {
        self.head.offset
    }

    /// The maximum timestamp of the batch; -1 in format 0, which has no timestamps.
    pub fn max_timestamp(&self) -> i64 {
        self.head.timestamp()
    }

    /// Whether the producer or the broker set the timestamps. Format 0 counts as the producer.
    pub fn timestamp_type(&self) -> TimestampType {
        self.head.timestamp_type()
    }

    /// The codec that compresses the messages.
    pub fn codec(&self) -> Result<Codec, BadBatch> {
        self.head.codec()
    }

    /// Decompresses the messages if necessary, up to `limit` bytes.
    pub fn messages(&self, limit: u64) -> Result<Messages<'a>, BadRecord> {
        let Some(wrapped) = self.wrapper_value()? else {
            return Ok(Messages {
                bytes: Cow::Borrowed(self.bytes),
                inside: WrapperContext::default(),
            });
        };
        let mut bytes = Vec::new();
        wrapped.decompress(limit)?.read_to_end(&mut bytes)?;
        let mut last = None;
        let mut rest = &*bytes;
        while let Some((head, _)) = take_message(&mut rest)? {
            last = Some(head.offset);
        }
        Ok(Messages {
            bytes: Cow::Owned(bytes),
            inside: self.wrapper_context(last)?,
        })
    }

    /// Calls `visit` with the offset and timestamp of each message. Up to `limit` bytes are
    /// decompressed twice, but not kept in memory.
    pub fn visit_messages(
        &self,
        limit: u64,
        mut visit: impl FnMut(i64, i64),
    ) -> Result<(), BadRecord> {
        let Some(wrapped) = self.wrapper_value()? else {
            visit(self.head.offset, self.head.timestamp());
            return Ok(());
        };
        let mut last = None;
        wrapped.visit_message_headers(limit, |head| {
            last = Some(head.offset);
            Ok(())
        })?;
        let inside = self.wrapper_context(last)?;
        wrapped.visit_message_headers(limit, |head| {
            head.check_uncompressed()?;
            visit(inside.absolute_offset(head), inside.message_timestamp(head));
            Ok(())
        })
    }

    /// The compressed value of a wrapper message, or `None` for a single uncompressed message.
    fn wrapper_value(&self) -> Result<Option<WrapperValue<'a>>, BadRecord> {
        let codec = self.codec()?;
        match codec {
            Codec::None => return Ok(None),
            Codec::Gzip | Codec::Snappy | Codec::Lz4 => {}
            Codec::Zstd => return Err(BadMessages::Codec(codec).into()),
        }
        let message = Message {
            offset: self.head.offset,
            timestamp: self.head.timestamp(),
            magic: self.head.magic,
            bytes: self.bytes,
        };
        let value = message.value()?.ok_or(BadMessages::NoValue)?;
        let packed = match self.head.magic {
            // Kafka ignores the header checksum of LZ4 frames in this format, because old clients
            // computed it wrongly (KAFKA-3160).
            0 if codec == Codec::Lz4 => Cow::Owned(lz4_reader::fix_header_checksum(value)?),
            _ => Cow::Borrowed(value),
        };
        Ok(Some(WrapperValue {
            codec,
            compressed: packed,
        }))
    }

    /// Determines the base offset and timestamp for the messages in a wrapper. `last_inner_offset`
    /// is the offset field of the last one, or `None` if the wrapper is empty.
    fn wrapper_context(&self, last_inner_offset: Option<i64>) -> Result<WrapperContext, BadRecord> {
        let last = last_inner_offset.ok_or(BadMessages::Empty)?;
        let is_stamped = self.timestamp_type() == TimestampType::LogAppendTime;
        let base = match (self.head.magic, self.head.offset) {
            // Some producers do not set the offset of the wrapper message.
            (0, _) | (_, 0) => 0,
            (_, offset) if offset < last => {
                return Err(BadMessages::Offset {
                    offset: last,
                    from: 0,
                    to: offset,
                }
                .into());
            }
            (_, offset) => offset.wrapping_sub(last),
        };
        Ok(WrapperContext {
            base_offset: base,
            log_append_time_ms: is_stamped.then(|| self.max_timestamp()),
            is_wrapped: true,
        })
    }
}

/// The compressed value of a wrapper message.
struct WrapperValue<'a> {
    codec: Codec,
    compressed: Cow<'a, [u8]>,
}

impl WrapperValue<'_> {
    fn decompress(&self, limit: u64) -> io::Result<Decompressor<'_>> {
        Decompressor::new(self.codec, &self.compressed, limit)
    }

    fn visit_message_headers(
        &self,
        limit: u64,
        mut visit: impl FnMut(&MessageHeader) -> Result<(), BadRecord>,
    ) -> Result<(), BadRecord> {
        let mut stream = BufReader::new(self.decompress(limit)?);
        while let Some(head) = read_message_header(&mut stream)? {
            let rest = head.size - MESSAGE_HEADER_LEN as u64;
            let skipped = io::copy(&mut stream.by_ref().take(rest), &mut io::sink())?;
            if skipped < rest {
                break;
            }
            visit(&head)?;
        }
        Ok(())
    }
}

/// The values from a wrapper message that apply to its inner messages.
#[derive(Clone, Copy, Debug, Default)]
struct WrapperContext {
    /// The offset to add to relative offsets.
    base_offset: i64,
    /// The log append time of all messages, if the broker set one.
    log_append_time_ms: Option<i64>,
    is_wrapped: bool,
}

impl WrapperContext {
    fn absolute_offset(&self, head: &MessageHeader) -> i64 {
        self.base_offset.wrapping_add(head.offset)
    }

    fn message_timestamp(&self, head: &MessageHeader) -> i64 {
        match self.log_append_time_ms {
            Some(time) if head.magic == 1 => time,
            Some(_) | None => head.timestamp(),
        }
    }
}

/// The decompressed messages of a batch.
#[derive(Debug)]
pub struct Messages<'a> {
    bytes: Cow<'a, [u8]>,
    inside: WrapperContext,
}

impl Messages<'_> {
    /// Iterates over the messages up to the first invalid one. Like Kafka, it ignores an incomplete
    /// one at the end.
    pub fn iter(&self) -> impl Iterator<Item = Result<Message<'_>, BadRecord>> {
        let mut rest = &*self.bytes;
        std::iter::from_fn(move || {
            let next = self.next(&mut rest).transpose();
            if matches!(next, Some(Err(_))) {
                rest = &[];
            }
            next
        })
    }

    fn next<'m>(&self, rest: &mut &'m [u8]) -> Result<Option<Message<'m>>, BadRecord> {
        let Some((head, bytes)) = take_message(rest)? else {
            return Ok(None);
        };
        if self.inside.is_wrapped {
            head.check_uncompressed()?;
        }
        Ok(Some(Message {
            offset: self.inside.absolute_offset(&head),
            timestamp: self.inside.message_timestamp(&head),
            magic: head.magic,
            bytes,
        }))
    }
}

/// A message in format 0 or 1. The sizes of key and value are validated when they are read.
#[derive(Clone, Copy, Debug)]
pub struct Message<'a> {
    pub offset: i64,
    /// The timestamp of the message, or -1 if it has none.
    pub timestamp: i64,
    magic: i8,
    /// The bytes of the message, including its offset and size.
    bytes: &'a [u8],
}

impl<'a> Message<'a> {
    /// The message as a batch of its own, which has its checksum.
    pub fn as_batch(&self) -> Option<LegacyBatch<'a>> {
        let head = MessageHeader::parse(self.bytes.first_chunk()?);
        let bytes = self.bytes;
        Some(LegacyBatch { head, bytes })
    }

    /// The key of the message; `None` for null.
    pub fn key(&self) -> Result<Option<&'a [u8]>, BadMessages> {
        self.bytes_at(self.key_position())
    }

    /// The value of the message; `None` for null.
    pub fn value(&self) -> Result<Option<&'a [u8]>, BadMessages> {
        self.bytes_at(self.value_position()?)
    }

    /// Whether the value is not null. The value may be incomplete.
    pub fn has_value(&self) -> Result<bool, BadMessages> {
        Ok(self.size_at(self.value_position()?)?.is_some())
    }

    fn key_position(&self) -> usize {
        match self.magic {
            0 => MESSAGE_HEADER_LEN - 8,
            _ => MESSAGE_HEADER_LEN,
        }
    }

    fn value_position(&self) -> Result<usize, BadMessages> {
        let key_at = self.key_position();
        let key_len = self.size_at(key_at)?.unwrap_or(0);
        key_at
            .checked_add(4)
            .and_then(|at| at.checked_add(key_len))
            .ok_or(BadMessages::Size)
    }

    /// Reads a size field. Every negative size means null.
    fn size_at(&self, position: usize) -> Result<Option<usize>, BadMessages> {
        let field = self
            .bytes
            .get(position..)
            .and_then(|rest| rest.first_chunk());
        let size = i32::from_be_bytes(*field.ok_or(BadMessages::Size)?);
        Ok(usize::try_from(size).ok())
    }

    fn bytes_at(&self, position: usize) -> Result<Option<&'a [u8]>, BadMessages> {
        let Some(len) = self.size_at(position)? else {
            return Ok(None);
        };
        let rest = self.bytes.get(position + 4..).ok_or(BadMessages::Size)?;
        rest.get(..len).map(Some).ok_or(BadMessages::Size)
    }
}

/// The fields at the start of a message.
#[derive(Clone, Copy, Debug)]
struct MessageHeader {
    offset: i64,
    /// The size in bytes of the whole message, including its offset and size fields.
    size: u64,
    magic: i8,
    attributes: i8,
    raw_timestamp: i64,
}

impl MessageHeader {
    /// Parses the start of a message. The caller has validated the size field.
    fn parse(bytes: &[u8; MESSAGE_HEADER_LEN]) -> Self {
        // The first 12 bytes are the offset and the size.
        let [prefix @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _] = bytes;
        let (offset, size) = parse_offset_and_size(prefix);
        let [.., magic, attributes, a, b, c, d, e, f, g, h] = *bytes;
        Self {
            offset,
            size: u64::try_from(size).unwrap_or(0) + LOG_OVERHEAD as u64,
            magic: magic.cast_signed(),
            attributes: attributes.cast_signed(),
            raw_timestamp: i64::from_be_bytes([a, b, c, d, e, f, g, h]),
        }
    }

    fn timestamp(&self) -> i64 {
        match self.magic {
            0 => -1,
            _ => self.raw_timestamp,
        }
    }

    fn timestamp_type(&self) -> TimestampType {
        match self.magic {
            0 => TimestampType::CreateTime,
            _ if self.attributes & LOG_APPEND_TIME == 0 => TimestampType::CreateTime,
            _ => TimestampType::LogAppendTime,
        }
    }

    fn codec(&self) -> Result<Codec, BadBatch> {
        let bits = i16::from(self.attributes & CODEC_MASK);
        Codec::from_bits(bits).ok_or(BadBatch::Codec(bits))
    }

    /// Fails if the message is compressed.
    fn check_uncompressed(&self) -> Result<(), BadRecord> {
        match self.codec()? {
            Codec::None => Ok(()),
            Codec::Gzip | Codec::Snappy | Codec::Lz4 | Codec::Zstd => {
                Err(BadMessages::Nested.into())
            }
        }
    }
}

pub fn validate_offset(offset: i64) -> Result<(), BadBatch> {
    match offset {
        base @ (..0 | i64::MAX) => Err(BadBatch::Offsets { base, delta: 0 }),
        _ => Ok(()),
    }
}

fn parse_offset_and_size(bytes: &[u8; LOG_OVERHEAD]) -> (i64, i32) {
    let [a, b, c, d, e, f, g, h, i, j, k, l] = *bytes;
    let offset = i64::from_be_bytes([a, b, c, d, e, f, g, h]);
    (offset, i32::from_be_bytes([i, j, k, l]))
}

/// Removes and returns the next message of `rest`. Returns `None` if no complete message is left.
fn take_message<'a>(rest: &mut &'a [u8]) -> Result<Option<(MessageHeader, &'a [u8])>, BadMessages> {
    let Some(prefix) = rest.first_chunk() else {
        return Ok(None);
    };
    validate_size_field(prefix)?;
    let Some(head) = rest.first_chunk().map(MessageHeader::parse) else {
        return Ok(None);
    };
    let len = usize::try_from(head.size).map_err(|_| BadMessages::Size)?;
    let Some((bytes, after)) = rest.split_at_checked(len) else {
        return Ok(None);
    };
    *rest = after;
    Ok(Some((head, bytes)))
}

/// Reads the start of the next message from a stream. Returns `None` if no complete one is left.
fn read_message_header(stream: &mut impl Read) -> Result<Option<MessageHeader>, BadRecord> {
    let mut bytes = [0; MESSAGE_HEADER_LEN];
    let (prefix, rest) = bytes.split_at_mut(LOG_OVERHEAD);
    if !read_full(stream, prefix)? {
        return Ok(None);
    }
    validate_size_field(prefix.first_chunk().expect("it is as long as a prefix"))?;
    if !read_full(stream, rest)? {
        return Ok(None);
    }
    Ok(Some(MessageHeader::parse(&bytes)))
}

/// Fills the buffer from the stream. Returns false if the stream ends before.
fn read_full(stream: &mut impl Read, mut buffer: &mut [u8]) -> io::Result<bool> {
    while !buffer.is_empty() {
        match stream.read(buffer) {
            Ok(0) => return Ok(false),
            Ok(count) => buffer = &mut buffer[count..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

fn validate_size_field(prefix: &[u8; LOG_OVERHEAD]) -> Result<(), BadMessages> {
    match parse_offset_and_size(prefix) {
        (_, size) if size < SIZE_MIN => Err(BadMessages::Size),
        _ => Ok(()),
    }
}

/// Creates messages in old formats for tests.
#[cfg(any(test, feature = "sim"))]
#[allow(clippy::unwrap_used, reason = "only tests run this code")]
pub mod samples {
    use super::super::compress::{Codec, Compression};

    /// The fields of a message that precede its key.
    pub struct Head {
        pub offset: i64,
        pub magic: u8,
        pub attributes: u8,
        /// Format 0 does not encode it.
        pub timestamp: i64,
    }

    /// Encodes a message with the given fields.
    pub fn message(head: Head, key: Option<&[u8]>, value: Option<&[u8]>) -> Vec<u8> {
        let Head {
            offset,
            magic,
            attributes,
            timestamp,
        } = head;
        let mut body = vec![magic, attributes];
        if magic > 0 {
            body.extend(timestamp.to_be_bytes());
        }
        for part in [key, value] {
            let size = part.map_or(-1, |part| i32::try_from(part.len()).unwrap());
            body.extend(size.to_be_bytes());
            body.extend(part.unwrap_or_default());
        }
        let mut crc = flate2::Crc::new();
        crc.update(&body);
        let size = i32::try_from(body.len() + 4).unwrap();
        let mut bytes = offset.to_be_bytes().to_vec();
        bytes.extend(size.to_be_bytes());
        bytes.extend(crc.sum().to_be_bytes());
        bytes.extend(body);
        bytes
    }

    /// Encodes a wrapper message around compressed messages, with the timestamp 2000.
    pub fn wrapper((offset, magic): (i64, u8), codec: Codec, messages: &[u8]) -> Vec<u8> {
        let value = Compression::from(codec).compress(messages).unwrap();
        let codec = u8::try_from(codec.bits()).unwrap();
        message(
            Head {
                offset,
                magic,
                attributes: codec,
                timestamp: 2000,
            },
            None,
            Some(&value),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::super::compress::Compression;
    use super::samples::{Head, message, wrapper};
    use super::*;

    fn three_messages(magic: u8, base: i64) -> Vec<u8> {
        let numbered = |n: i64| {
            message(
                Head {
                    offset: base + n,
                    magic,
                    attributes: 0,
                    timestamp: 100 - n,
                },
                Some(b"k"),
                Some(b"v"),
            )
        };
        [numbered(0), numbered(1), numbered(5)].concat()
    }

    fn offsets_and_timestamps(bytes: &[u8]) -> Vec<(i64, i64)> {
        let batch = LegacyBatch::parse(bytes).unwrap();
        let messages = batch.messages(1 << 20).unwrap();
        let read = messages.iter().map(Result::unwrap);
        let read: Vec<_> = read
            .map(|message| (message.offset, message.timestamp))
            .collect();
        let mut walked = Vec::new();
        let visit = |offset, timestamp| walked.push((offset, timestamp));
        batch.visit_messages(1 << 20, visit).unwrap();
        assert_eq!(walked, read);
        read
    }

    #[test]
    fn relative_offsets_are_derived_from_the_wrapper() {
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4] {
            let relative = wrapper((45, 1), codec, &three_messages(1, 0));
            assert_eq!(
                offsets_and_timestamps(&relative),
                [(40, 100), (41, 99), (45, 95)]
            );
            let absolute = wrapper((45, 0), codec, &three_messages(0, 40));
            assert_eq!(
                offsets_and_timestamps(&absolute),
                [(40, -1), (41, -1), (45, -1)]
            );
        }
        let alone = message(
            Head {
                offset: 7,
                magic: 1,
                attributes: 0,
                timestamp: 9,
            },
            None,
            None,
        );
        assert_eq!(offsets_and_timestamps(&alone), [(7, 9)]);
    }

    #[test]
    fn a_wrong_lz4_header_checksum_is_accepted_only_in_format_0() {
        for magic in [0, 1] {
            let mut packed = Compression::from(Codec::Lz4)
                .compress(&three_messages(magic, 0))
                .unwrap();
            packed[6] ^= 1;
            let broken = message(
                Head {
                    offset: 5,
                    magic,
                    attributes: 3,
                    timestamp: 9,
                },
                None,
                Some(&packed),
            );
            let batch = LegacyBatch::parse(&broken).unwrap();
            let is_read = batch.messages(1 << 20).is_ok();
            assert_eq!(is_read, magic == 0);
        }
    }

    #[test]
    fn decompression_of_messages_stops_at_the_limit() {
        let bomb = message(
            Head {
                offset: 0,
                magic: 1,
                attributes: 0,
                timestamp: 9,
            },
            Some(b"k"),
            Some(&vec![0; 20_000_000]),
        );
        let bytes = wrapper((0, 1), Codec::Gzip, &bomb);
        assert!(bytes.len() < 100_000);
        let batch = LegacyBatch::parse(&bytes).unwrap();
        for limit in [1 << 20, 1 << 24] {
            assert!(matches!(
                batch.messages(limit),
                Err(BadRecord::Decompression(_))
            ));
            let walked = batch.visit_messages(limit, |_, _| ());
            assert!(matches!(walked, Err(BadRecord::Decompression(_))));
        }
        batch.visit_messages(1 << 25, |_, _| ()).unwrap();
    }
}
