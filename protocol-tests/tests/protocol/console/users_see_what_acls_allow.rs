//! Logins at the console, and the ACLs of its users.

use kafka_protocol::messages::DeleteTopicsRequest;
use serde_json::{Value, json};

use protocol_tests::acls::{self, AUTHORIZER, acl};
use protocol_tests::broker::Broker;
use protocol_tests::console::{Console, column, rows};
use protocol_tests::dev::DevCluster;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::create_topic;
use protocol_tests::users::create_user;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, commit_request, produce, str_bytes, topic_name};

use super::calls_show_and_change_the_cluster::commit;
use crate::registry::logins_and_acls_apply::broker_with_further_listener;

pub(crate) fn start_with_ann() -> (Broker, Connection, Console) {
    let mut broker = broker_with_further_listener("SASL_PLAINTEXT");
    broker.set_option("sasl.enabled.mechanisms", "SCRAM-SHA-256");
    broker.set_option("connection.failed.authentication.delay.ms", "0");
    broker.set_option("offsets.topic.num.partitions", "1");
    let console = Console::enable(&mut broker);
    broker.restart();
    console.wait_until_open();
    let mut client = Connection::open(&broker);
    create_user(&mut client, "ann", "secret");
    (broker, client, console)
}

pub(crate) fn ann() -> Value {
    json!({"user": "ann", "password": "secret"})
}

pub(crate) fn grant_ann(client: &mut Connection, rules: &[&str]) {
    acls::create(
        client,
        rules
            .iter()
            .map(|it| acl(it).with_principal(str_bytes("User:ann"))),
    );
}

#[test]
fn a_session_ends_with_a_logout_or_a_new_password() {
    skip_unless_barnabas!();
    let (broker, mut client, stranger) = start_with_ann();
    let session = stranger.call("session", json!({}));
    assert_eq!(
        (&session["user"], &session["clusterId"]),
        (&Value::Null, &Value::Null)
    );
    for name in ["topics", "cluster", "clients", "refusals", "produce"] {
        assert_eq!(stranger.failure(name, json!({})), "login_needed");
    }
    assert_eq!(
        stranger.failure("login", json!({"user": "ann", "password": "guess"})),
        "login_failed"
    );
    assert_eq!(
        stranger.failure("login", json!({"user": "ann", "password": ["guess"]})),
        "invalid"
    );
    broker.wait_for_log("Failed authentication");
    let first = stranger.log_in(ann());
    let second = stranger.log_in(ann());
    first.call("logout", json!({}));
    assert_eq!(first.failure("topics", json!({})), "login_needed");
    assert_eq!(second.call("session", json!({}))["user"], "User:ann");
    create_user(&mut client, "ann", "another");
    wait_until("the session ends", || {
        second.failure("topics", json!({})) == "login_needed"
    });
    assert!(!broker.output().contains("guess"));
}

#[test]
fn no_answer_names_what_the_acls_hide() {
    skip_unless_barnabas!();
    let (broker, mut client, stranger) = start_with_ann();
    for name in ["open", "hidden"] {
        client.create_topic_with_leaders(name, 1);
        client.produce(name, -1, &[name.as_bytes()]);
        commit(&mut client, "open", name, 0);
        commit(&mut client, "hidden", name, 0);
        assert_ne!(client.try_produce(name, &vec![0; 2 << 20]), 0);
    }
    // With Describe on the cluster, Kafka's protocol names all groups and all replicas.
    grant_ann(
        &mut client,
        &["Allow Describe Topic open", "Allow Describe Group open"],
    );
    let console = stranger.log_in(ann());
    for refusals in [vec![], vec!["open"]] {
        let none = json!({});
        let topic = json!({"name": "open"});
        let group = json!({"id": "open"});
        let plan = json!({"id": "open", "to": "latest"});
        let lists = ["cluster", "topics", "groups", "clients", "refusals"].map(|it| (it, &none));
        for (name, arguments) in [
            &lists[..],
            &[("topic", &topic), ("group", &group), ("plan-reset", &plan)],
        ]
        .concat()
        {
            let answer = console.call(name, arguments.clone()).to_string();
            assert!(
                !answer.contains("hidden") && !answer.contains("__consumer"),
                "{name}: {answer}"
            );
        }
        let group = console.call("group", group);
        assert_eq!(group["lag"], 1.0);
        assert_eq!(group["seesAllTopics"], false);
        let mut topics = column(&console.call("refusals", json!({}))["refusals"], "topic");
        topics.retain(|it| it != "null");
        assert_eq!(topics, refusals);
        assert_eq!(
            console.call("clients", json!({}))["clients"] == json!([]),
            refusals.is_empty()
        );
        // The page polls these, so they must not fill the log.
        for api in [
            "DescribeLogDirs",
            "DescribeConfigs",
            "ListPartitionReassignments",
        ] {
            assert!(!broker.output().contains(api), "{api}");
        }
        grant_ann(&mut client, &["Allow Describe Cluster"]);
        console.wait_for("cluster", json!({}), |it| it["warnings"] == json!([]));
    }
    let id = console.call("topic", json!({"name": "open"}))["id"].take();
    let changes =
        console.call("plan-reset", json!({"id": "open", "to": "latest"}))["changes"].take();
    for (name, arguments) in [
        ("topic", json!({"name": "hidden"})),
        ("topic", json!({"name": "missing"})),
        ("group", json!({"id": "hidden"})),
        ("newest", json!({"topic": "open", "limit": 1})),
        ("produce", json!({"topic": "open"})),
        ("topic-options", json!({"name": "open"})),
        (
            "set-topic-options",
            json!({"name": "open", "values": {"retention.ms": "1"}}),
        ),
        (
            "empty-topic",
            json!({"name": "open", "id": id, "ends": [{"index": 0, "end": "1"}]}),
        ),
        ("delete-topic", json!({"name": "open", "id": id})),
        ("reset-offsets", json!({"id": "open", "changes": changes})),
        ("delete-group", json!({"id": "open"})),
    ] {
        let failure = console.try_call(name, &arguments).to_string();
        assert!(
            failure.contains("_AUTHORIZATION_FAILED") && failure.contains("This needs"),
            "{failure}"
        );
    }
    grant_ann(&mut client, &["Allow All Topic open"]);
    console.call("newest", json!({"topic": "open", "limit": 1}));
    console.call("delete-topic", json!({"name": "open", "id": id}));
    broker.wait_until("the audit log names the user", || {
        let mut lines = Vec::from_iter(broker.output().lines().map(str::to_owned));
        lines.retain(|it| it.contains("User:ann") && it.contains("barnabas-console"));
        lines.iter().any(|it| it.contains("DeleteTopics"))
    });
}

