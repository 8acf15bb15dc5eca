//! The server side of a TLS connection: decrypts received records and encrypts those to send. The
//! socket belongs to others.
//!
//! All connections of a thread share large buffers. A connection has memory of its own only for an
//! incomplete record, and for records that the socket has not accepted yet. This is the unbuffered
//! API of rustls, since its other connections read 4 KiB at a time and keep a buffer while idle.

use std::io::{self, IoSlice};
use std::mem;
use std::sync::Arc;

use bytes::{Buf, BufMut, BytesMut};
use rustls::pki_types::CertificateDer;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, InsufficientSizeError};
use rustls::{Error, ServerConfig};

use super::tls_buffer::{DATA_OFFSET, Output};
use super::writer::{OnProgress, Progress};
use barnabas_os::net::TcpStream;
use barnabas_os::socket;

/// The most encrypted bytes that are received at once.
const RECEIVED_BYTES_MAX: usize = 256 << 10;

/// The most received bytes that a connection keeps until more arrive. A record has at most 17 KiB,
/// but a chain of certificates may span several.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// The size of the largest record with its header.
const RECORD_BYTES_MAX: usize = 17 << 10;

barnabas_base::thread_buffers! {
    // Encrypted input, as it comes from the socket.
    static RECEIVED: Vec<u8> = Vec::new();
    // Plaintext that is about to be encrypted.
    static DATA: Vec<u8> = Vec::new();
    // Encrypted records that are about to be sent.
    static OUTPUT: Output = Output::new();
}

/// One TLS connection, without its socket.
pub(super) struct TlsConnection {
    /// `None` after an error, which ends the connection.
    rustls: Option<UnbufferedServerConnection>,
    /// Received bytes that were not processed: an incomplete record, unless `has_more_records`.
    received: Vec<u8>,
    /// Whether `received` may contain complete records, because the reader had no more space.
    has_more_records: bool,
    /// Decrypted data for which the reader had no more space.
    decrypted: BytesMut,
    /// Encrypted records that the socket has not accepted yet.
    unsent: BytesMut,
    is_closed_by_client: bool,
}

/// What rustls has to encrypt, if anything.
#[derive(Clone, Copy)]
enum Outgoing<'a> {
    Nothing,
    Data(&'a [u8]),
    CloseNotify,
}

impl TlsConnection {
    /// Creates a connection that waits for the first message of the client.
    pub(super) fn new(config: Arc<ServerConfig>) -> Result<Self, Error> {
        Ok(Self {
            rustls: Some(UnbufferedServerConnection::new(config)?),
            received: Vec::new(),
            has_more_records: false,
            decrypted: BytesMut::new(),
            unsent: BytesMut::new(),
            is_closed_by_client: false,
        })
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.rustls.as_ref().is_some_and(|it| it.is_handshaking())
    }

