//! `/reset` with the mode `records`, and `/sessions/end`.

use std::thread;
use std::time::{Duration, Instant};

use protocol_tests::dev::DevCluster;
use protocol_tests::share::{Member, Session, start_offset_and_lag};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::transactions::TransactionVersion::{V1, V2};
use protocol_tests::transactions::{
    TransactionalProducer, describe_transaction, read_committed, stable_offset,
};
use protocol_tests::wait::{LIMIT, pause};
use serde_json::json;

#[track_caller]
fn reset(dev: &DevCluster) {
    dev.post("/reset", r#"{"mode":"records"}"#);
}

#[test]
fn a_consumer_that_was_behind_continues_with_the_next_record() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    client.create_topic("t", 1);
    client.produce("t", -1, &[b"0", b"1", b"2"]);
    dev.commit("g", "t", 1);
    dev.post(
        "/faults",
        json!({"match": {"api": "Produce"}, "error": "NOT_ENOUGH_REPLICAS"}),
    );
    reset(&dev);
    assert_eq!(dev.get("/requests")["count"], 0);
    assert_eq!(client.start_offset("t"), 3);
    assert_eq!(stable_offset(&mut client, "g", "t"), Some(3));
    dev.commit("g", "t", 1);
    assert_eq!(stable_offset(&mut client, "g", "t"), Some(3));
    client.produce("t", -1, &[b"new"]);
    assert_eq!(client.fetch("t", 1), [(3, "new".into())]);
}

#[test]
fn a_delayed_write_does_not_reach_the_next_test() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let partition = (dev.connect(1).create_topic_with_leaders("t", 1), 0);
    Member::join(&mut dev.connect(1), "g", &["t"]);
    let mut waiting = Session::on(dev.connect(1), "g", partition);
    waiting.fetch();
    waiting.max_wait_ms = 3000;
    let fault = dev.post(
        "/faults",
        json!({"match": {"api": "Produce"}, "delay_ms": 60_000}),
    );
    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(waiting.fetch().records, []));
        scope.spawn(|| dev.connect(1).produce("t", -1, &[b"late"]));
        dev.post(
            "/wait",
            json!({"for": "hits", "fault": fault["id"], "count": 1}),
        );
        reset(&dev);
    });
    assert_eq!(dev.connect(1).start_offset("t"), 1);
}

#[test]
fn an_open_transaction_is_aborted_and_its_producer_goes_on() {
    skip_unless_barnabas!();
    for (version, commits) in [(V1, false), (V1, true), (V2, false), (V2, true)] {
        let dev = DevCluster::start(1);
        let mut client = dev.connect(1);
        client.create_topic("t", 1);
        dev.commit("g", "t", 0);
        let mut producer = TransactionalProducer::init(&mut client, "x", version);
        producer.send(&mut client, "t", 0, "open");
        producer.send_offset(&mut client, "g", "t", 1);
        reset(&dev);
        assert_eq!(
            &*describe_transaction(&mut client, "x").transaction_state,
            "CompleteAbort"
        );
        assert_eq!(stable_offset(&mut client, "g", "t"), Some(2));
        producer.end(&mut client, commits);
        producer.send(&mut client, "t", 0, "next");
        producer.commit(&mut client);
        dev.post("/wait", json!({"for": "records", "topic": "t", "count": 1}));
        assert_eq!(read_committed(&mut client, "t", 0).values, ["next"]);
    }
}

#[test]
fn a_transaction_that_begins_while_the_reset_waits_for_another_is_ended_too() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--topic=t"]);
    let mut client = dev.connect(1);
    let mut producers =
        ["first", "late"].map(|id| TransactionalProducer::init(&mut client, id, V2));
    producers[0].send(&mut client, "t", 0, "open");
    let began_in_time = thread::scope(|scope| {
        scope.spawn(|| reset(&dev));
        dev.process
            .wait_for_line(0, |it| it.contains("resetting the records"), LIMIT);
        let began = Instant::now();
        pause(Duration::from_millis(100));
        producers[1].send(&mut client, "t", 0, "open");
        began.elapsed() < Duration::from_millis(500)
    });
    let state = describe_transaction(&mut client, "late").transaction_state;
    assert!(!began_in_time || &*state == "CompleteAbort", "{state}");
}

#[test]
fn stopped_nodes_return_and_no_crash_brings_records_back() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    let stop = |id: i32, mode: &str| dev.post(&format!("/nodes/{id}/stop"), json!({"mode": mode}));
    dev.create_topic_on("t", &[1, 2, 3]);
    stop(3, "crash");
    dev.connect(1).produce("t", -1, &[b"old"]);
    stop(2, "freeze");
    reset(&dev);
    for id in 1..=3 {
        assert_eq!(dev.connect(id).start_offset("t"), 1, "node {id}");
        stop(id, "crash");
    }
    dev.post("/nodes/3/start", "{}");
    reset(&dev);
    assert_eq!(
        dev.connect(dev.leader(1, "t")).produce("t", -1, &[b"new"]),
        1
    );
}

#[test]
fn share_groups_have_no_lag_with_members_or_without() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    let partition = (client.create_topic_with_leaders("t", 1), 0);
    let groups = ["working", "gone"];
    let [mut working, mut gone] = groups.map(|group| {
        Member::join(&mut client, group, &["t"]);
        let mut session = Session::on(dev.connect(1), group, partition);
        session.fetch();
        dev.post("/wait", json!({"for": "stable", "group": group}));
        session
    });
    gone.close(&[]);
    let ended = dev.post("/sessions/end", json!({"group": "gone"}));
    assert_eq!(ended["members"].as_array().unwrap().len(), 1);
    dev.call("POST", "/sessions/end", json!({"group": "gone"}))
        .expect_error(404, "not_found");
    client.produce("t", -1, &[b"0", b"1"]);
    working.fetch_some();
    reset(&dev);
    for group in groups {
        assert_eq!(
            start_offset_and_lag(&mut client, group, ("t", 0)),
            Some((2, 0)),
            "{group}"
        );
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::tools::start_python_script_at;

    use super::*;

    #[test]
    fn stock_clients_survive_waits_ended_sessions_and_resets() {
        skip_unless_barnabas!();
        for name in ["stable_groups.py", "reset_records.py"] {
            let dev = DevCluster::start_with(1, &["--topic=t:2", "--topic=empty"]);
            let script = start_python_script_at(name, &dev.bootstrap, &[&dev.url]);
            assert!(script.wait_for_exit(LIMIT).success(), "{}", script.output());
            println!("{}", script.output());
        }
    }
}
