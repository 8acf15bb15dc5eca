//! Replication, compaction and flushes use the whole node, and one long job holds up no other.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kafka_protocol::messages::ProduceResponse;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{
    compacted_up_to, files_below, move_replica, other_dir, utf8, with_suffix,
};
use protocol_tests::measure::count_system_calls;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::slow_disk::{HeldCalls, HeldSyncs};
use protocol_tests::topics::{BROKER, alter_option, create_topic, set_option};
use protocol_tests::wait::pause;
use protocol_tests::wire::{Connection, encode_batch, frame, produce, record};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

const SESSIONS: &str = "kafka_server_fetchsessioncache_numincrementalfetchsessions";
const CACHED: &str = "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached";
const WRITES: &str = "pwrite64,pwritev,write";

fn segments_below(dir: &Path) -> Vec<PathBuf> {
    with_suffix(files_below(dir), ".log")
}

/// Node 1 leads `good` and `bad`. Node 2 follows the first in its first directory, and the second
/// in its other one.
fn start_follower_with_two_disks(options: &[(&str, &str)]) -> (Cluster, MetricsEndpoint) {
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, &[]);
    let dirs = [cluster.node(2).log_dir(), other_dir(cluster.node(2))];
    let list = dirs.each_ref().map(|it| utf8(it)).join(",");
    cluster.node_mut(2).set_option("log.dirs", &list);
    let metrics = MetricsEndpoint::enable(cluster.node_mut(1));
    cluster.start_all();
    for (topic, dir) in ["good", "bad"].into_iter().zip(&dirs) {
        move_replica(&mut Connection::open(cluster.node(2)), topic, utf8(dir));
        cluster.create_topic_on(topic, &[&[1, 2]], options);
        Connection::open(cluster.node(1)).produce(topic, -1, &[b"first"]);
    }
    (cluster, metrics)
}

#[test]
fn the_disks_of_a_follower_share_one_fetch_session() {
    skip_unless_barnabas!();
    let (_cluster, metrics) = start_follower_with_two_disks(&[]);
    assert_eq!(metrics.wait_for(CACHED, 2.0).value(SESSIONS), 1.0);
}

