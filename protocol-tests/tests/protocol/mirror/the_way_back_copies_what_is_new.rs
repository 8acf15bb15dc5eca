//! `barnabas mirror reverse`.

use std::fs;

use protocol_tests::Broker;
use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{files_below, utf8};
use protocol_tests::mirror::{Sites, stop, wait_for_output};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{create_topic, delete_records};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, read_committed};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, encode_batch, record};

use super::pair::{
    POLICY_VIOLATION, Pair, SMALL, assert_copied, commit, wait_for_commit, wait_for_end, write,
};

const REVERSE: &str = "reverse --all --source-server SOURCE";
const FORCE: &str = "promote --all --allow-loss --execute";

/// The text of the segments that a broker has set aside.
fn set_aside(broker: &Broker) -> String {
    let files = files_below(&broker.log_dir()).into_iter();
    let stray = files.filter(|it| utf8(it).contains("-stray/"));
    let bytes = stray.flat_map(|it| fs::read(it).unwrap_or_default());
    String::from_utf8_lossy(&Vec::from_iter(bytes)).into_owned()
}

#[test]
fn a_site_returns_without_the_records_that_never_left_it() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut first, mut second) = pair.connect();
    first.create_topic("t", 1);
    write(&mut first, "t", "common", 0..2);
    let [mut torn, mut open] = ["torn", "open"]
        .map(|id| TransactionalProducer::init(&mut first, id, TransactionVersion::V2));
    torn.send(&mut first, "t", 0, "torn");
    open.send(&mut first, "t", 0, "lost in a transaction");
    torn.commit(&mut first);
    let mirror = pair.sites.start("--topics t");
    wait_for_end(&mut second, "t", 3);
    stop(&mirror);
    wait_for_end(&mut first, "t", 5);
    write(&mut first, "t", "lost", 5..7);
    commit(&mut first, "stays", "t", 7);
    let back = pair.sites.reversed();
    back.expect(REVERSE, 1, &["it is not promoted at the source"]);
    pair.sites.expect(FORCE, 0, &[]);
    write(&mut second, "t", "new", 4..9);
    commit(&mut second, "moved", "t", 8);

    back.expect(
        "--source-server SOURCE --topics t",
        1,
        &["barnabas mirror reverse"],
    );
    pair.sites
        .expect(REVERSE, 1, &["names the promoted cluster"]);
    let words = ["Partition 0: the offsets 3 to 6 (4) never reached the source"];
    first.create_topic("late", 1);
    back.expect(REVERSE, 0, &[words[0], "they stay as they are: late."]);
    assert_eq!(first.end_offset("t", 0), 7);
    back.expect(&format!("{REVERSE} --execute"), 0, &words);
    assert_eq!(first.end_offset("t", 0), 3);
    assert_eq!(first.try_produce("t", b"own"), POLICY_VIOLATION);
    let kept = set_aside(&pair.source);
    assert!(kept.contains("lost in a") && kept.contains("lost6") && !kept.contains("common"));
    back.expect(
        &format!("{REVERSE} --execute"),
        0,
        &["Reversed earlier: t."],
    );

    // Its coordinator now ends a transaction whose record is gone.
    open.abort(&mut first);
    let mirror = back.start("--topics t");
    assert_copied(&mut second, &mut first, "t");
    let committed = read_committed(&mut first, "t", 0);
    assert_eq!(committed.values, read_committed(&mut second, "t", 0).values);
    assert!(!committed.is_blocked && committed.values.len() == 7);
    wait_for_commit(&mut first, "moved", "t", 8);
    wait_for_commit(&mut first, "stays", "t", 3);

    back.promote();
    stop(&mirror);
    write(&mut first, "t", "home", 9..11);
    back.expect(REVERSE, 1, &["Exchange the two sides"]);
    pair.sites.expect(
        &format!("{REVERSE} --execute"),
        0,
        &["the source has all its records"],
    );
    let _mirror = pair.sites.start("--topics t");
    assert_copied(&mut first, &mut second, "t");
    assert_eq!(set_aside(&pair.target), "");
}

