//! Replicas that have lost their log or were away for long return without harm to the others.

use std::fs;

use bytes::Bytes;
use kafka_protocol::messages::ElectLeadersRequest;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::records::{Record, RecordBatchDecoder};
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER};
use protocol_tests::log_dirs::{checkpoint_offset, compacted_up_to, paths_in};
use protocol_tests::replicas::UNCLEAN;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wire::{Connection, encode_batch, fetch, record, topic_name};

const TWO_IN_SYNC: &[(&str, &str)] = &[("min.insync.replicas", "2")];
const ELECTION_NOT_NEEDED: i16 = 84;

fn elect_uncleanly(cluster: &Cluster, topic: &str) -> i16 {
    let partitions = TopicPartitions::default()
        .with_topic(topic_name(topic))
        .with_partitions(vec![0]);
    let request = ElectLeadersRequest::default()
        .with_election_type(1)
        .with_topic_partitions(Some(vec![partitions]));
    let response = Connection::open(cluster.any_broker()).call(2, &request);
    response.replica_election_results[0].partition_result[0].error_code
}

/// The leader that a broker names. Once it is ready, it has applied the elections of its start that
/// compare no logs.
fn leader_at(cluster: &Cluster, id: i32, topic: &str) -> i32 {
    cluster.wait_for("the broker responds", || cluster.partitions_at(id, topic))[0].leader
}

#[test]
fn the_only_replica_on_a_new_disk_returns_in_the_three_ways_of_kafka() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(&[SHORT_SESSION]);
    for (topic, options) in [("option", UNCLEAN), ("request", &[]), ("restart", &[])] {
        cluster.create_topic_on(topic, &[&[1]], options);
        cluster.write(topic, &["lost"]);
    }
    cluster.stop(1);
    fs::remove_dir_all(cluster.node(1).log_dir()).unwrap();
    cluster.restart(1);
    assert_eq!(leader_at(&cluster, 1, "request"), -1);
    assert_eq!(elect_uncleanly(&cluster, "request"), 0);
    cluster.write("request", &["new"]);
    cluster.write("option", &["new"]);
    assert_eq!(leader_at(&cluster, 1, "restart"), -1);
    cluster.stop(1);
    cluster.restart(1);
    cluster.write("restart", &["new"]);
    for topic in ["option", "request", "restart"] {
        assert_eq!(cluster.equal_replicas(topic).values(), ["new"], "{topic}");
    }
}

#[test]
fn a_replica_without_its_files_waits_for_the_intact_ones() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(&[SHORT_SESSION]);
    let topics = ["removed", "emptied", "unclean"];
    for (topic, options) in topics.into_iter().zip([&[], &[], UNCLEAN]) {
        cluster.create_topic_on(topic, &[&[1, 2]], &[TWO_IN_SYNC, options].concat());
        cluster.write(topic, &["kept"]);
    }
    cluster.stop(2);
    cluster.stop(1);
    let dir = cluster.node(1).log_dir();
    fs::remove_dir_all(dir.join("removed-0")).unwrap();
    fs::remove_dir_all(dir.join("unclean-0")).unwrap();
    for file in paths_in(&dir.join("emptied-0")) {
        fs::remove_file(file).unwrap();
    }
    for _ in 0..2 {
        cluster.restart(1);
        assert_eq!(topics.map(|it| leader_at(&cluster, 1, it)), [-1; 3]);
        cluster.stop(1);
    }
    cluster.restart(1);
    cluster.restart(2);
    for topic in topics {
        assert_eq!(cluster.equal_replicas(topic).values(), ["kept"], "{topic}");
    }
}

