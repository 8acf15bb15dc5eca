//! The functions of mimalloc that our allocator calls, made of those of the C library. Miri cannot
//! run C code, but it knows the blocks of the C library and checks each access to them.
#![expect(unsafe_code, reason = "these functions have a C interface")]

use std::ffi::c_void;
use std::ptr;

#[unsafe(no_mangle)]
extern "C" fn mi_malloc(size: usize) -> *mut c_void {
    mi_malloc_aligned(size, size_of::<usize>())
}

#[unsafe(no_mangle)]
extern "C" fn mi_zalloc(size: usize) -> *mut c_void {
    mi_zalloc_aligned(size, size_of::<usize>())
}

#[unsafe(no_mangle)]
extern "C" fn mi_malloc_aligned(size: usize, alignment: usize) -> *mut c_void {
    let mut block = ptr::null_mut();
    // SAFETY: the alignment is a power of two, and at least that of a pointer.
    unsafe { libc::posix_memalign(&raw mut block, alignment.max(size_of::<usize>()), size) };
    block
}

#[unsafe(no_mangle)]
extern "C" fn mi_zalloc_aligned(size: usize, alignment: usize) -> *mut c_void {
    let block = mi_malloc_aligned(size, alignment);
    // SAFETY: the block has this size. Miri ends the program if it lacks the memory.
    unsafe { block.write_bytes(0, size) };
    block
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mi_realloc_aligned(
    block: *mut c_void,
    size: usize,
    alignment: usize,
) -> *mut c_void {
    assert!(
        alignment <= size_of::<usize>(),
        "realloc(3) aligns no further"
    );
    // SAFETY: the caller passes a live block of these functions. A block that is smaller than a
    // word would be aligned only to its size.
    unsafe { libc::realloc(block, size.max(size_of::<usize>())) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mi_free(block: *mut c_void) {
    // SAFETY: the caller passes a live block of these functions.
    unsafe { libc::free(block) }
}

#[unsafe(no_mangle)]
extern "C" fn mi_collect(_is_forced: bool) {}
