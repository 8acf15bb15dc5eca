//! What the extensions of a certificate allow its owner to do (RFC 5280, section 4.2.1).
//!
//! webpki ignores key usages and the basic constraints of trusted certificates, and applies name
//! constraints to alternative names only. The crate `x509-cert` decodes these extensions. One that
//! it cannot decode allows nothing.

use std::ops::RangeInclusive;

use x509_cert::der::asn1::AnyRef;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::{self, Decode};
use x509_cert::ext::pkix::constraints::name::GeneralSubtrees;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, NameConstraints};

use super::asn1::{self, Malformed, Reader};
use super::certificate::Certificate;
use super::distrust::Distrust;
use super::host;

/// The object identifier of RSA keys, 1.2.840.113549.1.1.1.
const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];
/// The supported lengths of RSA keys, 2,048 to 8,192 bits.
const RSA_MODULUS_BYTES: RangeInclusive<usize> = 256..=1024;

/// Checks the length of an RSA key. Without this check, an unsupported length would be reported as
/// a wrong signature.
pub(super) fn check_key(certificate: &Certificate<'_>) -> Result<(), Distrust> {
    match rsa_modulus_bytes(certificate) {
        Ok(Some(length)) if !RSA_MODULUS_BYTES.contains(&length) => Err(Distrust::Key),
        Ok(_) => Ok(()),
        Err(Malformed) => Err(Distrust::Damaged),
    }
}

fn rsa_modulus_bytes(certificate: &Certificate<'_>) -> Result<Option<usize>, Malformed> {
    let (algorithm, key) = certificate.public_key_parts()?;
    if Reader::new(algorithm).oid()? != RSA {
        return Ok(None);
    }
    let modulus = Reader::new(key).sequence()?.expect(asn1::INTEGER)?.content;
    Ok(Some(modulus.iter().skip_while(|it| **it == 0).count()))
}

/// Checks that the owner may sign a handshake, as all supported cipher suites require.
pub(super) fn check_peer(peer: &Certificate<'_>) -> Result<(), Distrust> {
    if allows(peer, KeyUsage::digital_signature) {
        Ok(())
    } else {
        Err(Distrust::NoDigitalSignature)
    }
}

/// Checks that `signer` may issue certificates. If `host` is given, its name constraints must
/// permit that common name.
pub(super) fn check_signer(signer: &Certificate<'_>, host: Option<&str>) -> Result<(), Distrust> {
    // Certificates before X.509 version 3 have no extensions that could mark a CA, so Java lets
    // trusted ones sign.
    if signer.version >= 3 && !is_authority(signer).unwrap_or(false) {
        return Err(Distrust::SignerIsNoAuthority);
    }
    if !allows(signer, KeyUsage::key_cert_sign) {
        return Err(Distrust::SignerLacksKeyCertSign);
    }
    check_key(signer)?;
    match host {
        Some(host) if !permits_host(signer, host).unwrap_or(false) => {
            Err(Distrust::NameIsNotPermitted(host.to_owned()))
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks that a certificate from outside the trust store may sign others. It must state that it is
/// an authority.
pub(super) fn check_intermediate(
    signer: &Certificate<'_>,
    host: Option<&str>,
) -> Result<(), Distrust> {
    match signer.version {
        3 => check_signer(signer, host),
        _ => Err(Distrust::SignerIsNoAuthority),
    }
}

fn is_authority(certificate: &Certificate<'_>) -> der::Result<bool> {
    let Some(value) = extension::<BasicConstraints>(certificate)? else {
        return Ok(false);
    };
    // This is decoded manually, because `x509-cert` limits the path length to 255 and Java programs
    // write 2147483647.
    let fields = Vec::<AnyRef<'_>>::from_der(value)?;
    fields.first().map_or(Ok(false), |flag| flag.decode_as())
}

/// Whether a certificate has this key usage, or no key usage at all.
fn allows(certificate: &Certificate<'_>, usage: fn(&KeyUsage) -> bool) -> bool {
    match extension::<KeyUsage>(certificate) {
        Ok(Some(value)) => KeyUsage::from_der(value).is_ok_and(|usages| usage(&usages)),
        Ok(None) => true,
        Err(_) => false,
    }
}

fn permits_host(signer: &Certificate<'_>, host: &str) -> der::Result<bool> {
    let Some(value) = extension::<NameConstraints>(signer)? else {
        return Ok(true);
    };
    let constraints = NameConstraints::from_der(value)?;
    let permitted = domains(constraints.permitted_subtrees);
    let excluded = domains(constraints.excluded_subtrees);
    Ok(is_within_constraints(host, &permitted, &excluded))
}

/// The host names among name constraints, in lower case.
fn domains(subtrees: Option<GeneralSubtrees>) -> Vec<String> {
    let domains = subtrees.into_iter().flatten().filter_map(|subtree| {
        let GeneralName::DnsName(name) = subtree.base else {
            return None;
        };
        Some(name.as_str().to_ascii_lowercase())
    });
    domains.collect()
}

/// Whether all hosts that a name stands for are permitted. Its first label can have wildcards.
fn is_within_constraints(name: &str, permitted: &[String], excluded: &[String]) -> bool {
    let name = name.to_ascii_lowercase();
    let is_in = |domain: &String| match name.strip_suffix(domain) {
        Some(_) if domain.is_empty() || domain.starts_with('.') => true,
        Some(labels) => labels.is_empty() || labels.ends_with('.'),
        None => false,
    };
    (permitted.is_empty() || permitted.iter().any(is_in))
        && !excluded
            .iter()
            .any(|it| is_in(it) || host::matches(&name, it))
}

/// The encoded value of an extension. Other extensions are not decoded, since the crate refuses some
/// valid identifiers, such as those made of a UUID.
fn extension<'a, T: AssociatedOid>(certificate: &Certificate<'a>) -> der::Result<Option<&'a [u8]>> {
    let Some(extensions) = certificate.extensions else {
        return Ok(None);
    };
    let all = Vec::<Vec<AnyRef<'a>>>::from_der(extensions.encoding)?;
    Ok(all.iter().find_map(|fields| match fields[..] {
        [id, .., value] if id.value() == T::OID.as_bytes() => Some(value.value()),
        _ => None,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_constraint_covers_a_domain_and_the_names_below_it() {
        let is_permitted = |name, domain: &str| is_within_constraints(name, &[domain.into()], &[]);
        for name in ["team.test", "a.b.TEAM.test", "*.team.test"] {
            assert!(is_permitted(name, "team.test"), "{name}");
        }
        for name in ["steam.test", "test", "*.test", "team.test.example"] {
            assert!(!is_permitted(name, "team.test"), "{name}");
        }
        assert!(is_permitted("a.team.test", ".team.test"));
        assert!(!is_permitted("team.test", ".team.test"));
    }

    #[test]
    fn a_star_may_not_stand_for_an_excluded_host() {
        let is_permitted = |name, domain: &str| is_within_constraints(name, &[], &[domain.into()]);
        assert!(is_permitted("b1.kafka.test", "b0.kafka.test"));
        assert!(is_permitted("*.team.test", "b0.kafka.test"));
        assert!(!is_permitted("*.kafka.test", "b0.kafka.test"));
        assert!(!is_permitted("b*.kafka.test", "b0.kafka.test"));
        assert!(is_permitted("c*.kafka.test", "b0.kafka.test"));
        assert!(!is_permitted("localhost", ""));
    }
}
