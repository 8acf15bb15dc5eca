//! Turns the options of TLS into the configuration of rustls.

use std::path::Path;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::kx_group;
use rustls::crypto::{CryptoProvider, SupportedKxGroup, aws_lc_rs, ring};
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CipherSuite, ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion,
    version,
};
use tracing::warn;

use super::certificate::Certificate;
use super::contents::{KeyEntry, KeyStore, StoreError};
use super::error::{StoreRole, TlsError};
use super::identity::{self, Identity};
use super::store;
use super::verify::{ClientVerifier, ServerVerifier, Trust};
use crate::config::tls::{ClientAuth, Store, StoreSource, TlsOptions};
use crate::os::clock;
use crate::os::disk::Disk;

/// The largest file that is read as a key store or trust store. The certificates that a system trusts
/// take less than 1 MiB.
const STORE_MAX_BYTES: u64 = 16 << 20;

/// The settings of a listener, and the owners of its certificates.
pub(super) fn server_config(
    options: &TlsOptions,
) -> Result<(ServerConfig, Vec<Identity>), TlsError> {
    let provider = provider(options)?;
    let store = options.key_store.as_ref().ok_or(TlsError::NoKeyStore)?;
    let store = read_store(store, StoreRole::Key)?;
    let keys = certified_keys(&store, &provider)?;
    let versions = protocol_versions(options)?;
    let builder = ServerConfig::builder_with_provider(provider.clone());
    let builder = builder.with_protocol_versions(&versions)?;
    let builder = match options.client_auth {
        ClientAuth::None => builder.with_no_client_auth(),
        ClientAuth::Requested | ClientAuth::Required => {
            let trust = Trust::new(trusted_certificates(options)?, &provider);
            let is_required = options.client_auth == ClientAuth::Required;
            let verifier = ClientVerifier::new(trust, is_required, &provider);
            builder.with_client_cert_verifier(Arc::new(verifier.ok_or(TlsError::NoTrust)?))
        }
    };
    let mut config = builder.with_cert_resolver(Arc::new(KeyChoice(keys)));
    // Clients resume sessions by tickets, for which this side keeps no memory.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.ticketer = aws_lc_rs::Ticketer::new()?;
    // Connections encrypt their records themselves, without the copies of rustls.
    config.enable_secret_extraction = true;
    config.ignore_client_order = !options.cipher_suites.is_empty();
    Ok((config, identity::identities(&store)))
}

/// The settings of a client.
pub(super) fn client_config(options: &TlsOptions) -> Result<ClientConfig, TlsError> {
    client_config_with_trust(options, trusted_certificates(options)?)
}

/// The settings of a client on the machine of a listener with these options. It trusts the
/// certificates of the listener, whatever their names, and presents one of them.
pub(super) fn local_client_config(options: &TlsOptions) -> Result<ClientConfig, TlsError> {
    let store = options.key_store.as_ref().ok_or(TlsError::NoKeyStore)?;
    let keys = read_store(store, StoreRole::Key)?.keys;
    let own = keys.iter().filter_map(|key| key.chain.first().cloned());
    let options = TlsOptions {
        checks_host_name: false,
        ..options.clone()
    };
    client_config_with_trust(&options, own.collect())
}

fn client_config_with_trust(
    options: &TlsOptions,
    trusted: Vec<CertificateDer<'static>>,
) -> Result<ClientConfig, TlsError> {
    let provider = provider(options)?;
    let versions = protocol_versions(options)?;
    let verifier = ServerVerifier {
        trust: Trust::new(trusted, &provider),
        checks_host_name: options.checks_host_name,
    };
    let builder = ClientConfig::builder_with_provider(provider.clone());
    let builder = builder.with_protocol_versions(&versions)?;
    let builder = builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some(store) = &options.key_store else {
        return Ok(builder.with_no_client_auth());
    };
    let keys = certified_keys(&read_store(store, StoreRole::Key)?, &provider)?;
    let key = keys.into_iter().next().ok_or(TlsError::NoKeyStore)?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))))
}

/// Offers the first key that the client can verify, as Java does for stores with keys of several
/// types. The host name that the client sends is ignored, as in Kafka.
#[derive(Debug)]
struct KeyChoice(Vec<Arc<CertifiedKey>>);

impl ResolvesServerCert for KeyChoice {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let schemes = hello.signature_schemes();
        let fits = |key: &&Arc<CertifiedKey>| key.key.choose_scheme(schemes).is_some();
        self.0.iter().find(fits).or_else(|| self.0.first()).cloned()
    }
}

/// The groups for the key exchange, by descending preference. Clients send their first message for
/// X25519 or P-256. The default of rustls prefers P-384, which then costs another round trip and a
/// much slower computation.
static KEY_EXCHANGE_GROUPS: &[&dyn SupportedKxGroup] = &[
    kx_group::X25519MLKEM768,
    kx_group::X25519,
    kx_group::SECP256R1,
    kx_group::SECP384R1,
];

/// All cipher suites, from the library whose AES-GCM is faster on this processor.
///
/// aws-lc uses the vector instructions for AES (VAES) only together with AVX-512, which AMD Zen 3 and
/// many processors of Intel lack. ring uses them with AVX2, and needs about half the time there.
fn cipher_suites() -> &'static [SupportedCipherSuite] {
    #[cfg(target_arch = "x86_64")]
    let is_ring_faster = is_x86_feature_detected!("vaes") && !is_x86_feature_detected!("avx512f");
    #[cfg(not(target_arch = "x86_64"))]
    let is_ring_faster = false;
    match is_ring_faster {
        true => ring::ALL_CIPHER_SUITES,
        false => aws_lc_rs::ALL_CIPHER_SUITES,
    }
}

