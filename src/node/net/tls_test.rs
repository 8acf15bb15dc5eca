use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::*;
use crate::connection::serve_connection;
use crate::connection::tests::{encode_frames, listener_context, register_connection};
use crate::handshake::{self, HandshakeError};
use crate::tls_writer;
use crate::transport::Transport;
use barnabas_authentication::tls::{ListenerTls, client_config};
use barnabas_config::BrokerConfig;
use barnabas_config::tls::TlsOptions;
use barnabas_os::clock;
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_os::net::connected_sockets;
use barnabas_os::random::TestRng;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::chunk::{Chunk, Chunks, FileSlice};

const STORES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../common/authentication/tls/testdata"
);

/// The settings of a listener whose certificate is valid for `localhost`.
pub(crate) fn listener_tls(options: &[(&str, &str)]) -> Arc<ListenerTls> {
    let own = [
        ("ssl.keystore.type".to_owned(), "PEM".to_owned()),
        (
            "ssl.keystore.location".to_owned(),
            format!("{STORES}/all.pem"),
        ),
        ("ssl.truststore.type".to_owned(), "PEM".to_owned()),
        (
            "ssl.truststore.location".to_owned(),
            format!("{STORES}/root.pem"),
        ),
    ];
    let given = options
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let given: Vec<_> = own.into_iter().chain(given).collect();
    let config = BrokerConfig::from_properties(&given).unwrap().0;
    Arc::new(ListenerTls::load(&config, "SSL").unwrap())
}

/// The settings of a client that trusts the listener and has a certificate if `has_key`.
pub(crate) fn trusting_client(has_key: bool) -> Arc<ClientConfig> {
    let store = |name: &str, file: &str| {
        [
            (format!("ssl.{name}.type"), "PEM".to_owned()),
            (format!("ssl.{name}.location"), format!("{STORES}/{file}")),
        ]
    };
    let mut given = store("truststore", "root.pem").to_vec();
    if has_key {
        given.extend(store("keystore", "all.pem"));
    }
    let options = TlsOptions::of_client(&given.into_iter().collect()).unwrap();
    client_config(&options).unwrap()
}

async fn connect(client: TcpStream, config: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from("localhost").unwrap();
    TlsConnector::from(config).connect(name, client).await
}

struct Connected {
    client: TlsStream<TcpStream>,
    server: TcpStream,
    /// The TLS state of the server.
    transport: Transport,
}

/// Returns both sides of a TLS connection after its first response.
async fn connected(version: &'static SupportedProtocolVersion) -> Connected {
    let (client, server) = connected_sockets().await;
    let config = listener_tls(&[]).server_config();
    let (client, accepted) = tokio::join!(
        connect(client, client_of_version(version)),
        handshake::accept(&server, config)
    );
    let mut client = client.unwrap();
    let mut tls = accepted.unwrap();
    let mut first = vec![Chunk::Bytes(b"1"[..].into())];
    tls_writer::write_all(&mut tls, &server, &mut first, &|_| {})
        .await
        .unwrap();
    assert_eq!(client.read_u8().await.unwrap(), b'1');
    Connected {
        client,
        server,
        transport: Transport::Tls(Box::new(tls)),
    }
}

/// Why a listener refuses a client that sends these bytes and then waits.
async fn refusal_of(bytes: &[u8]) -> HandshakeError {
    let (mut client, server) = connected_sockets().await;
    client.write_all(bytes).await.unwrap();
    let accepted = handshake::accept(&server, listener_tls(&[]).server_config()).await;
    accepted.err().unwrap()
}

#[tokio::test]
async fn requests_get_responses_and_the_stream_ends_properly() {
    for version in [&TLS12, &TLS13] {
        let (client, server) = connected_sockets().await;
        let (guard, session) = register_connection(server).await;
        let mut context = listener_context();
        Arc::get_mut(&mut context).unwrap().tls = Some(listener_tls(&[]));
        let talk = async {
            let mut client = connect(client, client_of_version(version)).await.unwrap();
            let requests = encode_frames(&["one", "later", "two"]);
            client.write_all(&requests).await.unwrap();
            client.shutdown().await.unwrap();
            let mut got = String::new();
            // Without a close_notify alert, this would be an error.
            client.read_to_string(&mut got).await.unwrap();
            got
        };
        let ((), got) = tokio::join!(serve_connection(guard, session, context), talk);
        assert_eq!(got, "onelatertwo");
    }
}

