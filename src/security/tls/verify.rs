//! Checks the certificates of clients and servers as Java does.
//!
//! webpki, the verifier of rustls, is stricter in three points that are common in Kafka clusters:
//!
//! - It refuses certificates of version 1, which `openssl x509 -req` writes by default.
//! - It refuses a certificate that is itself in the trust store if it may sign others, as those of
//!   `openssl req -x509` may.
//! - It ignores the common name of a server whose certificate has no alternative name for a host.
//!
//! It is also more lenient: it lets every trusted certificate sign others, and ignores the limits in
//! [`usage`]. So webpki builds paths only from the certificates that may sign that of the peer. Any
//! other certificate in the trust store identifies its owner and nobody else.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use super::asn1::Reader;
use super::certificate::{AlternativeName, Certificate};
use super::usage;

/// The certificates of a trust store.
#[derive(Debug)]
pub(super) struct Trust {
    /// The authorities in the form of webpki, without certificates that it cannot read.
    roots: Arc<RootCertStore>,
    certificates: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// The certificates that a peer has sent.
#[derive(Clone, Copy)]
struct Chain<'a> {
    peer: &'a CertificateDer<'a>,
    intermediates: &'a [CertificateDer<'a>],
}

/// The common name of a peer, where name constraints apply to it.
#[derive(Clone, Copy)]
struct ConstrainedName<'a> {
    by_intermediates: Option<&'a str>,
    by_trusted: Option<&'a str>,
}

impl<'a> ConstrainedName<'a> {
    /// All constraints apply to a name that is compared with a host. Otherwise Java's rule holds:
    /// those of intermediates apply to a name with the syntax of a host.
    fn of(peer: &Certificate<'a>, is_compared_with_host: bool) -> Self {
        let name = usage::common_name_as_host(peer);
        Self {
            by_intermediates: name.filter(|it| is_compared_with_host || usage::is_host_name(it)),
            by_trusted: name.filter(|_| is_compared_with_host),
        }
    }
}

