//! TLS: the keys, certificates and settings of listeners and clients, and the principals of clients
//! with certificates.
//!
//! - [`listener`]: the settings of a listener, which can change while the node runs
//! - [`outgoing`]: the settings for connections to other nodes
//! - [`settings`]: turns options into the configuration of rustls
//! - [`store`]: reads key stores and trust stores in any format
//! - [`contents`]: their keys and certificates
//! - [`pem`]: the PEM format
//! - [`pkcs12`]: the PKCS#12 format
//! - [`jks`]: the JKS format
//! - [`pbe`]: the encryption of stores and keys with passwords
//! - [`asn1`]: the encoding of keys, certificates and PKCS#12 files
//! - [`certificate`]: the fields of certificates
//! - [`name`]: the text of the names in them
//! - [`mapping`]: the rules that turn such a name into a principal
//! - [`pattern`]: Java's syntax of the patterns in these rules
//! - [`identity`]: which certificates may replace others while the node runs
//! - [`verify`]: decides whether the certificate of a client or server is trusted
//! - [`usage`]: what the extensions of a certificate allow its owner to do
//! - [`error`]: why options, files or certificates cannot be used

mod asn1;
mod certificate;
mod contents;
pub(crate) mod error;
mod identity;
mod jks;
pub(crate) mod listener;
pub(crate) mod mapping;
mod name;
pub(crate) mod outgoing;
mod pattern;
mod pbe;
mod pem;
mod pkcs12;
mod settings;
mod store;
mod usage;
mod verify;

use std::sync::Arc;

pub(crate) use self::error::TlsError;
pub(crate) use self::listener::{ListenerTls, TlsListeners};
use crate::config::BrokerConfig;
use crate::config::tls::TlsOptions;

/// The settings of a client with `security.protocol=SSL`. This reads the key store and the trust
/// store, which waits for the disk.
pub(crate) fn client_config(options: &TlsOptions) -> Result<Arc<rustls::ClientConfig>, TlsError> {
    settings::client_config(options).map(Arc::new)
}

/// The settings of a client on this machine that checks whether a listener serves.
pub(crate) fn local_client_config(
    config: &BrokerConfig,
    listener: &str,
) -> Result<Arc<rustls::ClientConfig>, TlsError> {
    let options = TlsOptions::of_listener(config, listener)?;
    settings::local_client_config(&options).map(Arc::new)
}
