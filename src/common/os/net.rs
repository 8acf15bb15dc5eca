//! TCP sockets: listening and connecting.

use std::io;
use std::net::SocketAddr;

use socket2::{Domain, Protocol, Socket, Type};

use super::registered_socket::RegisteredSocket;
#[cfg(any(test, feature = "sim"))]
use super::sim;
pub use super::stream::TcpStream;
use super::system;

/// A listening socket.
#[derive(Debug)]
pub enum TcpListener {
    Real(tokio::net::TcpListener),
    #[cfg(any(test, feature = "sim"))]
    Simulated(sim::net::Listener),
}

impl TcpListener {
    /// Waits for a connection; returns it with the address of the client.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Real(listener) => {
                let (stream, peer) = listener.accept().await?;
                Ok((TcpStream::from_tokio(stream)?, peer))
            }
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(listener) => {
                let stream = listener.accept().await?;
                let peer = stream.peer_addr();
                Ok((TcpStream::Simulated(stream), peer))
            }
        }
    }

    /// The bound address, with the actual port.
    #[cfg(any(test, feature = "sim"))]
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(listener) => listener.local_addr(),
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(listener) => Ok(listener.address),
        }
    }
}

/// The options of a listening socket and of the connections that it accepts.
#[derive(Clone, Copy, Debug)]
pub struct SocketOptions {
    /// The number of connections that may wait to be accepted.
    pub backlog: i32,
    /// The size of the send buffer in bytes; `None` for the default of the system.
    pub send_buffer: Option<usize>,
    /// The size of the receive buffer in bytes; `None` for the default of the system.
    pub receive_buffer: Option<usize>,
}

#[cfg(any(test, feature = "sim"))]
impl Default for SocketOptions {
    fn default() -> Self {
        Self {
            backlog: 50,
            send_buffer: None,
            receive_buffer: None,
        }
    }
}

/// A socket that owns its port, but refuses connections until it listens.
#[derive(Debug)]
pub enum BoundSocket {
    Real {
        socket: Socket,
        backlog: i32,
    },
    #[cfg(any(test, feature = "sim"))]
    Simulated(SocketAddr),
}

impl BoundSocket {
    /// The bound address, with the actual port.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real { socket, .. } => {
                let address = socket.local_addr()?.as_socket();
                address.ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
            }
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(address) => Ok(*address),
        }
    }

    /// Opens the port.
    pub fn listen(self) -> io::Result<TcpListener> {
        match self {
            Self::Real { socket, backlog } => {
                // Connections inherit this option, so that they do not block the next process.
                socket.set_reuse_address(true)?;
                socket.listen(backlog)?;
                tokio::net::TcpListener::from_std(socket.into()).map(TcpListener::Real)
            }
            #[cfg(any(test, feature = "sim"))]
            Self::Simulated(address) => Ok(TcpListener::Simulated(sim::hooks::listen(address))),
        }
    }
}

/// A port that refuses connections, and that the system gives to no socket that asks for a free
/// one. [`bind`] can still take it. Only Linux can keep a port in this state; elsewhere it is
/// merely free.
#[derive(Debug)]
pub struct ReservedPort {
    /// The address with the actual port.
    pub address: SocketAddr,
    _socket: Option<Socket>,
}

/// Reserves the port of `address`; port 0 lets the system choose one.
pub fn reserve(address: SocketAddr) -> io::Result<ReservedPort> {
    let options = SocketOptions {
        backlog: 0,
        send_buffer: None,
        receive_buffer: None,
    };
    let bound = bind(address, options)?;
    let address = bound.local_addr()?;
    let socket = match bound {
        BoundSocket::Real { socket, .. } => system::hold_port(socket)?,
        #[cfg(any(test, feature = "sim"))]
        BoundSocket::Simulated(_) => None,
    };
    Ok(ReservedPort {
        address,
        _socket: socket,
    })
}

/// Listens on `address`; port 0 lets the system choose a port.
#[cfg(any(test, feature = "sim"))]
pub fn listen(address: SocketAddr, options: SocketOptions) -> io::Result<TcpListener> {
    bind(address, options)?.listen()
}

