//! What a running mirror copies.

use std::time::{Duration, Instant};

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{CreatePartitionsRequest, OffsetFetchRequest};
use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::mirror::stop;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{TOPIC, alter_option, create_topic, delete_records, set_option};
use protocol_tests::transactions::{
    TransactionVersion, TransactionalProducer, read_committed, stable_offset,
};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{
    Connection, commit_request, encode_batch, fetch, group_id, produce, record, str_bytes,
    topic_name,
};

use super::pair::{
    POLICY_VIOLATION, Pair, assert_copied, commit, option, partition_count, send_commit,
    wait_for_commit, wait_for_end, write,
};

#[test]
fn records_keep_offsets_timestamps_keys_and_headers_whatever_the_target_would_accept() {
    skip_unless_barnabas!();
    let strict = [
        ("log.message.timestamp.before.max.ms", "1000"),
        ("log.message.timestamp.type", "LogAppendTime"),
    ];
    let pair = Pair::start_with(&[], &strict);
    let (mut source, mut target) = pair.connect();
    create_topic(&mut source, "t", &[("retention.ms", "-1")]);
    write(&mut source, "t", "deleted", 0..3);
    let mut old = record(0, &[7; 5000]);
    old.timestamp = 1_000_000;
    old.key = Some("key".into());
    old.headers
        .insert(str_bytes("header"), Some("value".into()));
    assert_eq!(source.try_produce_batch("t", encode_batch(&[old])), (0, 3));
    set_option(&mut source, "t", "max.message.bytes", "1000");
    delete_records(&mut source, "t", 3);

    let _mirror = pair.sites.start("--topics t");
    assert_copied(&mut source, &mut target, "t");
    let decoded = |client: &mut Connection| {
        let response = client.call(12, &fetch("t", 3));
        let mut batches = response.responses[0].partitions[0].records.clone().unwrap();
        let mut record = RecordBatchDecoder::decode(&mut batches)
            .unwrap()
            .records
            .remove(0);
        record.partition_leader_epoch = 0;
        record
    };
    assert_eq!(decoded(&mut target), decoded(&mut source));
    assert_eq!(decoded(&mut target).timestamp, 1_000_000);

    let refused = &target.call(9, &produce("t", -1, &[b"own"])).responses[0].partition_responses[0];
    assert_eq!(refused.error_code, POLICY_VIOLATION);
    assert!(
        refused
            .error_message
            .as_ref()
            .unwrap()
            .contains("barnabas mirror promote")
    );
}

#[test]
fn aborted_records_stay_hidden_and_open_ones_wait_for_their_end() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    let mut producer = TransactionalProducer::init(&mut source, "p", TransactionVersion::V2);
    for (value, commits) in [("committed", true), ("aborted", false)] {
        producer.send(&mut source, "t", 0, value);
        producer.end(&mut source, commits);
    }
    producer.send(&mut source, "t", 0, "late");
    let _mirror = pair.sites.start("--topics t");
    wait_for_end(&mut target, "t", 4);
    assert_eq!(read_committed(&mut target, "t", 0).values, ["committed"]);
    pair.sites
        .wait_for_status("t", |it| it["records_behind"] == 1);

    // This producer has the same id at the target. Its marker must not take an offset of the copy.
    let mut local = TransactionalProducer::init(&mut target, "q", TransactionVersion::V1);
    assert_eq!(local.add_partition(&mut target, "t", 0), 0);
    local.abort(&mut target);
    TransactionalProducer::init(&mut target, "q", TransactionVersion::V1);

    producer.commit(&mut source);
    wait_for_end(&mut source, "t", 6);
    assert_copied(&mut source, &mut target, "t");
    assert_eq!(
        read_committed(&mut target, "t", 0).values,
        ["committed", "late"]
    );
}

#[test]
fn topics_partitions_options_and_log_starts_are_followed() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(&[("log.retention.hours", "9000")], &[]);
    let (mut source, mut target) = pair.connect();
    let _mirror = pair
        .sites
        .start("--topics shop-.* --exclude-topics .*-test --interval 100ms");
    for topic in ["shop-test", "other", "shop-a"] {
        let options = [("segment.ms", "70000"), ("min.insync.replicas", "3")];
        create_topic(&mut source, topic, &options);
    }
    write(&mut source, "shop-a", "a", 0..5);
    assert_copied(&mut source, &mut target, "shop-a");
    assert_eq!(option(&mut target, "shop-a", "segment.ms"), "70000");
    assert_eq!(option(&mut target, "shop-a", "retention.ms"), "32400000000");
    assert_eq!(option(&mut target, "shop-a", "min.insync.replicas"), "1");
    assert_eq!(
        partition_count(&mut target, "other") + partition_count(&mut target, "shop-test"),
        0
    );

    let grown = CreatePartitionsTopic::default()
        .with_name(topic_name("shop-a"))
        .with_count(3);
    let request = CreatePartitionsRequest::default()
        .with_timeout_ms(60_000)
        .with_topics(vec![grown.with_assignments(None)]);
    assert_eq!(source.call(3, &request).results[0].error_code, 0);
    source.end_offset("shop-a", 2);
    let mut to_third = produce("shop-a", -1, &[b"x", b"y"]);
    to_third.topic_data[0].partition_data[0].index = 2;
    source.call(9, &to_third);
    wait_until("the new partition is copied", || {
        partition_count(&mut target, "shop-a") == 3 && target.ends_at("shop-a", 2, 2)
    });

    alter_option(&mut source, (TOPIC, "shop-a"), "segment.ms", None);
    delete_records(&mut source, "shop-a", 5);
    assert_copied(&mut source, &mut target, "shop-a");
    wait_until("the option is removed", || {
        option(&mut target, "shop-a", "segment.ms") == "604800000"
    });
}

