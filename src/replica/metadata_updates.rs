//! Applies metadata changes to the replicas of this node: creates, configures and removes
//! partitions, and updates their leader and ISR.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;

use super::manager::{ReplicaManager, is_created_lazily};
use super::partition::config::{self, PartitionConfig};
use super::partition::isr::LeaderAndIsr;
use super::partition::{Partition, Removal};
use crate::background_work::RETRY_DELAY;
use barnabas_base::logging::{debug, error, info};
use barnabas_base::order::CollectTree;
use barnabas_base::{DirectoryId, NodeId, TopicId, TopicPartition};
use barnabas_log::dirs::Checkpoints;
use barnabas_log::dirs::CreateLogError;
use barnabas_log::dirs::log_dir::NewLog;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::{EMPTY, LOST};
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::image::topics::{self, Topic};
use barnabas_os::{clock, tasks};

const LOGGER: &str = "barnabas::replica::metadata_updates";

const THREADS_MAX: usize = 16;

/// A topic, a partition index and the registration of this partition in the metadata.
type RegisteredPartition<'a> = (&'a Arc<Topic>, i32, &'a Arc<topics::Partition>);

impl ReplicaManager {
    /// Applies the changes between the previous metadata image and `image`. Blocks on disk I/O.
    pub fn apply_metadata_changes(&self, image: &Arc<MetadataImage>, changes: &Changes) {
        let mut applied = self.applied_image.lock();
        let before = applied.replace(image.clone()).unwrap_or_default();
        for (id, name) in &changes.removed_topics {
            self.delete_topic(*id, name, &before);
        }
        let changed = changes.partitions.iter().flat_map(|(id, indexes)| {
            let topic = image.topics.topic_by_id(*id);
            topic.into_iter().flat_map(|topic| {
                let registered =
                    move |index: &i32| Some((topic, *index, topic.partitions.get(index)?));
                indexes.iter().filter_map(registered)
            })
        });
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            changed.partition(|(_, _, it)| it.replicas.contains(&self.node));
        let mut with_removals: BTreeSet<_> =
            changes.removed_topics.values().cloned().collect_tree();
        for (topic, index, _) in elsewhere {
            if self.leave(topic, index) {
                with_removals.insert(topic.name.clone());
            }
        }
        with_removals.extend(self.forget_reported_logs(image));
        if !with_removals.is_empty() {
            let failed = self.dirs.sync();
            self.handle_failed_dirs(failed);
            self.rewrite_checkpoints(&with_removals);
        }
        self.update_partitions(image, here);
        self.apply_config_changes(image, changes);
        if !changes.brokers.is_empty() {
            for partition in self.partitions() {
                partition.handle_event(|it, end| it.apply_brokers(&image.brokers, end));
            }
        }
        self.effective_image.send_replace(image.clone());
    }

    /// Passes configuration changes on to the partitions of a topic, or to all for a broker's
    /// change.
    fn apply_config_changes(&self, image: &MetadataImage, changes: &Changes) {
        if changes.configs.is_empty() {
            return;
        }
        let is_broker = |resource: &Resource| resource.kind == ResourceType::Broker;
        let affects_all = changes.configs.iter().any(is_broker);
        self.leader_quota.apply_options(clock::now());
        self.follower_quota.apply_options(clock::now());
        // The lists of throttled replicas grow with a topic, so each is parsed once.
        let mut configs = HashMap::new();
        let partitions = if affects_all {
            self.partitions()
        } else {
            let of_topics = changes.configs.iter();
            let of_topics = of_topics.filter(|it| it.kind == ResourceType::Topic);
            let topics = of_topics.filter_map(|it| image.topics.topic_by_name(&it.name));
            let local = topics.flat_map(|topic| keys_of(topic));
            local
                .filter_map(|(id, index)| self.partition(id, index))
                .collect()
        };
        for partition in partitions {
            let name = &*partition.name.topic;
            let config = configs
                .entry(partition.topic_id)
                .or_insert_with(|| config::partition_config(&self.options, image, name));
            partition.with_log(|open| open.set_config(config.log.clone()));
            partition.handle_event(|it, end| it.apply_limits(config.isr_limits, end));
            partition.apply_throttles(config, self.node);
            partition.requeue_for_cleanup();
            partition.reschedule_producer_expiry();
        }
    }

