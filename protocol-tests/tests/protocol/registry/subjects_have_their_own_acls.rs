//! ACLs for subjects, and what a reader of a topic gets without them.

use serde_json::{Value, json};

use protocol_tests::acls::{self, acl};
use protocol_tests::broker::Broker;
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::create_topic;
use protocol_tests::wire::{Connection, str_bytes};

use super::logins_and_acls_apply::broker_with_further_listener;

const NONE: &Value = &Value::Null;
const FORBIDDEN: i64 = 40301;

/// Returns the registry as the users admin, ann, bob and eve.
fn start(options: &[(&str, &str)]) -> (Broker, [Registry; 4]) {
    let mut broker = broker_with_further_listener("SASL_PLAINTEXT");
    broker.set_option("sasl.enabled.mechanisms", "PLAIN");
    broker.set_option(
        "listener.name.client.plain.sasl.jaas.config",
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret" user_ann="secret" user_bob="secret" user_eve="secret";"#,
    );
    for (name, value) in options {
        broker.set_option(name, value);
    }
    let registry = Registry::enable(&mut broker);
    broker.restart();
    registry.wait_until_open();
    let logins = [
        "YWRtaW46c2VjcmV0",
        "YW5uOnNlY3JldA==",
        "Ym9iOnNlY3JldA==",
        "ZXZlOnNlY3JldA==",
    ];
    let users = logins.map(|it| registry.with_header(&format!("Authorization: Basic {it}")));
    (broker, users)
}

fn grant(broker: &Broker, user: &str, rules: &[&str]) {
    let principal = str_bytes(&format!("User:{user}"));
    let rules = rules
        .iter()
        .map(|it| acl(it).with_principal(principal.clone()));
    acls::create(&mut Connection::open(broker), rules);
}

/// Registers a Protobuf file that imports the first versions of subjects. Returns the error code.
fn register(user: &Registry, subject: &str, message: &str, imports: &[&str]) -> i64 {
    let lines = String::from_iter(imports.iter().map(|it| format!("import \"{it}\"; ")));
    let references = imports
        .iter()
        .map(|it| json!({"name": it, "subject": it, "version": 1}));
    let body = json!({
        "schemaType": "PROTOBUF",
        "schema": format!("syntax = \"proto3\"; package shop; {lines} message {message} {{}}"),
        "references": Value::from_iter(references),
    });
    let subject = subject.replace('/', "%2F");
    user.code(&format!("POST /subjects/{subject}/versions"), &body)
}

