//! A replica copies only the local part of its leader, and can then lead the whole log.

use std::fs;

use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{
    move_replica, other_dir, paths_in, start_with_two_log_dirs, utf8, with_suffix,
};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, list_offsets, produce_in_sequence};

use super::numbered::{
    self, LITTLE_LOCAL, SMALL_SEGMENTS, TIERED, assert_log, set_options, size_of_segments, value,
    write,
};
use super::reads::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, look_up, wait_for_offset};
use super::store::{Store, URL, first_local_segment, let_rounds_pass};

const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;

/// Returns the error code and the offset for a record of one idempotent producer.
fn send(client: &mut Connection, sequence: i32, offset: i64) -> (i16, i64) {
    let request = produce_in_sequence("t", (7, sequence), &value(offset));
    let response = client.call(9, &request);
    let row = &response.responses[0].partition_responses[0];
    (row.error_code, row.base_offset)
}

/// Writes the offsets 0 to 2 as that producer.
fn send_first_records(client: &mut Connection) {
    for sequence in 0..3 {
        let offset = sequence.into();
        assert_eq!(send(client, sequence, offset), (0, offset));
    }
}

/// Checks that the log has the offsets 0 to 9, and the state of the producer. Adds the offset 10.
#[track_caller]
fn assert_whole_history(client: &mut Connection) {
    assert_log(client, 0..10);
    assert_eq!(look_up(client, &list_offsets("t", 0, EARLIEST)), (0, -1, 0));
    assert_eq!(send(client, 2, 2), (0, 2));
    assert_eq!(send(client, 5, 10).0, OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(send(client, 3, 10), (0, 10));
}

/// Moves the partition, and returns a connection to its new leader.
#[track_caller]
fn move_to(cluster: &Cluster, replicas: &[i32]) -> Connection {
    cluster.move_partition("t", replicas);
    cluster.wait_until_in_sync("t");
    let request = list_offsets("t", 0, -1);
    cluster.wait_until("the new leader serves the partition", || {
        let response = cluster.try_call(replicas[0], 7, &request);
        response.is_some_and(|it| it.topics[0].partitions[0].error_code == 0)
    });
    cluster.connect(replicas[0])
}

fn first_segment_on(cluster: &Cluster, id: i32) -> Option<i64> {
    first_local_segment(&cluster.node(id).log_dir())
}

#[test]
fn a_new_and_an_emptied_replica_serve_all_records_and_know_the_producers() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut cluster = Cluster::start_three_brokers(&store.options(&[]));
    let local = size_of_segments(3);
    let options = [SMALL_SEGMENTS, TIERED, ("local.retention.bytes", &local)];
    cluster.create_topic_on("t", &[&[1, 2]], &options);
    send_first_records(&mut cluster.connect(1));
    // A segment whose upload spans a change of the leader may be copied by both.
    wait_for_offset(&mut cluster.connect(1), LATEST_TIERED, 1);
    // The remote part gets two leader epochs.
    write(&mut move_to(&cluster, &[2, 1]), 3..10);
    wait_for_offset(&mut cluster.connect(2), LATEST_TIERED, 8);
    cluster.wait_until("both replicas have deleted the copied segments", || {
        [1, 2].map(|id| first_segment_on(&cluster, id)) == [Some(7); 2]
    });
    // From now on a replica keeps all that it copies.
    set_options(&mut cluster.connect(2), &[("local.retention.bytes", "-2")]);

    cluster.stop(1);
    fs::remove_dir_all(cluster.node(1).log_dir()).unwrap();
    cluster.restart(1);
    cluster.wait_until_in_sync("t");
    assert_log(&mut move_to(&cluster, &[1, 2]), 0..10);
    assert_eq!(first_segment_on(&cluster, 1), Some(7));

    move_to(&cluster, &[3]);
    assert_eq!(first_segment_on(&cluster, 3), Some(7));
    cluster.stop(3);
    cluster.restart(3);
    assert_whole_history(&mut move_to(&cluster, &[3]));
    store.wait_for_segments(0..10);
}

#[test]
fn a_replica_can_begin_behind_the_last_copy_of_a_log_without_snapshots() {
    skip_unless_barnabas!();
    let store = Store::new();
    let options = store.options(&[("follower.fetch.last.tiered.offset.enable", "true")]);
    let mut cluster = Cluster::start_three_brokers(&options);
    cluster.create_topic_on("t", &[&[1]], &[SMALL_SEGMENTS]);
    send_first_records(&mut cluster.connect(1));
    write(&mut cluster.connect(1), 3..10);
    cluster.stop(1);
    let files = paths_in(&cluster.node(1).log_dir().join("t-0"));
    let snapshots = with_suffix(files, ".snapshot");
    assert!(snapshots.len() > 1);
    for snapshot in &snapshots[..snapshots.len() - 1] {
        fs::remove_file(snapshot).unwrap();
    }
    cluster.restart(1);
    let mut client = move_to(&cluster, &[1]);
    let local = size_of_segments(5);
    set_options(&mut client, &[TIERED, ("local.retention.bytes", &local)]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 5);
    wait_for_offset(&mut client, LATEST_TIERED, 8);

    let mut client = move_to(&cluster, &[2]);
    assert_eq!(first_segment_on(&cluster, 2), Some(9));
    assert_whole_history(&mut client);
}

