//! Splits the bytes from a connection into frames: a four-byte size, then header and body.
//!
//! [`FrameBuffer`] buffers received bytes and returns whole frames. A size is checked before memory
//! is reserved for it, and only little memory is reserved for bytes that have not arrived yet.

use bytes::buf::Limit;
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The length of the size field in front of each frame.
pub const SIZE_LEN: usize = 4;

/// Maximum memory in bytes to reserve for the part of a frame that has not arrived yet.
const RESERVED_BYTES_MAX: usize = 1 << 20;

/// Size in bytes from which a frame is large. A large frame is read exactly to its end, so that the
/// next frame need not be copied. Its buffer is kept while the rest of it arrives.
const LARGE_FRAME_BYTES: usize = 64 << 10;

/// Maximum number of bytes to read at once, except for large frames.
const READ_BYTES_MAX: usize = 128 << 10;

/// Requests up to this size in bytes are copied out of the read buffer, so that a waiting request
/// does not keep that buffer in memory.
const COPIED_FRAME_BYTES_MAX: usize = 4 << 10;

/// Frames larger than this number of bytes have a read buffer that they share with no other frame,
/// so they are not copied.
const SHARED_BUFFER_FRAME_BYTES_MAX: usize = 1 << 20;

/// The API key of Produce requests. They are large and are released soon after the append.
const PRODUCE_API_KEY: [u8; 2] = [0, 0];

/// The reason why received bytes are not a valid frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadFrame {
    #[error("the frame size {0} is not positive")]
    NotPositive(i32),
    #[error("the frame size {size} exceeds the limit of {limit} bytes")]
    TooLarge { size: usize, limit: usize },
}

/// Buffers the bytes of a connection and splits them into frames.
#[derive(Debug, Default)]
pub struct FrameBuffer {
    buffer: BytesMut,
}

impl FrameBuffer {
    /// The size of the next frame, or `None` if it has not arrived yet. A size above `limit` is
    /// refused immediately.
    pub fn next_frame_size(&self, limit: usize) -> Result<Option<usize>, BadFrame> {
        match self.announced_frame_size()? {
            Some(size) if size > limit => Err(BadFrame::TooLarge { size, limit }),
            size => Ok(size),
        }
    }

    /// Whether the next frame, which has this size, has arrived completely.
    pub fn has_frame(&self, size: usize) -> bool {
        self.buffer.len() >= SIZE_LEN + size
    }

    /// Removes and returns the next frame without its size field. If it has not arrived completely,
    /// reserves memory for the rest and returns `None`.
    pub fn take_frame(&mut self, size: usize) -> Option<Bytes> {
        if !self.has_frame(size) {
            self.reserve_for(size);
            return None;
        }
        Some(self.remove_frame(size))
    }

    /// The next frame, which has this size, if it has arrived completely.
    pub fn complete_frame(&self, size: usize) -> Option<&[u8]> {
        self.buffer.get(SIZE_LEN..SIZE_LEN + size)
    }

    /// Like [`Self::take_frame`], for a frame that is known to be complete.
    pub fn remove_frame(&mut self, size: usize) -> Bytes {
        let bytes = &self.buffer[SIZE_LEN..SIZE_LEN + size];
        let is_produce = size > COPIED_FRAME_BYTES_MAX && bytes.starts_with(&PRODUCE_API_KEY);
        if is_produce || size > SHARED_BUFFER_FRAME_BYTES_MAX {
            self.buffer.advance(SIZE_LEN);
            let frame = self.buffer.split_to(size).freeze();
            if self.buffer.capacity() == 0 {
                // Even an empty remainder of the buffer would keep the frame's memory allocated.
                self.buffer = BytesMut::new();
            }
            return frame;
        }
        self.copy_frame(size)
    }

    /// Like [`Self::remove_frame`], but the frame never keeps the read buffer in memory.
    pub fn copy_frame(&mut self, size: usize) -> Bytes {
        let frame = Bytes::copy_from_slice(&self.buffer[SIZE_LEN..SIZE_LEN + size]);
        self.discard(SIZE_LEN + size);
        frame
    }

    /// The bytes that have arrived, starting with the size of the next frame.
    pub fn received(&self) -> &[u8] {
        &self.buffer
    }

    /// Removes leading frames of [`Self::received`], which have this many bytes.
    pub fn discard(&mut self, bytes: usize) {
        if bytes == self.buffer.len() {
            // The next read then fills memory that is still in the processor's cache.
            self.buffer.clear()
        } else {
            self.buffer.advance(bytes)
        }
    }

    /// Whether the buffer should be replaced by a larger one before the next read.
    pub fn needs_larger_buffer(&self) -> bool {
        let free = self.buffer.capacity() - self.buffer.len();
        free < READ_BYTES_MAX && self.missing_large_frame_bytes().is_none()
    }

