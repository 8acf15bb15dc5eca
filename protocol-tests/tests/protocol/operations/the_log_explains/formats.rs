//! The lines of a start, JSON, and text from clients.

use kafka_protocol::messages::JoinGroupRequest;
use protocol_tests::topics::{GROUP, alter_option};
use protocol_tests::transactions::{
    self, TRANSACTION, TransactionVersion, TransactionalProducer, find_coordinator,
};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, str_bytes};
use protocol_tests::{Broker, skip_unless_barnabas};
use serde_json::json;

use super::groups::join_request;
use super::{expect_line, lines, parse, start_with_json, use_json};

#[test]
fn a_start_names_the_version_the_addresses_and_the_voters() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    broker.use_kafka_settings();
    let port = broker.port();
    broker.set_option(
        "advertised.listeners",
        &format!("PLAINTEXT://localhost:{port}"),
    );
    use_json(&mut broker);
    broker.restart();
    let first = json!({"message": "starting Barnabas", "node_id": 1, "roles": "broker,controller"});
    let version = expect_line(&broker, first)["version"].clone();
    assert_eq!(version.as_str().unwrap().split('.').count(), 3);
    let addresses = expect_line(&broker, json!({"message": "the addresses of this node"}));
    let has = |name: &str, part: &str| addresses[name].as_str().unwrap().contains(part);
    assert!(has("listeners", &broker.bootstrap()), "{addresses}");
    assert!(has("advertised", &format!("PLAINTEXT://localhost:{port}")));
    let voters = format!("1@{}", broker.controller_address());
    assert!(expect_line(&broker, json!({"voters": voters}))["cluster_id"].is_string());
    expect_line(
        &broker,
        json!({"log_dirs": broker.log_dir(), "metadata_dir": broker.log_dir()}),
    );
}

#[test]
fn the_error_of_a_failed_start_is_json_at_every_level() {
    skip_unless_barnabas!();
    for levels in ["info", "off"] {
        let mut broker = Broker::prepare(&[("num.partitions", "x")]);
        broker.set_env("BARNABAS_LOG", levels);
        use_json(&mut broker);
        broker.launch();
        let (_, output) = broker.wait_for_exit();
        let error = parse(output.lines().last().unwrap());
        assert_eq!(error["level"], "ERROR");
        assert!(
            error["message"]
                .as_str()
                .unwrap()
                .contains("num.partitions")
        );
    }
}

#[test]
fn an_unknown_format_is_named_and_text_applies() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    broker.set_env("BARNABAS_LOG_FORMAT", "yaml");
    broker.restart();
    broker.wait_for_log("] WARN BARNABAS_LOG_FORMAT: ignoring yaml; write text or json");
}

const FORGERY: &str =
    "\n[2030-01-01T00:00:00Z] ERROR forged\r\u{1b}[2J\u{9b}\u{2028}\u{202e}\" a=\\";

const QUICK_TIMEOUTS: &[(&str, &str)] = &[
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "100",
    ),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

/// Sends [`FORGERY`] in each kind of name, and stops the broker after the last line about them.
fn send_forgeries(broker: &mut Broker) {
    let mut client = Connection::open(broker);
    find_coordinator(&mut client, transactions::GROUP, FORGERY);
    let join: JoinGroupRequest = join_request(FORGERY, "")
        .with_group_instance_id(Some(str_bytes(FORGERY)))
        .with_reason(Some(str_bytes(FORGERY)));
    wait_until("the member has joined", || {
        client.call_as_client(FORGERY, 9, &join).error_code == 0
    });
    let timeout = Some("50000");
    let code = alter_option(
        &mut client,
        (GROUP, FORGERY),
        "consumer.session.timeout.ms",
        timeout,
    );
    assert_eq!(code, 0);
    let value = format!("a={FORGERY}");
    let code = alter_option(&mut client, (16, "metrics"), "metrics", Some(&value));
    assert_eq!(code, 0);

    client.create_topic_with_leaders("orders", 1);
    find_coordinator(&mut client, TRANSACTION, FORGERY);
    let version = TransactionVersion::V2;
    let mut producer =
        TransactionalProducer::init_with_timeout(&mut client, FORGERY, version, 1000);
    producer.send(&mut client, "orders", 0, "open");
    broker.wait_for_log("aborting a transaction that has timed out");
    broker.stop();
}

#[test]
fn names_from_clients_forge_no_line_of_text() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(QUICK_TIMEOUTS);
    broker.set_env("BARNABAS_LOG", "info,barnabas=debug");
    broker.restart();
    send_forgeries(&mut broker);
    let output = broker.output();
    for line in output.lines() {
        assert!(
            line.starts_with('[') && !line.starts_with("[2030"),
            "{line}"
        );
        assert!(line.ends_with(')') && line.is_ascii(), "{line}");
        assert!(!line.contains(char::is_control), "{line:?}");
    }
    let escaped =
        r#"\n[2030-01-01T00:00:00Z] ERROR forged\r\u{1b}[2J\u{9b}\u{2028}\u{202e}\" a=\\""#;
    let fields = [
        " group=\"",
        " client_id=\"",
        " client_reason=\"",
        " transactional_id=\"",
    ];
    for start in fields
        .into_iter()
        .chain([" resource=\"group ", " new=\"a="])
    {
        assert!(
            output.contains(&format!("{start}{escaped}")),
            "{start}\n{output}"
        );
    }
}

#[test]
fn names_from_clients_are_intact_in_json() {
    skip_unless_barnabas!();
    let mut broker = start_with_json(QUICK_TIMEOUTS);
    send_forgeries(&mut broker);
    let lines = lines(&broker);
    for line in &lines {
        let keys = ["time", "level", "logger", "message"];
        assert!(keys.iter().all(|key| line[key].is_string()), "{line}");
    }
    for field in ["group", "client_id", "client_reason", "transactional_id"] {
        assert!(lines.iter().any(|line| line[field] == FORGERY), "{field}");
    }
    assert!(
        lines
            .iter()
            .any(|line| line["new"] == format!("a={FORGERY}"))
    );
}
