//! Clusters that start on copied disks or other machines while their original is stopped. Such a
//! copy looks exactly like a move.

use std::fs;
use std::ops::Range;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::copy_dir;
use protocol_tests::topics::{delete_records, delete_topic};
use protocol_tests::wait::{LIMIT, pause, wait_until};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use super::a_copy_of_a_cluster_only_reads::{
    NO_DELETION, assert_harmless, assert_owns, copy_of, owner_of, start_original,
};
use super::numbered::{LITTLE_LOCAL, SMALL_SEGMENTS, TIERED, assert_log, assert_readable, write};
use super::reads::{EARLIEST_LOCAL, wait_for_offset};
use super::store::{Store, expect_of, settle_mark};

const MOVED: &str = "runs on a copied disk or another machine";
const SHARED: &str = "have both used the store";
const TAKE_OVER: &str = "tiered take-over --execute";

/// Deletes the records below an offset, and checks that their objects stay for this reason.
#[track_caller]
fn assert_deletion_waits(node: &Broker, store: &Store, offset: i64, reason: &str) {
    let objects = store.objects();
    delete_records(&mut Connection::open(node), "t", offset);
    wait_until("the node tries to delete", || {
        node.output().contains(NO_DELETION) || store.objects() != objects
    });
    assert_eq!(store.objects(), objects);
    assert!(node.wait_for_log(NO_DELETION).contains(reason));
}

/// The names of the directories of `__remote_log_metadata`.
fn list_directories(node: &Broker) -> Vec<String> {
    let entries = fs::read_dir(node.log_dir()).unwrap();
    let names = entries.map(|it| it.unwrap().file_name().into_string().unwrap());
    Vec::from_iter(names.filter(|it| it.starts_with("__remote_log_metadata-")))
}

/// A node with the offsets 0 to 11 that has moved after a crash, and its stopped original.
fn moved_node(store: &Store) -> (Broker, Broker) {
    let mut original = start_original(store);
    original.kill();
    let mut moved = copy_of(&original, store);
    moved.restart();
    assert_owns(&moved, 10);
    (moved, original)
}

#[test]
fn a_moved_node_uploads_at_once_and_deletes_after_the_delay() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (mut moved, mut original) = moved_node(&store);
    assert_deletion_waits(&moved, &store, 4, MOVED);
    expect_of(&moved, "tiered compare", 0, &[MOVED]);
    let deletion = "tiered compare --delete-unlisted --execute";
    expect_of(&moved, deletion, 1, &[MOVED, "nothing is deleted"]);
    let impatient = format!("{deletion} --override remote.log.storage.move.delay.ms=0");
    expect_of(&moved, &impatient, 1, &[MOVED, "nothing is deleted"]);
    moved.stop();
    moved.set_option("remote.log.storage.move.delay.ms", "1000");
    moved.restart();
    store.wait_for_segments(4..11);
    original.restart();
    original.wait_for_log("is only read");
}

#[test]
fn an_operator_ends_the_wait_of_a_moved_node() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (mut moved, mut original) = moved_node(&store);
    expect_of(&moved, TAKE_OVER, 0, &["This cluster owns"]);
    moved.stop();
    assert_harmless(&mut original, &store);
    moved.restart();
    delete_records(&mut Connection::open(&moved), "t", 4);
    store.wait_for_segments(4..11);
}

#[test]
fn an_original_that_returns_has_all_its_records_and_goes_on() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (mut copy, mut original) = moved_node(&store);
    let objects = store.objects();
    delete_topic(&mut Connection::open(&copy), "t");
    wait_until("the copy tries to delete", || {
        copy.output().contains(NO_DELETION) || store.objects() != objects
    });
    assert_eq!(store.objects(), objects);

    original.restart();
    let mut client = Connection::open(&original);
    write(&mut client, 10..14);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 13);
    assert_log(&mut client, 0..14);
    assert_deletion_waits(&original, &store, 4, SHARED);
    expect_of(&original, "tiered compare", 1, &[SHARED]);

    // No delay ends the wait of a copy whose original has returned.
    let objects = store.objects();
    copy.stop();
    copy.set_option("remote.log.storage.move.delay.ms", "0");
    copy.restart();
    let is_refusal = |line: &str| line.contains(NO_DELETION) && line.contains(SHARED);
    copy.process().wait_for_line(0, is_refusal, LIMIT);
    copy.stop();
    assert_eq!(store.objects(), objects);

    let plan = "t-0: delete 2 segments that the other cluster has uploaded";
    expect_of(&original, TAKE_OVER, 1, &[plan, "--give-up-newer-records"]);
    assert_eq!(store.objects(), objects);
    let forced = format!("{TAKE_OVER} --give-up-newer-records");
    expect_of(&original, &forced, 0, &["This cluster owns"]);
    store.wait_for_segments(4..13);
    assert_log(&mut client, 4..14);
    expect_of(&original, "tiered compare", 0, &[]);
    copy.restart();
    copy.wait_for_log("is only read");
}

