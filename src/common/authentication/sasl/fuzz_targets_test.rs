//! The fuzz target for the messages of a login.

use std::sync::LazyLock;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures_util::FutureExt;

use super::listener::ListenerSasl;
use super::scram::{self, Introduced};
use super::step::Step;
use super::testkit::{OAUTH, PLAIN, SCRAM, Stored, listener};
use barnabas_os::fuzz_target;
use barnabas_security::scram::Mechanism;

const PASSWORD: &str = "secret";
/// That of the delegation tokens of the test kit.
const TOKEN_PASSWORD: &str = "AQID";

static STORED: LazyLock<Stored> = LazyLock::new(|| Stored::with_users(&["a=n,n"], PASSWORD));
static LISTENERS: LazyLock<[(&str, ListenerSasl); 3]> = LazyLock::new(|| {
    let plain = format!("{PLAIN} user_ann=secret user_root=a-password-that-no-input-has");
    let oauth = format!("{OAUTH} unsecuredValidatorRequiredScope=kafka");
    let entries = [
        ("PLAIN", &*plain),
        ("SCRAM-SHA-256", SCRAM),
        ("OAUTHBEARER", &*oauth),
    ];
    entries.map(|(mechanism, entry)| (mechanism, listener(mechanism, entry, "")))
});

#[test]
fn logins() {
    let proof = format!(",p={}=", "A".repeat(43));
    let claims = br#"{"sub":"ann","iat":1,"exp":9e9,"scope":["kafka"]}"#;
    let seeds = [
        b"ann\0ann\0secret".to_vec(),
        fuzz_target::join(&[b"n,,n=root,r=abc", b"c=biws,", proof.as_bytes()]),
        fuzz_target::join(&[
            b"n,a=a=3Dn=2Cn,n=a=3Dn=2Cn,r=abc,tokenauth=false",
            b"c=biws,",
            proof.as_bytes(),
        ]),
        b"n,,n=valid,r=abc,tokenauth=true".to_vec(),
        fuzz_target::join(&[b"n,a=ann,\x01auth=Bearer %\x01k=v\x01\x01", claims]),
        fuzz_target::join(&[b"a=n,n", PASSWORD.as_bytes(), b",s=c2FsdA==,i=4096"]),
        fuzz_target::join(&[b"valid", TOKEN_PASSWORD.as_bytes(), b",s=,i=0"]),
    ];
    fuzz_target::run("logins", &seeds, |it| log_in(it) | check_password(it));
}

/// The input has the first message, and the parts of the second one around the server's nonce. It
/// counts as accepted if some mechanism goes on after the first.
fn log_in(input: &[u8]) -> bool {
    let [first, before_nonce, after_nonce] = fuzz_target::split(input);
    let first = &with_token(first, before_nonce);
    let mut is_accepted = false;
    for (name, listener) in LISTENERS.iter() {
        let mut exchange = listener.mechanism(name).unwrap().begin(&*STORED);
        let mut step = exchange.step(first).now_or_never().unwrap();
        is_accepted |= matches!(step, Step::Challenge(_) | Step::Accepted(..));
        if let Step::Challenge(challenge) = &step {
            let nonce = challenge.split(|it| *it == b',').next().unwrap();
            let second = [before_nonce, nonce, after_nonce].concat();
            step = exchange.step(&second).now_or_never().unwrap();
        }
        match step {
            // Everyone can make an unsecured token for any name.
            Step::Accepted(..) if *name == "OAUTHBEARER" => {}
            Step::Accepted(_, identity) => assert_eq!(identity.principal.name(), "ann"),
            Step::Challenge(_) => panic!("the exchange does not end"),
            Step::Rejected(_) | Step::RejectedAfterChallenge(..) => {}
        }
    }
    is_accepted
}

/// Replaces the first `%` by a token with these claims, since a fuzzer cannot see through Base64.
fn with_token(message: &[u8], claims: &[u8]) -> Vec<u8> {
    let header = BASE64_URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
    let token = format!("{header}.{}.", BASE64_URL_SAFE_NO_PAD.encode(claims));
    let parts = Vec::from_iter(message.splitn(2, |it| *it == b'%'));
    parts.join(token.as_bytes())
}

/// No fuzzer finds a valid proof of SCRAM, so our client makes one. The input has a name, a
/// password, and the challenge of a hostile server after its nonce.
fn check_password(input: &[u8]) -> bool {
    let [name, password, challenge] = fuzz_target::split(input).map(String::from_utf8_lossy);
    // The derivation of a key takes as long as a thousand other inputs.
    if ![PASSWORD, TOKEN_PASSWORD].contains(&&*password) {
        return false;
    }
    let (client, first) = Introduced::new(Mechanism::Sha256, &name, false);
    let first = String::from_utf8(first).unwrap();
    let (_, nonce) = first.rsplit_once(",r=").unwrap();
    client.answer(format!("r={nonce}{challenge}").as_bytes(), &password);

    let checked = scram::check_password(Mechanism::Sha256, &*STORED, (&name, &password), 2);
    let is_right = [("a=n,n", PASSWORD), ("valid", TOKEN_PASSWORD)].contains(&(&name, &password));
    assert_eq!(checked.is_ok(), is_right);
    is_right
}
