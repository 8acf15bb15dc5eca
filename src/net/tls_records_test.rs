//! The other side of these tests is an unchanged client of rustls.

use std::io::{Read, Write};
use std::sync::Arc;

use rustls::crypto::cipher::OutboundPlainMessage;
use rustls::crypto::{CryptoProvider, aws_lc_rs, ring};
use rustls::unbuffered::ConnectionState;
use rustls::{ClientConnection, ServerConfig, SupportedCipherSuite};

use super::*;
use crate::net::tls::tests::{listener_tls, trusting_client};

fn connected() -> (ClientConnection, RecordLayer) {
    connected_with(aws_lc_rs::cipher_suite::TLS13_AES_256_GCM_SHA384)
}

fn connected_with(suite: SupportedCipherSuite) -> (ClientConnection, RecordLayer) {
    let provider = CryptoProvider {
        cipher_suites: vec![suite],
        ..aws_lc_rs::default_provider()
    };
    let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(listener_tls(&[]).server_config().cert_resolver.clone());
    config.enable_secret_extraction = true;
    let mut server = UnbufferedServerConnection::new(Arc::new(config)).unwrap();
    let mut config = Arc::unwrap_or_clone(trusting_client(false));
    config.enable_secret_extraction = true;
    let mut client =
        ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    let mut input = Vec::new();
    while server.is_handshaking() || server.wants_write() {
        input.extend(sent_by(&mut client));
        let status = server.process_tls_records(&mut input);
        let discard = status.discard;
        let state = status.state.unwrap();
        if let ConnectionState::EncodeTlsData(mut message) = state {
            let mut buffer = vec![0; 20_000];
            let len = message.encode(&mut buffer).unwrap();
            read_by(&mut client, &buffer[..len]).unwrap();
        } else if let ConnectionState::TransmitTlsData(message) = state {
            message.done();
        }
        input.drain(..discard);
    }
    (client, RecordLayer::take_over(server).unwrap())
}

fn sent_by(client: &mut ClientConnection) -> Vec<u8> {
    let mut records = Vec::new();
    while client.wants_write() {
        client.write_tls(&mut records).unwrap();
    }
    records
}

fn read_by(client: &mut ClientConnection, mut records: &[u8]) -> Result<Vec<u8>, Error> {
    let mut data = Vec::new();
    while !records.is_empty() {
        client.read_tls(&mut records).unwrap();
        let mut part = vec![0; client.process_new_packets()?.plaintext_bytes_to_read()];
        client.reader().read_exact(&mut part).unwrap();
        data.extend(part);
    }
    Ok(data)
}

fn encrypted(server: &mut RecordLayer, data: &[u8]) -> Vec<u8> {
    let mut output = Output::new();
    let fill = |mut slots: Slots<'_>| {
        slots.write(0, data);
        data.len()
    };
    // The caller may have less data than it has asked space for.
    server
        .append_data(&mut output, data.len() + 10, fill)
        .unwrap();
    output.take().to_vec()
}

fn decrypted(server: &mut RecordLayer, mut records: Vec<u8>) -> Result<Vec<u8>, Error> {
    let mut data = Vec::new();
    while let Some((size, Received::Data(part))) = server.decrypt(&mut records)? {
        data.extend(part);
        records.drain(..size);
    }
    Ok(data)
}

/// Sends records with any content, which the client would never write, with its key.
fn receive_any(records: &[(ContentType, &[u8])]) -> (RecordLayer, Result<Vec<u8>, Error>) {
    let (client, mut server) = connected();
    let (first, secrets) = client.dangerous_extract_secrets().unwrap().tx;
    let (key, iv) = key_and_iv(secrets).unwrap();
    let mut encrypter = server.suite.aead_alg.encrypter(key, iv);
    let records = (first..)
        .zip(records)
        .flat_map(|(sequence, &(typ, content))| {
            let message = OutboundPlainMessage {
                typ,
                version: ProtocolVersion::TLSv1_2,
                payload: content.into(),
            };
            encrypter.encrypt(message, sequence).unwrap().encode()
        });
    let result = decrypted(&mut server, records.collect());
    (server, result)
}

#[test]
fn data_of_any_size_passes_with_every_cipher_suite_of_both_libraries() {
    let suites = [aws_lc_rs::ALL_CIPHER_SUITES, ring::ALL_CIPHER_SUITES].concat();
    for suite in suites.into_iter().filter(|suite| suite.tls13().is_some()) {
        let (mut client, mut server) = connected_with(suite);
        for len in [
            0,
            1,
            SLOT_BYTES - 1,
            SLOT_BYTES,
            SLOT_BYTES + 1,
            3 * SLOT_BYTES,
        ] {
            let data: Vec<u8> = (0..=250).cycle().take(len).collect();
            assert!(read_by(&mut client, &encrypted(&mut server, &data)).unwrap() == data);
            client.writer().write_all(&data).unwrap();
            assert!(decrypted(&mut server, sent_by(&mut client)).unwrap() == data);
        }
    }
}