/// aws-lc-rs for keys and signatures, with the cipher suites in the options.
fn provider(options: &TlsOptions) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = aws_lc_rs::default_provider();
    provider.kx_groups = KEY_EXCHANGE_GROUPS.to_vec();
    if options.cipher_suites.is_empty() {
        provider.cipher_suites = cipher_suites().to_vec();
        return Ok(Arc::new(provider));
    }
    let (mut chosen, mut unsupported) = (Vec::new(), Vec::new());
    for name in &options.cipher_suites {
        let known = |suite: &&SupportedCipherSuite| java_name(suite.suite()) == *name;
        match cipher_suites().iter().find(known) {
            Some(suite) => chosen.push(*suite),
            None => unsupported.push(name.as_str()),
        }
    }
    let versions = protocol_versions(options)?;
    let names = || options.cipher_suites.join(",");
    if !chosen
        .iter()
        .any(|suite| versions.contains(&suite.version()))
    {
        return Err(TlsError::NoCipherSuite(names()));
    }
    if !unsupported.is_empty() {
        warn!(
            unsupported = unsupported.join(","),
            "ssl.cipher.suites contains cipher suites that are not supported; the others are used"
        );
    }
    provider.cipher_suites = chosen;
    Ok(Arc::new(provider))
}

/// Java's name of a cipher suite, which is that of IANA. rustls writes `TLS13` for those of TLS 1.3.
fn java_name(suite: CipherSuite) -> String {
    format!("{suite:?}").replacen("TLS13_", "TLS_", 1)
}

fn protocol_versions(
    options: &TlsOptions,
) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    let allowed = |name: &str| match options.enabled_protocols.is_empty() {
        true => name <= options.protocol.as_str() || !options.protocol.starts_with("TLSv1"),
        false => options
            .enabled_protocols
            .iter()
            .any(|enabled| enabled == name),
    };
    let known = [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)];
    let versions: Vec<_> = known
        .into_iter()
        .filter(|(name, _)| allowed(name))
        .map(|(_, version)| version)
        .collect();
    match versions.is_empty() {
        true => Err(TlsError::NoProtocol(options.enabled_protocols.join(","))),
        false => Ok(versions),
    }
}

/// The certificates of the trust store, or without one those that the operating system trusts.
fn trusted_certificates(options: &TlsOptions) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Vec<_> = match &options.trust_store {
        Some(store) => read_store(store, StoreRole::Trust)?
            .anchors()
            .cloned()
            .collect(),
        None => rustls_native_certs::load_native_certs().certs,
    };
    match certificates.is_empty() {
        true => Err(TlsError::NoTrust),
        false => Ok(certificates),
    }
}

fn read_store(store: &Store, role: StoreRole) -> Result<KeyStore, TlsError> {
    let password = store.password.as_ref().map(|password| password.reveal());
    let key_password = store
        .key_password
        .as_ref()
        .map(|password| password.reveal());
    let read_file = |path: &str| {
        let content = Disk.read_small(Path::new(path), STORE_MAX_BYTES);
        content.map_err(|source| TlsError::Unreadable {
            role,
            path: path.to_owned(),
            source,
        })
    };
    let read_text = |key: Option<&str>, certificates: &str| match role {
        StoreRole::Key => {
            store::read_pem_key(key.unwrap_or(certificates), certificates, key_password)
        }
        StoreRole::Trust => store::read_pem_trust(certificates),
    };
    let (place, content) = match &store.source {
        StoreSource::File { path, kind } => {
            if !["JKS", "PKCS12"]
                .iter()
                .any(|known| kind.eq_ignore_ascii_case(known))
            {
                let source = StoreError::UnknownType;
                return Err(TlsError::Store {
                    role,
                    place: format!("{path} of type {kind}"),
                    source,
                });
            }
            let file = read_file(path)?;
            let content = store::read_binary(&file, password, key_password);
            (format!("{path} of type {kind}"), content)
        }
        StoreSource::PemFile { path } => {
            let file = read_file(path)?;
            (
                path.clone(),
                read_text(None, &String::from_utf8_lossy(&file)),
            )
        }
        StoreSource::PemText { key, certificates } => {
            let key = key.as_ref().map(|key| key.reveal());
            let option = match role {
                StoreRole::Key => "of ssl.keystore.key and ssl.keystore.certificate.chain",
                StoreRole::Trust => "of ssl.truststore.certificates",
            };
            (option.to_owned(), read_text(key, certificates.reveal()))
        }
    };
    content.map_err(|source| TlsError::Store {
        role,
        place,
        source,
    })
}

/// Checks that each private key belongs to its certificate, and warns of certificates that are not
/// valid now.
fn certified_keys(
    store: &KeyStore,
    provider: &CryptoProvider,
) -> Result<Vec<Arc<CertifiedKey>>, TlsError> {
    if store.keys.is_empty() {
        return Err(TlsError::NoKey);
    }
    store
        .keys
        .iter()
        .map(|entry| certified_key(entry, provider).map(Arc::new))
        .collect()
}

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
    let key = key.map_err(|source| TlsError::UnusableKey {
        alias: alias(),
        source,
    })?;
    if key
        .public_key()
        .is_some_and(|public| *public != *certificate.public_key)
    {
        return Err(TlsError::KeyMismatch { alias: alias() });
    }
    let now = clock::wall_ms() / 1000;
    let (from, until) = certificate.valid_seconds;
    if now < from || now > until {
        let problem = if now < from {
            "is not valid yet"
        } else {
            "has expired"
        };
        warn!(
            alias = entry.alias,
            "the certificate of the keystore {problem}: clients reject it"
        );
    }
    Ok(CertifiedKey::new(entry.chain.clone(), key))
}
