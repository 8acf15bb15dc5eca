//! A cache that limits the number of open files, so that logs leave descriptors for connections. A
//! limited number of files are *pinned*: they stay open while they are written to. Other files are
//! opened when they are used, and kept open in a limited number of slots.
//!
//! The disk frees the space of a deleted file only when the file is closed everywhere. So a slot
//! belongs to the [`LazyFile`] that fills it: a file is open only until its `LazyFile` is dropped
//! or removed, or while a reader holds its `Arc<File>`. Deletions need no notification of the
//! cache, and readers can finish.
//!
//! The limit of open files is divided as follows:
//!
//! | share | use | when it is used up |
//! |---|---|---|
//! | 3/8 | files that are written to | further ones go through the slots, which is slower |
//! | 1/4, at most 4,096 | the slots | the oldest file is closed |
//! | 1/8 | evicted files that responses still use | a response opens only one file |
//! | 1/8, at most 1,024 | the reserve of `os/limits.rs` | fetches get KAFKA_STORAGE_ERROR |
//! | the rest | connections, which also get what files leave unused | a new connection waits |

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use super::fault::{Fault, WithPath, ignore_missing};
use barnabas_base::logging::warn;
use barnabas_os::disk::{self, Disk, File, OpenMode};
use barnabas_os::limits::{self, Shortage};

const LOGGER: &str = "barnabas::log::file_cache";

/// The most slots of a cache, however many files the process may open.
const SLOTS_MAX: usize = 4096;
/// The limit of open files below which a node warns.
const LOW_PROCESS_LIMIT: usize = 10_000;
/// The active segment and its two indexes.
const FILES_PER_PARTITION: usize = 3;

/// How many files the logs may have open.
#[derive(Clone, Copy, Debug)]
pub struct FileLimits {
    /// Files that stay open while they are written to.
    pinned: usize,
    slots: usize,
    /// Files that have lost their slot, and stay open until responses are sent from them.
    evicted: usize,
    /// Files in slots that use the descriptors which the node keeps free for emergencies (see
    /// `os/limits.rs`).
    reserved: usize,
    /// Threads that open or close logs at the same time. Each has a few files outside the cache.
    threads: usize,
}

impl FileLimits {
    /// The share of the logs in the limit of this process. Warns if that is low.
    pub fn of_process() -> Self {
        let limit = limits::open_file_limit();
        let shares = Self::within(limits::open_file_limit_of_node());
        if limit < LOW_PROCESS_LIMIT {
            warn!(
                limit,
                "the limit of open files is low (ulimit -n): writes get slower beyond {} active \
                 partitions, and only {} descriptors are reserved for connections",
                shares.pinned / FILES_PER_PARTITION,
                limit / 4 - limits::reserved_descriptors(limit)
            );
        }
        shares
    }

    /// Divides the limit of a process, of which at least a quarter remains for other uses.
    fn within(process_limit: usize) -> Self {
        let eighth = (process_limit / 8).max(1);
        Self {
            pinned: 3 * eighth,
            slots: SLOTS_MAX.min(2 * eighth),
            evicted: eighth,
            reserved: (limits::reserved_descriptors(process_limit) / 8).max(FILES_PER_PARTITION),
            threads: process_limit / 32,
        }
    }

    /// How many log directories may be loaded or closed at the same time. A lack of descriptors
    /// would take them offline.
    pub(crate) fn dirs_at_once(&self, threads_per_dir: usize) -> usize {
        (self.threads / threads_per_dir.max(1)).max(1)
    }

    /// Limits only the number of slots.
    pub fn with_slots(slots: usize) -> Self {
        Self {
            slots,
            ..Self::within(usize::MAX)
        }
    }
}

/// The open files of all logs.
#[derive(Debug)]
pub(crate) struct FileCache {
    disk: Disk,
    limits: FileLimits,
    pinned_count: AtomicUsize,
    slots: Mutex<Slots>,
}

/// The open files that are not pinned. When all slots are filled, they are reused in turn.
#[derive(Debug)]
struct Slots {
    capacity: usize,
    files: Vec<Option<Arc<File>>>,
    free: Vec<usize>,
    /// The index of the slot that is reused next when no slot is free.
    oldest: usize,
    /// The files that were in use when they lost their slot.
    evicted: Vec<Weak<File>>,
    /// The files with reserved descriptors, oldest first. A file gets such a descriptor only when
    /// all others are in use, usually by connections.
    reserved: VecDeque<CachedFile>,
}

