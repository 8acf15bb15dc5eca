//! HTTP requests to the issuer of OAuth tokens, within limits of time and size.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use reqwest::header::{ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Client, ClientBuilder, Proxy, Response, StatusCode, Url};
use serde_json::Value;

use super::proxies::Proxies;
use crate::tls;
use barnabas_config::ConfigError;
use barnabas_config::sasl::SaslOptions;
use barnabas_config::system_properties::TRUST_STORE;
use barnabas_config::tls::TlsOptions;

const BODY_BYTES_MAX: usize = 1 << 20;
const REDIRECTS_MAX: usize = 10;

/// The limit for connecting, and that for the response, unless the options set them.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after the status 429 without a number of seconds, and the longest pause.
const DEFAULT_PAUSE: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(300);

pub(super) struct HttpEndpoint {
    url: Url,
    /// The proxy for that URL, which messages name.
    proxy: Option<Url>,
    client: Client,
    /// Sends the requests with credentials, and follows no redirect to another server.
    confined_client: Client,
}

#[derive(Default)]
pub(super) struct Request {
    /// The value of the header `Authorization`.
    pub(super) authorization: Option<String>,
    /// The body of a POST request; `None` for GET.
    pub(super) form: Option<String>,
}

pub(super) struct Document {
    pub(super) body: Bytes,
    /// How long the server allows the body to be cached.
    pub(super) max_age: Option<Duration>,
}

/// Why an endpoint has returned nothing usable.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error(transparent)]
    File(#[from] io::Error),
    #[error("{}", describe(.0))]
    Transfer(#[from] reqwest::Error),
    #[error("the server responded with the status {status}{explanation}")]
    Status {
        status: StatusCode,
        /// The server's own words, each part after a colon.
        explanation: String,
        retry_after: Option<Duration>,
    },
    #[error("the content is not {0}")]
    Content(&'static str),
}

impl HttpError {
    /// Whether the same request may succeed soon.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Transfer(error) => {
                !error.is_redirect() && !causes(error).any(|it| it.is::<rustls::Error>())
            }
            Self::Status { status, .. } => matches!(status.as_u16(), 408 | 429 | 500 | 502..),
            Self::File(_) | Self::Content(_) => false,
        }
    }

    /// The time for which the server wants no further request.
    pub(super) fn requested_pause(&self) -> Duration {
        let Self::Status {
            status,
            retry_after,
            ..
        } = self
        else {
            return Duration::ZERO;
        };
        let default = (*status == StatusCode::TOO_MANY_REQUESTS).then_some(DEFAULT_PAUSE);
        retry_after.or(default).unwrap_or_default().min(PAUSE_MAX)
    }
}

impl HttpEndpoint {
    /// `url` is the value of the option `name`.
    pub(super) fn new(
        options: &SaslOptions<'_>,
        name: &str,
        url: &str,
    ) -> Result<Self, ConfigError> {
        let is_valid =
            |it: &Url| ["http", "https"].contains(&it.scheme()) && !it.authority().contains('@');
        let url = Url::parse(url).ok().filter(is_valid).ok_or_else(|| {
            let why = "must begin with https://, http:// or file:, and contain no password";
            options.error(format_args!("{name} {why}"))
        })?;
        let tls = match url.scheme() {
            "https" => tls_config(options)?,
            _ => tls::client_config_without_trust(),
        };
        let proxies = Proxies::read(&options.java.system_properties, url.scheme());
        let client = |has_credentials| {
            let proxies = proxies.clone();
            let builder = client_builder(options, &tls)?
                .proxy(Proxy::custom(move |url| proxies.for_host(url.host_str()?)))
                .redirect(Policy::custom(move |it| redirect(it, has_credentials)));
            builder.build().map_err(|why| options.error(describe(&why)))
        };
        Ok(Self {
            proxy: url.host_str().and_then(|host| proxies.for_host(host)),
            url,
            client: client(false)?,
            confined_client: client(true)?,
        })
    }

