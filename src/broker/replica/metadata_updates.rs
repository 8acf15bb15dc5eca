//! Applies metadata changes to the replicas of this node: creates, configures and removes
//! partitions, and updates their leader and ISR.
//!
//! Two reserved directory ids can appear in the metadata. `LOST` means that the replica has
//! *withdrawn*: it has left the ISR because it cannot write. `EMPTY` means that it has lost its
//! log.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::manager::{ReplicaManager, is_created_lazily};
use super::partition::config::{ConfigOf, PartitionConfig};
use super::partition::isr::LeaderAndIsr;
use super::partition::{Partition, Removal};
use crate::background_work::RETRY_DELAY;
use crate::changed_partitions::PartitionKey;
use crate::pending_updates::DirUpdate;
use barnabas_base::logging::{debug, error, info};
use barnabas_base::{DirectoryId, NodeId, TopicPartition};
use barnabas_log::dirs::Checkpoints;
use barnabas_log::dirs::CreateLogError;
use barnabas_log::dirs::log_dir::{LogDir, NewLog};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::{EMPTY, LOST};
use barnabas_metadata::image::topics::{self, Topic};
use barnabas_metadata::view::AssignedPartition;
use barnabas_os::per_worker;
use barnabas_os::{clock, tasks};

const LOGGER: &str = "barnabas::replica::metadata_updates";

/// The maximum number of threads that create and update partitions at the same time.
const THREADS_MAX: usize = 16;

impl ReplicaManager {
    /// Applies the queued changes of one directory: first the removals, then the new and changed
    /// partitions, and then the options. Blocks on disk I/O.
    pub(super) fn update_dir(&self, dir: &Arc<LogDir>, image: &MetadataImage, update: DirUpdate) {
        // A replica that moves has files in two directories.
        let mut with_removals = BTreeMap::new();
        with_removals.insert(dir.id(), dir.clone());
        for (name, own_dir) in update.damaged {
            let _operation = dir.watch.begin();
            if let Some(deleted) = self.dirs.delete_damaged(&name) {
                self.delete_dir_later(deleted);
            }
            with_removals.insert(own_dir.id(), own_dir);
        }
        for (key, removal) in update.removed {
            let _operation = dir.watch.begin();
            if let Some(partition) = self.take_partition(key, removal) {
                for dir in self.remove_partition(&partition, removal) {
                    with_removals.insert(dir.id(), dir);
                }
            }
        }

        // The checkpoints are rewritten before the new logs below are created. They identify a log
        // by its name, so after a crash a new log would get the offsets of a removed one with the
        // same name.
        for affected in with_removals
            .values()
            .filter(|_| !update.removed_names.is_empty())
        {
            let _operation = dir.watch.begin();
            self.rewrite_checkpoints(affected, &update.removed_names);
        }

        // A log is not created while a checkpoint file with offsets of its topic is outdated. That
        // may be why the creation has failed, so these files are written first.
        let is_retry = |key| self.failed_creations.lock().contains(key);
        if update.changed.iter().any(is_retry) {
            let _operation = dir.watch.begin();
            self.write_checkpoints(dir, Checkpoints::outdated(dir));
        }
        let registered = |(id, index): &PartitionKey| {
            let topic = image.topics.topic_by_id(*id)?;
            let partition = topic.partitions.get(index)?;
            let is_here = partition.replicas.contains(&self.node);
            is_here.then_some(AssignedPartition {
                topic,
                index: *index,
                registration: partition,
            })
        };
        let changed = update.changed.iter().filter_map(registered).collect();
        self.with_current_options(std::slice::from_ref(dir), image, |config_of| {
            self.update_partitions(image, changed, Some(dir), config_of);
            self.apply_configs(&update.reconfigured, config_of);
        });
    }

