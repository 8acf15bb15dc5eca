//! `/clock`: what expires after a jump, and what does not. No test waits after the call.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, DescribeProducersRequest,
    ListTransactionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::records::Record;
use protocol_tests::cluster::create_request_on;
use protocol_tests::dev::DevCluster;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::create_topic;
use protocol_tests::transactions::TransactionVersion::V2;
use protocol_tests::transactions::{
    TransactionalProducer, describe_transaction, read_committed, stable_offset,
};
use protocol_tests::wire::{self, Connection, encode_batch, now_ms, record, str_bytes, topic_name};
use serde_json::json;

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const WEEK: i64 = 7 * DAY;

#[track_caller]
fn advance(dev: &DevCluster, ms: i64) -> Duration {
    let started = Instant::now();
    dev.post("/clock", json!({"advance_ms": ms}));
    started.elapsed()
}

#[track_caller]
fn write(client: &mut Connection, topic: &str, record: Record) {
    let (error, _) = client.try_produce_batch(topic, encode_batch(&[record]));
    assert_eq!(error, 0);
}

/// The leader and leader epoch of every partition, including those of the coordinators.
fn leaders(client: &mut Connection) -> Vec<(i32, i32)> {
    let mut topics = client
        .call(12, &wire::metadata("").with_topics(None))
        .topics;
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    partitions
        .map(|it| (it.leader_id.0, it.leader_epoch))
        .collect()
}

