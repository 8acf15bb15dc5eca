//! A node loses the only replica of a tiered partition together with that of its *list* of remote
//! segments, `__remote_log_metadata`.

use std::fs;
use std::path::{Path, PathBuf};

use protocol_tests::cluster::Cluster;
use protocol_tests::features::set_feature;
use protocol_tests::log_dirs::{
    checkpoint_offset, copy_dir, files_below, move_replica, other_dir, prepare_with_two_log_dirs,
    start_with_two_log_dirs, utf8, with_suffix,
};
use protocol_tests::topics::delete_records;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, fetch, list_offsets};
use protocol_tests::{Broker, skip_unless_barnabas};

use super::a_short_log_reuses_no_offsets::write_up_to_ten;
use super::numbered::{SMALL_SEGMENTS, TIERED, assert_log, create, create_with_remote_part, write};
use super::reads::{LATEST_TIERED, fetch_some, first_reported_end, wait_for_offset};
use super::store::{LIST_ON_ONE_BROKER, Store, URL, expect_of};

const CONTROLLER: i32 = 4;
const LIST: &str = "__remote_log_metadata";
const LIST_LOG: &str = "__remote_log_metadata-0";

/// Starts a node with two disks whose topic `t` has uploaded the offsets 0 to 8.
fn start_with_uploads(store: &Store) -> Broker {
    let mut node = prepare_with_two_log_dirs(&store.options(LIST_ON_ONE_BROKER));
    node.set_option("replica.high.watermark.checkpoint.interval.ms", "50");
    node.restart();
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    write(&mut client, 0..3);
    write_up_to_ten(&mut client);
    node
}

fn is_served(client: &mut Connection) -> bool {
    let response = client.call(7, &list_offsets("t", 0, -1));
    response.topics[0].partitions[0].error_code == 0
}

/// Checks that new records follow the uploaded ones, and that all are readable after an adoption.
#[track_caller]
fn assert_continues_behind_store(node: &Broker) {
    let mut client = Connection::open(node);
    wait_until("the leader serves clients", || is_served(&mut client));
    write(&mut client, 9..12);
    node.wait_for_log("until you run `barnabas tiered adopt`");
    expect_of(node, "tiered adopt --execute", 0, &["Adopted"]);
    assert_log(&mut client, 0..12);
}

/// Moves partition 0 of a topic to a log directory, and waits until it is only there.
fn move_to(node: &Broker, topic: &str, to: &Path) {
    assert_eq!(
        move_replica(&mut Connection::open(node), topic, utf8(to)),
        0
    );
    wait_until("the replica has moved", || {
        let mut others = [node.log_dir(), other_dir(node)].into_iter();
        others.all(|it| it == to || !it.join(format!("{topic}-0")).exists())
    });
}

/// Stops the node, and replaces a disk that has the only replicas of `t` and of the list.
fn replace_disk_of_log_and_list(node: &mut Broker) {
    let disk = other_dir(node);
    move_to(node, "t", &disk);
    move_to(node, LIST, &disk);
    node.stop();
    fs::remove_dir_all(&disk).unwrap();
    fs::create_dir(&disk).unwrap();
}

fn lose_log_and_list(node: &mut Broker) {
    replace_disk_of_log_and_list(node);
    // Only the second start accepts the loss of an only replica.
    node.restart();
    node.stop();
    node.restart();
}

#[test]
fn a_log_that_is_lost_together_with_its_list_continues_behind_the_store() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_with_uploads(&store);
    lose_log_and_list(&mut node);

    assert_continues_behind_store(&node);
    let mut client = Connection::open(&node);
    expect_of(&node, "tiered take-over --execute", 0, &[]);
    wait_for_offset(&mut client, LATEST_TIERED, 10);
    expect_of(&node, "tiered compare", 0, &[]);

    // Once the list knows the partition again, a power loss does not make it wait for the store.
    node.stop();
    let active = with_suffix(
        files_below(node.directory()),
        "t-0/00000000000000000011.log",
    );
    fs::write(&active[0], []).unwrap();
    store.take_away();
    node.restart();
    write(&mut Connection::open(&node), 11..12);
}

#[test]
fn a_crash_does_not_bring_back_unlisted_segments_that_an_emptied_log_has_replaced() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_with_uploads(&store);
    // Without its store, the node uses the offsets again.
    node.set_option(URL, "");
    lose_log_and_list(&mut node);
    let mut client = Connection::open(&node);
    write(&mut client, 0..3);
    delete_records(&mut client, "t", 3);
    node.stop();
    node.set_option(URL, &store.url);
    node.restart();
    node.kill();
    node.restart();
    write(&mut Connection::open(&node), 3..4);
}

