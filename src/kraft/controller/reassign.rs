//! Partition reassignments: new replicas are added first, and the old ones are removed once all
//! remaining replicas are in sync (ReplicationControlManager.alterPartitionReassignments, KIP-455).

use barnabas_base::NodeId;
use barnabas_metadata::image::topics::{LeaderRecovery, Partition, Topic};
use barnabas_metadata::record::{PartitionChangeRecord, Record};
use barnabas_protocol::error::{ErrorCode, Refusal};

use super::decision::{ControllerResult, Decision};
use super::requests::{AlterReassignments, PartitionResultsByName, Reassignment};
use super::state::ControllerState;

impl ControllerState {
    /// Handles AlterPartitionReassignments: starts, replaces or cancels the reassignment of each
    /// requested partition.
    pub(super) fn alter_reassignments(
        &self,
        request: &AlterReassignments,
    ) -> ControllerResult<PartitionResultsByName<Result<(), Refusal>>> {
        let mut records = Vec::new();
        let mut reply = Vec::new();
        for (name, moves) in &request.topics {
            let results = moves.iter().map(|reassignment| {
                let allowed = request.allow_replication_factor_change;
                let change = self.reassign_partition(name, reassignment, allowed);
                let result = change.map(|change| records.extend(change.map(Record::from)));
                (reassignment.partition, result)
            });
            reply.push((name.clone(), results.collect()));
        }
        Decision::new(records, reply)
    }

    fn reassign_partition(
        &self,
        name: &str,
        reassignment: &Reassignment,
        allow_replication_factor_change: bool,
    ) -> Result<Option<PartitionChangeRecord>, Refusal> {
        let unknown =
            |message: String| Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
        let Some(topic) = self.image.topics.topic_by_name(name) else {
            return unknown(format!("Unable to find a topic named {name}."));
        };
        let index = reassignment.partition;
        let Some(partition) = topic.partitions.get(&index) else {
            return unknown(format!("Unable to find partition {name}:{index}."));
        };
        match &reassignment.replicas {
            None => self.cancel_reassignment(topic, index, partition),
            Some(target) => {
                self.check_assignment(target, None)?;
                if !allow_replication_factor_change {
                    check_replication_factor(partition, target)?;
                }
                Ok(self.start_reassignment(topic, index, partition, target))
            }
        }
    }

    fn start_reassignment(
        &self,
        topic: &Topic,
        index: i32,
        partition: &Partition,
        target: &[NodeId],
    ) -> Option<PartitionChangeRecord> {
        let removing = difference(&partition.replicas, target);
        let adding = difference(target, &partition.replicas);
        self.build_partition_change(topic, index, partition, |change| {
            change.replicas = target.iter().chain(&removing).copied().collect();
            // If the new target adds or removes no replica, that part of an ongoing reassignment
            // stays as it is.
            if !removing.is_empty() {
                change.removing = removing;
            }
            if !adding.is_empty() {
                change.adding = adding;
            }
        })
    }

    /// Cancels a reassignment: removes the replicas that it was adding and keeps those that it was
    /// removing.
    fn cancel_reassignment(
        &self,
        topic: &Topic,
        index: i32,
        partition: &Partition,
    ) -> Result<Option<PartitionChangeRecord>, Refusal> {
        if !partition.is_reassigning() {
            return Err(Refusal::from_code(ErrorCode::NoReassignmentInProgress));
        }
        let stays = |id: &NodeId| !partition.adding.contains(id);
        let replicas: Vec<_> = partition.replicas.iter().copied().filter(stays).collect();
        let mut isr: Vec<_> = partition.isr.iter().copied().filter(stays).collect();
        let mut loses_records = false;
        if isr.is_empty() {
            let name = &topic.name;
            let refuse =
                |message: String| Refusal::new(ErrorCode::InvalidReplicaAssignment, message);
            // Kafka takes the first replica, although an eligible one has all committed records.
            let is_down = |id: &NodeId| !self.image.brokers.is_active(*id);
            let rank = |id: &&NodeId| (!partition.elr.contains(id), is_down(id));
            let best = replicas.iter().min_by_key(rank).ok_or_else(|| {
                let message = "Invalid replica assignment: addingReplicas contains all replicas.";
                refuse(message.to_owned())
            })?;
            // Only replicas that the reassignment was adding are in sync, so cancelling it loses
            // records.
            if !self.is_unclean_election_enabled(name) {
                return Err(refuse(format!(
                    "Unable to revert partition assignment for {name}:{index} because it would \
                     require an unclean leader election."
                )));
            }
            isr.push(*best);
            loses_records = !partition.elr.contains(best);
        }
        let mut change = self.build_partition_change(topic, index, partition, |change| {
            change.election = self.election_for_topic(&topic.name);
            change.isr = isr;
            change.replicas = replicas;
            change.removing = Vec::new();
            change.adding = Vec::new();
        });

        // The builder takes the election of any member of the new ISR for a clean one. The mark is
        // set even if that member cannot lead yet, because its later election looks clean too.
        if loses_records && let Some(change) = &mut change {
            change.leader_recovery_state = LeaderRecovery::Recovering.code();
            change.unclean_election_timestamp = self.wall_ms;
        }
        Ok(change)
    }
}

fn check_replication_factor(partition: &Partition, target: &[NodeId]) -> Result<(), Refusal> {
    let stays = |id: &&NodeId| !partition.removing.contains(id);
    let now = partition.replicas.iter().filter(stays).count();
    if now == target.len() {
        return Ok(());
    }
    let message = format!(
        "The replication factor is changed from {now} to {}",
        target.len()
    );
    Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message))
}

/// The brokers that are in `a` but not in `b`, sorted by id.
fn difference(a: &[NodeId], b: &[NodeId]) -> Vec<NodeId> {
    let mut left: Vec<_> = a.iter().copied().filter(|id| !b.contains(id)).collect();
    left.sort_by(Ord::cmp);
    left
}
