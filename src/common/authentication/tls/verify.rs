//! The verifiers that rustls calls with the certificates and signatures of clients and servers.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::certificate::Certificate;
use super::distrust::Distrust;
use super::former_trust::FormerTrust;
use super::host;
use super::restate::{Place, Restated};
use super::trust::{Chain, Purpose, Trust};

/// The space for the names of trusted certificates in the request for a client's certificate. TLS
/// has room for 64 KiB, but Java clients refuse a handshake message of more than 32 KiB.
const REQUESTED_NAMES_MAX_BYTES: usize = 32_000;

/// A certificate with the key of `certificate` that rustls can read.
fn restated(certificate: &CertificateDer<'_>) -> Result<CertificateDer<'static>, Distrust> {
    let parsed = Certificate::parse(certificate);
    let restated = parsed.and_then(|it| Restated::new(&it, Place::Peer));
    restated.map(|it| it.der).map_err(|_| Distrust::Damaged)
}

/// The methods that rustls requires of both verifiers, each in a trait of its own. They check the
/// signature with which the peer proves that it has the private key.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let certificate = restated(certificate)?;
            verify_tls12_signature(message, &certificate, signed, &self.trust.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let parsed = Certificate::parse(certificate).map_err(|_| Distrust::Damaged)?;
            let key = parsed.public_key.into();
            verify_tls13_signature_with_raw_key(message, &key, signed, &self.trust.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

/// Checks the certificates of clients.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Arc<Trust>,
    former: Vec<Arc<FormerTrust>>,
    requested_names: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    pub(super) fn new(trust: Arc<Trust>, former: &[Arc<FormerTrust>], is_required: bool) -> Self {
        // Java clients offer a self-signed certificate only if its name is in the request. Without
        // any names they offer every certificate, so the request has all names or none.
        let mut names = trust.subjects();
        names.extend(former.iter().flat_map(|it| it.trust.subjects()));
        // Each name is preceded by a length of two bytes.
        if names.iter().map(|name| 2 + name.len()).sum::<usize>() > REQUESTED_NAMES_MAX_BYTES {
            names.clear();
        }
        Self {
            requested_names: names.into_iter().map(|it| it.to_vec().into()).collect(),
            trust,
            former: former.to_vec(),
            is_required,
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.requested_names
    }

    fn verify_client_cert(
        &self,
        peer: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let chain = Chain {
            peer,
            intermediates,
        };
        match self.trust.verify(chain, Purpose::Client, now) {
            Err(why) if !self.former.iter().any(|it| it.admits(chain, now)) => Err(why.into()),
            Ok(_) | Err(_) => Ok(ClientCertVerified::assertion()),
        }
    }

    signature_methods!();
}

/// Checks the certificates of servers that this process connects to.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: Arc<Trust>,
    pub(super) former: Vec<Arc<FormerTrust>>,
    pub(super) checks_host_name: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        peer: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain = Chain {
            peer,
            intermediates,
        };
        let purpose = Purpose::Server {
            is_compared_with_host: self.checks_host_name && matches!(host, ServerName::DnsName(_)),
        };
        let named = self.trust.verify(chain, purpose, now).or_else(|why| {
            let mut former = self.former.iter();
            let accepted = former.find_map(|it| it.trust.verify(chain, purpose, now).ok());
            accepted.ok_or(why)
        })?;
        if self.checks_host_name {
            host::check(&named, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

#[cfg(test)]
#[path = "verify_test.rs"]
mod tests;

#[cfg(test)]
#[path = "fuzz_test.rs"]
mod fuzz_tests;
