//! A listener accepts connections within the configured limits and starts a task for each.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::Abortable;
use tokio::sync::watch;

use super::Service;
use super::address_quotas::AddressQuotas;
use super::authenticate::Authentication;
use super::budget::RequestBudget;
use super::connection::{self, ListenerContext};
use super::limits::ConnectionLimits;
use super::registry::{AcceptingListener, Connections};
use super::stats::ListenerStats;
use barnabas_authentication::tls::ListenerTls;
use barnabas_base::logging::{debug, info, warn};
use barnabas_config::options::{EffectiveOptions, Options};
use barnabas_os::clock;
use barnabas_os::limits::Shortage;
use barnabas_os::net::{TcpListener, TcpStream};
use barnabas_os::tasks::Tasks;
use barnabas_os::workers::WorkerPool;
use barnabas_security::principal::Principal;
use barnabas_security::quota::addresses::AddressRates;
use barnabas_security::session::{ListenerKind, ReadPause, Session, SessionEnd};

const LOGGER: &str = "barnabas::net::listener";

/// The pause after a failed accept(2), for example when the process has no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The least time between two warnings about such errors, which last while descriptors are used up.
const ACCEPT_WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// How often a listener that has reached a connection limit checks whether the limit was changed.
const LIMITS_REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The idle time after which a connection gives its descriptor to a new one, if no other is free. It
/// is longer than the usual intervals of heartbeats, and shorter than `replica.lag.time.max.ms`.
const IDLE_MAX_IN_SHORTAGE: Duration = Duration::from_secs(10);

/// A listening socket that does not accept connections yet.
pub struct Listener {
    name: Arc<str>,
    kind: ListenerKind,
    socket: TcpListener,
}

/// What the listeners of one role share. The broker and the controller each have their own group.
#[derive(Clone)]
pub struct ListenerGroup {
    pub connections: Arc<Connections>,
    pub address_rates: Arc<AddressRates>,
    pub budget: Arc<RequestBudget>,
    pub workers: Arc<WorkerPool>,
    pub options: Arc<Options>,
    /// The inter-broker listener, which may exceed `max.connections`.
    pub protected_listener: Option<String>,
    /// The most responses that may be queued on one connection.
    pub queued_responses_max: usize,
}

/// A listener that accepts connections. Dropping this leaves it open.
pub struct ServingListener {
    pub stats: Arc<ListenerStats>,
    connections: Arc<Connections>,
    /// A message on this stops the accepting task, which then drops the receiver.
    closing: watch::Sender<()>,
}

impl ServingListener {
    /// Closes the port, and then all connections.
    pub async fn close(&self) {
        self.closing.send_replace(());
        self.closing.closed().await;
        self.connections.close_all_on(&self.stats.name);
    }
}

impl Listener {
    pub fn new(name: &str, kind: ListenerKind, socket: TcpListener) -> Self {
        let name = name.into();
        Self { name, kind, socket }
    }

    /// Starts a task that accepts connections until the node stops. With `tls`, clients must use TLS;
    /// with `authentication`, they must log in.
    pub fn serve(
        self,
        service: Arc<dyn Service>,
        group: ListenerGroup,
        tls: Option<Arc<ListenerTls>>,
        authentication: Option<Authentication>,
        tasks: &Tasks,
    ) -> ServingListener {
        let (closing, mut close_requests) = watch::channel(());
        let connections = group.connections.clone();
        let stop_signal = tasks.clone();
        let stats = ListenerStats::new(self.name.clone(), group.connections.clone());
        if let Some(status) = authentication.as_ref().and_then(|it| it.sasl.key_status()) {
            stats.token_keys.get_or_init(|| status);
        }
        if let Some(activity) = service.activity() {
            activity.set_connections(&connections);
        }
        let acceptor = Acceptor {
            is_protected: group.protected_listener.as_deref() == Some(&*self.name),
            context: Arc::new(ListenerContext {
                service,
                budget: group.budget.clone(),
                queued_responses_max: group.queued_responses_max,
                tasks: stop_signal.clone(),
                tls,
                authentication,
                log_limit: Default::default(),
                stats: stats.clone(),
            }),
            listener: self,
            group,
        };
        tasks.spawn("acceptor", async move {
            tokio::select! {
                biased;
                () = stop_signal.stopped() => {}
                Ok(()) = close_requests.changed() => {}
                () = acceptor.accept_connections() => {}
            }
        });
        ServingListener {
            stats,
            connections,
            closing,
        }
    }