    /// Sends the request and reads its response. The future is boxed, so that only this crate
    /// compiles the HTTP client.
    pub(super) fn call<'a>(
        &'a self,
        request: &'a Request,
    ) -> BoxFuture<'a, Result<Document, HttpError>> {
        Box::pin(async { read_response(self.send(request).await?).await })
    }

    async fn send(&self, request: &Request) -> reqwest::Result<Response> {
        let client = match request.authorization {
            Some(_) => &self.confined_client,
            None => &self.client,
        };
        let mut builder = match &request.form {
            None => client
                .get(self.url.clone())
                .header(ACCEPT, "application/json, application/jwk-set+json, */*"),
            Some(form) => client
                .post(self.url.clone())
                .header(ACCEPT, "application/json")
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(form.clone()),
        };
        if let Some(authorization) = &request.authorization {
            builder = builder.header(AUTHORIZATION, authorization);
        }
        builder.send().await.map_err(reqwest::Error::without_url)
    }
}

/// Leaves out the query, which may contain a secret.
impl fmt::Display for HttpEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = &self.url;
        write!(f, "{}://{}{}", url.scheme(), url.authority(), url.path())?;
        match &self.proxy {
            Some(proxy) => write!(f, " through the proxy {}", proxy.authority()),
            None => Ok(()),
        }
    }
}

/// The common settings of both HTTP clients. The connect timeout is divided among the addresses of
/// a host, so that one that does not respond leaves time for the next. Environment variables such
/// as `https_proxy` are ignored, as in Java.
fn client_builder(
    options: &SaslOptions<'_>,
    tls: &rustls::ClientConfig,
) -> Result<ClientBuilder, ConfigError> {
    let timeout = |option| {
        let millis = options.get::<Option<i32>>(option)?.filter(|ms| *ms > 0);
        let millis = millis.map(|ms| ms.unsigned_abs().into());
        Ok::<_, ConfigError>(millis.map_or(DEFAULT_TIMEOUT, Duration::from_millis))
    };
    let connect_timeout = timeout("sasl.login.connect.timeout.ms")?;
    Ok(Client::builder()
        .tls_backend_preconfigured(tls.clone())
        .no_proxy()
        .user_agent("barnabas")
        .referer(false)
        .pool_max_idle_per_host(0)
        .connect_timeout(connect_timeout)
        .timeout(connect_timeout + timeout("sasl.login.read.timeout.ms")?))
}

/// Decides whether to follow a redirect. As in Java, it must not change between HTTP and HTTPS.
/// Credentials never go to another origin.
fn redirect(attempt: Attempt<'_>, has_credentials: bool) -> Action {
    let previous = attempt.previous();
    let next = attempt.url();
    if previous.len() > REDIRECTS_MAX {
        attempt.error("the server redirects too often")
    } else if previous.iter().any(|it| it.scheme() != next.scheme()) {
        attempt.error("the server redirects to another protocol; configure the final URL")
    } else if has_credentials && previous.iter().any(|it| it.origin() != next.origin()) {
        attempt.error("the server redirects credentials to another server; configure the final URL")
    } else {
        attempt.follow()
    }
}

async fn read_response(mut response: Response) -> Result<Document, HttpError> {
    let body = read_body(&mut response).await;
    let header = |name| response.headers().get(name)?.to_str().ok();
    let seconds = |text: &str| text.parse().ok().map(Duration::from_secs);
    if !response.status().is_success() {
        return Err(HttpError::Status {
            status: response.status(),
            explanation: explanation(&body.unwrap_or_default()),
            retry_after: header(RETRY_AFTER).and_then(seconds),
        });
    }
    Ok(Document {
        body: body?,
        max_age: header(CACHE_CONTROL).and_then(max_age),
    })
}

/// Parses `max-age` in a `Cache-Control` header. Directives ignore case, and their values may have
/// quotes (RFC 9111, section 5.2).
fn max_age(cache_control: &str) -> Option<Duration> {
    let mut directives = cache_control.split(',').filter_map(|it| it.split_once('='));
    let (_, value) = directives.find(|(name, _)| name.trim().eq_ignore_ascii_case("max-age"))?;
    let seconds = value.trim().trim_matches('"').parse().ok()?;
    Some(Duration::from_secs(seconds))
}

