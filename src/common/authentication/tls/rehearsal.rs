//! A handshake in memory, which shows whether two nodes with given settings could connect. Host names
//! are not compared, as in Kafka's `SslEngineValidator`.

use std::net::Ipv4Addr;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection, Error, ServerConfig, ServerConnection};

use super::distrust::Distrust;
use super::error::TlsError;
use super::failure::{Peer, describe};
use super::settings::Settings;

/// The number of times that each side sends. TLS 1.3 with a repeated ClientHello needs three.
const FLIGHTS: usize = 4;

/// Why a handshake has failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) cause: String,
    /// Whether the certificate is trusted, but its key usage does not allow its role as client or
    /// server.
    pub(super) is_wrong_usage: bool,
}

impl Failure {
    fn of_handshake(error: &Error, peer: Peer) -> Self {
        let is_wrong_usage = |invalid| {
            matches!(
                Distrust::from_rustls(invalid),
                Some(Distrust::LacksPurpose(_) | Distrust::NoDigitalSignature)
            )
        };
        Self {
            cause: describe(error, peer),
            is_wrong_usage: matches!(error, Error::InvalidCertificate(it) if is_wrong_usage(it)),
        }
    }
}

impl From<TlsError> for Failure {
    fn from(error: TlsError) -> Self {
        Self {
            cause: error.to_string(),
            is_wrong_usage: false,
        }
    }
}

/// Connects a node with the settings `client` to one with the settings `server`.
pub(super) fn connect(client: &Settings, server: &Settings) -> Result<(), Failure> {
    let mut client = client.clone();
    client.options.checks_host_name = false;
    let client = client.client_config()?;
    let server = server.server_config()?;
    let host = ServerName::from(Ipv4Addr::LOCALHOST);
    let connected = handshake(Arc::new(client), Arc::new(server), host);
    connected
        .map(drop)
        .map_err(|(error, peer)| Failure::of_handshake(&error, peer))
}

/// Returns the connections of the client and the server, or the first error and the side at fault.
pub(super) fn handshake(
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    host: ServerName<'static>,
) -> Result<(Connection, Connection), (Error, Peer)> {
    let client = ClientConnection::new(client, host).map_err(|error| (error, Peer::Client))?;
    let server = ServerConnection::new(server).map_err(|error| (error, Peer::Server))?;
    let mut client = Connection::from(client);
    let mut server = Connection::from(server);
    for _ in 0..FLIGHTS {
        transfer(&mut client, &mut server).map_err(|error| (error, Peer::Client))?;
        transfer(&mut server, &mut client).map_err(|error| (error, Peer::Server))?;
    }
    if client.is_handshaking() || server.is_handshaking() {
        Err((Error::HandshakeNotComplete, Peer::Server))
    } else {
        Ok((client, server))
    }
}

/// Lets one side process all that the other has to send.
pub(super) fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::General(error.to_string());
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).map_err(failed)?;
    }
    let mut rest = bytes.as_slice();
    while !rest.is_empty() && to.read_tls(&mut rest).map_err(failed)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}
