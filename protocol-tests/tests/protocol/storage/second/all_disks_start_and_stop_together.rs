//! At a start and at a stop, no log directory waits for the disk of another.

use std::path::PathBuf;

use nix::sys::signal::Signal;
use protocol_tests::log_dirs::{move_replica, other_dir, start_with_two_log_dirs, utf8};
use protocol_tests::slow_disk::{HeldFile, HeldSyncs};
use protocol_tests::tools::kcat_with_input;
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

#[test]
fn twelve_directories_are_closed_within_a_low_limit_of_open_files() {
    skip_unless_barnabas!();
    let mut node = Broker::prepare(&[]);
    let dirs = Vec::from_iter((0..12).map(|it| node.directory().join(format!("disk{it}"))));
    node.set_option(
        "log.dirs",
        &Vec::from_iter(dirs.iter().map(|it| utf8(it))).join(","),
    );
    node.run_under(&["prlimit", "--nofile=256:256"]);
    node.restart();
    // With fewer than 32 changed logs in a directory, each syncs its own files.
    Connection::open(&node).create_topic_with_leaders("t", 360);
    let records = String::from_iter((0..5000).map(|key| format!("{key}:value\n")));
    kcat_with_input(&node, &["-P", "-t", "t", "-K:"], records.as_bytes());
    node.stop();
    for dir in dirs {
        assert!(
            dir.join(".kafka_cleanshutdown").exists(),
            "{}",
            node.last_output()
        );
    }
}
