//! Uploaded records return after the loss of a disk or of the list, and after a restore.

use std::fs;
use std::path::PathBuf;

use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{copy_dir, utf8};
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::replicas::UNCLEAN;
use protocol_tests::topics::{create_topic, delete_records, delete_topic};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{Connection, fetch, list_offsets};
use protocol_tests::{Broker, skip_unless_barnabas};

use super::numbered::{
    LITTLE_LOCAL, SMALL_SEGMENTS, TIERED, assert_log, create, create_with_remote_part, set_options,
    value, write,
};
use super::reads::{
    EARLIEST_LOCAL, LATEST_TIERED, fetch_some, first_reported_end, wait_for_offset,
};
use super::store::{
    LIST_ON_ONE_BROKER, Store, command_of, expect_of, let_rounds_pass, stop_rounds,
};

const GOOD: &[&str] = &["No finished segment is missing"];
const REBUILD: &str = "quorum rebuild --execute";

/// Stops a node, copies its disk, and starts it again.
fn back_up(node: &mut Broker) -> PathBuf {
    let backup = node.directory().join("backup");
    node.stop();
    copy_dir(&node.log_dir(), &backup);
    node.restart();
    backup
}

/// A stopped node with a restored disk, which has the offsets 0 to 9. Its store has 3 to 18.
fn restored_node(store: &Store) -> Broker {
    let mut node = store.start_node(&[]);
    create_with_remote_part(&mut Connection::open(&node));
    let backup = back_up(&mut node);
    let mut client = Connection::open(&node);
    write(&mut client, 10..20);
    delete_records(&mut client, "t", 3);
    store.wait_for_segments(3..19);
    node.stop();
    copy_dir(&backup, &node.log_dir());
    node
}

#[test]
fn an_only_replica_with_a_new_disk_continues_behind_the_store() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut cluster = Cluster::start_three_brokers(&store.options(&[]));
    cluster.create_topic_on("t", &[&[1]], &[SMALL_SEGMENTS, TIERED, LITTLE_LOCAL]);
    let mut client = cluster.connect(1);
    write(&mut client, 0..10);
    delete_records(&mut client, "t", 2);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 9);
    store.wait_for_segments(2..9);
    cluster.stop(1);
    fs::remove_dir_all(cluster.node(1).log_dir()).unwrap();
    cluster.restart(1);
    cluster.stop(1);
    cluster.restart(1);
    assert_eq!(first_reported_end(&cluster, 1), 9);
    let mut client = cluster.connect(1);
    write(&mut client, 9..12);
    assert_log(&mut client, 2..12);
    expect_of(cluster.node(1), "tiered compare", 0, GOOD);
}

#[test]
fn an_unclean_leader_continues_behind_the_store_and_ends_open_transactions() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut cluster = Cluster::start_three_brokers(&store.options(&[
        ("transaction.state.log.replication.factor", "3"),
        ("transaction.state.log.min.isr", "1"),
        ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
    ]));
    cluster.create_topic_on("t", &[&[1, 2]], &[SMALL_SEGMENTS, TIERED, UNCLEAN[0]]);
    write(&mut cluster.connect(1), 0..3);
    wait_for_offset(&mut cluster.connect(1), LATEST_TIERED, 1);
    cluster.stop(2);
    cluster.stop(3);
    let mut client = cluster.connect(1);
    write(&mut client, 3..6);
    // The records of both transactions are uploaded, and their markers are not.
    let mut producers = ["commits", "aborts"]
        .map(|id| TransactionalProducer::init(&mut client, id, TransactionVersion::V1));
    for producer in &mut producers {
        producer.send(&mut client, "t", 0, &"x".repeat(900));
    }
    producers[0].commit(&mut client);
    producers[1].abort(&mut client);
    wait_for_offset(&mut client, LATEST_TIERED, 7);
    cluster.restart(3);
    cluster.wait_for_partitions("__remote_log_metadata", |all| {
        all.iter().all(|it| it.isr.contains(&3))
    });
    cluster.stop(1);
    cluster.restart(2);

    assert_eq!(first_reported_end(&cluster, 2), 10);
    let mut client = cluster.connect(2);
    for (offset, aborted) in [(6, 0), (7, 1)] {
        let response = fetch_some(&mut client, &fetch("t", offset).with_isolation_level(1));
        assert_eq!((response.error_code, response.last_stable_offset), (0, 10));
        assert_eq!(
            response.aborted_transactions.unwrap_or_default().len(),
            aborted
        );
    }
    let markers = fetch_some(&mut client, &fetch("t", 8).with_isolation_level(1));
    let aborted = markers.aborted_transactions.unwrap_or_default();
    assert_eq!(
        Vec::from_iter(aborted.iter().map(|it| it.first_offset)),
        [7]
    );
    write(&mut client, 10..11);
    cluster.restart(1);
    cluster.wait_until_in_sync("t");
    expect_of(cluster.node(2), "tiered compare", 0, GOOD);
}

