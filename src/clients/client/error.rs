//! The reasons why a request got no response.

use std::io;

use barnabas_authentication::tls::failure::describe_outgoing;
use barnabas_protocol::error::ErrorCode;

/// A request got no response that can be read. Error codes in responses are not included.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("{address} is not host:port")]
    InvalidAddress { address: String },
    #[error("DNS resolution failed for {host}")]
    UnknownHost { host: String, source: io::Error },
    #[error("connection to {address} could not be established: {source}")]
    NotConnected { address: String, source: io::Error },
    #[error("the TLS connection to {address} failed: {}", describe_outgoing(.source))]
    TlsFailed { address: String, source: io::Error },
    #[error("the login at {address} failed: {message}")]
    LoginFailed {
        address: String,
        code: ErrorCode,
        message: String,
    },
    #[error("the connection to {address} ended: {source}")]
    Disconnected { address: String, source: io::Error },
    #[error("{address} did not respond in time")]
    TimedOut { address: String },
    #[error("the broker {address} does not support the API {api_key}")]
    UnsupportedApi { address: String, api_key: i16 },
    #[error("{address} sent a response that cannot be decoded: {reason}")]
    Malformed { address: String, reason: String },
    #[error("{message}")]
    Refused { code: ErrorCode, message: String },
    #[error("the cluster has no broker {node_id}")]
    UnknownBroker { node_id: i32 },
    #[error("the cluster has no active controller")]
    NoController,
}

/// The name of the log events that only repeat an error which the caller gets too.
pub const RETURNED_ERROR_EVENT: &str = "returned error";

pub(crate) const SECURITY_ADVICE: &str = ". For a listener with TLS or SASL, pass --command-config \
    with a file that sets security.protocol (SSL, SASL_PLAINTEXT or SASL_SSL) and the options ssl.* \
    and sasl.*";

/// The cause of an I/O error that is typical of another security protocol on the other side.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct SecurityMismatch(pub(crate) String);

impl ClientError {
    /// The message for the user of a tool, with the option that sets the security protocol if that
    /// is the likely cause.
    pub fn with_advice(&self) -> String {
        if let Self::Disconnected { source, .. } = self
            && source
                .get_ref()
                .is_some_and(|it| it.is::<SecurityMismatch>())
        {
            format!("{self}{SECURITY_ADVICE}")
        } else {
            self.to_string()
        }
    }

    /// Whether the broker has no version of the API that fits the request.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::UnsupportedApi { .. })
    }

    /// Whether the broker is gone for now, so that another one may have taken over its work.
    pub fn is_unreachable(&self) -> bool {
        self.is_retriable() || matches!(self, Self::UnknownBroker { .. })
    }

    /// Whether the same request may succeed on a new connection.
    pub fn is_retriable(&self) -> bool {
        matches!(
            self,
            Self::NotConnected { .. } | Self::Disconnected { .. } | Self::TimedOut { .. }
        )
    }
}
