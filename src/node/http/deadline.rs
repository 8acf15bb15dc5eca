//! A connection that fails if its client is too slow to send its request or to read the response.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use barnabas_os::clock;

/// How long a client may take to send a request, and again to read the response.
pub(super) const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection that is kept alive waits for the next request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Receiving,
    Sending,
    Idle,
}

/// A stream whose reads and writes fail with `TimedOut` after the deadline of their message.
pub(super) struct DeadlineStream<S> {
    stream: S,
    deadline: Instant,
    phase: Phase,
    timer: Option<BoxFuture<'static, ()>>,
}

impl<S> DeadlineStream<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            deadline: clock::now() + CLIENT_TIMEOUT,
            phase: Phase::Receiving,
            timer: None,
        }
    }

    /// Switches to `phase`. A change of the phase starts a new deadline.
    fn enter(&mut self, phase: Phase) {
        if std::mem::replace(&mut self.phase, phase) != phase {
            let limit = if phase == Phase::Idle {
                IDLE_TIMEOUT
            } else {
                CLIENT_TIMEOUT
            };
            self.deadline = clock::now() + limit;
            self.timer = None;
        }
    }

    /// Turns an operation that waits beyond the deadline into an error.
    fn limit<T>(&mut self, cx: &mut Context<'_>, poll: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if poll.is_ready() {
            return poll;
        }
        let deadline = self.deadline;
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
        if read.is_ready() {
            this.enter(Phase::Receiving);
            return read;
        }
        if this.phase == Phase::Sending {
            this.enter(Phase::Idle);
        }
        // The end of an idle connection is no failure.
        let is_idle = this.phase == Phase::Idle;
        this.limit(cx, read)
            .map(|result| if is_idle { Ok(()) } else { result })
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
        this.enter(Phase::Sending);
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, slices);
        this.limit(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let done = Pin::new(&mut this.stream).poll_flush(cx);
        this.limit(cx, done)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let done = Pin::new(&mut this.stream).poll_shutdown(cx);
        this.limit(cx, done)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    /// The client's and the server's end of a connection.
    fn connection() -> (DuplexStream, DeadlineStream<DuplexStream>) {
        let (client, server) = duplex(4);
        (client, DeadlineStream::new(server))
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_connection_must_send_a_request() {
        let (_client, mut server) = connection();
        let error = server.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn single_bytes_do_not_extend_the_deadline_of_a_request() {
        let (mut client, mut server) = connection();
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
    async fn a_response_must_be_read_in_a_time_of_its_own() {
        let (_client, mut server) = connection();
        clock::sleep(CLIENT_TIMEOUT * 2).await;
        let started = clock::now();
        let error = server.write_all(&[0; 5]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(clock::now() - started, CLIENT_TIMEOUT);
    }
}
