//! `barnabas restore --allow-loss` loads all that is readable, and names the rest.

use std::fs;
use std::path::PathBuf;

use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use protocol_tests::broker::BrokerKind;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::delete_topic;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, read_committed};
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{Connection, now_ms};

use super::site::{Node, Site, wait_for_cut};
use crate::tiered::numbered::{assert_readable, create_with_remote_part};
use crate::tiered::store::{command_of, expect_of};

const LOST: &str = "t-0: offsets 3 to 3";

/// Saves three transactions in `t`, and a record in `other`. Returns the pack with the marker that
/// has aborted the second transaction, at offset 3.
fn save_transactions(site: &Site) -> (Node, PathBuf) {
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    client.create_topic("other", 1);
    let mut producer = TransactionalProducer::init(client, "shop", TransactionVersion::V1);
    producer.send(client, "t", 0, "first");
    producer.commit(client);
    producer.send(client, "t", 0, "aborted");
    node.wait_for_cut();
    producer.abort(client);
    node.broker
        .wait_until("the marker is written", || client.end_offset("t", 0) == 4);
    node.wait_for_cut();
    let pack = site.objects("packs").pop().unwrap();
    producer.send(client, "t", 0, "last");
    producer.commit(client);
    node.broker
        .wait_until("the marker is written", || client.end_offset("t", 0) == 6);
    client.produce("other", -1, &[b"intact"]);
    node.wait_for_cut();
    (node, pack)
}

#[test]
fn all_replicas_lack_the_same_offsets_and_the_backup_mends_itself() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut node, pack) = save_transactions(&site);
    node.destroy();
    // The object keeps its size, so only a download finds the damage.
    fs::write(&pack, vec![0; fs::read(&pack).unwrap().len()]).unwrap();
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let options = site.options(&[("default.replication.factor", "2")]);
    let mut cluster = Cluster::prepare(&nodes, &options);
    let metrics = MetricsEndpoint::enable(cluster.node_mut(1));
    let restore = |flags: &str, code, texts: &[&str]| {
        let line = format!("restore --brokers 1,2 {flags}");
        expect_of(cluster.node(1), &line, code, texts);
    };
    restore("--allow-loss", 0, &[LOST, "Nothing was changed"]);
    restore("--execute", 1, &["is damaged", "--allow-loss"]);
    restore(
        "--execute --allow-loss",
        0,
        &["This continues", LOST, "is restored"],
    );

    cluster.start_all();
    assert_eq!(cluster.equal_replicas("t").log_end_offset, 6);
    let client = &mut cluster.connect(cluster.leader("t", 0));
    assert_eq!(read_committed(client, "t", 0).values, ["first", "last"]);
    assert_eq!(cluster.equal_replicas("other").values(), ["intact"]);
    wait_for_cut(cluster.node(1), metrics);
    expect_of(cluster.node(1), "backup verify", 0, &["is intact"]);
}

#[test]
fn a_topic_comes_back_without_its_lost_offsets() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (node, pack) = save_transactions(&site);
    let client = &mut Connection::open(&node.broker);
    delete_topic(client, "t");
    node.wait_for_cut();
    fs::remove_file(pack).unwrap();
    node.expect("restore --topic t --execute --allow-loss", 0, &[LOST]);
    assert_eq!(read_committed(client, "t", 0).values, ["first", "last"]);
}

#[test]
fn a_gap_with_room_for_one_marker_aborts_two_transactions() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    let [mut first, mut second] = ["first", "second"]
        .map(|id| TransactionalProducer::init(client, id, TransactionVersion::V1));
    first.send(client, "t", 0, "open");
    second.send(client, "t", 0, "aborted");
    node.wait_for_cut();
    second.abort(client);
    node.broker
        .wait_until("the marker is written", || client.end_offset("t", 0) == 3);
    node.wait_for_cut();
    let pack = site.objects("packs").pop().unwrap();
    second.send(client, "t", 0, "joined to the aborted one");
    node.wait_for_cut();
    let packs_before_commits = site.objects("packs").len();
    second.commit(client);
    second.send(client, "t", 0, "last");
    second.commit(client);
    first.commit(client);
    node.broker
        .wait_until("the markers are written", || client.end_offset("t", 0) == 8);
    node.wait_for_cut();
    node.broker.stop();
    let next_pack = site.objects("packs").remove(packs_before_commits);
    fs::remove_file(pack).unwrap();
    fs::remove_dir_all(node.broker.log_dir()).unwrap();

    let cut = format!("--at {} --allow-loss", now_ms());
    let client = &mut node.restore(&cut);
    assert_eq!(read_committed(client, "t", 0).values, ["last"]);
    let line = format!("restore --topic t --as copy --execute {cut}");
    node.expect(&line, 0, &[]);
    assert_eq!(read_committed(client, "copy", 0).values, ["last"]);

    // A pipe in place of a pack stops this command between the gap and the commits.
    let aside = next_pack.with_extension("aside");
    fs::rename(&next_pack, &aside).unwrap();
    mkfifo(&next_pack, Mode::S_IRWXU).unwrap();
    let line = format!("restore --topic t --as resumed --without-groups --execute {cut}");
    let command = RunningProgram::start("restore", &mut command_of(&node.broker, &line));
    let aborted = format!("resumed-0/{:020}.txnindex", 0);
    node.broker.wait_until("the gap has its marker", || {
        assert_eq!(command.exit(), None, "{}", command.output());
        fs::metadata(node.broker.log_dir().join(&aborted)).is_ok_and(|it| it.len() > 0)
    });
    command.signal(Signal::SIGKILL);
    command.wait_for_exit(LIMIT);
    fs::rename(aside, next_pack).unwrap();
    node.expect(&line, 0, &["will be completed"]);
    assert_eq!(read_committed(client, "resumed", 0).values, ["last"]);
}

#[test]
fn the_fault_is_printed_before_the_search_which_skips_the_cuts_that_share_it() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut node, pack) = save_transactions(&site);
    node.destroy();
    fs::remove_file(&pack).unwrap();
    // A search that read this cut would end with the error that it has another key.
    let cuts = site.objects("cuts");
    let skipped = &cuts[cuts.len() - 2];
    let mut content = fs::read(skipped).unwrap();
    content[10] ^= 1;
    fs::write(skipped, content).unwrap();
    let plan = run(
        "the plan",
        &mut command_of(&node.broker, "restore"),
        b"",
        LIMIT,
    );
    assert!(
        plan.text().contains("is missing. Searching"),
        "{}",
        plan.all_text()
    );
    assert!(
        plan.stderr.contains("Choose it with --at"),
        "{}",
        plan.stderr
    );
}

#[test]
fn a_lost_remote_segment_is_named_with_its_offsets() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    create_with_remote_part(client);
    node.wait_for_cut();
    fs::remove_file(site.store.object(3, ".log")).unwrap();
    node.expect(
        "restore --topic t --as copy --execute --allow-loss",
        0,
        &[LOST],
    );
    assert_eq!(client.fetch("copy", 3)[0].0, 4);
    node.destroy();
    let texts = [LOST, "must seek past it: t-0 before offset 4"];
    node.expect("restore --execute --allow-loss", 0, &texts);
    assert_readable(&mut node.start(), 4..10);
}
