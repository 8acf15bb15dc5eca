//! Ends the writes and transactions that a reset of the records finds open.
//!
//! There is no error code with which every standard producer survives the loss of its transaction.
//! So the transaction is aborted without an epoch bump, and reopened when its producer continues.
//! The producer notices nothing: its earlier records are deleted like all others.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::cluster::Cluster;
use super::pending::{Pending, retry};
use barnabas_api_faults::reset::WRITES;
use barnabas_base::logging::info;
use barnabas_coordinator::txn::records::{Transaction, TxnState};
use barnabas_coordinator::txn::requests::{
    AddMode, AddPartitions, DescribeTransaction, EndTransaction, ProducerEpoch,
};
use barnabas_os::clock;

const LOGGER: &str = "barnabas::dev::open_writes";

/// How long clients get to finish their open writes and transactions, so that the remainder of
/// these does not reach the next test.
const GRACE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(1);
/// The time for a new coordinator to be elected and to load its partition.
const REOPEN_TIME_MAX: Duration = Duration::from_secs(20);

impl Cluster {
    /// Waits briefly for open writes and transactions, and aborts the transactions that stay open.
    pub(super) async fn end_writes(self: &Arc<Self>) -> Result<(), Pending> {
        // The deletion of a fault has released the writes that it delayed.
        self.wait_for_writes().await;
        let first = self.open_transactions().await?;
        let deadline = clock::now() + GRACE;
        let mut open = first.clone();
        while !open.is_disjoint(&first) && clock::now() < deadline {
            clock::sleep(PAUSE).await;
            open = self.open_transactions().await?;
        }
        if open.is_empty() {
            return Ok(());
        }
        // From here on, further requests of these producers wait for the end of the reset.
        for (id, _) in &open {
            self.requests
                .resets
                .interrupt(id.clone(), Box::pin(async {}));
        }
        self.wait_for_writes().await;
        for (id, _) in &open {
            let described = self
                .send_to_transaction(id, DescribeTransaction(id.clone()))
                .await?;
            if let Some(open) = described.filter(|it| it.state == TxnState::Ongoing) {
                self.interrupt(id, open).await?;
            }
        }
        Ok(())
    }

    /// The transactional id and the start time of each open transaction.
    async fn open_transactions(&self) -> Result<BTreeSet<(Arc<str>, i64)>, Pending> {
        let mut listed = Vec::new();
        for node in self.running_brokers() {
            listed.extend(
                node.on_broker(|it| async move { Ok(it.transactions.list().await?) })
                    .await?,
            );
        }
        listed.retain(|it| it.state == TxnState::Ongoing);
        Ok(listed
            .into_iter()
            .map(|it| (it.transactional_id, it.started_ms))
            .collect())
    }

    /// Waits for the writes that are under way. The wait has a limit, because a write may itself be
    /// waiting for the end of the reset.
    async fn wait_for_writes(&self) {
        let journal = &self.requests.journal;
        let deadline = clock::now() + GRACE;
        let last = journal.last_sequence();
        while journal.has_pending(&WRITES, last) && clock::now() < deadline {
            clock::sleep(PAUSE).await;
        }
    }

    /// Aborts an open transaction, and arranges for it to be reopened when its producer continues.
    async fn interrupt(self: &Arc<Self>, id: &Arc<str>, open: Transaction) -> Result<(), Pending> {
        info!(
            transactional_id = &**id,
            "the reset aborts an open transaction"
        );
        let producer = ProducerEpoch {
            id: open.producer_id,
            epoch: open.producer_epoch,
        };
        let add = AddPartitions {
            transactional_id: id.clone(),
            producer,
            partitions: open.partitions().collect(),
            mode: if open.client_version > 0 {
                AddMode::ByLeader
            } else {
                AddMode::ByProducer
            },
        };
        self.requests
            .resets
            .interrupt(id.clone(), Box::pin(reopen(Arc::downgrade(self), add)));
        let abort = EndTransaction {
            transactional_id: id.clone(),
            producer,
            commit: false,
            bumps_epoch: false,
            unused_id: None,
        };
        // A refusal means that the producer has been replaced meanwhile.
        self.send_to_transaction(id, abort).await.map(drop)
    }
}

/// Begins the aborted transaction again, by adding its former partitions.
async fn reopen(cluster: Weak<Cluster>, add: AddPartitions) {
    if let Some(cluster) = cluster.upgrade() {
        // The coordinator refuses this if a new producer has taken over.
        let _ = retry(REOPEN_TIME_MAX, || {
            cluster.send_to_transaction(&add.transactional_id, add.clone())
        })
        .await;
    }
}
