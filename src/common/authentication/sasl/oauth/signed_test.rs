//! Signed tokens, with an issuer on this machine whose keys change.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use aws_lc_rs::{hmac, rand};
use base64::Engine;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::jwt::{BASE64, Jwt};
use super::keys::KeySet;
use super::message;
use crate::sasl::listener::ListenerSasl;
use crate::sasl::step::Step;
use crate::sasl::testkit::{OAUTH, Stored, listener, log_in, login, try_listener};
use barnabas_os::tasks::Tasks;
use barnabas_os::{clock, net};
use barnabas_security::fuzz;

struct Signer {
    id: &'static str,
    key: EcdsaKeyPair,
}

impl Signer {
    fn new(id: &'static str) -> Self {
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        Self { id, key }
    }

    fn key_set(&self) -> String {
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        let x = BASE64.encode(x);
        let y = BASE64.encode(y);
        let own = json!({"kty": "EC", "crv": "P-256", "kid": self.id, "x": x, "y": y});
        let symmetric = json!({"kty": "oct", "kid": "shared", "k": BASE64.encode([7; 32])});
        json!({"keys": [{"kty": "unknown"}, symmetric, own]}).to_string()
    }

    fn token(&self, changes: &Value) -> String {
        self.token_with_header(&json!({"alg": "ES256", "kid": self.id}), changes)
    }

    fn token_with_header(&self, header: &Value, changes: &Value) -> String {
        let signed = unsigned(header, changes);
        let signature = self.key.sign(&rand::SystemRandom::new(), signed.as_bytes());
        format!("{signed}.{}", BASE64.encode(signature.unwrap()))
    }
}

/// The first two parts of a token with valid claims and these changes; null removes a claim.
fn unsigned(header: &Value, changes: &Value) -> String {
    let mut claims =
        json!({"sub": "ann", "iss": "us", "aud": "kafka", "iat": 1, "exp": in_seconds(900)});
    let all = claims.as_object_mut().unwrap();
    all.extend(changes.as_object().unwrap().clone());
    all.retain(|_, value| !value.is_null());
    [header, &claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".")
}

fn in_seconds(seconds: i64) -> i64 {
    clock::wall_ms() / 1000 + seconds
}

/// An HTTP server with one response for all requests.
struct Issuer {
    url: String,
    /// The body; without one, the status is 503.
    body: Mutex<Option<String>>,
    requests: Mutex<Vec<String>>,
    tasks: Tasks,
}

impl Issuer {
    fn start(body: Option<String>) -> Arc<Self> {
        let socket = net::listen(([127, 0, 0, 1], 0).into(), Default::default()).unwrap();
        let issuer = Arc::new(Self {
            url: format!("http://{}/path?q", socket.local_addr().unwrap()),
            body: Mutex::new(body),
            requests: Mutex::default(),
            tasks: Tasks::new(),
        });
        let shared = issuer.clone();
        issuer.tasks.spawn_until_stopped("issuer", async move {
            while let Ok((mut stream, _)) = socket.accept().await {
                // The client writes a whole request at once.
                let mut request = Vec::with_capacity(4096);
                stream.read_buf(&mut request).await.unwrap();
                shared
                    .requests
                    .lock()
                    .push(String::from_utf8(request).unwrap());
                let response = match shared.body.lock().clone() {
                    Some(body) => format!("HTTP/1.1 200 OK\r\n\r\n{body}"),
                    None => "HTTP/1.1 503 Down\r\n\r\n".to_owned(),
                };
                // The client stops reading a body that is too large.
                let _ = stream.write_all(response.as_bytes()).await;
            }
        });
        issuer
    }

    fn listener(&self, options: &str) -> ListenerSasl {
        let options = format!(
            "sasl.oauthbearer.jwks.endpoint.url={}\nsasl.oauthbearer.expected.issuer=us\n{options}",
            self.url
        );
        let server = listener("OAUTHBEARER", OAUTH, &options);
        server.start(&self.tasks);
        server
    }
}

const AUDIENCES: &str =
    "listener.name.client.oauthbearer.sasl.oauthbearer.expected.audience=x,kafka";

