//! Waits for what follows the response to a client: the replication of records with acks=1, and the
//! markers of an ended transaction. Without this, a call right after such a response would miss them.
//!
//! A partition that cannot commit, because nodes are down or frozen, is not waited for. Neither is a
//! coordinator on such a partition, whose responses wait for its commits.

use std::sync::Arc;
use std::time::Duration;

use super::cluster::Cluster;
use super::pending::Pending;
use barnabas_api_common::context::BrokerServices;
use barnabas_base::{FastMap, NodeId, TopicPartition};
use barnabas_coordinator::txn::records::{Transaction, TxnState};
use barnabas_coordinator::txn::requests::{DescribeTransaction, ListTransactions};
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_os::clock;
use barnabas_replica::partition::Partition;

const PAUSE: Duration = Duration::from_millis(1);

/// What becomes of an append with acks=all, unless nodes start, stop or are fenced.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AppendOutcome {
    Committed,
    /// The partition has no leader, or too few replicas in sync.
    Refused,
    /// The ISR has a frozen node.
    Stalled,
}

/// The services of one broker, with the ids of all brokers that are running.
pub(super) struct RunningBroker {
    pub(super) services: Arc<BrokerServices>,
    running: Vec<NodeId>,
}

impl Cluster {
    /// Waits until the records and the ended transactions of this moment are visible to consumers.
    pub(super) async fn settle(&self) -> Result<(), Pending> {
        self.on_each_broker(|broker| async move {
            broker.wait_for_markers().await?;
            broker.wait_for_followers().await;
            Ok(())
        })
        .await
    }

    /// Gives all followers the high watermarks of their leaders, which the next response would bring
    /// only after `replica.fetch.wait.max.ms`.
    pub(super) async fn share_high_watermarks(&self) -> Result<(), Pending> {
        let brokers = self.running_brokers();
        let mut committed = FastMap::default();
        for node in &brokers {
            let led = node.on_broker(|broker| async move {
                let led = broker.replicas.partitions().into_iter().filter_map(|it| {
                    let offset = it.high_watermark();
                    let role = it.check_leader(-1).ok()?;
                    Some((it.key(), (offset, role.leader_epoch)))
                });
                Ok(Vec::from_iter(led))
            });
            committed.extend(led.await?);
        }
        let committed = Arc::new(committed);
        for node in &brokers {
            let committed = committed.clone();
            let copied = node.on_broker(move |broker| async move {
                for partition in broker.replicas.partitions() {
                    if let Some((offset, epoch)) = committed.get(&partition.key()) {
                        partition.copy_high_watermark(*offset, *epoch);
                    }
                }
                Ok(())
            });
            copied.await?;
        }
        Ok(())
    }

    /// Runs `work` on all running brokers, one after the other.
    pub(super) async fn on_each_broker<F>(
        &self,
        work: fn(RunningBroker) -> F,
    ) -> Result<(), Pending>
    where
        F: Future<Output = Result<(), Pending>> + Send + 'static,
    {
        for node in self.running_brokers() {
            let running = self.running_ids();
            let done = node.on_broker(move |services| work(RunningBroker { services, running }));
            done.await?;
        }
        Ok(())
    }
}

impl RunningBroker {
    /// The partitions of an internal topic that this broker leads, that have records and can commit.
    pub(super) fn working_coordinators(&self, topic: &str) -> Vec<i32> {
        let image = self.services.node.metadata.borrow().image.clone();
        let Some(topic) = image.topics.topic_by_name(topic) else {
            return Vec::new();
        };
        let is_working = |it: Arc<Partition>| {
            it.check_leader(-1).is_ok()
                && it.reader().log_end_offset() > 0
                && self.outcome_in(&it.name) == AppendOutcome::Committed
        };
        let local = |index: &i32| self.services.replicas.partition(topic.id, *index);
        let indexes = topic.partitions.keys().copied();
        Vec::from_iter(indexes.filter(|index| local(index).is_some_and(is_working)))
    }

    /// Waits until the transactions that are being committed or aborted have their markers.
    async fn wait_for_markers(&self) -> Result<(), Pending> {
        let is_prepared = |state| matches!(state, TxnState::Prepare { .. });
        let coordinator = &self.services.transactions;
        for index in self.working_coordinators(TRANSACTION_STATE_TOPIC) {
            let listed = coordinator.send_to_partition(index, ListTransactions);
            for listed in listed.await?.into_iter().filter(|it| is_prepared(it.state)) {
                let id = listed.transactional_id;
                let describe = || coordinator.send(&id, DescribeTransaction(id.clone()));
                while let Some(found) = describe().await?
                    && is_prepared(found.state)
                    && found.started_ms == listed.started_ms
                    && self.makes_progress(&found)
                {
                    clock::sleep(PAUSE).await;
                }
            }
        }
        Ok(())
    }

    /// Whether a prepared transaction can be expected to complete. Its description lists the
    /// partitions that still lack their marker, and one stalled marker delays the update of that
    /// list.
    fn makes_progress(&self, prepared: &Transaction) -> bool {
        let outcomes = Vec::from_iter(prepared.partitions().map(|it| self.outcome_in(&it)));
        !outcomes.contains(&AppendOutcome::Stalled)
            && (outcomes.is_empty() || outcomes.contains(&AppendOutcome::Committed))
    }

    /// Waits until the records that this broker's leaders have now are committed or, if they cannot
    /// be committed, copied to all running members of the ISR.
    async fn wait_for_followers(&self) {
        let partitions = self.services.replicas.partitions();
        let ends = Vec::from_iter(partitions.iter().map(|it| it.reader().log_end_offset()));
        for (partition, end) in partitions.iter().zip(ends) {
            while partition.high_watermark() < end
                && partition.check_leader(-1).is_ok()
                && (self.outcome_in(&partition.name) == AppendOutcome::Committed
                    || self.has_follower_below(partition, end))
            {
                clock::sleep(PAUSE).await;
            }
        }
    }

    /// Whether a running member of the ISR, which may become the leader, lacks records below `offset`.
    fn has_follower_below(&self, leader: &Partition, offset: i64) -> bool {
        let state = leader.leader_and_isr();
        let end = leader.reader().log_end_offset();
        let followers = state.isr.iter().filter(|id| self.running.contains(id));
        let mut lags = followers.filter_map(|id| leader.follower_lag(*id));
        lags.any(|lag| end - lag < offset)
    }

    /// Predicts from the metadata what an append with acks=all to this partition would do.
    fn outcome_in(&self, name: &TopicPartition) -> AppendOutcome {
        let image = self.services.node.metadata.borrow().image.clone();
        let partition = image.partition(&name.topic, name.partition);
        let Some(partition) = partition.filter(|it| it.has_leader()) else {
            return AppendOutcome::Refused;
        };
        let min_in_sync = self.services.replicas.min_in_sync(&image, &name.topic);
        if !partition.isr.iter().all(|id| self.running.contains(id)) {
            AppendOutcome::Stalled
        } else if partition.isr.len() < min_in_sync.min(partition.replicas.len()) {
            AppendOutcome::Refused
        } else {
            AppendOutcome::Committed
        }
    }
}
