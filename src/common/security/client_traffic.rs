//! The traffic of each connected client. Connections with the same user and client id share their
//! counters, which end with the last of these connections.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// Longer client ids are cut, since the table keeps them for as long as their connections.
const CLIENT_ID_BYTES_MAX: usize = 256;

/// The name of a principal and a client id.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClientName {
    pub user: Arc<str>,
    pub client_id: Arc<str>,
}

/// The clients that have a connection.
#[derive(Debug, Default)]
pub struct ConnectedClients(Mutex<HashMap<ClientName, Weak<ClientTraffic>>>);

/// The counters of one client, which its sessions own.
#[derive(Debug)]
pub struct ClientTraffic {
    pub name: ClientName,
    pub bytes_in: AtomicU64,
    pub bytes_out: AtomicU64,
    pub throttle_ms: AtomicU64,
    clients: Arc<ConnectedClients>,
}

impl ConnectedClients {
    /// The counters for a new connection of a client.
    pub fn connect(self: &Arc<Self>, user: &str, client_id: &str) -> Arc<ClientTraffic> {
        let name = ClientName {
            user: user.into(),
            client_id: client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)].into(),
        };
        let mut clients = self.0.lock();
        if let Some(known) = clients.get(&name).and_then(Weak::upgrade) {
            return known;
        }
        let new = Arc::new(ClientTraffic {
            name: name.clone(),
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            throttle_ms: AtomicU64::new(0),
            clients: self.clone(),
        });
        clients.insert(name, Arc::downgrade(&new));
        new
    }

    pub fn all(&self) -> Vec<Arc<ClientTraffic>> {
        self.0.lock().values().filter_map(Weak::upgrade).collect()
    }
}

impl Drop for ClientTraffic {
    fn drop(&mut self) {
        let mut clients = self.clients.0.lock();
        // A new connection may have replaced the entry already.
        if clients
            .get(&self.name)
            .is_some_and(|it| it.strong_count() == 0)
        {
            clients.remove(&self.name);
        }
        let len = clients.len();
        // Return the memory of a table that has become mostly empty.
        if len < clients.capacity() / 8 {
            clients.shrink_to(len * 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_remembered_until_its_last_connection_ends() {
        let clients = Arc::new(ConnectedClients::default());
        let first = clients.connect("ann", "a");
        let second = clients.connect("ann", "a");
        assert!(Arc::ptr_eq(&first, &second));
        let others = (0..1000).map(|n| clients.connect("bob", &n.to_string()));
        let others: Vec<_> = others.collect();
        assert_eq!(clients.all().len(), 1001);
        drop((others, first));
        assert_eq!(clients.0.lock().len(), 1);
        assert!(clients.0.lock().capacity() < 16);
        drop(second);
        assert!(clients.0.lock().is_empty());
    }

    #[test]
    fn a_long_client_id_is_cut_between_characters() {
        let clients = Arc::new(ConnectedClients::default());
        let client = clients.connect("ann", &"€".repeat(10_000));
        assert_eq!(*client.name.client_id, "€".repeat(85));
    }
}
