//! Lowers committed offsets that lie beyond a lost tail of their partition, when they are fetched.
//! New records get the offsets of the lost ones, and the group would skip them.
//!
//! The stored commit stays until the group replaces it. A client may also commit an offset beyond the
//! log on purpose, so it stays visible while the partition has no new records and the group no members.
//!
//! A consumer that has kept running fetches no offsets. If it does not check leader epochs either, its
//! next commit is refused and its group rebalances.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{BrokerId, OffsetForLeaderEpochRequest};
use parking_lot::Mutex;

use super::group::requests::{CommitOffsets, EndGenerationBefore, FetchedTopic};
use super::group_coordinator::GroupCoordinator;
use super::leaders::{ImageSource, LeaderConnections};
use barnabas_base::logging::warn;
use barnabas_base::{LeaderEpoch, NodeId, TopicId};
use barnabas_client::names::topic_name;
use barnabas_client::{ConnectionPool, NodeConnector};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::{Partition, Topic};
use barnabas_os::clock;
use barnabas_os::log_limit::LogLimit;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::manager::ReplicaManager;

const LOGGER: &str = "barnabas::coordinator::lost_tails";

const TIMEOUT: Duration = Duration::from_secs(1);
/// For this long after an election or a start, a client must ask again if no leader responds. Java gives
/// up after a minute.
const PATIENCE_MS: u64 = 45_000;
/// For this long after an election, commits are checked, which takes a second request to the group.
const CHECKED_FOR_MS: i64 = 24 * 60 * 60 * 1000;

/// An epoch of a partition.
type EpochKey = (TopicId, i32, LeaderEpoch);

/// Finds how much of a log has survived an unclean election.
pub struct LostTails {
    node: NodeId,
    replicas: Arc<ReplicaManager>,
    leaders: LeaderConnections,
    /// The end offsets of past epochs, each with the epoch of the leader that has reported it.
    ends: Mutex<BTreeMap<EpochKey, (LeaderEpoch, i64)>>,
    log_limit: LogLimit,
    started: Instant,
}

