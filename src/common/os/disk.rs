//! Files and directories: positioned reads and writes, and the syncs that make changes durable.
//!
//! File data is durable after [`File::sync_data`], a file name after [`Disk::sync_dir`].

use std::cell::Cell;
use std::fs;
use std::io::{self, IoSlice, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use twox_hash::XxHash3_64;

use super::{page_cache, system};
#[cfg(any(test, feature = "sim"))]
use super::{sim, sim_disk};
use barnabas_base::LockId;

/// The number of bytes that one call of [`with_nonblocking_reads`] may read.
const NONBLOCKING_READ_BYTES: usize = 128 << 10;

static SKIPS_SYNCS: AtomicBool = AtomicBool::new(false);
/// The number of calls of `File::set_len` in this process (see `truncation_count`).
static TRUNCATIONS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// How many bytes this thread may still read from the page cache; `None` if it may wait for the
    /// disk.
    static NONBLOCKING_BYTES_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Makes all later syncs of this process return without doing anything. This is only safe for data
/// that is discarded when the process ends.
pub fn skip_all_syncs() {
    SKIPS_SYNCS.store(true, Ordering::Relaxed);
}

pub(super) fn skips_syncs() -> bool {
    SKIPS_SYNCS.load(Ordering::Relaxed)
}

/// How often this process has set the length of a file. As long as this number stays the same, no
/// file was truncated, so a cached copy of a part of a segment is still valid.
#[inline]
pub fn truncation_count() -> u64 {
    with_truncations(|count| count.load(Ordering::SeqCst))
}

/// Passes the counter of truncations to `access`. A simulation has a counter of its own.
#[inline]
fn with_truncations(access: impl FnOnce(&AtomicU64) -> u64) -> u64 {
    // The simulations on other threads must not change the course of this one.
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        thread_local!(static OF_SIMULATION: AtomicU64 = const { AtomicU64::new(0) });
        return OF_SIMULATION.with(access);
    }
    access(&TRUNCATIONS)
}

/// Runs `work`, which must only read files, without waiting for the disk. A read fails with
/// `WouldBlock` if its data is not in the page cache, or if the work has read too much in total.
/// The caller can then repeat the work on another thread.
pub fn with_nonblocking_reads<T>(work: impl FnOnce() -> T) -> T {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            NONBLOCKING_BYTES_LEFT.set(None);
        }
    }
    let _reset = Reset;
    NONBLOCKING_BYTES_LEFT.set(Some(NONBLOCKING_READ_BYTES));
    work()
}

/// False during [`with_nonblocking_reads`].
#[inline]
pub fn may_block() -> bool {
    NONBLOCKING_BYTES_LEFT.get().is_none()
}

/// Access to the file system of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk;

/// An open file. Every read and write states its position, so several threads can share a handle.
#[derive(Debug)]
pub struct File(fs::File);

/// How [`Disk::open`] opens a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading.
    Read,
    /// Opens a file for reading and writing, and creates a missing file.
    Write,
    /// Creates a file for reading and writing; fails if the file exists.
    New,
}

/// Changes whenever a file is written or replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileVersion {
    modified_secs: i64,
    modified_nanos: i64,
    len: u64,
    device: u64,
    inode: u64,
}

/// A file or subdirectory in the listing of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
}

/// An exclusive lock on a file, held until dropped.
#[derive(Debug)]
pub struct FileLock {
    _flock: nix::fcntl::Flock<fs::File>,
}

/// The space of a file system in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub total: u64,
    pub usable: u64,
}

impl Disk {
    pub fn open(self, path: &Path, mode: OpenMode) -> io::Result<File> {
        if !may_block() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let mut options = fs::OpenOptions::new();
        options.read(true).write(mode != OpenMode::Read);
        options
            .create(mode == OpenMode::Write)
            .create_new(mode == OpenMode::New)
            .mode(0o644);
        #[cfg(any(test, feature = "sim"))]
        let is_new = mode != OpenMode::Read && is_simulated() && !path.exists();
        #[cfg(any(test, feature = "sim"))]
        if is_new {
            sim::hooks::before_disk_change()?;
            sim_disk::before_create_file(path)?;
        }
        #[cfg(any(test, feature = "sim"))]
        sim_disk::before_open(path)?;
        let file = options.open(path)?;
        #[cfg(any(test, feature = "sim"))]
        if is_new {
            sim_disk::record_create(path, &file);
        }
        Ok(File(file))
    }

