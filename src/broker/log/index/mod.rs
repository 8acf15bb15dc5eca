//! A sparse index file: sorted entries of a fixed size, found by binary search
//! (org.apache.kafka.storage.internals.log.AbstractIndex, but with positioned reads instead of a
//! memory-mapped file).
//!
//! The index file of an active segment has its full size, as in Kafka. It is cut to its entries
//! when the segment is closed. New entries are collected in memory and written together. If a crash
//! loses some, searches take longer until recovery rebuilds the index. Existing entries change only
//! by truncation.
//!
//! - [`offset_index`]: from an offset to a position in the segment
//! - [`time_index`]: from a timestamp to an offset
//! - [`txn_index`]: the aborted transactions of a segment, in a file of another format

pub(super) mod offset_index;
pub(super) mod time_index;
pub mod txn_index;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::fault::{Fault, WithPath};
use super::file_cache::{FileCache, LazyFile};

/// The number of index entries read at once at the end of a search.
const SEARCH_BLOCK_ENTRIES: usize = 256;

/// The number of index entries collected in memory before they are written.
const UNWRITTEN_MAX: usize = 64;

/// An index file with entries of `N` bytes.
#[derive(Debug)]
pub(crate) struct SparseIndex<const N: usize> {
    file: LazyFile,
    /// The base offset of the segment.
    base_offset: i64,
    /// The number of entries, including those that are not in the file yet.
    entries: AtomicUsize,
    max_entries: AtomicUsize,
    /// Whether the file has its full size.
    is_preallocated: AtomicBool,
    newest: Mutex<NewestEntries<N>>,
    /// This lock is taken after that of `newest`, and never held during I/O.
    window: Mutex<SearchWindow<N>>,
}

/// The entries around the result of the last search, in which a reader that goes on finds its next
/// ones without a system call.
#[derive(Debug, Default)]
struct SearchWindow<const N: usize> {
    first_index: usize,
    entries: Vec<[u8; N]>,
    /// Counts truncations, so that entries that were read before one are not kept.
    generation: u64,
}

/// The result of a search: the number of entries before the wanted place, and those next to it.
struct Neighbours<const N: usize> {
    count_before: usize,
    before: Option<[u8; N]>,
    after: Option<[u8; N]>,
}

impl<const N: usize> Neighbours<N> {
    /// Searches the part of an index with `len` entries that starts at `first_index`. Returns
    /// `None` if the wanted place may lie outside of it.
    fn within(
        first_index: usize,
        entries: &[[u8; N]],
        len: usize,
        is_before: impl Fn(&[u8; N]) -> bool,
    ) -> Option<Self> {
        let at = entries.partition_point(is_before);
        let found = Self {
            count_before: first_index + at,
            before: entries[..at].last().copied(),
            after: entries.get(at).copied(),
        };
        let has_start = found.before.is_some() || first_index == 0;
        (has_start && (found.after.is_some() || found.count_before >= len)).then_some(found)
    }
}

/// The index entries in memory: those not written yet, and the last written one. `first_index` is
/// the position of the first of them in the whole index.
#[derive(Debug)]
struct NewestEntries<const N: usize> {
    first_index: usize,
    entries: Vec<[u8; N]>,
    /// The number of index entries in the file.
    written_count: usize,
}

impl<const N: usize> NewestEntries<N> {
    fn entry_at(&self, index: usize) -> Option<[u8; N]> {
        let index = index.checked_sub(self.first_index)?;
        self.entries.get(index).copied()
    }

    fn unwritten(&self) -> &[[u8; N]] {
        self.entries
            .get(self.written_count.saturating_sub(self.first_index)..)
            .unwrap_or_default()
    }

    /// Drops the index entries in memory after they were written, except the last one.
    fn mark_written(&mut self) {
        self.written_count = self.first_index + self.entries.len();
        let before_last = self.entries.len().saturating_sub(1);
        self.entries.drain(..before_last);
        self.first_index += before_last;
    }

    fn truncate(&mut self, entry_count: usize) {
        self.written_count = self.written_count.min(entry_count);
        if entry_count <= self.first_index {
            self.first_index = entry_count;
            self.entries = Vec::new();
        } else {
            self.entries.truncate(entry_count - self.first_index);
        }
    }
}