    /// Gives these partitions the current options of their topics.
    fn apply_configs(&self, keys: &BTreeSet<PartitionKey>, config_of: ConfigOf<'_>) {
        // The lists of throttled replicas grow with a topic, so each is parsed once.
        let mut configs = HashMap::new();
        let partitions = keys.iter().filter_map(|key| self.partition(key.0, key.1));
        for partition in partitions {
            let name = &*partition.name.topic;
            let config = configs
                .entry(partition.topic_id)
                .or_insert_with(|| config_of(name));
            let former = partition.reader().config();
            partition.with_log(|open| open.set_config(config.log.clone()));
            partition.end_tiering();
            partition.flush_if_stricter_than(&former);
            partition.handle_event(|it, end| it.apply_limits(config.isr_limits, end));
            partition.apply_throttles(config, self.node);
            partition.requeue_for_cleanup();
            partition.reschedule_producer_expiry();
        }
    }

    /// Creates or updates partitions. `dir` takes the new logs that may be in any directory.
    pub(super) fn update_partitions(
        &self,
        image: &MetadataImage,
        partitions: Vec<AssignedPartition<'_>>,
        dir: Option<&LogDir>,
        config_of: ConfigOf<'_>,
    ) {
        let mut configs = HashMap::new();
        for AssignedPartition { topic, .. } in &partitions {
            configs
                .entry(topic.id)
                .or_insert_with(|| config_of(&topic.name));
        }
        let has_new_logs = AtomicBool::new(false);
        // A new log needs no sync, and more threads would only compete for the log directory.
        let threads = || THREADS_MAX.min(per_worker::worker_count());
        tasks::for_each_on_threads(&partitions, threads, |it| {
            let AssignedPartition {
                topic,
                index,
                registration,
            } = *it;
            let _operation = dir.map(|it| it.watch.begin());
            let config = &configs[&topic.id];
            let create = || {
                has_new_logs.store(true, Ordering::Relaxed);
                self.create_partition(topic, index, registration, config, dir.map(LogDir::id))
            };
            if let Some(partition) = self.partition(topic.id, index).or_else(create) {
                self.update_partition(image, &partition, registration, config);
            }
        });
        if has_new_logs.into_inner() {
            self.background.has_new_logs.notify_one();
        }
    }

    /// Applies the registration of one partition: its leader, its ISR and its log directory.
    fn update_partition(
        &self,
        image: &MetadataImage,
        partition: &Arc<Partition>,
        registration: &topics::Partition,
        topic_config: &PartitionConfig,
    ) {
        partition.apply_throttles(topic_config, self.node);
        partition.end_tiering();
        let role = LeaderAndIsr::from_registration(registration, topic_config);
        debug!(partition = %partition.name, leader = role.leader.0, epoch = role.leader_epoch.0, "applying leader and ISR");
        if registration.has_leader() && registration.isr.contains(&self.node) {
            partition.was_in_sync.store(true, Ordering::Relaxed);
        }

        // A leader whose log may end before its records in remote storage is held back (see
        // `replication/held_leaders.rs`). The hold is set before the new role, so that the leader
        // serves no request in between. It is queued only afterwards, because tiered storage needs
        // the role.
        let has_diverged = partition.hold_if_diverged(&role);
        let is_held =
            !has_diverged && partition.hold_if_incomplete(registration, self.has_crashed());
        if let Err(fault) = partition.set_leader_and_isr(role, &image.brokers) {
            self.background.report_fault(&partition.name, &fault);
        }
        if has_diverged {
            self.background.diverged_leaders.insert(partition.key());
        }
        if is_held {
            self.background.held_leaders.insert(partition.key());
        }
        self.background.roles.insert(partition.key());
        partition.withdrawal.lock().registration_changed();
        if !registration.elr.contains(&self.node) {
            partition.set_eligible_copy(false);
        }
        self.apply_assigned_dir(image, partition, registration);
        self.confirm_move(partition);
        self.report_dir_assignment(partition);
        partition.queue_for_cleanup();
    }

