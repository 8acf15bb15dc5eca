//! Clusters that have the id of a store's owner, but not its latest state.

use std::fs;

use nix::sys::signal::Signal;
use protocol_tests::broker::CLUSTER_ID;
use protocol_tests::log_dirs::copy_dir;
use protocol_tests::topics::delete_topic;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};
use serde_json::Value;

use super::numbered::{
    LITTLE_LOCAL, assert_log, create, create_with_remote_part, set_options, write,
};
use super::reads::{EARLIEST, EARLIEST_LOCAL, offset_of, wait_for_offset};
use super::store::{Store, expect_of, let_rounds_pass};

const READ_ONLY: &str = "remote.log.storage.read.only";
pub(super) const NO_DELETION: &str = "objects cannot be deleted from remote storage: ";
const READY: &str = "tiered storage is ready";

fn prepare(store: &Store) -> Broker {
    let mut node = Broker::prepare(&store.options(&[]));
    node.set_env("CLUSTER_ID", CLUSTER_ID);
    node
}

/// A running node with the offsets 0 to 9.
pub(super) fn start_original(store: &Store) -> Broker {
    let mut original = prepare(store);
    original.restart();
    create_with_remote_part(&mut Connection::open(&original));
    original
}

pub(super) fn copy_of(original: &Broker, store: &Store) -> Broker {
    let copy = prepare(store);
    copy_dir(&original.log_dir(), &copy.log_dir());
    copy
}

pub(super) fn owner_of(store: &Store) -> Value {
    serde_json::from_slice(&fs::read(store.path().join("barnabas/owner")).unwrap()).unwrap()
}

/// Leaves the owner object as Barnabas 0.5.0 writes it.
fn remove_mark(store: &Store) {
    let mut owner = owner_of(store);
    owner.as_object_mut().unwrap().remove("mark");
    fs::write(store.path().join("barnabas/owner"), owner.to_string()).unwrap();
}

/// Starts a copy with the offsets 0 to 9, which then writes, expires and deletes its topic.
#[track_caller]
pub(super) fn assert_harmless(copy: &mut Broker, store: &Store) {
    let objects = store.objects();
    let ready = copy.output().matches(READY).count();
    copy.restart();
    let mut client = Connection::open(copy);
    assert_log(&mut client, 0..10);
    write(&mut client, 10..14);
    set_options(&mut client, &[("retention.bytes", "1")]);
    wait_until("the log start rises", || {
        offset_of(&mut client, EARLIEST) >= 9
    });
    wait_until("the copy tries to delete", || {
        copy.output().contains(NO_DELETION) || store.objects() != objects
    });
    delete_topic(&mut client, "t");
    let_rounds_pass();
    assert_eq!(store.objects(), objects);
    assert_eq!(copy.output().matches(READY).count(), ready);
    expect_of(
        copy,
        "tiered compare --delete-unlisted --execute",
        1,
        &["nothing is deleted"],
    );
}

/// Checks that a node has the offsets below `end`, and still uploads.
#[track_caller]
pub(super) fn assert_owns(node: &Broker, end: i64) {
    let mut client = Connection::open(node);
    write(&mut client, end..end + 2);
    wait_for_offset(&mut client, EARLIEST_LOCAL, end + 1);
    assert_log(&mut client, 0..end + 2);
    expect_of(
        node,
        "tiered compare",
        0,
        &["No finished segment is missing"],
    );
}

#[test]
fn a_copy_is_behind_once_the_original_has_started_again() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut original = start_original(&store);
    original.stop();
    let mut copy = copy_of(&original, &store);
    let mark = owner_of(&store)["mark"].clone();
    original.restart();
    wait_until("the mark is renewed", || {
        mark.is_null() || owner_of(&store)["mark"] != mark
    });
    original.stop();
    assert_harmless(&mut copy, &store);
    original.restart();
    assert_owns(&original, 10);
}

#[test]
fn a_snapshot_of_an_idle_original_finds_it_running() {
    skip_unless_barnabas!();
    let store = Store::new();
    let original = start_original(&store);
    let objects = store.objects();
    // A copy that was taken before the last mark of the original is simply behind.
    wait_until("a copy finds the original", || {
        // No file may vanish during the copy.
        original.freeze();
        let mut copy = copy_of(&original, &store);
        original.process().signal(Signal::SIGCONT);
        copy.restart();
        delete_topic(&mut Connection::open(&copy), "t");
        wait_until("the copy tries to delete", || {
            copy.output().contains(NO_DELETION) || store.objects() != objects
        });
        assert_eq!(store.objects(), objects);
        let refusal = copy.wait_for_log(NO_DELETION);
        refusal.contains(&original.bootstrap())
    });
    assert_owns(&original, 10);
}

#[test]
fn a_read_only_copy_changes_nothing_while_the_original_is_stopped() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut original = start_original(&store);
    original.stop();
    let mut copy = copy_of(&original, &store);
    // The tools do not find this option in the file.
    copy.add_argument(&format!("--override={READ_ONLY}=true"));
    assert_harmless(&mut copy, &store);
    expect_of(&copy, "tiered take-over --execute", 1, &[READ_ONLY]);
    original.restart();
    assert_owns(&original, 10);
}

#[test]
fn a_store_without_a_mark_goes_to_the_cluster_that_lists_its_segments() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut original = start_original(&store);
    original.stop();
    let mut copy = copy_of(&original, &store);
    original.restart();
    assert_owns(&original, 10);
    original.stop();
    remove_mark(&store);
    assert_harmless(&mut copy, &store);
    original.restart();
    assert_owns(&original, 12);
    assert!(owner_of(&store)["mark"].is_object());
}

#[test]
fn a_second_cluster_with_the_same_id_waits_for_an_operator() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut first = start_original(&store);
    first.stop();
    let mut second = prepare(&store);
    let objects = store.objects();
    second.restart();
    let mut client = Connection::open(&second);
    create(&mut client, &[LITTLE_LOCAL]);
    write(&mut client, 0..3);
    let refusal = "segments cannot be copied to remote storage: ";
    wait_until("the second cluster tries to upload", || {
        second.output().contains(refusal) || store.objects() != objects
    });
    assert_eq!(store.objects(), objects);
    assert!(
        second
            .wait_for_log(refusal)
            .contains("barnabas tiered take-over")
    );
    expect_of(
        &second,
        "tiered compare --delete-unlisted --execute",
        1,
        &["is only read"],
    );
    expect_of(
        &second,
        "tiered take-over",
        0,
        &["t: leave 27 objects", "Nothing was changed"],
    );
    assert_eq!(store.objects(), objects);

    expect_of(
        &second,
        "tiered take-over --execute",
        0,
        &["This cluster owns"],
    );
    assert_owns(&second, 3);
    assert_harmless(&mut first, &store);
}

#[test]
fn a_cluster_that_has_deleted_its_list_keeps_its_store() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_original(&store);
    let mut client = Connection::open(&node);
    delete_topic(&mut client, "t");
    store.wait_for_segments(0..0);
    delete_topic(&mut client, "__remote_log_metadata");
    wait_until("the mark is removed", || owner_of(&store)["mark"].is_null());
    node.stop();
    node.restart();
    create(&mut Connection::open(&node), &[LITTLE_LOCAL]);
    assert_owns(&node, 0);
}
