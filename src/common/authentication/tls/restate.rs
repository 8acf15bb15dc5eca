//! Restates a certificate in a form that webpki reads, so that webpki alone builds and checks paths.
//!
//! webpki refuses some certificates for properties that restrict nothing and that Java accepts:
//!
//! | property | restated as |
//! |---|---|
//! | version 1 or 2 of a peer, which `openssl x509 -req` writes | version 3 |
//! | `CA:TRUE` of a peer, which `-extensions v3_ca` writes | no basic constraints |
//! | a path length above 255, which Java programs write for "unlimited" | no path length |
//! | critical certificate policies without qualifiers: TLS demands no policy | none |
//! | the unique identifiers of version 2 | none |
//!
//! Names, keys, dates, usages, constraints and all other extensions keep their bytes, and a restated
//! peer can sign nothing. The signature is still checked against the bytes that the issuer signed.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};

use super::asn1::{self, Malformed, Reader, Value, encode, explicit, implicit};
use super::certificate::Certificate;

const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const CERTIFICATE_POLICIES: &[u8] = &[0x55, 0x1d, 0x20];
/// The encoded field `version` of a certificate, in which the number 2 means version 3.
const VERSION_3: &[u8] = &[explicit(0), 3, asn1::INTEGER, 1, 2];

/// The place of a certificate in a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Peer,
    Intermediate,
}

/// A certificate for webpki, and what its issuer has really signed.
#[derive(Debug)]
pub(super) struct Restated<'a> {
    pub(super) der: CertificateDer<'static>,
    /// The part of `der` that webpki passes as the signed message.
    stated_part: Vec<u8>,
    /// The original bytes that the issuer has signed.
    signed_part: &'a [u8],
}

impl<'a> Restated<'a> {
    pub(super) fn new(certificate: &Certificate<'a>, place: Place) -> Result<Self, Malformed> {
        let mut fields = Reader::new(certificate.signed_part).sequence()?;
        let version = fields.optional(explicit(0))?;
        let mut stated = match place {
            Place::Peer if certificate.version < 3 => VERSION_3.to_vec(),
            Place::Peer | Place::Intermediate => version.ok_or(Malformed)?.encoding.to_vec(),
        };
        while !fields.is_at_end() {
            let field = fields.value()?;
            // Field 3 has the extensions. Fields 1 and 2 are the unique identifiers, which are
            // dropped.
            if field.tag == explicit(3) {
                stated.extend(extensions(field, place)?);
            } else if ![implicit(1), implicit(2)].contains(&field.tag) {
                stated.extend(field.encoding);
            }
        }
        let stated_part = encode(asn1::SEQUENCE, &[&stated]);
        let algorithm = encode(asn1::SEQUENCE, &[certificate.signature_algorithm]);
        let signature = encode(asn1::BIT_STRING, &[&[0], certificate.signature]);
        Ok(Self {
            der: encode(asn1::SEQUENCE, &[&stated_part, &algorithm, &signature]).into(),
            stated_part,
            signed_part: certificate.signed_part,
        })
    }
}

/// Encodes the extensions field again, with the changes listed at the top of this file.
fn extensions(field: Value<'_>, place: Place) -> Result<Vec<u8>, Malformed> {
    let mut all = field.reader().sequence()?;
    let mut stated = Vec::new();
    while !all.is_at_end() {
        let extension = all.expect(asn1::SEQUENCE)?;
        let mut fields = extension.reader();
        let id = fields.oid()?;
        fields.optional(asn1::BOOLEAN)?;
        let value = fields.expect(asn1::OCTET_STRING)?.content;
        match id {
            BASIC_CONSTRAINTS if place == Place::Peer => {}
            BASIC_CONSTRAINTS if is_authority_with_long_path(value) == Ok(true) => {
                // The basic constraints `CA:TRUE` without a path length.
                let authority = [asn1::SEQUENCE, 3, asn1::BOOLEAN, 1, 0xff];
                let id = encode(asn1::OID, &[id]);
                let value = encode(asn1::OCTET_STRING, &[&authority]);
                stated.extend(encode(asn1::SEQUENCE, &[&id, &value]));
            }
            CERTIFICATE_POLICIES if has_qualifiers(value) == Ok(false) => {}
            _ => stated.extend(extension.encoding),
        }
    }
    Ok(encode(explicit(3), &[&encode(asn1::SEQUENCE, &[&stated])]))
}

fn is_authority_with_long_path(basic_constraints: &[u8]) -> Result<bool, Malformed> {
    let mut fields = Reader::new(basic_constraints).sequence()?;
    Ok(fields.expect(asn1::BOOLEAN)?.content == [0xff] && fields.small_integer()? > 255)
}

/// Whether a certificate policy has qualifiers, which are notices for people. Java refuses critical
/// policies that have any, so those are left for webpki to refuse.
fn has_qualifiers(policies: &[u8]) -> Result<bool, Malformed> {
    let mut policies = Reader::new(policies).sequence()?;
    while !policies.is_at_end() {
        let mut policy = policies.sequence()?;
        policy.oid()?;
        if !policy.is_at_end() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// An algorithm that checks the signature of a restated certificate against the original.
#[derive(Debug)]
pub(super) struct OverOriginal<'a> {
    pub(super) algorithm: &'static dyn SignatureVerificationAlgorithm,
    /// All certificates that webpki gets, that of the peer first.
    pub(super) chain: &'a [Restated<'a>],
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let restated = self.chain.iter().find(|it| it.stated_part == message);
        let original = restated.ok_or(InvalidSignature)?.signed_part;
        self.algorithm
            .verify_signature(public_key, original, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
