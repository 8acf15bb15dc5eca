//! The mirror between two clusters with tiered storage.

use std::fs;

use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{files_below, utf8};
use protocol_tests::mirror::{Sites, stop};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::delete_records;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, fetch, metadata};

use super::numbered::{
    LITTLE_LOCAL, SMALL_SEGMENTS, TIERED, assert_log, assert_readable, create_with_remote_part,
    write,
};
use super::reads::{EARLIEST, EARLIEST_LOCAL, fetch_some, wait_for_offset};
use super::store::{Store, expect_of, first_local_segment, let_rounds_pass};

const TIERED_COPIES: &str = "--topics t --topic-config remote.storage.enable=true \
    --topic-config local.retention.bytes=1 --topic-config internal.segment.bytes=1024";
const FORCE: &str = "promote --all --allow-loss --execute";
const REVERSE: &str = "reverse --all --source-server SOURCE --execute";

/// Writes records that fill a segment each, and differ from the numbered ones.
fn write_lost(client: &mut Connection, count: usize) {
    for _ in 0..count {
        client.produce("t", -1, &["lost".repeat(150).as_bytes()]);
    }
}

fn wait_for_end(client: &mut Connection, end: i64) {
    wait_until("the copy has caught up", || {
        client.call(12, &metadata("t")).topics[0].error_code == 0 && client.ends_at("t", 0, end)
    });
}

#[test]
fn remote_records_are_copied_to_another_store_and_the_way_back_gives_up_a_remote_tail() {
    skip_unless_barnabas!();
    let stores = [Store::new(), Store::new()];
    let [mut first, second] = stores.each_ref().map(|it| it.start_node(&[]));
    let source = &mut Connection::open(&first);
    let target = &mut Connection::open(&second);
    create_with_remote_part(source);
    let sites = Sites::new(&first.bootstrap(), &second.bootstrap());
    let mirror = sites.start(TIERED_COPIES);
    wait_for_end(target, 10);
    wait_for_offset(target, EARLIEST_LOCAL, 9);
    delete_records(source, "t", 3);
    wait_for_offset(target, EARLIEST, 3);
    stop(&mirror);

    write_lost(source, 3);
    wait_for_offset(source, EARLIEST_LOCAL, 12);
    let lost_object = stores[0].object(11, "log");
    sites.expect(FORCE, 0, &[]);
    write(target, 10..15);
    let back = sites.reversed();
    let plan = "reverse --all --source-server SOURCE";
    back.expect(plan, 0, &["can also give up earlier records"]);
    let words = ["the offsets 10 to 12 (3) never reached", "remote storage"];
    back.expect(REVERSE, 0, &words);
    let files = files_below(&first.log_dir());
    let local_tail = "-stray/00000000000000000012.log";
    assert!(files.iter().any(|it| utf8(it).ends_with(local_tail)));
    let name = lost_object.file_name().unwrap().to_str().unwrap();
    wait_until("the log names the object", || first.output().contains(name));

    // A leader that finds later records in the store would usually continue after them.
    first.kill();
    first.restart();
    let_rounds_pass();
    let source = &mut Connection::open(&first);
    assert_log(source, 3..10);
    expect_of(&first, "tiered adopt", 0, &["There is nothing to adopt"]);
    expect_of(&first, "tiered compare", 0, &[]);
    let _mirror = back.start(TIERED_COPIES);
    wait_for_offset(source, EARLIEST_LOCAL, 14);
    assert_log(source, 3..15);
    assert!(lost_object.exists());
}

#[test]
fn a_transaction_that_the_promotion_has_aborted_is_hidden_in_the_store_that_returns() {
    skip_unless_barnabas!();
    let stores = [Store::new(), Store::new()];
    let [first, second] = stores.each_ref().map(|it| it.start_node(&[]));
    let source = &mut Connection::open(&first);
    let target = &mut Connection::open(&second);
    create_with_remote_part(source);
    let [mut torn, mut later] =
        ["torn", "later"].map(|id| TransactionalProducer::init(source, id, TransactionVersion::V2));
    torn.send(source, "t", 0, &"torn".repeat(150));
    later.send(source, "t", 0, &"lost".repeat(150));
    torn.commit(source);
    let sites = Sites::new(&first.bootstrap(), &second.bootstrap());
    let mirror = sites.start(TIERED_COPIES);
    wait_for_end(target, 11);
    stop(&mirror);
    later.commit(source);
    wait_for_end(source, 14);
    write_lost(source, 2);
    wait_for_offset(source, EARLIEST_LOCAL, 15);

    sites.expect(FORCE, 0, &["It is aborted here"]);
    write(target, 12..15);
    let back = sites.reversed();
    back.expect(REVERSE, 0, &["the offsets 11 to 15"]);
    let _mirror = back.start(TIERED_COPIES);
    wait_for_offset(source, EARLIEST_LOCAL, 14);
    let response = fetch_some(source, &fetch("t", 10).with_isolation_level(1));
    let aborted = response.aborted_transactions.unwrap_or_default();
    assert_eq!(aborted.first().map(|it| it.first_offset), Some(10));
    assert_readable(source, 12..15);
}

