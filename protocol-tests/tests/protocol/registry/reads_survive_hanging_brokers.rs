//! Reads while nodes are frozen. No session and no replica expires in these tests, so a read that
//! waits for such a node fails.

use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use protocol_tests::acls::{self, AUTHORIZER, acl};
use protocol_tests::broker::{BrokerKind, free_port};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::{pause, wait_until};
use protocol_tests::wire::str_bytes;

use super::records::TOPIC;

const NONE: &Value = &Value::Null;
const NO_EXPIRY: [(&str, &str); 2] = [
    ("broker.session.timeout.ms", "600000"),
    ("replica.lag.time.max.ms", "600000"),
];

/// Three brokers, of which the first is the controller and leads the topic.
fn prepare(options: &[(&str, &str)]) -> (Cluster, [Registry; 3]) {
    let nodes = [Roles::Both, Roles::Broker, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, &[&NO_EXPIRY[..], options].concat());
    let registries = [1, 2, 3].map(|id| Registry::enable(cluster.node_mut(id)));
    (cluster, registries)
}

fn start(cluster: &mut Cluster, registries: &[Registry], replicas: &[i32]) {
    cluster.start_all();
    let options = [("cleanup.policy", "compact"), ("min.insync.replicas", "2")];
    cluster.create_topic_on(TOPIC, &[replicas], &options);
    registries.iter().for_each(Registry::wait_until_open);
}

#[test]
fn the_leader_reads_beside_a_write_that_waits_for_its_followers() {
    skip_unless_barnabas!();
    let (mut cluster, registries) = prepare(&[]);
    start(&mut cluster, &registries, &[1, 2, 3]);
    let [leader, follower, _] = &registries;
    assert_eq!(leader.register("a", r#""int""#), 1);
    let log = cluster
        .node(1)
        .log_dir()
        .join(format!("{TOPIC}-0/{:020}.log", 0));
    let size = || log.metadata().unwrap().len();
    let before = size();

    cluster.freeze(3);
    thread::scope(|scope| {
        let write = scope.spawn(|| leader.register("b", r#""long""#));
        wait_until("the leader has appended the schema", || size() > before);
        assert_eq!(follower.get("/subjects"), json!(["a"]));
        assert_eq!(follower.code("GET /schemas/ids/2", NONE), 40403);
        cluster.freeze(2);
        assert_eq!(leader.get("/subjects/a/versions/latest")["id"], 1);
        cluster.resume(2);
        cluster.resume(3);
        assert_eq!(write.join().unwrap(), 2);
    });
}

#[test]
fn a_follower_and_a_broker_without_a_replica_serve_what_they_have_seen() {
    skip_unless_barnabas!();
    let (mut cluster, registries) = prepare(&[]);
    start(&mut cluster, &registries, &[1, 2]);
    let [leader, follower, outsider] = &registries;
    let post =
        |path: &str, body: Value| leader.call(&format!("POST {path}"), &body).expect_success();
    leader.register("part", r#"{"type":"enum","name":"E","symbols":["A"]}"#);
    let whole = json!({
        "schema": r#"{"type":"array","items":"E"}"#,
        "references": [{"name": "E", "subject": "part", "version": 1}],
    });
    post("/subjects/whole/versions", whole.clone());
    leader.register("gone", r#""int""#);
    let guid = outsider.get("/schemas/ids/2")["guid"].take();
    assert_eq!(outsider.get("/schemas/ids/3")["schema"], "\"int\"");
    // The id 3 comes to name another schema, which only an import can do.
    for request in [
        "DELETE /subjects/gone",
        "DELETE /subjects/gone?permanent=true",
    ] {
        leader.call(request, NONE).expect_success();
    }
    leader
        .call("PUT /mode/back", &json!({"mode": "IMPORT"}))
        .expect_success();
    post(
        "/subjects/back/versions",
        json!({"schema": "\"long\"", "id": 3}),
    );
    // The follower has confirmed this write, and so knows that the earlier ones are committed.
    assert_eq!(outsider.register("last", r#""bytes""#), 4);

    cluster.freeze(1);
    thread::scope(|scope| {
        let replaced = scope.spawn(|| outsider.get("/schemas/ids/3"));
        let unseen = scope.spawn(|| follower.get("/subjects/last/versions/latest"));
        for registry in [follower, outsider] {
            let resolved = registry.get("/schemas/ids/2?format=resolved")["schema"].to_string();
            assert!(resolved.contains("symbols"), "{resolved}");
            assert_eq!(
                registry.get("/subjects/part/versions/1?deleted=true")["id"],
                1
            );
            assert_eq!(
                registry.get(&format!("/schemas/guids/{}", guid.as_str().unwrap()))["guid"],
                guid
            );
            assert_eq!(registry.call("POST /subjects/whole", &whole).body["id"], 2);
        }
        assert_eq!(follower.get("/schemas/ids/3")["schema"], "\"long\"");
        assert_eq!(outsider.get("/schemas/ids/4")["schema"], "\"bytes\"");
        cluster.resume(1);
        assert_eq!(replaced.join().unwrap()["schema"], "\"long\"");
        assert_eq!(unseen.join().unwrap()["id"], 4);
    });
}

#[test]
fn the_acls_of_the_moment_apply_without_the_leader() {
    skip_unless_barnabas!();
    let (mut cluster, registries) = prepare(&[AUTHORIZER, ("super.users", "User:ANONYMOUS")]);
    let node = cluster.node_mut(3);
    let listeners = format!(
        "PLAINTEXT://{},CLIENT://127.0.0.1:{}",
        node.bootstrap(),
        free_port()
    );
    for (name, value) in [
        ("listeners", listeners.as_str()),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN"),
        (
            "listener.name.client.plain.sasl.jaas.config",
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="secret" user_bob="secret";"#,
        ),
    ] {
        node.set_option(name, value);
    }
    start(&mut cluster, &registries, &[2]);
    let [ann, bob] = ["YW5uOnNlY3JldA==", "Ym9iOnNlY3JldA=="]
        .map(|it| registries[2].with_header(&format!("Authorization: Basic {it}")));
    let reader = |user| acl("Allow Read Topic orders").with_principal(str_bytes(user));
    acls::create(&mut cluster.connect(3), [reader("User:ann")]);
    assert_eq!(registries[0].register("orders-value", r#""int""#), 1);
    assert_eq!(ann.code("GET /schemas/ids/1", NONE), 0);
    acls::delete(&mut cluster.connect(3), reader("User:ann"));

    cluster.freeze(2);
    acls::create(&mut cluster.connect(3), [reader("User:bob")]);
    thread::scope(|scope| {
        let former_reader = scope.spawn(|| ann.code("GET /schemas/ids/1", NONE));
        assert_eq!(bob.code("GET /schemas/ids/1", NONE), 0);
        pause(Duration::from_millis(300));
        cluster.resume(2);
        assert_eq!(former_reader.join().unwrap(), 40301);
    });
}
