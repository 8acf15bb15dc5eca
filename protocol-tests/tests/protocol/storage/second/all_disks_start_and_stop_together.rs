//! At a start and at a stop, no log directory waits for the disk of another.

use std::path::PathBuf;

use nix::sys::signal::Signal;
use protocol_tests::log_dirs::{move_replica, other_dir, start_with_two_log_dirs, utf8};
use protocol_tests::slow_disk::{HeldFile, HeldSyncs};
use protocol_tests::topics::create_topic;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

const TOPICS: [&str; 2] = ["first", "second"];

/// A node with one log in each of two directories, and the paths of these logs.
fn start_node() -> (Broker, [PathBuf; 2]) {
    let node = start_with_two_log_dirs(&[]);
    let dirs = [node.log_dir(), other_dir(&node)];
    let mut client = Connection::open(&node);
    for (topic, dir) in TOPICS.into_iter().zip(&dirs) {
        move_replica(&mut client, topic, utf8(dir));
        create_topic(&mut client, topic, &[]);
        client.produce(topic, -1, &[b"record"]);
    }
    (node, [dirs[0].join("first-0"), dirs[1].join("second-0")])
}

#[track_caller]
fn check_records(node: &Broker) {
    for topic in TOPICS {
        assert_eq!(Connection::open(node).end_offset(topic, 0), 1);
    }
}

#[test]
fn the_second_directory_is_loaded_while_the_first_waits() {
    skip_unless_barnabas!();
    let (mut node, logs) = start_node();
    node.stop();
    let [first, second] = logs.map(|it| HeldFile::hold(it.join("leader-epoch-checkpoint")));
    node.launch();
    second.release();
    first.release();
    node.wait_until_ready();
    check_records(&node);
}

#[test]
fn the_second_directory_is_closed_while_the_first_waits() {
    skip_unless_barnabas!();
    let (mut node, [first, _]) = start_node();
    let held = HeldSyncs::start(&node, &[first.join("00000000000000000000.log")]);
    node.process().signal(Signal::SIGTERM);
    let is_closed = |dir: PathBuf| dir.join(".kafka_cleanshutdown").exists();
    node.wait_until("the second directory is closed", || {
        held.count() > 0 && is_closed(other_dir(&node))
    });
    assert!(!is_closed(node.log_dir()));
    held.release();
    assert!(node.wait_for_exit().0.success());
    node.restart();
    check_records(&node);
}
