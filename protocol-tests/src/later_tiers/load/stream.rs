//! The connections of the load generator, with or without TLS.

use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;

use nix::sys::socket::{MsgFlags, recv};
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::{LOOPBACK, connect_to, invalid};

/// The bytes that are received at once before they are decrypted.
const RECEIVED: usize = 256 << 10;

pub enum LoadStream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, Socket>>),
}

/// A socket that is read in large pieces, since rustls asks for 4 KiB at a time.
pub struct Socket(BufReader<TcpStream>);

/// Settings for TLS that trust `ca.pem` in a directory of [`crate::certificates::create`]. Every
/// connection performs a full handshake.
pub fn tls_config(directory: &Path) -> io::Result<Arc<ClientConfig>> {
    let authority = CertificateDer::from_pem_file(directory.join("ca.pem")).map_err(invalid)?;
    let mut roots = RootCertStore::empty();
    roots.add(authority).map_err(invalid)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(invalid)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

impl LoadStream {
    /// Connects, and performs the handshake if there are settings for TLS.
    pub fn open(port: u16, tls: Option<&Arc<ClientConfig>>) -> io::Result<Self> {
        Self::open_at(LOOPBACK, port, tls)
    }

    pub(super) fn open_at(
        host: &str,
        port: u16,
        tls: Option<&Arc<ClientConfig>>,
    ) -> io::Result<Self> {
        let stream = connect_to(host, port)?;
        let Some(config) = tls else {
            return Ok(Self::Plain(stream));
        };
        let name = ServerName::try_from("localhost").expect("a valid name");
        let connection = ClientConnection::new(config.clone(), name).map_err(invalid)?;
        let socket = Socket(BufReader::with_capacity(RECEIVED, stream));
        let mut stream = StreamOwned::new(connection, socket);
        while stream.conn.is_handshaking() {
            stream.conn.complete_io(&mut stream.sock)?;
        }
        Ok(Self::Tls(Box::new(stream)))
    }

    /// Discards up to `buffer.len()` bytes; returns their number. Without TLS, the kernel does not
    /// even copy them.
    pub fn discard(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => {
                let flags = MsgFlags::MSG_TRUNC | MsgFlags::MSG_WAITALL;
                Ok(recv(stream.as_raw_fd(), buffer, flags)?)
            }
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Read for LoadStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for LoadStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn write_vectored(&mut self, slices: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.0.get_mut().write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.get_mut().flush()
    }
}