/// A reference to a file in a slot of the cache. It stays valid until another file takes the slot.
#[derive(Clone, Debug)]
struct CachedFile {
    file: Weak<File>,
    slot: usize,
    /// Whether the file is being written to, and is in a slot because no more can be pinned.
    is_written: bool,
}

impl FileCache {
    pub(crate) fn new(disk: Disk, limits: FileLimits) -> Arc<Self> {
        Arc::new(Self {
            disk,
            limits,
            pinned_count: AtomicUsize::new(0),
            slots: Mutex::new(Slots {
                capacity: limits.slots,
                files: Vec::new(),
                free: Vec::new(),
                oldest: 0,
                evicted: Vec::new(),
                reserved: VecDeque::new(),
            }),
        })
    }

    pub(crate) fn disk(&self) -> Disk {
        self.disk
    }

    /// Puts an open file into a slot, which may evict other files.
    fn insert(&self, file: Arc<File>) -> CachedFile {
        let reference = Arc::downgrade(&file);
        let is_reserved = Shortage::shown_by(&file) != Shortage::None;
        let mut slots = self.slots.lock();
        let (slot, evicted) = slots.fill_slot(file);
        let cached = CachedFile {
            file: reference,
            slot,
            is_written: false,
        };
        let displaced = is_reserved.then(|| slots.add_reserved(&cached, self.limits.reserved));
        // Closing a file may take a while, so it happens after the lock is released.
        drop(slots);
        drop((evicted, displaced));
        cached
    }

    /// Counts one more pinned file, unless the limit is reached.
    fn try_pin(&self) -> bool {
        let increase = |count| (count < self.limits.pinned).then_some(count + 1);
        let count = &self.pinned_count;
        count
            .try_update(Ordering::Relaxed, Ordering::Relaxed, increase)
            .is_ok()
    }

    /// Whether responses keep so many evicted files open that no response may open a second file.
    fn has_too_many_evicted(&self) -> bool {
        let evicted = &mut self.slots.lock().evicted;

        // If the last evicted file has a reserved descriptor and is still open, descriptors are
        // scarce. The cache keeps only a few such files, so each further file in a response would
        // soon be evicted too, and stay open beyond the cache's control.
        let newest = evicted.last().and_then(Weak::upgrade);
        if newest.is_some_and(|it| Shortage::shown_by(&it) != Shortage::None) {
            return true;
        }
        if evicted.len() >= self.limits.evicted {
            evicted.retain(is_open);
        }
        evicted.len() >= self.limits.evicted
    }

    fn evict(&self, cached: &CachedFile) {
        let file = self.slots.lock().empty_slot(cached);
        drop(file);
    }
}

impl Slots {
    /// Puts a file into a slot. Returns the slot's index and the file that was in it before.
    fn fill_slot(&mut self, file: Arc<File>) -> (usize, Option<Arc<File>>) {
        if let Some(slot) = self.free.pop() {
            return (slot, self.files[slot].replace(file));
        }
        if self.files.len() < self.capacity {
            self.files.push(Some(file));
            return (self.files.len() - 1, None);
        }
        let slot = self.oldest;
        self.oldest = (slot + 1) % self.capacity;
        let before = self.files[slot].replace(file);
        self.track_if_used(before.as_ref());
        (slot, before)
    }

    /// Counts a file with a reserved descriptor. Returns the oldest such file if there are too
    /// many.
    fn add_reserved(&mut self, file: &CachedFile, count_max: usize) -> Option<Arc<File>> {
        self.reserved.push_back(file.clone());
        if self.reserved.len() <= count_max {
            return None;
        }
        let oldest = self.reserved.pop_front()?;
        let oldest = self.empty_slot(&oldest);
        self.track_if_used(oldest.as_ref());
        oldest
    }

    /// Remembers an evicted file that a reader still holds, because its descriptor stays open.
    fn track_if_used(&mut self, evicted: Option<&Arc<File>>) {
        if let Some(used) = evicted.filter(|it| Arc::strong_count(it) > 1) {
            if self.evicted.len() == self.evicted.capacity() {
                self.evicted.retain(is_open);
            }
            self.evicted.push(Arc::downgrade(used));
        }
    }