    async fn pause_after_error(&self, error: &io::Error, next_warning: &mut Instant) {
        if clock::now() >= *next_warning {
            warn!(listener = %self.name, %error, "cannot accept a new connection");
            *next_warning = clock::now() + ACCEPT_WARNING_INTERVAL;
        }
        clock::sleep(ACCEPT_RETRY_DELAY).await;
    }
}

/// The state of the task that accepts the connections of a listener.
struct Acceptor {
    listener: Listener,
    group: ListenerGroup,
    /// Whether this is the inter-broker listener, which may exceed `max.connections`.
    is_protected: bool,
    context: Arc<ListenerContext>,
}

impl Acceptor {
    async fn accept_connections(self) {
        let mut rules =
            CurrentLimits::read_options(self.group.options.current(), &self.listener.name).await;
        let mut quotas = AddressQuotas::new(
            self.listener.name.clone(),
            self.group.address_rates.clone(),
            self.context.tasks.clone(),
        );
        quotas.refresh(self.context.service.address_limits());
        let mut next_warning = clock::now();
        loop {
            match self.listener.socket.accept().await {
                Ok((stream, peer)) => {
                    self.context.stats.accepted.fetch_add(1, Ordering::Relaxed);
                    // A refused connection does not count for the limits that all addresses share.
                    quotas.refresh(self.context.service.address_limits());
                    let Some(stream) = quotas.admit(stream, peer, rules.limits.window) else {
                        self.context.stats.rejected.fetch_add(1, Ordering::Relaxed);
                        let cause = "its IP address exceeds the quota connection_creation_rate";
                        self.context.record_refusal(peer, cause);
                        continue;
                    };
                    self.wait_for_capacity(&mut rules, peer).await;
                    let stream = self.wait_for_descriptor(stream, &mut next_warning).await;
                    self.start_connection(&rules.limits, stream, peer);
                }
                Err(error) => {
                    self.listener
                        .pause_after_error(&error, &mut next_warning)
                        .await
                }
            }
        }
    }

    fn accepting_listener<'a>(&'a self, limits: &'a ConnectionLimits) -> AcceptingListener<'a> {
        AcceptingListener {
            name: &self.listener.name,
            limits,
            is_protected: self.is_protected,
        }
    }

    /// Waits until the limits allow the connection that was just accepted. Meanwhile, further ones
    /// wait in the backlog of the operating system.
    async fn wait_for_capacity(&self, limits: &mut CurrentLimits, peer: SocketAddr) {
        let connections = &self.group.connections;
        limits
            .refresh(&self.group.options, &self.listener.name)
            .await;
        let delay = connections.throttle_new_connection(self.accepting_listener(&limits.limits));
        if !delay.is_zero() {
            debug!(
                listener = %self.listener.name,
                ?delay,
                "a new connection waits, since max.connection.creation.rate is reached"
            );
            clock::sleep(delay).await;
        }
        let mut was_logged = false;
        loop {
            let freed = connections.connection_closed();
            if connections.has_capacity(self.accepting_listener(&limits.limits)) {
                return;
            }
            if !was_logged {
                let listener = &self.listener.name;
                info!(%listener, "new connections wait, since max.connections is reached");
                let cause = "the connection has to wait, since max.connections is reached";
                self.context.record_refusal(peer, cause);
                was_logged = true;
            }
            tokio::select! {
                () = freed => {}
                () = clock::sleep(LIMITS_REFRESH_INTERVAL) => {}
            }
            limits
                .refresh(&self.group.options, &self.listener.name)
                .await;
        }
    }

