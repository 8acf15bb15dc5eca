//! Logins with passwords and unsecured tokens, and the options that they depend on.

use futures_util::FutureExt;

use super::listener::ListenerSasl;
use super::login::LoginError;
use super::step::Step;
use super::testkit::{OAUTH, PLAIN, SCRAM, Stored, listener, log_in, login, try_listener};
use barnabas_security::fuzz;

/// The name under which a login has succeeded, or the cause of its rejection.
async fn outcome(server: &ListenerSasl, stored: &Stored, mechanism: &str, entry: &str) -> String {
    match log_in(&login(mechanism, entry, ""), server, stored).await {
        Ok(identity) => identity.principal.to_string(),
        Err(rejection) => rejection.cause.into_owned(),
    }
}

async fn accepts_plain(server: &ListenerSasl, name: &str, password: &str) -> bool {
    let entry = format!("{PLAIN} username='{name}' password='{password}'");
    outcome(server, &Stored::default(), "PLAIN", &entry).await == format!("User:{name}")
}

async fn first_step(server: &ListenerSasl, stored: &Stored, mechanism: &str, text: &str) -> Step {
    let mut exchange = server.mechanism(mechanism).unwrap().begin(stored);
    exchange.step(text.as_bytes()).await
}

#[tokio::test]
async fn plain_gives_unknown_users_and_wrong_passwords_the_same_message() {
    let server = listener("PLAIN", &format!("{PLAIN} 'user_jö,=g'='pä ss'"), "");
    assert!(accepts_plain(&server, "jö,=g", "pä ss").await);
    let invalid = "Authentication failed: Invalid username or password";
    for (message, expected) in [
        ("\0jö,=g\0pä", invalid),
        ("\0nobody\0pä ss", invalid),
        ("\0\0x", "Authentication failed: username not specified"),
        ("\0x\0", "Authentication failed: password not specified"),
        ("\0jö,=g\0pä ss\0\0", "expected 3 tokens, got 4"),
        ("root\0jö,=g\0pä ss", "different from username"),
    ] {
        let step = first_step(&server, &Stored::default(), "PLAIN", message).await;
        let Step::Rejected(rejection) = step else {
            panic!("{message:?}: {step:?}");
        };
        assert!(!format!("{rejection:?}").contains("pä"), "{rejection:?}");
        assert!(
            rejection.message.unwrap().ends_with(expected),
            "{message:?}"
        );
    }
}

#[tokio::test]
async fn the_nearest_jaas_entry_applies() {
    let file = format!("KafkaServer {{ {SCRAM} user_a=scram; {PLAIN} user_a=\"${{secret}}\"; }};");
    let own_section = format!("{file} client.KafkaServer {{ {PLAIN} user_a=section; }};");
    let general =
        format!("sasl.enabled.mechanisms=PLAIN\nsasl.jaas.config={PLAIN} user_a=general;");
    let nearest =
        format!("{general}\nlistener.name.client.plain.sasl.jaas.config={PLAIN} user_a=nearest;");
    let bitnami = "client.users=b,a\nclient.passwords=x;variable".to_owned();
    let passwords = [
        "general",
        "from-property",
        "section",
        "nearest",
        "variable",
        "scram",
    ];
    let cases = [
        (&general, ""),
        (&general, &file),
        (&general, &own_section),
        (&nearest, &own_section),
        (&bitnami, ""),
    ];
    for ((options, file), expected) in cases.into_iter().zip(passwords) {
        let server = try_listener(options, file).unwrap();
        for password in passwords {
            let is_accepted = accepts_plain(&server, "a", password).await;
            assert_eq!(is_accepted, password == expected, "{expected}: {password}");
        }
    }
}

