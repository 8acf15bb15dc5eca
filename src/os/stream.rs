//! A connected TCP socket, which tests can replace with a simulated one.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};

use super::limits::Shortage;
#[cfg(any(test, feature = "sim"))]
use super::sim;
use super::tasks::WorkerSlot;

/// One end of a TCP connection. Its basic methods are those of tokio's type.
#[derive(Debug)]
pub enum TcpStream {
    Real(tokio::net::TcpStream),
    #[cfg(any(test, feature = "sim"))]
    Simulated(sim::net::Stream),
}

impl TcpStream {
    /// Prepares an accepted socket for a task on the worker thread of `slot`.
    pub fn move_to_worker(self, slot: &WorkerSlot) -> io::Result<Self> {
        match self {
            Self::Real(stream) => {
                stream.set_nodelay(true)?;
                let stream = stream.into_std()?;
                slot.run_in_runtime(|| tokio::net::TcpStream::from_std(stream).map(Self::Real))
            }
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => Ok(self),
        }
    }

    /// How few descriptors were free when this one was opened.
    pub fn shortage(&self) -> Shortage {
        match self {
            Self::Real(stream) => Shortage::shown_by(stream),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => Shortage::None,
        }
    }

    /// Another handle of the same socket, as dup(2) returns it.
    pub fn try_clone(&self) -> io::Result<Self> {
        match self {
            Self::Real(stream) => {
                let copy = SockRef::from(stream).try_clone()?;
                tokio::net::TcpStream::from_std(copy.into()).map(Self::Real)
            }
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => stream.local_addr(),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => Ok(stream.local_addr()),
        }
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => stream.peer_addr(),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => Ok(stream.peer_addr()),
        }
    }

    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Real(stream) => stream.poll_read_ready(cx),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => stream.poll_read_ready(cx).map(Ok),
        }
    }

    pub async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Real(stream) => stream.readable().await,
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => std::future::poll_fn(|cx| self.poll_read_ready(cx)).await,
        }
    }

    #[cfg(any(test, feature = "sim"))]
    pub async fn writable(&self) -> io::Result<()> {
        match self {
            Self::Real(stream) => stream.writable().await,
            Self::Simulated(stream) => {
                stream.writable().await;
                Ok(())
            }
        }
    }

    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Real(stream) => stream.try_read(buffer),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => stream.try_receive(&mut &mut *buffer),
        }
    }

    /// Sends as many bytes as the socket takes without waiting, and returns their number.
    pub fn send_now(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Real(stream) => SockRef::from(stream).send(bytes),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => stream.try_send(&[IoSlice::new(bytes)]),
        }
    }

    /// Whether the other end has closed its sending half or reset the connection. Reads nothing.
    pub fn is_closed_by_peer(&self) -> bool {
        match self {
            Self::Real(stream) => match SockRef::from(stream).peek(&mut [MaybeUninit::uninit()]) {
                Ok(0) => true,
                // Unread bytes may precede the end, such as the last alert of TLS.
                Ok(_) => matches!(
                    stream.ready(Interest::READABLE).now_or_never(),
                    Some(Ok(ready)) if ready.is_read_closed()
                ),
                Err(error) => error.kind() != io::ErrorKind::WouldBlock,
            },
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => false,
        }
    }

    /// Closes one or both halves of the connection, as shutdown(2) does.
    pub fn shut_down(&self, half: Shutdown) -> io::Result<()> {
        match self {
            Self::Real(stream) => SockRef::from(stream).shutdown(half),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => stream.shut_down(half),
        }
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_read(cx, buffer),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => {
                let ready = stream.poll_read_ready(cx);
                ready.map(|()| stream.try_receive(buffer).map(drop))
            }
        }
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_write(cx, bytes),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => stream.poll_send(cx, &[IoSlice::new(bytes)]),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => stream.poll_send(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_shutdown(cx),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => Poll::Ready(stream.shut_down(Shutdown::Write)),
        }
    }
}
