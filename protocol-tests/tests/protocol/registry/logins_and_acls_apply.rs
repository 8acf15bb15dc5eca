//! The registry of a broker with logins, TLS and ACLs.

use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use protocol_tests::acls::{self, AUTHORIZER, acl};
use protocol_tests::broker::{Broker, free_port};
use protocol_tests::measure::cpu_time;
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::users::create_user;
use protocol_tests::wire::{Connection, str_bytes};
use serde_json::{Value, json};

const NONE: &Value = &Value::Null;

/// The test administers the broker through its listener without a login.
pub(crate) fn broker_with_further_listener(protocol: &str) -> Broker {
    let mut broker = Broker::prepare(&[AUTHORIZER, ("super.users", "User:ANONYMOUS;User:admin")]);
    let own = broker.bootstrap();
    let controller = broker.controller_address();
    let clients = format!("PLAINTEXT://{own},CLIENT://127.0.0.1:{}", free_port());
    broker.set_option("listeners", &format!("{clients},CONTROLLER://{controller}"));
    broker.set_option("advertised.listeners", &clients);
    broker.set_option("inter.broker.listener.name", "PLAINTEXT");
    broker.set_option(
        "listener.security.protocol.map",
        &format!("PLAINTEXT:PLAINTEXT,CLIENT:{protocol},CONTROLLER:PLAINTEXT"),
    );
    broker
}

