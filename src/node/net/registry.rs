//! The open connections of a node: their number for each listener and IP address, and when each was
//! last active. Limits and idle expiry are those of Kafka's ConnectionQuotas and Selector.
//!
//! To close a connection, its socket's reading half is shut down: requests that have arrived still
//! get their responses. One task closes idle connections; it sleeps until the next may expire.
//!
//! A controller may *watch for the exit* of this process: it keeps an idle connection, and takes a
//! silent close as evidence that the process has ended. Before such a connection is closed for any
//! other reason, it gets a few bytes, the *sign of life*.

use std::collections::HashMap;
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::limits::ConnectionLimits;
use barnabas_base::logging::{debug, warn};
use barnabas_base::rate::{Limit, Rate};
use barnabas_os::clock;
use barnabas_os::net::TcpStream;
use barnabas_os::tasks::Tasks;
use barnabas_security::session::Session;

const LOGGER: &str = "barnabas::net::registry";

/// The shortest and the longest pause between two searches for idle connections.
const IDLE_CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);
const IDLE_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The bytes that show a watching controller that only the connection ends, and not this process.
/// They bypass TLS, where they are the header of an invalid record.
const SIGN_OF_LIFE: [u8; 5] = [0; 5];

/// All open connections of a group of listeners.
#[derive(Debug)]
pub struct Connections {
    state: Mutex<ConnectionTable>,
    /// Notifies waiting listeners that a connection was closed.
    connection_closed: Notify,
    /// Wakes the task that closes idle connections when there is a connection again.
    first_connection_opened: Notify,
    /// The origin of all `last_active_ms` values.
    created_at: Instant,
}

#[derive(Debug, Default)]
struct ConnectionTable {
    next_id: u64,
    /// Whether connections are closed as soon as they are open.
    is_refusing: bool,
    by_id: HashMap<u64, Arc<OpenConnection>>,
    count_by_ip: HashMap<IpAddr, usize>,
    count_by_listener: HashMap<Arc<str>, usize>,
    creation_rate: Rate,
    creation_rate_by_listener: HashMap<Arc<str>, Rate>,
}

/// One open connection, shared by its own task and the task that closes idle connections.
#[derive(Debug)]
pub(super) struct OpenConnection {
    pub(super) stream: TcpStream,
    listener: Arc<str>,
    peer: SocketAddr,
    /// Set once the client is identified. A session must end with the task of its connection.
    session: Mutex<Weak<Session>>,
    opened_ms: u64,
    last_active_ms: AtomicU64,
    is_closing: AtomicBool,
    /// Whether the client takes a silent end of the connection for the exit of this process.
    watches_exit: AtomicBool,
}

/// The entry of a connection in [`Connections`]; dropping the guard removes it.
#[derive(Debug)]
pub(super) struct ConnectionGuard {
    connections: Arc<Connections>,
    id: u64,
    connection: Arc<OpenConnection>,
}

/// The listener that accepted a new connection, with the limits that apply.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcceptingListener<'a> {
    pub(super) name: &'a Arc<str>,
    pub(super) limits: &'a ConnectionLimits,
    /// Whether this listener serves other brokers. Then it accepts connections beyond
    /// `max.connections`, and an idle connection of another listener is closed instead.
    pub(super) is_protected: bool,
}

