//! Keeps a replica that has lost its log from leading with an empty one, which would make all other
//! replicas truncate theirs. A log is lost if its disk was replaced or its files were removed.
//!
//! ```text
//!        found at the start             in the metadata       another replica leads, an unclean
//! log ──────────────────────> lost ─────────────────────> EMPTY ──────────────────────────────> log
//!                                                              election, or the log is put back
//! ```
//!
//! The broker stays fenced until the metadata names [`EMPTY`] as the directory of such a replica.
//! Until then its checkpoints keep the offsets of the log, so that a crash does not hide the loss.
//! Below [`MetadataVersion::DIRECTORIES`], partition records have no directories, so none of this
//! applies.
//!
//! Controllers of Apache Kafka and of earlier releases leave such a replica among the eligible
//! leader replicas (ELR). It then copies the log as an *eligible copy*, which stays [`EMPTY`] in
//! the metadata until it has left the ELR.
//!
//! An only replica on a disk that stays goes on without its records, as in Kafka. If tiered storage
//! depends on it, it takes the same way, but gets its log back at once. From the unclean election
//! that follows, leaders learn that they must search the store, and groups that their offsets may
//! be beyond the log.
//!
//! `EMPTY` is a reserved directory id. In the metadata, it states that a replica has lost its log.

use std::collections::HashSet;
use std::sync::Arc;

use crate::changed_partitions::PartitionKey;
use crate::manager::{ReplicaManager, is_created_lazily};
use crate::partition::Partition;
use barnabas_base::logging::{error, warn};
use barnabas_base::{DirectoryId, TopicPartition};
use barnabas_log::dirs::LogHandle;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::{EMPTY, LOST};
use barnabas_metadata::image::topics;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_metadata::restores::Restore;
use barnabas_metadata::version::MetadataVersion;
use barnabas_metadata::view::AssignedPartition;

const LOGGER: &str = "barnabas::replica::dirs::lost_logs";

impl ReplicaManager {
    /// Waits until the controller can no longer elect a replica in place of its lost log, and knows
    /// the logs that are back. Kafka's controllers elect when they unfence a broker, but not when
    /// it reports a directory afterwards.
    pub async fn wait_until_lost_logs_are_reported(&self) {
        let mut images = self.effective_image.subscribe();
        let is_back =
            |it: &Arc<Partition>| it.assigned_dir() == Some(EMPTY) && it.dir_to_register() != EMPTY;
        let is_reported = || {
            let has_lost_logs = !self.lost_logs.lock().is_empty();
            !has_lost_logs && !self.partitions().iter().any(is_back)
        };
        // The wait cannot fail: the manager owns the sender.
        while !is_reported() && images.changed().await.is_ok() {}
    }

    /// Deletes unflushed logs whose segments were removed, so that they count as missing. Once they
    /// are open, they look like logs after a power loss.
    pub(super) fn delete_logs_without_segments(&self, image: &MetadataImage) {
        if image.features.metadata_version() < MetadataVersion::DIRECTORIES {
            return;
        }
        let dirs = self.dirs.dirs();
        let partitions = image.partitions_on_broker(self.node);
        for AssignedPartition { topic, index, .. } in
            partitions.filter(|it| it.registration.replicas.len() > 1)
        {
            let name = TopicPartition::new(topic.name.clone(), index);
            for dir in &dirs {
                if let Err(fault) = dir.delete_if_segments_are_removed(&name, topic.id) {
                    self.background.report_fault(&name, &fault);
                }
            }
        }
    }

