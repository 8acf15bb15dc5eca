//! Reads the file or the URL that an option names, within limits of time and size.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::tls;
use barnabas_config::ConfigError;
use barnabas_config::sasl::SaslOptions;
use barnabas_config::system_properties::{ALLOWED_URLS, TRUST_STORE};
use barnabas_config::tls::TlsOptions;
use barnabas_os::disk::Disk;
use barnabas_os::{clock, net, tasks};

const BODY_BYTES_MAX: usize = 1 << 20;

/// The limit for connecting, and that for the response, unless the options set them.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) enum Endpoint {
    File(PathBuf),
    Http(Box<HttpEndpoint>),
}

pub(super) struct HttpEndpoint {
    host: String,
    port: u16,
    /// The value of the header `Host`.
    authority: String,
    path_and_query: String,
    tls: Option<Arc<rustls::ClientConfig>>,
    connect_timeout: Duration,
    read_timeout: Duration,
}

/// The body of a POST request, with the header `Authorization`.
pub(super) struct Form {
    pub(super) authorization: String,
    pub(super) body: String,
}

/// Why an endpoint has returned nothing usable.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("{}", tls::failure::describe_outgoing(.0))]
    Io(#[from] io::Error),
    #[error("the server did not respond in time")]
    TimedOut,
    #[error("the server responded with the status {0}")]
    Status(StatusCode),
    #[error("the content is not {0}")]
    Content(&'static str),
}

impl Endpoint {
    /// Reads the option with this name; `None` if it is not set.
    pub(super) fn of(options: &SaslOptions<'_>, name: &str) -> Result<Option<Self>, ConfigError> {
        let Some(url) = options.text(name) else {
            return Ok(None);
        };
        // Kafka allows no URL without this property, since requests can set the options of its
        // clients. Here only the operator's files do.
        let allowed = options.java.system_properties.get(ALLOWED_URLS);
        if allowed.is_some_and(|list| list.split(',').all(|it| it.trim() != url)) {
            return Err(options.error(format_args!(
                "the URL of {name} is not in the system property {ALLOWED_URLS}"
            )));
        }
        if let Some(path) = url.strip_prefix("file:") {
            let path = path.strip_prefix("//").unwrap_or(path).replace("%20", " ");
            return Ok(Some(Self::File(path.into())));
        }
        let invalid = || {
            let why = "must begin with https://, http:// or file:, and contain no password";
            options.error(format_args!("{name} {why}"))
        };
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let authority = uri.authority().filter(|it| !it.as_str().contains('@'));
        let authority = authority.ok_or_else(invalid)?;
        let (tls, default_port) = match uri.scheme_str() {
            Some("https") => (Some(tls_config(options)?), 443),
            Some("http") => (None, 80),
            _ => return Err(invalid()),
        };
        let timeout = |option| {
            let millis = options.get::<Option<i32>>(option)?.filter(|ms| *ms > 0);
            let millis = millis.map(|ms| ms.unsigned_abs().into());
            Ok::<_, ConfigError>(millis.map_or(DEFAULT_TIMEOUT, Duration::from_millis))
        };
        Ok(Some(Self::Http(Box::new(HttpEndpoint {
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(default_port),
            authority: authority.to_string(),
            path_and_query: uri.path_and_query().map_or("/", |it| it.as_str()).into(),
            tls,
            connect_timeout: timeout("sasl.login.connect.timeout.ms")?,
            read_timeout: timeout("sasl.login.read.timeout.ms")?,
        }))))
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }

    /// Returns the contents of the file, or the response to GET, or to POST if there is a form.
    pub(super) async fn read(&self, form: Option<&Form>) -> Result<Bytes, HttpError> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                let read = tasks::spawn_blocking(move || Disk.read(&path)).await;
                Ok(read.map_err(io::Error::other)??.into())
            }
            Self::Http(endpoint) => endpoint.call(form).await,
        }
    }
}

/// Leaves out the query, which may contain a secret.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Http(it) => {
                let scheme = if it.tls.is_some() { "https" } else { "http" };
                let path = it.path_and_query.split('?').next().unwrap_or_default();
                write!(f, "{scheme}://{}{path}", it.authority)
            }
        }
    }
}

impl HttpEndpoint {
    /// The future is boxed, so that only this crate compiles the HTTP client.
    #[inline(never)]
    fn call<'a>(&'a self, form: Option<&'a Form>) -> BoxFuture<'a, Result<Bytes, HttpError>> {
        Box::pin(self.connect_and_exchange(form))
    }

    async fn connect_and_exchange(&self, form: Option<&Form>) -> Result<Bytes, HttpError> {
        let connected = async { Ok(net::connect(&self.host, self.port).await?) };
        let stream = within(self.connect_timeout, connected).await?;
        let response = async {
            let Some(config) = self.tls.clone() else {
                return self.exchange(stream, form).await;
            };
            let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
            let stream = TlsConnector::from(config).connect(name, stream).await?;
            self.exchange(stream, form).await
        };
        within(self.read_timeout, Box::pin(response)).await
    }

    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        form: Option<&Form>,
    ) -> Result<Bytes, HttpError> {
        let request = Request::builder()
            .uri(&self.path_and_query)
            .header(HOST, &self.authority)
            .header(ACCEPT, "application/json")
            .header(USER_AGENT, "barnabas");
        let request = match form {
            None => request.body(Full::<Bytes>::default()),
            Some(form) => request
                .method("POST")
                .header(AUTHORIZATION, &form.authorization)
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(Full::from(form.body.clone())),
        };
        let request = request.map_err(io::Error::other)?;
        let opened = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = opened.map_err(io::Error::other)?;
        let response = async {
            let response = sender.send_request(request).await;
            let response = response.map_err(io::Error::other)?;
            if !response.status().is_success() {
                return Err(HttpError::Status(response.status()));
            }
            let body = Limited::new(response.into_body(), BODY_BYTES_MAX).collect();
            Ok(body.await.map_err(io::Error::other)?.to_bytes())
        };
        // An error of the connection also reaches the response.
        let transfer = async {
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            response = response => response,
            never = transfer => never,
        }
    }
}

async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, HttpError>>,
) -> Result<T, HttpError> {
    tokio::select! {
        biased;
        result = work => result,
        () = clock::sleep(limit) => Err(HttpError::TimedOut),
    }
}

/// As in Kafka, HTTPS has the options `ssl.*` of the JAAS entry, and otherwise the trust store of
/// the system properties or of the system.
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