#[test]
fn an_original_keeps_its_records_although_its_copy_has_been_copied() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (mut first_copy, mut original) = moved_node(&store);
    first_copy.stop();
    let mut second_copy = copy_of(&first_copy, &store);
    second_copy.restart();
    second_copy.wait_for_log(MOVED);
    wait_until("the record drops the original", || {
        owner_of(&store)["other"]["follows_another"] == true
    });
    second_copy.stop();

    original.restart();
    original.wait_for_log("That cluster now keeps all objects");
    second_copy.set_option("remote.log.storage.move.delay.ms", "0");
    second_copy.restart();
    assert_deletion_waits(&second_copy, &store, 4, SHARED);
    second_copy.stop();
    let mut client = Connection::open(&original);
    assert_log(&mut client, 0..10);

    // It is behind, so it would continue after the records of its copy unless it has its own.
    expect_of(&original, "tiered take-over", 1, &["t-0: adopt 2 segments"]);
    write(&mut client, 10..14);
    let forced = format!("{TAKE_OVER} --give-up-newer-records");
    expect_of(&original, &forced, 0, &["This cluster owns"]);
    assert_owns(&original, 14);
}

#[test]
fn a_cluster_that_shares_its_store_does_not_give_up_segments_that_its_list_has_lost() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (mut copy, mut original) = moved_node(&store);
    copy.stop();
    original.restart();
    original.wait_for_log(SHARED);
    original.stop();
    let earlier = copy_of(&original, &store);
    let earlier_owner = owner_of(&store);

    original.restart();
    let mut client = Connection::open(&original);
    write(&mut client, 10..20);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 19);
    delete_records(&mut client, "t", 14);
    original.stop();
    // The list loses these uploads but keeps its token, as if only its second partition were lost.
    for name in list_directories(&earlier) {
        let list = original.log_dir().join(&name);
        fs::remove_dir_all(&list).unwrap();
        copy_dir(&earlier.log_dir().join(&name), &list);
    }
    let owner_path = store.path().join("barnabas/owner");
    fs::write(owner_path, earlier_owner.to_string()).unwrap();

    original.restart();
    let forced = format!("{TAKE_OVER} --give-up-newer-records");
    let plan = "with offsets that the log cannot serve";
    expect_of(&original, &forced, 0, &[plan, "This cluster owns"]);
    expect_of(
        &original,
        "tiered adopt --execute",
        0,
        &["Adopted 5 segments"],
    );
    assert_log(&mut Connection::open(&original), 14..20);
}

/// Starts a node, and lets it upload these offsets, except the last one. Then stops it.
fn upload_and_stop(node: &mut Broker, offsets: Range<i64>) {
    node.restart();
    let mut client = Connection::open(node);
    write(&mut client, offsets.clone());
    wait_for_offset(&mut client, EARLIEST_LOCAL, offsets.end - 1);
    node.stop();
}

#[test]
fn an_original_adopts_no_mixture_of_the_records_of_two_copies() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (mut first_copy, mut original) = moved_node(&store);
    first_copy.stop();
    let mut second_copy = copy_of(&first_copy, &store);
    upload_and_stop(&mut second_copy, 12..18);
    upload_and_stop(&mut first_copy, 12..15);

    expect_of(&original, "quorum rebuild --execute", 0, &[]);
    original.restart();
    let plan = "t-0: leave 7 segments from the offset 12 on out";
    expect_of(
        &original,
        TAKE_OVER,
        1,
        &[plan, "two clusters have uploaded"],
    );
    let forced = format!("{TAKE_OVER} --give-up-newer-records");
    expect_of(&original, &forced, 0, &["end of the log from 10 to 12"]);
    assert_log(&mut Connection::open(&original), 0..12);
}

#[test]
fn a_lost_list_gets_all_segments_back_that_no_copy_contradicts() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut original = start_original(&store);
    original.stop();
    let mut copy = copy_of(&original, &store);
    upload_and_stop(&mut copy, 10..12);
    upload_and_stop(&mut original, 10..16);
    for list in list_directories(&original) {
        fs::remove_dir_all(original.log_dir().join(list)).unwrap();
    }

    original.restart();
    let plan = "t-0: leave 2 segments from the offset 10 on out";
    expect_of(&original, "tiered adopt --execute", 1, &[plan]);
    let forced = "tiered adopt --execute --give-up-newer-records";
    expect_of(&original, forced, 0, &[plan]);
    let mut client = Connection::open(&original);
    assert_readable(&mut client, 0..10);
    assert_readable(&mut client, 11..16);

    // The two segments that are left do not keep a later restore from continuing after newer ones.
    let take_over = format!("{TAKE_OVER} --give-up-newer-records");
    expect_of(&original, &take_over, 0, &["This cluster owns"]);
    original.stop();
    let mut restored = copy_of(&original, &store);
    upload_and_stop(&mut original, 16..20);
    expect_of(&restored, "quorum rebuild --execute", 0, &[]);
    restored.restart();
    expect_of(&restored, &take_over, 0, &["end of the log from 16 to 19"]);
}

