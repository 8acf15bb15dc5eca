//! A connected socket that waits in the runtime of the task that polls it. Tasks move between
//! runtimes (see `workers`), and pooled connections between tasks. Only one task may wait at a
//! time.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::task::{Context, Poll, ready};

use bytes::BufMut;
use futures_util::FutureExt;
use parking_lot::Mutex;
use socket2::{Domain, Socket, Type};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::runtime_id::RuntimeId;

/// A non-blocking socket.
#[derive(Debug)]
pub struct RegisteredSocket {
    /// It is dropped before the socket, whose descriptor it names.
    registration: Mutex<Option<Registration>>,
    pub(super) socket: Socket,
}

/// The registration of the socket with the event loop of one runtime.
#[derive(Debug)]
struct Registration {
    runtime: RuntimeId,
    events: AsyncFd<RawFd>,
}

impl RegisteredSocket {
    pub(super) fn new(socket: Socket) -> Self {
        Self {
            registration: Mutex::new(None),
            socket,
        }
    }

    /// Connects to `address`. tokio's own socket is not used, because it stays with the runtime
    /// that has created it, even if a disk blocks the thread of that runtime.
    pub(super) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        if let Err(error) = socket.connect(&address.into())
            && error.raw_os_error() != Some(libc::EINPROGRESS)
        {
            return Err(error);
        }
        let connecting = Self::new(socket);
        connecting
            .send(|it| it.take_error()?.map_or(Ok(0), Err))
            .await?;

        // The caller may pass the socket to another runtime. All runtimes that are not workers have
        // the same id, so `register` would not notice that. The next use registers it anew.
        *connecting.registration.lock() = None;
        Ok(connecting)
    }

    pub(super) fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut registration = self.registration.lock();
        self.register(&mut registration)?
            .poll_read_ready(cx)
            .map_ok(drop)
    }

    /// Reads the bytes that have arrived; fails with `WouldBlock` if none were reported.
    ///
    /// A read that does not fill the buffer has emptied the socket. The socket then counts as not
    /// readable until the kernel reports new bytes (epoll is edge-triggered here), which saves a
    /// useless system call.
    #[expect(
        unsafe_code,
        reason = "the kernel fills memory that is not initialized"
    )]
    pub(super) fn try_receive(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        let mut registration = self.registration.lock();
        // SAFETY: `recv` only writes initialized bytes to the slice, and reads none.
        let space = unsafe { buffer.chunk_mut().as_uninit_slice_mut() };
        let mut received = None;
        let result = self
            .register(&mut registration)?
            .try_io(Interest::READABLE, |_| {
                // Returning `WouldBlock` makes tokio clear the readiness. The bytes are not lost,
                // because their number is kept in `received`.
                match *received.insert(self.socket.recv(space)?) {
                    bytes if 0 < bytes && bytes < space.len() => {
                        Err(io::ErrorKind::WouldBlock.into())
                    }
                    bytes => Ok(bytes),
                }
            });
        let bytes = received.map_or(result, Ok)?;
        // SAFETY: `recv` has initialized this many bytes at the start of the chunk.
        unsafe { buffer.advance_mut(bytes) };
        Ok(bytes)
    }

    /// Calls `send` whenever the socket is writable, until it no longer fails with `WouldBlock`.
    pub(super) fn poll_send(
        &self,
        cx: &mut Context<'_>,
        send: &dyn Fn(&Socket) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        let mut registration = self.registration.lock();
        let events = self.register(&mut registration)?;
        loop {
            if let Ok(sent) = ready!(events.poll_write_ready(cx))?.try_io(|_| send(&self.socket)) {
                return Poll::Ready(sent);
            }
        }
    }

    pub(super) async fn send(
        &self,
        send: impl Fn(&Socket) -> io::Result<usize>,
    ) -> io::Result<usize> {
        poll_fn(move |cx| self.poll_send(cx, &send)).await
    }

    /// Whether the kernel has reported the end of the input.
    pub(super) fn is_read_closed(&self) -> bool {
        self.registration.lock().as_ref().is_some_and(|it| {
            matches!(it.events.readable().now_or_never(), Some(Ok(it)) if it.ready().is_read_closed())
        })
    }

    /// Returns the registration with the current runtime. A registration with another runtime is
    /// replaced first.
    #[inline]
    fn register<'a>(
        &self,
        registration: &'a mut Option<Registration>,
    ) -> io::Result<&'a AsyncFd<RawFd>> {
        let runtime = RuntimeId::current();
        if registration.as_ref().is_none_or(|it| it.runtime != runtime) {
            self.register_anew(registration, runtime)?;
        }
        Ok(&registration.as_ref().expect("it is set above").events)
    }

    #[cold]
    #[expect(
        unsafe_code,
        reason = "a registration that owned a socket would need a second descriptor"
    )]
    fn register_anew(
        &self,
        registration: &mut Option<Registration>,
        runtime: RuntimeId,
    ) -> io::Result<()> {
        *registration = None;
        // SAFETY: The socket is never replaced, and is closed only after its registration is
        // dropped.
        let events = unsafe { AsyncFd::register(self.socket.as_raw_fd()) }?;
        *registration = Some(Registration { runtime, events });
        Ok(())
    }
}
