//! `barnabas restore --topic` in a running cluster.

use std::fs;

use bytes::Buf;
use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::compacted_up_to;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{TOPIC, create_topic, delete_records, delete_topic, describe_request};
use protocol_tests::transactions::{
    GROUP, TransactionVersion, TransactionalProducer, find_coordinator, read_committed,
    stable_offset,
};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, commit_request, produce_in_sequence, raw_frame};

use super::site::{EAGERLY_COMPACTED, Site, put, table, wait_for_cut};
use crate::tiered::numbered::{LITTLE_LOCAL, SMALL_SEGMENTS, TIERED, assert_log, write};
use crate::tiered::reads::{EARLIEST, EARLIEST_LOCAL, LATEST, wait_for_offset};
use crate::tiered::store::expect_of;

const RESTORE_RECORDS: i16 = 16966;
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_REQUEST: i16 = 42;

#[test]
fn a_deleted_tiered_topic_returns_to_all_its_replicas() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut cluster = Cluster::start_three_brokers(&site.options(&[]));
    cluster.stop(2);
    let metrics = MetricsEndpoint::enable(cluster.node_mut(2));
    cluster.restart(2);
    cluster.create_topic_on("t", &[&[2, 3, 1]], &[SMALL_SEGMENTS, TIERED, LITTLE_LOCAL]);
    let client = &mut cluster.connect(2);
    wait_for_offset(client, LATEST, 0);
    write(client, 0..10);
    wait_for_offset(client, EARLIEST_LOCAL, 9);
    assert_eq!(delete_records(client, "t", 3).0, 0);
    let coordinator = &mut cluster.connect(find_coordinator(client, GROUP, "g"));
    wait_until("the offset is committed", || {
        coordinator.call(8, &commit_request("g", "t", 7)).topics[0].partitions[0].error_code == 0
    });
    wait_for_cut(cluster.node(2), metrics);
    delete_topic(client, "t");
    wait_for_cut(cluster.node(2), metrics);

    expect_of(
        cluster.node(2),
        "restore --topic t",
        0,
        &["t: 3..10", "Nothing was changed"],
    );
    expect_of(
        cluster.node(2),
        "restore --topic t --execute",
        0,
        &["is restored"],
    );
    wait_until("the group has its offset", || {
        stable_offset(coordinator, "g", "t") == Some(7)
    });
    let follower = cluster.leader("t", 0) % 3 + 1;
    cluster.move_partition("t", &[follower]);
    let client = &mut cluster.connect(follower);
    wait_for_offset(client, EARLIEST, 3);
    write(client, 10..12);
    assert_log(client, 3..12);
}

#[test]
fn a_copy_beside_its_original_has_its_offsets_but_not_its_producers() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    let id = client.create_topic("orders", 1);
    client.call(9, &produce_in_sequence("orders", (7, 0), b"plain"));
    let mut producer = TransactionalProducer::init(client, "shop", TransactionVersion::V2);
    for (value, commit) in [("committed", true), ("aborted", false)] {
        producer.send(client, "orders", 0, value);
        producer.end(client, commit);
    }
    producer.send(client, "orders", 0, "open");
    client.create_topic("emptied", 1);
    client.produce("emptied", -1, &[b"a", b"b"]);
    delete_records(client, "emptied", 2);
    node.wait_for_cut();

    node.expect("restore --topic orders --execute", 1, &["exists", "--as"]);
    node.expect(
        "restore --topic order --execute",
        1,
        &["has the topic order"],
    );
    node.expect("restore --topic orders --as copy --execute", 0, &[]);
    client.call(9, &produce_in_sequence("copy", (7, 0), b"new"));
    assert_eq!(
        read_committed(client, "copy", 0).values,
        ["plain", "committed", "new"]
    );
    node.expect("restore --topic emptied --as empty --execute", 0, &[]);
    assert_eq!(
        (
            client.start_offset("empty"),
            client.produce("empty", -1, &[b"c"])
        ),
        (2, 2)
    );

    // The last request of a restore would move the log of a live topic to the offset 1000.
    let append = [
        &id.as_bytes()[..],
        &[0; 12],
        &[1],
        &1000_i64.to_be_bytes().repeat(2),
        &[0],
    ]
    .concat();
    for len in 0..=append.len() {
        client
            .send(&raw_frame(RESTORE_RECORDS, 0, false, &append[..len]))
            .unwrap();
        assert_eq!(
            client.receive().unwrap().unwrap().slice(4..).get_i16(),
            INVALID_REQUEST
        );
    }
    assert_eq!(client.start_offset("orders"), 0);
}