async fn read_body(response: &mut Response) -> Result<Bytes, HttpError> {
    let mut body = Vec::new();
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(reqwest::Error::without_url)?
    {
        if body.len() + chunk.len() > BODY_BYTES_MAX {
            return Err(HttpError::Content("within the limit of 1 MiB"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.into())
}

/// Extracts the error fields of RFC 6749 and of Okta from a response. The rest of the body is left
/// out, because it could quote the request with its credentials.
fn explanation(body: &[u8]) -> String {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let fields = ["error", "error_description", "errorCode", "errorSummary"];
    let texts = fields.iter().filter_map(|name| json[name].as_str());
    texts
        .map(|it| format!(": {it:.300}").replace(char::is_control, " "))
        .collect()
}

/// The innermost cause, since the outer ones only name the layers of the client.
fn describe(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "the server did not respond in time".to_owned();
    }
    match causes(error)
        .filter_map(|it| it.downcast_ref::<io::Error>())
        .last()
    {
        Some(cause) => tls::failure::describe_outgoing(cause),
        None => causes(error).last().unwrap_or(error).to_string(),
    }
}

/// An error and all its causes, the outermost first.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    // The source of an `io::Error` skips the error that it wraps.
    std::iter::successors(Some(error), |&it| match it.downcast_ref::<io::Error>() {
        Some(wrapper) => wrapper.get_ref().map(|inner| inner as _),
        None => it.source(),
    })
}

/// The TLS settings for HTTPS. As in Kafka, they come from the `ssl.*` options of the JAAS entry.
/// If that has no trust store, the one in the system properties is used, or else the system's.
fn tls_config(options: &SaslOptions<'_>) -> Result<Arc<rustls::ClientConfig>, ConfigError> {
    let mut given = options.jaas_with_prefix("");
    if !given.keys().any(|name| name.starts_with("ssl.truststore.")) {
        for (property, option) in TRUST_STORE {
            let value = options.java.system_properties.get(property);
            given.extend(value.map(|value| (option.to_owned(), value.clone())));
        }
    }
    let config = tls::client_config(&TlsOptions::of_client(&given)?);
    config.map_err(|why| options.error(format_args!("HTTPS cannot be used: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_config::sasl::JavaEnvironment;
    use barnabas_os::net::{self, SocketOptions};

    #[test]
    fn the_maximum_age_is_found_among_other_directives() {
        for (header, seconds) in [
            ("public, max-age=19302, must-revalidate", Some(19302)),
            ("s-maxage=5,Max-Age=\"600\"", Some(600)),
            ("no-cache", None),
            ("max-age=-1", None),
        ] {
            assert_eq!(max_age(header), seconds.map(Duration::from_secs));
        }
    }

    #[tokio::test]
    async fn an_address_that_drops_packets_leaves_time_for_the_next() {
        let sockets = SocketOptions {
            backlog: 0,
            ..SocketOptions::default()
        };
        let listen = || net::listen(([127, 0, 0, 1], 0).into(), sockets).unwrap();
        let silent = listen();
        let working = listen();
        // The first of many addresses has a short share of a long time.
        let mut addresses = [working.local_addr().unwrap(); 200];
        addresses[0] = silent.local_addr().unwrap();
        let _fills_backlog = net::connect("127.0.0.1", addresses[0].port())
            .await
            .unwrap();
        let given = [
            ("sasl.mechanism", "OAUTHBEARER"),
            ("sasl.login.connect.timeout.ms", "60000"),
        ];
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let java = JavaEnvironment::default();
        let options = SaslOptions::of_client(&given.into(), &java).unwrap();
        let builder = client_builder(&options, &tls::client_config_without_trust()).unwrap();
        let client = builder
            .resolve_to_addrs("localhost", &addresses)
            .build()
            .unwrap();
        tokio::select! {
            biased;
            accepted = working.accept() => drop(accepted.unwrap()),
            ended = client.get("http://localhost/").send() => panic!("{ended:?}"),
        }
    }
}
