//! A partition of the control broker: a file of record batches.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use protocol_tests::load::frames::{i32_at, i64_at};
use protocol_tests::load::{batch, invalid};

/// The bytes before the part of a batch that its length field counts.
const LENGTH_END: usize = 12;
/// The position of the last offset delta in a batch.
const LAST_OFFSET_DELTA: usize = 23;
/// The number of bytes read at once when a partition is recovered.
const SCAN: usize = 4 << 20;

pub(super) struct Partition {
    pub(super) file: Arc<File>,
    size: u64,
    pub(super) end_offset: i64,
    /// The offset from which each other node has last fetched.
    pub(super) follower_offsets: BTreeMap<usize, i64>,
    /// The first offset of each batch and its position in the file.
    index: Vec<(i64, u64)>,
}

impl Partition {
    /// Opens the file, checks every batch in it, and truncates the log at the first damaged one.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        let mut partition = Self {
            file: Arc::new(file),
            size: 0,
            end_offset: 0,
            follower_offsets: BTreeMap::new(),
            index: Vec::new(),
        };
        partition.recover()?;
        Ok(partition)
    }

    fn recover(&mut self) -> io::Result<()> {
        let len = self.file.metadata()?.len();
        let mut buffer = vec![0; SCAN];
        while self.size < len {
            let read = self.file.read_at(&mut buffer, self.size)?;
            if self.index_valid_batches(&buffer[..read]) == 0 {
                break;
            }
        }
        self.file.set_len(self.size)
    }

    /// Returns the bytes of the whole batches with a valid checksum at the start of `bytes`.
    fn index_valid_batches(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        while let Some(next) = batch_size(&bytes[at..]).and_then(|size| bytes.get(at..at + size))
            && batch::has_valid_checksum(next)
        {
            self.add_to_index(next);
            at += next.len();
        }
        at
    }

    fn add_to_index(&mut self, batch: &[u8]) {
        self.index.push((self.end_offset, self.size));
        self.end_offset += i64::from(i32_at(batch, LAST_OFFSET_DELTA)) + 1;
        self.size += batch.len() as u64;
    }

    /// Assigns an offset to a batch, appends it, and returns the offset.
    pub(super) fn append(&mut self, bytes: &mut [u8]) -> io::Result<i64> {
        if !batch::has_valid_checksum(bytes) {
            return Err(invalid("a batch with a wrong checksum"));
        }
        let offset = self.end_offset;
        bytes[..8].copy_from_slice(&offset.to_be_bytes());
        bytes[LENGTH_END..LENGTH_END + 4].copy_from_slice(&0_i32.to_be_bytes());
        self.file.write_all_at(bytes, self.size)?;
        self.add_to_index(bytes);
        Ok(offset)
    }

    /// Appends batches of the leader, which have their offsets.
    pub(super) fn append_copies(&mut self, bytes: &[u8]) -> io::Result<()> {
        let position = self.size;
        if self.index_valid_batches(bytes) < bytes.len() {
            return Err(invalid("a batch with a wrong checksum"));
        }
        self.file.write_all_at(bytes, position)
    }

    pub(super) fn high_watermark(&self) -> i64 {
        self.follower_offsets
            .values()
            .fold(self.end_offset, |least, it| least.min(*it))
    }

    /// Returns the position and the size of the batches from that with `offset` up to `end`.
    pub(super) fn range_between(&self, offset: i64, end: i64) -> (u64, u64) {
        let position = self.position_of(offset);
        (position, self.position_of(end).saturating_sub(position))
    }

    fn position_of(&self, offset: i64) -> u64 {
        if offset >= self.end_offset {
            return self.size;
        }
        let after = self.index.partition_point(|(first, _)| *first <= offset);
        self.index[after.saturating_sub(1)].1
    }
}

fn batch_size(bytes: &[u8]) -> Option<usize> {
    if bytes.len() <= LENGTH_END || i64_at(bytes, 0) < 0 {
        return None;
    }
    let length = usize::try_from(i32_at(bytes, 8)).ok()?;
    Some(LENGTH_END + length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol_tests::load::batch::Batch;

    #[test]
    fn a_reopened_partition_is_truncated_at_the_first_damaged_batch() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let mut partition = Partition::open(&path).unwrap();
        let mut batch = Batch::new(1000, 3);
        for expected in [0, 3, 6] {
            assert_eq!(partition.append(&mut batch.bytes).unwrap(), expected);
        }
        assert_eq!(partition.range_between(4, 9), (1000, 2000));
        assert_eq!(partition.range_between(9, 9), (3000, 0));
        partition.file.write_all_at(b"x", 2500).unwrap();
        let again = Partition::open(&path).unwrap();
        assert_eq!((again.end_offset, again.size), (6, 2000));
    }
}
