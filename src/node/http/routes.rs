//! The paths of the HTTP server. All responses are plain text, and none repeats a part of its request.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::health::{
    self, ACCEPT_UNAVOIDABLE, Answer, FROM_ID, Question, ReadinessCheck, StopCheck,
};
use super::metrics::Scraper;
use super::view::NodeView;
use barnabas_base::NodeId;
use barnabas_base::logging::warn;

const LOGGER: &str = "barnabas::http::routes";

/// The number of responses with metrics that are in memory at once; other scrapes wait.
const SCRAPES_MAX: usize = 8;
/// The text format of Prometheus.
const METRICS_CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
const PATHS: &str = "the paths are /metrics, /healthz, /readyz, /can-stop and /can-shrink\n";

/// What the handlers share.
struct Handlers {
    node: Arc<NodeView>,
    metrics: Scraper,
    scrapes: Arc<Semaphore>,
    readiness: ReadinessCheck,
    stop_check: StopCheck,
}

/// Returns the handlers of all paths. A handler of GET also serves HEAD.
pub(super) fn router(node: Arc<NodeView>) -> Router {
    let handlers = Handlers {
        node,
        metrics: Scraper::new(),
        scrapes: Arc::new(Semaphore::new(SCRAPES_MAX)),
        readiness: ReadinessCheck::new(),
        stop_check: StopCheck::default(),
    };
    Router::new()
        .route("/metrics", get(scrape))
        .route(Question::Live.path(), get(live))
        .route(Question::Ready.path(), get(ready))
        .route(Question::CanStop.path(), get(can_stop))
        .route(Question::CanShrink.path(), get(can_shrink))
        .fallback((StatusCode::NOT_FOUND, PATHS))
        .method_not_allowed_fallback((StatusCode::METHOD_NOT_ALLOWED, "ask with GET or HEAD\n"))
        .layer(map_response(add_common_headers))
        .with_state(Arc::new(handlers))
}

async fn add_common_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

async fn live() -> Response {
    respond(&Answer::unless(Question::Live, Vec::new()))
}

/// Serves `/readyz`. Unknown parameters are ignored, since some probes add their own. So that a
/// misspelled `synced` is not ignored too, any parameter that begins with `sync` counts.
async fn ready(State(handlers): State<Arc<Handlers>>, uri: Uri) -> Response {
    let parameters = || uri.query().unwrap_or_default().split('&');
    let needs_sync = parameters().any(|it| it.starts_with("sync"));
    let readiness = &handlers.readiness;
    let answer = if parameters().any(|it| it == "can-serve") {
        readiness.can_serve(&handlers.node, needs_sync).await
    } else {
        readiness.ready(&handlers.node, needs_sync).await
    };
    respond(&answer)
}

async fn can_stop(State(handlers): State<Arc<Handlers>>, uri: Uri) -> Response {
    let accepts_losses = match uri.query().unwrap_or_default() {
        "" => false,
        ACCEPT_UNAVOIDABLE => true,
        // A script with a misspelled query would otherwise wait in vain.
        _ => {
            let text = format!("the only query is ?{ACCEPT_UNAVOIDABLE}\n");
            return (StatusCode::BAD_REQUEST, text).into_response();
        }
    };
    let answer = handlers.stop_check.answer(&handlers.node, accepts_losses);
    respond(&Box::pin(answer).await)
}

async fn can_shrink(State(handlers): State<Arc<Handlers>>, uri: Uri) -> Response {
    match uri
        .query()
        .and_then(|it| it.strip_prefix(FROM_ID)?.parse().ok())
    {
        Some(id) => respond(&health::can_shrink(&handlers.node, NodeId(id))),
        None => (
            StatusCode::BAD_REQUEST,
            format!("the query must be ?{FROM_ID}NUMBER\n"),
        )
            .into_response(),
    }
}

fn respond(answer: &Answer) -> Response {
    let status = if answer.is_yes {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, answer.to_string()).into_response()
}

async fn scrape(State(handlers): State<Arc<Handlers>>) -> Response {
    let permit = handlers.scrapes.clone().acquire_owned().await;
    let permit = permit.expect("the semaphore is never closed");
    let text = match handlers.metrics.scrape(&handlers.node).await {
        Ok(text) => text,
        Err(error) => {
            warn!(%error, "the metrics cannot be collected");
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        }
    };
    let body = Bytes::from_owner(Scrape {
        text,
        _permit: permit,
    });
    ([(CONTENT_TYPE, METRICS_CONTENT_TYPE)], body).into_response()
}

/// The text of a scrape, which counts for [`SCRAPES_MAX`] until its last byte is sent.
struct Scrape {
    text: String,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Scrape {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}