#[test]
fn a_site_that_has_lost_copied_records_and_reused_their_offsets_gets_them_back() {
    skip_unless_barnabas!();
    let mut pair = Pair::start();
    let (mut first, _) = pair.connect();
    first.create_topic("t", 1);
    write(&mut first, "t", "common", 0..5);
    pair.save_disk_of_source();
    let (mut first, mut second) = pair.connect();
    write(&mut first, "t", "copied", 5..12);
    let mirror = pair.sites.start("--topics t");
    wait_for_end(&mut second, "t", 12);
    stop(&mirror);
    pair.sites.expect(FORCE, 0, &[]);

    pair.roll_source_back();
    let (mut first, _) = pair.connect();
    write(&mut first, "t", "reused", 5..14);
    let back = pair.sites.reversed();
    back.expect(&format!("{REVERSE} --execute"), 0, &["the offsets 5 to 13"]);
    pair.source.kill();
    pair.source.restart();
    let _mirror = back.start("--topics t");
    assert_copied(&mut second, &mut Connection::open(&pair.source), "t");
}

#[test]
fn a_compacted_partition_with_lost_records_is_copied_again() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut first, mut second) = pair.connect();
    create_topic(&mut first, "t", &[("cleanup.policy", "compact")]);
    let put = |client: &mut Connection, value: &str| {
        let mut keyed = record(0, value.as_bytes());
        keyed.key = Some("key".into());
        assert_eq!(client.try_produce_batch("t", encode_batch(&[keyed])).0, 0);
    };
    put(&mut first, "common");
    let mirror = pair.sites.start("--topics t");
    wait_for_end(&mut second, "t", 1);
    stop(&mirror);
    put(&mut first, "lost");
    pair.sites.expect(FORCE, 0, &[]);
    let back = pair.sites.reversed();
    back.expect(
        &format!("{REVERSE} --execute"),
        0,
        &["offsets 1 to 1", "copied again"],
    );
    assert_eq!(first.end_offset("t", 0), 0);
    let _mirror = back.start("--topics t");
    assert_copied(&mut second, &mut first, "t");
}

#[test]
fn every_replica_gives_up_its_tail_even_one_that_was_down() {
    skip_unless_barnabas!();
    let mut first = Cluster::start_combined(3, SMALL);
    let second = Broker::start_with(SMALL);
    first.create_topic_on("t", &[&[1, 2, 3]], &[]);
    write(&mut first.connect(1), "t", "common", 0..3);
    let sites = Sites::new(&first.bootstrap(), &second.bootstrap());
    let mirror = sites.start("--topics t");
    let promoted = &mut Connection::open(&second);
    wait_for_end(promoted, "t", 3);
    stop(&mirror);
    write(&mut first.connect(1), "t", "lost", 3..9);
    sites.expect(FORCE, 0, &[]);
    write(promoted, "t", "new", 3..5);

    first.stop(3);
    let back = sites.reversed();
    back.expect(&format!("{REVERSE} --execute"), 0, &["the offsets 3 to 8"]);
    let _mirror = back.start("--topics t");
    assert_copied(promoted, &mut first.connect(1), "t");
    first.restart(3);
    first.wait_until_in_sync("t");
    for id in 1..=3 {
        wait_until("the tail is set aside", || {
            set_aside(first.node(id)).contains("lost8")
        });
    }
    first.move_partition("t", &[3]);
    write(promoted, "t", "new", 5..7);
    assert_copied(promoted, &mut first.connect(3), "t");
}

#[test]
fn a_forgotten_mirror_closes_no_topic_of_the_live_site_and_an_emptied_log_keeps_its_end() {
    skip_unless_barnabas!();
    let pair = Pair::start();
    let (mut first, mut second) = pair.connect();
    first.create_topic("t", 1);
    write(&mut first, "t", "expired", 0..3);
    delete_records(&mut first, "t", 3);
    let forgotten = pair.sites.start("--topics .*");
    pair.sites.promote();
    let back = pair.sites.reversed();
    back.expect(&format!("{REVERSE} --execute"), 0, &["has all its records"]);
    assert_eq!(first.end_offset("t", 0), 3);

    let _mirror = back.start("--topics .*");
    second.create_topic("fresh", 1);
    back.wait_for_status("fresh", |it| it["state"] == "copying");
    first.create_topic("later", 1);
    wait_for_output(&forgotten, "copying the topic later");
    assert_eq!(second.produce("fresh", -1, &[b"own"]), 0);
    assert_copied(&mut second, &mut first, "fresh");
}
