//! A consumer of one partition, which commits its position for a group without members.

use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponsePartitions;
use kafka_protocol::messages::{
    FetchRequest, FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest,
};

use super::client::{Client, VERSION_WITH_NAMES, succeeded, text};
use super::cluster::rack_of;
use super::history::{Acknowledged, RecordId};
use super::node::BROKER_PORT;
use super::topics::TOPIC;
use barnabas_os::{clock, sim};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::Batches;
use barnabas_protocol::records::record::Records;

pub(super) const GROUP: &str = "readers";

/// The last version of OffsetCommit and OffsetFetch that identifies topics by name.
pub(super) const OFFSETS_VERSION: i16 = 9;

/// A former coordinator needs longer than this to catch up and to be elected again.
const REELECTION_MIN: Duration = Duration::from_millis(30);

const FETCH_ERRORS: &[ErrorCode] = &[
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::KafkaStorageError,
];

pub(super) const COORDINATOR_ERRORS: &[ErrorCode] = &[
    ErrorCode::NotCoordinator,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::UnknownTopicOrPartition,
];

#[derive(Clone, Copy)]
pub(super) enum Isolation {
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

/// Reads and commits until the repaired cluster has acknowledged a commit.
pub(super) async fn run(mut client: Client, partition: i32) {
    let world = client.world.clone();
    let mut position = 0;
    client.choose_rack();
    while !world.is_repaired.get() {
        world
            .history
            .borrow_mut()
            .partition(partition)
            .needed_from
            .insert(None, position);
        position = read(&mut client, partition, position).await;
        if sim::one_in(3) {
            world.pause(500).await;
            check_and_commit(&mut client, partition, position).await;
        }
    }
    client
        .retry(async |client| check_and_commit(client, partition, position).await)
        .await;
}

/// Adds the records of one Fetch response to the history; returns the offset after them.
pub(super) async fn read(client: &mut Client, partition: i32, offset: i64) -> i64 {
    client
        .retry(async |client| try_read(client, partition, offset).await)
        .await
}

/// Fetches from the leader, or from the follower that it has named.
pub(super) async fn fetch(
    client: &mut Client,
    partition: i32,
    offset: i64,
    isolation: Isolation,
) -> Option<PartitionData> {
    let leader = client.leader(partition).await?;
    if client.read_replica.is_none() {
        let source = (leader, client.leader_epoch);
        let response = fetch_from(client, source, partition, offset, isolation).await?;
        succeeded(response.error_code, FETCH_ERRORS)?;
        let follower @ 0.. = response.preferred_read_replica.0 else {
            return Some(response);
        };
        assert_eq!(
            rack_of(follower),
            client.rack,
            "a consumer is sent to another rack"
        );
        client.read_replica = Some(follower);
    }
    // Some libraries send no epoch, and some stay with a follower through its errors and restarts.
    let source = (client.read_replica?, sim::pick(&[client.leader_epoch, -1]));
    let response = fetch_from(client, source, partition, offset, isolation).await;
    let errors = [FETCH_ERRORS, &[ErrorCode::OffsetOutOfRange]].concat();
    let response = response.filter(|it| succeeded(it.error_code, &errors).is_some());
    let Some(response) = response.filter(|it| it.preferred_read_replica.0 < 0) else {
        client.read_replica.take_if(|_| sim::one_in(3));
        return None;
    };
    let has_records = response.records.as_ref().is_some_and(|it| !it.is_empty());
    if has_records && source.0 != leader {
        client.world.history.borrow_mut().follower_reads += 1;
    }
    // A deposed leader lacks the records of later epochs, so Java's client does not return to it.
    let batches = Batches::new(response.records.as_deref().unwrap_or_default());
    let epochs = batches.flatten().map(|it| it.header.partition_leader_epoch);
    if let Some(newer) = epochs.max().filter(|it| *it > client.leader_epoch) {
        client.forget_leader();
        client.leader_epoch = newer;
    }
    Some(response)
}

pub(super) async fn fetch_from(
    client: &mut Client,
    (broker, leader_epoch): (i32, i32),
    partition: i32,
    offset: i64,
    isolation: Isolation,
) -> Option<PartitionData> {
    let wanted = FetchPartition::default()
        .with_partition(partition)
        .with_current_leader_epoch(leader_epoch)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic(text(client.topic))
        .with_partitions(vec![wanted]);
    let request = FetchRequest::default()
        .with_isolation_level(isolation as i8)
        .with_min_bytes(1)
        .with_max_wait_ms(500)
        .with_rack_id(text(&client.rack))
        .with_topics(vec![topic]);
    let mut response = client
        .call_port((broker, BROKER_PORT), &request, VERSION_WITH_NAMES)
        .await?;
    Some(response.responses[0].partitions.remove(0))
}

async fn try_read(client: &mut Client, partition: i32, mut offset: i64) -> Option<i64> {
    let response = fetch(client, partition, offset, Isolation::ReadUncommitted).await?;
    let mut history = client.world.history.borrow_mut();
    for batch in Batches::new(response.records.as_deref().unwrap_or_default()) {
        let batch = batch.unwrap();
        batch.check_crc().unwrap();
        assert_eq!(batch.header.base_offset, offset, "offsets have a gap");
        let records = Records::decompress(&batch, u64::MAX).unwrap();
        for (sequence, record) in (batch.header.base_sequence..).zip(records.iter()) {
            let id = RecordId {
                producer: batch.header.producer_id,
                sequence,
            };
            assert_eq!(record.unwrap().value, Some(&id.value()[..]));
            history.partition(partition).saw_record(offset, id);
            offset += 1;
        }
        assert!(
            offset <= response.high_watermark,
            "a consumer got uncommitted records"
        );
    }
    Some(offset)
}

/// Reads the committed offset and commits a new one. As in Kafka, a former coordinator may return an
/// old offset, so the offset is checked only if the same broker acknowledges the commit right away.
async fn check_and_commit(client: &mut Client, partition: i32, offset: i64) -> Option<()> {
    let coordinator = find_coordinator(client).await?;
    let start = clock::now();
    let before = committed_offset(client, coordinator, partition).await?;
    let response = commit(client, coordinator, partition, offset).await;

    let mut history = client.world.history.borrow_mut();
    if response == Some(0) {
        history.saw_acknowledged(Acknowledged::Commit(offset));
    }
    let history = history.partition(partition);
    let Some(code) = response else {
        history.unanswered_commits.insert(offset);
        return None;
    };
    succeeded(code, COORDINATOR_ERRORS)?;
    if clock::now() - start < REELECTION_MIN {
        history.check_committed_offset(before);
    }
    history.acknowledged_commit = Some(offset);
    Some(())
}

/// Returns the error code of a commit.
pub(super) async fn commit(
    client: &mut Client,
    coordinator: i32,
    partition: i32,
    offset: i64,
) -> Option<i16> {
    let committed = OffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text(TOPIC))
        .with_partitions(vec![committed]);
    let request = OffsetCommitRequest::default()
        .with_group_id(text(GROUP))
        .with_topics(vec![topic]);
    let response = client
        .call_port((coordinator, BROKER_PORT), &request, OFFSETS_VERSION)
        .await;
    Some(response?.topics[0].partitions[0].error_code)
}

