//! The console of a node that has no broker.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use protocol_tests::acls::{self, AUTHORIZER, acl};
use protocol_tests::broker::{Broker, BrokerKind, free_port};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::console::{Console, column};
use protocol_tests::link::Link;
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::transactions::stable_offset;
use protocol_tests::wait::wait_until;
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
    console.wait_for("session", json!({}), |_| true);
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
    let id = console.call("topic", json!({"name": "t"}))["id"].take();
    let values = json!({"name": "t", "values": {"segment.ms": "7000"}});
    console.call("set-topic-options", values);
    let options = console.call("topic-options", json!({"name": "t"}));
    assert!(column(&options["options"], "value").contains(&"7000".to_owned()));
    let invalid = json!({"name": "t", "values": {"segment.ms": "x"}});
    assert_eq!(
        console.failure("set-topic-options", invalid),
        "INVALID_CONFIG"
    );

    registry.wait_until_open();
    console.wait_for("session", json!({}), |it| it["hasRegistry"] == true);
    assert_eq!(registry.register("s", r#""long""#), 1);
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
    let failure = console.failure("topic", json!({"name": "t"}));
    assert_eq!(failure, "UNKNOWN_TOPIC_OR_PARTITION");

    cluster.stop(2);
    let state = console.wait_for("cluster", json!({}), |it| {
        it["warnings"][0] == "No broker runs."
    });
    assert_eq!(column(&state["brokers"], "state"), ["fenced"]);
    assert!(
        state["controller"] == 1
            && state["offline"] == state["partitions"]
            && state["offline"] != 0
    );
    assert_eq!(console.call("session", json!({}))["hasRegistry"], true);
}

#[test]
fn it_finds_a_registry_that_a_broker_gets_with_a_restart() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker], &[]);
    let console = Console::enable(cluster.node_mut(1));
    cluster.start_all();
    console.wait_for("topics", json!({}), |_| true);
    assert_eq!(console.call("session", json!({}))["hasRegistry"], false);
    cluster.stop(2);
    Registry::enable(cluster.node_mut(2));
    cluster.restart(2);
    console.wait_for("session", json!({}), |it| it["hasRegistry"] == true);
}

#[test]
fn it_asks_another_broker_when_one_hangs() {
    skip_unless_barnabas!();
    // The hanging broker stays unfenced.
    let options = [("broker.session.timeout.ms", "600000")];
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker, Roles::Broker], &options);
    let console = Console::enable(cluster.node_mut(1));
    cluster.start_all();
    for (frozen, name) in [(2, "t"), (3, "u")] {
        console.wait_for("topics", json!({}), |_| true);
        cluster.freeze(frozen);
        console.call("create-topic", json!({"name": name}));
        cluster.resume(frozen);
    }
}

#[test]
fn it_prefers_a_broker_with_the_newest_metadata_and_warns_if_there_is_none() {
    skip_unless_barnabas!();
    let options = [("broker.session.timeout.ms", "600000")];
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker, Roles::Broker], &options);
    let console = Console::enable(cluster.node_mut(1));
    cluster.use_links();
    cluster.start_all();
    let create = |name| console.call("create-topic", json!({"name": name}));
    let is_behind = |answer: &Value| answer["behind"].to_string().contains("newest metadata");
    console.wait_for("topics", json!({}), |_| true);
    // The console uses one of the two at first.
    for (behind, name) in [(2, "t"), (3, "u")] {
        cluster.link(behind, 1).cut();
        create(name);
        console.wait_for("topic-options", json!({"name": name}), |_| true);
        cluster.link(behind, 1).restore();
    }
    cluster.links().into_iter().for_each(Link::cut);
    create("v");
    console.wait_for("topics", json!({}), is_behind);
    // The page takes each warning of a search for a partition that is left out.
    let position = console.call("seek", json!({"topic": "t", "from": "earliest"}));
    assert!(is_behind(&position), "{position}");
    assert_eq!(position["warnings"], json!([]));
    assert!(is_behind(
        &console.call("topic-options", json!({"name": "t"}))
    ));
    cluster.links().into_iter().for_each(Link::restore);
    console.wait_for("topics", json!({}), |it| !is_behind(it));
}