#[test]
fn users_get_what_the_acls_of_topics_allow() {
    skip_unless_barnabas!();
    let mut broker = broker_with_further_listener("SASL_PLAINTEXT");
    broker.set_option(
        "sasl.enabled.mechanisms",
        "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
    );
    broker.set_option("connection.failed.authentication.delay.ms", "0");
    for (mechanism, entry) in [
        (
            "plain",
            r#"plain.PlainLoginModule required user_admin="secret";"#,
        ),
        (
            "oauthbearer",
            r#"oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="node";"#,
        ),
    ] {
        broker.set_option(
            &format!("listener.name.client.{mechanism}.sasl.jaas.config"),
            &format!("org.apache.kafka.common.security.{entry}"),
        );
    }
    let anonymous = Registry::enable(&mut broker);
    broker.restart();
    anonymous.wait_until_open();
    let mut client = Connection::open(&broker);
    create_user(&mut client, "ann", "secret");
    let grants = [
        ("User:ann", "Allow Write Topic orders"),
        ("User:bob", "Allow Read Topic orders"),
    ];
    acls::create(
        &mut client,
        grants.map(|(user, text)| acl(text).with_principal(str_bytes(user))),
    );
    // These are admin:secret, ann:secret, ann:wrong, and an unsigned token of bob.
    let [admin, ann, wrong, bob] = [
        "Basic YWRtaW46c2VjcmV0",
        "basic YW5uOnNlY3JldA==",
        "Basic YW5uOndyb25n",
        "Bearer eyJhbGciOiJub25lIn0.eyJzdWIiOiJib2IiLCJleHAiOjQwMDAwMDAwMDB9.",
    ]
    .map(|it| anonymous.with_header(&format!("Authorization: {it}")));
    for stranger in [
        &anonymous,
        &wrong,
        &anonymous.with_header("Authorization: Bearer x"),
    ] {
        assert_eq!(
            (
                stranger.code("GET /", NONE),
                stranger.code("GET /subjects", NONE)
            ),
            (401, 401)
        );
    }
    broker.wait_for_log("Failed authentication");

    assert_eq!(ann.register("orders-value", r#""int""#), 1);
    assert_eq!(admin.register("salaries-value", r#""long""#), 2);
    assert_eq!(bob.get("/schemas/ids/1")["schema"], "\"int\"");
    assert_eq!(bob.get("/subjects"), json!(["orders-value"]));
    let schema = json!({"schema": "\"long\""});
    for (user, request, body) in [
        (&bob, "POST /subjects/orders-value/versions", &schema),
        (&bob, "GET /schemas/ids/2", NONE),
        (&ann, "POST /subjects/shared/versions", &schema),
        (&ann, "DELETE /subjects/orders-value", NONE),
        (
            &ann,
            "PUT /config/orders-value",
            &json!({"compatibility": "NONE"}),
        ),
    ] {
        assert_eq!(user.code(request, body), 40301, "{request}");
    }
    assert!(
        broker
            .wait_for_log("registered a schema")
            .contains("User:ann")
    );

    broker.stop();
    broker.set_option("schema.registry.listener.name", "PLAINTEXT");
    broker.launch();
    assert!(
        broker
            .wait_for_exit()
            .1
            .contains("the registry of a secured broker would be open")
    );
}

#[cfg(feature = "later-tiers")]
pub(crate) fn broker_with_certificates() -> Broker {
    let mut broker = broker_with_further_listener("SSL");
    // Only the further listener has TLS, so that the tools of the test need none.
    let directory = broker.tls_directory();
    protocol_tests::certificates::create(&directory);
    for (store, file) in [("keystore", "server.pem"), ("truststore", "ca.pem")] {
        let location = directory.join(file).display().to_string();
        broker.set_option(&format!("ssl.{store}.type"), "PEM");
        broker.set_option(&format!("ssl.{store}.location"), &location);
    }
    broker.set_option("ssl.client.auth", "requested");
    broker
}

#[test]
fn silent_connections_do_not_cut_off_a_request() {
    use std::io::{Read, Write};
    use std::net::TcpStream;

    skip_unless_barnabas!();
    let (_broker, registry) = Registry::start(&[]);
    let connect = || TcpStream::connect(&registry.address).unwrap();
    let mut client = connect();
    let body = r#"{"schema":"\"int\""}"#;
    let head = "POST /subjects/s/versions HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
                Content-Type: application/json\r\nExpect: 100-continue\r\nContent-Length: 20\r\n\r\n";
    client.write_all(head.as_bytes()).unwrap();
    client
        .read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()])
        .unwrap();
    let mut silent: Vec<_> = (0..600).map(|_| connect()).collect();
    assert_eq!(silent[0].read(&mut [0]).unwrap(), 0, "the limit is reached");
    client.write_all(body.as_bytes()).unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[test]
fn a_verified_password_is_cheap_until_its_credential_changes() {
    skip_unless_barnabas!();
    let mut broker = broker_with_further_listener("SASL_PLAINTEXT");
    broker.set_option("sasl.enabled.mechanisms", "SCRAM-SHA-256");
    broker.set_option("connection.failed.authentication.delay.ms", "0");
    let anonymous = Registry::enable(&mut broker);
    broker.restart();
    anonymous.wait_until_open();
    let mut client = Connection::open(&broker);
    create_user(&mut client, "ann", "secret");
    create_user(&mut client, "admin", "another");
    // These are ann:secret, ann:wrong and admin:secret.
    let [first, second, other_user] = ["YW5uOnNlY3JldA==", "YW5uOndyb25n", "YWRtaW46c2VjcmV0"]
        .map(|it| anonymous.with_header(&format!("Authorization: Basic {it}")));
    let code = |user: &Registry| user.code("GET /", NONE);
    let pid = broker.process().pid();
    let cost = |user: &Registry, expected: i64| {
        let before = cpu_time(pid).unwrap();
        (0..200).for_each(|_| assert_eq!(code(user), expected));
        (cpu_time(pid).unwrap() - before) / 200
    };
    let right = cost(&first, 0);
    let wrong = cost(&second, 401);
    let none = cost(&anonymous, 401);
    println!("{right:?} with the password, {wrong:?} with a wrong one, {none:?} without any");
    assert!(right < (wrong + none) / 2);
    assert_eq!(code(&other_user), 401);

    create_user(&mut client, "ann", "wrong");
    assert_eq!((code(&first), code(&second)), (401, 0));
    let deletion = ScramCredentialDeletion::default()
        .with_name(str_bytes("ann"))
        .with_mechanism(1);
    let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
    assert_eq!(client.call(0, &request).results[0].error_code, 0);
    assert_eq!((code(&first), code(&second)), (401, 401));
}

#[cfg(feature = "later-tiers")]
mod second {
    use std::process::Command;

    use protocol_tests::process::run;
    use protocol_tests::wait::LIMIT;

    use super::*;

    #[test]
    fn a_certificate_is_a_login() {
        skip_unless_barnabas!();
        let mut broker = broker_with_certificates();
        let registry = Registry::enable(&mut broker);
        broker.restart();
        registry.wait_until_open();
        let status = |scheme: &str, options: &[&str]| {
            let mut curl = Command::new("curl");
            curl.current_dir(broker.tls_directory()).args([
                "-s",
                "--noproxy",
                "*",
                "--cacert",
                "ca.pem",
                "-o/dev/null",
                "-w%{http_code}",
            ]);
            let url = format!("{scheme}://{}/subjects/s/versions", registry.address);
            run("curl", curl.args(options).arg(url), b"", LIMIT).text()
        };
        assert_eq!(status("http", &[]), "400");
        assert_eq!(status("https", &[]), "401");
        assert_eq!(status("https", &["--cert", "client.pem"]), "403");
        broker.wait_for_log("Principal = User:CN=client");
    }
}
