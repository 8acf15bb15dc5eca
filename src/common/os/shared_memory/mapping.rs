//! One page of a file, mapped as atomic words.
#![expect(unsafe_code, reason = "no safe function maps a file")]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::ptr;
use std::sync::atomic::AtomicU64;

/// The bytes of a page of memory, to which the offset of a mapping must be aligned.
pub(super) fn page_bytes() -> usize {
    // SAFETY: `sysconf` only returns a number.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    usize::try_from(bytes).expect("every system has a page size")
}

#[derive(Debug)]
pub(super) struct Mapping(*const [AtomicU64]);

// SAFETY: the mapping belongs to no thread, and is only accessed through atomics.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl Mapping {
    /// Maps the page at an offset. It must have been written, because the first access to a page
    /// for which the file system has no room would end the process with SIGBUS.
    pub(super) fn new(file: &File, offset: u64) -> io::Result<Self> {
        let offset = libc::off_t::try_from(offset).map_err(io::Error::other)?;
        let bytes = page_bytes();
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: without an address, the kernel picks memory that nothing else uses.
        let address = unsafe {
            libc::mmap(
                ptr::null_mut(),
                bytes,
                protection,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                offset,
            )
        };
        if address == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let words = bytes / size_of::<AtomicU64>();
        Ok(Self(ptr::slice_from_raw_parts(address.cast(), words)))
    }

    pub(super) fn words(&self) -> &[AtomicU64] {
        // SAFETY: the page is aligned, and stays mapped as long as `self`. Any bits are a valid
        // atomic, which others may change at any time.
        unsafe { &*self.0 }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        let bytes = size_of_val(self.words());
        // SAFETY: `new` has mapped this range, and no borrow of it outlives `self`.
        unsafe { libc::munmap(self.0.cast_mut().cast(), bytes) };
    }
}
