//! Writes that never reach the disk, although later ones do. A log ends at such a hole, and the records
//! behind it are set aside. Apache Kafka does not look for holes.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kafka_protocol::records::{Record, RecordBatchDecoder};
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER};
use protocol_tests::log_dirs::{
    FailingDisk, compacted_up_to, files_below, paths_in, utf8, with_suffix,
};
use protocol_tests::topics::{create_topic, set_option};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, read_committed};
use protocol_tests::wire::{Connection, encode_batch, produce, record};
use protocol_tests::{Broker, skip_unless_barnabas};

const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
const CLEANER_OFFSETS: &str = "cleaner-offset-checkpoint";
/// Two such values fill a segment of 1 MiB.
static VALUE: [u8; 400_000] = [b'v'; 400_000];

/// The offsets of all records that a consumer gets from a leader.
fn readable_offsets(mut client: Connection) -> Vec<i64> {
    let mut offsets: Vec<i64> = Vec::new();
    loop {
        let records = client.fetch("t", offsets.last().map_or(0, |last| last + 1));
        if records.is_empty() {
            return offsets;
        }
        offsets.extend(records.iter().map(|(offset, _)| offset));
    }
}

/// The offsets of the records that a broker has set aside.
fn stray_offsets(broker: &Broker) -> Vec<i64> {
    let mut offsets = Vec::new();
    for dir in with_suffix(paths_in(&broker.log_dir()), "-stray") {
        for segment in files_below(&dir) {
            let mut bytes = Bytes::from(fs::read(segment).unwrap());
            for batch in RecordBatchDecoder::decode_all(&mut bytes).unwrap() {
                offsets.extend(batch.records.iter().map(|it| it.offset));
            }
        }
    }
    offsets
}

/// Removes the files with these endings, as if they had never been synced.
fn remove_files(dir: &Path, endings: &[&str]) {
    for ending in endings {
        for path in with_suffix(paths_in(dir), ending) {
            fs::remove_file(path).unwrap();
        }
    }
}

fn keyed_batch(key: &str) -> Bytes {
    encode_batch(&[Record {
        key: Some(key.to_owned().into()),
        ..record(0, &VALUE)
    }])
}

#[test]
fn a_commit_behind_a_lost_abort_marker_shows_no_aborted_record() {
    skip_unless_barnabas!();
    let mut broker = Broker::start();
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "t", &[("segment.bytes", "1048576")]);
    let dir = broker.log_dir().join("t-0");
    let first_segment = dir.join("00000000000000000000.log");
    let mut producer = TransactionalProducer::init(&mut client, "app", TransactionVersion::V1);
    client.produce("t", -1, &[&VALUE, &VALUE]);
    producer.send(&mut client, "t", 0, "aborted");
    let without_marker = fs::read(&first_segment).unwrap();
    producer.abort(&mut client);
    broker.wait_until("the abort marker", || client.end_offset("t", 0) == 4);
    client.produce("t", -1, &[&VALUE]);
    producer.send(&mut client, "t", 0, "committed");
    producer.commit(&mut client);
    broker.wait_until("the commit marker", || client.end_offset("t", 0) == 7);

    broker.kill();
    fs::write(&first_segment, without_marker).unwrap();
    remove_files(&dir, &["index", ".snapshot"]);
    remove_files(&broker.log_dir(), &[RECOVERY_POINTS]);
    broker.restart();

    let mut client = Connection::open(&broker);
    let values = read_committed(&mut client, "t", 0).values;
    assert!(!values.iter().any(|it| it == "aborted"));
    assert_eq!(values.len(), 2);
    assert_eq!(stray_offsets(&broker), [4, 5, 6]);
    let output = broker.output();
    let line = output.lines().find(|it| it.contains("set records aside"));
    let line = line.expect("the log names the records");
    for part in ["WARN", "t-0", "from=4", "to=7", "-stray"] {
        assert!(line.contains(part), "{line}");
    }
}

#[test]
fn a_formerly_compacted_log_stays_whole_after_a_kill_without_checkpoints() {
    skip_unless_barnabas!();
    let mut broker = Broker::start_with(&[("log.cleaner.backoff.ms", "50")]);
    let mut client = Connection::open(&broker);
    let options = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("segment.bytes", "1048576"),
    ];
    create_topic(&mut client, "t", &options);
    for key in ["a", "b", "b", "c", "d"] {
        assert_eq!(client.try_produce_batch("t", keyed_batch(key)).0, 0);
    }
    broker.wait_until("a compaction", || compacted_up_to(&broker, "t") == 4);
    set_option(&mut client, "t", "cleanup.policy", "delete");

    broker.kill();
    remove_files(&broker.log_dir(), &[RECOVERY_POINTS, CLEANER_OFFSETS]);
    broker.restart();
    assert_eq!(readable_offsets(Connection::open(&broker)), [0, 2, 3, 4]);
}

