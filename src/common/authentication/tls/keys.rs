//! The keys of a key store, and which of them a handshake uses.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::certificate::Certificate;
use super::contents::{KeyEntry, KeyStore};
use super::error::TlsError;
use super::identity::{self, Identity};
use super::name::format_name;
use barnabas_base::logging::warn;
use barnabas_os::clock;

const LOGGER: &str = "barnabas::security::tls::keys";

/// At least one private key, each with its alias and its certificates.
#[derive(Debug)]
pub(super) struct Keys {
    keys: Vec<(String, Arc<CertifiedKey>)>,
    /// The owners of all certificates in the store.
    pub(super) identities: Vec<Identity>,
}

impl Keys {
    /// Checks that each private key can sign and belongs to its certificate.
    pub(super) fn new(store: &KeyStore, provider: &CryptoProvider) -> Result<Self, TlsError> {
        if store.keys.is_empty() {
            return Err(TlsError::NoKey);
        }
        let keys = store.keys.iter().map(|entry| {
            let key = certified_key(entry, provider)?;
            Ok::<_, TlsError>((entry.alias.clone(), Arc::new(key)))
        });
        Ok(Self {
            keys: keys.collect::<Result<_, _>>()?,
            identities: identity::identities(store),
        })
    }

    /// The certificate of each key.
    pub(super) fn certificates(&self) -> Vec<CertificateDer<'static>> {
        let own = self.keys.iter().filter_map(|(_, key)| key.cert.first());
        own.cloned().collect()
    }

    /// The certificates of all keys, with those of their signers.
    pub(super) fn chains(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        self.keys.iter().flat_map(|(_, key)| &key.cert)
    }

    /// Warns of certificates that are not valid now.
    pub(super) fn warn_if_out_of_date(&self) {
        let now = clock::wall_ms() / 1000;
        for (alias, key) in &self.keys {
            let problem = match key.cert.first().map(|it| Certificate::parse(it)) {
                Some(Ok(own)) if now < own.not_before => "is not valid yet",
                Some(Ok(own)) if now > own.not_after => "has expired",
                Some(_) | None => continue,
            };
            warn!(
                alias,
                "the certificate of the keystore {problem}: clients reject it"
            );
        }
    }

    pub(super) fn has_expired(&self) -> bool {
        let now = clock::wall_ms() / 1000;
        let mut own = self.keys.iter().filter_map(|(_, key)| key.cert.first());
        own.any(|it| Certificate::parse(it).is_ok_and(|it| now > it.not_after))
    }

    /// The keys that can make one of these signatures.
    fn signing(&self, schemes: &[SignatureScheme]) -> impl Iterator<Item = &Arc<CertifiedKey>> {
        let keys = self.keys.iter().map(|(_, key)| key);
        keys.filter(|key| key.key.choose_scheme(schemes).is_some())
    }
}

/// A server offers the first key that the client can verify, as Java does for stores with keys of
/// several types. The host name that the client sends is ignored, as in Kafka.
impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let first = self.keys.first().map(|(_, key)| key);
        let fitting = self.signing(hello.signature_schemes()).next();
        fitting.or(first).cloned()
    }
}

/// A client offers the first key whose chain has an issuer that the server has named, and none if
/// no key has one, as Java does. A key also fits if the server has named the subject of its
/// certificate.
impl ResolvesClientCert for Keys {
    fn resolve(&self, names: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let requested: Vec<_> = names.iter().filter_map(|it| comparable(it)).collect();
        let is_requested = |name: &[u8]| comparable(name).is_some_and(|it| requested.contains(&it));
        let fits = |key: &Arc<CertifiedKey>| {
            let mut chain = key.cert.iter().filter_map(|it| Certificate::parse(it).ok());
            chain.any(|it| is_requested(it.issuer) || is_requested(it.subject))
        };
        let mut keys = self.signing(schemes);
        keys.find(|key| names.is_empty() || fits(key)).cloned()
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// A distinguished name in a form for comparison. Java ignores case and the ASN.1 types of strings.
fn comparable(name: &[u8]) -> Option<String> {
    Some(format_name(name, ",").ok()?.to_lowercase())
}

/// Loads a private key, and checks that it belongs to the first certificate of its chain.
fn certified_key(entry: &KeyEntry, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
    let alias = || entry.alias.clone();
    let first = entry
        .chain
        .first()
        .ok_or_else(|| TlsError::NoCertificate { alias: alias() })?;
    let invalid = |_| TlsError::InvalidCertificate { alias: alias() };
    let certificate = Certificate::parse(first).map_err(invalid)?;
    let key = provider
        .key_provider
        .load_private_key(entry.key.clone_key());
    let key = key.map_err(|_| TlsError::UnusableKey { alias: alias() })?;
    if key
        .public_key()
        .is_some_and(|public| *public != *certificate.public_key)
    {
        return Err(TlsError::KeyMismatch { alias: alias() });
    }
    Ok(CertifiedKey::new(entry.chain.clone(), key))
}
