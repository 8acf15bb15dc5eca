//! Compression codecs with the framing that Kafka uses. Decompression is a stream with a size
//! limit, so a malicious batch that expands enormously costs limited time and memory.
//!
//! Snappy uses the framing of the xerial Java library, or none. LZ4 data is one frame of
//! independent 64 KiB blocks without checksums. Gzip and Zstandard need no special framing.

use std::io::{self, Read, Write};

use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

use super::lz4_high;
use super::lz4_reader::Lz4Reader;

/// The value of net.jpountz.lz4.LZ4Constants.DEFAULT_COMPRESSION_LEVEL.
const LZ4_DEFAULT_LEVEL: i32 = 9;

/// The codec that compresses the records of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Codec {
    #[default]
    None = 0,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Codec {
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Returns the codec for the lowest three bits of the batch attributes.
    pub fn from_bits(bits: i16) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.bits() == bits)
    }

    /// The name of the codec in a producer's `compression.type`.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// The bits for this codec in the batch attributes.
    pub(crate) fn bits(self) -> i16 {
        self as i16
    }
}

/// A codec and its compression level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Compression {
    pub codec: Codec,
    /// The compression level; `None` for the codec's default. Snappy has no levels.
    pub level: Option<i32>,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        Self { codec, level: None }
    }
}

impl Compression {
    pub fn compress(self, records: &[u8]) -> io::Result<Vec<u8>> {
        match self.codec {
            Codec::None => Ok(records.to_vec()),
            Codec::Gzip => {
                // Level -1 is the default, as in java.util.zip.Deflater.
                let level = match self.level.and_then(|level| u32::try_from(level).ok()) {
                    Some(level) => flate2::Compression::new(level.min(9)),
                    None => flate2::Compression::default(),
                };
                let mut out = flate2::write::GzEncoder::new(output_for(records), level);
                out.write_all(records)?;
                out.finish()
            }
            Codec::Snappy => snappy_compress(records),
            // The Java client uses the fast compressor only for the default level.
            Codec::Lz4 if self.level.is_some_and(|level| level != LZ4_DEFAULT_LEVEL) => {
                let level = self.level.and_then(|level| u32::try_from(level).ok());
                Ok(lz4_high::compress(records, level.unwrap_or(1)))
            }
            Codec::Lz4 => {
                let info = FrameInfo::new()
                    .block_size(BlockSize::Max64KB)
                    .block_mode(BlockMode::Independent);
                let mut out = FrameEncoder::with_frame_info(info, output_for(records));
                out.write_all(records)?;
                // Otherwise the header of a short frame would state its size, unlike Kafka's.
                out.flush()?;
                out.finish().map_err(io::Error::other)
            }
            Codec::Zstd => {
                let level = self.level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
                let mut out = zstd::stream::write::Encoder::new(output_for(records), level)?;
                out.write_all(records)?;
                out.finish()
            }
        }
    }
}

/// Allocates an output buffer that is large enough even if the records do not shrink. A growing
/// buffer would be copied repeatedly, while pages that are never written cost no memory.
fn output_for(records: &[u8]) -> Vec<u8> {
    Vec::with_capacity(records.len() + records.len() / 256 + 64)
}

/// Decompresses `bytes` into memory. Fails if the result has more than `size_limit` bytes.
pub fn decompress(codec: Codec, bytes: &[u8], size_limit: u64) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    Decompressor::new(codec, bytes, size_limit)?.read_to_end(&mut out)?;
    Ok(out)
}

/// A decompression stream that fails after a maximum number of bytes.
pub(crate) struct Decompressor<'a> {
    decoder: Decoder<'a>,
    bytes_until_limit: u64,
}

