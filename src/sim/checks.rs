//! The checks of a repaired cluster whose clients have finished.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::BrokerId;
use tracing::debug;

use super::admin::{self, METADATA_TOPIC, NEW_TOPIC_PREFIX};
use super::client::Client;
use super::cluster::{Cluster, REPLICATION_FACTOR, SimNode};
use super::{PARTITIONS, TOPIC, USED_PARTITIONS, committed_reader, consumer};
use crate::metadata::names::is_internal_topic;
use crate::os::disk::Disk;
use crate::protocol::records::batch::{Batch, Batches};
use crate::protocol::records::control::ControlRecord;
use crate::protocol::records::record::Records;

/// The leader and the replicas of each partition, by the name of its directory.
type Assignments = BTreeMap<String, (i32, Vec<i32>)>;

/// The batch that contains each offset.
type StoredLog = BTreeMap<i64, Vec<u8>>;

pub(super) async fn run(mut client: Client) {
    let world = client.world.clone();
    client.retry(settled_assignments).await;
    committed_reader::check_atomicity(&world).await;
    let mut ranges = Vec::new();
    for partition in 0..PARTITIONS {
        ranges.push(check_records_and_commits(Client::new(&world), partition).await);
    }
    let committed = client.retry(admin::describe_quorum).await;
    let assignments = client.retry(settled_assignments).await;

    let (cluster, history) = (&world.cluster, world.history.borrow());
    let exists = |topic: &String| assignments.contains_key(&format!("{topic}-0"));
    assert!(
        history.created_topics.iter().all(exists),
        "a created topic is missing"
    );
    assert!(
        !history.deleted_topics.iter().any(exists),
        "a deleted topic exists"
    );

    for (partition, range) in ranges.into_iter().enumerate() {
        let name = format!("{TOPIC}-{partition}");
        check_replicas(cluster, &name, &assignments[&name].1, range);
    }
    for (topic, index) in USED_PARTITIONS.iter().filter(|(topic, _)| *topic != TOPIC) {
        let name = format!("{topic}-{index}");
        let (leader, replicas) = &assignments[&name];
        // Each replica of an internal topic compacts its closed segments at a time of its own.
        let compacting = replicas.iter().filter(|_| is_internal_topic(topic));
        let active = compacting.filter_map(|id| segments(cluster.node(*id), &name).pop_last());
        let start = active
            .map(|(base_offset, _)| base_offset)
            .max()
            .unwrap_or(0);
        let (last, _) = stored_log(cluster.node(*leader), &name).pop_last().unwrap();
        check_replicas(cluster, &name, replicas, start..last + 1);
        if is_internal_topic(topic) {
            let values = |id: &i32| last_committed_values(&stored_log(cluster.node(*id), &name));
            for replica in replicas {
                assert!(
                    values(replica) == values(leader),
                    "logs differ: the values of {name} on nodes {leader} and {replica}"
                );
            }
        }
    }
    check_metadata_logs(cluster, committed);
}

/// Succeeds if all brokers report the same partitions, with leaders and with all replicas in sync.
async fn settled_assignments(client: &mut Client) -> Option<Assignments> {
    let brokers = client.world.cluster.brokers();
    let mut views = Vec::new();
    for &broker in &brokers {
        let metadata = client.metadata(broker).await?;
        if metadata.brokers.len() != brokers.len() {
            debug!(broker, listed = ?metadata.brokers, "a broker is missing");
            return None;
        }
        let mut view = Assignments::new();
        for topic in &metadata.topics {
            for partition in &topic.partitions {
                let name = format!("{}-{}", topic.name.as_ref()?.0, partition.partition_index);
                let sizes = [partition.replica_nodes.len(), partition.isr_nodes.len()];
                let is_healthy = partition.leader_id.0 >= 0 && sizes == [REPLICATION_FACTOR; 2];
                // A topic that is created while the other brokers are fenced has one eligible replica. If that
                // loses its disk, only an unclean election helps.
                let has_lost_disk =
                    |id: &BrokerId| client.world.cluster.node(id.0).has_lost_disk.get();
                let is_lost = name.starts_with(NEW_TOPIC_PREFIX)
                    && partition.isr_nodes.is_empty()
                    && partition.offline_replicas.iter().any(has_lost_disk);
                if !is_healthy && !is_lost {
                    debug!(broker, ?partition, "{name} has not settled");
                    return None;
                }
                let replicas = partition.replica_nodes.iter().map(|id| id.0).collect();
                view.insert(name, (partition.leader_id.0, replicas));
            }
        }
        views.push(view);
    }
    views.dedup();
    views.pop().filter(|_| views.is_empty())
}

