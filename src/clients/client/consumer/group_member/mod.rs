//! A member of a consumer group: sends heartbeats, gets its partitions, and commits offsets. Each
//! method makes one attempt; after a temporary error the caller repeats it.
//!
//! Requests are sent with `i16::MAX` as their version limit, which means the newest common version.
//!
//! - `classic`: JoinGroup, SyncGroup and Heartbeat.
//! - `consumer_protocol`: ConsumerGroupHeartbeat (KIP-848).
//! - `offsets`: OffsetFetch and OffsetCommit.

mod classic;
mod consumer_protocol;
mod offsets;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::Cluster;
use crate::consumer::assignors::Assignor;
use crate::consumer::consumer::ConsumerOptions;
use crate::consumer::error::ConsumerError;
use crate::consumer::group_coordinator::GroupCoordinator;
use crate::consumer::records::PartitionKey;
use crate::consumer::subscription::{Subscription, Topics};
use crate::names::string;
use barnabas_os::clock;

/// The interval at which a missing topic is checked for its creation, and a failed heartbeat repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A group and the settings of its member.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    pub group_id: String,
    pub instance_id: Option<String>,
    pub rebalance_timeout_ms: i32,
    pub protocol: GroupProtocol,
}

#[derive(Clone, Debug)]
pub enum GroupProtocol {
    Classic {
        /// In the order of preference.
        assignors: Vec<Assignor>,
        session_timeout_ms: i32,
        heartbeat_interval: Duration,
    },
    Consumer {
        remote_assignor: Option<String>,
    },
}

#[derive(Debug)]
pub struct GroupMember {
    options: GroupOptions,
    subscription: Subscription,
    coordinator: GroupCoordinator,
    id: StrBytes,
    /// The generation or the member epoch; `None` outside the group.
    epoch: Option<i32>,
    must_rebalance: bool,
    /// With the consumer protocol: the partitions that the coordinator has assigned, by topic id.
    target: Vec<(Uuid, Vec<i32>)>,
    /// The part of `target` that the member has taken over, and confirms in its heartbeats.
    owned: Vec<(Uuid, Vec<i32>)>,
    /// The subscribed topics that existed at the last metadata check.
    topics: Topics,
    next_heartbeat: Instant,
    next_metadata_check: Instant,
}

impl GroupMember {
    pub fn new(options: GroupOptions, subscription: Subscription) -> Self {
        Self {
            coordinator: GroupCoordinator::new(options.group_id.clone()),
            options,
            subscription,
            id: StrBytes::default(),
            epoch: None,
            must_rebalance: true,
            target: Vec::new(),
            owned: Vec::new(),
            topics: Topics::new(),
            next_heartbeat: clock::now(),
            next_metadata_check: clock::now(),
        }
    }

    /// Whether the member subscribes to a topic by name, not by a pattern.
    pub(crate) fn names_its_topic(&self) -> bool {
        matches!(self.subscription, Subscription::Topic(_))
    }

    /// The time of the next heartbeat; `None` outside the group.
    pub(crate) fn next_heartbeat(&self) -> Option<Instant> {
        self.epoch.map(|_| self.next_heartbeat)
    }

    /// The time at which the next heartbeat or metadata check is due. `must_rebalance` does both.
    pub(crate) fn next_duty(&self) -> Instant {
        self.next_heartbeat.min(self.next_metadata_check)
    }

    /// Makes the next call of `must_rebalance` request the metadata again.
    pub(crate) fn expire_metadata(&mut self) {
        self.next_metadata_check = clock::now();
    }

    /// Sends a heartbeat if one is due. Temporary errors, such as an unreachable coordinator, are
    /// ignored.
    pub(crate) async fn keep_alive(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        if self.next_heartbeat().is_none_or(|due| clock::now() < due) {
            return Ok(());
        }
        let sent = match self.options.protocol {
            GroupProtocol::Classic { .. } => self.send_classic_heartbeat(cluster).await,
            GroupProtocol::Consumer { .. } => self.send_consumer_heartbeat(cluster).await,
        };
        let Err(error) = sent else { return Ok(()) };
        self.next_heartbeat = clock::now() + RETRY_INTERVAL;
        if error.is_temporary() {
            Ok(())
        } else {
            Err(error)
        }
    }

    /// Keeps the membership alive and watches the topics. Returns whether [`Self::rebalance`] is due.
    pub(crate) async fn must_rebalance(
        &mut self,
        cluster: &mut Cluster,
        options: &ConsumerOptions,
    ) -> Result<bool, ConsumerError> {
        if clock::now() >= self.next_metadata_check {
            let topics = self
                .subscription
                .existing_topics(cluster, options.creates_topics);
            let topics = topics.await?;
            let interval = if topics.is_empty() || self.has_unnamed_topic() {
                RETRY_INTERVAL
            } else {
                options.metadata_max_age.max(RETRY_INTERVAL / 5)
            };
            self.next_metadata_check = clock::now() + interval;
            self.must_rebalance |= topics != self.topics;
            self.topics = topics;
        }
        self.keep_alive(cluster).await?;
        Ok(self.must_rebalance)
    }

    /// Returns the new partitions of this member; `None` if it has to try again. The caller has
    /// committed its offsets, and reads no other partitions from now on.
    pub(crate) async fn rebalance(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<Option<BTreeSet<PartitionKey>>, ConsumerError> {
        match self.options.protocol {
            GroupProtocol::Classic { .. } => self.join_and_sync(cluster).await,
            GroupProtocol::Consumer { .. } => self.reconcile(cluster).await,
        }
    }

    /// Leaves the group, so that its other members take over at once. Static members keep their partitions.
    pub(crate) async fn leave(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        match self.options.protocol {
            _ if self.id.is_empty() => Ok(()),
            GroupProtocol::Classic { .. } => self.leave_classic_group(cluster).await,
            GroupProtocol::Consumer { .. } => self.leave_consumer_group(cluster).await,
        }
    }

    /// Records that the coordinator no longer counts this member.
    fn lose_membership(&mut self) {
        self.epoch = None;
        self.must_rebalance = true;
        self.target = Vec::new();
        self.owned = Vec::new();
    }

    fn group_id(&self) -> GroupId {
        GroupId(string(&self.options.group_id))
    }

    fn instance_id(&self) -> Option<StrBytes> {
        self.options.instance_id.as_deref().map(string)
    }
}
