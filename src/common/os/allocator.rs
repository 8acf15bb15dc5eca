//! The global allocator: mimalloc for ordinary blocks, mmap(2) for very large ones.
//!
//! The decoder allocates an array by the length that a response states, before it notices missing
//! elements. It accepts one element for each byte that is left, which may still exceed the memory of
//! the machine, and most allocators then abort the process. mmap(2) with MAP_NORESERVE only reserves
//! addresses.
//!
//! mimalloc is built without transparent huge pages, which would cost a new node 10 MiB of memory.
#![expect(unsafe_code, reason = "implementing GlobalAlloc is unsafe")]

use std::alloc::{GlobalAlloc, Layout};
use std::ptr::{self, NonNull};

use mimalloc::MiMalloc;

use super::block_cache::{self, SizeClass};

/// Blocks of this size and more come from mmap(2). mimalloc would keep them for a second after they
/// are freed, which a small node cannot afford. The usual response to a follower, 10 MiB, is
/// smaller.
const LARGE_BLOCK_BYTES: usize = 12 << 20;
/// The smallest page size of the kernel, to which mmap(2) aligns every block.
const MIN_PAGE_BYTES: usize = 4096;
const WORD_BYTES: usize = size_of::<usize>();

/// The allocator is declared here because this crate is optimized, unlike that of the binary.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

struct Allocator;

#[cfg(any(test, feature = "sim"))]
thread_local! {
    static ALLOCATED_BYTES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// The sizes of all blocks that this thread has allocated or resized.
#[cfg(any(test, feature = "sim"))]
pub fn allocated_bytes() -> usize {
    ALLOCATED_BYTES.get()
}

#[cfg(any(test, feature = "sim"))]
fn count_allocation(bytes: usize) {
    ALLOCATED_BYTES.set(ALLOCATED_BYTES.get().wrapping_add(bytes));
}

/// Runs `work` with the block cache of this thread switched on, so that allocations reuse the
/// blocks that it has just freed (see `block_cache.rs`). The cached blocks are freed at the end.
pub(crate) fn with_block_cache(work: impl FnOnce()) {
    struct Close;
    impl Drop for Close {
        fn drop(&mut self) {
            block_cache::set_open(false);
            free_cached_blocks();
        }
    }
    block_cache::set_open(true);
    let _close = Close;
    work();
}

fn free_cached_blocks() {
    while let Some(block) = block_cache::take_any() {
        // SAFETY: mimalloc returned this block, and the cache was its only owner.
        unsafe { libmimalloc_sys::mi_free(block.cast()) };
    }
}

/// Returns free pages to the system. By itself, mimalloc does so only while the process goes on
/// allocating.
pub(crate) fn release_free_pages() {
    free_cached_blocks();
    // SAFETY: the function has no preconditions, and leaves all live blocks alone.
    unsafe { libmimalloc_sys::mi_collect(true) };
}

/// Whether mmap(2) serves this layout. Blocks are freed by the same rule.
fn is_large_block(layout: Layout) -> bool {
    layout.size() >= LARGE_BLOCK_BYTES && layout.align() <= MIN_PAGE_BYTES
}

// SAFETY: mimalloc and mmap(2) both fulfil the contract of `GlobalAlloc`. The layout, which the
// caller must repeat, decides which of them owns a block. A block with a size class always has all
// bytes of that class, so the cache can return it for any other layout of the class.
unsafe impl GlobalAlloc for Allocator {
    // The tests count allocations by the calls of this function.
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        #[cfg(any(test, feature = "sim"))]
        count_allocation(layout.size());
        if let Some(class) = SizeClass::of(layout) {
            // SAFETY: mimalloc aligns every block to a word, and a class asks for no more.
            let allocate = || unsafe { libmimalloc_sys::mi_malloc(class.bytes) }.cast();
            return class.take().unwrap_or_else(allocate);
        }
        if is_large_block(layout) {
            return map_pages(layout.size());
        }
        if layout.align() <= WORD_BYTES {
            // The function for any alignment takes a slow path for blocks over 1 KiB, such as
            // futures.
            // SAFETY: mimalloc aligns every block to a word.
            return unsafe { libmimalloc_sys::mi_malloc(layout.size()) }.cast();
        }
        // SAFETY: the caller guarantees that `layout` is valid.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        #[cfg(any(test, feature = "sim"))]
        count_allocation(layout.size());
        if let Some(class) = SizeClass::of(layout) {
            // SAFETY: mimalloc aligns every block to a word, and a class asks for no more.
            return unsafe { libmimalloc_sys::mi_zalloc(class.bytes) }.cast();
        }
        if is_large_block(layout) {
            // The kernel fills new pages with zeros.
            return map_pages(layout.size());
        }
        // SAFETY: the caller guarantees that `layout` is valid.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if SizeClass::of(layout).is_some_and(|it| it.keep(block)) {
            return;
        }
        if is_large_block(layout) {
            // SAFETY: `map_pages` returned this block for the same size.
            unsafe { unmap_pages(block, layout.size()) };
        } else {
            // SAFETY: mimalloc returned this block for the same layout.
            unsafe { MiMalloc.dealloc(block, layout) };
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        #[cfg(any(test, feature = "sim"))]
        count_allocation(new_size);
        // SAFETY: the caller guarantees that the new size is valid with this alignment.
        let new = unsafe { Layout::from_size_align_unchecked(new_size, layout.align()) };
        if !is_large_block(layout) && !is_large_block(new) {
            let new_size = SizeClass::of(new).map_or(new_size, |it| it.bytes);
            // SAFETY: the caller upholds the contract of `realloc`; mimalloc owns both blocks.
            return unsafe { MiMalloc.realloc(block, layout, new_size) };
        }
        // SAFETY: `new` is a valid layout, and the caller guarantees that its size is not zero.
        let moved = unsafe { self.alloc(new) };
        if !moved.is_null() {
            // SAFETY: both blocks are live, do not overlap and are at least as long as the copied
            // part; the old one was allocated with `layout`.
            unsafe {
                ptr::copy_nonoverlapping(block, moved, layout.size().min(new_size));
                self.dealloc(block, layout);
            }
        }
        moved
    }
}

