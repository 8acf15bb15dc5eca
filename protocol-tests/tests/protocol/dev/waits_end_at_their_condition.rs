//! `/wait`: each condition just before and after it holds, and the limits of waiting.

use std::io::Write;
use std::net::TcpStream;
use std::thread;

use protocol_tests::dev::{DevCluster, Reply};
use protocol_tests::http;
use protocol_tests::share::{ACCEPT, Member, Session};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::transactions::TransactionVersion::V2;
use protocol_tests::transactions::TransactionalProducer;
use protocol_tests::wait::{LIMIT, poll, wait_until};
use serde_json::{Value, json};

/// Checks a condition once. On a busy machine, the check itself may run out of time.
fn check(dev: &DevCluster, condition: &Value) -> Reply {
    let mut body = condition.clone();
    body["timeout_ms"] = 0.into();
    let checked = poll(LIMIT, || {
        let reply = dev.call("POST", "/wait", &body);
        let is_late = reply.body.to_string().contains("a node waits for");
        (!is_late).then_some(reply)
    });
    checked.expect("a check ends")
}

/// The body of the error for a condition that does not hold.
#[track_caller]
fn missing(dev: &DevCluster, condition: &Value) -> Value {
    let reply = check(dev, condition);
    reply.expect_error(409, "timeout");
    reply.body
}

#[test]
fn a_share_group_is_stable_once_it_fetches_and_has_consumed_what_it_acknowledges() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    let partition = (client.create_topic_with_leaders("t", 1), 0);
    let stable = json!({"for": "stable", "group": "g", "members": 1});
    let consumed = json!({"for": "consumed", "group": "g", "topics": ["t"]});
    Member::join(&mut client, "g", &["t"]);
    let reason = missing(&dev, &stable)["message"].to_string();
    assert!(reason.contains("has fetched from t-0"), "{reason}");
    let mut session = Session::on(dev.connect(1), "g", partition);
    session.fetch();
    dev.post("/wait", &stable);

    client.produce("t", -1, &[b"0", b"1"]);
    session.fetch_some();
    for (offset, lag) in [(0, 2), (1, 1)] {
        assert_eq!(missing(&dev, &consumed)["lag"], lag);
        assert_eq!(session.acknowledge(&[(offset..=offset, ACCEPT)]), 0);
    }
    check(&dev, &consumed).expect_success();
}

#[test]
fn consumed_ignores_markers_and_aborted_and_open_transactions() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    let consumed = json!({"for": "consumed", "group": "g", "topics": ["t"]});
    assert!(
        missing(&dev, &consumed)["message"]
            .to_string()
            .contains("t does not exist")
    );
    client.create_topic("t", 2);
    assert!(
        missing(&dev, &consumed)["message"]
            .to_string()
            .contains("committed no offset")
    );

    client.produce("t", -1, &[b"0", b"1", b"2"]);
    let mut producer = TransactionalProducer::init(&mut client, "x", V2);
    for commits in [true, false] {
        producer.send(&mut client, "t", 0, "at 3 and 5");
        producer.end(&mut client, commits);
    }
    producer.send(&mut client, "t", 0, "open");
    let lag = json!([{"topic": "t", "partition": 0, "committed": null, "lag": 4}]);
    assert_eq!(missing(&dev, &consumed)["partitions"], lag);
    for (offset, lag) in [(1, 3), (3, 1)] {
        dev.commit("g", "t", offset);
        assert_eq!(missing(&dev, &consumed)["lag"], lag);
    }
    dev.commit("g", "t", 4);
    check(&dev, &consumed).expect_success();

    producer.send_offset(&mut client, "g", "t", 8);
    producer.send(&mut client, "t", 1, "in a partition without a commit");
    producer.commit(&mut client);
    let lag = json!([{"topic": "t", "partition": 1, "committed": null, "lag": 1}]);
    assert_eq!(missing(&dev, &consumed)["partitions"], lag);
}

#[test]
fn a_record_counts_from_its_response_on() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    dev.create_topic_on("t", &[1, 2, 3]);
    dev.post("/leaders", r#"{"transactional_id":"x","node":2}"#);
    let mut leader = dev.connect(1);
    let mut coordinator = dev.connect(2);
    let mut producer = TransactionalProducer::init(&mut coordinator, "x", V2);
    let consumed = json!({"for": "consumed", "group": "g", "topics": ["t"]});
    let records = json!({"for": "records", "topic": "t", "count": 99});
    let count = |round: i32| match round % 2 {
        0 => missing(&dev, &consumed)["lag"].clone(),
        _ => missing(&dev, &records)["records"].clone(),
    };
    for round in 0..10 {
        leader.produce("t", 1, &[b"not replicated yet"]);
        assert_eq!(count(round), 2 * round + 1);
        producer.send(&mut leader, "t", 0, "without its marker yet");
        producer.commit(&mut coordinator);
        assert_eq!(count(round), 2 * round + 2);
    }
}

