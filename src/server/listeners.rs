//! Binds the listeners of a broker or a controller, and finds the addresses to advertise.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::credentials::MetadataCredentials;
use super::fault::Fault;
use super::parts::NodeParts;
use barnabas_api::ApiDispatcher;
use barnabas_base::logging::info;
use barnabas_config::{BrokerConfig, Endpoint as Address, SecurityProtocol};
use barnabas_metadata::record::Endpoint;
use barnabas_net::authenticate::Authentication;
use barnabas_net::budget::RequestBudget;
use barnabas_net::listener::{Listener, ListenerGroup};
use barnabas_net::memory_limits::MemoryLimits;
use barnabas_net::registry::Connections;
use barnabas_os::disk::Disk;
use barnabas_os::net::{self, BoundSocket, SocketOptions};
use barnabas_os::tasks::Tasks;
use barnabas_security::session::ListenerKind;

const LOGGER: &str = "barnabas::server::listeners";

/// The number of responses that may wait on a connection before its next request is read.
const MAX_PENDING_RESPONSES: usize = 64;

/// The listeners of one role. Their ports are taken, so that a conflict ends the start early, but
/// closed, so that an open port means a node that is ready.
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

    /// Opens the ports. Connections wait in the backlog until they are served.
    pub(super) fn listen(self) -> Result<OpenListeners, Fault> {
        let mut open = Vec::new();
        for bound in self.bound {
            let socket = bound.socket.listen();
            let socket = socket.map_err(|source| bind_fault(&bound.endpoint, source))?;
            let listener = Listener::new(&bound.endpoint.listener, self.kind, socket);
            open.push((listener, bound.address, bound.endpoint));
        }
        Ok(OpenListeners {
            kind: self.kind,
            open,
            connections: Connections::new(),
        })
    }
}

/// The listeners of one role with open ports.
pub(super) struct OpenListeners {
    kind: ListenerKind,
    open: Vec<(Listener, SocketAddr, Address)>,
    pub(super) connections: Arc<Connections>,
}

impl OpenListeners {
    /// Accepts connections until `tasks` stop. As in Kafka, each role has limits of its own.
    pub(super) fn serve(self, dispatcher: ApiDispatcher, node: &NodeParts, tasks: &Tasks) {
        let config = node.options.startup_config();
        let among_others = self.open.len() > 1 && self.kind == ListenerKind::Broker;
        let group = ListenerGroup {
            connections: self.connections,
            address_rates: Arc::default(),
            budget: RequestBudget::new(
                config.queued_max_request_bytes,
                config.queued_max_requests,
                MemoryLimits::of(config),
            ),
            workers: node.workers.clone(),
            options: node.options.clone(),
            protected_listener: among_others.then(|| config.endpoints.inter_broker.clone()),
            queued_responses_max: MAX_PENDING_RESPONSES,
        };
        // With a negative time, idle connections stay open.
        if let Ok(idle_ms) = u64::try_from(config.connections_max_idle_ms) {
            group
                .connections
                .spawn_idle_closer(Duration::from_millis(idle_ms), tasks);
        }
        let dispatcher = Arc::new(dispatcher);
        let stored = Arc::new(stored_credentials(node, self.kind));
        for (listener, address, endpoint) in self.open {
            let shown = displayed_address(address);
            info!("listening on {}://{shown}", endpoint.listener);
            let stats = listener.serve(
                dispatcher.clone(),
                group.clone(),
                node.tls.get(&endpoint.listener),
                node.sasl
                    .listener(&endpoint.listener)
                    .map(|sasl| Authentication {
                        sasl: sasl.clone(),
                        stored: stored.clone(),
                    }),
                tasks,
            );
            node.view.listeners.lock().push(stats);
        }
    }
}

/// Each role checks logins with the metadata that its handlers use.
fn stored_credentials(node: &NodeParts, kind: ListenerKind) -> MetadataCredentials {
    let (metadata, before_election) = match kind {
        ListenerKind::Broker => (node.applied.subscribe(), None),
        ListenerKind::Controller => (node.quorum.image(), node.users_on_disk.clone()),
    };
    MetadataCredentials {
        metadata,
        options: node.options.clone(),
        cluster_id: node.cluster_id.clone(),
        before_election,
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
