//! Fuzz targets for the certificates of peers, and for key stores.

use std::fs;
use std::sync::LazyLock;
use std::time::Duration;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;

use super::certificate::Certificate;
use super::contents::KeyAccess;
use super::failure::{Peer, describe};
use super::name::format_name;
use super::testdata::certificates;
use super::trust::Trust;
use super::verify::ClientVerifier;
use super::{host, store};
use barnabas_os::fuzz_target;

const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(1_893_456_000));
const PASSWORD: Option<&str> = Some("secret");

static VERIFIER: LazyLock<ClientVerifier> = LazyLock::new(|| {
    let algorithms = default_provider().signature_verification_algorithms;
    let trust = Trust::new(certificates("root pinned"), algorithms).unwrap();
    ClientVerifier::new(trust.into(), &[], true)
});

#[test]
fn certificate_chains() {
    let chains = [
        "node",
        "leaf mid",
        "version-1 mid root",
        "policy policy-mid",
        "wildcards",
        "outside-team team-mid",
        "in-directory directory-mid",
        "too-deep too-deep-mid mid",
        "pss",
    ];
    let seeds = chains.map(|names| {
        let chain = certificates(names);
        fuzz_target::join(&Vec::from_iter(chain.iter().map(AsRef::as_ref)))
    });
    fuzz_target::run("certificate_chains", &seeds, verify_chain);
}

fn verify_chain(input: &[u8]) -> bool {
    let [peer, others @ ..] = fuzz_target::split::<4>(input);
    let others = others.into_iter().filter(|it| !it.is_empty());
    let others = Vec::from_iter(others.map(CertificateDer::from));
    if let Err(error) = VERIFIER.verify_client_cert(&peer.into(), &others, NOW) {
        let sentence = describe(&error, Peer::Client);
        assert!(!sentence.contains(char::is_control), "{sentence:?}");
    }
    let Ok(certificate) = Certificate::parse(peer) else {
        return false;
    };
    let _ = format_name(certificate.subject, ",");
    for name in ["a.example.com", "127.0.0.1"] {
        let _ = host::check(&certificate, &ServerName::try_from(name).unwrap());
    }
    true
}

#[test]
fn key_stores() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tls/testdata");
    let names = [
        "all.pem",
        "java.jks",
        "java.p12",
        "java-legacy.p12",
        "key-aes-256.pem",
        "key-pkcs12-rc2-40.pem",
        "openssl-plain.p12",
        "trust.jks",
    ];
    let seeds = names.map(|it| fs::read(format!("{directory}/{it}")).unwrap());
    fuzz_target::run("key_stores", &seeds, read_store);
}

/// Without a password no checksum is verified, so that changed content is parsed too.
fn read_store(file: &[u8]) -> bool {
    let text = &String::from_utf8_lossy(file);
    let chain = include_str!("testdata/server.pem");
    let results = [
        store::read_binary(file, None, KeyAccess::Decrypt(PASSWORD)),
        store::read_binary(file, PASSWORD, KeyAccess::Skip),
        store::read_pem_key(text, chain, PASSWORD),
        store::read_pem_trust(text),
    ];
    results.iter().any(Result::is_ok)
}
