//! The conditions that a test can wait for: the state of a group, its commits, and the records of a topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;

use super::cluster::Cluster;
use super::groups::{DEAD, Group};
use super::pending::Pending;
use super::report::quoted;
use super::services::LedPartition;
use super::share_progress;
use barnabas_api_faults::is_in_log;
use barnabas_api_faults::positions::Position;
use barnabas_base::{TopicId, TopicPartition};
use barnabas_coordinator::group::requests::{FetchOffsets, RequestedTopic};
use barnabas_metadata::image::MetadataImage;
use barnabas_replica::partition::Partition;

/// How long a check waits for records from the remote store. It is below the time limit of any
/// check, so that the failure of a wait names the store as its cause.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(1);

/// A value for each partition, which a new topic of the same name does not inherit.
type ByPartition<T> = Mutex<BTreeMap<(TopicId, i32), T>>;

/// Succeeds if a group has finished its rebalance, with `members` members or at least one, and will
/// get the next record.
pub(super) async fn check_stable(
    cluster: &Cluster,
    id: &Arc<str>,
    members: Option<usize>,
) -> Result<(), Pending> {
    let group = Group::describe(cluster, id).await?;
    let state = &*group.state;
    let count = group.members.len();
    let is_reached = match members {
        Some(0) => count == 0,
        Some(_) | None => state == "Stable" && members.is_none_or(|it| it == count),
    };
    let checked = if is_reached {
        share_progress::check_started(cluster, id).await?;
        check_positions(cluster, id, &group).await
    } else if state == DEAD {
        let name = quoted(id);
        Err(Pending::new(format_args!(
            "the group {name} does not exist"
        )))
    } else {
        let name = quoted(id);
        Err(Pending::new(format_args!(
            "the group {name} is {state} with {count} members"
        )))
    };
    checked.map_err(|it| it.with("state", state).with("members", count))
}

/// Fails unless every subscribed partition is assigned and its member has a position in it. Without
/// a committed offset, a consumer looks up `latest` only after the rebalance, and would miss the
/// records that a test writes before that.
async fn check_positions(cluster: &Cluster, id: &Arc<str>, group: &Group) -> Result<(), Pending> {
    let image = cluster.image()?;
    let mut positions = BTreeMap::new();
    for (member, partitions) in &group.members {
        for partition in partitions {
            let position = cluster.requests.positions.of(member, *partition);
            if position == Position::Disconnected {
                return Err(Pending::new(format_args!(
                    "the member {} is not connected: if it has ended, call /sessions/end",
                    member.id
                )));
            }
            positions.insert(*partition, position);
        }
    }
    let subscribed = group
        .subscribed
        .iter()
        .filter_map(|it| image.topics.topic_by_name(it));
    if let Some(it) = subscribed
        .flat_map(|it| LedPartition::all_of(it))
        .find(|it| !positions.contains_key(&it.key()))
    {
        return Err(Pending::new(format_args!(
            "{} is assigned to no member of the group",
            it.name
        )));
    }
    let all = image.topics.iter().flat_map(|it| LedPartition::all_of(it));
    // A test may have stopped the leader. Such a partition cannot get a new record, so it is
    // skipped.
    let unread = Vec::from_iter(all.filter(|it| {
        positions
            .get(&it.key())
            .is_some_and(|it| *it != Position::Known)
            && it.leader.0 >= 0
    }));
    let commits = commits(cluster, id, &unread).await?;
    for partition in &unread {
        let offset = commits.get(&partition.name).copied().unwrap_or(-1);
        if positions[&partition.key()] == Position::Unknown
            || !cluster
                .on_leader(
                    partition,
                    move |it| async move { Ok(is_in_log(&it, offset)) },
                )
                .await?
        {
            return Err(Pending::new(format_args!(
                "no member of the group has fetched from {}: consumers must poll during the wait and not be paused, and /requests shows their errors",
                partition.name
            )));
        }
    }
    Ok(())
}

