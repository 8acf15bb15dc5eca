//! The checks of a repaired cluster whose clients have finished.

use std::collections::BTreeMap;
use std::ops::Range;

use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;

use super::admin::{self, NEW_TOPIC_PREFIX};
use super::client::Client;
use super::cluster::{Cluster, REPLICATION_FACTOR, rack_of};
use super::stored::{StoredLog, find_replica_dir, segments, stored_log};
use super::topics::{METADATA_TOPIC, PARTITIONS, TOPIC, USED_PARTITIONS};
use super::world::World;
use super::{committed_reader, consumer, write_history, writer};
use barnabas_base::logging::debug;
use barnabas_metadata::own_topics::is_coordinator_topic;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::records::record::Records;

const LOGGER: &str = "barnabas::sim::checks";

/// The leader and the replicas of each partition, by the name of its directory.
pub(super) type Assignments = BTreeMap<String, Assignment>;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Assignment {
    pub(super) leader: i32,
    replicas: Vec<i32>,
}

/// Checks that the metadata can change, and that the change reaches every node.
pub(super) async fn check_metadata(mut client: Client) {
    let world = client.world.clone();
    admin::change_metadata(&mut client).await;
    let end = world.metadata.borrow().end_offset();
    for id in world.cluster.ids() {
        let has_caught_up = || world.metadata.borrow().applied_offset(id) >= end;
        world
            .until("a node that catches up with the metadata", has_caught_up)
            .await;
    }
    check_metadata_logs(&world.cluster, end);
}

/// Checks the records of the `writer`.
pub(super) async fn check_writes(mut client: Client) {
    let world = client.world.clone();
    let assignments = client.retry(settled_assignments).await;
    for partition in 0..write_history::PARTITIONS {
        let end = writer::check_records(&world, partition).await;
        let name = format!("{}-{partition}", write_history::TOPIC);
        check_replicas(&world.cluster, &name, &assignments[&name].replicas, 0..end);
    }
}

/// Checks the records, the transactions, the offsets and the topics of the full workload.
pub(super) async fn check_full_workload(mut client: Client) {
    let world = client.world.clone();
    client.retry(settled_assignments).await;
    committed_reader::check_atomicity(&world).await;
    let mut ranges = Vec::new();
    for partition in 0..PARTITIONS {
        ranges.push(check_records_and_commits(Client::new(&world), partition).await);
    }
    if world.cluster.has_racks {
        for (partition, offsets) in (0..).zip(&ranges) {
            check_reads_from_follower(&mut client, partition, offsets).await;
        }
    }
    let assignments = client.retry(settled_assignments).await;

    let cluster = &world.cluster;
    let history = world.history.borrow();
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
        check_replicas(cluster, &name, &assignments[&name].replicas, range);
    }
    for (topic, index) in USED_PARTITIONS.iter().filter(|(topic, _)| *topic != TOPIC) {
        let name = format!("{topic}-{index}");
        let Assignment { leader, replicas } = &assignments[&name];
        // Each replica of an internal topic compacts its closed segments at a time of its own.
        let compacting = replicas.iter().filter(|_| is_coordinator_topic(topic));
        let active = compacting.filter_map(|id| segments(cluster.node(*id), &name).pop_last());
        let start = active
            .map(|(base_offset, _)| base_offset)
            .max()
            .unwrap_or(0);
        let (last, _) = stored_log(cluster.node(*leader), &name).pop_last().unwrap();
        check_replicas(cluster, &name, replicas, start..last + 1);
        if is_coordinator_topic(topic) {
            let values = |id: &i32| last_committed_values(&stored_log(cluster.node(*id), &name));
            for replica in replicas {
                assert!(
                    values(replica) == values(leader),
                    "logs differ: the values of {name} on nodes {leader} and {replica}"
                );
            }
        }
    }
}

/// Checks that no replica lacks an offset in the middle of its log, and that the replicas of a
/// partition are equal. They may differ in length, because markers may still be under way.
pub(super) async fn check_logs(client: &mut Client) {
    let assignments = client.retry(settled_assignments).await;
    let cluster = &client.world.cluster;
    for (name, Assignment { replicas, .. }) in &assignments {
        let (topic, _) = name.rsplit_once('-').unwrap();
        let has_dir = |id: &i32| find_replica_dir(cluster.node(*id), name).is_some();
        // Compaction removes records from internal topics, and an empty log may have no directory.
        if is_coordinator_topic(topic) || !replicas.iter().all(has_dir) {
            continue;
        }
        let mut common = 0..i64::MAX;
        for &replica in replicas {
            let offsets = check_no_hole(cluster, name, replica);
            common = common.start.max(offsets.start)..common.end.min(offsets.end);
        }
        check_replicas(cluster, name, replicas, common);
    }
}