#[test]
fn a_move_between_log_directories_keeps_the_remote_part() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_with_two_log_dirs(&store.options(&[]));
    let mut client = Connection::open(&node);
    numbered::create(&mut client, &[LITTLE_LOCAL]);
    send_first_records(&mut client);
    write(&mut client, 3..10);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 9);
    let mut dirs = [node.log_dir(), other_dir(&node)];
    dirs.sort_by_key(|it| it.join("t-0").exists());
    let [to, from] = dirs;
    assert_eq!(move_replica(&mut client, "t", utf8(&to)), 0);
    wait_until("the log has moved", || {
        first_local_segment(&to) == Some(9) && !from.join("t-0").exists()
    });
    assert_log(&mut client, 0..10);
    node.kill();
    node.restart();
    assert_whole_history(&mut Connection::open(&node));
    store.wait_for_segments(0..10);
}

#[test]
fn a_new_leader_with_other_segments_counts_each_byte_once_and_overwrites_nothing() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut cluster = Cluster::start_three_brokers(&store.options(&[]));
    let total = size_of_segments(12);
    let options = [SMALL_SEGMENTS, TIERED, ("retention.bytes", &total)];
    cluster.create_topic_on("t", &[&[1, 2]], &options);
    let mut client = cluster.connect(1);
    write(&mut client, 0..2);
    wait_for_offset(&mut client, LATEST_TIERED, 0);
    cluster.stop(2);
    write(&mut client, 2..11);
    wait_for_offset(&mut client, LATEST_TIERED, 9);
    // The follower puts four records into each further segment, so its copies overlap the others.
    let larger = size_of_segments(4);
    set_options(&mut client, &[("internal.segment.bytes", &larger)]);
    cluster.restart(2);
    cluster.wait_until_in_sync("t");
    let contents = |files: &[_]| Vec::from_iter(files.iter().map(|it| fs::read(it).unwrap()));
    let objects = store.objects();
    let before = contents(&objects);

    let mut client = move_to(&cluster, &[2, 1]);
    set_options(&mut client, &[SMALL_SEGMENTS, LITTLE_LOCAL]);
    write(&mut client, 11..12);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 11);
    let_rounds_pass();
    assert_log(&mut client, 0..12);
    assert!(store.segments().ends_with(&[8, 9, 9]));
    assert!(contents(&objects) == before);

    let mut client = move_to(&cluster, &[1, 2]);
    let_rounds_pass();
    assert_log(&mut client, 0..12);
    write(&mut client, 12..15);
    wait_for_offset(&mut client, EARLIEST, 3);
    wait_until("the expired objects are gone", || store.segments()[0] == 3);
    assert_log(&mut move_to(&cluster, &[2, 1]), 3..15);
}

#[test]
fn a_follower_with_another_directory_keeps_its_segments() {
    skip_unless_barnabas!();
    let store = Store::new();
    let other = Store::new();
    let mut cluster = Cluster::prepare_three_brokers(&store.options(&[]));
    cluster.node_mut(2).set_option(URL, &other.url);
    cluster.start_all();
    cluster.create_topic_on("t", &[&[1, 2, 3]], &[SMALL_SEGMENTS, TIERED, LITTLE_LOCAL]);
    write(&mut cluster.connect(1), 0..6);
    cluster.wait_until("the replicas with the copies have deleted", || {
        [1, 3].map(|id| first_segment_on(&cluster, id)) == [Some(5); 2]
    });
    let line = cluster
        .node(2)
        .wait_for_log("the copies are in another store");
    assert!(line.contains(URL), "{line}");
    let_rounds_pass();
    assert_eq!(first_segment_on(&cluster, 2), Some(0));

    // As the leader, that node fills its own store, on which the others do not rely.
    let mut client = move_to(&cluster, &[2, 1, 3]);
    write(&mut client, 6..9);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 8);
    assert_log(&mut client, 0..9);
    let_rounds_pass();
    assert_eq!(first_segment_on(&cluster, 1), Some(5));
    assert_log(&mut move_to(&cluster, &[1, 2, 3]), 0..9);
}
