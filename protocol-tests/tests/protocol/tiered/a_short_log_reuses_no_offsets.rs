//! The only replica of a partition starts with a log that ends before its remote segments.

use std::fs;
use std::path::PathBuf;

use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{checkpoint_offset, copy_dir, files_below, paths_in, with_suffix};
use protocol_tests::topics::delete_records;
use protocol_tests::transactions::{GROUP, find_coordinator, stable_offset};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, commit_request, list_offsets};
use protocol_tests::{Broker, skip_unless_barnabas};

use super::numbered::{SMALL_SEGMENTS, TIERED, assert_log, assert_readable, create, write};
use super::reads::{LATEST_TIERED, first_reported_end, wait_for_offset};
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
pub(super) fn write_up_to_ten(client: &mut Connection) {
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

#[test]
fn a_group_beyond_an_old_copy_of_the_files_skips_no_new_record() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[("offsets.topic.num.partitions", "1")]);
    create(&mut Connection::open(&node), &[]);
    write(&mut Connection::open(&node), 0..3);
    node.stop();
    save_log(&node);
    node.restart();
    let mut client = Connection::open(&node);
    write_up_to_ten(&mut client);
    find_coordinator(&mut client, GROUP, "g");
    wait_until("the offset is committed", || {
        let response = client.call(8, &commit_request("g", "t", 10));
        response.topics[0].partitions[0].error_code == 0
    });
    node.stop();
    replace_log_by_saved_one(&node, OLD_COPY);

    node.restart();
    let mut client = Connection::open(&node);
    write(&mut client, 9..12);
    wait_until("the group goes back to the first new record", || {
        stable_offset(&mut client, "g", "t") == Some(9)
    });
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
