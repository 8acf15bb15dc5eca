//! The assignment of replicas to log directories, and log directories that fail (KIP-858).
//!
//! A replica that is assigned to the reserved directory id `EMPTY` has lost its log.

use std::collections::BTreeMap;

use barnabas_base::logging::warn;
use barnabas_base::{DirectoryId, NodeId, TopicId};
use barnabas_metadata::image::brokers::EMPTY;
use barnabas_metadata::record::Record;
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::error::ErrorCode;

use super::brokers::registration_change_record;
use super::decision::{ControllerResult, Decision};
use super::requests::{AssignReplicas, Heartbeat, PartitionResultsById};
use super::state::{BrokerTransition, ControllerState};

const LOGGER: &str = "barnabas::controller::directories";

impl ControllerState {
    /// Handles failed log directories that a broker reports: their replicas leave the ISR. Returns
    /// no records if all of these directories were already offline
    /// (ReplicationControlManager.handleDirectoriesOffline).
    pub(super) fn handle_offline_directories(&self, heartbeat: &Heartbeat) -> Vec<Record> {
        let id = heartbeat.broker_id;
        let offline = &heartbeat.offline_directories;
        let Some(broker) = self.image.brokers.registration(id) else {
            return Vec::new();
        };
        let (lost, left): (Vec<DirectoryId>, Vec<DirectoryId>) =
            broker.directories.iter().partition(|d| offline.contains(d));
        if lost.is_empty() {
            return Vec::new();
        }
        warn!(
            broker = id.0,
            ?lost,
            "log directories of a broker went offline"
        );
        let is_lost = |directory| lost.contains(&directory);
        let mut records = self.leader_and_isr_updates(BrokerTransition::removing(id), |p| {
            p.directory(id).is_some_and(is_lost)
        });
        records.push(registration_change_record(
            id,
            heartbeat.broker_epoch,
            |change| change.log_dirs = left,
        ));
        records
    }

    /// Handles AssignReplicasToDirs: a broker reports the log directories of its replicas.
    pub(super) fn assign_replicas(
        &self,
        request: &AssignReplicas,
    ) -> ControllerResult<Vec<(DirectoryId, PartitionResultsById<ErrorCode>)>> {
        let id = request.broker_id;
        self.check_broker_epoch(id, request.broker_epoch)?;
        if self.metadata_version() < MetadataVersion::DIRECTORIES {
            // Records of this metadata.version cannot store directories. An error would only make
            // the broker repeat the request.
            return Decision::new(Vec::new(), Vec::new());
        }
        let mut records = Vec::new();
        let mut reply = Vec::new();
        // The replicas that are assigned to a directory that is not online. They leave the ISR.
        let mut gone = BTreeMap::new();
        for (directory, topics) in &request.directories {
            let broker = self.image.brokers.registration(id);
            let online = broker.is_some_and(|b| b.has_online_directory(*directory));
            let mut topic_results = Vec::new();
            for (topic, indexes) in topics {
                let results = indexes.iter().map(|index| {
                    let result = self.assign_replica(id, *directory, *topic, *index, &mut records);
                    if result == ErrorCode::None && !online {
                        gone.insert((*topic, *index), *directory);
                    }
                    (*index, result)
                });
                topic_results.push((*topic, results.collect()));
            }
            reply.push((*directory, topic_results));
        }
        records.extend(self.remove_from_isr_of(id, &gone));
        Ok(Decision { records, reply })
    }

    /// Adds the record that assigns the replica on broker `id` to `directory`, if that is a change.
    fn assign_replica(
        &self,
        id: NodeId,
        directory: DirectoryId,
        topic: TopicId,
        index: i32,
        records: &mut Vec<Record>,
    ) -> ErrorCode {
        let Some(topic) = self.image.topics.topic_by_id(topic) else {
            return ErrorCode::UnknownTopicId;
        };
        let Some(partition) = topic.partitions.get(&index) else {
            return ErrorCode::UnknownTopicOrPartition;
        };
        if !partition.replicas.contains(&id) {
            return ErrorCode::NotLeaderOrFollower;
        }
        let mut change = self.build_partition_change(topic, index, partition, |change| {
            change.new_directories.insert(id, directory);
        });

        // Without eligible leader replicas, an only replica stays in the ISR, so its next election
        // looks clean.
        let is_lost = directory == EMPTY && partition.replicas == [id];
        let hides_loss = is_lost && !self.image.features.elr_enabled();
        if hides_loss && let Some(change) = &mut change {
            change.unclean_election_timestamp = self.wall_ms;
        }
        records.extend(change.map(Record::from));
        ErrorCode::None
    }

    /// Creates the records that remove broker `id` from the ISR of `partitions`. Each partition
    /// comes with the directory that the broker has reported for its replica.
    fn remove_from_isr_of(
        &self,
        id: NodeId,
        partitions: &BTreeMap<(TopicId, i32), DirectoryId>,
    ) -> Vec<Record> {
        let found = partitions.iter().filter_map(|((topic, index), directory)| {
            let topic = self.image.topics.topic_by_id(*topic)?;
            Some((topic, *index, topic.partitions.get(index)?, *directory))
        });
        let changes = found.filter_map(|(topic, index, partition, directory)| {
            self.build_partition_change(topic, index, partition, |change| {
                change.transition = BrokerTransition::removing(id);
                // A replica without its log also leaves the eligible leader replicas.
                let without_log = (directory == EMPTY).then_some(id);
                change.transition.broker_with_unclean_shutdown = without_log;
                change.transition.broker_with_lost_replica = without_log;
                change.election = self.election_for_topic(&topic.name);
                change.isr.retain(|replica| *replica != id);
            })
        });
        changes.map(Record::from).collect()
    }
}
