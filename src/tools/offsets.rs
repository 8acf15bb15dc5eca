//! Requests offsets of partitions from their leaders (ListOffsets).

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, ListOffsetsResponse};

pub(super) use super::leaders::Partition;
use super::leaders::{Results, by_topic, call_leaders};
use barnabas_base::order::CollectTree;
use barnabas_client::Cluster;
pub(super) use barnabas_client::{EARLIEST, LATEST};
use barnabas_command::exception::Exception;
use barnabas_command::session;
use barnabas_protocol::newer::list_offsets as newer;

/// The id that clients send in place of a replica's.
const NO_REPLICA: BrokerId = BrokerId(-1);

/// The offset of each partition for a timestamp, or -1 if no record is that new. Waits while a
/// partition has no leader, or one that is unreachable.
pub(super) async fn list_offsets(
    cluster: &mut Cluster,
    partitions: &[Partition],
    timestamp: i64,
) -> Result<Results<i64>, Exception> {
    let request =
        |partitions: &[Partition]| newer::ListOffsetsRequest(request(partitions, timestamp));
    let results = |response: newer::ListOffsetsResponse| results(response.0);
    call_leaders(cluster, partitions, None, request, results).await
}

fn request(partitions: &[Partition], timestamp: i64) -> ListOffsetsRequest {
    let topics = by_topic(partitions, |(_, index)| {
        ListOffsetsPartition::default()
            .with_partition_index(*index)
            .with_timestamp(timestamp)
    });
    let topics = topics.map(|(name, partitions)| {
        ListOffsetsTopic::default()
            .with_name(name)
            .with_partitions(partitions)
    });
    ListOffsetsRequest::default()
        .with_replica_id(NO_REPLICA)
        .with_topics(topics.collect())
        .with_timeout_ms(session::TIMEOUT_MS)
}

fn results(response: ListOffsetsResponse) -> Results<i64> {
    let results = response.topics.into_iter().flat_map(|topic| {
        let name = topic.name.to_string();
        topic.partitions.into_iter().map(move |partition| {
            let offset = Exception::check(partition.error_code, None).map(|()| partition.offset);
            ((name.clone(), partition.partition_index), offset)
        })
    });
    results.collect_tree()
}
