//! Accepts HTTP connections and serves them with hyper.
//!
//! Unless a server keeps it alive, a connection carries one request. At the limit of connections, a new one replaces the oldest, so
//! that idle and slow clients cannot keep a health probe waiting.

use std::collections::VecDeque;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use futures_util::FutureExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{Notify, Semaphore};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::client_connection::ClientConnection;
use super::deadline::{CLIENT_TIMEOUT, DeadlineStream};
use super::refusals::PortRefusals;
use super::routes;
use super::view::NodeView;
use barnabas_authentication::sasl::step::Rejection;
use barnabas_authentication::tls::TlsListeners;
use barnabas_authentication::tls::failure::{self, tls_error};
use barnabas_base::logging::{debug, error, info, warn};
use barnabas_config::listeners::HttpAddress;
use barnabas_net::failed_login::Stage;
use barnabas_os::clock;
use barnabas_os::log_limit::LogLimit;
use barnabas_os::net::{self, BoundSocket, SocketOptions, TcpListener, TcpStream};
use barnabas_os::tasks::Tasks;
use barnabas_security::principal::Principal;

const LOGGER: &str = "barnabas::http::server";

/// The delay after a connection could not be accepted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);
const SOCKET_OPTIONS: SocketOptions = SocketOptions {
    backlog: 1024,
    send_buffer: None,
    receive_buffer: None,
};

struct Settings {
    /// Whether handlers get a [`ClientConnection`], which takes a file descriptor.
    shares_sockets: bool,
    keeps_alive: bool,
    connections_max: usize,
    /// The largest request line with headers.
    head_bytes_max: usize,
    tls: Option<PortTls>,
}

/// The listener whose certificates a server uses.
pub struct PortTls {
    pub(super) listeners: TlsListeners,
    pub(super) listener: String,
    pub(super) refusals: Arc<PortRefusals>,
}

impl Settings {
    /// The settings of a port without TLS or logins, such as that of metrics.
    fn plain(shares_sockets: bool) -> Self {
        Self {
            shares_sockets,
            // Scripts that send a bare request read the response until the connection ends.
            keeps_alive: false,
            connections_max: 64,
            head_bytes_max: 8 << 10,
            tls: None,
        }
    }
}

/// The client of a request, as its extension.
#[derive(Clone)]
pub struct Peer {
    pub address: SocketAddr,
    /// The principal from the client's certificate, if it has one.
    pub principal: Principal,
}

/// One type for streams with and without TLS, so that hyper is compiled once.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A running HTTP server. Dropping it stops the server without waiting.
pub struct HttpServer {
    tasks: Tasks,
}

impl HttpServer {
    /// Listens on the address, and serves what `node` has at the time of each request.
    pub async fn start(address: &HttpAddress, node: Arc<NodeView>) -> io::Result<Self> {
        let socket = Self::bind(address).await?;
        let address = socket.local_addr()?;
        let server = Self::listen(socket, routes::router(node), Settings::plain(false))?;
        info!("serving metrics at http://{address}/metrics");
        Ok(server)
    }

    /// Binds a port without listening on it yet.
    pub async fn bind(address: &HttpAddress) -> io::Result<BoundSocket> {
        let address = net::resolve(&address.host, address.port).await?;
        net::bind(address, SOCKET_OPTIONS)
    }

    /// Opens the port, and serves these routes. Each request has its [`ClientConnection`].
    pub fn serve(socket: BoundSocket, router: Router, connections_max: usize) -> io::Result<Self> {
        let settings = Settings {
            connections_max,
            ..Settings::plain(true)
        };
        Self::listen(socket, router, settings)
    }

    /// Opens the port of the schema registry or the console, with keep-alive and, given `tls`, the
    /// certificates of a Kafka listener. Each request has its [`Peer`].
    pub fn serve_users(
        socket: BoundSocket,
        router: Router,
        tls: Option<PortTls>,
        connections_max: usize,
    ) -> io::Result<Self> {
        let settings = Settings {
            shares_sockets: false,
            keeps_alive: true,
            connections_max,
            // A signed token can be several kilobytes long.
            head_bytes_max: 32 << 10,
            tls,
        };
        Self::listen(socket, router, settings)
    }

    fn listen(socket: BoundSocket, router: Router, settings: Settings) -> io::Result<Self> {
        let listener = socket.listen()?;
        let connections = Arc::new(Connections {
            router,
            settings,
            open: Mutex::default(),
            log_limit: LogLimit::default(),
        });
        let tasks = Tasks::new();
        tasks.spawn_until_stopped("http", connections.accept(listener, tasks.clone()));
        Ok(Self { tasks })
    }

