//! `quorum-reserve`: disk space for the metadata log on a disk that records have filled.
//!
//! A start, an election, a lower retention and the deletion of a topic all write metadata, so a node
//! could not leave a full disk without it. The file has no content, and its size is its only state.

use std::io;
use std::path::Path;

use barnabas_os::allocation;
use barnabas_os::disk::{Disk, is_full};

pub(crate) const FILE: &str = "quorum-reserve";

const BYTES: u64 = 8 << 20;
/// On tmpfs the reserve takes memory, and the time to allocate each page.
const BYTES_IN_MEMORY: u64 = 512 << 10;
/// The reserve takes at most one of this many parts of a file system.
const PARTS: u64 = 16;
const STEP_BYTES_MIN: u64 = 4 << 10;
const STEP_BYTES_MAX: u64 = 256 << 10;

/// Repeats a write to `path` while it lacks space and the reserve beside that file has some. The
/// reserve shrinks in small steps, because producers take whatever the write leaves.
pub(crate) fn with_reserve<T>(
    path: &Path,
    mut write: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let mut step = STEP_BYTES_MIN;
    loop {
        match write() {
            Err(error) if is_full(&error) && release(&path.with_file_name(FILE), step) => {
                step = STEP_BYTES_MAX.min(2 * step);
            }
            result => return result,
        }
    }
}

/// Returns whether any space was freed.
fn release(reserve: &Path, bytes: u64) -> bool {
    let held = allocation::allocated_bytes(reserve);
    held > 0 && allocation::shrink(reserve, held.saturating_sub(bytes)).is_ok()
}

/// Creates the reserve in `dir` or brings it back to its size, with at most half of the free space.
pub(crate) fn refill(disk: Disk, dir: &Path) {
    if !allocation::is_useful() {
        return;
    }
    let path = dir.join(FILE);
    let held = allocation::allocated_bytes(&path);
    if held < BYTES
        && let Ok(space) = disk.space(dir)
    {
        let size = match allocation::is_in_memory(dir) {
            true => BYTES_IN_MEMORY,
            false => BYTES,
        };
        let wanted = size.min(space.total / PARTS).min(held + space.usable / 2);
        if wanted >= held + STEP_BYTES_MIN {
            // The log works without a reserve, and its next append tries again.
            let _ = allocation::allocate(&path, wanted - wanted % STEP_BYTES_MIN);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_write_takes_only_what_it_lacks_and_fails_once_the_reserve_is_empty() {
        let dir = TempDir::new();
        let held = || allocation::allocated_bytes(&dir.path().join(FILE));
        let write = |kind: io::ErrorKind, failures: usize| {
            let mut errors = std::iter::repeat_n(kind, failures);
            let attempt = || errors.next().map_or(Ok(()), |it| Err(it.into()));
            with_reserve(&dir.path().join("log"), attempt).is_ok()
        };
        refill(Disk, dir.path());
        let whole = held();
        assert!(!write(io::ErrorKind::Other, 1));
        assert!(write(io::ErrorKind::StorageFull, 1));
        assert_eq!(held(), whole - STEP_BYTES_MIN);
        assert!(!write(io::ErrorKind::StorageFull, usize::MAX));
        assert_eq!(held(), 0);
        refill(Disk, dir.path());
        assert_eq!(held(), whole);
    }
}
