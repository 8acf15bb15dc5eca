//! When the certificates in the stores of a listener expire.

use std::collections::BTreeMap;

use rustls::pki_types::CertificateDer;

use super::certificate::Certificate;
use super::name::format_name;

/// A store may have hundreds of public authorities; only those that expire first are listed.
const CERTIFICATES_MAX: usize = 20;

/// The end of a certificate's validity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateExpiry {
    /// `keystore` or `truststore`.
    pub store: &'static str,
    pub subject: String,
    /// Seconds since 1970.
    pub expires_at: i64,
}

/// Lists the certificates of a store. Of those with one subject, the last to expire counts, since it
/// renews the others.
pub(super) fn of_store<'a>(
    store: &'static str,
    certificates: impl Iterator<Item = &'a CertificateDer<'static>>,
) -> Vec<CertificateExpiry> {
    let mut by_subject = BTreeMap::new();
    for certificate in certificates.filter_map(|it| Certificate::parse(it).ok()) {
        let subject = format_name(certificate.subject, ",").unwrap_or_default();
        let latest = by_subject.entry(subject).or_insert(i64::MIN);
        *latest = certificate.not_after.max(*latest);
    }
    let expiry = |(subject, expires_at)| CertificateExpiry {
        store,
        subject,
        expires_at,
    };
    let mut all: Vec<_> = by_subject.into_iter().map(expiry).collect();
    all.sort_by_key(|it| it.expires_at);
    all.truncate(CERTIFICATES_MAX);
    all
}
