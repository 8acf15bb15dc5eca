//! Finds the start and end offsets of all logs for one *cut*, a snapshot of the cluster. They must
//! be consistent with each other, although each is read at another instant.
//!
//! - No transaction commits while the ends are read, and the earlier commits have all their
//!   markers. So a transaction is either committed in all its partitions or in none, and a restore
//!   aborts those that are open.
//! - The offsets of groups are read after the start offsets and before the end offsets of the other
//!   logs. So no saved offset is beyond the end of its log, and records that were deleted after the
//!   offset was read are not dropped from the cut.
//! - Schemas are read last, so the schema of every saved record is saved too.
//! - A leader that was replaced without noticing would report an outdated end. So metadata that is
//!   newer than all these reads must show that no successor had begun to lead before the read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;

use super::messages::{Position, Round, Step};
use super::service::Backup;
use crate::cut::PartitionKey;
use crate::fault::Fault;
use barnabas_base::NodeId;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Partition;
use barnabas_metadata::names::{
    GROUP_METADATA_TOPIC, REMOTE_LOG_METADATA_TOPIC, SCHEMAS_TOPIC, SHARE_GROUP_STATE_TOPIC,
    TRANSACTION_STATE_TOPIC,
};
use barnabas_os::{clock, random};
use barnabas_tiered_storage::TieredStorage;

/// A partition has no leader that can report its bounds while one hands it to the next. This is how
/// long the start offsets wait for that to pass.
const WAIT_FOR_STARTS: Duration = Duration::from_secs(1);
/// The same for all end offsets together. Commits of transactions wait meanwhile.
const WAIT_FOR_ENDS: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// The bounds of each partition, from the broker that has reported the highest leader epoch.
pub(super) type Reports = BTreeMap<PartitionKey, Report>;

/// The bounds of one log, and the broker that has reported them.
#[derive(Clone, Copy)]
pub(super) struct Report {
    pub(super) broker: NodeId,
    pub(super) position: Position,
}

/// The bounds of all logs for one cut.
pub(super) struct Moment {
    round: Round,
    /// The brokers that have responded to every request for bounds so far.
    brokers: BTreeSet<NodeId>,
    pub(super) reports: Reports,
    /// The first reason why the bounds may be inconsistent, which makes the cut incomplete.
    pub(super) flaw: Option<Fault>,
}

impl Report {
    pub(super) fn is_valid(&self) -> bool {
        self.position.end >= 0
    }
}

impl Moment {
    /// Runs the steps that read the bounds of all logs. Failures end up in `flaw`.
    pub(super) async fn find(backup: &Backup) -> Self {
        let mut this = Self::find_leaders(backup).await;
        // If a broker or a leader is missing already, the cut cannot become complete. The ends are
        // still read for an incomplete cut, but commits are not paused for it.
        let starts = std::mem::take(&mut this.reports);
        let is_pausing = this.flaw.is_none();
        if is_pausing {
            this.ask_all(backup, Step::PauseCommits).await;
        }
        let deadline = clock::now() + WAIT_FOR_ENDS;
        for step in [
            Step::EndsOfProgress,
            Step::EndsOfRecords,
            Step::EndsOfSchemas,
        ] {
            this.read_bounds(backup, step, deadline).await;
        }
        if is_pausing {
            this.ask_all(backup, Step::ResumeCommits).await;
        }
        this.take_starts(&starts, &newest_image(&backup.tiered));
        this
    }

    /// Runs only the first step, in which each leader reports the bounds of its logs.
    pub(super) async fn find_leaders(backup: &Backup) -> Self {
        let image = backup.tiered.metadata().image;
        let mut this = Self {
            round: Round {
                id: random::random_uuid(),
                key_fingerprint: backup.archive.key.fingerprint,
                ..Round::default()
            },
            brokers: image.alive_brokers().map(|it| it.id).collect(),
            reports: Reports::new(),
            flaw: None,
        };
        let deadline = clock::now() + WAIT_FOR_STARTS;
        this.read_bounds(backup, Step::Starts, deadline).await;
        this.check(&newest_image(&backup.tiered));
        this
    }

