//! Text that several handlers put into responses: names, and error messages in Kafka's words.
//!
//! Tools and client libraries compare error messages, so each one is Kafka's, letter for letter.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;

use barnabas_config::{ConfigError, ErrorKind};
use barnabas_protocol::error::{ErrorCode, Refusal};

/// Texts up to this length are copied, since a shared reference takes about as much memory.
const COPIED_BYTES_MAX: usize = 64;

/// Copies a string out of a request, so that the request's buffer can be freed.
pub fn to_arc_str(text: &StrBytes) -> Arc<str> {
    Arc::from(text.as_str())
}

pub fn to_str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Puts a text that a client has stored into a response. A long one is not copied, so that a
/// response takes little memory until its size is checked.
pub fn stored_text(text: &Arc<str>) -> StrBytes {
    if text.len() <= COPIED_BYTES_MAX {
        return to_str_bytes(text);
    }
    let bytes = Bytes::from_owner(Arc::<[u8]>::from(text.clone()));
    StrBytes::from_utf8(bytes).expect("the bytes are those of a string")
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(to_str_bytes(name))
}

/// The error message of a refusal; without one, Kafka's default message for the error code.
pub fn error_message(refusal: &Refusal) -> Option<StrBytes> {
    Some(to_str_bytes(refusal.message_or_default()))
}

/// The error message of a refusal; `None` if it has only an error code (Kafka's ApiError).
pub fn specific_error_message(refusal: &Refusal) -> Option<StrBytes> {
    refusal.message.as_deref().map(to_str_bytes)
}

pub fn invalid_request(message: impl Into<Cow<'static, str>>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}

/// Converts a rejected option into the refusal that Kafka sends for it.
pub fn config_refusal(error: ConfigError) -> Refusal {
    match error.kind {
        ErrorKind::InvalidConfig => Refusal::new(ErrorCode::InvalidConfig, error.message),
        ErrorKind::InvalidRequest => Refusal::new(ErrorCode::InvalidRequest, error.message),
        // Kafka sends no error message with this code.
        ErrorKind::UnknownServerError => ErrorCode::UnknownServerError.into(),
    }
}