/// Broker 1 was the last leader of a compacted partition, and has lost the second of four records.
/// It runs again and waits for broker 2, which is eligible and stopped.
fn cluster_after_a_power_loss() -> Cluster {
    let rare_checkpoints = [("log.flush.offset.checkpoint.interval.ms", "600000")];
    let mut cluster = Cluster::start_three_brokers(&[QUICK_FAILOVER, &rare_checkpoints].concat());
    let options = [
        ("min.insync.replicas", "2"),
        ("cleanup.policy", "compact"),
        ("min.compaction.lag.ms", "600000"),
        ("segment.bytes", "1048576"),
    ];
    cluster.create_topic_on("t", &[&[1, 2]], &options);
    for offset in 0..4_i64 {
        let batch = keyed_batch(&offset.to_string());
        assert_eq!(
            cluster.connect(1).try_produce_batch("t", batch),
            (0, offset)
        );
    }
    cluster.stop(2);
    cluster.wait_for_isr("t", &[1]);
    cluster.kill(1);
    let path = cluster
        .node(1)
        .log_dir()
        .join("t-0/00000000000000000000.log");
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, &bytes[..bytes.len() / 2]).unwrap();
    remove_files(&cluster.node(1).log_dir(), &[RECOVERY_POINTS]);
    cluster.restart(1);
    cluster.wait_for_partitions("t", |states| states[0].leader == -1);
    cluster
}

#[test]
fn a_former_leader_fetches_everything_from_its_hole_on() {
    skip_unless_barnabas!();
    let mut cluster = cluster_after_a_power_loss();
    cluster.stop(1);
    cluster.restart(1);
    cluster.restart(2);
    cluster.equal_replicas("t");
    cluster.stop(2);
    assert_eq!(cluster.leader("t", 0), 1);
    assert_eq!(readable_offsets(cluster.connect(1)), [0, 1, 2, 3]);
}

#[test]
fn the_only_remaining_replica_ends_at_its_hole_and_sets_the_rest_aside() {
    skip_unless_barnabas!();
    let mut cluster = cluster_after_a_power_loss();
    fs::remove_dir_all(cluster.node(2).log_dir()).unwrap();
    cluster.restart(2);
    cluster.wait_until_in_sync("t");
    cluster.wait_until("all is committed", || {
        cluster
            .replica(1, "t")
            .is_some_and(|it| it.high_watermark == 1)
    });
    assert_eq!(readable_offsets(cluster.connect(1)), [0]);
    assert_eq!(stray_offsets(cluster.node(1)), [2, 3]);
    cluster.equal_replicas("t");
}