#[test]
fn segments_that_a_log_has_replaced_are_named_and_expire() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    create(&mut Connection::open(&node), &[]);
    write(&mut Connection::open(&node), 0..2);
    let log = node.log_dir().join("t-0");
    let old = node.directory().join("old");
    node.stop();
    copy_dir(&log, &old);
    node.restart();
    write(&mut Connection::open(&node), 2..8);
    store.wait_for_segments(0..7);
    wait_for_offset(&mut Connection::open(&node), LATEST_TIERED, 6);
    node.stop();
    copy_dir(&old, &log);
    // The log gets a record before a round has compared it with the list.
    node.set_option("remote.log.storage.system.enable", "false");
    node.restart();
    write(&mut Connection::open(&node), 2..3);
    node.stop();
    node.set_option("remote.log.storage.system.enable", "true");
    node.restart();
    expect_of(
        &node,
        "tiered compare",
        1,
        &["t-0 lacks the records", "offsets 2 to 6"],
    );
    set_options(&mut Connection::open(&node), &[("retention.ms", "1")]);
    store.wait_for_segments(0..0);
}

#[test]
fn a_topic_that_is_deleted_after_a_rebuild_leaves_no_object() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    create_with_remote_part(&mut Connection::open(&node));
    node.stop();
    expect_of(&node, REBUILD, 0, &[]);
    node.restart();
    delete_topic(&mut Connection::open(&node), "t");
    store.wait_for_segments(0..0);
}

#[test]
fn a_lost_list_is_rebuilt_from_the_manifests() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    create(&mut Connection::open(&node), &[(TIERED.0, "false")]);
    let backup = back_up(&mut node);
    let mut client = Connection::open(&node);
    set_options(&mut client, &[TIERED, LITTLE_LOCAL]);
    write(&mut client, 0..10);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 9);
    node.stop();
    expect_of(
        &node,
        &format!("{REBUILD} --from {}", utf8(&backup)),
        0,
        &[],
    );
    node.restart();

    expect_of(
        &node,
        "tiered compare",
        1,
        &["t-0 has the offsets 0 to 8 in no listed segment"],
    );
    expect_of(
        &node,
        "tiered take-over --execute",
        1,
        &["set remote.storage.enable=true"],
    );
    let mut client = Connection::open(&node);
    set_options(&mut client, &[TIERED, LITTLE_LOCAL]);
    expect_of(
        &node,
        "tiered adopt --execute",
        0,
        &["adopt 9 segments with the offsets 0 to 8"],
    );
    assert_log(&mut client, 0..10);
    expect_of(&node, "tiered compare", 1, &["is only read"]);
    expect_of(
        &node,
        "tiered take-over --execute",
        0,
        &["This cluster owns"],
    );
    expect_of(&node, "tiered compare", 0, GOOD);
    delete_records(&mut client, "t", 5);
    store.wait_for_segments(5..9);
}