    /// Continues in a larger buffer, to which the unread bytes are copied.
    pub fn replace_buffer(&mut self, mut buffer: BytesMut) {
        buffer.extend_from_slice(&self.buffer);
        self.buffer = buffer;
    }

    /// The free part of the buffer for the next read from the socket. It is never empty.
    pub fn writable_space(&mut self) -> Limit<&mut BytesMut> {
        let most = match self.missing_large_frame_bytes() {
            Some(missing) => missing,
            None => READ_BYTES_MAX,
        };
        if self.buffer.capacity() == self.buffer.len() {
            self.buffer.reserve(most.min(READ_BYTES_MAX));
        }
        (&mut self.buffer).limit(most)
    }

    /// Releases the buffer for reuse while the connection is idle. The bytes of an incomplete small
    /// frame are kept in a buffer of exactly their size. Returns `None` if there is no buffer to
    /// release.
    pub fn release_buffer(&mut self) -> Option<BytesMut> {
        let len = self.buffer.len();
        if self.missing_large_frame_bytes().is_some() || self.buffer.capacity() == len {
            return None;
        }
        Some(self.move_to_buffer_of(len))
    }

    /// The memory of the buffer, from the next frame on.
    pub fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    /// The memory that stays after [`Self::release_buffer`].
    pub fn kept_bytes(&self) -> usize {
        match self.missing_large_frame_bytes() {
            Some(_) => self.buffer.capacity(),
            None => self.buffer.len(),
        }
    }

    /// Moves an incomplete large frame to a buffer with room for exactly `bytes` of the frame, or
    /// for the bytes that have arrived if these are more. Returns the former buffer if it was
    /// replaced.
    pub fn fit_large_frame(&mut self, bytes: usize) -> Option<BytesMut> {
        let capacity = self.buffer.len().max(SIZE_LEN + bytes);
        (self.missing_large_frame_bytes().is_some() && self.buffer.capacity() != capacity)
            .then(|| self.move_to_buffer_of(capacity))
    }

    /// Copies the received bytes to a new buffer of this capacity, and returns the old one,
    /// cleared.
    fn move_to_buffer_of(&mut self, capacity: usize) -> BytesMut {
        let mut kept = BytesMut::with_capacity(capacity);
        kept.extend_from_slice(&self.buffer);
        let mut buffer = std::mem::replace(&mut self.buffer, kept);
        buffer.clear();
        buffer
    }

    /// The number of missing bytes of a large frame that has partly arrived.
    fn missing_large_frame_bytes(&self) -> Option<usize> {
        let size = self.announced_frame_size().ok()??;
        let missing = (SIZE_LEN + size).saturating_sub(self.buffer.len());
        (size >= LARGE_FRAME_BYTES && missing > 0).then_some(missing)
    }

    fn announced_frame_size(&self) -> Result<Option<usize>, BadFrame> {
        let Some(size) = self.buffer.first_chunk::<SIZE_LEN>() else {
            return Ok(None);
        };
        let size = i32::from_be_bytes(*size);
        match usize::try_from(size) {
            Ok(positive) if positive > 0 => Ok(Some(positive)),
            _ => Err(BadFrame::NotPositive(size)),
        }
    }

