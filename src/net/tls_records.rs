//! The records of an established TLS 1.3 connection (RFC 8446, section 5), encrypted in place.
//!
//! rustls allocates each record that it sends, and copies its data twice. It therefore only performs
//! the handshake, derives keys and supplies the ciphers. This module frames records, counts them,
//! and handles the messages that a client may send beside data: alerts and KeyUpdate.

use rustls::crypto::cipher::{AeadKey, InboundOpaqueMessage, Iv, MessageDecrypter};
use rustls::kernel::KernelConnection;
use rustls::quic::PacketKey;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::{
    AlertDescription, ConnectionTrafficSecrets, ContentType, Error, InvalidMessage, PeerMisbehaved,
    ProtocolVersion, Tls13CipherSuite,
};

use super::tls_buffer::{Output, SLOT_BYTES, Slots};

const HEADER_BYTES: usize = 5;
/// The authentication tag has this size with every cipher suite.
const TAG_BYTES: usize = 16;
/// What a record has beside its content: the header, the content type and the tag.
const OVERHEAD_BYTES: usize = HEADER_BYTES + 1 + TAG_BYTES;
/// The most bytes that may follow a header.
const CIPHERTEXT_BYTES_MAX: usize = SLOT_BYTES + 256;

/// The message KeyUpdate: its type, its length, and whether the receiver must change its key too.
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];

/// The most records in a row without data. A stream of such records would occupy a thread.
const RECORDS_WITHOUT_DATA_MAX: u8 = 32;

/// The keys and sequence numbers of both directions. After an error, only an alert may be sent.
pub(super) struct RecordLayer {
    secrets: KernelConnection<ServerConnectionData>,
    suite: &'static Tls13CipherSuite,
    encrypter: Box<dyn PacketKey>,
    decrypter: Box<dyn MessageDecrypter>,
    send_sequence: u64,
    receive_sequence: u64,
    /// How many records one key may encrypt.
    records_per_key: u64,
    is_key_update_requested: bool,
    /// How many bytes of a KeyUpdate have arrived; a client may split it over several records.
    key_update_bytes: usize,
    records_without_data: u8,
}

/// The meaning of a received record.
pub(super) enum Received<'a> {
    /// Data, which is empty if the record had another purpose.
    Data(&'a [u8]),
    CloseNotify,
}

impl RecordLayer {
    /// Continues a connection of rustls that has nothing left to process or to send.
    pub(super) fn take_over(rustls: UnbufferedServerConnection) -> Result<Self, Error> {
        let (current, secrets) = rustls.dangerous_into_kernel_connection()?;
        let suite = secrets
            .negotiated_cipher_suite()
            .tls13()
            .ok_or_else(unsupported_suite)?;
        Ok(Self {
            secrets,
            suite,
            encrypter: encrypter(suite, current.tx.1)?,
            decrypter: decrypter(suite, current.rx.1)?,
            send_sequence: current.tx.0,
            receive_sequence: current.rx.0,
            records_per_key: suite.common.confidentiality_limit,
            is_key_update_requested: false,
            key_update_bytes: 0,
            records_without_data: 0,
        })
    }

