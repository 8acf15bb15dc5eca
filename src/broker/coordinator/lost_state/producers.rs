//! Completes what a coordinator has of a producer with what the logs of all partitions have, before
//! that producer starts or ends a transaction. After a crash without a loss, this changes nothing.

use std::sync::Arc;
use std::time::Duration;

use super::last_loss_of;
use crate::shards;
use crate::txn::records::{Transaction, TxnState};
use crate::txn::requests::{
    AddMode, AddPartitions, DescribeTransaction, EndTransaction, IsUnconfirmed, ProducerEpoch,
    RaiseEpoch,
};
use crate::txn_coordinator::TxnCoordinator;
use barnabas_base::logging::warn;
use barnabas_base::{ProducerId, TopicPartition};
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::newer::txn_markers::{Findings, Inquiry};

const LOGGER: &str = "barnabas::coordinator::lost_state::producers";

/// How long a producer waits for the brokers and partitions that return from the same outage.
const PATIENCE: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// An id that was used this long after a loss is no longer checked. Clocks can be wrong after an outage.
const CHECKED_FOR_MS: i64 = 24 * 60 * 60 * 1000;

impl TxnCoordinator {
    /// Lets InitProducerId give out a higher epoch than any log has. If not all logs can be asked, a
    /// new producer gets a new producer id.
    pub async fn skip_lost_epochs(
        &self,
        id: Arc<str>,
        is_new_producer: bool,
    ) -> Result<(), ErrorCode> {
        let Some((stored, used_after_ms)) = self.doubtful_state(&id).await? else {
            return Ok(());
        };
        let needs_all = is_new_producer && used_after_ms <= 0;
        let found = self.search_logs(stored.producer_id, needs_all).await;
        let is_unknown = needs_all && !found.is_complete;
        let request = RaiseEpoch {
            transactional_id: id.clone(),
            logged: ProducerEpoch {
                id: stored.producer_id,
                epoch: if is_unknown {
                    i16::MAX
                } else {
                    found.highest_epoch
                },
            },
        };
        self.send(&id, request).await?
    }

    /// Whether an election may have lost state of this transactional id.
    pub fn may_have_lost(&self, id: &str) -> bool {
        last_loss_of(&(self.markers().leaders.image)(), id).is_some()
    }

    /// Lets the end of a transaction reach the partitions whose addition to it was lost. While one of
    /// them may be offline, the producer has to retry.
    pub async fn add_lost_partitions(&self, end: EndTransaction) -> Result<(), ErrorCode> {
        let (id, producer) = (end.transactional_id, end.producer);
        // The next epoch aborts what such an abort misses.
        if !end.commit && end.bumps_epoch {
            return Ok(());
        }
        let is_unconfirmed = self.send(&id, IsUnconfirmed(id.clone())).await?;
        if end.commit && !is_unconfirmed {
            return Ok(());
        }
        let doubtful = self.doubtful_state(&id).await?;
        let is_own =
            |it: &Transaction| (it.producer_id, it.producer_epoch) == (producer.id, producer.epoch);
        let Some((stored, used_after_ms)) = doubtful.filter(|it| is_own(&it.0)) else {
            return Ok(());
        };
        let can_succeed = match stored.state {
            TxnState::Ongoing => true,
            TxnState::Empty => !end.commit,
            TxnState::Prepare { commit } | TxnState::Complete { commit } => {
                commit == end.commit && !end.bumps_epoch
            }
        };
        if !can_succeed {
            return Ok(());
        }
        let may_be_interrupted = is_unconfirmed && used_after_ms <= stored.timeout_ms.into();
        let found = self.search_logs(producer.id, may_be_interrupted).await;
        if may_be_interrupted && !found.is_complete {
            warn!(
                transactional_id = &*id,
                "a transaction that may have lost partitions in an unclean election cannot end while any partition is offline"
            );
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let partitions = found
            .open
            .into_iter()
            .filter(|it| it.epoch == producer.epoch)
            .map(|it| TopicPartition::new(it.topic, it.partition));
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

    /// A state that may lack records, and how long after their loss a producer has last used it.
    async fn doubtful_state(&self, id: &Arc<str>) -> Result<Option<(Transaction, i64)>, ErrorCode> {
        let Some(lost_ms) = last_loss_of(&(self.markers().leaders.image)(), id) else {
            return Ok(None);
        };
        let stored = self.send(id, DescribeTransaction(id.clone())).await?;
        Ok(stored.and_then(|it| {
            // Other changes can be the coordinator's own.
            let used_ms = if it.state == TxnState::Empty {
                it.updated_ms
            } else {
                it.started_ms
            };
            Some((it, used_ms.saturating_sub(lost_ms))).filter(|it| it.1 <= CHECKED_FOR_MS)
        }))
    }

    async fn search_logs(&self, producer: ProducerId, waits_for_all: bool) -> Findings {
        let deadline = clock::now() + PATIENCE;
        loop {
            let image = (self.markers().leaders.image)();
            let inquiry = Inquiry {
                producer_id: producer.0,
                transactions: Vec::new(),
            };
            let mut all = Findings {
                is_complete: image.topics.iter().all(|topic| {
                    let mut partitions = topic.partitions.values();
                    partitions.all(|it| it.has_leader() || image.offline_replicas(it).is_empty())
                }),
                ..Findings::default()
            };
            for found in self.inquire(&image, inquiry).await {
                all.is_complete &= found.is_complete;
                all.highest_epoch = all.highest_epoch.max(found.highest_epoch);
                all.open.extend(found.open);
            }
            if all.is_complete || !waits_for_all || clock::now() >= deadline {
                return all;
            }
            clock::sleep(RETRY_DELAY).await;
        }
    }
}