    /// Waits until a new connection has a file descriptor outside the range that the node reserves
    /// for itself. The controller and inter-broker listeners may use part of that reserve. The
    /// connection may come from a follower, so idle connections are closed to make room.
    async fn wait_for_descriptor(
        &self,
        stream: TcpStream,
        next_warning: &mut Instant,
    ) -> TcpStream {
        let allowed = match self.listener.kind {
            ListenerKind::Controller => Shortage::Severe,
            ListenerKind::Broker if self.is_protected => Shortage::Reserve,
            ListenerKind::Broker => Shortage::None,
        };
        if stream.shortage() <= allowed {
            return stream;
        }
        loop {
            let freed = self.group.connections.connection_closed();
            // Duplicating the socket moves it to the lowest free descriptor.
            if let Some(copy) = stream
                .try_clone()
                .ok()
                .filter(|it| it.shortage() <= allowed)
            {
                return copy;
            }
            if clock::now() >= *next_warning {
                warn!(listener = %self.listener.name, "new connections wait for idle ones to be closed, since the limit of open files is nearly reached (ulimit -n)");
                *next_warning = clock::now() + ACCEPT_WARNING_INTERVAL;
            }
            self.group
                .connections
                .close_one_idle_for(IDLE_MAX_IN_SHORTAGE);
            tokio::select! {
                biased;
                () = freed => {}
                () = clock::sleep(ACCEPT_RETRY_DELAY) => {}
            }
        }
    }

    /// Registers a connection and starts its task on a worker, unless its address has reached
    /// `max.connections.per.ip`.
    fn start_connection(&self, limits: &ConnectionLimits, stream: TcpStream, peer: SocketAddr) {
        let listener = &self.listener.name;
        let slot = self.group.workers.reserve_slot();
        let local = match stream.local_addr() {
            Ok(local) => local,
            Err(error) => {
                debug!(%listener, %peer, %error, "a new connection failed before it was served");
                return;
            }
        };
        let guard = self
            .group
            .connections
            .register(self.accepting_listener(limits), stream, peer);
        let Some(guard) = guard else {
            self.context.stats.rejected.fetch_add(1, Ordering::Relaxed);
            let most = limits.connections_max_from(peer.ip().to_canonical());
            let cause = format!("its IP address already has {most} connections");
            warn!(%listener, %peer, client = "unknown", cause, "connection closed");
            self.context.record_refusal(peer, &cause);
            return;
        };
        let (end, abort) = SessionEnd::abortable();
        let session = Arc::new(Session {
            listener: listener.clone(),
            kind: self.listener.kind,
            peer,
            local,
            principal: Principal::ANONYMOUS,
            election_waits: Default::default(),
            refused_batches: Default::default(),
            read_pause: ReadPause::default(),
            end,
            watches_exit: Default::default(),
            traffic: Default::default(),
            software: Default::default(),
            client: Default::default(),
        });
        let run = connection::serve_connection(guard, session, self.context.clone());
        self.context.tasks.spawn_on_worker(
            slot,
            "connection",
            Abortable::new(run, abort).map(drop),
        );
    }
}

/// The connection limits in force, and the options from which they were read.
struct CurrentLimits {
    options: Arc<EffectiveOptions>,
    limits: ConnectionLimits,
}

impl CurrentLimits {
    async fn read_options(from: Arc<EffectiveOptions>, listener: &str) -> Self {
        let limits = ConnectionLimits::read_options(&from.config, listener).await;
        Self {
            options: from,
            limits,
        }
    }

    /// Reads the limits again if the options have changed.
    async fn refresh(&mut self, options: &Options, listener: &str) {
        let now = options.current();
        if !Arc::ptr_eq(&now, &self.options) {
            *self = Self::read_options(now, listener).await;
        }
    }
}