/// The condition that a group has committed all records that were readable at the first check.
pub(super) struct Consumed {
    group: Arc<str>,
    topics: BTreeSet<String>,
    /// The last stable offset of each partition when it was first seen with a leader.
    ends: ByPartition<i64>,
}

/// The records of a partition that a group has not committed.
#[derive(Serialize)]
struct Lag {
    topic: String,
    partition: i32,
    committed: Option<i64>,
    lag: u64,
}

impl Consumed {
    /// The most records that are counted for the lag of a partition.
    const LAG_MAX: u64 = 1_000_000;

    pub(super) fn new(group: Arc<str>, topics: BTreeSet<String>) -> Self {
        let ends = Mutex::default();
        Self {
            group,
            topics,
            ends,
        }
    }

    /// Checks the condition. With `with_lag`, a failure reports the lag of all partitions.
    /// Otherwise it stops at the first uncommitted record, since counting scans the log.
    pub(super) async fn check(&self, cluster: &Cluster, with_lag: bool) -> Result<(), Pending> {
        let image = cluster.image()?;
        let topics = self
            .topics
            .iter()
            .filter_map(|it| image.topics.topic_by_name(it));
        let partitions: Vec<_> = topics.flat_map(|it| LedPartition::all_of(it)).collect();
        self.note_ends(cluster, &partitions).await?;
        for topic in &self.topics {
            partitions_of(&image, topic)?;
        }
        let commits = commits(cluster, &self.group, &partitions).await?;
        let mut lags = Vec::new();
        for partition in &partitions {
            let committed = commits.get(&partition.name).copied();
            let offsets = committed.unwrap_or(0)..self.ends.lock()[&partition.key()];
            if offsets.is_empty() || !(with_lag || lags.is_empty()) {
                continue;
            }
            let enough = if with_lag { Self::LAG_MAX } else { 1 };
            let lag = cluster.on_leader(partition, move |it| count_records(it, offsets, enough));
            let lag = lag.await?;
            lags.extend((lag > 0).then(|| Lag {
                topic: partition.name.topic.to_string(),
                partition: partition.name.partition,
                committed,
                lag,
            }));
        }
        let name = quoted(&self.group);
        let lag: u64 = lags.iter().map(|it| it.lag).sum();
        let reason = match (commits.is_empty(), lag) {
            (false, 0) => return Ok(()),
            // No lag and no commits is a success only if the group has members. Without any, its
            // name is probably wrong.
            (true, 0)
                if !Group::describe(cluster, &self.group)
                    .await?
                    .members
                    .is_empty() =>
            {
                return Ok(());
            }
            (false, _) => format!("the lag of the group {name} is {lag}"),
            (true, _) => format!("the group {name} has committed no offset of these topics"),
        };
        Err(Pending::new(reason)
            .with("lag", lag)
            .with("partitions", json!(lags)))
    }

    /// Stores the last stable offset of each partition that has none yet. A partition without a
    /// leader fails the call, but the offsets of the others are still stored.
    async fn note_ends(&self, cluster: &Cluster, all: &[LedPartition]) -> Result<(), Pending> {
        let is_new = |it: &&LedPartition| !self.ends.lock().contains_key(&it.key());
        let new: Vec<_> = all.iter().filter(is_new).collect();
        if !new.is_empty() {
            cluster.settle().await?;
        }
        let mut result = Ok(());
        for partition in new {
            match cluster.on_leader(partition, stable_end).await {
                Ok(end) => drop(self.ends.lock().insert(partition.key(), end)),
                Err(pending) => result = Err(pending),
            }
        }
        result
    }
}