#[test]
fn what_an_earlier_reversal_has_given_up_does_not_return_after_a_later_one() {
    skip_unless_barnabas!();
    let stores = [Store::new(), Store::new()];
    let [mut first, second] = stores.each_ref().map(|it| it.start_node(&[]));
    let source = &mut Connection::open(&first);
    let target = &mut Connection::open(&second);
    create_with_remote_part(source);
    let sites = Sites::new(&first.bootstrap(), &second.bootstrap());
    let back = sites.reversed();
    let mirror = sites.start(TIERED_COPIES);
    wait_for_end(target, 10);
    stop(&mirror);
    write_lost(source, 2);
    wait_for_offset(source, EARLIEST_LOCAL, 11);
    sites.expect(FORCE, 0, &[]);
    target.produce("t", -1, &[b"small", b"enough for one segment"]);
    back.expect(REVERSE, 0, &["the offsets 10 to 11"]);
    let mirror = back.start(TIERED_COPIES);
    wait_for_end(source, 12);
    back.promote();
    stop(&mirror);
    sites.expect(REVERSE, 0, &[]);

    // The second fork, at 12, lies in a remote segment that begins at the first one.
    sites.expect(FORCE, 0, &[]);
    write_lost(source, 2);
    wait_for_offset(source, EARLIEST_LOCAL, 13);
    back.expect(REVERSE, 0, &["the offsets 12 to 13"]);
    back.expect(FORCE, 0, &[]);
    first.kill();
    first.restart();
    let_rounds_pass();
    assert_log(&mut Connection::open(&first), 0..10);
    expect_of(&first, "tiered compare", 0, &[]);

    // An empty log continues after the best segment that neither reversal has given up.
    first.kill();
    let files = files_below(&first.log_dir().join("t-0"));
    let of_log = files
        .iter()
        .filter(|it| !it.ends_with("partition.metadata"));
    of_log.for_each(|it| fs::remove_file(it).unwrap());
    first.restart();
    let_rounds_pass();
    assert_log(&mut Connection::open(&first), 0..10);
}

#[test]
fn followers_give_up_a_remote_tail_too_even_one_that_was_away() {
    skip_unless_barnabas!();
    let stores = [Store::new(), Store::new()];
    let mut first = Cluster::start_combined(3, &stores[0].options(&[]));
    let second = stores[1].start_node(&[]);
    first.create_topic("t", 1, 3, &[SMALL_SEGMENTS, TIERED, LITTLE_LOCAL]);
    let leader = first.leader("t", 0);
    let source = &mut first.connect(leader);
    let target = &mut Connection::open(&second);
    write(source, 0..5);
    let sites = Sites::new(&first.bootstrap(), &second.bootstrap());
    let mirror = sites.start(TIERED_COPIES);
    wait_for_end(target, 5);
    stop(&mirror);
    write_lost(source, 3);
    wait_until("the tail has left all disks", || {
        (1..=3).all(|id| first_local_segment(&first.node(id).log_dir()) == Some(7))
    });
    let away = leader % 3 + 1;
    first.stop(away);

    sites.expect(FORCE, 0, &[]);
    write(target, 5..9);
    let back = sites.reversed();
    back.expect(REVERSE, 0, &["the offsets 5 to 7"]);
    assert_log(source, 0..5);
    let _mirror = back.start(TIERED_COPIES);
    wait_for_end(source, 9);
    first.restart(away);
    for _ in 0..2 {
        first.wait_until_in_sync("t");
        let former = first.leader("t", 0);
        first.stop(former);
        first.wait_until("another broker leads", || first.leader("t", 0) != former);
        assert_log(&mut first.connect(first.leader("t", 0)), 0..9);
        first.restart(former);
    }
}
