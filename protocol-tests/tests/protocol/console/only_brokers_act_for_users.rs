//! The private API with which a console has another broker execute a request as a user.

use bytes::Buf;

use protocol_tests::acls::{self, AUTHORIZER, acl};
use protocol_tests::broker::BrokerKind;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wire::{Connection, create_topics, fetch, frame, produce, raw_frame};

const KEY: i16 = 16964;
const REQUEST: u8 = 0;
const READ_REGISTRY: u8 = 6;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const INVALID_REQUEST: i16 = 42;

/// Asks broker 1 to execute a request as the user root. Returns the error code.
fn execute_as_root(client: &mut Connection, request: &[u8]) -> i16 {
    send_task(client, REQUEST, &request[4..])
}

fn send_task(client: &mut Connection, kind: u8, argument: &[u8]) -> i16 {
    let mut body = 1_i32.to_be_bytes().to_vec();
    for text in ["User", "root", "127.0.0.1"] {
        body.extend((text.len() as u64).to_be_bytes());
        body.extend(text.bytes());
    }
    body.extend([0, kind]);
    body.extend(argument);
    client.send(&raw_frame(KEY, 0, false, &body)).unwrap();
    client.receive().unwrap().unwrap().slice(4..).get_i16()
}

/// Starts two nodes. The clients of the first one use its listener between brokers, unless that has TLS.
fn two_brokers(options: &[(&str, &str)], has_tls: bool) -> Cluster {
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, options);
    if has_tls {
        cluster.use_tls_between_nodes();
    }
    cluster.start_all();
    cluster
}

#[test]
fn the_sender_needs_the_permissions_of_a_broker_and_is_named_in_the_audit_log() {
    skip_unless_barnabas!();
    let cluster = two_brokers(&[AUTHORIZER, acls::ALLOW_EVERYONE], false);
    cluster.create_topic_on("t", &[&[1]], &[]);
    let mut client = cluster.connect(1);
    let request = frame(9, 1, &produce("t", -1, &[b"v"]));
    assert_eq!(execute_as_root(&mut client, &request), 0);
    assert_eq!(client.end_offset("t", 0), 1);
    let line = cluster.node(1).wait_for_log("in the name of a user");
    assert!(
        line.contains("User:root") && line.contains("User:ANONYMOUS"),
        "{line}"
    );
    for other in [
        raw_frame(38, 1, false, &[0; 12]),
        frame(5, 1, &create_topics("u", 1)),
    ] {
        assert_eq!(execute_as_root(&mut client, &other), INVALID_REQUEST);
    }
    let rules = ["Allow Alter Cluster", "Allow ClusterAction Cluster"];
    acls::create(&mut client, rules.map(acl));
    assert_eq!(execute_as_root(&mut client, &request), 0);
    acls::create(&mut client, [acl("Allow Describe Cluster")]);
    acls::delete(&mut client, acl(rules[0]));
    assert_eq!(
        execute_as_root(&mut client, &request),
        CLUSTER_AUTHORIZATION_FAILED
    );
}

#[test]
fn a_fetch_within_a_message_keeps_to_the_memory_of_the_node() {
    skip_unless_barnabas!();
    let cluster = two_brokers(&[("node.memory.bytes", "268435456")], false);
    cluster.create_topic_on("t", &[&[1]], &[]);
    let mut client = cluster.connect(1);
    for _ in 0..50 {
        client.produce("t", -1, &[&vec![0; 1_000_000]]);
    }
    let mut request = fetch("t", 0).with_max_bytes(i32::MAX);
    for (bytes, code) in [(2_000_000, 0), (i32::MAX, INVALID_REQUEST)] {
        request.topics[0].partitions[0].partition_max_bytes = bytes;
        assert_eq!(execute_as_root(&mut client, &frame(12, 1, &request)), code);
    }
    assert!(cluster.node(1).peak_mib() < 45);
}

#[test]
fn a_response_of_the_registry_that_is_too_large_for_the_node_is_refused() {
    skip_unless_barnabas!();
    let nodes = [Roles::Broker, Roles::Both].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, &[]);
    // The larger node stores the schemas.
    let small = cluster.node_mut(1);
    small.set_option("node.memory.bytes", "134217728");
    Registry::enable(small);
    let registry = Registry::enable(cluster.node_mut(2));
    cluster.start_all();
    cluster.create_topic_on("_schemas", &[&[2]], &[("cleanup.policy", "compact")]);
    registry.wait_until_open();
    let text = "x".repeat(1_000_000);
    for number in 0..18 {
        let schema = format!(r#"{{"type":"fixed","name":"f{number}","size":1,"note":"{text}"}}"#);
        registry.register(&format!("s{number}"), &schema);
    }
    let mut client = cluster.connect(1);
    for (path, code) in [("/schemas/ids/1", 0), ("/schemas", INVALID_REQUEST)] {
        assert_eq!(send_task(&mut client, READ_REGISTRY, path.as_bytes()), code);
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::broker::Broker;
    use protocol_tests::wire::metadata;

    use super::*;

    #[test]
    fn only_the_listener_between_brokers_of_a_cluster_takes_a_message() {
        skip_unless_barnabas!();
        let alone = Broker::start();
        let with_tls = two_brokers(&[], true);
        for broker in [&alone, with_tls.node(1)] {
            let request = frame(9, 1, &metadata("t"));
            assert_eq!(
                execute_as_root(&mut Connection::open(broker), &request),
                INVALID_REQUEST
            );
        }
    }
}
