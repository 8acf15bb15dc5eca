//! The reasons for refusing the certificate of a client or server. Each message says how to fix the
//! problem.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};

use super::name::write_oid;

/// A reason to refuse a certificate. Each text continues "the certificate of the client".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Distrust {
    #[error(
        "is not signed by an authority in the truststore: add the authority to \
         ssl.truststore.location, or the intermediates to the keystore of the owner"
    )]
    UnknownIssuer,
    #[error(
        "is not signed by an authority in the truststore, although one has the name of its signer: \
         import the current certificate of that authority"
    )]
    WrongSignature,
    #[error("has expired: renew it")]
    Expired,
    #[error("is not valid yet: check the clocks")]
    NotValidYet,
    #[error("has a signer in its chain that has expired or is not valid yet: renew that one")]
    SignerIsOutOfDate,
    #[error("or a signer in its chain is damaged or not in DER: reissue it")]
    Damaged,
    #[error("has a key usage without digitalSignature: issue it with that usage")]
    NoDigitalSignature,
    #[error(
        "or a signer in its chain has an extended key usage without {0}: issue it with that usage"
    )]
    LacksPurpose(&'static str),
    #[error(
        "has a signer in its chain that is not a CA certificate: give the signer \
         basicConstraints=CA:TRUE, or import the certificate itself into the truststore"
    )]
    SignerIsNoAuthority,
    #[error(
        "has a signer in its chain whose key usage lacks keyCertSign: issue the signer with that \
         usage"
    )]
    SignerLacksKeyCertSign,
    #[error(
        "has the common name {0:?}, which violates the name constraints of a signer in its chain: \
         use a permitted name"
    )]
    NameIsNotPermitted(String),
    #[error(
        "violates the name constraints of a signer in its chain: use permitted names, and \
         constraints on host names and addresses only"
    )]
    ViolatesConstraints,
    #[error("has more intermediates than a signer permits, or more than six: shorten the chain")]
    ChainIsTooLong,
    #[error(
        "or a signer in its chain has a critical extension that is not supported: issue it without \
         the mark critical"
    )]
    CriticalExtension,
    #[error(
        "or a signer in its chain is signed with {0}, which is not accepted: sign it again with \
         SHA-256"
    )]
    Algorithm(String),
    #[error(
        "or a signer in its chain has a key that is not accepted: use RSA with 2048 to 8192 bits, \
         P-256, P-384, P-521 or Ed25519"
    )]
    Key,
    #[error(
        "is not issued for {host} but for {names}: connect to one of its names, or add the host to \
         its alternative names"
    )]
    WrongHost { host: String, names: String },
}

impl Distrust {
    /// The refusal of a signature with this content of an `AlgorithmIdentifier`.
    pub(super) fn of_algorithm(identifier: &[u8]) -> Self {
        const NAMES: &[(&str, &str)] = &[
            ("1.2.840.113549.1.1.4", "MD5"),
            ("1.2.840.113549.1.1.5", "SHA-1"),
            ("1.2.840.10045.4.1", "SHA-1"),
            ("1.2.840.113549.1.1.14", "SHA-224"),
            ("1.2.840.10045.4.3.1", "SHA-224"),
            (
                "1.2.840.113549.1.1.10",
                "RSA-PSS and a salt of another length than the digest (rsa_pss_saltlen:digest)",
            ),
        ];
        let mut oid = String::new();
        let mut fields = super::asn1::Reader::new(identifier);
        write_oid(&mut oid, fields.oid().unwrap_or_default());
        let known = NAMES.iter().find(|(known, _)| *known == oid);
        let name = known.map_or("an unusual algorithm", |(_, name)| name);
        Self::Algorithm(name.to_owned())
    }

    /// Extracts the reason from the certificate error of a handshake, whether one of our verifiers
    /// or rustls has raised it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "rustls may add errors")]
    pub(super) fn from_rustls(error: &CertificateError) -> Option<Self> {
        Some(match error {
            CertificateError::Other(OtherError(cause)) => {
                let of_webpki = || cause.downcast_ref::<webpki::Error>().map(Self::from);
                return cause.downcast_ref::<Self>().cloned().or_else(of_webpki);
            }
            CertificateError::UnknownIssuer => Self::UnknownIssuer,
            CertificateError::Expired => Self::Expired,
            CertificateError::NotValidYet => Self::NotValidYet,
            CertificateError::BadEncoding => Self::Damaged,
            CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => Self::Key,
            _ => return None,
        })
    }
}

/// The kind of error selects the alert that the peer gets.
impl From<Distrust> for rustls::Error {
    #[expect(clippy::wildcard_enum_match_arm, reason = "TLS has few alerts")]
    fn from(distrust: Distrust) -> Self {
        Self::InvalidCertificate(match distrust {
            Distrust::UnknownIssuer => CertificateError::UnknownIssuer,
            Distrust::Expired => CertificateError::Expired,
            Distrust::NotValidYet => CertificateError::NotValidYet,
            Distrust::Damaged => CertificateError::BadEncoding,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}

impl From<&webpki::Error> for Distrust {
    #[expect(clippy::wildcard_enum_match_arm, reason = "webpki may add errors")]
    fn from(error: &webpki::Error) -> Self {
        use webpki::Error;
        match error {
            Error::UnknownIssuer => Self::UnknownIssuer,
            Error::InvalidSignatureForPublicKey => Self::WrongSignature,
            // The dates of the peer's own certificate are checked before webpki runs.
            Error::CertExpired { .. } | Error::CertNotValidYet { .. } => Self::SignerIsOutOfDate,
            Error::EndEntityUsedAsCa => Self::SignerIsNoAuthority,
            Error::NameConstraintViolation
            | Error::MalformedDnsIdentifier
            | Error::MalformedNameConstraint
            | Error::InvalidNetworkMaskConstraint
            | Error::MaximumNameConstraintComparisonsExceeded => Self::ViolatesConstraints,
            Error::PathLenConstraintViolated
            | Error::MaximumPathDepthExceeded
            | Error::MaximumPathBuildCallsExceeded
            | Error::MaximumSignatureChecksExceeded => Self::ChainIsTooLong,
            Error::UnsupportedCriticalExtension => Self::CriticalExtension,
            Error::UnsupportedSignatureAlgorithmContext(context) => {
                Self::of_algorithm(&context.signature_algorithm_id)
            }
            Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => Self::Key,
            _ => Self::Damaged,
        }
    }
}
