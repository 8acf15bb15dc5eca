//! The rules for signed tokens, which are those of Kafka's `BrokerJwtValidator`.

use std::sync::Arc;

use jsonwebtoken::Algorithm;

use super::endpoint::Endpoint;
use super::jwt::{Claims, InvalidToken, Jwt};
use super::key_source::KeySource;
use super::keys::KeySet;
use crate::config::ConfigError;
use crate::config::sasl::SaslOptions;

pub(super) struct SignedTokens {
    pub(super) keys: Arc<KeySource>,
    pub(super) subject_claim: String,
    issuer: Option<String>,
    audiences: Vec<String>,
    skew_ms: i64,
}

impl SignedTokens {
    pub(super) fn load(keys: Endpoint, options: &SaslOptions<'_>) -> Result<Self, ConfigError> {
        let audiences: Option<Vec<String>> = options.get("sasl.oauthbearer.expected.audience")?;
        let skew_seconds: i32 = options.get("sasl.oauthbearer.clock.skew.seconds")?;
        Ok(Self {
            keys: Arc::new(KeySource::new(keys, options)?),
            subject_claim: options.get("sasl.oauthbearer.sub.claim.name")?,
            issuer: options.get("sasl.oauthbearer.expected.issuer")?,
            audiences: audiences.unwrap_or_default(),
            skew_ms: i64::from(skew_seconds.max(0)) * 1000,
        })
    }

    pub(super) async fn verify(&self, jwt: &Jwt<'_>) -> Result<(), InvalidToken> {
        let algorithm = jwt.header.alg.as_ref().and_then(|name| name.parse().ok());
        let algorithm: Algorithm = algorithm.ok_or(InvalidToken::Algorithm)?;
        if jwt.header.crit.is_some() {
            return Err(InvalidToken::CriticalHeader);
        }
        let verify =
            |keys: Option<Arc<KeySet>>| keys.ok_or(InvalidToken::NoKeys)?.verify(jwt, algorithm);
        if verify(self.keys.current().await).is_err() {
            // The issuer may have begun to sign with a new key.
            verify(self.keys.refreshed().await)?;
        }
        Ok(())
    }

    /// Returns the name of the user, and the time at which its session ends.
    pub(super) fn check<'a>(
        &self,
        claims: &'a Claims,
        now_ms: i64,
    ) -> Result<(&'a str, i64), InvalidToken> {
        let valid_until_ms = claims.valid_until_ms(now_ms, self.skew_ms)?;
        claims.required_time_ms("iat")?;
        if claims.time_ms("nbf")? > Some(now_ms + self.skew_ms) {
            return Err(InvalidToken::NotYetValid);
        }
        let issuer = claims.get("iss").and_then(|it| it.as_str());
        if self.issuer.is_some() && self.issuer.as_deref() != issuer {
            return Err(InvalidToken::Issuer);
        }
        // A token that names an audience is for others, unless that audience is expected.
        let is_expected = |name: &&str| self.audiences.iter().any(|it| it == name);
        let is_for_anyone = self.audiences.is_empty() && claims.get("aud").is_none();
        if !is_for_anyone && !claims.texts("aud").iter().any(is_expected) {
            return Err(InvalidToken::Audience);
        }
        Ok((claims.subject(&self.subject_claim)?.trim(), valid_until_ms))
    }
}
