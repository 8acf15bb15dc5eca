//! Queues a partition for the background tasks: retention, compaction, the expiry of producers and
//! the deletion of files.

use std::sync::atomic::Ordering;

use super::config::duration_from_ms;
use super::partition::Partition;
use crate::background_work::PendingDeletion;
use crate::changed_partitions::PartitionKey;
use barnabas_log::log::DeletedFiles;
use barnabas_os::clock;

impl Partition {
    /// Queues the partition for the next retention or compaction round, which is cheap if it is
    /// queued.
    pub(crate) fn queue_for_cleanup(&self) {
        // Each commit gets here, and the flag is almost always set. A load is cheaper than a swap.
        if !self.is_cleanup_queued.load(Ordering::Relaxed)
            && !self.is_cleanup_queued.swap(true, Ordering::AcqRel)
        {
            let changed = if self.reader().config().compact {
                &self.background.cleaning
            } else {
                &self.background.retention
            };
            changed.insert(self.key());
        }
    }

    /// Queues the partition even if it is queued, because a new `cleanup.policy` has another queue.
    pub(crate) fn requeue_for_cleanup(&self) {
        self.is_cleanup_queued.store(false, Ordering::Release);
        self.queue_for_cleanup();
    }

    pub fn key(&self) -> PartitionKey {
        (self.topic_id, self.name.partition)
    }

    /// Schedules the expiry of producer state, which is cheap if it is already scheduled.
    pub(crate) fn schedule_producer_expiry(&self) {
        let is_scheduled = &self.is_producer_expiry_scheduled;
        if !is_scheduled.load(Ordering::Relaxed) && !is_scheduled.swap(true, Ordering::AcqRel) {
            self.background.producers.insert(self.key());
        }
    }

    /// Updates the expiry timer after a configuration change or the deletion of the partition.
    pub(crate) fn reschedule_producer_expiry(&self) {
        if self.is_producer_expiry_scheduled.load(Ordering::Acquire) {
            self.background.producers.insert(self.key());
        }
    }

    /// Queues the partition for the periodic check for hanging transactions, if it has an open
    /// transaction and is not queued yet.
    pub(crate) fn watch_open_transaction(&self) {
        if self.reader().first_open_txn_offset().is_some()
            && !self.is_transaction_watched.swap(true, Ordering::SeqCst)
        {
            self.background.open_transactions.insert(self.key());
        }
    }

    /// Deletes files after `file.delete.delay.ms`, so that current readers can finish.
    pub(crate) fn delete_files_later(&self, files: DeletedFiles) {
        let delay = duration_from_ms(self.reader().config().file_delete_delay_ms);
        let files = PendingDeletion::Files(self.dir().id(), files);
        self.background
            .schedule_deletion(clock::now() + delay, files);
    }
}
