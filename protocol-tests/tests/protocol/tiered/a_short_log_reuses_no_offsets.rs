//! The only replica of a partition starts with a log that ends before its remote segments.

use std::fs;
use std::path::{Path, PathBuf};

use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{
    checkpoint_offset, copy_dir, files_below, move_replica, other_dir, paths_in,
    start_with_two_log_dirs, utf8, with_suffix,
};
use protocol_tests::topics::delete_records;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, fetch, list_offsets};
use protocol_tests::{Broker, skip_unless_barnabas};

use super::numbered::{SMALL_SEGMENTS, TIERED, assert_log, assert_readable, create, write};
use super::reads::{LATEST_TIERED, fetch_some, first_reported_end, wait_for_offset};
use super::store::{LIST_ON_ONE_BROKER, Store, URL, expect_of, let_rounds_pass, stop_rounds};

/// The name under which a move has left its copy, when it stalled and its source was then lost.
const COPY_OF_MOVE: &str = "t-0.0123456789abcdef0123456789abcdef-future";
/// The name under which an operator has put back an old copy of the files.
const OLD_COPY: &str = "t-0";

fn saved_log(node: &Broker) -> PathBuf {
    node.directory().join("saved")
}

fn save_log(stopped: &Broker) {
    copy_dir(&stopped.log_dir().join("t-0"), &saved_log(stopped));
}

fn replace_log_by_saved_one(stopped: &Broker, name: &str) {
    fs::remove_dir_all(stopped.log_dir().join("t-0")).unwrap();
    fs::rename(saved_log(stopped), stopped.log_dir().join(name)).unwrap();
}

/// Uploads the offsets 3 to 8 of `t`.
fn write_up_to_ten(client: &mut Connection) {
    write(client, 3..10);
    wait_for_offset(client, LATEST_TIERED, 8);
}

#[track_caller]
fn assert_serves_no_client(cluster: &Cluster, id: i32) {
    cluster.wait_for_partitions("t", |all| all[0].leader == id);
    let_rounds_pass();
    let response = cluster.try_call(id, 7, &list_offsets("t", 0, -1)).unwrap();
    assert_ne!(response.topics[0].partitions[0].error_code, 0);
}

fn waits_for_the_list_across_restarts(name: &str) {
    let store = Store::new();
    let mut cluster = Cluster::start_three_brokers(&store.options(LIST_ON_ONE_BROKER));
    cluster.create_topic_on("first", &[&[1, 2, 3]], &[TIERED]);
    let with_list = cluster.leader("__remote_log_metadata", 0);
    let only = with_list % 3 + 1;
    cluster.create_topic_on("t", &[&[only]], &[SMALL_SEGMENTS, TIERED]);
    write(&mut cluster.connect(only), 0..3);
    cluster.stop(only);
    save_log(cluster.node(only));
    cluster.restart(only);
    assert_eq!(first_reported_end(&cluster, only), 3);
    write_up_to_ten(&mut cluster.connect(only));
    cluster.stop(only);
    cluster.stop(with_list);
    replace_log_by_saved_one(cluster.node(only), name);

    cluster.restart(only);
    assert_serves_no_client(&cluster, only);
    cluster.stop(only);
    cluster.restart(only);
    assert_serves_no_client(&cluster, only);
    cluster.restart(with_list);
    assert_eq!(first_reported_end(&cluster, only), 9);
    let mut client = cluster.connect(only);
    write(&mut client, 9..12);
    assert_log(&mut client, 0..12);
    expect_of(cluster.node(only), "tiered compare", 0, &[]);

    // A log that has gone on no longer depends on the list.
    cluster.stop(with_list);
    cluster.kill(only);
    cluster.restart(only);
    assert_eq!(first_reported_end(&cluster, only), 12);
}

#[test]
fn the_copy_of_a_stalled_move_waits_for_the_list_across_restarts() {
    skip_unless_barnabas!();
    waits_for_the_list_across_restarts(COPY_OF_MOVE);
}

#[test]
fn an_old_copy_of_the_files_waits_for_the_list_across_restarts() {
    skip_unless_barnabas!();
    waits_for_the_list_across_restarts(OLD_COPY);
}

#[test]
fn a_short_log_continues_behind_the_store_although_its_records_were_deleted() {
    skip_unless_barnabas!();
    for name in [COPY_OF_MOVE, OLD_COPY] {
        let store = Store::new();
        let mut node = store.start_node(&[]);
        let mut client = Connection::open(&node);
        create(&mut client, &[]);
        write(&mut client, 0..3);
        delete_records(&mut client, "t", 3);
        node.stop();
        save_log(&node);
        node.restart();
        write_up_to_ten(&mut Connection::open(&node));
        node.stop();
        replace_log_by_saved_one(&node, name);
        node.restart();
        let mut client = Connection::open(&node);
        write(&mut client, 9..11);
        assert_log(&mut client, 3..11);
    }
}

#[test]
fn a_loss_is_remembered_after_a_kill_and_a_start_without_the_store() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[("replica.high.watermark.checkpoint.interval.ms", "50")]);
    create(&mut Connection::open(&node), &[]);
    write(&mut Connection::open(&node), 0..3);
    node.stop();
    save_log(&node);
    node.restart();
    write_up_to_ten(&mut Connection::open(&node));
    wait_until("the high watermark is stored", || {
        checkpoint_offset(&node, "replication-offset-checkpoint", "t") == 10
    });
    node.kill();
    replace_log_by_saved_one(&node, OLD_COPY);
    node.set_option(URL, "");
    node.restart();
    node.stop();
    assert!(node.log_dir().join("t-0/.lost-from-3").exists());

    node.set_option(URL, &store.url);
    stop_rounds(&mut node);
    node.restart();
    write(&mut Connection::open(&node), 9..10);
}

