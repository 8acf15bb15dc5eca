//! Moves the leadership of a partition with Kafka's own operations: a reassignment makes the node the
//! preferred replica, and a preferred election makes it the leader once it is in sync. The automatic
//! balancing of leaders therefore keeps it there.

use std::time::Duration;

use super::cluster::Cluster;
use super::pending::{Pending, retry};
use barnabas_api_common::auto_creation::create_internal_topic;
use barnabas_base::{NodeId, TopicPartition};
use barnabas_controller::requests::{AlterReassignments, ElectLeaders, Election, Reassignment};
use barnabas_metadata::image::topics::Partition;

/// The time for a move, which may have to copy a log or outlast the session of a frozen node.
const TIME_MAX: Duration = Duration::from_secs(30);

impl Cluster {
    /// Creates the internal topic of a coordinator through the broker `through`, unless it exists.
    pub(super) async fn create_internal_topic(
        &self,
        name: &'static str,
        through: NodeId,
    ) -> Result<(), Pending> {
        if self.image()?.topics.topic_by_name(name).is_none() {
            let node = self.node(through)?;
            let created = node.on_broker(move |it| async move {
                Ok(create_internal_topic(&it.node, &it.controller, name).await?)
            });
            created.await?;
            self.wait_for_metadata(|image| image.topics.topic_by_name(name).is_some())
                .await;
        }
        Ok(())
    }

    /// Makes `node` the leader and the first replica, and waits until all running brokers have applied that.
    pub(super) async fn move_leader(
        &self,
        name: &TopicPartition,
        before: &Partition,
        node: NodeId,
    ) -> Result<(), Pending> {
        // Let the followers catch up first, since the end of the reassignment may cause an
        // election.
        retry(TIME_MAX, || self.settle()).await?;
        if before.replicas.first() != Some(&node) {
            let replicas = replicas_led_by(node, before.replicas.clone(), &self.running_ids());
            self.reassign(name, replicas).await?;
        }
        retry(TIME_MAX, || self.elect(name, node)).await?;
        self.wait_until_applied().await;
        Ok(())
    }

    async fn reassign(&self, name: &TopicPartition, replicas: Vec<NodeId>) -> Result<(), Pending> {
        let reassignment = Reassignment {
            partition: name.partition,
            replicas: Some(replicas),
        };
        let request = AlterReassignments {
            topics: vec![(name.topic.to_string(), vec![reassignment])],
            allow_replication_factor_change: false,
        };
        let results = self.send_to_controller(request).await?;
        let mut results = results.into_iter().flat_map(|(_, partitions)| partitions);
        Ok(results.try_for_each(|(_, result)| result)?)
    }

    /// Succeeds if `node` leads the partition and its reassignment has ended; otherwise asks for the
    /// election if that can succeed.
    async fn elect(&self, name: &TopicPartition, node: NodeId) -> Result<(), Pending> {
        let image = self.image()?;
        let running = self.running_ids();
        let partition = image.partition(&name.topic, name.partition);
        let partition = partition.ok_or_else(|| Pending::new("the topic was deleted"))?;
        if partition.leader == node && partition.has_preferred_leader() {
            // A reassignment does not end while one of its remaining replicas is down.
            let is_gone = |id: &NodeId| !running.contains(id) && !partition.removing.contains(id);
            return if !partition.is_reassigning() || partition.replicas.iter().any(is_gone) {
                Ok(())
            } else {
                Err(Pending::new("the reassignment has not ended"))
            };
        }
        if !partition.isr.contains(&node) {
            return Err(Pending::new(format_args!("node {node} is not in sync")));
        }
        // The election would truncate records with acks=1 that the node has not copied.
        self.settle().await?;
        let request = ElectLeaders {
            election: Election::Preferred,
            partitions: Some(vec![(name.topic.to_string(), vec![name.partition])]),
            waited: Default::default(),
        };
        // The next check reads the result from the metadata.
        self.send_to_controller(request).await?;
        Err(Pending::new(format_args!("node {node} is not elected")))
    }
}

/// The replicas with `node` as the first. If it is new, it replaces one that is down, or else the last.
fn replicas_led_by(node: NodeId, mut replicas: Vec<NodeId>, running: &[NodeId]) -> Vec<NodeId> {
    let own = replicas.iter().position(|id| *id == node);
    let replaced = own.or_else(|| replicas.iter().rposition(|id| !running.contains(id)));
    replicas.remove(replaced.unwrap_or(replicas.len() - 1));
    replicas.insert(0, node);
    replicas
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_keeps_the_number_of_replicas() {
        let ids = |ids: &[i32]| Vec::from_iter(ids.iter().copied().map(NodeId));
        let moved =
            |node, replicas, running| replicas_led_by(NodeId(node), ids(replicas), &ids(running));
        assert_eq!(moved(3, &[1, 2, 3], &[1, 3]), ids(&[3, 1, 2]));
        assert_eq!(moved(4, &[1, 2, 3], &[1, 2, 3, 4]), ids(&[4, 1, 2]));
        assert_eq!(moved(4, &[1, 2, 3], &[1, 3, 4]), ids(&[4, 1, 3]));
        assert_eq!(moved(2, &[1], &[1, 2]), ids(&[2]));
    }
}