    /// Empties the slot of a file in the cache, unless another file took the slot.
    fn empty_slot(&mut self, cached: &CachedFile) -> Option<Arc<File>> {
        // Comparing addresses is safe. The weak reference keeps the allocation alive, so no other
        // file can get the same address.
        let is_it = |file: &mut Arc<File>| Arc::as_ptr(file) == cached.file.as_ptr();
        let file = self.files.get_mut(cached.slot)?.take_if(is_it)?;
        self.free.push(cached.slot);
        Some(file)
    }
}

fn is_open(file: &Weak<File>) -> bool {
    file.strong_count() > 0
}

/// A file that is opened when needed. Dropping this value closes it.
#[derive(Debug)]
pub(crate) struct LazyFile {
    cache: Arc<FileCache>,
    /// Held during a system call that uses the path, so that no rename can come in between. Such a
    /// call can hang on a bad disk, so it must not hold `state`, which readers of the open file
    /// need.
    path_in_use: Mutex<()>,
    state: Mutex<FileState>,
}

#[derive(Debug)]
struct FileState {
    path: PathBuf,
    /// The open file, if it is pinned for writing.
    pinned: Option<Arc<File>>,
    /// The slot that the file was last put into. Another file may have taken it since.
    cached: Option<CachedFile>,
}

impl FileState {
    fn readable(&self) -> Option<Arc<File>> {
        self.pinned
            .clone()
            .or_else(|| self.cached.as_ref()?.file.upgrade())
    }

    fn writable(&self) -> Option<Arc<File>> {
        let written = self.cached.as_ref().filter(|it| it.is_written);
        self.pinned.clone().or_else(|| written?.file.upgrade())
    }
}

impl LazyFile {
    /// Refers to the file at `path` without opening it.
    pub(crate) fn new(cache: &Arc<FileCache>, path: PathBuf) -> Self {
        Self {
            cache: Arc::clone(cache),
            path_in_use: Mutex::default(),
            state: Mutex::new(FileState {
                path,
                pinned: None,
                cached: None,
            }),
        }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.state.lock().path.clone()
    }

    /// Returns the path, with a guard that keeps the file from being renamed.
    fn lock_path(&self) -> (MutexGuard<'_, ()>, PathBuf) {
        (self.path_in_use.lock(), self.path())
    }

    pub(crate) fn open_for_reading(&self) -> Result<Arc<File>, Fault> {
        if let Some(file) = self.state.lock().readable() {
            return Ok(file);
        }

        // `open` has no non-blocking form. The caller repeats its read on a thread that may wait.
        if !disk::may_block() {
            return Err(io::Error::from(io::ErrorKind::WouldBlock)).with_path(&self.path());
        }
        let (_in_use, path) = self.lock_path();

        // Another thread may have opened the file while this one waited for the lock of the path.
        if let Some(file) = self.state.lock().readable() {
            return Ok(file);
        }
        let file = Arc::new(
            self.cache
                .disk
                .open(&path, OpenMode::Read)
                .with_path(&path)?,
        );
        let cached = self.cache.insert(Arc::clone(&file));
        self.state.lock().cached = Some(cached);
        Ok(file)
    }

    /// Opens the file for a response. Fails with `EMFILE` if the file got one of the last
    /// descriptors of the process. The quorum needs those, and a response keeps its file open until
    /// the client has read it.
    pub(crate) fn open_for_response(&self) -> Result<Arc<File>, Fault> {
        let file = self.open_for_reading()?;
        if Shortage::shown_by(&file) < Shortage::Critical {
            return Ok(file);
        }
        self.close();
        Err(io::Error::from_raw_os_error(libc::EMFILE)).with_path(&self.path())
    }

    /// Whether a response that has records already may add this file, which it keeps open until its
    /// client has read it. The first file of a response is always allowed, so that a client that
    /// has stopped reading cannot keep others from their records.
    pub(crate) fn may_join_response(&self) -> bool {
        let state = self.state.lock();
        state.pinned.is_some()
            || state.cached.as_ref().is_some_and(|it| is_open(&it.file))
            || !self.cache.has_too_many_evicted()
    }

