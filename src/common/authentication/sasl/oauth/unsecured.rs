//! Kafka's tokens without a signature, which are for tests: every client can make one for any name.
//! The options are those of the JAAS entry that begin with `unsecured`.

use base64::Engine;
use serde_json::{Map, Value};

use super::jwt::{BASE64, Claims, InvalidToken, Jwt};
use barnabas_config::ConfigError;
use barnabas_config::sasl::SaslOptions;

/// The rules of `OAuthBearerUnsecuredValidatorCallbackHandler`.
pub(super) struct UnsecuredTokens {
    pub(super) subject_claim: String,
    scope_claim: String,
    required_scopes: Vec<String>,
    skew_ms: i64,
}

impl UnsecuredTokens {
    pub(super) fn load(options: &SaslOptions<'_>) -> Result<Self, ConfigError> {
        let text = |name: &str, default: &str| {
            let value = options
                .jaas(&format!("unsecuredValidator{name}"))
                .map(str::trim);
            value
                .filter(|it| !it.is_empty())
                .unwrap_or(default)
                .to_owned()
        };
        let scopes = text("RequiredScope", "");
        Ok(Self {
            subject_claim: text("PrincipalClaimName", "sub"),
            scope_claim: text("ScopeClaimName", "scope"),
            required_scopes: scopes.split_whitespace().map(str::to_owned).collect(),
            skew_ms: number(options, "unsecuredValidatorAllowableClockSkewMs", 0)?.into(),
        })
    }

    /// Checks that the token is an unsecured one: it has the algorithm `none` and no signature.
    pub(super) fn verify(jwt: &Jwt<'_>) -> Result<(), InvalidToken> {
        if jwt.header.alg.as_deref() == Some("none") && jwt.signature.is_empty() {
            Ok(())
        } else {
            Err(InvalidToken::UnexpectedSignature)
        }
    }

    /// Returns the name of the user, and the time at which its session ends.
    pub(super) fn check<'a>(
        &self,
        claims: &'a Claims,
        now_ms: i64,
    ) -> Result<(&'a str, i64), InvalidToken> {
        let name = claims.subject(&self.subject_claim)?;
        let issued = claims.time_ms("iat")?;
        if issued > Some(now_ms + self.skew_ms) {
            return Err(InvalidToken::NotYetValid);
        }
        let valid_until_ms = claims.valid_until_ms(now_ms, self.skew_ms)?;
        if issued >= claims.time_ms("exp")? {
            return Err(InvalidToken::Expired);
        }
        let scopes = claims.texts(&self.scope_claim);
        let has = |required: &String| scopes.iter().any(|it| it.trim() == required);
        if !self.required_scopes.iter().all(has) {
            let required = self.required_scopes.join(", ");
            return Err(InvalidToken::Scope(format!("[{required}]")));
        }
        Ok((name, valid_until_ms))
    }
}

/// Makes tokens like `OAuthBearerUnsecuredLoginCallbackHandler`.
pub(super) struct UnsecuredIssuer {
    claims: Map<String, Value>,
    lifetime_seconds: u32,
}

impl UnsecuredIssuer {
    /// Returns `None` if the options set no claim.
    pub(super) fn load(options: &SaslOptions<'_>) -> Result<Option<Self>, ConfigError> {
        let of_kind = |kind: &str| options.jaas_with_prefix(&format!("unsecuredLogin{kind}Claim_"));
        let mut claims = Map::new();
        for (name, text) in of_kind("String") {
            claims.insert(name, text.into());
        }
        for (name, text) in of_kind("Number") {
            let value = text.trim().parse::<f64>().map_err(|_| {
                options.error(format_args!(
                    "unsecuredLoginNumberClaim_{name} is no number"
                ))
            })?;
            claims.insert(name, value.into());
        }
        for (name, text) in of_kind("List") {
            // The first character separates the items.
            let items = text.chars().next().map(|it| text.split(it).skip(1));
            claims.insert(name, items.into_iter().flatten().collect());
        }
        let lifetime_seconds = number(options, "unsecuredLoginLifetimeSeconds", 3600)?;
        Ok((!claims.is_empty()).then_some(Self {
            claims,
            lifetime_seconds,
        }))
    }

    pub(super) fn token(&self, now_ms: i64) -> String {
        let mut claims = self.claims.clone();
        let now = now_ms as f64 / 1000.0;
        claims.insert("iat".to_owned(), now.floor().into());
        claims.insert(
            "exp".to_owned(),
            (now + f64::from(self.lifetime_seconds)).into(),
        );
        let claims = BASE64.encode(Value::Object(claims).to_string());
        format!("{}.{claims}.", BASE64.encode(r#"{"alg":"none"}"#))
    }
}

fn number(options: &SaslOptions<'_>, name: &str, default: u32) -> Result<u32, ConfigError> {
    let parsed = options
        .jaas(name)
        .map_or(Ok(default), |it| it.trim().parse());
    parsed.map_err(|_| options.error(format_args!("{name} must be a whole number of 0 or more")))
}
