//! Replicas in a log directory whose disk hangs. They stop acting in an outdated role, and leaders
//! withdraw once the disk is stuck. The directory stays online, so they return with the disk.
//!
//! Leaders withdraw only from `metadata.version` 3.7-IV2 on. A write that has begun gets its
//! response when the disk returns. No move to a hanging disk starts. A running move pauses, and
//! cannot be cancelled until the disk returns.
//!
//! To *withdraw* is to report the directory as `LOST`, upon which the controller takes the replica
//! out of the ISR and elects another leader.

use std::sync::Arc;

use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use crate::metadata_updates::assigned_dir;
use crate::partition::Partition;
use barnabas_base::TopicId;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_metadata::image::brokers::LOST;
use barnabas_metadata::image::{MetadataImage, topics};

impl ReplicaManager {
    /// Has the metadata applied again to the replicas in a directory that has become stuck or works
    /// again, so that they withdraw or return. May block.
    pub fn review_dir(&self, dir: &Arc<LogDir>) {
        let mut keys: Vec<_> = self.partitions_in(dir).iter().map(|it| it.key()).collect();
        keys.extend(
            self.pending_updates
                .lock()
                .queues
                .get(&dir.id())
                .into_iter()
                .flat_map(|it| &it.keys),
        );
        for key in keys {
            self.background.reapplied.insert(key);
        }
    }

    /// Applies as much of a partition's registration as needs neither its log nor the disk.
    pub(crate) fn apply_without_disk(
        &self,
        image: &MetadataImage,
        dir: &LogDir,
        key: PartitionKey,
    ) {
        let registration = image.partition_by_id(key.0, key.1);
        let Some(registration) = registration.filter(|it| it.replicas.contains(&self.node)) else {
            return;
        };
        let Some(partition) = self.partition(key.0, key.1) else {
            if dir.watch.is_stuck() && self.can_hand_over(image, key.0, registration) {
                self.failed_creations.lock().insert(key);
                self.withdrawn_creations.lock().insert(key);
                self.background.dir_assignments.insert(key);
            }
            return;
        };

        // Taking the new role needs the lock of the log, which a hanging write may hold. The
        // announcement needs no lock, and makes the partition refuse requests in its old role.
        partition.announce_epoch(registration.leader_epoch);
        self.apply_assigned_dir(image, &partition, registration);
    }

    /// Records the directory in the metadata, and decides whether a stuck replica withdraws.
    pub(crate) fn apply_assigned_dir(
        &self,
        image: &MetadataImage,
        partition: &Partition,
        registration: &topics::Partition,
    ) {
        let assigned = assigned_dir(registration, self.node);
        partition.set_assigned_dir(assigned, registration.has_leader());
        let mut withdrawal = partition.withdrawal.lock();
        withdrawal.is_stuck = partition.dir().watch.is_stuck()
            && (assigned == Some(LOST)
                || self.can_hand_over(image, partition.topic_id, registration));
        if withdrawal.is_stuck && assigned != Some(LOST) {
            drop(withdrawal);
            self.background.dir_assignments.insert(partition.key());
        }
    }

    /// Whether this node leads the partition, and enough other replicas are in sync to take over.
    ///
    /// If the ISR fell below `min.insync.replicas`, the controller would move the replica to the
    /// eligible leader replicas. It could not be elected there while its directory counts as lost,
    /// and Kafka's controllers clear that list when it reports its directory again. So replicas
    /// withdraw one by one, each when it is the leader. Followers leave the ISR through their lag.
    fn can_hand_over(
        &self,
        image: &MetadataImage,
        topic: TopicId,
        registration: &topics::Partition,
    ) -> bool {
        registration.leader == self.node
            && image
                .topics
                .topic_by_id(topic)
                .is_some_and(|it| registration.isr.len() > self.min_in_sync(image, &it.name).max(1))
    }
}
