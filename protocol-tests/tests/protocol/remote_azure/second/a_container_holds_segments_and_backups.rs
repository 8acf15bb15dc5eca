//! Uploads, remote reads, deletions, the backup and its restore, with each kind of secret.

use std::fs;

use protocol_tests::azurite::{Azurite, KEY, KEY_OPTION, SAS_OPTION, container_sas};
use protocol_tests::broker::{BACKUP_KEY_FILE, CLUSTER_ID};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{BROKER, describe_request};
use protocol_tests::wire::Connection;

use crate::remote_s3::topic::LARGE;
use crate::tiered::{expect_of, wait_for_cut};

#[test]
fn a_cluster_comes_back_with_an_account_key() {
    skip_unless_barnabas!();
    tier_back_up_and_restore(KEY_OPTION, KEY);
}

#[test]
fn a_cluster_comes_back_with_a_sas_token() {
    skip_unless_barnabas!();
    tier_back_up_and_restore(SAS_OPTION, &container_sas("rwdl"));
}

fn tier_back_up_and_restore(option: &str, secret: &str) {
    let azurite = Azurite::start();
    let mut node = azurite.prepare_broker();
    node.set_option(option, secret);
    let passed = ["replace: ok\n", "has passed"];
    expect_of(&node, "tiered check-store", 0, &passed);
    assert!(azurite.objects().is_empty());

    node.set_option("cluster.id", CLUSTER_ID);
    node.set_option("backup.enable", "true");
    node.set_option("backup.key.file", BACKUP_KEY_FILE);
    node.set_option("backup.interval.ms", "100");
    let metrics = MetricsEndpoint::enable(&mut node);
    node.restart();
    let mut client = Connection::open(&node);
    LARGE.create_and_fill(&mut client);
    wait_for_cut(&node, metrics);
    let request = describe_request((BROKER, "1")).with_include_synonyms(true);
    let described = format!("{:?}", client.call(4, &request));
    assert!(described.contains(option) && !described.contains(secret));
    node.kill();
    fs::remove_dir_all(node.log_dir()).unwrap();

    expect_of(&node, "backup verify", 0, &[]);
    expect_of(&node, "restore --execute", 0, &["is restored"]);
    node.restart();
    LARGE.read(&mut Connection::open(&node), 0..25);
    expect_of(&node, "tiered compare", 0, &[]);
    assert!(!node.output().contains(secret));
}
