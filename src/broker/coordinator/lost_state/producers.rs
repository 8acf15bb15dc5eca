//! After an unclean election of its partition, a coordinator may lack the latest records about a
//! producer. Before that producer starts or ends a transaction, the logs of all partitions are
//! searched for what is missing.
//!
//! An election proves no loss, so nothing here waits for a partition that is offline, and no step
//! does harm if the coordinator has lost nothing.
//!
//! A transactional id is *unconfirmed* if its coordinator has loaded it from the log, and no
//! producer has been initialized or has decided a transaction with it since.

use std::sync::Arc;

use super::last_loss_of;
use crate::shards;
use crate::txn::records::{Transaction, TxnState};
use crate::txn::requests::{
    AddMode, AddPartitions, DescribeTransaction, EndTransaction, IsUnconfirmed, ProducerEpoch,
    RaiseEpoch,
};
use crate::txn_coordinator::TxnCoordinator;
use barnabas_base::TopicPartition;
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_protocol::error::ErrorCode;

/// The logs are no longer searched for a transactional id that was used this long after the
/// election. The limit only saves work. One search after the election would be enough, and the
/// margin allows for wrong clocks.
const SEARCHED_FOR_MS: i64 = 24 * 60 * 60 * 1000;

/// The state of a transactional id, which may lack its last records.
struct DoubtfulState {
    stored: Transaction,
    /// Whether no producer has been initialized or has decided a transaction since the election.
    predates_election: bool,
}

impl TxnCoordinator {
    /// Lets InitProducerId give out a higher epoch than any log has. If not all logs can be asked,
    /// a new producer gets a new producer id, which no log can have.
    pub async fn skip_lost_epochs(
        &self,
        id: Arc<str>,
        is_new_producer: bool,
    ) -> Result<(), ErrorCode> {
        let Some(state) = self.doubtful_state(&id).await? else {
            return Ok(());
        };
        let producer_id = state.stored.producer_id;
        let search = self.search_logs(producer_id).await;
        let needs_new_id = is_new_producer && state.predates_election && !search.is_complete();
        // The highest epoch marks the producer id as used up, so InitProducerId replaces it.
        let epoch = if needs_new_id {
            i16::MAX
        } else {
            search.highest_epoch()
        };
        let request = RaiseEpoch {
            transactional_id: id.clone(),
            logged: ProducerEpoch {
                id: producer_id,
                epoch,
            },
        };
        self.send(&id, request).await?
    }

    /// Whether an election may have lost state of this transactional id.
    pub fn may_have_lost(&self, id: &str) -> bool {
        last_loss_of(&(self.markers().leaders.image)(), id).is_some()
    }

    /// Lets the end of a transaction reach the partitions whose addition to it was lost, as far as
    /// they are online.
    pub async fn add_lost_partitions(&self, end: EndTransaction) -> Result<(), ErrorCode> {
        let id = end.transactional_id;
        let producer = end.producer;
        // With transaction version 2, an abort that misses a partition does no harm. The next
        // transaction has a higher epoch, and the partition aborts the earlier one before it
        // accepts that.
        if !end.commit && end.bumps_epoch {
            return Ok(());
        }
        let is_unconfirmed = self.send(&id, IsUnconfirmed(id.clone())).await?;
        // A transaction that began under this coordinator cannot have lost any partitions.
        if end.commit && !is_unconfirmed {
            return Ok(());
        }
        let state = self.doubtful_state(&id).await?;
        let Some(state) = state.filter(|it| it.stored.producer() == producer) else {
            return Ok(());
        };
        // Adding partitions starts a transaction if none is open. That must not happen for a
        // request that the coordinator would refuse anyway.
        let can_succeed = match state.stored.state {
            TxnState::Ongoing => true,
            TxnState::Empty => !end.commit,
            TxnState::Prepare { commit } | TxnState::Complete { commit } => {
                commit == end.commit && !end.bumps_epoch
            }
        };
        if !can_succeed {
            return Ok(());
        }
        let search = self.search_logs(producer.id).await;
        if !end.commit && is_unconfirmed && !search.is_complete() {
            self.partial_aborts.insert(id.clone(), producer);
        }
        let partitions = search
            .open_transactions()
            .filter(|it| it.epoch == producer.epoch)
            .map(|it| TopicPartition::new(it.topic.clone(), it.partition));
        let request = AddPartitions {
            transactional_id: id.clone(),
            producer,
            partitions: partitions.collect(),
            mode: AddMode::ByProducer,
        };
        if !request.partitions.is_empty() {
            self.send(&id, request).await??;
        }
        Ok(())
    }

    /// Syncs the state of a transactional id on this broker.
    pub async fn flush_state_of(&self, id: &str) -> Result<(), ErrorCode> {
        let image = (self.markers().leaders.image)();
        if let Some(topic) = image.topics.topic_id(TRANSACTION_STATE_TOPIC)
            && let Some(index) = shards::partition_in(&image, TRANSACTION_STATE_TOPIC, id)
            && let Some(partition) = self.markers().replicas.partition(topic, index)
            && !partition.flush().await
        {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        Ok(())
    }

    /// Returns `None` if the state of this id cannot lack records.
    async fn doubtful_state(&self, id: &Arc<str>) -> Result<Option<DoubtfulState>, ErrorCode> {
        let Some(loss) = last_loss_of(&(self.markers().leaders.image)(), id) else {
            return Ok(None);
        };
        let Some(stored) = self.send(id, DescribeTransaction(id.clone())).await? else {
            return Ok(None);
        };
        let is_unconfirmed = self.send(id, IsUnconfirmed(id.clone())).await?;
        // Find the last time at which the producer itself has acted. `updated_ms` is such a time
        // only in the state `Empty`, because the coordinator also updates it when it aborts or
        // completes a transaction.
        let used_ms = if stored.state == TxnState::Empty {
            stored.updated_ms
        } else {
            stored.started_ms
        };
        let used_after_ms = used_ms.saturating_sub(loss.election.timestamp);
        // If this coordinator was chosen by that election, all state that it has loaded predates
        // the election. A later coordinator has to compare timestamps.
        let predates_election = if loss.is_current_epoch {
            is_unconfirmed
        } else {
            is_unconfirmed && used_after_ms <= 0
        };
        if !predates_election && used_after_ms > SEARCHED_FOR_MS {
            return Ok(None);
        }
        Ok(Some(DoubtfulState {
            stored,
            predates_election,
        }))
    }
}