fn client_of_version(version: &'static SupportedProtocolVersion) -> Arc<ClientConfig> {
    let name = if version == &TLS12 {
        "TLSv1.2"
    } else {
        "TLSv1.3"
    };
    let given = [
        ("ssl.truststore.type".to_owned(), "PEM".to_owned()),
        (
            "ssl.truststore.location".to_owned(),
            format!("{STORES}/root.pem"),
        ),
        ("ssl.enabled.protocols".to_owned(), name.to_owned()),
    ];
    let options = TlsOptions::of_client(&given.into_iter().collect()).unwrap();
    client_config(&options).unwrap()
}

#[tokio::test]
async fn a_client_with_a_certificate_is_the_principal_of_its_name() {
    let tls = listener_tls(&[("ssl.client.auth", "required")]);
    let (client, server) = connected_sockets().await;
    let (client, accepted) = tokio::join!(
        connect(client, trusting_client(true)),
        handshake::accept(&server, tls.server_config())
    );
    client.unwrap();
    let principal = tls.principal(accepted.unwrap().client_certificates());
    assert_eq!(principal.unwrap().to_string(), "User:CN=server,O=Test");
}

#[tokio::test]
async fn a_refused_client_is_told_why() {
    let tls = listener_tls(&[("ssl.client.auth", "required")]);
    let (client, server) = connected_sockets().await;
    let refused = async {
        // With TLS 1.3, the client learns of the refusal when it reads.
        let mut client = connect(client, trusting_client(false)).await.unwrap();
        client.read_u8().await.unwrap_err().to_string()
    };
    let (refused, accepted) =
        tokio::join!(refused, handshake::accept(&server, tls.server_config()));
    assert!(refused.contains("CertificateRequired"), "{refused}");
    let cause = accepted.err().unwrap().to_string();
    assert!(cause.contains("ssl.client.auth=required"), "{cause}");
}

#[tokio::test]
async fn a_client_that_does_not_trust_the_listener_is_reported() {
    let (client, server) = connected_sockets().await;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let strict = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let (client, accepted) = tokio::join!(
        connect(client, Arc::new(strict)),
        handshake::accept(&server, listener_tls(&[]).server_config())
    );
    assert!(client.is_err());
    let cause = accepted.err().unwrap().to_string();
    assert!(cause.contains("does not trust the authority"), "{cause}");
}

#[tokio::test]
async fn a_client_without_tls_is_refused() {
    // The beginning of an ApiVersions request, and of an HTTP request.
    for sent in [&b"\0\0\0\x1d\0\x12\0\x03"[..], b"GET / HTTP/1.1\r\n\r\n"] {
        let refused = refusal_of(sent).await;
        assert!(matches!(refused, HandshakeError::NotTls), "{refused}");
    }
}

/// The clock of tokio is paused: it jumps ahead whenever all tasks wait for a timer.
#[tokio::test(start_paused = true)]
async fn an_incomplete_handshake_times_out() {
    let start = clock::now();
    for sent in [&b""[..], b"\x16\x03\x01\x02\0\x01\0"] {
        let refused = refusal_of(sent).await;
        assert!(matches!(refused, HandshakeError::TimedOut), "{refused}");
    }
    assert!(clock::now() - start < Duration::from_secs(120));
}

#[tokio::test]
async fn a_handshake_without_end_is_refused() {
    // Records with parts of a message of 16 MiB, the longest that the protocol allows.
    let mut sent = b"\x16\x03\x01\x40\0\x01\xff\xff\xff".to_vec();
    sent.resize(5 + 0x4000, 0);
    for _ in 0..8 {
        let part = [&b"\x16\x03\x01\x40\0"[..], &[0; 0x4000]].concat();
        sent.extend(part);
    }
    let refused = refusal_of(&sent).await;
    assert!(matches!(refused, HandshakeError::Tls(_)), "{refused}");
}

#[tokio::test]
async fn chunks_of_bytes_and_files_arrive_in_order() {
    check_sending(&TLS12).await;
    check_sending(&TLS13).await;
}