#[test]
fn a_transaction_whose_marker_is_lost_together_with_the_list_stays_committed() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_with_two_log_dirs(&store.options(LIST_ON_ONE_BROKER));
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    let mut producer = TransactionalProducer::init(&mut client, "p", TransactionVersion::V1);
    // The record fills a segment, so its marker is not uploaded with it.
    producer.send(&mut client, "t", 0, &"x".repeat(900));
    producer.commit(&mut client);
    wait_for_offset(&mut client, LATEST_TIERED, 0);
    move_to(&node, "__transaction_state", &node.log_dir());
    lose_log_and_list(&mut node);

    let mut client = Connection::open(&node);
    assert_eq!(client.end_offset("t", 0), 2);
    expect_of(&node, "tiered adopt --execute", 0, &["Adopted 1 segment"]);
    let response = fetch_some(&mut client, &fetch("t", 0).with_isolation_level(1));
    assert_eq!((response.error_code, response.last_stable_offset), (0, 2));
    assert_eq!(response.aborted_transactions.unwrap_or_default(), []);
}

#[test]
fn segments_from_before_a_rebuild_of_the_quorum_are_found() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_with_uploads(&store);
    node.stop();
    expect_of(&node, "quorum rebuild --execute", 0, &[]);
    node.restart();
    lose_log_and_list(&mut node);
    assert_continues_behind_store(&node);
}

#[test]
fn a_crash_and_a_rebuild_do_not_make_an_intact_log_wait_for_the_store() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = start_with_uploads(&store);
    node.kill();
    expect_of(&node, "quorum rebuild --execute", 0, &[]);
    store.take_away();
    node.restart();
    let mut client = Connection::open(&node);
    wait_until("the leader serves clients", || is_served(&mut client));
    write(&mut client, 10..11);
}

/// Moves `t` and the list to the first disk, and waits until its checkpoints have their records.
fn gather_logs(node: &Broker) {
    for topic in ["t", LIST] {
        move_to(node, topic, &node.log_dir());
        wait_until("the high watermark is stored", || {
            checkpoint_offset(node, "replication-offset-checkpoint", topic) >= 10
        });
    }
}

#[test]
fn logs_that_are_removed_from_a_disk_that_stays_need_only_one_start() {
    skip_unless_barnabas!();
    for (elr_version, end) in [
        (1, Broker::stop as fn(&mut Broker)),
        (1, Broker::kill),
        (0, Broker::stop),
        (0, Broker::kill),
    ] {
        let store = Store::new();
        let mut node = start_with_uploads(&store);
        let feature = "eligible.leader.replicas.version";
        set_feature(&mut Connection::open(&node), feature, elr_version);
        gather_logs(&node);
        end(&mut node);
        for log in ["t-0", LIST_LOG] {
            fs::remove_dir_all(node.log_dir().join(log)).unwrap();
        }
        node.restart();
        assert_continues_behind_store(&node);
    }
}

/// Returns a stopped node whose topic `t` has the offsets 0 to 8 only in the store, and the log of
/// the list that has its segments. That is not partition 0, whose loss would end all uploads.
fn prepare_with_own_list_partition() -> (Store, Broker, PathBuf) {
    loop {
        let store = Store::new();
        let partitions = "rlmm.config.remote.log.metadata.topic.num.partitions";
        let mut node = store.start_node(&[(partitions, "20")]);
        create_with_remote_part(&mut Connection::open(&node));
        node.stop();
        let mut logs = (1..20).map(|index| node.log_dir().join(format!("{LIST}-{index}")));
        // The random id of the topic decides, and only a partition with records has a directory.
        if let Some(log) = logs.find(|it| it.exists()) {
            return (store, node, log);
        }
    }
}

#[test]
fn a_log_that_is_lost_later_than_its_list_keeps_its_start() {
    skip_unless_barnabas!();
    let (_store, mut node, list_log) = prepare_with_own_list_partition();
    fs::remove_dir_all(list_log).unwrap();
    node.restart();
    let mut client = Connection::open(&node);
    write(&mut client, 10..13);
    wait_for_offset(&mut client, LATEST_TIERED, 11);
    assert_ne!(fetch_some(&mut client, &fetch("t", 0)).error_code, 0);
    node.wait_for_log("has lost their segments, run `barnabas tiered adopt`");

    node.stop();
    fs::remove_dir_all(node.log_dir().join("t-0")).unwrap();
    node.restart();
    node.wait_for_log("until you run `barnabas tiered adopt`");
    expect_of(&node, "tiered adopt --execute", 0, &["Adopted 9 segments"]);
    assert_log(&mut Connection::open(&node), 0..12);
}