impl<const N: usize> SparseIndex<N> {
    /// Opens the index of the segment that starts at `base_offset`. The file size determines the
    /// number of entries; a missing file has none.
    pub(crate) fn open(
        cache: &Arc<FileCache>,
        path: PathBuf,
        base_offset: i64,
        max_bytes: usize,
    ) -> Result<Self, Fault> {
        let file = LazyFile::new(cache, path);
        let bytes = file.len()?.unwrap_or(0);
        let entries = usize::try_from(bytes).unwrap_or(usize::MAX) / N;
        Ok(Self {
            entries: AtomicUsize::new(entries),
            base_offset,
            file,
            max_entries: AtomicUsize::new(max_bytes / N),
            is_preallocated: AtomicBool::new(false),
            newest: Mutex::new(NewestEntries {
                first_index: entries,
                entries: Vec::new(),
                written_count: entries,
            }),
            window: Mutex::default(),
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.load(Ordering::Acquire)
    }

    /// The number of index entries that can still be added.
    pub(crate) fn free_entries(&self) -> usize {
        self.max_entries
            .load(Ordering::Relaxed)
            .saturating_sub(self.len())
    }

    /// Changes the maximum size of the index file.
    pub(crate) fn set_max_bytes(&self, max_bytes: usize) {
        self.max_entries.store(max_bytes / N, Ordering::Relaxed);
    }

    /// The index file, which may lack the newest entries.
    pub(crate) fn file(&self) -> &LazyFile {
        &self.file
    }

    /// Appends an entry. The first call extends the file to its full size.
    pub(crate) fn push(&self, entry: [u8; N]) -> Result<(), Fault> {
        let at = self.len();
        if !self.is_preallocated.load(Ordering::Relaxed) {
            let whole = self.max_entries.load(Ordering::Relaxed).max(at + 1) * N;
            let file = self.file.open_for_writing()?;
            file.set_len(whole as u64).with_path(&self.file.path())?;
            self.is_preallocated.store(true, Ordering::Relaxed);
        }
        let mut newest = self.newest.lock();
        newest.entries.push(entry);
        // On a full disk, the entries stay in memory until the segment is closed.
        if newest.unwritten().len() >= UNWRITTEN_MAX
            && let Err(fault) = self.write_newest(&mut newest)
            && !fault.is_disk_full()
        {
            newest.entries.pop();
            return Err(fault);
        }

        // The count rises only after the entry is stored, so a reader finds each entry below the
        // count that it has loaded, either in memory or in the file.
        self.entries.store(at + 1, Ordering::Release);
        Ok(())
    }

    /// Writes all index entries that are only in memory.
    pub(crate) fn write_pending(&self) -> Result<(), Fault> {
        self.write_newest(&mut self.newest.lock())
    }

    /// Writes the entries that are only in memory. The caller holds the lock of `newest`.
    fn write_newest(&self, newest: &mut NewestEntries<N>) -> Result<(), Fault> {
        let unwritten = newest.unwritten().as_flattened();
        if unwritten.is_empty() {
            return Ok(());
        }
        let file = self.file.open_for_writing()?;
        file.write_all_at(unwritten, (newest.written_count * N) as u64)
            .with_path(&self.file.path())?;
        newest.mark_written();
        Ok(())
    }

    /// The index entry at `index`, which must be less than [`SparseIndex::len`].
    pub(crate) fn read(&self, index: usize) -> Result<[u8; N], Fault> {
        if let Some(entry) = self.newest.lock().entry_at(index) {
            return Ok(entry);
        }
        let mut entry = [0; N];
        let file = self.file.open_for_reading()?;
        file.read_exact_at(&mut entry, (index * N) as u64)
            .with_path(&self.file.path())?;
        Ok(entry)
    }

    /// The number of leading index entries for which `is_before` returns true. It must return false
    /// for all others.
    pub(crate) fn partition_point(
        &self,
        is_before: impl Fn(&[u8; N]) -> bool,
    ) -> Result<usize, Fault> {
        Ok(self.search(is_before)?.count_before)
    }

    /// Like [`Self::partition_point`], with the entries on both sides of that point.
    fn search(&self, is_before: impl Fn(&[u8; N]) -> bool) -> Result<Neighbours<N>, Fault> {
        let window = self.window.lock();
        let len = self.len();
        let generation = window.generation;
        if let Some(found) =
            Neighbours::within(window.first_index, &window.entries, len, &is_before)
        {
            return Ok(found);
        }
        let window_end = window.first_index + window.entries.len();
        let is_further = window.entries.last().is_some_and(&is_before);
        drop(window);
        let search_from = |first: usize, count: usize| {
            self.search_block(first..len.min(first + count), len, generation, &is_before)
        };

        // A consumer that reads on wants the block after the window. That block begins with the
        // last entry of the window, because a result needs the entries on both sides.
        if is_further
            && let Some(found) =
                search_from(window_end.min(len).saturating_sub(1), SEARCH_BLOCK_ENTRIES)?
        {
            return Ok(found);
        }

        // A binary search reads single entries until the rest fits into one block. That block is
        // then read with one more entry on each side.
        let mut low = 0;
        let mut high = len;
        while high - low > SEARCH_BLOCK_ENTRIES {
            let middle = low + (high - low) / 2;
            if is_before(&self.read(middle)?) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        // Only a damaged index or a truncation meanwhile can contradict the steps above.
        let found = search_from(low.saturating_sub(1), SEARCH_BLOCK_ENTRIES + 2)?;
        Ok(found.unwrap_or(Neighbours {
            count_before: 0,
            before: None,
            after: None,
        }))
    }

    /// Reads and searches a block of the index, and keeps it as the window for the next search.
    /// `len` and `generation` are those at the start of the whole search.
    fn search_block(
        &self,
        block: Range<usize>,
        len: usize,
        generation: u64,
        is_before: impl Fn(&[u8; N]) -> bool,
    ) -> Result<Option<Neighbours<N>>, Fault> {
        let entries = self.read_entries(block.start, block.end)?;
        let found = Neighbours::within(block.start, &entries, len, is_before);
        let mut window = self.window.lock();

        // A short index keeps no window. It is read with one system call anyway, and a node can
        // have very many of them. Entries that were read before a truncation are not kept either.
        if len > SEARCH_BLOCK_ENTRIES && window.generation == generation {
            window.first_index = block.start;
            window.entries = entries;
        }
        Ok(found)
    }

    /// The index entries from `low` up to, but not including, `high`.
    fn read_entries(&self, low: usize, high: usize) -> Result<Vec<[u8; N]>, Fault> {
        let mut entries = vec![[0; N]; high - low];

        // The lock is released before the file is read, so that an append does not wait for the
        // disk. The entries below `first_index` are in the file, and change only by a truncation.
        let in_file = {
            let newest = self.newest.lock();
            let from = newest.first_index.clamp(low, high);
            for (place, entry) in (from..high).zip(&mut entries[from - low..]) {
                *entry = newest.entry_at(place).unwrap_or(*entry);
            }
            &mut entries[..from - low]
        };
        if !in_file.is_empty() {
            let file = self.file.open_for_reading()?;
            file.read_exact_at(in_file.as_flattened_mut(), (low * N) as u64)
                .with_path(&self.file.path())?;
        }
        Ok(entries)
    }

    /// Keeps the first `entry_count` index entries and removes the others.
    pub(crate) fn truncate(&self, entry_count: usize) {
        let mut newest = self.newest.lock();

        // The file is not cut here. New entries overwrite the old ones, and `trim_file` removes the
        // rest.
        self.entries.fetch_min(entry_count, Ordering::AcqRel);
        newest.truncate(self.len());
        let mut window = self.window.lock();
        window.first_index = 0;
        window.entries = Vec::new();
        window.generation += 1;
    }

    /// Whether the index file ends with the last entry, as after [`SparseIndex::trim_file`].
    pub(crate) fn is_trimmed(&self) -> Result<bool, Fault> {
        Ok(self.file.len()? == Some((self.len() * N) as u64))
    }

    /// Cuts the index file to its entries and lets it be closed.
    pub(crate) fn trim_file(&self) -> Result<(), Fault> {
        self.write_pending()?;
        self.trim_to_written()
    }

    /// The same without the entries in memory, which needs no space.
    pub(crate) fn trim_to_written(&self) -> Result<(), Fault> {
        let written_count = self.newest.lock().written_count;
        let file = self.file.open_for_writing()?;
        file.set_len((written_count * N) as u64)
            .with_path(&self.file.path())?;
        self.is_preallocated.store(false, Ordering::Relaxed);
        self.file.release();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file_cache::FileLimits;
    use barnabas_os::disk::{Disk, with_nonblocking_reads};
    use barnabas_os::sim_disk::{self, Failure};
    use barnabas_os::testkit::TempDir;

    #[test]
    fn an_index_file_has_its_full_size_until_it_is_trimmed() {
        let dir = TempDir::new();
        let cache = FileCache::new(Disk, FileLimits::with_slots(4));
        let path = dir.path().join("i");
        let index = SparseIndex::<8>::open(&cache, path.clone(), 0, 8003).unwrap();
        for n in 0..900u64 {
            index.push((n * 2).to_be_bytes()).unwrap();
        }
        assert_eq!(index.file().len().unwrap(), Some(8000));
        assert_eq!(index.free_entries(), 100);
        // Searches close to the previous result and far from it, in both directions.
        for wanted in [
            0, 1, 2, 3, 999, 1000, 1700, 1798, 1799, 5000, 1, 700, 690, 5,
        ] {
            let found = index.partition_point(|entry| u64::from_be_bytes(*entry) <= wanted);
            assert_eq!(found.unwrap() as u64, (wanted / 2 + 1).min(900), "{wanted}");
        }
        index.truncate(10);
        index.trim_file().unwrap();
        assert_eq!(Disk.read(&path).unwrap().len(), 80);
        let again = SparseIndex::<8>::open(&cache, path, 0, 8003).unwrap();
        assert_eq!(
            (again.len(), again.read(9).unwrap()),
            (10, 18u64.to_be_bytes())
        );
    }

    #[test]
    fn a_reader_that_goes_on_seldom_reads_the_file_and_sees_no_removed_entry() {
        let dir = TempDir::new();
        let cache = FileCache::new(Disk, FileLimits::with_slots(4));
        let index = SparseIndex::<8>::open(&cache, dir.path().join("i"), 0, 1 << 20).unwrap();
        let fill = |step: u64| {
            for n in index.len() as u64..3000 {
                index.push((n * step).to_be_bytes()).unwrap();
            }
            index.trim_file().unwrap();
        };
        let below = |wanted: u64| index.partition_point(|it| u64::from_be_bytes(*it) < wanted);
        fill(1);
        let mut reads = 0;
        for wanted in 0..3000 {
            // A search that needs the closed file fails.
            index.file().close();
            let found = with_nonblocking_reads(|| below(wanted));
            reads += usize::from(found.is_err());
            assert_eq!(found.or_else(|_| below(wanted)).unwrap() as u64, wanted);
        }
        assert_eq!(reads, 12);
        index.truncate(2900);
        fill(2);
        assert_eq!(below(2950).unwrap(), 2900);
    }

    #[test]
    fn an_entry_is_kept_on_a_full_disk_and_refused_on_a_broken_one() {
        for (failure, is_kept) in [(Failure::Full, true), (Failure::Broken, false)] {
            let dir = TempDir::in_memory();
            let cache = FileCache::new(Disk, FileLimits::with_slots(4));
            let path = dir.path().join("i");
            sim_disk::start_recording();
            let index = SparseIndex::<8>::open(&cache, path.clone(), 0, 8000).unwrap();
            let mut expected = vec![[1; 8]; UNWRITTEN_MAX - 1];
            for entry in &expected {
                index.push(*entry).unwrap();
            }
            sim_disk::fail_after(0, failure);
            assert_eq!(index.push([2; 8]).is_ok(), is_kept);
            expected.extend(is_kept.then_some([2; 8]));
            index.push([3; 8]).unwrap();
            expected.push([3; 8]);
            index.trim_file().unwrap();
            sim_disk::stop_recording();
            assert_eq!(Disk.read(&path).unwrap(), expected.as_flattened());
        }
    }

    #[test]
    fn entries_are_found_before_they_are_written_to_the_file() {
        let dir = TempDir::new();
        let cache = FileCache::new(Disk, FileLimits::with_slots(4));
        let path = dir.path().join("i");
        let index = SparseIndex::<8>::open(&cache, path.clone(), 0, 8000).unwrap();
        let entries = |index: &SparseIndex<8>| -> Vec<u64> {
            let read = |at| u64::from_be_bytes(index.read(at).unwrap());
            (0..index.len()).map(read).collect()
        };
        let mut expected = Vec::new();
        let add = |expected: &mut Vec<u64>, count: u64| {
            for n in 0..count {
                let entry = expected.last().map_or(n, |last| last + 2);
                expected.push(entry);
                index.push(entry.to_be_bytes()).unwrap();
            }
        };
        let written = || Disk.read(&path).unwrap()[..800].to_vec();
        add(&mut expected, 63);
        assert_eq!(written(), [0; 800], "a few are not worth a write");
        add(&mut expected, 30);
        for cut in [90, 64, 63, 62, 20, 0] {
            for wanted in &expected {
                let found = index.partition_point(|entry| u64::from_be_bytes(*entry) < *wanted);
                let place = expected.partition_point(|entry| entry < wanted);
                assert_eq!(found.unwrap(), place);
            }
            assert_eq!(entries(&index), expected);
            index.truncate(cut);
            expected.truncate(cut);
            assert_eq!(entries(&index), expected);
            add(&mut expected, 5);
        }
        index.write_pending().unwrap();
        let bytes: Vec<u8> = expected.iter().flat_map(|n| n.to_be_bytes()).collect();
        assert_eq!(&written()[..bytes.len()], bytes);
        add(&mut expected, 1);
        index.trim_file().unwrap();
        let again = SparseIndex::<8>::open(&cache, path.clone(), 0, 8000).unwrap();
        assert_eq!(entries(&again), expected);
    }
}