#[test]
fn a_backward_search_reads_growing_windows_from_a_distant_broker() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker], &[]);
    let console = Console::enable(cluster.node_mut(1));
    let link = cluster.replicate_through_link(2);
    let controller = cluster.node_mut(1);
    controller.set_option("inter.broker.listener.name", "PEERS");
    let protocols = "PEERS:PLAINTEXT,CONTROLLER:PLAINTEXT";
    controller.set_option("listener.security.protocol.map", protocols);
    cluster.start_all();
    let mut client = cluster.connect(2);
    client.create_topic("t", 1);
    client.produce("t", -1, &[&b"other"[..]; 3000]);
    console.wait_for("topic", json!({"name": "t"}), |_| true);

    link.set_delay(Duration::from_millis(100));
    let mut read = json!({"cursor": [{"index": 0, "next": "0", "end": "3000"}], "span": 50});
    let mut calls = 0;
    while read["cursor"][0]["end"] != "0" {
        // Windows of the first size would take 60 calls.
        assert!(calls < 20, "{read}");
        calls += 1;
        let filter = json!({"text": "hit"});
        let next = json!({"topic": "t", "cursor": read["cursor"], "span": read["span"], "limit": 7, "filter": filter});
        read = console.wait_for("records", next, |_| true);
    }
}

#[test]
fn it_accepts_the_name_that_it_advertises_as_a_host() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[Roles::Controller], &[]);
    let controller = cluster.node_mut(1);
    controller.set_option("advertised.listeners", "CONTROLLER://one.invalid:9093");
    let console = Console::enable(controller);
    cluster.start_all();
    console.wait_until_open();
    for (host, status) in [("Host: one.invalid", 200), ("Host: two.invalid", 403)] {
        assert_eq!(console.send("GET /", &[host], "").status, status);
    }
}

#[test]
fn it_names_the_options_that_lead_to_the_brokers() {
    skip_unless_barnabas!();
    let map = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,NODES:PLAINTEXT,OTHER:PLAINTEXT";
    for (name, cause) in [
        ("OTHER", "no listener OTHER, but PLAINTEXT, NODES"),
        ("PLAINTEXT", "its listener between brokers is NODES"),
    ] {
        let options = [("listener.security.protocol.map", map)];
        let mut cluster = prepare(&[Roles::Controller, Roles::Broker], &options);
        add_listener_for_nodes(cluster.node_mut(2));
        let controller = cluster.node_mut(1);
        controller.set_option("inter.broker.listener.name", name);
        let console = Console::enable(controller);
        cluster.start_all();
        wait_for_failure(&console, cause);
        assert!(!cluster.node(1).output().contains("Connection to node"));
    }
}

#[test]
fn it_names_a_broker_that_lacks_the_listener_between_brokers() {
    skip_unless_barnabas!();
    let map = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,NODES:PLAINTEXT";
    let options = [("listener.security.protocol.map", map)];
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker, Roles::Broker], &options);
    add_listener_for_nodes(cluster.node_mut(2));
    let controller = cluster.node_mut(1);
    controller.set_option("inter.broker.listener.name", "NODES");
    let console = Console::enable(controller);
    cluster.start_all();
    let cause = "broker 3 lacks the listener";
    console.wait_for("clients", json!({}), |it| {
        it["warnings"].to_string().contains(cause)
    });
}

#[test]
fn it_names_two_brokers_that_advertise_the_same_address() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker, Roles::Broker], &[]);
    let copied = format!("PLAINTEXT://{}", cluster.node(2).bootstrap());
    cluster
        .node_mut(3)
        .set_option("advertised.listeners", &copied);
    let console = Console::enable(cluster.node_mut(1));
    cluster.start_nodes(&[1, 2, 3]);
    let cause = "brokers 2 and 3 advertise the same address";
    console.wait_for("cluster", json!({}), |it| {
        it["warnings"].to_string().contains(cause)
    });
}

#[test]
fn it_names_the_registry_when_its_only_broker_has_stopped() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[Roles::Controller, Roles::Broker, Roles::Broker], &[]);
    let console = Console::enable(cluster.node_mut(1));
    Registry::enable(cluster.node_mut(3));
    cluster.start_all();
    console.wait_for("session", json!({}), |it| it["hasRegistry"] == true);
    cluster.stop(3);
    let cause = "The schema registry of broker 3 cannot be read";
    wait_until(cause, || {
        console
            .try_call("subjects", &json!({}))
            .to_string()
            .contains(cause)
    });
}

