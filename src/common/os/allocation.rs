//! Files that only hold disk space. Their blocks are allocated, and have no content.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::disk::{self, Disk, OpenMode};
use super::system;
#[cfg(any(test, feature = "sim"))]
use super::{sim, sim_disk};

/// Whether reserving space makes sense: the disk is real, and its data outlasts the process.
pub fn is_useful() -> bool {
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() || sim_disk::is_recording() {
        return false;
    }
    !disk::skips_syncs()
}

/// Whether this directory is on a file system in memory, such as tmpfs.
pub fn is_in_memory(dir: &Path) -> bool {
    system::is_in_memory(dir)
}

/// The space that a file holds. A sparse copy holds less than its length, and a missing file none.
pub fn allocated_bytes(path: &Path) -> u64 {
    // stat(2) counts blocks in units of 512 bytes, whatever the block size of the file system.
    fs::metadata(path).map_or(0, |meta| meta.len().min(meta.blocks() * 512))
}

/// Allocates the first `bytes` of a file, which is created if it is missing.
pub fn allocate(path: &Path, bytes: u64) -> io::Result<()> {
    system::allocate(&Disk.open(path, OpenMode::Write)?, bytes)
}

/// Frees all but the first `bytes` of a file.
pub fn shrink(path: &Path, bytes: u64) -> io::Result<()> {
    let len = bytes.try_into().map_err(|_| io::ErrorKind::FileTooLarge)?;
    Ok(nix::unistd::truncate(path, len)?)
}
