//! Each call, with its effect as Kafka's protocol shows it.

use serde_json::{Value, json};

use protocol_tests::broker::{Broker, BrokerKind};
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::console::{Console, column, rows};
use protocol_tests::dev::DevCluster;
use protocol_tests::registry::Registry;
use protocol_tests::share::{self, QUICK_GROUPS};
use protocol_tests::topics::{create_topic, delete_records, delete_topic};
use protocol_tests::transactions::{
    GROUP, TransactionVersion, TransactionalProducer, find_coordinator, stable_offset,
};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, commit_request, encode_batch, record};
use protocol_tests::{skip_unless_barnabas, streams};

pub(super) fn commit(client: &mut Connection, group: &str, topic: &str, offset: i64) {
    find_coordinator(client, GROUP, group);
    wait_until("the commit succeeds", || {
        client.call(8, &commit_request(group, topic, offset)).topics[0].partitions[0].error_code
            == 0
    });
}

/// The topic `t` has records at the offsets 0 to 9, with 1000 times their offset as the timestamp.
fn ten_records() -> (Broker, Console, Connection) {
    let (broker, console) = Console::start(QUICK_GROUPS);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "t", &[("retention.ms", "-1")]);
    let records = Vec::from_iter((0..10).map(|at| {
        let mut record = record(at, format!("value {at}").as_bytes());
        record.timestamp = i64::from(at) * 1000;
        record.key = Some(format!("key {}", at % 3).into());
        record
    }));
    assert_eq!(
        client.try_produce_batch("t", encode_batch(&records)),
        (0, 0)
    );
    (broker, console, client)
}

fn offsets(records: Vec<Value>) -> String {
    column(&records.into(), "offset").join(" ")
}

#[test]
fn records_are_found_by_position_and_content() {
    skip_unless_barnabas!();
    let (_broker, console, mut client) = ten_records();
    let newest = console.call("newest", json!({"topic": "t", "limit": 3}));
    assert_eq!(column(&newest["records"], "offset"), ["9", "8", "7"]);
    assert_eq!(
        newest["records"][0]["value"],
        json!({"size": 7, "base64": "dmFsdWUgOQ=="})
    );
    let search = |from: &str, value: Option<&str>, filter: Value| {
        offsets(console.search(
            json!({"topic": "t", "from": from, "value": value}),
            &filter,
            2,
        ))
    };
    assert_eq!(search("earliest", None, json!({"key": "key 1"})), "1 4 7");
    assert_eq!(search("earliest", None, json!({"text": "ue 5"})), "5");
    assert_eq!(search("offset", Some("7"), json!({})), "7 8 9");
    assert_eq!(search("offset", Some("70"), json!({})), "");
    assert_eq!(
        search("time", Some("3500"), json!({"until": "5000"})),
        "4 5"
    );
    assert_eq!(search("time", Some("9001"), json!({})), "");

    let sent = json!({"topic": "t", "value": "AP8=", "headers": [{"name": "h", "value": null}]});
    assert_eq!(
        console.call("produce", sent),
        json!({"partition": 0, "offset": "10"})
    );
    assert_eq!(client.fetch("t", 10), [(10, vec![0, 255].into())]);
    let follow = json!({"topic": "t", "cursor": newest["cursor"], "limit": 9, "follow": true});
    let followed = console.call("records", follow);
    assert_eq!(column(&followed["records"], "offset"), ["10"]);
    assert_eq!(
        followed["records"][0]["headers"],
        json!([{"name": "h", "value": null}])
    );

    delete_records(&mut client, "t", 9);
    let cursor = json!([{"index": 0, "next": "2", "end": "11"}]);
    let late = console.call(
        "records",
        json!({"topic": "t", "cursor": cursor, "limit": 9}),
    );
    assert_eq!(column(&late["records"], "offset"), ["9", "10"]);
    assert_eq!(
        late["losses"],
        json!(["Partition 0 no longer has the offset 2."])
    );
    let missing = json!({"topic": "none", "value": ""});
    assert_eq!(
        console.failure("produce", missing),
        "UNKNOWN_TOPIC_OR_PARTITION"
    );
    assert_eq!(
        column(&console.call("topics", json!({}))["topics"], "name"),
        ["t"]
    );
}

#[test]
fn markers_are_no_records_and_a_long_value_is_whole_only_on_request() {
    skip_unless_barnabas!();
    let (_broker, console, mut client) = ten_records();
    let mut producer = TransactionalProducer::init(&mut client, "id", TransactionVersion::V2);
    producer.send(&mut client, "t", 0, &"x".repeat(100_000));
    producer.commit(&mut client);
    wait_until("the marker is written", || client.end_offset("t", 0) == 12);
    let listed = console.call("newest", json!({"topic": "t", "limit": 2}))["records"].take();
    assert_eq!(
        (
            column(&listed, "offset").join(" "),
            column(&listed, "cut").join(" ")
        ),
        ("10 9".into(), "true false".into())
    );
    let cursor = json!([{"index": 0, "next": "10", "end": "11"}]);
    let whole = console.call(
        "records",
        json!({"topic": "t", "cursor": cursor, "limit": 1, "whole": true}),
    );
    let length = |record: &Value| record["value"]["base64"].as_str().unwrap().len();
    assert_eq!(
        (length(&listed[0]), length(&whole["records"][0])),
        (5464, 133_336)
    );
}

