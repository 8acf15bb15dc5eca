//! Non-blocking I/O on TCP sockets; on Linux, files are sent without a copy (sendfile(2)).

use std::io::{self, IoSlice};
use std::os::fd::AsRawFd;

use bytes::BufMut;
use nix::libc;

use super::disk::File;
use super::net::TcpStream;
use super::system;

/// Replaces a stream with its real socket. For a simulated one, returns the result of the call.
macro_rules! real_socket {
    ($stream:ident, $($simulated_call:tt)+) => {
        #[cfg(not(any(test, feature = "sim")))]
        let TcpStream::Real($stream) = $stream;
        #[cfg(any(test, feature = "sim"))]
        let $stream = match $stream {
            TcpStream::Real(stream) => stream,
            TcpStream::Simulated(stream) => return stream.$($simulated_call)+,
        };
    };
}

/// Sends up to `len` bytes of `file` from `position`, as many as the socket accepts; waits until it
/// accepts some. Returns the number of bytes sent, which is zero if the file ends at `position`.
pub async fn send_file(
    stream: &TcpStream,
    file: &File,
    position: u64,
    len: usize,
) -> io::Result<usize> {
    real_socket!(stream, send_file(file, position, len).await);
    let start = i64::try_from(position).map_err(|_| io::ErrorKind::InvalidInput)?;
    let sent = stream
        .send(|socket| system::send_file(socket, file, start, len))
        .await;
    // A fast socket never makes this task wait, so the task has to yield here.
    tokio::task::coop::consume_budget().await;
    sent
}

/// Sends as many bytes of `slices` as the socket accepts; waits until it accepts some.
/// `more_follows` lets the kernel wait for more data before it sends the last packet (MSG_MORE).
pub async fn send_bytes(
    stream: &TcpStream,
    slices: &[IoSlice<'_>],
    more_follows: bool,
) -> io::Result<usize> {
    real_socket!(stream, send(slices).await);
    let flags = system::send_flags(more_follows);
    stream
        .send(|socket| socket.send_vectored_with_flags(slices, flags))
        .await
}

/// [`send_bytes`] without waiting: fails with `WouldBlock` if the socket accepts nothing.
pub fn try_send_bytes(
    stream: &TcpStream,
    slices: &[IoSlice<'_>],
    more_follows: bool,
) -> io::Result<usize> {
    real_socket!(stream, try_send(slices));
    let flags = system::send_flags(more_follows);
    stream.socket.send_vectored_with_flags(slices, flags)
}

/// [`send_file`] without waiting: fails with `WouldBlock` if the socket accepts nothing.
pub fn try_send_file(
    stream: &TcpStream,
    file: &File,
    position: u64,
    len: usize,
) -> io::Result<usize> {
    real_socket!(stream, try_send_file(file, position, len));
    let offset = i64::try_from(position).map_err(|_| io::ErrorKind::InvalidInput)?;
    system::send_file(&stream.socket, file, offset, len)
}

/// The number of bytes that wait in a socket, or 0 if the system does not report it.
#[expect(unsafe_code, reason = "ioctl(2) has no safe wrapper")]
pub(super) fn unread_bytes(socket: &impl AsRawFd) -> usize {
    let mut bytes: libc::c_int = 0;
    // SAFETY: FIONREAD writes one `int` through the pointer, and nothing if it fails.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::FIONREAD, &raw mut bytes) };
    bytes.try_into().unwrap_or(0)
}

/// Reads the bytes that have arrived on a socket; fails with `WouldBlock` if there are none.
pub fn try_receive(stream: &TcpStream, buffer: &mut impl BufMut) -> io::Result<usize> {
    real_socket!(stream, try_receive(buffer));
    stream.try_receive(buffer)
}
