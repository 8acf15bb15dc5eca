//! Listeners, the console and the registry count, log and list what they refuse in the same way.

use serde_json::{Value, json};

use protocol_tests::console::{Console, rows};
use protocol_tests::metrics::{MetricsEndpoint, commit};
use protocol_tests::registry::Registry;
use protocol_tests::users::create_user;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use crate::registry::logins_and_acls_apply::broker_with_further_listener;

const FAILURES: &str = "kafka_server_socket_server_metrics_failed_authentication_total";

#[track_caller]
fn assert_logged(broker: &Broker, fields: &str) {
    let line = broker.wait_for_log(fields);
    assert!(line.contains("Failed authentication listener="), "{line}");
}

/// The user and the reason of each refusal that a user of the console sees.
fn refusals(console: &Console) -> Vec<String> {
    let answer = console.call("refusals", json!({}));
    let text = |it: &Value| format!("{} {}", it["user"], it["reason"]).replace('"', "");
    rows(&answer["refusals"]).iter().map(text).collect()
}

#[test]
fn a_wrong_password_has_the_cause_of_the_mechanism_that_knows_the_user() {
    skip_unless_barnabas!();
    let mut broker = broker_with_further_listener("SASL_PLAINTEXT");
    broker.set_option(
        "sasl.enabled.mechanisms",
        "SCRAM-SHA-256,SCRAM-SHA-512,PLAIN",
    );
    broker.set_option("connection.failed.authentication.delay.ms", "0");
    broker.set_option(
        "listener.name.client.plain.sasl.jaas.config",
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret";"#,
    );
    let metrics = MetricsEndpoint::enable(&mut broker);
    let console = Console::enable(&mut broker);
    let registry = Registry::enable(&mut broker);
    broker.restart();
    create_user(&mut Connection::open(&broker), "ann", "secret");

    // The first is no attempt to log in. The second is ann:wrong.
    let with = |it: &str| registry.with_header(&format!("Authorization: {it}"));
    for stranger in [&registry, &with("Basic YW5uOndyb25n"), &with("Basic ?")] {
        assert_eq!(stranger.code("GET /subjects", &Value::Null), 401);
    }
    for user in ["ann", "admin", "nobody"] {
        let wrong = json!({"user": user, "password": "guess"});
        assert_eq!(console.failure("login", wrong), "login_failed");
    }
    let count = metrics
        .scrape()
        .value(&format!("{FAILURES}{{listener=\"CLIENT\"}}"));
    assert_eq!(count, 5.0);
    for fields in [
        r#""schema registry" mechanism="SCRAM-SHA-256" user="ann" cause="the password is wrong""#,
        r#""schema registry" cause="the header Authorization"#,
        r#""console" mechanism="SCRAM-SHA-256" user="ann" cause="the password is wrong""#,
        r#""console" mechanism="PLAIN" user="admin" cause="the password is wrong""#,
        r#""console" user="nobody" cause="no mechanism of the listener has"#,
    ] {
        assert_logged(&broker, &format!("service={fields}"));
    }

    // This is admin:secret.
    let admin = with("Basic YWRtaW46c2VjcmV0");
    admin.register("t-value", r#""int""#);
    let incompatible = json!({"schema": r#""string""#});
    assert_eq!(
        admin.code("POST /subjects/t-value/versions", &incompatible),
        409
    );
    let listed = refusals(&console.log_in(json!({"user": "admin", "password": "secret"})));
    for wanted in [
        "ann a login at the console: the password is wrong",
        "ann a login at the schema registry: the password is wrong",
        "ANONYMOUS a login at the console: no mechanism",
        "admin POST /subjects/t-value/versions got 409: ",
    ] {
        assert!(
            listed.iter().any(|it| it.starts_with(wanted)),
            "{wanted}: {listed:#?}"
        );
    }
    let of_ann = refusals(&console.log_in(json!({"user": "ann", "password": "secret"})));
    assert!(of_ann.is_empty(), "{of_ann:?}");
}

#[test]
fn the_audit_line_of_a_reset_in_the_console_names_the_group() {
    skip_unless_barnabas!();
    let (broker, console) = Console::start(&[("offsets.topic.num.partitions", "1")]);
    let mut client = Connection::open(&broker);
    client.create_topic("t", 1);
    client.produce("t", -1, &[b"a", b"b"]);
    commit(&mut client, "billing", "t", 2);
    let plan = console.call("plan-reset", json!({"id": "billing", "to": "earliest"}));
    console.call(
        "reset-offsets",
        json!({"id": "billing", "changes": plan["changes"]}),
    );
    // The commit of the client has no such line.
    let line = broker.wait_for_log("reset an offset of a group");
    assert!(
        line.contains(r#"resource="billing" key="t-0" new="0""#),
        "{line}"
    );
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::http;
    use protocol_tests::wire::{api_versions, frame};

    use super::*;

    #[test]
    fn a_failure_in_tls_is_reported_on_each_port() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        broker.use_tls("required");
        let metrics = MetricsEndpoint::enable(&mut broker);
        let console = Console::enable(&mut broker);
        let registry = Registry::enable(&mut broker);
        broker.restart();
        let mut plain = Connection::open_to_port(broker.port());
        plain.send(&frame(0, 1, &api_versions())).unwrap();
        plain.expect_closed("a request without TLS");
        for address in [&console.address, &registry.address] {
            assert_eq!(http::get(address, "/").unwrap().status, 400);
        }
        metrics.wait_for(&format!("{FAILURES}{{listener=\"SSL\"}}"), 3.0);
        for fields in [
            r#"cause="the client does not use TLS"#,
            r#"service="console" cause="the client sent HTTP without TLS""#,
            r#"service="schema registry" cause="the client sent HTTP without TLS""#,
        ] {
            assert_logged(&broker, fields);
        }
    }
}
