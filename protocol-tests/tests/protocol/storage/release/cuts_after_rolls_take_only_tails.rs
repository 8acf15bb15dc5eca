//! All nodes lose power up to 50 ms after a roll, while they sync the closed segment and the new one.
//!
//! Each cut has a new cluster, whose partition has these batches:
//!
//! ```text
//! | aborted record | abort marker, filler, committed record, filler | commit marker
//! | synced         | not synced                                     | the new segment
//! ```
//!
//! If the new segment survived without the end of the closed one, its marker would commit the
//! aborted record.

use std::fs;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::BrokerId;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{paths_in, with_suffix};
use protocol_tests::power::{Disks, FileSystem};
use protocol_tests::transactions::TransactionVersion::{self, V1, V2};
use protocol_tests::transactions::{TransactionalProducer, read_committed, wait_for_state};
use protocol_tests::wait::{LIMIT, pause};
use protocol_tests::wire::{Connection, fetch, list_offsets};
use protocol_tests::{BrokerKind, SeededRandom, skip_unless_barnabas};

const TOPIC: &str = "t";
const STATE_TOPIC: &str = "__transaction_state";
const TRANSACTIONAL_ID: &str = "app";

/// The replica id with which a client reads from any replica.
const DEBUGGING_REPLICA: BrokerId = BrokerId(-2);

/// The sync of a closed segment of this size takes long enough for cuts to interrupt it.
const SEGMENT_BYTES: usize = 8 << 20;
const FILLER_BYTES: usize = 900_000;
const DELAY_MAX: Duration = Duration::from_millis(50);

const OPTIONS: &[(&str, &str)] = &[
    ("transaction.state.log.num.partitions", "1"),
    ("broker.heartbeat.interval.ms", "200"),
    ("controller.quorum.fetch.timeout.ms", "2000"),
];

#[test]
fn on_one_node_with_xfs() {
    cut_repeatedly(FileSystem::Xfs, 1);
}

#[test]
fn on_one_node_with_ext4() {
    cut_repeatedly(FileSystem::Ext4, 1);
}

#[test]
fn on_three_nodes_with_xfs() {
    cut_repeatedly(FileSystem::Xfs, 3);
}

#[test]
fn on_three_nodes_with_ext4() {
    cut_repeatedly(FileSystem::Ext4, 3);
}

fn cut_repeatedly(file_system: FileSystem, node_count: usize) {
    skip_unless_barnabas!();
    let cuts = std::env::var("PROTOCOL_TESTS_CUTS").map_or(30, |it| it.parse().unwrap());
    let mut random = SeededRandom::with_printed_seed("cuts after rolls");
    for number in 1..=cuts {
        let nodes = vec![(BrokerKind::Barnabas, Roles::Both); node_count];
        let mut cluster = Cluster::prepare(&nodes, OPTIONS);
        let Some(disks) = Disks::mount_with(file_system, &cluster, &cluster.ids()) else {
            return;
        };
        cluster.start_all();
        let version = if number % 3 == 0 { V1 } else { V2 };
        let delay = choose_delay(&mut random);
        println!("cut {number}: {delay:.1?} after the roll, with transactions of {version:?}");
        let written = write_and_cut(&mut cluster, &disks, version, delay);
        cluster.start_all();
        let faults = find_faults(&cluster, &written);
        assert!(faults.is_empty(), "after cut {number}: {faults:#?}");
    }
}

/// Half of the delays are in the first quarter of the range, because a fast disk soon has it all.
fn choose_delay(random: &mut SeededRandom) -> Duration {
    let fraction = random.number_below(1_001) as f64 / 1_000.0;
    DELAY_MAX.mul_f64(fraction * fraction)
}

/// Returns the batches of the closed segment.
fn write_and_cut(
    cluster: &mut Cluster,
    disks: &Disks,
    version: TransactionVersion,
    delay: Duration,
) -> Vec<Batch> {
    let ids = cluster.ids();
    cluster.create_topic_on(STATE_TOPIC, &[&ids], &[("cleanup.policy", "compact")]);
    let segment_bytes = SEGMENT_BYTES.to_string();
    cluster.create_topic_on(TOPIC, &[&ids], &[("segment.bytes", &segment_bytes)]);
    let mut client = cluster.connect(1);
    let mut producer = TransactionalProducer::init(&mut client, TRANSACTIONAL_ID, version);

    producer.send(&mut client, TOPIC, 0, "aborted");
    ids.iter().for_each(|id| disks.write_back(*id));
    producer.abort(&mut client);
    wait_for_state(&mut client, TRANSACTIONAL_ID, "CompleteAbort");
    client.produce(TOPIC, -1, &[&vec![b'x'; FILLER_BYTES]]);
    producer.send(&mut client, TOPIC, 0, "committed");
    fill_segment(cluster, &mut client);
    let written = read_replica(cluster, 1);

    disks.cut_power_after(cluster, &ids, |cluster| {
        producer.commit(&mut client);
        wait_for_roll(cluster);
        pause(delay);
    });
    written
}

/// Leaves less room in the first segment than a marker needs, which is 78 bytes.
fn fill_segment(cluster: &Cluster, client: &mut Connection) {
    // A batch is 68 to 72 bytes larger than its only value, so about 30 bytes stay free.
    const RESERVE: usize = 100;
    let segment = cluster
        .node(1)
        .log_dir()
        .join(format!("{TOPIC}-0/{:020}.log", 0));
    loop {
        let size = usize::try_from(fs::metadata(&segment).unwrap().len()).unwrap();
        let room = SEGMENT_BYTES - size;
        if room < RESERVE {
            return;
        }
        let value = vec![b'x'; FILLER_BYTES.min(room - RESERVE)];
        client.produce(TOPIC, -1, &[&value]);
    }
}

