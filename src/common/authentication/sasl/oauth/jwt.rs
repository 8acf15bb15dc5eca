//! The parts and the claims of a JSON Web Token (RFC 7519). Nothing here checks a signature.

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

/// The longest token. Tokens must also fit into the headers of HTTP, whose limits are lower.
const TOKEN_BYTES_MAX: usize = 128 << 10;

/// Base64 for URLs. Some issuers add padding, which Java accepts.
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::URL_SAFE,
    GeneralPurposeConfig::new()
        .with_encode_padding(false)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Why a token is invalid, for the log. No text contains a part of the token.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidToken {
    #[error("the token is not a JSON Web Token of at most 128 KiB")]
    Malformed,
    #[error("the token has no signature, or one of an unsupported algorithm")]
    Algorithm,
    #[error("the token is signed, but sasl.oauthbearer.jwks.endpoint.url is not in use")]
    UnexpectedSignature,
    #[error("the token has critical headers, which are not supported")]
    CriticalHeader,
    #[error("the keys of sasl.oauthbearer.jwks.endpoint.url could not be read yet")]
    NoKeys,
    #[error("no key of the issuer has the id and the algorithm of the token")]
    UnknownKey,
    #[error("the signature of the token is wrong")]
    Signature,
    #[error("the claim {0} of the token is missing or invalid")]
    Claim(String),
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet")]
    NotYetValid,
    #[error("the issuer of the token is not sasl.oauthbearer.expected.issuer")]
    Issuer,
    #[error("the audience of the token is not in sasl.oauthbearer.expected.audience")]
    Audience,
    /// The required scopes, as Java prints a list.
    #[error("the token lacks one of the scopes {0}")]
    Scope(String),
}

/// A token whose claims are not parsed yet. Parsed claims take many times the memory of their text,
/// so they must not be held while a login waits for keys.
pub(super) struct Jwt<'a> {
    pub(super) header: Header,
    /// The text that the signature covers.
    pub(super) signed: &'a str,
    pub(super) signature: &'a str,
    encoded_claims: &'a str,
}

#[derive(Deserialize)]
pub(super) struct Header {
    pub(super) alg: Option<String>,
    pub(super) kid: Option<String>,
    pub(super) crit: Option<IgnoredAny>,
}

pub(super) struct Claims(Map<String, Value>);

impl<'a> Jwt<'a> {
    pub(super) fn parse(token: &'a str) -> Option<Self> {
        let token = Some(token).filter(|it| it.len() <= TOKEN_BYTES_MAX)?;
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, encoded_claims) = signed.split_once('.')?;
        Some(Self {
            header: serde_json::from_slice(&BASE64.decode(header).ok()?).ok()?,
            signed,
            signature,
            encoded_claims,
        })
    }

    pub(super) fn claims(&self) -> Result<Claims, InvalidToken> {
        let json = BASE64.decode(self.encoded_claims).unwrap_or_default();
        let claims = serde_json::from_slice(&json).map(Claims);
        claims.map_err(|_| InvalidToken::Malformed)
    }
}

impl Claims {
    pub(super) fn get(&self, claim: &str) -> Option<&Value> {
        self.0.get(claim)
    }

    /// The name of the user, from a claim that must be text and not blank.
    pub(super) fn subject(&self, claim: &str) -> Result<&str, InvalidToken> {
        let name = self.get(claim).and_then(Value::as_str);
        let name = name.filter(|name| !name.trim().is_empty());
        name.ok_or_else(|| InvalidToken::Claim(claim.to_owned()))
    }

    /// The texts of a claim that is one text or a list of them.
    pub(super) fn texts(&self, claim: &str) -> Vec<&str> {
        match self.get(claim) {
            Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).collect(),
            single => single.and_then(Value::as_str).into_iter().collect(),
        }
    }

    /// A claim with a time, in milliseconds since 1970.
    pub(super) fn time_ms(&self, claim: &str) -> Result<Option<i64>, InvalidToken> {
        let Some(value) = self.get(claim).filter(|it| !it.is_null()) else {
            return Ok(None);
        };
        let seconds = value.as_f64().filter(|seconds| *seconds >= 0.0);
        let seconds = seconds.ok_or_else(|| InvalidToken::Claim(claim.to_owned()))?;
        #[expect(clippy::cast_possible_truncation, reason = "the conversion saturates")]
        Ok(Some((seconds * 1000.0) as i64))
    }

    pub(super) fn required_time_ms(&self, claim: &str) -> Result<i64, InvalidToken> {
        self.time_ms(claim)?
            .ok_or_else(|| InvalidToken::Claim(claim.to_owned()))
    }

    /// The time at which a session with this token ends, normally its expiry. If the token has
    /// expired but is within the allowed clock skew, the session lasts until the skew is used up.
    /// Kafka accepts such a token and closes the connection at the next request.
    pub(super) fn valid_until_ms(&self, now_ms: i64, skew_ms: i64) -> Result<i64, InvalidToken> {
        let expiry = self.required_time_ms("exp")?;
        let mut ends = [expiry, expiry.saturating_add(skew_ms)].into_iter();
        ends.find(|end| *end > now_ms).ok_or(InvalidToken::Expired)
    }
}
