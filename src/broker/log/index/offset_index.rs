//! The offset index: finds the position of an offset in a segment
//! (org.apache.kafka.storage.internals.log.OffsetIndex). Each entry contains the last offset of a
//! batch and the position of that batch.

use super::SparseIndex;
use crate::fault::Fault;

pub(crate) type OffsetIndex = SparseIndex<8>;

/// An index entry: the position of a batch and its last offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetPosition {
    pub(crate) offset: i64,
    pub(crate) position: u32,
}

impl OffsetIndex {
    /// Whether no index entry can be added.
    pub(crate) fn is_full(&self) -> bool {
        self.free_entries() == 0
    }

    /// Adds an index entry. It is ignored if the index is full or the offset is too large for the
    /// format.
    pub(crate) fn append(&self, offset: i64, position: u32) -> Result<(), Fault> {
        // Leaving out an entry is safe. The index is sparse, so a search then only scans further.
        let Ok(relative) = i32::try_from(offset - self.base_offset) else {
            return Ok(());
        };
        if self.is_full() {
            return Ok(());
        }
        let mut entry = [0; 8];
        entry[..4].copy_from_slice(&relative.to_be_bytes());
        entry[4..].copy_from_slice(&position.to_be_bytes());
        self.push(entry)
    }

    /// The index entry with the largest offset that is not above `offset`, and the next one.
    /// Without such an entry, the first is the start of the segment.
    pub(crate) fn lookup(
        &self,
        offset: i64,
    ) -> Result<(OffsetPosition, Option<OffsetPosition>), Fault> {
        let found = self.search(|entry| self.parse_entry(entry).offset <= offset)?;
        let [before, after] = [found.before, found.after].map(|it| Some(self.parse_entry(&it?)));
        Ok((before.map_or_else(|| self.entry_before(0), Ok)?, after))
    }

    /// The offset of the first index entry whose position is at least `position`.
    pub(crate) fn offset_at_or_after(&self, position: u64) -> Result<Option<i64>, Fault> {
        let found = self.search(|entry| u64::from(self.parse_entry(entry).position) < position)?;
        Ok(found.after.map(|entry| self.parse_entry(&entry).offset))
    }

    /// The last index entry; the start of the segment if the index is empty.
    pub(crate) fn last(&self) -> Result<OffsetPosition, Fault> {
        self.entry_before(self.len())
    }

    /// Removes the index entries at `offset` or above, and trailing zeros. The first batch never
    /// has an entry, so an entry with the base offset is invalid.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), Fault> {
        let below = self.base_offset + 1..offset;
        let keep = self.partition_point(|entry| below.contains(&self.parse_entry(entry).offset))?;
        self.truncate(keep);
        Ok(())
    }

    /// Whether the last index entry is possible for a segment of `size` bytes. It is not if the
    /// file ends with zeros.
    pub(crate) fn is_plausible(&self, size: u64) -> Result<bool, Fault> {
        let last = self.last()?;
        let empty = self.len() == 0;
        Ok(empty || (last.offset > self.base_offset && u64::from(last.position) < size))
    }

    /// The entry before the one with index `at`, or the start of the segment if `at` is 0.
    fn entry_before(&self, at: usize) -> Result<OffsetPosition, Fault> {
        match at {
            0 => Ok(OffsetPosition {
                offset: self.base_offset,
                position: 0,
            }),
            _ => Ok(self.parse_entry(&self.read(at - 1)?)),
        }
    }

    /// Decodes an entry: 4 bytes of offset relative to the base offset, and 4 bytes of position.
    fn parse_entry(&self, entry: &[u8; 8]) -> OffsetPosition {
        let [a, b, c, d, e, f, g, h] = *entry;
        OffsetPosition {
            offset: self
                .base_offset
                .saturating_add(i32::from_be_bytes([a, b, c, d]).into()),
            position: u32::from_be_bytes([e, f, g, h]),
        }
    }
}