/// The name of the accepted user, or the cause of the rejection.
async fn outcome(server: &ListenerSasl, token: &str) -> String {
    let stored = Stored::default();
    let mut exchange = server.mechanism("OAUTHBEARER").unwrap().begin(&stored);
    match exchange
        .step(&message::encode(token, &Default::default()))
        .await
    {
        Step::Accepted(_, identity) => identity.principal.to_string(),
        Step::RejectedAfterChallenge(challenge, rejection) => {
            assert_eq!(challenge, br#"{"status":"invalid_token"}"#);
            rejection.cause.into_owned()
        }
        other @ (Step::Challenge(_) | Step::Rejected(_)) => panic!("{other:?}"),
    }
}

/// Repeats a login, since a busy machine can delay new keys beyond the wait of one.
async fn wait_for_outcome(server: &ListenerSasl, token: &str, expected: &str) {
    let deadline = clock::now() + Duration::from_secs(60);
    while !outcome(server, token).await.contains(expected) {
        assert!(clock::now() < deadline, "{}", outcome(server, token).await);
        clock::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn claims_are_checked_with_the_allowed_clock_skew() {
    let signer = Signer::new("one");
    let issuer = Issuer::start(Some(signer.key_set()));
    let server = issuer.listener(&format!(
        "{AUDIENCES}\nsasl.oauthbearer.clock.skew.seconds=600"
    ));
    wait_for_outcome(&server, &signer.token(&json!({})), "User:ann").await;
    for (changes, expected) in [
        (
            json!({"aud": ["other", "kafka"], "sub": " bob "}),
            "User:bob",
        ),
        (
            json!({"exp": in_seconds(-10), "nbf": in_seconds(500)}),
            "User:ann",
        ),
        (json!({"exp": 1e300}), "User:ann"),
        (json!({"exp": in_seconds(-601)}), "has expired"),
        (json!({"nbf": in_seconds(900)}), "not valid yet"),
        (json!({"exp": null}), "claim exp"),
        (json!({"exp": "tomorrow"}), "claim exp"),
        (json!({"iat": null}), "claim iat"),
        (json!({"sub": " "}), "claim sub"),
        (json!({"iss": "them"}), "issuer"),
        (json!({"iss": null}), "issuer"),
        (json!({"aud": "kafka2"}), "audience"),
        (json!({"aud": null}), "audience"),
    ] {
        let got = outcome(&server, &signer.token(&changes)).await;
        assert!(got.contains(expected), "{changes}: {got}");
    }
    let without_audience = issuer.listener("");
    wait_for_outcome(
        &without_audience,
        &signer.token(&json!({"aud": null})),
        "User:ann",
    )
    .await;
    assert!(
        outcome(&without_audience, &signer.token(&json!({})))
            .await
            .contains("audience")
    );
}

#[tokio::test]
async fn only_a_missing_expectation_can_be_waived() {
    let signer = Signer::new("one");
    let issuer = Issuer::start(Some(signer.key_set()));
    let allow = "sasl.oauthbearer.allow.unverified.audience";
    let for_others = signer.token(&json!({"aud": "others"}));
    let server = issuer.listener(&format!("{allow}=true"));
    wait_for_outcome(&server, &for_others, "User:ann").await;
    let server = issuer.listener(&format!("{allow}=true\n{AUDIENCES}"));
    wait_for_outcome(&server, &for_others, "audience").await;
}

#[tokio::test]
async fn a_waiver_that_is_set_to_false_needs_the_expectation() {
    let issuer = Issuer::start(None);
    for claim in ["audience", "issuer"] {
        let load = |options: &str| {
            let text = format!(
                "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.jaas.config={OAUTH};\n\
                 sasl.oauthbearer.jwks.endpoint.url={}\n{options}",
                issuer.url
            );
            try_listener(&text, "").map(drop)
        };
        let strict = format!("sasl.oauthbearer.allow.unverified.{claim}=false");
        let expected = format!("sasl.oauthbearer.expected.{claim}");
        assert_eq!(load(""), Ok(()));
        assert_eq!(load(&format!("{strict}\n{expected}=us")), Ok(()));
        let refusal = load(&strict).unwrap_err().message;
        assert!(
            refusal.contains(&format!("{strict} needs {expected}")),
            "{refusal}"
        );
    }
}

#[tokio::test]
async fn a_token_cannot_choose_how_it_is_verified() {
    let signer = Signer::new("one");
    let none = json!({});
    let issuer = Issuer::start(Some(signer.key_set()));
    let server = issuer.listener(AUDIENCES);
    wait_for_outcome(
        &server,
        &signer.token_with_header(&json!({"alg": "ES256"}), &none),
        "User:ann",
    )
    .await;
    let with_secret = |id: &str, secret: &[u8]| {
        let signed = unsigned(&json!({"alg": "HS256", "kid": id}), &none);
        let tag = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, secret),
            signed.as_bytes(),
        );
        format!("{signed}.{}", BASE64.encode(tag))
    };
    let cases = [
        (
            format!("{}.", unsigned(&json!({"alg": "none"}), &none)),
            "no signature",
        ),
        (
            format!("{}.", unsigned(&json!({"alg": "ES256"}), &none)),
            "signature of the token is wrong",
        ),
        (
            with_secret("one", signer.key.public_key().as_ref()),
            "no key",
        ),
        (with_secret("shared", &[7; 32]), "no key"),
        (
            Signer::new("one").token(&none),
            "signature of the token is wrong",
        ),
        (
            signer.token_with_header(&json!({"alg": "ES256", "crit": ["x"]}), &none),
            "critical",
        ),
        ("opaque".to_owned(), "not a JSON Web Token"),
        (
            signer.token(&json!({"groups": "x".repeat(100_000)})),
            "at most 128 KiB",
        ),
    ];
    let checks = cases.iter().map(async |(token, expected)| {
        let got = outcome(&server, token).await;
        assert!(got.contains(expected), "{expected}: {got}");
    });
    futures_util::future::join_all(checks).await;
}

#[tokio::test]
async fn keys_rotate_and_outlast_an_outage_of_the_issuer() {
    let old = Signer::new("old");
    let new = Signer::new("new");
    let none = json!({});
    let issuer = Issuer::start(None);
    let backoff = "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=100";
    let server = issuer.listener(&format!("{AUDIENCES}\n{backoff}"));
    assert!(
        outcome(&server, &old.token(&none))
            .await
            .contains("could not be read yet")
    );
    *issuer.body.lock() = Some(old.key_set());
    wait_for_outcome(&server, &old.token(&none), "User:ann").await;

    for broken in [
        None,
        Some("<html>".to_owned()),
        Some(" ".repeat(2 << 20) + &new.key_set()),
    ] {
        *issuer.body.lock() = broken;
        let before = issuer.requests.lock().len();
        while issuer.requests.lock().len() < before + 2 {
            assert!(outcome(&server, &new.token(&none)).await.contains("no key"));
            clock::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(outcome(&server, &old.token(&none)).await, "User:ann");
    }
    *issuer.body.lock() = Some(new.key_set());
    wait_for_outcome(&server, &new.token(&none), "User:ann").await;

    let before = issuer.requests.lock().len();
    let began = clock::now();
    let token = old.token(&none);
    let flood = futures_util::future::join_all((0..200).map(|_| outcome(&server, &token))).await;
    assert!(flood.iter().all(|it| it.contains("no key")));
    let requests = (issuer.requests.lock().len() - before) as u64;
    assert!(
        requests <= (clock::now() - began).as_secs() + 2,
        "{requests}"
    );
}

#[tokio::test]
async fn a_client_pauses_after_a_failed_request_and_reuses_its_token() {
    let signer = Signer::new("one");
    let keys = Issuer::start(Some(signer.key_set()));
    let server = keys.listener(AUDIENCES);
    wait_for_outcome(&server, &signer.token(&json!({})), "User:ann").await;
    let tokens = Issuer::start(None);
    let client = login(
        "OAUTHBEARER",
        &format!("{OAUTH} clientId=id clientSecret=secret scope='a b'"),
        &format!(
            "sasl.oauthbearer.token.endpoint.url={}\nsasl.login.retry.backoff.max.ms=10",
            tokens.url
        ),
    );
    let began = clock::now();
    let error = client.begin().await.err().unwrap().to_string();
    assert!(error.contains("503"), "{error}");
    for _ in 0..20 {
        assert!(client.begin().await.is_err());
    }
    let failed = tokens.requests.lock().len() as u64;
    assert!(failed <= (clock::now() - began).as_secs() + 2, "{failed}");
    *tokens.body.lock() = Some(json!({"access_token": signer.token(&json!({}))}).to_string());
    while client.begin().await.is_err() {
        clock::sleep(Duration::from_millis(10)).await;
    }
    let requests = tokens.requests.lock().clone();
    let identity = log_in(&client, &server, &Stored::default()).await.unwrap();
    assert_eq!(identity.principal.name(), "ann");
    assert_eq!(*tokens.requests.lock(), requests);
    assert!(requests[1].starts_with("POST /path?q "), "{requests:?}");
    assert!(
        requests[1].contains("Basic aWQ6c2VjcmV0\r\n"),
        "{requests:?}"
    );
    assert!(
        requests[1].ends_with("grant_type=client_credentials&scope=a+b"),
        "{requests:?}"
    );
}

#[test]
fn no_fuzzed_token_has_a_valid_signature_for_other_claims() {
    const WORDS: [&str; 10] = [
        "\"", "{", "[", ",", "\\u0000", "none", "HS256", "RS256", "\"kid\":", "null",
    ];
    let signer = Signer::new("one");
    let keys = KeySet::parse(signer.key_set().as_bytes(), false).unwrap();
    let token = signer.token(&json!({}));
    let original = Jwt::parse(&token).unwrap();
    fuzz::run(3000, |rng| {
        let mut parts: Vec<String> = token.split('.').map(str::to_owned).collect();
        let part = &mut parts[rng.next_below(3)];
        *part = if rng.chance_one_in(4) {
            fuzz::mutate_text(rng, part, &[".", "="])
        } else {
            BASE64.encode(fuzz::mutate(rng, &BASE64.decode(&part).unwrap(), &WORDS))
        };
        let changed = parts.join(".");
        if let Some(jwt) = Jwt::parse(&changed)
            && let Some(Ok(algorithm)) = jwt.header.alg.as_deref().map(str::parse)
            && keys.verify(&jwt, algorithm).is_ok()
        {
            assert_eq!(jwt.signed, original.signed);
        }
    });
}