#[test]
fn a_deletion_affects_only_what_was_shown() {
    skip_unless_barnabas!();
    let (_broker, console, mut client) = ten_records();
    let shown = console.call("topic", json!({"name": "t"}));
    client.produce("t", -1, &[b"later"]);
    let ends = json!([{"index": 0, "end": shown["partitions"][0]["end"]}]);
    let emptying = json!({"name": "t", "id": shown["id"], "ends": ends});
    console.call("empty-topic", emptying.clone());
    assert_eq!(
        (client.start_offset("t"), client.end_offset("t", 0)),
        (10, 11)
    );

    delete_topic(&mut client, "t");
    console.call(
        "create-topic",
        json!({"name": "t", "partitions": 2, "options": {"retention.ms": "5000"}}),
    );
    assert_eq!(console.failure("empty-topic", emptying), "changed");
    assert_eq!(
        console.failure("delete-topic", json!({"name": "t", "id": shown["id"]})),
        "changed"
    );
    assert_eq!(client.topic_id_and_partition_count("t").1, 2);

    let own_options = || {
        let options = console.call("topic-options", json!({"name": "t"}))["options"].take();
        column(
            &rows(&options)
                .iter()
                .filter(|it| it["own"] == true)
                .cloned()
                .collect(),
            "value",
        )
    };
    assert_eq!(own_options(), ["5000"]);
    let values = json!({"retention.ms": null, "segment.ms": "7000"});
    console.call("set-topic-options", json!({"name": "t", "values": values}));
    assert_eq!(own_options(), ["7000"]);
    let id = console.call("topic", json!({"name": "t"}))["id"].take();
    console.call("delete-topic", json!({"name": "t", "id": id}));
    assert_eq!(console.call("topics", json!({}))["topics"], json!([]));
}

#[test]
fn a_reset_executes_its_plan_or_nothing() {
    skip_unless_barnabas!();
    let (_broker, console, mut client) = ten_records();
    commit(&mut client, "g", "t", 6);
    let plan = |to: &str, value: &str| {
        console.call("plan-reset", json!({"id": "g", "to": to, "value": value}))["changes"].take()
    };
    for (to, value, offset) in [
        ("earliest", "0", "0"),
        ("latest", "0", "10"),
        ("offset", "99", "10"),
        ("time", "2500", "3"),
        ("time", "9001", "10"),
        ("shift", "-2", "4"),
        ("shift", "-9223372036854775808", "0"),
    ] {
        assert_eq!(column(&plan(to, value), "to"), [offset], "{to} {value}");
    }
    let outdated = json!({"id": "g", "changes": plan("earliest", "0")});
    console.call(
        "reset-offsets",
        json!({"id": "g", "changes": plan("offset", "3")}),
    );
    assert_eq!(console.failure("reset-offsets", outdated), "changed");
    assert_eq!(stable_offset(&mut client, "g", "t"), Some(3));
    assert_eq!(console.call("group", json!({"id": "g"}))["lag"], 7.0);
    assert_eq!(
        column(&console.call("topic", json!({"name": "t"}))["groups"], "id"),
        ["g"]
    );
    console.call("delete-group", json!({"id": "g"}));
    assert_eq!(
        console.failure("group", json!({"id": "g"})),
        "GROUP_ID_NOT_FOUND"
    );
}

#[test]
fn share_and_streams_groups_are_shown_and_reset() {
    skip_unless_barnabas!();
    let (_broker, console, mut client) = ten_records();
    commit(&mut client, "simple", "t", 1);
    let member = share::Member::join(&mut client, "queue", &["t"]);
    assert_eq!(streams::join(&mut client, "application", "t"), 0);
    let groups = console.call("groups", json!({}))["groups"].take();
    assert_eq!(column(&groups, "kind"), ["streams", "share", "classic"]);
    assert_eq!(groups[0]["lag"], Value::Null, "a group without offsets");
    for id in ["application", "queue"] {
        assert_eq!(
            rows(&console.call("group", json!({"id": id}))["members"]).len(),
            1,
            "{id}"
        );
    }
    let plan = console.call(
        "plan-reset",
        json!({"id": "queue", "topic": "t", "to": "offset", "value": "4"}),
    );
    let reset = json!({"id": "queue", "changes": plan["changes"]});
    assert_eq!(
        (
            &plan["hasMembers"],
            console.failure("reset-offsets", reset.clone())
        ),
        (&json!(true), "invalid".into())
    );
    member.leave(&mut client);
    console.call("reset-offsets", reset);
    console.wait_for("group", json!({"id": "queue"}), |it| it["lag"] == 6.0);
}

