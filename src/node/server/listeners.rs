//! Binds the listeners of a broker or a controller, and finds the addresses to advertise.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use super::fault::Fault;
use barnabas_config::listener_changes::{self, ListenerDefinition};
use barnabas_config::options::Options;
use barnabas_config::{BrokerConfig, Endpoint as Address, SecurityProtocol};
use barnabas_metadata::record::Endpoint;
use barnabas_net::listener::Listener;
use barnabas_net::registry::Connections;
use barnabas_os::disk::Disk;
use barnabas_os::net::{self, BoundSocket, SocketOptions};
use barnabas_security::session::ListenerKind;

/// The listeners of one role. Their sockets are bound, so that a port conflict ends the start
/// early. They do not listen yet, so that an open port means that the node is ready.
pub(super) struct BoundListeners {
    kind: ListenerKind,
    bound: Vec<BoundListener>,
    /// The advertised endpoints, with the actual port in place of port 0.
    pub(super) advertised: Vec<Endpoint>,
}

struct BoundListener {
    socket: BoundSocket,
    /// The address of the socket, with the actual port.
    address: SocketAddr,
    endpoint: Address,
}

impl BoundListeners {
    pub(super) async fn bind(config: &BrokerConfig, kind: ListenerKind) -> Result<Self, Fault> {
        let all = &config.endpoints;
        let (endpoints, advertised) = match kind {
            ListenerKind::Broker => (&all.listeners, &all.advertised),
            ListenerKind::Controller => (&all.controllers, &all.advertised_controllers),
        };
        let mut bound = Vec::new();
        for endpoint in endpoints {
            let listener = bind_listener(endpoint, socket_options(config)).await;
            bound.push(listener.map_err(|source| bind_fault(endpoint, source))?);
        }
        let advertised = advertised
            .iter()
            .map(|it| registered_endpoint(config, it, &bound))
            .collect();
        Ok(Self {
            kind,
            bound,
            advertised,
        })
    }

    /// Frees the ports of the listeners that were removed or replaced at run time. Returns their names.
    pub(super) fn remove_outdated(&mut self, options: &Options) -> Vec<String> {
        let file = options.startup_config();
        let current = options.current();
        let wanted = listener_changes::wanted(file, &current.config, &current.layers.node);
        let outdated = self.bound.extract_if(.., |it| {
            let name = it.endpoint.listener.as_str();
            let source = listener_changes::source(file, &current.config, name);
            !wanted.contains(&name)
                || ListenerDefinition::of(file, name) != ListenerDefinition::of(source, name)
        });
        outdated.map(|it| it.endpoint.listener).collect()
    }

    /// Opens the ports. Connections wait in the backlog until they are served.
    pub(super) fn listen(self) -> Result<OpenListeners, Fault> {
        let open = self.bound.into_iter().map(|it| it.listen(self.kind));
        Ok(OpenListeners {
            kind: self.kind,
            open: open.collect::<Result<_, _>>()?,
            connections: Connections::new(),
        })
    }
}

impl BoundListener {
    fn listen(self, kind: ListenerKind) -> Result<OpenListener, Fault> {
        let socket = self.socket.listen();
        let socket = socket.map_err(|source| bind_fault(&self.endpoint, source))?;
        Ok(OpenListener {
            listener: Listener::new(&self.endpoint.listener, kind, socket),
            name: self.endpoint.listener,
            address: self.address,
        })
    }
}

/// The listeners of one role with open ports.
pub(super) struct OpenListeners {
    pub(super) kind: ListenerKind,
    pub(super) open: Vec<OpenListener>,
    pub(super) connections: Arc<Connections>,
}

pub(super) struct OpenListener {
    pub(super) listener: Listener,
    pub(super) name: String,
    address: SocketAddr,
}

impl OpenListener {
    /// An address that a local client can use, and whether other machines reach the port too.
    pub(super) fn description(&self) -> String {
        let scope = if self.address.ip().is_unspecified() {
            " and on all other interfaces"
        } else {
            ""
        };
        format!("{}://{}{scope}", self.name, displayed_address(self.address))
    }

    /// Opens the port of a listener that is added to a running broker.
    pub(super) async fn open(config: &BrokerConfig, endpoint: &Address) -> Result<Self, Fault> {
        let bound = bind_listener(endpoint, socket_options(config)).await;
        bound
            .map_err(|source| bind_fault(endpoint, source))?
            .listen(ListenerKind::Broker)
    }
}

/// The options of sockets. Unless configured, the system adapts buffer sizes to each connection.
fn socket_options(config: &BrokerConfig) -> SocketOptions {
    let named = |name: &str, size: i32| {
        let size = usize::try_from(size).ok().filter(|size| *size > 0);
        size.filter(|_| config.given.contains_key(name))
    };
    SocketOptions {
        backlog: config.socket_listen_backlog_size,
        send_buffer: named("socket.send.buffer.bytes", config.socket_send_buffer_bytes),
        receive_buffer: named(
            "socket.receive.buffer.bytes",
            config.socket_receive_buffer_bytes,
        ),
    }
}

async fn bind_listener(
    endpoint: &Address,
    sockets: SocketOptions,
) -> std::io::Result<BoundListener> {
    let socket = net::bind(net::resolve(&endpoint.host, endpoint.port).await?, sockets)?;
    Ok(BoundListener {
        address: socket.local_addr()?,
        socket,
        endpoint: endpoint.clone(),
    })
}

fn bind_fault(endpoint: &Address, source: std::io::Error) -> Fault {
    Fault::Bind {
        host: endpoint.host.clone(),
        port: endpoint.port,
        source,
    }
}

/// The address to print for a listener: the loopback address in place of a wildcard.
fn displayed_address(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        return ([127, 0, 0, 1], address.port()).into();
    }
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// The endpoint to register for an advertised listener. Port 0 becomes the bound port, and a
/// wildcard host becomes this machine's name.
fn registered_endpoint(
    config: &BrokerConfig,
    endpoint: &Address,
    bound: &[BoundListener],
) -> Endpoint {
    let listener = bound
        .iter()
        .find(|it| it.endpoint.listener == endpoint.listener);
    let port = match (endpoint.port, listener) {
        (0, Some(listener)) => listener.address.port(),
        (port, _) => port,
    };
    let host = if endpoint.is_wildcard() {
        host_name()
    } else {
        endpoint.host.clone()
    };
    let protocol = config.endpoints.protocol(&endpoint.listener);
    Endpoint {
        name: endpoint.listener.clone(),
        host,
        port,
        security_protocol: protocol.map_or(0, SecurityProtocol::id),
    }
}

/// The host name of this machine, which is registered for listeners without a host.
fn host_name() -> String {
    let name = Disk.read(Path::new("/proc/sys/kernel/hostname"));
    let name = name.ok().and_then(|name| String::from_utf8(name).ok());
    let name = name.as_deref().map_or("", str::trim);
    if name.is_empty() { "localhost" } else { name }.to_owned()
}
