//! Servers that differ from MinIO, and the command that tries a server.

use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use protocol_tests::log_dirs::utf8;
use protocol_tests::minio::{OWNER, URL, prepare_broker, start_broker};
use protocol_tests::topics::{create_topic, delete_topic};
use protocol_tests::wait::{pause, wait_until};
use protocol_tests::wire::Connection;
use protocol_tests::{certificates, skip_unless_barnabas};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::remote_s3::proxy::{
    ALL, Filter, Proxy, READS_OF_RECORDS, SECOND_PARTS, Trouble, read_head,
};
use crate::remote_s3::topic::{LARGE, SMALL, TIERED};
use crate::tiered::expect_of;

const CHECK: &str = "tiered check-store";
const WRITES: Filter = |it| it.starts_with("PUT ");
const BULK_DELETIONS: Filter = |it| it.contains("?delete");
const COMPLETIONS: Filter = |it| it.starts_with("POST ") && it.contains("uploadId=");

#[test]
fn the_check_names_each_request_that_fails() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = prepare_broker(&proxy.address);
    expect_of(&node, CHECK, 0, &["replace: ok\n", "has passed"]);
    assert!(minio.objects().is_empty() && minio.unfinished_uploads().is_empty());
    for trouble in [Trouble::RefuseConditions(400), Trouble::RefuseIfMatch] {
        proxy.begin(ALL, trouble);
        expect_of(&node, CHECK, 0, &["lacks conditional writes"]);
    }
    for (filter, line) in [
        (WRITES, "write: FAILED"),
        (|it| it.starts_with("GET "), "read: FAILED"),
        (SECOND_PARTS, "write in parts: FAILED"),
        (|it| it.starts_with("DELETE "), "abort an upload: FAILED"),
        (|it| it.contains("list-type"), "list: FAILED"),
        (BULK_DELETIONS, "delete: FAILED"),
    ] {
        proxy.begin(filter, Trouble::Refuse(403, "AccessDenied"));
        expect_of(&node, CHECK, 1, &[line, "403 AccessDenied"]);
    }
    node.set_option("remote.log.storage.read.only", "true");
    expect_of(&node, CHECK, 1, &["read.only is true"]);
}

#[test]
fn a_server_without_bulk_deletion() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let node = start_broker(&proxy.address);
    let mut client = Connection::open(&node);
    SMALL.create_and_fill(&mut client);
    proxy.begin(BULK_DELETIONS, Trouble::Refuse(501, "NotImplemented"));
    delete_topic(&mut client, SMALL.name);
    wait_until("only the owner is left", || minio.objects().len() == 1);
    for status in [400, 404, 405] {
        proxy.begin(BULK_DELETIONS, Trouble::Refuse(status, "NoSuchKey"));
        expect_of(&node, CHECK, 0, &[]);
    }
}

#[test]
fn a_server_with_one_write_per_second_to_a_key() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let node = start_broker(&proxy.address);
    node.wait_for_log("tiered storage is ready");
    let owner_writes: Filter = |it| WRITES(it) && it.contains(OWNER);
    proxy.begin(owner_writes, Trouble::Refuse(429, "SlowDown"));
    let mut client = Connection::open(&node);
    create_topic(&mut client, SMALL.name, &SMALL.options(&TIERED));
    SMALL.write(&mut client, 0..25);
    proxy.wait_for_hit();
    pause(Duration::from_millis(1500));
    proxy.mend();
    SMALL.wait_for_local_start(&mut client, 20);
    assert!(!node.output().contains("error 429"), "{}", node.output());
}

#[test]
fn a_server_that_demands_checksums() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    proxy.begin(WRITES, Trouble::DemandHeader("x-amz-checksum-sha256: "));
    let mut node = prepare_broker(&proxy.address);
    node.set_option("remote.log.storage.s3.checksum.enable", "true");
    node.restart();
    let mut client = Connection::open(&node);
    LARGE.create_and_fill(&mut client);
    LARGE.read(&mut client, 0..25);
    node.set_option("remote.log.storage.s3.checksum.enable", "false");
    expect_of(&node, CHECK, 1, &["checksum.enable=true"]);
}

