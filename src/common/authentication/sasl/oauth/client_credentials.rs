//! Requests a token with the grant `client_credentials` (RFC 6749, 4.4).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::endpoint::Endpoint;
use super::http::{HttpError, Request};
use super::jwt::Jwt;
use barnabas_config::ConfigError;
use barnabas_config::sasl::SaslOptions;

pub(super) struct ClientCredentials {
    pub(super) endpoint: Endpoint,
    form: Request,
}

impl ClientCredentials {
    pub(super) fn load(endpoint: Endpoint, options: &SaslOptions<'_>) -> Result<Self, ConfigError> {
        let form = request_form(options)?;
        Ok(Self { endpoint, form })
    }

    /// Returns a token and its expiry, in milliseconds since 1970.
    pub(super) async fn request_token(&self) -> Result<(String, i64), HttpError> {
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
        Ok((text.to_owned(), expiry_ms))
    }
}

/// Builds the request for a token. An option takes precedence over the option of the JAAS entry
/// that it has replaced (KIP-1139).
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
    let is_encoded = is_encoded.is_some_and(|it| it.eq_ignore_ascii_case("true"));
    let credentials = if is_encoded {
        format!("{}:{}", url_encode(id), url_encode(secret))
    } else {
        format!("{id}:{secret}")
    };
    let scope = value("scope", "scope").map(|scope| {
        if is_encoded {
            format!("&scope={}", url_encode(scope))
        } else {
            // As in Kafka, further fields can follow the scope, such as the `audience` of Auth0.
            format!("&scope={}", scope.replace(' ', "+"))
        }
    });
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
