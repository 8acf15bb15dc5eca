//! What has happened on one listener since the start of the node.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::registry::Connections;
use barnabas_authentication::sasl::KeyStatus;
use barnabas_base::histogram::Histogram;
use barnabas_security::session::Session;

/// The counters of a listener.
#[derive(Debug)]
pub struct ListenerStats {
    pub name: Arc<str>,
    connections: Arc<Connections>,
    pub accepted: AtomicU64,
    /// The connections that were closed at once because of a limit for their address.
    pub rejected: AtomicU64,
    /// The connections whose client has passed TLS and SASL.
    pub logins: AtomicU64,
    /// The failures in TLS or SASL, also on the HTTP ports that authenticate their users with this
    /// listener's settings.
    pub failed_logins: AtomicU64,
    pub renewed_logins: AtomicU64,
    pub failed_renewals: AtomicU64,
    /// The times of the writes that had to wait for the client or for the disk.
    pub delayed_writes: Mutex<Histogram>,
    /// The state of the keys that verify OAUTHBEARER tokens, if the listener accepts signed ones.
    pub token_keys: OnceLock<Arc<Mutex<KeyStatus>>>,
}

impl ListenerStats {
    pub(super) fn new(name: Arc<str>, connections: Arc<Connections>) -> Arc<Self> {
        Arc::new(Self {
            name,
            connections,
            accepted: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            logins: AtomicU64::new(0),
            failed_logins: AtomicU64::new(0),
            renewed_logins: AtomicU64::new(0),
            failed_renewals: AtomicU64::new(0),
            delayed_writes: Mutex::default(),
            token_keys: OnceLock::new(),
        })
    }

    pub fn open_connections(&self) -> usize {
        self.connections.count_on(&self.name)
    }

    /// The sessions of the clients that this listener has identified.
    pub fn sessions(&self) -> Vec<Arc<Session>> {
        let all = self.connections.sessions().into_iter();
        let own = all.filter(|(session, _)| session.listener == self.name);
        own.map(|(session, _)| session).collect()
    }
}
