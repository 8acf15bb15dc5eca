//! Describes transactions and producers, and aborts transactions.

use std::fmt;

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    InitProducerIdRequest, ListTransactionsRequest, ProducerId, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};

use super::client::{Admin, Key};
use super::outcome::{Outcome, Results, check, first_error, only, outcome, refused};
use super::partitions::{Partition, indexes_by_topic, sorted};
use super::retry::Role;
use super::transport::Transport;
use barnabas_client::names::{string, topic_name};
use barnabas_client::{ClientError, UpToKafka41};
use barnabas_protocol::error::ErrorCode;

/// Selects transactions. The default selects all.
#[derive(Clone, Copy, Debug, Default)]
pub struct TransactionFilter<'a> {
    pub producer_ids: &'a [i64],
    pub longer_than_ms: Option<i64>,
    /// A regular expression for the transactional id.
    pub id_pattern: Option<&'a str>,
}

#[derive(Clone, Debug)]
pub struct ListedTransaction {
    pub id: String,
    pub coordinator: i32,
    pub producer_id: i64,
    pub state: String,
}

#[derive(Clone, Debug)]
pub struct Transaction {
    pub coordinator: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub state: String,
    pub timeout_ms: i32,
    pub start_ms: Option<i64>,
    /// The partitions, sorted.
    pub partitions: Vec<Partition>,
}

/// A producer as one partition knows it.
#[derive(Clone, Copy, Debug)]
pub struct Producer {
    pub id: i64,
    pub epoch: i32,
    /// -1 if the partition has no marker of the producer yet.
    pub coordinator_epoch: i32,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    /// The first offset of its open transaction.
    pub transaction_start: Option<i64>,
}

/// The marker that aborts the transaction of a producer in one partition.
#[derive(Clone, Debug)]
pub struct AbortMarker {
    pub partition: Partition,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
}

impl<T: Transport> Admin<T> {
    /// The transactions of all brokers, sorted by their coordinators and their ids.
    pub async fn list_transactions(
        &mut self,
        filter: TransactionFilter<'_>,
    ) -> Result<Vec<ListedTransaction>, ClientError> {
        let producer_ids = filter.producer_ids.iter().copied().map(ProducerId);
        let request = ListTransactionsRequest::default()
            .with_producer_id_filters(producer_ids.collect())
            .with_duration_filter(filter.longer_than_ms.unwrap_or(-1).max(-1))
            .with_transactional_id_pattern(filter.id_pattern.map(string));
        let mut listed = Vec::new();
        for (coordinator, response) in self.call_all(&request, |it| it.error_code).await? {
            let message = format!(
                "ListTransactions request sent to broker {coordinator} failed with an unexpected \
                 exception"
            );
            check(response.error_code, Some(&message))?;
            let states = response.transaction_states.iter();
            listed.extend(states.map(|it| ListedTransaction {
                id: it.transactional_id.to_string(),
                coordinator,
                producer_id: it.producer_id.0,
                state: it.transaction_state.to_string(),
            }));
        }
        listed.sort_by(|a, b| (a.coordinator, &a.id).cmp(&(b.coordinator, &b.id)));
        Ok(listed)
    }

    pub async fn describe_transaction(&mut self, id: &str) -> Result<Transaction, ClientError> {
        let request =
            DescribeTransactionsRequest::default().with_transactional_ids(vec![string(id).into()]);
        let called = self.call_coordinator(Key::Transaction(id), &request, i16::MAX, |it| {
            first_error(it.transaction_states.iter().map(|it| it.error_code))
        });
        let (coordinator, response) = called.await?;
        let described = only(response.transaction_states)?;
        let reason = match ErrorCode::from_code(described.error_code) {
            Some(ErrorCode::TransactionalIdAuthorizationFailed) => "due to authorization failure",
            Some(ErrorCode::TransactionalIdNotFound) => "because the ID could not be found",
            _ => "due to unexpected error",
        };
        check_coordinator(described.error_code, "DescribeTransactions", id, reason)?;
        let topics = described.topics.iter();
        Ok(Transaction {
            coordinator,
            producer_id: described.producer_id.0,
            producer_epoch: described.producer_epoch,
            state: described.transaction_state.to_string(),
            timeout_ms: described.transaction_timeout_ms,
            start_ms: Some(described.transaction_start_time_ms).filter(|it| *it >= 0),
            partitions: sorted(topics.map(|it| (it.topic.as_str(), &it.partitions[..]))),
        })
    }