    /// Creates or updates partitions.
    pub(super) fn update_partitions(
        &self,
        image: &MetadataImage,
        partitions: Vec<RegisteredPartition<'_>>,
    ) {
        let mut configs = HashMap::new();
        for (topic, _, _) in &partitions {
            configs
                .entry(topic.id)
                .or_insert_with(|| config::partition_config(&self.options, image, &topic.name));
        }
        let count_before = self.partitions.read().len();
        // A new log needs no sync, and more threads would only compete for the log directory.
        let threads = || thread::available_parallelism().map_or(1, |it| THREADS_MAX.min(it.get()));
        tasks::for_each_on_threads(&partitions, threads, |(topic, index, registration)| {
            self.update_partition(image, topic, *index, registration, &configs[&topic.id]);
        });
        if self.partitions.read().len() > count_before {
            self.background.has_new_logs.notify_one();
        }
    }

    fn update_partition(
        &self,
        image: &MetadataImage,
        topic: &Topic,
        index: i32,
        registration: &topics::Partition,
        topic_config: &PartitionConfig,
    ) {
        let partition = match self.partition(topic.id, index) {
            Some(partition) => partition,
            None => match self.create_partition(topic, index, registration, topic_config) {
                Some(partition) => partition,
                None => return,
            },
        };
        partition.apply_throttles(topic_config, self.node);
        let role = LeaderAndIsr::from_registration(registration, topic_config.isr_limits);
        debug!(partition = %partition.name, leader = role.leader.0, epoch = role.leader_epoch.0, "applying leader and ISR");
        if let Err(fault) = partition.set_leader_and_isr(role, &image.brokers) {
            self.background.report_fault(&partition.name, &fault);
        }
        self.background.roles.insert(partition.key());
        partition.withdrawal.lock().registration_changed();
        if !registration.elr.contains(&self.node) {
            partition.set_eligible_copy(false);
        }
        partition.set_assigned_dir(assigned_dir(registration, self.node));
        self.confirm_move(&partition);
        self.report_dir_assignment(&partition);
        partition.queue_for_cleanup();
    }

    fn create_partition(
        &self,
        topic: &Topic,
        index: i32,
        registration: &topics::Partition,
        topic_config: &PartitionConfig,
    ) -> Option<Arc<Partition>> {
        let topic_partition = TopicPartition::new(topic.name.clone(), index);
        let key = (topic.id, index);
        let assigned_dir = assigned_dir(registration, self.node);
        if self
            .dirs
            .is_damaged(&topic_partition, topic.id, assigned_dir)
            || self.lost_logs.lock().contains_key(&key)
        {
            // Loading has already logged the cause. An empty log would hide the records that are
            // left.
            self.offline_partitions.write().insert(key);
            return None;
        }
        let has_withdrawn_without_log =
            assigned_dir == Some(LOST) && self.failed_creations.lock().contains(&key);
        if !has_withdrawn_without_log && !self.may_create_log(&topic_partition, registration) {
            let is_news = self.offline_partitions.write().insert(key);
            if is_news && assigned_dir == Some(EMPTY) {
                error!(partition = %topic_partition, "the log of a replica is still missing, it waits for another leader or an unclean election");
            } else if is_news {
                // An empty log in another directory would hide acknowledged records.
                error!(partition = %topic_partition, directory = assigned_dir.map(tracing::field::display), "the log directory of the partition is offline");
            }
            return None;
        }
        let target_dir = self
            .moves
            .take_preferred_dir(&topic_partition)
            .or(assigned_dir);
        let new = NewLog {
            partition: &topic_partition,
            topic_id: Some(topic.id),
            config: &topic_config.log,
            now_ms: clock::wall_ms(),
        };
        let is_eligible_copy = assigned_dir == Some(EMPTY)
            && self.dirs.log(&topic_partition).is_none()
            && self.has_other_leader(registration)
            && registration.elr.contains(&self.node);
        let log = match is_created_lazily(&topic.name) {
            true => self.dirs.create_lazily(new, target_dir),
            false => self.dirs.create(new, target_dir),
        };
        match log {
            Ok(log) => {
                let partition = Arc::new(Partition::new(
                    topic.id,
                    self.node,
                    topic_partition,
                    log,
                    self.background.clone(),
                ));
                partition.set_eligible_copy(is_eligible_copy);
                self.partitions.write().insert(key, partition.clone());
                if partition.with_log(|log| log.has_producers()) {
                    partition.schedule_producer_expiry();
                }
                self.offline_partitions.write().remove(&key);
                if self.failed_creations.lock().remove(&key) {
                    info!(partition = %partition.name, "created the log after earlier failures");
                }
                Some(partition)
            }
            Err(CreateLogError::Blocked(fault)) => {
                // A lack of space or descriptors affects all new partitions alike.
                let is_news = self.failed_creations.lock().insert(key);
                if is_news && (!fault.is_transient() || self.background.take_warning_turn()) {
                    error!(partition = %topic_partition, %fault, "cannot create the log of the partition, retrying every second");
                }
                let state = LeaderAndIsr::from_registration(registration, topic_config.isr_limits);
                self.withdraw_without_log(key, &state);
                self.background
                    .retry_log_creation_at(clock::now() + RETRY_DELAY);
                None
            }
            Err(CreateLogError::DirFailed(failed)) => {
                self.handle_failed_dirs(vec![failed]);
                self.background.retry_log_creation_at(clock::now());
                // The failed directory is offline now, so the next attempt uses another one, unless
                // the metadata assigns the partition to the failed one.
                self.create_partition(topic, index, registration, topic_config)
            }
            Err(CreateLogError::NoDir) => {
                error!(partition = %topic_partition, "no log directory is available for the partition");
                None
            }
        }
    }

