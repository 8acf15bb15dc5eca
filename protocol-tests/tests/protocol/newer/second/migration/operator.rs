//! Runs the blocks of the page. Commands run in a shell, except for those of systemd, which act on the
//! processes of the test.

use std::path::Path;
use std::process::Command;

use protocol_tests::BrokerKind::{ApacheKafka, Barnabas};
use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::cluster::Cluster;
use protocol_tests::page::{Block, Page};
use protocol_tests::process::run;
use protocol_tests::wait::LIMIT;

pub(super) const CHECK: Block = ("Prepare", 0);
pub(super) const REPLACE_NODE: Block = ("Replace a node", 0);
pub(super) const STOP_CONTROLLER: Block = ("Replace the controllers together", 0);
pub(super) const START_CONTROLLER: Block = ("Replace the controllers together", 1);
pub(super) const AWAIT_CONTROLLER: Block = ("Replace the controllers together", 2);
pub(super) const SHOW_LEVELS: Block = ("Go back", 0);
pub(super) const RESTORE_NODE: Block = ("Go back", 1);

/// Runs a block on the machine of a node, and returns the output of its last command in the shell.
/// `admin` is the file with the client properties.
#[track_caller]
pub(super) fn run_block(cluster: &mut Cluster, id: i32, admin: &Path, block: Block) -> String {
    let mut output = String::new();
    for line in Page::read("deploy/migration.md").commands(block) {
        println!("node {id}: {line}");
        let kind = if line.ends_with(" kafka") {
            ApacheKafka
        } else {
            Barnabas
        };
        if line.starts_with("systemctl disable --now ") {
            assert_eq!(cluster.node(id).kind(), kind);
            cluster.stop(id);
        } else if line.starts_with("systemctl enable --now ") {
            cluster.node_mut(id).switch_to(kind);
            cluster.launch(&[id]);
        } else {
            output = run_line(cluster, id, admin, line);
        }
    }
    output
}

#[track_caller]
pub(super) fn run_line(cluster: &Cluster, id: i32, admin: &Path, line: &str) -> String {
    let mut shell = Command::new("bash");
    let script = line.replace("barnabas ", "$BARNABAS ");
    without_kafka_variables(shell.args(["-euo", "pipefail", "-c", &script]))
        .env("BARNABAS", binary())
        .env(
            "CONFIG",
            cluster.node(id).directory().join("server.properties"),
        )
        .env("BROKERS", cluster.bootstrap())
        .env("ADMIN", admin);
    run(line, &mut shell, b"", 2 * LIMIT)
        .expect_success()
        .text()
}

#[test]
fn the_tests_know_every_block_of_the_page() {
    let known = [
        CHECK,
        REPLACE_NODE,
        STOP_CONTROLLER,
        START_CONTROLLER,
        AWAIT_CONTROLLER,
        SHOW_LEVELS,
        RESTORE_NODE,
    ];
    assert_eq!(Page::read("deploy/migration.md").all_blocks(), known);
}
