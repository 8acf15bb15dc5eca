//! Reads the fields of flexible messages in place.

use std::io;
use std::ops::Range;

use protocol_tests::load::frames::{i32_at, i64_at, parse_varint};
use protocol_tests::load::invalid;
use uuid::Uuid;

/// A read position in a message.
pub(super) struct Cursor<'a> {
    bytes: &'a mut [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(bytes: &'a mut [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    fn range(&mut self, len: usize) -> io::Result<Range<usize>> {
        let range = self.at..self.at + len;
        if self.bytes.len() < range.end {
            return Err(invalid("a message that is too short"));
        }
        self.at = range.end;
        Ok(range)
    }

    pub(super) fn take(&mut self, len: usize) -> io::Result<&mut [u8]> {
        let range = self.range(len)?;
        Ok(&mut self.bytes[range])
    }

    pub(super) fn i32(&mut self) -> io::Result<i32> {
        Ok(i32_at(self.take(4)?, 0))
    }

    pub(super) fn i64(&mut self) -> io::Result<i64> {
        Ok(i64_at(self.take(8)?, 0))
    }

    pub(super) fn uuid(&mut self) -> io::Result<Uuid> {
        Uuid::from_slice(self.take(16)?).map_err(invalid)
    }

    /// The length of an array, a string or bytes; 0 for null.
    pub(super) fn length(&mut self) -> io::Result<usize> {
        Ok(self.varint()?.saturating_sub(1))
    }

    /// A string or bytes.
    pub(super) fn sized(&mut self) -> io::Result<&mut [u8]> {
        let length = self.length()?;
        self.take(length)
    }

    pub(super) fn skip_tags(&mut self) -> io::Result<()> {
        for _ in 0..self.varint()? {
            let _tag = self.varint()?;
            let size = self.varint()?;
            self.take(size)?;
        }
        Ok(())
    }

    fn varint(&mut self) -> io::Result<usize> {
        let (value, size) = parse_varint(&self.bytes[self.at..])?;
        self.at += size;
        Ok(value)
    }
}
