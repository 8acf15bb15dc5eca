//! One sync of a whole file system (`syncfs`) in place of thousands of syncs of files in it.
//!
//! It is offered only where it guarantees as much as these syncs, and used only while it is
//! cheaper: it also writes the data of all other users of the file system.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::{disk, system};
#[cfg(any(test, feature = "sim"))]
use super::{sim, sim_disk};

/// With fewer directories than this, each syncs its own files.
const DIRS_MIN: usize = 32;
/// The bytes that a disk writes in less time than the syncs of one directory and its files take.
const DIRTY_BYTES_PER_DIR: u64 = 256 << 10;

/// The file system that contains a directory.
#[derive(Debug)]
pub struct FileSystem {
    path: PathBuf,
    /// `syncfs` reports the failed writes since its descriptor was opened, even if another process
    /// has seen them. So the descriptor must be older than the writes.
    dir: fs::File,
    device: u64,
    /// Whether a sync has failed. The kernel reports a failure only once, so later syncs prove
    /// nothing. The lock is held during a sync, so that no other one can succeed before the failure
    /// is recorded.
    has_failed: Mutex<bool>,
}

impl FileSystem {
    /// Returns `None` unless `syncfs` is known to be reliable for this directory. Must precede the
    /// writes that [`FileSystem::sync`] is to cover.
    pub fn open(path: &Path) -> Option<Self> {
        let dir = fs::OpenOptions::new().read(true).open(path).ok()?;
        let device = dir.metadata().ok()?.dev();
        is_reliable(&dir).then(|| Self {
            path: path.to_owned(),
            dir,
            device,
            has_failed: Mutex::new(false),
        })
    }

    /// Whether a file exists, and is on the device of this file system.
    pub fn contains(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|meta| meta.dev() == self.device)
    }

    /// Whether one sync is cheaper than the syncs of this number of directories and their files.
    pub fn is_cheaper_than(&self, dirs: usize) -> bool {
        #[cfg(any(test, feature = "sim"))]
        if sim_disk::is_recording() {
            return dirs > 1;
        }
        let dirty = || dirty_bytes(&fs::read_to_string("/proc/meminfo").ok()?);
        dirs >= DIRS_MIN && dirty().is_some_and(|it| it / DIRTY_BYTES_PER_DIR <= dirs as u64)
    }

    /// Makes all files and names durable. An error may concern any file, also that of another
    /// process. The kernel keeps it for that file too, so the caller then syncs its files one by
    /// one.
    pub fn sync(&self) -> io::Result<()> {
        let mut has_failed = self.has_failed.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier sync has failed"));
        }
        self.sync_once().inspect_err(|_| *has_failed = true)
    }

    fn sync_once(&self) -> io::Result<()> {
        #[cfg(any(test, feature = "sim"))]
        sim::hooks::before_disk_change()?;
        #[cfg(any(test, feature = "sim"))]
        if sim_disk::record_tree_sync(&self.path)? {
            return Ok(());
        }
        if disk::skips_syncs() {
            return Ok(());
        }
        system::sync_file_system(&self.dir)?;
        // Without a journal, ext4 writes the last inodes after it has flushed the cache of the
        // disk.
        self.dir.sync_all()
    }

    /// The directory by which the file system was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Whether a sync of the file system of this directory guarantees as much as a sync of each file.
fn is_reliable(dir: &fs::File) -> bool {
    #[cfg(any(test, feature = "sim"))]
    if sim_disk::is_recording() {
        return true;
    }
    system::can_sync_file_system(dir)
}

/// The data of the whole machine that is not on a disk yet.
fn dirty_bytes(meminfo: &str) -> Option<u64> {
    let kib = |name: &str| {
        let rest = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse::<u64>().ok()
    };
    kib("Dirty:")?
        .checked_add(kib("Writeback:")?)?
        .checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dirty_data_includes_what_is_being_written() {
        let meminfo = "MemFree:  9 kB\nDirty:   12 kB\nWritebackTmp: 7 kB\nWriteback:  3 kB\n";
        assert_eq!(dirty_bytes(meminfo), Some(15 << 10));
        assert_eq!(dirty_bytes("Dirty: 12 kB\n"), None);
    }
}
