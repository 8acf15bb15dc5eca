//! Reads the partitions that a group assigns, or fixed ones, and commits what was consumed.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::{Duration, Instant};

use uuid::Uuid;

use crate::consumer::consumer::Consumer;
use crate::consumer::error::ConsumerError;
use crate::consumer::group_member::GroupMember;
use crate::consumer::records::PartitionKey;
use crate::{Cluster, NextOffset};
use barnabas_base::Backoff;
use barnabas_base::logging::warn;
use barnabas_os::clock;

const LOGGER: &str = "barnabas::client::consumer";

const BACKOFF: Backoff = Backoff::doubling(Duration::from_millis(100));
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// A consumer with its cluster and its group.
pub struct Subscriber {
    pub cluster: Cluster,
    pub consumer: Consumer,
    group: Option<Group>,
    /// The time that rebalances have taken so far.
    pub rebalance_time: Duration,
}

/// The membership in a group, and the state of its commits and rebalances.
struct Group {
    member: GroupMember,
    /// `None` if offsets are not committed automatically.
    auto_commit: Option<AutoCommit>,
    /// The offsets that the coordinator was last known to have.
    committed: BTreeMap<PartitionKey, NextOffset>,
    /// The positions before a rebalance with the ids of their topics, until the member has partitions again.
    former: BTreeMap<PartitionKey, (NextOffset, Uuid)>,
    /// A new assignment, until its committed offsets are known.
    assigned: Option<BTreeSet<PartitionKey>>,
    /// The failure of a heartbeat while the application was busy.
    failure: Option<ConsumerError>,
}

/// The interval of automatic commits, and the time of the next one.
#[derive(Clone, Copy)]
struct AutoCommit {
    interval: Duration,
    due: Instant,
}

impl Subscriber {
    /// Reads the partitions that the caller assigns to `consumer`.
    pub fn new(cluster: Cluster, consumer: Consumer) -> Self {
        Self {
            cluster,
            consumer,
            group: None,
            rebalance_time: Duration::ZERO,
        }
    }

    /// Takes the partitions from a group instead. Without `commit_interval`, nothing is committed.
    pub fn join(&mut self, member: GroupMember, commit_interval: Option<Duration>) {
        // Only a topic that the user has named may be created, not one that has matched a pattern.
        self.consumer.options.creates_topics &= member.names_its_topic();
        self.group = Some(Group {
            member,
            auto_commit: commit_interval.map(|interval| AutoCommit {
                interval,
                due: clock::now() + interval,
            }),
            committed: BTreeMap::new(),
            former: BTreeMap::new(),
            assigned: None,
            failure: None,
        });
    }

