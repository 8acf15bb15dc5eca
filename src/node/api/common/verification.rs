//! Before the first write of a transaction to a partition, its leader asks the coordinator whether
//! the transaction includes the partition, or adds it (KIP-890). Otherwise no marker would ever end
//! the records.

use std::sync::Arc;

use crate::context::RequestContext;
use crate::errors::partition_error;
use barnabas_base::ProducerId;
use barnabas_coordinator::txn::requests::{AddMode, AddPartitions, ProducerEpoch};
use barnabas_log::producers::{TransactionVerification, TransactionalWrite};
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::partition::Partition;

/// What the version of a request shows about its producer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ProducerProtocol {
    /// The producer does not support the error TRANSACTION_ABORTABLE.
    Original,
    KnowsAbortableError,
    /// The producer uses transaction version 2, and leaves it to brokers to add partitions.
    AddsImplicitly,
}

/// The transaction to which a request writes.
pub struct WritingTransaction<'a> {
    pub transactional_id: &'a str,
    pub producer: ProducerEpoch,
    pub protocol: ProducerProtocol,
}

impl WritingTransaction<'_> {
    /// Verifies that the transaction includes the partitions, and returns what the append to each
    /// one needs. An open transaction of an earlier producer epoch is aborted first.
    ///
    /// Each partition is given with the base sequence of its batch, and the partitions of a topic
    /// must be adjacent.
    pub async fn verify(
        &self,
        ctx: &RequestContext,
        partitions: &[(Arc<Partition>, i32)],
    ) -> Vec<Result<TransactionVerification, ErrorCode>> {
        let mut results = self.ask_coordinator(ctx, partitions).await;
        let markers = ctx.broker.transactions.markers();
        let mut has_aborted = false;
        for ((partition, _), result) in partitions.iter().zip(&mut results) {
            if result.is_ok_and(|it| it != TransactionVerification::Required(None)) {
                match markers.abort_earlier(partition, self.producer).await {
                    Ok(aborted) => has_aborted |= aborted,
                    Err(_) => *result = Err(ErrorCode::NotLeaderOrFollower),
                }
            }
        }
        if has_aborted {
            // The abort marker has invalidated the verifications above, so they are repeated.
            let repeated = Box::pin(self.ask_coordinator(ctx, partitions)).await;
            return results
                .into_iter()
                .zip(repeated)
                .map(|(first, second)| first.and(second))
                .collect();
        }
        results
    }

    /// Begins a verification on each partition, and sends one request to the coordinator for those
    /// that need one. With transaction version 2, that request adds them to the transaction.
    async fn ask_coordinator(
        &self,
        ctx: &RequestContext,
        partitions: &[(Arc<Partition>, i32)],
    ) -> Vec<Result<TransactionVerification, ErrorCode>> {
        let bumps_epoch = self.protocol == ProducerProtocol::AddsImplicitly;
        if !bumps_epoch
            && !ctx
                .node
                .options
                .current()
                .config
                .transaction_partition_verification_enable
        {
            return vec![Ok(TransactionVerification::NotRequired); partitions.len()];
        }
        let mut results = Vec::with_capacity(partitions.len());
        let mut unverified = Vec::new();
        for (partition, base_sequence) in partitions {
            let write = TransactionalWrite {
                producer_id: self.producer.id.0,
                producer_epoch: self.producer.epoch,
                base_sequence: *base_sequence,
            };
            let guard = partition.begin_verification(write, bumps_epoch).await;
            if matches!(guard, Ok(Some(_))) {
                unverified.push(results.len());
            }
            results.push(
                guard
                    .map(TransactionVerification::Required)
                    .map_err(partition_error),
            );
        }
        if unverified.is_empty() {
            return results;
        }
        let request = AddPartitions {
            transactional_id: self.transactional_id.into(),
            producer: self.producer,
            partitions: unverified
                .iter()
                .map(|at| partitions[*at].0.name.clone())
                .collect(),
            mode: if bumps_epoch {
                AddMode::ByLeader
            } else {
                AddMode::VerifyOnly
            },
        };
        let codes = Box::pin(ctx.broker.transactions.add_partitions_anywhere(&request)).await;
        for (at, code) in unverified.into_iter().zip(codes) {
            if code != ErrorCode::None {
                results[at] = Err(self.code_for_producer(code));
            }
        }
        results
    }

    /// Whether the producer should retry after this error, but does not treat its code as
    /// retriable. The caller then sends another code.
    pub fn needs_retriable_code(&self, code: ErrorCode) -> bool {
        use ErrorCode::{
            ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable,
            NetworkException, NotCoordinator, OperationNotAttempted,
        };
        matches!(
            code,
            CoordinatorLoadInProgress
                | CoordinatorNotAvailable
                | NetworkException
                | NotCoordinator
                | OperationNotAttempted
        ) || (code == ConcurrentTransactions && self.protocol != ProducerProtocol::AddsImplicitly)
    }

    /// Translates an error of the coordinator into the code that the producer gets for its write.
    fn code_for_producer(&self, code: ErrorCode) -> ErrorCode {
        match (code, self.protocol) {
            (ErrorCode::ProducerFenced, _) => ErrorCode::InvalidProducerEpoch,
            (ErrorCode::TransactionAbortable, ProducerProtocol::Original) => {
                ErrorCode::InvalidTxnState
            }
            _ => code,
        }
    }
}

pub fn producer_epoch(id: kafka_protocol::messages::ProducerId, epoch: i16) -> ProducerEpoch {
    let id = ProducerId(id.0);
    ProducerEpoch { id, epoch }
}
