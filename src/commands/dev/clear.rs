//! The reset with the mode `records`, which running clients survive. It removes records, consumer
//! lag, open transactions and injected faults, and closes no connection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::cluster::Cluster;
use super::pending::Pending;
use super::services::LedPartition;
use super::share_progress;
use barnabas_api_common::state::cleared::ClearedEnds;
use barnabas_base::{FastMap, TopicId};
use barnabas_coordinator::group::requests::{AlterShareOffsets, GroupSummary, RaiseOffsets};
use barnabas_metadata::own_topics::is_internal_for_tools;
use barnabas_os::{clock, tasks};

/// The longest wait for the leaders to store the new start offsets of a share group with members.
const SHARE_WAIT: Duration = Duration::from_secs(1);
/// The interval at which those start offsets are checked.
const PAUSE: Duration = Duration::from_millis(1);

/// The name of each topic, and the new start offset of each of its partitions.
type ShareOffsets = BTreeMap<TopicId, (Arc<str>, BTreeMap<i32, i64>)>;

impl Cluster {
    /// Deletes the records of the topics of clients except for `kept_topics`, and moves all groups
    /// past them. All brokers must be running. After a failure, the call can be repeated.
    pub(super) async fn clear_records(
        self: &Arc<Self>,
        kept_topics: &BTreeSet<String>,
    ) -> Result<(), Pending> {
        self.wait_until_applied().await;
        self.end_writes().await?;
        self.settle().await?;
        let all = self.partitions_of_clients()?.into_iter();
        let (kept, partitions): (Vec<_>, Vec<_>) =
            all.partition(|it| kept_topics.contains(&*it.name.topic));
        let ends = self.high_watermarks(&partitions).await?;
        self.note_cleared(&ends, &kept);
        self.share_high_watermarks().await?;
        let groups = self.delete_records(&ends).await?;
        for group in groups.iter().filter(|it| !it.share_partitions.is_empty()) {
            self.advance_share_group(group, &partitions, &ends).await?;
        }
        let empty = BTreeSet::from_iter(
            groups
                .iter()
                .filter(|it| it.members == 0)
                .map(|it| &it.group),
        );
        let positions = &self.requests.positions;
        positions.retain(|member, _| !empty.contains(&member.group));
        positions
            .retain_start_offsets(|group, it| !(empty.contains(group) && ends.contains_key(it)));
        self.requests.journal.clear();
        Ok(())
    }

    /// Lets consumers skip the deleted records, also those that an earlier reset has deleted from a
    /// partition that is kept now.
    fn note_cleared(&self, ends: &ClearedEnds, kept: &[LedPartition]) {
        let cleared = &self.requests.resets.cleared;
        let mut all = (**ends).clone();
        all.extend(kept.iter().map(|it| (it.key(), cleared.skip(it.key(), 0))));
        cleared.replace(Arc::new(all));
    }

    /// The partitions of all topics that are not internal.
    fn partitions_of_clients(&self) -> Result<Vec<LedPartition>, Pending> {
        let image = self.image()?;
        let topics = image
            .topics
            .iter()
            .filter(|it| !is_internal_for_tools(&it.name));
        Ok(topics.flat_map(|it| LedPartition::all_of(it)).collect())
    }

    async fn high_watermarks(&self, partitions: &[LedPartition]) -> Result<ClearedEnds, Pending> {
        let mut ends = FastMap::default();
        for partition in partitions {
            let end = self.on_leader(partition, |it| async move { Ok(it.high_watermark()) });
            ends.insert(partition.key(), end.await?);
        }
        Ok(Arc::new(ends))
    }

    /// Deletes the records from all replicas, and moves the groups past them. Returns all groups.
    async fn delete_records(&self, ends: &ClearedEnds) -> Result<Vec<GroupSummary>, Pending> {
        let mut groups = Vec::new();
        for node in self.running_brokers() {
            let ends = ends.clone();
            let done = node.on_broker(move |broker| async move {
                let replicas = broker.replicas.clone();
                let raise = RaiseOffsets(ends.clone());
                let deleted = tasks::spawn_blocking(move || replicas.delete_records_below(&ends));
                deleted
                    .await
                    .map_err(|_| Pending::new("the deletion has ended early"))??;
                broker.shares.skip_deleted_records();
                broker.groups.send_to_all(&raise).await?;
                Ok(broker.groups.summaries().await.0)
            });
            groups.extend(done.await?);
        }
        Ok(groups)
    }

    /// The end of each partition in which the start offset of a share group is below that end.
    async fn share_offsets_to_raise(
        &self,
        summary: &GroupSummary,
        partitions: &[LedPartition],
        ends: &ClearedEnds,
    ) -> Result<ShareOffsets, Pending> {
        let starts = share_progress::finished(self, &summary.group, partitions).await?;
        let starts = starts.unwrap_or_default();
        let mut topics = BTreeMap::new();
        for it in partitions {
            let end = ends[&it.key()];
            if starts.get(&it.name).is_some_and(|start| *start < end) {
                let (_, offsets) = topics
                    .entry(it.topic_id)
                    .or_insert_with(|| (it.name.topic.clone(), BTreeMap::new()));
                offsets.insert(it.name.partition, end);
            }
        }
        Ok(topics)
    }

    /// Moves the start offsets of a share group up to `ends`.
    async fn advance_share_group(
        &self,
        summary: &GroupSummary,
        partitions: &[LedPartition],
        ends: &ClearedEnds,
    ) -> Result<(), Pending> {
        let mut topics = self
            .share_offsets_to_raise(summary, partitions, ends)
            .await?;
        if summary.members > 0 {
            // With members, the partition leaders store the new start offsets, so only wait for
            // them. A leader that no member fetches from does so at the next fetch, hence the
            // limit.
            let deadline = clock::now() + SHARE_WAIT;
            while !topics.is_empty() && clock::now() < deadline {
                clock::sleep(PAUSE).await;
                topics = self
                    .share_offsets_to_raise(summary, partitions, ends)
                    .await?;
            }
        } else if !topics.is_empty() {
            let request = AlterShareOffsets {
                group: summary.group.clone(),
                topics,
            };
            let altered = self.send_to_group(&summary.group, request).await?;
            let failures = altered
                .transpose()
                .map_err(|it| it.code)?
                .unwrap_or_default();
            if let Some(refusal) = failures.values().flat_map(BTreeMap::values).next() {
                return Err(refusal.code.into());
            }
        }
        Ok(())
    }
}