/// Reserves `address`; port 0 lets the system choose a port.
pub fn bind(address: SocketAddr, options: SocketOptions) -> io::Result<BoundSocket> {
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        return Ok(BoundSocket::Simulated(address));
    }
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    if address.is_ipv6() {
        // The IPv6 wildcard address also accepts IPv4 connections, as in a Java broker.
        socket.set_only_v6(false)?;
    }
    // Accepted connections inherit these options. Keepalive detects clients that have vanished,
    // which count for `max.connections.per.ip` until then.
    socket.set_keepalive(true)?;
    // The size of the buffers limits the TCP window, which the handshake negotiates.
    if let Some(size) = options.send_buffer {
        socket.set_send_buffer_size(size)?;
    }
    if let Some(size) = options.receive_buffer {
        socket.set_recv_buffer_size(size)?;
    }
    socket.set_nonblocking(true)?;
    // Sockets with SO_REUSEADDR share a port until one of them listens, so the option is set only
    // if the port is in use: perhaps just by the closed connections of an earlier process.
    if socket.bind(&address.into()).is_err() {
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
    }
    let backlog = options.backlog;
    Ok(BoundSocket::Real { socket, backlog })
}

/// Connects to the first address of `host` that accepts the connection.
pub async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        let stream = sim::hooks::connect(sim::net::resolve(host, port)?).await?;
        return Ok(TcpStream::Simulated(stream));
    }
    let mut last_error = None;
    for address in tokio::net::lookup_host((host, port)).await? {
        match RegisteredSocket::connect(address).await {
            Ok(socket) => return Ok(TcpStream::Real(socket)),
            Err(error) => last_error = Some(error),
        }
    }
    Err(last_error.unwrap_or_else(|| io::Error::other("the host has no address")))
}

/// The address for the host of a listener. An empty host stands for all interfaces.
pub async fn resolve(host: &str, port: u16) -> io::Result<SocketAddr> {
    #[cfg(any(test, feature = "sim"))]
    if sim::is_active() {
        return sim::net::resolve(host, port);
    }
    if host.is_empty() {
        return Ok(wildcard_address(port));
    }
    let mut found: Vec<SocketAddr> = tokio::net::lookup_host((host, port)).await?.collect();
    // Java brokers and clients prefer IPv4, which matters for `localhost`.
    found.sort_by_key(SocketAddr::is_ipv6);
    let address = found.first().copied();
    address.ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}

/// The address for all interfaces: that of IPv6 if the system supports it, and else that of IPv4.
fn wildcard_address(port: u16) -> SocketAddr {
    let v6 = Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP)).is_ok();
    if v6 {
        (std::net::Ipv6Addr::UNSPECIFIED, port).into()
    } else {
        (std::net::Ipv4Addr::UNSPECIFIED, port).into()
    }
}

/// Opens a local TCP connection; returns the client's and the server's socket.
#[cfg(any(test, feature = "sim"))]
#[allow(clippy::unwrap_used, reason = "only tests run this code")]
pub async fn connected_sockets() -> (TcpStream, TcpStream) {
    let listener = listen(([127, 0, 0, 1], 0).into(), SocketOptions::default()).unwrap();
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    let connect = socket.connect(listener.local_addr().unwrap());
    let (client, server) = tokio::join!(connect, listener.accept());
    (
        TcpStream::from_tokio(client.unwrap()).unwrap(),
        server.unwrap().0,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_bound_port_is_taken_but_refuses_connections_until_it_listens() {
        let socket = bind(([127, 0, 0, 1], 0).into(), SocketOptions::default()).unwrap();
        let address = socket.local_addr().unwrap();
        let taken = bind(address, SocketOptions::default()).unwrap_err();
        assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
        let refused = connect("127.0.0.1", address.port()).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let _listener = socket.listen().unwrap();
        connect("127.0.0.1", address.port()).await.unwrap();
    }

    #[tokio::test]
    async fn an_accepted_socket_has_keepalive_enabled() {
        let (_client, TcpStream::Real(accepted)) = connected_sockets().await else {
            panic!("no simulation runs");
        };
        assert!(accepted.socket.keepalive().unwrap());
    }
}
