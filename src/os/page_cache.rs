//! Reads and checks the page cache, so that async tasks do not wait for the disk.
//!
//! cachestat(2) counts cached pages exactly (Linux 6.5). Where it is missing or blocked, preadv2(2)
//! with RWF_NOWAIT tests the first, middle and last byte, because cached data is nearly always
//! contiguous. If neither works, all data counts as not cached, and other threads read it.
#![expect(unsafe_code, reason = "system calls that no crate wraps")]

use std::os::fd::{AsFd, AsRawFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::sys::stat::fstat;

#[cfg(any(test, feature = "sim"))]
use super::sim;

/// The system call number of cachestat(2) on every architecture.
const SYS_CACHESTAT: libc::c_long = 451;

/// The largest distance by which the kernel may have read ahead of a sequential reader: the current
/// window and the next one, if the window is configured to a large size of 8 MiB.
const READ_AHEAD_BYTES: u64 = 16 << 20;

/// Whether cachestat(2) works; cleared for good after its first failure.
static HAS_CACHESTAT: AtomicBool = AtomicBool::new(true);
/// Whether preadv2(2) supports RWF_NOWAIT; cleared for good after its first failure.
static HAS_NOWAIT: AtomicBool = AtomicBool::new(true);

#[repr(C)]
struct CachestatRange {
    offset: u64,
    len: u64,
}

#[repr(C)]
#[derive(Default)]
struct Cachestat {
    cached: u64,
    dirty: u64,
    writeback: u64,
    evicted: u64,
    recently_evicted: u64,
}

/// Whether every page of the range is in the page cache.
pub fn is_cached(file: &impl AsFd, position: u64, len: usize) -> bool {
    if len == 0 {
        return true;
    }
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        return sim::hooks::is_cached();
    }
    if HAS_CACHESTAT.load(Ordering::Relaxed) {
        match count_cached_pages(file, position, len as u64) {
            Some(cached) => return cached >= page_count(position, len as u64, page_size()),
            None => HAS_CACHESTAT.store(false, Ordering::Relaxed),
        }
    }
    let last = position + len as u64 - 1;
    [position, position + len as u64 / 2, last]
        .into_iter()
        .all(|at| read_if_cached(file, at, &mut [0]))
}

/// Whether a read that fills `buffer` is known to wait for the disk.
pub fn is_missing(file: &impl AsFd, position: u64, buffer: &mut [u8]) -> bool {
    !read_if_cached(file, position, buffer) && HAS_NOWAIT.load(Ordering::Relaxed)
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

/// Removes the pages of a file from the page cache, except those that are dirty or being sent.
pub(super) fn evict(file: &impl AsFd) {
    // The call fails only for what is not a regular file.
    let _ = posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
}

/// The number of pages that a range of a file touches.
fn page_count(position: u64, len: u64, page_size: u64) -> u64 {
    (position + len).div_ceil(page_size) - position / page_size
}

/// The page size of the kernel: 4 KiB, or 16 or 64 KiB on some arm64 and ppc64 machines.
fn page_size() -> u64 {
    static SIZE: OnceLock<u64> = OnceLock::new();
    *SIZE.get_or_init(|| {
        // SAFETY: sysconf(3) takes a number and accesses no memory of this process.
        let size = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
        u64::try_from(size)
            .ok()
            .filter(|size| *size > 0)
            .unwrap_or(4096)
    })
}

fn count_cached_pages(file: &impl AsFd, position: u64, len: u64) -> Option<u64> {
    let range = CachestatRange {
        offset: position,
        len,
    };
    let mut stat = Cachestat::default();
    // SAFETY: the descriptor stays open during the call. `range` and `stat` are live and have the
    // layout of struct cachestat_range and struct cachestat (linux/mman.h); the kernel only reads
    // the first and only writes the second.
    let result = unsafe {
        libc::syscall(
            SYS_CACHESTAT,
            file.as_fd().as_raw_fd(),
            std::ptr::from_ref(&range),
            std::ptr::from_mut(&mut stat),
            0_u32,
        )
    };
    (result == 0).then_some(stat.cached)
}

/// Fills `buffer` if all of the data is in the page cache. Returns whether it was.
pub fn read_if_cached(file: &impl AsFd, position: u64, buffer: &mut [u8]) -> bool {
    let len = buffer.len();
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        let read = nix::sys::uio::pread(file, buffer, position.cast_signed());
        return sim::hooks::is_cached() && read == Ok(len);
    }
    let Ok(offset) = position.try_into() else {
        return false;
    };
    if !HAS_NOWAIT.load(Ordering::Relaxed) {
        return false;
    }
    let slice = libc::iovec {
        iov_base: buffer.as_mut_ptr().cast(),
        iov_len: len,
    };
    // SAFETY: the descriptor stays open during the call. The kernel writes only to the memory of
    // `slice`, which is the mutably borrowed `buffer`.
    let read = unsafe {
        libc::preadv2(
            file.as_fd().as_raw_fd(),
            std::ptr::from_ref(&slice),
            1,
            offset,
            libc::RWF_NOWAIT,
        )
    };
    if read < 0 {
        let error = std::io::Error::last_os_error().raw_os_error();
        if matches!(error, Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EINVAL)) {
            HAS_NOWAIT.store(false, Ordering::Relaxed);
        }
    }
    usize::try_from(read).is_ok_and(|read| read == len)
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
        assert!(known || !HAS_NOWAIT.load(Ordering::Relaxed));
    }

    #[test]
    fn a_cached_range_is_read_whole_or_not_at_all() {
        let dir = TempDir::new();
        let file = Disk.open(&dir.path().join("f"), OpenMode::New).unwrap();
        file.write_all_at(&[7; 10_000], 0).unwrap();
        let mut buffer = [0; 5000];
        // Some kernels and file systems, such as tmpfs, do not support RWF_NOWAIT.
        if read_if_cached(&file, 4000, &mut buffer) {
            assert_eq!(buffer, [7; 5000]);
        }
        assert!(!read_if_cached(&file, 6000, &mut buffer));
    }

    #[test]
    fn positions_beyond_the_end_of_a_file_count_as_cached() {
        let dir = TempDir::new();
        let file = Disk.open(&dir.path().join("f"), OpenMode::New).unwrap();
        file.write_all_at(&[1; 10_000], 0).unwrap();
        assert!(is_cached_beyond_read_ahead(&file, 5));
        assert!(is_cached_beyond_read_ahead(&file, 10_000));
        // A distant hole of the file is not in the page cache.
        file.set_len(4 * READ_AHEAD_BYTES).unwrap();
        assert!(!is_cached_beyond_read_ahead(&file, 5));
    }

    #[test]
    fn a_range_covers_the_pages_it_touches() {
        assert_eq!(page_count(0, 1, 4096), 1);
        assert_eq!(page_count(4095, 2, 4096), 2);
        assert_eq!(page_count(4096, 4096, 4096), 1);
        assert_eq!(page_count(4096, 60_000, 16_384), 4);
        assert_eq!(page_count(4096, 60_000, 65_536), 1);
        assert!(page_size().is_power_of_two());
    }
}