enum Decoder<'a> {
    Plain(&'a [u8]),
    Gzip(Box<GzipReader<'a>>),
    Snappy(SnappyReader<'a>),
    Lz4(Lz4Reader<'a>),
    Zstd(zstd::stream::read::Decoder<'static, &'a [u8]>),
}

impl<'a> Decompressor<'a> {
    /// Starts to decompress `bytes`. Reading fails after `limit` decompressed bytes.
    pub(crate) fn new(codec: Codec, bytes: &'a [u8], limit: u64) -> io::Result<Self> {
        let decoder = match codec {
            Codec::None => Decoder::Plain(bytes),
            Codec::Gzip => Decoder::Gzip(Box::new(GzipReader::new(bytes))),
            Codec::Snappy => Decoder::Snappy(SnappyReader::new(bytes, limit)),
            Codec::Lz4 => Decoder::Lz4(Lz4Reader::new(bytes)?),
            Codec::Zstd => Decoder::Zstd(zstd::stream::read::Decoder::with_buffer(bytes)?),
        };
        Ok(Self {
            decoder,
            bytes_until_limit: limit,
        })
    }
}

impl Read for Decompressor<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if into.is_empty() {
            return Ok(0);
        }
        let count = match &mut self.decoder {
            Decoder::Plain(bytes) => bytes.read(into)?,
            Decoder::Gzip(decoder) => decoder.read(into)?,
            Decoder::Snappy(decoder) => decoder.read(into)?,
            Decoder::Lz4(decoder) => decoder.read(into)?,
            Decoder::Zstd(decoder) => decoder.read(into)?,
        };
        self.bytes_until_limit = self
            .bytes_until_limit
            .checked_sub(count as u64)
            .ok_or_else(size_limit_error)?;
        Ok(count)
    }
}

/// Decompresses all members of a gzip stream. Data after the last member is ignored
/// (java.util.zip.GZIPInputStream), because some writers add padding.
struct GzipReader<'a> {
    member: flate2::bufread::GzDecoder<&'a [u8]>,
}

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

impl<'a> GzipReader<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        Self {
            member: flate2::bufread::GzDecoder::new(bytes),
        }
    }

    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.member.read(into)?;
            let rest: &'a [u8] = self.member.get_ref();
            if count > 0 || !rest.starts_with(&GZIP_MAGIC) {
                return Ok(count);
            }
            *self = Self::new(rest);
        }
    }
}

const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// The length of the header: magic bytes, version, and oldest compatible version.
const XERIAL_HEADER_LEN: usize = 16;
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;
/// Maximum expansion of Snappy data: a copy element of three bytes produces at most 64 bytes.
const SNAPPY_EXPANSION_MAX: usize = 22;

fn snappy_compress(records: &[u8]) -> io::Result<Vec<u8>> {
    let mut out = output_for(records);
    out.extend_from_slice(&XERIAL_MAGIC[..]);
    out.extend(1i32.to_be_bytes());
    out.extend(1i32.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for block in records.chunks(XERIAL_BLOCK_BYTES) {
        let block = encoder.compress_vec(block)?;
        let len = u32::try_from(block.len()).expect("a block of 32 KiB stays small");
        out.extend(len.to_be_bytes());
        out.extend(block);
    }
    Ok(out)
}

/// Decompresses Snappy blocks in xerial framing, or one raw block without magic bytes.
struct SnappyReader<'a> {
    rest: &'a [u8],
    is_raw: bool,
    block_bytes_max: u64,
    block: Vec<u8>,
    position: usize,
}

impl<'a> SnappyReader<'a> {
    fn new(bytes: &'a [u8], block_bytes_max: u64) -> Self {
        let framed = bytes.len() >= XERIAL_HEADER_LEN && bytes.starts_with(&XERIAL_MAGIC);
        Self {
            rest: if framed {
                &bytes[XERIAL_HEADER_LEN..]
            } else {
                bytes
            },
            is_raw: !framed,
            block_bytes_max,
            block: Vec::new(),
            position: 0,
        }
    }

    fn next_block(&mut self) -> io::Result<Option<&'a [u8]>> {
        if self.is_raw {
            let all = std::mem::take(&mut self.rest);
            return Ok((!all.is_empty()).then_some(all));
        }
        // Concatenated streams have another header instead of a block length.
        while self.rest.len() >= XERIAL_HEADER_LEN && self.rest.starts_with(&XERIAL_MAGIC) {
            self.rest = &self.rest[XERIAL_HEADER_LEN..];
        }
        if self.rest.is_empty() {
            return Ok(None);
        }
        let cut = || invalid_data("a snappy block is incomplete");
        let (len, rest) = self.rest.split_first_chunk().ok_or_else(cut)?;
        let len = usize::try_from(u32::from_be_bytes(*len)).map_err(|_| cut())?;
        let (block, rest) = rest.split_at_checked(len).ok_or_else(cut)?;
        self.rest = rest;
        Ok(Some(block))
    }

    /// Decompresses the next block once the current one is read. Returns false at the end.
    fn fill_block(&mut self) -> io::Result<bool> {
        while self.position == self.block.len() {
            let Some(packed) = self.next_block()? else {
                return Ok(false);
            };
            let len = snap::raw::decompress_len(packed)?;
            if len > packed.len().saturating_mul(SNAPPY_EXPANSION_MAX) {
                return Err(invalid_data(
                    "a snappy block declares an impossible decompressed size",
                ));
            }
            if len as u64 > self.block_bytes_max {
                return Err(size_limit_error());
            }
            self.block.resize(len, 0);
            self.position = 0;
            let got = snap::raw::Decoder::new().decompress(packed, &mut self.block)?;
            self.block.truncate(got);
        }
        Ok(true)
    }
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if !self.fill_block()? {
            return Ok(0);
        }
        let count = (&self.block[self.position..]).read(into)?;
        self.position += count;
        Ok(count)
    }
}

