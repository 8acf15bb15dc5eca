//! The calls that only Linux has.
//!
//! cachestat(2) counts cached pages exactly (Linux 6.5). Where it is missing or blocked, preadv2(2)
//! with RWF_NOWAIT tests the first, middle and last byte, because cached data is nearly always
//! contiguous. If neither works, all data counts as not cached, and other threads read it.
#![expect(unsafe_code, reason = "system calls that no crate wraps")]

use std::ffi::c_int;
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};

use nix::fcntl::{FallocateFlags, PosixFadviseAdvice, fallocate, posix_fadvise};
use nix::sys::sendfile::sendfile64;
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs, statfs};
use socket2::Socket;

use super::{page_count, page_size};

/// The system call number of cachestat(2) on every architecture.
const SYS_CACHESTAT: libc::c_long = 451;
/// `syncfs` reports failed writes since Linux 5.8, and failed commits of the journal since 5.17.
const OLDEST_KERNEL: (u32, u32) = (5, 17);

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

/// The flags of a send. MSG_MORE lets the kernel wait for more data before it sends the last
/// packet.
#[inline]
pub(crate) fn send_flags(more_follows: bool) -> c_int {
    let more = if more_follows { libc::MSG_MORE } else { 0 };
    more | libc::MSG_NOSIGNAL
}

/// Sends up to `len` bytes of a file from `offset`, without a copy.
#[inline]
pub(crate) fn send_file(
    socket: &Socket,
    file: &impl AsFd,
    mut offset: i64,
    len: usize,
) -> io::Result<usize> {
    sendfile64(socket, file, Some(&mut offset), len).map_err(io::Error::from)
}

/// Returns a socket that keeps the port from all but those who bind it with SO_REUSEADDR.
pub(crate) fn hold_port(bound: Socket) -> io::Result<Option<Socket>> {
    bound.set_reuse_address(true)?;
    Ok(Some(bound))
}

/// Whether every page of a range that is not empty is in the page cache.
#[inline]
pub(crate) fn is_cached(file: &impl AsFd, position: u64, len: usize) -> bool {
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

/// Fills `buffer` if all of the data is in the page cache. Returns whether it was.
#[inline]
pub(crate) fn read_if_cached(file: &impl AsFd, position: u64, buffer: &mut [u8]) -> bool {
    let len = buffer.len();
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
        let error = io::Error::last_os_error().raw_os_error();
        if matches!(error, Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EINVAL)) {
            HAS_NOWAIT.store(false, Ordering::Relaxed);
        }
    }
    usize::try_from(read).is_ok_and(|read| read == len)
}

/// Whether [`read_if_cached`] can succeed, as far as its earlier calls show.
#[inline]
pub(crate) fn can_read_cached() -> bool {
    HAS_NOWAIT.load(Ordering::Relaxed)
}

/// Removes the pages of a file from the page cache, except those that are dirty or being sent.
pub(crate) fn evict(file: &impl AsFd) {
    // The call fails only for what is not a regular file.
    let _ = posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
}

/// Begins to write the dirty pages among the first `len` bytes of a file.
pub(crate) fn start_writing(file: &impl AsFd, len: u64) {
    let descriptor = file.as_fd().as_raw_fd();
    let len = len.try_into().unwrap_or(0);
    // The flags that wait must not be added: they would take the error of a failed write, which
    // the kernel reports only once, away from fsync(2).
    // SAFETY: the call takes only numbers, and accesses no memory of this process.
    unsafe { libc::sync_file_range(descriptor, 0, len, libc::SYNC_FILE_RANGE_WRITE) };
}

/// Allocates the first `bytes` of a file without writing them.
pub(crate) fn allocate(file: &impl AsFd, bytes: u64) -> io::Result<()> {
    let len = bytes.try_into().map_err(|_| io::ErrorKind::FileTooLarge)?;
    Ok(fallocate(file, FallocateFlags::empty(), 0, len)?)
}

/// Whether the space of this directory is memory.
pub(crate) fn is_in_memory(dir: &Path) -> bool {
    statfs(dir).is_ok_and(|it| it.filesystem_type() == TMPFS_MAGIC)
}

/// Whether [`sync_file_system`] guarantees as much as a sync of each file.
pub(crate) fn can_sync_file_system(dir: &fs::File) -> bool {
    // These are ext4 and XFS. FUSE, for example, does not pass the call on to its server.
    let kind = fstatfs(dir).map(|it| it.filesystem_type().0);
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    matches!(kind, Ok(0xEF53 | 0x5846_5342)) && kernel_version(&release) >= Some(OLDEST_KERNEL)
}

/// Writes all data of the file system that contains a directory.
pub(crate) fn sync_file_system(dir: &fs::File) -> io::Result<()> {
    Ok(nix::unistd::syncfs(dir)?)
}

/// The memory of the machine.
pub(crate) fn machine_bytes() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let kib = text.strip_prefix("MemTotal:")?.split_whitespace().next()?;
    Some(kib.parse::<u64>().ok()? << 10)
}

/// The limit of open files to set under this hard limit.
pub(crate) fn open_files_max(hard_limit: u64) -> u64 {
    hard_limit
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

fn kernel_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernels_are_compared_by_their_numbers() {
        let is_new = |release| kernel_version(release) >= Some(OLDEST_KERNEL);
        assert!(is_new("5.17-rc1\n") && is_new("6.1.0-18-amd64\n") && is_new("10.0"));
        assert!(!is_new("5.8.18") && !is_new("4.18.0-553.el8") && !is_new("") && !is_new("6"));
    }
}
