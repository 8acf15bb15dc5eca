//! Stock clients and tools log in with each mechanism that they have, and report wrong credentials
//! by their own errors for authentication.

mod sessions;
mod setup;

use std::fs;
use std::process::Command;

use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::process::{Output, run};
use protocol_tests::stock::ToolOutput;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::Connection;

use self::setup::{Client, Library, Listener, Setup};

const WRONG_PLAIN: &str = "Authentication failed: Invalid username or password";
const WRONG_SCRAM: &str =
    "Authentication failed during authentication due to invalid credentials with SASL mechanism";
const WRONG_TOKEN: &str = r#"{"status":"invalid_token"}"#;
const JAVA_ERROR: &str = "org.apache.kafka.common.errors.SaslAuthenticationException";

#[test]
fn java_logs_in_with_each_mechanism() {
    let setup = Setup::start(&["alice"], &[]);
    let mut java = setup.client(Library::Java);
    check_mechanisms(&mut java, JAVA_ERROR, &[JAVA_ERROR, WRONG_TOKEN]);
    java.expect_success(Listener::File, "OAUTHBEARER alice alice-secret");
    for name in ["expired", "other-audience", "other-issuer"] {
        let login = format!("OAUTHBEARER {name} {name}-secret");
        java.expect_error(Listener::Clear, &login, &[JAVA_ERROR, WRONG_TOKEN]);
    }

    java.expect_success(Listener::Unsecured, "UNSECURED anyone kafka");
    let scope = r#"{"status":"insufficient_scope", "scope":"[kafka]"}"#;
    java.expect_error(
        Listener::Unsecured,
        "UNSECURED anyone other",
        &[JAVA_ERROR, scope],
    );
    java.expect_error(
        Listener::Clear,
        "UNSECURED alice kafka",
        &[JAVA_ERROR, WRONG_TOKEN],
    );
    let unsupported = [
        "UnsupportedSaslMechanismException",
        "enabled mechanisms are [OAUTHBEARER]",
    ];
    java.expect_error(
        Listener::Unsecured,
        "PLAIN alice alice-secret",
        &unsupported,
    );
}

#[test]
fn librdkafka_logs_in_with_each_mechanism() {
    let setup = Setup::start(&["alice"], &[]);
    let error = "code=_AUTHENTICATION";
    let mut client = setup.client(Library::Librdkafka);
    check_mechanisms(&mut client, error, &[error, "invalid_token"]);
}

#[test]
fn kafka_python_logs_in_with_each_mechanism() {
    let setup = Setup::start(&["alice"], &[]);
    let error = "SaslAuthenticationFailedError";
    let mut client = setup.client(Library::KafkaPython);
    check_mechanisms(&mut client, error, &[error, WRONG_TOKEN]);
}

#[test]
fn franz_go_logs_in_with_each_mechanism() {
    let setup = Setup::start(&["alice"], &[]);
    let mut client = setup.client(Library::FranzGo);
    let error = "SASL_AUTHENTICATION_FAILED";
    check_mechanisms(&mut client, error, &[error, WRONG_TOKEN]);
}

#[test]
fn kafkajs_logs_in_with_each_mechanism() {
    let setup = Setup::start(&["alice"], &[]);
    let mut client = setup.client(Library::KafkaJs);
    // It takes the challenge that describes the error of a token for a success, and sends a request.
    let wrong_token = ["Request is not valid given the current SASL state"];
    check_mechanisms(&mut client, "KafkaJSSASLAuthenticationError", &wrong_token);
}

/// `error` is the client's name for a failed login, and `wrong_token` the parts of that with a token.
#[track_caller]
fn check_mechanisms(client: &mut Client<'_>, error: &str, wrong_token: &[&str]) {
    for listener in [Listener::Clear, Listener::Tls] {
        for (mechanism, message) in [
            ("PLAIN", WRONG_PLAIN),
            ("SCRAM-SHA-256", WRONG_SCRAM),
            ("SCRAM-SHA-512", WRONG_SCRAM),
        ] {
            client.expect_success(listener, &format!("{mechanism} alice alice-secret"));
            let wrong = if listener == Listener::Tls {
                "nobody alice-secret"
            } else {
                "alice wrong"
            };
            client.expect_error(listener, &format!("{mechanism} {wrong}"), &[error, message]);
        }
        client.expect_success(listener, "OAUTHBEARER alice alice-secret");
        client.expect_error(listener, "OAUTHBEARER forged forged-secret", wrong_token);
    }
}

