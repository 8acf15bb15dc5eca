//! Lets a follower skip the records that its leader has only in remote storage (TierStateMachine).
//!
//! The follower continues at the end of a remote segment, with the leader epochs and the producers
//! that the segment has. The segment must agree with the log of the leader, and reach its local
//! part.
//!
//! These leader epochs and producers are the *history* of the segment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};

use crate::cover::Cover;
use crate::fault::Fault;
use crate::list::follower::Freshness;
use crate::list::state::RemoteSegment;
use crate::stats::Counter;
use crate::storage::{Resume, TieredStorage, View, name_of};
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_client::EARLIEST;
use barnabas_client::names::topic_name;
use barnabas_log::leader_epochs::LeaderEpochs;
use barnabas_log::remote_part::History;
use barnabas_os::clock;
use barnabas_replica::partition::Partition;

/// The special timestamps of ListOffsets for the first local and the last tiered offset.
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The leader of a partition in one epoch.
#[derive(Clone, Copy)]
struct Leader<'a> {
    partition: &'a Partition,
    id: NodeId,
    epoch: LeaderEpoch,
}

/// What a fetcher finds when it asks for the history with which its replica continues.
enum Progress {
    Found(Arc<History>),
    /// A search is running, or has failed too recently for another one.
    Pending,
    /// The caller has to start a search, which already counts as running.
    MustBegin,
}

/// A search for an earlier leader epoch is discarded, since that leader may have had another log.
fn advance_search(view: &mut View, epoch: LeaderEpoch) -> Progress {
    let current = view.resume.take().filter(|(of, _)| *of == epoch);
    let must_begin = match &current {
        Some((_, Resume::Found(history))) => return Progress::Found(history.clone()),
        Some((_, Resume::Failed(at))) => clock::now() >= *at + RETRY_DELAY,
        Some((_, Resume::Searching)) => false,
        None => true,
    };
    if must_begin {
        view.resume = Some((epoch, Resume::Searching));
        Progress::MustBegin
    } else {
        view.resume = current;
        Progress::Pending
    }
}

