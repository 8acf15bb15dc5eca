//! The fuzz target for the messages of a login.

use std::sync::LazyLock;

use futures_util::FutureExt;

use super::listener::ListenerSasl;
use super::step::Step;
use super::testkit::{OAUTH, PLAIN, SCRAM, Stored, listener};
use barnabas_os::fuzz_target;

static STORED: LazyLock<Stored> = LazyLock::new(|| Stored::with_users(&["root"], "unknown"));
static LISTENERS: LazyLock<[(&str, ListenerSasl); 3]> = LazyLock::new(|| {
    let plain = format!("{PLAIN} user_ann=secret user_root=a-password-that-no-input-has");
    let entries = [
        ("PLAIN", &*plain),
        ("SCRAM-SHA-256", SCRAM),
        ("OAUTHBEARER", OAUTH),
    ];
    entries.map(|(mechanism, entry)| (mechanism, listener(mechanism, entry, "")))
});

#[test]
fn logins() {
    let token = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbm4iLCJleHAiOjllOX0.";
    let proof = format!(",p={}=", "A".repeat(43));
    let seeds = [
        b"ann\0ann\0secret".to_vec(),
        fuzz_target::join(&[b"n,,n=root,r=abc", b"c=biws,", proof.as_bytes()]),
        fuzz_target::join(&[
            b"n,a=r=2C,n=r=2C,r=abc,tokenauth=false",
            b"c=biws,",
            proof.as_bytes(),
        ]),
        format!("n,a=ann,\u{1}auth=Bearer {token}\u{1}k=v\u{1}\u{1}").into_bytes(),
    ];
    fuzz_target::run("logins", &seeds, log_in);
}

/// The input has the first message, and the parts of the second one around the server's nonce. It
/// counts as accepted if some mechanism goes on after the first.
fn log_in(input: &[u8]) -> bool {
    let [first, before_nonce, after_nonce] = fuzz_target::split(input);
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