/// Debian's kcat has a librdkafka before 2.6.1, which repeats its nonce in the proof of SCRAM.
/// Kafka 4 refuses that.
#[test]
fn kcat_logs_in_with_passwords() {
    protocol_tests::skip_unless_barnabas!();
    let setup = Setup::start(&["alice"], &[]);
    for (listener, mechanism, message) in [
        (Listener::Clear, "PLAIN", WRONG_PLAIN),
        (Listener::Clear, "SCRAM-SHA-256", WRONG_SCRAM),
        (Listener::Tls, "SCRAM-SHA-512", WRONG_SCRAM),
    ] {
        Connection::open(&setup.broker).create_topic_with_leaders(mechanism, 1);
        let call = |password: &str, arguments: &[&str]| -> Output {
            let mut command = kcat(&setup, listener, mechanism);
            command.args([
                "-Xsasl.username=alice",
                &format!("-Xsasl.password={password}"),
            ]);
            run(
                "kcat",
                command.args(["-t", mechanism]).args(arguments),
                b"hello\n",
                LIMIT,
            )
        };
        call("alice-secret", &["-P"]).expect_success();
        assert_eq!(
            call("alice-secret", &["-C", "-c1"]).expect_success().text(),
            "hello\n"
        );
        let refused = call("wrong", &["-P"]);
        assert!(!refused.status.success());
        assert!(refused.stderr.contains(message), "{}", refused.stderr);
    }
}

fn kcat(setup: &Setup, listener: Listener, mechanism: &str) -> Command {
    let mut command = Command::new("kcat");
    command
        .args(["-b", &setup.address(listener)])
        .arg(format!("-Xsecurity.protocol={}", listener.protocol()))
        .arg(format!("-Xssl.ca.location={}", setup.file("ca.pem")))
        .arg(format!("-Xsasl.mechanism={mechanism}"));
    command
}

#[test]
fn the_built_in_tools_get_tokens_from_the_issuer() {
    let setup = Setup::start(&["alice"], &[]);
    Connection::open(&setup.broker).create_topic_with_leaders("t", 1);
    let trust = format!(
        "ssl.truststore.type=PEM ssl.truststore.location=\"{}\"",
        setup.file("ca.pem")
    );
    let list = |listener, name: &str, secret: &str| {
        let options = format!("clientId=\"{name}\" clientSecret=\"{secret}\" {trust}");
        list_topics(
            &setup,
            listener,
            &setup.token_url(listener == Listener::Tls),
            &options,
        )
    };
    for listener in [Listener::Clear, Listener::Tls] {
        let listed = list(listener, "alice", "alice-secret");
        assert_eq!(listed.stdout, "t\n", "{}", listed.stderr);
        expect_failure(&list(listener, "forged", "forged-secret"), WRONG_TOKEN);
        let without_token = list(listener, "alice", "a-wrong-secret");
        expect_failure(&without_token, "401");
        assert!(!(without_token.stdout + &without_token.stderr).contains("a-wrong-secret"));
    }
}

/// Kafka keeps a removed key of a server until its next refresh, and reads a file only if its time
/// of modification has changed.
#[test]
fn a_new_key_of_the_issuer_replaces_the_old_one() {
    protocol_tests::skip_unless_barnabas!();
    let mut setup = Setup::start(&["alice"], &[]);
    Connection::open(&setup.broker).create_topic_with_leaders("t", 1);
    let listeners = [Listener::File, Listener::Clear, Listener::Tls];
    let list = |setup: &Setup, listener, token: &str| {
        list_topics(setup, listener, &format!("file:{}", setup.file(token)), "")
    };
    fs::copy(setup.file("token"), setup.file("old-token")).unwrap();
    for listener in listeners {
        assert_eq!(
            list(&setup, listener, "old-token").stdout,
            "t\n",
            "{listener:?}"
        );
    }
    setup.rotate_key();
    expect_failure(&list(&setup, Listener::File, "old-token"), WRONG_TOKEN);
    for listener in listeners {
        // A login waits only a few seconds for new keys, which a busy issuer may exceed.
        let is_accepted = || list(&setup, listener, "token").stdout == "t\n";
        setup
            .broker
            .wait_until("the new key is accepted", is_accepted);
        expect_failure(&list(&setup, listener, "old-token"), WRONG_TOKEN);
    }
}

/// Runs the built-in `topics --list` with a token from this URL and these options in its JAAS entry.
fn list_topics(setup: &Setup, listener: Listener, token_url: &str, options: &str) -> ToolOutput {
    let entry = format!("oauthbearer.OAuthBearerLoginModule required {options}");
    let more =
        format!("sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={token_url}");
    let file = setup.properties(listener, &entry, &more);
    let address = setup.address(listener);
    let arguments = [
        "--bootstrap-server",
        &address,
        "--command-config",
        file.to_str().unwrap(),
        "--list",
    ];
    run_built_in_tool("kafka-topics", &arguments, b"")
}

#[track_caller]
fn expect_failure(output: &ToolOutput, message: &str) {
    let text = format!("{}{}", output.stdout, output.stderr);
    assert!(
        output.status == "1" && text.contains(message),
        "{}: {text}",
        output.status
    );
}