    /// Repeats a step until each of its partitions that has a leader has valid bounds, or until the
    /// deadline. Any valid report will do, since all are read after the previous step has ended.
    async fn read_bounds(&mut self, backup: &Backup, step: Step, deadline: Instant) {
        loop {
            for (key, report) in self.ask_all(backup, step).await {
                if report.is_valid() || !self.reports.get(&key).is_some_and(Report::is_valid) {
                    self.reports.insert(key, report);
                }
            }
            let image = newest_image(&backup.tiered);
            let is_awaited = |partition: &Partition| self.brokers.contains(&partition.leader);
            let awaits_leader = self.uncovered(&image, step).any(|it| is_awaited(it.2));
            if !awaits_leader || self.flaw.is_some() || clock::now() >= deadline {
                return;
            }
            clock::sleep(RETRY_DELAY).await;
        }
    }

    /// Sends a step to all remaining brokers, and returns the bounds in their responses.
    async fn ask_all(&mut self, backup: &Backup, step: Step) -> Reports {
        let round = self.round;
        let ask = |id: NodeId| async move {
            let round = Round {
                receiver: id.0,
                ..round
            };
            (id, backup.ask::<Vec<Position>>(id, step, round).await)
        };
        let mut reports = Reports::new();
        for (broker, answer) in join_all(self.brokers.clone().into_iter().map(ask)).await {
            let positions = answer.unwrap_or_else(|fault| {
                // A broker that could not pause its commits in time can still report its ends,
                // which an incomplete cut uses. After any other failure the broker is not asked
                // again, so that it delays the round by only one timeout.
                if [Step::PauseCommits, Step::ResumeCommits].contains(&step) {
                    self.add_flaw(Fault::Commits);
                } else {
                    self.brokers.remove(&broker);
                    self.add_flaw(fault);
                }
                Vec::new()
            });
            for position in positions {
                // During a failover, both the old and the new leader may report a partition.
                let key = (position.topic, position.index);
                let known = reports.get(&key);
                if known.is_none_or(|it| it.position.epoch < position.epoch) {
                    reports.insert(key, Report { broker, position });
                }
            }
        }
        reports
    }

    /// Gives each report the start offsets of the first step, or makes it invalid.
    fn take_starts(&mut self, starts: &Reports, image: &MetadataImage) {
        let transactions = image.topics.topic_id(TRANSACTION_STATE_TOPIC);
        for (key, Report { position, .. }) in &mut self.reports {
            // A partition that was created after the first step gets the defaults: it started at
            // offset 0, in leader epoch 0.
            let reported = starts.get(key).map(|it| it.position);
            let first = reported.unwrap_or_default();
            position.log_start = first.log_start;
            position.local_start = first.local_start;

            // The start that an earlier leader has reported is just as good. But the pause has
            // waited only for the commits of a transaction coordinator that led before it began.
            let may_change_leader = reported.is_some() && Some(key.0) != transactions;
            if first.end < 0 || (first.epoch != position.epoch && !may_change_leader) {
                position.end = -1;
            }
        }
    }

    pub(super) fn add_flaw(&mut self, fault: Fault) {
        self.flaw.get_or_insert(fault);
    }

    /// Whether these bounds are valid for a partition, given its state after they were read.
    ///
    /// A report is outdated if a successor had begun to lead before it was requested. That is ruled
    /// out in the same leader epoch. It is also ruled out in the next epoch if its leader has
    /// responded to all steps, because that broker would have reported the partition itself. Any
    /// later epoch could hide a leader in between.
    ///
    /// For the same reason, a partition without a report counts as empty in its first epoch: its
    /// leader had not applied its creation when it was asked, and so had accepted no records.
    pub(super) fn covers(&self, key: PartitionKey, partition: &Partition) -> bool {
        let has_responded = self.brokers.contains(&partition.leader);
        let Some(report) = self.reports.get(&key) else {
            return partition.leader_epoch.0 == 0 && has_responded;
        };
        let epoch = report.position.epoch;
        let has_clean_successor = partition.leader_epoch.0 - 1 == epoch
            && has_responded
            && is_clean_since(partition, epoch);
        report.is_valid() && (partition.leader_epoch.0 == epoch || has_clean_successor)
    }

