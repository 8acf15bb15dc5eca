//! The functions of `linux` for other systems. They serve development on macOS, so they are simple
//! rather than fast. Each call in this file must also exist on Linux, where the tests run.
#![expect(unsafe_code, reason = "system calls that no used crate wraps")]

use std::ffi::c_int;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::{fs, io, ptr};

use nix::sys::uio::pread;
use socket2::Socket;

use super::{page_count, page_size};

/// The most bytes that are read for one send. What the socket does not accept is read again.
const SEND_BYTES_MAX: usize = 128 << 10;
/// OPEN_MAX of macOS, up to which every release accepts a limit of open files.
const OPEN_MAX: u64 = 10_240;

/// The flags of a send. Without MSG_MORE, each send ends with a packet of its own.
pub(crate) fn send_flags(_more_follows: bool) -> c_int {
    libc::MSG_NOSIGNAL
}

/// Sends up to `len` bytes of a file from `offset`, through a buffer.
pub(crate) fn send_file(
    socket: &Socket,
    file: &impl AsFd,
    offset: i64,
    len: usize,
) -> io::Result<usize> {
    let mut buffer = vec![0; len.min(SEND_BYTES_MAX)];
    match pread(file, &mut buffer, offset)? {
        0 => Ok(0),
        read => socket.send_with_flags(&buffer[..read], send_flags(false)),
    }
}

/// Closes the socket, which frees its port. On macOS, a second socket can bind the same address
/// only with SO_REUSEPORT, and that option would let two nodes listen on one port.
pub(crate) fn hold_port(_bound: Socket) -> io::Result<Option<Socket>> {
    Ok(None)
}

/// Whether every page of a range that is not empty is in the page cache (mincore(2)).
pub(crate) fn is_cached(file: &impl AsFd, position: u64, len: usize) -> bool {
    let page_size = page_size();
    let count = page_count(position, len as u64, page_size);
    let (Ok(offset), Ok(count), Ok(bytes)) = (
        (position - position % page_size).try_into(),
        usize::try_from(count),
        usize::try_from(count * page_size),
    ) else {
        return false;
    };
    let mut states = vec![0_u8; count];
    let protection = libc::PROT_READ;
    let flags = libc::MAP_SHARED;
    let descriptor = file.as_fd().as_raw_fd();
    // SAFETY: a mapping at an address of the kernel's choice affects no other memory. Nothing reads
    // it, so it may reach beyond the end of the file.
    let pages = unsafe {
        libc::mmap(
            ptr::null_mut(),
            bytes,
            protection,
            flags,
            descriptor,
            offset,
        )
    };
    if pages == libc::MAP_FAILED {
        return false;
    }
    // SAFETY: the kernel writes one byte for each page of the mapping, and `states` has that many.
    let result = unsafe { libc::mincore(pages, bytes, states.as_mut_ptr().cast()) };
    // SAFETY: this is the whole mapping from above, and nothing refers to it.
    unsafe { libc::munmap(pages, bytes) };
    result == 0 && states.iter().all(|state| state & 1 == 1)
}

/// Fills `buffer` if all of the data is in the page cache. Returns whether it was. A page that is
/// evicted between the check and the read makes the caller wait for the disk.
pub(crate) fn read_if_cached(file: &impl AsFd, position: u64, buffer: &mut [u8]) -> bool {
    let len = buffer.len();
    let Ok(offset) = position.try_into() else {
        return false;
    };
    len == 0 || is_cached(file, position, len) && pread(file, buffer, offset) == Ok(len)
}

/// Whether [`read_if_cached`] can succeed.
pub(crate) fn can_read_cached() -> bool {
    true
}

/// Leaves the pages of the file in the page cache, since no portable call removes them.
#[cfg_attr(
    target_os = "linux",
    expect(dead_code, reason = "it has no effect to test")
)]
pub(crate) fn evict(_file: &impl AsFd) {}

/// Does nothing: only Linux can start a write without waiting for it.
#[cfg(not(target_os = "linux"))]
pub(crate) fn start_writing(_file: &impl AsFd, _len: u64) {}

/// Allocates the first `bytes` of a file without content, by writing zeros.
pub(crate) fn allocate(file: &impl AsFd, bytes: u64) -> io::Result<()> {
    const STEP_BYTES: usize = 256 << 10;
    let file = fs::File::from(file.as_fd().try_clone_to_owned()?);
    let zeros = vec![0; STEP_BYTES];
    for position in (0..bytes).step_by(STEP_BYTES) {
        let rest = usize::try_from(bytes - position).unwrap_or(STEP_BYTES);
        file.write_all_at(&zeros[..rest.min(STEP_BYTES)], position)?;
    }
    // A file system may choose the blocks only when it writes them.
    file.sync_data()
}

/// Every directory counts as one on a disk, since no portable call returns its kind.
pub(crate) fn is_in_memory(_dir: &Path) -> bool {
    false
}

/// sync(2) reports no errors, so each file needs its own sync.
pub(crate) fn can_sync_file_system(_dir: &fs::File) -> bool {
    false
}

/// Always fails; see [`can_sync_file_system`].
pub(crate) fn sync_file_system(_dir: &fs::File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The memory of the machine.
pub(crate) fn machine_bytes() -> Option<u64> {
    // SAFETY: sysconf(3) takes a number and accesses no memory of this process.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    u64::try_from(pages).ok()?.checked_mul(page_size())
}

/// The limit of open files to set under this hard limit. That of macOS is usually infinite, but its
/// kernel has another maximum. A higher limit that is in effect, as after `ulimit -n`, stays.
pub(crate) fn open_files_max(hard_limit: u64) -> u64 {
    // SAFETY: getdtablesize(2) has no arguments and accesses no memory of this process.
    let in_effect = u64::try_from(unsafe { libc::getdtablesize() }).unwrap_or(0);
    in_effect.max(OPEN_MAX).min(hard_limit)
}