/// Reads a whole partition and its committed offset again; returns the offsets of its records.
async fn check_records_and_commits(mut client: Client, partition: i32) -> Range<i64> {
    let start = client
        .world
        .history
        .borrow_mut()
        .partition(partition)
        .start_offset;
    let mut end = start;
    loop {
        match consumer::read(&mut client, partition, end).await {
            next if next == end => break,
            next => end = next,
        }
    }
    let committed_offset = async |client: &mut Client| {
        let coordinator = consumer::find_coordinator(client).await?;
        consumer::committed_offset(client, coordinator, partition).await
    };
    let committed = client.retry(committed_offset).await;
    let mut history = client.world.history.borrow_mut();
    history.partition(partition).check_complete(end);
    history
        .partition(partition)
        .check_committed_offset(committed);
    start..end
}

/// Checks that the files of all replicas have the same bytes for all of these offsets.
fn check_replicas(cluster: &Cluster, name: &str, replicas: &[i32], offsets: Range<i64>) {
    let first = stored_log(cluster.node(replicas[0]), name);
    for &replica in &replicas[1..] {
        let log = stored_log(cluster.node(replica), name);
        for offset in offsets.clone() {
            assert!(
                log.contains_key(&offset) && log.get(&offset) == first.get(&offset),
                "logs differ: {name} at offset {offset} on nodes {} and {replica}",
                replicas[0]
            );
        }
    }
}

/// What compaction must keep of a log: the offset and the value of each key's last committed record.
fn last_committed_values(log: &StoredLog) -> BTreeMap<Vec<u8>, (i64, Option<Vec<u8>>)> {
    let (mut values, mut next_marker_commits) = (BTreeMap::new(), BTreeMap::new());
    for bytes in log.values().rev() {
        let batch = Batch::parse(bytes).unwrap();
        let (header, records) = (
            &batch.header,
            Records::decompress(&batch, u64::MAX).unwrap(),
        );
        let records: Vec<_> = records.iter().map(Result::unwrap).collect();
        for record in records.iter().rev() {
            let key = record.key.unwrap();
            if header.is_control() {
                let marker = ControlRecord::read(key, record.value.unwrap()).unwrap();
                let commits = matches!(
                    marker,
                    ControlRecord::EndTransaction {
                        committed: true,
                        ..
                    }
                );
                next_marker_commits.insert(header.producer_id, commits);
            } else if !header.is_transactional()
                || next_marker_commits.get(&header.producer_id) == Some(&true)
            {
                let offset = header.base_offset + i64::from(record.offset_delta);
                values
                    .entry(key.to_vec())
                    .or_insert_with(|| (offset, record.value.map(<[u8]>::to_vec)));
            }
        }
    }
    values
}

/// Compares the committed batches that the voters have not yet replaced with snapshots.
fn check_metadata_logs(cluster: &Cluster, high_watermark: i64) {
    let mut known = StoredLog::new();
    for voter in cluster.voters() {
        let log = stored_log(cluster.node(voter), &format!("{METADATA_TOPIC}-0"));
        for (offset, batch) in log.range(..high_watermark) {
            let other = known.entry(*offset).or_insert_with(|| batch.clone());
            assert!(
                other == batch,
                "logs differ: the metadata at offset {offset} on node {voter}"
            );
        }
    }
}

/// The files of a replica's segments by their base offsets.
fn segments(node: &SimNode, name: &str) -> BTreeMap<i64, PathBuf> {
    let dirs = node.config.data_dirs();
    let mut dirs = dirs.iter().map(|dir| Path::new(dir).join(name));
    let dir = dirs.find(|dir| dir.exists());
    let dir = dir.unwrap_or_else(|| panic!("node {} lacks {name}", node.id()));
    let segment = |file: &str| Some((file.strip_suffix(".log")?.parse().ok()?, dir.join(file)));
    let files = Disk.list(&dir).unwrap();
    files
        .iter()
        .filter_map(|file| segment(&file.name))
        .collect()
}

fn stored_log(node: &SimNode, name: &str) -> StoredLog {
    let mut log = StoredLog::new();
    for path in segments(node, name).values() {
        for batch in Batches::new(&Disk.read(path).unwrap()) {
            let batch = batch.unwrap();
            let offsets = batch.header.base_offset..batch.header.next_offset();
            log.extend(offsets.map(|offset| (offset, batch.bytes().to_vec())));
        }
    }
    log
}