#[test]
fn options_that_cannot_work_are_refused_without_their_secrets() {
    let plain = "sasl.enabled.mechanisms=PLAIN\nlistener.name.client.plain.";
    let oauth = "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.";
    for (options, expected) in [
        (String::new(), "GSSAPI (Kerberos), the default"),
        ("sasl.enabled.mechanisms=plain".into(), "are PLAIN, SCRAM"),
        ("sasl.enabled.mechanisms=".into(), "No SASL mechanisms"),
        (
            format!("{plain}x=1"),
            "Could not find a 'KafkaServer' or 'client.KafkaServer' entry",
        ),
        (
            format!("{plain}sasl.jaas.config={PLAIN} user_a=hunter2"),
            "semi-colon",
        ),
        (
            format!("{oauth}jaas.config={SCRAM} password=hunter2;"),
            "has no module",
        ),
        (
            format!("{plain}sasl.jaas.config=com.acme.Ldap required p=hunter2;"),
            "com.acme.Ldap",
        ),
        (
            format!("{plain}sasl.server.callback.handler.class=com.acme.Ldap"),
            "not built in",
        ),
        (
            "client.users=a,b\nclient.passwords=hunter2".into(),
            "one password for each",
        ),
        (format!("{oauth}x=1"), "Could not find"),
        (
            format!(
                "{oauth}server.callback.handler.class=org.apache.kafka.common.security.oauthbearer.\
                 OAuthBearerValidatorCallbackHandler\nsasl.jaas.config={OAUTH};"
            ),
            "signed tokens need",
        ),
        (
            format!("{oauth}oauthbearer.jwks.endpoint.url=file:///none"),
            "keys in /none",
        ),
        (
            format!("{oauth}oauthbearer.jwks.endpoint.url=http://a:hunter2@b/"),
            "no password",
        ),
    ] {
        let error = try_listener(&options, "").err().expect(&options).message;
        assert!(error.contains(expected), "{options}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[tokio::test]
async fn scram_accepts_users_and_valid_delegation_tokens() {
    let stored = Stored::with_users(&["ann", "a=2C,ö"], "right");
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let server = listener(mechanism, SCRAM, "");
        for (options, expected) in [
            ("username=ann password=right", "User:ann"),
            ("username='a=2C,ö' password=right", "User:a=2C,ö"),
            ("username=ann password=wrong", "the password is wrong"),
            ("username=bob password=right", "no user of this name"),
            ("username=valid password=AQID tokenauth=true", "User:ann"),
            (
                "username=valid password=AQIE tokenauth=true",
                "the password is wrong",
            ),
            ("username=valid password=AQID", "no user of this name"),
            (
                "username=ann password=right tokenauth=true",
                "no delegation token",
            ),
            (
                "username=expired password=AQID tokenauth=true",
                "the delegation token has expired",
            ),
            (
                "username=reserved password=AQID tokenauth=true",
                "the owner of the delegation token is reserved",
            ),
        ] {
            let got = outcome(&server, &stored, mechanism, &format!("{SCRAM} {options}")).await;
            assert!(got.starts_with(expected), "{mechanism} {options}: {got}");
        }
    }
}

#[tokio::test]
async fn the_challenge_of_an_unknown_user_looks_like_that_of_a_known_one() {
    let server = listener("SCRAM-SHA-256", SCRAM, "");
    let stored = Stored::with_users(&["ann"], "x");
    let salt_and_count = async |name: &str| {
        let first = format!("n,,n={name},r=abc");
        let Step::Challenge(bytes) = first_step(&server, &stored, "SCRAM-SHA-256", &first).await
        else {
            panic!("{name} gets no challenge");
        };
        String::from_utf8(bytes)
            .unwrap()
            .split_once(",s=")
            .unwrap()
            .1
            .to_owned()
    };
    let known = salt_and_count("ann").await;
    let unknown = salt_and_count("bob").await;
    assert!(
        [known.as_str(), &unknown]
            .iter()
            .all(|it| it.len() == 43 && it.ends_with(",i=4096"))
    );
    assert_eq!(unknown, salt_and_count("bob").await);
    assert_ne!(unknown, salt_and_count("eve").await);
}

#[tokio::test]
async fn recorded_scram_messages_convince_neither_side_again() {
    let server = listener("SCRAM-SHA-512", SCRAM, "");
    let stored = Stored::with_users(&["ann"], "x");
    let enabled = server.mechanism("SCRAM-SHA-512").unwrap();
    let client = login(
        "SCRAM-SHA-512",
        &format!("{SCRAM} username=ann password=x"),
        "",
    );
    let (mut client, first) = client.begin().await.unwrap();
    let mut original = enabled.begin(&stored);
    let mut replay = enabled.begin(&stored);
    let Step::Challenge(challenge) = original.step(&first).await else {
        panic!("no challenge");
    };
    let proof = client.step(&challenge).unwrap().unwrap();
    assert!(matches!(original.step(&proof).await, Step::Accepted(..)));
    assert!(matches!(replay.step(&first).await, Step::Challenge(_)));
    assert!(matches!(replay.step(&proof).await, Step::Rejected(_)));
    assert!(matches!(
        client.step(b"v=AAAA"),
        Err(LoginError::WrongSignature)
    ));
}

#[tokio::test]
async fn unsecured_tokens_follow_the_options_of_their_jaas_entries() {
    let rules = "unsecuredValidatorPrincipalClaimName=who unsecuredValidatorRequiredScope='a b'";
    let server = listener("OAUTHBEARER", &format!("{OAUTH} {rules}"), "");
    let valid = "unsecuredLoginStringClaim_who=ann unsecuredLoginListClaim_scope='|b|c|a'";
    for (options, expected) in [
        (valid.to_owned(), "User:ann"),
        (
            valid.replace("|a", ""),
            "the token lacks one of the scopes [a, b]",
        ),
        (valid.replace("_who", "_sub"), "the claim who of the token"),
        (
            format!("{valid} unsecuredLoginLifetimeSeconds=0"),
            "the token has expired",
        ),
    ] {
        let entry = format!("{OAUTH} {options}");
        let got = outcome(&server, &Stored::default(), "OAUTHBEARER", &entry).await;
        assert!(got.starts_with(expected), "{options}: {got}");
    }
}

#[tokio::test]
async fn a_session_ends_with_its_token_or_at_the_limit_of_the_listener() {
    let entry =
        format!("{OAUTH} unsecuredLoginStringClaim_sub=ann unsecuredLoginLifetimeSeconds=900");
    for (limit, expected) in [(0, 800_000..=900_000), (5000, 5000..=5000)] {
        let option = format!("listener.name.client.oauthbearer.connections.max.reauth.ms={limit}");
        let server = listener("OAUTHBEARER", OAUTH, &option);
        let identity = log_in(
            &login("OAUTHBEARER", &entry, ""),
            &server,
            &Stored::default(),
        )
        .await;
        let enabled = server.mechanism("OAUTHBEARER").unwrap();
        let lifetime = enabled.session_lifetime_ms(&identity.unwrap()).unwrap();
        assert!(expected.contains(&lifetime), "{limit}: {lifetime}");
    }
}

/// A changed message may still be valid, but never for another user than the one with the password.
#[test]
fn fuzzed_messages_log_in_nobody_else() {
    const WORDS: [&str; 16] = [
        "\0",
        ",",
        "=",
        "=2C",
        "=3D",
        "n,",
        "a=root,",
        "n=root",
        "r=",
        ",p=",
        ",tokenauth=true",
        "\u{1}",
        "root",
        "é",
        ".",
        "auth=Bearer ",
    ];
    let stored = Stored::with_users(&["root"], "unknown");
    let plain = listener(
        "PLAIN",
        &format!("{PLAIN} user_ann=secret user_root=unknown"),
        "",
    );
    let scram = listener("SCRAM-SHA-256", SCRAM, "");
    let oauth = listener("OAUTHBEARER", OAUTH, "");
    let token = "n,a=ann,\u{1}auth=Bearer eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbm4iLCJleHAiOjllOX0.\u{1}k=v\u{1}\u{1}";
    let proof = format!(",p={}=", "A".repeat(43));
    fuzz::run(20_000, |rng| {
        let (server, name, first) = *fuzz::pick(
            rng,
            &[
                (&plain, "PLAIN", "ann\0ann\0secret"),
                (&scram, "SCRAM-SHA-256", "n,a=root,n=root,r=abc,x=y"),
                (&oauth, "OAUTHBEARER", token),
            ],
        );
        let mut exchange = server.mechanism(name).unwrap().begin(&stored);
        let message = fuzz::mutate(rng, first.as_bytes(), &WORDS);
        let mut step = exchange.step(&message).now_or_never().unwrap();
        if let Step::Challenge(challenge) = &step {
            let nonce = challenge.split(|byte| *byte == b',').next().unwrap();
            let last = fuzz::mutate(rng, &[b"c=biws,", nonce, proof.as_bytes()].concat(), &WORDS);
            step = exchange.step(&last).now_or_never().unwrap();
        }
        match step {
            // Everyone can make an unsecured token for any name.
            Step::Accepted(..) if name == "OAUTHBEARER" => {}
            Step::Accepted(_, identity) => assert_eq!(identity.principal.name(), "ann"),
            Step::Challenge(_) => panic!("the exchange does not end"),
            Step::Rejected(_) | Step::RejectedAfterChallenge(..) => {}
        }
    });
}
