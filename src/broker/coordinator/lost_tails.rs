//! Lowers committed offsets that lie beyond a lost tail of their partition, when they are fetched.
//! New records get the offsets of the lost ones, and the group would skip them.
//!
//! The stored commit stays until the group replaces it. A client may also commit an offset beyond the
//! log on purpose, so it stays visible while the partition has no new records and the group no members.
//!
//! A consumer that has kept running fetches no offsets. If it does not check leader epochs either, its
//! next commit is refused and its group rebalances. Nothing can move a consumer that is no member, so its
//! commits are refused until it has fetched its offset again.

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
use super::informed_clients::{CHECKED_FOR_MS, Client, InformedClients, Loss};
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
/// The first version of OffsetFetch with leader epochs. Older consumers cannot find a loss themselves.
const FETCHED_EPOCHS_SINCE: i16 = 5;

/// An epoch of a partition.
type EpochKey = (TopicId, i32, LeaderEpoch);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Fetch,
    FetchWithoutEpochs,
    CheckCommit,
}

/// Finds how much of a log has survived an unclean election.
pub struct LostTails {
    node: NodeId,
    replicas: Arc<ReplicaManager>,
    leaders: LeaderConnections,
    /// The end offsets of past epochs, each with the epoch of the leader that has reported it.
    ends: Mutex<BTreeMap<EpochKey, (LeaderEpoch, i64)>>,
    informed: Mutex<InformedClients>,
    log_limit: LogLimit,
    /// The clients whose refusal has been logged.
    refused: Mutex<InformedClients>,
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
            informed: Mutex::default(),
            log_limit: LogLimit::default(),
            refused: Mutex::default(),
            started: clock::now(),
        }
    }

    /// Corrects the fetched offsets of a group. `reader` is the client, if it may be about to read from there.
    pub async fn lower(
        &self,
        group: &str,
        reader: Option<Client<'_>>,
        topics: &mut [FetchedTopic],
    ) -> Result<(), ErrorCode> {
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
        let purpose = if reader.is_some_and(|it| it.version < FETCHED_EPOCHS_SINCE) {
            Purpose::FetchWithoutEpochs
        } else {
            Purpose::Fetch
        };
        let losses = self.lower_doubtful(group, topics, purpose).await?;
        if let Some(reader) = reader {
            for loss in &losses {
                self.informed
                    .lock()
                    .insert(group, loss, reader, clock::wall_ms());
            }
        }
        Ok(())
    }

    /// Whether a commit is that of a consumer which would not notice a recent loss of records.
    pub fn may_skip(commit: &CommitOffsets, client: Client<'_>) -> bool {
        // Clients that know member epochs check leader epochs, even if their application commits none.
        // So do those that can name their generation in a transaction.
        let is_old_client = if commit.producer.is_some() {
            client.version < 3
        } else if commit.generation >= 0 {
            !commit.supports_member_epochs
        } else {
            // This spares Java's admin client and Flink, which commit without fetching first.
            !commit.supports_member_epochs && client.software != Some("apache-kafka-java")
        };
        // Without a membership, kafka-go sends the epoch 0 for none.
        let epoch_min = i32::from(commit.generation < 0);
        is_old_client
            && commit
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .any(|it| {
                    it.timestamp_min > 0
                        && it.leader_epoch < epoch_min
                        && clock::wall_ms().saturating_sub(it.timestamp_min) < CHECKED_FOR_MS
                })
    }

    /// Refuses a commit that would replace a lowered offset which its consumer has not fetched.
    pub async fn check_commit(
        &self,
        groups: &GroupCoordinator,
        commit: &CommitOffsets,
        client: Client<'_>,
    ) -> Result<(), ErrorCode> {
        let group = &*commit.group;
        let mut stored = groups.send(group, commit.to_fetch()).await??;
        let losses = self
            .lower_doubtful(group, &mut stored, Purpose::CheckCommit)
            .await?;
        let skipped = skipped_by(commit, &losses);
        let Some(lost_ms) = skipped.iter().map(|it| it.timestamp).max() else {
            return Ok(());
        };
        let generation = Some(commit.generation).filter(|it| *it >= 0);
        let is_transactional = commit.producer.is_some();
        let code = if is_transactional {
            // A transaction must abort instead of repeating its commit.
            ErrorCode::IllegalGeneration
        } else if generation.is_some() {
            ErrorCode::RebalanceInProgress
        } else {
            // Clients hand this error to the application, even from an automatic commit.
            ErrorCode::OffsetOutOfRange
        };
        if is_transactional || generation.is_some() {
            let request = EndGenerationBefore {
                group: commit.group.clone(),
                generation,
                lost_ms,
            };
            if groups.send(group, request).await? {
                return Err(code);
            }
        }
        let knows = |loss: &Loss| {
            self.informed
                .lock()
                .contains(group, loss, client, is_transactional)
                || loss.is_expired(clock::wall_ms())
        };
        match skipped
            .into_iter()
            .find(|it| generation.is_none() && !knows(it))
        {
            None => Ok(()),
            Some(loss) => {
                self.log_refusal_once(group, loss, client);
                Err(code)
            }
        }
    }

    fn log_refusal_once(&self, group: &str, loss: &Loss, client: Client<'_>) {
        let mut refused = self.refused.lock();
        if !refused.contains(group, loss, client, false)
            && let Some(line) = self.log_limit.admit()
        {
            refused.insert(group, loss, client, clock::wall_ms());
            warn!(
                group, client = client.id, address = %client.address, omitted = line.omitted,
                "commits are refused, because their consumer may have skipped the records that replace lost ones; restart it"
            );
        }
    }

    /// Returns the losses for which it has lowered offsets.
    async fn lower_doubtful(
        &self,
        group: &str,
        topics: &mut [FetchedTopic],
        purpose: Purpose,
    ) -> Result<Vec<Loss>, ErrorCode> {
        let mut losses = Vec::new();
        let has_doubt = |topic: &FetchedTopic| {
            (topic.partitions.iter()).any(|it| matches!(&it.1, Ok(it) if it.doubt.is_some()))
        };
        if !topics.iter().any(has_doubt) {
            return Ok(losses);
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
            let stays_visible = purpose == Purpose::Fetch
                && !doubt.has_members
                && log_ends.get(&present) == Some(&end);
            if end < 0 || stays_visible {
                continue;
            }
            losses.push(Loss {
                timestamp: doubt.election.timestamp,
                partition: (past.0, past.1),
                end,
            });
            if purpose != Purpose::CheckCommit
                && let Some(line) = self.log_limit.admit()
            {
                warn!(
                    group, partition = %format_args!("{topic}-{}", past.1), committed = fetched.offset, end,
                    omitted = line.omitted,
                    "a group has committed records that are lost, and continues with the first new one"
                );
            }
            (fetched.offset, fetched.leader_epoch) = (end, -1);
        }
        Ok(losses)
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

/// The losses that the offsets of a commit lie beyond.
fn skipped_by<'a>(commit: &CommitOffsets, losses: &'a [Loss]) -> Vec<&'a Loss> {
    let losses = BTreeMap::from_iter(losses.iter().map(|it| (it.partition, it)));
    let offsets = commit.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|it| ((topic.id, it.partition), it.offset))
    });
    // KafkaJS commits a negative offset when its position is out of range.
    let skipped = offsets.filter_map(|(partition, offset)| {
        losses
            .get(&partition)
            .filter(|it| !(0..=it.end).contains(&offset))
    });
    skipped.copied().collect()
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