    /// Opens or creates the file for writing. It stays open until it is released, unless too many
    /// others do.
    pub(crate) fn open_for_writing(&self) -> Result<Arc<File>, Fault> {
        if let Some(file) = self.state.lock().writable() {
            return Ok(file);
        }
        let (_in_use, path) = self.lock_path();
        let file = Arc::new(
            self.cache
                .disk
                .open(&path, OpenMode::Write)
                .with_path(&path)?,
        );
        let mut state = self.state.lock();
        self.close_in(&mut state);

        // A reserved descriptor is never pinned. It has to return to the reserve soon, and only
        // files in slots are closed to make room.
        if Shortage::shown_by(&file) == Shortage::None && self.cache.try_pin() {
            state.pinned = Some(Arc::clone(&file));
        } else {
            state.cached = Some(CachedFile {
                is_written: true,
                ..self.cache.insert(Arc::clone(&file))
            });
        }
        Ok(file)
    }

    /// Ends writing: the cache may close the file once no reader uses it.
    pub(crate) fn release(&self) {
        let mut state = self.state.lock();
        if let Some(file) = self.unpin(&mut state) {
            state.cached = Some(self.cache.insert(file));
        } else if let Some(cached) = &mut state.cached {
            cached.is_written = false;
        }
    }

    fn unpin(&self, state: &mut FileState) -> Option<Arc<File>> {
        let file = state.pinned.take()?;
        self.cache.pinned_count.fetch_sub(1, Ordering::Relaxed);
        Some(file)
    }

    /// Closes the file. Current readers keep it open, and the next read opens it again.
    pub(crate) fn close(&self) {
        self.close_in(&mut self.state.lock());
    }

    fn close_in(&self, state: &mut FileState) {
        drop(self.unpin(state));
        if let Some(cached) = state.cached.take() {
            self.cache.evict(&cached);
        }
    }

    /// Closes and deletes the file. A missing file is ignored.
    pub(crate) fn close_and_delete(&self) -> Result<(), Fault> {
        let (_in_use, path) = self.lock_path();
        self.close();
        ignore_missing(self.cache.disk.remove_file(&path)).with_path(&path)
    }

    /// Renames the file. If it does not exist, only the stored path changes, so that a later write
    /// creates it under the new name. Readers are not affected.
    pub(crate) fn rename_if_exists(&self, new_path: PathBuf) -> Result<(), Fault> {
        self.rename_with(new_path, Disk::rename)
    }

    /// The same for a file that is no longer needed, which works on a full disk too.
    pub(crate) fn rename_for_deletion(&self, new_path: PathBuf) -> Result<(), Fault> {
        self.rename_with(new_path, Disk::rename_or_remove)
    }

    fn rename_with(
        &self,
        new_path: PathBuf,
        rename: fn(Disk, &Path, &Path) -> io::Result<()>,
    ) -> Result<(), Fault> {
        let (_in_use, path) = self.lock_path();
        if self.cache.disk.exists(&path) {
            rename(self.cache.disk, &path, &new_path).with_path(&path)?;
        }
        self.state.lock().path = new_path;
        Ok(())
    }

    /// Updates the path after the directory of the file was renamed to `dir`.
    pub(crate) fn set_dir(&self, dir: &Path) {
        let _in_use = self.path_in_use.lock();
        let mut state = self.state.lock();
        if let Some(name) = state.path.file_name() {
            state.path = dir.join(name);
        }
    }

    /// The length of the file in bytes, or `None` if it is missing. Does not open the file.
    pub(crate) fn len(&self) -> Result<Option<u64>, Fault> {
        let (_in_use, path) = self.lock_path();
        let pinned = self.state.lock().pinned.clone();
        let len = match pinned {
            Some(file) => file.len().map(Some),
            None => self.cache.disk.file_len(&path),
        };
        len.with_path(&path)
    }

    pub(crate) fn exists(&self) -> bool {
        if self.state.lock().pinned.is_some() {
            return true;
        }
        let (_in_use, path) = self.lock_path();
        self.cache.disk.exists(&path)
    }
}

impl Drop for LazyFile {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::testkit::TempDir;

    /// Creates `count` files named `0`, `1` and so on, whose content is their number.
    fn files(cache: &Arc<FileCache>, dir: &TempDir, count: u8) -> Vec<LazyFile> {
        let make = |n: u8| {
            let file = LazyFile::new(cache, dir.path().join(n.to_string()));
            let open = file.open_for_writing().unwrap();
            open.write_all_at(&[n], 0).unwrap();
            file.release();
            file
        };
        (0..count).map(make).collect()
    }