/// Moves partition 0 of a topic to a log directory, and waits until it is only there.
fn move_to(node: &Broker, topic: &str, to: &Path) {
    assert_eq!(
        move_replica(&mut Connection::open(node), topic, utf8(to)),
        0
    );
    wait_until("the replica has moved", || {
        let mut others = [node.log_dir(), other_dir(node)].into_iter();
        others.all(|it| it == to || !it.join(format!("{topic}-0")).exists())
    });
}

/// Replaces a disk that has the only replicas of `t` and of the list.
fn lose_log_and_list(node: &mut Broker) {
    let disk = other_dir(node);
    move_to(node, "t", &disk);
    move_to(node, "__remote_log_metadata", &disk);
    node.stop();
    fs::remove_dir_all(&disk).unwrap();
    fs::create_dir(&disk).unwrap();
    // Only the second start accepts the loss of an only replica.
    node.restart();
    node.stop();
    node.restart();
}

#[test]
fn a_log_that_is_lost_together_with_its_list_continues_behind_the_store() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_with_two_log_dirs(&store.options(LIST_ON_ONE_BROKER));
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    write(&mut client, 0..3);
    write_up_to_ten(&mut client);
    lose_log_and_list(&mut node);

    let mut client = Connection::open(&node);
    write(&mut client, 9..12);
    node.wait_for_log("until you run `barnabas tiered adopt`");
    expect_of(&node, "tiered adopt --execute", 0, &["Adopted 9 segments"]);
    assert_log(&mut client, 0..12);
    expect_of(&node, "tiered take-over --execute", 0, &[]);
    wait_for_offset(&mut client, LATEST_TIERED, 10);
    expect_of(&node, "tiered compare", 0, &[]);

    // Once the list knows the partition again, a power loss does not make it wait for the store.
    node.stop();
    let active = with_suffix(
        files_below(node.directory()),
        "t-0/00000000000000000011.log",
    );
    fs::write(&active[0], []).unwrap();
    store.take_away();
    node.restart();
    write(&mut Connection::open(&node), 11..12);
}

#[test]
fn a_crash_does_not_bring_back_unlisted_segments_that_an_emptied_log_has_replaced() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_with_two_log_dirs(&store.options(LIST_ON_ONE_BROKER));
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    write(&mut client, 0..3);
    write_up_to_ten(&mut client);
    // Without its store, the node uses the offsets again.
    node.set_option(URL, "");
    lose_log_and_list(&mut node);
    let mut client = Connection::open(&node);
    write(&mut client, 0..3);
    delete_records(&mut client, "t", 3);
    node.stop();
    node.set_option(URL, &store.url);
    node.restart();
    node.kill();
    node.restart();
    write(&mut Connection::open(&node), 3..4);
}

#[test]
fn a_transaction_whose_marker_is_lost_together_with_the_list_stays_committed() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_with_two_log_dirs(&store.options(LIST_ON_ONE_BROKER));
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    let mut producer = TransactionalProducer::init(&mut client, "p", TransactionVersion::V1);
    // The record fills a segment, so its marker is not uploaded with it.
    producer.send(&mut client, "t", 0, &"x".repeat(900));
    producer.commit(&mut client);
    wait_for_offset(&mut client, LATEST_TIERED, 0);
    move_to(&node, "__transaction_state", &node.log_dir());
    lose_log_and_list(&mut node);

    let mut client = Connection::open(&node);
    assert_eq!(client.end_offset("t", 0), 2);
    expect_of(&node, "tiered adopt --execute", 0, &["Adopted 1 segment"]);
    let response = fetch_some(&mut client, &fetch("t", 0).with_isolation_level(1));
    assert_eq!((response.error_code, response.last_stable_offset), (0, 2));
    assert_eq!(response.aborted_transactions.unwrap_or_default(), []);
}

#[test]
fn the_copy_of_a_move_keeps_the_records_that_are_not_in_the_store() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    write(&mut client, 0..3);
    write_up_to_ten(&mut client);
    node.stop();
    save_log(&node);
    replace_log_by_saved_one(&node, COPY_OF_MOVE);
    node.restart();
    let mut client = Connection::open(&node);
    assert_log(&mut client, 0..10);
    // The comparison is not repeated at later elections.
    assert!(!node.log_dir().join("t-0/.lost-from-10").exists());
    write(&mut client, 10..11);
}

#[test]
fn a_short_log_sets_its_records_aside_if_their_remote_copy_is_missing() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    create(&mut Connection::open(&node), &[]);
    write(&mut Connection::open(&node), 0..3);
    node.stop();
    save_log(&node);
    node.restart();
    write_up_to_ten(&mut Connection::open(&node));
    node.stop();
    replace_log_by_saved_one(&node, COPY_OF_MOVE);
    let object = store.object(0, ".log");
    let first_segment = fs::read(&object).unwrap();
    fs::remove_file(object).unwrap();

    node.restart();
    let mut client = Connection::open(&node);
    write(&mut client, 9..11);
    assert_readable(&mut client, 1..11);
    let strays = with_suffix(paths_in(&node.log_dir()), "-stray");
    let kept = files_below(&strays[0]);
    assert_eq!((strays.len(), kept.len()), (1, 3));
    assert_eq!(fs::read(&kept[0]).unwrap(), first_segment);
}
