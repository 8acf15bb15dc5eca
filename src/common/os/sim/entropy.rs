//! Replaces getrandom(3) in the test program. The standard library takes the keys of a thread's
//! hash maps from this function, and tokio derives its random numbers from those keys.
#![expect(unsafe_code, reason = "hash maps cannot be seeded in any other way")]

/// # Safety
///
/// `buffer` must be valid for writes of `len` bytes.
// SAFETY: the signature and the contract are those of the C library's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, flags: libc::c_uint) -> isize {
    if !super::is_active() {
        // SAFETY: the system call has the same contract as this function.
        let written = unsafe { libc::syscall(libc::SYS_getrandom, buffer, len, flags) };
        return written.try_into().unwrap_or(-1);
    }
    for index in 0..len {
        // SAFETY: the byte is within the buffer.
        unsafe { buffer.add(index).write(super::random_byte()) };
    }
    len.cast_signed()
}