#[test]
fn a_restored_log_begins_and_ends_where_the_store_does() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = restored_node(&store);
    node.restart();
    expect_of(
        &node,
        "tiered compare",
        1,
        &["is missing", "unlisted segments from offset 9 on"],
    );
    expect_of(
        &node,
        "tiered take-over --execute",
        1,
        &["barnabas quorum rebuild"],
    );
    node.stop();
    expect_of(&node, REBUILD, 0, &[]);
    node.restart();
    let plan = ["give up the offsets 0 to 2", "end of the log from 10 to 19"];
    expect_of(&node, "tiered take-over", 0, &plan);
    let mut client = Connection::open(&node);
    assert_eq!(client.start_offset("t")..client.end_offset("t", 0), 0..10);

    expect_of(
        &node,
        "tiered take-over --execute",
        0,
        &["Adopted 10 segments"],
    );
    write(&mut client, 19..22);
    store.wait_for_segments(3..21);
    node.kill();
    node.restart();
    assert_log(&mut Connection::open(&node), 3..22);
    expect_of(
        &node,
        "tiered adopt --execute",
        0,
        &["There is nothing to adopt"],
    );
    expect_of(&node, "tiered compare", 0, GOOD);
}

/// Starts `tiered adopt` on a node without rounds, whose leaders do not notice the new segments. Returns
/// when they are listed.
fn begin_adoption(node: &Broker) -> RunningProgram {
    // Each call writes the file of the node again, which the adoption must not read meanwhile.
    let [mut adopt, mut compare] =
        ["tiered adopt --execute", "tiered compare"].map(|it| command_of(node, it));
    let adoption = RunningProgram::start("tiered adopt", &mut adopt);
    wait_until("the segments are listed", || {
        assert!(adoption.exit().is_none(), "{}", adoption.output());
        let output = run("compare", &mut compare, b"", LIMIT);
        output.text().contains("at the offsets 10 to 18")
    });
    adoption
}

/// Backs the disks up, uploads the offsets 10 to 18, and restores the disks. The brokers then have no rounds.
fn restore_behind_the_store(cluster: &mut Cluster, store: &Store) {
    let backup = |node: &Broker| node.directory().join("backup");
    (1..=4).for_each(|id| cluster.stop(id));
    (1..=4).for_each(|id| copy_dir(&cluster.node(id).log_dir(), &backup(cluster.node(id))));
    cluster.start_all();
    cluster.wait_until_in_sync("t");
    write(&mut cluster.connect(cluster.leader("t", 0)), 10..20);
    store.wait_for_segments(0..19);
    for id in 1..=4 {
        cluster.stop(id);
        let node = cluster.node_mut(id);
        copy_dir(&backup(node), &node.log_dir());
        stop_rounds(node);
    }
    expect_of(cluster.node(4), REBUILD, 0, &[]);
    cluster.start_all();
    cluster.wait_until_in_sync("t");
}

#[test]
fn the_successor_of_a_restored_leader_continues_behind_adopted_segments() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut cluster = Cluster::start_three_brokers(&store.options(&[]));
    cluster.create_topic_on("t", &[&[1, 2]], &[SMALL_SEGMENTS, TIERED, LITTLE_LOCAL]);
    write(&mut cluster.connect(1), 0..10);
    wait_for_offset(&mut cluster.connect(1), EARLIEST_LOCAL, 9);
    restore_behind_the_store(&mut cluster, &store);
    cluster.wait_until_in_sync("__remote_log_metadata");

    let adoption = begin_adoption(cluster.node(3));
    let plan = ["move the end of the log from 10 to 19"];
    let repeated = "tiered adopt --give-up-newer-records";
    expect_of(cluster.node(3), repeated, 0, &plan);
    let leader = cluster.leader("t", 0);
    cluster.stop(leader);
    assert_eq!(first_reported_end(&cluster, 3 - leader), 19);
    assert!(
        adoption.wait_for_exit(LIMIT).success(),
        "{}",
        adoption.output()
    );
    assert_log(&mut cluster.connect(3 - leader), 0..19);
}

