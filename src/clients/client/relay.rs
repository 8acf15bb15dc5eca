//! Connections without a socket. A node hands each request to a function, which can execute it on
//! behalf of a user whose credentials the node does not have.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::buf::Chain;
use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use barnabas_protocol::frame::SIZE_LEN;

/// Brings requests to brokers.
pub trait Relay: fmt::Debug + Send + Sync {
    /// Returns the response of the broker at this address. Both messages lack their size.
    fn exchange(
        self: Arc<Self>,
        address: (String, u16),
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>>;
}

/// A stream that passes on one request with each flush. It does not support pipelining.
pub(super) struct RelayedStream {
    relay: Arc<dyn Relay>,
    address: (String, u16),
    /// The request that was written since the last flush, with its size prefix.
    written: BytesMut,
    /// The exchange whose response has not arrived yet. The lock only makes the stream `Sync`.
    pending: Mutex<Option<BoxFuture<'static, io::Result<Bytes>>>>,
    /// The part of the size prefix and of the response that was not read yet.
    unread: Option<Chain<Bytes, Bytes>>,
}

impl RelayedStream {
    pub(super) fn new(relay: Arc<dyn Relay>, host: &str, port: u16) -> Self {
        Self {
            relay,
            address: (host.to_owned(), port),
            written: BytesMut::new(),
            pending: Mutex::default(),
            unread: None,
        }
    }
}

impl AsyncWrite for RelayedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().written.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.pending.get_mut().is_some() {
            return Poll::Ready(Err(io::ErrorKind::Unsupported.into()));
        }
        if this.written.len() > SIZE_LEN {
            let request = std::mem::take(&mut this.written).freeze().slice(SIZE_LEN..);
            let exchange = this.relay.clone().exchange(this.address.clone(), request);
            *this.pending.get_mut() = Some(exchange);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for RelayedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Some(exchange) = this.pending.get_mut() {
            let response = ready!(exchange.as_mut().poll(cx));
            *this.pending.get_mut() = None;
            let response = response?;
            let size = u32::try_from(response.len()).map_err(io::Error::other)?;
            this.unread = Some(Bytes::copy_from_slice(&size.to_be_bytes()).chain(response));
        }
        // Like an idle socket, the stream stays open without a request.
        let Some(unread) = &mut this.unread else {
            return Poll::Pending;
        };
        let count = unread.chunk().len().min(buffer.remaining());
        buffer.put_slice(&unread.chunk()[..count]);
        unread.advance(count);
        this.unread.take_if(|it| !it.has_remaining());
        Poll::Ready(Ok(()))
    }
}

impl fmt::Debug for RelayedStream {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "relayed to {:?}", self.address)
    }
}
