//! `barnabas restore --topic` gives groups their offsets before anyone can read the topic.

use std::fs;

use protocol_tests::share::{Member, Session, set_start_offset, start_offset_and_lag};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{delete_topic, set_option};
use protocol_tests::transactions::{
    GROUP, TransactionVersion, TransactionalProducer, find_coordinator, stable_offset,
};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, commit_request, fetch, list_offsets, metadata};

use super::site::Site;
use crate::tiered::numbered::write;
use crate::tiered::reads::LATEST;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;

fn try_commit(client: &mut Connection, group: &str, offset: i64) -> i16 {
    let response = client.call(8, &commit_request(group, "t", offset));
    response.topics[0].partitions[0].error_code
}

#[track_caller]
fn commit(client: &mut Connection, group: &str, offset: i64) {
    find_coordinator(client, GROUP, group);
    wait_until("the offset is committed", || {
        try_commit(client, group, offset) == 0
    });
}

#[test]
fn only_committed_offsets_return_also_under_another_name() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    commit(client, "of-an-earlier-topic", 0);
    delete_topic(client, "t");
    client.create_topic("t", 1);
    write(client, 0..10);
    commit(client, "plain", 7);
    commit(client, "ahead", 99);
    let mut producer = TransactionalProducer::init(client, "shop", TransactionVersion::V2);
    for (offset, is_committed) in [(3, true), (4, false)] {
        producer.send_offset(client, "exact", "t", offset);
        producer.end(client, is_committed);
    }
    producer.send_offset(client, "exact", "t", 5);
    node.wait_for_cut();
    producer.abort(client);
    delete_topic(client, "t");
    node.wait_for_cut();

    node.expect(
        "restore --topic t",
        0,
        &["group plain: 0=7", "group exact: 0=3"],
    );
    node.expect(
        "restore --topic t --as copy --execute",
        0,
        &["are set for copy"],
    );
    node.expect(
        "restore --topic t --as bare --without-groups --execute",
        0,
        &[],
    );
    assert_eq!(stable_offset(client, "plain", "t"), Some(-1));
    assert_eq!(stable_offset(client, "plain", "bare"), Some(-1));
    node.expect("restore --topic t --execute", 0, &[]);
    for topic in ["t", "copy"] {
        let groups = ["plain", "exact", "ahead", "of-an-earlier-topic"];
        let offsets = groups.map(|group| stable_offset(client, group, topic));
        assert_eq!(offsets, [7, 3, 10, -1].map(Some), "{topic}");
    }
}

#[test]
fn a_half_loaded_topic_has_its_offsets_but_serves_no_consumer() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    for offsets in [0..5, 5..10] {
        write(client, offsets);
        node.wait_for_cut();
    }
    let pack = site.objects("packs").pop().unwrap();
    commit(client, "g", 7);
    node.wait_for_cut();
    delete_topic(client, "t");
    node.wait_for_cut();

    node.interrupt_restore("--topic t", &pack);
    assert_eq!(stable_offset(client, "g", "t"), Some(7));
    let listed = client.call(12, &metadata("t"));
    assert_eq!(listed.topics[0].partitions[0].leader_id.0, -1);
    let fetched = client.call(12, &fetch("t", 0));
    assert_eq!(
        fetched.responses[0].partitions[0].error_code,
        NOT_LEADER_OR_FOLLOWER
    );
    let end = client.call(7, &list_offsets("t", 0, LATEST));
    assert_eq!(
        end.topics[0].partitions[0].error_code,
        NOT_LEADER_OR_FOLLOWER
    );

    commit(client, "g", 8);
    node.expect("restore --topic t --execute", 0, &["stay as they are"]);
    node.expect("restore --topic t --execute", 1, &["exists"]);
    assert_eq!(stable_offset(client, "g", "t"), Some(8));
}

#[test]
fn a_consumer_waits_for_its_offset_if_the_command_ends_right_after_the_creation() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    write(client, 0..10);
    node.wait_for_cut();
    let pack = site.objects("packs").pop().unwrap();
    commit(client, "g", 7);
    node.wait_for_cut();
    delete_topic(client, "t");
    node.wait_for_cut();
    node.interrupt_restore("--topic t --without-groups", &pack);
    // This is the option with which the command creates the topic.
    set_option(client, "t", "delete.retention.ms", "9223372036854775801");

    assert_eq!(stable_offset(client, "g", "t"), None);
    assert_eq!(try_commit(client, "g", 0), UNKNOWN_TOPIC_OR_PARTITION);
    node.expect("restore --topic t --execute", 0, &["group g: 0=7"]);
    assert_eq!(stable_offset(client, "g", "t"), Some(7));
}