/// Broker 1 leads a compacted partition with records of these keys.
fn cluster_with_keys(keys: [&'static str; 5], lag_ms: &str) -> Cluster {
    let cluster = Cluster::start_three_brokers(&[
        ("log.flush.offset.checkpoint.interval.ms", "600000"),
        ("replica.high.watermark.checkpoint.interval.ms", "600000"),
        ("broker.session.timeout.ms", "5000"),
        ("log.cleaner.backoff.ms", "50"),
    ]);
    let options = [
        ("min.insync.replicas", "2"),
        ("unclean.leader.election.enable", "true"),
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("min.compaction.lag.ms", lag_ms),
        ("segment.bytes", "1048576"),
    ];
    cluster.create_topic_on("t", &[&[1, 2]], &options);
    for key in keys {
        let batch = keyed_batch(key);
        assert_eq!(cluster.connect(1).try_produce_batch("t", batch).0, 0);
    }
    cluster
}

fn cluster_after_a_compaction() -> Cluster {
    let cluster = cluster_with_keys(["a", "b", "b", "c", "d"], "0");
    for id in [1, 2] {
        let checkpoint = cluster.node(id).log_dir().join(CLEANER_OFFSETS);
        cluster.wait_until("the closed segments are compacted", || {
            fs::read_to_string(&checkpoint).is_ok_and(|it| it.contains("t 0 4"))
        });
    }
    cluster
}

fn segment(cluster: &Cluster, id: i32, base: i64) -> PathBuf {
    cluster
        .node(id)
        .log_dir()
        .join(format!("t-0/{base:020}.log"))
}

/// Crashes both replicas, and cuts one segment of a broker in half. Returns what the next leader serves.
fn offsets_after_loss(mut cluster: Cluster, id: i32, base: i64) -> Vec<i64> {
    cluster.freeze(1);
    cluster.kill(2);
    cluster.kill(1);
    cut_in_half(&cluster, id, base);
    offsets_after_restart(&mut cluster)
}

/// Takes the second of two records from a segment of a killed broker.
fn cut_in_half(cluster: &Cluster, id: i32, base: i64) {
    let bytes = fs::read(segment(cluster, id, base)).unwrap();
    fs::write(segment(cluster, id, base), &bytes[..bytes.len() / 2]).unwrap();
    let checkpoint = cluster.node(id).log_dir().join(RECOVERY_POINTS);
    fs::write(checkpoint, format!("0\n1\nt 0 {base}\n")).unwrap();
}

/// Starts both replicas, and returns what the next leader serves.
fn offsets_after_restart(cluster: &mut Cluster) -> Vec<i64> {
    cluster.wait_for_partitions("t", |states| states[0].leader == -1);
    // The election waits only 3 s for a broker that has not registered.
    cluster.start_nodes(&[1, 2]);
    cluster.wait_until_in_sync("t");
    let leader = cluster.leader("t", 0);
    cluster.wait_until("all is committed", || {
        cluster
            .replica(leader, "t")
            .is_some_and(|it| it.high_watermark == it.log_end_offset)
    });
    readable_offsets(cluster.connect(leader))
}

#[test]
fn a_compacted_log_with_a_hole_loses_the_election() {
    skip_unless_barnabas!();
    for id in [1, 2] {
        let cluster = cluster_with_keys(["a", "b", "c", "d", "e"], "600000");
        assert_eq!(offsets_after_loss(cluster, id, 0), [0, 1, 2, 3, 4]);
    }
}

#[test]
fn replicas_with_different_holes_become_equal() {
    skip_unless_barnabas!();
    let mut cluster = cluster_with_keys(["a", "b", "c", "d", "e"], "600000");
    cluster.freeze(1);
    cluster.kill(2);
    cluster.kill(1);
    cut_in_half(&cluster, 1, 0);
    cut_in_half(&cluster, 2, 2);
    assert_eq!(offsets_after_restart(&mut cluster), [0, 1, 2]);
    cluster.equal_replicas("t");
    assert_eq!(stray_offsets(cluster.node(1)), [2, 3, 4]);
    assert_eq!(stray_offsets(cluster.node(2)), [4]);
}

#[test]
fn a_gap_of_compaction_does_not_count_in_an_election() {
    skip_unless_barnabas!();
    for lost in [RECOVERY_POINTS, CLEANER_OFFSETS] {
        let cluster = cluster_after_a_compaction();
        remove_files(&cluster.node(1).log_dir(), &[lost]);
        assert_eq!(offsets_after_loss(cluster, 2, 4), [0, 2, 3, 4], "{lost}");
    }
}

#[test]
fn the_records_that_have_replaced_others_stay_visible_after_a_crash() {
    skip_unless_barnabas!();
    let mut cluster = cluster_after_a_compaction();
    cluster.freeze(1);
    cluster.kill(2);
    cluster.restart(2);
    cluster.wait_for_isr("t", &[2]);
    // With one replica in sync, the high watermark stays that of the checkpoint.
    assert!(cluster.replica(2, "t").unwrap().high_watermark >= 4);
}

#[test]
fn a_gap_of_compaction_costs_no_records_if_the_leader_stays_away() {
    skip_unless_barnabas!();
    let mut cluster = cluster_after_a_compaction();
    let dir = cluster.node(2).log_dir();
    cluster.freeze(1);
    cluster.kill(2);
    for checkpoint in [RECOVERY_POINTS, CLEANER_OFFSETS] {
        fs::write(dir.join(checkpoint), "0\n0\n").unwrap();
    }
    cluster.restart(2);
    cluster.wait_for_isr("t", &[2]);
    assert_eq!(cluster.replica(2, "t").unwrap().log_end_offset, 5);
}

#[test]
fn records_after_a_failed_sync_and_a_restart_survive_a_reboot() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    let mount = broker.directory().join("disk");
    let Some(disk) = FailingDisk::mount(&mount) else {
        return;
    };
    broker.set_option("metadata.log.dir", utf8(&broker.log_dir()));
    broker.set_option("log.dirs", utf8(&mount.join("data")));
    broker.restart();
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "t", &[("flush.messages", "1")]);
    client.produce("t", -1, &[b"before"]);

    disk.fail();
    // The broker may stop before it responds, since it has lost its only log directory.
    if let Ok(response) = client.try_call(9, &produce("t", -1, &[&VALUE])) {
        assert_ne!(response.responses[0].partition_responses[0].error_code, 0);
    }
    let (_, output) = broker.wait_for_exit();
    assert!(output.contains("a sync failed"), "{output}");
    disk.repair();

    broker.launch();
    broker.wait_until("the broker starts or ends", || {
        !broker.is_alive() || broker.process().output().contains("Kafka Server started")
    });
    // For the lost part of the file, a kernel may return zeros, or errors until the next mount.
    if !broker.is_alive() {
        let (_, output) = broker.wait_for_exit();
        assert!(output.contains("Input/output error"), "{output}");
        disk.remount();
        broker.restart();
    }
    let acknowledged = Connection::open(&broker).produce("t", -1, &[b"after"]);
    broker.kill();
    disk.remount();
    broker.restart();
    assert_eq!(
        readable_offsets(Connection::open(&broker)),
        [0, acknowledged]
    );
}
