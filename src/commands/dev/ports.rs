//! The ports of the nodes. They are reserved until the process ends, so that a node finds its ports
//! free at each start, also if the system has chosen them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;

use barnabas_base::NodeId;
use barnabas_os::net::{self, ReservedPort};

/// The id of a controller that is no broker.
const SEPARATE_CONTROLLER: NodeId = NodeId(0);
/// The same if a broker has that id. It is the id that the clusters of Kafka's own tests use.
const CONTROLLER_AFTER_BROKERS: NodeId = NodeId(3000);

/// The ports of all listeners. Those between the nodes are free ports on the loopback interface.
pub(crate) struct Ports {
    /// The host of the listeners for clients, as the user has written it.
    pub(super) host: String,
    pub(super) brokers: BTreeMap<NodeId, BrokerPorts>,
    pub(super) controller: ReservedPort,
}

pub(super) struct BrokerPorts {
    pub(super) client: ReservedPort,
    pub(super) internal: ReservedPort,
    pub(super) registry: Option<ReservedPort>,
}

impl Ports {
    /// Reserves consecutive ports for clients from `first` on, or free ones if that is 0.
    pub(crate) async fn reserve(
        broker_ids: Range<i32>,
        host: &str,
        first: u16,
        has_registry: bool,
    ) -> Result<Self, String> {
        let resolved = net::resolve(host, first).await;
        let resolved = resolved.map_err(|why| format!("--host {host} has no address: {why}"))?;
        let loopback = IpAddr::from(Ipv4Addr::LOCALHOST);
        let mut clients = Vec::new();
        for index in (0..).take(broker_ids.len()) {
            let port = first.checked_add(if first == 0 { 0 } else { index });
            let port = port.ok_or_else(|| format!("--port {first} leaves too few ports"))?;
            clients.push(reserve(resolved.ip(), port)?);
        }
        // The free ports come last, since the system could choose one that was asked for.
        let mut brokers = BTreeMap::new();
        for (id, client) in broker_ids.map(NodeId).zip(clients) {
            let internal = reserve(loopback, 0)?;
            let registry = has_registry.then(|| reserve(loopback, 0)).transpose()?;
            brokers.insert(
                id,
                BrokerPorts {
                    client,
                    internal,
                    registry,
                },
            );
        }
        Ok(Self {
            host: host.to_owned(),
            brokers,
            controller: reserve(loopback, 0)?,
        })
    }

    pub(super) fn first_broker(&self) -> NodeId {
        *self.brokers.keys().next().expect("a cluster has a broker")
    }

    /// The node that has the port of the controller.
    pub(super) fn controller_id(&self) -> NodeId {
        if self.brokers.len() == 1 {
            self.first_broker()
        } else if self.brokers.contains_key(&SEPARATE_CONTROLLER) {
            CONTROLLER_AFTER_BROKERS
        } else {
            SEPARATE_CONTROLLER
        }
    }

    /// The host of the listeners for clients, unless it stands for all interfaces.
    pub(super) fn specific_host(&self) -> Option<&str> {
        let mut listeners = self.brokers.values().map(|it| it.client.address);
        let is_wildcard = listeners.any(|address| address.ip().is_unspecified());
        (!is_wildcard).then_some(&self.host)
    }

    /// The ports for clients.
    pub(super) fn of_clients(&self) -> BTreeMap<NodeId, u16> {
        let brokers = self.brokers.iter();
        let ports = brokers.map(|(id, ports)| (*id, ports.client.address.port()));
        ports.collect()
    }
}

fn reserve(ip: IpAddr, port: u16) -> Result<ReservedPort, String> {
    let address = SocketAddr::new(ip, port);
    net::reserve(address).map_err(|why| {
        format!("no node can listen on {address}: {why}; --port 0 chooses free ports")
    })
}
