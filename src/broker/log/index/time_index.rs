//! The time index: finds the offset for a timestamp
//! (org.apache.kafka.storage.internals.log.TimeIndex). Each entry contains the largest timestamp of
//! all batches up to its offset. Timestamps and offsets both increase strictly.

use super::SparseIndex;
use crate::fault::Fault;

pub(crate) type TimeIndex = SparseIndex<12>;

/// The largest timestamp up to an offset, and the last offset of the batch with that timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimestampOffset {
    pub(crate) timestamp: i64,
    pub(crate) offset: i64,
}

impl TimeIndex {
    /// Whether only the last index entry, written when the segment is closed, can be added.
    pub(crate) fn is_full(&self) -> bool {
        self.free_entries() <= 1
    }

    /// Adds an index entry if its timestamp is larger than that of the last one. One place stays
    /// free for the entry that is written when the segment is closed.
    pub(crate) fn append(&self, entry: TimestampOffset) -> Result<(), Fault> {
        if self.is_full() {
            Ok(())
        } else {
            self.append_last_entry(entry)
        }
    }

    /// Adds the index entry that is written when the segment is closed, if its timestamp is larger
    /// than that of the last one.
    pub(crate) fn append_last_entry(&self, entry: TimestampOffset) -> Result<(), Fault> {
        let last = self.last()?;
        let relative = i32::try_from(entry.offset - self.base_offset);
        let (true, Ok(relative)) = (entry.timestamp > last.timestamp, relative) else {
            return Ok(());
        };
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&entry.timestamp.to_be_bytes());
        bytes[8..].copy_from_slice(&relative.to_be_bytes());
        self.push(bytes)
    }

    /// The last index entry whose timestamp is not larger than `timestamp`. Without such an entry,
    /// it is the start of the segment.
    pub(crate) fn lookup(&self, timestamp: i64) -> Result<TimestampOffset, Fault> {
        let after = self.partition_point(|entry| self.parse_entry(entry).timestamp <= timestamp)?;
        self.entry_before(after)
    }

    /// The last index entry; timestamp -1 at the start of the segment if the index is empty.
    pub(crate) fn last(&self) -> Result<TimestampOffset, Fault> {
        self.entry_before(self.len())
    }

    /// Removes the index entries at `offset` or above, and trailing zeros.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), Fault> {
        let below = self.base_offset..offset;
        let keep = self.partition_point(|entry| {
            *entry != [0; 12] && below.contains(&self.parse_entry(entry).offset)
        })?;
        self.truncate(keep);
        Ok(())
    }

    /// Whether the first and the last index entry are in order. They are not if the file ends with
    /// zeros.
    pub(crate) fn is_plausible(&self) -> Result<bool, Fault> {
        if self.len() == 0 {
            return Ok(true);
        }
        let first = self.parse_entry(&self.read(0)?);
        let last = self.last()?;
        let grows =
            self.len() == 1 || (first.timestamp < last.timestamp && first.offset < last.offset);
        Ok(grows && first.offset >= self.base_offset)
    }

    /// The entry before the one with index `at`. If `at` is 0, this is the start of the segment
    /// with the timestamp -1, which means "none".
    fn entry_before(&self, at: usize) -> Result<TimestampOffset, Fault> {
        match at {
            0 => Ok(TimestampOffset {
                timestamp: -1,
                offset: self.base_offset,
            }),
            _ => Ok(self.parse_entry(&self.read(at - 1)?)),
        }
    }

    /// Decodes an entry: 8 bytes of timestamp, and 4 bytes of offset relative to the base offset.
    fn parse_entry(&self, entry: &[u8; 12]) -> TimestampOffset {
        let [a, b, c, d, e, f, g, h, i, j, k, l] = *entry;
        TimestampOffset {
            timestamp: i64::from_be_bytes([a, b, c, d, e, f, g, h]),
            offset: self
                .base_offset
                .saturating_add(i32::from_be_bytes([i, j, k, l]).into()),
        }
    }
}
