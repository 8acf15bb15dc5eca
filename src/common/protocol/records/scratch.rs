//! Buffers that a thread keeps from one batch to the next. Zeroing a new buffer would take longer
//! than decompressing a small batch.

use std::ops::{Deref, DerefMut};

/// The size of the LZ4 blocks that clients write by default.
const KEPT_BYTES_MAX: usize = 64 << 10;
/// Validating a batch uses two buffers at once: an LZ4 block and the window over the records.
const KEPT_BUFFERS_MAX: usize = 2;

barnabas_base::thread_buffers! {
    static KEPT: Vec<Box<[u8]>> = Vec::new();
}

/// A buffer with the bytes of an earlier batch. Its user must read only what it has written.
pub(super) struct Scratch(Box<[u8]>);

impl Scratch {
    pub(super) fn new(len: usize) -> Self {
        KEPT.with_borrow_mut(|kept| match kept.iter().position(|it| it.len() == len) {
            Some(at) => Self(kept.swap_remove(at)),
            None => Self(vec![0; len].into()),
        })
    }
}

impl Deref for Scratch {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl DerefMut for Scratch {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        KEPT.with_borrow_mut(|kept| {
            if self.len() <= KEPT_BYTES_MAX && kept.len() < KEPT_BUFFERS_MAX {
                kept.push(std::mem::take(&mut self.0));
            }
        });
    }
}
