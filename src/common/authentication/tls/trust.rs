//! Decides whether a trust store accepts the certificates of a peer, as Java does.
//!
//! webpki builds and checks the path. It gets restated certificates, which are rewritten into a
//! form that it accepts (see `restate`). webpki lets every trusted certificate sign others, and
//! ignores the limits that `usage` checks. So it gets only the certificates that may sign. Any
//! other certificate in the trust store is accepted only as the peer's own.

use std::collections::{BTreeMap, BTreeSet};

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter};

use super::asn1::Malformed;
use super::certificate::Certificate;
use super::distrust::Distrust;
use super::name::format_name;
use super::restate::{OverOriginal, Place, Restated};
use super::{host, usage};

/// The number of intermediates with one name that a path may choose from: an old and a new one, or
/// two of different signers. With more, a peer could make webpki try 200,000 paths.
const INTERMEDIATES_OF_A_NAME_MAX: usize = 2;

/// The certificates of a trust store.
#[derive(Debug)]
pub(super) struct Trust {
    /// The authorities in the form of webpki, without certificates that it cannot read.
    authorities: Vec<TrustAnchor<'static>>,
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

/// The certificates that a peer has sent.
#[derive(Clone, Copy)]
pub(super) struct Chain<'a> {
    pub(super) peer: &'a CertificateDer<'a>,
    pub(super) intermediates: &'a [CertificateDer<'a>],
}

/// What a peer uses its certificate for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Client,
    Server { is_compared_with_host: bool },
}

/// The common name of a peer, for checks against name constraints. A field is `None` if the
/// constraints of that kind of signer (intermediate or trusted) do not apply to it.
#[derive(Clone, Copy)]
struct ConstrainedName<'a> {
    by_intermediates: Option<&'a str>,
    by_trusted: Option<&'a str>,
}

impl<'a> ConstrainedName<'a> {
    /// All constraints apply to a name that is compared with a host. Otherwise Java's rule holds:
    /// those of intermediates apply to a name with the syntax of a host.
    fn of(peer: &Certificate<'a>, purpose: Purpose) -> Self {
        let is_compared = match purpose {
            Purpose::Client => false,
            Purpose::Server {
                is_compared_with_host,
            } => is_compared_with_host,
        };
        let name = host::common_name_as_host(peer);
        Self {
            by_intermediates: name.filter(|it| is_compared || host::is_host_name(it)),
            by_trusted: name.filter(|_| is_compared),
        }
    }
}

impl Trust {
    /// Returns `None` if no certificate can be read.
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Option<Self> {
        parsed(&certificates).next()?;
        Some(Self {
            authorities: authorities(&certificates, None),
            certificates,
            algorithms,
        })
    }

    /// The encoded names of all trusted certificates, each once.
    pub(super) fn subjects(&self) -> BTreeSet<&[u8]> {
        parsed(&self.certificates).map(|it| it.subject).collect()
    }