    /// Creates a partition with its existing log or a new one. Returns `None` if the log is
    /// unavailable or cannot be created now. `default_dir` takes a new log for which no online
    /// directory was requested or assigned.
    fn create_partition(
        &self,
        topic: &Topic,
        index: i32,
        registration: &topics::Partition,
        topic_config: &PartitionConfig,
        default_dir: Option<DirectoryId>,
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
        if !has_withdrawn_without_log && !self.may_create_log(key, &topic_partition, registration) {
            let is_news = self.offline_partitions.write().insert(key);
            if is_news && assigned_dir == Some(EMPTY) {
                error!(partition = %topic_partition, "the log of a replica is still missing, it waits for another leader or an unclean election");
            } else if is_news && self.may_have_offline_original(key) {
                error!(
                    partition = %topic_partition,
                    "the log of a moving replica may be in a directory that is offline: restore or \
                     replace that disk, and restart the node"
                );
            } else if is_news {
                // An empty log in another directory would hide acknowledged records.
                error!(partition = %topic_partition, directory = assigned_dir.map(tracing::field::display), "the log directory of the partition is offline");
            }
            return None;
        }
        let target_dir = self
            .moves
            .take_preferred_dir(&topic_partition)
            .or(assigned_dir)
            .filter(|id| self.dirs.dir(*id).is_some());
        let new = NewLog {
            partition: &topic_partition,
            topic_id: Some(topic.id),
            config: &topic_config.log,
            now_ms: clock::wall_ms(),
        };
        let replaces_lost_log =
            assigned_dir == Some(EMPTY) && self.dirs.log(&topic_partition).is_none();
        let is_eligible_copy = replaces_lost_log
            && self.has_other_leader(registration)
            && registration.elr.contains(&self.node);
        let create = |dir| {
            if is_created_lazily(&topic.name) {
                self.dirs.create_lazily(new, dir)
            } else {
                self.dirs.create(new, dir)
            }
        };
        let resolved =
            self.resolve_orphaned_copy((key, &topic_partition), registration, &topic_config.log);
        let log = resolved.and_then(|()| match create(target_dir.or(default_dir)) {
            // Another log directory may have space.
            Err(CreateLogError::Blocked(fault)) if fault.is_disk_full() && target_dir.is_none() => {
                create(None)
            }
            log => log,
        });
        match log {
            Ok(log) => {
                if replaces_lost_log && registration.replicas.len() == 1 {
                    self.record_loss_in_new_log(&topic_partition, &log);
                }
                let partition = Arc::new(Partition::new(
                    topic.id,
                    self.node,
                    topic_partition,
                    log,
                    self.background.clone(),
                ));
                partition.set_eligible_copy(is_eligible_copy);
                self.partitions.write().insert(key, partition.clone());

                // The creation may have hung on its disk until another replica took over. The
                // partition did not exist then, so it has never been given the newer epoch, and
                // it would start to act in the outdated role of `registration`.
                let newest = self.pending_updates.lock().image.clone();
                if let Some(newer) = newest.partition_by_id(topic.id, index)
                    && newer.leader_epoch > registration.leader_epoch
                {
                    partition.announce_epoch(newer.leader_epoch);
                }
                if partition.with_log(|log| log.has_producers()) {
                    partition.schedule_producer_expiry();
                }
                self.offline_partitions.write().remove(&key);
                self.accepted_losses.lock().remove(&key);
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
                let state = LeaderAndIsr::from_registration(registration, topic_config);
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
                self.create_partition(topic, index, registration, topic_config, None)
            }
            Err(CreateLogError::NoDir) => {
                error!(partition = %topic_partition, "no log directory is available for the partition");
                None
            }
        }
    }

    /// Whether the log exists or may be created. An empty log must not be created while the real
    /// one could be in an offline directory, or while the empty one could be elected in place of a
    /// lost one.
    fn may_create_log(
        &self,
        key: PartitionKey,
        topic_partition: &TopicPartition,
        registration: &topics::Partition,
    ) -> bool {
        let is_chosen =
            |id: &DirectoryId| *id != DirectoryId::UNASSIGNED && *id != DirectoryId::MIGRATING;
        let is_here = self.dirs.log(topic_partition).is_some();
        let can_be_fetched = self.can_copy_from_leader(registration);
        match assigned_dir(registration, self.node).filter(is_chosen) {
            Some(id) if self.dirs.dir(id).is_some() => {
                is_here || can_be_fetched || !self.may_have_offline_original(key)
            }
            // As in Kafka, one more restart brings back a partition that has no other replica.
            Some(EMPTY) => {
                let is_restart =
                    !self.is_loaded.load(Ordering::Acquire) && !self.dirs.has_offline();
                let is_accepted = is_restart || self.accepted_losses.lock().contains(&key);
                is_here
                    || self.has_other_leader(registration)
                    || (is_accepted && registration.replicas.len() == 1)
            }
            // The replica withdrew because its disk was full, possibly before its log had files.
            Some(LOST) => is_here || (registration.has_leader() && !self.dirs.has_offline()),
            Some(_) => (is_here || can_be_fetched) && !self.dirs.has_offline(),
            // During startup the log may exist in any offline directory. Later a partition without
            // an assigned directory is new.
            None => is_here || !self.dirs.has_offline() || self.is_loaded.load(Ordering::Acquire),
        }
    }

