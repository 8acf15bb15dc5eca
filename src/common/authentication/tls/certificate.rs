//! The fields of X.509 certificates that decide about keys, names and trust.
//!
//! They are parsed here because rustls accepts only certificates of version 3 and does not expose
//! their names, while `openssl x509 -req` writes version 1 by default.

use std::net::IpAddr;

use chrono::NaiveDate;
use rustls::crypto::aws_lc_rs;

use super::asn1::{self, Malformed, Reader, Value, explicit, implicit};

/// The fields of one certificate; they borrow from its encoding.
#[derive(Debug, Clone, Copy)]
pub(super) struct Certificate<'a> {
    /// 1, 2 or 3. Only version 3 has extensions.
    pub(super) version: u32,
    /// The encoded name of the owner.
    pub(super) subject: &'a [u8],
    /// The encoded name of the signer.
    pub(super) issuer: &'a [u8],
    /// The first second of validity, since 1970.
    pub(super) not_before: i64,
    /// The last second of validity, since 1970.
    pub(super) not_after: i64,
    /// The encoded SubjectPublicKeyInfo.
    pub(super) public_key: &'a [u8],
    /// The part that is signed.
    pub(super) signed_part: &'a [u8],
    /// The content of the AlgorithmIdentifier of the signature.
    pub(super) signature_algorithm: &'a [u8],
    pub(super) signature: &'a [u8],
    /// The sequence of all extensions.
    pub(super) extensions: Option<Value<'a>>,
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> Result<Self, Malformed> {
        let mut outer = Reader::new(der).sequence()?;
        let signed = outer.expect(asn1::SEQUENCE)?;
        let signature_algorithm = outer.expect(asn1::SEQUENCE)?.content;
        let signature = bits(outer.expect(asn1::BIT_STRING)?)?;

        let mut fields = signed.reader();
        let version = match fields.optional(explicit(0))? {
            Some(version) => match version.reader().small_integer()? {
                number @ 0..=2 => number + 1,
                _ => return Err(Malformed),
            },
            None => 1,
        };
        fields.expect(asn1::INTEGER)?; // serial number
        fields.sequence()?; // signature algorithm, repeated outside
        let issuer = fields.expect(asn1::SEQUENCE)?.encoding;
        let mut validity = fields.sequence()?;
        let not_before = time(validity.value()?)?;
        let not_after = time(validity.value()?)?;
        let subject = fields.expect(asn1::SEQUENCE)?.encoding;
        let public_key = fields.expect(asn1::SEQUENCE)?.encoding;
        let mut extensions = None;
        while !fields.is_at_end() {
            let field = fields.value()?;
            if field.tag == explicit(3) {
                extensions = Some(field.reader().expect(asn1::SEQUENCE)?);
            }
        }
        Ok(Self {
            version,
            subject,
            issuer,
            not_before,
            not_after,
            public_key,
            signed_part: signed.encoding,
            signature_algorithm,
            signature,
            extensions,
        })
    }

    /// The content of the AlgorithmIdentifier and the bits of the public key.
    pub(super) fn public_key_parts(&self) -> Result<(&'a [u8], &'a [u8]), Malformed> {
        let mut key = Reader::new(self.public_key).sequence()?;
        let algorithm = key.expect(asn1::SEQUENCE)?.content;
        Ok((algorithm, bits(key.value()?)?))
    }

    /// Whether the key of this certificate has signed another, whether it may do so or not.
    pub(super) fn has_signed(&self, issued: &Certificate<'_>) -> bool {
        let Ok((key_algorithm, key)) = self.public_key_parts() else {
            return false;
        };
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        algorithms.all.iter().any(|known| {
            *known.signature_alg_id() == *issued.signature_algorithm
                && *known.public_key_alg_id() == *key_algorithm
                && known
                    .verify_signature(key, issued.signed_part, issued.signature)
                    .is_ok()
        })
    }

    /// The names in the extension `subjectAltName`, in the order of the certificate.
    pub(super) fn alternative_names(&self) -> Vec<AlternativeName<'a>> {
        self.parse_alternative_names().unwrap_or_default()
    }

    fn parse_alternative_names(&self) -> Result<Vec<AlternativeName<'a>>, Malformed> {
        let Some(extensions) = self.extensions else {
            return Ok(Vec::new());
        };
        let mut extensions = extensions.reader();
        while !extensions.is_at_end() {
            let mut extension = extensions.sequence()?;
            if extension.oid()? != SUBJECT_ALT_NAME {
                continue;
            }
            extension.optional(asn1::BOOLEAN)?;
            let mut names =
                Reader::new(extension.expect(asn1::OCTET_STRING)?.content).sequence()?;
            let mut found = Vec::new();
            while !names.is_at_end() {
                let name = names.value()?;
                found.push(AlternativeName {
                    kind: name.tag & 0x1f,
                    content: name.content,
                });
            }
            return Ok(found);
        }
        Ok(Vec::new())
    }

    /// The last common name of the owner, which host names are compared with if the certificate
    /// has no alternative name for a host.
    pub(super) fn common_name(&self) -> Option<&'a str> {
        let mut found = None;
        let mut names = Reader::new(self.subject).sequence().ok()?;
        while let Ok(set) = names.expect(asn1::SET) {
            let mut attribute = set.reader().sequence().ok()?;
            if attribute.oid().ok()? == COMMON_NAME {
                found = std::str::from_utf8(attribute.value().ok()?.content).ok();
            }
        }
        found
    }
}

