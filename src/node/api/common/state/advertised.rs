//! The addresses that clients of `barnabas dev` get. They can change while the nodes run, because the
//! published ports of a container are known only after its start.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::reachability;
use barnabas_base::NodeId;
use barnabas_security::session::Session;

/// The addresses of all nodes on one listener, in place of the registered ones.
#[derive(Debug)]
pub struct AdvertisedAddresses {
    listener: &'static str,
    current: Mutex<HostAndPorts>,
}

/// The addresses of nodes that share a host.
#[derive(Clone, Debug)]
pub struct HostAndPorts {
    /// Without a host, a client gets the one that it has reached.
    pub host: Option<String>,
    pub ports: BTreeMap<NodeId, u16>,
}

impl AdvertisedAddresses {
    pub fn new(listener: &'static str, addresses: HostAndPorts) -> Self {
        let current = Mutex::new(addresses);
        Self { listener, current }
    }

    pub fn current(&self) -> HostAndPorts {
        self.current.lock().clone()
    }

    pub fn update(&self, change: impl FnOnce(&mut HostAndPorts)) {
        change(&mut self.current.lock());
    }

    /// The address of a node for this client; `None` if the registered one applies.
    pub(crate) fn of_node(&self, node: NodeId, session: &Session) -> Option<(String, u16)> {
        if *session.listener != *self.listener {
            return None;
        }
        let (host, port) = {
            let current = self.current.lock();
            (current.host.clone(), *current.ports.get(&node)?)
        };
        let host = host.unwrap_or_else(|| reachability::host_for(session));
        Some((host, port))
    }
}
