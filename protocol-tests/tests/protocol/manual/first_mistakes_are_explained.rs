//! A first configuration file, and new nodes that cannot found a cluster.

use std::fs;
use std::process::Command;

use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::cluster::{Cluster, Discovery, Roles};
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::wait::LIMIT;
use protocol_tests::{BrokerKind, skip_unless_barnabas};

/// The warnings about Kafka's defaults. A missing file ends the start before it opens anything.
fn warnings(file: &str, arguments: &[&str]) -> Vec<String> {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("first"), file).unwrap();
    let mut start = Command::new(binary());
    start.args(["start", "--resources", "missing.yaml"]);
    start.args(arguments).current_dir(directory.path());
    let output = run("start", without_kafka_variables(&mut start), b"", LIMIT).all_text();
    assert!(output.contains("missing.yaml"), "{output}");
    let lines = output.lines().filter(|it| it.contains("Kafka's defaults"));
    lines.map(str::to_owned).collect()
}

#[test]
fn one_warning_names_what_a_first_file_changes() {
    skip_unless_barnabas!();
    let open = "all interfaces";
    let temporary = "/tmp/kafka-logs";
    let listeners = "listeners=PLAINTEXT://:1\n";
    let dirs = "log.dirs=data\n";
    for (file, flags, expected) in [
        ("num.partitions=3", &[][..], &[open, temporary][..]),
        (listeners, &[], &[temporary]),
        (dirs, &[], &[open]),
        ("", &["--port", "1", "--data-dir", "data"], &[open]),
        (&format!("{listeners}{dirs}"), &[], &[]),
    ] {
        let lines = warnings(file, &[&["--config", "first"], flags].concat());
        assert_eq!(lines.len(), expected.len().min(1), "{file}: {lines:?}");
        let mut named = vec![open, temporary];
        named.retain(|it| lines.concat().contains(it));
        assert_eq!(named, expected, "{lines:?}");
    }
    assert_eq!(warnings("", &["--port", "1"]), [""; 0]);
}

fn three_new_nodes() -> Cluster {
    let nodes = [(BrokerKind::Barnabas, Roles::Both); 3];
    let options = [
        ("initial.broker.registration.timeout.ms", "5000"),
        ("controller.quorum.fetch.timeout.ms", "500"),
    ];
    Cluster::prepare(&nodes, &options)
}

/// Waits until a node exits, and returns its last line.
fn last_line(cluster: &mut Cluster, id: i32) -> String {
    let (status, output) = cluster.node_mut(id).wait_for_exit();
    assert!(!status.success());
    output.lines().last().unwrap().to_owned()
}

#[test]
fn nodes_without_a_first_voter_name_the_way_out() {
    skip_unless_barnabas!();
    let mut cluster = three_new_nodes();
    cluster.set_discovery(Discovery::BootstrapServers);
    cluster.set_first_voters(&[]);
    cluster.launch(&[1, 2, 3]);
    cluster.node(1).wait_for_log("cannot form a new one");
    for id in 1..=3 {
        let line = last_line(&mut cluster, id);
        assert!(line.contains("`barnabas format --standalone`"), "{line}");
    }

    for id in 1..=3 {
        let node = cluster.node_mut(id);
        node.set_option("initial.broker.registration.timeout.ms", "60000");
    }
    let node = cluster.node(1);
    fs::rename(node.log_dir(), node.directory().join("unused")).unwrap();
    let mut format = Command::new(binary());
    format.args(["format", "--standalone", "--cluster-id"]);
    format.arg(protocol_tests::broker::CLUSTER_ID);
    format.arg("--config").arg(node.write_properties());
    run("format", &mut format, b"", LIMIT).expect_success();
    cluster.start_all();
}

#[test]
fn listed_voters_name_the_one_that_does_not_fit() {
    skip_unless_barnabas!();
    let mut cluster = three_new_nodes();
    let other = "q1Sh-9_ISia_zwGINzRvyA";
    cluster.node_mut(3).set_option("cluster.id", other);
    cluster.launch(&[1, 2, 3]);
    for id in [1, 2] {
        let line = last_line(&mut cluster, id);
        assert!(line.contains("forms a cluster"), "{line}");
        assert!(line.contains("controller 3 at"), "{line}");
    }
}

#[test]
fn the_log_says_whether_other_machines_reach_a_listener() {
    skip_unless_barnabas!();
    for (host, is_open) in [("", true), ("localhost", false)] {
        let directory = tempfile::tempdir().unwrap();
        let mut start = Command::new(binary());
        start.args(["start", "--override"]).current_dir(&directory);
        start.arg(format!("listeners=PLAINTEXT://{host}:0"));
        let node = RunningProgram::start("start", without_kafka_variables(&mut start));
        let line = node.wait_for_line(0, |it| it.contains("listening on"), LIMIT);
        assert_eq!(line.contains("all other interfaces"), is_open, "{line}");
    }
}
