//! Limits the memory of the responses that browsers have not read yet. The server closes the connection
//! of a browser that takes too long, which frees its part.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::failure::Failure;

const BYTES_MAX: u32 = 32 << 20;
/// Responses up to this size are never refused. The answers to changes are smaller, so the result
/// of a change is never lost.
const UNCOUNTED_BYTES: usize = 64 << 10;

/// One permit for each byte that unsent responses may take.
pub(super) struct Unsent(Arc<Semaphore>);

/// A response that holds its permits until it is dropped, after its last byte is sent.
struct Counted {
    text: String,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Unsent {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(BYTES_MAX as usize)))
    }

    /// Makes a response body that counts against the limit. Fails if the limit is reached.
    pub(super) fn admit(&self, mut text: String) -> Result<Bytes, Failure> {
        if text.len() <= UNCOUNTED_BYTES {
            return Ok(text.into());
        }
        let bytes = u32::try_from(text.len()).map_or(BYTES_MAX, |it| it.min(BYTES_MAX));
        let _permit = self.0.clone().try_acquire_many_owned(bytes).map_err(|_| {
            Failure::unavailable("The console is sending large responses to other tabs. Try again.")
        })?;
        text.shrink_to_fit();
        Ok(Bytes::from_owner(Counted { text, _permit }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_response_has_room_only_after_the_others_are_sent() {
        let unsent = Unsent::new();
        let large = || " ".repeat(20 << 20);
        let first = unsent.admit(large()).unwrap();
        assert!(unsent.admit(large()).is_err() && unsent.admit("{}".to_owned()).is_ok());
        drop(first);
        assert!(unsent.admit(large()).is_ok());
    }
}
