//! Adds partitions to transactions, or verifies them, at a coordinator on another broker
//! (AddPartitionsToTxnManager).

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName, TransactionalId,
};

use super::leaders::LeaderConnections;
use super::outboxes::{Item, Outboxes};
use super::txn::records::by_topic;
use super::txn::requests::{AddMode, AddPartitions};
use barnabas_base::NodeId;
use barnabas_client::ConnectionPool;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::ErrorCode;

impl Item for AddPartitions {
    type Address = NodeId;
    /// The transactional id.
    type Id = Arc<str>;
    /// A code for each partition. One without a result in the response gets NETWORK_EXCEPTION.
    type Outcome = Vec<ErrorCode>;

    const MESSAGES_IN_FLIGHT_MAX: usize = ConnectionPool::CONNECTIONS_MAX;
    const PREFERS_OWN_MESSAGE: bool = true;

    fn id(&self) -> Arc<str> {
        self.transactional_id.clone()
    }

    fn partition_count(&self) -> usize {
        self.partitions.len()
    }
}

pub(super) fn outboxes(
    coordinators: LeaderConnections,
    tasks: Tasks,
) -> Arc<Outboxes<AddPartitions>> {
    let coordinators = Arc::new(coordinators);
    Outboxes::new(
        tasks,
        Box::new(move |node, requests| Box::pin(add(coordinators.clone(), *node, requests))),
    )
}

async fn add(
    coordinators: Arc<LeaderConnections>,
    node: NodeId,
    requests: Vec<AddPartitions>,
) -> Vec<Vec<ErrorCode>> {
    let transactions = requests.iter().map(transaction).collect();
    let message = AddPartitionsToTxnRequest::default().with_transactions(transactions);
    let response = coordinators.call(node, &message).await.unwrap_or_default();
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        let broker = format_args!("broker {node}");
        let denial = &coordinators.denial;
        denial.log(broker, "transactional writes cannot be verified");
        // The producer's own permissions are not the cause.
        let refuse = |it: &AddPartitions| vec![ErrorCode::InvalidTxnState; it.partitions.len()];
        return requests.iter().map(refuse).collect();
    }
    let codes = codes_in(&response);
    if codes.values().any(|it| *it == ErrorCode::NotCoordinator) {
        coordinators.record_refusal(node);
    }
    let codes_of = |request: &AddPartitions| {
        let id = &*request.transactional_id;
        let keys = request
            .partitions
            .iter()
            .map(|it| (id, &*it.topic, it.partition));
        keys.map(|key| *codes.get(&key).unwrap_or(&ErrorCode::NetworkException))
            .collect()
    };
    requests.iter().map(codes_of).collect()
}

fn transaction(request: &AddPartitions) -> AddPartitionsToTxnTransaction {
    let topics = by_topic(&request.partitions).map(|topic| {
        AddPartitionsToTxnTopic::default()
            .with_name(TopicName(topic.name.to_string().into()))
            .with_partitions(topic.partitions)
    });
    AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(request.transactional_id.to_string().into()))
        .with_producer_id(request.producer.id.0.into())
        .with_producer_epoch(request.producer.epoch)
        .with_verify_only(request.mode == AddMode::VerifyOnly)
        .with_topics(topics.collect())
}

/// The known codes of a response by transactional id, topic and partition.
fn codes_in(response: &AddPartitionsToTxnResponse) -> BTreeMap<(&str, &str, i32), ErrorCode> {
    let mut codes = BTreeMap::new();
    for transaction in &response.results_by_transaction {
        let id = transaction.transactional_id.as_str();
        for topic in &transaction.topic_results {
            for result in &topic.results_by_partition {
                let key = (id, topic.name.as_str(), result.partition_index);
                codes.extend(ErrorCode::from_code(result.partition_error_code).map(|it| (key, it)));
            }
        }
    }
    codes
}