    /// Finds the lost logs at the start, and queues their report. The checkpoints of `strays`
    /// belong to earlier topics with the same name.
    pub(super) fn find_lost_logs(&self, image: &MetadataImage, strays: &HashSet<TopicPartition>) {
        if image.features.metadata_version() < MetadataVersion::DIRECTORIES {
            return;
        }
        for assigned in image.partitions_on_broker(self.node) {
            let AssignedPartition {
                topic,
                index,
                registration,
            } = assigned;
            let name = TopicPartition::new(topic.name.clone(), index);
            let is_only_replica = registration.replicas.len() == 1;
            if !is_only_replica {
                self.delete_emptied_log(&name);
            } else if self.dirs.has_lost_all_segments(&name) {
                warn!(partition = %name, data_at_risk = true, "the segments of the only replica are missing, the partition continues without its records");
            }
            let key = (topic.id, index);
            let directory = registration.directory(self.node);
            let reports_loss = is_only_replica && loss_concerns_tiering(image, &assigned);
            if reports_loss {
                self.find_lost_tail(key, &name, directory);
            }
            if self.dirs.log(&name).is_some() || self.dirs.has_damaged(&name) {
                continue;
            }
            if is_only_replica && self.may_have_offline_original(key) {
                continue;
            }
            if directory == Some(EMPTY) && is_only_replica && !self.dirs.has_offline() {
                warn!(partition = %name, data_at_risk = true, "the log of the only replica is still missing after a restart, the partition continues without its records");
            }
            let is_disk_gone = directory.is_some_and(|id| self.is_replaced_dir(id));
            let is_removed = !strays.contains(&name) && self.had_records(&name);
            if directory == Some(EMPTY) || !(is_disk_gone || is_removed) {
                continue;
            }
            if self.can_copy_from_leader(registration) {
                // The controller may still count this replica as having all records. It notices a
                // replaced disk by its new directory id, but a removed log has to be reported.
                if is_removed {
                    warn!(partition = %name, "the log of a replica is missing, it is copied from the leader");
                    self.report_lost_log(key, name);
                }
            } else if is_only_replica && directory.is_some_and(|id| self.is_usable_dir(id)) {
                if self.needed_copy(key, registration).is_none() {
                    warn!(partition = %name, data_at_risk = true, "the log of the only replica is missing, the partition continues without its records");
                }
                if reports_loss {
                    self.report_accepted_loss(key, name);
                }
            } else {
                error!(
                    partition = %name,
                    "the log of a replica is missing, so it cannot lead: if no other replica is \
                     elected, put the log back and restart the node, or accept the loss of records \
                     with `barnabas leader-election --election-type unclean`; for an only replica, \
                     a restart without the log accepts it too"
                );
                self.report_lost_log(key, name);
            }
        }
    }

    /// Records it if the log of an only replica may be an old copy. `directory` is the one in the
    /// metadata.
    fn find_lost_tail(
        &self,
        key: PartitionKey,
        name: &TopicPartition,
        directory: Option<DirectoryId>,
    ) {
        if let Some(assigned) = directory {
            self.dirs.inherit_checkpoints(name, assigned);
        }
        // A new disk has no checkpoints that would show the age of a log that was put back.
        let is_put_back = directory.is_some_and(|id| id == EMPTY || self.is_replaced_dir(id));
        if (is_put_back || self.dirs.ends_before_checkpoint(name))
            && let Err(fault) = self.dirs.store_lost_tail(name)
        {
            self.background.report_fault(name, &fault);
        }
        if !is_put_back && self.has_lost_synced_records(name) {
            warn!(partition = %name, data_at_risk = true, "the log of the only replica has lost its last records, the partition continues without those that were not uploaded");
            self.report_accepted_loss(key, name.clone());
        }
        self.keep_loss_in_checkpoint(name);
    }

    /// Treats the new log of an only replica that has lost its own as a short one, because an
    /// operator may still replace it by an old copy.
    pub(crate) fn record_loss_in_new_log(&self, name: &TopicPartition, handle: &LogHandle) {
        // The log can be used without the file, since an empty one is always compared.
        if let Err(fault) = handle.log.lock().store_lost_tail() {
            self.background.report_fault(name, &fault);
        }
        self.keep_loss_in_checkpoint(name);
    }

    fn keep_loss_in_checkpoint(&self, name: &TopicPartition) {
        if self.dirs.keep_high_watermark_of_short_log(name) {
            self.background.request_high_watermark_checkpoint();
        }
    }

    /// Like [`Self::report_lost_log`], for an only replica that goes on after the report.
    fn report_accepted_loss(&self, key: PartitionKey, name: TopicPartition) {
        self.accepted_losses.lock().insert(key);
        self.report_lost_log(key, name);
    }

    /// Registers a log as lost, and queues its report to the controller.
    fn report_lost_log(&self, key: PartitionKey, name: TopicPartition) {
        // The offsets in the checkpoints are what has revealed the loss. They must stay until the
        // metadata records it, or the start after another crash would create an empty log.
        self.dirs.keep_offsets_of_lost_log(&name);
        self.lost_logs.lock().insert(key, name);
        self.background.dir_assignments.insert(key);
    }