#[test]
fn it_is_closed_if_only_its_own_options_give_the_brokers_logins() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[Roles::Controller], &[]);
    let controller = cluster.node_mut(1);
    controller.set_option("inter.broker.listener.name", "NODES");
    controller.set_option(
        "listener.security.protocol.map",
        "CONTROLLER:PLAINTEXT,NODES:SSL",
    );
    let console = Console::enable(controller);
    cluster.start_all();
    console.wait_until_open();
    let failure = console.try_call("topics", &json!({})).to_string();
    assert!(failure.contains("Correct that map"), "{failure}");
}

#[track_caller]
fn wait_for_failure(console: &Console, cause: &str) {
    wait_until(cause, || {
        let failure = console.try_call("topics", &json!({})).to_string();
        failure.contains(cause) && failure.contains("inter.broker.listener.name")
    });
}

fn add_listener_for_nodes(broker: &mut Broker) {
    let own = broker.bootstrap();
    let port = free_port();
    broker.set_option(
        "listeners",
        &format!("PLAINTEXT://{own},NODES://127.0.0.1:{port}"),
    );
    broker.set_option("inter.broker.listener.name", "NODES");
}

const USERS: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="n" user_node="n" user_ann="secret";"#;

/// Nodes log in at the brokers as `node`. The last node is the only broker.
fn with_logins_at_the_broker(controllers: usize, controller_protocol: &str) -> Cluster {
    let map = format!("PLAINTEXT:PLAINTEXT,NODES:SASL_PLAINTEXT,CONTROLLER:{controller_protocol}");
    let options = [
        AUTHORIZER,
        ("super.users", "User:ANONYMOUS;User:node"),
        ("listener.security.protocol.map", &map),
        ("inter.broker.listener.name", "NODES"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("listener.name.nodes.plain.sasl.jaas.config", USERS),
        ("listener.name.controller.plain.sasl.jaas.config", USERS),
    ];
    let roles = [vec![Roles::Controller; controllers], vec![Roles::Broker]].concat();
    let mut cluster = prepare(&roles, &options);
    add_listener_for_nodes(cluster.node_mut(cluster.brokers()[0]));
    cluster
}

#[test]
fn it_is_closed_if_only_the_brokers_have_logins() {
    skip_unless_barnabas!();
    let mut cluster = with_logins_at_the_broker(1, "PLAINTEXT");
    cluster
        .node_mut(2)
        .set_option("inter.broker.listener.name", "PLAINTEXT");
    cluster
        .node_mut(1)
        .set_option("inter.broker.listener.name", "PLAINTEXT");
    let console = Console::enable(cluster.node_mut(1));
    cluster.start_nodes(&[1]);
    console.wait_until_open();
    console.wait_for("session", json!({}), |_| true);
    // The server asks for the body when it has admitted the call.
    let mut early = TcpStream::connect(&console.address).unwrap();
    let body = r#"{"name":"t"}"#;
    let head = "POST /api/create-topic HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
        Content-Type: application/json\r\nExpect: 100-continue\r\nContent-Length: 12\r\n\r\n";
    early.write_all(head.as_bytes()).unwrap();
    early.read_exact(&mut [0]).unwrap();
    cluster.start_all();
    let mut response = String::new();
    // On a slow machine, the server may have given up.
    let _ = early.write_all(body.as_bytes());
    let _ = early.read_to_string(&mut response);
    assert!(!response.ends_with("{}"), "{response}");
    for name in ["session", "topics", "cluster", "create-topic"] {
        assert_eq!(console.failure(name, json!({"name": "t"})), "closed");
    }
}

#[test]
fn it_names_a_login_that_the_brokers_refuse() {
    skip_unless_barnabas!();
    let mut cluster = with_logins_at_the_broker(1, "SASL_PLAINTEXT");
    let wrong = USERS.replace(r#"password="n""#, r#"password="wrong""#);
    let controller = cluster.node_mut(1);
    controller.set_option("listener.name.nodes.plain.sasl.jaas.config", &wrong);
    let stranger = Console::enable(controller);
    cluster.start_all();
    let ann = stranger.log_in(json!({"user": "ann", "password": "secret"}));
    wait_for_failure(&ann, "Invalid username or password");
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