#[test]
fn a_share_group_with_a_member_continues_at_its_start_offset() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[("share.coordinator.state.topic.num.partitions", "2")]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    write(client, 0..10);
    find_coordinator(client, GROUP, "workers");
    set_start_offset(client, "workers", ("t", 0), 6);
    let mut member = Member::join(client, "workers", &["t"]);
    node.wait_for_cut();
    delete_topic(client, "t");
    node.wait_for_cut();

    node.expect(
        "restore --topic t --execute",
        0,
        &["share group workers: 0=6"],
    );
    assert_eq!(
        start_offset_and_lag(client, "workers", ("t", 0)),
        Some((6, 4))
    );
    let partition = (client.topic_id_and_partition_count("t").0, 0);
    wait_until("the member has the new partition", || {
        assert_eq!(member.heartbeat(client).error_code, 0);
        member.assignment == [partition]
    });
    let fetched = Session::new(&node.broker, "workers", partition).fetch_some();
    assert_eq!(fetched.records[0].0, 6);
}

#[test]
fn commits_between_the_last_cut_and_the_deletion_count() {
    skip_unless_barnabas!();
    let site = Site::new();
    // Cuts are saved only when the node starts or stops.
    let mut node = site.prepare(&[("backup.interval.ms", "3600000")]);
    let client = &mut node.start();
    wait_until("the first cut is saved", || {
        !site.objects("cuts").is_empty()
    });
    client.create_topic("t", 1);
    write(client, 0..10);
    commit(client, "g", 3);
    node.broker.stop();
    let cuts = site.objects("cuts").len();
    let client = &mut node.start();
    wait_until("a cut follows the start", || {
        site.objects("cuts").len() > cuts
    });
    commit(client, "g", 7);
    delete_topic(client, "t");
    client.create_topic("t", 1);
    commit(client, "g", 0);
    delete_topic(client, "t");
    node.broker.stop();

    let client = &mut node.start();
    node.expect("restore --topic t --execute", 0, &["group g: 0=7"]);
    assert_eq!(stable_offset(client, "g", "t"), Some(7));
}

#[test]
fn a_restore_right_after_the_deletion_waits_for_the_last_commits() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[("backup.interval.ms", "2000")]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    write(client, 0..10);
    commit(client, "g", 3);
    node.wait_for_cut();
    commit(client, "g", 7);
    delete_topic(client, "t");
    node.expect("restore --topic t --execute", 0, &["group g: 0=7"]);
}

#[test]
fn the_topic_exists_before_the_groups_are_read_and_their_loss_can_be_allowed() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    write(client, 0..10);
    commit(client, "kept", 3);
    commit(client, "older", 3);
    node.wait_for_cut();
    commit(client, "older", 5);
    node.wait_for_cut();
    let pack = site.objects("packs").pop().unwrap();
    commit(client, "kept", 7);
    node.wait_for_cut();
    delete_topic(client, "t");
    node.wait_for_cut();
    fs::write(&pack, vec![0; fs::read(&pack).unwrap().len()]).unwrap();

    let line = "restore --topic t --execute";
    node.expect(line, 1, &["groups cannot be read", "is unfinished"]);
    let texts = ["__consumer_offsets-", "kept: 0=7", "older: 0=3"];
    node.expect(&format!("{line} --allow-loss"), 0, &texts);
}

#[test]
fn each_restored_topic_has_a_higher_leader_epoch_than_the_one_before() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    write(client, 0..3);
    let epoch = |client: &mut Connection| {
        client.call(12, &metadata("t")).topics[0].partitions[0].leader_epoch
    };
    for _ in 0..2 {
        let former = epoch(client);
        node.wait_for_cut();
        delete_topic(client, "t");
        node.expect("restore --topic t --execute", 0, &[]);
        wait_until("the epoch is higher", || epoch(client) > former);
    }
    assert!(!node.broker.output().contains("added partitions"));
}
