//! One large read buffer for each thread, used by whichever connection is reading.
//!
//! An idle connection therefore holds only the bytes of its incomplete frame, and no buffer.

use bytes::BytesMut;

/// The size of a read buffer. Larger frames need a buffer of their own.
pub(super) const BUFFER_BYTES: usize = 512 << 10;

barnabas_base::thread_buffers! {
    static SPARE_BUFFER: Option<BytesMut> = None;
}

/// Returns this thread's read buffer, or a new one while that is in use.
pub(super) fn take_read_buffer() -> BytesMut {
    let spare = SPARE_BUFFER.with_borrow_mut(Option::take);
    spare.unwrap_or_else(|| BytesMut::with_capacity(BUFFER_BYTES))
}

/// Keeps an empty read buffer for the next connection of this thread. A buffer of another size is
/// freed; a buffer that a request still refers to is freed together with the request.
pub(super) fn return_read_buffer(mut buffer: BytesMut) {
    if buffer.try_reclaim(BUFFER_BYTES) && buffer.capacity() < 4 * BUFFER_BYTES {
        SPARE_BUFFER.with_borrow_mut(|spare| *spare = Some(buffer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_once_its_frames_are_dropped() {
        let mut buffer = take_read_buffer();
        let memory = buffer.as_ptr();
        buffer.extend_from_slice(&[7; 1000]);
        let frame = buffer.split_to(1000).freeze();
        drop(frame);
        return_read_buffer(buffer);
        let again = take_read_buffer();
        assert_eq!(again.as_ptr(), memory);
        assert!(again.is_empty() && again.capacity() >= BUFFER_BYTES);
    }

    #[test]
    fn a_buffer_with_a_live_frame_is_not_reused() {
        let mut buffer = take_read_buffer();
        buffer.extend_from_slice(&[7; 1000]);
        let frame = buffer.split_to(1000).freeze();
        return_read_buffer(buffer);
        let mut other = take_read_buffer();
        other.extend_from_slice(&[8; 1000]);
        assert!(frame.iter().all(|byte| *byte == 7));
    }
}
