//! The TLS protocol of a listener, as openssl sees it, and connections that fail: each costs only
//! itself and leaves one line in the log that names the cause.

mod trust;

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use protocol_tests::measure::allow_many_files;
use protocol_tests::process::{Output, RunningProgram, run};
use protocol_tests::tools::{kcat, kcat_with_input};
use protocol_tests::wire::{Connection, api_versions, frame};
use protocol_tests::{Broker, skip_unless_barnabas};

const LIMIT: Duration = Duration::from_secs(60);

fn start_with_tls(client_auth: &str) -> Broker {
    let mut broker = Broker::prepare(&[]);
    broker.use_tls(client_auth);
    broker.restart();
    broker
}

fn s_client_command(broker: &Broker, options: &str) -> Command {
    let mut command = Command::new("openssl");
    command
        .args(["s_client", "-connect", &broker.bootstrap()])
        .args(["-CAfile", "ca.pem", "-verify_return_error"])
        .args(options.split_whitespace());
    if broker.tls_directory().exists() {
        command.current_dir(broker.tls_directory());
    }
    command
}

/// Connects with openssl and ends the connection after the handshake.
fn s_client(broker: &Broker, options: &str) -> Output {
    run(
        "openssl",
        &mut s_client_command(broker, options),
        b"",
        LIMIT,
    )
}

#[test]
fn every_modern_client_gets_the_certificate() {
    let broker = start_with_tls("none");
    for (options, expected) in [
        ("-tls1_2", "Protocol  : TLSv1.2"),
        ("-tls1_3", "TLSv1.3, Cipher is TLS_AES"),
        // The host name that a client sends is ignored.
        ("-noservername", "Verification: OK"),
        ("-servername other.example", "Verification: OK"),
        ("-servername 127.0.0.1", "Verification: OK"),
        (
            "-servername localhost -verify_hostname localhost",
            "Verified peername: localhost",
        ),
        ("-verify_ip 127.0.0.1", "Verification: OK"),
    ] {
        let output = s_client(&broker, options).expect_success().text();
        assert!(output.contains(expected), "{options}:\n{output}");
    }
}

#[test]
fn sessions_are_resumed() {
    let broker = start_with_tls("none");
    for version in ["-tls1_2", "-tls1_3"] {
        let session = broker.tls_directory().join("session");
        let _ = fs::remove_file(&session);
        let save = format!("{version} -sess_out session");
        let mut first = RunningProgram::start("openssl", &mut s_client_command(&broker, &save));
        // With TLS 1.3, the session arrives after the handshake.
        broker.wait_until("a session is saved", || {
            fs::metadata(&session).is_ok_and(|file| file.len() > 0)
        });
        first.write_line("Q");
        first.wait_for_exit(LIMIT);
        let second = s_client(&broker, &format!("{version} -sess_in session"));
        let second = second.expect_success().text();
        assert!(second.contains("Reused, TLSv1"), "{version}:\n{second}");
    }
}

#[test]
fn clients_cannot_renegotiate() {
    let broker = start_with_tls("none");
    let mut command = s_client_command(&broker, "-tls1_2");
    let refused = run("openssl", &mut command, b"R\n", LIMIT).all_text();
    assert!(refused.contains("no renegotiation"), "{refused}");
}

#[test]
fn each_failure_is_logged_with_its_cause() {
    skip_unless_barnabas!();
    let broker = start_with_tls("required");
    let is_logged = |cause: &str| {
        let parts = ["listener=SSL", "peer=127.0.0.1:", cause];
        let is_line = |line: &str| parts.iter().all(|part| line.contains(part));
        broker.process().wait_for_line(0, is_line, LIMIT);
    };

    let mut plain = Connection::open(&broker);
    plain.send(&frame(0, 1, &api_versions())).unwrap();
    plain.expect_closed("a request without TLS");
    is_logged("the client does not use TLS, but this listener does");

    for (options, cause) in [
        ("-tls1_3", "the client sent no certificate"),
        ("-tls1_2", "the client sent no certificate"),
        (
            "-cert expired.pem -key expired.pem",
            "the certificate of the client has expired",
        ),
        (
            "-cert stranger.pem -key stranger.pem",
            "is not signed by an authority in the truststore",
        ),
        (
            "-tls1_2 -cipher AES128-SHA",
            "have no TLS cipher suite in common",
        ),
        (
            "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256",
            "enable one with ECDHE and AES-GCM or ChaCha20",
        ),
        ("-groups P-521", "with X25519, P-256 or P-384"),
        (
            "-servername kafka.1",
            "a server name (SNI) that is no valid",
        ),
        (
            "-tls1_1 -cipher ALL@SECLEVEL=0",
            "offers no TLS version of ssl.enabled.protocols",
        ),
        (
            "-CAfile stranger.pem",
            "does not trust the authority that signed it",
        ),
    ] {
        s_client(&broker, options);
        is_logged(cause);
    }
}

#[test]
fn a_tls_client_of_a_listener_without_tls_is_logged() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let mut client = Command::new("openssl");
    client.args(["s_client", "-connect", &broker.bootstrap()]);
    run("openssl", &mut client, b"", LIMIT);
    let is_logged = |line: &str| line.contains("the client uses TLS, but this listener does not");
    broker.process().wait_for_line(0, is_logged, LIMIT);
}

mod release {
    use super::*;

    #[test]
    fn a_thousand_incomplete_handshakes_delay_no_client() {
        allow_many_files().unwrap();
        let broker = start_with_tls("none");
        // The first request loads code and allocates buffers.
        kcat(&broker, &["-L"]);
        let before = broker.anonymous_bytes();
        let half_open: Vec<TcpStream> = (0..1000)
            .map(|number| {
                let mut stream = TcpStream::connect(broker.bootstrap()).unwrap();
                // The beginning of a ClientHello, and none at all.
                let sent = &b"\x16\x03\x01\x02\x00\x01\x00\x01"[..number % 9];
                stream.write_all(sent).unwrap();
                stream
            })
            .collect();
        kcat_with_input(&broker, &["-P", "-t", "t"], b"one\n");
        assert_eq!(kcat(&broker, &["-C", "-t", "t", "-e", "-q"]), b"one\n");
        broker.check_memory_growth(before);
        drop(half_open);
    }
}
