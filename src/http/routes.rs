//! The paths of the HTTP server. All responses are plain text, and none repeats a part of its request.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::warn;

use super::metrics::Scraper;
use super::view::NodeView;

/// The number of responses with metrics that are in memory at once; other scrapes wait.
const SCRAPES_MAX: usize = 8;
/// The text format of Prometheus.
const METRICS_CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// What the handlers share.
struct Handlers {
    node: Arc<NodeView>,
    metrics: Scraper,
    scrapes: Arc<Semaphore>,
}

/// Returns the handlers of all paths. A handler of GET also serves HEAD.
pub(super) fn router(node: Arc<NodeView>) -> Router {
    let handlers = Handlers {
        node,
        metrics: Scraper::new(),
        scrapes: Arc::new(Semaphore::new(SCRAPES_MAX)),
    };
    Router::new()
        .route("/metrics", get(scrape))
        .fallback((StatusCode::NOT_FOUND, "metrics are at /metrics\n"))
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