#[test]
fn requests_for_new_keys_are_answered_once_before_the_next_data() {
    let (mut client, mut server) = connected();
    for _ in 0..100 {
        client.refresh_traffic_keys().unwrap();
        client.writer().write_all(b"request").unwrap();
        assert_eq!(
            decrypted(&mut server, sent_by(&mut client)).unwrap(),
            b"request"
        );
        for sequence in [1, 2] {
            assert_eq!(
                read_by(&mut client, &encrypted(&mut server, b"response")).unwrap(),
                b"response"
            );
            assert_eq!(server.send_sequence, sequence);
        }
    }
}

#[test]
fn a_key_is_replaced_before_it_reaches_its_limit() {
    let (mut client, mut server) = connected();
    assert_eq!(server.records_per_key, 1 << 24);
    server.records_per_key = 10;
    let data = vec![7; 2 * SLOT_BYTES + 1];
    for _ in 0..20 {
        assert!(read_by(&mut client, &encrypted(&mut server, &data)).unwrap() == data);
        assert!(server.send_sequence < 10);
    }
}

#[test]
fn a_key_update_may_be_split_anywhere() {
    for at in 1..KEY_UPDATE.len() {
        let (first, second) = [24, 0, 0, 1, 1].split_at(at);
        let (server, result) =
            receive_any(&[first, second].map(|part| (ContentType::Handshake, part)));
        assert_eq!(result, Ok(Vec::new()));
        assert!(server.is_key_update_requested && server.receive_sequence == 0);
    }
}

#[test]
fn a_record_is_accepted_only_whole_unchanged_and_once() {
    let (mut client, mut server) = connected();
    client.writer().write_all(b"data").unwrap();
    let record = sent_by(&mut client);
    for len in 0..record.len() {
        assert_eq!(
            decrypted(&mut server, record[..len].to_vec()),
            Ok(Vec::new())
        );
    }
    for at in HEADER_BYTES..record.len() {
        let mut changed = record.clone();
        changed[at] ^= 1;
        assert_eq!(decrypted(&mut server, changed), Err(Error::DecryptError));
    }
    assert_eq!(decrypted(&mut server, record.clone()).unwrap(), b"data");
    assert_eq!(decrypted(&mut server, record), Err(Error::DecryptError));
}

#[test]
fn invalid_headers_get_their_alerts() {
    for (record, alert) in [
        // A close_notify that is not encrypted.
        (
            &[21, 3, 3, 0, 2, 1, 0][..],
            AlertDescription::UnexpectedMessage,
        ),
        (&[23, 3, 3, 0x41, 1], AlertDescription::RecordOverflow),
        (&[23, 3, 3, 0, 0], AlertDescription::BadRecordMac),
    ] {
        let error = decrypted(&mut connected().1, record.to_vec()).unwrap_err();
        assert_eq!(alert_for(&error), Some(alert), "{record:?}");
    }
}

#[test]
fn invalid_messages_get_their_alerts() {
    use AlertDescription::{BadRecordMac, IllegalParameter, RecordOverflow, UnexpectedMessage};
    use ContentType::{Alert, ApplicationData, ChangeCipherSpec, Handshake};
    let check = |records: &[(ContentType, &[u8])], alert| {
        let error = receive_any(records).1.unwrap_err();
        assert_eq!(alert_for(&error), Some(alert), "{records:?}");
    };
    check(&[(Handshake, &[24, 0, 0, 1, 2])], IllegalParameter);
    check(&[(Handshake, &[24, 0, 0, 1, 0, 24])], UnexpectedMessage);
    check(&[(Handshake, &[1, 0, 0, 1, 0])], UnexpectedMessage);
    check(&[(Handshake, &[])], UnexpectedMessage);
    check(
        &[(Handshake, &[24]), (ApplicationData, b"a")],
        UnexpectedMessage,
    );
    check(
        &[(Handshake, &KEY_UPDATE), (ApplicationData, b"old key")],
        BadRecordMac,
    );
    check(&[(Alert, &[1])], UnexpectedMessage);
    check(&[(ChangeCipherSpec, &[1])], UnexpectedMessage);
    check(&[(ApplicationData, &[1; SLOT_BYTES + 1])], RecordOverflow);
    check(&[(ApplicationData, &[][..]); 33], UnexpectedMessage);
}

#[test]
fn all_alerts_but_user_canceled_end_the_connection() {
    let data_after = |alert: AlertDescription| {
        receive_any(&[
            (ContentType::Alert, &[1, alert.into()]),
            (ContentType::ApplicationData, b"a"),
        ])
        .1
    };
    assert_eq!(data_after(AlertDescription::UserCanceled).unwrap(), b"a");
    assert_eq!(data_after(AlertDescription::CloseNotify).unwrap(), b"");
    let other = AlertDescription::InternalError;
    assert_eq!(data_after(other), Err(Error::AlertReceived(other)));
}