    /// Checks the chain of a peer, and returns the certificate whose names the peer may use.
    pub(super) fn verify<'a>(
        &'a self,
        chain: Chain<'a>,
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<Certificate<'a>, Distrust> {
        let peer = Certificate::parse(chain.peer).map_err(damaged)?;
        // The subject becomes the principal, so it must be possible to format it.
        format_name(peer.subject, ",").map_err(damaged)?;
        check_validity(&peer, now)?;
        usage::check_key(&peer)?;
        if self.certificates.contains(chain.peer) {
            return Ok(peer);
        }
        let name = ConstrainedName::of(&peer, purpose);
        let issued = self.check_path(&peer, chain.intermediates, name, purpose, now);
        match issued.and_then(|()| usage::check_peer(&peer)) {
            Ok(()) => Ok(peer),
            Err(refused) => self
                .renewed_by(&peer)
                .ok_or_else(|| self.explain(refused, chain, name)),
        }
    }

    /// Asks webpki for a path, with the authorities and intermediates that may sign.
    fn check_path(
        &self,
        peer: &Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
        name: ConstrainedName<'_>,
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Distrust> {
        let mut chain = vec![Restated::new(peer, Place::Peer).map_err(damaged)?];
        let signers = candidates(intermediates, name.by_intermediates);
        chain.extend(signers.filter_map(|it| Restated::new(&it, Place::Intermediate).ok()));
        let stated: Vec<CertificateDer<'_>> = chain.iter().map(|it| (*it.der).into()).collect();
        let (peer, intermediates) = stated.split_first().ok_or(Distrust::Damaged)?;

        // webpki reads the restated certificates, but their signatures cover the original bytes.
        let over_original = |&algorithm| OverOriginal {
            algorithm,
            chain: &chain,
        };
        let verifiers: Vec<_> = self.algorithms.all.iter().map(over_original).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            verifiers.iter().map(|verifier| verifier as _).collect();
        // The name constraints of an authority may exclude the host of this peer.
        let authorities_of = |host| authorities(&self.certificates, Some(host));
        let authorities_of_host = name.by_trusted.map(authorities_of);
        let anchors = authorities_of_host.as_ref().unwrap_or(&self.authorities);

        let peer = EndEntityCert::try_from(peer).map_err(|error| Distrust::from(&error))?;
        let find_path = |usage: Usage| {
            peer.verify_for_usage(&algorithms, anchors, intermediates, now, usage, None, None)
                .map(drop)
        };
        let usage = Usage::of(purpose);
        match find_path(usage) {
            Ok(()) => Ok(()),
            // `Usage::validate` reports a missing extended key usage with this error, and webpki
            // checks that first. A second search without the usage reveals any other error, which
            // takes precedence.
            Err(webpki::Error::EmptyEkuExtension) => match find_path(Usage::ANY) {
                Ok(()) => Err(Distrust::LacksPurpose(usage.name)),
                Err(error) => Err(Distrust::from(&error)),
            },
            Err(error) => Err(Distrust::from(&error)),
        }
    }

    /// If `peer` is self-signed, returns the self-signed trusted certificate with the same name and
    /// key. That accepts a renewal with `keytool -selfcert`. The handshake proves that the peer has
    /// the key.
    fn renewed_by(&self, peer: &Certificate<'_>) -> Option<Certificate<'_>> {
        if peer.issuer != peer.subject {
            return None;
        }
        // Only self-signed certificates qualify, because an owner must not extend a validity period
        // that a CA has set.
        let mut self_signed = parsed(&self.certificates).filter(|it| it.issuer == it.subject);
        self_signed.find(|it| it.subject == peer.subject && it.public_key == peer.public_key)
    }

    /// Replaces the error of an unknown issuer if the issuer is known but may not sign.
    fn explain(&self, refused: Distrust, chain: Chain<'_>, name: ConstrainedName<'_>) -> Distrust {
        if refused != Distrust::UnknownIssuer {
            return refused;
        }
        let is_issued = |it: &Certificate<'_>| it.issuer != it.subject;
        let sent = parsed(std::slice::from_ref(chain.peer)).chain(parsed(chain.intermediates));
        let issuers: BTreeSet<&[u8]> = sent.filter(is_issued).map(|it| it.issuer).collect();
        let is_issuer = |it: &Certificate<'_>| issuers.contains(it.subject);
        let trusted = parsed(&self.certificates).filter(is_issuer);
        let trusted = trusted.map(|it| usage::check_signer(&it, name.by_trusted));
        let intermediates = parsed(chain.intermediates).filter(is_issued);
        let intermediates = intermediates
            .filter(is_issuer)
            .map(|it| usage::check_intermediate(&it, name.by_intermediates));
        let mut checked = trusted.chain(intermediates);
        checked.find_map(Result::err).unwrap_or(refused)
    }
}

/// An extended key usage that each certificate of a path must have, if it has any.
#[derive(Clone, Copy)]
struct Usage {
    name: &'static str,
    /// The encoded object identifier of the usage; `None` accepts every usage.
    id: Option<&'static [u8]>,
}

impl Usage {
    const ANY: Self = Self {
        name: "any usage",
        id: None,
    };

    fn of(purpose: Purpose) -> Self {
        let (name, id): (_, &[u8]) = match purpose {
            Purpose::Client => ("clientAuth", &[0x2b, 6, 1, 5, 5, 7, 3, 2]),
            Purpose::Server { .. } => ("serverAuth", &[0x2b, 6, 1, 5, 5, 7, 3, 1]),
        };
        Self { name, id: Some(id) }
    }
}

/// Unlike the validator of webpki, this one accepts `anyExtendedKeyUsage`.
impl ExtendedKeyUsageValidator for Usage {
    fn validate(&self, usages: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        const ANY_USAGE: &[u8] = &[0x55, 0x1d, 0x25, 0];
        let usages = usages.collect::<Result<Vec<_>, _>>()?;
        let has = |id| usages.contains(&KeyPurposeId::new(id));
        if usages.is_empty() || has(ANY_USAGE) || self.id.is_none_or(has) {
            Ok(())
        } else {
            Err(webpki::Error::EmptyEkuExtension)
        }
    }
}

fn parsed<'a>(certificates: &'a [CertificateDer<'a>]) -> impl Iterator<Item = Certificate<'a>> {
    let all = certificates.iter();
    all.filter_map(|it| Certificate::parse(it).ok())
}

/// The trusted certificates that may issue others. If `host` is given, their name constraints must
/// permit it as a common name.
fn authorities(trusted: &[CertificateDer<'_>], host: Option<&str>) -> Vec<TrustAnchor<'static>> {
    let signers = trusted.iter().filter(|it| {
        Certificate::parse(it).is_ok_and(|signer| usage::check_signer(&signer, host).is_ok())
    });
    let anchors = signers.filter_map(|it| webpki::anchor_from_trusted_cert(it).ok());
    anchors.map(|anchor| anchor.to_owned()).collect()
}

/// Selects the possible signers among the intermediate certificates that a peer has sent.
fn candidates<'a>(
    intermediates: &'a [CertificateDer<'a>],
    host: Option<&str>,
) -> impl Iterator<Item = Certificate<'a>> {
    let mut by_name: BTreeMap<&[u8], Vec<Certificate<'a>>> = BTreeMap::new();
    for signer in parsed(intermediates).filter(|it| usage::check_intermediate(it, host).is_ok()) {
        let namesakes = by_name.entry(signer.subject).or_default();
        let mut earlier = namesakes.iter();
        let is_new = earlier.all(|it| it.signed_part != signer.signed_part);
        if is_new && namesakes.len() < INTERMEDIATES_OF_A_NAME_MAX {
            namesakes.push(signer);
        }
    }
    by_name.into_values().flatten()
}

fn check_validity(certificate: &Certificate<'_>, now: UnixTime) -> Result<(), Distrust> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.not_before {
        return Err(Distrust::NotValidYet);
    }
    if now > certificate.not_after {
        return Err(Distrust::Expired);
    }
    Ok(())
}

fn damaged(_: Malformed) -> Distrust {
    Distrust::Damaged
}