    /// Forgets the lost logs that `image` records as such, or no longer assigns to this node.
    /// Returns their topics. Their offsets must then leave the checkpoints before a new
    /// log is created.
    pub(crate) fn forget_reported_logs(&self, image: &MetadataImage) -> Vec<Arc<str>> {
        let mut lost = self.lost_logs.lock();
        let reported = lost.extract_if(|(topic, index), _| {
            let registration = image.partition_by_id(*topic, *index);
            let directory = registration.and_then(|it| it.directory(self.node));
            directory.is_none_or(|id| id == EMPTY)
        });
        let reported: Vec<_> = reported.collect();
        for (_, name) in &reported {
            self.dirs.forget_offsets_of_lost_log(name);
        }
        reported.into_iter().map(|(_, name)| name.topic).collect()
    }

    /// Whether the metadata records the loss of this replica's log, so that no clean election can
    /// choose it, whatever log it finds.
    pub(super) fn is_known_as_lost(&self, registration: &topics::Partition) -> bool {
        registration.directory(self.node) == Some(EMPTY)
            && !registration.isr.contains(&self.node)
            && !registration.elr.contains(&self.node)
    }

    /// Whether another replica leads, and this one cannot be elected before it has caught up.
    pub(crate) fn can_copy_from_leader(&self, registration: &topics::Partition) -> bool {
        self.has_other_leader(registration) && !registration.elr.contains(&self.node)
    }

    /// Whether another replica leads, and this one is out of sync.
    pub(crate) fn has_other_leader(&self, registration: &topics::Partition) -> bool {
        registration.has_leader() && !registration.isr.contains(&self.node)
    }

    /// The broker epoch for the clean shutdown file, or -1 if the controller must treat the next
    /// start like one after a crash. There are two such cases.
    ///
    /// An eligible copy is incomplete, but the next process would take it for the original log that
    /// was put back. The controller must therefore remove it from the eligible leader replicas. And
    /// a log that has not been compared with the others since a crash must not become trusted
    /// through a mere restart.
    pub(crate) fn epoch_of_clean_shutdown(&self, broker_epoch: i64) -> i64 {
        let is_in_doubt = self
            .partitions()
            .iter()
            .any(|it| it.is_eligible_copy() || self.awaits_comparison(it));
        if is_in_doubt { -1 } else { broker_epoch }
    }

    /// Whether the checkpoints of the previous process show that the partition had records here. If
    /// a directory has lost its checkpoints, that is assumed for every log that is not created
    /// lazily.
    fn had_records(&self, name: &TopicPartition) -> bool {
        self.dirs.dirs().iter().any(|dir| {
            dir.has_checkpointed_records(name)
                || (dir.has_lost_checkpoints() && !is_created_lazily(&name.topic))
        })
    }

    /// Whether a log is shorter than at the last checkpoint, which no crash explains. After a crash
    /// that does, the election counts as unclean anyway.
    fn has_lost_synced_records(&self, name: &TopicPartition) -> bool {
        let was_synced = self.dirs.log(name).is_some_and(|log| {
            log.dir.clean_broker_epoch().is_some() || log.reader.config().syncs_every_record()
        });
        was_synced && self.dirs.ends_before_checkpoint(name)
    }

    /// Whether a directory in the metadata is none of this node's, not even an offline one.
    fn is_replaced_dir(&self, id: DirectoryId) -> bool {
        !self.is_usable_dir(id) && !self.dirs.has_offline()
    }

    /// Whether a directory id in the metadata is that of an online directory, or a reserved id
    /// other than `LOST`.
    fn is_usable_dir(&self, id: DirectoryId) -> bool {
        (id.is_reserved() && id != LOST) || self.dirs.dir(id).is_some()
    }

    /// Deletes a log whose flushed segments were removed, so that it counts as missing.
    fn delete_emptied_log(&self, name: &TopicPartition) {
        if !self.dirs.has_lost_all_segments(name) {
            return;
        }
        match self.dirs.delete(name) {
            Ok(deleted) => deleted.into_iter().for_each(|it| self.delete_dir_later(it)),
            Err(fault) => self.background.report_fault(name, &fault),
        }
    }
}

/// Whether tiered storage must learn of a loss in this partition. A restored partition that has had
/// no leader yet is exempt, because the start needs its log and fills it from the backup.
fn loss_concerns_tiering(image: &MetadataImage, partition: &AssignedPartition<'_>) -> bool {
    let topic = &*partition.topic.name;
    let is_restored = |it: Restore| it.awaits_leader(partition.registration);
    (topic == REMOTE_LOG_METADATA_TOPIC || image.is_tiered(topic))
        && !image.restore().is_some_and(is_restored)
}

#[cfg(test)]
#[path = "lost_logs_test.rs"]
pub(super) mod tests;