#[test]
fn an_unclean_election_takes_an_empty_replica_last() {
    skip_unless_barnabas!();
    // Only the checkpoint after a first commit is written in this test.
    let rarely = [("replica.high.watermark.checkpoint.interval.ms", "600000")];
    let mut cluster = Cluster::start_three_brokers(&[QUICK_FAILOVER, &rarely].concat());
    let topics = [("stale", 2), ("restored", 2), ("alone", 3)];
    for (topic, follower) in topics {
        cluster.create_topic_on(topic, &[&[1, follower]], &[]);
        cluster.write(topic, &["old"]);
    }
    cluster.stop(2);
    cluster.stop(3);
    cluster.write("restored", &["new"]);
    cluster.wait_until("the first commits are in the checkpoint", || {
        checkpoint_offset(cluster.node(1), "replication-offset-checkpoint", "alone") > 0
    });
    cluster.kill(1);
    let dir = cluster.node(1).log_dir();
    let away = cluster.node(1).directory().to_owned();
    for (topic, _) in topics {
        fs::rename(dir.join(format!("{topic}-0")), away.join(topic)).unwrap();
    }
    cluster.restart(2);
    cluster.restart(1);
    assert_eq!(topics.map(|it| leader_at(&cluster, 1, it.0)), [-1; 3]);

    assert_eq!(elect_uncleanly(&cluster, "stale"), 0);
    assert_eq!(cluster.equal_replicas("stale").values(), ["old"]);
    assert_eq!(elect_uncleanly(&cluster, "alone"), 0);
    cluster.write("alone", &["new"]);
    assert_eq!(cluster.replica(1, "alone").unwrap().values(), ["new"]);
    cluster.stop(1);
    fs::rename(away.join("restored"), dir.join("restored-0")).unwrap();
    cluster.restart(1);
    assert_eq!(cluster.equal_replicas("restored").values(), ["old", "new"]);
}

#[test]
fn after_a_crash_of_all_nodes_a_leader_without_its_records_returns_last() {
    skip_unless_barnabas!();
    for has_lost_disk in [false, true] {
        // The followers return within the session of the leader.
        let mut cluster = Cluster::start_combined(3, QUICK_FAILOVER);
        cluster.create_topic_on("t", &[&[1, 2, 3]], TWO_IN_SYNC);
        cluster.write("t", &["kept"]);
        cluster.wait_until("the commit is in the checkpoint", || {
            checkpoint_offset(cluster.node(1), "replication-offset-checkpoint", "t") > 0
        });
        cluster.ids().into_iter().for_each(|id| cluster.freeze(id));
        cluster.ids().into_iter().for_each(|id| cluster.kill(id));
        let dir = cluster.node(1).log_dir();
        if has_lost_disk {
            fs::remove_dir_all(dir).unwrap()
        } else {
            fs::remove_file(dir.join("t-0/00000000000000000000.log")).unwrap()
        }
        cluster.start_nodes(&[2, 3]);
        cluster.restart(1);
        assert_eq!(cluster.equal_replicas("t").values(), ["kept"]);
    }
}

#[test]
fn an_empty_directory_stands_in_for_a_log_that_all_replicas_have_lost() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(&[SHORT_SESSION]);
    cluster.create_topic_on("t", &[&[1, 2]], TWO_IN_SYNC);
    cluster.write("t", &["lost"]);
    for id in [2, 1] {
        cluster.stop(id);
        fs::remove_dir_all(cluster.node(id).log_dir().join("t-0")).unwrap();
    }
    cluster.start_nodes(&[1, 2]);
    assert_eq!(leader_at(&cluster, 1, "t"), -1);
    cluster.stop(1);
    fs::create_dir(cluster.node(1).log_dir().join("t-0")).unwrap();
    cluster.restart(1);
    // The controller compares the logs after the start, and may finish before the request.
    let code = elect_uncleanly(&cluster, "t");
    assert!([0, ELECTION_NOT_NEEDED].contains(&code), "{code}");
    cluster.wait_until_in_sync("t");
    cluster.write("t", &["new"]);
    assert_eq!(cluster.equal_replicas("t").values(), ["new"]);
}