#[test]
fn consumed_does_not_chase_later_records() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    client.create_topic("t", 1);
    client.produce("t", -1, &[b"v"]);
    thread::scope(|scope| {
        let waiting =
            scope.spawn(|| dev.post("/wait", r#"{"for":"consumed","group":"g","topics":["t"]}"#));
        // The group always stays one record behind.
        wait_until("the wait ends", || {
            dev.commit("g", "t", client.produce("t", -1, &[b"v"]));
            waiting.is_finished()
        });
    });
}

#[test]
fn records_are_counted_in_a_topic_or_a_partition() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    let records = |partition: Option<i32>, count: i32| json!({"for": "records", "topic": "t", "partition": partition, "count": count});
    thread::scope(|scope| {
        scope.spawn(|| dev.post("/wait", records(None, 3)));
        client.create_topic("t", 2);
        client.produce("t", -1, &[b"a", b"b"]);
        let mut producer = TransactionalProducer::init(&mut client, "x", V2);
        for commits in [false, true] {
            producer.send(&mut client, "t", 1, "c");
            producer.end(&mut client, commits);
        }
    });
    let short = json!({"for": "records", "topic": "t", "count": 4, "timeout_ms": 50});
    assert_eq!(dev.call("POST", "/wait", short).body["records"], 3);
    check(&dev, &records(Some(1), 1)).expect_success();
    assert_eq!(missing(&dev, &records(Some(1), 2))["records"], 1);
    missing(&dev, &records(Some(2), 0));
}

#[test]
fn hits_are_counted_and_the_control_api_causes_none() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(2);
    dev.create_topic_on("t", &[1]);
    dev.delete("/requests");
    let fault = dev.post("/faults", r#"{"match":{}}"#)["id"].clone();
    let hits = json!({"for": "hits", "fault": fault, "count": 2});
    dev.post("/leaders", r#"{"topic":"t","partition":0,"node":2}"#);
    dev.post("/leaders", r#"{"group":"g","node":2}"#);
    dev.post("/clock", r#"{"advance_ms":1}"#);
    missing(
        &dev,
        &json!({"for": "consumed", "group": "g", "topics": ["t"]}),
    );
    assert_eq!(missing(&dev, &hits)["hits"], 0);
    assert_eq!(dev.get("/requests")["requests"], json!([]));
    thread::scope(|scope| {
        scope.spawn(|| dev.post("/wait", &hits));
        dev.leader(1, "t");
        assert_eq!(missing(&dev, &hits)["hits"], 1);
        dev.leader(2, "t");
    });
    thread::scope(|scope| {
        let more = json!({"for": "hits", "fault": fault, "count": 3});
        let waiting = scope.spawn(|| dev.call("POST", "/wait", more));
        dev.delete("/faults");
        waiting.join().unwrap().expect_error(404, "not_found");
    });
}

#[test]
fn waits_are_limited_and_end_with_their_connections() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let body = r#"{"for":"stable","group":"g","timeout_ms":600000}"#;
    let headers = ["Host: localhost", "Content-Type: application/json"];
    let request = http::request("POST /test/wait", &headers, body);
    let start = |_| {
        let mut stream = TcpStream::connect(dev.control_address()).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream
    };
    // A probe may hold a place for a moment, so there are more waits than places.
    let waits: Vec<_> = (0..40).map(start).collect();
    let empty = json!({"for": "stable", "group": "g", "members": 0});
    wait_until("no place is left", || check(&dev, &empty).status == 429);
    dev.post("/reset", "{}");
    check(&dev, &empty).expect_error(429, "too_many_waits");
    drop(waits);
    wait_until("a place is free", || check(&dev, &empty).status == 200);

    for body in [
        "{}",
        r#"{"for":"ever"}"#,
        r#"{"for":"stable"}"#,
        r#"{"for":"stable","group":"g","topics":["t"]}"#,
        r#"{"for":"stable","group":"g","members":-1}"#,
        r#"{"for":"stable","group":"g","timeout_ms":600001}"#,
        r#"{"for":"consumed","group":"g","topics":[]}"#,
        r#"{"for":"records","topic":"t","partition":-1,"count":1}"#,
    ] {
        dev.call("POST", "/wait", body)
            .expect_error(400, "invalid_request");
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::tools::start_python_script_at;

    use super::*;

    #[test]
    fn groups_of_both_protocols_become_stable_consume_and_leave() {
        skip_unless_barnabas!();
        let dev = DevCluster::start(1);
        let mut client = dev.connect(1);
        client.create_topic("t", 2);
        client.produce("t", -1, &[b"a", b"b"]);
        for group in ["classic", "consumer"] {
            let stable =
                |members: Option<i32>| json!({"for": "stable", "group": group, "members": members});
            assert_eq!(missing(&dev, &stable(None))["state"], "Dead");
            let protocol = format!("group.protocol={group}");
            let arguments = ["t", group, &protocol, "session.timeout.ms=120000"];
            let start =
                |()| start_python_script_at("confluent_member.py", &dev.bootstrap, &arguments);
            let mut members = [(), ()].map(start);
            dev.post("/wait", stable(Some(2)));
            dev.post("/wait", stable(None));
            for wrong in [0, 1, 3] {
                assert_eq!(missing(&dev, &stable(Some(wrong)))["members"], 2);
            }
            dev.post(
                "/wait",
                json!({"for": "consumed", "group": group, "topics": ["t"]}),
            );
            members.iter_mut().for_each(|it| it.write_line("stop"));
            dev.post("/wait", stable(Some(0)));
            assert_eq!(missing(&dev, &stable(None))["state"], "Empty");
        }
    }
}