impl TieredStorage {
    /// Returns the history once a search has found it. Until then returns `None`, and starts a
    /// search in the background if none is running.
    pub(crate) fn take_resume_point(
        self: Arc<Self>,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Option<Arc<History>> {
        match self.with_view(partition, |view| advance_search(view, epoch)) {
            Progress::Found(history) => return Some(history),
            Progress::Pending => {}
            Progress::MustBegin => {
                let search = self.clone().search(partition.clone(), epoch);
                let _ = self.reads.send(Box::pin(search));
            }
        }
        None
    }

    async fn search(self: Arc<Self>, partition: Arc<Partition>, epoch: LeaderEpoch) {
        self.count(&partition.name.topic, Counter::ResumeRequests, 1);
        let outcome = match self.find_history(&partition, epoch).await {
            Ok(history) => Resume::Found(Arc::new(history)),
            Err(fault) => {
                self.count(&partition.name.topic, Counter::ResumeErrors, 1);
                self.report(
                    "a replica cannot skip the remote records of its leader",
                    &partition.name,
                    &fault,
                );
                Resume::Failed(clock::now())
            }
        };
        self.with_view(&partition, |view| {
            if view.resume.as_ref().is_some_and(|(of, _)| *of == epoch) {
                view.resume = Some((epoch, outcome));
            }
        });
    }

    /// Finds the remote segment after which this follower can continue, and returns its history.
    async fn find_history(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
    ) -> Result<History, Fault> {
        let id = partition.check_leader_epoch(epoch.0)?.leader;
        let leader = Leader {
            partition,
            id,
            epoch,
        };
        let store = Some(self.store_id().await?);
        let log_start = self.list_offset(leader, EARLIEST).await?;
        let local_start = self.list_offset(leader, EARLIEST_LOCAL).await?;
        if local_start <= log_start {
            return Err(Fault::Obsolete);
        }
        let mut target = local_start;
        if self
            .options()
            .config
            .follower_fetch_last_tiered_offset_enable
            && partition.reader().size() == 0
        {
            target = target.max(self.list_offset(leader, LATEST_TIERED).await? + 1);
        }
        let listed = self
            .list
            .read_for(partition.key(), Freshness::After(clock::now()))
            .await?;
        let mut segments: Vec<_> = listed.with_partition(partition.key(), |it| {
            let here = it
                .finished
                .values()
                .filter(|it| it.is_in(store) && it.offsets.end >= local_start);
            here.cloned().collect()
        })?;
        segments.sort_by_key(|it| it.offsets.end.abs_diff(target));
        let mut epoch_ends = BTreeMap::new();
        let mut failure = Fault::Hole(local_start - 1..local_start);
        for segment in &segments {
            if !self.agrees_with(leader, segment, &mut epoch_ends).await? {
                continue;
            }
            let mut history = match self.history_after(partition, segment, epoch).await {
                Ok(history) => history,
                Err(fault) if fault.is_loss() => {
                    failure = fault;
                    continue;
                }
                Err(fault) => return Err(fault),
            };
            history.log_start = history.log_start.max(log_start);
            // This replica will lack the records that it skips, also those that the leader still
            // has.
            let epochs = Arc::new(LeaderEpochs::load(history.epochs.iter().copied()));
            let cover = Cover::new(
                segments.iter().map(|it| (it, false)),
                epochs,
                history.log_start,
            );
            let skipped = local_start.max(history.log_start)..history.end_offset;
            if let Some(hole) = cover.first_hole(skipped.clone()) {
                return Err(Fault::Hole(hole));
            }
            for piece in cover.within(&skipped) {
                self.verify_copy(&name_of(partition), &piece.segment)
                    .await?;
            }
            return Ok(history);
        }
        Err(failure)
    }

    /// The history with which a replica continues behind a segment, while its leader has this
    /// epoch.
    pub(crate) async fn history_after(
        &self,
        partition: &Partition,
        segment: &RemoteSegment,
        epoch: LeaderEpoch,
    ) -> Result<History, Fault> {
        let (_, mut history) = self.objects.indexes(&name_of(partition), segment).await?;
        if epoch.is_rebuilt_since(LeaderEpoch(segment.last_epoch())) {
            history.forget_producers();
        }
        Ok(history)
    }

    /// Whether the last record of a segment is in the log of the leader, and with it all before.
    async fn agrees_with(
        &self,
        leader: Leader<'_>,
        segment: &RemoteSegment,
        epoch_ends: &mut BTreeMap<i32, Option<i64>>,
    ) -> Result<bool, Fault> {
        // Records from before Kafka 0.11 have no epoch.
        let Some(&(epoch, _)) = segment.epochs.last() else {
            return Ok(true);
        };
        let end = match epoch_ends.get(&epoch) {
            Some(end) => *end,
            None => self.end_of_epoch(leader, epoch).await?,
        };
        epoch_ends.insert(epoch, end);
        Ok(end >= Some(segment.offsets.end))
    }

    /// The end offset of `epoch` in the leader's log, or `None` if that log lacks the epoch.
    async fn end_of_epoch(&self, leader: Leader<'_>, epoch: i32) -> Result<Option<i64>, Fault> {
        let name = &leader.partition.name;
        let partition = OffsetForLeaderPartition::default()
            .with_partition(name.partition)
            .with_current_leader_epoch(leader.epoch.0)
            .with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(topic_name(&name.topic))
            .with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(self.links.node.0.into())
            .with_topics(vec![topic]);
        let response = self.leaders.call(leader.id, &request).await;
        let mut results = response
            .into_iter()
            .flat_map(|it| it.topics)
            .flat_map(|it| it.partitions);
        let result = results.find(|it| it.error_code == 0);
        let result = result.ok_or_else(|| self.refused_by(leader))?;
        Ok((result.leader_epoch == epoch).then_some(result.end_offset))
    }

    async fn list_offset(&self, leader: Leader<'_>, timestamp: i64) -> Result<i64, Fault> {
        let name = &leader.partition.name;
        let partition = ListOffsetsPartition::default()
            .with_partition_index(name.partition)
            .with_current_leader_epoch(leader.epoch.0)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(&name.topic))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(self.links.node.0.into())
            .with_topics(vec![topic]);
        let response = self.leaders.call(leader.id, &request).await;
        let mut results = response
            .into_iter()
            .flat_map(|it| it.topics)
            .flat_map(|it| it.partitions);
        let result = results.find(|it| it.error_code == 0);
        Ok(result.ok_or_else(|| self.refused_by(leader))?.offset)
    }

    fn refused_by(&self, leader: Leader<'_>) -> Fault {
        self.leaders.record_refusal(leader.id);
        Fault::NoLeader
    }
}
