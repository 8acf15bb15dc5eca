//! Reads an LZ4 frame of version 1 with independent blocks. Java clients can read no other frames, so
//! these must not get into a log (Lz4BlockInputStream). Data after the frame is ignored, as there.
//!
//! `lz4_flex` decompresses the blocks. Its frame reader is not used, because it would zero 64 KiB
//! for each batch.

use std::hash::Hasher;
use std::io::{self, Read};
use std::ops::Range;

use twox_hash::XxHash32;

use super::scratch::Scratch;

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];

// The flags of a frame.
const VERSION_1_INDEPENDENT: u8 = 0x60;
const BLOCK_CHECKSUM: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;

/// The flag in the size of a block.
const UNCOMPRESSED: u32 = 1 << 31;

pub(super) struct Lz4Reader<'a> {
    rest: &'a [u8],
    has_block_checksums: bool,
    /// The decompressed bytes that have to follow, if the header states their number.
    missing_bytes: Option<u64>,
    content_hash: Option<XxHash32>,
    block: Scratch,
    /// The part of `block` that is decompressed and not yet returned.
    unread: Range<usize>,
    has_ended: bool,
}

impl<'a> Lz4Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> io::Result<Self> {
        let mut rest = bytes;
        let magic = take(&mut rest)?;
        let [flags, block_size] = take(&mut rest)?;
        let fixed_flags = flags & !(BLOCK_CHECKSUM | CONTENT_SIZE | CONTENT_CHECKSUM);
        if magic != MAGIC || fixed_flags != VERSION_1_INDEPENDENT {
            return Err(invalid("does not have version 1 and independent blocks"));
        }
        let block_bytes = match block_size {
            0x40 => 64 << 10,
            0x50 => 256 << 10,
            0x60 => 1 << 20,
            0x70 => 4 << 20,
            _ => return Err(invalid("has an unknown block size")),
        };
        let size = (flags & CONTENT_SIZE != 0)
            .then(|| take(&mut rest))
            .transpose()?;
        if take(&mut rest)? != [header_checksum(bytes)?.1] {
            return Err(wrong_checksum());
        }
        Ok(Self {
            rest,
            has_block_checksums: flags & BLOCK_CHECKSUM != 0,
            missing_bytes: size.map(u64::from_le_bytes),
            content_hash: (flags & CONTENT_CHECKSUM != 0).then(|| XxHash32::with_seed(0)),
            // A byte of LZ4 stands for at most 255, so a small batch needs no large block.
            block: Scratch::new(rest.len().saturating_mul(255).clamp(64 << 10, block_bytes)),
            unread: 0..0,
            has_ended: false,
        })
    }

    fn read_block(&mut self) -> io::Result<()> {
        let size = u32::from_le_bytes(take(&mut self.rest)?);
        let stored = self
            .rest
            .split_off(..(size & !UNCOMPRESSED) as usize)
            .ok_or_else(incomplete)?;
        if stored.is_empty() {
            return self.read_end();
        }
        if stored.len() > self.block.len() {
            return Err(invalid("has a block that is too large"));
        }
        if self.has_block_checksums {
            self.check(XxHash32::oneshot(0, stored))?;
        }
        let len = if size & UNCOMPRESSED == 0 {
            let len = lz4_flex::block::decompress_into(stored, &mut self.block);
            // Java takes an empty block for the end of the records.
            let is_last = self.rest.starts_with(&[0; 4]);
            len.ok()
                .filter(|len| *len > 0 || is_last)
                .ok_or_else(|| invalid("has an invalid block"))?
        } else {
            self.block[..stored.len()].copy_from_slice(stored);
            stored.len()
        };
        if let Some(hash) = &mut self.content_hash {
            hash.write(&self.block[..len]);
        }
        self.missing_bytes = self.missing_bytes.map(|it| it.wrapping_sub(len as u64));
        self.unread = 0..len;
        Ok(())
    }

    fn read_end(&mut self) -> io::Result<()> {
        if self.missing_bytes.is_some_and(|it| it != 0) {
            return Err(invalid("states a wrong size"));
        }
        if let Some(hash) = &self.content_hash {
            self.check(hash.finish_32())?;
        }
        self.has_ended = true;
        Ok(())
    }

    /// Reads the next four bytes of the frame and compares them with `hash`.
    fn check(&mut self, hash: u32) -> io::Result<()> {
        if take(&mut self.rest)? == hash.to_le_bytes() {
            Ok(())
        } else {
            Err(wrong_checksum())
        }
    }
}

