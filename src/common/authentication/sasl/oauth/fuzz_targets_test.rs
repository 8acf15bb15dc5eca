//! The fuzz target for signed tokens, and for the keys of their issuer.

use std::sync::LazyLock;

use base64::Engine;
use serde_json::json;

use super::endpoint::Endpoint;
use super::jwt::{BASE64, Jwt};
use super::keys::KeySet;
use super::signed::SignedTokens;
use barnabas_config::properties;
use barnabas_config::sasl::{JavaEnvironment, SaslOptions};
use barnabas_os::fuzz_target;
use barnabas_os::testkit::TempDir;

const NOW_MS: i64 = 1_000_000;

/// Only its rules for claims are used, but it needs a file with a key.
static RULES: LazyLock<SignedTokens> = LazyLock::new(|| {
    let dir = TempDir::new();
    let path = dir.path().join("keys.json");
    let keys = json!({"keys": [{"kty": "oct", "k": BASE64.encode([7; 32])}]});
    std::fs::write(&path, keys.to_string()).unwrap();
    let text = format!(
        "sasl.mechanism=OAUTHBEARER\n\
         sasl.oauthbearer.jwks.endpoint.url=file://{}\n\
         sasl.oauthbearer.expected.issuer=us\n\
         sasl.oauthbearer.expected.audience=kafka",
        path.display()
    );
    let given = properties::last_values(&properties::parse_pairs(&text));
    let java = JavaEnvironment::default();
    let options = SaslOptions::of_client(&given, &java).unwrap();
    let keys = Endpoint::of(&options, "sasl.oauthbearer.jwks.endpoint.url");
    SignedTokens::load(keys.unwrap().unwrap(), &options).unwrap()
});

#[test]
fn signed_tokens() {
    let number = |bytes| BASE64.encode(vec![0xc5; bytes]);
    let keys = [
        json!({"kty": "EC", "crv": "P-256", "x": number(32), "y": number(31), "use": "sig"}),
        json!({"kty": "RSA", "kid": "k", "alg": "SHA256withRSA", "n": number(256), "e": "AQAB"}),
        json!({"kty": "OKP", "crv": "Ed25519", "x": number(32), "key_ops": ["verify"]}),
        json!({"kty": "oct", "k": number(32)}),
    ];
    let keys = json!({"keys": keys}).to_string();
    let claims = br#"{"sub":"ann","iss":"us","aud":["kafka"],"iat":1,"nbf":1,"exp":9e9}"#;
    let headers = [
        r#"{"alg":"ES256"}"#,
        r#"{"alg":"RS256","kid":"k"}"#,
        r#"{"alg":"EdDSA"}"#,
        r#"{"alg":"HS256"}"#,
    ];
    let seeds =
        headers.map(|it| fuzz_target::join(&[it.as_bytes(), claims, &[7; 64], keys.as_bytes()]));
    fuzz_target::run("signed_tokens", &seeds, check_token);
}

/// The input has the header, the claims and the signature of a token, and then a key set. No fuzzer
/// finds a valid signature, so the claims are checked whatever that is.
fn check_token(input: &[u8]) -> bool {
    let [header, claims, signature, keys] = fuzz_target::split(input);
    let parts = [header, claims, signature].map(|it| BASE64.encode(it));
    let token = parts.join(".");
    let Some(jwt) = Jwt::parse(&token) else {
        return false;
    };
    let algorithm = jwt.header.alg.as_deref().and_then(|it| it.parse().ok());
    if let Some(algorithm) = algorithm
        && let Some(keys) = KeySet::parse(keys, false)
    {
        // A degenerate key accepts made-up signatures, but only the issuer can publish one.
        let _ = keys.verify(&jwt, algorithm);
    }
    let Ok(claims) = jwt.claims() else {
        return false;
    };
    let Ok((user, valid_until_ms)) = RULES.check(&claims, NOW_MS) else {
        return false;
    };
    assert!(!user.is_empty());
    assert!(valid_until_ms > NOW_MS);
    assert_eq!(claims.get("iss"), Some(&json!("us")));
    assert!(claims.texts("aud").contains(&"kafka"));
    true
}
