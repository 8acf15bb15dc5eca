//! Reads and checks the page cache, so that async tasks do not wait for the disk.

use std::os::fd::AsFd;

use nix::sys::stat::fstat;

#[cfg(any(test, feature = "sim"))]
use super::sim;
use super::system;

/// The largest distance by which the kernel may have read ahead of a sequential reader: the current
/// window and the next one, if the window is configured to a large size of 8 MiB.
const READ_AHEAD_BYTES: u64 = 16 << 20;

/// Whether every page of the range is in the page cache.
pub fn is_cached(file: &impl AsFd, position: u64, len: usize) -> bool {
    if len == 0 {
        return true;
    }
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        return sim::hooks::is_cached();
    }
    system::is_cached(file, position, len)
}

/// Whether a failure of [`read_if_cached`] shows that the read would wait for the disk.
pub fn can_read_cached() -> bool {
    system::can_read_cached()
}

/// Whether the file is cached well beyond `end`, or does not reach that far.
///
/// Otherwise the data before `end` may be cached only because the kernel reads ahead. Such pages
/// count as cached before they are read, so a send would wait for the disk. A send that reaches the
/// marked page among them also starts the next read, and first waits for free memory.
pub fn is_cached_beyond_read_ahead(file: &impl AsFd, end: u64) -> bool {
    let far = end.saturating_add(READ_AHEAD_BYTES);
    is_cached(file, far, 1) || fstat(file).is_ok_and(|stat| stat.st_size.cast_unsigned() <= far)
}

/// Fills `buffer` if all of the data is in the page cache. Returns whether it was.
pub fn read_if_cached(file: &impl AsFd, position: u64, buffer: &mut [u8]) -> bool {
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        let read = nix::sys::uio::pread(file, buffer, position.cast_signed());
        return sim::hooks::is_cached() && read == Ok(buffer.len());
    }
    system::read_if_cached(file, position, buffer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, OpenMode};
    use crate::testkit::TempDir;

    #[test]
    fn a_range_that_was_just_written_is_cached() {
        let dir = TempDir::new();
        let file = Disk.open(&dir.path().join("f"), OpenMode::New).unwrap();
        file.write_all_at(&[1; 10_000], 0).unwrap();
        let known = is_cached(&file, 5, 9_000);
        // Without support of the kernel the result is `false`.
        assert!(known || !system::can_read_cached());
    }

    #[test]
    fn positions_beyond_the_end_of_a_file_count_as_cached() {
        let dir = TempDir::new();
        let file = Disk.open(&dir.path().join("f"), OpenMode::New).unwrap();
        file.write_all_at(&[1; 10_000], 0).unwrap();
        assert!(is_cached_beyond_read_ahead(&file, 5));
        assert!(is_cached_beyond_read_ahead(&file, 10_000));
        // A distant hole of the file is not in the page cache, unless the check has to read it.
        file.set_len(4 * READ_AHEAD_BYTES).unwrap();
        let is_hole_cached = is_cached(&file, 3 * READ_AHEAD_BYTES, 1);
        assert_eq!(is_cached_beyond_read_ahead(&file, 5), is_hole_cached);
    }
}
