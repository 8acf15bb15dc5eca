//! Turns the options of TLS into the configuration of rustls.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs::kx_group;
use rustls::crypto::{CryptoProvider, SupportedKxGroup, aws_lc_rs, ring};
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::{
    CipherSuite, ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion,
    version,
};

use super::error::{StoreRole, TlsError};
use super::expiry::{self, CertificateExpiry};
use super::former_trust::FormerTrust;
use super::identity::Identity;
use super::keys::Keys;
use super::source;
use super::trust::Trust;
use super::verify::{ClientVerifier, ServerVerifier};
use barnabas_base::logging::warn;
use barnabas_config::tls::{ClientAuth, TlsOptions};
use barnabas_os::disk::FileVersion;

const LOGGER: &str = "barnabas::security::tls::settings";

/// Options with the contents of their stores.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) options: TlsOptions,
    provider: Arc<CryptoProvider>,
    keys: Option<Arc<Keys>>,
    /// `None` until it is needed: a listener that asks for no certificates may never use it.
    trust: Option<Arc<Trust>>,
    /// Empty except while the authority changes.
    former_trust: Vec<Arc<FormerTrust>>,
    /// The versions of the two files when they were read, by which changes are detected.
    key_file: Option<FileVersion>,
    trust_file: Option<FileVersion>,
}

impl Settings {
    /// Reads the key store, if there is one. Like all methods here that read a store, it blocks on
    /// disk I/O.
    pub(super) fn load(options: TlsOptions) -> Result<Self, TlsError> {
        let mut settings = Self {
            provider: provider(&options)?,
            options: options.clone(),
            keys: None,
            trust: None,
            former_trust: Vec::new(),
            key_file: None,
            trust_file: None,
        };
        settings.read(StoreRole::Key, &options)?;
        settings.warn_if_out_of_date();
        Ok(settings)
    }

    /// Reads the stores that a listener needs for its clients.
    pub(super) fn load_for_listener(options: TlsOptions) -> Result<Self, TlsError> {
        let mut settings = Self::load(options)?;
        settings.keys.as_ref().ok_or(TlsError::NoKeyStore)?;
        if settings.options.client_auth != ClientAuth::None {
            settings.load_trust()?;
        }
        Ok(settings)
    }

    /// Reads the trust store, unless that has happened.
    pub(super) fn load_trust(&mut self) -> Result<(), TlsError> {
        match self.trust {
            Some(_) => Ok(()),
            None => self.read(StoreRole::Trust, &self.options.clone()),
        }
    }

    /// Trusts the authorities of the system besides the trust store.
    pub(super) fn add_default_authorities(&mut self) -> Result<(), TlsError> {
        let mut trusted = default_authorities(self.options.client_auth);
        trusted.extend(self.trust.iter().flat_map(|it| it.certificates.clone()));
        self.trust = Some(self.trust_in(trusted)?);
        Ok(())
    }

    /// Replaces the trust store with the certificates of this side's own keys, and turns the host
    /// name check off.
    pub(super) fn trust_own_keys(&mut self) -> Result<(), TlsError> {
        let keys = self.keys.as_ref().ok_or(TlsError::NoKeyStore)?;
        self.trust = Some(self.trust_in(keys.certificates())?);
        self.options.checks_host_name = false;
        Ok(())
    }

    /// Replaces one store by that of `options`. After an error nothing has changed.
    pub(super) fn read(&mut self, role: StoreRole, options: &TlsOptions) -> Result<(), TlsError> {
        let store = role.store(options);
        // The version is taken before the read, so a file that changes meanwhile is read again
        // later.
        let file = source::file_version(store);
        let contents = store.map(|store| source::read(store, role)).transpose()?;
        match role {
            StoreRole::Key => {
                let keys = contents.map(|it| Keys::new(&it, &self.provider));
                self.keys = keys.transpose()?.map(Arc::new);
                self.options.key_store = store.cloned();
                self.key_file = file;
            }
            StoreRole::Trust => {
                let certificates = match contents {
                    Some(it) => it.trusted.into_iter().map(|it| it.certificate).collect(),
                    None => default_authorities(self.options.client_auth),
                };
                self.trust = Some(self.trust_in(certificates)?);
                self.options.trust_store = store.cloned();
                self.trust_file = file;
            }
        }
        Ok(())
    }

    /// Lets the trust store of `old` go on admitting nodes, until [`Self::forget_former_trust`].
    pub(super) fn keep_trust_of(&mut self, old: &Self, node_hosts: Vec<String>) {
        let former = old.trust.clone().map(|trust| FormerTrust {
            trust,
            own: old.own_certificates(),
            node_hosts,
        });
        self.former_trust.extend(former.map(Arc::new));
    }

    pub(super) fn forget_former_trust(&mut self) {
        self.former_trust.clear();
    }

    fn trust_in(&self, trusted: Vec<CertificateDer<'static>>) -> Result<Arc<Trust>, TlsError> {
        let trust = Trust::new(trusted, self.provider.signature_verification_algorithms);
        trust.map(Arc::new).ok_or(TlsError::NoTrust)
    }