/// Checks that the files of a replica have consecutive offsets, and returns them.
fn check_no_hole(cluster: &Cluster, name: &str, replica: i32) -> Range<i64> {
    let node = cluster.node(replica);
    let start = segments(node, name).into_keys().next().unwrap_or(0);
    let mut end = start;
    for offset in stored_log(node, name).into_keys() {
        assert!(
            offset == end,
            "a log has a hole: {name} lacks {end}..{offset} on node {replica}"
        );
        end += 1;
    }
    start..end
}

/// Succeeds if all brokers report the same partitions, with leaders and with all replicas in sync.
pub(super) async fn settled_assignments(client: &mut Client) -> Option<Assignments> {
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
                let topic = topic.name.as_ref()?.as_str();
                let index = partition.partition_index;
                let name = format!("{topic}-{index}");
                let replicas = partition.replica_nodes.len();
                let is_in_sync =
                    partition.isr_nodes.len() == replicas && replicas <= REPLICATION_FACTOR;
                if partition.leader_id.0 < 0 || !is_in_sync {
                    debug!(broker, ?partition, "{name} has not settled");
                    if needs_unclean_election(&client.world, topic, partition) {
                        admin::elect_uncleanly(client, topic, index).await;
                    }
                    return None;
                }
                let replicas = partition.replica_nodes.iter().map(|id| id.0).collect();
                view.insert(
                    name,
                    Assignment {
                        leader: partition.leader_id.0,
                        replicas,
                    },
                );
            }
        }
        views.push(view);
    }
    views.dedup();
    views.pop().filter(|_| views.is_empty())
}

/// Whether Kafka's design leaves a partition offline until an operator asks for an unclean election.
fn needs_unclean_election(
    world: &World,
    topic: &str,
    partition: &MetadataResponsePartition,
) -> bool {
    // A topic that is created while the other brokers are fenced has only one eligible replica.
    let has_lost_disk = |id: &BrokerId| world.cluster.node(id.0).has_lost_disk();
    let has_lost_leader = match topic {
        write_history::TOPIC => world
            .writes
            .borrow()
            .may_lose_records(partition.partition_index),
        _ => {
            topic.starts_with(NEW_TOPIC_PREFIX) && partition.replica_nodes.iter().any(has_lost_disk)
        }
    };
    has_lost_leader && partition.isr_nodes.is_empty()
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

/// Checks that a consumer in the rack of a follower gets all these records from that follower.
async fn check_reads_from_follower(client: &mut Client, partition: i32, offsets: &Range<i64>) {
    let world = client.world.clone();
    let follower_reads = || world.history.borrow().follower_reads;
    let mut position = offsets.start;
    while position < offsets.end {
        // A preferred election can make the follower the leader at any time.
        let assignments = client.retry(settled_assignments).await;
        let Assignment { leader, replicas } = &assignments[&format!("{TOPIC}-{partition}")];
        let mut consumer = Client::new(&world);
        consumer.rack = rack_of(*replicas.iter().find(|id| *id != leader).unwrap());
        let before = follower_reads();
        let next = consumer::read(&mut consumer, partition, position).await;
        if follower_reads() > before {
            position = next;
        }
    }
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
/// A record without a key counts under its value.
pub(super) fn last_committed_values(log: &StoredLog) -> BTreeMap<Vec<u8>, (i64, Option<Vec<u8>>)> {
    let mut values = BTreeMap::new();
    let mut next_marker_commits = BTreeMap::new();
    for bytes in log.values().rev() {
        let batch = Batch::parse(bytes).unwrap();
        let header = &batch.header;
        let records = Records::decompress(&batch, u64::MAX).unwrap();
        let records: Vec<_> = records.iter().map(Result::unwrap).collect();
        for record in records.iter().rev() {
            let key = record.key.or(record.value).unwrap();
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

/// Compares the committed batches that the controllers have not yet replaced with snapshots.
fn check_metadata_logs(cluster: &Cluster, high_watermark: i64) {
    let mut known = StoredLog::new();
    for voter in cluster.controllers() {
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
