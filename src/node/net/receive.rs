//! Reads the bytes of a connection into its frame buffer, which holds no memory while it waits.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use bytes::buf::Limit;

use super::buffers;
use super::frame_memory::SMALL_FRAME_BYTES;
use super::login_memory::LoginMemory;
use super::registry::ConnectionGuard;
use super::transport::Transport;
use barnabas_os::net::TcpStream;
use barnabas_protocol::chunk::Chunks;
use barnabas_protocol::frame::{BadFrame, FrameBuffer, SIZE_LEN};
use barnabas_protocol::simple_produce::without_records;
use barnabas_security::session::Session;

/// An unfinished message counts against `LoginMemory` only once more than this has arrived. Usual
/// messages are smaller.
const UNCOUNTED_BYTES: usize = 16 << 10;

/// A connection on which requests and responses alternate, as during a login.
pub(super) struct Socket<'a> {
    pub(super) guard: &'a ConnectionGuard,
    pub(super) transport: &'a mut Transport,
    pub(super) frames: &'a mut FrameBuffer,
    pub(super) memory: &'a LoginMemory,
    pub(super) session: &'a Arc<Session>,
}

impl Socket<'_> {
    /// Reads the next frame, which may have at most `limit` bytes. Returns `None` at the end of the
    /// stream.
    pub(super) async fn read_frame(
        &mut self,
        limit: usize,
    ) -> io::Result<Result<Option<Bytes>, BadFrame>> {
        let mut charged = None;
        loop {
            // A client that never lets the socket run dry must not keep the thread.
            tokio::task::coop::consume_budget().await;
            let size = match self.frames.next_frame_size(limit) {
                Ok(size) => size,
                Err(bad) => return Ok(Err(bad)),
            };
            // Memory is reserved only for bytes that have arrived.
            if let Some(size) = size.filter(|size| self.frames.has_frame(*size)) {
                return Ok(Ok(self.frames.take_frame(size)));
            }
            if let Some(size) = size
                && self.frames.received().len() > UNCOUNTED_BYTES
            {
                charged.get_or_insert_with(|| self.memory.charge(size, self.session));
            }
            let read = read_available(self.guard.stream(), self.transport, self.frames, |_| {
                usize::MAX
            });
            if read.await? == 0 {
                return Ok(Ok(None));
            }
            self.guard.record_activity();
        }
    }

    /// Reads past the next frame, which has this size, if it is a Produce request for one partition.
    /// Returns that request without its records.
    pub(super) async fn skip_records(&mut self, size: usize) -> Option<Bytes> {
        while self.frames.received().len() < SMALL_FRAME_BYTES.min(size) {
            fit_buffer(self.frames, SMALL_FRAME_BYTES);
            self.read_at_most(SMALL_FRAME_BYTES).await?;
        }
        let request = without_records(self.frames.received())?;
        let mut left = SIZE_LEN + size;
        loop {
            let arrived = left.min(self.frames.received().len());
            self.frames.discard(arrived);
            left -= arrived;
            if left == 0 {
                return Some(request.into());
            }
            self.read_at_most(left).await?;
        }
    }

    /// Reads once, at most `bytes`. Returns `None` if the connection has ended.
    async fn read_at_most(&mut self, bytes: usize) -> Option<()> {
        self.release_buffer();
        tokio::task::coop::consume_budget().await;
        let read = read_available(self.guard.stream(), self.transport, self.frames, |_| bytes);
        (read.await.ok()? > 0).then(|| self.guard.record_activity())
    }

    pub(super) async fn write(&mut self, mut chunks: Chunks) -> io::Result<()> {
        let stream = self.guard.stream();
        if chunks.is_empty() || self.transport.try_write(stream, &mut chunks)? {
            return Ok(());
        }
        Box::pin(self.transport.write_all(stream, &mut chunks, &|_| {})).await
    }

    pub(super) fn release_buffer(&mut self) {
        release_buffer(self.frames);
    }
}

/// The reason to close a connection after an invalid frame. `options` are those that limit its size.
pub(super) fn describe_bad_frame(bad: BadFrame, options: &str) -> String {
    match bad {
        // The size is the beginning of a TLS record: a handshake (22) of version 3.x.
        BadFrame::TooLarge { size, .. } if size >> 16 == 0x1603 => {
            "the client uses TLS, but this listener does not".to_owned()
        }
        BadFrame::TooLarge { size, .. } if is_http_method(size) => {
            "the client uses HTTP; metrics and health checks are at http.address".to_owned()
        }
        BadFrame::TooLarge { .. } => format!("{bad} ({options})"),
        BadFrame::NotPositive(_) => bad.to_string(),
    }
}

/// Whether the four bytes that were read as a frame's size begin an HTTP request.
fn is_http_method(size: usize) -> bool {
    u32::try_from(size).is_ok_and(|size| matches!(&size.to_be_bytes(), b"GET " | b"HEAD"))
}

/// Reads available bytes; returns their number, 0 at the end of the stream. The connection holds no
/// read buffer while it waits for input. `limit` gets the number of buffered bytes, and returns how
/// many more may be read.
pub(super) async fn read_available(
    stream: &TcpStream,
    transport: &mut Transport,
    frames: &mut FrameBuffer,
    limit: impl Fn(usize) -> usize,
) -> io::Result<usize> {
    poll_fn(|cx| {
        loop {
            if !transport.has_received_data() {
                let Poll::Ready(ready) = stream.poll_read_ready(cx) else {
                    release_buffer(frames);
                    return Poll::Pending;
                };
                ready?;
            }
            if frames.needs_larger_buffer() {
                frames.replace_buffer(buffers::take_read_buffer());
            }
            let most = limit(frames.received().len());
            let mut space = frames.writable_space();
            space.set_limit(most.min(Limit::limit(&space)));
            match transport.try_receive(stream, &mut space) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return Poll::Ready(read),
            }
        }
    })
    .await
}

/// Gives the read buffer back to the thread, if this connection has it.
pub(super) fn release_buffer(frames: &mut FrameBuffer) {
    if let Some(buffer) = frames.release_buffer() {
        buffers::return_read_buffer(buffer);
    }
}

/// See [`FrameBuffer::fit_large_frame`].
pub(super) fn fit_buffer(frames: &mut FrameBuffer, bytes: usize) {
    if let Some(buffer) = frames.fit_large_frame(bytes) {
        buffers::return_read_buffer(buffer);
    }
}