#[test]
fn an_interrupted_topic_takes_no_record_until_the_command_is_repeated() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    create_topic(client, "keys", EAGERLY_COMPACTED);
    for number in 0..60 {
        put(
            client,
            "keys",
            &(number % 7).to_string(),
            (number % 5 != 0).then_some(&*format!("{number:100}")),
        );
    }
    wait_until("the log is compacted", || {
        compacted_up_to(&node.broker, "keys") > 40
    });
    node.wait_for_cut();
    put(client, "keys", "last", Some("value"));
    node.wait_for_cut();
    let options = describe_request((TOPIC, "keys"));
    let before = (table(client, "keys"), client.call(4, &options).results);
    delete_topic(client, "keys");
    node.wait_for_cut();

    let last = &site.objects("packs").pop().unwrap();
    let content = fs::read(last).unwrap();
    fs::write(last, vec![0; content.len()]).unwrap();
    node.expect(
        "restore --topic keys --execute",
        1,
        &["is damaged", "is unfinished"],
    );
    assert_eq!(client.try_produce("keys", b"early"), MESSAGE_TOO_LARGE);
    fs::write(last, content).unwrap();
    node.wait_for_cut();
    node.expect(
        "restore --topic keys --execute",
        0,
        &["was restored in part"],
    );
    assert_eq!(
        (table(client, "keys"), client.call(4, &options).results),
        before
    );
    assert_eq!(client.end_offset("keys", 0), 61);
}

#[test]
fn the_cut_of_an_unfinished_topic_outlasts_the_retention_of_the_backup() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    let restores = [("a", "--topic a"), ("b", "--topic b --as copy")];
    for (topic, flags) in restores {
        client.create_topic(topic, 1);
        client.produce(topic, -1, &[b"only"]);
        node.wait_for_cut();
        let pack = site.objects("packs").pop().unwrap();
        delete_topic(client, topic);
        node.wait_for_cut();
        node.interrupt_restore(flags, &pack);
    }
    node.broker.stop();
    node.broker.set_option("backup.retention.ms", "300");
    let client = &mut node.start();
    client.create_topic("busy", 1);
    let_cuts_expire(&site, client);
    // The packs are deleted after the cuts, so this waits for the end of that sweep.
    let_cuts_expire(&site, client);
    let spared = site.objects("cuts").remove(0);

    for (_, flags) in restores {
        node.expect(&format!("restore --execute {flags}"), 0, &["is restored"]);
    }
    for topic in ["a", "copy"] {
        assert_eq!(client.fetch(topic, 0), [(0, "only".into())]);
    }
    let_cuts_expire(&site, client);
    wait_until("the spared cut expires too", || !spared.exists());
}

/// Writes to the topic `busy` until a sweep has deleted a cut from after this call.
#[track_caller]
fn let_cuts_expire(site: &Site, client: &mut Connection) {
    let before = site.objects("cuts").pop();
    let mut later = None;
    wait_until("a later cut has expired", || {
        client.produce("busy", -1, &[b"record"]);
        if later.is_none() {
            later = site
                .objects("cuts")
                .pop()
                .filter(|it| Some(it) > before.as_ref());
        }
        later.as_ref().is_some_and(|it| !it.exists())
    });
}

#[test]
fn records_that_have_expired_stay_with_another_retention() {
    skip_unless_barnabas!();
    let site = Site::new();
    // The record is saved before the first check of retention.
    let mut node = site.prepare(&[
        ("log.retention.check.interval.ms", "3600000"),
        ("log.initial.task.delay.ms", "3600000"),
    ]);
    let client = &mut node.start();
    create_topic(client, "events", &[("retention.ms", "1")]);
    client.produce("events", -1, &[b"old"]);
    node.wait_for_cut();
    delete_topic(client, "events");
    node.broker.stop();
    node.broker
        .set_option("log.retention.check.interval.ms", "50");
    node.broker.set_option("log.initial.task.delay.ms", "0");
    let client = &mut node.start();

    let restore = "restore --topic events --execute";
    node.expect(
        &format!("{restore} --topic-config retention.ms=ever"),
        1,
        &["cannot be created"],
    );
    node.expect(
        &format!("{restore} --as kept --topic-config retention.ms=-1"),
        0,
        &["events: 0..1"],
    );
    node.expect(
        restore,
        0,
        &[
            "all restored records expire at once",
            "--topic-config retention.ms=-1",
        ],
    );
    wait_until("the record expires", || client.start_offset("events") == 1);
    assert_eq!(client.fetch("kept", 0), [(0, "old".into())]);
}
