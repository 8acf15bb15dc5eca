//! Which certificates may replace those of a running listener. The rules and texts are those of
//! Kafka's `SslFactory.CertificateEntries`.

use std::fmt;

use rustls::pki_types::CertificateDer;

use super::certificate::{AlternativeName, Certificate};
use super::contents::KeyStore;
use super::name::format_name;
use barnabas_config::tls::TlsOptions;

/// Whom a certificate of a key store is issued for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Identity {
    alias: String,
    name: String,
    alternative_names: Vec<String>,
}

/// Why the certificates of a running listener cannot be replaced by others.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum IncompatibleStore {
    #[error(
        "Cannot add SSL truststore to an existing listener for which no truststore was configured."
    )]
    NewTrustStore,
    #[error(
        "Cannot remove the SSL keystore from an existing listener for which a keystore was \
         configured."
    )]
    NoKeyStore,
    #[error(
        "Keystore entries do not match, existing store contains {existing} entries, new store \
         contains {new} entries"
    )]
    Count { existing: usize, new: usize },
    #[error("Keystore DistinguishedName does not match:  {0}")]
    Name(Difference),
    #[error("Keystore SubjectAltNames do not match:  {0}")]
    AlternativeNames(Difference),
}

/// The text of what differs between an existing and a new certificate.
#[derive(Debug, PartialEq, Eq)]
pub struct Difference(String);

impl Difference {
    fn new(field: &str, show: fn(&Identity) -> String, (existing, new): &Pair<'_>) -> Self {
        let old_alias = &existing.alias;
        let new_alias = &new.alias;
        let existing = show(existing);
        let new = show(new);
        Self(format!(
            "existing={{alias={old_alias}, {field}={existing}}}, new={{alias={new_alias}, \
             {field}={new}}}"
        ))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// An existing certificate and its successor.
type Pair<'a> = (&'a Identity, &'a Identity);

/// The owners of all certificates of a key store.
pub(super) fn identities(store: &KeyStore) -> Vec<Identity> {
    let keys = store
        .keys
        .iter()
        .filter_map(|entry| Some((&entry.alias, entry.chain.first()?)));
    let trusted = store
        .trusted
        .iter()
        .map(|entry| (&entry.alias, &entry.certificate));
    keys.chain(trusted)
        .map(|(alias, certificate)| identity(alias, certificate))
        .collect()
}

fn identity(alias: &str, certificate: &CertificateDer<'_>) -> Identity {
    let parsed = Certificate::parse(certificate).ok();
    let name = parsed.and_then(|parsed| format_name(parsed.subject, ", ").ok());
    let names = parsed
        .map(|parsed| parsed.alternative_names())
        .unwrap_or_default();
    Identity {
        alias: alias.to_owned(),
        name: name.unwrap_or_default(),
        alternative_names: names.iter().map(ToString::to_string).collect(),
    }
}

/// Checks that the new certificates have the names of the existing ones, unless the options allow
/// other names.
pub(super) fn check_compatible(
    existing: &[Identity],
    new: &[Identity],
    options: &TlsOptions,
) -> Result<(), IncompatibleStore> {
    if options.allow_dn_changes && options.allow_san_changes {
        return Ok(());
    }
    if existing.len() != new.len() {
        return Err(IncompatibleStore::Count {
            existing: existing.len(),
            new: new.len(),
        });
    }
    let mut pairs = existing.iter().zip(new);
    let has_name = |(existing, new): &Pair<'_>| existing.name.eq_ignore_ascii_case(&new.name);
    if !options.allow_dn_changes
        && let Some(pair) = pairs.clone().find(|pair| !has_name(pair))
    {
        let difference = Difference::new("DN", |identity| identity.name.clone(), &pair);
        return Err(IncompatibleStore::Name(difference));
    }
    let has_alternative_names = |(existing, new): &Pair<'_>| {
        let mut names = existing.alternative_names.iter();
        names.all(|name| new.alternative_names.contains(name))
    };
    if !options.allow_san_changes
        && let Some(pair) = pairs.find(|pair| !has_alternative_names(pair))
    {
        let show = |identity: &Identity| format!("[{}]", identity.alternative_names.join(", "));
        return Err(IncompatibleStore::AlternativeNames(Difference::new(
            "SAN", show, &pair,
        )));
    }
    Ok(())
}

/// Prints a name like Java's list of its type and text.
impl fmt::Display for AlternativeName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = String::from_utf8_lossy(self.content);
        match self.address() {
            Some(address) => write!(f, "[{}, {address}]", self.kind),
            None => write!(f, "[{}, {text}]", self.kind),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str, alternative_names: &[&str]) -> Vec<Identity> {
        vec![Identity {
            alias: "server".to_owned(),
            name: name.to_owned(),
            alternative_names: alternative_names
                .iter()
                .copied()
                .map(str::to_owned)
                .collect(),
        }]
    }

    #[test]
    fn a_new_certificate_keeps_the_names_of_the_old_one() {
        let mut options = TlsOptions::of_client(&Default::default()).unwrap();
        let old = named("CN=a, O=b", &["[2, localhost]"]);
        let more = named("cn=A, o=b", &["[7, 127.0.0.1]", "[2, localhost]"]);
        assert_eq!(check_compatible(&old, &more, &options), Ok(()));

        let refused = check_compatible(&more, &old, &options).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "Keystore SubjectAltNames do not match:  existing={alias=server, SAN=[[7, 127.0.0.1], \
             [2, localhost]]}, new={alias=server, SAN=[[2, localhost]]}"
        );
        let other = named("CN=c", &["[2, localhost]"]);
        let refused = check_compatible(&old, &other, &options).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "Keystore DistinguishedName does not match:  existing={alias=server, DN=CN=a, O=b}, \
             new={alias=server, DN=CN=c}"
        );
        options.allow_dn_changes = true;
        assert_eq!(check_compatible(&old, &other, &options), Ok(()));
        assert!(check_compatible(&old, &[], &options).is_err());
        options.allow_san_changes = true;
        assert_eq!(check_compatible(&old, &[], &options), Ok(()));
    }
}