impl Connections {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            connection_closed: Notify::new(),
            first_connection_opened: Notify::new(),
            created_at: clock::now(),
        })
    }

    /// Counts a new connection; returns its delay under `max.connection.creation.rate`, which is at
    /// most one sample of the window.
    pub(super) fn throttle_new_connection(&self, listener: AcceptingListener<'_>) -> Duration {
        let now = clock::now();
        let limits = listener.limits;
        let record = |rate: &mut Rate, most: u32| {
            let limit = Limit::with_short_delays(most.max(1).into(), limits.window);
            rate.record(now, 1.0, limit)
        };
        let mut state = self.state.lock();
        let mut delay = Duration::ZERO;
        if !listener.is_protected {
            delay = record(&mut state.creation_rate, limits.creation_rate_max);
        }
        let rates = &mut state.creation_rate_by_listener;
        let own = rates.entry(listener.name.clone()).or_default();
        delay
            .max(record(own, limits.listener_creation_rate_max))
            .min(limits.window.sample)
    }

    /// Whether `max.connections` allows one more connection on a listener.
    pub(super) fn has_capacity(&self, listener: AcceptingListener<'_>) -> bool {
        let state = self.state.lock();
        let own = state.count_by_listener.get(listener.name);
        let own = own.copied().unwrap_or(0);
        own < listener.limits.listener_connections_max
            && (listener.is_protected || state.by_id.len() < listener.limits.connections_max)
    }

    pub(super) fn count_on(&self, listener: &str) -> usize {
        let state = self.state.lock();
        state.count_by_listener.get(listener).copied().unwrap_or(0)
    }

    /// The sessions of all identified clients, each with the time of its connect in milliseconds
    /// since 1970.
    pub(super) fn sessions(&self) -> Vec<(Arc<Session>, i64)> {
        let origin_ms = clock::wall_ms().saturating_sub_unsigned(self.elapsed_ms());
        let state = self.state.lock();
        let sessions = state.by_id.values().filter_map(|it| {
            let session = it.session.lock().upgrade()?;
            Some((session, origin_ms.saturating_add_unsigned(it.opened_ms)))
        });
        sessions.collect()
    }

    /// Whether the client at this address has closed its connection, whose task may not be reading.
    /// Searches all connections.
    pub fn has_client_left(&self, listener: &str, peer: SocketAddr) -> bool {
        let state = self.state.lock();
        let mut own = state
            .by_id
            .values()
            .filter(|it| it.peer == peer && *it.listener == *listener);
        own.any(|it| it.stream.is_closed_by_peer())
    }

    /// Returns a future that completes when a connection is closed after this call.
    pub(super) fn connection_closed(&self) -> Notified<'_> {
        self.connection_closed.notified()
    }

    /// Adds a connection; `None` if its IP address has reached `max.connections.per.ip`.
    pub(super) fn register(
        self: &Arc<Self>,
        listener: AcceptingListener<'_>,
        stream: TcpStream,
        peer: SocketAddr,
    ) -> Option<ConnectionGuard> {
        let opened_ms = self.elapsed_ms();
        let connection = Arc::new(OpenConnection {
            stream,
            listener: listener.name.clone(),
            peer,
            session: Mutex::default(),
            opened_ms,
            last_active_ms: AtomicU64::new(opened_ms),
            is_closing: AtomicBool::new(false),
            watches_exit: AtomicBool::new(false),
        });
        let mut state = self.state.lock();
        let ip = connection.ip();
        let count = state.count_by_ip.entry(ip).or_default();
        if *count >= listener.limits.connections_max_from(ip) {
            return None;
        }
        *count += 1;
        let by_listener = &mut state.count_by_listener;
        *by_listener.entry(connection.listener.clone()).or_default() += 1;
        let id = state.next_id;
        state.next_id += 1;
        state.by_id.insert(id, connection.clone());
        if state.is_refusing {
            connection.close_now();
        }
        let count = state.by_id.len();
        let all = listener.limits.connections_max;
        drop(state);
        if count == 1 {
            self.first_connection_opened.notify_one();
        }
        if listener.is_protected && count > all {
            self.close_longest_idle(listener.name);
        }
        Some(ConnectionGuard {
            connections: Arc::clone(self),
            id,
            connection,
        })
    }

    /// While `is_refusing` is set, all open connections are closed, and so is each new one.
    pub fn set_refusing(&self, is_refusing: bool) {
        let mut state = self.state.lock();
        state.is_refusing = is_refusing;
        if is_refusing {
            state.by_id.values().for_each(|it| it.close_now());
        }
    }

    /// Closes all connections of a listener, without waiting for pending responses.
    pub(super) fn close_all_on(&self, listener: &str) {
        let state = self.state.lock();
        let own = state.by_id.values().filter(|it| *it.listener == *listener);
        own.for_each(|it| it.close_now());
    }

    /// Closes the connection of another listener that has been idle for the longest time.
    fn close_longest_idle(&self, except_listener: &Arc<str>) {
        let state = self.state.lock();
        let others = state.by_id.iter();
        let others = others.filter(|(_, connection)| connection.listener != *except_listener);
        // Among connections last active in the same millisecond, the oldest is closed.
        let idle = others.min_by_key(|(id, connection)| (connection.last_active_ms(), **id));
        if let Some((_, connection)) = idle {
            warn!(
                listener = %connection.listener,
                peer = %connection.peer,
                "closing an idle connection for a broker's, since max.connections is reached"
            );
            connection.request_close();
        }
    }

    /// Closes the connection that has been idle for the longest time, if that is at least `idle_min`.
    pub(super) fn close_one_idle_for(&self, idle_min: Duration) {
        let state = self.state.lock();
        let now_ms = self.elapsed_ms();
        let all = state.by_id.values();
        if let Some(connection) = all.min_by_key(|it| it.last_active_ms())
            && Duration::from_millis(now_ms.saturating_sub(connection.last_active_ms())) >= idle_min
        {
            let listener = &connection.listener;
            let peer = connection.peer;
            debug!(%listener, %peer, "closing an idle connection for a new one");
            connection.request_close();
            connection.last_active_ms.store(now_ms, Ordering::Relaxed);
        }
    }

    /// Starts a task that closes connections that are idle for longer than `idle_max`.
    pub fn spawn_idle_closer(self: &Arc<Self>, idle_max: Duration, tasks: &Tasks) {
        let this = Arc::clone(self);
        let group = tasks.clone();
        let pause = (idle_max / 20).clamp(IDLE_CHECK_INTERVAL_MIN, IDLE_CHECK_INTERVAL_MAX);
        tasks.spawn("idle-connections", async move {
            loop {
                let returned = this.first_connection_opened.notified();
                let due = this.close_idle_connections(idle_max);
                let due = due.map(|due| due.max(clock::now() + pause));
                tokio::select! {
                    biased;
                    () = group.stopped() => return,
                    () = sleep_until_due(due) => {}
                    () = returned, if due.is_none() => {}
                }
            }
        });
    }

    /// Closes the connections that have been idle for too long. Returns when the next may expire.
    fn close_idle_connections(&self, idle_max: Duration) -> Option<Instant> {
        let now_ms = self.elapsed_ms();
        let idle_ms = u64::try_from(idle_max.as_millis()).unwrap_or(u64::MAX);
        let state = self.state.lock();
        let mut next: Option<u64> = None;
        for connection in state.by_id.values() {
            let mut due = connection.last_active_ms().saturating_add(idle_ms);
            if due <= now_ms {
                let listener = &connection.listener;
                let peer = connection.peer;
                debug!(%listener, %peer, "closing an idle connection");
                connection.request_close();
                // The connection has another idle period to send its pending responses.
                connection.last_active_ms.store(now_ms, Ordering::Relaxed);
                due = now_ms.saturating_add(idle_ms);
            }
            next = Some(next.map_or(due, |next| next.min(due)));
        }
        Some(self.created_at + Duration::from_millis(next?))
    }

    fn elapsed_ms(&self) -> u64 {
        let since = clock::now().saturating_duration_since(self.created_at);
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    fn remove_connection(&self, id: u64) {
        let mut state = self.state.lock();
        let Some(connection) = state.by_id.remove(&id) else {
            return;
        };
        decrement(&mut state.count_by_ip, &connection.ip());
        decrement(&mut state.count_by_listener, &connection.listener);
        if state.by_id.is_empty() {
            state.by_id.shrink_to_fit();
        }
        drop(state);
        self.connection_closed.notify_waiters();
    }
}

