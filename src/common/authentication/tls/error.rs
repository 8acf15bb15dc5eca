//! Why the TLS options of a listener or a client cannot be used.

use std::fmt;
use std::io;

use super::contents::StoreError;
use super::identity::IncompatibleStore;
use super::mapping::InvalidRule;
use barnabas_config::ConfigError;
use barnabas_config::tls::{Store, TlsOptions};

/// Whether a store contains the keys of this side or the certificates that it trusts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreRole {
    Key,
    Trust,
}

impl StoreRole {
    /// The store with this role in the options.
    pub(super) fn store(self, options: &TlsOptions) -> Option<&Store> {
        match self {
            Self::Key => options.key_store.as_ref(),
            Self::Trust => options.trust_store.as_ref(),
        }
    }
}

impl fmt::Display for StoreRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "keystore",
            Self::Trust => "truststore",
        })
    }
}

/// Why TLS cannot be used as configured. The texts name the file and what to change.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    Options(#[from] ConfigError),
    #[error(
        "it has no private key: set ssl.keystore.location and ssl.keystore.password, or \
         ssl.keystore.key and ssl.keystore.certificate.chain with ssl.keystore.type=PEM"
    )]
    NoKeyStore,
    #[error("Failed to load SSL {role} {path}: {source}")]
    Unreadable {
        role: StoreRole,
        path: String,
        source: io::Error,
    },
    #[error("Failed to load SSL {role} {place}: {source}")]
    Store {
        role: StoreRole,
        /// The file with its type, or the option.
        place: String,
        source: StoreError,
    },
    #[error("the keystore contains no private key: it may be a truststore")]
    NoKey,
    #[error("the private key {alias:?} of the keystore has no certificate")]
    NoCertificate { alias: String },
    #[error("the private key {alias:?} of the keystore does not belong to its certificate")]
    KeyMismatch { alias: String },
    #[error(
        "the private key {alias:?} of the keystore is damaged or of a type that is not supported: \
         use RSA (not RSASSA-PSS) with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519"
    )]
    UnusableKey { alias: String },
    #[error("the certificate {alias:?} of the keystore is damaged")]
    InvalidCertificate { alias: String },
    #[error("its certificate has expired")]
    Expired,
    #[error(
        "no certificate is trusted: set ssl.truststore.location to a truststore that contains one"
    )]
    NoTrust,
    #[error(
        "ssl.enabled.protocols allows neither TLSv1.2 nor TLSv1.3, the versions that are supported: \
         {0}"
    )]
    NoProtocol(String),
    #[error(
        "ssl.cipher.suites contains none that is supported and fits ssl.enabled.protocols: {0}"
    )]
    NoCipherSuite(String),
    #[error(transparent)]
    Incompatible(#[from] IncompatibleStore),
    #[error("two nodes with these settings cannot connect to each other: {0}")]
    RefusesItself(String),
    #[error(
        "nodes could no longer connect to each other (all must trust an authority as long as one \
         uses it): {0}"
    )]
    SplitsNodes(String),
    #[error("ssl.principal.mapping.rules: {0}")]
    MappingRules(#[from] InvalidRule),
    #[error(transparent)]
    Rustls(#[from] rustls::Error),
}

impl TlsError {
    /// The way out of a refused renewal, where Kafka's text does not name it; otherwise empty.
    pub(super) fn remedy(&self) -> &'static str {
        let Self::Incompatible(difference) = self else {
            return "";
        };
        match difference {
            IncompatibleStore::Name(_) => {
                "; keep the name, or restart with ssl.allow.dn.changes=true"
            }
            IncompatibleStore::AlternativeNames(_) => {
                "; keep all names, or restart with ssl.allow.san.changes=true"
            }
            IncompatibleStore::NewTrustStore
            | IncompatibleStore::NoKeyStore
            | IncompatibleStore::Count { .. } => "",
        }
    }

    /// The error as Kafka returns it for a change of options: its text begins with the name of a
    /// Java class.
    pub fn to_config_error(&self) -> ConfigError {
        let class = if matches!(self, Self::Incompatible(_)) {
            "org.apache.kafka.common.config.ConfigException"
        } else if matches!(self, Self::Options(_)) {
            "org.apache.kafka.common.errors.InvalidConfigurationException"
        } else if matches!(self, Self::SplitsNodes(_)) {
            "javax.net.ssl.SSLHandshakeException"
        } else {
            "org.apache.kafka.common.KafkaException"
        };
        ConfigError::invalid_config(format!(
            "Validation of dynamic config update of SSLFactory failed: {class}: {self}"
        ))
    }
}
