//! The connections of `object_store`, with the HTTP client and the authorities that the node has
//! anyway. They use no proxy and follow no redirect, so keys go only to the configured server.

use std::io::{self, ErrorKind};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::{Method, StatusCode};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use reqwest::redirect::Policy;

use super::interface::{COMPLETION_TIMEOUT, Pace};
use barnabas_authentication::tls;
use barnabas_config::OptionValues;
use barnabas_config::tls::TlsOptions;
use barnabas_os::clock;

/// Short outages and throttling are bridged here. After longer ones, a job starts again.
pub(super) const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(50),
        max_backoff: Duration::from_secs(2),
        base: 2.0,
    },
    max_retries: 4,
    retry_timeout: Duration::from_secs(45),
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a server may be silent, beyond the time for sending the body of the request.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The upload rate from which the time allowed for sending a body is computed.
const SLOWEST_BYTES_PER_SECOND: u64 = 200 << 10;
/// A server hashes and writes this much in under a millisecond.
const PACED_PIECE_BYTES: usize = 64 << 10;
/// Cloudflare R2 and Google Cloud Storage accept one write per second to a key.
const THROTTLING_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(super) struct Connections(reqwest::Client);

impl Connections {
    /// Reads the authorities of the system, which may be missing unless the server `needs_tls`.
    pub(super) fn new(needs_tls: bool) -> Result<Self, String> {
        let options = TlsOptions::of_client(&OptionValues::new()).map_err(|why| why.message)?;
        let tls = match tls::client_config(&options) {
            Ok(tls) => tls,
            Err(why) if needs_tls => return Err(format!("HTTPS cannot be used: {why}")),
            Err(_) => tls::client_config_without_trust(),
        };
        Self::with_tls(&tls)
    }

    /// Also trusts the authorities in a PEM file.
    pub(super) fn trusting(ca_file: &str) -> Result<Self, String> {
        let given = OptionValues::from([
            ("ssl.truststore.type".to_owned(), "PEM".to_owned()),
            ("ssl.truststore.location".to_owned(), ca_file.to_owned()),
        ]);
        let options = TlsOptions::of_client(&given).map_err(|why| why.message)?;
        let tls = tls::client_config_with_system_trust(&options).map_err(|why| why.to_string())?;
        Self::with_tls(&tls)
    }

    fn with_tls(tls: &rustls::ClientConfig) -> Result<Self, String> {
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(tls.clone())
            .no_proxy()
            .redirect(Policy::none())
            .user_agent("barnabas")
            .connect_timeout(CONNECT_TIMEOUT)
            // Servers close idle connections after 20 s or more.
            .pool_idle_timeout(Duration::from_secs(15));
        client.build().map(Self).map_err(|why| why.to_string())
    }
}

impl HttpConnector for Connections {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Connections {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let sending_time = Duration::from_secs(body.len() as u64 / SLOWEST_BYTES_PER_SECOND);
        let is_completion = head.method == Method::POST
            && head.uri.query().is_some_and(|it| it.contains("uploadId="));
        let limit = if is_completion {
            COMPLETION_TIMEOUT
        } else {
            SILENCE_TIMEOUT
        };
        let body = match head.extensions.get::<Pace>() {
            Some(pace) => paced_body(body, pace.clone()),
            None => body.into(),
        };
        let request = self
            .0
            .request(head.method, head.uri.to_string())
            .headers(head.headers)
            .body(body);
        let response = within(limit + sending_time, request.send()).await?;
        // The crate repeats the request, but its own pauses can add up to less than a second.
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            clock::sleep(THROTTLING_PAUSE).await;
        }
        // A slow response goes on for as long as its bytes arrive.
        let next_frame = move |mut body: reqwest::Body| async move {
            let frame = within(limit, async { body.frame().await.transpose() }).await?;
            Ok(frame.map(|it| (it, body)))
        };
        let frames = |body| StreamBody::new(stream::try_unfold(body, next_frame));
        Ok(hyper::Response::from(response).map(|body| HttpResponseBody::new(frames(body))))
    }
}

/// The request has its `Content-Length`, so the server gets the same bytes as without a pace.
fn paced_body(body: Bytes, pace: Pace) -> reqwest::Body {
    let pieces = stream::iter((0..body.len()).step_by(PACED_PIECE_BYTES)).then(move |start| {
        let piece = body.slice(start..body.len().min(start + PACED_PIECE_BYTES));
        pace.wait_after(start as u64)
            .map(|()| io::Result::Ok(Frame::data(piece)))
    });
    reqwest::Body::wrap(StreamBody::new(pieces))
}

async fn within<T>(
    limit: Duration,
    step: impl Future<Output = reqwest::Result<T>>,
) -> Result<T, HttpError> {
    let late = |_| HttpError::new(HttpErrorKind::Timeout, io::Error::from(ErrorKind::TimedOut));
    clock::timeout(limit, step)
        .await
        .map_err(late)?
        .map_err(classify)
}

/// The kind decides whether the request is repeated. A URL can contain a token.
fn classify(error: reqwest::Error) -> HttpError {
    let kind = if error.is_builder() {
        HttpErrorKind::InvalidRequest
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else if error.is_timeout() {
        HttpErrorKind::Timeout
    } else {
        HttpErrorKind::Interrupted
    };
    HttpError::new(kind, error.without_url())
}