    /// Reserves memory for the rest of the next frame, which has this size.
    pub fn reserve_for(&mut self, size: usize) {
        let missing = SIZE_LEN + size - self.buffer.len();
        // The announced size is untrusted. Beyond `RESERVED_BYTES_MAX`, reserve only as many bytes
        // as the peer has already sent.
        let earned = RESERVED_BYTES_MAX.max(self.buffer.len());
        self.buffer.reserve(missing.min(earned));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl FrameBuffer {
        fn next_frame(&mut self, limit: usize) -> Result<Option<Bytes>, BadFrame> {
            Ok(self
                .next_frame_size(limit)?
                .and_then(|size| self.take_frame(size)))
        }
    }

    fn buffer_with(bytes: &[u8]) -> FrameBuffer {
        let mut frames = FrameBuffer::default();
        frames.writable_space().put_slice(bytes);
        frames
    }

    #[test]
    fn frames_come_out_whole_and_in_order() {
        let mut frames = buffer_with(&[0, 0, 0, 2, 7, 8, 0, 0, 0, 3, 1]);
        assert_eq!(frames.next_frame(10).unwrap().unwrap(), &[7, 8][..]);
        assert_eq!(frames.next_frame(10), Ok(None));
        frames.writable_space().put_slice(&[2, 3]);
        assert_eq!(frames.next_frame(10).unwrap().unwrap(), &[1, 2, 3][..]);
        assert!(frames.buffer.is_empty());
    }

    #[test]
    fn a_bad_size_is_refused_before_its_bytes_arrive() {
        assert_eq!(
            buffer_with(&[0; 4]).next_frame(10),
            Err(BadFrame::NotPositive(0))
        );
        assert_eq!(
            buffer_with(&[255; 4]).next_frame(10),
            Err(BadFrame::NotPositive(-1))
        );
        let refused = Err(BadFrame::TooLarge {
            size: 11,
            limit: 10,
        });
        assert_eq!(buffer_with(&[0, 0, 0, 11]).next_frame(10), refused);
    }

    #[test]
    fn an_incomplete_small_frame_is_kept_in_a_small_buffer() {
        let mut frames = FrameBuffer::default();
        frames.replace_buffer(BytesMut::with_capacity(1 << 20));
        frames.writable_space().put_slice(&[0, 0, 0, 3, 1]);
        assert_eq!(frames.next_frame(10), Ok(None));
        let lent = frames.release_buffer().unwrap();
        assert!(lent.is_empty() && lent.capacity() > 1 << 19);
        assert!(frames.buffer.capacity() < 100);
        assert!(
            frames.release_buffer().is_none(),
            "there is nothing more to give"
        );
        assert!(frames.needs_larger_buffer());
        frames.replace_buffer(lent);
        frames.writable_space().put_slice(&[2, 3]);
        assert_eq!(frames.next_frame(10).unwrap().unwrap(), &[1, 2, 3][..]);
    }

    #[test]
    fn a_large_frame_is_read_to_its_end_and_keeps_its_buffer() {
        let mut frames = FrameBuffer::default();
        frames.replace_buffer(BytesMut::with_capacity(1 << 20));
        let size = 200_000_u32;
        frames.writable_space().put_slice(&size.to_be_bytes());
        assert_eq!(frames.next_frame(1 << 20), Ok(None));
        assert_eq!(frames.writable_space().remaining_mut(), 200_000);
        frames.writable_space().put_slice(&[0; 150_000]);
        assert!(frames.release_buffer().is_none());
        assert_eq!(frames.writable_space().remaining_mut(), 50_000);
        frames.writable_space().put_slice(&[0; 50_000]);
        let frame = frames.next_frame(1 << 20).unwrap().unwrap();
        assert_eq!(frame.len(), 200_000);
        assert!(frames.release_buffer().is_some());
    }

    #[test]
    fn only_large_produce_requests_share_the_read_buffer() {
        let small = [&[0, 0, 0, 4][..], &[0, 0, 0, 9]].concat();
        let other = [&8000_u32.to_be_bytes()[..], &[0, 1], &[7; 7998]].concat();
        let produce = [&8000_u32.to_be_bytes()[..], &[0, 0], &[7; 7998]].concat();
        for (bytes, is_slice) in [(small, false), (other, false), (produce, true)] {
            let mut frames = buffer_with(&bytes);
            let read = frames.buffer.as_ptr_range();
            let frame = frames.next_frame(10_000).unwrap().unwrap();
            assert_eq!(read.contains(&frame.as_ptr()), is_slice);
            assert_eq!(frame, &bytes[4..]);
        }
    }

    #[test]
    fn a_frame_with_a_buffer_of_its_own_is_not_copied() {
        let size = 3_000_000;
        let mut frames = buffer_with(&3_000_000_u32.to_be_bytes());
        assert_eq!(frames.next_frame(size), Ok(None));
        let bytes = vec![7; size];
        let mut sent = &bytes[..];
        while !sent.is_empty() {
            let space = frames.writable_space().remaining_mut().min(100_000);
            frames
                .writable_space()
                .put_slice(&sent[..space.min(sent.len())]);
            sent = &sent[space.min(sent.len())..];
            if !sent.is_empty() {
                assert_eq!(frames.next_frame(size), Ok(None));
            }
        }
        let read = frames.buffer.as_ptr_range();
        let frame = frames.next_frame(size).unwrap().unwrap();
        assert!(read.contains(&frame.as_ptr()));
        assert!(frame == bytes);
    }

    #[test]
    fn a_frame_in_a_fitting_buffer_leaves_nothing_behind() {
        let mut frames = FrameBuffer::default();
        frames.replace_buffer(BytesMut::with_capacity(1 << 20));
        frames
            .writable_space()
            .put_slice(&100_000_u32.to_be_bytes());
        assert_eq!(frames.kept_bytes(), 1 << 20);
        assert!(frames.fit_large_frame(100_000).is_some());
        assert!(frames.fit_large_frame(100_000).is_none());
        assert_eq!(frames.kept_bytes(), 100_004);
        frames.writable_space().put_slice(&[0; 100_000]);
        assert!(frames.remove_frame(100_000).is_unique());
    }

    #[test]
    fn an_announced_size_reserves_little_memory() {
        let mut claimed = buffer_with(&[0x06, 0, 0, 0]);
        assert_eq!(claimed.next_frame(usize::MAX), Ok(None));
        assert!(claimed.buffer.capacity() < 4 << 20);
    }
}
