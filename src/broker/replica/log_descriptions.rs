//! Describes the logs of partitions without a leader, so that the controller can elect the best
//! one.

use std::sync::atomic::Ordering;

use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_protocol::messages::broker_heartbeat::{
    EpochStart, LeaderlessPartition, LogDescription,
};

/// The number of leader epochs in a description. The logs of a partition differ only in their last
/// few epochs, unless one of them is clearly outdated.
const EPOCHS_MAX: usize = 8;

impl ReplicaManager {
    /// Whether this replica has recovered from a crash, and the controller has yet to compare its
    /// log with that of another eligible leader replica. Such a log may come from an old snapshot
    /// of the disk.
    pub(crate) fn awaits_comparison(&self, partition: &Partition) -> bool {
        let (topic, index) = partition.key();
        let image = self.effective_image.borrow();
        self.is_unconfirmed(partition)
            && image
                .partition_by_id(topic, index)
                .is_some_and(|it| it.elr.len() > 1 && it.elr.contains(&self.node))
    }

    /// Whether the log was recovered from a crash, and has not been in the ISR of a leader since.
    fn is_unconfirmed(&self, partition: &Partition) -> bool {
        self.has_crashed() && !partition.was_in_sync.load(Ordering::Relaxed)
    }

    /// Returns `None` until this node has applied the loss of the leader. Needs no disk.
    pub fn describe_log(&self, wanted: &LeaderlessPartition) -> Option<LogDescription> {
        let topic = wanted.topic_id;
        let index = wanted.index;
        let image = self.effective_image.borrow().clone();

        // Before this node has applied the epoch without a leader, its log can still grow, and the
        // controller would compare an outdated description.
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
