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
//! - Metadata that is newer than all these reads must still have the same leader epochs. A leader
//!   that was replaced without noticing would report an outdated end.

use std::collections::{BTreeMap, BTreeSet};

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
};
use barnabas_os::random;
use barnabas_tiered_storage::TieredStorage;

/// The bounds of each partition, from the broker that has reported the highest leader epoch.
type Reports = BTreeMap<PartitionKey, Report>;

/// The bounds of one log, and the broker that has reported them.
pub(super) struct Report {
    pub(super) broker: NodeId,
    pub(super) position: Position,
}

/// The bounds of all logs for one cut.
pub(super) struct Moment {
    /// The brokers that have responded to every request for bounds so far.
    brokers: BTreeSet<NodeId>,
    pub(super) reports: Reports,
    /// The first reason why the bounds may be inconsistent, which makes the cut incomplete.
    pub(super) flaw: Option<Fault>,
}

impl Moment {
    /// Runs the steps that read the bounds of all logs. Failures end up in `flaw`.
    pub(super) async fn find(backup: &Backup, image: &MetadataImage) -> Self {
        let round = Round {
            id: random::random_uuid(),
            key_fingerprint: backup.archive.key.fingerprint,
            ..Round::default()
        };
        let brokers = image.alive_brokers().map(|it| it.id).collect();
        let mut this = Self {
            brokers,
            reports: Reports::new(),
            flaw: None,
        };
        this.ask_all(backup, Step::Starts, round).await;
        // If a broker or a leader is missing already, the cut cannot become complete. The ends are
        // still read for an incomplete cut, but commits are not paused for it.
        this.check(image);
        let starts = std::mem::take(&mut this.reports);
        let is_pausing = this.flaw.is_none();
        if is_pausing {
            this.ask_all(backup, Step::PauseCommits, round).await;
        }
        for step in [
            Step::EndsOfProgress,
            Step::EndsOfRecords,
            Step::EndsOfSchemas,
        ] {
            this.ask_all(backup, step, round).await;
        }
        if is_pausing {
            this.ask_all(backup, Step::ResumeCommits, round).await;
        }
        for (key, Report { position, .. }) in &mut this.reports {
            // A partition that was created after the first step gets the defaults: it started at
            // offset 0, in leader epoch 0. If the epoch has changed between the two steps, the
            // start and the end are from different leaderships, and the report is invalid.
            let first = starts.get(key).map(|it| it.position).unwrap_or_default();
            position.log_start = first.log_start;
            position.local_start = first.local_start;
            if first.epoch != position.epoch || first.end < 0 {
                position.end = -1;
            }
        }
        this
    }

    /// Sends a step to all remaining brokers, and collects the bounds in their responses.
    async fn ask_all(&mut self, backup: &Backup, step: Step, round: Round) {
        let ask = |id: NodeId| async move {
            let round = Round {
                receiver: id.0,
                ..round
            };
            (id, backup.ask::<Vec<Position>>(id, step, round).await)
        };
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
                let known = self.reports.get(&key);
                if known.is_none_or(|it| it.position.epoch < position.epoch) {
                    self.reports.insert(key, Report { broker, position });
                }
            }
        }
    }

    pub(super) fn add_flaw(&mut self, fault: Fault) {
        self.flaw.get_or_insert(fault);
    }

    /// Whether these bounds are valid for a partition in its current leader epoch.
    ///
    /// A partition without a report counts as empty if it still has its first leader, and that
    /// broker has responded to all steps. The broker had then not applied the creation of the
    /// partition when it was asked, so it had accepted no records for it.
    pub(super) fn covers(&self, key: PartitionKey, partition: &Partition) -> bool {
        match self.reports.get(&key) {
            Some(it) => it.position.end >= 0 && it.position.epoch == partition.leader_epoch.0,
            None => partition.leader_epoch.0 == 0 && self.brokers.contains(&partition.leader),
        }
    }

    /// Records a flaw if `image` has a partition without valid bounds.
    pub(super) fn check(&mut self, image: &MetadataImage) {
        for topic in image
            .topics
            .sorted()
            .into_iter()
            .filter(|it| step_of(&it.name).is_some())
        {
            let missing = topic
                .partitions
                .iter()
                .find(|(index, it)| !self.covers((topic.id, **index), it));
            if let Some((index, _)) = missing {
                return self.add_flaw(Fault::NoLeader(format!("{}-{index}", topic.name)));
            }
        }
    }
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
    // This is the newest image on this node, from which the replicas get their changes. A partition
    // that it lacks therefore has no records here yet.
    let links = &tiered.links;
    let mut positions = Vec::new();
    let image = links.quorum.image().borrow().image.clone();
    let is_asked =
        |topic: &str| step_of(topic).is_some_and(|it| it == step || step == Step::Starts);
    for topic in image.topics.iter().filter(|it| is_asked(&it.name)) {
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