    /// Appends records with up to `len` bytes of data, which `fill` writes; it returns their number.
    pub(super) fn append_data(
        &mut self,
        output: &mut Output,
        len: usize,
        fill: impl FnOnce(Slots<'_>) -> usize,
    ) -> Result<(), Error> {
        let records = len.div_ceil(SLOT_BYTES) as u64;
        // The last record of a key is left for the KeyUpdate.
        let is_exhausted = self.send_sequence.saturating_add(records) >= self.records_per_key;
        if is_exhausted || self.is_key_update_requested {
            self.update_send_key(output)?;
        }
        let size_of_records = |len: usize| len + len.div_ceil(SLOT_BYTES) * OVERHEAD_BYTES;
        let space = output.space(size_of_records(len).max(HEADER_BYTES));
        let size = size_of_records(fill(Slots::new(&mut space[HEADER_BYTES..], OVERHEAD_BYTES)));
        for record in space[..size].chunks_mut(SLOT_BYTES + OVERHEAD_BYTES) {
            self.encrypt(ContentType::ApplicationData, record)?;
        }
        output.advance(size);
        Ok(())
    }

    /// Appends an alert, which must be the last record of the connection.
    pub(super) fn append_alert(
        &mut self,
        output: &mut Output,
        alert: AlertDescription,
    ) -> Result<(), Error> {
        let (warning, fatal) = (1, 2);
        let level = if alert == AlertDescription::CloseNotify {
            warning
        } else {
            fatal
        };
        self.append_message(output, ContentType::Alert, &[level, alert.into()])
    }

    fn update_send_key(&mut self, output: &mut Output) -> Result<(), Error> {
        self.append_message(output, ContentType::Handshake, &KEY_UPDATE)?;
        let (sequence, secrets) = self.secrets.update_tx_secret()?;
        self.encrypter = encrypter(self.suite, secrets)?;
        self.send_sequence = sequence;
        self.is_key_update_requested = false;
        Ok(())
    }

    fn append_message(
        &mut self,
        output: &mut Output,
        content_type: ContentType,
        message: &[u8],
    ) -> Result<(), Error> {
        let size = message.len() + OVERHEAD_BYTES;
        let record = output.space(size);
        record[HEADER_BYTES..][..message.len()].copy_from_slice(message);
        self.encrypt(content_type, record)?;
        output.advance(size);
        Ok(())
    }

    /// Completes and encrypts a record whose content is at its place.
    fn encrypt(&mut self, content_type: ContentType, record: &mut [u8]) -> Result<(), Error> {
        let (header, body) = record.split_at_mut(HEADER_BYTES);
        let len = u16::try_from(body.len()).expect("a record has at most one slot of content");
        let [high, low] = len.to_be_bytes();
        header.copy_from_slice(&[ContentType::ApplicationData.into(), 3, 3, high, low]);
        let (plaintext, tag) = body.split_at_mut(body.len() - TAG_BYTES);
        plaintext[plaintext.len() - 1] = content_type.into();
        let sequence = self.send_sequence;
        self.send_sequence += 1;
        let computed = self
            .encrypter
            .encrypt_in_place(sequence, header, plaintext)?;
        tag.copy_from_slice(computed.as_ref());
        Ok(())
    }

    /// Decrypts the first record of `input` and returns its size; nothing if it is incomplete.
    pub(super) fn decrypt<'a>(
        &mut self,
        input: &'a mut [u8],
    ) -> Result<Option<(usize, Received<'a>)>, Error> {
        let Some((&mut [outer_type, _, _, high, low], rest)) = input.split_first_chunk_mut() else {
            return Ok(None);
        };
        let outer_type = ContentType::from(outer_type);
        let len = usize::from(u16::from_be_bytes([high, low]));
        if outer_type != ContentType::ApplicationData {
            return Err(InvalidMessage::InvalidContentType.into());
        }
        if len > CIPHERTEXT_BYTES_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        let Some(body) = rest.get_mut(..len) else {
            return Ok(None);
        };
        let record = InboundOpaqueMessage::new(outer_type, ProtocolVersion::TLSv1_2, body);
        let record = self.decrypter.decrypt(record, self.receive_sequence)?;
        self.receive_sequence += 1;
        let received = self.handle_record(record.typ, record.payload)?;
        Ok(Some((HEADER_BYTES + len, received)))
    }