/// Sleeps until `due`, or forever if it is `None`.
async fn sleep_until_due(due: Option<Instant>) {
    match due {
        Some(due) => clock::sleep_until(due).await,
        None => std::future::pending().await,
    }
}

fn decrement<K: std::hash::Hash + Eq>(counts: &mut HashMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

impl OpenConnection {
    /// The client's address; an IPv4 client of an IPv6 socket has its IPv4 address.
    fn ip(&self) -> IpAddr {
        self.peer.ip().to_canonical()
    }

    fn last_active_ms(&self) -> u64 {
        self.last_active_ms.load(Ordering::Relaxed)
    }

    /// Shuts down the reading half of the socket. A second call also shuts down the writing half,
    /// since the connection is then stuck in a write.
    fn request_close(&self) {
        let again = self.is_closing.swap(true, Ordering::SeqCst);
        self.deny_exit();
        let half = if again {
            Shutdown::Both
        } else {
            Shutdown::Read
        };
        // Shutting down fails if the socket is closed already, which does not matter.
        let _ = self.stream.shut_down(half);
    }

    /// Shuts down both halves of the socket, without waiting for pending responses.
    fn close_now(&self) {
        self.is_closing.store(true, Ordering::SeqCst);
        self.request_close();
    }

    /// Sends `SIGN_OF_LIFE` if the client watches for the exit of this process.
    fn deny_exit(&self) {
        if self.watches_exit.load(Ordering::SeqCst) {
            // A connection that watches for the exit of this process is idle, so this write can
            // fail only if the connection is broken.
            let _ = self.stream.send_now(&SIGN_OF_LIFE);
        }
    }
}

impl ConnectionGuard {
    pub(super) fn stream(&self) -> &TcpStream {
        &self.connection.stream
    }

    pub(super) fn set_session(&self, session: &Arc<Session>) {
        *self.connection.session.lock() = Arc::downgrade(session);
    }

    /// Sets whether a sign of life must precede the end of the connection.
    pub(super) fn set_watches_exit(&self, watches: bool) {
        let connection = &self.connection;
        connection.watches_exit.store(watches, Ordering::SeqCst);
        if connection.is_closing.load(Ordering::SeqCst) {
            connection.deny_exit();
        }
    }

    /// Sends `SIGN_OF_LIFE` if the client watches for the exit of this process.
    pub(super) fn deny_exit(&self) {
        self.connection.deny_exit();
    }

    /// Lets the idle period begin after a pause in which the client is throttled.
    pub(super) fn record_pause(&self, pause: Duration) {
        let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        let end_ms = self.connections.elapsed_ms().saturating_add(pause_ms);
        self.connection
            .last_active_ms
            .store(end_ms, Ordering::Relaxed);
    }

    /// Restarts the idle period, after bytes were read or written.
    pub(super) fn record_activity(&self) {
        let last_active_ms = &self.connection.last_active_ms;
        last_active_ms.store(self.connections.elapsed_ms(), Ordering::Relaxed);
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        // The task of the connection may have panicked.
        self.deny_exit();
        self.connections.remove_connection(self.id);
    }
}
