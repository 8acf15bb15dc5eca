//! The reasons why a node cannot start.

use std::sync::Arc;

use thiserror::Error;

use super::{dirs, preflight};
use barnabas_authentication::tls::TlsError;
use barnabas_config::ConfigError;
use barnabas_config::listeners::HttpAddress;

/// Why a node cannot start.
#[derive(Debug, Error)]
pub enum Fault {
    #[error("{0}")]
    Option(String),
    #[error(transparent)]
    Preflight(#[from] preflight::Fault),
    #[error(transparent)]
    Directory(#[from] dirs::Fault),
    #[error(transparent)]
    Log(#[from] barnabas_log::fault::Fault),
    #[error(transparent)]
    Quorum(#[from] barnabas_quorum::Fault),
    #[error("Socket server failed to bind to {host}:{port}: {source}")]
    Bind {
        host: String,
        port: u16,
        source: std::io::Error,
    },
    #[error("the HTTP server cannot listen on {address} (http.address or --metrics): {source}")]
    Http {
        address: HttpAddress,
        source: std::io::Error,
    },
    #[error("the schema registry cannot listen on {address} ({option}): {source}")]
    Registry {
        option: &'static str,
        address: HttpAddress,
        source: std::io::Error,
    },
    #[error("the console cannot listen on {address} (console.address): {source}")]
    Console {
        address: HttpAddress,
        source: std::io::Error,
    },
    #[error("listener {listener} cannot use TLS: {source}")]
    Tls { listener: String, source: TlsError },
    #[error("listener {listener} cannot use SASL: {source}")]
    Sasl {
        listener: String,
        source: ConfigError,
    },
    #[error("the worker threads (node.worker.threads) cannot start: {0}")]
    Threads(std::io::Error),
    #[error("the controller rejected this broker: {0}")]
    Refused(String),
    #[error("this broker could not register within initial.broker.registration.timeout.ms: {0}")]
    NotRegistered(String),
    #[error("the declared resources cannot be applied: {0}")]
    Declared(String),
    #[error(transparent)]
    RunningQuorum(Arc<barnabas_quorum::Fault>),
    #[error("a task of the node has failed")]
    Stopped,
}
