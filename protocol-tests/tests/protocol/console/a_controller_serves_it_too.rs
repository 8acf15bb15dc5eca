//! The console of a node that has no broker.

use serde_json::json;

use protocol_tests::acls::{self, AUTHORIZER, acl};
use protocol_tests::broker::{BrokerKind, free_port};
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::console::{Console, column, rows};
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::transactions::stable_offset;
use protocol_tests::wire::str_bytes;

use super::calls_show_and_change_the_cluster::commit;

fn prepare(roles: &[Roles], options: &[(&str, &str)]) -> Cluster {
    let nodes = Vec::from_iter(roles.iter().map(|it| (BrokerKind::Barnabas, *it)));
    Cluster::prepare(&nodes, options)
}

#[test]
fn it_shows_and_changes_the_cluster_through_its_only_broker() {
    skip_unless_barnabas!();
    let options = [
        ("offsets.topic.replication.factor", "1"),
        ("offsets.topic.num.partitions", "1"),
    ];
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker], &options);
    let console = Console::enable(cluster.node_mut(1));
    let registry = Registry::enable(cluster.node_mut(2));
    cluster.start_nodes(&[1]);
    console.wait_until_open();
    assert_eq!(
        console.try_call("topics", &json!({}))["message"],
        "No broker runs."
    );
    cluster.start_all();
    let mut client = cluster.connect(2);
    console.wait_for("cluster", json!({}), |it| {
        it["controller"] == 1 && it["brokers"][0]["address"] == cluster.node(2).bootstrap()
    });
    console.call("create-topic", json!({"name": "t"}));
    let id = console.wait_for("topic", json!({"name": "t"}), |_| true)["id"].take();
    let values = json!({"name": "t", "values": {"segment.ms": "7000"}});
    console.call("set-topic-options", values);
    console.wait_for("topic-options", json!({"name": "t"}), |it| {
        column(&it["options"], "value").contains(&"7000".to_owned())
    });
    let invalid = json!({"name": "t", "values": {"segment.ms": "x"}});
    assert_eq!(
        console.failure("set-topic-options", invalid),
        "INVALID_CONFIG"
    );

    assert_eq!(console.call("session", json!({}))["hasRegistry"], false);
    registry.wait_until_open();
    assert_eq!(registry.register("s", r#""long""#), 1);
    console.wait_for("session", json!({}), |it| it["hasRegistry"] == true);
    console.call("produce", json!({"topic": "t", "value": "AAAAAAEO"}));
    assert_eq!(client.end_offset("t", 0), 1);
    let newest = console.call("newest", json!({"topic": "t", "limit": 1}));
    assert_eq!(newest["records"][0]["value"]["decoded"], "7");

    commit(&mut client, "g", "t", 1);
    let plan = console.call("plan-reset", json!({"id": "g", "to": "earliest"}));
    console.call(
        "reset-offsets",
        json!({"id": "g", "changes": plan["changes"]}),
    );
    assert_eq!(stable_offset(&mut client, "g", "t"), Some(0));
    assert_ne!(console.call("clients", json!({}))["clients"], json!([]));
    console.call("delete-topic", json!({"name": "t", "id": id}));
    cluster.wait_until("the topic is gone", || {
        cluster.partitions_at(2, "t").is_none()
    });
}

#[test]
fn it_asks_another_broker_when_one_hangs() {
    skip_unless_barnabas!();
    // The hanging broker stays unfenced.
    let options = [("broker.session.timeout.ms", "600000")];
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker, Roles::Broker], &options);
    let console = Console::enable(cluster.node_mut(1));
    cluster.start_all();
    cluster.create_topic_on("t", &[&[3]], &[]);
    cluster.connect(3).produce("t", -1, &[b"v"]);
    let newest = json!({"topic": "t", "limit": 1});
    console.wait_for("newest", newest.clone(), |_| true);
    cluster.freeze(2);
    console.wait_for("newest", newest, |it| rows(&it["records"]).len() == 1);
}