/// The usual way to wait polls too seldom for a delay of milliseconds.
fn wait_for_roll(cluster: &Cluster) {
    let directory = cluster.node(1).log_dir().join(format!("{TOPIC}-0"));
    let began = Instant::now();
    while with_suffix(paths_in(&directory), ".log").len() < 2 {
        assert!(began.elapsed() < LIMIT, "the marker begins no segment");
        pause(Duration::from_micros(200));
    }
}

fn find_faults(cluster: &Cluster, written: &[Batch]) -> Vec<String> {
    cluster.wait_until_in_sync(STATE_TOPIC);
    cluster.wait_until_in_sync(TOPIC);
    let mut faults = Vec::new();
    for id in cluster.ids() {
        faults.extend(check_prefix(id, &read_replica(cluster, id), written).err());
    }

    commit_another_transaction(cluster);
    let visible = cluster.wait_for("no transaction is open", || {
        let records = read_committed(&mut cluster.connect(cluster.leader(TOPIC, 0)), TOPIC, 0);
        (!records.is_blocked).then_some(records.values)
    });
    if visible.iter().any(|it| it == "aborted") {
        faults.push("read_committed gets the aborted record".to_owned());
    }

    // The last marker is acknowledged, so every replica in sync has all that will be written.
    cluster.wait_until_in_sync(TOPIC);
    let first = read_replica(cluster, 1);
    for id in cluster.ids().into_iter().skip(1) {
        if read_replica(cluster, id) != first {
            faults.push(format!("the nodes 1 and {id} are in sync, but differ"));
        }
    }
    faults
}

/// Markers may follow the prefix, because the coordinator ends open transactions at any time.
fn check_prefix(id: i32, log: &[Batch], written: &[Batch]) -> Result<(), String> {
    let kept = log.iter().zip(written).take_while(|(a, b)| a == b).count();
    println!("  node {id} has kept {kept} of {} batches", written.len());
    // Each batch has one record, so the offsets of a log without holes count from 0.
    let offsets = Vec::from_iter(log.iter().map(Batch::offset));
    if !offsets.iter().copied().eq((0..).take(log.len())) {
        return Err(format!("the log of node {id} has a hole: {offsets:?}"));
    }
    if kept == 0 {
        return Err(format!("node {id} has lost a record that was synced"));
    }
    if !log[kept..].iter().all(Batch::is_marker) {
        return Err(format!("node {id} has other records from offset {kept} on"));
    }
    Ok(())
}

/// The marker of this transaction would also commit a record whose abort marker is lost.
fn commit_another_transaction(cluster: &Cluster) {
    let mut coordinator = cluster.connect(cluster.leader(STATE_TOPIC, 0));
    let mut leader = cluster.connect(cluster.leader(TOPIC, 0));
    let mut producer = TransactionalProducer::init(&mut coordinator, TRANSACTIONAL_ID, V2);
    producer.send(&mut leader, TOPIC, 0, "later");
    producer.commit(&mut coordinator);
    wait_for_state(&mut coordinator, TRANSACTIONAL_ID, "CompleteCommit");
}

/// The bytes of a record batch.
#[derive(PartialEq, Eq)]
struct Batch(Bytes);

impl Batch {
    /// Takes the first batch from the records of a response.
    fn split_from(records: &mut Bytes) -> Self {
        let length = u32::from_be_bytes(records[8..12].try_into().unwrap());
        Self(records.split_to(12 + length as usize))
    }

    fn offset(&self) -> i64 {
        i64::from_be_bytes(self.0[..8].try_into().unwrap())
    }

    fn is_marker(&self) -> bool {
        const CONTROL_FLAG: u8 = 0x20;
        self.0[22] & CONTROL_FLAG != 0
    }
}

/// Reads all segments of a replica, whether it leads or follows.
fn read_replica(cluster: &Cluster, id: i32) -> Vec<Batch> {
    let mut client = cluster.connect(id);
    let end_request = list_offsets(TOPIC, 0, -1).with_replica_id(DEBUGGING_REPLICA);
    // A fetch ends at the high watermark, which a follower learns later than the records.
    cluster.wait_for("the replica can be read to its end", || {
        let batches = read_to_high_watermark(&mut client)?;
        let end = client.call(7, &end_request).topics[0].partitions[0].offset;
        (next_offset(&batches) == end).then_some(batches)
    })
}

/// Returns nothing after an error.
fn read_to_high_watermark(client: &mut Connection) -> Option<Vec<Batch>> {
    let mut batches = Vec::new();
    loop {
        let request = fetch(TOPIC, next_offset(&batches))
            .with_replica_id(DEBUGGING_REPLICA)
            .with_max_wait_ms(0);
        let mut response = client.call(12, &request);
        let row = response.responses.pop()?.partitions.pop()?;
        if row.error_code != 0 {
            return None;
        }
        let mut records = row.records.unwrap_or_default();
        if records.is_empty() {
            return Some(batches);
        }
        while !records.is_empty() {
            batches.push(Batch::split_from(&mut records));
        }
    }
}

fn next_offset(batches: &[Batch]) -> i64 {
    batches.last().map_or(0, |it| it.offset() + 1)
}