#[test]
fn old_copies_of_log_and_list_continue_behind_the_segments_that_both_lack() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(LIST_ON_ONE_BROKER);
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    write(&mut client, 0..3);
    wait_for_offset(&mut client, LATEST_TIERED, 1);
    node.stop();
    let logs = ["t-0", LIST_LOG].map(|it| (node.log_dir().join(it), node.directory().join(it)));
    logs.iter().for_each(|(log, saved)| copy_dir(log, saved));
    node.restart();
    write_up_to_ten(&mut Connection::open(&node));
    node.stop();
    for (log, saved) in &logs {
        fs::remove_dir_all(log).unwrap();
        fs::rename(saved, log).unwrap();
    }
    node.restart();
    assert_continues_behind_store(&node);
}

#[test]
fn an_old_copy_on_a_new_disk_continues_behind_the_store() {
    skip_unless_barnabas!();
    for has_started_without_it in [false, true] {
        let store = Store::new();
        let mut node = start_with_two_log_dirs(&store.options(LIST_ON_ONE_BROKER));
        let disk = other_dir(&node);
        let saved = node.directory().join("saved");
        create(&mut Connection::open(&node), &[]);
        write(&mut Connection::open(&node), 0..3);
        move_to(&node, "t", &disk);
        node.stop();
        copy_dir(&disk.join("t-0"), &saved);
        node.restart();
        write_up_to_ten(&mut Connection::open(&node));
        replace_disk_of_log_and_list(&mut node);
        let put_back = || copy_dir(&saved, &disk.join("t-0"));
        if !has_started_without_it {
            put_back();
        }
        node.restart();
        node.stop();
        if has_started_without_it {
            put_back();
        }
        node.restart();
        assert_continues_behind_store(&node);
    }
}

#[test]
fn a_follower_with_records_from_before_a_rebuild_continues_behind_the_store() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut cluster = Cluster::start_three_brokers(&store.options(LIST_ON_ONE_BROKER));
    cluster.create_topic_on("first", &[&[1, 2, 3]], &[TIERED]);
    let leader = cluster.leader(LIST, 0);
    let follower = leader % 3 + 1;
    let unclean = ("unclean.leader.election.enable", "true");
    let options = [SMALL_SEGMENTS, TIERED, unclean];
    cluster.create_topic_on("t", &[&[leader, follower]], &options);
    write(&mut cluster.connect(leader), 0..3);
    let third = follower % 3 + 1;
    for id in [follower, third, leader, CONTROLLER] {
        cluster.stop(id);
    }
    expect_of(cluster.node(CONTROLLER), "quorum rebuild --execute", 0, &[]);
    cluster.restart(CONTROLLER);
    cluster.restart(leader);
    assert_eq!(first_reported_end(&cluster, leader), 3);
    write_up_to_ten(&mut cluster.connect(leader));
    cluster.stop(leader);
    for log in ["t-0", LIST_LOG] {
        fs::remove_dir_all(cluster.node(leader).log_dir().join(log)).unwrap();
    }

    cluster.restart(follower);
    cluster.wait_for_partitions("t", |all| all[0].leader == follower);
    cluster.restart(leader);
    assert_eq!(first_reported_end(&cluster, follower), 9);
}

/// Loses the log and the list while the store is away, and returns the node and its error.
fn lose_log_list_and_store(store: &Store) -> (Broker, String) {
    let mut node = start_with_uploads(store);
    node.stop();
    store.take_away();
    node.restart();
    lose_log_and_list(&mut node);
    let error = node.wait_for_log("a leader that may lack records in remote storage serves no");
    assert!(!is_served(&mut Connection::open(&node)));
    assert!(!store.path().join("barnabas/owner").exists());
    (node, error)
}

#[test]
fn a_store_that_is_not_mounted_is_awaited() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (node, _) = lose_log_list_and_store(&store);
    store.bring_back();
    assert_continues_behind_store(&node);
}

#[test]
fn a_store_that_is_lost_too_is_replaced_as_the_error_says() {
    skip_unless_barnabas!();
    let store = Store::new();
    let (node, error) = lose_log_list_and_store(&store);
    let content = &error[error.find('{').unwrap()..=error.rfind('}').unwrap()];
    fs::create_dir_all(store.path().join("barnabas")).unwrap();
    let draft = store.path().join("draft");
    fs::write(&draft, content).unwrap();
    fs::rename(draft, store.path().join("barnabas/owner")).unwrap();

    let mut client = Connection::open(&node);
    wait_until("the leader serves clients", || is_served(&mut client));
    write(&mut client, 0..3);
    wait_for_offset(&mut client, LATEST_TIERED, 1);
}