    /// Reads a whole file into memory.
    pub fn read(self, path: &Path) -> io::Result<Vec<u8>> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::count_read(|| fs::metadata(path).map_or(0, |meta| meta.len()));
        #[cfg(any(test, feature = "sim"))]
        sim_disk::before_open(path)?;
        fs::read(path)
    }

    /// Reads a regular file of at most `max_bytes`. A path that clients choose can also lead to a
    /// device or a pipe, which has no end or makes the reader wait.
    pub fn read_small(self, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
        let mut options = fs::OpenOptions::new();
        let file = options
            .read(true)
            .custom_flags(libc::O_NONBLOCK)
            .open(path)?;
        if !file.metadata()?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        let mut content = Vec::new();
        file.take(max_bytes + 1).read_to_end(&mut content)?;
        if u64::try_from(content.len()).is_ok_and(|len| len > max_bytes) {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(content)
    }

    /// Creates a directory and its missing parents, and makes the name of the directory durable.
    pub fn create_dir_all(self, path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return Ok(());
        }
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::before_disk_write()?;
        fs::create_dir_all(path)?;
        #[cfg(any(test, feature = "sim"))]
        sim_disk::record_create_dir(path);
        match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => self.sync_dir(parent),
            _ => Ok(()),
        }
    }

    /// Creates a directory. Its name is durable after [`Disk::sync_dir`] of the parent directory.
    pub fn create_dir(self, path: &Path) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::before_disk_write()?;
        #[cfg(any(test, feature = "sim"))]
        sim_disk::before_create_dir(path)?;
        fs::create_dir(path)?;
        #[cfg(any(test, feature = "sim"))]
        sim_disk::record_create_dir(path);
        Ok(())
    }

    /// Creates a directory that other users cannot enter; fails if the name exists.
    pub fn create_private_dir(self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().mode(0o700).create(path)
    }

    /// The id of the user who owns a file. A symbolic link is not followed.
    pub fn owner(self, path: &Path) -> io::Result<u32> {
        Ok(fs::symlink_metadata(path)?.uid())
    }

    /// Lists a directory, sorted by name. Names that are not valid UTF-8 are left out.
    pub fn list(self, path: &Path) -> io::Result<Vec<DirEntry>> {
        #[cfg(any(test, feature = "sim"))]
        sim_disk::before_open(path)?;
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(DirEntry {
                    name,
                    is_dir: entry.file_type()?.is_dir(),
                });
            }
        }
        entries.sort();
        Ok(entries)
    }

    /// Renames a file, replacing an existing one; the name is durable after [`Disk::sync_dir`].
    pub fn rename(self, from: &Path, to: &Path) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::before_disk_change()?;
        fs::rename(from, to)?;
        #[cfg(any(test, feature = "sim"))]
        sim_disk::record_rename(from, to);
        Ok(())
    }

    /// Renames a file or directory that will be deleted later. A longer name may need another
    /// block, so on a full disk it is deleted at once instead.
    pub fn rename_or_remove(self, from: &Path, to: &Path) -> io::Result<()> {
        match self.rename(from, to) {
            Err(error) if is_full(&error) && from.is_dir() => {
                // The listing is sorted, so the segments of a log are removed before
                // `partition.metadata`. A crash in between cannot leave records without their topic
                // id.
                for file in self.list(from)?.iter().filter(|it| !it.is_dir) {
                    self.remove_file(&from.join(&file.name))?;
                }
                self.remove_dir_all(from)
            }
            Err(error) if is_full(&error) => self.remove_file(from),
            renamed => renamed,
        }
    }

    pub fn remove_file(self, path: &Path) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::before_disk_change()?;
        fs::remove_file(path)?;
        #[cfg(any(test, feature = "sim"))]
        sim_disk::record_remove(path);
        Ok(())
    }

    /// Removes a directory and everything in it.
    pub fn remove_dir_all(self, path: &Path) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::before_disk_change()?;
        #[cfg(any(test, feature = "sim"))]
        sim_disk::before_open(path)?;
        fs::remove_dir_all(path)?;
        #[cfg(any(test, feature = "sim"))]
        sim_disk::record_remove(path);
        Ok(())
    }

    /// The absolute form of a path, without any access to the disk.
    pub fn absolute(self, path: &Path) -> PathBuf {
        std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
    }

    /// The absolute form of a path, with all symbolic links resolved.
    pub fn canonical(self, path: &Path) -> io::Result<PathBuf> {
        path.canonicalize()
    }

    /// Whether a file or directory exists at `path`.
    pub fn exists(self, path: &Path) -> bool {
        path.exists()
    }

    /// Whether a file or directory exists that the user of this process may not change.
    pub fn is_write_protected(self, path: &Path) -> bool {
        use nix::unistd::{AccessFlags, access};
        access(path, AccessFlags::W_OK).is_err_and(|why| why != nix::errno::Errno::ENOENT)
    }

    /// The length of a file in bytes; `None` if the file does not exist.
    pub fn file_len(self, path: &Path) -> io::Result<Option<u64>> {
        match fs::metadata(path) {
            Ok(meta) => Ok(Some(meta.len())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// What changes when a file is written or replaced, also through a symbolic link.
    pub fn file_version(self, path: &Path) -> io::Result<FileVersion> {
        let meta = fs::metadata(path)?;
        Ok(FileVersion {
            modified_secs: meta.mtime(),
            modified_nanos: meta.mtime_nsec(),
            len: meta.len(),
            device: meta.dev(),
            inode: meta.ino(),
        })
    }

    /// Makes the names of the files in a directory durable.
    pub fn sync_dir(self, path: &Path) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::before_disk_change()?;
        #[cfg(any(test, feature = "sim"))]
        if sim_disk::record_dir_sync(path)? {
            return Ok(());
        }
        if skips_syncs() {
            return Ok(());
        }
        let dir = fs::OpenOptions::new().read(true).open(path)?;
        dir.sync_all().map_err(sync_error)
    }

    /// Replaces a small file atomically and durably, by renaming a synced temporary file.
    pub fn write_atomically(self, path: &Path, content: &[u8]) -> io::Result<()> {
        let tmp = with_suffix(path, ".tmp");
        self.overwrite(&tmp, content)?.sync_data()?;
        self.rename(&tmp, path)?;
        match path.parent() {
            Some(parent) => self.sync_dir(parent),
            None => Ok(()),
        }
    }

    /// Replaces a small file without any sync: after a crash of the machine the old file, the new
    /// file or an empty file remains. Suitable for data that can be computed again.
    pub fn replace_without_sync(self, path: &Path, content: &[u8]) -> io::Result<()> {
        let tmp = with_suffix(path, ".tmp");
        self.overwrite(&tmp, content)?;
        self.rename(&tmp, path)
    }

    /// Overwrites a small file in place without a sync: a crash may leave the file empty. Suitable
    /// for data that nothing depends on until a later sync.
    pub fn overwrite_without_sync(self, path: &Path, content: &[u8]) -> io::Result<()> {
        self.overwrite(path, content).map(|_| ())
    }

    fn overwrite(self, path: &Path, content: &[u8]) -> io::Result<File> {
        let file = self.open(path, OpenMode::Write)?;

        // An empty file is not truncated. ext4 starts to write out a truncated file when it is
        // closed, which would double the cost of each new file.
        if file.len()? > 0 {
            file.set_len(0)?;
        }
        file.write_all_at(content, 0)?;
        Ok(file)
    }

    /// Removes all write permissions of a file (mode 0400).
    pub fn make_read_only(self, path: &Path) -> io::Result<()> {
        fs::set_permissions(path, fs::Permissions::from_mode(0o400))
    }

    /// Locks a file exclusively, creating it if missing; fails if another process holds the lock.
    pub fn lock(self, path: &Path) -> io::Result<FileLock> {
        Self::lock_open(self.open(path, OpenMode::Write)?.0)
    }

    /// Like [`Self::lock`], but fails if the file is missing.
    pub fn lock_existing(self, path: &Path) -> io::Result<FileLock> {
        Self::lock_open(self.open(path, OpenMode::Read)?.0)
    }

    fn lock_open(file: fs::File) -> io::Result<FileLock> {
        let mode = nix::fcntl::FlockArg::LockExclusiveNonblock;
        // The files of a simulated process may stay open after its crash.
        #[cfg(any(test, feature = "sim"))]
        let mode = if sim::is_active() {
            nix::fcntl::FlockArg::LockSharedNonblock
        } else {
            mode
        };
        nix::fcntl::Flock::lock(file, mode)
            .map(|flock| FileLock { _flock: flock })
            .map_err(|(_, errno)| errno.into())
    }

    /// A number that a file keeps through renames and restarts of its machine, and that no copy of
    /// the file has. Only a snapshot of its whole file system repeats it.
    pub fn file_identity(self, path: &Path) -> io::Result<u64> {
        // The numbers of inodes differ between two runs of a simulation.
        #[cfg(any(test, feature = "sim"))]
        if is_simulated() {
            return Ok(0);
        }
        let meta = fs::metadata(path)?;

        // The inode alone is not enough, because new file systems give out the same numbers. The
        // time of creation is added where the file system records it.
        let created = meta.created().ok();
        let created = created.and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        let text = format!("{} {}", meta.ino(), created.unwrap_or_default().as_nanos());
        Ok(XxHash3_64::oneshot(text.as_bytes()))
    }

    /// The id of the lock on a file; `None` if the system does not identify its boot. A file that
    /// replaces a locked one has another id, since the holder keeps the inode of the first in use.
    pub fn lock_id(self, path: &Path) -> Option<LockId> {
        let hash = |text: String| LockId(XxHash3_64::oneshot(text.as_bytes()).cast_signed());
        // The numbers of inodes differ between two runs of a simulation.
        #[cfg(any(test, feature = "sim"))]
        if let Some(boot) = sim::hooks::boot_id() {
            let dir = path.parent()?.file_name()?;
            return Some(hash(format!("{boot} {}", dir.display())));
        }
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
        let boot = boot.filter(|id| !id.trim().is_empty())?;
        let meta = fs::metadata(path).ok()?;
        Some(hash(format!("{boot} {} {}", meta.dev(), meta.ino())))
    }

    /// The space of the file system that contains `path`.
    pub fn space(self, path: &Path) -> io::Result<DiskSpace> {
        let stat = nix::sys::statvfs::statvfs(path)?;
        // The numbers of blocks have 32 bits on macOS.
        fn bytes(blocks: impl Into<u64>, unit: u64) -> u64 {
            blocks.into().saturating_mul(unit)
        }
        let unit = stat.fragment_size();
        Ok(DiskSpace {
            total: bytes(stat.blocks(), unit),
            usable: bytes(stat.blocks_available(), unit),
        })
    }
}

impl File {
    /// Whether this directory has an entry, wherever it was moved since it was opened.
    pub fn has_entry(&self, name: &std::ffi::OsStr) -> bool {
        nix::sys::stat::fstatat(self, name, nix::fcntl::AtFlags::empty()).is_ok()
    }

    /// Reads until `buffer` is full or the file ends; returns the number of bytes read.
    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        if !may_block() {
            return self.read_exact_at(buffer, position).map(|()| buffer.len());
        }
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::count_read(|| buffer.len() as u64);
        let mut done = 0;
        while done < buffer.len() {
            match self.0.read_at(&mut buffer[done..], position + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    /// Fills `buffer` from `position`; fails if the file ends before the buffer is full.
    pub fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::count_read(|| buffer.len() as u64);
        if let Some(left) = NONBLOCKING_BYTES_LEFT.get() {
            let left = left.checked_sub(buffer.len());
            let left = left.filter(|_| page_cache::read_if_cached(self, position, buffer));
            NONBLOCKING_BYTES_LEFT.set(Some(left.ok_or(io::ErrorKind::WouldBlock)?));
            return Ok(());
        }
        self.0.read_exact_at(buffer, position)
    }

    /// Writes all of `content` at `position`.
    pub fn write_all_at(&self, content: &[u8], position: u64) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        {
            sim::hooks::before_disk_write()?;
            let done = sim_disk::record_write(&self.0, position, content)?;
            if done < content.len() {
                self.0.write_all_at(&content[..done], position)?;
                return Err(io::ErrorKind::StorageFull.into());
            }
        }
        self.0.write_all_at(content, position)
    }

    /// Writes several slices one after another from `position` on, usually in one system call.
    pub fn write_vectored_at(&self, slices: &[&[u8]], mut position: u64) -> io::Result<()> {
        // Up to this many slices need no allocation.
        const FEW: usize = 4;
        #[cfg(any(test, feature = "sim"))]
        if is_simulated() {
            sim::hooks::before_disk_write()?;
            let whole = slices.concat();
            let done = sim_disk::record_write(&self.0, position, &whole)?;
            if done < whole.len() {
                self.0.write_all_at(&whole[..done], position)?;
                return Err(io::ErrorKind::StorageFull.into());
            }
        }
        let mut few = [IoSlice::new(&[]); FEW];
        let mut many = Vec::new();
        let mut rest = if slices.len() <= FEW {
            &mut few[..slices.len()]
        } else {
            many.resize(slices.len(), IoSlice::new(&[]));
            &mut many[..]
        };
        for (slice, piece) in rest.iter_mut().zip(slices) {
            *slice = IoSlice::new(piece);
        }
        // This drops leading empty slices. If all are empty, nothing is left to write, and a result
        // of 0 bytes is not mistaken for an error.
        IoSlice::advance_slices(&mut rest, 0);
        while !rest.is_empty() {
            let offset = position.try_into();
            let offset = offset.map_err(|_| io::ErrorKind::FileTooLarge)?;
            match nix::sys::uio::pwritev(&self.0, rest, offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    position += count as u64;
                    IoSlice::advance_slices(&mut rest, count);
                }
                Err(nix::errno::Errno::EINTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    /// Truncates or extends the file to `len` bytes.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::before_disk_change()?;
        #[cfg(any(test, feature = "sim"))]
        sim_disk::record_set_len(&self.0, len);
        let result = self.0.set_len(len);
        with_truncations(|count| count.fetch_add(1, Ordering::SeqCst));
        result
    }

    /// The length of the file in bytes.
    pub fn len(&self) -> io::Result<u64> {
        self.0.metadata().map(|meta| meta.len())
    }

    /// The time of the last write to the file, in milliseconds since 1970.
    pub fn modified_ms(&self) -> io::Result<i64> {
        // File times are not simulated.
        #[cfg(any(test, feature = "sim"))]
        if let Some(now_ms) = sim::hooks::wall_ms() {
            return Ok(now_ms);
        }
        let since = self.0.metadata()?.modified()?.duration_since(UNIX_EPOCH);
        let since = since.unwrap_or_default().as_millis();
        Ok(since.try_into().unwrap_or(i64::MAX))
    }

    /// Sets the modification time of the file, in milliseconds since 1970.
    pub fn set_modified_ms(&self, at_ms: i64) -> io::Result<()> {
        let since = Duration::from_millis(u64::try_from(at_ms).unwrap_or(0));
        self.0.set_modified(UNIX_EPOCH + since)
    }

    /// Makes the data and the length of the file durable. After a failed sync the data may be lost.
    pub fn sync_data(&self) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::before_disk_change()?;
        #[cfg(any(test, feature = "sim"))]
        if sim_disk::record_sync(&self.0)? {
            return Ok(());
        }
        if skips_syncs() {
            return Ok(());
        }
        self.0.sync_data().map_err(|error| {
            // The kernel keeps the pages that it could not write in its cache, and never tries to
            // write them again. They are evicted here, because the next process would read them as
            // if they were stored, and append behind a hole.
            system::evict(self);
            sync_error(error)
        })
    }

    /// Asks the kernel to begin writing the dirty pages among the first `len` bytes. This makes
    /// nothing durable, and leaves any error to the next [`Self::sync_data`].
    pub fn start_writing(&self, len: u64) {
        if len > 0 && !skips_syncs() {
            system::start_writing(self, len);
        }
    }

    /// Unlike a drop, reports the failure of a file system that stores a file only when it is
    /// closed.
    pub fn close(self) -> io::Result<()> {
        Ok(nix::unistd::close(self.0)?)
    }
}

/// Whether an operation has failed for lack of space.
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Hides the kind of the error, because every failed sync is final: the written data may be lost,
/// and a second sync that succeeds does not bring it back.
fn sync_error(error: io::Error) -> io::Error {
    io::Error::other(format!("a sync failed: {error}"))
}

impl AsFd for File {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// The path with `suffix` appended to its file name.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Whether a simulation or a recording of disk operations is running. The broker that the protocol
/// tests start is built with the hooks for these too, but must not pay for them with a system call
/// or a copy.
#[cfg(any(test, feature = "sim"))]
fn is_simulated() -> bool {
    sim::is_active() || sim_disk::is_recording()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::TempDir;

    #[test]
    fn nonblocking_reads_open_no_file_and_read_only_cached_bytes() {
        let dir = TempDir::new();
        let path = dir.path().join("f");
        let file = Disk.open(&path, OpenMode::New).unwrap();
        file.write_all_at(&vec![7; 2 * NONBLOCKING_READ_BYTES], 0)
            .unwrap();
        let would_block = |error: io::Result<()>| {
            error.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        };
        let read = |len: usize| file.read_exact_at(&mut vec![0; len], 0);
        with_nonblocking_reads(|| {
            assert!(would_block(Disk.open(&path, OpenMode::Read).map(|_| ())));
            // Some file systems cannot read from the page cache alone.
            if read(NONBLOCKING_READ_BYTES - 10).is_ok() {
                assert!(read(10).is_ok());
            }
            assert!(would_block(read(11)));
        });
        assert!(
            read(NONBLOCKING_READ_BYTES + 1).is_ok() && Disk.open(&path, OpenMode::Read).is_ok()
        );
    }

    #[test]
    fn several_slices_are_written_one_after_another() {
        let dir = TempDir::new();
        let file = Disk.open(&dir.path().join("f"), OpenMode::New).unwrap();
        file.write_vectored_at(&[b"ab", b"", b"cde"], 1).unwrap();
        let mut read = [0; 8];
        assert_eq!(file.read_at(&mut read, 0).unwrap(), 6);
        assert_eq!(&read[..6], b"\0abcde");
        file.write_vectored_at(&[b"", b""], 3).unwrap();
        assert_eq!(file.len().unwrap(), 6);
    }

    #[test]
    fn a_file_is_locked_by_one_holder_only() {
        let dir = TempDir::new();
        let path = dir.path().join(".lock");
        let lock = Disk.lock(&path).unwrap();
        assert!(Disk.lock(&path).is_err());
        drop(lock);
        Disk.lock(&path).unwrap();
    }

    #[test]
    fn a_small_file_is_replaced_whole() {
        let dir = TempDir::new();
        let path = dir.path().join("c");
        Disk.write_atomically(&path, b"a longer text").unwrap();
        Disk.write_atomically(&path, b"short").unwrap();
        assert_eq!(Disk.read(&path).unwrap(), b"short");
        assert_eq!(Disk.list(dir.path()).unwrap().len(), 1);
    }
}
