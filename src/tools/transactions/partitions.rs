//! Requests to the replicas of partitions, with the messages of Java's admin client for their
//! errors.

use std::collections::BTreeMap;
use std::fmt;

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};

use crate::leaders::{Partition, Results, by_topic, call_leaders};
use crate::names::topic_name;
use barnabas_base::order::OrderBy;
use barnabas_client::{ClientError, Cluster};
use barnabas_command::exception::Exception;
use barnabas_protocol::error::ErrorCode;

/// The producers of each partition, sorted by id, from its leader or from `replica`.
pub(super) async fn describe_producers(
    cluster: &mut Cluster,
    partitions: &[Partition],
    replica: Option<i32>,
) -> Result<BTreeMap<Partition, Vec<ProducerState>>, Exception> {
    if let Some(node_id) = replica.filter(|id| !cluster.brokers().contains_key(id)) {
        return Err(ClientError::UnknownBroker { node_id }.into());
    }
    let request = |partitions: &[Partition]| {
        let topics = by_topic(partitions, |(_, index)| *index).map(|(name, indexes)| {
            TopicRequest::default()
                .with_name(name)
                .with_partition_indexes(indexes)
        });
        DescribeProducersRequest::default().with_topics(topics.collect())
    };
    let results = |response| producers(response, replica);
    let results = call_leaders(cluster, partitions, replica, request, results).await?;
    let results = results.into_iter();
    results
        .map(|(partition, producers)| Ok((partition, producers?)))
        .collect()
}

fn producers(
    response: DescribeProducersResponse,
    replica: Option<i32>,
) -> Results<Vec<ProducerState>> {
    let mut results = Results::new();
    for topic in response.topics {
        let name = topic.name.as_str();
        for mut partition in topic.partitions {
            let (index, code) = (partition.partition_index, partition.error_code);
            let reason = match (ErrorCode::from_code(code), replica) {
                (Some(ErrorCode::NotLeaderOrFollower), Some(id)) => format!("on brokerId {id}"),
                (Some(ErrorCode::TopicAuthorizationFailed), _) => {
                    format!("due to authorization failure on topic `{name}`")
                }
                _ => "due to unexpected error".to_owned(),
            };
            let message = format!(
                "Failed to describe active producers for partition {name}-{index} {reason}"
            );
            partition.active_producers.order_by_key(|it| it.producer_id);
            let result = Exception::check(code, Some(&message));
            results.insert(
                (name.to_owned(), index),
                result.map(|()| partition.active_producers),
            );
        }
    }
    results
}

/// The marker that aborts the transaction of a producer in one partition.
pub(super) struct AbortMarker {
    pub(super) partition: Partition,
    pub(super) producer_id: i64,
    pub(super) producer_epoch: i16,
    pub(super) coordinator_epoch: i32,
}

impl AbortMarker {
    pub(super) async fn write(&self, cluster: &mut Cluster) -> Result<(), Exception> {
        let partitions = std::slice::from_ref(&self.partition);
        let results = |response| Results::from([(self.partition.clone(), self.result(&response))]);
        let results = call_leaders(cluster, partitions, None, |_| self.request(), results).await?;
        results.into_values().collect()
    }

    fn request(&self) -> WriteTxnMarkersRequest {
        let topic = WritableTxnMarkerTopic::default()
            .with_name(topic_name(&self.partition.0))
            .with_partition_indexes(vec![self.partition.1]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.producer_epoch)
            .with_coordinator_epoch(self.coordinator_epoch)
            .with_transaction_result(false)
            .with_topics(vec![topic]);
        WriteTxnMarkersRequest::default().with_markers(vec![marker])
    }

    fn result(&self, response: &WriteTxnMarkersResponse) -> Result<(), Exception> {
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        let result = topics.flat_map(|topic| &topic.partitions).next();
        let code = result.map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code);
        let reason = match ErrorCode::from_code(code) {
            Some(ErrorCode::ClusterAuthorizationFailed) => {
                "due to cluster authorization error".to_owned()
            }
            Some(ErrorCode::InvalidProducerEpoch) => "due an invalid producer epoch".to_owned(),
            Some(ErrorCode::TransactionCoordinatorFenced) => format!(
                "since the provided coordinator epoch {} has been fenced by the active coordinator",
                self.coordinator_epoch
            ),
            _ => {
                let error = Exception::from_code(code, None);
                format!("due to unexpected error: {}", error.message())
            }
        };
        let message = format!("WriteTxnMarkers request with {self} failed {reason}");
        Exception::check(code, Some(&message))
    }
}

impl fmt::Display for AbortMarker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (topic, index) = &self.partition;
        write!(
            f,
            "AbortTransactionSpec(topicPartition={topic}-{index}, producerId={}, producerEpoch={}, \
             coordinatorEpoch={})",
            self.producer_id, self.producer_epoch, self.coordinator_epoch
        )
    }
}