#[test]
fn a_team_gets_its_prefix_and_a_reader_what_its_records_need() {
    skip_unless_barnabas!();
    let (broker, [admin, ann, bob, eve]) = start(&[]);
    let of_ann = [
        "Allow Write Topic orders",
        "Allow Write Topic _schemas:orders...",
        "Deny All Topic _schemas",
    ];
    grant(&broker, "ann", &of_ann);
    grant(&broker, "bob", &["Allow Read Topic orders"]);
    // These topics only resemble the names of subjects.
    let of_eve = [
        "Allow All Topic orders-...",
        "Allow All Topic shop...",
        "Allow All Topic pay",
    ];
    grant(&broker, "eve", &of_eve);

    assert_eq!(register(&ann, "orders/money", "Money", &[]), 0);
    assert_eq!(register(&ann, "orders/item", "Item", &["orders/money"]), 0);
    assert_eq!(
        register(&ann, "orders-shop.Order", "Order", &["orders/item"]),
        0
    );
    assert_eq!(register(&ann, "orders-archive", "Old", &[]), 0);
    assert_eq!(register(&admin, "shop.Salary", "Salary", &[]), 0);
    assert_eq!(register(&admin, "salaries-value", "Raise", &[]), 0);
    let forced = json!({"schema": "\"int\""});
    let second = admin.call("POST /subjects/orders%2Fmoney/versions?force=true", &forced);
    assert_eq!(second.expect_success()["version"], 2);
    assert_eq!(register(&ann, "shop.Order", "Order", &[]), FORBIDDEN);
    assert_eq!(
        register(&eve, "pay-value", "Pay", &["shop.Salary"]),
        FORBIDDEN
    );
    assert_eq!(register(&eve, "orders-shop.Order", "Order", &[]), FORBIDDEN);
    broker.wait_for_log("Topic:LITERAL:_schemas:shop.Order");
    assert_eq!(bob.code("GET /schemas/ids/3", NONE), FORBIDDEN);
    create_topic(&mut Connection::open(&broker), "orders", &[]);

    for (user, request, code) in [
        (&bob, "GET /schemas/ids/3", 0),
        (
            &bob,
            "GET /subjects/orders%2Fitem/versions/1?deleted=true",
            0,
        ),
        (&bob, "GET /subjects/orders%2Fmoney/versions/1/schema", 0),
        (&bob, "GET /subjects/orders%2Fmoney/versions/2", FORBIDDEN),
        (
            &bob,
            "GET /subjects/orders%2Fmoney/versions/latest",
            FORBIDDEN,
        ),
        (&bob, "GET /schemas/ids/4", FORBIDDEN),
        (&eve, "GET /schemas/ids/3", FORBIDDEN),
        (&eve, "GET /schemas/ids/5", FORBIDDEN),
        (&eve, "GET /subjects/orders%2Fitem/versions/1", FORBIDDEN),
        (&ann, "DELETE /subjects/orders-archive", FORBIDDEN),
    ] {
        assert_eq!(user.code(request, NONE), code, "{request}");
    }

    // A permission for `_schemas` still covers the subjects of no topic, and only those.
    grant(&broker, "eve", &["Allow Describe Topic _..."]);
    assert_eq!(eve.code("GET /schemas/ids/5", NONE), 0);
    assert_eq!(eve.code("GET /schemas/ids/6", NONE), FORBIDDEN);
    grant(
        &broker,
        "bob",
        &["Deny Describe Topic _schemas:orders/money"],
    );
    assert_eq!(bob.code("GET /schemas/ids/1", NONE), FORBIDDEN);
    grant(&broker, "ann", &["Deny Write Topic *"]);
    assert_eq!(register(&ann, "orders/new", "New", &[]), FORBIDDEN);
}

#[test]
fn a_subject_is_open_to_everyone_only_without_any_acl() {
    skip_unless_barnabas!();
    let (broker, [_, ann, bob, _]) = start(&[acls::ALLOW_EVERYONE]);
    grant(
        &broker,
        "ann",
        &[
            "Allow Write Topic orders",
            "Allow Write Topic _schemas:shop...",
        ],
    );
    assert_eq!(register(&bob, "other", "Other", &[]), 0);
    for subject in ["orders-value", "shop.Order"] {
        assert_eq!(register(&bob, subject, "Order", &[]), FORBIDDEN);
        assert_eq!(register(&ann, subject, "Order", &[]), 0);
    }
}

#[test]
fn a_file_of_resources_grants_a_prefix() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("resources.yaml");
    let rule = "{topic: '_schemas:shop/', prefixed: true, operations: [Write]}";
    std::fs::write(
        &file,
        format!("users:\n  ann:\n    acls:\n      - {rule}\n"),
    )
    .unwrap();
    let (_broker, [_, ann, ..]) = start(&[("declared.resources.file", file.to_str().unwrap())]);
    assert_eq!(register(&ann, "shop/common.proto", "Money", &[]), 0);
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::tools::run_tool;

    use super::*;

    #[test]
    fn kafkas_tool_grants_a_prefix() {
        skip_unless_barnabas!();
        let (broker, [_, ann, ..]) = start(&[]);
        let line = "--add --allow-principal User:ann --operation Write --topic _schemas:shop/ --resource-pattern-type prefixed";
        run_tool(&broker, "kafka-acls", &Vec::from_iter(line.split(' ')));
        assert_eq!(register(&ann, "shop/common.proto", "Money", &[]), 0);
    }
}
