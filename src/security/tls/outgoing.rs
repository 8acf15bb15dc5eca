//! The TLS settings with which this node connects to a listener of other nodes. As in Kafka, they
//! come from the options for the listener with the same name on this node.

use std::sync::Arc;

use parking_lot::Mutex;
use rustls::ClientConfig;
use tracing::warn;

use super::error::TlsError;
use super::listener::{FileVersions, file_versions};
use crate::config::options::Options;
use crate::config::tls::TlsOptions;

pub(crate) struct OutgoingTls {
    options: Arc<Options>,
    listener: String,
    loaded: Mutex<Option<Loaded>>,
}

struct Loaded {
    source: (FileVersions, TlsOptions),
    config: Arc<ClientConfig>,
}

impl OutgoingTls {
    /// Reads nothing yet, since a single node never connects to another.
    pub(crate) fn new(options: Arc<Options>, listener: &str) -> Self {
        Self {
            options,
            listener: listener.to_owned(),
            loaded: Mutex::default(),
        }
    }

    /// The settings for a new connection. This reads changed stores, which waits for the disk.
    pub(crate) fn client_config(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let options = TlsOptions::of_listener(&self.options.current().config, &self.listener)?;
        let source = (file_versions(&options), options);
        let mut loaded = self.loaded.lock();
        let config = match &*loaded {
            None => super::client_config(&source.1)?,
            Some(old) if old.source == source => old.config.clone(),
            Some(old) => super::client_config(&source.1).unwrap_or_else(|why| {
                warn!(
                    listener = self.listener,
                    "connections to other nodes keep the previous keystore and truststore: {why}"
                );
                old.config.clone()
            }),
        };
        Ok(loaded.insert(Loaded { source, config }).config.clone())
    }
}
