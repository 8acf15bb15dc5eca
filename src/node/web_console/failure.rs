//! Why a call has failed: a code for the page, and a sentence for its user.

use std::fmt::Display;

use serde_json::{Value, json};

use barnabas_client::ClientError;
use barnabas_protocol::error::{ErrorCode, Refusal};

pub(crate) type Answer = Result<Value, Failure>;

#[derive(Debug)]
pub(crate) struct Failure {
    /// The name of an error of Kafka, or one in lower case.
    pub(crate) code: &'static str,
    pub(crate) message: String,
    /// The HTTP status. It is 200 for failures that are part of normal use, since browsers log any
    /// other as an error.
    pub(crate) status: u16,
}

impl Failure {
    pub(crate) fn new(code: &'static str, message: impl Display) -> Self {
        let message = message.to_string();
        Self {
            code,
            message,
            status: 200,
        }
    }

    pub(crate) fn with_status(self, status: u16) -> Self {
        Self { status, ..self }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new("invalid", message)
    }

    pub(crate) fn unavailable(message: impl Display) -> Self {
        Self::new("unavailable", message)
    }

    pub(crate) fn login_needed(why: &str) -> Self {
        Self::new("login_needed", format_args!("Log in: {why}."))
    }

    pub(crate) fn closed(why: &str) -> Self {
        Self::new(
            "closed",
            format_args!("This page is closed, because {why}."),
        )
    }

    /// The failure of a change whose effect would differ from the preview that the user has seen.
    pub(crate) fn changed(what: &str) -> Self {
        let message = format!("{what} since the preview, so nothing was done. Look at it again.");
        Self::new("changed", message)
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({"error": self.code, "message": self.message})
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.code.name(), refusal.message_or_default())
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Self {
        Refusal::from(code).into()
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        if let ClientError::Refused { code, message } = error {
            return Self::new(code.name(), message);
        }
        Self::unavailable(format_args!("A broker is not available: {error}."))
    }
}
