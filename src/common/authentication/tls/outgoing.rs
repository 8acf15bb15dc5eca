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

pub struct OutgoingTls {
    options: Arc<Options>,
    listener: String,
    /// The listener of that name, if this node has one. Connections then use its stores, so that a
    /// store which it has refused is not used either.
    own_listener: Option<Arc<ListenerTls>>,
    /// The stores for these connections if this node has no such listener. They are loaded by the
    /// first connection.
    reloader: Mutex<Option<Reloader>>,
}

impl OutgoingTls {
    /// Reads nothing yet, since a single node never connects to another.
    pub fn new(options: Arc<Options>, listeners: &TlsListeners, listener: &str) -> Self {
        Self {
            options,
            listener: listener.to_owned(),
            own_listener: listeners.get(&listener.to_uppercase()),
            reloader: Mutex::default(),
        }
    }

    /// The settings for a new connection. This reads changed stores, which waits for the disk.
    pub fn client_config(&self) -> Result<Arc<ClientConfig>, TlsError> {
        if let Some(listener) = &self.own_listener {
            return listener.client_config();
        }
        let options = TlsOptions::of_listener(&self.options.current().config, &self.listener)?;
        let load = || {
            let mut settings = Settings::load(options.clone())?;
            settings.load_trust()?;
            Ok::<_, TlsError>(Reloader::new(&self.listener, Users::Outgoing, settings))
        };
        let mut current = self.reloader.lock();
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