#[test]
fn a_server_that_demands_a_header_for_encryption() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    for (option, value, header) in [
        ("encryption", "AES256", "server-side-encryption: AES256"),
        ("kms.key.id", "ours", "aws-kms-key-id: ours"),
    ] {
        proxy.begin(WRITES, Trouble::DemandHeader(header));
        let mut node = prepare_broker(&proxy.address);
        node.set_option(&format!("remote.log.storage.s3.{option}"), value);
        // The request passes the proxy, but this MinIO has no keys to encrypt with.
        expect_of(&node, CHECK, 1, &["501 NotImplemented"]);
    }
}

#[test]
fn a_virtual_hosted_address_has_no_bucket_in_its_path() {
    let minio = start_minio!();
    let mut node = prepare_broker(&minio.address());
    // MinIO takes the first part of the prefix for its bucket.
    node.set_option(URL, "s3://in-the-host/tier/one/cluster");
    node.set_option("remote.log.storage.s3.virtual.hosted.enable", "true");
    node.set_option(
        "remote.log.storage.s3.endpoint",
        &format!("http://{}/", minio.address()),
    );
    node.restart();
    wait_until("the store is claimed", || minio.objects().contains(OWNER));
}

#[test]
fn a_tag_without_quotes_causes_no_download() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    proxy.begin(COMPLETIONS, Trouble::UnquoteTag);
    let node = start_broker(&proxy.address);
    LARGE.create_and_fill(&mut Connection::open(&node));
    assert!(!proxy.take_requests().iter().any(|it| READS_OF_RECORDS(it)));
}

#[test]
fn a_server_that_comes_up_after_an_idle_broker_is_reported_as_ready() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    proxy.begin(ALL, Trouble::Refuse(404, "NoSuchBucket"));
    let node = start_broker(&proxy.address);
    pause(Duration::from_secs(1));
    proxy.mend();
    node.wait_for_log("tiered storage is ready");
}

#[test]
fn a_server_with_a_private_authority() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    certificates::create(directory.path());
    let address = refuse_over_tls(&directory.path().join("server.pem"));
    let [ca, absent] = ["ca.crt", "absent"].map(|it| directory.path().join(it));
    for (option, variable, expected) in [
        (utf8(&ca), "", "error 418"),
        ("", utf8(&ca), "error 418"),
        ("", utf8(&absent), "set remote.log.storage.s3.ca.file"),
    ] {
        let mut node = prepare_broker(&address);
        node.set_option(
            "remote.log.storage.s3.endpoint",
            &format!("https://{address}"),
        );
        node.set_option("remote.log.storage.s3.ca.file", option);
        node.set_env("AWS_CA_BUNDLE", variable);
        node.restart();
        node.wait_for_log(expected);
    }
}

/// Returns the address of a server that responds to each request with the status 418.
fn refuse_over_tls(pem: &Path) -> String {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let chain = vec![CertificateDer::from_pem_file(pem).unwrap()];
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(pem).unwrap());
    let config = Arc::new(config.unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let mut tls = StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), client);
            if read_head(&mut BufReader::new(&mut tls)).is_ok() {
                let _ = tls.write_all(b"HTTP/1.1 418 No\r\nContent-Length: 0\r\n\r\n");
            }
        }
    });
    address
}

mod release {
    use super::*;

    #[test]
    fn a_server_that_needs_long_to_join_parts() {
        let minio = start_minio!();
        let proxy = Proxy::to(&minio);
        proxy.begin(
            |it| COMPLETIONS(it) && it.contains("/00000000000000000000-"),
            Trouble::Delay(Duration::from_secs(35)),
        );
        let node = start_broker(&proxy.address);
        LARGE.create_and_fill(&mut Connection::open(&node));
        assert_eq!(proxy.hits(), 1);
    }
}