fn size_limit_error() -> io::Error {
    let words = "the decompressed records exceed the size limit";
    io::Error::new(io::ErrorKind::FileTooLarge, words)
}

/// Whether decompression failed because the result would exceed the size limit.
pub fn is_size_limit_error(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::FileTooLarge
}

fn invalid_data(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text() -> Vec<u8> {
        (0..20_000u32).flat_map(|n| (n / 7).to_be_bytes()).collect()
    }

    #[test]
    fn every_codec_restores_its_input() {
        for codec in Codec::ALL {
            for input in [Vec::new(), b"x".to_vec(), text()] {
                let packed = Compression::from(codec).compress(&input).unwrap();
                let limit = input.len() as u64;
                let unpacked = decompress(codec, &packed, limit).unwrap();
                assert_eq!(unpacked, input, "{codec:?}");
                if !input.is_empty() {
                    assert!(decompress(codec, &packed, limit - 1).is_err(), "{codec:?}");
                }
            }
        }
    }

    #[test]
    fn compressed_data_begins_as_that_of_java_clients() {
        let lz4 = Compression::from(Codec::Lz4).compress(&text()).unwrap();
        assert_eq!(lz4[..7], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82]);
        let snappy = Compression::from(Codec::Snappy).compress(&text()).unwrap();
        assert_eq!(snappy[..16], *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01");
    }

    #[test]
    fn raw_snappy_is_accepted() {
        let packed = snap::raw::Encoder::new().compress_vec(&text()).unwrap();
        assert_eq!(decompress(Codec::Snappy, &packed, 1 << 20).unwrap(), text());
    }

    #[test]
    fn a_snappy_block_with_an_impossible_size_is_refused() {
        let claim = [0x80, 0x80, 0x80, 0x80, 0x04, 0x00];
        assert!(decompress(Codec::Snappy, &claim, u64::MAX).is_err());
    }

    #[test]
    fn linked_lz4_blocks_are_refused() {
        let info = FrameInfo::new().block_mode(BlockMode::Linked);
        let mut out = FrameEncoder::with_frame_info(info, Vec::new());
        out.write_all(&text()).unwrap();
        assert!(decompress(Codec::Lz4, &out.finish().unwrap(), 1 << 20).is_err());
    }

    #[test]
    fn an_lz4_frame_has_the_header_of_kafka() {
        for len in [0, 100, 100_000] {
            let packed = Compression::from(Codec::Lz4).compress(&vec![7; len]);
            assert_eq!(packed.unwrap()[..7], *b"\x04\x22\x4d\x18\x60\x40\x82");
        }
    }

    #[test]
    fn truncated_data_is_refused() {
        let info = FrameInfo::new()
            .block_checksums(true)
            .content_checksum(true)
            .content_size(Some(text().len() as u64));
        let mut checked = FrameEncoder::with_frame_info(info, Vec::new());
        checked.write_all(&text()).unwrap();
        let mut streams = vec![(Codec::Lz4, checked.finish().unwrap())];
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            streams.push((codec, Compression::from(codec).compress(&text()).unwrap()));
        }
        for (codec, packed) in streams {
            assert_eq!(decompress(codec, &packed, 1 << 20).unwrap(), text());
            for cut in 1..=12 {
                let result = decompress(codec, &packed[..packed.len() - cut], 1 << 20);
                assert!(result.is_err(), "{codec:?} {cut}");
            }
        }
    }
}
