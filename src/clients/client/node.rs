//! Connections from this node to other nodes of its cluster.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use rustls::ClientConfig;

use super::connection::Connection;
use super::error::ClientError;
use super::security::Security;
use barnabas_authentication::sasl::login::Login;
use barnabas_os::tasks;

/// Returns the TLS settings for a new connection. It may wait for the disk.
pub type TlsSource = Arc<dyn Fn() -> io::Result<Arc<ClientConfig>> + Send + Sync>;

/// Whether a host is `localhost` or a loopback address. No name is resolved.
pub fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Connects to the listeners with one name, in their security protocol.
#[derive(Clone)]
pub struct NodeConnector {
    listener_name: Arc<str>,
    tls: Option<TlsSource>,
    login: Option<Arc<Login>>,
    silence_max: Option<Duration>,
}

impl NodeConnector {
    pub fn new(listener_name: &str, tls: Option<TlsSource>) -> Self {
        let listener_name = listener_name.into();
        Self {
            listener_name,
            tls,
            login: None,
            silence_max: None,
        }
    }

    pub fn with_login(self, login: Option<Arc<Login>>) -> Self {
        Self { login, ..self }
    }

    /// Has connections end when the other machine acknowledges nothing for this long.
    pub fn with_silence_max(self, limit: Duration) -> Self {
        Self {
            silence_max: Some(limit),
            ..self
        }
    }

    pub fn listener_name(&self) -> &str {
        &self.listener_name
    }

    /// Opens a connection. `timeout` limits the attempt and each later request.
    pub async fn connect(
        &self,
        host: &str,
        port: u16,
        client_id: &str,
        timeout: Duration,
    ) -> Result<Connection, ClientError> {
        let tls = self.tls_config().await.map_err(|source| {
            let address = format!("{host}:{port}");
            ClientError::TlsFailed { address, source }
        })?;
        let login = self.login.clone();
        let security = Security {
            tls,
            login,
            relay: None,
            silence_max: self.silence_max,
        };
        // The state of a TLS handshake would enlarge the future of every caller.
        let opening = Connection::open((host, port), &security, client_id, timeout);
        Box::pin(opening).await
    }

    async fn tls_config(&self) -> io::Result<Option<Arc<ClientConfig>>> {
        let Some(source) = self.tls.clone() else {
            return Ok(None);
        };
        let read = tasks::spawn_blocking(move || source()).await;
        read.map_err(io::Error::other)?.map(Some)
    }
}

impl fmt::Debug for NodeConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.listener_name)
    }
}

/// The address of a listener of another node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostAndPort {
    pub host: String,
    pub port: u16,
}

impl fmt::Display for HostAndPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}
