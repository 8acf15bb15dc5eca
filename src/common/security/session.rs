//! The session of a connection: its listener, the addresses of both ends and the principal.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::{AbortHandle, AbortRegistration};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::client_traffic::ClientTraffic;
use super::principal::Principal;
use barnabas_protocol::refused_batches::RefusedBatches;

/// Whether a listener serves the broker or the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    /// A broker's listener, for clients and other brokers.
    Broker,
    /// A controller's listener (`controller.listener.names`).
    Controller,
}

/// A user of an HTTP port, on whose behalf brokers act.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub principal: Principal,
    pub host: IpAddr,
}

/// What a node knows about the client of one connection.
#[derive(Clone, Debug)]
pub struct Session {
    /// The name of the listener that accepted the connection.
    pub listener: Arc<str>,
    pub kind: ListenerKind,
    /// The client's address.
    pub peer: SocketAddr,
    /// The address of this node to which the client connected.
    pub local: SocketAddr,
    /// The identity that ACLs and quotas apply to.
    pub principal: Principal,
    pub election_waits: ElectionWaits,
    /// Set by the first refusal of a batch of an idempotent producer.
    pub refused_batches: OnceLock<Arc<Mutex<RefusedBatches>>>,
    /// How long the connection reads nothing, because its client exceeded a quota.
    pub read_pause: ReadPause,
    pub end: SessionEnd,
    /// Set once the client is known to interpret a silent end of the connection as the exit of this
    /// process.
    pub watches_exit: OnceLock<()>,
    /// The counters of the client, from its first request on, if the node serves metrics.
    pub traffic: OnceLock<Arc<ClientTraffic>>,
    /// Set by ApiVersions on a node that serves metrics or records its activity.
    pub software: OnceLock<Arc<ClientSoftware>>,
    /// Set by the first request while the broker records its activity.
    pub client: OnceLock<Arc<ClientName>>,
}

impl Session {
    /// The session of requests that this process sends to itself.
    pub fn without_connection(listener: &str, kind: ListenerKind, principal: Principal) -> Self {
        let address = ([127, 0, 0, 1], 0).into();
        Self {
            listener: listener.into(),
            kind,
            peer: address,
            local: address,
            principal,
            election_waits: Default::default(),
            refused_batches: Default::default(),
            read_pause: Default::default(),
            end: Default::default(),
            watches_exit: Default::default(),
            traffic: Default::default(),
            software: Default::default(),
            client: Default::default(),
        }
    }

    pub fn has_connection(&self) -> bool {
        self.local.port() != 0
    }
}

/// The client id and the kind of the client that has sent the first request of a session.
#[derive(Debug)]
pub struct ClientName {
    pub id: Option<Arc<str>>,
    /// Whether the client is a node of this cluster.
    pub is_node: bool,
    /// The latest batch of each topic that was refused for its size, for the console. A Produce
    /// response has no field for these sizes.
    pub oversized_batches: Mutex<Vec<OversizedBatch>>,
}

/// A batch that was refused for its size.
#[derive(Debug)]
pub struct OversizedBatch {
    pub topic: Arc<str>,
    pub bytes: u64,
    pub bytes_max: u64,
}

/// The name and version of a client's library, as it reports them (KIP-511).
#[derive(Debug)]
pub struct ClientSoftware {
    pub name: Box<str>,
    pub version: Box<str>,
}

/// Signals the end of a session to the requests that wait for it. Its channels are created when
/// they are first watched.
#[derive(Clone, Debug, Default)]
pub struct SessionEnd {
    /// Dropped with the session, which closes the channel that `watch` returns.
    whole: OnceLock<watch::Sender<()>>,
    /// Becomes true when the client has closed its side of the connection.
    input: OnceLock<watch::Sender<bool>>,
    abort: Option<AbortHandle>,
    /// Set once the client has acted as a node on a controller's listener. The connection is then
    /// never closed to free the memory of its unsent responses or of a stalled request.
    pub is_protected: OnceLock<()>,
}

impl SessionEnd {
    /// The end of a connection whose task can be aborted through this registration.
    pub fn abortable() -> (Self, AbortRegistration) {
        let (handle, registration) = AbortHandle::new_pair();
        (
            Self {
                abort: Some(handle),
                ..Self::default()
            },
            registration,
        )
    }

    /// Drops the connection with all its requests. Returns false if the session has no connection,
    /// or was already aborted.
    pub fn abort(&self) -> bool {
        let open = self.abort.as_ref().filter(|it| !it.is_aborted());
        open.map(AbortHandle::abort).is_some()
    }

    /// Returns a channel that closes when the connection and all its requests have ended.
    pub fn watch(&self) -> watch::Receiver<()> {
        self.whole.get_or_init(watch::Sender::default).subscribe()
    }

    /// Returns a channel that becomes true when the client has closed its side. While the channel
    /// exists, the connection reads ahead to detect that, even if it must answer a request first.
    pub fn watch_input(&self) -> watch::Receiver<bool> {
        self.input.get_or_init(watch::Sender::default).subscribe()
    }

    /// Whether a request waits for [`Self::report_end_of_input`].
    pub fn is_input_watched(&self) -> bool {
        let input = self.input.get();
        input.is_some_and(|it| it.receiver_count() > 0 && !*it.borrow())
    }

    pub fn report_end_of_input(&self) {
        if let Some(input) = self.input.get() {
            input.send_replace(true);
        }
    }
}

/// The time until which the requests of a connection do not wait for this node to be elected leader
/// of a partition. It is set after such a wait has timed out.
#[derive(Debug, Default)]
pub struct ElectionWaits(Mutex<Option<Instant>>);

impl ElectionWaits {
    pub fn are_allowed(&self, now: Instant) -> bool {
        self.0.lock().is_none_or(|until| until <= now)
    }

    pub fn suspend_until(&self, until: Instant) {
        *self.0.lock() = Some(until);
    }
}

impl Clone for ElectionWaits {
    fn clone(&self) -> Self {
        Self(Mutex::new(*self.0.lock()))
    }
}

/// The time for which a connection reads no further requests, because its client is throttled.
#[derive(Debug, Default)]
pub struct ReadPause(AtomicU32);

impl ReadPause {
    /// Sets the pause, unless a longer one is set. It begins once all responses are sent.
    pub fn set_ms(&self, millis: u32) {
        self.0.fetch_max(millis, Ordering::Relaxed);
    }

    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }

    /// Returns the pause and resets it.
    pub fn take(&self) -> Duration {
        Duration::from_millis(self.0.swap(0, Ordering::Relaxed).into())
    }
}

impl Clone for ReadPause {
    fn clone(&self) -> Self {
        Self(AtomicU32::new(self.0.load(Ordering::Relaxed)))
    }
}
