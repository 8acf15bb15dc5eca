//! The TLS settings with which this node connects to a listener of other nodes. As in Kafka, they
//! come from the options for the listener with the same name on this node.

use std::sync::Arc;

use parking_lot::Mutex;
use rustls::ClientConfig;

use super::error::TlsError;
use super::listener::{ListenerTls, TlsListeners};
use super::reload::{Reloader, Users};
use super::settings::Settings;
use barnabas_config::options::Options;
use barnabas_config::tls::TlsOptions;

/// Stores that are loaded by the first connection that needs them.
pub(super) type SharedReloader = Arc<Mutex<Option<Reloader>>>;

pub struct OutgoingTls {
    options: Arc<Options>,
    listener: String,
    stores: Stores,
}

enum Stores {
    /// This node has a listener of that name. Connections use its stores, so that a store which it
    /// has refused is not used either.
    OfListener(Arc<ListenerTls>),
    Separate(SharedReloader),
}

impl OutgoingTls {
    /// Reads nothing yet, since a single node never connects to another.
    pub fn new(options: Arc<Options>, listeners: &TlsListeners, listener: &str) -> Self {
        let stores = match listeners.get(&listener.to_uppercase()) {
            Some(own) => Stores::OfListener(own),
            None => Stores::Separate(listeners.outgoing(listener)),
        };
        Self {
            options,
            listener: listener.to_owned(),
            stores,
        }
    }

    /// The settings for a new connection. This reads changed stores, which waits for the disk.
    pub fn client_config(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let shared = match &self.stores {
            Stores::OfListener(listener) => return listener.client_config(),
            Stores::Separate(shared) => shared,
        };
        let options = TlsOptions::of_listener(&self.options.current().config, &self.listener)?;
        let load = || {
            let mut settings = Settings::load(options.clone())?;
            settings.load_trust()?;
            Ok::<_, TlsError>(Reloader::new(&self.listener, Users::Outgoing, settings))
        };
        let mut current = shared.lock();
        let reloader = match current.take() {
            None => load()?,
            // The first connection is made before the options that were set at run time are known.
            // These may be several certificate renewals ahead, so they are loaded without comparing
            // them with the old stores.
            Some(old) if old.settings().options != options => load().unwrap_or(old),
            Some(old) => old,
        };
        let reloader = current.insert(reloader);
        reloader.follow(options);
        reloader.refresh();
        reloader.client_config()
    }
}
