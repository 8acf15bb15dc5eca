//! Schemas that work with Confluent's registry and its Java client.

use serde_json::{Value, json};

use protocol_tests::broker::Broker;
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wire::Connection;

use super::records::{TOPIC, schema_record, write};

const RULES: &str = "import 'google/protobuf/descriptor.proto'; package p;
    message Rules { double min = 1; Rules inner = 2; repeated string in = 3; }
    extend google.protobuf.FieldOptions { Rules rules = 5000; }";

fn file(text: &str) -> String {
    format!("syntax = \"proto3\";\n{text}\n")
}

fn post(registry: &Registry, path: &str, text: &str) -> Value {
    let body = json!({"schemaType": "PROTOBUF", "schema": file(text)});
    registry.call(&format!("POST /subjects/{path}"), &body).body
}

/// Starts a registry whose topic has this text as version 1 of `s`, with the id 7.
fn taking_over(text: &str) -> (Broker, Registry) {
    let (broker, registry) = Registry::start(&[]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders(TOPIC, 1);
    let (key, value) = schema_record("s", 1, 7, &file(text));
    write(
        &mut client,
        &[(key, value.replacen('{', r#"{"schemaType":"PROTOBUF","#, 1))],
    );
    (broker, registry)
}

#[test]
fn stored_options_with_spaces_are_served_without_them() {
    skip_unless_barnabas!();
    let (_broker, registry) = taking_over(
        "message A { double a = 1 [(x) = { gte : - 90.5 , [ a . b ] < c : \"- d\" > }]; }",
    );
    for path in ["/schemas/ids/7", "/subjects/s/versions/1"] {
        let text = registry.get(path)["schema"].take();
        let words = Vec::from_iter(text.as_str().unwrap().split_whitespace()).join(" ");
        assert!(
            words.contains(r#"{ gte: -90.5, [a.b]: { c: "- d" } }"#),
            "{text}"
        );
    }
    assert_eq!(
        post(
            &registry,
            "t/versions",
            "message A { double a = 1 [(x) = {gte:-90.5 [a.b]{c:'- d'}}]; }"
        )["id"],
        7
    );
}

#[test]
fn the_place_of_a_oneof_does_not_count_after_a_takeover() {
    skip_unless_barnabas!();
    let (_broker, registry) = taking_over("message A { int64 c = 3; oneof o { string a = 1; } }");
    for path in ["s", "s/versions"] {
        assert_eq!(
            post(
                &registry,
                path,
                "message A { oneof o { string a = 1; } int64 c = 3; }"
            )["id"],
            7
        );
    }
}

#[test]
fn options_count_by_their_values() {
    skip_unless_barnabas!();
    let with = |options| format!("{RULES} message A {{ int32 a = 1 [{options}]; }}");
    let (_broker, registry) = taking_over(&with(
        "(rules).inner.min = 1, (rules).in = 'a', (rules).in = 'b'",
    ));
    for (options, is_found) in [
        ("(p.rules) = {in: ['a', 'b'], inner: {min: 1.0}}", true),
        (
            "(.p.rules) = {min: 0 inner {min: 1e0} in: 'a' in: '\\x62'}",
            true,
        ),
        ("(rules) = {in: ['b', 'a'], inner: {min: 1}}", false),
        ("(rules) = {in: ['a', 'b'], inner: {min: -1}}", false),
        ("(rules) = {in: ['a', 'b'], min: 1}", false),
    ] {
        for path in ["s", "s?normalize=true"] {
            let found = post(&registry, path, &with(options));
            assert_eq!(
                (found["id"] == 7, found["error_code"] == 40403),
                (is_found, !is_found),
                "{options} {found}"
            );
        }
    }
}

#[test]
fn no_reader_takes_one_nested_message_for_another() {
    skip_unless_barnabas!();
    let entry = "repeated .A.MEntry m = 1; message MEntry { option map_entry = true; string key = 1; string value = 2; }";
    for (nested, is_found) in [("message N {}", true), ("message N {} message O {}", false)] {
        let (_broker, registry) = taking_over(&format!(
            "message A {{ map<string, string> m = 1; {nested} }}"
        ));
        let of_java = format!("message A {{ {entry} {nested} }}");
        assert_eq!(post(&registry, "s", &of_java)["id"] == 7, is_found);
        assert_eq!(post(&registry, "s/versions", &of_java)["id"], 8);
        assert_eq!(
            post(&registry, "s/versions?normalize=true", &of_java)["id"],
            7
        );
    }
}

#[test]
fn names_of_databases_and_editions_are_accepted() {
    skip_unless_barnabas!();
    let (_broker, registry) = Registry::start(&[]);
    let text = "package my-db-1.public; message A { string _id = 1; string id = 2; .my-db-1.public.A user_id = 3; A userId = 4; }";
    assert_eq!(post(&registry, "s/versions", text)["id"], 1);
    let descriptor = registry.get("/schemas/ids/1?format=serialized")["schema"].take();
    assert_eq!(
        registry.code(
            "POST /subjects/s",
            &json!({"schemaType": "PROTOBUF", "schema": descriptor})
        ),
        0
    );
    // edition = "2023"; message A { int32 a = 1 [features.field_presence = IMPLICIT]; }
    let edition = json!({"schemaType": "PROTOBUF", "schema": "CgFhIhUKAUESEAoBYRgBIAEoBUIFqgECCAJiCGVkaXRpb25zcOgH"});
    let stored = registry
        .call("POST /subjects/e/versions", &edition)
        .expect_success();
    assert!(
        stored["schema"].as_str().unwrap().contains("IMPLICIT"),
        "{stored}"
    );
}

#[test]
fn a_stored_text_and_an_import_need_no_parser() {
    skip_unless_barnabas!();
    let text = "message A { Undefined a = 1; }";
    let (_broker, registry) = taking_over(text);
    assert_eq!(
        ["s", "s/versions"].map(|it| post(&registry, it, text)["id"].take()),
        [7, 7]
    );
    assert_eq!(post(&registry, "t/versions", text)["error_code"], 42201);
    assert_eq!(registry.code("PUT /mode/t", &json!({"mode": "IMPORT"})), 0);
    for id in [7, 9] {
        let import = json!({"schemaType": "PROTOBUF", "schema": file(text), "id": id});
        assert_eq!(registry.code("POST /subjects/t/versions", &import), 0);
    }
}

#[test]
fn only_the_default_context_is_served() {
    skip_unless_barnabas!();
    let (_broker, registry) = taking_over("message A {}");
    assert_eq!(
        registry.code("GET /schemas/ids/7?subject=:.staging:s", &Value::Null),
        42208
    );
    assert_eq!(
        registry.get("/contexts/:.:/schemas/ids/7?subject=:.:s")["schemaType"],
        "PROTOBUF"
    );
    let refusal = registry
        .call("GET /contexts/.staging/schemas/ids/7", &Value::Null)
        .body;
    assert!(refusal.to_string().contains("Contexts are not supported"));
}

#[test]
fn a_refusal_of_a_name_names_the_setting_that_allows_it() {
    skip_unless_barnabas!();
    let (_broker, registry) = Registry::start(&[]);
    let schema = r#"{"type":"enum","name":"my-db.E","symbols":["A"]}"#;
    let refusal = registry
        .call("POST /subjects/s/versions", &json!({"schema": schema}))
        .body;
    assert!(
        refusal.to_string().contains("validateNewSchemas"),
        "{refusal}"
    );
    registry
        .call("PUT /config/s", &json!({"validateNewSchemas": false}))
        .expect_success();
    registry.register("s", schema);
}

#[test]
fn small_rules_are_confluents() {
    skip_unless_barnabas!();
    let (_broker, registry) = taking_over("message A { oneof o { int32 a = 1; int32 b = 2; } }");
    assert_eq!(
        post(
            &registry,
            "s/versions",
            "message A { oneof o { int32 a = 1; } int32 b = 2; }"
        )["error_code"],
        409
    );
    registry.register(
        "a",
        r#"[{"type":"enum","name":"E","symbols":["A"]},{"type":"array","items":{"type":"E"}}]"#,
    );
    let plain = json!({"type": "string", "enum": ["a"]});
    for mut schema in [plain.clone(), json!({"anyOf": [plain, {"type": "null"}]})] {
        schema["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
        assert_eq!(
            registry.code(
                "POST /subjects/z/versions",
                &json!({"schemaType": "JSON", "schema": schema.to_string()})
            ),
            0
        );
    }
}

#[test]
fn a_descriptor_with_a_new_option_is_a_new_version() {
    skip_unless_barnabas!();
    let (_broker, registry) = Registry::start(&[]);
    for (version, options) in [(1, ""), (2, "[(rules).min = 1]")] {
        let id = post(
            &registry,
            "files/versions",
            &format!("{RULES} message A {{ int32 a = 1 {options}; }}"),
        )["id"]
            .take();
        let descriptor = registry.get(&format!("/schemas/ids/{id}?format=serialized"));
        assert_eq!(
            registry.call("POST /subjects/s/versions", &descriptor).body["version"],
            version
        );
    }
}