#[test]
fn a_restored_leader_waits_for_the_list_while_the_store_has_newer_records() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut cluster = Cluster::start_three_brokers(&store.options(LIST_ON_ONE_BROKER));
    cluster.create_topic_on("first", &[&[1, 2, 3]], &[TIERED]);
    let with_list = cluster.leader("__remote_log_metadata", 0);
    let others = [with_list % 3 + 1, (with_list + 1) % 3 + 1];
    cluster.create_topic_on("t", &[&others], &[SMALL_SEGMENTS, TIERED]);
    write(&mut cluster.connect(others[0]), 0..10);
    store.wait_for_segments(0..9);
    restore_behind_the_store(&mut cluster, &store);
    cluster.wait_until_in_sync("__remote_log_metadata");
    let _adoption = begin_adoption(cluster.node(with_list));

    let leader = cluster.leader("t", 0);
    cluster.kill(with_list);
    cluster.stop(leader);
    let last = 6 - with_list - leader;
    cluster
        .node(last)
        .wait_for_log("the store has newer records");
    let response = cluster.try_call(last, 7, &list_offsets("t", 0, -1));
    assert_ne!(response.unwrap().topics[0].partitions[0].error_code, 0);
    cluster.restart(with_list);
    assert_eq!(first_reported_end(&cluster, last), 19);
}

#[test]
fn an_adoption_that_producers_overtake_reports_no_success() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = restored_node(&store);
    expect_of(&node, REBUILD, 0, &[]);
    stop_rounds(&mut node);
    node.restart();
    let adoption = begin_adoption(&node);
    write(&mut Connection::open(&node), 10..20);
    let status = adoption.wait_for_exit(LIMIT);
    let output = adoption.output();
    let says_why = output.contains("t-0 was written to during");
    assert!(!status.success() && says_why, "{output}");
    let again = "tiered take-over --execute";
    expect_of(&node, again, 1, &["leave 9 segments out"]);
    expect_of(&node, &format!("{again} --give-up-newer-records"), 0, &[]);
}

#[test]
fn a_copy_of_the_store_is_not_taken_over_for_brokers_that_use_the_original() {
    skip_unless_barnabas!();
    let store = Store::new();
    let copy = Store::new();
    let mut node = restored_node(&store);
    expect_of(&node, REBUILD, 0, &[]);
    node.restart();
    copy_dir(&store.path(), &copy.path());
    node.set_option(
        "remote.log.storage.url",
        &format!("file://{}", utf8(&copy.path())),
    );
    expect_of(
        &node,
        "tiered take-over --execute",
        1,
        &["a broker uses", utf8(&store.path())],
    );
}

#[test]
fn an_adoption_that_gives_up_one_log_waits_for_the_others() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    create_topic(&mut client, "other", &[SMALL_SEGMENTS, TIERED]);
    client.produce("other", -1, &[&value(0)]);
    create_with_remote_part(&mut client);
    let backup = back_up(&mut node);
    let mut client = Connection::open(&node);
    write(&mut client, 10..20);
    for offset in 1..4 {
        client.produce("other", -1, &[&value(offset)]);
    }
    wait_until("both logs are uploaded", || store.segments().len() == 22);
    node.stop();
    copy_dir(&backup, &node.log_dir());
    expect_of(&node, REBUILD, 0, &[]);
    stop_rounds(&mut node);
    node.restart();
    let first = begin_adoption(&node);
    wait_until("both logs are listed", || {
        let mut plan = command_of(&node, "tiered adopt");
        !run("adopt", &mut plan, b"", LIMIT)
            .text()
            .contains(": adopt")
    });
    drop(first);

    let mut command = command_of(&node, "tiered adopt --execute --give-up-newer-records");
    let repeated = RunningProgram::start("tiered adopt", &mut command);
    repeated.wait_for_line(0, |it| it.contains("t-0: move the end"), LIMIT);
    write(&mut Connection::open(&node), 10..20);
    repeated.wait_for_line(0, |it| it.contains("t-0 was written to during"), LIMIT);
    let_rounds_pass();
    assert!(repeated.exit().is_none(), "{}", repeated.output());
    // A new leader looks at the list.
    node.stop();
    node.restart();
    let status = repeated.wait_for_exit(LIMIT);
    let output = repeated.output();
    let has_given_up = output.contains("Went on without the newer records of 1 log.");
    assert!(status.success() && has_given_up, "{output}");
    assert_eq!(Connection::open(&node).end_offset("other", 0), 3);
}

