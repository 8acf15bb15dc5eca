//! Describes the logs of partitions without a leader, so that the controller can elect the best one.

use std::sync::atomic::Ordering;

use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_protocol::messages::broker_heartbeat::{
    EpochStart, LeaderlessPartition, LogDescription,
};

/// Logs that are compared differ only in their last few epochs, unless one is clearly outdated.
const EPOCHS_MAX: usize = 8;

impl ReplicaManager {
    /// Whether a replica that may be a snapshot still awaits its comparison with another eligible one.
    pub(crate) fn awaits_comparison(&self, partition: &Partition) -> bool {
        let (topic, index) = partition.key();
        let image = self.effective_image.borrow();
        self.is_unconfirmed(partition)
            && image
                .partition_by_id(topic, index)
                .is_some_and(|it| it.elr.len() > 1 && it.elr.contains(&self.node))
    }

    fn is_unconfirmed(&self, partition: &Partition) -> bool {
        self.has_crashed() && !partition.was_in_sync.load(Ordering::Relaxed)
    }

    /// Returns `None` until this node has applied the loss of the leader. Needs no disk.
    pub fn describe_log(&self, wanted: &LeaderlessPartition) -> Option<LogDescription> {
        let topic = wanted.topic_id;
        let index = wanted.index;
        let image = self.effective_image.borrow().clone();
        image
            .partition_by_id(topic, index)
            .filter(|it| it.leader_epoch == wanted.leader_epoch)?;
        let mut description = LogDescription {
            partition: wanted.clone(),
            ..LogDescription::default()
        };
        if let Some(partition) = self.partition(topic, index).filter(|it| !it.is_offline()) {
            description.is_unconfirmed = self.is_unconfirmed(&partition);
            let log = partition.reader();
            let end = log.log_end_offset();
            let mut epochs = log.epochs().entries();
            epochs.retain(|(_, offset)| *offset < end);
            let last = epochs.drain(epochs.len().saturating_sub(EPOCHS_MAX)..);
            description.last_epochs = last
                .map(|(epoch, offset)| EpochStart { epoch, offset })
                .collect();
            description.start_offset = log.log_start_offset();
            description.end_offset = end;
        }
        Some(description)
    }
}