    /// Begins a new epoch of a transactional id, which aborts its transaction.
    pub async fn fence_producer(&mut self, id: &str) -> Result<(), ClientError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(string(id).into()))
            .with_transaction_timeout_ms(self.transport.request_timeout_ms());
        let key = Key::Transaction(id);
        let called = self.call_coordinator(key, &request, i16::MAX, |it| it.error_code);
        let code = called.await?.1.error_code;
        let reason = match ErrorCode::from_code(code) {
            Some(ErrorCode::ClusterAuthorizationFailed) => "due to cluster authorization failure",
            Some(ErrorCode::TransactionalIdAuthorizationFailed) => {
                "due to transactional ID authorization failure"
            }
            _ => "due to unexpected error",
        };
        check_coordinator(code, "InitProducerId", id, reason)
    }

    /// The producers of each partition, sorted by id, from its leader or from `replica`.
    pub async fn describe_producers(
        &mut self,
        partitions: &[Partition],
        replica: Option<i32>,
    ) -> Result<Results<Vec<Producer>>, ClientError> {
        if let Some(node_id) = replica.filter(|id| !self.node_ids().contains(id)) {
            return Err(ClientError::UnknownBroker { node_id });
        }
        let request = |partitions: &[Partition]| {
            let topics = indexes_by_topic(partitions).map(|(name, indexes)| {
                TopicRequest::default()
                    .with_name(name)
                    .with_partition_indexes(indexes)
            });
            DescribeProducersRequest::default().with_topics(topics.collect())
        };
        let results = |response| producers(response, replica);
        self.call_leaders(partitions, replica, request, results)
            .await
    }

    pub async fn abort_transaction(&mut self, marker: &AbortMarker) -> Result<(), ClientError> {
        let partitions = std::slice::from_ref(&marker.partition);
        let results =
            |response| Results::from([(marker.partition.clone(), marker.outcome(&response))]);
        let called =
            self.call_leaders(partitions, None, |_| UpToKafka41(marker.request()), results);
        let results = called.await?.into_values();
        results.collect::<Outcome>().map_err(refused)
    }
}

/// Turns the error code of a transaction coordinator into an error with the wording of Java's
/// client. A temporary error that has outlasted the time limit keeps its own message.
fn check_coordinator(code: i16, api: &str, id: &str, reason: &str) -> Result<(), ClientError> {
    let message = format!("{api} request for transactionalId `{id}` failed {reason}");
    let is_final = ErrorCode::check(code).is_err_and(|it| !Role::Coordinator.is_temporary(it));
    check(code, is_final.then_some(&message))
}

fn producers(response: DescribeProducersResponse, replica: Option<i32>) -> Results<Vec<Producer>> {
    let mut results = Results::new();
    for topic in response.topics {
        let name = topic.name.as_str();
        for partition in topic.partitions {
            let index = partition.partition_index;
            let code = partition.error_code;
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
            let producers = partition.active_producers.iter().map(|it| Producer {
                id: it.producer_id.0,
                epoch: it.producer_epoch,
                coordinator_epoch: it.coordinator_epoch,
                last_sequence: it.last_sequence,
                last_timestamp: it.last_timestamp,
                transaction_start: Some(it.current_txn_start_offset).filter(|it| *it >= 0),
            });
            let mut producers: Vec<Producer> = producers.collect();
            producers.sort_by_key(|it| it.id);
            let result = outcome(code, Some(&message)).map(|()| producers);
            results.insert((name.to_owned(), index), result);
        }
    }
    results
}

impl AbortMarker {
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

    fn outcome(&self, response: &WriteTxnMarkersResponse) -> Outcome {
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        let result = topics.flat_map(|topic| &topic.partitions).next();
        let code = result.map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code);
        let reason = match ErrorCode::check(code) {
            Ok(()) => return Ok(()),
            Err(ErrorCode::ClusterAuthorizationFailed) => {
                "due to cluster authorization error".to_owned()
            }
            Err(ErrorCode::InvalidProducerEpoch) => "due an invalid producer epoch".to_owned(),
            Err(ErrorCode::TransactionCoordinatorFenced) => format!(
                "since the provided coordinator epoch {} has been fenced by the active coordinator",
                self.coordinator_epoch
            ),
            Err(other) => format!("due to unexpected error: {}", other.message()),
        };
        let message = format!("WriteTxnMarkers request with {self} failed {reason}");
        outcome(code, Some(&message))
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