/// Maps zeroed pages, which use no memory until touched; null if no addresses are left.
fn map_pages(size: usize) -> *mut u8 {
    let protection = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    // SAFETY: an anonymous mapping at an address of the kernel's choice affects no other memory.
    let pages = unsafe { libc::mmap(ptr::null_mut(), size, protection, flags, -1, 0) };
    let pages = (pages != libc::MAP_FAILED).then_some(pages);
    pages
        .and_then(NonNull::new)
        .map_or(ptr::null_mut(), |pages| pages.as_ptr().cast())
}

/// Unmaps a block that `map_pages` returned.
///
/// # Safety
/// `map_pages` must have returned `block` for this `size`, and nothing may use the block any more.
unsafe fn unmap_pages(block: *mut u8, size: usize) {
    // SAFETY: the caller guarantees it. mmap(2) and munmap(2) both round `size` up to whole pages.
    let result = unsafe { libc::munmap(block.cast(), size) };
    debug_assert_eq!(result, 0, "munmap(2) accepts a block that mmap(2) returned");
}

#[cfg(test)]
mod tests {
    use std::thread;

    use parking_lot::Mutex;

    use super::*;
    use crate::random::TestRng;
    use crate::testkit::{steps, stress_seeds};

    #[test]
    fn stress_gives_no_block_to_two_owners_when_threads_free_each_others() {
        for seed in stress_seeds() {
            let shelf = &[(); 16].map(|()| Mutex::new(Vec::new()));
            thread::scope(|scope| {
                for nth in 0..8 {
                    let rng = TestRng(seed ^ (nth << 48));
                    scope.spawn(move || with_block_cache(|| exchange_blocks(shelf, rng)));
                }
            });
        }
    }

    /// Fills blocks with one byte each, and resizes or frees those that other threads have filled.
    fn exchange_blocks(shelf: &[Mutex<Vec<u8>>], mut rng: TestRng) {
        for mark in (0..=u8::MAX).cycle().take(steps(5000)) {
            let mut any_length = || rng.next_below(10_000) >> rng.next_below(10);
            let mut block = vec![mark; any_length()];
            let new_length = any_length();
            std::mem::swap(&mut block, &mut shelf[rng.next_below(shelf.len())].lock());
            let found = block.first().copied().unwrap_or_default();
            block.resize(new_length, found);
            block.shrink_to_fit();
            assert_eq!(block, vec![found; new_length]);
        }
    }

    #[test]
    fn a_block_larger_than_memory_can_be_allocated_and_used_at_both_ends() {
        let size = 64 << 30;
        let mut block: Vec<u8> = Vec::with_capacity(size);
        block.push(7);
        let spare = block.spare_capacity_mut();
        let last = spare.len() - 1;
        spare[last].write(9);
        assert_eq!((block[0], block.capacity()), (7, size));
    }

    #[test]
    fn a_thread_reuses_its_last_block_and_keeps_none_afterwards() {
        with_block_cache(|| {
            let address_for = |size| {
                let block = Vec::<u8>::with_capacity(size);
                block.as_ptr().addr()
            };
            assert_eq!(address_for(1025), address_for(1280));
        });
        drop(vec![1_u8; 100]);
        assert_eq!(block_cache::take_any(), None);
    }

    #[test]
    fn reused_blocks_do_not_overlap() {
        with_block_cache(|| {
            let mut blocks = vec![Vec::new(); 61];
            for (step, mark) in (0..steps(20_000)).zip((0..61_u8).cycle()) {
                let block = &mut blocks[usize::from(mark)];
                let len = (step * 7919 % 9000) >> (step % 8);
                assert_eq!(*block, vec![mark; block.len()]);
                if step % 3 == 0 {
                    *block = vec![mark; len];
                } else {
                    block.resize(len, mark);
                    block.shrink_to_fit();
                }
            }
        });
    }

    #[test]
    fn a_reallocated_block_keeps_its_bytes_when_it_moves_between_allocators() {
        let wanted: Vec<u8> = (0..=255).collect();
        let mut block: Vec<u8> = Vec::with_capacity(LARGE_BLOCK_BYTES - 1);
        block.extend(&wanted);
        block.reserve_exact(LARGE_BLOCK_BYTES + 2 * MIN_PAGE_BYTES);
        assert_eq!(block, wanted);
        for capacity in [
            LARGE_BLOCK_BYTES + MIN_PAGE_BYTES + 1,
            LARGE_BLOCK_BYTES,
            LARGE_BLOCK_BYTES - 1,
            1000,
        ] {
            block.shrink_to(capacity);
            assert_eq!((block.capacity(), &block), (capacity, &wanted));
        }
        assert!(
            vec![0_u8; LARGE_BLOCK_BYTES + 1]
                .iter()
                .step_by(MIN_PAGE_BYTES)
                .all(|byte| *byte == 0)
        );
    }
}