    /// Closes the port and all connections, which releases the view of the node.
    pub async fn stop(self) {
        self.tasks.stop_and_wait().await;
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

/// What all connections share.
struct Connections {
    router: Router,
    settings: Settings,
    /// The oldest is first.
    open: Mutex<VecDeque<Arc<OpenConnection>>>,
    log_limit: LogLimit,
}

#[derive(Default)]
struct OpenConnection {
    close: Notify,
    /// A request has arrived, and its response is not made yet.
    is_busy: AtomicBool,
}

impl Connections {
    async fn accept(self: Arc<Self>, listener: TcpListener, tasks: Tasks) {
        // One permit for each connection task. At the limit, a new connection waits here until the
        // one that `register` has evicted is gone.
        let places = Arc::new(Semaphore::new(self.settings.connections_max));
        loop {
            let (stream, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    warn!(%error, "cannot accept an HTTP connection");
                    clock::sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };
            let own = self.register();
            let Ok(place) = places.clone().acquire_owned().await else {
                return;
            };
            let this = self.clone();
            tasks.spawn_until_stopped("http-connection", async move {
                let served = AssertUnwindSafe(this.serve(stream, peer, own.clone())).catch_unwind();
                tokio::select! {
                    biased;
                    served = served => if served.is_err() {
                        error!(%peer, "an HTTP request panicked, which is a bug in the broker");
                    },
                    () = own.close.notified() => {
                        debug!(%peer, "closing the oldest HTTP connection for a new one");
                    }
                }
                let mut open = this.open.lock();
                open.retain(|it| !Arc::ptr_eq(it, &own));
                drop(place);
            });
        }
    }

    /// Adds a connection. At the limit it closes the oldest one, and prefers those without a request.
    fn register(&self) -> Arc<OpenConnection> {
        let new = Arc::<OpenConnection>::default();
        let mut open = self.open.lock();
        if open.len() == self.settings.connections_max {
            let idle = open
                .iter()
                .position(|it| !it.is_busy.load(Ordering::Relaxed));
            if let Some(evicted) = open.remove(idle.unwrap_or(0)) {
                evicted.close.notify_one();
            }
        }
        open.push_back(new.clone());
        new
    }

    async fn serve(&self, stream: TcpStream, peer: SocketAddr, own: Arc<OpenConnection>) {
        let client = self
            .settings
            .shares_sockets
            .then(|| ClientConnection::of(&stream));
        let client = match client.transpose() {
            Ok(client) => client,
            Err(error) => return warn!(%error, "cannot accept an HTTP connection"),
        };
        let Some((stream, principal)) = self.secure(stream, peer).await else {
            return;
        };
        let routes = TowerToHyperService::new(self.router.clone());
        let known = Peer {
            address: peer,
            principal,
        };
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(known.clone());
            if let Some(client) = &client {
                request.extensions_mut().insert(client.clone());
            }
            let own = own.clone();
            own.is_busy.store(true, Ordering::Relaxed);
            routes
                .call(request)
                .inspect(move |_| own.is_busy.store(false, Ordering::Relaxed))
        });
        let connection = http1::Builder::new()
            // `nc` closes its half of the connection after the request.
            .half_close(true)
            .keep_alive(self.settings.keeps_alive)
            .header_read_timeout(None)
            .max_buf_size(self.settings.head_bytes_max)
            .max_header_size(self.settings.head_bytes_max)
            .serve_connection(TokioIo::new(DeadlineStream::new(stream)), service);
        if let Err(error) = connection.await {
            self.log_failure(peer, &error);
        }
    }

    /// Performs the handshake of TLS, if the server has one, and reports its failure.
    async fn secure(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
    ) -> Option<(Box<dyn Stream>, Principal)> {
        let Some(port) = &self.settings.tls else {
            return Some((Box::new(stream), Principal::ANONYMOUS));
        };
        let Some(tls) = port.listeners.get(&port.listener) else {
            let cause = format!("the listener {} no longer has TLS", port.listener);
            self.log_closed(peer, &cause);
            return None;
        };
        let handshake = Box::pin(accept_tls(tls.server_config().into(), stream));
        let cause = match clock::timeout(CLIENT_TIMEOUT, handshake).await {
            Ok(Ok(stream)) => match tls.principal(stream.get_ref().1.peer_certificates()) {
                Ok(principal) => return Some((Box::new(stream), principal)),
                Err(why) => why.to_string(),
            },
            Ok(Err(Some(cause))) => cause,
            Ok(Err(None)) => {
                debug!(%peer, "lost an HTTP connection");
                return None;
            }
            Err(_) => "the client has not completed the TLS handshake in time".to_owned(),
        };
        port.refusals
            .report_failed_login(peer, Stage::Tls, &Rejection::because(cause));
        None
    }

    fn log_failure(&self, peer: SocketAddr, error: &hyper::Error) {
        let source = error.source().and_then(|it| it.downcast_ref::<io::Error>());
        let cause = if error.is_parse() {
            format!("the client sent no valid HTTP/1 request: {error}")
        } else if source.is_some_and(|it| it.kind() == io::ErrorKind::TimedOut) {
            "the client is too slow".to_owned()
        } else {
            return debug!(%peer, %error, "lost an HTTP connection");
        };
        self.log_closed(peer, &cause);
    }

    fn log_closed(&self, peer: SocketAddr, cause: &str) {
        if let Some(line) = self.log_limit.admit() {
            warn!(%peer, cause, omitted = line.omitted, "HTTP connection closed");
        }
    }
}

/// Performs the TLS handshake. A client that speaks plain HTTP gets a response that asks for
/// `https`. The error is the cause to report, or `None` for a lost connection.
async fn accept_tls(
    acceptor: TlsAcceptor,
    stream: TcpStream,
) -> Result<TlsStream<BufReader<TcpStream>>, Option<String>> {
    // The buffer takes a browser's whole request, since a close with unread bytes discards the response.
    let mut stream = BufReader::with_capacity(4 << 10, stream);
    let first = stream.fill_buf().await.map_err(|_| None)?.first();
    // HTTP begins with a method, and TLS with the byte 22.
    if first.is_some_and(u8::is_ascii_uppercase) {
        let response = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n\
            This port uses TLS. Begin the URL with https://.\n";
        let _ = stream.write_all(response.as_bytes()).await;
        return Err(Some("the client sent HTTP without TLS".to_owned()));
    }
    let accepted = acceptor.accept(stream).await;
    accepted.map_err(|why| tls_error(&why).map(|it| failure::describe(it, failure::Peer::Client)))
}
