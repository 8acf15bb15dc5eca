//! Checks the certificates of clients and servers as Java does.
//!
//! webpki, the verifier of rustls, is stricter in three points that are common in Kafka clusters:
//!
//! - It refuses certificates of version 1, which `openssl x509 -req` writes by default.
//! - It refuses a certificate that is itself in the trust store if it may sign others, as those of
//!   `openssl req -x509` may.
//! - It ignores the common name of a server whose certificate has no alternative name for a host.
//!
//! webpki decides first. Only a certificate that it refuses, and that a trusted certificate signed
//! directly or equals, is checked here.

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

/// The certificates that are trusted to sign others.
#[derive(Debug)]
pub(super) struct Trust {
    /// The form of webpki, without certificates that it cannot read.
    roots: Arc<RootCertStore>,
    certificates: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: &CryptoProvider,
    ) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self {
            roots: Arc::new(roots),
            certificates,
            algorithms: provider.signature_verification_algorithms,
        }
    }

    /// Accepts a valid certificate that is trusted itself, or that has no extensions and is signed
    /// by a trusted one. `refused` is the reason for which webpki refuses it.
    fn check_directly(
        &self,
        certificate: &CertificateDer<'_>,
        now: UnixTime,
        refused: Error,
    ) -> Result<(), Error> {
        let Ok(parsed) = Certificate::parse(certificate) else {
            return Err(refused);
        };
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        if now < parsed.valid_seconds.0 {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > parsed.valid_seconds.1 {
            return Err(CertificateError::Expired.into());
        }
        let is_trusted = self.certificates.contains(certificate);
        let is_signed = || {
            // Version 3 has extensions, which only webpki evaluates.
            parsed.version < 3
                && self
                    .certificates
                    .iter()
                    .any(|it| self.has_signed(it, &parsed))
        };
        if is_trusted || is_signed() {
            Ok(())
        } else {
            Err(refused)
        }
    }

    fn has_signed(&self, signer: &CertificateDer<'_>, certificate: &Certificate<'_>) -> bool {
        let Ok(signer) = Certificate::parse(signer) else {
            return false;
        };
        signer.subject == certificate.issuer
            && self.is_signature_valid(
                &signer,
                certificate.signed_part,
                certificate.signature,
                certificate.signature_algorithm,
            )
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

fn bad_encoding() -> Error {
    CertificateError::BadEncoding.into()
}

/// Checks the certificates of clients.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Trust,
    webpki: Arc<dyn ClientCertVerifier>,
    subjects: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    /// Fails if `trust` has no certificates.
    pub(super) fn new(
        trust: Trust,
        is_required: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, rustls::server::VerifierBuilderError> {
        let roots = trust.roots.clone();
        let webpki =
            WebPkiClientVerifier::builder_with_provider(roots, provider.clone()).build()?;
        Ok(Self {
            subjects: trust.roots.subjects(),
            trust,
            webpki,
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
        let verified = self
            .webpki
            .verify_client_cert(certificate, intermediates, now);
        verified.or_else(|refused| {
            self.trust.check_directly(certificate, now, refused)?;
            Ok(ClientCertVerified::assertion())
        })
    }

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
        let verified = ParsedCertificate::try_from(certificate).and_then(|parsed| {
            let algorithms = self.trust.algorithms.all;
            let roots = &self.trust.roots;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                algorithms,
            )
        });
        verified.or_else(|refused| self.trust.check_directly(certificate, now, refused))?;
        if self.checks_host_name {
            let parsed = Certificate::parse(certificate).map_err(|_| bad_encoding())?;
            if !is_issued_for(&parsed, host) {
                return Err(CertificateError::NotValidForName.into());
            }
        }
        Ok(ServerCertVerified::assertion())
    }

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
    let mut hosts = names
        .iter()
        .filter(|name| name.kind == AlternativeName::DNS_NAME)
        .peekable();
    if hosts.peek().is_none() {
        return certificate
            .common_name()
            .is_some_and(|name| matches_host(name, host));
    }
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