    /// Forgets a replica that has no log. Returns whether it was offline.
    pub(super) fn forget_missing_log(&self, key: PartitionKey) -> bool {
        self.failed_creations.lock().remove(&key);
        self.registered_moves.lock().remove(&key);
        self.orphaned_copies.lock().remove(&key);
        self.accepted_losses.lock().remove(&key);
        self.offline_partitions.write().remove(&key)
    }

    /// Takes a partition out of `partitions` (ReplicaManager.applyDelta).
    fn take_partition(&self, key: PartitionKey, removal: Removal) -> Option<Arc<Partition>> {
        self.forget_missing_log(key);
        let mut departed = self.departed_traffic.lock();
        let partition = self.partitions.write().remove(&key)?;
        let name = &partition.name;
        let counts = partition.traffic.counts();
        match removal {
            Removal::TopicDeleted => departed.add_deleted(key.0, std::iter::once(counts)),
            Removal::Reassigned => {
                departed.add_reassigned(key.0, &name.topic, &counts);
                info!(partition = %name, "the replica was reassigned to another node, its log is deleted");
            }
        }
        Some(partition)
    }

    /// Ends the requests and the work of a partition that is no longer in `partitions`, and deletes
    /// its log. Returns the directories that had its files.
    fn remove_partition(&self, partition: &Arc<Partition>, removal: Removal) -> Vec<Arc<LogDir>> {
        partition.mark_removed(removal);
        self.background.roles.insert(partition.key());
        let name = &partition.name;
        self.background.cancel_flushes(name);
        // The next retention and expiry rounds find the partition removed and drop its timers.
        partition.queue_for_cleanup();
        partition.reschedule_producer_expiry();

        // This waits for a running truncation or change of the role, and keeps a move from starting
        // while the files are renamed.
        let _transition = partition.transition.lock();
        let current_move = partition.current_move.lock().take();
        let mut dirs = vec![partition.dir()];
        dirs.extend(current_move.as_ref().map(|it| it.future_log.dir.clone()));
        self.cancel_move(partition, current_move);
        if let Err(fault) = partition.dir().set_cleaner_offset(name, None) {
            self.background.report_fault(name, &fault);
        }
        match self.dirs.delete(name) {
            Ok(Some(dir)) => self.delete_dir_later(dir),
            Ok(None) => {}
            Err(fault) => self.background.report_fault(name, &fault),
        }
        dirs
    }

    /// Rewrites the checkpoint files that have offsets of removed partitions of these topics. The
    /// files contain names and not topic ids: after a crash, a new topic with the same name must
    /// not get the offsets of the deleted one. An offset of 0 means the same as none, and can stay
    /// until the next round.
    fn rewrite_checkpoints(&self, dir: &Arc<LogDir>, topics: &BTreeSet<Arc<str>>) {
        // The renames to `-delete` are made durable first. Otherwise a crash could bring back a log
        // whose offsets are no longer in the checkpoints.
        self.handle_failed_dirs(Vec::from_iter(self.dirs.sync(dir)));
        self.write_checkpoints(dir, Checkpoints::with_topics(dir, topics));
        self.background.request_checkpoint();
    }
}

/// The log directory that the metadata assigns to the replica on this node, if any.
pub(super) fn assigned_dir(registration: &topics::Partition, node: NodeId) -> Option<DirectoryId> {
    let at = registration.replicas.iter().position(|id| *id == node)?;
    registration.directories.get(at).copied()
}