    /// The certificates of the client, its own first.
    pub(super) fn client_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.rustls.as_ref()?.peer_certificates()
    }

    /// Receives the next messages of the handshake. Returns the number of bytes, 0 at the end of
    /// the stream, or fails with `WouldBlock`. The server's answer, or the alert after an error, is
    /// left in `unsent` for the caller to flush.
    pub(super) fn continue_handshake(&mut self, stream: &TcpStream) -> io::Result<usize> {
        // The first request may arrive together with the end of the handshake.
        let mut early = BytesMut::new();
        let received = self.receive_records(stream, RECORD_BYTES_MAX, &mut |data| {
            early.extend_from_slice(data);
            true
        });
        self.decrypted.unsplit(early);
        received
    }

    /// Whether [`Self::try_receive`] returns at once, without reading from the socket.
    pub(super) fn has_received_data(&self) -> bool {
        !self.decrypted.is_empty() || self.has_more_records || self.is_closed_by_client
    }

    /// Receives data into the free part of a buffer. Returns the number of bytes, 0 at the end of the
    /// stream, or fails with `WouldBlock`.
    pub(super) fn try_receive(
        &mut self,
        stream: &TcpStream,
        buffer: &mut impl BufMut,
    ) -> io::Result<usize> {
        let room = buffer.chunk_mut().len();
        if !self.decrypted.is_empty() {
            let len = self.decrypted.len().min(room);
            buffer.put_slice(&self.decrypted[..len]);
            self.decrypted.advance(len);
            if self.decrypted.is_empty() {
                self.decrypted = BytesMut::new();
            }
            return Ok(len);
        }
        let mut filled = 0;
        let mut bytes_without_data = 0;
        while filled == 0 {
            // A client could keep this loop busy with records that carry no data. rustls limits
            // runs of empty records and runs of key updates, but not an alternation of the two.
            if bytes_without_data > KEPT_BYTES_MAX {
                return Err(self.fail(Error::General("too many records without data".into())));
            }
            if self.is_closed_by_client {
                return Ok(0);
            }
            let mut excess = BytesMut::new();
            let received = self.receive_records(stream, room, &mut |data| {
                let (fitting, rest) = data.split_at(data.len().min(room - filled));
                buffer.put_slice(fitting);
                excess.extend_from_slice(rest);
                filled += fitting.len();
                filled < room
            });
            self.decrypted = excess;
            // There may be an alert about an error, or the answer to a request for new keys.
            let flushed = self.try_flush(stream);
            match received? {
                0 => return Ok(0),
                // An incomplete record counts once, when it is complete.
                bytes => bytes_without_data += bytes - self.received.len(),
            }
            flushed?;
        }
        Ok(filled)
    }

    /// Receives and decrypts records; returns the number of bytes. `room` is the free space of the
    /// reader. `on_data` gets each decrypted payload, and returns whether it has space for more.
    fn receive_records(
        &mut self,
        stream: &TcpStream,
        room: usize,
        on_data: &mut dyn FnMut(&[u8]) -> bool,
    ) -> io::Result<usize> {
        self.check_not_failed()?;
        RECEIVED.with_borrow_mut(|buffer| {
            buffer.resize(KEPT_BYTES_MAX + RECEIVED_BYTES_MAX, 0);
            let mut len = self.received.len();
            buffer[..len].copy_from_slice(&self.received);
            if !mem::take(&mut self.has_more_records) {
                // Further records would only wait in memory for the reader.
                let most = (room + RECORD_BYTES_MAX).min(buffer.len() - len);
                let count = socket::try_receive(stream, &mut &mut buffer[len..len + most])?;
                if count == 0 {
                    return Ok(0);
                }
                len += count;
            }
            let (done, processed) = OUTPUT.with_borrow_mut(|output| {
                let processed =
                    self.process(&mut buffer[..len], output, Outgoing::Nothing, on_data);
                self.unsent.extend_from_slice(output.take());
                processed
            });
            self.received.clear();
            self.received.extend_from_slice(&buffer[done..len]);
            if self.received.is_empty() {
                self.received = Vec::new();
                self.has_more_records = false;
            }
            processed.map_err(|error| self.fail(error))?;
            if self.received.len() > KEPT_BYTES_MAX && !self.has_more_records {
                let too_long = Error::General("a message of the handshake is too long".into());
                return Err(io::Error::other(too_long));
            }
            Ok(len)
        })
    }

    /// Encrypts up to `len` bytes, which `fill` writes; it returns their number. Sends as much as the
    /// socket accepts at once; the rest is unsent. All earlier records must have been sent.
    pub(super) fn send(
        &mut self,
        stream: &TcpStream,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> usize,
    ) -> io::Result<()> {
        self.encrypt_and_send(stream, |tls, output| {
            DATA.with_borrow_mut(|buffer| {
                buffer.resize(buffer.len().max(DATA_OFFSET + len), 0);
                let data = &mut buffer[DATA_OFFSET..][..len];
                match fill(data) {
                    0 => Ok(()),
                    filled => tls.encrypt(output, Outgoing::Data(&data[..filled])),
                }
            })
        })
    }

    /// Informs the client that no more data follows, unless the socket is full or closed.
    pub(super) fn send_close_notify(&mut self, stream: &TcpStream) {
        if self.unsent.is_empty() {
            // To a client that is gone, nothing has to be sent.
            let _ = self.encrypt_and_send(stream, |tls, output| {
                tls.encrypt(output, Outgoing::CloseNotify)
            });
        }
    }

    /// Runs `encrypt` and sends its records. What the socket does not accept is stored in `unsent`.
    fn encrypt_and_send(
        &mut self,
        stream: &TcpStream,
        encrypt: impl FnOnce(&mut Self, &mut Output) -> Result<(), Error>,
    ) -> io::Result<()> {
        self.check_not_failed()?;
        OUTPUT.with_borrow_mut(|output| {
            let encrypted = encrypt(self, output).map_err(|error| self.fail(error));
            let records = output.take();
            if !records.is_empty() {
                let sent = match socket::try_send_bytes(stream, &[IoSlice::new(records)], false) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
                    sent => sent?,
                };
                self.unsent.extend_from_slice(&records[sent..]);
            }
            encrypted
        })
    }

    fn encrypt(&mut self, output: &mut Output, outgoing: Outgoing<'_>) -> Result<(), Error> {
        // rustls needs the bytes that it has not finished with.
        let mut received = mem::take(&mut self.received);
        let mut decrypted = mem::take(&mut self.decrypted);
        let (done, processed) = self.process(&mut received, output, outgoing, &mut |data| {
            decrypted.extend_from_slice(data);
            true
        });
        received.drain(..done);
        if received.is_empty() {
            received = Vec::new();
            self.has_more_records = false;
        }
        self.received = received;
        self.decrypted = decrypted;
        processed
    }

    /// Drops the TLS state, so that every later call fails, and converts the error.
    fn fail(&mut self, error: Error) -> io::Error {
        self.rustls = None;
        io::Error::other(error)
    }

    fn check_not_failed(&self) -> io::Result<()> {
        match self.rustls {
            None => Err(io::ErrorKind::BrokenPipe.into()),
            Some(_) => Ok(()),
        }
    }

    /// Sends the unsent records that the socket accepts at once; returns whether these were all.
    pub(super) fn try_flush(&mut self, stream: &TcpStream) -> io::Result<bool> {
        while !self.unsent.is_empty() {
            match socket::try_send_bytes(stream, &[IoSlice::new(&self.unsent)], false) {
                Ok(sent) => self.remove_sent(sent)?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent.len()
    }

    /// Sends all unsent records.
    pub(super) async fn flush(
        &mut self,
        stream: &TcpStream,
        progress: OnProgress<'_>,
    ) -> io::Result<()> {
        while !self.unsent.is_empty() {
            let sent = socket::send_bytes(stream, &[IoSlice::new(&self.unsent)], false).await?;
            self.remove_sent(sent)?;
            progress(Progress::Sent);
        }
        Ok(())
    }

    fn remove_sent(&mut self, sent: usize) -> io::Result<()> {
        if sent == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        self.unsent.advance(sent);
        if self.unsent.is_empty() {
            self.unsent = BytesMut::new();
        }
        Ok(())
    }

    /// Processes the records in `input`, then encrypts `outgoing`. Returns how many bytes of `input`
    /// are not needed any more. After an error, `output` contains the alert for the client.
    fn process(
        &mut self,
        input: &mut [u8],
        output: &mut Output,
        outgoing: Outgoing<'_>,
        on_data: &mut dyn FnMut(&[u8]) -> bool,
    ) -> (usize, Result<(), Error>) {
        let rustls = self
            .rustls
            .as_mut()
            .expect("the callers check for a failure");
        let mut done = 0;
        let mut failure = None;
        loop {
            let status = rustls.process_tls_records(&mut input[done..]);
            let mut discard = status.discard;
            let goes_on = match status.state {
                Ok(ConnectionState::ReadTraffic(mut records)) => {
                    let mut has_space = true;
                    while let Some(Ok(record)) = records.next_record() {
                        discard += record.discard;
                        has_space = on_data(record.payload);
                    }
                    self.has_more_records = !has_space;
                    Ok(has_space)
                }
                Ok(ConnectionState::EncodeTlsData(mut message)) => output
                    .append(|space| message.encode(space).map_err(encode_failure))
                    .map(|()| true),
                Ok(ConnectionState::TransmitTlsData(message)) => {
                    message.done();
                    Ok(true)
                }
                Ok(ConnectionState::PeerClosed) => {
                    self.is_closed_by_client = true;
                    Ok(true)
                }
                Ok(ConnectionState::WriteTraffic(mut traffic)) => match outgoing {
                    Outgoing::Nothing => Ok(false),
                    Outgoing::Data(data) => output
                        .append(|space| traffic.encrypt(data, space).map_err(encrypt_failure))
                        .map(|()| false),
                    Outgoing::CloseNotify => output
                        .append(|space| traffic.queue_close_notify(space).map_err(encrypt_failure))
                        .map(|()| false),
                },
                Ok(_) => match outgoing {
                    Outgoing::Nothing | Outgoing::CloseNotify => Ok(false),
                    Outgoing::Data(_) => Err(Error::HandshakeNotComplete),
                },
                Err(error) => Err(error),
            };
            done += discard;
            match goes_on {
                Ok(true) => {}
                Ok(false) => return (done, Ok(())),
                Err(error) => failure = Some(error),
            }
            // After an error, rustls still returns the alert for the client, but must not process the
            // same input again.
            if let Some(error) = failure.take_if(|_| !rustls.wants_write()) {
                return (done, Err(error));
            }
        }
    }
}

/// The buffer size with which a retry would succeed; `None` if no retry can.
fn encode_failure(error: EncodeError) -> Option<usize> {
    match error {
        EncodeError::InsufficientSize(InsufficientSizeError { required_size }) => {
            Some(required_size)
        }
        EncodeError::AlreadyEncoded => None,
    }
}

/// Like `encode_failure`, for application data.
fn encrypt_failure(error: EncryptError) -> Option<usize> {
    match error {
        EncryptError::InsufficientSize(InsufficientSizeError { required_size }) => {
            Some(required_size)
        }
        EncryptError::EncryptExhausted => None,
    }
}

#[cfg(test)]
#[path = "tls_test.rs"]
pub(super) mod tests;