    /// Records a flaw if `image` has a partition without valid bounds.
    pub(super) fn check(&mut self, image: &MetadataImage) {
        let uncovered = self.uncovered(image, Step::Starts);
        if let Some((topic, index)) = uncovered.map(|it| (it.0, it.1)).min() {
            self.add_flaw(Fault::NoLeader(format!("{topic}-{index}")));
        }
    }

    /// The topic, the index and the state of each partition of a step that lacks valid bounds.
    fn uncovered<'a>(
        &self,
        image: &'a MetadataImage,
        step: Step,
    ) -> impl Iterator<Item = (&'a str, i32, &'a Partition)> {
        let topics = image.topics.iter();
        let asked = topics.filter(move |it| is_asked(&it.name, step));
        asked.flat_map(move |topic| {
            let partitions = topic.partitions.iter();
            partitions
                .filter(move |(index, it)| !self.covers((topic.id, **index), it))
                .map(move |(index, it)| (&*topic.name, *index, &**it))
        })
    }
}

/// Whether every leader after this epoch has had all committed records.
pub(super) fn is_clean_since(partition: &Partition, epoch: i32) -> bool {
    let last = partition.unclean_elections.last();
    last.is_none_or(|it| it.leader_epoch.0 <= epoch)
}

/// The newest image on this node, from which the replicas get their changes.
pub(super) fn newest_image(tiered: &TieredStorage) -> Arc<MetadataImage> {
    tiered.links.quorum.image().borrow().image.clone()
}

/// Whether a step reads bounds of a topic.
fn is_asked(topic: &str, step: Step) -> bool {
    step_of(topic).is_some_and(|it| it == step || step == Step::Starts)
}

/// The step that reads the ends of a topic. `__transaction_state` is not saved, but its leader
/// epochs are checked like all others: a transaction coordinator that took over during the pause
/// could have completed a commit.
fn step_of(topic: &str) -> Option<Step> {
    match topic {
        REMOTE_LOG_METADATA_TOPIC => None,
        GROUP_METADATA_TOPIC | SHARE_GROUP_STATE_TOPIC => Some(Step::EndsOfProgress),
        SCHEMAS_TOPIC => Some(Step::EndsOfSchemas),
        _ => Some(Step::EndsOfRecords),
    }
}

/// The bounds of the partitions that this broker should lead.
pub(super) fn positions(tiered: &TieredStorage, step: Step) -> Vec<Position> {
    let links = &tiered.links;
    let mut positions = Vec::new();
    // The replicas cannot be ahead of this image, so this broker has not yet led any partition in
    // an epoch that the image lacks.
    let image = newest_image(tiered);
    for topic in image.topics.iter().filter(|it| is_asked(&it.name, step)) {
        for (&index, state) in topic
            .partitions
            .iter()
            .filter(|it| it.1.leader == links.node)
        {
            let epoch = state.leader_epoch.0;
            let mut position = Position {
                topic: topic.id,
                index,
                epoch,
                end: -1,
                ..Position::default()
            };

            // The high watermark of a new leader can be lower than one that its predecessor has
            // reported (KIP-207). Acknowledged records would then be missing from the cut, so the
            // end stays -1 until it has caught up.
            if let Some(partition) = links.replicas.partition(topic.id, index)
                && partition.check_leader(epoch).is_ok()
                && !partition.is_high_watermark_behind()
            {
                // The counter is read before the end, so a compaction that it includes cannot have
                // seen records beyond that end.
                position.compactions = partition.compactions();
                position.log_start = partition.reader().log_start_offset();
                position.local_start = partition.reader().local_start().0;
                position.end = partition.high_watermark();
            }
            positions.push(position);
        }
    }
    positions
}