#[test]
fn records_are_decoded_through_the_registry() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--registry", "127.0.0.1:0"]);
    let console = Console::of_dev(&dev);
    let registry = Registry::of_dev(&dev);
    assert_eq!(registry.register("a%2Fb", r#""long""#), 1);
    dev.create_topic_on("t", &[1]);
    let largest = b"\0\0\0\0\x01\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01";
    dev.connect(1)
        .produce("t", -1, &[largest, b"\0\0\0\0\x01\xfe", b"\0\0\0\0\x07"]);
    let records = console.call("newest", json!({"topic": "t", "limit": 3}))["records"].take();
    assert_eq!(records[2]["value"]["decoded"], "9223372036854775807");
    assert!(
        records[1]["value"]["undecoded"]
            .to_string()
            .contains("does not fit the schema 1")
    );
    assert_eq!(
        records[0]["value"]["undecoded"],
        "The registry has no schema 7."
    );
    assert_eq!(
        console.call("subjects", json!({}))["subjects"],
        json!(["a/b"])
    );
    let subject = console.call("subject", json!({"name": "a/b"}));
    assert_eq!(
        (&subject["schema"], &subject["compatibility"]),
        (&json!("\"long\""), &json!("BACKWARD"))
    );
}

#[test]
fn one_node_shows_the_whole_cluster_while_others_freeze_and_end() {
    skip_unless_barnabas!();
    let nodes = [Roles::Both, Roles::Broker, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, QUICK_FAILOVER);
    let [own, frozen, killed] = cluster.ids()[..] else {
        panic!("three nodes");
    };
    let console = Console::enable(cluster.node_mut(own));
    cluster.start_all();
    console.wait_until_open();
    cluster.create_topic_on(
        "t",
        &[&[own, killed], &[frozen, killed], &[killed, own]],
        &[],
    );
    for partition in 0..3 {
        console.call(
            "produce",
            json!({"topic": "t", "partition": partition, "value": ""}),
        );
        assert_eq!(
            Connection::open(cluster.node([own, frozen, killed][partition]))
                .end_offset("t", partition.try_into().unwrap()),
            1
        );
    }
    let newest = json!({"topic": "t", "limit": 5});
    assert_eq!(
        rows(&console.call("newest", newest.clone())["records"]).len(),
        3
    );
    assert_eq!(
        console.call("topics", json!({}))["topics"][0]["records"],
        3.0
    );

    cluster.kill(killed);
    cluster.freeze(frozen);
    let partial = console.wait_for("newest", newest, |it| rows(&it["records"]).len() == 2);
    assert_ne!(partial["warnings"], json!([]));
    let state = console.wait_for("cluster", json!({}), |it| {
        it["offline"] == 1 && it["underReplicated"] == 2
    });
    assert_eq!(
        column(&state["brokers"], "state"),
        ["running", "fenced", "fenced"]
    );
    assert_eq!(state["controller"], own);
    // A sum that lacks a partition would look like deleted records.
    assert_eq!(
        console.call("topics", json!({}))["topics"][0]["records"],
        Value::Null
    );
}

#[test]
fn a_broker_that_advertises_no_host_is_found() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    let listener = format!("PLAINTEXT://:{}", broker.port());
    broker.set_option("advertised.listeners", &listener);
    let console = Console::enable(&mut broker);
    broker.restart();
    console.wait_until_open();
    console.call("create-topic", json!({"name": "t"}));
    console.call("produce", json!({"topic": "t", "value": ""}));
    assert_eq!(Connection::open(&broker).end_offset("t", 0), 1);
}

#[test]
fn a_lost_quorum_is_named() {
    skip_unless_barnabas!();
    let nodes = [Roles::Controller, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, &[]);
    let console = Console::enable(cluster.node_mut(2));
    cluster.start_all();
    console.wait_until_open();
    console.wait_for("cluster", json!({}), |it| it["hasController"] == true);
    cluster.kill(1);
    let state = console.wait_for("cluster", json!({}), |it| it["hasController"] == false);
    assert!(
        state["controller"].is_null()
            && state["warnings"]
                .to_string()
                .contains("no active controller")
    );
}

#[test]
fn the_console_of_dev_outlasts_its_brokers() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(2);
    let console = Console::of_dev(&dev);
    for (id, next) in [(1, json!(2)), (2, Value::Null)] {
        console.call("topics", json!({}));
        console.call(
            &format!("controls/nodes/{id}/stop"),
            json!({"mode": "crash"}),
        );
        assert_eq!(console.call("session", json!({}))["node"], next);
    }
    assert_eq!(console.failure("topics", json!({})), "BROKER_NOT_AVAILABLE");
    console.call("controls/reset", json!({}));
    assert_eq!(console.call("topics", json!({}))["topics"], json!([]));
}
