//! A connected TCP socket, which tests can replace with a simulated one.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::{SockAddr, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::limits::Shortage;
use super::registered_socket::RegisteredSocket;
#[cfg(any(test, feature = "sim"))]
use super::sim;

/// The time between two probes of a connection that gets no acknowledgement.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// One end of a TCP connection. Its basic methods are those of tokio's type.
#[derive(Debug)]
pub enum TcpStream {
    Real(RegisteredSocket),
    #[cfg(any(test, feature = "sim"))]
    Simulated(sim::net::Stream),
}

impl TcpStream {
    /// Takes a socket from the runtime that has opened it.
    pub(super) fn from_tokio(stream: tokio::net::TcpStream) -> io::Result<Self> {
        // A message is written at once, so waiting for more bytes would only delay it.
        stream.set_nodelay(true)?;
        Ok(Self::Real(RegisteredSocket::new(stream.into_std()?.into())))
    }

    /// How few descriptors were free when this one was opened.
    pub fn shortage(&self) -> Shortage {
        match self {
            Self::Real(stream) => Shortage::shown_by(&stream.socket),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => Shortage::None,
        }
    }

    /// Makes the kernel end the connection once the other machine has acknowledged nothing for this
    /// long, also while this side only waits. A process that is slow or frozen does not cause that,
    /// unless its receive buffer is full.
    pub fn end_after_silence(&self, limit: Duration) -> io::Result<()> {
        match self {
            Self::Real(stream) => {
                let keepalive = TcpKeepalive::new().with_time(limit / 2);
                let keepalive = keepalive.with_interval(KEEPALIVE_INTERVAL);
                stream.socket.set_tcp_keepalive(&keepalive)?;
                #[cfg(target_os = "linux")]
                stream.socket.set_tcp_user_timeout(Some(limit))?;
                Ok(())
            }
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => Ok(()),
        }
    }

    /// Another handle of the same socket, as dup(2) returns it.
    pub fn try_clone(&self) -> io::Result<Self> {
        match self {
            Self::Real(stream) => Ok(Self::Real(RegisteredSocket::new(
                stream.socket.try_clone()?,
            ))),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => ip_address(&stream.socket.local_addr()?),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => Ok(stream.local_addr()),
        }
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => ip_address(&stream.socket.peer_addr()?),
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
        std::future::poll_fn(|cx| self.poll_read_ready(cx)).await
    }

    #[cfg(any(test, feature = "sim"))]
    pub async fn writable(&self) -> io::Result<()> {
        match self {
            Self::Real(stream) => stream.send(|_| Ok(0)).await.map(drop),
            Self::Simulated(stream) => {
                stream.writable().await;
                Ok(())
            }
        }
    }

    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Real(stream) => stream.try_receive(&mut &mut *buffer),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => stream.try_receive(&mut &mut *buffer),
        }
    }

    /// Sends as many bytes as the socket takes without waiting, and returns their number.
    pub fn send_now(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Real(stream) => stream.socket.send(bytes),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(stream) => stream.try_send(&[IoSlice::new(bytes)]),
        }
    }

    /// Whether the other end has closed its sending half or reset the connection. Reads nothing.
    pub fn is_closed_by_peer(&self) -> bool {
        match self {
            Self::Real(stream) => match stream.socket.peek(&mut [MaybeUninit::uninit()]) {
                Ok(0) => true,
                // Unread bytes may precede the end, such as the last alert of TLS.
                Ok(_) => stream.is_read_closed(),
                Err(error) => error.kind() != io::ErrorKind::WouldBlock,
            },
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => false,
        }
    }

    /// The number of bytes that have arrived and were not read yet.
    pub fn unread_bytes(&self) -> usize {
        match self {
            Self::Real(stream) => super::socket::unread_bytes(&stream.socket),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(_) => 0,
        }
    }

    /// Closes one or both halves of the connection, as shutdown(2) does.
    pub fn shut_down(&self, half: Shutdown) -> io::Result<()> {
        match self {
            Self::Real(stream) => stream.socket.shutdown(half),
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
            Self::Real(stream) => loop {
                ready!(stream.poll_read_ready(cx))?;
                match stream.try_receive(buffer) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    received => return Poll::Ready(received.map(drop)),
                }
            },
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
            Self::Real(stream) => {
                stream.poll_send(cx, &|it| it.send_with_flags(bytes, libc::MSG_NOSIGNAL))
            }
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
            Self::Real(stream) => stream.poll_send(cx, &|it| {
                it.send_vectored_with_flags(slices, libc::MSG_NOSIGNAL)
            }),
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

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(match self.shut_down(Shutdown::Write) {
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
            result => result,
        })
    }
}

fn ip_address(address: &SockAddr) -> io::Result<SocketAddr> {
    address
        .as_socket()
        .ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}
