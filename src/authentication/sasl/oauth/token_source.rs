//! Obtains the token with which this process logs in: from a file, from an issuer by the grant
//! `client_credentials` (RFC 6749, 4.4), or by making an unsecured one.
//!
//! A token is renewed by the login that finds it old, so no task runs in between.

use std::io;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tokio::sync::Mutex;

use super::endpoint::Endpoint;
use super::http::{HttpError, Request};
use super::jwt::Jwt;
use super::message;
use super::unsecured::UnsecuredIssuer;
use barnabas_base::logging::warn;
use barnabas_config::sasl::SaslOptions;
use barnabas_config::{ConfigError, OptionValues};
use barnabas_os::clock;

const LOGGER: &str = "barnabas::security::sasl::oauth::token_source";

/// The least time from a failed request to the next one. Nodes try to connect far more often.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) struct TokenSource {
    origin: Origin,
    extensions: OptionValues,
}

enum Origin {
    Unsecured(UnsecuredIssuer),
    File(Endpoint),
    Issuer(Issuer),
}

struct Issuer {
    endpoint: Endpoint,
    form: Request,
    /// The share of its lifetime after which a token is renewed.
    renewal_factor: f64,
    /// The lock lets logins at the same time share one request.
    last: Mutex<LastResults>,
}

#[derive(Default)]
struct LastResults {
    token: Option<IssuedToken>,
    /// The error of a request, and the time until which it stands for further ones.
    failure: Option<(String, Instant)>,
}

struct IssuedToken {
    text: String,
    renewal_ms: i64,
    expiry_ms: i64,
}

impl TokenSource {
    /// Returns `None` if the options name no source.
    pub(crate) fn load(options: &SaslOptions<'_>) -> Result<Option<Self>, ConfigError> {
        let handler = options.text("sasl.login.callback.handler.class");
        let has_secured_handler =
            handler.is_some_and(|it| it.ends_with("BearerLoginCallbackHandler"));
        if !has_secured_handler && let Some(issuer) = UnsecuredIssuer::load(options)? {
            return Ok(Some(Self {
                origin: Origin::Unsecured(issuer),
                extensions: options.jaas_with_prefix("unsecuredLoginExtension_"),
            }));
        }
        let origin = match Endpoint::of(options, "sasl.oauthbearer.token.endpoint.url")? {
            None => return Ok(None),
            Some(file) if file.is_file() => Origin::File(file),
            Some(endpoint) => Origin::Issuer(Issuer {
                endpoint,
                form: request_form(options)?,
                renewal_factor: options.get("sasl.login.refresh.window.factor")?,
                last: Mutex::default(),
            }),
        };
        let extensions = options.jaas_with_prefix("extension_");
        Ok(Some(Self { origin, extensions }))
    }

    pub(crate) async fn first_message(&self) -> Result<Vec<u8>, HttpError> {
        let token = match &self.origin {
            Origin::Unsecured(issuer) => issuer.token(clock::wall_ms()),
            Origin::File(file) => file.read_token().await?,
            Origin::Issuer(issuer) => issuer.token().await?,
        };
        Ok(message::encode(token.trim(), &self.extensions))
    }
}

impl Issuer {
    async fn token(&self) -> Result<String, HttpError> {
        let last = &mut *self.last.lock().await;
        let is_fresh = |token: &IssuedToken| clock::wall_ms() < token.renewal_ms;
        let is_paused = last.failure.as_ref().is_some_and(|it| clock::now() < it.1);
        if !is_paused && !last.token.as_ref().is_some_and(is_fresh) {
            match self.request_token().await {
                Ok(new) => {
                    last.failure = None;
                    return Ok(last.token.insert(new).text.clone());
                }
                Err(error) => {
                    if last.token.is_some() && last.failure.is_none() {
                        warn!(from = %self.endpoint, %error, "the token of this process cannot be renewed");
                    }
                    last.failure = Some((error.to_string(), clock::now() + RETRY_DELAY));
                }
            }
        }
        match (&last.token, &last.failure) {
            (Some(old), Some((error, _))) if old.expiry_ms <= clock::wall_ms() => Err(error),
            (Some(token), _) => Ok(token.text.clone()),
            (None, Some((error, _))) => Err(error),
            (None, None) => unreachable!("a request has succeeded or failed"),
        }
        .map_err(|error| io::Error::other(error.clone()).into())
    }

    async fn request_token(&self) -> Result<IssuedToken, HttpError> {
        let body = self.endpoint.read(&self.form).await?.body;
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        let mut fields = ["access_token", "id_token"].into_iter();
        let text = fields.find_map(|name| json.get(name)?.as_str().filter(|it| !it.is_empty()));
        let expiry_ms = text.and_then(|text| {
            Jwt::parse(text)?
                .claims()
                .ok()?
                .required_time_ms("exp")
                .ok()
        });
        let expected = "a response with a JSON Web Token that has the claim exp";
        let (text, expiry_ms) = text.zip(expiry_ms).ok_or(HttpError::Content(expected))?;
        let now_ms = clock::wall_ms();
        #[expect(clippy::cast_possible_truncation, reason = "a share of an i64")]
        let usable_ms = ((expiry_ms - now_ms) as f64 * self.renewal_factor.clamp(0.5, 1.0)) as i64;
        Ok(IssuedToken {
            text: text.to_owned(),
            renewal_ms: now_ms.saturating_add(usable_ms),
            expiry_ms,
        })
    }
}

/// An option takes precedence over the option of the JAAS entry that it has replaced (KIP-1139).
fn request_form(options: &SaslOptions<'_>) -> Result<Request, ConfigError> {
    let value = |option: &str, in_jaas: &str| {
        let found = options.text(&format!("sasl.oauthbearer.{option}"));
        found.or_else(|| options.jaas(in_jaas).map(str::trim))
    };
    let id = value("client.credentials.client.id", "clientId");
    let secret = value("client.credentials.client.secret", "clientSecret");
    let (id, secret) = id.zip(secret).ok_or_else(|| {
        options.error("a request for a token needs clientId and clientSecret in the JAAS entry")
    })?;
    let is_encoded = options.text("sasl.oauthbearer.header.urlencode");
    let credentials = match is_encoded.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        true => format!("{}:{}", url_encode(id), url_encode(secret)),
        false => format!("{id}:{secret}"),
    };
    let scope = value("scope", "scope").map(|scope| format!("&scope={}", url_encode(scope)));
    Ok(Request {
        authorization: Some(format!("Basic {}", STANDARD.encode(credentials))),
        form: Some(format!(
            "grant_type=client_credentials{}",
            scope.unwrap_or_default()
        )),
    })
}

fn url_encode(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b' ' => "+".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b".-*_".contains(&byte) => char::from(byte).into(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}
