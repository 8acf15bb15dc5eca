//! The errors of the control API: a status, and the body `{"error":"code","message":"..."}`.

use std::fmt::Display;
use std::sync::LazyLock;

use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use crate::node::NotRunning;
use crate::pending::Pending;
use crate::store::StoreFault;
use crate::{cluster, data_dir};
use barnabas_base::logging::warn;
use barnabas_os::log_limit::LogLimit;

const LOGGER: &str = "barnabas::dev::control::error";

/// The longest message in bytes. A message may quote a part of the request.
const MESSAGE_BYTES_MAX: usize = 2000;

/// An error response.
#[derive(Debug)]
pub(super) struct ApiError {
    status: StatusCode,
    body: Value,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, code: &'static str, message: impl Display) -> Self {
        let mut message = message.to_string();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        let body = json!({"error": code, "message": message});
        Self { status, body }
    }

    /// The request is wrong in any state of the cluster.
    pub(super) fn invalid(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid_request", message)
    }

    pub(super) fn not_found(message: impl Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    /// The state of the cluster does not allow the request.
    pub(super) fn conflict(code: &'static str, message: impl Display) -> Self {
        Self::new(StatusCode::CONFLICT, code, message)
    }

    /// The cluster has not reached a state in time. The body gets the details as further fields.
    pub(super) fn timeout(outcome: &str, pending: Pending) -> Self {
        let mut error = Self::conflict("timeout", format_args!("{outcome}: {}", pending.reason));
        for (name, value) in pending.details {
            error.body[name] = value;
        }
        error
    }
}

impl From<NotRunning> for ApiError {
    fn from(fault: NotRunning) -> Self {
        Self::conflict("not_running", fault)
    }
}

impl From<cluster::Fault> for ApiError {
    fn from(fault: cluster::Fault) -> Self {
        use cluster::Fault;
        let (status, code) = match fault {
            Fault::NotRunning(fault) => return fault.into(),
            Fault::Data(data_dir::Fault::Foreign(_)) => (StatusCode::CONFLICT, "foreign_data"),
            Fault::Resources(_) => (StatusCode::CONFLICT, "invalid_resources"),
            Fault::StoreCheck(StoreFault::Shared) => (StatusCode::CONFLICT, "shared_store"),
            Fault::TimedOut => (StatusCode::CONFLICT, "timeout"),
            Fault::Data(_) | Fault::StoreCheck(_) | Fault::Store(_) => {
                (StatusCode::INTERNAL_SERVER_ERROR, "storage_error")
            }
            Fault::Start { .. } => (StatusCode::INTERNAL_SERVER_ERROR, "start_failed"),
            Fault::Stopping => (StatusCode::SERVICE_UNAVAILABLE, "stopping"),
        };
        Self::new(status, code, fault)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        static LIMIT: LazyLock<LogLimit> = LazyLock::new(LogLimit::default);
        if let Some(line) = LIMIT.admit() {
            let status = self.status.as_u16();
            let cause = self.body["message"].as_str();
            let omitted = line.omitted;
            warn!(status, cause, omitted, "a call of the control API fails");
        }
        let body = format!("{}\n", self.body);
        (self.status, [(CONTENT_TYPE, "application/json")], body).into_response()
    }
}