/// One name of the extension `subjectAltName`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AlternativeName<'a> {
    /// The number of the choice in `GeneralName`.
    pub(super) kind: u8,
    pub(super) content: &'a [u8],
}

impl<'a> AlternativeName<'a> {
    pub(super) const DNS_NAME: u8 = implicit(2) & 0x1f;
    const IP_ADDRESS: u8 = implicit(7) & 0x1f;

    /// The name if it is that of a host.
    pub(super) fn host(&self) -> Option<&'a str> {
        let text = std::str::from_utf8(self.content).ok();
        text.filter(|_| self.kind == Self::DNS_NAME)
    }

    /// The name if it is an IP address.
    pub(super) fn address(&self) -> Option<IpAddr> {
        match *self.content {
            _ if self.kind != Self::IP_ADDRESS => None,
            [a, b, c, d] => Some(IpAddr::from([a, b, c, d])),
            _ => <[u8; 16]>::try_from(self.content).ok().map(IpAddr::from),
        }
    }
}

const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 0x11];
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// The bytes of a bit string that has a multiple of eight bits.
fn bits(value: Value<'_>) -> Result<&[u8], Malformed> {
    match value.content.split_first() {
        Some((0, bytes)) => Ok(bytes),
        _ => Err(Malformed),
    }
}

/// Parses `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ` into seconds since 1970.
fn time(value: Value<'_>) -> Result<i64, Malformed> {
    let text = std::str::from_utf8(value.content).map_err(|_| Malformed)?;
    let digits = text.strip_suffix('Z').ok_or(Malformed)?;
    let year_length = match value.tag {
        asn1::UTC_TIME => 2,
        asn1::GENERALIZED_TIME => 4,
        _ => return Err(Malformed),
    };
    if digits.len() != year_length + 10 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return Err(Malformed);
    }
    let number = |from: usize, to: usize| {
        let digits = digits.get(from..to).ok_or(Malformed)?;
        digits.parse::<u16>().map_err(|_| Malformed)
    };
    let year = match number(0, year_length)? {
        // Two digits stand for 1950 to 2049 (RFC 5280).
        year if year_length == 4 => year,
        year @ 50.. => 1900 + year,
        year => 2000 + year,
    };
    let part = |at: usize| number(year_length + at, year_length + at + 2);
    let date = NaiveDate::from_ymd_opt(year.into(), part(0)?.into(), part(2)?.into());
    let days = i64::from(date.ok_or(Malformed)?.to_epoch_days());
    let [hour, minute, second] = [part(4)?, part(6)?, part(8)?].map(i64::from);
    Ok(days * 86_400 + hour * 3600 + minute * 60 + second)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(tag: u8, text: &str) -> Result<i64, Malformed> {
        time(Value {
            tag,
            content: text.as_bytes(),
            encoding: &[],
        })
    }

    #[test]
    fn times_have_years_of_two_or_four_digits() {
        assert_eq!(seconds(asn1::UTC_TIME, "700101000000Z"), Ok(0));
        assert_eq!(seconds(asn1::UTC_TIME, "260228235959Z"), Ok(1_772_323_199));
        assert_eq!(seconds(asn1::UTC_TIME, "500101000000Z"), Ok(-631_152_000));
        assert_eq!(
            seconds(asn1::GENERALIZED_TIME, "20500301000000Z"),
            Ok(2_529_705_600)
        );
        for text in [
            "",
            "7001010000Z",
            "700101000000",
            "701301000000Z",
            "260230000000Z",
            "+00101000000Z",
        ] {
            assert_eq!(seconds(asn1::UTC_TIME, text), Err(Malformed), "{text}");
        }
    }
}
