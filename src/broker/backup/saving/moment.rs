//! Finds bounds of all logs that belong together, although each is read at another instant.
//!
//! - No transaction commits meanwhile, and the earlier ones have all their markers. So each is whole,
//!   or open wherever it has records, and a restore aborts it.
//! - The progress of groups is read after the starts and before the ends of the logs, so it lies between.
//! - Schemas are read last, so each record has its own.
//! - Metadata from after all this must name the same leaders. A replaced one would report an old end.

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

type Reports = BTreeMap<PartitionKey, (NodeId, Position)>;

pub(super) struct Moment {
    /// The brokers that have answered each step.
    brokers: BTreeSet<NodeId>,
    pub(super) reports: Reports,
    /// Why the bounds may not belong together.
    pub(super) flaw: Option<Fault>,
}

impl Moment {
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
        // Commits must not wait for a cut that cannot be complete.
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
        for (key, (_, it)) in &mut this.reports {
            // A partition that is new since the first step had begun at 0, in epoch 0.
            let first = starts.get(key).map(|it| it.1).unwrap_or_default();
            it.log_start = first.log_start;
            it.local_start = first.local_start;
            if first.epoch != it.epoch || first.end < 0 {
                it.end = -1;
            }
        }
        this
    }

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
                if [Step::PauseCommits, Step::ResumeCommits].contains(&step) {
                    self.add_flaw(Fault::Commits);
                } else {
                    self.brokers.remove(&broker);
                    self.add_flaw(fault);
                }
                Vec::new()
            });
            for it in positions {
                let key = (it.topic, it.index);
                if self
                    .reports
                    .get(&key)
                    .is_none_or(|other| other.1.epoch < it.epoch)
                {
                    self.reports.insert(key, (broker, it));
                }
            }
        }
    }

    pub(super) fn add_flaw(&mut self, fault: Fault) {
        self.flaw.get_or_insert(fault);
    }

    /// Whether the leader of a partition has reported its bounds, or lacks it in its metadata so far.
    pub(super) fn covers(&self, key: PartitionKey, partition: &Partition) -> bool {
        match self.reports.get(&key) {
            Some((_, it)) => it.end >= 0 && it.epoch == partition.leader_epoch.0,
            None => partition.leader_epoch.0 == 0 && self.brokers.contains(&partition.leader),
        }
    }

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

/// The step that reads the ends of a topic. Those of `__transaction_state` only show that no
/// coordinator has moved during the pause.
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
    // No replica is ahead of this image, so a partition that it lacks has no records here.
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
            if let Some(partition) = links.replicas.partition(topic.id, index)
                && partition.check_leader(epoch).is_ok()
                && !partition.is_high_watermark_behind()
            {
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
