//! Decides the metadata of a restored cluster.
//!
//! A *cut* is a snapshot of the cluster in the backup. The *founding cut* is the one with which the
//! restored cluster begins.

use std::collections::BTreeSet;

use super::job::Job;
use crate::cut::{Cut, image_of};
use crate::fault::Fault;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, PartitionEpoch, ProducerId, TopicId};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_metadata::image::topics::UNCLEAN_ELECTIONS_MAX;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_metadata::own_topics::is_internal_for_tools;
use barnabas_metadata::record::{ConfigRecord, Record, UncleanElection};
use barnabas_metadata::restores::Restore;

/// The stored options of a broker that describe its machine.
const MACHINE_OPTIONS: [&str; 4] = [
    "listeners",
    "advertised.listeners",
    "listener.security.protocol.map",
    "cordoned.log.dirs",
];
/// Kafka's default for the internal topics.
const INTERNAL_REPLICAS: usize = 3;

/// The nodes of the restored cluster.
#[derive(PartialEq, Eq)]
pub struct Layout {
    /// The ids of the controllers, in ascending order.
    pub voters: Vec<NodeId>,
    /// The ids of the brokers, in ascending order.
    pub brokers: Vec<NodeId>,
    /// The value of `default.replication.factor`.
    pub default_replicas: usize,
}

impl Layout {
    pub(super) fn of(job: &Job) -> Self {
        Self {
            voters: job.voters.clone(),
            brokers: job.brokers.clone(),
            default_replicas: job.default_replicas.try_into().unwrap_or(1),
        }
    }

    /// The brokers that have replicas in an image, in ascending order.
    pub fn brokers_of(image: &MetadataImage) -> Vec<NodeId> {
        let partitions = image.topics.iter().flat_map(|it| it.partitions.values());
        BTreeSet::from_iter(partitions.flat_map(|it| it.replicas.iter().copied()))
            .into_iter()
            .collect()
    }

    /// Chooses the replicas of a partition. `number` counts all partitions of the cluster, and
    /// spreads the leaders. If the broker ids are the same as before, the assignment is kept, and
    /// with it the spread over racks.
    fn place(
        &self,
        topic: &str,
        number: usize,
        replicas: &[NodeId],
        former: &[NodeId],
    ) -> Vec<NodeId> {
        if former == self.brokers {
            return replicas.to_vec();
        }
        let usual = if is_internal_for_tools(topic) {
            INTERNAL_REPLICAS
        } else {
            self.default_replicas
        };
        // A topic that had a replica on every broker may have been limited by the size of the
        // former cluster. On a larger one it gets the usual replication factor.
        let count = replicas.len().max(if replicas.len() == former.len() {
            usual
        } else {
            1
        });
        let brokers = self
            .brokers
            .iter()
            .copied()
            .cycle()
            .skip(number % self.brokers.len());
        brokers.take(count.min(self.brokers.len())).collect()
    }

    /// Whether a stored option applies to the restored cluster. Replication throttles, the options
    /// of absent brokers and those that describe a former machine do not.
    fn keeps(&self, option: &ConfigRecord) -> bool {
        if option.resource_type != ResourceType::Broker.code() || option.resource_name.is_empty() {
            return !option.name.ends_with(".replication.throttled.replicas");
        }
        !MACHINE_OPTIONS.contains(&option.name.as_str())
            && self
                .brokers
                .iter()
                .any(|it| it.to_string() == option.resource_name)
    }

