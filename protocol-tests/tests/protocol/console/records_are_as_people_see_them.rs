//! Searches in decoded records, pages in both directions, and records that are written with a schema.

use serde_json::{Value, json};

use protocol_tests::broker::Broker;
use protocol_tests::console::{Console, column, rows};
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wire::{Connection, encode_batch, record};

use super::calls_show_and_change_the_cluster::commit;

const PAYMENT: &str = r#"{"type":"record","name":"P","fields":[{"name":"id","type":"int"},
    {"name":"status","type":{"type":"enum","name":"S","symbols":["OPEN","FAILED"]},"default":"OPEN"}]}"#;

/// The topic `t` has payments with the schema 1, and strings as keys with the schema 2.
fn start() -> (Broker, Connection, Console) {
    let mut broker = Broker::prepare(&[
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ]);
    let registry = Registry::enable(&mut broker);
    let console = Console::enable(&mut broker);
    broker.restart();
    registry.wait_until_open();
    console.wait_until_open();
    registry.register("t-value", PAYMENT);
    registry.register("t-key", "\"string\"");
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    (broker, client, console)
}

fn newest(console: &Console, topic: &str) -> Value {
    console.call("newest", json!({"topic": topic, "limit": 9}))["records"].take()
}

#[test]
fn a_search_finds_what_the_list_shows() {
    skip_unless_barnabas!();
    let (_broker, mut client, console) = start();
    let mut keyed = record(0, b"\0\0\0\0\x01\x54\x02");
    keyed.key = Some(b"\0\0\0\0\x02\x06pay"[..].into());
    assert_eq!(client.try_produce_batch("t", encode_batch(&[keyed])).0, 0);
    client.produce("t", -1, &[b"\0\0\0\0\x01\x08\0", br#"{"id": 4}"#]);
    for (filter, offsets) in [
        (json!({"text": "FAILED"}), "0"),
        (json!({"text": "\"id\": 42"}), "0"),
        (json!({"key": "pay"}), "0"),
        (json!({"field": "id", "fieldValue": "4"}), "12"),
        (json!({"field": "status"}), "01"),
        // The stored byte of 42 is this letter.
        (json!({"text": "T"}), ""),
    ] {
        let found = console.search(json!({"topic": "t", "from": "earliest"}), &filter, 9);
        assert_eq!(
            column(&found.into(), "offset").concat(),
            offsets,
            "{filter}"
        );
    }
    client.produce("t", -1, &[b"\0\0\0\0\x09lost"]);
    let cursor = json!([{"index": 0, "next": "0", "end": "4"}]);
    let read = console.call(
        "records",
        json!({"topic": "t", "cursor": cursor, "limit": 9, "filter": {"text": "x"}}),
    );
    assert!(
        read["unreadable"].to_string().contains("no schema 9"),
        "{read}"
    );
}

#[test]
fn json_is_encoded_with_a_schema_or_nothing_is_written() {
    skip_unless_barnabas!();
    let (_broker, mut client, console) = start();
    let produce = |value| {
        console.try_call("produce", &json!({"topic": "t", "key": "LTI=", "keyAs": "Long", "value": value, "valueAs": {"subject": "t-value"}}))
    };
    // These are {"id":""} and {"id":42}, with the key -2.
    assert!(
        produce("eyJpZCI6IiJ9")
            .to_string()
            .contains("the field id must be of the type int")
    );
    assert_eq!(produce("eyJpZCI6NDJ9")["offset"], "0");
    assert_eq!(client.fetch("t", 0)[0].1, b"\0\0\0\0\x01\x54\0"[..]);
    let read = console.call(
        "newest",
        json!({"topic": "t", "limit": 1, "types": {"key": "Long"}}),
    );
    assert_eq!(read["records"][0]["key"]["decoded"], "-2");
}

#[test]
fn large_records_numbers_and_commits_are_no_riddles() {
    skip_unless_barnabas!();
    let (_broker, mut client, console) = start();
    let large = [&b"\0\0\0\0\x02\x80\x80\x01"[..], &[b'x'; 8192]].concat();
    client.produce("t", -1, &[&large, &7_i64.to_be_bytes()]);
    let records = newest(&console, "t");
    assert_eq!(
        records[0]["value"],
        json!({"size": 8, "base64": "AAAAAAAAAAc="})
    );
    assert_eq!(
        records[1]["value"]["decoded"],
        format!("\"{}", "x".repeat(4095))
    );
    commit(&mut client, "billing", "t", 1);
    assert_eq!(
        newest(&console, "__consumer_offsets")[0]["key"]["decoded"],
        r#"{"group":"billing","topic":"t","partition":0}"#
    );
}

#[test]
fn a_backward_search_finds_each_match_once_and_in_order() {
    skip_unless_barnabas!();
    let (_broker, mut client, console) = start();
    let is_match = |offset: &i32| offset % 701 == 0 || (1000..1100).contains(offset);
    let values = Vec::from_iter((0..3000).map(|it| if is_match(&it) { &b"hit"[..] } else { b"" }));
    for batch in values.chunks(70) {
        client.produce("t", -1, batch);
    }
    let mut read = json!({"cursor": [{"index": 0, "next": "0", "end": "3000"}], "span": 1});
    let mut found = Vec::new();
    while read["cursor"][0]["end"] != "0" {
        read = console.call("records", json!({"topic": "t", "cursor": read["cursor"], "span": read["span"], "limit": 7, "filter": {"text": "hit"}}));
        assert!(rows(&read["records"]).len() <= 7);
        found.extend(column(&read["records"], "offset"));
    }
    assert_eq!(
        found,
        Vec::from_iter((0..3000).rev().filter(is_match).map(|it| it.to_string()))
    );
}

#[test]
fn records_show_the_outcome_of_their_transaction() {
    skip_unless_barnabas!();
    let (_broker, ref mut client, console) = start();
    let mut producer = TransactionalProducer::init(client, "a", TransactionVersion::V1);
    for commits in [false, true] {
        producer.send(client, "t", 0, "ended");
        producer.end(client, commits);
    }
    producer.send(client, "t", 0, "open");
    client.produce("t", -1, &[b"plain"]);
    assert_eq!(
        column(&newest(&console, "t"), "transaction"),
        ["null", "open", "committed", "aborted"]
    );
}