    /// Whether the log exists or may be created: not while it could exist in an offline directory,
    /// or could be elected in place of a lost one.
    fn may_create_log(
        &self,
        topic_partition: &TopicPartition,
        registration: &topics::Partition,
    ) -> bool {
        let is_chosen =
            |id: &DirectoryId| *id != DirectoryId::UNASSIGNED && *id != DirectoryId::MIGRATING;
        let is_here = self.dirs.log(topic_partition).is_some();
        let can_be_fetched = self.can_copy_from_leader(registration);
        match assigned_dir(registration, self.node).filter(is_chosen) {
            Some(id) if self.dirs.dir(id).is_some() => true,
            // As in Kafka, one more restart brings back a partition that has no other replica.
            Some(EMPTY) => {
                let is_restart =
                    !self.is_loaded.load(Ordering::Acquire) && !self.dirs.has_offline();
                is_here
                    || self.has_other_leader(registration)
                    || (is_restart && registration.replicas.len() == 1)
            }
            // The replica withdrew because its disk was full, possibly before its log had files.
            Some(LOST) => is_here || (registration.has_leader() && !self.dirs.has_offline()),
            Some(_) => (is_here || can_be_fetched) && !self.dirs.has_offline(),
            // During startup the log may exist in any offline directory. Later a partition without
            // an assigned directory is new.
            None => is_here || !self.dirs.has_offline() || self.is_loaded.load(Ordering::Acquire),
        }
    }

    /// `before` is the image with which the partitions of the topic were last updated.
    fn delete_topic(&self, id: TopicId, name: &str, before: &MetadataImage) {
        self.offline_partitions
            .write()
            .retain(|(topic, _)| *topic != id);
        self.delete_damaged_logs(|partition| &*partition.topic == name);
        let mut departed = self.departed_traffic.lock();
        let mut partitions = self.partitions.write();
        let keys = before
            .topics
            .topic_by_id(id)
            .into_iter()
            .flat_map(|it| keys_of(it));
        let deleted: Vec<_> = keys.filter_map(|key| partitions.remove(&key)).collect();
        departed.add_deleted(id, deleted.iter().map(|it| it.traffic.counts()));
        drop((partitions, departed));
        for partition in deleted {
            self.remove_partition(&partition, Removal::TopicDeleted);
        }
    }

