//! Advances the clock, and runs at once the checks that the nodes would run periodically.
//!
//! A jump is one advance of the clock by a test. This file records it in `os/clock_jumps.rs`, and
//! runs the periodic checks of every node. The real clock and the stored timestamps do not change,
//! so no heartbeat is late. Instead, a check adds to the age of each stored item the jumps that
//! came after it was written. It finds these by the item's timestamp if a node has set that, and by
//! epoch and offset for the record of a client (`log/record_ages.rs`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::sync::oneshot;

use super::cluster::Cluster;
use super::pending::{Pending, retry};
use super::settle::RunningBroker;
use barnabas_api_common::context::BrokerServices;
use barnabas_base::logging::warn;
use barnabas_controller::requests::AgeTokens;
use barnabas_coordinator::group::requests::ExpireOffsets;
use barnabas_coordinator::txn::requests::{AbortTimedOut, RemoveExpiredIds};
use barnabas_log::record_ages;
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};
use barnabas_metadata::own_topics::is_coordinator_topic;
use barnabas_os::{clock_jumps, tasks};

const LOGGER: &str = "barnabas::dev::expiry";

/// The time limit for the steps before a jump, and again for those after it. It is longer than the
/// broker session of a frozen node.
const TIME_MAX: Duration = Duration::from_secs(25);

impl Cluster {
    /// Makes everything that is stored older. After a failure, the clock is unchanged.
    pub(super) async fn advance_clock(&self, by_ms: i64) -> Result<(), Pending> {
        retry(TIME_MAX, || self.prepare_jump()).await?;
        if by_ms > 0 {
            clock_jumps::add(by_ms).await;
        }
        // Forget the record ages of deleted topics. The metadata is read under the lock of the
        // record ages, so it is recent enough to have every topic that they list.
        record_ages::retain_topics(|name| {
            let image = self.image().ok();
            image.is_none_or(|it| it.topics.topic_by_name(name).is_some())
        });
        Ok(())
    }

    /// Runs retention, compaction and all expiry on all running nodes.
    pub(super) async fn expire_all(&self) -> Result<(), Pending> {
        retry(TIME_MAX, || self.try_to_expire_all()).await
    }

    /// Runs after a change of nodes or leaders. It waits until the new leaders serve all committed
    /// records, and repeats the expiry that a node has missed while it was down or behind. A
    /// failure is only logged, since the periodic checks do the same work later.
    pub(super) async fn catch_up(&self) {
        let attempt = || async {
            self.settle().await?;
            match clock_jumps::total_ms() {
                0 => Ok(()),
                _ => self.try_to_expire_all().await,
            }
        };
        if let Err(pending) = retry(TIME_MAX, attempt).await {
            let cause = pending.reason;
            warn!(cause, "a call returns before all its effects are visible");
        }
    }

    /// Fails while a partition still depends on a node that does not run, so that the caller
    /// retries until that node is fenced. Otherwise the next leader would miss the jump.
    async fn prepare_jump(&self) -> Result<(), Pending> {
        if !self.controller()?.is_running() {
            // The only node has no successor.
            return Ok(());
        }
        let image = self.image()?;
        let running = self.running_ids();
        for topic in image.topics.iter() {
            for partition in topic.partitions.values().filter(|it| it.has_leader()) {
                // A coordinator must commit what it expires, so it also needs its followers.
                let followers = partition.isr.iter();
                let followers = followers.filter(|_| is_coordinator_topic(&topic.name));
                let mut needed = followers.chain([&partition.leader]);
                if let Some(id) = needed.find(|id| !running.contains(id)) {
                    return Err(Pending::new(format_args!(
                        "node {id} does not run, but {} still depends on it",
                        topic.name
                    )));
                }
            }
        }
        self.wait_until_applied().await;
        self.settle().await
    }

    async fn try_to_expire_all(&self) -> Result<(), Pending> {
        self.age_tokens().await?;
        // Retention comes first, because the marker of an abort would keep its segment.
        self.clean_logs().await?;
        self.on_each_broker(expire_transactions).await?;
        // An open transaction keeps the offsets of its groups, and holds compaction back.
        self.settle().await?;
        self.on_each_broker(expire_offsets).await?;
        self.clean_logs().await?;
        self.wait_until_applied().await;
        Ok(())
    }

    /// Makes the controller age the delegation tokens by the jumps that it has not applied yet.
    async fn age_tokens(&self) -> Result<(), Pending> {
        let total_ms = clock_jumps::total_ms();
        let by_ms = total_ms - self.tokens_aged_ms.load(Ordering::Relaxed);
        if by_ms > 0 && self.controller()?.is_running() {
            self.send_to_controller(AgeTokens { by_ms }).await?;
            self.tokens_aged_ms.store(total_ms, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Runs retention and compaction on all running brokers. Followers are included, so that a
    /// failover brings no record back.
    async fn clean_logs(&self) -> Result<(), Pending> {
        self.share_high_watermarks().await?;
        let brokers = self.running_brokers();
        let cleaned = brokers.iter().map(|node| node.on_broker(clean_logs_of));
        try_join_all(cleaned).await.map(drop)
    }
}

/// Begins to abort the transactions that have timed out, and removes expired transactional ids.
async fn expire_transactions(broker: RunningBroker) -> Result<(), Pending> {
    let coordinator = &broker.services.transactions;
    for index in broker.working_coordinators(TRANSACTION_STATE_TOPIC) {
        coordinator.send_to_partition(index, AbortTimedOut).await?;
        coordinator
            .send_to_partition(index, RemoveExpiredIds)
            .await?;
    }
    Ok(())
}

async fn expire_offsets(broker: RunningBroker) -> Result<(), Pending> {
    let coordinator = &broker.services.groups;
    for index in broker.working_coordinators(GROUP_METADATA_TOPIC) {
        coordinator.send_to_partition(index, ExpireOffsets).await?;
    }
    Ok(())
}

async fn clean_logs_of(broker: Arc<BrokerServices>) -> Result<(), Pending> {
    let replicas = broker.replicas.clone();
    let group = broker.node.shutdown.clone();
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