/// Lets a transaction, records and an offset expire on three nodes. Returns the time of both jumps.
fn expire_one_of_each(dev: &DevCluster) -> [Duration; 2] {
    dev.create_topic_on("old", &[1, 2, 3]);
    dev.create_topic_on("open", &[2, 3, 1]);
    dev.post("/leaders", r#"{"group":"gone","node":1}"#);
    dev.post("/leaders", r#"{"transactional_id":"slow","node":3}"#);
    let [mut one, mut two, mut three] = [1, 2, 3].map(|id| dev.connect(id));
    let before = leaders(&mut one);
    dev.commit("gone", "old", 1);
    one.produce("old", -1, &[b"a"]);
    let mut producer = TransactionalProducer::init_with_timeout(&mut three, "slow", V2, 600_000);
    producer.send(&mut two, "open", 0, "never");

    advance(dev, 5 * MINUTE);
    assert!(read_committed(&mut two, "open", 0).is_blocked);
    let timeout = advance(dev, 5 * MINUTE);
    let read = read_committed(&mut two, "open", 0);
    assert!(!read.is_blocked && read.values.is_empty(), "{read:?}");
    assert_eq!(
        &*describe_transaction(&mut three, "slow").transaction_state,
        "CompleteAbort"
    );
    assert_eq!(one.start_offset("old"), 0);
    assert_eq!(stable_offset(&mut one, "gone", "old"), Some(1));

    one.produce("old", 1, &[b"b"]);
    let week = advance(dev, WEEK);
    assert_eq!((one.start_offset("old"), two.start_offset("open")), (2, 2));
    assert_eq!(stable_offset(&mut one, "gone", "old"), Some(-1));
    assert!(
        three
            .call(1, &ListTransactionsRequest::default())
            .transaction_states
            .is_empty()
    );
    assert_eq!(leaders(&mut one), before);
    [timeout, week]
}

#[test]
fn a_transaction_records_and_offsets_expire() {
    skip_unless_barnabas!();
    expire_one_of_each(&DevCluster::start(3));
}

#[test]
fn compaction_keeps_to_its_lag_and_removes_tombstones() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    let options = [
        ("cleanup.policy", "compact"),
        ("min.compaction.lag.ms", "7200000"),
        ("max.compaction.lag.ms", "10800000"),
        ("segment.ms", "600000"),
        ("min.cleanable.dirty.ratio", "1"),
    ];
    create_topic(&mut client, "t", &options);
    let mut offsets_after = |records: &[(&'static str, bool)], jump_ms| {
        for (key, has_value) in records {
            let key = Some(Bytes::from(*key));
            let value = has_value.then(|| Bytes::from("v"));
            write(
                &mut client,
                "t",
                Record {
                    key,
                    value,
                    ..record(0, b"")
                },
            );
        }
        advance(&dev, jump_ms);
        let mut offsets = Vec::new();
        let mut next = 0;
        while next < client.end_offset("t", 0) {
            let records;
            (records, next) = client.fetch_with_next_offset("t", next);
            offsets.extend(records.iter().map(|(offset, _)| *offset));
        }
        offsets
    };
    let first = [("a", true), ("b", true), ("a", true), ("b", false)];
    assert_eq!(offsets_after(&first, 2 * HOUR), [0, 1, 2, 3]);
    // The new record is younger than the least lag, so it replaces nothing.
    assert_eq!(offsets_after(&[("a", true)], HOUR), [2, 3, 4]);
    assert_eq!(offsets_after(&[], 2 * HOUR), [3, 4]);
    assert_eq!(offsets_after(&[("c", true)], DAY), [4, 5]);
}

#[test]
fn producers_expire_and_transactions_get_older() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    client.create_topic("t", 1);
    let producers = |client: &mut Connection| {
        let topic = TopicRequest::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(vec![0]);
        let response = client.call(
            0,
            &DescribeProducersRequest::default().with_topics(vec![topic]),
        );
        Vec::from_iter(
            response.topics[0].partitions[0]
                .active_producers
                .iter()
                .map(|it| it.producer_id.0),
        )
    };
    let of = |producer_id| Record {
        producer_id,
        producer_epoch: 0,
        sequence: 0,
        ..record(0, b"v")
    };
    let mut transactional = TransactionalProducer::init(&mut client, "x", V2);
    transactional.send(&mut client, "t", 0, "v");
    let long = ListTransactionsRequest::default().with_duration_filter(10 * MINUTE);
    assert!(client.call(1, &long).transaction_states.is_empty());
    advance(&dev, 10 * MINUTE);
    assert_eq!(client.call(1, &long).transaction_states.len(), 1);
    write(&mut client, "t", of(700));
    transactional.commit(&mut client);
    advance(&dev, 12 * HOUR);
    write(
        &mut client,
        "t",
        Record {
            timestamp: now_ms() - HOUR,
            ..of(800)
        },
    );
    assert_eq!(producers(&mut client).len(), 3);
    advance(&dev, 12 * HOUR);
    assert_eq!(producers(&mut client), [800]);
}

#[test]
fn ages_outlast_failovers_restarts_and_moves() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    dev.create_topic_on("copied", &[1, 2]);
    dev.create_topic_on("down", &[3]);
    dev.create_topic_on("moved", &[2]);
    dev.connect(3).produce("down", -1, &[b"v"]);
    dev.connect(2).produce("moved", -1, &[b"v"]);
    dev.post("/nodes/3/stop", r#"{"mode":"crash"}"#);
    advance(&dev, 4 * DAY);
    dev.post("/leaders", r#"{"topic":"moved","partition":0,"node":1}"#);
    advance(&dev, 3 * DAY);
    assert_eq!(dev.connect(1).start_offset("moved"), 1);
    dev.post("/nodes/3/start", "{}");
    assert_eq!(dev.connect(3).start_offset("down"), 1);

    dev.connect(1).produce("copied", -1, &[b"v"]);
    advance(&dev, WEEK);
    dev.post("/nodes/1/stop", r#"{"mode":"crash"}"#);
    assert_eq!(dev.connect(2).start_offset("copied"), 1);
}

#[test]
fn a_failover_to_a_node_that_has_missed_a_jump_brings_no_record_back() {
    skip_unless_barnabas!();
    // The follower is in sync before its first response brings the high watermark.
    let dev = DevCluster::start_with(2, &["--override", "replica.fetch.min.bytes=1000000"]);
    dev.create_topic_on("t", &[1, 2]);
    dev.connect(1).produce("t", -1, &[b"v"]);
    dev.post("/nodes/2/stop", r#"{"mode":"crash"}"#);
    advance(&dev, WEEK);
    dev.post("/nodes/2/start", "{}");
    dev.post("/nodes/1/stop", r#"{"mode":"crash"}"#);
    assert_eq!(dev.connect(2).start_offset("t"), 1);
}

#[test]
fn a_week_passes_while_the_only_node_is_down() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    dev.create_topic_on("t", &[1]);
    for (end, mode) in (1..).zip(["crash", "freeze"]) {
        dev.connect(1).produce("t", -1, &[b"v"]);
        dev.commit("g", "t", end);
        dev.post("/nodes/1/stop", json!({"mode": mode}));
        advance(&dev, WEEK);
        dev.post("/nodes/1/start", "{}");
        let mut client = dev.connect(1);
        assert_eq!(client.start_offset("t"), end);
        assert_eq!(stable_offset(&mut client, "g", "t"), Some(-1));
    }
}

#[test]
fn a_coordinator_with_too_few_replicas_catches_up_when_one_returns() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    dev.create_topic_on("t", &[1]);
    dev.post("/leaders", r#"{"transactional_id":"x","node":1}"#);
    let mut client = dev.connect(1);
    TransactionalProducer::init(&mut client, "x", V2).send(&mut client, "t", 0, "never");
    for id in [2, 3] {
        dev.post(&format!("/nodes/{id}/stop"), r#"{"mode":"crash"}"#);
    }
    advance(&dev, HOUR);
    assert!(read_committed(&mut client, "t", 0).is_blocked);
    dev.post("/nodes/2/start", "{}");
    assert!(!read_committed(&mut client, "t", 0).is_blocked);
}

#[test]
fn a_new_replica_gets_the_segments_of_its_leader() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(2);
    let mut first = dev.connect(1);
    let request = create_request_on("t", &[&[1]], &[("segment.ms", "86400000")]);
    assert_eq!(first.call(7, &request).topics[0].error_code, 0);
    first.end_offset("t", 0);
    first.produce("t", -1, &[b"older"]);
    advance(&dev, 4 * DAY);
    for value in [b"a", b"b"] {
        first.produce("t", -1, &[value]);
    }
    dev.post("/leaders", r#"{"topic":"t","partition":0,"node":2}"#);
    advance(&dev, 4 * DAY);
    assert_eq!(dev.connect(2).start_offset("t"), 1);
}

#[test]
fn the_last_append_of_a_frozen_leader_makes_no_record_younger() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(2, &["--override", "broker.session.timeout.ms=600000"]);
    dev.create_topic_on("t", &[1, 2]);
    let mut former = dev.connect(1);
    former.produce("t", -1, &[b"a"]);
    dev.post("/nodes/1/stop", r#"{"mode":"freeze"}"#);
    let late = wire::frame(9, 1, &wire::produce("t", 0, &[b"truncated"]));
    former.send(&late).unwrap();
    dev.post("/leaders", r#"{"topic":"t","partition":0,"node":2}"#);
    dev.connect(2).produce("t", 1, &[b"b"]);
    advance(&dev, 4 * DAY);
    dev.post("/nodes/1/start", "{}");
    advance(&dev, 3 * DAY);
    assert_eq!(dev.connect(2).start_offset("t"), 2);
}

#[test]
fn the_clock_moves_only_forward_until_a_reset() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    advance(&dev, WEEK);
    for body in [
        "{}",
        r#"{"advance_ms":-1}"#,
        r#"{"advance_ms":1.5}"#,
        r#"{"advance_ms":1,"x":1}"#,
        r#"{"advance_ms":9223372036854775807}"#,
    ] {
        dev.call("POST", "/clock", body)
            .expect_error(400, "invalid_request");
    }
    assert_eq!(dev.get("/clock"), json!({"advanced_ms": WEEK}));
    let write_and_pass_a_week = || {
        let mut client = dev.connect(1);
        client.create_topic("t", 1);
        client.produce("t", -1, &[b"v"]);
        assert_eq!(client.start_offset("t"), 0);
        advance(&dev, WEEK);
        assert_eq!(client.start_offset("t"), 1);
    };
    write_and_pass_a_week();
    dev.post("/reset", "{}");
    assert_eq!(dev.get("/clock"), json!({"advanced_ms": 0}));
    write_and_pass_a_week();
}

/// A cluster whose clients must log in, and can create delegation tokens.
fn start_with_logins(nodes: u16) -> DevCluster {
    let options = [
        "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "listener.name.client.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"secret\";",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "delegation.token.secret.key=key",
    ];
    DevCluster::start_with(nodes, options.map(|it| ["--override", it]).as_flattened())
}

fn log_in(dev: &DevCluster, id: i32) -> Connection {
    let mut client = dev.connect(id);
    client.call(
        1,
        &SaslHandshakeRequest::default().with_mechanism(str_bytes("PLAIN")),
    );
    let login = SaslAuthenticateRequest::default().with_auth_bytes("\0ann\0secret".into());
    assert_eq!(client.call(2, &login).error_code, 0);
    client
}

/// Returns the expiry time of the new token.
fn create_token(dev: &DevCluster, id: i32) -> i64 {
    let created = log_in(dev, id).call(2, &CreateDelegationTokenRequest::default());
    assert_eq!(created.error_code, 0);
    created.expiry_timestamp_ms
}

fn token_expiry(dev: &DevCluster, id: i32) -> Option<i64> {
    let all = DescribeDelegationTokenRequest::default().with_owners(None);
    let tokens = log_in(dev, id).call(2, &all).tokens;
    tokens.first().map(|it| it.expiry_timestamp)
}

#[test]
fn tokens_expire_and_no_call_needs_a_login() {
    skip_unless_barnabas!();
    let dev = start_with_logins(2);
    dev.post("/leaders", r#"{"group":"g","node":2}"#);
    dev.post("/wait", r#"{"for":"stable","group":"g","members":0}"#);
    let expiry = create_token(&dev, 2);
    advance(&dev, HOUR);
    assert_eq!(token_expiry(&dev, 2), Some(expiry - HOUR));
    advance(&dev, 23 * HOUR);
    assert_eq!(token_expiry(&dev, 2), None);
}

#[test]
fn a_token_ages_once_by_each_jump_also_after_a_reset_or_a_stop() {
    skip_unless_barnabas!();
    let dev = start_with_logins(1);
    advance(&dev, WEEK);
    dev.post("/reset", "{}");
    let expiry = create_token(&dev, 1);
    advance(&dev, HOUR);
    dev.post("/nodes/1/stop", "{}");
    advance(&dev, HOUR);
    dev.post("/nodes/1/start", "{}");
    assert_eq!(token_expiry(&dev, 1), Some(expiry - 2 * HOUR));
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::tools::{read_with_kcat, start_python_script_at};
    use protocol_tests::wait::LIMIT;

    use super::*;

    #[test]
    fn members_keep_their_partitions_and_offsets() {
        skip_unless_barnabas!();
        let dev = DevCluster::start(1);
        let mut client = dev.connect(1);
        client.create_topic("t", 1);
        client.produce("t", -1, &[b"before"]);
        let members = ["classic", "consumer"].map(|protocol| {
            let option = format!("group.protocol={protocol}");
            let arguments = ["t", protocol, &option, "session.timeout.ms=120000"];
            (
                protocol,
                start_python_script_at("confluent_member.py", &dev.bootstrap, &arguments),
            )
        });
        for (group, _) in &members {
            dev.post(
                "/wait",
                json!({"for": "consumed", "group": group, "topics": ["t"]}),
            );
        }
        advance(&dev, 5 * WEEK);
        for (group, _) in &members {
            assert_eq!(stable_offset(&mut client, group, "t"), Some(1));
        }
        client.produce("t", -1, &[b"after"]);
        for (_, member) in &members {
            member.wait_for_line(0, |line| line.ends_with("committed 0 2"), LIMIT);
            let output = member.output();
            assert!(
                output.matches("assigned").count() == 1 && !output.contains("revoked"),
                "{output}"
            );
        }
    }

    #[test]
    fn a_record_ages_only_by_later_jumps_whatever_its_timestamp() {
        skip_unless_barnabas!();
        let dev = DevCluster::start(1);
        let mut client = dev.connect(1);
        create_topic(
            &mut client,
            "t",
            &[
                ("message.timestamp.before.max.ms", "7200000"),
                ("segment.ms", "86400000"),
            ],
        );
        let at = |timestamp| Record {
            timestamp,
            ..record(0, b"v")
        };
        let ahead = now_ms() + 10 * MINUTE;
        let behind = now_ms() - HOUR;
        write(&mut client, "t", at(ahead));
        advance(&dev, 4 * DAY);
        write(&mut client, "t", at(behind));
        advance(&dev, 4 * DAY);
        assert_eq!(client.start_offset("t"), 1);
        assert_eq!(
            read_with_kcat(&dev.broker(1), "t", "%T"),
            behind.to_string().as_bytes()
        );
        advance(&dev, 3 * DAY - 2 * HOUR);
        assert_eq!(client.start_offset("t"), 1);
        advance(&dev, HOUR);
        assert_eq!(client.start_offset("t"), 2);

        // The two batches share one write.
        let request = wire::frame(9, 1, &wire::produce("t", 0, &[b"pipelined"]));
        client.send(&request.repeat(2)).unwrap();
        assert_eq!(client.end_offset("t", 0), 4);
        advance(&dev, 0);
        assert_eq!(client.start_offset("t"), 2);
    }

    #[test]
    fn a_jump_waits_for_the_successor_of_a_frozen_leader() {
        skip_unless_barnabas!();
        let session = ["--override", "broker.session.timeout.ms=4000"];
        let heartbeats = ["--override", "broker.heartbeat.interval.ms=100"];
        let dev = DevCluster::start_with(2, &[session, heartbeats].concat());
        dev.create_topic_on("t", &[1, 2]);
        dev.connect(1).produce("t", -1, &[b"v"]);
        dev.post("/nodes/1/stop", r#"{"mode":"freeze"}"#);
        advance(&dev, WEEK);
        assert_eq!(dev.connect(2).start_offset("t"), 1);
    }
}

#[cfg(feature = "later-tiers")]
mod release_alone {
    use super::*;

    #[test]
    fn a_week_passes_in_under_a_second() {
        skip_unless_barnabas!();
        let times = expire_one_of_each(&DevCluster::start(3));
        println!(
            "a transaction timeout: {:?}; a week of retention and offsets: {:?}",
            times[0], times[1]
        );
        assert!(
            times.iter().all(|it| *it < Duration::from_secs(1)),
            "{times:?}"
        );
    }
}
