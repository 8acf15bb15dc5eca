//! The rules for signed tokens, which are those of Kafka's `BrokerJwtValidator`.

use std::sync::Arc;

use super::endpoint::Endpoint;
use super::jwt::{Claims, InvalidToken, Jwt};
use super::key_source::KeySource;
use super::keys::Algorithm;
use barnabas_base::logging::warn;
use barnabas_config::ConfigError;
use barnabas_config::sasl::SaslOptions;

const LOGGER: &str = "barnabas::security::sasl::oauth::signed";

pub(super) struct SignedTokens {
    pub(super) keys: Arc<KeySource>,
    pub(super) subject_claim: String,
    issuer: Option<String>,
    /// `None` if the operator allows any audience.
    audiences: Option<Vec<String>>,
    skew_ms: i64,
}

impl SignedTokens {
    pub(super) fn load(keys: Endpoint, options: &SaslOptions<'_>) -> Result<Self, ConfigError> {
        let audiences: Option<Vec<String>> = options.get("sasl.oauthbearer.expected.audience")?;
        let audiences = audiences.unwrap_or_default();
        let is_unverified = audiences.is_empty() && allows_unverified(options, "audience")?;
        let issuer: Option<String> = options.get("sasl.oauthbearer.expected.issuer")?;
        if issuer.is_none() && !allows_unverified(options, "issuer")? {
            warn!(
                "OAUTHBEARER accepts tokens of any issuer that has the keys: set \
                 sasl.oauthbearer.expected.issuer, without which Kafka 4.4 does not start"
            );
        }
        let skew_seconds: i32 = options.get("sasl.oauthbearer.clock.skew.seconds")?;
        Ok(Self {
            keys: Arc::new(KeySource::new(keys, options)?),
            subject_claim: options.get("sasl.oauthbearer.sub.claim.name")?,
            issuer,
            audiences: (!is_unverified).then_some(audiences),
            skew_ms: i64::from(skew_seconds.max(0)) * 1000,
        })
    }

    /// Verifies the signature of a token. If no key fits, it may fetch the issuer's keys again.
    pub(super) async fn verify(&self, jwt: &Jwt<'_>) -> Result<(), InvalidToken> {
        let algorithm = jwt.header.alg.as_ref().and_then(|name| name.parse().ok());
        let algorithm: Algorithm = algorithm.ok_or(InvalidToken::Algorithm)?;
        if jwt.header.crit.is_some() {
            return Err(InvalidToken::CriticalHeader);
        }
        let keys = self.keys.current().await.ok_or(InvalidToken::NoKeys)?;
        let Err(invalid) = keys.verify(jwt, algorithm) else {
            return Ok(());
        };
        // The issuer may have begun to sign with a new key, so the keys are fetched again. A new
        // key rarely has the id of an old one, so a wrong signature under a known id causes that
        // only if the last fetch is not recent.
        let id = jwt.header.kid.as_deref();
        if invalid == InvalidToken::Signature && id.is_some() && self.keys.is_recent() {
            return Err(invalid);
        }
        let keys = self.keys.refreshed_for(id.unwrap_or_default()).await;
        keys.ok_or(invalid)?.verify(jwt, algorithm)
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
        if let Some(audiences) = &self.audiences {
            // A token that names an audience is for others, unless that audience is expected.
            let is_expected = |name: &&str| audiences.iter().any(|it| it == name);
            let is_for_anyone = audiences.is_empty() && claims.get("aud").is_none();
            if !is_for_anyone && !claims.texts("aud").iter().any(is_expected) {
                return Err(InvalidToken::Audience);
            }
        }
        Ok((claims.subject(&self.subject_claim)?.trim(), valid_until_ms))
    }
}

/// Whether the operator has allowed any value for a claim that has no expected one. Kafka 4.4
/// refuses to start without either setting. Here only an explicit `false` is an error, so that
/// configuration files of Kafka 4.1 stay valid.
fn allows_unverified(options: &SaslOptions<'_>, claim: &str) -> Result<bool, ConfigError> {
    let option = format!("sasl.oauthbearer.allow.unverified.{claim}");
    let is_allowed: bool = options.get(&option)?;
    if !is_allowed && options.text(&option).is_some() {
        return Err(options.error(format_args!(
            "{option}=false needs sasl.oauthbearer.expected.{claim}"
        )));
    }
    Ok(is_allowed)
}
