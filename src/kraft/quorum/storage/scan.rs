//! Scans a segment file for valid batches, and decides whether an invalid tail may be truncated.
//!
//! A crash can damage only the tail of the log, because only one append is in progress at a time,
//! and no part of that append was acknowledged. So an invalid batch may be cut off only if no valid
//! batch follows; otherwise acknowledged records would be lost, and the node must not start. There
//! is one exception: on a power failure a disk writes the sectors of one append in any order. If a
//! sector before the next valid batch is all zeros, it was never written, and that batch belongs to
//! the same unacknowledged append. etcd's write-ahead log detects torn entries in the same way.

use std::io;
use std::path::Path;

use super::segment::{file_name, offset_in_file_name};
use super::snapshot::SnapshotId;
use crate::fault::{Fault, IoContext};
use barnabas_os::disk::{Disk, File, OpenMode};
use barnabas_protocol::records::batch::{BadBatch, Batch, BatchHeader, HEADER_LEN};

/// The sector size: the number of bytes that a disk writes atomically.
const SECTOR: u64 = 512;
/// The size of the base offset, the first field of a batch.
const OFFSET_BYTES: u64 = 8;
/// The number of bytes to read from the file at once.
const WINDOW: usize = 1 << 20;

/// The base offset and the smallest leader epoch that the next batch may have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExpectedBatch {
    pub(crate) offset: i64,
    pub(crate) epoch: i32,
}

