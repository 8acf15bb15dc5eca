//! Replicas in a log directory whose disk hangs. They stop acting in an outdated role, and withdraw
//! from the ISR once the disk is stuck. The directory stays online, so they return with the disk.

use std::sync::Arc;

use crate::changed_partitions::PartitionKey;
use crate::manager::{ReplicaManager, is_created_lazily};
use crate::metadata_updates::assigned_dir;
use crate::partition::Partition;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_metadata::image::brokers::LOST;
use barnabas_metadata::image::{MetadataImage, topics};

impl ReplicaManager {
    /// Decides anew about the replicas in a directory that has become stuck, or works again.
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
            if dir.watch.is_stuck()
                && registration.leader == self.node
                && registration.isr.len() > 1
            {
                self.failed_creations.lock().insert(key);
                self.withdrawn_creations.lock().insert(key);
                self.background.dir_assignments.insert(key);
            }
            return;
        };
        partition.announce_epoch(registration.leader_epoch);
        self.apply_assigned_dir(&partition, registration);
    }

    /// Records the directory in the metadata, and decides whether a stuck replica withdraws.
    pub(crate) fn apply_assigned_dir(
        &self,
        partition: &Partition,
        registration: &topics::Partition,
    ) {
        let assigned = assigned_dir(registration, self.node);
        partition.set_assigned_dir(assigned, registration.has_leader());
        let mut withdrawal = partition.withdrawal.lock();
        withdrawal.is_stuck = partition.dir().watch.is_stuck()
            && (assigned == Some(LOST) || self.is_better_out_of_sync(partition, registration));
        if withdrawal.is_stuck && assigned != Some(LOST) {
            drop(withdrawal);
            self.background.dir_assignments.insert(partition.key());
        }
    }

    fn is_better_out_of_sync(
        &self,
        partition: &Partition,
        registration: &topics::Partition,
    ) -> bool {
        // A start takes a withdrawn replica without files for a lost one. Such replicas withdraw one
        // by one as leaders, so that the last of them stays.
        let may_lack_files =
            is_created_lazily(&partition.name.topic) && partition.reader().log_end_offset() == 0;
        registration.isr.len() > 1
            && registration.isr.contains(&self.node)
            && (registration.leader == self.node || !may_lack_files)
    }
}