/// The coordinator of all groups, since their topic has one partition.
pub(super) async fn find_coordinator(client: &mut Client) -> Option<i32> {
    find_coordinator_of(client, CoordinatorKind::Group).await
}

#[derive(Clone, Copy)]
pub(super) enum CoordinatorKind {
    Group = 0,
    Transaction = 1,
}

pub(super) async fn find_coordinator_of(client: &mut Client, kind: CoordinatorKind) -> Option<i32> {
    let request = FindCoordinatorRequest::default()
        .with_key_type(kind as i8)
        .with_coordinator_keys(vec![text(GROUP)]);
    let response = client.call(client.any_broker(), &request).await?;
    succeeded(response.coordinators[0].error_code, COORDINATOR_ERRORS)?;
    Some(response.coordinators[0].node_id.0)
}

pub(super) async fn committed_offset(
    client: &mut Client,
    coordinator: i32,
    partition: i32,
) -> Option<i64> {
    let commit = last_commit(client, coordinator, partition).await?;
    Some(commit.committed_offset)
}

pub(super) async fn last_commit(
    client: &mut Client,
    coordinator: i32,
    partition: i32,
) -> Option<OffsetFetchResponsePartitions> {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(text(TOPIC))
        .with_partition_indexes(vec![partition]);
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(text(GROUP))
        .with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group]);
    let response = client
        .call_port((coordinator, BROKER_PORT), &request, OFFSETS_VERSION)
        .await?;
    succeeded(response.groups[0].error_code, COORDINATOR_ERRORS)?;
    let response = &response.groups[0].topics[0].partitions[0];
    succeeded(response.error_code, COORDINATOR_ERRORS)?;
    Some(response.clone())
}