    /// Whether a store is that of `options`, and its file has not changed since it was read.
    pub(super) fn is_current(&self, role: StoreRole, options: &TlsOptions) -> bool {
        let store = role.store(options);
        let is_same_file = |read: &Option<FileVersion>| *read == source::file_version(store);
        store == role.store(&self.options)
            && match role {
                StoreRole::Key => is_same_file(&self.key_file),
                StoreRole::Trust => self.trust.is_none() || is_same_file(&self.trust_file),
            }
    }

    /// The certificates of the keys, without those of their signers.
    pub(super) fn own_certificates(&self) -> Vec<CertificateDer<'static>> {
        self.keys.iter().flat_map(|it| it.certificates()).collect()
    }

    /// The owners of the certificates in the key store.
    pub(super) fn identities(&self) -> &[Identity] {
        self.keys.as_ref().map_or(&[], |keys| &keys.identities)
    }

    /// When the certificates of the stores expire. The system's authorities are left to the system.
    pub(super) fn expiries(&self) -> Vec<CertificateExpiry> {
        let own = self.keys.iter().flat_map(|keys| keys.chains());
        let trust = self
            .trust
            .iter()
            .filter(|_| self.options.trust_store.is_some());
        let trusted = trust.flat_map(|trust| &trust.certificates);
        [
            expiry::of_store("keystore", own),
            expiry::of_store("truststore", trusted),
        ]
        .concat()
    }

    /// Warns of own certificates that are not valid now.
    pub(super) fn warn_if_out_of_date(&self) {
        if let Some(keys) = &self.keys {
            keys.warn_if_out_of_date();
        }
    }

    /// Whether one of the own certificates has expired.
    pub(super) fn has_expired(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.has_expired())
    }

    /// The settings of a listener.
    pub(super) fn server_config(&self) -> Result<ServerConfig, TlsError> {
        let keys = self.keys.clone().ok_or(TlsError::NoKeyStore)?;
        let builder = ServerConfig::builder_with_provider(self.provider.clone());
        let builder = builder.with_protocol_versions(&protocol_versions(&self.options)?)?;
        let builder = match self.options.client_auth {
            ClientAuth::None => builder.with_no_client_auth(),
            ClientAuth::Requested | ClientAuth::Required => {
                let trust = self.trust.clone().ok_or(TlsError::NoTrust)?;
                let is_required = self.options.client_auth == ClientAuth::Required;
                let verifier = ClientVerifier::new(trust, &self.former_trust, is_required);
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
        };
        let mut config = builder.with_cert_resolver(keys);
        // Clients resume sessions with tickets, so the server stores no sessions. New settings have
        // a new ticket key, so that a client that is no longer trusted cannot resume.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.ticketer = aws_lc_rs::Ticketer::new()?;
        config.ignore_client_order = !self.options.cipher_suites.is_empty();
        Ok(config)
    }

    /// The settings of a client.
    pub(super) fn client_config(&self) -> Result<ClientConfig, TlsError> {
        let verifier = ServerVerifier {
            trust: self.trust.clone().ok_or(TlsError::NoTrust)?,
            former: self.former_trust.clone(),
            checks_host_name: self.options.checks_host_name,
        };
        let builder = ClientConfig::builder_with_provider(self.provider.clone());
        let builder = builder.with_protocol_versions(&protocol_versions(&self.options)?)?;
        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        Ok(match self.keys.clone() {
            Some(keys) => builder.with_client_cert_resolver(keys),
            None => builder.with_no_client_auth(),
        })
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
    if is_ring_faster {
        ring::ALL_CIPHER_SUITES
    } else {
        aws_lc_rs::ALL_CIPHER_SUITES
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
    let mut chosen = Vec::new();
    let mut unsupported = Vec::new();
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

/// The TLS versions in `ssl.enabled.protocols`. If that is empty, those up to `ssl.protocol`.
fn protocol_versions(
    options: &TlsOptions,
) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    let allowed = |name: &str| {
        if options.enabled_protocols.is_empty() {
            name <= options.protocol.as_str() || !options.protocol.starts_with("TLSv1")
        } else {
            options
                .enabled_protocols
                .iter()
                .any(|enabled| enabled == name)
        }
    };
    let known = [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)];
    let versions: Vec<_> = known
        .into_iter()
        .filter(|(name, _)| allowed(name))
        .map(|(_, version)| version)
        .collect();
    if versions.is_empty() {
        Err(TlsError::NoProtocol(options.enabled_protocols.join(",")))
    } else {
        Ok(versions)
    }
}

/// The CA certificates to trust without a trust store: those of the system. The container image has
/// none there, but bundles the public CAs at another path. These are not used where client
/// certificates are checked, since they would admit anyone who has bought a certificate.
fn default_authorities(client_auth: ClientAuth) -> Vec<CertificateDer<'static>> {
    let of_system = rustls_native_certs::load_native_certs().certs;
    if !of_system.is_empty() || client_auth != ClientAuth::None {
        return of_system;
    }
    let public = "/usr/share/barnabas/ca-certificates.crt";
    rustls_native_certs::load_certs_from_paths(Some(public.as_ref()), None).certs
}