    /// Waits until the consumer has records or is at its end, however long the cluster is
    /// unreachable.
    pub async fn poll(&mut self) -> Result<(), ConsumerError> {
        let mut backoff = BACKOFF;
        loop {
            match self.step().await {
                Ok(Step::Ready) => return Ok(()),
                Ok(Step::Fetched) => backoff = BACKOFF,
                Ok(Step::Rebalancing) => clock::sleep(backoff.next_delay(BACKOFF_MAX)).await,
                Err(error) if error.is_temporary() => {
                    clock::sleep(backoff.next_delay(BACKOFF_MAX)).await
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Does the work that the group needs, and then fetches once unless records are waiting.
    async fn step(&mut self) -> Result<Step, ConsumerError> {
        let cluster = &mut self.cluster;
        let consumer = &mut self.consumer;
        let mut until = clock::now() + BACKOFF_MAX;
        if let Some(group) = &mut self.group {
            if !group
                .serve(cluster, consumer, &mut self.rebalance_time)
                .await?
            {
                return Ok(Step::Rebalancing);
            }
            let next_commit = group.auto_commit.map_or(until, |it| it.due);
            until = until.min(next_commit).min(group.member.next_duty());
        }
        if !consumer.records().is_empty() || consumer.is_at_end() {
            return Ok(Step::Ready);
        }
        consumer.fetch(cluster, until).await?;
        Ok(Step::Fetched)
    }

    /// Sends heartbeats while the application processes the records of the last poll.
    pub async fn keep_alive(&mut self) -> Infallible {
        if let Some(group) = &mut self.group {
            while let (Some(due), None) = (group.member.next_heartbeat(), &group.failure) {
                clock::sleep_until(due).await;
                group.failure = group.member.keep_alive(&mut self.cluster).await.err();
            }
        }
        std::future::pending().await
    }

    /// Whether the coordinator has confirmed all that was to be committed.
    pub fn is_confirmed(&self) -> bool {
        let group = self.group.as_ref().filter(|it| it.auto_commit.is_some());
        group.is_none_or(|group| {
            self.consumer.consumed_offsets().iter().all(|(key, next)| {
                group
                    .committed
                    .get(key)
                    .is_some_and(|it| it.offset == next.offset)
            })
        })
    }

    /// Commits what was consumed, and leaves the group.
    pub async fn close(&mut self) {
        let Some(group) = &mut self.group else {
            return;
        };
        group
            .commit_with_retries(&mut self.cluster, &self.consumer)
            .await;
        // An error is ignored, since the coordinator removes the member when its session expires.
        let _ = group.member.leave(&mut self.cluster).await;
    }
}

/// The result of one round of `Subscriber::poll`.
enum Step {
    /// The consumer has records, or is at its end.
    Ready,
    /// A fetch has ended or timed out, with or without records.
    Fetched,
    /// The member has to join its group again.
    Rebalancing,
}

impl Group {
    /// Sends a heartbeat, rebalances and commits, each if it is due. Returns false if the rebalance
    /// must be tried again.
    async fn serve(
        &mut self,
        cluster: &mut Cluster,
        consumer: &mut Consumer,
        rebalance_time: &mut Duration,
    ) -> Result<bool, ConsumerError> {
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        if std::mem::take(&mut consumer.have_topics_changed) {
            self.member.expire_metadata();
        }
        if self
            .member
            .must_rebalance(cluster, &consumer.options)
            .await?
        {
            let began = clock::now();
            self.commit_with_retries(cluster, consumer).await;
            let assigned = self.member.rebalance(cluster).await;
            *rebalance_time += clock::now() - began;
            let Some(assigned) = assigned? else {
                return Ok(false);
            };
            for (key, next) in consumer.consumed_offsets() {
                if let Some(topic_id) = consumer.topic_id(&key) {
                    self.former.insert(key, (next, topic_id));
                }
            }
            consumer.retain(&assigned);
            if assigned.is_empty() && consumer.options.stops_at_end {
                warn!("The group has assigned no partition to this member so far");
            }
            self.assigned = Some(assigned).filter(|it| !it.is_empty());
        }
        self.take_over(cluster, consumer).await?;
        if let Some(AutoCommit { interval, .. }) =
            self.auto_commit.filter(|it| clock::now() >= it.due)
        {
            let committed = self.commit(cluster, consumer).await;
            let due = clock::now() + interval.max(COMMIT_INTERVAL_MIN);
            self.auto_commit = Some(AutoCommit { interval, due });
            committed
                .err()
                .filter(|it| !it.is_temporary())
                .inspect(warn_of_failed_commit);
        }
        Ok(true)
    }

    /// Finds the positions in newly assigned partitions.
    async fn take_over(
        &mut self,
        cluster: &mut Cluster,
        consumer: &mut Consumer,
    ) -> Result<(), ConsumerError> {
        let Some(assigned) = &self.assigned else {
            return Ok(());
        };
        let committed = self.member.committed_offsets(cluster, assigned).await?;
        let former = std::mem::take(&mut self.former);
        let current = consumer.consumed_offsets();
        for key in assigned {
            let offset = |offsets: &BTreeMap<_, NextOffset>| offsets.get(key).map(|it| it.offset);
            // A partition that this member has read before continues at the member's own position,
            // even after a lost session. That holds if the committed offset lies between this
            // member's last commit and its position. Any other offset comes from a member that has
            // read further, or from a reset of the offsets, and takes precedence.
            let own = offset(&self.committed)..=former.get(key).map(|it| it.0.offset);
            let kept = former
                .get(key)
                .filter(|_| offset(&committed).is_none_or(|it| own.contains(&Some(it))));
            match kept {
                Some(_) if current.contains_key(key) => {}
                Some(&(next, topic_id)) => consumer.resume(key, next, topic_id),
                None => consumer.assign(key.clone(), committed.get(key).copied()),
            }
        }
        self.committed = committed;
        self.assigned = None;
        Ok(())
    }

    async fn commit(
        &mut self,
        cluster: &mut Cluster,
        consumer: &Consumer,
    ) -> Result<(), ConsumerError> {
        let offsets = consumer.consumed_offsets();
        // Do not commit until `take_over` has run: a position may be behind the offset that another
        // member has committed.
        if self.auto_commit.is_some() && self.assigned.is_none() && !offsets.is_empty() {
            self.member.commit(cluster, &offsets).await?;
            self.committed = offsets;
        }
        Ok(())
    }

    /// Commits, and retries after temporary errors until the API timeout. A final failure is only
    /// logged.
    async fn commit_with_retries(&mut self, cluster: &mut Cluster, consumer: &Consumer) {
        let mut retries = cluster.retries();
        while let Err(error) = self.commit(cluster, consumer).await {
            if !error.is_temporary()
                || !retries.wait().await
                || self.member.keep_alive(cluster).await.is_err()
            {
                if consumer.consumed_offsets() != self.committed {
                    warn_of_failed_commit(&error);
                }
                return;
            }
        }
    }
}

/// The shortest interval of automatic commits. A shorter one would leave no time for fetches.
const COMMIT_INTERVAL_MIN: Duration = Duration::from_millis(10);

fn warn_of_failed_commit(error: &ConsumerError) {
    warn!("Auto-commit of offsets failed, so records may be read again: {error}");
}