impl Trust {
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: &CryptoProvider,
    ) -> Self {
        Self {
            roots: Arc::new(root_store(signers(&certificates, None))),
            certificates,
            algorithms: provider.signature_verification_algorithms,
        }
    }

    /// Checks the chain of a peer, and returns the certificate whose names the peer may use.
    /// `find_path` asks webpki, with the authorities and intermediates that may sign.
    fn verify<'a>(
        &'a self,
        chain: Chain<'a>,
        now: UnixTime,
        is_compared_with_host: bool,
        find_path: impl FnOnce(&RootCertStore, &[CertificateDer<'a>]) -> Result<(), Error>,
    ) -> Result<Certificate<'a>, Error> {
        let peer = Certificate::parse(chain.peer).map_err(|_| bad_encoding())?;
        check_validity(&peer, now)?;
        if self.certificates.contains(chain.peer) {
            return Ok(peer);
        }
        let name = ConstrainedName::of(&peer, is_compared_with_host);
        let issued = if peer.version < 3 {
            self.check_signed_directly(&peer, name.by_trusted)
        } else {
            let intermediates = signers(chain.intermediates, name.by_intermediates);
            let intermediates: Vec<_> = intermediates.cloned().collect();
            find_path(&self.roots_for(name.by_trusted), &intermediates)
        };
        match issued.and_then(|()| Ok(usage::check_peer(&peer)?)) {
            Ok(()) => Ok(peer),
            Err(refused) => self
                .renewed_by(&peer)
                .ok_or_else(|| self.explain(refused, chain, name)),
        }
    }

    /// The authorities that may issue a certificate with this common name.
    fn roots_for(&self, host: Option<&str>) -> Arc<RootCertStore> {
        match host {
            Some(_) => Arc::new(root_store(signers(&self.certificates, host))),
            None => self.roots.clone(),
        }
    }

    /// Accepts a certificate without extensions that a trusted authority has signed.
    fn check_signed_directly(
        &self,
        peer: &Certificate<'_>,
        host: Option<&str>,
    ) -> Result<(), Error> {
        let has_signed = |signer: Certificate<'_>| {
            signer.subject == peer.issuer
                && usage::check_signer(&signer, host).is_ok()
                && self.is_signature_valid(
                    &signer,
                    peer.signed_part,
                    peer.signature,
                    peer.signature_algorithm,
                )
        };
        match parsed(&self.certificates).any(has_signed) {
            true => Ok(()),
            false => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    /// The trusted certificate whose owner has signed its name and key anew, as `keytool -selfcert`
    /// does. The handshake proves that the peer has that key.
    fn renewed_by(&self, peer: &Certificate<'_>) -> Option<Certificate<'_>> {
        if peer.issuer != peer.subject {
            return None;
        }
        parsed(&self.certificates)
            .find(|it| it.subject == peer.subject && it.public_key == peer.public_key)
    }

    /// Replaces the error of an unknown issuer if the issuer is known but may not sign.
    fn explain(&self, refused: Error, chain: Chain<'_>, name: ConstrainedName<'_>) -> Error {
        if refused != CertificateError::UnknownIssuer.into() {
            return refused;
        }
        let sent = parsed(std::slice::from_ref(chain.peer)).chain(parsed(chain.intermediates));
        let issued = sent.filter(|it| it.issuer != it.subject);
        let issuers: BTreeSet<&[u8]> = issued.map(|it| it.issuer).collect();
        let trusted = parsed(&self.certificates).map(|it| (it, name.by_trusted));
        let intermediates = parsed(chain.intermediates).map(|it| (it, name.by_intermediates));
        trusted
            .chain(intermediates)
            .filter(|(signer, _)| issuers.contains(signer.subject))
            .find_map(|(signer, host)| usage::check_signer(&signer, host).err())
            .map_or(refused, Error::from)
    }

    fn is_signature_valid(
        &self,
        signer: &Certificate<'_>,
        message: &[u8],
        signature: &[u8],
        algorithm: &[u8],
    ) -> bool {
        let Ok((key_algorithm, key)) = signer.public_key_parts() else {
            return false;
        };
        self.algorithms.all.iter().any(|known| {
            *known.signature_alg_id() == *algorithm
                && *known.public_key_alg_id() == *key_algorithm
                && known.verify_signature(key, message, signature).is_ok()
        })
    }

    /// Checks the signature with which the peer proves that it has the private key.
    fn check_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Certificate::parse(certificate) {
            Ok(parsed) if parsed.version < 3 => {
                let (key_algorithm, key) = parsed.public_key_parts().map_err(|_| bad_encoding())?;
                let schemes = self.algorithms.mapping.iter();
                let mut candidates = schemes
                    .filter(|(scheme, _)| *scheme == signed.scheme)
                    .flat_map(|(_, candidates)| *candidates)
                    .filter(|known| *known.public_key_alg_id() == *key_algorithm);
                let is_valid = candidates.any(|it| {
                    it.verify_signature(key, message, signed.signature())
                        .is_ok()
                });
                match is_valid {
                    true => Ok(HandshakeSignatureValid::assertion()),
                    false => Err(CertificateError::BadSignature.into()),
                }
            }
            _ => verify_tls12_signature(message, certificate, signed, &self.algorithms),
        }
    }

    /// The same for TLS 1.3, whose signature schemes name the type of the key.
    fn check_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let parsed = Certificate::parse(certificate).map_err(|_| bad_encoding())?;
        let key = parsed.public_key.into();
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }
}

fn parsed<'a>(certificates: &'a [CertificateDer<'a>]) -> impl Iterator<Item = Certificate<'a>> {
    let all = certificates.iter();
    all.filter_map(|it| Certificate::parse(it).ok())
}

/// The certificates that may issue others, and one for the common name `host` if it is given.
fn signers<'a>(
    certificates: &'a [CertificateDer<'a>],
    host: Option<&str>,
) -> impl Iterator<Item = &'a CertificateDer<'a>> {
    certificates.iter().filter(move |it| {
        Certificate::parse(it).is_ok_and(|signer| usage::check_signer(&signer, host).is_ok())
    })
}

fn root_store<'a>(certificates: impl Iterator<Item = &'a CertificateDer<'a>>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.cloned());
    roots
}