#[test]
fn a_snapshot_of_a_synced_disk_does_not_lead_alone() {
    skip_unless_barnabas!();
    let own = [
        ("log.flush.interval.messages", "1"),
        ("replica.high.watermark.checkpoint.interval.ms", "600000"),
    ];
    let mut cluster = Cluster::start_three_brokers(&[QUICK_FAILOVER, &own].concat());
    cluster.create_topic_on("t", &[&[1, 2]], TWO_IN_SYNC);
    // Only broker 1 will be eligible here, so this election shows when it could lead `t`.
    cluster.create_topic_on("alone", &[&[1, 2]], &[("min.insync.replicas", "1")]);
    cluster.write("t", &["old"]);
    cluster.wait_until("the commit is in the checkpoint", || {
        checkpoint_offset(cluster.node(1), "replication-offset-checkpoint", "t") > 0
    });
    let segment = cluster
        .node(1)
        .log_dir()
        .join("t-0/00000000000000000000.log");
    let snapshot = fs::read(&segment).unwrap();
    cluster.write("t", &["new"]);
    cluster.stop(2);
    cluster.kill(1);
    fs::write(segment, snapshot).unwrap();
    cluster.restart(1);
    let wait_for_leader = |cluster: &Cluster, topic, leader| {
        cluster.wait_until("the leader has changed", || {
            leader_at(cluster, 3, topic) == leader
        });
    };
    cluster.write("alone", &["served"]);
    cluster.stop(1);
    cluster.restart(1);
    cluster.write("alone", &["served again"]);
    wait_for_leader(&cluster, "t", -1);
    cluster.restart(2);
    assert_eq!(cluster.equal_replicas("t").values(), ["old", "new"]);

    // Once it has been in sync, its crash no longer counts.
    cluster.wait_until_in_sync("t");
    cluster.stop(2);
    cluster.freeze(1);
    wait_for_leader(&cluster, "t", -1);
    cluster.resume(1);
    wait_for_leader(&cluster, "t", 1);
}

/// All brokers have the compacted topic `t`, and broker 1 coordinates an open transaction in it.
fn cluster_with_open_transaction() -> (Cluster, TransactionalProducer) {
    let mut cluster = Cluster::prepare_three_brokers(&[
        ("log.cleaner.backoff.ms", "20"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ]);
    cluster.start_nodes(&[1, 4]);
    let mut client = cluster.connect(1);
    let mut producer = TransactionalProducer::init(&mut client, "p", TransactionVersion::V2);
    cluster.start_all();
    let options = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "1"),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    cluster.create_topic_on("t", &[&[1, 2, 3]], &options);
    write_key(&cluster, "deleted", Some("deleted"));
    producer.send(&mut client, "t", 0, "aborted");
    (cluster, producer)
}

/// Writes to the leader of `t`, and returns the offset.
fn write_key(cluster: &Cluster, key: &'static str, value: Option<&'static str>) -> i64 {
    let batch = encode_batch(&[Record {
        key: Some(Bytes::from(key)),
        value: value.map(Bytes::from),
        ..record(0, b"")
    }]);
    let mut leader = cluster.connect(cluster.leader("t", 0));
    let (error, offset) = leader.try_produce_batch("t", batch);
    assert_eq!(error, 0);
    offset
}

/// Lets these brokers compact all that `t` has now.
fn compact(cluster: &Cluster, brokers: &[i32]) {
    let offset = write_key(cluster, "filler", Some("filler"));
    cluster.wait_until("the log is compacted", || {
        write_key(cluster, "filler", Some("filler"));
        let has_compacted = |id: &i32| compacted_up_to(cluster.node(*id), "t") > offset;
        brokers.iter().all(has_compacted)
    });
}

/// Lets brokers 1 and 3 compact `t` often enough to remove a transaction and then its marker.
fn compact_repeatedly(cluster: &Cluster) {
    for _ in 0..4 {
        compact(cluster, &[1, 3]);
    }
}