#[test]
fn the_controls_of_a_secured_dev_cluster_need_alter() {
    skip_unless_barnabas!();
    let users = r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="secret" user_root="secret";"#;
    let options = [
        "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT".to_owned(),
        "sasl.enabled.mechanisms=PLAIN".to_owned(),
        format!("listener.name.client.plain.sasl.jaas.config={users}"),
        format!("{}={}", AUTHORIZER.0, AUTHORIZER.1),
        "super.users=User:root".to_owned(),
    ];
    let dev = DevCluster::start_with(
        1,
        &Vec::from_iter(options.iter().flat_map(|it| ["--override", it])),
    );
    let stranger = Console::of_dev(&dev);
    let root = stranger.log_in(json!({"user": "root", "password": "secret"}));
    let user = stranger.log_in(ann());
    assert_eq!(
        user.failure("controls/reset", json!({})),
        "CLUSTER_AUTHORIZATION_FAILED"
    );
    dev.post("/nodes/1/stop", "{}");
    assert_eq!(
        user.failure("controls/reset", json!({})),
        "CLUSTER_AUTHORIZATION_FAILED"
    );
    assert_eq!(
        stranger.failure("controls/reset", json!({})),
        "login_needed"
    );
    root.call("controls/reset", json!({}));
    assert_eq!(stranger.failure("topics", json!({})), "login_needed");
    root.call("topics", json!({}));
}

#[test]
fn a_refusal_has_its_cause_and_shows_no_hidden_option() {
    skip_unless_barnabas!();
    let (broker, console) = Console::start(&[AUTHORIZER, acls::ALLOW_EVERYONE]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "small", &[("max.message.bytes", "200")]);
    create_topic(&mut client, "closed", &[]);
    let rules = [
        "Allow Describe Topic closed",
        "Allow Describe Group g",
        "Allow All Cluster",
        "Deny Delete Cluster",
    ];
    acls::create(&mut client, rules.map(acl));
    let reason = |api: &str, topic: &str| {
        let refusals = console.call("refusals", json!({}))["refusals"].take();
        let found = rows(&refusals)
            .iter()
            .find(|it| it["api"] == api && it["topic"] == topic);
        found.unwrap_or_else(|| panic!("{refusals}"))["reason"].clone()
    };
    for (topic, code, cause) in [
        (
            "small",
            10,
            "the batch has 370 bytes, and max.message.bytes is 200",
        ),
        (
            "closed",
            29,
            "the user lacks the permission Write on the topic",
        ),
        ("mistyped", 3, "the topic does not exist"),
    ] {
        let response = client.call(9, &produce(topic, 1, &[&[0; 300]]));
        let result = &response.responses[0].partition_responses[0];
        assert_eq!((result.error_code, &result.error_message), (code, &None));
        assert_eq!(reason("Produce", topic), cause);
    }
    client.call(8, &commit_request("g", "small", 0));
    assert_eq!(
        reason("OffsetCommit", "small"),
        "the user lacks the permission Read on the group"
    );
    // The controller refuses this request.
    let deletion = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("closed")]);
    client.call(5, &deletion.with_timeout_ms(30_000));
    assert_eq!(
        reason("DeleteTopics", "closed"),
        "the user lacks the permission Delete on the topic"
    );

    acls::create(&mut client, [acl("Allow Describe Topic small")]);
    assert_eq!(
        reason("Produce", "small"),
        "the batch has 370 bytes, which exceeds max.message.bytes"
    );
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
        let mut broker = crate::registry::logins_and_acls_apply::broker_with_certificates();
        let console = Console::enable(&mut broker);
        broker.restart();
        broker.wait_for_log("serving the console at https://");
        let call = |name: &str, options: &[&str]| -> Value {
            let mut curl = Command::new("curl");
            curl.current_dir(broker.tls_directory());
            curl.args(["-s", "--noproxy", "*", "--cacert", "ca.pem", "--json", "{}"]);
            let url = format!("https://{}/api/{name}", console.address);
            serde_json::from_slice(&run("curl", curl.args(options).arg(url), b"", LIMIT).stdout)
                .unwrap()
        };
        let plain = console.send("GET /", &["Host: localhost"], "");
        assert!(plain.status == 400 && plain.body.contains("https://"));
        assert_eq!(call("topics", &[])["error"], "login_needed");
        assert_eq!(call("session", &[])["login"], "certificate");
        assert!(
            call("session", &["--cert", "client.pem"])["user"]
                .to_string()
                .contains("User:CN=client")
        );
        assert_eq!(
            call("topics", &["--cert", "client.pem"])["topics"],
            json!([])
        );
    }
}