    fn read_content(file: &File) -> u8 {
        let mut byte = [0];
        file.read_exact_at(&mut byte, 0).unwrap();
        byte[0]
    }

    fn open_file_count(cache: &FileCache) -> usize {
        cache.slots.lock().files.iter().flatten().count()
    }

    #[test]
    fn a_deleted_file_stays_open_only_for_its_current_readers() {
        let dir = TempDir::new();
        let cache = FileCache::new(Disk, FileLimits::with_slots(4));
        let [read, unread]: [LazyFile; 2] = files(&cache, &dir, 2).try_into().unwrap();
        let reader = read.open_for_reading().unwrap();
        let weak = [&reader, &unread.open_for_reading().unwrap()].map(Arc::downgrade);
        read.close_and_delete().unwrap();
        unread.close_and_delete().unwrap();
        unread.close_and_delete().unwrap();
        assert!(weak[1].upgrade().is_none());
        assert_eq!(read_content(&reader), 0);
        drop(reader);
        assert!(weak[0].upgrade().is_none());
        assert!(read.open_for_reading().unwrap_err().is_not_found());
    }

    #[test]
    fn writers_and_responses_leave_a_quarter_of_the_descriptors() {
        let dir = TempDir::new();
        let cache = FileCache::new(Disk, FileLimits::within(16));
        let path = |n: u8| dir.path().join(n.to_string());
        let files: Vec<_> = (0..30).map(|n| LazyFile::new(&cache, path(n))).collect();
        let write = |file: &LazyFile| {
            let open = file.open_for_writing().unwrap();
            open.write_all_at(&[7], 0).unwrap();
            Arc::downgrade(&open)
        };
        let written: Vec<_> = files.iter().chain(&files).map(write).collect();
        assert_eq!(written[30..].iter().filter(|it| is_open(it)).count(), 10);
        let allowed = files.iter().filter(|it| it.may_join_response());
        let sent: Vec<_> = allowed.flat_map(LazyFile::open_for_reading).collect();
        assert_eq!(sent.len(), 12);
        assert!(!files[29].may_join_response());
        drop(sent);
        assert!(files[29].may_join_response());
        drop(files);
        assert_eq!(cache.pinned_count.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn dropping_a_lazy_file_closes_it() {
        let dir = TempDir::new();
        let cache = FileCache::new(Disk, FileLimits::with_slots(4));
        let mut owners = files(&cache, &dir, 3);
        let pinned = Arc::downgrade(&owners[0].open_for_writing().unwrap());
        // A file that is open for writing needs no slot.
        assert_eq!(open_file_count(&cache), 2);
        owners.truncate(1);
        assert_eq!(open_file_count(&cache), 0);
        owners.clear();
        assert!(pinned.upgrade().is_none());
    }

    #[test]
    fn the_cache_has_only_as_many_slots_as_files_were_open_at_once() {
        let dir = TempDir::new();
        let cache = FileCache::new(Disk, FileLimits::with_slots(4));
        for _ in 0..5 {
            let owners = files(&cache, &dir, 3);
            assert_eq!(open_file_count(&cache), 3);
            drop(owners);
        }
        let slots = cache.slots.lock();
        assert_eq!((slots.files.len(), slots.free.len()), (3, 3));
    }

    #[test]
    fn dropping_an_evicted_file_does_not_close_the_file_in_its_slot() {
        let dir = TempDir::new();
        let cache = FileCache::new(Disk, FileLimits::with_slots(4));
        let mut owners = files(&cache, &dir, 6);
        let is_open = |file: &LazyFile| {
            let state = file.state.lock();
            state.cached.as_ref().unwrap().file.strong_count() > 0
        };
        let open: Vec<bool> = owners.iter().map(is_open).collect();
        assert_eq!(open, [false, false, true, true, true, true]);
        // The slots of the first two files contain other files now.
        owners.drain(..2);
        assert_eq!(open_file_count(&cache), 4);
        assert!(owners.iter().all(is_open));
        drop(owners.remove(1));
        assert_eq!(read_content(&owners[0].open_for_reading().unwrap()), 2);
        let next = files(&cache, &dir, 1);
        assert!(owners.iter().chain(&next).all(is_open));
    }
}
