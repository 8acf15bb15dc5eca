//! A mistake that deletes no records and admits no clients is logged as an error and fails
//! `barnabas check`, but ends neither the first start nor a restart.

use std::process::Command;

use protocol_tests::broker::{binary, free_port, without_kafka_variables};
use protocol_tests::cluster::Cluster;
use protocol_tests::process::run;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use super::{BOTH, LIMIT};

/// A stopped node with these options, which are separated by spaces. `{address}` stands for a free
/// address, and `{store}` for the option that gives the node a store.
fn node_with(lines: &str) -> Broker {
    let mut node = Broker::prepare(&[]);
    let store = format!(
        "remote.log.storage.url=file://{}/store",
        node.directory().display()
    );
    for line in lines.replace("{store}", &store).split(' ') {
        let (name, value) = line.split_once('=').unwrap();
        let address = format!("127.0.0.1:{}", free_port());
        node.set_option(name, &value.replace("{address}", &address));
    }
    node
}

/// Starts a node without data, and again with a record. Both starts log an error with `words`.
#[track_caller]
fn assert_starts_with_error(mut node: Broker, words: &str) {
    for offset in 0..2 {
        node.restart();
        let lines = node.process().lines();
        let is_error = |line: &String| line.contains("ERROR") && line.contains(words);
        assert!(lines.iter().any(is_error), "{words}: {}", node.output());
        let mut client = Connection::open(&node);
        if offset == 0 {
            client.create_topic_with_leaders("t", 1);
        }
        assert_eq!(client.produce("t", -1, &[b"kept"]), offset);
        node.stop();
    }
    assert_check_fails(&node, words);
}

#[track_caller]
fn assert_check_fails(node: &Broker, words: &str) {
    let mut command = Command::new(binary());
    without_kafka_variables(command.arg("check").arg(node.write_properties()));
    let output = run("check", &mut command, b"", LIMIT);
    let report = output.text();
    let is_blocker = |line: &str| line.starts_with("BLOCKER") && line.contains(words);
    assert!(report.lines().any(is_blocker), "{words}: {report}");
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn a_misspelled_option_gets_its_right_name() {
    skip_unless_barnabas!();
    for (lines, meant) in [
        ("delete.topic.enabled=false", "delete.topic.enable"),
        (
            "offset.retention.minutes=20160",
            "offsets.retention.minutes",
        ),
        (
            "log.flush.interval.message=1",
            "log.flush.interval.messages",
        ),
        ("flush.interval.messages=1", "log.flush.interval.messages"),
        ("flush.messages=1", "log.flush.interval.messages"),
        ("retention.ms=-1", "log.retention.ms"),
        ("cleanup.policy=compact", "log.cleanup.policy"),
        ("{store} backup.enabled=true", "backup.enable"),
        ("num.partition=3", "num.partitions"),
        ("super.user=User:admin", "super.users"),
    ] {
        assert_starts_with_error(node_with(lines), &format!("did you mean {meant}?"));
    }
}

#[test]
fn a_member_of_a_cluster_keeps_the_replication_that_is_spelled_right() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare(&[BOTH; 2], &[("min.insync.replicas", "1")]);
    cluster
        .node_mut(1)
        .add_argument("--override=min.insync.replica=2");
    cluster.start_all();
    let line = cluster
        .node(1)
        .wait_for_log("did you mean min.insync.replicas?");
    assert!(line.contains("ERROR"), "{line}");
}

#[test]
fn an_invalid_value_of_an_option_that_was_once_unknown_is_ignored() {
    skip_unless_barnabas!();
    for line in [
        "backup.enable=yes",
        "backup.interval.ms=20s",
        "backup.retention.ms=-1",
        "remote.log.storage.move.delay.ms=7d",
        "remote.log.storage.read.only=yes",
        "remote.log.storage.s3.checksum.enable=1",
        "remote.log.storage.s3.virtual.hosted.enable=",
        "schema.compatibility.level=strict",
        "schema.registry.anonymous.address=nowhere",
        "unclean.recovery.timeout.ms=-1",
    ] {
        let (name, _) = line.split_once('=').unwrap();
        assert_starts_with_error(node_with(line), name);
    }
}

#[test]
fn a_node_starts_without_a_feature_that_it_cannot_serve() {
    skip_unless_barnabas!();
    let anonymous = "schema.registry.anonymous.address={address}";
    let unknown_listener = format!(
        "{anonymous} schema.registry.address={{address}} schema.registry.anonymous.listener.name=x"
    );
    let bucket = "remote.log.storage.url=s3://bucket remote.log.storage.s3.endpoint=http://{address} \
        remote.log.storage.s3.access.key.id=a remote.log.storage.s3.secret.access.key=b";
    let without_ca = format!("{bucket} remote.log.storage.s3.ca.file=/no/such/file");
    let unknown_encryption = format!("{bucket} remote.log.storage.s3.encryption=rot13");
    for (lines, words) in [
        ("backup.enable=true", "needs a store"),
        ("{store} backup.enable=true", "backup.key.file is not set"),
        (
            "console.address={address} console.base.path=/api",
            "console.base.path",
        ),
        (anonymous, "needs schema.registry.address"),
        (&unknown_listener, "anonymous port stays closed"),
        (&without_ca, "ca.file is ignored"),
        (&unknown_encryption, "encryption is ignored"),
    ] {
        assert_starts_with_error(node_with(lines), words);
    }
}

#[test]
fn a_mistake_that_would_delete_records_ends_even_the_first_start() {
    skip_unless_barnabas!();
    for (lines, name) in [
        ("log.retention.hour=-1", "log.retention.hours"),
        ("log.cleanup.polcy=compact", "log.cleanup.policy"),
        (
            "{store} remote.log.storage.readonly=true",
            "remote.log.storage.read.only",
        ),
        (
            "{store} remote.log.storage.read.only=yes",
            "remote.log.storage.read.only",
        ),
        (
            "{store} backup.enable=true backup.retention.ms=-1",
            "backup.retention.ms",
        ),
    ] {
        let mut node = node_with(lines);
        node.launch();
        let (status, output) = node.wait_for_exit();
        assert!(!status.success() && output.contains(name), "{output}");
        assert_check_fails(&node, name);
    }
}
