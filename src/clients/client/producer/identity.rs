//! Producer ids and transactions. An identity is a producer id with its epoch. Transactions use the
//! requests of `transaction.version` 1, which all brokers serve.

use std::collections::BTreeSet;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest, InitProducerIdRequest,
    ProducerId, TransactionalId,
};

use crate::names::{string, topic_name};
use crate::producer::queue::{Identity, is_retriable};
use crate::{Callable, ClientError, Cluster, Target};
use barnabas_protocol::error::ErrorCode;

/// Later versions of Produce, AddPartitionsToTxn and EndTxn belong to version 2 of transactions.
pub(crate) const NEWEST_PRODUCE: i16 = 11;
const NEWEST_ADD_PARTITIONS: i16 = 3;
const NEWEST_END_TXN: i16 = 4;

/// Gets a producer id; `None` if the user may not have one.
pub(crate) async fn new_identity(cluster: &mut Cluster) -> Result<Option<Identity>, ClientError> {
    match init_producer_id(cluster, None, i32::MAX).await {
        // This user may not write to any topic. Continue without an id, since the error of the
        // Produce request is more useful: it names the topic.
        Err(ClientError::Refused {
            code: ErrorCode::ClusterAuthorizationFailed,
            ..
        }) => Ok(None),
        initialized => initialized.map(Some),
    }
}

/// Sends InitProducerId. `id` is the transactional id, and `timeout_ms` the transaction timeout,
/// which has no meaning without one.
async fn init_producer_id(
    cluster: &mut Cluster,
    id: Option<&str>,
    timeout_ms: i32,
) -> Result<Identity, ClientError> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(id.map(|it| TransactionalId(string(it))))
        .with_transaction_timeout_ms(timeout_ms)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let response = call(cluster, id, &request, i16::MAX, |it| it.error_code).await?;
    Ok(Identity {
        id: response.producer_id.0,
        epoch: response.producer_epoch,
    })
}

/// The transactions of one transactional id.
#[derive(Debug)]
pub(crate) struct Transactions {
    id: String,
    pub(crate) identity: Identity,
    /// The partitions of the open transaction.
    partitions: BTreeSet<i32>,
}

impl Transactions {
    pub(crate) async fn init(
        cluster: &mut Cluster,
        id: &str,
        timeout_ms: i32,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            identity: init_producer_id(cluster, Some(id), timeout_ms).await?,
            id: id.to_owned(),
            partitions: BTreeSet::new(),
        })
    }

    pub(crate) async fn add_partitions(
        &mut self,
        cluster: &mut Cluster,
        topic: &str,
        mut partitions: Vec<i32>,
    ) -> Result<(), ClientError> {
        partitions.retain(|it| !self.partitions.contains(it));
        if partitions.is_empty() {
            return Ok(());
        }
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.clone());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(TransactionalId(string(&self.id)))
            .with_v3_and_below_producer_id(ProducerId(self.identity.id))
            .with_v3_and_below_producer_epoch(self.identity.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let first_error = |response: &AddPartitionsToTxnResponse| {
            let results = response
                .results_by_topic_v3_and_below
                .iter()
                .flat_map(|it| &it.results_by_partition);
            let mut codes = results.map(|it| it.partition_error_code);
            codes
                .find(|it| ![0, ErrorCode::OperationNotAttempted.code()].contains(it))
                .unwrap_or(0)
        };
        call(
            cluster,
            Some(&self.id),
            &request,
            NEWEST_ADD_PARTITIONS,
            first_error,
        )
        .await?;
        self.partitions.extend(partitions);
        Ok(())
    }

    /// Commits or aborts the open transaction, if there is one.
    pub(crate) async fn end(
        &mut self,
        cluster: &mut Cluster,
        commits: bool,
    ) -> Result<(), ClientError> {
        if std::mem::take(&mut self.partitions).is_empty() {
            return Ok(());
        }
        let request = EndTxnRequest::default()
            .with_transactional_id(TransactionalId(string(&self.id)))
            .with_producer_id(ProducerId(self.identity.id))
            .with_producer_epoch(self.identity.epoch)
            .with_committed(commits);
        call(cluster, Some(&self.id), &request, NEWEST_END_TXN, |it| {
            it.error_code
        })
        .await
        .map(drop)
    }
}

/// Sends a request to the coordinator of a transactional id, or to any broker, and retries after
/// temporary errors. `newest` limits its version, and `error_code` extracts the error from a
/// response.
async fn call<R: Callable>(
    cluster: &mut Cluster,
    transactional_id: Option<&str>,
    request: &R,
    newest: i16,
    error_code: fn(&R::Response) -> i16,
) -> Result<R::Response, ClientError> {
    // These errors pass by themselves. For example, a broker that has just started must first get a
    // block of producer ids from the controller.
    let temporary = [
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator,
        ErrorCode::ConcurrentTransactions,
    ];
    let refused = |code: ErrorCode| ClientError::Refused {
        code,
        message: code.message().to_owned(),
    };
    let mut retries = cluster.retries();
    loop {
        let target = match transactional_id {
            Some(id) => Target::Broker(
                cluster
                    .transaction_coordinator(id)
                    .await?
                    .map_err(refused)?,
            ),
            None => Target::Any,
        };
        let error = match cluster.call_once(target, request, newest).await {
            Ok(response) => match ErrorCode::check(error_code(&response)) {
                Ok(()) => return Ok(response),
                Err(code) if temporary.contains(&code) || is_retriable(code) => refused(code),
                Err(code) => return Err(refused(code)),
            },
            Err(error) if error.is_unreachable() => {
                cluster.refresh().await?;
                error
            }
            Err(error) => return Err(error),
        };
        if !retries.wait().await {
            return Err(error);
        }
    }
}
