//! A restore from a bucket whose server is behind a failing gateway, or lacks a feature.

use std::fs;

use protocol_tests::Broker;
use protocol_tests::minio::prepare_broker;
use protocol_tests::process::RunningProgram;
use protocol_tests::stored_cluster::backup;
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::Connection;

use crate::remote_s3::proxy::{ALL, Proxy, Trouble};
use crate::tiered::{command_of, wait_for_cut};

/// A node that has saved one record of `t`, and then lost its disk.
fn lose_node(proxy: &Proxy) -> Broker {
    let mut node = prepare_broker(&proxy.address);
    let metrics = backup::enable(&mut node);
    node.set_option("backup.interval.ms", "100");
    node.restart();
    let client = &mut Connection::open(&node);
    client.create_topic("t", 1);
    client.produce("t", -1, &[b"saved"]);
    wait_for_cut(&node, metrics);
    node.kill();
    fs::remove_dir_all(node.log_dir()).unwrap();
    node
}

#[track_caller]
fn assert_restores(mut node: Broker, command: &RunningProgram) {
    let status = command.wait_for_exit(LIMIT);
    assert!(status.success(), "{}", command.output());
    node.restart();
    assert_eq!(Connection::open(&node).fetch("t", 0), [(0, "saved".into())]);
}

#[test]
fn a_gateway_that_responds_404_to_everything_is_waited_for() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let node = lose_node(&proxy);
    proxy.begin(|it| it.contains("/packs/"), Trouble::Hang);
    let line = "restore --execute --allow-loss";
    let command = RunningProgram::start(line, &mut command_of(&node, line));
    proxy.wait_for_hit();
    proxy.replace(ALL, Trouble::NoBackend);
    wait_until("the restore waits", || {
        assert_eq!(command.exit(), None, "{}", command.output());
        command.output().contains("Waiting for the store")
    });
    proxy.mend();
    assert_restores(node, &command);
}

#[test]
fn a_server_needs_no_conditional_writes() {
    for status in [412, 501] {
        let minio = start_minio!();
        let proxy = Proxy::to(&minio);
        proxy.begin(ALL, Trouble::RefuseConditions(status));
        let node = lose_node(&proxy);
        let line = "restore --execute";
        let command = RunningProgram::start(line, &mut command_of(&node, line));
        assert_restores(node, &command);
    }
}
