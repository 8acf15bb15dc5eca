//! A segment of a log: one file of record batches, with an offset index, a time index and a
//! transaction index (org.apache.kafka.storage.internals.log.LogSegment).
//!
//! Readers share it with the log. All they use is immutable, atomic, or behind a lock that is held
//! only briefly. Only the log that owns the segment appends and truncates.
//!
//! - [`scan`]: reads the batches of a segment one after the other
//! - [`recent_batches`]: the positions of the newest batches, in memory

pub(super) mod recent_batches;
pub(super) mod scan;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::config::LogConfig;
use super::fault::{Fault, WithPath};
use super::file_cache::{FileCache, LazyFile};
use super::index::offset_index::{OffsetIndex, OffsetPosition};
use super::index::time_index::{TimeIndex, TimestampOffset};
use super::index::txn_index::TxnIndex;
use super::layout::{self, SegmentFile};
use crate::clean::cleanable::ObsoleteMarkers;
use barnabas_os::disk::File;
use barnabas_protocol::records::batch::HEADER_LEN;
use recent_batches::{BatchLocation, RecentBatches};
use scan::{BatchScanner, SEARCH_CHUNK_BYTES, ScanError, ScannedBatch};

static NEXT_ID: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(crate) struct Segment {
    /// A number that no other segment of this process has, not even one that replaced this segment.
    pub(crate) id: u64,
    pub(crate) base_offset: i64,
    pub(crate) log: LazyFile,
    pub(crate) offset_index: OffsetIndex,
    pub(crate) time_index: TimeIndex,
    pub(crate) txn_index: TxnIndex,
    /// The size of all complete batches. The file may be longer.
    size: AtomicU64,
    /// Whether the file is preallocated, so that it is longer than its batches.
    is_preallocated: AtomicBool,
    /// The largest timestamp and its offset, once it was read from the time index.
    max_timestamp: Mutex<Option<TimestampOffset>>,
    recent_batches: Mutex<RecentBatches>,
    /// Set if a compaction of this process has written the segment.
    pub(crate) obsolete_markers: OnceLock<ObsoleteMarkers>,
}

/// The offsets and the timestamp of an appended batch, for the indexes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendedBatch {
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) max_timestamp: i64,
    /// Whether the indexes get an entry for this batch.
    pub(crate) needs_index_entry: bool,
}

impl Segment {
    /// Opens the segment that starts at `base_offset`. Writing creates missing files.
    pub(crate) fn open(
        cache: &Arc<FileCache>,
        dir: &Path,
        base_offset: i64,
        index_bytes_max: usize,
    ) -> Result<Self, Fault> {
        Self::open_with_suffix(cache, dir, base_offset, index_bytes_max, "")
    }

