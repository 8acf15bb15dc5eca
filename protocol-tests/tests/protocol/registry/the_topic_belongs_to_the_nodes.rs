//! `_schemas` is protected while a broker serves the registry, and otherwise an ordinary topic.

use protocol_tests::broker::{Broker, BrokerKind};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{
    self, alter_option, create_request, create_topic, delete_records, delete_topic,
};
use protocol_tests::wire::{Connection, metadata};

use super::records::TOPIC;

const INVALID_TOPIC: i16 = 17;
const INVALID_PARTITIONS: i16 = 37;
const INVALID_CONFIG: i16 = 40;

/// Returns all that the tool prints.
fn topics_tool(broker: &Broker, arguments: &str) -> String {
    let line = format!("--bootstrap-server {} {arguments}", broker.bootstrap());
    let output = run_built_in_tool("topics", &Vec::from_iter(line.split(' ')), b"");
    format!("{}{}", output.stdout, output.stderr)
}

#[test]
fn no_change_loses_schemas_until_the_last_registry_is_off() {
    skip_unless_barnabas!();
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, &[]);
    // The node that gets the requests and decides them has no registry.
    let registry = Registry::enable(cluster.node_mut(2));
    cluster.start_all();
    cluster.create_topic_on(TOPIC, &[&[1]], &[("cleanup.policy", "compact")]);
    cluster.create_topic_on("orders", &[&[1]], &[]);
    registry.wait_until_open();
    assert_eq!(registry.register("s", r#""int""#), 1);
    cluster.stop(2);

    let node = cluster.node(1);
    let mut client = cluster.connect(1);
    // MirrorMaker copies no topic that is marked as internal.
    assert!(!client.call(12, &metadata(TOPIC)).topics[0].is_internal);
    assert_eq!(topics_tool(node, "--list --exclude-internal"), "orders\n");
    let printed = topics_tool(node, "--delete --topic .*");
    assert!(printed.contains("schema.registry.address"), "{printed}");
    let printed = topics_tool(node, "--alter --topic _schemas --partitions 2");
    assert!(printed.contains("must have one partition"), "{printed}");
    for (name, value, code) in [
        ("cleanup.policy", Some("delete"), INVALID_CONFIG),
        ("cleanup.policy", Some("compact,delete"), INVALID_CONFIG),
        ("cleanup.policy", None, INVALID_CONFIG),
        (
            "unclean.leader.election.enable",
            Some("TRUE"),
            INVALID_CONFIG,
        ),
        ("max.message.bytes", Some("2000000"), 0),
    ] {
        let altered = alter_option(&mut client, (topics::TOPIC, TOPIC), name, value);
        assert_eq!(altered, code, "{name}={value:?}");
    }
    assert_eq!(delete_records(&mut client, TOPIC, -1).0, INVALID_TOPIC);
    assert_eq!(topics_tool(node, "--list"), "_schemas\n");
    cluster.start_all();
    registry.wait_until_open();
    assert_eq!(registry.register("t", r#""long""#), 2);

    cluster.stop(2);
    cluster
        .node_mut(2)
        .set_option("schema.registry.address", "");
    cluster.start_all();
    delete_topic(&mut client, TOPIC);
}

#[test]
fn the_topic_has_the_settings_of_the_registry_whoever_creates_it() {
    skip_unless_barnabas!();
    let options = [
        ("num.partitions", "3"),
        ("auto.create.topics.enable", "true"),
    ];
    for is_automatic in [true, false] {
        let (broker, registry) = Registry::start(&options);
        let mut client = Connection::open(&broker);
        if is_automatic {
            client.call(12, &metadata(TOPIC).with_allow_auto_topic_creation(true));
        } else {
            for (partitions, policy, code) in [
                (2, "compact", INVALID_PARTITIONS),
                (1, "delete", INVALID_CONFIG),
            ] {
                let request = create_request(TOPIC, partitions, &[("cleanup.policy", policy)]);
                assert_eq!(client.call(7, &request).topics[0].error_code, code);
            }
            topics_tool(&broker, "--create --topic _schemas");
        }
        let described = topics_tool(&broker, "--describe --topic _schemas");
        for part in [
            "PartitionCount: 1",
            "cleanup.policy=compact",
            "flush.messages=1",
        ] {
            assert!(described.contains(part), "{described}");
        }
        assert_eq!(registry.register("s", r#""int""#), 1);
    }
}

#[test]
fn without_the_registry_it_is_an_ordinary_topic_and_one_that_is_unfit_can_be_replaced() {
    skip_unless_barnabas!();
    let mut broker = Broker::start();
    let mut client = Connection::open(&broker);
    create_topic(&mut client, TOPIC, &[("cleanup.policy", "delete")]);
    assert!(!client.call(12, &metadata(TOPIC)).topics[0].is_internal);
    assert_eq!(delete_records(&mut client, TOPIC, -1).0, 0);
    delete_topic(&mut client, TOPIC);
    client.create_topic(TOPIC, 3);

    broker.stop();
    let registry = Registry::enable(&mut broker);
    broker.restart();
    registry.wait_until_open();
    delete_topic(&mut Connection::open(&broker), TOPIC);
    assert_eq!(registry.register("s", r#""int""#), 1);
}
