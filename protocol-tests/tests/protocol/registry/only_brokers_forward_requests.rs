//! The private API with which a broker passes a request to the leader of `_schemas`.

use bytes::Buf;
use serde_json::json;

use protocol_tests::acls::AUTHORIZER;
use protocol_tests::broker::{Broker, BrokerKind, free_port};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wire::{Connection, metadata, raw_frame};

use super::records::TOPIC;

const KEY: i16 = 16963;
const INVALID_REQUEST: i16 = 42;

/// Asks broker 1 to register a schema as the user root. Returns the error code.
fn register_as_root(client: &mut Connection) -> i16 {
    let line = json!({
        "ask": "execute", "node": 1, "kind": "User", "name": "root", "isToken": false,
        "host": "127.0.0.9", "method": "POST", "target": "/subjects/s/versions",
    });
    let message = format!("{line}\n{}", json!({"schema": "\"bytes\""}));
    let frame = raw_frame(KEY, 0, false, message.as_bytes());
    client.send(&frame).unwrap();
    client.receive().unwrap().unwrap().slice(4..).get_i16()
}

#[test]
fn a_node_that_is_alone_takes_no_message() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    assert_eq!(register_as_root(&mut client), INVALID_REQUEST);
    assert_ne!(client.call(12, &metadata(TOPIC)).topics[0].error_code, 0);
}

#[test]
fn a_listener_takes_messages_only_while_a_broker_uses_it_between_brokers() {
    skip_unless_barnabas!();
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let protocols = "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT";
    let options = [
        AUTHORIZER,
        ("super.users", "User:ANONYMOUS"),
        ("listener.security.protocol.map", protocols),
    ];
    let mut cluster = Cluster::prepare(&nodes, &options);
    for (id, between_brokers) in [(1, "INTERNAL"), (2, "PLAINTEXT")] {
        let node = cluster.node_mut(id);
        let own = node.bootstrap();
        let internal = free_port();
        let mut listeners = format!("PLAINTEXT://{own},INTERNAL://127.0.0.1:{internal}");
        if id == 1 {
            listeners += &format!(",CONTROLLER://{}", node.controller_address());
        }
        node.set_option("listeners", &listeners);
        node.set_option("inter.broker.listener.name", between_brokers);
    }
    let registry = Registry::enable(cluster.node_mut(2));
    cluster.start_all();
    cluster.create_topic_on(TOPIC, &[&[1]], &[("cleanup.policy", "compact")]);
    registry.wait_until_open();
    assert_eq!(registry.register("s", r#""int""#), 1);

    cluster.stop(2);
    let node = cluster.node_mut(2);
    node.set_option("inter.broker.listener.name", "INTERNAL");
    cluster.start_all();
    registry.wait_until_open();
    assert_eq!(register_as_root(&mut cluster.connect(1)), INVALID_REQUEST);
    assert_eq!(registry.register("t", r#""long""#), 2);
    let line = cluster.node(1).wait_for_log("in the name of a user");
    assert!(line.contains("RegistryMessage"), "{line}");
    assert!(!cluster.node(1).output().contains("User:root"));
}
