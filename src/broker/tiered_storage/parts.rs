//! The memory of the parts that uploads send. Their buffers are reused, because the allocator keeps
//! a freed one for a second, beyond the memory that uploads are allowed.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

/// Lets the running uploads share their buffers, and keeps none when the last has ended.
#[derive(Default)]
pub(crate) struct PartBuffers(Mutex<Weak<Spares>>);

/// The buffers of parts that were sent. Together with the buffers in use, there are never more of
/// them than the largest number of parts that were permitted at once.
#[derive(Default)]
pub(crate) struct Spares(Mutex<Vec<Vec<u8>>>);

/// A part of a segment, which counts for the memory of uploads until it is sent.
pub(crate) struct Part {
    pub(crate) bytes: Vec<u8>,
    spares: Arc<Spares>,
    _permit: OwnedSemaphorePermit,
}

impl PartBuffers {
    /// An upload holds the result for as long as it runs.
    pub(crate) fn share(&self) -> Arc<Spares> {
        let mut shared = self.0.lock();
        let spares = shared.upgrade().unwrap_or_default();
        *shared = Arc::downgrade(&spares);
        spares
    }
}

impl Spares {
    /// A part that still has the bytes of an earlier one, if there was any.
    pub(crate) fn take(self: &Arc<Self>, permit: OwnedSemaphorePermit) -> Part {
        Part {
            bytes: self.0.lock().pop().unwrap_or_default(),
            spares: self.clone(),
            _permit: permit,
        }
    }
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // A read that has failed or was cancelled has kept the buffer.
        if self.bytes.capacity() > 0 {
            self.spares.0.lock().push(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Slots;

    #[tokio::test]
    async fn uploads_reuse_each_others_buffers_until_the_last_has_ended() {
        let buffers = PartBuffers::default();
        let slots = Slots::new();
        let first = buffers.share();
        let second = buffers.share();
        first.take(slots.take(1).await).bytes.push(7);
        drop(first);
        assert_eq!(second.take(slots.take(1).await).bytes, [7]);
        drop(second);
        let later = buffers.share().take(slots.take(1).await);
        assert_eq!(later.bytes.capacity(), 0);
    }
}
