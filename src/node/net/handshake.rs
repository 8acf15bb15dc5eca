//! The TLS handshake of a new connection.
//!
//! A slow client occupies one connection and little memory until the time limit. Handshakes run in the
//! tasks of their connections, so they delay no other client.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::{Error, InvalidMessage, ServerConfig};

use super::tls::TlsConnection;
use barnabas_authentication::tls::failure::{self, Peer};
use barnabas_os::clock;
use barnabas_os::net::TcpStream;

/// The time that a client has for the handshake. Kafka limits it by `connections.max.idle.ms` only,
/// so that a client can keep a connection for long by sending a byte now and then. Clients themselves
/// give up after 30 seconds by default (`socket.connection.setup.timeout.max.ms`).
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a handshake has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeError {
    #[error(
        "the client has not completed the TLS handshake within {} seconds",
        HANDSHAKE_TIMEOUT.as_secs()
    )]
    TimedOut,
    #[error("the client disconnected during the TLS handshake")]
    Disconnected(#[source] Option<io::Error>),
    #[error("the client does not use TLS, but this listener does")]
    NotTls,
    #[error("{}", describe(.0))]
    Tls(Error),
}

/// Performs the handshake with a client that has just connected.
pub(super) async fn accept(
    stream: &TcpStream,
    config: Arc<ServerConfig>,
) -> Result<TlsConnection, HandshakeError> {
    tokio::select! {
        biased;
        accepted = handshake(stream, config) => accepted,
        () = clock::sleep(HANDSHAKE_TIMEOUT) => Err(HandshakeError::TimedOut),
    }
}

async fn handshake(
    stream: &TcpStream,
    config: Arc<ServerConfig>,
) -> Result<TlsConnection, HandshakeError> {
    let mut tls = TlsConnection::new(config).map_err(HandshakeError::Tls)?;
    while tls.is_handshaking() {
        stream.readable().await.map_err(disconnected)?;
        match tls.continue_handshake(stream) {
            Ok(0) => return Err(HandshakeError::Disconnected(None)),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(error) => {
                let failure = failure(error);
                // A client without TLS would take the alert for the size of a response.
                if !matches!(failure, HandshakeError::NotTls) {
                    // A client that is gone needs no alert.
                    let _ = tls.try_flush(stream);
                }
                return Err(failure);
            }
        }
        tls.flush(stream, &|_| {}).await.map_err(disconnected)?;
    }
    Ok(tls)
}

fn disconnected(error: io::Error) -> HandshakeError {
    HandshakeError::Disconnected(Some(error))
}

/// Classifies a read error as a client without TLS, a TLS error, or a lost connection.
fn failure(error: io::Error) -> HandshakeError {
    match error.downcast::<Error>() {
        // A listener with TLS reads the size of a Kafka request as an unknown type of record.
        Ok(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => HandshakeError::NotTls,
        Ok(error) => HandshakeError::Tls(error),
        Err(error) => HandshakeError::Disconnected(Some(error)),
    }
}

/// The cause of a TLS error, with what to change where that is known.
pub(super) fn describe(error: &Error) -> String {
    failure::describe(error, Peer::Client)
}