#[test]
fn records_that_a_restored_log_has_got_are_not_replaced_by_those_in_the_store() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = restored_node(&store);
    // Without a rebuild, these get the leader epoch that the store has at their offsets.
    node.restart();
    let mut client = Connection::open(&node);
    let values = [[b'a'; 600], [b'b'; 600], [b'c'; 600]];
    for value in &values {
        client.produce("t", -1, &[value]);
    }
    expect_of(
        &node,
        "tiered take-over --execute",
        1,
        &["leave 9 segments out", "delete 9 segments of these"],
    );
    expect_of(
        &node,
        "tiered take-over --execute --give-up-newer-records",
        0,
        &[],
    );
    wait_for_offset(&mut client, EARLIEST_LOCAL, 12);
    expect_of(&node, "tiered compare", 0, GOOD);
    for (offset, value) in (10..).zip(&values) {
        let records = fetch_some(&mut client, &fetch("t", offset))
            .records
            .unwrap();
        assert!(records.windows(600).any(|it| it == value), "at {offset}");
    }
    wait_until("the log starts behind the deleted records", || {
        client.start_offset("t") == 3
    });
}

#[test]
fn a_transactional_producer_goes_on_after_a_restore() {
    skip_unless_barnabas!();
    let store = Store::new();
    let filler = "x".repeat(900);
    let mut node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    let start = |node: &Broker| {
        let mut client = Connection::open(node);
        let mut producer = TransactionalProducer::init(&mut client, "p", TransactionVersion::V1);
        producer.send(&mut client, "t", 0, &filler);
        (client, producer)
    };
    // This transaction is open at the backup, and each later one has a new epoch.
    start(&node);
    let backup = back_up(&mut node);
    for _ in 0..5 {
        let (mut client, mut producer) = start(&node);
        producer.commit(&mut client);
    }
    let mut client = Connection::open(&node);
    wait_for_offset(&mut client, LATEST_TIERED, 10);
    node.stop();
    copy_dir(&backup, &node.log_dir());
    expect_of(&node, REBUILD, 0, &[]);
    node.restart();
    let mut client = Connection::open(&node);
    TransactionalProducer::init(&mut client, "p", TransactionVersion::V1);
    wait_until("the restored node aborts the transaction", || {
        client.end_offset("t", 0) == 2
    });

    expect_of(
        &node,
        "tiered take-over --execute",
        0,
        &["end of the log from 2 to 11"],
    );
    let (mut client, mut producer) = start(&node);
    producer.commit(&mut client);
    let committed = fetch("t", 12).with_isolation_level(1);
    assert_eq!(fetch_some(&mut client, &committed).last_stable_offset, 14);
}

#[cfg(feature = "later-tiers")]
mod second {
    use super::*;

    #[test]
    fn a_rebuilt_cluster_serves_local_records_without_the_list() {
        skip_unless_barnabas!();
        let store = Store::new();
        let mut cluster = Cluster::start_three_brokers(&store.options(LIST_ON_ONE_BROKER));
        cluster.create_topic_on("t", &[&[1, 2, 3]], &[SMALL_SEGMENTS, TIERED]);
        cluster.create_topic_on("idle", &[&[1, 2, 3]], &[TIERED]);
        cluster.write("idle", &["before the rebuild"]);
        write(&mut cluster.connect(1), 0..3);
        store.wait_for_segments(0..2);
        (1..=4).for_each(|id| cluster.stop(id));
        expect_of(cluster.node(4), REBUILD, 0, &[]);
        cluster.start_all();
        cluster.wait_until_in_sync("t");
        cluster.write("t", &["after the rebuild"]);
        let first = cluster.leader("__remote_log_metadata", 0);
        cluster.stop(first);
        let others = cluster.running_brokers();
        cluster.wait_for_partitions("t", |all| others.contains(&all[0].leader));
        let leader = cluster.leader("t", 0);
        cluster.stop(leader);
        let last = 6 - first - leader;
        assert_eq!(first_reported_end(&cluster, last), 4);
        let gave_up = "goes on without the list of segments";
        assert!(!cluster.node(last).output().contains(gave_up));
        cluster.wait_until("the idle topic is served", || {
            let response = cluster.try_call(last, 7, &list_offsets("idle", 0, -1));
            response.is_some_and(|it| it.topics[0].partitions[0].offset == 1)
        });
    }
}
