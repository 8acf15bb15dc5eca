//! What the options of a tiered topic copy, keep and delete.

use bytes::Bytes;
use kafka_protocol::records::Record;
use protocol_tests::log_dirs::{compacted_up_to, files_below, names_in};
use protocol_tests::topics::{
    BROKER, TOPIC, alter_option, create_topic, delete_records, delete_topic,
};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, encode_batch, fetch, now_ms, record};
use protocol_tests::{Broker, skip_unless_barnabas};

use super::numbered::{
    LITTLE_LOCAL, SMALL_SEGMENTS, TIERED, assert_log, assert_readable, create,
    create_with_remote_part, set_options, size_of_segments, value, write, write_at,
};
use super::reads::{
    EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, OFFSET_OUT_OF_RANGE, batches, fetch_error, fetch_once,
    fetch_some, offset_of, wait_for_offset,
};
use super::store::{Store, let_rounds_pass};

const HOUR: &str = "3600000";
const INVALID_CONFIG: i16 = 40;
const SWITCHED_OFF: &[(&str, &str)] = &[
    ("remote.storage.enable", "false"),
    ("remote.log.delete.on.disable", "true"),
];

fn start(options: &[(&str, &str)]) -> (Store, Broker, Connection) {
    let store = Store::new();
    let node = store.start_node(options);
    let client = Connection::open(&node);
    (store, node, client)
}

/// Writes the offsets 0 to 9, of which the first four are two hours old.
fn write_old_and_new(client: &mut Connection) {
    write_at(client, 0..4, now_ms() - 7_200_000);
    write(client, 4..10);
}

#[test]
fn the_total_size_counts_a_segment_in_both_places_once() {
    skip_unless_barnabas!();
    let (store, mut node, mut client) = start(&[]);
    let [local, total] = [4, 7].map(size_of_segments);
    let limits = [
        ("local.retention.bytes", &*local),
        ("retention.bytes", &total),
    ];
    create(&mut client, &limits);
    write(&mut client, 0..10);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 6);
    store.wait_for_segments(3..9);
    assert_eq!(fetch_error(&mut client, "t", 2), OFFSET_OUT_OF_RANGE);
    node.kill();
    node.restart();
    let_rounds_pass();
    let mut client = Connection::open(&node);
    assert_log(&mut client, 3..10);
    assert_eq!(offset_of(&mut client, EARLIEST_LOCAL), 6);
}

#[test]
fn old_records_leave_first_the_disk_and_then_the_store() {
    skip_unless_barnabas!();
    let (store, _node, mut client) = start(&[]);
    let huge = i64::MAX.to_string();
    let limits = [("local.retention.ms", HOUR), ("retention.ms", &huge)];
    create(&mut client, &limits);
    write_old_and_new(&mut client);
    store.wait_for_segments(0..9);
    let_rounds_pass();
    wait_for_offset(&mut client, EARLIEST_LOCAL, 4);
    assert_log(&mut client, 0..10);

    // The active segment of a quiet partition goes too.
    set_options(&mut client, &[("local.retention.ms", "1")]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 10);
    set_options(&mut client, &[("retention.ms", HOUR)]);
    store.wait_for_segments(4..10);
    assert_log(&mut client, 4..10);
    set_options(&mut client, &[("retention.ms", "1")]);
    store.wait_for_segments(0..0);
    assert_log(&mut client, 10..10);
}

#[test]
fn a_timestamp_in_the_future_keeps_no_segment_on_the_disk() {
    skip_unless_barnabas!();
    let (_store, _node, mut client) = start(&[]);
    let options = [("local.retention.ms", "100"), ("remote.copy.lag.ms", "50")];
    create(&mut client, &options);
    write_at(&mut client, 0..2, now_ms() + 1_800_000);
    write(&mut client, 2..4);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 4);
    assert_log(&mut client, 0..4);
}

#[test]
fn a_copy_waits_for_its_lag_in_time_or_in_bytes() {
    skip_unless_barnabas!();
    let (store, _node, mut client) = start(&[]);
    create(&mut client, &[("remote.copy.lag.ms", HOUR)]);
    write_old_and_new(&mut client);
    let lag = size_of_segments(3);
    for (lag_bytes, end) in [("-1", 4), (&lag, 7), ("0", 9)] {
        set_options(&mut client, &[("remote.copy.lag.bytes", lag_bytes)]);
        let_rounds_pass();
        wait_for_offset(&mut client, LATEST_TIERED, end - 1);
        store.wait_for_segments(0..end);
    }
}

#[test]
fn a_read_only_topic_copies_nothing_but_is_read_and_expires() {
    skip_unless_barnabas!();
    let (store, _node, mut client) = start(&[]);
    create_with_remote_part(&mut client);
    let read_only = ("remote.log.copy.disable", "true");
    let alone = alter_option(&mut client, (TOPIC, "t"), read_only.0, Some("true"));
    assert_eq!(alone, INVALID_CONFIG);
    set_options(&mut client, &[read_only, ("local.retention.bytes", "-2")]);
    write(&mut client, 10..13);
    let_rounds_pass();
    assert_log(&mut client, 0..13);
    set_options(&mut client, &[("retention.bytes", &size_of_segments(8))]);
    store.wait_for_segments(5..9);
    assert_eq!(offset_of(&mut client, EARLIEST_LOCAL), 9);

    set_options(&mut client, &[(read_only.0, "false"), LITTLE_LOCAL]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 12);
    assert_log(&mut client, 5..13);
}

