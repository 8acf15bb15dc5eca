//! Listeners and connections: request frames in, responses out, in the order of the requests.
//!
//! - `listener`: accepts connections.
//! - `limits`: the most connections, and the highest rate of new ones.
//! - `address_quotas`: the rate of new connections from each IP address.
//! - `registry`: all open connections of a node; closes idle ones.
//! - `stats`: the counters of a listener.
//! - `activity`: the clients and the latest refusals, for the console.
//! - `connection`: the task that serves one connection.
//! - `response_queue`: its replies that are not sent yet.
//! - `authenticate`: the SASL login of a connection.
//! - `failed_login`: counts and logs a failed authentication, also for the HTTP ports.
//! - `receive`: reads frames.
//! - `budget`: the limits of Kafka's options that all connections share.
//! - `memory_limits`: the most memory for one frame, request or response.
//! - `memory_account`: counts the memory of all requests and responses, and queues those that need more.
//! - `frame_memory`: reserves that memory for a request frame.
//! - `stall`: detects a client that holds memory without making progress.
//! - `login_memory`: the memory of unfinished logins.
//! - `buffers`: one read buffer for each thread.
//! - `transport`: sends and receives with or without TLS.
//! - `writer`: sends responses, also from files.
//! - `send`: the part of it that never waits.
//! - `copied_slices`: the short file slices that a thread has just sent.
//! - `handshake`: the TLS handshake of a new connection, and why it fails.
//! - `tls`: encrypts and decrypts the records of a connection.
//! - `tls_writer`: `writer` with TLS.
//! - `tls_buffer`: the memory of encrypted records.

pub mod activity;
mod address_quotas;
pub mod authenticate;
pub mod budget;
mod buffers;
mod connection;
mod copied_slices;
pub mod failed_login;
mod frame_memory;
mod handshake;
mod limits;
pub mod listener;
mod login_memory;
pub mod memory_account;
pub mod memory_limits;
mod receive;
pub mod registry;
mod response_queue;
mod send;
mod stall;
pub mod stats;
mod tls;
mod tls_buffer;
mod tls_writer;
mod transport;
mod writer;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::protocol::StrBytes;

use self::activity::Activity;
use barnabas_protocol::chunk::Chunks;
use barnabas_protocol::error::Refusal;
use barnabas_security::quota::limits::AddressLimits;
use barnabas_security::session::Session;

/// Executes the requests that arrive on connections, and returns their responses.
pub trait Service: Send + Sync + 'static {
    /// The most bytes that a request frame may have (`socket.request.max.bytes`).
    fn frame_limit(&self) -> usize;

    /// Decides about a frame above that limit, which options may have raised since.
    fn review_frame(&self, _size: usize) -> LargeFrame {
        LargeFrame::Forbidden
    }

    /// The current quotas of IP addresses.
    fn address_limits(&self) -> Arc<AddressLimits> {
        Arc::default()
    }

    /// Where refused connections are recorded.
    fn activity(&self) -> Option<&Activity> {
        None
    }

    /// Classifies a request by the first bytes of its frame, which decides how soon it gets memory.
    /// This is called only while memory is scarce.
    fn route(&self, _: &Arc<Session>, _received: &[u8]) -> Route {
        Route::Usual
    }

    /// Executes one request. The connection's next request starts only after this future completes.
    /// While it waits, responses to earlier requests are sent.
    /// A slow response is returned as [`EncodedReply::Pending`] and may finish later.
    fn call(
        &self,
        session: &Arc<Session>,
        frame: Bytes,
    ) -> BoxFuture<'static, Result<EncodedReply, CloseConnection>>;

    /// Executes the first requests directly in the read buffer, if that needs no waiting, and
    /// passes on their replies. Returns the bytes of their frames; `None` if the first request
    /// needs [`Self::call`].
    fn call_immediately(&self, _: &Arc<Session>, _: Received<'_>, _: Replies<'_>) -> Option<usize> {
        None
    }

    /// The error response to a request, without executing it; `None` if it has no response.
    fn refuse(&self, frame: Bytes, refusal: &Refusal) -> Option<Chunks>;
}

/// The verdict on a frame above [`Service::frame_limit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LargeFrame {
    /// The limit is high enough now.
    Allowed,
    /// The frame is too large only for this node's memory. Kafka would read it, so a producer gets
    /// an error instead of a closed connection.
    BeyondMemory,
    Forbidden,
}

/// What decides how soon a request gets memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    Usual,
    /// Another node replicates, or takes part in the quorum.
    OfNode,
    /// A write to a directory whose disk is slow.
    ToSlowDisk,
    /// Any other request while a disk is slow.
    BesideSlowDisk,
}

/// The bytes that have arrived on a connection, starting with the size of a frame.
#[derive(Clone, Copy)]
pub struct Received<'a> {
    pub bytes: &'a [u8],
    /// The most requests that may be executed.
    pub count_max: usize,
    /// The largest frame that may be executed.
    pub size_max: usize,
}

/// Takes the replies to requests in their order. An error is the last of them.
pub type Replies<'a> = &'a mut dyn FnMut(Result<EncodedReply, CloseConnection>);

/// The outcome of a request: its encoded response, now or later, or none.
pub enum EncodedReply {
    Now(Chunks),
    /// The response is not ready. The connection's next requests are executed before it only if
    /// `allows_pipelining` is true.
    Pending {
        response: BoxFuture<'static, Result<Chunks, CloseConnection>>,
        allows_pipelining: bool,
        /// The memory that the request keeps meanwhile.
        kept_bytes: u32,
    },
    /// The client expects no response (a Produce request with acks=0).
    NoResponse,
}

/// The reason to close a connection instead of sending a response.
#[derive(Debug)]
pub struct CloseConnection {
    pub cause: String,
    pub client_id: Option<StrBytes>,
}

impl CloseConnection {
    /// Creates the reason to close a connection whose client id is unknown.
    pub fn new(cause: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            client_id: None,
        }
    }
}