#[test]
fn it_names_the_option_that_leads_to_the_brokers() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker], QUICK_FAILOVER);
    let console = Console::enable(cluster.node_mut(1));
    let map = "CONTROLLER:PLAINTEXT,OTHER:PLAINTEXT";
    let controller = cluster.node_mut(1);
    controller.set_option("listener.security.protocol.map", map);
    controller.set_option("inter.broker.listener.name", "OTHER");
    cluster.start_all();
    cluster.wait_until("the failure names the listener", || {
        let failure = console.try_call("topics", &json!({})).to_string();
        failure.contains("no listener OTHER") && failure.contains("inter.broker.listener.name")
    });
}

/// Nodes log in at the brokers as `node`. The last node is the only broker.
fn with_logins_at_the_broker(controllers: usize, controller_protocol: &str) -> Cluster {
    let map = format!("PLAINTEXT:PLAINTEXT,NODES:SASL_PLAINTEXT,CONTROLLER:{controller_protocol}");
    let users = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="n" user_node="n" user_ann="secret";"#;
    let options = [
        AUTHORIZER,
        ("super.users", "User:ANONYMOUS;User:node"),
        ("listener.security.protocol.map", &map),
        ("inter.broker.listener.name", "NODES"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("listener.name.nodes.plain.sasl.jaas.config", users),
        ("listener.name.controller.plain.sasl.jaas.config", users),
    ];
    let roles = [vec![Roles::Controller; controllers], vec![Roles::Broker]].concat();
    let mut cluster = prepare(&roles, &options);
    let broker = cluster.node_mut(cluster.brokers()[0]);
    let (own, port) = (broker.bootstrap(), free_port());
    broker.set_option(
        "listeners",
        &format!("PLAINTEXT://{own},NODES://127.0.0.1:{port}"),
    );
    cluster
}

#[test]
fn it_is_closed_if_only_the_brokers_have_logins() {
    skip_unless_barnabas!();
    let mut cluster = with_logins_at_the_broker(1, "PLAINTEXT");
    let console = Console::enable(cluster.node_mut(1));
    cluster.start_all();
    for name in ["session", "topics", "create-topic"] {
        assert_eq!(console.failure(name, json!({"name": "t"})), "closed");
    }
}

#[test]
fn the_acls_of_its_user_apply_on_the_active_controller_and_on_standbys() {
    skip_unless_barnabas!();
    let mut cluster = with_logins_at_the_broker(3, "SASL_PLAINTEXT");
    let strangers = [1, 2, 3].map(|id| Console::enable(cluster.node_mut(id)));
    cluster.start_all();
    let mut client = cluster.connect(4);
    client.create_topic_with_leaders("hidden", 1);
    for (stranger, name) in strangers.iter().zip(["a", "b", "c"]) {
        stranger.wait_until_open();
        assert_eq!(stranger.failure("topics", json!({})), "login_needed");
        let ann = stranger.log_in(json!({"user": "ann", "password": "secret"}));
        ann.wait_for("topics", json!({}), |_| true);
        assert_eq!(
            ann.failure("create-topic", json!({"name": name})),
            "TOPIC_AUTHORIZATION_FAILED"
        );
        let rule = acl(&format!("Allow All Topic {name}"));
        acls::create(&mut client, [rule.with_principal(str_bytes("User:ann"))]);
        ann.call("create-topic", json!({"name": name}));
        let topics = ann.wait_for("topics", json!({}), |it| {
            column(&it["topics"], "name").contains(&name.to_owned())
        });
        assert!(!topics.to_string().contains("hidden"));
        assert_eq!(
            ann.failure("produce", json!({"topic": "hidden"})),
            "TOPIC_AUTHORIZATION_FAILED"
        );
    }
    let output = String::from_iter([1, 2, 3].map(|id| cluster.node(id).output()));
    let is_of_ann = |line: &&str| line.contains("User:ann") && line.contains("created a topic");
    assert_eq!(output.lines().filter(is_of_ann).count(), 3, "{output}");
}