/// The committed offsets, without those of open transactions. Those of a share group are the
/// offsets below which it has finished all records.
pub(super) async fn commits(
    cluster: &Cluster,
    group: &Arc<str>,
    partitions: &[LedPartition],
) -> Result<BTreeMap<TopicPartition, i64>, Pending> {
    if let Some(finished) = share_progress::finished(cluster, group, partitions).await? {
        return Ok(finished);
    }
    let by_topic = partitions.chunk_by(|a, b| a.topic_id == b.topic_id);
    let topics = by_topic.map(|all| RequestedTopic {
        name: all[0].name.topic.clone(),
        id: all[0].topic_id,
        partitions: all.iter().map(|it| it.name.partition).collect(),
    });
    let request = FetchOffsets {
        group: group.clone(),
        member: None,
        epoch: -1,
        topics: Some(topics.collect()),
        require_stable: false,
    };
    let fetched = cluster.send_to_group(group, request).await?;
    let mut commits = BTreeMap::new();
    for topic in fetched.transpose()?.unwrap_or_default() {
        for (index, found) in topic.partitions {
            commits.insert(
                TopicPartition::new(topic.name.clone(), index),
                found?.offset,
            );
        }
    }
    commits.retain(|_, offset| *offset >= 0);
    Ok(commits)
}

/// The condition that a topic, or one of its partitions, has at least `count` readable records.
pub(super) struct HasRecords {
    topic: String,
    partition: Option<i32>,
    count: u64,
    /// What earlier checks have counted, so that each check scans only the new records.
    counted: ByPartition<Counted>,
}

/// The number of readable records below an offset of one partition.
#[derive(Clone, Copy, Default)]
struct Counted {
    end: i64,
    records: u64,
}

impl HasRecords {
    pub(super) fn new(topic: String, partition: Option<i32>, count: u64) -> Self {
        let counted = Mutex::default();
        Self {
            topic,
            partition,
            count,
            counted,
        }
    }

    pub(super) async fn check(&self, cluster: &Cluster) -> Result<(), Pending> {
        let mut partitions = partitions_of(&*cluster.image()?, &self.topic)?;
        partitions.retain(|it| {
            self.partition
                .is_none_or(|index| index == it.name.partition)
        });
        if partitions.is_empty() {
            return Err(Pending::new("the partition does not exist"));
        }
        if self.counted.lock().is_empty() {
            cluster.settle().await?;
        }
        let mut total = 0;
        let mut failure = None;
        let enough = self.count;
        for partition in &partitions {
            let known = self.counted.lock().get(&partition.key()).copied();
            let before = known.unwrap_or_default();
            let counted = cluster.on_leader(partition, move |it| async move {
                let end = stable_end(it.clone()).await?.max(before.end);
                let records = before.records + count_records(it, before.end..end, enough).await?;
                Ok(Counted { end, records })
            });
            let counted = counted.await.unwrap_or_else(|pending| {
                failure = Some(pending);
                before
            });
            self.counted.lock().insert(partition.key(), counted);
            total += counted.records;
            if total >= enough {
                return Ok(());
            }
        }
        let few = || Pending::new(format_args!("{total} of {enough} records are readable"));
        Err(failure.unwrap_or_else(few).with("records", total))
    }
}

fn partitions_of(image: &MetadataImage, name: &str) -> Result<Vec<LedPartition>, Pending> {
    match image.topics.topic_by_name(name) {
        Some(topic) => Ok(LedPartition::all_of(topic).collect()),
        None => Err(Pending::new(format_args!(
            "the topic {name} does not exist"
        ))),
    }
}

/// The end of the records that a consumer with `read_committed` can read.
async fn stable_end(leader: Arc<Partition>) -> Result<i64, Pending> {
    if leader.is_high_watermark_behind() {
        let name = &leader.name;
        return Err(Pending::new(format_args!(
            "the new leader of {name} waits for its followers"
        )));
    }
    Ok(leader.offsets().last_stable_offset)
}

/// Counts the readable records within `offsets`, and may stop once it has found `enough`.
pub(super) async fn count_records(
    leader: Arc<Partition>,
    offsets: Range<i64>,
    enough: u64,
) -> Result<u64, Pending> {
    Ok(leader.count_records(offsets, enough, DOWNLOAD_WAIT).await?)
}
