//! The JSON bodies of requests and responses.

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::error::ApiError;

/// The largest body of a request.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The deepest nesting of objects and arrays in a body.
const DEPTH_MAX: usize = 16;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The body of a request or a response. The types of requests deny unknown fields, and an empty body
/// stands for `{}`.
pub(super) struct Json<T>(pub(super) T);

/// The body of a request without arguments.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Empty {}

impl<S: Sync, T: DeserializeOwned> FromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let is_json = match request.headers().get(CONTENT_TYPE) {
            Some(value) => is_json_type(value.as_bytes()),
            None => request.body().is_end_stream(),
        };
        // A form cannot send this content type, so a foreign web page cannot call the API through
        // one.
        if !is_json {
            return Err(ApiError::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "unsupported_media_type",
                "the header Content-Type must be application/json, as with curl --json",
            ));
        }
        parse(&read(request.into_body()).await?).map(Self)
    }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        let text = serde_json::to_string(&self.0).expect("the keys of responses are texts");
        ([(CONTENT_TYPE, "application/json")], text + "\n").into_response()
    }
}

/// Refuses a request with any field in its body, for routes that take no body. Otherwise `DELETE
/// /faults` with `{"id":1}` would delete all rules.
pub(super) async fn refuse_fields(request: Request) -> Result<Request, ApiError> {
    let (head, body) = request.into_parts();
    parse::<Empty>(&read(body).await?)?;
    Ok(Request::from_parts(head, Body::empty()))
}

fn is_json_type(value: &[u8]) -> bool {
    let essence = value.split(|byte| *byte == b';').next().unwrap_or_default();
    essence
        .trim_ascii()
        .eq_ignore_ascii_case(b"application/json")
}

async fn read(body: Body) -> Result<bytes::Bytes, ApiError> {
    let too_large = || {
        let message = format!("a body has at most {BODY_BYTES_MAX} bytes");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    };
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large());
    }
    let read = to_bytes(body, BODY_BYTES_MAX).await;
    read.map_err(|error| match error.into_inner() {
        cause if cause.is::<http_body_util::LengthLimitError>() => too_large(),
        cause => ApiError::invalid(format_args!("the body is incomplete: {cause}")),
    })
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let body = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body);
    let body = match body.trim_ascii_start().first() {
        None => b"{}",
        Some(b'{') => body,
        // serde would take the elements of an array for the fields.
        Some(_) => return Err(ApiError::invalid("the body must be a JSON object")),
    };
    if depth(body) > DEPTH_MAX {
        let message = format!("the body is nested deeper than {DEPTH_MAX} levels");
        return Err(ApiError::invalid(message));
    }
    serde_json::from_slice(body).map_err(|error| {
        // For a number or a boolean in place of the name of an enum variant, serde_json reports a
        // syntax error. If the body is valid JSON, converting it from a `Value` gives a clearer
        // message.
        let value = serde_json::from_slice(body)
            .ok()
            .filter(|_| error.is_syntax());
        let of_type = value.and_then(|value| serde_json::from_value::<T>(value).err());
        ApiError::invalid(of_type.unwrap_or(error))
    })
}

/// The most brackets that are open at once, outside of strings.
fn depth(json: &[u8]) -> usize {
    let mut open = 0_usize;
    let mut most = 0;
    let mut in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match (in_string, byte) {
            (true, b'\\') => drop(bytes.next()),
            (_, b'"') => in_string = !in_string,
            (false, b'{' | b'[') => open += 1,
            (false, b'}' | b']') => open = open.saturating_sub(1),
            _ => {}
        }
        most = most.max(open);
    }
    most
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::cluster::StopMode;
    use barnabas_os::random::TestRng;

    #[test]
    fn a_body_is_an_object_or_empty() {
        for body in ["", " \r\n", "{}", "\u{feff}{}\r\n"] {
            assert!(parse::<Empty>(body.as_bytes()).is_ok(), "{body:?}");
        }
        for body in ["[]", "null", "{}{}", "{", r#"{"a":1}"#] {
            assert!(parse::<Empty>(body.as_bytes()).is_err(), "{body:?}");
        }
    }

    #[test]
    fn a_boolean_in_place_of_a_name_is_no_error_of_the_syntax() {
        let parsed = parse::<std::collections::HashMap<String, StopMode>>(br#"{"mode":true}"#);
        let error = format!("{:?}", parsed.unwrap_err());
        assert!(error.contains("invalid type: boolean"), "{error}");
    }

    #[test]
    fn brackets_in_strings_are_no_nesting() {
        assert_eq!(depth(br#"{"a\"[[":["\\",{"b":"]]{"}],"c":[]}"#), 3);
        let nested = |n| format!(r#"{{"a":{}{}}}"#, "[".repeat(n), "]".repeat(n));
        assert!(parse::<Value>(nested(DEPTH_MAX - 1).as_bytes()).is_ok());
        assert!(parse::<Value>(nested(DEPTH_MAX).as_bytes()).is_err());
    }

    #[test]
    fn random_bodies_are_read_as_serde_reads_them() {
        let parts = ["{", "}", "[", "]", "\"", "\\", "\"a\":", ",", "1", "\u{0}"];
        let mut random = TestRng(1);
        let mut below = |bound: usize| usize::try_from(random.next_u64() % bound as u64).unwrap();
        for _ in 0..20_000 {
            let rest: String = (0..below(7)).map(|_| parts[below(parts.len())]).collect();
            let body = format!("{{{rest}");
            let expected = serde_json::from_str::<Value>(&body).ok();
            assert_eq!(parse(body.as_bytes()).ok(), expected, "{body}");
        }
    }
}
