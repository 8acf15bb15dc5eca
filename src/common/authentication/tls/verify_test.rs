//! Which chains of clients and servers are accepted, and the sentences for the others.

use std::time::Duration;

use rustls::crypto::aws_lc_rs::default_provider;

use super::*;
use crate::tls::failure::{Peer, describe};
use crate::tls::testdata::certificates;

/// The first of January 2030.
pub(super) const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(1_893_456_000));

pub(super) fn trust(trusted: Vec<CertificateDer<'static>>) -> Arc<Trust> {
    let algorithms = default_provider().signature_verification_algorithms;
    Arc::new(Trust::new(trusted, algorithms).unwrap())
}

fn client(chain: &str, trusted: &str) -> Result<(), String> {
    let chain = certificates(chain);
    let verifier = ClientVerifier::new(trust(certificates(trusted)), &[], true);
    let verified = verifier.verify_client_cert(&chain[0], &chain[1..], NOW);
    verified.map(drop).map_err(|it| describe(&it, Peer::Client))
}

fn server(chain: &str, trusted: &str, host: &str) -> Result<(), String> {
    let chain = certificates(chain);
    let verifier = ServerVerifier {
        former: Vec::new(),
        trust: trust(certificates(trusted)),
        checks_host_name: true,
    };
    let host = ServerName::try_from(host).unwrap();
    let verified = verifier.verify_server_cert(&chain[0], &chain[1..], &host, &[], NOW);
    verified.map(drop).map_err(|it| describe(&it, Peer::Server))
}

#[track_caller]
fn assert_refused(chain: &str, trusted: &str, cause: &str) {
    for result in [client(chain, trusted), server(chain, trusted, "localhost")] {
        let sentence = result.expect_err(chain);
        assert!(sentence.contains(cause), "{chain}: {sentence}");
    }
}

#[test]
fn chains_that_webpki_alone_refuses_are_accepted() {
    for (chain, trusted) in [
        ("version-1 mid", "root"),
        ("version-1 root mid", "root"),
        ("version-1", "mid"),
        ("authority-leaf", "root"),
        ("any-usage", "root"),
        ("policy policy-mid", "root"),
    ] {
        assert_eq!(client(chain, trusted), Ok(()), "{chain}");
        assert_eq!(server(chain, trusted, "localhost"), Ok(()), "{chain}");
    }
}

#[test]
fn the_limits_of_signers_apply_to_these_chains_too() {
    for (chain, cause) in [
        (
            "version-1",
            "is not signed by an authority in the truststore",
        ),
        ("by-false-root false-root", "has the name of its signer"),
        ("by-leaf leaf mid", "is not a CA certificate"),
        ("by-version-1 version-1 mid", "is not a CA certificate"),
        ("by-pinned pinned", "is not a CA certificate"),
        ("too-deep too-deep-mid mid", "more intermediates than a"),
        (
            "under-old-mid old-mid",
            "a signer in its chain that has exp",
        ),
        ("outside-team team-mid", "violates the name constraints"),
        ("authority-outside-team team-mid", "violates the name const"),
        ("critical", "a critical extension that is not supported"),
        ("qualified-policy", "a critical extension that is not"),
    ] {
        assert_refused(chain, "root pinned", cause);
    }
}

#[test]
fn what_only_java_accepts_is_refused_with_the_way_out() {
    for (chain, cause) in [
        (
            "sha-1",
            "is signed with SHA-1, which is not accepted: sign it again with SHA-256",
        ),
        ("pss", "rsa_pss_saltlen:digest"),
        ("rsa-1024", "use RSA with 2048 to 8192 bits"),
        ("under-rsa-1024 rsa-1024", "use RSA with 2048 to 8192 bits"),
        ("expired-pinned", "has expired: renew it"),
        (
            "in-directory directory-mid",
            "host names and addresses only",
        ),
    ] {
        assert_refused(chain, "root rsa-root expired-pinned", cause);
    }
}

#[test]
fn an_extended_key_usage_limits_a_certificate_and_those_below_it() {
    for chain in ["server-only", "under-server-mid server-mid"] {
        assert_eq!(server(chain, "root", "localhost"), Ok(()));
        assert_eq!(
            client(chain, "root").unwrap_err(),
            "the certificate of the client or a signer in its chain has an extended key usage \
             without clientAuth: issue it with that usage"
        );
        let of_stranger = client(chain, "other-root").unwrap_err();
        assert!(of_stranger.contains("is not signed by"), "{of_stranger}");
    }
}

#[test]
fn a_path_chooses_among_two_intermediates_of_one_name_and_no_more() {
    for chain in ["leaf old-mid mid", "leaf old-mid old-mid mid"] {
        assert_eq!(client(chain, "root"), Ok(()), "{chain}");
    }
    let mut chain = certificates("leaf old-mid old-mid mid");
    // Another serial number makes it a third certificate.
    let mut third = chain[2].to_vec();
    third[20] ^= 1;
    chain[2] = third.into();
    let verifier = ClientVerifier::new(trust(certificates("root")), &[], true);
    let verified = verifier.verify_client_cert(&chain[0], &chain[1..], NOW);
    verified.unwrap_err();
}

#[test]
fn wildcards_match_as_in_java() {
    for host in ["kafka-0.kafka-headless", "kafka-0.acme.test", "10.0.0.1"] {
        assert_eq!(server("wildcards", "root", host), Ok(()));
    }
    assert_eq!(
        server("wildcards", "root", "web.acme.test").unwrap_err(),
        "the certificate of the server is not issued for web.acme.test but for *.kafka-headless, \
         kafka-*.acme.test, 10.0.0.1: connect to one of its names, or add the host to its \
         alternative names"
    );
}