#[test]
fn a_follower_replicates_to_one_disk_while_the_other_hangs() {
    skip_unless_barnabas!();
    let flushed = [("flush.messages", "1")];
    for (options, calls) in [
        (&[][..], WRITES),
        (&flushed, WRITES),
        (&flushed, "fdatasync"),
    ] {
        let (cluster, _) = start_follower_with_two_disks(options);
        let follower = cluster.node(2);
        let held = HeldCalls::start(follower, calls, &segments_below(&other_dir(follower)));
        let mut waiting = Connection::open(cluster.node(1));
        let request = produce("bad", -1, &[b"held"]).with_timeout_ms(60_000);
        waiting.send(&frame(9, 1, &request)).unwrap();
        let mut client = Connection::open(cluster.node(1));
        for _ in 0..20 {
            client.produce("good", -1, &[b"more"]);
            pause(Duration::from_millis(20));
        }
        assert_eq!(cluster.partitions_at(1, "good").unwrap()[0].isr, [1, 2]);
        assert!(waiting.is_silent(Duration::from_millis(1)));
        held.release();
        let (_, response): (_, ProduceResponse) = waiting.receive_response(9);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
}

/// Fills three segments of 1 MiB with one key.
fn write_segments(client: &mut Connection, topic: &str) {
    let mut keyed = record(0, &vec![0; 600_000]);
    keyed.key = Some("key".into());
    let batch = encode_batch(&[keyed]);
    for _ in 0..3 {
        assert_eq!(client.try_produce_batch(topic, batch.clone()).0, 0);
    }
}

/// Begins a compaction of a topic, which does not end until it is released.
fn hold_compaction(node: &Broker, topic: &str) -> HeldCalls {
    // The result of a compaction gets this name first.
    let cleaned = format!("{topic}-0/00000000000000000000.log.cleaned");
    let held = HeldCalls::of_future_file(node, "?open,openat", node.log_dir().join(cleaned));
    set_option(
        &mut Connection::open(node),
        topic,
        "cleanup.policy",
        "compact",
    );
    held.wait_for_call();
    held
}

#[test]
fn a_long_compaction_takes_only_one_of_the_threads() {
    skip_unless_barnabas!();
    let options = [
        ("log.cleaner.threads", "2"),
        ("log.cleaner.backoff.ms", "50"),
    ];
    let node = Broker::start_with(&options);
    let mut client = Connection::open(&node);
    for topic in ["long", "short"] {
        create_topic(&mut client, topic, &[("segment.bytes", "1048576")]);
        write_segments(&mut client, topic);
    }
    let held = hold_compaction(&node, "long");
    set_option(&mut client, "short", "cleanup.policy", "compact");
    node.wait_until("the other log is compacted", || {
        compacted_up_to(&node, "short") == 2
    });
    assert_eq!(compacted_up_to(&node, "long"), -1);
    held.release();
    node.wait_until("the first log is compacted", || {
        compacted_up_to(&node, "long") == 2
    });
}

#[test]
fn a_log_that_waits_for_a_thread_is_spared_if_its_policy_changes_back() {
    skip_unless_barnabas!();
    let node = Broker::start_with(&[("log.cleaner.backoff.ms", "50")]);
    let mut client = Connection::open(&node);
    for topic in ["long", "spared", "last"] {
        create_topic(&mut client, topic, &[("segment.bytes", "1048576")]);
        write_segments(&mut client, topic);
    }
    let held = hold_compaction(&node, "long");
    set_option(&mut client, "spared", "cleanup.policy", "compact");
    pause(Duration::from_millis(500));
    set_option(&mut client, "spared", "cleanup.policy", "delete");
    set_option(&mut client, "last", "cleanup.policy", "compact");
    held.release();
    node.wait_until("the queue is empty", || compacted_up_to(&node, "last") == 2);
    assert_eq!(client.fetch("spared", 0)[0].0, 0);
}

#[test]
fn a_cleaner_without_threads_can_be_given_one() {
    skip_unless_barnabas!();
    let options = [
        ("log.cleaner.threads", "0"),
        ("log.cleaner.backoff.ms", "50"),
    ];
    let node = Broker::start_with(&options);
    let mut client = Connection::open(&node);
    create_topic(
        &mut client,
        "t",
        &[("segment.bytes", "1048576"), ("cleanup.policy", "compact")],
    );
    write_segments(&mut client, "t");
    pause(Duration::from_millis(300));
    assert_eq!(compacted_up_to(&node, "t"), -1);
    assert_eq!(
        alter_option(&mut client, (BROKER, ""), "log.cleaner.threads", Some("1")),
        0
    );
    node.wait_until("the log is compacted", || compacted_up_to(&node, "t") == 2);
}

#[test]
fn appends_and_rolls_go_on_while_a_closed_segment_is_synced() {
    skip_unless_barnabas!();
    let node = Broker::start();
    let mut client = Connection::open(&node);
    create_topic(&mut client, "t", &[("segment.bytes", "1048576")]);
    client.produce("t", 1, &[b"first"]);
    let held = HeldSyncs::start(&node, &segments_below(&node.log_dir().join("t-0")));
    write_segments(&mut client, "t");
    node.wait_until("the first segment is being synced", || held.count() > 0);
    write_segments(&mut client, "t");
    assert_eq!(segments_below(&node.log_dir().join("t-0")).len(), 6);
    held.release();
}

#[test]
fn a_disk_that_has_been_slow_gets_its_writes_in_small_pieces() {
    skip_unless_barnabas!();
    let mut node = Broker::prepare(&[]);
    let metrics = MetricsEndpoint::enable(&mut node);
    node.restart();
    let mut client = Connection::open(&node);
    create_topic(&mut client, "t", &[]);
    client.produce("t", 1, &[b"first"]);
    let held = HeldCalls::start(&node, WRITES, &segments_below(&node.log_dir().join("t-0")));
    client
        .send(&frame(9, 1, &produce("t", 1, &[b"held"])))
        .unwrap();
    node.wait_until("the disk is slow", || {
        let scrape = metrics.scrape();
        scrape
            .all("barnabas_directory_state")
            .values()
            .any(|it| *it > 0.0)
    });
    held.release();
    let _: (_, ProduceResponse) = client.receive_response(9);
    let counted = count_system_calls(node.process().pid(), node.directory(), || {
        for _ in 0..4 {
            client.produce("t", 1, &[&vec![0; 600_000]]);
            pause(Duration::from_millis(200));
        }
        Ok(())
    });
    let (calls, ()) = counted.unwrap();
    assert!((1..=4).contains(&calls["sync_file_range"]), "{calls:?}");
}
