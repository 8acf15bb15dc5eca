//! A connection that fails if its client is too slow. A timer exists only while the server waits for
//! the client in the middle of a request or a response, so a kept-alive connection costs nothing.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::os::clock;

/// How long a client may take to send a request, and again to read the response.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);

/// A stream whose reads and writes fail with `TimedOut` after the deadline of their message.
pub(super) struct DeadlineStream<S> {
    stream: S,
    phase: Phase,
    timer: Option<BoxFuture<'static, ()>>,
}

/// | phase | begins with |
/// |---|---|
/// | `Receiving` | the connection, or the first byte of a later request |
/// | `Sending` | the first write of a response |
/// | `Idle` | the flush after a response |
#[derive(Clone, Copy)]
enum Phase {
    Receiving { deadline: Instant },
    Sending { deadline: Instant },
    Idle,
}

impl<S> DeadlineStream<S> {
    pub(super) fn new(stream: S) -> Self {
        let deadline = clock::now() + CLIENT_TIMEOUT;
        Self {
            stream,
            phase: Phase::Receiving { deadline },
            timer: None,
        }
    }

    fn enter(&mut self, phase: Phase) {
        (self.phase, self.timer) = (phase, None);
    }

    /// Turns an operation that waits beyond the deadline into an error.
    fn limit<T>(&mut self, cx: &mut Context<'_>, poll: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let (Poll::Pending, Phase::Receiving { deadline } | Phase::Sending { deadline }) =
            (&poll, self.phase)
        else {
            return poll;
        };
        if clock::now() < deadline {
            let sleep = || clock::sleep_until(deadline).boxed();
            ready!(self.timer.get_or_insert_with(sleep).poll_unpin(cx));
        }
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for DeadlineStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let read = Pin::new(&mut this.stream).poll_read(cx, buffer);
        if read.is_ready() && matches!(this.phase, Phase::Idle) {
            let deadline = clock::now() + CLIENT_TIMEOUT;
            this.enter(Phase::Receiving { deadline });
        }
        this.limit(cx, read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for DeadlineStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if !matches!(this.phase, Phase::Sending { .. }) {
            let deadline = clock::now() + CLIENT_TIMEOUT;
            this.enter(Phase::Sending { deadline });
        }
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, slices);
        this.limit(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if matches!(this.phase, Phase::Sending { .. }) {
            this.enter(Phase::Idle);
        }
        Pin::new(&mut this.stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    /// The client's and the server's end of a connection after one request and its response.
    async fn kept_alive() -> (DuplexStream, DeadlineStream<DuplexStream>) {
        let (mut client, server) = duplex(4);
        let mut server = DeadlineStream::new(server);
        client.write_u8(1).await.unwrap();
        server.read_u8().await.unwrap();
        server.write_u8(2).await.unwrap();
        server.flush().await.unwrap();
        client.read_u8().await.unwrap();
        (client, server)
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_connection_must_send_a_request() {
        let (_client, server) = duplex(4);
        let error = DeadlineStream::new(server).read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn a_kept_alive_connection_has_no_timer() {
        let (_client, mut server) = kept_alive().await;
        let read = tokio::time::timeout(CLIENT_TIMEOUT * 100, server.read_u8());
        assert!(read.await.is_err());
        assert!(server.timer.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn single_bytes_do_not_extend_the_deadline_of_a_request() {
        let (mut client, mut server) = kept_alive().await;
        let started = clock::now();
        let trickle = async {
            loop {
                client.write_u8(1).await.unwrap();
                clock::sleep(CLIENT_TIMEOUT / 3).await;
            }
        };
        let mut request = [0; 100];
        tokio::select! {
            read = server.read_exact(&mut request) => assert!(read.is_err()),
            () = trickle => {}
        }
        assert_eq!(clock::now() - started, CLIENT_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_must_be_read() {
        let (_client, mut server) = kept_alive().await;
        let error = server.write_all(&[0; 5]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