    /// Removes a partition whose replica was reassigned to another node (ReplicaManager.applyDelta).
    /// Returns false if this node had no replica.
    fn leave(&self, topic: &Topic, index: i32) -> bool {
        let key = (topic.id, index);
        self.failed_creations.lock().remove(&key);
        let was_offline = self.offline_partitions.write().remove(&key);
        let mut departed = self.departed_traffic.lock();
        let removed = self.partitions.write().remove(&key);
        if let Some(partition) = &removed {
            departed.add_reassigned(topic.id, &topic.name, &partition.traffic.counts());
        }
        drop(departed);
        if removed.is_none() && !was_offline {
            return false;
        }
        self.delete_damaged_logs(|it| it.topic == topic.name && it.partition == index);
        let Some(partition) = removed else {
            return true;
        };
        info!(partition = %partition.name, "the replica was reassigned to another node, its log is deleted");
        self.remove_partition(&partition, Removal::Reassigned);
        true
    }

    /// Ends the requests and the work of a partition that is no longer in `partitions`, and deletes
    /// its log.
    fn remove_partition(&self, partition: &Arc<Partition>, removal: Removal) {
        partition.mark_removed(removal);
        self.background.roles.insert(partition.key());
        let name = &partition.name;
        self.background.cancel_flushes(name);
        // The next retention and expiry rounds find the partition removed and drop its timers.
        partition.queue_for_cleanup();
        partition.reschedule_producer_expiry();
        self.cancel_move(partition, partition.current_move.lock().take());
        if let Err(fault) = partition.dir().set_cleaner_offset(name, None) {
            self.background.report_fault(name, &fault);
        }
        match self.dirs.delete(name) {
            Ok(Some(dir)) => self.delete_dir_later(dir),
            Ok(None) => {}
            Err(fault) => self.background.report_fault(name, &fault),
        }
    }

    fn delete_damaged_logs(&self, is_selected: impl Fn(&TopicPartition) -> bool) {
        for dir in self.dirs.delete_damaged(is_selected) {
            self.delete_dir_later(dir);
        }
    }

    /// Retries the creation of logs that failed before.
    pub(super) fn retry_log_creation(&self) {
        let applied = self.applied_image.lock();
        let Some(image) = &*applied else {
            return;
        };
        let failed_creations = self.failed_creations.lock().clone();
        let registered = |(id, index): &(TopicId, i32)| {
            let topic = image.topics.topic_by_id(*id)?;
            let partition = topic.partitions.get(index)?;
            let is_here = partition.replicas.contains(&self.node);
            is_here.then_some((topic, *index, partition))
        };
        let open: Vec<_> = failed_creations.iter().filter_map(registered).collect();
        self.failed_creations
            .lock()
            .retain(|key| registered(key).is_some());
        if !open.is_empty() {
            self.write_checkpoints(self.dirs.outdated_checkpoints());
        }
        self.update_partitions(image, open);
        self.effective_image.send_replace(image.clone());
    }

    /// Rewrites the checkpoint files that have offsets of removed partitions of these topics. The
    /// files contain names and not topic ids: after a crash, a new topic with the same name must not
    /// get the offsets of the deleted one. An offset of 0 means the same as none, and can stay until
    /// the next round.
    fn rewrite_checkpoints(&self, topics: &BTreeSet<Arc<str>>) {
        let outdated = self.dirs.checkpoints_with(topics.iter().map(|it| &**it));
        self.write_checkpoints(outdated);
        self.background.request_checkpoint();
    }

    fn write_checkpoints(&self, outdated: Checkpoints) {
        let mut failed = Vec::new();
        if outdated.recovery_points {
            failed.extend(self.dirs.checkpoint_points());
        }
        if outdated.log_start_offsets {
            failed.extend(self.dirs.checkpoint_starts());
        }
        if outdated.high_watermarks {
            failed.extend(self.checkpoint_high_watermarks());
        }
        self.handle_failed_dirs(failed);
    }
}

fn keys_of(topic: &Topic) -> impl Iterator<Item = (TopicId, i32)> {
    topic.partitions.keys().map(|index| (topic.id, *index))
}

/// The log directory that the metadata assigns to the replica on this node, if any.
pub(super) fn assigned_dir(registration: &topics::Partition, node: NodeId) -> Option<DirectoryId> {
    let at = registration.replicas.iter().position(|id| *id == node)?;
    registration.directories.get(at).copied()
}
