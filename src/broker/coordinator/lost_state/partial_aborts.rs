//! Keeps a producer with transaction version 1 from continuing a transaction that it has aborted.
//!
//! If a coordinator has lost the addition of a partition, and that partition is offline during the
//! abort, it gets no marker. The producer's next transaction has the same epoch, so it would commit
//! the aborted records there. The abort itself must not wait, because usually nothing is lost and
//! the offline partitions are unrelated.
//!
//! A producer adds a partition before it writes to it. So each partition is checked when it is
//! first added after such an abort. An open transaction there proves the loss, and the producer is
//! fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::txn::records::TxnState;
use crate::txn::requests::{
    AddPartitions, AwaitCompletion, DescribeTransaction, ProducerEpoch, RaiseEpoch,
};
use crate::txn_coordinator::TxnCoordinator;
use barnabas_base::TopicPartition;
use barnabas_protocol::error::ErrorCode;

/// The aborts that may have missed partitions, by transactional id.
#[derive(Default)]
pub(crate) struct PartialAborts(Mutex<BTreeMap<Arc<str>, PartialAbort>>);

/// An abort during which some logs could not be searched, so that it may have missed partitions.
struct PartialAbort {
    producer: ProducerEpoch,
    /// The partitions that are known not to have the aborted transaction open.
    checked: BTreeSet<TopicPartition>,
}

impl PartialAborts {
    pub(super) fn insert(&self, id: Arc<str>, producer: ProducerEpoch) {
        let abort = PartialAbort {
            producer,
            checked: BTreeSet::new(),
        };
        self.0.lock().insert(id, abort);
    }

    /// The partitions of a request that an abort of its producer may have missed.
    fn unchecked(&self, request: &AddPartitions) -> Vec<TopicPartition> {
        let aborts = self.0.lock();
        let abort = aborts.get(&request.transactional_id);
        let Some(abort) = abort.filter(|it| it.producer == request.producer) else {
            return Vec::new();
        };
        let partitions = request.partitions.iter();
        let unchecked = partitions.filter(|it| !abort.checked.contains(it));
        unchecked.cloned().collect()
    }

    fn mark_checked(&self, id: &str, partitions: Vec<TopicPartition>) {
        if let Some(abort) = self.0.lock().get_mut(id) {
            abort.checked.extend(partitions);
        }
    }
}

impl TxnCoordinator {
    /// Fences a producer that adds a partition in which its aborted transaction is still open.
    /// While the leader of such a partition is away, the producer has to retry, as it would for its
    /// records.
    pub(crate) async fn check_partial_abort(
        &self,
        request: &AddPartitions,
    ) -> Result<(), ErrorCode> {
        let id = &request.transactional_id;
        let producer = request.producer;
        let mut unchecked = self.partial_aborts.unchecked(request);
        if unchecked.is_empty() {
            return Ok(());
        }
        self.send(id, AwaitCompletion(id.clone())).await?;
        let stored = self.send(id, DescribeTransaction(id.clone())).await?;
        let Some(stored) = stored.filter(|it| it.producer() == producer) else {
            // The addition itself will be refused.
            return Ok(());
        };
        if matches!(stored.state, TxnState::Prepare { .. }) {
            // A transaction that is open only until its marker arrives proves nothing.
            return Err(ErrorCode::ConcurrentTransactions);
        }
        unchecked.retain(|it| !stored.contains(it));
        let search = self.search_logs(producer.id).await;
        for partition in &unchecked {
            match search.is_open_at_leader(partition, producer.epoch) {
                None => return Err(ErrorCode::ConcurrentTransactions),
                Some(true) => return self.fence(id, producer).await,
                Some(false) => {}
            }
        }
        self.partial_aborts.mark_checked(id, unchecked);
        Ok(())
    }

    /// Raises the epoch of the transactional id, which fences this producer. A partition aborts an
    /// open transaction of an earlier epoch before it accepts records of the new one.
    async fn fence(&self, id: &Arc<str>, producer: ProducerEpoch) -> Result<(), ErrorCode> {
        let request = RaiseEpoch {
            transactional_id: id.clone(),
            logged: ProducerEpoch {
                epoch: producer.epoch.saturating_add(1),
                ..producer
            },
        };
        self.send(id, request).await??;
        Err(ErrorCode::ProducerFenced)
    }
}