/// Calls `on_batch` for each valid batch from the start of the file. Returns their total size.
pub(crate) fn for_each_valid_batch(
    file: &File,
    mut expected: ExpectedBatch,
    mut on_batch: impl FnMut(&Batch<'_>),
) -> io::Result<u64> {
    let mut window = FileWindow::new(file)?;
    let mut position = 0;
    while let Some(batch) = window.batch_at(position)? {
        if !is_expected(&batch, expected) {
            break;
        }
        on_batch(&batch);
        expected = ExpectedBatch {
            offset: batch.header.next_offset(),
            epoch: batch.header.partition_leader_epoch,
        };
        position += batch.bytes().len() as u64;
    }
    Ok(position)
}

/// Calls `on_batch` for each valid batch in the segment that contains the end of `snapshot` and in
/// all later ones, except for batches that a start deletes because the snapshot has replaced them.
/// The log in `dir` need not be open, and is not changed.
pub(crate) fn for_each_stored_batch(
    disk: Disk,
    dir: &Path,
    snapshot: SnapshotId,
    mut on_batch: impl FnMut(&Batch<'_>),
) -> Result<(), Fault> {
    let files = disk.list(dir).context("list", dir)?;
    let starts = files.iter().map(|it| offset_in_file_name(&it.name, "log"));
    let starts: Vec<i64> = starts.flatten().collect();
    let covered = starts.partition_point(|start| *start <= snapshot.end_offset);
    let mut unless_replaced = |batch: &Batch<'_>| {
        let header = &batch.header;
        if header.next_offset() < snapshot.end_offset
            || header.partition_leader_epoch >= snapshot.epoch
        {
            on_batch(batch);
        }
    };
    for &offset in starts.iter().skip(covered.saturating_sub(1)) {
        let path = dir.join(file_name(offset, "log"));
        let file = disk.open(&path, OpenMode::Read).context("open", &path)?;
        let first = ExpectedBatch { offset, epoch: 0 };
        for_each_valid_batch(&file, first, &mut unless_replaced).context("read", &path)?;
    }
    Ok(())
}

/// The header of the oldest batch in the files of `dir`, if it can be read.
pub(crate) fn oldest_batch(disk: Disk, dir: &Path) -> Option<BatchHeader> {
    let files = disk.list(dir).ok()?;
    let starts = files.iter().map(|it| offset_in_file_name(&it.name, "log"));
    let path = dir.join(file_name(starts.flatten().min()?, "log"));
    let file = disk.open(&path, OpenMode::Read).ok()?;
    let mut header = [0; HEADER_LEN];
    file.read_exact_at(&mut header, 0).ok()?;
    BatchHeader::parse(&header).ok()
}

/// Returns the position of the first valid batch from `position` on that may belong to the log.
pub(crate) fn find_valid_batch(
    file: &File,
    position: u64,
    expected: ExpectedBatch,
) -> io::Result<Option<u64>> {
    let mut window = FileWindow::new(file)?;
    for at in position..window.len {
        if window.may_be_batch_at(at)?
            && let Some(batch) = window.batch_at(at)?
            && batch.header.base_offset >= expected.offset
            && batch.header.partition_leader_epoch >= expected.epoch
            && batch.check_crc().is_ok()
        {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

/// Returns whether a sector between the invalid batch at `position`, which should be the `expected`
/// one, and the next valid batch was never written: it contains only zeros, at least from
/// `position` on.
pub(crate) fn has_unwritten_sector(
    file: &File,
    position: u64,
    expected: ExpectedBatch,
    next: u64,
) -> io::Result<bool> {
    let mut window = FileWindow::new(file)?;
    // The high bytes of the base offset are zeros in an intact batch too. A sector that has no
    // other bytes of the batch proves nothing, so the search begins behind them.
    let mut at = position + u64::from(expected.offset.leading_zeros() / u8::BITS);
    // Batches start with zeros, so a valid one may seem to start inside an unwritten sector.
    while let end = (at / SECTOR + 1) * SECTOR
        && end < next + OFFSET_BYTES
    {
        let len = usize::try_from(end - at).unwrap_or(usize::MAX);
        let bytes = &window.bytes_at(at, len)?[..len];
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(true);
        }
        at = end;
    }
    Ok(false)
}

fn is_expected(batch: &Batch<'_>, expected: ExpectedBatch) -> bool {
    batch.header.base_offset == expected.offset
        && batch.header.partition_leader_epoch >= expected.epoch
        && batch.check_crc().is_ok()
}

/// A part of a file in memory, reloaded when a position outside of it is requested.
struct FileWindow<'a> {
    file: &'a File,
    len: u64,
    start: u64,
    bytes: Vec<u8>,
}

impl<'a> FileWindow<'a> {
    fn new(file: &'a File) -> io::Result<Self> {
        Ok(Self {
            file,
            len: file.len()?,
            start: 0,
            bytes: Vec::new(),
        })
    }

    /// Returns the batch at `position` if its length is plausible, without verifying the checksum.
    fn batch_at(&mut self, position: u64) -> io::Result<Option<Batch<'_>>> {
        // The first attempt needs only the header, which has the length of the whole batch.
        let mut need = WINDOW.min(64);
        loop {
            let bytes = self.bytes_at(position, need)?;
            match Batch::parse(bytes) {
                Ok(_) => break,
                Err(BadBatch::CutShort { need: whole, .. }) if whole > need => {
                    if position + whole as u64 > self.len {
                        return Ok(None);
                    }
                    need = whole;
                }
                Err(_) => return Ok(None),
            }
        }
        Ok(Batch::parse(self.bytes_at(position, need)?).ok())
    }

    /// Checks only the magic byte (2) of a possible batch at `position`, as a cheap first test.
    fn may_be_batch_at(&mut self, position: u64) -> io::Result<bool> {
        // The magic byte follows the base offset (8 bytes), the length (4) and the epoch (4).
        Ok(self.bytes_at(position, 17)?.get(16) == Some(&2))
    }

    /// Returns at least `size_min` bytes from `position` on, or fewer at the end of the file.
    fn bytes_at(&mut self, position: u64, size_min: usize) -> io::Result<&[u8]> {
        let end = self.start + self.bytes.len() as u64;
        let wanted = (position + size_min as u64).min(self.len);
        if position < self.start || wanted > end {
            let left = usize::try_from(self.len.saturating_sub(position)).unwrap_or(usize::MAX);
            self.bytes.resize(size_min.max(WINDOW).min(left), 0);
            let read = self.file.read_at(&mut self.bytes, position)?;
            self.bytes.truncate(read);
            self.start = position;
        }
        let skip = usize::try_from(position - self.start).unwrap_or(usize::MAX);
        Ok(self.bytes.get(skip..).unwrap_or_default())
    }
}
