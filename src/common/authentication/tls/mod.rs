//! TLS: the keys, certificates and settings of listeners and clients, and the principals of clients
//! with certificates.
//!
//! - [`listener`]: the settings of a listener, which can change while the node runs
//! - [`outgoing`]: the settings for connections to other nodes
//! - [`reload`]: replaces their stores while the node runs
//! - [`former_trust`]: admits other nodes while the authority changes
//! - [`rehearsal`]: a handshake in memory, which shows whether nodes could connect
//! - [`settings`]: turns options into the configuration of rustls
//! - [`keys`]: which key a handshake uses
//! - [`source`]: reads the store that options name
//! - [`store`]: reads key stores and trust stores in any format
//! - [`contents`]: their keys and certificates
//! - [`pem`]: the PEM format
//! - [`pkcs12`]: the PKCS#12 format
//! - [`jks`]: the JKS format
//! - [`pbe`]: the encryption of stores and keys with passwords
//! - [`asn1`]: the encoding of keys, certificates and PKCS#12 files
//! - [`certificate`]: the fields of certificates
//! - [`expiry`]: when those of a listener expire
//! - [`name`]: the text of the names in them
//! - [`mapping`]: the rules that turn such a name into a principal
//! - [`identity`]: which certificates may replace others while the node runs
//! - [`verify`]: the verifiers that rustls calls
//! - [`trust`]: decides whether the certificate of a client or server is trusted
//! - [`restate`]: the form in which webpki gets certificates
//! - [`host`]: whether a certificate is issued for a host
//! - [`usage`]: what the extensions of a certificate allow its owner to do
//! - [`distrust`]: why the certificate of a peer is refused
//! - [`failure`]: the causes of failed connections in words
//! - [`error`]: why options, files or certificates cannot be used

mod asn1;
mod certificate;
mod contents;
mod distrust;
pub(crate) mod error;
pub(crate) mod expiry;
pub mod failure;
mod former_trust;
#[cfg(test)]
mod fuzz_targets_test;
mod host;
mod identity;
mod jks;
mod keys;
pub(crate) mod listener;
pub(crate) mod mapping;
mod name;
pub mod outgoing;
mod pbe;
mod pem;
mod pkcs12;
mod rehearsal;
mod reload;
mod restate;
mod settings;
mod source;
mod store;
#[cfg(test)]
mod testdata;
mod trust;
mod usage;
mod verify;

use std::sync::Arc;

pub use self::error::TlsError;
pub use self::former_trust::NodeHosts;
pub use self::listener::{ListenerTls, TlsListeners};
use self::settings::Settings;
use barnabas_config::BrokerConfig;
use barnabas_config::tls::TlsOptions;

/// The settings of a client with `security.protocol=SSL`. This reads the key store and the trust
/// store, which waits for the disk.
pub fn client_config(options: &TlsOptions) -> Result<Arc<rustls::ClientConfig>, TlsError> {
    let mut settings = Settings::load(options.clone())?;
    settings.load_trust()?;
    settings.client_config().map(Arc::new)
}

/// The same for a client whose trust store adds to the authorities of the system.
pub fn client_config_with_system_trust(
    options: &TlsOptions,
) -> Result<Arc<rustls::ClientConfig>, TlsError> {
    let mut settings = Settings::load(options.clone())?;
    settings.load_trust()?;
    settings.add_default_authorities()?;
    settings.client_config().map(Arc::new)
}

/// TLS settings that trust no server. An HTTP client needs some settings even for plain HTTP, which
/// must work on a system without CA certificates.
pub fn client_config_without_trust() -> Arc<rustls::ClientConfig> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the default provider supports the default versions")
        .with_root_certificates(rustls::RootCertStore::empty());
    Arc::new(config.with_no_client_auth())
}

/// The settings of a client on this machine that checks whether a listener serves. It trusts the
/// certificates of the listener, and presents one of them if the listener trusts its issuer.
/// Otherwise the connection may end with a [refusal](failure::is_certificate_refusal).
pub fn local_client_config(
    config: &BrokerConfig,
    listener: &str,
) -> Result<Arc<rustls::ClientConfig>, TlsError> {
    let mut settings = Settings::load(TlsOptions::of_listener(config, listener)?)?;
    settings.trust_own_keys()?;
    settings.client_config().map(Arc::new)
}