    /// Like [`Segment::open`], for files whose names end with `suffix`.
    pub(crate) fn open_with_suffix(
        cache: &Arc<FileCache>,
        dir: &Path,
        base_offset: i64,
        index_bytes_max: usize,
        suffix: &str,
    ) -> Result<Self, Fault> {
        let path = |kind| dir.join(layout::file_name(base_offset, kind) + suffix);
        let [log, offsets, times, txns, _] = SegmentFile::ALL.map(path);
        let log = LazyFile::new(cache, log);
        let size = log.len()?.unwrap_or(0);
        Ok(Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            base_offset,
            log,
            offset_index: OffsetIndex::open(cache, offsets, base_offset, index_bytes_max)?,
            time_index: TimeIndex::open(cache, times, base_offset, index_bytes_max)?,
            txn_index: TxnIndex::open(cache, txns)?,
            size: AtomicU64::new(size),
            is_preallocated: AtomicBool::new(false),
            max_timestamp: Mutex::new(None),
            recent_batches: Mutex::default(),
            obsolete_markers: OnceLock::new(),
        })
    }

    pub(crate) fn create_files(&self) -> Result<(), Fault> {
        self.log.open_for_writing()?;
        self.offset_index.file().open_for_writing()?;
        self.time_index.file().open_for_writing()?;
        Ok(())
    }

    /// Preallocates the file if the topic option `preallocate` is set. Closing the segment releases
    /// the unused space. After a crash, recovery cuts it off.
    pub(crate) fn preallocate(&self, config: &LogConfig) -> Result<(), Fault> {
        if !config.preallocate {
            return Ok(());
        }
        let file = self.log.open_for_writing()?;
        let bytes = config.segment_bytes.min(i32::MAX as u64);
        file.set_len(bytes.max(self.size()))
            .with_path(&self.log.path())?;
        self.is_preallocated.store(true, Ordering::Release);
        Ok(())
    }

    /// The size of all batches in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    pub(crate) fn modified_ms(&self) -> Result<i64, Fault> {
        let path = self.log.path();
        self.log.open_for_reading()?.modified_ms().with_path(&path)
    }

    /// The largest timestamp, with the last offset of its batch; -1 if no record has a timestamp.
    pub(crate) fn max_timestamp(&self) -> Result<TimestampOffset, Fault> {
        self.load_max_timestamp(&mut self.max_timestamp.lock())
    }

    /// The largest timestamp of the records; without timestamps, the file's modification time.
    pub(crate) fn largest_timestamp_ms(&self) -> Result<i64, Fault> {
        match self.max_timestamp() {
            Ok(newest) if newest.timestamp >= 0 => Ok(newest.timestamp),
            // No batch has a timestamp.
            Ok(_) => self.modified_ms(),
            Err(fault) if fault.is_corruption() => self.modified_ms(),
            Err(fault) => Err(fault),
        }
    }

    /// Returns the largest timestamp from `cached`, which the first call fills from the time index.
    fn load_max_timestamp(
        &self,
        cached: &mut Option<TimestampOffset>,
    ) -> Result<TimestampOffset, Fault> {
        if let Some(cached) = cached {
            return Ok(*cached);
        }
        let found = if self.time_index.is_plausible()? {
            self.time_index.last()?
        } else {
            // The time index is damaged. Without entries, searches work but take longer.
            self.time_index.truncate(0);
            self.find_max_timestamp()?
        };
        Ok(*cached.insert(found))
    }

    /// Writes batches at the end of the segment. Readers see each of them only after
    /// [`Segment::add_written_batch`]. If the write fails, the written part is cut off, so the
    /// segment is unchanged.
    pub(crate) fn write_at_end(&self, pieces: &[&[u8]]) -> Result<(), Fault> {
        let file = self.log.open_for_writing()?;
        file.write_vectored_at(pieces, self.size())
            .or_else(|error| {
                self.discard_written();
                Err(error).with_path(&self.log.path())
            })
    }

    /// Cuts off the bytes that were written behind the last complete batch.
    fn discard_written(&self) {
        // If truncating the file fails, too, the next append or recovery removes the partial batch.
        let _ = self.truncate_file(self.size());
    }

    /// Makes the next batch that [`Segment::write_at_end`] has written a part of the segment. If
    /// that fails, this batch and all written after it are cut off.
    pub(crate) fn add_written_batch(&self, size: u64, batch: AppendedBatch) -> Result<(), Fault> {
        let position = self.size();
        self.index_batch(position, batch)
            .inspect_err(|_| self.discard_written())?;

        // The size rises while the list is locked. A reader that has found the batch in the list
        // therefore also sees a size that includes it.
        let mut tail = self.recent_batches.lock();
        tail.push(batch.base_offset, batch.last_offset, position, size);
        self.size.store(position + size, Ordering::Release);
        Ok(())
    }

    /// Adds a batch that is already in the file to the indexes.
    pub(crate) fn index_batch(&self, position: u64, batch: AppendedBatch) -> Result<(), Fault> {
        let (newest_before, newest_after) = {
            let mut newest = self.max_timestamp.lock();
            let before = self.load_max_timestamp(&mut newest)?;
            let mut after = before;
            if batch.max_timestamp > before.timestamp {
                after = TimestampOffset {
                    timestamp: batch.max_timestamp,
                    offset: batch.last_offset,
                };
                *newest = Some(after);
            }
            if !batch.needs_index_entry {
                return Ok(());
            }
            (before, after)
        };
        let entries = self.offset_index.len();
        let at = u32::try_from(position).unwrap_or(u32::MAX);
        let added = self
            .offset_index
            .append(batch.last_offset, at)
            .and_then(|()| self.time_index.append(newest_after));
        if added.is_err() {
            // The batch is about to be cut off, so neither the offset index nor the largest
            // timestamp may refer to it.
            self.offset_index.truncate(entries);
            *self.max_timestamp.lock() = Some(newest_before);
        }
        added
    }

    /// Drops half of the positions in memory, or all. Returns how many were dropped.
    pub(crate) fn drop_recent_batches(&self, all: bool) -> usize {
        let mut tail = self.recent_batches.lock();
        if all {
            tail.clear()
        } else {
            tail.drop_oldest_half()
        }
    }

    /// Locks the positions of the recent batches and passes them to `query`.
    pub(crate) fn with_recent_batches<T>(&self, query: impl FnOnce(&RecentBatches) -> T) -> T {
        query(&self.recent_batches.lock())
    }

    /// The first batch whose last offset is at least `offset`, found with the offset index and a
    /// short scan.
    pub(crate) fn find_batch(&self, offset: i64) -> Result<Option<ScannedBatch>, Fault> {
        if self.size() == 0 {
            return Ok(None);
        }
        let (entry, next) = self.offset_index.lookup(offset)?;
        // The batch starts at one of the two entries, or between them.
        let between = next.and_then(|next| next.position.checked_sub(entry.position));
        let between = between.map_or(usize::MAX, |bytes| bytes as usize);
        let chunk_bytes = if between <= 2 * SEARCH_CHUNK_BYTES {
            between + HEADER_LEN
        } else {
            SEARCH_CHUNK_BYTES
        };
        let mut scan = self.scan_from_entry(entry, chunk_bytes)?;
        while let Some(found) = self.next_batch(&mut scan)? {
            if found.last_offset >= offset {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The position of the first batch whose last offset is at least `offset`. Recent batches are
    /// found in memory, others with [`Segment::find_batch`].
    pub(crate) fn locate_batch(&self, offset: i64) -> Result<Option<BatchLocation>, Fault> {
        if let Some(placed) = self.with_recent_batches(|tail| tail.find(offset)) {
            return Ok(Some(placed));
        }
        Ok(self.find_batch(offset)?.map(|found| BatchLocation {
            base_offset: found.base_offset,
            position: found.position,
            size: found.size,
        }))
    }

    /// The position after the last batch that lies completely below `offset`.
    pub(crate) fn end_position_below(&self, offset: i64) -> Result<u64, Fault> {
        if let Some(end) = self.with_recent_batches(|tail| tail.end_position_below(offset)) {
            return Ok(end);
        }
        // The size is read first, so that a batch appended meanwhile does not count.
        let size = self.size();
        let found = self.find_batch(offset)?;
        Ok(found.map_or(size, |found| found.position))
    }

    /// Starts a scan at the batch at `position`, which reads `chunk_bytes` at once. It ends at the
    /// current size of the segment.
    pub(crate) fn scan_from(
        &self,
        position: u64,
        chunk_bytes: usize,
    ) -> Result<BatchScanner, Fault> {
        let file = self.log.open_for_reading()?;
        let path = self.log.path();
        Ok(BatchScanner::new(
            file,
            path,
            position,
            self.size(),
            chunk_bytes,
        ))
    }

    /// Starts a scan at or before the batch with `offset`, using the offset index. If the index
    /// entry does not match the batch at its position, the scan starts at the beginning of the
    /// segment. An entry contains the last offset of one write, and older releases wrote several
    /// batches at once.
    pub(crate) fn scan_near(&self, offset: i64, chunk_bytes: usize) -> Result<BatchScanner, Fault> {
        self.scan_from_entry(self.offset_index.lookup(offset)?.0, chunk_bytes)
    }

    /// Starts a scan at an entry of the offset index, or at the start of the segment if that entry
    /// is wrong.
    fn scan_from_entry(
        &self,
        entry: OffsetPosition,
        chunk_bytes: usize,
    ) -> Result<BatchScanner, Fault> {
        let mut scan = self.scan_from(entry.position.into(), chunk_bytes)?;
        if entry.position == 0 {
            return Ok(scan);
        }

        // Indexes have no checksums. A wrong entry could make the scan skip batches or start inside
        // one, so the batch at its position is checked first.
        let fits = match scan.peek() {
            Ok(found) => found.is_some_and(|found| {
                (self.base_offset..=entry.offset).contains(&found.base_offset)
            }),
            Err(ScanError::Corrupt { .. }) => false,
            Err(ScanError::Fault(fault)) => return Err(fault),
        };
        if fits {
            Ok(scan)
        } else {
            self.scan_from(0, chunk_bytes.max(SEARCH_CHUNK_BYTES))
        }
    }

    /// The next batch of a scan. Invalid batches are an error, because recovery removes them.
    pub(crate) fn next_batch(
        &self,
        scan: &mut BatchScanner,
    ) -> Result<Option<ScannedBatch>, Fault> {
        scan.next().map_err(|stop| stop.into_fault(self.log.path()))
    }

    pub(crate) fn first_batch(&self) -> Result<Option<ScannedBatch>, Fault> {
        if self.size() == 0 {
            return Ok(None);
        }
        let mut scan = self.scan_from(0, SEARCH_CHUNK_BYTES)?;
        self.next_batch(&mut scan)
    }

    /// Removes all batches whose last offset is at least `offset`.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), Fault> {
        let Some(placed) = self.locate_batch(offset)? else {
            return Ok(());
        };
        self.drop_recent_batches(true);

        // The indexes are cut before the file of batches, so that a reader who takes no lock finds
        // no entry that points behind the end of that file.
        self.offset_index.truncate_to(offset)?;
        self.time_index.truncate_to(offset)?;
        self.txn_index.truncate_to(offset)?;
        self.truncate_file(placed.position)?;
        // Otherwise removed index entries could follow new ones after a crash.
        match self
            .offset_index
            .trim_file()
            .and_then(|()| self.time_index.trim_file())
        {
            // The segment is now the active one, which may have index entries in memory.
            Err(fault) if fault.is_disk_full() => {
                self.offset_index.trim_to_written()?;
                self.time_index.trim_to_written()?;
            }
            trimmed => trimmed?,
        }
        *self.max_timestamp.lock() = Some(self.find_max_timestamp()?);
        Ok(())
    }

    /// Removes the index entries at `offset` or above. Returns the last entry of the offset index.
    pub(crate) fn truncate_indexes(&self, offset: i64) -> Result<OffsetPosition, Fault> {
        self.offset_index.truncate_to(offset)?;
        self.time_index.truncate_to(offset)?;
        self.txn_index.rewind(Some(offset))?;
        *self.max_timestamp.lock() = Some(self.time_index.last()?);
        self.offset_index.last()
    }

    /// Whether the files of offset and time index end with their last entry.
    pub(crate) fn has_trimmed_indexes(&self) -> Result<bool, Fault> {
        Ok(self.offset_index.is_trimmed()? && self.time_index.is_trimmed()?)
    }

    /// Writes the index entries that are only in memory, including the largest timestamp.
    pub(crate) fn write_pending_index_entries(&self) -> Result<(), Fault> {
        self.time_index.append_last_entry(self.max_timestamp()?)?;
        self.offset_index.write_pending()?;
        self.time_index.write_pending()
    }

    /// Sets the size of the segment and truncates its file.
    pub(crate) fn truncate_file(&self, size: u64) -> Result<(), Fault> {
        self.size.store(size, Ordering::Release);
        let file = self.log.open_for_writing()?;
        file.set_len(size).with_path(&self.log.path())
    }

    /// Removes all index entries, before the indexes are rebuilt.
    pub(crate) fn clear_indexes(&self) {
        self.offset_index.truncate(0);
        self.time_index.truncate(0);
        *self.max_timestamp.lock() = Some(TimestampOffset {
            timestamp: -1,
            offset: self.base_offset,
        });
    }

    /// Finds the largest timestamp in the time index and in the batches after its last entry.
    fn find_max_timestamp(&self) -> Result<TimestampOffset, Fault> {
        let mut newest = self.time_index.last()?;
        let mut scan = self.scan_near(newest.offset, SEARCH_CHUNK_BYTES)?;
        while let Some(found) = self.next_batch(&mut scan)? {
            if found.max_timestamp > newest.timestamp {
                newest = TimestampOffset {
                    timestamp: found.max_timestamp,
                    offset: found.last_offset,
                };
            }
        }
        Ok(newest)
    }

    /// Verifies the largest timestamp, because the time index may be damaged. If the batch at its
    /// offset has another timestamp, all batches are searched.
    pub(crate) fn verify_max_timestamp(&self) -> Result<(), Fault> {
        let stored = self.max_timestamp()?;
        if stored.timestamp < 0 {
            return Ok(());
        }
        let found = self.find_batch(stored.offset)?;
        if found.is_some_and(|found| found.max_timestamp == stored.timestamp) {
            return Ok(());
        }
        let mut newest = TimestampOffset {
            timestamp: -1,
            offset: self.base_offset,
        };
        let mut scan = self.scan_from(0, SEARCH_CHUNK_BYTES)?;
        while let Some(found) = self.next_batch(&mut scan)? {
            if found.max_timestamp > newest.timestamp {
                newest.timestamp = found.max_timestamp;
                newest.offset = found.last_offset;
            }
        }
        let mut known = self.max_timestamp.lock();
        // If a batch was appended meanwhile, the stored timestamp is newer than the search result.
        if *known == Some(stored) {
            *known = Some(newest);
        }
        Ok(())
    }

    /// Completes the indexes, releases preallocated space and lets the files be closed. Appending
    /// is still possible afterwards.
    pub(crate) fn trim_and_release(&self) -> Result<(), Fault> {
        if self.is_preallocated.swap(false, Ordering::AcqRel) {
            self.truncate_file(self.size())?;
        }
        self.time_index.append_last_entry(self.max_timestamp()?)?;
        self.offset_index.trim_file()?;
        self.time_index.trim_file()?;
        self.txn_index.file().release();
        self.log.release();
        Ok(())
    }

    /// Lets idle files be closed; the next append opens them again.
    pub(crate) fn release_files(&self) {
        // Entries that cannot be written stay in memory and are written later.
        let _ = self.offset_index.write_pending();
        let _ = self.time_index.write_pending();
        for file in self.all_files() {
            file.release();
        }
    }

    /// The files that a flush must sync, starting with the batches.
    pub(crate) fn files_to_sync(&self) -> Result<Vec<Arc<File>>, Fault> {
        let mut files = vec![self.log.open_for_reading()?];
        for file in &self.all_files()[1..] {
            if file.exists() {
                files.push(file.open_for_reading()?);
            }
        }
        Ok(files)
    }

    /// The files of the segment, whether they exist or not.
    pub(crate) fn all_files(&self) -> [&LazyFile; 4] {
        [
            &self.log,
            self.offset_index.file(),
            self.time_index.file(),
            self.txn_index.file(),
        ]
    }
}