fn check_validity(certificate: &Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.valid_seconds.0 {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > certificate.valid_seconds.1 {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}

fn bad_encoding() -> Error {
    CertificateError::BadEncoding.into()
}

/// The methods that rustls requires of both verifiers, each in a trait of its own.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust
                .check_tls12_signature(message, certificate, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust
                .check_tls13_signature(message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

/// Checks the certificates of clients.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Trust,
    /// `None` if the trust store has only certificates of clients.
    webpki: Option<Arc<dyn ClientCertVerifier>>,
    subjects: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    /// Returns `None` if `trust` has no certificates.
    pub(super) fn new(
        trust: Trust,
        is_required: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Option<Self> {
        // Java clients offer a self-signed certificate only if its name is in the request.
        let subjects = root_store(trust.certificates.iter()).subjects();
        let roots = trust.roots.clone();
        let webpki = WebPkiClientVerifier::builder_with_provider(roots, provider.clone()).build();
        (!subjects.is_empty()).then(|| Self {
            subjects,
            trust,
            webpki: webpki.ok(),
            is_required,
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let chain = Chain {
            peer: certificate,
            intermediates,
        };
        // No name of a client is compared with a host, so the authorities are always the same.
        self.trust.verify(chain, now, false, |_, intermediates| {
            let webpki = self.webpki.as_ref();
            let webpki = webpki.ok_or(CertificateError::UnknownIssuer)?;
            let verified = webpki.verify_client_cert(certificate, intermediates, now);
            verified.map(drop)
        })?;
        Ok(ClientCertVerified::assertion())
    }

    signature_methods!();
}

/// Checks the certificates of servers that this process connects to.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: Trust,
    pub(super) checks_host_name: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain = Chain {
            peer: certificate,
            intermediates,
        };
        let find_path = |roots: &RootCertStore, intermediates: &[CertificateDer<'_>]| {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let algorithms = self.trust.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                algorithms,
            )
        };
        let is_compared = self.checks_host_name && matches!(host, ServerName::DnsName(_));
        let named = self.trust.verify(chain, now, is_compared, find_path)?;
        if self.checks_host_name && !is_issued_for(&named, host) {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

/// Whether a certificate names the host, by the rules of RFC 2818 that Java follows.
fn is_issued_for(certificate: &Certificate<'_>, host: &ServerName<'_>) -> bool {
    let names = certificate.alternative_names();
    let host = match host {
        ServerName::DnsName(host) => host.as_ref(),
        ServerName::IpAddress(address) => {
            let address = match IpAddr::from(*address) {
                IpAddr::V4(address) => address.octets().to_vec(),
                IpAddr::V6(address) => address.octets().to_vec(),
            };
            let is_address = |name: &&AlternativeName<'_>| name.kind == AlternativeName::IP_ADDRESS;
            return names
                .iter()
                .filter(is_address)
                .any(|name| name.content == address);
        }
        _ => return false,
    };
    if let Some(name) = usage::common_name_as_host(certificate) {
        return matches_host(name, host);
    }
    let mut hosts = names
        .iter()
        .filter(|name| name.kind == AlternativeName::DNS_NAME);
    hosts.any(|name| std::str::from_utf8(name.content).is_ok_and(|name| matches_host(name, host)))
}

/// Compares a host with a name whose first part can be a star.
fn matches_host(name: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    match name.strip_prefix("*.") {
        // A star for all hosts of a top-level domain is not accepted.
        Some(domain) => {
            let parent = host.split_once('.').map(|(_, parent)| parent);
            domain.contains('.') && parent.is_some_and(|it| it.eq_ignore_ascii_case(domain))
        }
        None => name.eq_ignore_ascii_case(host),
    }
}

impl<'a> Certificate<'a> {
    /// The AlgorithmIdentifier and the bits of the public key.
    fn public_key_parts(&self) -> Result<(&'a [u8], &'a [u8]), super::asn1::Malformed> {
        let mut key = Reader::new(self.public_key).sequence()?;
        let algorithm = key.expect(super::asn1::SEQUENCE)?.content;
        Ok((algorithm, super::certificate::bits(key.value()?)?))
    }
}
