//! Accepts HTTP connections and serves them with hyper.
//!
//! A connection carries one request. At the limit of connections, a new one replaces the oldest, so
//! that idle and slow clients cannot keep a health probe waiting.

use std::collections::VecDeque;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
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
use tokio::sync::{Notify, Semaphore};

use super::client_connection::ClientConnection;
use super::deadline::DeadlineStream;
use super::routes;
use super::view::NodeView;
use barnabas_base::logging::{debug, error, info, warn};
use barnabas_config::listeners::HttpAddress;
use barnabas_os::clock;
use barnabas_os::log_limit::LogLimit;
use barnabas_os::net::{self, BoundSocket, SocketOptions, TcpListener, TcpStream};
use barnabas_os::tasks::Tasks;

const LOGGER: &str = "barnabas::http::server";

/// The number of connections that are open at once.
const CONNECTIONS_MAX: usize = 64;
/// The largest request line with headers.
const REQUEST_HEAD_MAX_BYTES: usize = 8 << 10;
/// The delay after a connection could not be accepted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);
const SOCKET_OPTIONS: SocketOptions = SocketOptions {
    backlog: 1024,
    send_buffer: None,
    receive_buffer: None,
};

/// A running HTTP server. Dropping it stops the server without waiting.
pub struct HttpServer {
    tasks: Tasks,
}

impl HttpServer {
    /// Listens on the address, and serves what `node` has at the time of each request.
    pub async fn start(address: &HttpAddress, node: Arc<NodeView>) -> io::Result<Self> {
        let socket = Self::bind(address).await?;
        let address = socket.local_addr()?;
        let server = Self::listen(socket, routes::router(node), false)?;
        info!("serving metrics at http://{address}/metrics");
        Ok(server)
    }

    /// Takes a port, but leaves it closed.
    pub async fn bind(address: &HttpAddress) -> io::Result<BoundSocket> {
        let address = net::resolve(&address.host, address.port).await?;
        net::bind(address, SOCKET_OPTIONS)
    }

    /// Opens the port, and serves these routes. Each request has its [`ClientConnection`].
    pub fn serve(socket: BoundSocket, router: Router) -> io::Result<Self> {
        Self::listen(socket, router, true)
    }

    fn listen(socket: BoundSocket, router: Router, shares_sockets: bool) -> io::Result<Self> {
        let listener = socket.listen()?;
        let connections = Arc::new(Connections {
            router,
            shares_sockets,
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
    /// Whether handlers get a [`ClientConnection`], which takes a file descriptor.
    shares_sockets: bool,
    /// The signal that closes each open connection; the oldest is first.
    open: Mutex<VecDeque<Arc<Notify>>>,
    log_limit: LogLimit,
}

impl Connections {
    async fn accept(self: Arc<Self>, listener: TcpListener, tasks: Tasks) {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            let (stream, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    warn!(%error, "cannot accept an HTTP connection");
                    clock::sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };
            let close = self.register();
            let Ok(place) = places.clone().acquire_owned().await else {
                return;
            };
            let this = self.clone();
            tasks.spawn_until_stopped("http-connection", async move {
                let served = AssertUnwindSafe(this.serve(stream, peer)).catch_unwind();
                tokio::select! {
                    biased;
                    served = served => if served.is_err() {
                        error!(%peer, "an HTTP request panicked, which is a bug in the broker");
                    },
                    () = close.notified() => {
                        debug!(%peer, "closing the oldest HTTP connection for a new one");
                    }
                }
                let mut open = this.open.lock();
                open.retain(|it| !Arc::ptr_eq(it, &close));
                drop(place);
            });
        }
    }

    /// Adds a connection, and closes another one if the limit is reached.
    fn register(&self) -> Arc<Notify> {
        let close = Arc::new(Notify::new());
        let mut open = self.open.lock();
        if open.len() == CONNECTIONS_MAX
            && let Some(oldest) = open.pop_front()
        {
            oldest.notify_one();
        }
        open.push_back(close.clone());
        close
    }

    async fn serve(&self, stream: TcpStream, peer: SocketAddr) {
        let client = self.shares_sockets.then(|| ClientConnection::of(&stream));
        let client = match client.transpose() {
            Ok(client) => client,
            Err(error) => return warn!(%error, "cannot accept an HTTP connection"),
        };
        let routes = TowerToHyperService::new(self.router.clone());
        let service = service_fn(move |mut request: Request<Incoming>| {
            if let Some(client) = &client {
                request.extensions_mut().insert(client.clone());
            }
            routes.call(request)
        });
        let connection = http1::Builder::new()
            // `nc` closes its half of the connection after the request.
            .half_close(true)
            // Scripts that send a bare request read the response until the connection ends.
            .keep_alive(false)
            .header_read_timeout(None)
            .max_buf_size(REQUEST_HEAD_MAX_BYTES)
            .max_header_size(REQUEST_HEAD_MAX_BYTES)
            .serve_connection(TokioIo::new(DeadlineStream::new(stream)), service);
        if let Err(error) = connection.await {
            self.log_failure(peer, &error);
        }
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
        if let Some(line) = self.log_limit.admit() {
            warn!(%peer, cause, omitted = line.omitted, "HTTP connection closed");
        }
    }
}