#[test]
fn records_that_were_given_up_are_not_replaced_by_those_of_the_other_cluster() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (mut copy, mut original) = moved_node(&store);
    copy.stop();
    original.restart();
    original.wait_for_log(SHARED);
    let forced = format!("{TAKE_OVER} --give-up-newer-records");
    expect_of(&original, &forced, 0, &["delete 2 segments"]);
    let mut client = Connection::open(&original);
    write(&mut client, 10..12);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 11);
    original.stop();

    copy.restart();
    expect_of(&copy, TAKE_OVER, 1, &["t-0: leave 1 segment out"]);
}

#[test]
fn an_idle_original_finds_a_copy_that_could_not_reach_it() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut original = start_original(&store);
    original.stop();
    original.set_option("remote.log.storage.move.delay.ms", "14000");
    original.restart();
    // After this, the original has no mark to write, and no start of a broker to look into.
    pause(Duration::from_secs(2));
    original.process().signal(Signal::SIGSTOP);
    let mut copy = copy_of(&original, &store);
    copy.restart();
    copy.wait_for_log(MOVED);
    original.process().signal(Signal::SIGCONT);
    original.wait_for_log(SHARED);
}

#[test]
fn an_original_continues_behind_the_records_of_a_moved_node_that_is_lost() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (mut moved, mut original) = moved_node(&store);
    moved.kill();
    expect_of(&original, "quorum rebuild --execute", 0, &[]);
    original.restart();
    original.wait_for_log(SHARED);
    expect_of(&original, TAKE_OVER, 1, &["--keep-newer-records"]);
    let keeping = format!("{TAKE_OVER} --keep-newer-records");
    expect_of(&original, &keeping, 0, &["end of the log from 10 to 11"]);
    assert_owns(&original, 11);
}

#[test]
fn a_copy_that_has_found_its_original_deletes_at_once_after_a_take_over() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut original = start_original(&store);
    settle_mark(&mut original, &store.path());
    // No file may vanish during the copy.
    original.process().signal(Signal::SIGSTOP);
    let mut copy = copy_of(&original, &store);
    original.process().signal(Signal::SIGCONT);
    copy.restart();
    copy.wait_for_log("is a copy of one that runs at");
    original.stop();
    expect_of(&copy, TAKE_OVER, 0, &["This cluster owns"]);
    delete_records(&mut Connection::open(&copy), "t", 4);
    store.wait_for_segments(4..9);
}

#[test]
fn a_snapshot_on_another_machine_waits_and_a_renamed_directory_does_not() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut original = start_original(&store);
    original.stop();
    let mut node = copy_of(&original, &store);
    fs::remove_dir_all(node.log_dir()).unwrap();
    fs::rename(original.log_dir(), node.log_dir()).unwrap();
    node.restart();
    delete_records(&mut Connection::open(&node), "t", 2);
    store.wait_for_segments(2..9);

    node.stop();
    let other_host = format!("PLAINTEXT://localhost:{}", node.port());
    node.set_option("advertised.listeners", &other_host);
    node.restart();
    assert_deletion_waits(&node, &store, 4, MOVED);
}

#[test]
fn one_copied_disk_does_not_stop_the_deletions_of_its_cluster() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut cluster = Cluster::start_three_brokers(&store.options(&[]));
    cluster.create_topic_on("t", &[&[1, 2, 3]], &[SMALL_SEGMENTS, TIERED, LITTLE_LOCAL]);
    write(&mut cluster.connect(1), 0..10);
    store.wait_for_segments(0..9);
    cluster.wait_until("each broker names its place", || {
        owner_of(&store)["brokers"].as_object().map(|it| it.len()) == Some(3)
    });
    let former = owner_of(&store)["brokers"]["3"].clone();
    cluster.stop(3);
    let disk = cluster.node(3).log_dir();
    let copy = cluster.node(3).directory().join("copy");
    copy_dir(&disk, &copy);
    fs::remove_dir_all(&disk).unwrap();
    fs::rename(copy, disk).unwrap();
    cluster.restart(3);
    cluster.wait_until("an idle broker that has stayed ends the wait", || {
        let owner = owner_of(&store);
        owner["brokers"]["3"] != former && owner["other"].is_null()
    });
    delete_records(&mut cluster.connect(1), "t", 4);
    store.wait_for_segments(4..9);
}
