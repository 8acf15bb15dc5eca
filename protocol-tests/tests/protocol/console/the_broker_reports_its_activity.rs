//! Clients, refused requests, rebalances and remote bytes, which Kafka's protocol does not show.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{JoinGroupRequest, SyncGroupRequest};
use serde_json::{Value, json};

use protocol_tests::broker::BrokerKind;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::console::{Console, column, rows};
use protocol_tests::group_steps::SETTINGS;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::create_topic;
use protocol_tests::wire::{Connection, api_versions, group_id, str_bytes};

use super::calls_show_and_change_the_cluster::commit;

fn find<'a>(list: &'a Value, member: &str, value: &str) -> Option<&'a Value> {
    rows(list).iter().find(|it| it[member] == value)
}

#[test]
fn a_node_without_a_console_reports_from_the_first_question_on() {
    skip_unless_barnabas!();
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, &[]);
    let own = cluster.ids()[0];
    let other = cluster.ids()[1];
    let console = Console::enable(cluster.node_mut(own));
    cluster.start_all();
    console.wait_until_open();
    cluster.create_topic_on("t", &[&[other, own]], &[("max.message.bytes", "200")]);
    console.call("clients", json!({}));

    let mut client = Connection::open(cluster.node(other));
    let hello = api_versions()
        .with_client_software_name(str_bytes("library"))
        .with_client_software_version(str_bytes("1.2"));
    client.call_as_client("<b>shop</b>", 3, &hello);
    let clients = console.call("clients", json!({}))["clients"].take();
    let listed = find(&clients, "clientId", "<b>shop</b>").unwrap();
    assert_eq!(
        (
            &listed["node"],
            &listed["library"],
            &listed["libraryVersion"]
        ),
        (&json!(other), &json!("library"), &json!("1.2"))
    );

    for _ in 0..3 {
        assert_eq!(client.try_produce("t", &[0; 300]), 10);
    }
    let mut with_tls = Connection::open(cluster.node(own));
    with_tls
        .send(b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03")
        .unwrap();
    with_tls.expect_closed("a handshake of TLS");
    let refusals = console.wait_for("refusals", json!({}), |it| it.to_string().contains("TLS"));
    let too_large = find(&refusals["refusals"], "error", "MESSAGE_TOO_LARGE").unwrap();
    assert_eq!(
        (&too_large["topic"], &too_large["count"]),
        (&json!("t"), &json!(3))
    );

    drop(client);
    console.wait_for("clients", json!({}), |it| {
        !it.to_string().contains("library\":\"library")
    });
}

#[test]
fn a_rebalance_names_its_cause_and_the_late_member() {
    skip_unless_barnabas!();
    let (broker, console) = Console::start(SETTINGS);
    let mut first = Connection::open(&broker);
    let mut second = Connection::open(&broker);
    first.create_topic("t", 1);
    commit(&mut first, "g", "t", 0);
    let join = JoinGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_session_timeout_ms(60_000)
        .with_rebalance_timeout_ms(1500)
        .with_protocol_type(str_bytes("connect"))
        .with_protocols(vec![
            JoinGroupRequestProtocol::default().with_name(str_bytes("p")),
        ]);
    let joined = first.call_as_client("sleeper", 3, &join);
    let sync = SyncGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id);
    assert_eq!(first.call(2, &sync).error_code, 0);
    assert_eq!(second.call_as_client("newcomer", 3, &join).error_code, 0);
    let group = console.wait_for("group", json!({"id": "g"}), |it| {
        it["protocol"] == "connect"
    });
    let late = |it: &&Value| column(&it["late"], "clientId") == ["sleeper"];
    let rebalance = rows(&group["rebalances"]).iter().find(late);
    assert_eq!(
        rebalance.unwrap_or_else(|| panic!("{group}"))["late"][0]["removed"],
        true
    );
    assert!(
        rows(&group["rebalances"])
            .iter()
            .any(|it| it["member"]["clientId"] == "newcomer"),
        "{group}"
    );
}

#[test]
fn a_tiered_topic_has_remote_bytes_and_its_remote_records_are_found() {
    skip_unless_barnabas!();
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let (broker, console) = Console::start(&[
        ("remote.log.storage.url", &url),
        ("remote.log.manager.task.interval.ms", "50"),
        ("log.retention.check.interval.ms", "50"),
        ("log.initial.task.delay.ms", "0"),
    ]);
    let mut client = Connection::open(&broker);
    create_topic(
        &mut client,
        "t",
        &[
            ("remote.storage.enable", "true"),
            ("local.retention.ms", "1"),
        ],
    );
    client.produce("t", -1, &[b"far away"]);
    broker.wait_until("the record has left the disk", || {
        client.local_start_offset("t") == 1
    });
    let topic = console.call("topic", json!({"name": "t"}));
    assert_eq!(
        (
            &topic["partitions"][0]["bytes"],
            &topic["partitions"][0]["remoteBytes"]
        ),
        (&json!(0.0), &json!(76))
    );
    let newest = console.call("newest", json!({"topic": "t", "limit": 5}));
    assert_eq!(
        (column(&newest["records"], "offset"), &newest["warnings"]),
        (vec!["0".to_owned()], &json!([]))
    );
}