#[test]
fn switching_off_gives_up_the_remote_part_and_switching_on_copies_again() {
    skip_unless_barnabas!();
    let (store, mut node, mut client) = start(&[]);
    let local = size_of_segments(4);
    create(&mut client, &[("local.retention.bytes", &local)]);
    write(&mut client, 0..10);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 6);
    let alone = alter_option(&mut client, (TOPIC, "t"), TIERED.0, Some("false"));
    assert_eq!(alone, INVALID_CONFIG);
    set_options(&mut client, SWITCHED_OFF);
    wait_for_offset(&mut client, EARLIEST, 6);
    store.wait_for_segments(0..0);
    write(&mut client, 10..12);
    node.kill();
    node.restart();
    let mut client = Connection::open(&node);
    let_rounds_pass();
    assert_log(&mut client, 6..12);

    set_options(&mut client, &[TIERED]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 8);
    store.wait_for_segments(6..11);
    // The copies from before a quick switch may or may not be deleted.
    set_options(&mut client, SWITCHED_OFF);
    set_options(&mut client, &[TIERED, LITTLE_LOCAL]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 11);
    store.wait_for_segments(8..11);
    assert_log(&mut client, 8..12);
}

#[test]
fn a_fetch_skips_the_gaps_of_a_formerly_compacted_topic() {
    skip_unless_barnabas!();
    let (_store, node, mut client) = start(&[("log.cleaner.backoff.ms", "20")]);
    create_topic(&mut client, "t", &[SMALL_SEGMENTS]);
    let kept = [3, 4, 9, 14, 15];
    for offset in 0..16 {
        let key = kept.iter().find(|it| **it >= offset).unwrap().to_string();
        let record = Record {
            key: Some(Bytes::from(key)),
            ..record(0, &value(offset))
        };
        assert_eq!(client.try_produce_batch("t", encode_batch(&[record])).0, 0);
    }
    set_options(&mut client, &[("cleanup.policy", "compact")]);
    wait_until("the log is compacted", || compacted_up_to(&node, "t") == 15);
    let first_batches = |client: &mut Connection| {
        let first = |offset| batches(&fetch_some(client, &fetch("t", offset))).remove(0);
        Vec::from_iter((0..16).map(first))
    };
    let before = first_batches(&mut client);
    assert_eq!(before[5], before[9]);
    set_options(&mut client, &[("cleanup.policy", "delete")]);
    set_options(&mut client, &[TIERED, LITTLE_LOCAL]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 15);
    assert_eq!(first_batches(&mut client), before);
    assert_eq!(offset_of(&mut client, 0), 3);
}

#[test]
fn deleting_all_records_empties_the_store() {
    skip_unless_barnabas!();
    let (store, _node, mut client) = start(&[]);
    create_with_remote_part(&mut client);
    assert_eq!(delete_records(&mut client, "t", -1), (0, 10));
    store.wait_for_segments(0..0);
    write(&mut client, 10..13);
    store.wait_for_segments(10..12);
    assert_log(&mut client, 10..13);
}

#[test]
fn a_deleted_topic_leaves_no_object_even_if_the_node_is_killed() {
    skip_unless_barnabas!();
    let (store, mut node, mut client) = start(&[]);
    create_with_remote_part(&mut client);
    delete_topic(&mut client, "t");
    store.wait_for_segments(0..0);

    create_with_remote_part(&mut client);
    // No object can go before the kill.
    store.take_away();
    delete_topic(&mut client, "t");
    node.kill();
    store.bring_back();
    node.restart();
    store.wait_for_segments(0..0);

    // This deletion and the kill meet uploads.
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    write(&mut client, 0..20);
    wait_until("the uploads have begun", || !store.objects().is_empty());
    delete_topic(&mut client, "t");
    node.kill();
    node.restart();
    store.wait_for_segments(0..0);
    wait_until("no folder is left", || {
        names_in(&store.path()) == ["barnabas"]
    });
}

#[test]
fn the_limits_of_the_rates_hold_transfers_back_until_they_are_lifted() {
    skip_unless_barnabas!();
    let copy_rate = "remote.log.manager.copy.max.bytes.per.second";
    let fetch_rate = "remote.log.manager.fetch.max.bytes.per.second";
    let (store, node, mut client) = start(&[
        (copy_rate, "1"),
        (fetch_rate, "1"),
        ("remote.fetch.max.wait.ms", "1"),
    ]);
    let lift = |client: &mut Connection, rate| {
        assert_eq!(alter_option(client, (BROKER, ""), rate, Some("999999")), 0);
    };
    create(&mut client, &[LITTLE_LOCAL]);
    write(&mut client, 0..10);
    // The first transfer is free, and the next one waits until the rate has paid for it.
    wait_for_offset(&mut client, EARLIEST_LOCAL, 1);
    let_rounds_pass();
    assert_eq!(store.segments(), [0]);
    lift(&mut client, copy_rate);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 9);

    assert_readable(&mut client, 8..10);
    for _ in 0..2 {
        let held = fetch_once(&mut client, &fetch("t", 7));
        assert_eq!((held.error_code, batches(&held).len()), (0, 0));
        let_rounds_pass();
    }
    let cached = || files_below(&node.log_dir().join("remote-log-index-cache/records")).len();
    let before = cached();
    lift(&mut client, fetch_rate);
    wait_until("the download outlives its fetch", || cached() > before);
    assert_log(&mut client, 0..10);
}
