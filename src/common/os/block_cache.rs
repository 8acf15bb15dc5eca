//! Lets each request of a worker reuse the memory of the one before.
//!
//! mimalloc hands out all free blocks of a page before one that was just freed, so a new block is
//! seldom in the processor's cache. A worker therefore keeps its last freed blocks of each size.
//! They add up to about 365 KiB at most, but each also keeps mimalloc from releasing its page.

use std::alloc::Layout;
use std::cell::Cell;
use std::ptr;

/// The size of the largest block that is cached.
const BLOCK_BYTES_MAX: usize = 8192;
/// The number of size classes: 8 up to 64 bytes, and 4 for each of the 7 doublings after that.
const CLASSES: usize = 36;
/// The number of blocks that are kept of each class. Their addresses, together with the other
/// fields of a `Stack`, fill one cache line.
const BLOCKS_PER_CLASS: usize = 7;

thread_local! {
    // Without a destructor, this needs no allocation and lasts as long as its thread.
    static STACKS: [Stack; CLASSES] = const { [const { Stack::new() }; CLASSES] };
}

/// The freed blocks of one size class. The block that was freed last is reused first.
#[repr(align(64))]
struct Stack {
    /// Whether the stack accepts blocks, which it does only on the thread of a worker.
    is_open: Cell<bool>,
    len: Cell<u8>,
    blocks: [Cell<*mut u8>; BLOCKS_PER_CLASS],
}

/// Sizes whose blocks can replace each other. mimalloc rounds sizes up at least as far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SizeClass {
    index: usize,
    pub(super) bytes: usize,
}

impl SizeClass {
    /// The class of a layout; `None` if it is too large or needs more than the alignment of a word.
    /// The classes are 8 bytes apart up to 64 bytes, and after that each doubling has four.
    #[inline]
    pub(super) fn of(layout: Layout) -> Option<Self> {
        let last = layout.size().wrapping_sub(1);
        (last < BLOCK_BYTES_MAX && layout.align() <= size_of::<usize>()).then(|| {
            // The classes around this size are `1 << shift` bytes apart: a quarter of the highest
            // power of two in `last`, but at least 8 bytes, which `| 32` ensures.
            let shift = (last | 32).ilog2() as usize - 2;
            Self {
                index: (shift - 3) * 4 + (last >> shift),
                bytes: ((last >> shift) + 1) << shift,
            }
        })
    }

    /// Removes a block of this class from the cache of this thread, if there is one.
    #[inline]
    pub(super) fn take(self) -> Option<*mut u8> {
        STACKS.with(|it| it[self.index].pop())
    }

    /// Returns whether the cache of this thread now owns the block.
    #[inline]
    pub(super) fn keep(self, block: *mut u8) -> bool {
        STACKS.with(|it| it[self.index].push(block))
    }
}

/// Sets whether this thread keeps further blocks.
pub(super) fn set_open(is_open: bool) {
    STACKS.with(|all| all.iter().for_each(|it| it.is_open.set(is_open)));
}

/// Removes any block from the cache of this thread.
pub(super) fn take_any() -> Option<*mut u8> {
    STACKS.with(|all| all.iter().find_map(Stack::pop))
}

impl Stack {
    const fn new() -> Self {
        Self {
            is_open: Cell::new(false),
            len: Cell::new(0),
            blocks: [const { Cell::new(ptr::null_mut()) }; BLOCKS_PER_CLASS],
        }
    }

    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        let last = self.len.get().checked_sub(1)?;
        self.len.set(last);
        self.blocks.get(usize::from(last)).map(Cell::get)
    }

    #[inline]
    fn push(&self, block: *mut u8) -> bool {
        let len = self.len.get();
        let Some(place) = self
            .blocks
            .get(usize::from(len))
            .filter(|_| self.is_open.get())
        else {
            return false;
        };
        place.set(block);
        self.len.set(len + 1);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_sizes_of_a_class_fit_into_its_blocks() {
        let class = |size, align| SizeClass::of(Layout::from_size_align(size, align).unwrap());
        let mut bytes = [None; CLASSES];
        for size in 1..=BLOCK_BYTES_MAX {
            let class = class(size, 8).unwrap();
            assert!((size..size + size / 4 + 8).contains(&class.bytes));
            assert_eq!(*bytes[class.index].get_or_insert(class.bytes), class.bytes);
        }
        assert!(bytes.map(Option::unwrap).iter().sum::<usize>() * BLOCKS_PER_CLASS <= 365 << 10);
        assert_eq!([class(BLOCK_BYTES_MAX + 1, 1), class(16, 16)], [None; 2]);
    }
}