    fn handle_record<'a>(
        &mut self,
        content_type: ContentType,
        content: &'a [u8],
    ) -> Result<Received<'a>, Error> {
        if self.key_update_bytes > 0 && content_type != ContentType::Handshake {
            return Err(PeerMisbehaved::MessageInterleavedWithHandshakeMessage.into());
        }
        match (content_type, content) {
            (ContentType::ApplicationData, []) => {}
            (ContentType::ApplicationData, data) => {
                self.records_without_data = 0;
                return Ok(Received::Data(data));
            }
            (ContentType::Handshake, [_, ..]) => self.handle_key_update(content)?,
            (ContentType::Alert, &[_level, alert]) => {
                let alert = AlertDescription::from(alert);
                if alert == AlertDescription::CloseNotify {
                    return Ok(Received::CloseNotify);
                }
                // Java sends this alert before close_notify.
                if alert != AlertDescription::UserCanceled {
                    return Err(Error::AlertReceived(alert));
                }
            }
            _ => return Err(InvalidMessage::InvalidContentType.into()),
        }
        self.records_without_data += 1;
        if self.records_without_data > RECORDS_WITHOUT_DATA_MAX {
            return Err(PeerMisbehaved::TooManyEmptyFragments.into());
        }
        Ok(Received::Data(&[]))
    }

    /// Handles a part of the only handshake message that a client may still send.
    fn handle_key_update(&mut self, part: &[u8]) -> Result<(), Error> {
        let missing_header = &KEY_UPDATE[self.key_update_bytes..KEY_UPDATE.len() - 1];
        if missing_header.starts_with(part) {
            self.key_update_bytes += part.len();
            return Ok(());
        }
        match part.strip_prefix(missing_header) {
            Some([0]) => {}
            // One KeyUpdate before the next data answers any number of requests.
            Some([1]) => self.is_key_update_requested = true,
            Some([_]) => return Err(InvalidMessage::InvalidKeyUpdate.into()),
            Some(_) => return Err(PeerMisbehaved::KeyEpochWithPendingFragment.into()),
            None => return Err(InvalidMessage::UnexpectedMessage("not KeyUpdate").into()),
        }
        let (sequence, secrets) = self.secrets.update_rx_secret()?;
        self.decrypter = decrypter(self.suite, secrets)?;
        self.receive_sequence = sequence;
        self.key_update_bytes = 0;
        Ok(())
    }
}

/// The alert that informs the client of an error of [`RecordLayer::decrypt`].
#[expect(clippy::wildcard_enum_match_arm, reason = "rustls has many errors")]
pub(super) fn alert_for(error: &Error) -> Option<AlertDescription> {
    match error {
        Error::AlertReceived(_) => None,
        Error::DecryptError => Some(AlertDescription::BadRecordMac),
        Error::PeerSentOversizedRecord => Some(AlertDescription::RecordOverflow),
        Error::InvalidMessage(InvalidMessage::InvalidKeyUpdate) => {
            Some(AlertDescription::IllegalParameter)
        }
        _ => Some(AlertDescription::UnexpectedMessage),
    }
}

/// rustls encrypts in place only for QUIC, which protects a packet exactly as TLS 1.3 protects a
/// record: the nonce is the IV xor the sequence number, and the header is authenticated.
fn encrypter(
    suite: &Tls13CipherSuite,
    secrets: ConnectionTrafficSecrets,
) -> Result<Box<dyn PacketKey>, Error> {
    let (key, iv) = key_and_iv(secrets)?;
    Ok(suite
        .quic
        .ok_or_else(unsupported_suite)?
        .packet_key(key, iv))
}

fn decrypter(
    suite: &Tls13CipherSuite,
    secrets: ConnectionTrafficSecrets,
) -> Result<Box<dyn MessageDecrypter>, Error> {
    let (key, iv) = key_and_iv(secrets)?;
    Ok(suite.aead_alg.decrypter(key, iv))
}

fn key_and_iv(secrets: ConnectionTrafficSecrets) -> Result<(AeadKey, Iv), Error> {
    match secrets {
        ConnectionTrafficSecrets::Aes128Gcm { key, iv }
        | ConnectionTrafficSecrets::Aes256Gcm { key, iv }
        | ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => Ok((key, iv)),
        _ => Err(unsupported_suite()),
    }
}

fn unsupported_suite() -> Error {
    Error::General("the cipher suite cannot encrypt in place".into())
}

#[cfg(test)]
#[path = "tls_records_test.rs"]
mod tests;
