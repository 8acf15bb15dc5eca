//! `/report`, and the messages of waits for a group that does not exist.

use protocol_tests::dev::DevCluster;
use protocol_tests::share::{ACCEPT, Member, Session};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::transactions::TransactionVersion::V2;
use protocol_tests::transactions::TransactionalProducer;
use protocol_tests::wait::wait_until;
use serde_json::json;

/// On a busy machine, a part of the report may run out of time.
fn report(dev: &DevCluster) -> String {
    let mut text = String::new();
    wait_until("the report is complete", || {
        text = dev.get_text("/report");
        !text.contains("in time")
    });
    text
}

#[test]
fn the_report_has_records_lag_refusals_and_faults() {
    skip_unless_barnabas!();
    let topics = ["--topic=empty", "--topic=orders:2", "--keep-topic=mistyped"];
    let dev = DevCluster::start_with(1, &topics);
    let mut client = dev.connect(1);
    client.produce("orders", -1, &[b"secret", b"1", b"2"]);
    dev.commit("billing\nTopics:", "orders", 1);
    let mut producer = TransactionalProducer::init(&mut client, "x", V2);
    producer.send(&mut client, "orders", 0, "open");
    let fault = json!({"match": {"api": "Produce"}, "error": "NOT_ENOUGH_REPLICAS"});
    dev.post("/faults", fault);
    for _ in 0..2 {
        assert_ne!(client.try_produce("orders", b"refused"), 0);
    }

    let text = report(&dev);
    for expected in [
        "Report of Barnabas
Topics:
  orders: 3 records in 2 partitions
    orders-0: an open transaction holds back the offsets from 3 on
  empty: 0 records in 1 partition
  mistyped: is to keep its records, but does not exist
Groups:
  \"billing\\nTopics:\": Empty with 0 members
    orders-0: committed 1, lag 2 records
Refused requests:
  Produce of client ",
        " for topic \"orders\": NOT_ENOUGH_REPLICAS under fault 1 (2 times)\n",
        r#"Faults that are still set:
  fault 1, hits 2: {"match":{"api":"Produce"},"error":"NOT_ENOUGH_REPLICAS"}
"#,
    ] {
        assert!(text.contains(expected), "{text}");
    }
    assert!(!text.contains("secret"), "{text}");
}

#[test]
fn the_report_has_the_records_that_a_share_group_has_skipped() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    let partition = (client.create_topic_with_leaders("t", 1), 0);
    client.produce("t", -1, &[b"0", b"1"]);
    Member::join(&mut client, "g", &["t"]);
    let mut session = Session::on(dev.connect(1), "g", partition);
    session.fetch();
    dev.post("/wait", json!({"for": "stable", "group": "g"}));
    let text = report(&dev);
    assert!(
        text.contains("t-0: started at offset 2 after 2 records, committed 2,"),
        "{text}"
    );

    client.produce("t", -1, &[b"2"]);
    session.fetch_some();
    assert_eq!(session.acknowledge(&[(2..=2, ACCEPT)]), 0);
    dev.post(
        "/wait",
        json!({"for": "consumed", "group": "g", "topics": ["t"]}),
    );
    let text = report(&dev);
    assert!(
        text.contains("t-0: started at offset 2 after 2 records, committed 3,"),
        "{text}"
    );
}

#[test]
fn the_report_mentions_the_clock_and_that_no_client_has_come() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let unreached = format!("No client has reached the brokers at {}.", dev.bootstrap);
    assert!(report(&dev).contains(&unreached));
    dev.connect(1).create_topic("t", 1);
    dev.post("/clock", json!({"advance_ms": 3_600_000}));
    let text = report(&dev);
    assert!(!text.contains(&unreached), "{text}");
    assert!(text.contains("The clock is advanced by "), "{text}");
}

#[test]
fn the_report_stays_short_and_needs_no_running_node() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    for number in 0..30 {
        let topic = format!("t{number}");
        client.create_topic_with_leaders(&topic, 1);
        dev.commit(&"g".repeat(1000 + number), &topic, 0);
        assert_ne!(client.try_produce(&format!("missing{number}"), b""), 0);
    }
    client.produce("t9", -1, &[b"record"]);
    let text = report(&dev);
    assert!(text.contains("Topics:\n  t9: 1 record"), "{text}");
    assert!(text.lines().count() < 60 && text.len() < 5000, "{text}");

    for (mode, state) in [("freeze", "frozen"), ("crash", "crashed")] {
        dev.post("/nodes/1/stop", json!({"mode": mode}));
        let text = dev.get_text("/report");
        assert!(text.contains(&format!("Node 1 is {state}.\n")), "{text}");
        assert!(text.contains("UNKNOWN_TOPIC_OR_PARTITION"), "{text}");
        assert!(!text.contains("t9: 0 records"), "{text}");
        assert!(!text.contains("Groups:\n  none"), "{text}");
    }
}

#[test]
fn a_wait_for_a_mistyped_group_names_the_existing_ones() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--topic=t"]);
    let expect_failure = |mut condition: serde_json::Value, ending: &str| {
        condition["timeout_ms"] = 0.into();
        // On a busy machine, a check may run out of time.
        wait_until(ending, || {
            let reply = dev.call("POST", "/wait", &condition);
            reply.expect_error(409, "timeout").ends_with(ending)
        });
    };
    let stable = json!({"for": "stable", "group": "biling"});
    expect_failure(stable.clone(), "a consumer joins only while it polls");
    dev.commit("billing", "t", 0);
    let missing = r#"the group "biling" does not exist; the existing groups are "billing""#;
    expect_failure(stable, missing);
    let consumed = json!({"for": "consumed", "group": "biling", "topics": ["t"]});
    expect_failure(consumed, r#"; the existing groups are "billing""#);
    let empty = json!({"for": "stable", "group": "billing"});
    expect_failure(empty, r#"the group "billing" is Empty with 0 members"#);
}
