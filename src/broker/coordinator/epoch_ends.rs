//! Asks the leaders of partitions where the epochs of their logs end (OffsetForLeaderEpoch).
//!
//! The lookup never waits for an election. A partition without a leader is left out of the result
//! at once, and one whose leader does not respond is left out after a second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{BrokerId, OffsetForLeaderEpochRequest};
use parking_lot::Mutex;

use super::leaders::{ImageSource, LeaderConnections};
use barnabas_base::{LeaderEpoch, NodeId, TopicId};
use barnabas_client::names::topic_name;
use barnabas_client::{ConnectionPool, NodeConnector};
use barnabas_metadata::image::MetadataImage;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::manager::ReplicaManager;

/// How long a lookup waits for leaders, including its retries.
const TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// A leader epoch of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogEpoch {
    pub(super) topic: TopicId,
    pub(super) index: i32,
    pub(super) epoch: LeaderEpoch,
}

/// Looks up the end offsets of leader epochs, on this broker or on others.
pub(super) struct EpochEnds {
    node: NodeId,
    replicas: Arc<ReplicaManager>,
    leaders: LeaderConnections,
    /// What other brokers have reported about past epochs.
    cache: Mutex<BTreeMap<LogEpoch, CachedEnd>>,
}

/// The end of a past epoch, which cannot change while its partition stays in `current_epoch`.
struct CachedEnd {
    current_epoch: LeaderEpoch,
    offset: i64,
}

#[derive(Clone, Copy)]
enum Reply {
    /// The end offset of the epoch; negative if the leader cannot determine it.
    End(i64),
    /// The leader and this broker disagree on the leadership, because one of them has not applied
    /// the last election yet. A retry will help soon.
    NotReady,
}

impl EpochEnds {
    pub(super) fn new(
        node: NodeId,
        replicas: Arc<ReplicaManager>,
        connector: NodeConnector,
        image: ImageSource,
    ) -> Self {
        let pool = ConnectionPool::new(connector, format!("broker-{node}-lost-tails"));
        Self {
            node,
            replicas,
            leaders: LeaderConnections::new(pool, image, TIMEOUT),
            cache: Mutex::default(),
        }
    }

    /// Returns the end offset of each epoch. Epochs whose leader does not report it in time are
    /// missing from the result.
    pub(super) async fn find(&self, mut wanted: Vec<LogEpoch>) -> BTreeMap<LogEpoch, i64> {
        let deadline = clock::now() + TIMEOUT;
        let mut ends = BTreeMap::new();
        while !wanted.is_empty() {
            let time_left = deadline.saturating_duration_since(clock::now());
            let replies = self
                .ask_leaders(std::mem::take(&mut wanted), time_left)
                .await;
            for (epoch, reply) in replies {
                match reply {
                    Reply::End(offset @ 0..) => drop(ends.insert(epoch, offset)),
                    Reply::End(_) => {}
                    Reply::NotReady if clock::now() + RETRY_DELAY < deadline => wanted.push(epoch),
                    Reply::NotReady => {}
                }
            }
            if !wanted.is_empty() {
                clock::sleep(RETRY_DELAY).await;
            }
        }
        ends
    }

    /// Returns the log end offset of each epoch's partition, which is the end of its current epoch.
    /// Partitions whose leader does not report it in time are missing from the result.
    pub(super) async fn find_log_ends(&self, wanted: Vec<LogEpoch>) -> BTreeMap<LogEpoch, i64> {
        let image = (self.leaders.image)();
        let current_epochs = wanted.iter().filter_map(|it| current(&image, *it));
        let log_ends = self.find(current_epochs.collect()).await;
        let with_end = |epoch| Some((epoch, *log_ends.get(&current(&image, epoch)?)?));
        wanted.into_iter().filter_map(with_end).collect()
    }

    /// Makes one attempt.
    async fn ask_leaders(
        &self,
        wanted: Vec<LogEpoch>,
        timeout: Duration,
    ) -> Vec<(LogEpoch, Reply)> {
        let image = (self.leaders.image)();
        let mut replies = Vec::new();
        let mut by_leader: BTreeMap<NodeId, Vec<LogEpoch>> = BTreeMap::new();
        for epoch in wanted {
            let partition = image.partition_by_id(epoch.topic, epoch.index);
            let Some(partition) = partition.filter(|it| it.has_leader()) else {
                continue;
            };
            if partition.leader == self.node {
                let reply = self.ask_own_log(epoch, partition.leader_epoch);
                replies.extend(reply.map(|reply| (epoch, reply)));
            } else if let Some(offset) = self.cached_end(epoch, partition.leader_epoch) {
                replies.push((epoch, Reply::End(offset)));
            } else {
                by_leader.entry(partition.leader).or_default().push(epoch);
            }
        }
        let requests = by_leader
            .iter()
            .map(|(leader, epochs)| clock::timeout(timeout, self.ask(&image, *leader, epochs)));
        for reported in join_all(requests).await.into_iter().flatten() {
            self.add_to_cache(&image, &reported);
            replies.extend(reported);
        }
        replies
    }