/// The records of `t` as its leader returns them with `read_committed`, without aborted ones.
fn committed_records(cluster: &Cluster) -> Vec<Record> {
    let mut leader = cluster.connect(cluster.leader("t", 0));
    let mut records = Vec::new();
    let mut offset = 0;
    loop {
        let request = fetch("t", offset).with_isolation_level(1);
        let mut response = leader.call(12, &request.with_max_wait_ms(0));
        let row = response.responses[0].partitions.remove(0);
        assert_eq!(
            row.last_stable_offset, row.high_watermark,
            "a transaction hangs"
        );
        if offset >= row.high_watermark {
            return records;
        }
        let aborted = row.aborted_transactions.unwrap_or_default();
        let batches = RecordBatchDecoder::decode_all(&mut row.records.unwrap_or_default());
        let fetched: Vec<_> = batches
            .unwrap()
            .into_iter()
            .flat_map(|it| it.records)
            .collect();
        offset = fetched.last().map_or(offset, |it| it.offset) + 1;
        let is_aborted = |it: &Record| aborted.iter().any(|txn| txn.first_offset == it.offset);
        records.extend(fetched.into_iter().filter(|it| !is_aborted(it)));
    }
}

/// The last value of a key.
fn value_of(records: &[Record], key: &'static str) -> Option<Bytes> {
    let mut records = records.iter().rev();
    records.find(|it| it.key == Some(key.into()))?.value.clone()
}

#[test]
fn markers_and_tombstones_wait_for_a_replica_that_is_away() {
    skip_unless_barnabas!();
    let (mut cluster, mut producer) = cluster_with_open_transaction();
    cluster.stop(2);
    producer.abort(&mut cluster.connect(1));
    write_key(&cluster, "deleted", None);
    compact_repeatedly(&cluster);
    // The replica returns to a leader that has compacted its log as a follower.
    cluster.move_partition("t", &[3, 1, 2]);
    cluster.restart(2);
    cluster.move_partition("t", &[2, 1, 3]);
    // A reader that overlaps with this compaction may get the record and miss its tombstone, as
    // any consumer that needs longer than `delete.retention.ms`.
    compact(&cluster, &[2]);
    let records = committed_records(&cluster);
    assert_eq!(value_of(&records, "key"), None);
    assert_eq!(value_of(&records, "deleted"), None);
}

#[test]
fn a_log_from_a_backup_does_not_commit_an_aborted_transaction() {
    skip_unless_barnabas!();
    let (mut cluster, mut producer) = cluster_with_open_transaction();
    cluster.stop(2);
    let log = cluster.node(2).log_dir().join("t-0");
    let backup = cluster.node(2).directory().join("backup");
    fs::create_dir(&backup).unwrap();
    for file in paths_in(&log) {
        fs::copy(&file, backup.join(file.file_name().unwrap())).unwrap();
    }
    cluster.restart(2);
    let mut client = cluster.connect(1);
    producer.abort(&mut client);
    producer.send(&mut client, "t", 0, "committed");
    producer.commit(&mut client);
    cluster.wait_until_in_sync("t");
    compact_repeatedly(&cluster);
    let markers = |records: Vec<Record>| records.iter().filter(|it| it.control).count();
    assert_eq!(
        markers(committed_records(&cluster)),
        1,
        "the abort marker is removed"
    );

    cluster.stop(2);
    fs::remove_dir_all(&log).unwrap();
    fs::rename(&backup, &log).unwrap();
    // Without further compaction, the aborted record is not hidden by the next one of its key.
    cluster
        .node_mut(2)
        .set_option("log.cleaner.backoff.ms", "600000");
    cluster.restart(2);
    cluster.move_partition("t", &[2, 1, 3]);
    write_key(&cluster, "filler", Some("filler"));
    let records = committed_records(&cluster);
    assert!(records.iter().all(|it| it.value != Some("aborted".into())));
    assert_eq!(value_of(&records, "key"), Some("committed".into()));
}
