//! The records of `_schemas`, and the takeover of a topic that another registry has written.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::LeaveGroupRequest;
use kafka_protocol::messages::{FindCoordinatorRequest, JoinGroupRequest};
use serde_json::{Value, json};

use protocol_tests::broker::Broker;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::registry::{Registry, numbered_schema};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{create_topic, set_option};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, group_id, str_bytes};

use super::records::{TOPIC, read, schema_record, write};

const NONE: &Value = &Value::Null;

#[test]
fn each_change_is_the_record_that_confluent_writes() {
    skip_unless_barnabas!();
    let (mut broker, registry) = Registry::start(&[]);
    assert_eq!(registry.get("/subjects"), json!([]));
    assert_eq!(registry.register("a%2Fb", r#"{"type": "int"}"#), 1);
    for (request, body) in [
        ("PUT /config", &json!({"compatibility": "full"})),
        ("PUT /mode/c", &json!({"mode": "READONLY"})),
        ("DELETE /subjects/a%2Fb", NONE),
        ("DELETE /subjects/a%2Fb?permanent=True", NONE),
    ] {
        registry.call(request, body).expect_success();
    }
    assert_eq!(
        read(&mut Connection::open(&broker), 0),
        [
            r#"{"keytype":"SCHEMA","subject":"a/b","version":1,"magic":1} {"subject":"a/b","version":1,"id":1,"schema":"\"int\"","deleted":false}"#,
            r#"{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}"#,
            r#"{"keytype":"MODE","subject":"c","magic":0} {"subject":"c","mode":"READONLY"}"#,
            r#"{"keytype":"DELETE_SUBJECT","subject":"a/b","magic":0} {"subject":"a/b","version":1}"#,
            r#"{"keytype":"NOOP","subject":"barnabas.highest.id","magic":0} {"id":1}"#,
            r#"{"keytype":"SCHEMA","subject":"a/b","version":1,"magic":1} null"#,
            r#"{"keytype":"DELETE_SUBJECT","subject":"a/b","magic":0} null"#,
        ]
    );
    broker.kill();
    broker.restart();
    registry.wait_until_open();
    assert_eq!(
        registry.get("/config"),
        json!({"compatibilityLevel": "FULL"})
    );
    assert_eq!(registry.register("a%2Fb", r#""int""#), 2);
}

#[test]
fn a_topic_is_taken_over_with_its_ids() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    let registry = Registry::enable(&mut broker);
    let metrics = MetricsEndpoint::enable(&mut broker);
    broker.restart();
    registry.wait_until_open();
    let mut client = Connection::open(&broker);
    create_topic(&mut client, TOPIC, &[("cleanup.policy", "compact")]);
    assert_eq!(registry.code("GET /schemas/ids/7", NONE), 40403);
    let old_key = r#"{"subject":"old","version":1,"magic":0,"keytype":"SCHEMA"}"#;
    let mut records = [
        schema_record(
            "old",
            1,
            7,
            r#"{ "type": "array", "items": {"type": "long"} }"#,
        ),
        schema_record("broken", 1, 9, "not Avro"),
        schema_record(":.other:s", 1, 500, r#""int""#),
        (
            r#"{"keytype":"CONTEXT","tenant":"default","magic":0}"#.into(),
            "{}".into(),
        ),
    ];
    records[0].0 = old_key.into();
    records[0].1.insert_str(1, r#""ts":12,"#);
    write(&mut client, &records);

    assert_eq!(registry.get("/schemas/ids/9")["schema"], "not Avro");
    assert_eq!(registry.get("/subjects"), json!(["broken", "old"]));
    for subject in ["old", "new"] {
        assert_eq!(
            registry.register(subject, r#"{"type":"array","items":"long"}"#),
            7
        );
    }
    assert_eq!(registry.register("other", r#""int""#), 10);
    assert_eq!(
        registry.code(
            "POST /subjects/broken/versions",
            &json!({"schema": "\"int\""})
        ),
        409
    );
    broker.wait_for_log("belong to contexts");
    let scrape = metrics.wait_for("barnabas_registry_schemas", 3.0);
    assert_eq!(scrape.value("barnabas_registry_skipped_records"), 2.0);
    assert_eq!(
        scrape.value(r#"barnabas_registry_responses_total{status="409"}"#),
        1.0
    );

    let end = client.end_offset(TOPIC, 0);
    registry
        .call("DELETE /subjects/old/versions/1", NONE)
        .expect_success();
    registry
        .call("DELETE /subjects/old/versions/1?permanent=true", NONE)
        .expect_success();
    let written = read(&mut client, end);
    assert!(
        written[0].ends_with(r#""ts":12,"deleted":true}"#),
        "{written:?}"
    );
    assert!(written.contains(&format!("{old_key} null")), "{written:?}");
}

#[test]
fn nothing_is_written_beside_another_registry_or_to_a_topic_with_retention() {
    skip_unless_barnabas!();
    let mut broker = Broker::start_with(&[("group.initial.rebalance.delay.ms", "0")]);
    create_topic(&mut Connection::open(&broker), TOPIC, &[]);
    broker.stop();
    let registry = Registry::enable(&mut broker);
    broker.restart();
    registry.wait_until_open();
    let mut client = Connection::open(&broker);
    let refusal = |number| {
        let reply = registry.call(
            "POST /subjects/s/versions",
            &json!({"schema": numbered_schema(number)}),
        );
        assert_eq!(
            (reply.status, &reply.body["error_code"]),
            (500, &json!(50001))
        );
        reply.body["message"].to_string()
    };
    assert!(refusal(1).contains("set its cleanup.policy to compact"));
    set_option(&mut client, TOPIC, "cleanup.policy", "compact");
    assert_eq!(registry.register("s", &numbered_schema(1)), 1);

    let group = "schema-registry";
    let join = JoinGroupRequest::default()
        .with_group_id(group_id(group))
        .with_session_timeout_ms(60_000)
        .with_protocol_type(str_bytes("sr"))
        .with_protocols(vec![
            JoinGroupRequestProtocol::default().with_name(str_bytes("v0")),
        ]);
    let mut member = str_bytes("");
    wait_until("the other registry joins", || {
        client.call(
            1,
            &FindCoordinatorRequest::default().with_key(str_bytes(group)),
        );
        let response = client.call(3, &join.clone().with_rebalance_timeout_ms(60_000));
        member = response.member_id;
        response.error_code == 0
    });
    assert!(refusal(2).contains("the group schema-registry has members"));
    assert_eq!(registry.register("s", &numbered_schema(1)), 1);
    client.call(
        2,
        &LeaveGroupRequest::default()
            .with_group_id(group_id(group))
            .with_member_id(member),
    );
    assert_eq!(registry.register("s", &numbered_schema(2)), 2);
}

#[test]
fn bad_requests_get_an_error_and_a_log_line() {
    skip_unless_barnabas!();
    let (broker, registry) = Registry::start(&[]);
    let with_doc =
        |bytes| json!({"schema": format!(r#"{{"type":"int","a":"{}"}}"#, "a".repeat(bytes))});
    for (body, code) in [
        (with_doc(2 << 20), 42209),
        (json!({"schema": "[".repeat(1 << 20)}), 42201),
        (json!([]), 422),
    ] {
        assert_eq!(registry.code("POST /subjects/s/versions", &body), code);
    }
    broker.wait_for_log("the schema registry refuses a request");
    let form = registry
        .with_header("Origin: http://example.com")
        .with_header("Content-Type: text/plain");
    assert_eq!(form.code("POST /subjects/s/versions", &with_doc(1)), 40301);
    let unknown = registry.call("GET /associations/resources/-/orders", NONE);
    assert_eq!(
        (unknown.status, unknown.body),
        (
            404,
            json!({"error_code": 404, "message": "HTTP 404 Not Found"})
        )
    );
    assert_eq!(registry.register("s", r#""int""#), 1);
}