    /// Looks up the end of an epoch in a log that this broker leads; `None` if the replica is
    /// offline.
    fn ask_own_log(&self, wanted: LogEpoch, current_epoch: LeaderEpoch) -> Option<Reply> {
        let partition = self.replicas.partition(wanted.topic, wanted.index)?;
        if partition.is_offline() {
            return None;
        }
        if partition.check_leader(current_epoch.0).is_err() {
            return Some(Reply::NotReady);
        }
        let end = partition.reader().end_offset_of_epoch(wanted.epoch);
        Some(Reply::End(end.end_offset))
    }

    /// Sends one OffsetForLeaderEpoch request to another broker. Epochs for which it returns
    /// neither an end offset nor a retriable error are missing from the result.
    async fn ask(
        &self,
        image: &MetadataImage,
        leader: NodeId,
        wanted: &[LogEpoch],
    ) -> Vec<(LogEpoch, Reply)> {
        let mut request = OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1));
        let mut asked = BTreeMap::new();
        for epoch in wanted {
            let topic = image.topics.topic_by_id(epoch.topic);
            let Some((topic, current)) = topic.zip(current(image, *epoch)) else {
                continue;
            };
            // A response does not repeat the epoch, so each partition may appear only once.
            if asked.contains_key(&(&*topic.name, epoch.index)) {
                continue;
            }
            asked.insert((&*topic.name, epoch.index), *epoch);
            let partition = OffsetForLeaderPartition::default()
                .with_partition(epoch.index)
                .with_current_leader_epoch(current.epoch.0)
                .with_leader_epoch(epoch.epoch.0);
            match request.topics.last_mut() {
                Some(last) if last.topic.as_str() == &*topic.name => {
                    last.partitions.push(partition)
                }
                _ => request.topics.push(
                    OffsetForLeaderTopic::default()
                        .with_topic(topic_name(&topic.name))
                        .with_partitions(vec![partition]),
                ),
            }
        }
        let response = self.leaders.call(leader, &request).await;
        let mut replies = Vec::new();
        for topic in response.unwrap_or_default().topics {
            for result in &topic.partitions {
                let Some(epoch) = asked.get(&(topic.topic.as_str(), result.partition)) else {
                    continue;
                };
                match ErrorCode::check(result.error_code) {
                    Ok(()) => replies.push((*epoch, Reply::End(result.end_offset))),
                    Err(
                        ErrorCode::NotLeaderOrFollower
                        | ErrorCode::UnknownLeaderEpoch
                        | ErrorCode::FencedLeaderEpoch,
                    ) => replies.push((*epoch, Reply::NotReady)),
                    Err(_) => {}
                }
            }
        }
        replies
    }

    fn cached_end(&self, epoch: LogEpoch, current_epoch: LeaderEpoch) -> Option<i64> {
        let cache = self.cache.lock();
        let cached = cache.get(&epoch)?;
        (cached.current_epoch == current_epoch).then_some(cached.offset)
    }

    /// Stores the ends of past epochs, and forgets those that former leaders have reported.
    fn add_to_cache(&self, image: &MetadataImage, replies: &[(LogEpoch, Reply)]) {
        let mut cache = self.cache.lock();
        let mut has_added = false;
        for (epoch, reply) in replies {
            if let Reply::End(offset) = *reply
                && let Some(current) = current(image, *epoch).filter(|it| it.epoch > epoch.epoch)
            {
                let current_epoch = current.epoch;
                cache.insert(
                    *epoch,
                    CachedEnd {
                        current_epoch,
                        offset,
                    },
                );
                has_added = true;
            }
        }
        if has_added {
            cache.retain(|epoch, cached| {
                current(image, *epoch).is_some_and(|it| it.epoch == cached.current_epoch)
            });
        }
    }
}

/// The current epoch of the same partition.
fn current(image: &MetadataImage, other: LogEpoch) -> Option<LogEpoch> {
    let epoch = image
        .partition_by_id(other.topic, other.index)?
        .leader_epoch;
    Some(LogEpoch { epoch, ..other })
}