impl LostTails {
    pub fn new(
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
            ends: Mutex::default(),
            log_limit: LogLimit::default(),
            started: clock::now(),
        }
    }

    /// Corrects the fetched offsets of a group.
    pub async fn lower(&self, group: &str, topics: &mut [FetchedTopic]) -> Result<(), ErrorCode> {
        if clock::now() - self.started < Duration::from_millis(PATIENCE_MS) {
            let image = (self.leaders.image)();
            let has_crashed = self.replicas.has_crashed();
            if topics
                .iter()
                .any(|it| awaits_unclean_election(&image, it, has_crashed))
            {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
        }
        self.lower_doubtful(group, topics).await
    }

    /// Whether a commit is that of a member which would not notice a recent loss of records.
    pub fn may_skip(commit: &CommitOffsets, version: i16) -> bool {
        // Clients that know member epochs check leader epochs, even if their application commits none.
        // So do those that can name their generation in a transaction.
        let is_old_client = if commit.producer.is_some() {
            version < 3
        } else {
            !commit.supports_member_epochs && commit.generation >= 0
        };
        is_old_client
            && commit
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .any(|it| {
                    it.timestamp_min > 0
                        && it.leader_epoch < 0
                        && clock::wall_ms().saturating_sub(it.timestamp_min) < CHECKED_FOR_MS
                })
    }

    /// Refuses a commit that would replace a lowered offset which its member has not fetched.
    pub async fn check_commit(
        &self,
        groups: &GroupCoordinator,
        commit: &CommitOffsets,
    ) -> Result<(), ErrorCode> {
        let stored = groups.send(&commit.group, commit.to_fetch()).await??;
        let mut lowered = stored.clone();
        self.lower_doubtful(&commit.group, &mut lowered).await?;
        let [stored, lowered] =
            [&stored, &lowered].map(|it| it.iter().flat_map(|it| &it.partitions));
        let new = commit.topics.iter().flat_map(|it| &it.partitions);
        let losses = stored
            .zip(lowered)
            .zip(new)
            .filter_map(|((stored, lowered), new)| {
                let (stored, lowered) = (stored.1.as_ref().ok()?, lowered.1.as_ref().ok()?);
                // KafkaJS commits a negative offset when its position is out of range.
                (lowered.offset < stored.offset && !(0..=lowered.offset).contains(&new.offset))
                    .then_some(stored.doubt?.election.timestamp)
            });
        let Some(lost_ms) = losses.max() else {
            return Ok(());
        };
        let request = EndGenerationBefore {
            group: commit.group.clone(),
            generation: Some(commit.generation).filter(|it| *it >= 0),
            lost_ms,
        };
        if groups.send(&commit.group, request).await? {
            // A transaction must abort. Without a generation, its repeated commit would pass.
            return Err(match commit.producer {
                Some(_) => ErrorCode::IllegalGeneration,
                None => ErrorCode::RebalanceInProgress,
            });
        }
        Ok(())
    }

    async fn lower_doubtful(
        &self,
        group: &str,
        topics: &mut [FetchedTopic],
    ) -> Result<(), ErrorCode> {
        let has_doubt = |topic: &FetchedTopic| {
            (topic.partitions.iter()).any(|it| matches!(&it.1, Ok(it) if it.doubt.is_some()))
        };
        if !topics.iter().any(has_doubt) {
            return Ok(());
        }
        let image = (self.leaders.image)();
        let mut doubtful = Vec::new();
        for FetchedTopic { name, partitions } in topics {
            for (index, fetched) in partitions {
                if let Ok(fetched) = fetched
                    && let Some(doubt) = fetched.doubt
                    && let Some(topic) = image.topics.topic_by_name(name)
                    && let Some(partition) =
                        topic.partitions.get(index).filter(|it| it.has_leader())
                {
                    let keys = [doubt.election.previous_epoch(), partition.leader_epoch];
                    doubtful.push((
                        keys.map(|it| (topic.id, *index, it)),
                        &topic.name,
                        doubt,
                        fetched,
                    ));
                }
            }
        }
        let keys = doubtful.iter().map(|it| it.0[0]).collect();
        let survived = Box::pin(self.ends_of(&image, keys)).await;
        doubtful.retain(|([key, _], .., it)| survived.get(key).is_none_or(|end| *end < it.offset));
        let keys = doubtful
            .iter()
            .filter(|it| survived.contains_key(&it.0[0]))
            .map(|it| it.0[1])
            .collect();
        let log_ends = Box::pin(self.ends_of(&image, keys)).await;
        for ([past, present], topic, doubt, fetched) in doubtful {
            let Some(&end) = survived.get(&past) else {
                if clock::wall_ms().abs_diff(doubt.election.timestamp) < PATIENCE_MS {
                    return Err(ErrorCode::CoordinatorLoadInProgress);
                }
                continue;
            };
            if end < 0 || (!doubt.has_members && log_ends.get(&present) == Some(&end)) {
                continue;
            }
            if let Some(line) = self.log_limit.admit() {
                warn!(
                    group, partition = %format_args!("{topic}-{}", past.1), committed = fetched.offset, end,
                    omitted = line.omitted,
                    "a group has committed records that are lost, and continues with the first new one"
                );
            }
            (fetched.offset, fetched.leader_epoch) = (end, -1);
        }
        Ok(())
    }

    /// The end offsets of epochs, as far as their leaders respond.
    async fn ends_of(&self, image: &MetadataImage, keys: Vec<EpochKey>) -> BTreeMap<EpochKey, i64> {
        let (mut ends, mut by_leader) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for key in keys {
            let Some((_, partition)) = find(image, key) else {
                continue;
            };
            let known = self.ends.lock().get(&key).copied();
            if partition.leader == self.node {
                let local = self.replicas.partition(key.0, key.1);
                let led = local.filter(|it| it.check_leader(partition.leader_epoch.0).is_ok());
                ends.extend(led.map(|it| (key, it.reader().end_offset_of_epoch(key.2).end_offset)));
            } else if let Some((_, end)) = known.filter(|it| it.0 == partition.leader_epoch) {
                ends.insert(key, end);
            } else {
                by_leader.entry(partition.leader).or_default().push(key);
            }
        }
        let asked = by_leader
            .iter()
            .map(|(id, keys)| clock::timeout(TIMEOUT, self.ask(image, *id, keys)));
        let reported = Vec::from_iter(join_all(asked).await.into_iter().flatten().flatten());
        if !reported.is_empty() {
            let epoch_of = |key| find(image, key).map(|it| it.1.leader_epoch);
            let mut known = self.ends.lock();
            known.extend(
                reported
                    .iter()
                    .filter_map(|(key, end)| Some((*key, (epoch_of(*key)?, *end)))),
            );
            known.retain(|key, (epoch, _)| key.2 < *epoch && epoch_of(*key) == Some(*epoch));
        }
        ends.extend(reported);
        ends
    }

    async fn ask(
        &self,
        image: &MetadataImage,
        leader: NodeId,
        keys: &[EpochKey],
    ) -> Vec<(EpochKey, i64)> {
        let mut request = OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1));
        let (mut asked, mut ends) = (BTreeMap::new(), Vec::new());
        for key in keys {
            let Some((topic, partition)) = find(image, *key) else {
                continue;
            };
            asked.insert((&*topic.name, key.1), *key);
            let partition = OffsetForLeaderPartition::default()
                .with_partition(key.1)
                .with_current_leader_epoch(partition.leader_epoch.0)
                .with_leader_epoch(key.2.0);
            match request
                .topics
                .last_mut()
                .filter(|it| it.topic.as_str() == &*topic.name)
            {
                Some(same) => same.partitions.push(partition),
                None => request.topics.push(
                    OffsetForLeaderTopic::default()
                        .with_topic(topic_name(&topic.name))
                        .with_partitions(vec![partition]),
                ),
            }
        }
        let response = self
            .leaders
            .call(leader, &request)
            .await
            .unwrap_or_default();
        for topic in &response.topics {
            for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
                let key = asked.get(&(topic.topic.as_str(), it.partition));
                ends.extend(key.map(|key| (*key, it.end_offset)));
            }
        }
        ends
    }
}

/// Whether a commit is for a partition whose next leader may lack records. A consumer asks only once.
fn awaits_unclean_election(image: &MetadataImage, topic: &FetchedTopic, has_crashed: bool) -> bool {
    let committed = topic
        .partitions
        .iter()
        .filter(|it| matches!(&it.1, Ok(it) if it.offset > 0));
    let mut partitions = committed.filter_map(|it| image.partition(&topic.name, it.0));
    // A replica that has crashed with this node stays eligible until it returns.
    partitions
        .any(|it| !it.has_leader() && (has_crashed || (it.isr.is_empty() && it.elr.is_empty())))
}

fn find(image: &MetadataImage, (topic, index, _): EpochKey) -> Option<(&Topic, &Partition)> {
    let topic = image.topics.topic_by_id(topic)?;
    Some((topic, topic.partitions.get(&index)?))
}
