//! Sends the markers of transactions to another broker with WriteTxnMarkers.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::WriteTxnMarkersResponse;

use super::leaders::LeaderConnections;
use super::markers::is_final;
use super::outboxes::{Item, Outboxes};
use super::txn::records::by_topic;
use super::txn::requests::Marker;
use barnabas_base::{DirectoryId, NodeId, TopicPartition};
use barnabas_client::ConnectionPool;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};

/// The marker of one transaction for some partitions of one broker.
pub(super) struct RemoteMarker {
    pub(super) marker: Marker,
    pub(super) partitions: Vec<TopicPartition>,
    /// The log directories of these partitions on that broker; `None` for a retry.
    pub(super) dirs: Option<BTreeSet<DirectoryId>>,
}

impl Item for RemoteMarker {
    type Address = NodeId;
    /// The producer id.
    type Id = i64;
    /// The partitions that still need the marker.
    type Outcome = Vec<TopicPartition>;

    const MESSAGES_IN_FLIGHT_MAX: usize = ConnectionPool::CONNECTIONS_MAX;
    const PREFERS_OWN_MESSAGE: bool = true;

    fn id(&self) -> i64 {
        self.marker.producer.id.0
    }

    fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// A response waits for all its markers. So only those for the same disks share a request, and
    /// none that has failed before.
    fn may_join(&self, first: &Self) -> bool {
        self.dirs.is_some() && self.dirs == first.dirs
    }
}

pub(super) fn outboxes(
    leaders: Arc<LeaderConnections>,
    tasks: Tasks,
) -> Arc<Outboxes<RemoteMarker>> {
    Outboxes::new(
        tasks,
        Box::new(move |leader, markers| Box::pin(write(leaders.clone(), *leader, markers))),
    )
}

async fn write(
    leaders: Arc<LeaderConnections>,
    leader: NodeId,
    markers: Vec<RemoteMarker>,
) -> Vec<Vec<TopicPartition>> {
    let request = WriteTxnMarkersRequest {
        markers: markers.iter().map(entry).collect(),
        ..Default::default()
    };
    let response = leaders.call(leader, &request).await.unwrap_or_default();
    let done = finished_partitions(&leaders, leader, &response);
    let remaining = |mut sent: RemoteMarker| {
        let producer = sent.id();
        let is_done = |it: &TopicPartition| done.contains(&(producer, &*it.topic, it.partition));
        sent.partitions.retain(|it| !is_done(it));
        sent.partitions
    };
    markers.into_iter().map(remaining).collect()
}

/// Returns the producer id, the topic and the index of each partition that needs no further
/// attempt, and reports the errors that concern the whole broker.
fn finished_partitions<'a>(
    leaders: &LeaderConnections,
    leader: NodeId,
    response: &'a WriteTxnMarkersResponse,
) -> BTreeSet<(i64, &'a str, i32)> {
    let mut done = BTreeSet::new();
    for marker in &response.markers {
        for topic in &marker.topics {
            for partition in &topic.partitions {
                match ErrorCode::check(partition.error_code) {
                    Err(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition) => {
                        leaders.record_refusal(leader)
                    }
                    Err(ErrorCode::ClusterAuthorizationFailed) => {
                        let broker = format_args!("broker {leader}");
                        leaders.denial.log(broker, "transactions cannot end");
                    }
                    result if is_final(result) => {
                        let name = topic.name.as_str();
                        done.insert((marker.producer_id.0, name, partition.partition_index));
                    }
                    _ => {}
                }
            }
        }
    }
    done
}

fn entry(
    RemoteMarker {
        marker, partitions, ..
    }: &RemoteMarker,
) -> WritableTxnMarker {
    let topics = by_topic(partitions).map(|topic| WritableTxnMarkerTopic {
        name: topic.name,
        partition_indexes: topic.partitions,
    });
    let mut entry = WritableTxnMarker {
        producer_id: marker.producer.id.0,
        producer_epoch: marker.producer.epoch,
        transaction_result: marker.commit,
        coordinator_epoch: marker.coordinator_epoch,
        topics: topics.collect(),
        decided_ms: marker.decided_ms.unwrap_or(-1),
        may_be_repeated: marker.may_be_repeated,
        ..Default::default()
    };
    if marker.has_next_epoch {
        entry.set_has_next_epoch();
    }
    entry
}