impl Read for Lz4Reader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() && !self.has_ended {
            self.read_block()?;
        }
        let count = (&self.block[self.unread.clone()]).read(into)?;
        self.unread.start += count;
        Ok(count)
    }
}

/// Corrects the header checksum of a frame. Old clients computed it over too many bytes (KAFKA-3160).
pub(super) fn fix_header_checksum(frame: &[u8]) -> io::Result<Vec<u8>> {
    let (at, checksum) = header_checksum(frame)?;
    let mut mended = frame.to_vec();
    *mended.get_mut(at).ok_or_else(incomplete)? = checksum;
    Ok(mended)
}

/// The position and the correct value of the checksum that ends the header.
fn header_checksum(frame: &[u8]) -> io::Result<(usize, u8)> {
    let flags = *frame.get(MAGIC.len()).ok_or_else(incomplete)?;
    // Four magic bytes, the flags and the block size, and eight more bytes for a content size.
    let end = if flags & CONTENT_SIZE == 0 { 6 } else { 14 };
    let hash = XxHash32::oneshot(0, frame.get(MAGIC.len()..end).ok_or_else(incomplete)?);
    Ok((end, hash.to_le_bytes()[1]))
}

fn take<const N: usize>(input: &mut &[u8]) -> io::Result<[u8; N]> {
    let (first, rest) = input.split_first_chunk().ok_or_else(incomplete)?;
    *input = rest;
    Ok(*first)
}

fn incomplete() -> io::Error {
    invalid("is incomplete")
}

fn wrong_checksum() -> io::Error {
    invalid("has a wrong checksum")
}

fn invalid(fault: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("an LZ4 frame {fault}"))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};

    use super::*;

    fn frame(content: &[u8], block_size: BlockSize, options: u8) -> Vec<u8> {
        let info = FrameInfo::new()
            .block_size(block_size)
            .block_checksums(options & 1 != 0)
            .content_checksum(options & 2 != 0)
            .content_size((options & 4 != 0).then_some(content.len() as u64));
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    fn read(reader: io::Result<impl Read>) -> Option<Vec<u8>> {
        let mut content = Vec::new();
        reader.ok()?.read_to_end(&mut content).ok().map(|_| content)
    }

    #[test]
    fn frames_with_all_options_and_block_sizes_are_read() {
        let noise = (0..20_000_u32).flat_map(|it| XxHash32::oneshot(it, b"").to_le_bytes());
        for content in [Vec::new(), noise.collect(), vec![0; 1 << 21]] {
            let sizes = [
                BlockSize::Max64KB,
                BlockSize::Max256KB,
                BlockSize::Max1MB,
                BlockSize::Max4MB,
            ];
            for (options, size) in (0..8).zip(sizes.into_iter().cycle()) {
                assert!(read(Lz4Reader::new(&frame(&content, size, options))).unwrap() == content);
            }
        }
    }

    /// The library starts with a cleared buffer, so bytes of an earlier batch would be a difference.
    #[test]
    fn a_damaged_frame_is_refused_or_read_as_the_library_reads_it() {
        for options in 0..8 {
            let valid = frame(&b"abcd".repeat(20), BlockSize::Max64KB, options);
            for bit in 0..8 * valid.len() {
                let mut damaged = valid.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                for damaged in [fix_header_checksum(&damaged).unwrap(), damaged] {
                    Scratch::new(64 << 10).fill(b'!');
                    let own = read(Lz4Reader::new(&damaged));
                    // As in Java, the mark of the end may have the flag of uncompressed blocks.
                    let is_flagged_end =
                        own == read(Lz4Reader::new(&valid)) && damaged[bit / 8] == 0x80;
                    let of_library = read(Ok(FrameDecoder::new(&damaged[..])));
                    assert!(
                        own.is_none() || own == of_library || is_flagged_end,
                        "{options} {bit}"
                    );
                }
            }
        }
    }
}