#[test]
fn offsets_of_groups_follow_the_source_as_far_as_the_records_do() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    write(&mut source, "t", "a", 0..5);
    let mut request = commit_request("g", "t", 3);
    request.topics[0].partitions[0].committed_metadata = Some(str_bytes("note"));
    request.topics[0].partitions[0].committed_leader_epoch = 0;
    send_commit(&mut source, &request);
    commit(&mut source, "private", "t", 1);
    let _mirror = pair.sites.start("--topics t --exclude-groups private");
    wait_for_commit(&mut target, "g", "t", 3);
    let wanted = OffsetFetchRequestTopic::default().with_name(topic_name("t"));
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id("g"))
        .with_topics(Some(vec![wanted.with_partition_indexes(vec![0])]));
    let copied = &target.call(7, &request).topics[0].partitions[0];
    assert_eq!(copied.metadata.as_deref(), Some("note"));
    assert_eq!(copied.committed_leader_epoch, -1);
    assert_eq!(stable_offset(&mut target, "private", "t"), Some(-1));

    // An open transaction holds the copy back, while the group reads on.
    let mut producer = TransactionalProducer::init(&mut source, "p", TransactionVersion::V2);
    producer.send(&mut source, "t", 0, "open");
    write(&mut source, "t", "a", 6..8);
    commit(&mut source, "g", "t", 8);
    wait_for_commit(&mut target, "g", "t", 5);
    pair.sites
        .wait_for_status("t", |it| it["groups"][0]["records_behind"] == 3);
    producer.commit(&mut source);
    wait_for_commit(&mut target, "g", "t", 8);

    commit(&mut source, "g", "t", 2);
    wait_for_commit(&mut target, "g", "t", 2);
    commit(&mut target, "g", "t", 6);
    commit(&mut source, "g", "t", 4);
    commit(&mut source, "later", "t", 1);
    wait_for_commit(&mut target, "later", "t", 1);
    assert_eq!(stable_offset(&mut target, "g", "t"), Some(6));
    wait_until("a promotion names the group that is ahead", || {
        let output = pair.sites.expect("promote --all --allow-loss", 0, &[]);
        output.contains("The group g may repeat or skip records")
    });

    commit(&mut source, "beyond", "t", 500);
    wait_for_commit(&mut target, "beyond", "t", 9);
    pair.sites.wait_for_status("t", |it| {
        let mut groups = it["groups"].as_array().into_iter().flatten();
        groups.any(|it| it["group"] == "beyond" && it["records_behind"] == 0)
    });
}

#[test]
fn two_mirrors_and_restarts_double_nothing() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    let first = pair.sites.launch("--topics t");
    for round in 0..4 {
        let other = pair.sites.start("--topics t");
        write(&mut source, "t", "a", round * 25..round * 25 + 25);
        drop(other);
    }
    assert_copied(&mut source, &mut target, "t");
    stop(&first);
}

#[test]
fn the_rate_is_limited() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    for _ in 0..30 {
        source.produce("t", -1, &[&[0; 10_000]]);
    }
    let started = Instant::now();
    let _mirror = pair.sites.start("--topics t --max-rate 150KB");
    wait_for_end(&mut target, "t", 30);
    assert!(started.elapsed() > Duration::from_millis(1700));
}

#[test]
fn a_pause_for_the_rate_may_outlast_the_idle_timeout_of_the_source() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(&[("connections.max.idle.ms", "3000")], &[]);
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    for _ in 0..2 {
        source.produce("t", -1, &[&vec![0; 500_000]]);
    }
    let _mirror = pair.sites.start("--topics t --max-rate 100KB");
    wait_for_end(&mut target, "t", 2);
}

#[test]
fn a_target_that_takes_only_small_requests_gets_such() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(&[], &[("socket.request.max.bytes", "1500000")]);
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    for _ in 0..10 {
        source.produce("t", -1, &[&vec![0; 500_000]]);
    }
    let _mirror = pair.sites.start("--topics t");
    wait_for_end(&mut target, "t", 10);
}
