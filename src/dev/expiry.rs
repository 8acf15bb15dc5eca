//! Advances the clock, and runs at once the checks that the nodes would run periodically.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::sync::oneshot;
use tracing::warn;

use super::cluster::Cluster;
use super::node::DevNode;
use super::pending::{Pending, retry};
use crate::api::context::BrokerServices;
use crate::base::{FastMap, LeaderEpoch, TopicId};
use crate::controller::requests::AgeTokens;
use crate::coordinator::group::requests::ExpireOffsets;
use crate::log::record_ages;
use crate::metadata::names::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};
use crate::os::{clock_jumps, tasks};

/// The time for the steps before a jump, and again for those after it. It outlasts the session of a
/// frozen node.
const TIME_MAX: Duration = Duration::from_secs(25);

/// The high watermarks of leaders, with their epochs.
type HighWatermarks = FastMap<(TopicId, i32), (i64, LeaderEpoch)>;

impl Cluster {
    /// Makes everything that is stored older. After a failure, the clock is unchanged.
    pub(super) async fn advance_clock(&self, by_ms: i64) -> Result<(), Pending> {
        self.wait_until_applied().await;
        retry(TIME_MAX, || self.prepare_jump()).await?;
        if by_ms > 0 {
            self.send_to_controller(AgeTokens { by_ms }).await?;
            clock_jumps::add(by_ms).await;
        }
        // The metadata is read under the lock of the notes, so it has every topic that is in them.
        record_ages::retain_topics(|name| {
            let image = self.image().ok();
            image.is_none_or(|it| it.topics.topic_by_name(name).is_some())
        });
        Ok(())
    }

    /// Runs retention, compaction and all expiry on all running brokers.
    pub(super) async fn expire_all(&self) -> Result<(), Pending> {
        let brokers = self.running_brokers();
        retry(TIME_MAX, || self.expire_on(&brokers)).await?;
        self.wait_until_applied().await;
        Ok(())
    }

    /// The same on a broker that may have missed a jump. After a failure, its periodic checks remain.
    pub(super) async fn catch_up_with_clock(&self, node: Arc<DevNode>) {
        let (id, brokers) = (node.id.0, [node]);
        if clock_jumps::total_ms() > 0
            && let Err(pending) = retry(TIME_MAX, || self.expire_on(&brokers)).await
        {
            let cause = pending.reason;
            warn!(
                node = id,
                cause, "a node has not applied all effects of the advanced clock"
            );
        }
    }

    async fn prepare_jump(&self) -> Result<(), Pending> {
        let (image, running) = (self.image()?, self.running_ids());
        // The successor of a frozen coordinator would miss the jump.
        let topics = [GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC].into_iter();
        let topics = topics.filter_map(|name| image.topics.topic_by_name(name));
        let mut partitions = topics.flat_map(|topic| topic.partitions.values());
        if let Some(it) = partitions.find(|it| it.has_leader() && !running.contains(&it.leader)) {
            let id = it.leader;
            return Err(Pending::new(format_args!(
                "node {id} is a coordinator, but does not run"
            )));
        }
        self.settle().await
    }

    async fn expire_on(&self, brokers: &[Arc<DevNode>]) -> Result<(), Pending> {
        // Retention comes first, because the marker of an abort would keep its segment.
        self.clean_logs(brokers).await?;
        for node in brokers {
            let expired =
                node.on_broker(|it| async move { Ok(it.transactions.expire_now().await?) });
            expired.await?;
        }
        // An open transaction keeps the offsets of its groups, and holds compaction back.
        self.settle().await?;
        for node in brokers {
            let expired = node.on_broker(|it| async move {
                it.groups.send_to_all(&ExpireOffsets).await?;
                Ok(())
            });
            expired.await?;
        }
        self.clean_logs(brokers).await
    }

    async fn clean_logs(&self, brokers: &[Arc<DevNode>]) -> Result<(), Pending> {
        let mut committed = HighWatermarks::default();
        for node in self.running_brokers() {
            let led = node.on_broker(|broker| async move { Ok(high_watermarks(&broker)) });
            committed.extend(led.await?);
        }
        let committed = Arc::new(committed);
        let mut cleaned = Vec::new();
        for node in brokers {
            let committed = committed.clone();
            cleaned.push(node.on_broker(move |broker| clean_logs_of(broker, committed)));
        }
        try_join_all(cleaned).await.map(drop)
    }
}

fn high_watermarks(broker: &BrokerServices) -> HighWatermarks {
    let led = broker.replicas.partitions().into_iter().filter_map(|it| {
        let (committed, role) = (it.high_watermark(), it.check_leader(-1).ok()?);
        Some((it.key(), (committed, role.leader_epoch)))
    });
    led.collect()
}

/// Followers clean their logs too, so that a failover brings no record back.
async fn clean_logs_of(
    broker: Arc<BrokerServices>,
    committed: Arc<HighWatermarks>,
) -> Result<(), Pending> {
    for partition in broker.replicas.partitions() {
        if let Some((offset, epoch)) = committed.get(&partition.key()) {
            partition.copy_high_watermark(*offset, *epoch);
        }
    }
    let (replicas, group) = (broker.replicas.clone(), broker.node.shutdown.clone());
    let (done, result) = oneshot::channel();
    // The node waits for this task before it closes its logs, even if the caller has given up.
    broker.node.shutdown.spawn("clean-logs", async move {
        let cleaned = tasks::spawn_blocking(move || replicas.clean_all_now(&group)).await;
        let _ = done.send(cleaned.is_ok());
    });
    match result.await {
        Ok(true) => Ok(()),
        Ok(false) | Err(_) => Err(Pending::new("the cleaning of logs has ended early")),
    }
}
