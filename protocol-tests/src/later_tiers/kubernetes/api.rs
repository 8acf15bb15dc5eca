//! Requests to the API server through `kubectl proxy`, which cost far less than a start of kubectl.
//! A relative path is within the core API of [`NAMESPACE`].

use serde_json::{Value, json};

use super::NAMESPACE;
use crate::http;

pub(super) const PROXY_PORT: u16 = 8001;

/// Returns the object, or the reason of a failure.
pub fn call(method: &str, path: &str, body: &Value) -> Result<Value, String> {
    let namespace = format!("/api/v1/namespaces/{NAMESPACE}/");
    let prefix = if path.starts_with('/') {
        ""
    } else {
        &namespace
    };
    let kind = if method == "PATCH" {
        "merge-patch+json"
    } else {
        "json"
    };
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let request = format!(
        "{method} {prefix}{path} HTTP/1.0\r\nHost: localhost\r\n\
         Content-Type: application/{kind}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let response =
        http::send(&format!("127.0.0.1:{PROXY_PORT}"), &request).map_err(|it| it.to_string())?;
    match response.status {
        200..300 => Ok(serde_json::from_str(&response.body).unwrap_or_default()),
        _ => Err(response.body),
    }
}

#[track_caller]
pub fn get(path: &str) -> Value {
    call("GET", path, &Value::Null).expect(path)
}

pub fn exists(path: &str) -> bool {
    call("GET", path, &Value::Null).is_ok()
}

#[track_caller]
pub fn create(path: &str, object: &Value) -> Value {
    call("POST", path, object).expect(path)
}

#[track_caller]
pub fn set_status(path: &str, status: &Value) {
    call(
        "PATCH",
        &format!("{path}/status"),
        &json!({"status": status}),
    )
    .expect(path);
}

#[track_caller]
pub fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// Kubernetes omits empty lists.
pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}
