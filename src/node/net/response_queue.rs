//! The replies of a connection that are not sent yet, in the order of their requests.

use std::collections::VecDeque;

use bytes::BytesMut;

use super::{CloseConnection, EncodedReply};
use barnabas_protocol::chunk::{Chunk, Chunks};

/// No further request of a connection is executed while this many bytes of responses are unsent.
/// Without this limit, many small requests could fill the memory with large responses.
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// The memory of any waiting request, besides its content.
pub(super) const WAITING_REQUEST_BYTES: usize = 2 << 10;

/// Consecutive responses up to this size are copied into one buffer and sent together.
const SMALL_RESPONSE_BYTES: usize = 1 << 10;

/// The capacity that an empty queue keeps, so that the next request needs no allocation.
const IDLE_QUEUE_CAPACITY: usize = 4;

#[derive(Default)]
pub(super) struct ResponseQueue {
    replies: VecDeque<EncodedReply>,
    /// The total size in memory of the ready ones.
    unsent_bytes: usize,
}

impl ResponseQueue {
    pub(super) fn len(&self) -> usize {
        self.replies.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    #[inline]
    pub(super) fn push(&mut self, reply: EncodedReply) {
        match reply {
            EncodedReply::NoResponse => return,
            EncodedReply::Now(ref chunks) => self.unsent_bytes += bytes_in_memory(chunks),
            EncodedReply::Pending { .. } => {}
        }
        self.replies.push_back(reply);
    }

    /// Whether the queued replies allow the execution of the next request.
    #[inline]
    pub(super) fn admits_next(&self) -> bool {
        self.unsent_bytes < UNSENT_BYTES_MAX
            && !matches!(
                self.replies.back(),
                Some(EncodedReply::Pending {
                    allows_pipelining: false,
                    ..
                })
            )
    }

    /// The memory of the ready responses, and of the requests whose responses are pending.
    pub(super) fn kept_bytes(&self) -> usize {
        let pending = self.replies.iter().map(|reply| match reply {
            EncodedReply::Pending { kept_bytes, .. } => {
                WAITING_REQUEST_BYTES + *kept_bytes as usize
            }
            EncodedReply::Now(_) | EncodedReply::NoResponse => 0,
        });
        self.unsent_bytes + pending.sum::<usize>()
    }

    #[inline]
    pub(super) fn shrink_if_empty(&mut self) {
        if self.replies.is_empty() {
            self.replies.shrink_to(IDLE_QUEUE_CAPACITY);
        }
    }

    /// Removes the ready responses at the front, and joins consecutive small ones into one chunk.
    #[inline]
    pub(super) fn take_ready(&mut self) -> Chunks {
        let mut chunks = Chunks::new();
        let mut joined = BytesMut::new();
        while let Some(EncodedReply::Now(_)) = self.replies.front() {
            let Some(EncodedReply::Now(ready)) = self.replies.pop_front() else {
                break;
            };
            self.unsent_bytes = self.unsent_bytes.saturating_sub(bytes_in_memory(&ready));
            let is_first = chunks.is_empty() && joined.is_empty();
            let is_last = !matches!(self.replies.front(), Some(EncodedReply::Now(_)));
            match &ready[..] {
                _ if is_first && is_last => chunks = ready,
                [Chunk::Bytes(bytes)] if bytes.len() <= SMALL_RESPONSE_BYTES => {
                    joined.extend_from_slice(bytes)
                }
                _ if is_first => chunks = ready,
                _ => {
                    push_small_responses(&mut chunks, &mut joined);
                    chunks.extend(ready);
                }
            }
        }
        push_small_responses(&mut chunks, &mut joined);
        chunks
    }

    /// Waits for the response at the front; forever if none is pending there.
    pub(super) async fn first_pending(&mut self) -> Result<Chunks, CloseConnection> {
        match self.replies.front_mut() {
            Some(EncodedReply::Pending { response, .. }) => response.await,
            _ => std::future::pending().await,
        }
    }

    /// Marks the first response as ready. If it failed, all later ones are dropped: a client matches
    /// responses to requests by their order.
    pub(super) fn set_ready(
        &mut self,
        response: Result<Chunks, CloseConnection>,
    ) -> Result<(), CloseConnection> {
        let chunks = response.inspect_err(|_| *self = Self::default())?;
        if let Some(front) = self.replies.front_mut() {
            self.unsent_bytes += bytes_in_memory(&chunks);
            *front = EncodedReply::Now(chunks);
        }
        Ok(())
    }
}

fn push_small_responses(chunks: &mut Chunks, small_responses: &mut BytesMut) {
    if !small_responses.is_empty() {
        chunks.push(Chunk::Bytes(small_responses.split().freeze()));
    }
}

/// The bytes that a response occupies in memory; slices of files occupy none.
pub(super) fn bytes_in_memory(chunks: &Chunks) -> usize {
    let held = chunks.iter().map(|chunk| match chunk {
        Chunk::Bytes(bytes) => bytes.len(),
        Chunk::File(_) => 0,
    });
    held.sum()
}
