//! The contents of key stores and trust stores, whatever their format, and why they cannot be read.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::asn1::Malformed;
use super::pem::InvalidBlock;

/// The private keys and certificates of one store.
#[derive(Debug, Default)]
pub(super) struct KeyStore {
    pub(super) keys: Vec<KeyEntry>,
    pub(super) trusted: Vec<TrustedCertificate>,
}

/// A private key with its certificate chain: its own certificate first, then those of the signers.
#[derive(Debug)]
pub(super) struct KeyEntry {
    pub(super) alias: String,
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// A certificate that is trusted to sign others.
#[derive(Debug)]
pub(super) struct TrustedCertificate {
    pub(super) alias: String,
    pub(super) certificate: CertificateDer<'static>,
}

/// What happens to the private keys of a store.
#[derive(Clone, Copy)]
pub(super) enum KeyAccess<'a> {
    /// The keys are decrypted with this password.
    Decrypt(Option<&'a str>),
    /// The keys are not read, and their certificates count as trusted ones, as in a trust store of
    /// Java.
    Skip,
}

/// Why the content of a store cannot be used. The texts say what to change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error(
        "the type is not supported: use PKCS12, JKS or PEM; `keytool -importkeystore -deststoretype \
         PKCS12` converts a store"
    )]
    UnknownType,
    #[error(
        "it is neither a PKCS12 nor a JKS file: `keytool -importkeystore -deststoretype PKCS12` \
         converts a store"
    )]
    UnknownFormat,
    #[error("it is a PEM file: set the type to PEM")]
    IsPem,
    #[error("it contains no PEM data: set the type to the one of the file, PKCS12 or JKS")]
    NoPem,
    #[error("it is damaged or incomplete")]
    Damaged,
    #[error(transparent)]
    Block(#[from] InvalidBlock),
    #[error("keystore password was incorrect")]
    WrongPassword,
    #[error("the password does not decrypt the private key: set ssl.key.password")]
    WrongKeyPassword,
    #[error("its content is encrypted: set the password")]
    PasswordMissing,
    #[error("the private key is encrypted: set ssl.key.password")]
    KeyPasswordMissing,
    #[error(
        "it uses the encryption {0}, which is not supported: `openssl pkcs8 -topk8` and `keytool \
             -importkeystore` write a supported one"
    )]
    UnsupportedEncryption(String),
    #[error("its passwords take too many iterations to check")]
    TooExpensive,
    #[error("it contains no private key")]
    NoKey,
    #[error("it contains {0} private keys in place of one")]
    SeveralKeys(usize),
    #[error("it contains no certificate")]
    NoCertificate,
}

impl From<Malformed> for StoreError {
    fn from(_: Malformed) -> Self {
        Self::Damaged
    }
}