    /// The image with which the cluster of a founding cut begins. No partition has a leader, and
    /// only its first replica counts as in sync, so no producer waits for a broker that still
    /// loads.
    pub(super) fn image(
        &self,
        cut: &Cut,
        restore: &Restore,
        now_ms: i64,
    ) -> Result<MetadataImage, Fault> {
        let saved = cut.image()?;
        let former = Self::brokers_of(&saved);
        let former_list = saved.topics.topic_id(REMOTE_LOG_METADATA_TOPIC);
        let new_id = |id: TopicId| {
            if Some(id) == former_list {
                cut.list_id
            } else {
                id
            }
        };
        let mut records = saved.records();
        let mut number = 0;
        let leader_epoch = restore.epoch;
        records.retain(|it| !matches!(it, Record::Config(option) if !self.keeps(option)));
        for record in &mut records {
            if let Record::Topic(it) = record {
                it.topic_id = new_id(it.topic_id);
            } else if let Record::Partition(it) = record
                && let Some(topic) = saved.topics.topic_by_id(it.topic_id)
            {
                it.replicas = self.place(&topic.name, number, &it.replicas, &former);
                it.isr = it.replicas.iter().copied().take(1).collect();
                it.directories = vec![DirectoryId::UNASSIGNED; it.replicas.len()];
                it.topic_id = new_id(topic.id);
                it.leader_epoch = leader_epoch;
                it.partition_epoch = PartitionEpoch(leader_epoch.0);
                if !cut.is_complete {
                    // In an incomplete cut, the offset of a group may be beyond the end of its
                    // partition. An unclean election has the same effect, so recording one makes
                    // the group coordinator lower such offsets.
                    let elections = &mut it.unclean_elections;
                    elections.push(UncleanElection {
                        leader_epoch: LeaderEpoch(leader_epoch.0 + 1),
                        timestamp: now_ms,
                    });
                    elections.drain(..elections.len().saturating_sub(UNCLEAN_ELECTIONS_MAX));
                }
                number += 1;
            }
        }
        records.push(restore.to_record());
        let mut image = image_of(&records).ok_or(Fault::Malformed)?;
        image.next_producer_id = Some(ProducerId(cut.counters.producer_id));
        Ok(image)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cut::SavedMetadata;
    use crate::testkit::{cut, topic_id};
    use barnabas_metadata::image::topics::{Partition, PositionAge};
    use barnabas_metadata::record::{PartitionRecord, TopicRecord};

    /// The leader epoch with which the restored cluster begins.
    const EPOCH: LeaderEpoch = LeaderEpoch(1000);

    /// Restores a partition that has had unclean elections in these leader epochs.
    fn restored_partition(elections: &[i32], is_complete: bool) -> Partition {
        let topic = TopicRecord {
            name: "t".into(),
            topic_id: topic_id(1),
        };
        let elections = elections.iter().map(|epoch| UncleanElection {
            leader_epoch: LeaderEpoch(*epoch),
            timestamp: 0,
        });
        let partition = PartitionRecord {
            topic_id: topic_id(1),
            partition_id: 0,
            replicas: vec![NodeId(1)],
            unclean_elections: elections.collect(),
            ..PartitionRecord::default()
        };
        let saved = image_of(&[topic.into(), partition.into()]).unwrap();
        let mut cut = cut(1, &[]);
        cut.is_complete = is_complete;
        cut.set_metadata(&SavedMetadata::of(&saved), 0);
        let layout = Layout {
            voters: vec![NodeId(1)],
            brokers: vec![NodeId(1)],
            default_replicas: 1,
        };
        let restore = Restore {
            cut: cut.name().to_string(),
            epoch: EPOCH,
            metadata_offset: 0,
            is_rehearsal: false,
            outage_ms: 0..i64::MAX,
        };
        let image = layout.image(&cut, &restore, 0).unwrap();
        Partition::clone(image.partition("t", 0).unwrap())
    }

    /// The epoch at whose end the log may have lost records, for an offset committed in `epoch`.
    fn doubtful_epoch(partition: &Partition, epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        let election = partition.election_after(PositionAge {
            leader_epoch: epoch,
            current_leader_epoch: epoch,
            timestamp: 0,
        });
        election.map(|it| it.previous_epoch())
    }

    #[test]
    fn only_the_offsets_in_an_incomplete_cut_are_checked_against_the_restored_logs() {
        let complete = restored_partition(&[], true);
        assert_eq!(doubtful_epoch(&complete, LeaderEpoch(5)), None);
        let incomplete = restored_partition(&[], false);
        assert_eq!(doubtful_epoch(&incomplete, LeaderEpoch(5)), Some(EPOCH));
        assert_eq!(doubtful_epoch(&incomplete, LeaderEpoch(EPOCH.0 + 1)), None);
    }

    #[test]
    fn an_offset_from_before_all_remembered_elections_stays_doubtful_after_a_restore() {
        let elections = Vec::from_iter((20..).take(UNCLEAN_ELECTIONS_MAX));
        let partition = restored_partition(&elections, false);
        let early = LeaderEpoch(5);
        assert_eq!(doubtful_epoch(&partition, early), Some(early));
        assert_eq!(doubtful_epoch(&partition, LeaderEpoch(500)), Some(EPOCH));
    }

    #[test]
    fn replicas_fit_the_size_of_the_new_cluster() {
        let place = |topic, replicas: &[i32], former: &[i32], brokers: &[i32]| {
            let [replicas, former, brokers] = [replicas, former, brokers]
                .map(|ids| Vec::from_iter(ids.iter().copied().map(NodeId)));
            let layout = Layout {
                voters: Vec::new(),
                brokers,
                default_replicas: 2,
            };
            Vec::from_iter(
                layout
                    .place(topic, 1, &replicas, &former)
                    .iter()
                    .map(|it| it.0),
            )
        };
        assert_eq!(place("t", &[3, 1], &[1, 2, 3], &[1, 2, 3]), [3, 1]);
        assert_eq!(place("t", &[3, 1, 2], &[1, 2, 3], &[7]), [7]);
        assert_eq!(place("t", &[3], &[1, 2, 3], &[4, 5, 6]), [5]);
        assert_eq!(place("t", &[1], &[1], &[1, 2, 3]), [2, 3]);
        assert_eq!(place("_schemas", &[1], &[1], &[1, 2, 3]), [2, 3, 1]);
    }
}