async fn check_sending(version: &'static SupportedProtocolVersion) {
    let dir = TempDir::new();
    let content: Vec<u8> = (0..3_000_000_u32)
        .map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8)
        .collect();
    let file = Disk.open(&dir.path().join("log"), OpenMode::New).unwrap();
    file.write_all_at(&content, 0).unwrap();
    let file = Arc::new(file);
    let slice = |position, len| {
        let file = file.clone();
        Chunk::File(FileSlice {
            file,
            position,
            len,
        })
    };
    let bytes = |content: &'static [u8]| Chunk::Bytes(content.into());
    let Connected {
        mut client,
        server,
        mut transport,
    } = connected(version).await;
    let mut chunks: Chunks = vec![
        bytes(b"head"),
        slice(10, 2_000_000),
        bytes(b""),
        bytes(b"middle"),
        slice(0, 5),
        Chunk::Bytes(content.clone().into()),
        bytes(b"tail"),
    ];
    let expected = [
        b"head",
        &content[10..2_000_010],
        b"middle",
        &content[..5],
        &content,
        b"tail",
    ]
    .concat();
    let send = async {
        assert!(!transport.try_write(&server, &mut chunks).unwrap());
        let written = transport.write_all(&server, &mut chunks, &|_| {}).await;
        written.unwrap();
        let mut short: Chunks = vec![bytes(b"a"), slice(7, 1000), bytes(b"")];
        server.writable().await.unwrap();
        if !transport.try_write(&server, &mut short).unwrap() {
            let written = transport.write_all(&server, &mut short, &|_| {}).await;
            written.unwrap();
        }
        assert!(chunks.is_empty() && short.is_empty());
        transport.announce_end(&server);
        drop(server);
    };
    let mut got = Vec::new();
    let (_, read) = tokio::join!(send, client.read_to_end(&mut got));
    read.unwrap();
    assert!(got == [&expected[..], b"a", &content[7..1007]].concat());
}

#[tokio::test]
async fn data_is_received_into_buffers_of_any_size() {
    for seed in 0..2 {
        check_receiving(&TLS12, seed).await;
        check_receiving(&TLS13, seed).await;
    }
}

async fn check_receiving(version: &'static SupportedProtocolVersion, seed: u64) {
    println!("seed {seed}");
    let Connected {
        client,
        server,
        mut transport,
    } = connected(version).await;
    let sent: Vec<u8> = (0..=250).cycle().take(2_000_000).collect();
    let (mut reading, mut writing) = tokio::io::split(client);
    let send = async {
        let mut rest = &sent[..];
        let mut random = TestRng(seed);
        while !rest.is_empty() {
            let len = rest.len().min(random_size(&mut random));
            writing.write_all(&rest[..len]).await.unwrap();
            rest = &rest[len..];
        }
        writing.flush().await.unwrap();
        writing.shutdown().await.unwrap();
    };
    let receive = async {
        let mut got = Vec::new();
        let mut random = TestRng(!seed);
        loop {
            if !transport.has_received_data() {
                server.readable().await.unwrap();
            }
            let mut buffer = vec![0; random_size(&mut random)];
            match transport.try_receive(&server, &mut &mut buffer[..]) {
                Ok(0) => return got,
                Ok(len) => got.extend_from_slice(&buffer[..len]),
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
            }
        }
    };
    let ((), got) = tokio::join!(send, receive);
    assert!(got == sent);
    transport.announce_end(&server);
    drop(server);
    assert_eq!(reading.read(&mut [0; 10]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_forged_record_ends_the_connection_with_an_alert() {
    let Connected {
        mut client,
        server,
        mut transport,
    } = connected(&TLS13).await;
    let forged = [&[23, 3, 3, 0, 20][..], &[0; 20]].concat();
    client.get_mut().0.write_all(&forged).await.unwrap();
    let mut error = io::Error::from(io::ErrorKind::WouldBlock);
    while error.kind() == io::ErrorKind::WouldBlock {
        server.readable().await.unwrap();
        error = transport.try_receive(&server, &mut Vec::new()).unwrap_err();
    }
    assert_eq!(error.downcast::<Error>().unwrap(), Error::DecryptError);
    let alert = client.read_u8().await.unwrap_err().to_string();
    assert!(alert.contains("BadRecordMac"), "{alert}");
    let mut late = vec![Chunk::Bytes(b"late"[..].into())];
    assert!(transport.try_write(&server, &mut late).is_err());
}

#[tokio::test]
async fn a_client_may_change_the_keys_before_each_request() {
    let (client, server) = connected_sockets().await;
    let (guard, session) = register_connection(server).await;
    let mut context = listener_context();
    Arc::get_mut(&mut context).unwrap().tls = Some(listener_tls(&[]));
    let talk = async {
        let mut client = connect(client, client_of_version(&TLS13)).await.unwrap();
        for _ in 0..3 {
            client.get_mut().1.refresh_traffic_keys().unwrap();
            client.write_all(&encode_frames(&["one"])).await.unwrap();
            let mut got = [0; 3];
            client.read_exact(&mut got).await.unwrap();
            assert_eq!(&got, b"one");
        }
    };
    tokio::join!(serve_connection(guard, session, context), talk);
}

/// A size up to 256 KiB, mostly small.
fn random_size(random: &mut TestRng) -> usize {
    let bits = random.next_below(19);
    1 + random.next_below(1 << bits)
}
